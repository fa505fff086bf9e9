//! Generates the isolation level and anomaly tables of the checker reference.

use std::fmt::Write as _;

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};
use super::levels::LEVELS;

/// The description and literature source of each anomaly.
pub(crate) const ANOMALIES: &[(AnomalyKind, &str, &str)] = &[
    (
        AnomalyKind::DuplicateElements,
        "an element is in a list more than once, though it was appended once",
        "Elle, VLDB 2020",
    ),
    (
        AnomalyKind::CyclicVersions,
        "the inferred version order of a key has a cycle",
        "Elle, VLDB 2020",
    ),
    (
        AnomalyKind::GarbageRead,
        "a read of a value that no transaction wrote",
        "Elle",
    ),
    (
        AnomalyKind::IncompatibleOrder,
        "two reads of one list, neither a prefix of the other; or a list that has a transaction's \
         append before or without an earlier one",
        "Elle, VLDB 2020",
    ),
    (
        AnomalyKind::G1a,
        "a read of an aborted transaction's write",
        "Adya 1999",
    ),
    (
        AnomalyKind::DirtyUpdate,
        "a committed write on top of an aborted transaction's write",
        "Elle, VLDB 2020",
    ),
    (
        AnomalyKind::G1b,
        "a read of a transaction's intermediate write",
        "Adya 1999",
    ),
    (
        AnomalyKind::Internal,
        "a read that contradicts its own transaction's earlier reads or writes",
        "Cerone et al. 2015",
    ),
    (
        AnomalyKind::FutureRead,
        "a read of a value that its own transaction writes later",
        "Elle",
    ),
    (AnomalyKind::G0, "a cycle of ww dependencies", "Adya 1999"),
    (
        AnomalyKind::G1c,
        "a cycle of ww and wr dependencies",
        "Adya 1999",
    ),
    (
        AnomalyKind::ObservedVanishes,
        "a transaction observes another, then reads a version older than that one's write",
        "Bailis et al. 2013",
    ),
    (
        AnomalyKind::FracturedRead,
        "a transaction observes only some of another's writes or, with session order, misses an \
         earlier write of its session",
        "Bailis et al. 2014",
    ),
    (
        AnomalyKind::CausalityViolation,
        "a transaction reads a version overwritten in its causal past",
        "Biswas and Enea 2019",
    ),
    (
        AnomalyKind::LostUpdate,
        "a transaction overwrites a version newer than the one it read",
        "G-cursor of Adya 1999, Bailis et al. 2013",
    ),
    (
        AnomalyKind::GMonotonic,
        "a transaction reads something older than what its earlier reads and writes depend on",
        "Adya 1999",
    ),
    (
        AnomalyKind::GMsr,
        "no monotonic sequence of per-read snapshots explains the reads",
        "after Adya 1999",
    ),
    (
        AnomalyKind::PrefixViolation,
        "no choice of per-transaction snapshots explains the reads",
        "Burckhardt et al. 2015, Cerone et al. 2015",
    ),
    (
        AnomalyKind::NoSnapshotOrder,
        "no choice of per-transaction snapshots explains the reads without a write-write conflict",
        "Berenson et al. 1995, Cerone et al. 2015",
    ),
    (
        AnomalyKind::GSingle,
        "a cycle with one anti-dependency: a transaction does not see what it depends on",
        "Adya 1999",
    ),
    (
        AnomalyKind::GNonadjacent,
        "a cycle with anti-dependencies, no two of them adjacent",
        "Cerone and Gotsman 2016",
    ),
    (
        AnomalyKind::G2Item,
        "a cycle with anti-dependencies on items",
        "Adya 1999",
    ),
    (
        AnomalyKind::GUpdate,
        "a cycle with anti-dependencies and at most one read-only transaction",
        "Adya 1999",
    ),
    (
        AnomalyKind::G2,
        "a cycle with anti-dependencies",
        "Adya 1999",
    ),
    (
        AnomalyKind::NoSerialOrder,
        "no serial order of the transactions explains the reads",
        "Papadimitriou 1979",
    ),
];

const INTRODUCTION: &str = "
## Isolation levels

The parameter `level` selects the isolation level that the checkers `append` and `wr` test. A
level forbids the anomalies in its own row of the table below, and those of every level that it
implies. It also forbids their special cases, which the table of anomalies lists. For example,
`read-committed` forbids `G1a`, and so also `garbage-read`.

**Session order** means that the transactions of one client take effect in the order in which the
client ran them. At a level without session order, a client may read versions that are older than
its own earlier writes. Set the parameter `session-order` to `always` to require session order at
every level.

**Real-time order** means that a transaction takes effect before every transaction that begins after
it has completed. An anomaly whose name ends in `-realtime` appears only if real-time order is
required, and one that ends in `-process` only if session order is required.

| level | implies | session order | real-time order | forbids |
|---|---|---|---|---|
";

/// Appends the tables of isolation levels and anomalies to a Markdown page.
pub fn add(page: &mut String) {
    page.push_str(INTRODUCTION);
    for level in LEVELS {
        let aliases = level.aliases.iter().map(|alias| format!(", `{alias}`"));
        let counts = |needs| {
            if level.forbids(AnomalyKind::G0.with_order(needs)) {
                "yes"
            } else {
                "no"
            }
        };
        let _ = writeln!(
            page,
            "| `{}`{} | {} | {} | {} | {} |",
            level.name,
            aliases.collect::<String>(),
            join_as_inline_code(level.implies.iter().copied()),
            counts(OrderKind::Process),
            counts(OrderKind::Realtime),
            join_as_inline_code(level.forbids.iter()),
        );
    }
    page.push_str(
        "\n### Anomalies\n\n| anomaly | description | special case of | source \
         |\n|---|---|---|---|\n",
    );
    for &(kind, what, source) in ANOMALIES {
        let implied = kind.implied_kinds().iter().map(|&kind| Anomaly::from(kind));
        let name = Anomaly::from(kind);
        let _ = writeln!(
            page,
            "| `{name}` | {what} | {} | {source} |",
            join_as_inline_code(implied)
        );
    }
}

fn join_as_inline_code(names: impl Iterator<Item = impl std::fmt::Display>) -> String {
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table covers every forbidden anomaly and every anomaly that one implies.
    #[test]
    fn every_anomaly_is_explained() {
        let is_listed = |kind: AnomalyKind| ANOMALIES.iter().any(|&(other, ..)| other == kind);
        let forbidden = LEVELS.iter().flat_map(|level| level.forbids);
        assert!(forbidden.into_iter().all(|anomaly| is_listed(anomaly.kind)));
        let implied = ANOMALIES
            .iter()
            .flat_map(|&(kind, ..)| kind.implied_kinds());
        assert!(implied.into_iter().all(|&kind| is_listed(kind)));
    }
}
