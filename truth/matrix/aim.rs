//! Chooses a defect's victim from the history so far. The victim has always served clients before.

use history::{History, Op};

use crate::error::Result;
use crate::order::{Order, Request, Victim};
use crate::pairs::Defect;
use crate::run::Case;

/// Builds the saboteur's order for a case. `target` is the fault's resolved target from the ledger.
pub fn defect_order(case: &Case, history: &History, target: &str) -> Result<Order> {
    let profile = &case.pair.profile;
    let is_target = |node: &str| {
        let mut names = target.split(|c: char| !c.is_alphanumeric());
        names.any(|name| name == node)
    };
    let fault = history.faults().first().map(|fault| fault.begin_time());
    let before_fault = |op: &Op<'_>| fault.is_none_or(|fault| op.end() < Some(fault));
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
    let mut servers = served.iter().filter_map(|op| op.node());
    let server = servers.find(|node| !is_target(node)).map(str::to_owned);
    let order = match &case.pair.defect {
        Defect::RefuseKind(kind) => Some(Order::Refuse(Victim::Kind(kind.clone()))),
        Defect::RefuseKey => (requests.find_map(|request| profile.key(&request).cloned()))
            .map(|key| Order::Refuse(Victim::Key(key))),
        Defect::RefuseGroup => (requests.find_map(|request| profile.group(&request)))
            .map(|group| Order::Refuse(Victim::Group(group.to_owned()))),
        Defect::RefuseServer => server.map(|server| Order::Refuse(Victim::Server(server))),
        Defect::FrozenServer => server.map(|server| Order::Freeze {
            server,
            reads: profile.final_reads(),
        }),
        Defect::DropWrites => Some(Order::Drop),
        Defect::DuplicateWrites => Some(Order::Duplicate),
        Defect::SilentWatches => Some(Order::Silence),
        Defect::Outage => Some(Order::Stall),
        Defect::Crash => {
            // The fault's own target is the most likely to be excused, rightly so after data
            // damage.
            let spares_target = case.pair.fault.damages_data();
            let nodes = &history.header.nodes;
            let node = nodes.iter().find(|node| is_target(node) != spares_target);
            node.or(nodes.first()).map(|node| {
                let system = case.testbed.system();
                let services = system.services_on(node).map(|(name, _)| name.to_owned());
                Order::Crash {
                    node: node.clone(),
                    services: services.collect(),
                }
            })
        }
    };
    Ok(order.ok_or("the defect has no victim that served clients before the fault")?)
}
