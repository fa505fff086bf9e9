//! Collects anomalies and derives the verdict for an isolation level.

use std::collections::BTreeMap;

use history::{Header, Outcome, Word};
use verdict::Counterexample;
use verdict::params::{Param, Takes};
use verdict::{Checked, Count, Exhausted, Reason};

use super::anomalies::{Anomaly, Base, Needs};
use super::cycles::Cycles;
use super::input::Transactions;
use super::levels::{self, LEVEL, Level};

/// A case of an anomaly that reads show by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Case {
    /// The transaction that shows it.
    pub(crate) txn: u32,
    /// The other transaction, if there is one.
    pub(crate) other: Option<u32>,
    pub(crate) key: u32,
    /// The element or value that is wrong, if it is one.
    pub(crate) element: Option<Word>,
}

/// All cases of an anomaly: how many, and the first.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cases {
    pub(crate) count: u64,
    pub(crate) first: Case,
}

/// Whether the order within sessions counts at every level.
pub(crate) const SESSION_ORDER: Param = Param {
    name: "session_order",
    takes: Takes::Word(&["level", "always"]),
    default: "level",
    about: "`level`: session order applies only where the level's name implies it; `always`: it \
            applies at every level",
};

/// What transactions are checked by.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    level: &'static Level,
    sessions: bool,
}

impl Demand {
    /// What the header demands.
    pub(crate) fn of(header: &Header) -> Demand {
        let name = LEVEL.word(header);
        Demand {
            level: levels::find(name).expect("the parameter takes levels"),
            sessions: SESSION_ORDER.word(header) == "always",
        }
    }

    /// An anomaly as it counts here: where sessions count, their order is as good as data.
    fn counted(self, anomaly: Anomaly) -> Anomaly {
        match anomaly.needs {
            Needs::Process if self.sessions => anomaly.base.with(Needs::Data),
            _ => anomaly,
        }
    }

    /// The strongest order that counts.
    pub(crate) fn needs(self) -> Needs {
        let orders = Needs::ALL.into_iter().rev();
        let mut counts = orders.filter(|&needs| self.forbids(Base::G0.with(needs)));
        counts.next().unwrap_or(Needs::Data)
    }

    /// Its level.
    pub(crate) fn level(self) -> &'static Level {
        self.level
    }

    /// Whether an anomaly breaks what is demanded.
    pub(crate) fn forbids(self, anomaly: Anomaly) -> bool {
        self.level.forbids(self.counted(anomaly))
    }
}

struct Entry {
    count: u64,
    told: Counterexample,
}

/// All anomalies of a history.
#[derive(Default)]
pub(crate) struct Report {
    entries: BTreeMap<Anomaly, Entry>,
    undecided: Vec<Anomaly>,
    exhausted: Option<Exhausted>,
    notes: Vec<String>,
}

impl Report {
    /// Adds an anomaly, how often there is one, and how one of them is told.
    pub(crate) fn add(&mut self, anomaly: Anomaly, count: u64, told: Counterexample) {
        self.entries.insert(anomaly, Entry { count, told });
    }

    /// Adds cycles, each told by `tell`.
    pub(crate) fn add_cycles(
        &mut self,
        cycles: &Cycles,
        explain: impl Fn(&super::cycles::CycleAnomaly) -> Counterexample,
    ) {
        for found in &cycles.found {
            self.add(found.anomaly, found.components, explain(found));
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

    /// Whether an anomaly of this kind was found, or looking for it was given up.
    pub(crate) fn may_have(&self, kind: impl Fn(Anomaly) -> bool) -> bool {
        let found = self.entries.keys().chain(&self.undecided);
        found.copied().any(kind)
    }

    /// Whether something was found that breaks what is demanded, or looking was given up.
    pub(crate) fn is_settled(&self, demand: Demand) -> bool {
        self.exhausted.is_some() || self.entries.keys().any(|&anomaly| demand.forbids(anomaly))
    }

    /// Forgets what was not decided: it was shown otherwise that the history is of the level.
    pub(crate) fn decide(&mut self) {
        self.undecided.clear();
    }

    /// One counterexample for each anomaly that the level forbids.
    pub(crate) fn violations(&self, demand: Demand) -> Vec<Counterexample> {
        let entries = self.entries.iter();
        let forbidden = entries.filter(|(anomaly, _)| demand.forbids(**anomaly));
        forbidden.map(|(_, entry)| entry.told.clone()).collect()
    }

    /// The verdict.
    pub(crate) fn check(self, demand: Demand) -> Checked {
        let broken = |anomaly: &Anomaly| demand.forbids(*anomaly);
        let worst = self.entries.keys().copied().find(broken);
        let mut result = match worst {
            Some(worst) => Checked::invalid(self.entries[&worst].told.clone()),
            None => self.without_violation(demand),
        };
        for (anomaly, entry) in &self.entries {
            result = result.with(Count::number("anomalies", entry.count).of(&anomaly.to_string()));
            if Some(*anomaly) != worst {
                result = result.note(entry.told.summary.clone());
            }
        }
        let counted: Vec<Anomaly> = self
            .entries
            .keys()
            .map(|&anomaly| demand.counted(anomaly))
            .collect();
        let out = levels::weakest_ruled_out(&counted);
        if !out.is_empty() {
            let names: Vec<&str> = out.iter().map(|level| level.name).collect();
            result = result.note(format!(
                "not {}, nor any stronger level",
                names.join(", not ")
            ));
        }
        if let (Some(exhausted), Some(_)) = (self.exhausted, worst) {
            result = result.note(format!("{exhausted}; there may be more anomalies"));
        }
        self.notes.into_iter().fold(result, Checked::note)
    }

    fn without_violation(&self, demand: Demand) -> Checked {
        match self.exhausted {
            Some(limit @ Exhausted::Memory(_)) => {
                return Checked::unknown(Reason::Memory(limit.to_string()));
            }
            Some(limit) => {
                let text = format!("{limit} while searching for cycles");
                return Checked::unknown(Reason::Budget(text));
            }
            None => {}
        }
        let open = self.undecided.iter().find(|open| demand.forbids(**open));
        match open {
            Some(open) => Checked::unknown(Reason::Budget(format!(
                "the search for {open} was abandoned"
            ))),
            None => Checked::valid(),
        }
    }
}

/// Adds the counts that both checkers report.
pub(crate) fn with_counts(
    checked: Checked,
    txns: &Transactions<'_>,
    reads: u64,
    edges: u64,
) -> Checked {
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
        .count("values_read", txns.values_read())
        .count("dependencies", edges)
}
