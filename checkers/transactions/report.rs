//! Collects anomalies and derives the verdict for an isolation level.

use std::collections::BTreeMap;

use history::{Header, Outcome, Word};
use verdict::params::{Param, Takes};
use verdict::{CheckResult, Violation};
use verdict::{Count, Exhausted, Metric, Reason};

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};
use super::cycles::Cycles;
use super::input::Transactions;
use super::levels::{self, LEVEL, Level};

/// An instance of a non-cycle anomaly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AnomalyInstance {
    /// The transaction that exhibits the anomaly.
    pub(crate) txn: u32,
    pub(crate) other: Option<u32>,
    pub(crate) key: u32,
    /// The offending element or value, if there is one.
    pub(crate) element: Option<Word>,
}

impl AnomalyInstance {
    pub(crate) fn new(
        txn: u32,
        other: Option<u32>,
        key: u32,
        element: Option<Word>,
    ) -> AnomalyInstance {
        AnomalyInstance {
            txn,
            other,
            key,
            element,
        }
    }

    /// Counts this instance of the anomaly `kind`, and keeps it as the example if it is the first.
    pub(crate) fn record(
        self,
        kind: AnomalyKind,
        all: &mut BTreeMap<AnomalyKind, AnomalyInstances>,
    ) {
        let (count, first) = (0, self);
        all.entry(kind)
            .or_insert(AnomalyInstances { count, first })
            .count += 1;
    }
}

/// The number of instances of an anomaly, and the first instance.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnomalyInstances {
    pub(crate) count: u64,
    pub(crate) first: AnomalyInstance,
}

pub(crate) const SESSION_ORDER: Param = Param {
    name: "session_order",
    takes: Takes::Word(&["level", "always"]),
    default: "level",
    about: "`level`: session order applies only where the level's name implies it; `always`: it \
            applies at every level",
};

/// The isolation level to check, and whether session order always applies.
#[derive(Clone, Copy)]
pub(crate) struct Criterion {
    level: &'static Level,
    sessions: bool,
}

impl Criterion {
    pub(crate) fn of(header: &Header) -> Criterion {
        let name = LEVEL.word(header);
        Criterion {
            level: levels::level_by_name(name).expect("the parameter takes levels"),
            sessions: SESSION_ORDER.word(header) == "always",
        }
    }

    /// Drops the `-process` suffix of an anomaly if session order always applies.
    fn strip_process_suffix(self, anomaly: Anomaly) -> Anomaly {
        match anomaly.needs {
            OrderKind::Process if self.sessions => anomaly.kind.with_order(OrderKind::Data),
            _ => anomaly,
        }
    }

    /// The strongest ordering constraint (data, session or real-time) that the level enforces.
    pub(crate) fn strongest_order(self) -> OrderKind {
        let orders = OrderKind::ALL.into_iter().rev();
        let mut counts = orders.filter(|&needs| self.forbids(AnomalyKind::G0.with_order(needs)));
        counts.next().unwrap_or(OrderKind::Data)
    }

    pub(crate) fn level(self) -> &'static Level {
        self.level
    }

    pub(crate) fn forbids(self, anomaly: Anomaly) -> bool {
        self.level.forbids(self.strip_process_suffix(anomaly))
    }
}

struct Entry {
    count: u64,
    example: Violation,
}

#[derive(Default)]
pub(crate) struct Report {
    entries: BTreeMap<Anomaly, Entry>,
    undecided: Vec<Anomaly>,
    exhausted: Option<Exhausted>,
    notes: Vec<String>,
}

impl Report {
    pub(crate) fn add_anomaly(&mut self, anomaly: Anomaly, count: u64, example: Violation) {
        self.entries.insert(anomaly, Entry { count, example });
    }

    /// Adds the result of a cycle search; `explain` renders each counterexample.
    pub(crate) fn add_cycles(
        &mut self,
        cycles: &Cycles,
        explain: impl Fn(&super::cycles::CycleAnomaly) -> Violation,
    ) {
        for found in &cycles.found {
            self.add_anomaly(found.anomaly, found.components, explain(found));
            if !found.is_shortest {
                self.notes.push(format!(
                    "{}: the search for a shorter cycle was abandoned",
                    found.anomaly
                ));
            }
        }
        self.undecided.extend_from_slice(&cycles.undecided);
        self.exhausted = self.exhausted.or(cycles.exhausted);
    }

