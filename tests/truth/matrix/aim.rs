//! Chooses the target of a defect from the history so far, among the keys, groups, servers and
//! clients with successful operations.

use history::{History, Op};
use nemeses::Entry;

use crate::error::Result;
use crate::order::{Instruction, RefusalTarget, Request};
use crate::pairs::Defect;
use crate::run::Case;

/// Builds the instruction that makes the client proxy inject a case's defect. `fault` is the
/// ledger entry that verified the pair's fault.
pub fn defect_instruction(case: &Case, history: &History, fault: &Entry) -> Result<Instruction> {
    let target = fault.resolved.as_deref().unwrap_or_default();
    let profile = &case.pair.profile;
    let is_target = |node: &str| {
        let mut names = target.split(|c: char| !c.is_alphanumeric());
        names.any(|name| name == node)
    };
    let before_fault = |op: &Op<'_>| op.end() < Some(fault.t);
    // Newest first.
    let served: Vec<Op<'_>> = (history.ops().rev().filter(before_fault))
        .filter(|op| op.is_ok() && profile.functions().any(|(f, _)| f == op.f()))
        .collect();
    let mut requests = served.iter().map(|op| Request {
        f: op.f().to_owned(),
        key: op.invoke.key().map(|key| key.to_json()).unwrap_or_default(),
        value: op.input().to_json(),
    });
    // The fault cannot explain the failures of another server.
    // A command addresses all servers.
    let all = history.header.nodes.iter().filter(|_| served.is_empty());
    let mut servers = served
        .iter()
        .filter_map(|op| op.node())
        .chain(all.map(String::as_str));
    let server = servers.find(|node| !is_target(node)).map(str::to_owned);
    let order = match &case.pair.defect {
        Defect::RefuseKind(kind) => Some(Instruction::Refuse(RefusalTarget::Kind(kind.clone()))),
        Defect::RefuseKey => (requests
            .find_map(|request| profile.operation_key(&request).cloned()))
        .map(|key| Instruction::Refuse(RefusalTarget::Key(key))),
        Defect::RefuseGroup => (requests.find_map(|request| profile.shard_group(&request)))
            .map(|group| Instruction::Refuse(RefusalTarget::Group(group.to_owned()))),
        Defect::RefuseServer => {
            server.map(|server| Instruction::Refuse(RefusalTarget::Server(server)))
        }
        Defect::RefuseClient => {
            // `client-faults` hits the first clients, and so cannot explain the failures of the last.
            let clients = history
                .ops()
                .filter(|op| profile.functions().any(|(f, _)| f == op.f()))
                .filter_map(|op| checkers::node_of_process(history, op.invoke.process()));
            let client = clients.map(|(node, _)| node.to_owned()).max();
            client.map(|client| Instruction::Refuse(RefusalTarget::Client(client)))
        }
        Defect::FrozenServer => server.map(|server| Instruction::Freeze {
            server,
            reads: profile.final_reads(),
        }),
        Defect::Flaky => Some(Instruction::Refuse(RefusalTarget::HalfOfWrites)),
        Defect::DropWrites => Some(Instruction::Drop),
        Defect::DuplicateWrites => Some(Instruction::Duplicate),
        Defect::SilentWatches => Some(Instruction::Silence),
        Defect::Outage => Some(Instruction::Stall),
        Defect::Crash => {
            // The fault's own target is the most likely to be excused, rightly so after data
            // damage.
            let spares_target = case.pair.fault.damages_data();
            let nodes = &history.header.nodes;
            let node = nodes.iter().find(|node| is_target(node) != spares_target);
            node.or(nodes.first()).map(|node| {
                let system = case.testbed.system();
                let services = system.services_on(node).map(|(name, _)| name.to_owned());
                Instruction::Crash {
                    node: node.clone(),
                    services: services.collect(),
                }
            })
        }
    };
    Ok(order.ok_or("the defect has no victim that served clients before the fault")?)
}
