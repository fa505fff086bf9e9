//! The periods in which a consensus group had no leader, according to its timeline.
//!
//! Followers keep naming a leader until they notice that it is gone, so its time ends with the fault that
//! stops it or cuts it off.

use std::collections::BTreeMap;

use analysis::groups::GroupNames;
use analysis::leaders::{Leaders, View};
use analysis::spans::{Spans, difference, join, within};
use quorum::{Cause, Leader};

use crate::detector::Detector;
use crate::timeline::Timeline;
use crate::units::Unit;

/// The periods of all groups, which may overlap.
#[derive(Default)]
pub(crate) struct Leaderless {
    pub(crate) certain: Spans,
    /// The same with the time in which a server whose status is unknown may have led.
    pub(crate) possible: Spans,
}

impl Leaderless {
    pub(crate) fn of(detector: &Detector<'_>, writes: &Unit<'_, '_>) -> Leaderless {
        let cluster = &detector.cluster;
        let mut found = Leaderless::default();
        // A history that lists no servers has no quorums, so only a majority of the reports can decide.
        if cluster.nodes.is_empty() {
            let first = writes.requests.first().map_or(0, |it| it.start);
            let last = writes.requests.iter().map(|it| it.end).max().unwrap_or(0);
            for group in Leaders::per_group(cluster.history) {
                found.certain.extend(within(&group.leaderless, first, last));
            }
        } else if cluster.views().any(|it| it.is_claim()) {
            let names = GroupNames::of(cluster.history);
            let mut served: BTreeMap<_, Spans> = BTreeMap::new();
            for it in writes
                .requests
                .iter()
                .filter(|it| it.is_write && it.op.is_ok())
            {
                let group = match cluster.groups[..] {
                    [only] => only,
                    _ => names.group_of(it.op),
                };
                served
                    .entry(group)
                    .or_default()
                    .push((it.op.start(), it.end));
            }
            for (&name, timeline) in cluster.groups.iter().zip(Timeline::of_groups(cluster)) {
                found.add_group(
                    detector,
                    name,
                    &timeline,
                    &served.remove(&name).unwrap_or_default(),
                );
            }
        }
        found
    }

    fn add_group(
        &mut self,
        detector: &Detector<'_>,
        name: Option<&str>,
        timeline: &Timeline<'_>,
        served: &Spans,
    ) {
        let cluster = &detector.cluster;
        let views = || cluster.views_of(name);
        let Some((first, last)) = views().next().zip(views().next_back()) else {
            return;
        };
        let end = if name.is_some_and(|it| detector.state.retired_groups.contains(&it)) {
            last.asked.min(detector.now)
        } else {
            detector.now
        };
        let heard = heard_from(views());
        let mut missing = Spans::new();
        let mut inferred = Spans::new();
        let mut unheard = Spans::new();
        for it in &timeline.intervals {
            let period = &cluster.periods[it.period];
            let voters = period.voters(name);
            let is_down = |node| {
                let reach = period
                    .conditions
                    .of_leader(voters.with(&cluster.roles), node);
                reach.is_some_and(|it| it.cause == Cause::Down)
            };
            let span = (it.from, it.to);
            match it.leader {
                Leader::Node(node) if !is_down(node) => {}
                Leader::Node(_) | Leader::Stale => inferred.push(span),
                Leader::Missing => missing.push(span),
                Leader::Unknown => {
                    inferred.push(span);
                    for &node in voters.replicas.iter().filter(|it| !is_down(it)) {
                        unheard.extend(difference(
                            &vec![span],
                            heard.get(node).unwrap_or(&Spans::new()),
                        ));
                    }
                }
            }
        }
        // A write that was sent and served in such a time shows that some server did lead.
        for (from, to) in join(inferred) {
            let later = served[served.partition_point(|it| it.0 < from)..].iter();
            let proofs = later.take_while(|it| it.0 < to).filter(|it| it.1 < to);
            // It may have waited for the election, so it proves only the moment of its reply.
            let proofs = proofs.map(|&(_, end)| (end, end + 1));
            missing.extend(difference(&vec![(from, to)], &join(proofs.collect())));
        }
        let possible = Spans::from_iter(within(&join(missing), first.asked.min(end), end));
        self.certain.extend(difference(&possible, &join(unheard)));
        self.possible.extend(possible);
    }
}

/// When each server's latest status was known. One that answers `unavailable` says that it does not lead.
fn heard_from<'h>(views: impl Iterator<Item = View<'h>>) -> BTreeMap<&'h str, Spans> {
    let mut all: BTreeMap<_, Spans> = BTreeMap::new();
    for view in views {
        let spans = all.entry(view.node()).or_default();
        let is_heard = view
            .event
            .error()
            .is_none_or(|it| it.starts_with("unavailable"));
        match (spans.last_mut().filter(|it| it.1 == u64::MAX), is_heard) {
            (Some(open), false) => open.1 = view.asked,
            (None, true) => spans.push((view.asked, u64::MAX)),
            _ => {}
        }
    }
    all
}
