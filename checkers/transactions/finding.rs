//! The structure of a transaction counterexample, for reports: its anomaly, its transactions and
//! its cycle.
//!
//! A counterexample is stored as text. Its summary starts with the anomaly and ends with the cycle,
//! as in `T1 -ww-> T2 -wr-> T1`, and each note starts with the name of its transaction. This module
//! both writes and reads the cycle notation.

use verdict::words::ROWS_MAX;
use verdict::{Counterexample, Row};

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};
use super::graph::Dep;
use super::levels::{LEVELS, weakest_violated_levels};
use super::page::ANOMALIES;

/// The vertex that stands for the middle of a long cycle.
const ELIDED: &str = "...";
/// The note of a transaction whose write a later one missed, although it was visible to it.
pub(crate) const WROTE_FIRST: &str = "wrote first";
/// The words before the other transaction in a lost update whose order of writes is known.
pub(crate) const APPENDED_AFTER: &str = "appended to it after";

/// Why one transaction precedes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EdgeKind {
    Ww,
    Wr,
    Rw,
    Session,
    Realtime,
    Visible,
    /// From the reads of a transaction to its own writes.
    Then,
}

impl EdgeKind {
    const ALL: [EdgeKind; 7] = [
        EdgeKind::Ww,
        EdgeKind::Wr,
        EdgeKind::Rw,
        EdgeKind::Session,
        EdgeKind::Realtime,
        EdgeKind::Visible,
        EdgeKind::Then,
    ];

    fn label(self) -> &'static str {
        match self {
            EdgeKind::Ww => "ww",
            EdgeKind::Wr => "wr",
            EdgeKind::Rw => "rw",
            EdgeKind::Session => "session",
            EdgeKind::Realtime => "realtime",
            EdgeKind::Visible => "visible",
            EdgeKind::Then => "then",
        }
    }
}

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

/// Like [`cycle_text`], but elides the middle of a cycle with more vertices than there are rows.
pub(crate) fn short_cycle_text(mut steps: Vec<(String, EdgeKind)>) -> String {
    if steps.len() > ROWS_MAX {
        let last = steps.len() - 1;
        let elided = (ELIDED.to_owned(), steps[last - 1].1);
        steps.splice(ROWS_MAX - 1..last, [elided]);
    }
    cycle_text(&steps)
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
    /// Reads a counterexample; `None` if it does not name a transaction anomaly.
    pub fn of(counterexample: &Counterexample) -> Option<Finding> {
        let (name, _) = counterexample.summary.split_once(": ")?;
        let mut all = ANOMALIES.iter().flat_map(|&(kind, definition, _)| {
            OrderKind::ALL.map(|order| (kind.with_order(order), definition))
        });
        let (anomaly, definition) = all.find(|(anomaly, _)| anomaly.to_string() == name)?;
        let weakest = weakest_violated_levels(&[anomaly]);
        let cycle = parse_cycle(&counterexample.summary);
        Some(Finding {
            anomaly: name.to_owned(),
            definition,
            weakest_levels: weakest.iter().map(|level| level.name).collect(),
            forbidding_levels: LEVELS.iter().filter(|level| level.forbids(anomaly)).count(),
            cycle: cycle
                .or_else(|| implied_cycle(anomaly, counterexample))
                .unwrap_or_default(),
        })
    }

    /// The name of the transaction that a row describes: `T1`.
    pub fn transaction_of(row: &Row) -> Option<&str> {
        let note = row.context_note().unwrap_or(&row.note);
        let (name, _) = note.split_once(" (")?;
        is_transaction_name(name).then_some(name)
    }
}

fn is_transaction_name(name: &str) -> bool {
    name.strip_prefix('T')
        .is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Reads the cycle at the end of a summary.
fn parse_cycle(summary: &str) -> Option<Vec<Edge>> {
    let text = summary.rsplit([':', ';']).next()?.trim_start();
    let (edges, first) = text.rsplit_once("-> ")?;
    let steps = edges.split("-> ").map(|step| {
        let (vertex, label) = step.rsplit_once(" -")?;
        let kind = EdgeKind::ALL.into_iter().find(|it| it.label() == label)?;
        let is_vertex = vertex == ELIDED || is_transaction_name(split_vertex(vertex).0);
        is_vertex.then_some((vertex, kind))
    });
    let steps: Vec<(&str, EdgeKind)> = steps.collect::<Option<_>>()?;
    let pairs = steps.iter().zip(steps.iter().cycle().skip(1));
    let edges = pairs.map(|(&(from, kind), &(to, _))| Edge::new(from, kind, to));
    (steps[0].0 == first).then(|| edges.collect())
}

/// The cycle of an anomaly between two transactions, whose summary describes it in words.
fn implied_cycle(anomaly: Anomaly, counterexample: &Counterexample) -> Option<Vec<Edge>> {
    let both = |a, forth, b, back| vec![Edge::new(a, forth, b), Edge::new(b, back, a)];
    let rows = counterexample.rows.iter();
    let rows = rows.filter(|row| row.context_note().is_none());
    if anomaly.kind == AnomalyKind::LostUpdate {
        // Either T1 wrote after T2, or both read the same version.
        let back = if counterexample
            .summary
            .ends_with(&format!("{APPENDED_AFTER} T2"))
        {
            EdgeKind::Ww
        } else {
            EdgeKind::Rw
        };
        return (rows.count() == 2).then(|| both("T1", EdgeKind::Rw, "T2", back));
    }
    let (writers, readers): (Vec<&Row>, Vec<&Row>) =
        rows.partition(|row| row.note.ends_with(WROTE_FIRST));
    let writer = Finding::transaction_of(writers.first()?)?;
    let reader = Finding::transaction_of(readers.first()?)?;
    Some(both(writer, EdgeKind::Visible, reader, EdgeKind::Rw))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(count: usize) -> Vec<(String, EdgeKind)> {
        let names = (1..=count).map(|number| format!("T{number}"));
        names.zip(EdgeKind::ALL.into_iter().cycle()).collect()
    }

    #[test]
    fn a_cycle_is_read_as_it_was_written() {
        let steps = steps(ROWS_MAX);
        let cycle = parse_cycle(&format!("G0: a cycle; {}", cycle_text(&steps))).unwrap();
        let read = cycle.iter().map(|edge| (edge.from.clone(), edge.kind));
        assert_eq!(read.collect::<Vec<_>>(), steps);
        assert_eq!(cycle[ROWS_MAX - 1].to, "T1");
    }

    #[test]
    fn the_middle_of_a_long_cycle_is_one_vertex() {
        let text = short_cycle_text(steps(15));
        assert!(
            text.ends_with("T9 -wr-> ... -then-> T15 -ww-> T1"),
            "{text}"
        );
        let cycle = parse_cycle(&text).unwrap();
        assert_eq!(
            cycle[8].meaning(),
            "an omitted transaction read a write of T9"
        );
    }

    #[test]
    fn a_value_that_looks_like_a_cycle_is_not_one() {
        assert_eq!(parse_cycle(r#"G1a: T1 read x = "; T1 -ww-> T1""#), None);
    }
}
