//! Finds the periods in which the servers certainly had no quorum.

use analysis::membership::Membership;
use analysis::spans::{Spans, join};
use history::{History, ValueRef};
use rustc_hash::FxHashSet;

use crate::faults::{Effect, effects, faults, lost_majority};

/// The periods in which verified faults ruled out a quorum.
pub fn certain_quorum_losses(history: &History) -> Spans {
    let membership = Membership::of(history);
    let mut faults = faults(history);
    faults.retain(|fault| {
        let held = fault.end.and_then(|end| end.value().get("verified"));
        fault.verified && held.and_then(ValueRef::as_bool) != Some(false)
    });
    let mut times: Vec<u64> = faults
        .iter()
        .flat_map(|fault| [fault.begin.time(), fault.end_time()])
        .collect();
    times.sort_unstable();
    let is_lost = |time: u64| {
        let active = || {
            faults
                .iter()
                .filter(|fault| (fault.begin.time()..fault.end_time()).contains(&time))
        };
        active().any(|fault| lost_majority(fault))
            && rules_out_quorum(
                &active().flat_map(effects).collect(),
                membership.members_at(time),
            )
    };
    let spans = times.windows(2).map(|pair| (pair[0], pair[1]));
    join(spans.filter(|&(from, _)| is_lost(from)).collect())
}

/// Whether no running member is connected to a running majority.
fn rules_out_quorum(effects: &FxHashSet<Effect<'_>>, members: &[&str]) -> bool {
    let mut running = members.to_vec();
    running.retain(|node| {
        !effects.contains(&Effect::Killed(node)) && !effects.contains(&Effect::Paused(node))
    });
    !members.is_empty()
        && running.iter().all(|&node| {
            let peers = running
                .iter()
                .filter(|&&peer| !effects.contains(&Effect::Cut(node.min(peer), node.max(peer))));
            peers.count() * 2 <= members.len()
        })
}
