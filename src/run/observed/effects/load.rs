//! The units that an application's load has asked for, and which of them it has done.

use std::collections::BTreeMap;

use checkers::effects::PRIVATE_TEXT;
use history::Kind;
use serde_json::json;
use systems::secrets::excerpt;

use super::ledger::Ledger;
use crate::run::observed::line::{Function, Operation};
use crate::run::observed::matched::MatchedLine;

/// How much of a unit's name, or of the output of a check, a history keeps.
pub(super) const TEXT_CHARS: usize = 400;

#[derive(Default)]
pub(in crate::run::observed) struct Load {
    /// The node of the load, and when it first printed each unit.
    pub(super) node: String,
    pub(super) units: BTreeMap<String, i64>,
    /// The units that it printed until this time are due.
    pub(super) due_until_ns: Option<i64>,
    pub(super) check: Option<Operation>,
}

impl Load {
    /// When each unit was done. Of the log's units and the columns of the work, the one that names most counts.
    pub(super) fn done<'a>(
        &self,
        ledger: &'a Ledger,
        work: &str,
        lines: &'a [MatchedLine],
    ) -> BTreeMap<&'a str, i64> {
        // A serial key may equal the units by chance, so it comes first, and loses a tie.
        let mut sources: BTreeMap<(bool, &str), BTreeMap<&str, i64>> = BTreeMap::new();
        for line in lines {
            sources
                .entry((true, ""))
                .or_default()
                .extend(line.unit().map(|unit| (unit, line.latest_ns)));
        }
        for effect in ledger
            .effects
            .iter()
            .filter(|it| !it.is_lost && it.label() == work)
        {
            for (column, value) in effect.new.iter().flatten() {
                let is_key = effect.key_columns.contains(column);
                let values = sources.entry((!is_key, column)).or_default();
                values.insert(value, effect.made_ns);
                values.extend(value.split(['/', ':']).map(|part| (part, effect.made_ns)));
            }
            let parts = effect.row.iter().flat_map(|row| row.split(['/', ':', ' ']));
            sources
                .entry((false, ""))
                .or_default()
                .extend(parts.map(|part| (part, effect.made_ns)));
        }
        let count = |values: &BTreeMap<&str, i64>| {
            values
                .keys()
                .filter(|it| self.units.contains_key(**it))
                .count()
        };
        sources.into_values().max_by_key(count).unwrap_or_default()
    }

    /// The units that it has printed until this time. If those that were done are single words, a longer line is
    /// only the log of a library.
    pub(super) fn asked_until(
        &self,
        until_ns: Option<i64>,
        done: &BTreeMap<&str, i64>,
    ) -> Vec<(&str, i64)> {
        let is_word = |unit: &str| !unit.contains(' ');
        let all = self.units.iter().map(|(unit, &ns)| (unit.as_str(), ns));
        let mut known = all.clone().filter(|it| done.contains_key(it.0)).peekable();
        let has_only_words = known.peek().is_some() && known.all(|it| is_word(it.0));
        all.filter(|&(unit, ns)| Some(ns) <= until_ns && (is_word(unit) || !has_only_words))
            .collect()
    }

    /// A unit that was never done is lost only if a later one was done. Otherwise the service may be behind.
    pub(super) fn operations(
        &self,
        ledger: &Ledger,
        work: &str,
        lines: &[MatchedLine],
    ) -> Vec<Operation> {
        let done = self.done(ledger, work, lines);
        let of_done = self
            .units
            .iter()
            .filter(|(unit, _)| done.contains_key(unit.as_str()));
        let overtaken_ns = of_done.map(|(_, &ns)| ns).max();
        let mut operations = Vec::from_iter(self.check.clone());
        for (unit, asked_ns) in self.asked_until(self.due_until_ns, &done) {
            let kind = match done.get(unit) {
                Some(_) => Kind::Ok,
                None if overtaken_ns > self.due_until_ns => Kind::Fail,
                None => Kind::Info,
            };
            let mut operation =
                Operation::new(Function::Load, &self.node, kind, asked_ns..asked_ns);
            operation.value = json!({ PRIVATE_TEXT: excerpt(unit, TEXT_CHARS) });
            operation.error = (kind != Kind::Ok).then(|| "not done".to_owned());
            operations.push(operation);
        }
        operations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_log_is_no_unit_beside_those_that_are_words() {
        let count_asked = |lines: [&str; 3], done: &str| {
            let load = Load {
                units: lines.map(|line| (line.to_owned(), 0)).into(),
                ..Load::default()
            };
            load.asked_until(Some(0), &[(done, 0)].into()).len()
        };
        assert_eq!(count_asked(["1", "2", "ERROR no connection"], "1"), 2);
        assert_eq!(count_asked(["job 1", "job 2", "job 3"], "job 1"), 3);
        assert_eq!(count_asked(["job 1", "job 2", "job 3"], "1"), 3);
    }
}