    /// Whether an anomaly that matches `predicate` was found or is undecided.
    pub(crate) fn is_found_or_undecided(&self, predicate: impl Fn(Anomaly) -> bool) -> bool {
        let found = self.entries.keys().chain(&self.undecided);
        found.copied().any(predicate)
    }

    /// Whether a forbidden anomaly was found or the budget is exhausted.
    pub(crate) fn has_violation_or_exhaustion(&self, criterion: Criterion) -> bool {
        self.exhausted.is_some()
            || self
                .entries
                .keys()
                .any(|&anomaly| criterion.forbids(anomaly))
    }

    /// Clears the undecided anomalies, after another check has proved that the level holds.
    pub(crate) fn clear_undecided(&mut self) {
        self.undecided.clear();
    }

    /// One counterexample for each anomaly that the level forbids.
    pub(crate) fn violations(&self, criterion: Criterion) -> Vec<Violation> {
        let entries = self.entries.iter();
        let forbidden = entries.filter(|(anomaly, _)| criterion.forbids(**anomaly));
        forbidden.map(|(_, entry)| entry.example.clone()).collect()
    }

    pub(crate) fn into_checked(self, criterion: Criterion) -> CheckResult {
        let broken = |anomaly: &Anomaly| criterion.forbids(*anomaly);
        let worst = self.entries.keys().copied().find(broken);
        let mut result = match worst {
            Some(worst) => CheckResult::invalid(self.entries[&worst].example.clone()),
            None => self.verdict_without_violation(criterion),
        };
        for (anomaly, entry) in &self.entries {
            result = result.with(Count::number("anomalies", entry.count).of(&anomaly.to_string()));
            if Some(*anomaly) != worst {
                result = result.note(entry.example.summary.clone());
            }
        }
        let normalized = Vec::from_iter(
            self.entries
                .keys()
                .map(|&found| criterion.strip_process_suffix(found)),
        );
        let out = levels::weakest_violated_levels(&normalized);
        if !out.is_empty() {
            let names: Vec<&str> = out.iter().map(|level| level.name).collect();
            let names = names.join(", not ");
            result = result.note(format!("not {names}, nor any stronger level"));
        }
        if let (Some(exhausted), Some(_)) = (self.exhausted, worst) {
            result = result.note(format!("{exhausted}; there may be more anomalies"));
        }
        self.notes.into_iter().fold(result, CheckResult::note)
    }

    fn verdict_without_violation(&self, criterion: Criterion) -> CheckResult {
        let undecided = self.undecided.iter().find(|open| criterion.forbids(**open));
        CheckResult::unknown(match (self.exhausted, undecided) {
            (Some(limit @ Exhausted::Memory(_)), _) => Reason::Memory(limit.to_string()),
            (Some(limit), _) => Reason::Budget(format!("{limit} while searching for cycles")),
            (None, Some(open)) => Reason::Budget(format!("the search for {open} was abandoned")),
            (None, None) => return CheckResult::valid(),
        })
    }
}

/// The metrics that both checkers report; `keys` describes the metric of that name.
pub(crate) const fn common_metrics(keys: &'static str) -> [Metric; 8] {
    [
        Metric::number("transactions", "committed transactions"),
        Metric::number("failed", "aborted transactions"),
        Metric::number("unanswered", "transactions whose outcome is unknown"),
        Metric::number("keys", keys),
        Metric::number("reads", "reads checked"),
        Metric::number("values_read", "reads that returned a value"),
        Metric::number(
            "dependencies",
            "dependencies found, excluding real-time edges",
        ),
        Metric::number(
            "anomalies",
            "reads, versions or components that show this anomaly",
        )
        .each("name"),
    ]
}

/// Adds the counts that both checkers report.
pub(crate) fn with_common_counts(
    checked: CheckResult,
    txns: &Transactions<'_>,
    reads: u64,
    edges: u64,
) -> CheckResult {
    let outcomes = |wanted: Outcome| {
        let same = txns.outcome.iter().filter(|&&outcome| outcome == wanted);
        same.count() as u64
    };
    checked
        .count("transactions", outcomes(Outcome::Ok))
        .count("failed", outcomes(Outcome::Fail))
        .count("unanswered", outcomes(Outcome::Info))
        .count("keys", txns.keys.len() as u64)
        .count("reads", reads)
        .count("values_read", txns.count_nonempty_reads())
        .count("dependencies", edges)
}
