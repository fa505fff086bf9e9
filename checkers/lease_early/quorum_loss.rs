//! Finds the periods in which the servers certainly had no quorum.
//!
//! `majority: false` is not enough: it also covers skewed clocks, slow links and unreachable clients,
//! under which a service rightly expires leases. The faults must rule out a quorum, and because links
//! flap and healing precedes its event, nothing in the history may suggest one.

use history::{History, Kind, Meaning, ValueRef, is_grant};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::shared::faults::{Effect, Fault, faults};
use crate::shared::leaders::views;
use crate::shared::membership::Membership;
use crate::shared::spans::{Spans, complement, join};

/// The minimum outage length in nanoseconds; a shorter one may be only a gap between observations.
const LENGTH_MIN: u64 = 1_000_000_000;

pub(super) fn periods_without_quorum(history: &History) -> Spans {
    let membership = Membership::of(history);
    let mut possible = complement(&quorum_losses_from_faults(history, &membership));
    possible.extend(instants_with_proven_quorum(history, &membership));
    let mut periods = complement(&join(possible));
    periods.retain(|(from, to)| to - from >= LENGTH_MIN);
    periods
}

fn quorum_losses_from_faults(history: &History, membership: &Membership<'_>) -> Spans {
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
        active().any(|fault| fault.majority == Some(false))
            && rules_out_quorum(
                &active().flat_map(Fault::effects).collect(),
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

/// The instants that prove a quorum: a lease grant or renewal, or a majority naming one leader.
fn instants_with_proven_quorum(history: &History, membership: &Membership<'_>) -> Spans {
    let meanings = history.meanings();
    let served = history.events().filter(|event| {
        event.kind() == Kind::Ok
            && match meanings[event.f_id() as usize] {
                Meaning::Acquire => is_grant(event.value()),
                meaning => meaning == Meaning::Renew,
            }
    });
    let mut signs: Spans = served.map(|event| (event.time(), event.time())).collect();
    let mut latest = FxHashMap::default();
    for view in views(history) {
        // A paused node returns its old status when it resumes, so a slow response is not a vote.
        let is_prompt = view.event.time() - view.asked < LENGTH_MIN;
        let group = view.event.key_id();
        latest.insert(
            (view.node(), group),
            view.leader.clone().filter(|_| is_prompt),
        );
        let members = membership.members_at(view.asked);
        let votes = members
            .iter()
            .filter(|&&node| latest.get(&(node, group)) == Some(&view.leader));
        if view.leader.is_some() && votes.count() * 2 > members.len() {
            signs.push((view.asked, view.asked));
        }
    }
    signs
}
