//! What faults did to the replicas of an observed application: who took over, whether two worked as
//! leaders, and which work was done twice.

use analysis::faults::{Fault, faults};
use history::{EventRef, History, Kind, Meaning, Op};
use liveness::impact::{ApplicationImpact, Impact, application_work, is_observed};

use crate::words::ms;
use crate::{actors, effect_once, job_once, late_overwrites, stale_writes};

/// One unit of work, as the application reported it.
#[derive(Clone, Copy)]
pub struct Work<'h> {
    /// The replica that did it.
    pub node: &'h str,
    /// The event of its completion.
    pub event: EventRef<'h>,
}

/// The work of an application, with the parts of it that should not have happened.
pub struct ApplicationWork<'h> {
    /// All of it, in order.
    pub all: Vec<Work<'h>>,
    /// When former leaders worked; `None` if the history cannot show that.
    pub stale: Option<Vec<u64>>,
    /// Each unit that was done again, after its first execution; `None` if units have no names.
    pub repeated: Option<Vec<[Work<'h>; 2]>>,
    pub overwrites: Vec<StaleWrite<'h>>,
}

/// A write that replaced a newer value of another replica.
pub struct StaleWrite<'h> {
    pub newer: Work<'h>,
    pub stale: Work<'h>,
    /// When its sender had last heard from a store.
    pub known_ns: u64,
    /// When its row changed again.
    pub repaired_ns: Option<u64>,
}

impl<'h> Work<'h> {
    fn of(event: EventRef<'h>) -> Work<'h> {
        let node = actors::node(event.history(), event.process());
        Work {
            node: node.map_or("", |(node, _)| node),
            event,
        }
    }
}

impl<'h> ApplicationWork<'h> {
    /// `None` unless the history is that of an observed application.
    pub fn of(history: &'h History) -> Option<ApplicationWork<'h>> {
        if !is_observed(history) {
            return None;
        }
        let is_checked = |name: &str| history.header.checkers.iter().any(|other| other == name);
        let mut work = ApplicationWork {
            all: application_work(history).map(Work::of).collect(),
            stale: None,
            repeated: None,
            overwrites: Vec::new(),
        };
        let work_of = |op: Op<'h>| Work::of(op.completion.unwrap_or(op.invoke));
        if is_checked("stale-writes") {
            work.stale = stale_writes::acceptance_times(history);
        }
        if is_checked("job-once") || is_checked("effect-once") {
            // An account and a log may show the same repeats.
            let mut repeated = effect_once::repeats(history);
            if repeated.is_empty() {
                repeated = job_once::repeated_runs(history);
            }
            work.repeated = Some(repeated.into_iter().map(|pair| pair.map(work_of)).collect());
        }
        for found in late_overwrites::overwrites(history) {
            work.overwrites.push(StaleWrite {
                newer: work_of(found.pair[0]),
                stale: work_of(found.pair[1]),
                known_ns: found.pair[1].start(),
                repaired_ns: found.repair.and_then(|op| op.end()),
            });
        }
        Some(work)
    }

    pub(super) fn add_to(&self, history: &History, impacts: &mut [Impact]) {
        let faults = faults(history);
        let mut ends = Vec::from_iter(impacts.iter().skip(1).map(|next| next.begin_ms));
        ends.push(u64::MAX);
        for (impact, end_ms) in impacts.iter_mut().zip(ends) {
            let window = impact.begin_ms..end_ms;
            let is_within = |time: u64| window.contains(&ms(time));
            let first = self
                .all
                .partition_point(|work| ms(work.event.time()) < window.start);
            let (earlier, later) = self.all.split_at(first);
            let during = &later[..later.partition_point(|work| is_within(work.event.time()))];
            let leader = earlier.last().map(|work| work.node);
            let successor = during.iter().find(|work| Some(work.node) != leader);
            let mut own_faults = faults.iter().filter(|fault| is_within(fault.begin_time()));
            let mut figures = ApplicationImpact {
                hit_leader: leader.is_some_and(|node| own_faults.any(|fault| hits(fault, node))),
                takeover_ms: successor.map(|work| ms(work.event.time()) - window.start),
                ..ApplicationImpact::default()
            };
            if let Some(stale) = &self.stale {
                let stale = Vec::from_iter(stale.iter().copied().filter(|&time| is_within(time)));
                figures.two_leaders_ms = Some(overlap_ms(during, &stale));
                let grants = history.events().filter(|event| {
                    event.kind() == Kind::Ok
                        && event.meaning() == Meaning::Acquire
                        && is_within(event.time())
                });
                figures.elections = Some((grants.count() as u64).max(successor.is_some().into()));
            }
            if let Some(repeated) = &self.repeated {
                let own = repeated
                    .iter()
                    .filter(|[first, again]| is_within(first.event.time().max(again.event.time())));
                figures.done_twice = Some(own.count() as u64);
            }
            impact.application = Some(figures);
        }
    }
}

/// The loss of a server cuts its links to the application too, but that fault is not aimed at a replica.
fn hits(fault: &Fault<'_>, node: &str) -> bool {
    let links = fault.links();
    let is_cut_off =
        !links.is_empty() && links.iter().all(|&(from, to)| from == node || to == node);
    is_cut_off || fault.targets().contains(&node)
}

/// The time from the first work of a former leader beside its successor to its last stale one.
fn overlap_ms(during: &[Work<'_>], stale: &[u64]) -> u64 {
    let (Some(&first), Some(&last)) = (stale.iter().min(), stale.iter().max()) else {
        return 0;
    };
    // The first lines after a pause are no proof by themselves, but they belong to the overlap.
    let former = during.iter().find(|work| work.event.time() == first);
    let is_former = |work: &&Work<'_>| former.is_some_and(|former| former.node == work.node);
    let mut since_takeover = during.iter().skip_while(is_former);
    let begin = since_takeover
        .find(is_former)
        .map_or(first, |work| work.event.time());
    ms(last - begin.min(first)).max(1)
}
