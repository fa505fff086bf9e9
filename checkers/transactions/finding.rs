//! The structure of a transaction counterexample, for reports: its anomaly, its transactions and
//! its cycle.

use verdict::words::ROWS_MAX;
use verdict::{EdgeKind, TransactionAnomaly, Violation};

use super::anomalies::OrderKind;
use super::graph::Dep;
use super::levels::{LEVELS, weakest_violated_levels};
use super::page::ANOMALIES;

/// The vertex that stands for the middle of a long cycle.
const ELIDED: &str = "...";

impl From<Dep> for EdgeKind {
    fn from(dep: Dep) -> EdgeKind {
        match dep {
            Dep::Ww => EdgeKind::Ww,
            Dep::Wr => EdgeKind::Wr,
            Dep::Rw | Dep::Pass => EdgeKind::Rw,
            Dep::Session => EdgeKind::Session,
            Dep::Realtime => EdgeKind::Realtime,
        }
    }
}

/// Formats a cycle from each vertex and the edge that leaves it.
pub(crate) fn cycle_text(steps: &[(String, EdgeKind)]) -> String {
    let edges = steps
        .iter()
        .map(|(name, kind)| format!("{name} -{}-> ", kind.label()));
    edges.collect::<String>() + &steps[0].0
}

/// Elides the middle of a cycle with more vertices than there are rows.
pub(crate) fn shortened(mut steps: Vec<(String, EdgeKind)>) -> Vec<(String, EdgeKind)> {
    if steps.len() > ROWS_MAX {
        let last = steps.len() - 1;
        let elided = (ELIDED.to_owned(), steps[last - 1].1);
        steps.splice(ROWS_MAX - 1..last, [elided]);
    }
    steps
}

/// The cycle between two transactions.
pub(crate) fn cycle_of_two(
    a: &str,
    forth: EdgeKind,
    b: &str,
    back: EdgeKind,
) -> Vec<(String, EdgeKind)> {
    vec![(a.to_owned(), forth), (b.to_owned(), back)]
}

/// An edge of a cycle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edge {
    from: String,
    to: String,
    kind: EdgeKind,
}

impl Edge {
    fn new(from: &str, kind: EdgeKind, to: &str) -> Edge {
        let (from, to) = (from.to_owned(), to.to_owned());
        Edge { from, to, kind }
    }

    /// The transaction that the edge leaves and, if the cycle distinguishes them, whether it leaves
    /// its `reads` or its `writes`.
    pub fn source(&self) -> (&str, Option<&str>) {
        split_vertex(&self.from)
    }

    /// The kind of dependency: `ww`, `wr`, `rw`, `session`, `realtime`, `visible` or `then`.
    pub fn label(&self) -> &'static str {
        self.kind.label()
    }

    /// What the edge states: `T2 read a write of T1`.
    pub fn meaning(&self) -> String {
        let [a, b] = [&self.from, &self.to].map(|vertex| match split_vertex(vertex).0 {
            ELIDED => "an omitted transaction",
            name => name,
        });
        match self.kind {
            EdgeKind::Ww => format!("a write of {a} precedes a write of {b} to the same key"),
            EdgeKind::Wr => format!("{b} read a write of {a}"),
            EdgeKind::Rw => format!("{a} read a key without seeing the write of {b} to it"),
            EdgeKind::Session => format!("{a} precedes {b} in the same session"),
            EdgeKind::Realtime => format!("{a} completed before {b} began"),
            EdgeKind::Visible => format!("{b} follows {a}, so it must see its writes"),
            EdgeKind::Then => format!("{a} reads before it commits"),
        }
    }
}

fn split_vertex(vertex: &str) -> (&str, Option<&str>) {
    match vertex.split_once("'s ") {
        Some((name, part)) => (name, Some(part)),
        None => (vertex, None),
    }
}

/// A counterexample of `append` or `wr`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The anomaly's name: `G-single`.
    pub anomaly: String,
    /// The anomaly's definition.
    pub definition: &'static str,
    /// The weakest isolation levels that forbid the anomaly.
    pub weakest_levels: Vec<&'static str>,
    /// How many isolation levels forbid the anomaly. The more do, the more basic it is.
    pub forbidding_levels: usize,
    /// The edges of the cycle, in order; empty if the anomaly is not a cycle.
    pub cycle: Vec<Edge>,
}

impl Finding {
    /// `None` if the violation is no transaction anomaly.
    pub fn of(counterexample: &Violation) -> Option<Finding> {
        let TransactionAnomaly { name, cycle } = counterexample.anomaly.as_ref()?;
        let mut all = ANOMALIES.iter().flat_map(|&(kind, definition, _)| {
            OrderKind::ALL.map(|order| (kind.with_order(order), definition))
        });
        let (anomaly, definition) = all.find(|(anomaly, _)| anomaly.to_string() == *name)?;
        let weakest = weakest_violated_levels(&[anomaly]);
        let pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
        Some(Finding {
            anomaly: name.to_owned(),
            definition,
            weakest_levels: weakest.iter().map(|level| level.name).collect(),
            forbidding_levels: LEVELS.iter().filter(|level| level.forbids(anomaly)).count(),
            cycle: pairs
                .map(|((from, kind), (to, _))| Edge::new(from, *kind, to))
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_middle_of_a_long_cycle_is_one_vertex() {
        let steps = (1..=15).map(|number| (format!("T{number}"), EdgeKind::Wr));
        let text = cycle_text(&shortened(steps.collect()));
        assert!(text.ends_with("T9 -wr-> ... -wr-> T15 -wr-> T1"), "{text}");
        assert_eq!(
            Edge::new("T9", EdgeKind::Wr, ELIDED).meaning(),
            "an omitted transaction read a write of T9"
        );
    }
}
