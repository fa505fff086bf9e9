//! Reads a transaction anomaly from its text, which is all that schema 2 stored.
//!
//! The summary starts with the anomaly and ends with the cycle, as in `T1 -ww-> T2 -wr-> T1`. Each note
//! starts with the name of its transaction.

use checkers::{EdgeKind, Row, TransactionAnomaly, Violation};

type Cycle = Vec<(String, EdgeKind)>;

pub(super) fn upgrade(violation: &mut Violation) {
    for row in &mut violation.rows {
        let name = row.note.split_once(" (").map(|(name, _)| name);
        row.transaction = name.filter(|name| is_transaction(name)).map(str::to_owned);
    }
    if let Some((name, _)) = violation.summary.split_once(": ") {
        let cycle = parse_cycle(&violation.summary).or_else(|| implied_cycle(name, violation));
        violation.anomaly = Some(TransactionAnomaly {
            name: name.to_owned(),
            cycle: cycle.unwrap_or_default(),
        });
    }
}

fn is_transaction(name: &str) -> bool {
    name.strip_prefix('T')
        .is_some_and(|number| number.parse::<u32>().is_ok())
}

fn parse_cycle(summary: &str) -> Option<Cycle> {
    let text = summary.rsplit([':', ';']).next()?.trim_start();
    let (edges, first) = text.rsplit_once("-> ")?;
    let mut cycle = Vec::new();
    for step in edges.split("-> ") {
        let (vertex, label) = step.rsplit_once(" -")?;
        let name = vertex.split("'s ").next()?;
        if name != "..." && !is_transaction(name) {
            return None;
        }
        cycle.push((
            vertex.to_owned(),
            serde_json::from_value(label.into()).ok()?,
        ));
    }
    (cycle[0].0 == first).then_some(cycle)
}

/// The cycle of an anomaly between two transactions, whose summary describes it in words.
fn implied_cycle(anomaly: &str, violation: &Violation) -> Option<Cycle> {
    let rows = violation.rows.iter().filter(|row| !row.is_context);
    if anomaly.starts_with("lost-update") {
        // Either T1 wrote after T2, or both read the same version.
        let has_order = violation.summary.ends_with("appended to it after T2");
        let back = if has_order {
            EdgeKind::Ww
        } else {
            EdgeKind::Rw
        };
        return (rows.count() == 2)
            .then(|| vec![("T1".to_owned(), EdgeKind::Rw), ("T2".to_owned(), back)]);
    }
    let (writers, readers): (Vec<&Row>, Vec<&Row>) =
        rows.partition(|row| row.note.ends_with("wrote first"));
    Some(vec![
        (writers.first()?.transaction.clone()?, EdgeKind::Visible),
        (readers.first()?.transaction.clone()?, EdgeKind::Rw),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_is_read_but_not_a_value_that_looks_like_one() {
        let cycle = parse_cycle("G0: a cycle; T1's reads -then-> ... -wr-> T1's reads").unwrap();
        assert_eq!(
            cycle,
            [
                ("T1's reads".to_owned(), EdgeKind::Then),
                ("...".to_owned(), EdgeKind::Wr)
            ]
        );
        assert_eq!(parse_cycle(r#"G1a: T1 read x = "; T1 -ww-> T1""#), None);
    }
}
