//! Finds out which of the workloads with the same function names a client implements. A handshake
//! lists only names: a register's `read` and a set's `add` look like a counter.

use params::Params;
use records::result::Outcome;
use serde_json::Value;
use workloads::Workload;

use super::short_cell::short_cell;
use crate::definitions::suite::driven_workloads_of;
use crate::strategies::explore::observation::Observer;
use crate::strategies::explore::space::Space;
use deployments::functions::missing_required_functions;

fn writing_functions(workload: &dyn Workload) -> Vec<&'static str> {
    let defaults = Params::resolve(workload.params(), []).unwrap_or_default();
    let all = workload.functions(&defaults).into_iter();
    all.filter(|(_, meaning)| *meaning != history::Meaning::Read)
        .map(|(name, _)| name)
        .collect()
}

/// The other workloads for which the client may have one of this workload's writing functions.
fn rivals(space: &Space, workload: &dyn Workload) -> Vec<&'static str> {
    let own = writing_functions(workload);
    let mut all = driven_workloads_of(&space.base.system);
    all.retain(|&other| {
        other.name() != workload.name()
            && writing_functions(other).iter().any(|f| own.contains(f))
            && missing_required_functions(&space.functions, other).is_empty()
    });
    all.iter().map(|it| it.name()).collect()
}

/// The test for a reply that confirms a workload, if the handshake leaves it in doubt.
pub(super) fn confirmation(
    space: &Space,
    workload: &dyn Workload,
) -> Option<fn(&str, &Value) -> bool> {
    let is_own_reply = workload.client_checks()?.is_own_reply;
    is_own_reply.filter(|_| !rivals(space, workload).is_empty())
}

/// Removes the workloads whose short run neither passes nor has a reply of their kind, and returns a
/// sentence for each.
pub(super) async fn remove_unimplemented(space: &mut Space, observer: Observer<'_>) -> Vec<String> {
    let mut unconfirmed = Vec::new();
    for choice in &space.workloads {
        if let Some(is_own_reply) = confirmation(space, choice.workload)
            && let Ok(cell) = short_cell(space, choice, &[])
            && let Ok(run) = observer.run(&cell).await
            && !observer.is_cancelled()
            && run.trial.outcome != Outcome::Passed
            && !run.has_reply(is_own_reply)
        {
            unconfirmed.push(choice.workload);
        }
    }
    let mut left_out = Vec::new();
    for &workload in &unconfirmed {
        // If no workload with these functions works, the trials must report that.
        let mut rivals = rivals(space, workload).into_iter();
        let rival = rivals.find(|&name| unconfirmed.iter().all(|it| it.name() != name));
        if let Some(rival) = rival.filter(|_| space.workloads.len() > 1) {
            let name = workload.name();
            space.workloads.retain(|it| it.workload.name() != name);
            left_out.push(format!(
                "the workload {name}: its functions have the same names as those of {rival}, and the client implements them for {rival}; a search with `--workload {name}` tests it anyway"
            ));
        }
    }
    left_out
}
