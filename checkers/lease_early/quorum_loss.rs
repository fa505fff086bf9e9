//! Finds the periods in which the servers certainly had no quorum.
//!
//! A doubtful quorum is not enough, because under skewed clocks or slow links a service rightly expires
//! leases. The faults must rule out a quorum, and because healing precedes its event, nothing in the
//! history may suggest one.

use history::{History, Kind, Meaning, is_grant};
use rustc_hash::FxHashMap;

use analysis::leaders::views;
use analysis::membership::Membership;
use analysis::spans::{Spans, complement, join};

/// The minimum outage length in nanoseconds; a shorter one may be only a gap between observations.
const LENGTH_MIN: u64 = 1_000_000_000;

pub(super) fn periods_without_quorum(history: &History) -> Spans {
    let membership = Membership::of(history);
    let mut possible = complement(&liveness::certain_quorum_losses(history));
    possible.extend(instants_with_proven_quorum(history, &membership));
    let mut periods = complement(&join(possible));
    periods.retain(|(from, to)| to - from >= LENGTH_MIN);
    periods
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
