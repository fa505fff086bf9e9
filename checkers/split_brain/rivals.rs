//! Nodes that claim to lead at once, with no terms to show that one of them was deposed.
//!
//! An isolated leader may keep its role without doing harm, so such an overlap proves nothing by
//! itself. It is a violation if it persists on a healthy cluster.

use std::collections::BTreeMap;

use history::History;
use rustc_hash::FxHashMap;

use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};
use analysis::faults::{ELECTION_TIMEOUT, active_periods};
use analysis::host::{self, AFTERMATH};
use analysis::host_problems;
use analysis::leaders::{Claim, View, views};
use analysis::spans::{Spans, covered_ns, join};

const TWO_LEADERS_PERSIST: ViolationKind =
    ViolationKind::new("two-leaders-persist", "Two leaders persist");

/// How long two leaders may coexist, in ns. Redis Sentinel takes up to 20 s to demote a primary.
const PERSISTENCE_MIN: u64 = 30_000_000_000;
const PERSISTENCE_ELECTIONS: u64 = 4;
/// How long a deposed leader may take to step down if the election timeout is unknown, in ns.
const STEP_DOWN_DEFAULT: u64 = 1_000_000_000;

/// The maximum time between the final status polls of different nodes, in ns.
const LAST_POLLS_WITHIN: u64 = 1_000_000_000;

/// How long two leaders without terms may persist while no fault is active, in nanoseconds.
pub fn rival_leaders_limit(election_timeout_ns: Option<u64>) -> u64 {
    let elections = election_timeout_ns.unwrap_or(0);
    PERSISTENCE_MIN.max(elections.saturating_mul(PERSISTENCE_ELECTIONS))
}

/// Two nodes' leadership claims, and the period in which they overlapped.
struct ClaimOverlap<'c, 'h> {
    claims: [&'c Claim<'h>; 2],
    from: u64,
    to: u64,
}

impl ClaimOverlap<'_, '_> {
    fn format_rival_names(&self) -> String {
        let [one, other] = self.claims.map(|claim| View::of(claim.last));
        let (one_name, other_name) = (one.node(), other.node());
        format!("{one_name} and {other_name}{}", one.group_suffix())
    }

    /// The longest part of the overlap that none of these periods interrupts.
    fn longest_span_outside(&self, periods: &Spans) -> (u64, u64) {
        let starts = [0].into_iter().chain(periods.iter().map(|period| period.1));
        let ends = periods.iter().map(|period| period.0).chain([u64::MAX]);
        let gaps = starts.zip(ends);
        let parts = gaps.map(|(from, to)| (from.max(self.from), to.min(self.to)));
        let parts = parts.filter(|(from, to)| from < to);
        parts.max_by_key(|(from, to)| to - from).unwrap_or_default()
    }
}

/// All overlapping leadership claims that cannot be ordered by term.
pub(super) struct ClaimOverlaps<'c, 'h> {
    history: &'h History,
    all: Vec<ClaimOverlap<'c, 'h>>,
    /// When faults affected the servers.
    faults: Spans,
    step_down: u64,
}

