//! Finds the faults that are too brief and too far from the leader to need a recovery. One explains
//! at most its own duration, so repeating it cannot hide an outage.

use history::{History, Rule};

use crate::faults::{ELECTION_TIMEOUT, Effect, Fault, effects, faults, lost_majority};
use crate::topology::Topology;
use analysis::leaders::views;
use analysis::membership::Membership;
use analysis::spans::{Spans, join};

/// The election timeout assumed for a system that declares none.
const ELECTION_NS: u64 = 1_000_000_000;

/// The other faults of a run, and the periods of its minor ones.
pub(crate) fn without_minor_faults(history: &History) -> (Vec<Fault<'_>>, Spans) {
    let (all, header) = (faults(history), &history.header);
    if !header.is_of_run() || !header.follows(Rule::MINOR_FAULTS) {
        return (all, Spans::new());
    }
    let election_ns = header.param_ms(ELECTION_TIMEOUT).unwrap_or(ELECTION_NS);
    // A bound that the user chose also limits the stall during a longer fault.
    let bound = header.param_ms("availability_bound_ms");
    let longest_ns = bound.map_or(election_ns.saturating_mul(2), |ns| ns / 4);
    let claims = views(history).filter(|view| view.is_claim());
    let claims = Vec::from_iter(claims.map(|view| (view.event.time(), view.node())));
    let timeline = Topology::timeline(&all, &Membership::of(history));
    let is_minor = |fault: &Fault<'_>| {
        let (from, to) = (fault.begin_time(), fault.end_time());
        let lasted_ns = to.saturating_sub(from);
        // The nemesis denies a majority if any server is slow, because that one might lead.
        if lasted_ns > longest_ns
            || lost_majority(fault) && fault.text("links") != Some("impaired")
            || fault.damage_time().is_some()
            || fault.begin.value().get("members").is_some()
        {
            return false;
        }
        let index = |time: u64| claims.partition_point(|claim| claim.0 < time);
        let near = index(from.saturating_sub(election_ns))..index(to.saturating_add(election_ns));
        let near = claims.get(near).unwrap_or_default();
        let topology = &timeline[timeline[1..].partition_point(|change| change.0 <= from)].1;
        let spares = |leader: &str| {
            !fault.targets().contains(&leader)
                && topology.reaches_quorum(leader)
                && !topology.quorum_needs_impaired_links(leader)
        };
        let has_stable_leader = near.first().zip(near.last()).is_some_and(|(first, last)| {
            first.0 <= from && last.0 >= to && near.iter().all(|claim| claim.1 == first.1)
        });
        let is_blink =
            lasted_ns < election_ns / 2 && matches!(effects(fault).next(), Some(Effect::Paused(_)));
        (is_blink || has_stable_leader && fault.affects_servers())
            && near.iter().all(|claim| spares(claim.1))
    };
    // A fault that declares no effect explains nothing.
    let has_effect =
        |fault: &&Fault<'_>| !fault.is_non_disruptive() || fault.damage_time().is_some();
    let (minor, others): (Vec<Fault<'_>>, _) =
        all.iter().filter(has_effect).partition(|it| is_minor(it));
    let periods = minor.iter().map(|it| (it.begin_time(), it.end_time()));
    (others, join(periods.collect()))
}
