//! Transaction anomalies for all report formats: their order, and the contents of transactions.

use checkers::TransactionFinding;
use history::{EventRef, Kind, Mop, MopKind, MopValue, Txn};

use crate::text;
use records::result::Property;

/// The most micro-operations that are listed for a transaction.
const MOPS_MAX: usize = 24;
/// The most trailing elements that are shown of a list.
const ELEMENTS_MAX: usize = 40;

/// The properties in their order, except that of one checker's transaction anomalies the most basic
/// comes first: the one that the most isolation levels forbid.
pub fn most_basic_first(properties: &[Property]) -> Vec<&Property> {
    let mut all: Vec<&Property> = properties.iter().collect();
    for results in all.chunk_by_mut(|a, b| a.name == b.name) {
        results.sort_by_cached_key(|property| {
            let counterexample = property.checked.counterexample.as_ref();
            let finding = counterexample.and_then(TransactionFinding::of);
            std::cmp::Reverse(finding.map(|finding| finding.forbidding_levels))
        });
    }
    all
}

/// Defines an anomaly, and names the weakest isolation levels that forbid it.
pub fn define(finding: &TransactionFinding) -> String {
    format!(
        "{}: {}. Forbidden by {} and every stronger level.",
        finding.anomaly,
        finding.definition,
        finding.weakest_levels.join(", ")
    )
}

/// The micro-operations of an event's transaction, one per line; empty for any other event.
pub fn contents(event: EventRef<'_>) -> Vec<String> {
    let invocation = match event.kind() {
        Kind::Invoke => Some(event),
        _ => event.partner(),
    };
    let Some(op) = invocation.map(EventRef::op) else {
        return Vec::new();
    };
    let result = op.output().and_then(|output| output.as_txn());
    let Some(txn) = result.or_else(|| op.input().as_txn()) else {
        return Vec::new();
    };
    let mops = txn.mops.iter().take(MOPS_MAX);
    let mut lines = Vec::from_iter(mops.map(|&mop| describe_mop(txn, mop, result.is_some())));
    if txn.mops.len() > MOPS_MAX {
        lines.push(format!("and {} more", txn.mops.len() - MOPS_MAX));
    }
    lines
}

fn describe_mop(txn: Txn<'_>, mop: Mop, has_result: bool) -> String {
    let word = |word| text::format_value(txn.word(word));
    let key = match txn.word(mop.key()).as_str() {
        Some(_) => word(mop.key()),
        None => format!("key {}", word(mop.key())),
    };
    let value = match mop.value() {
        MopValue::Nil => "null".to_owned(),
        MopValue::One(one) => word(one),
        MopValue::List { start, len } => {
            let list = txn.list(start, len);
            let first = list.len().saturating_sub(ELEMENTS_MAX);
            let dots = (first > 0).then(|| "…".to_owned());
            let elements = dots
                .into_iter()
                .chain(list[first..].iter().copied().map(word));
            text::truncate_long(&format!("[{}]", Vec::from_iter(elements).join(" ")))
        }
    };
    match mop.kind() {
        MopKind::Append => format!("append {value} to {key}"),
        MopKind::Write => format!("write {key} = {value}"),
        MopKind::Read if has_result => format!("read {key} = {value}"),
        MopKind::Read => format!("read {key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn the_anomaly_that_most_levels_forbid_leads() {
        let (run, _) = fixtures::transactions_run();
        let anomaly = |property: &Property| {
            let counterexample = property.checked.counterexample.as_ref();
            TransactionFinding::of(counterexample.unwrap())
                .unwrap()
                .anomaly
        };
        let ordered = most_basic_first(&run.properties).into_iter().map(anomaly);
        assert_eq!(Vec::from_iter(ordered), ["G0", "G1a"]);
        assert!(run.sentence.starts_with("G0: "), "{}", run.sentence);
    }

    #[test]
    fn reads_have_values_only_in_a_committed_transaction() {
        let (_, history) = fixtures::transactions_run();
        let of = |index| contents(history.event(index));
        assert_eq!(of(0), ["append 1 to key 1", "append 2 to <b>"]);
        assert_eq!(of(5), ["read key 1 = [1 2]", "read <b> = [1 2]"]);
        assert_eq!(of(7), ["read key 1", "append 9 to key 3"]);
    }
}