impl<'c, 'h> ClaimOverlaps<'c, 'h> {
    pub(super) fn of(history: &'h History, claims: &'c [Claim<'h>]) -> ClaimOverlaps<'c, 'h> {
        let mut all = Vec::new();
        let mut latest: BTreeMap<Option<u32>, BTreeMap<&str, &Claim<'_>>> = BTreeMap::new();
        for claim in claims {
            let view = View::of(claim.last);
            let rivals = latest.entry(claim.first.key_id()).or_default();
            rivals.remove(view.node());
            for &rival in rivals.values() {
                let from = claim.first.time().max(rival.first.time());
                let to = claim.until.min(rival.until);
                let terms = view.known_term().zip(View::of(rival.last).known_term());
                if from < to && terms.is_none_or(|(one, other)| one == other) {
                    let claims = [rival, claim];
                    all.push(ClaimOverlap { claims, from, to });
                }
            }
            rivals.insert(view.node(), claim);
        }
        let faults = if all.is_empty() {
            Vec::new()
        } else {
            active_periods(history)
        };
        let faults = faults.iter().filter(|fault| fault.affects_servers());
        let faults = faults.map(|fault| (fault.begin_time(), fault.end_time()));
        let step_down = history.header.param_ms(ELECTION_TIMEOUT);
        ClaimOverlaps {
            history,
            all,
            faults: join(faults.collect()),
            step_down: step_down.unwrap_or(STEP_DOWN_DEFAULT),
        }
    }

    /// The counterexample for two leaders that persisted for longer than the cluster may take to
    /// recover.
    pub(super) fn persistent_violation(&self) -> Option<Violation> {
        let limit = rival_leaders_limit(Some(self.step_down));
        let (rivalry, lasted) = self.all.iter().find_map(|rivalry| {
            let (from, to) = rivalry.longest_span_outside(&self.faults);
            let stalled = || covered_ns(&host_problems::stalls(self.history), from, to);
            let is_too_long = to - from > limit && to - from - stalled() > limit;
            is_too_long.then_some((rivalry, to - from))
        })?;
        let mut story = Story::default();
        for claim in rivalry.claims {
            let node = claim.first.node().unwrap_or("a node");
            story.add(claim.first, format!("{node} claims leadership"));
            story.add(claim.last, format!("{node} still claims leadership"));
        }
        story.add_faults_within(self.history);
        let summary = format!(
            "{TWO_LEADERS_PERSIST} for {} with no fault active (bound {}): {}",
            words::span(lasted),
            words::span(limit),
            rivalry.format_rival_names()
        );
        Some(story.violation(TWO_LEADERS_PERSIST, Subject::System, summary))
    }

    /// Describes two nodes that both still claimed to lead when the history of a healed cluster
    /// ended.
    pub(super) fn describe_overlap_at_end(&self) -> Option<String> {
        let (mut last, mut end) = (FxHashMap::default(), 0);
        for view in views(self.history).take_while(|_| !self.all.is_empty()) {
            last.insert((view.node(), view.event.key_id()), view.event.index());
            end = view.asked;
        }
        let is_last = |claim: &&Claim<'_>| {
            let who = (View::of(claim.last).node(), claim.last.key_id());
            last.get(&who) == Some(&claim.last.index())
        };
        let rivalry = self.all.iter().find(|rivalry| {
            rivalry.claims.iter().all(is_last)
                && end.saturating_sub(rivalry.to) < LAST_POLLS_WITHIN
                && covered_ns(&self.faults, rivalry.to - 1, rivalry.to) == 0
        })?;
        Some(format!(
            "{} both still claimed to lead when the history ended, too early to tell whether they \
             would persist; run it again on an idle host, or for longer",
            rivalry.format_rival_names()
        ))
    }

    /// Whether the claims are all that the run checks, so that no operation can show their harm.
    pub(super) fn are_only_evidence(&self) -> bool {
        let header = &self.history.header;
        header.workload == "status"
    }

    /// Describes the first overlap that is not an ordinary failover, that is, not a short one after
    /// a fault or a host stall.
    pub(super) fn describe_undecidable_overlap(&self) -> Option<String> {
        self.all.first()?;
        let faults = self.faults.iter();
        let faults = faults.map(|&(from, to)| (from, to.saturating_add(AFTERMATH)));
        let failovers = join(
            faults
                .chain(host::disturbed_periods(self.history))
                .collect(),
        );
        let rivalry = self.all.iter().find(|&&ClaimOverlap { from, to, .. }| {
            // Neither stepped down by itself if the overlap lasted until the fault's last polls.
            let fills = |&(begin, end): &(u64, u64)| {
                end.saturating_sub(to) < LAST_POLLS_WITHIN
                    && to.min(end).saturating_sub(from.max(begin)) > (end - begin) / 2
            };
            to - from > self.step_down
                || covered_ns(&failovers, from, to) == 0
                || self.are_only_evidence() && self.faults.iter().any(fills)
        })?;
        let advice = "; set the checker parameter `overlapping-leaders-bound` to the longest overlap \
                 that is harmless";
        Some(format!(
            "{} both claimed to lead for {} from {}{advice}",
            rivalry.format_rival_names(),
            words::span(rivalry.to - rivalry.from),
            words::at(rivalry.from)
        ))
    }
}
