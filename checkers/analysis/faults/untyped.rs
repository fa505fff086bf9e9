//! Infers the effects of a fault that recorded none, as in the history of another tool. Only this
//! module reads a `majority` flag, or links from a target.

use history::{EventRef, FaultEvent};
use quorum::{Effect, Kind};

use super::{Fault, ProcessEffect};
use crate::membership::role_nodes;

pub(super) fn effects(fault: &Fault<'_>) -> Vec<Effect> {
    let (history, targets) = (fault.begin.history(), fault.targets());
    let on_nodes = |kind| Effect::on(kind, targets.iter().copied());
    let lacks_majority = |event: EventRef<'_>| FaultEvent::of(event).majority() == Some(false);
    let own = match fault.process_effect() {
        ProcessEffect::Degraded => Some(on_nodes(Kind::Degraded)),
        ProcessEffect::Frozen => Some(on_nodes(Kind::Paused)),
        ProcessEffect::Ended => Some(on_nodes(Kind::Killed)),
        ProcessEffect::Run if fault.is_non_disruptive() => None,
        ProcessEffect::Run if fault.event().moves_clocks() => Some(on_nodes(Kind::Clock)),
        ProcessEffect::Run => {
            let is_impaired = fault.event().impairs_links();
            Some(Effect {
                kind: if is_impaired {
                    Kind::Impaired
                } else {
                    Kind::Cut
                },
                links: targets.iter().flat_map(|it| directed_links(it)).collect(),
                loss: lacks_majority(fault.begin).then_some(1.0),
                ..Effect::default()
            })
        }
    };
    let own = own.filter(|it| !it.nodes.is_empty() || !it.links.is_empty());
    // The flag of a run adds nothing to its effects, except for roles, whose quorums it omits.
    let is_explained =
        history.header.is_of_run() && own.is_some() && role_nodes(history).next().is_none();
    // A loss that only the `end` reports is due to the fault that began with it, if there is one.
    let lost_it_later = |end: EventRef<'_>| {
        let mut between = (fault.begin.index()..end.index()).map(|at| history.event(at));
        lacks_majority(end) && !between.any(|it| it.is_nemesis() && lacks_majority(it))
    };
    let is_outage =
        !is_explained && (lacks_majority(fault.begin) || fault.end.is_some_and(lost_it_later));
    let outage = is_outage.then(|| Effect::on(Kind::Outage, []));
    let damage = fault.damage_time().map(|_| on_nodes(Kind::Damaged));
    [own, outage, damage].into_iter().flatten().collect()
}

/// The ends of a target such as `n1-n2` or `n2>c1`.
pub(super) fn link_ends(target: &str) -> Option<(&str, &str)> {
    target.split_once('>').or_else(|| target.split_once('-'))
}

fn directed_links(target: &str) -> impl Iterator<Item = (String, String)> {
    let there = link_ends(target);
    let back = there.filter(|_| !target.contains('>')).map(|(a, b)| (b, a));
    there
        .into_iter()
        .chain(back)
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
}
