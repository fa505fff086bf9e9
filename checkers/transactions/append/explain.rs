//! Renders list-append anomalies as text.

use history::{MopKind, MopValue, Word};
use verdict::Violation;

use super::lists::ListVersions;
use crate::anomalies::AnomalyKind;
use crate::explain::{TxnNames, anomaly_counterexample};
use crate::finding::cycle_of_two;
use crate::graph::Dep;
use crate::input::Transactions;
use crate::report::AnomalyInstance;
use verdict::EdgeKind;

#[derive(Clone, Copy)]
pub(crate) struct Explainer<'a, 'h> {
    pub(crate) txns: &'a Transactions<'h>,
    pub(crate) lists: &'a ListVersions,
}

impl<'h> Explainer<'_, 'h> {
    pub(crate) fn explain_anomaly(self, kind: AnomalyKind, case: &AnomalyInstance) -> Violation {
        let txns = self.txns;
        let mut names = TxnNames::default();
        let (txn, other) = (
            names.name_of(case.txn),
            case.other.map(|other| names.name_of(other)),
        );
        let other = other.unwrap_or_else(|| "nobody".to_owned());
        let key = txns.key_text(case.key);
        let element = case
            .element
            .map(|word| format!("element {}", txns.value_text(word)));
        let element = element.as_deref().unwrap_or("nothing");
        let is_same_version =
            kind == AnomalyKind::LostUpdate && self.did_other_txn_read_same_version(case);
        let action = match kind {
            AnomalyKind::DuplicateElements => {
                format!("read {element} in {key} more than once, though it was appended once")
            }
            AnomalyKind::GarbageRead => {
                format!("read {element} in {key}, which no transaction appended")
            }
            AnomalyKind::IncompatibleOrder if case.other.is_none() => format!(
                "appended {element} to {key}, but a later append of its own appears before or \
                 without that element"
            ),
            AnomalyKind::IncompatibleOrder => {
                format!("read {element} in {key} where {other} read a different element")
            }
            AnomalyKind::G1a => {
                format!("read {element} in {key}, appended by the failed transaction {other}")
            }
            AnomalyKind::DirtyUpdate => {
                format!("appended to {key} after {element} from the failed transaction {other}")
            }
            AnomalyKind::G1b => {
                format!("read {key} up to {element}, after which {other} appended more")
            }
            AnomalyKind::FutureRead => format!("read {element} in {key} before appending it"),
            AnomalyKind::LostUpdate if is_same_version => {
                format!("read {key} up to {element}, as {other} did, and appended to it")
            }
            AnomalyKind::LostUpdate => {
                format!("read {key} up to {element}, and appended to it after {other}")
            }
            _ => format!(
                "read {key} up to {element}, contradicting its own earlier reads or appends"
            ),
        };
        let other_action = match kind {
            AnomalyKind::IncompatibleOrder => format!("read {key} in a different order than {txn}"),
            AnomalyKind::G1a => format!("failed, and {txn} read its {element} in {key}"),
            AnomalyKind::DirtyUpdate => {
                format!("failed, and {txn} appended to {key} after its {element}")
            }
            AnomalyKind::G1b => format!("appended to {key} again after {element}"),
            AnomalyKind::LostUpdate if is_same_version => {
                format!("read {key} up to {element}, as {txn} did, and appended to it")
            }
            AnomalyKind::LostUpdate => format!("appended to {key} after {element}"),
            _ => String::new(),
        };
        let mut violation = anomaly_counterexample(txns, kind, case, &action, &other_action);
        if kind == AnomalyKind::LostUpdate
            && violation.rows.len() == 2
            && let Some(anomaly) = &mut violation.anomaly
        {
            let back = if is_same_version {
                EdgeKind::Rw
            } else {
                EdgeKind::Ww
            };
            anomaly.cycle = cycle_of_two("T1", EdgeKind::Rw, "T2", back);
        }
        violation
    }

    fn did_other_txn_read_same_version(self, case: &AnomalyInstance) -> bool {
        let mut lists = case.other.into_iter().flat_map(|txn| self.lists_read(txn));
        lists.any(|(key, list)| key == case.key && list.last().copied() == case.element)
    }

    pub(crate) fn explain_edge(self, names: &mut TxnNames, from: u32, to: u32, dep: Dep) -> String {
        let (a, b) = (names.name_of(from), names.name_of(to));
        let txns = self.txns;
        match dep {
            Dep::Ww => match self.find_ww_evidence(from, to) {
                Some((key, first, second)) => format!(
                    "{a} appended element {} to {}, and {b} appended element {} after it",
                    txns.value_text(first),
                    txns.key_text(key),
                    txns.value_text(second)
                ),
                _ => format!(
                    "{a} and {b} made unobserved appends to the same list, and ordering {b} first \
                     creates another cycle"
                ),
            },
            Dep::Wr => match self.find_wr_evidence(from, to) {
                Some((key, list)) => format!(
                    "{a} appended the last element of {} = {}, which {b} read",
                    txns.key_text(key),
                    txns.list_text(list)
                ),
                None => format!("{b} read what {a} appended"),
            },
            _ => match self.find_rw_evidence(from, to) {
                Some((key, list, element)) => format!(
                    "{a} read {} = {}, without element {} that {b} appended",
                    txns.key_text(key),
                    txns.list_text(list),
                    txns.value_text(element)
                ),
                None => format!("{a} did not read what {b} appended"),
            },
        }
    }

    fn lists_read(self, txn: u32) -> impl Iterator<Item = (u32, &'h [Word])> {
        let reads = self.txns.mops(txn).iter();
        let reads = reads.filter(|mop| mop.kind() == MopKind::Read);
        reads.map(move |&mop| (self.txns.keys.id(mop.key()), self.txns.list_read(mop)))
    }

    fn appends(self, txn: u32) -> impl Iterator<Item = (u32, Word)> {
        let appends = self.txns.mops(txn).iter();
        let appends = appends.filter(|mop| mop.kind() == MopKind::Append);
        appends.filter_map(move |mop| match mop.value() {
            MopValue::One(word) => Some((self.txns.keys.id(mop.key()), word)),
            _ => None,
        })
    }

    fn longest_read(self, key: u32) -> &'h [Word] {
        let (start, len) = self.lists.longest_read(key);
        self.txns.list_elements(start, len)
    }

    /// Finds an element that `to` appended directly after an element of `from`. Returns the key and
    /// both elements.
    fn find_ww_evidence(self, from: u32, to: u32) -> Option<(u32, Word, Word)> {
        self.appends(to).find_map(|(key, word)| {
            let list = self.longest_read(key);
            let position = list.iter().position(|&other| other == word);
            let position = position.unwrap_or(list.len());
            let writers = &self.lists.writers(key)[..position];
            let before = writers
                .iter()
                .rposition(|writer| writer.committed_txn().is_some())?;
            let is_from = writers[before].committed_txn() == Some(from);
            is_from.then(|| (key, list[before], word))
        })
    }

    /// Finds a list that `to` read and whose last element `from` appended.
    fn find_wr_evidence(self, from: u32, to: u32) -> Option<(u32, &'h [Word])> {
        self.lists_read(to).find(|&(key, list)| {
            let last = list.last().map(|&word| (key, word));
            let len = u32::try_from(list.len()).unwrap_or(0);
            let is_prefix = self.longest_read(key).starts_with(list);
            let ends_there = is_prefix && self.lists.last_writer(key, len) == Some(from);
            ends_there || last.is_some_and(|last| self.appends(from).any(|other| other == last))
        })
    }

    /// Finds a list that `from` read and whose next element `to` appended.
    fn find_rw_evidence(self, from: u32, to: u32) -> Option<(u32, &'h [Word], Word)> {
        self.lists_read(from).find_map(|(key, list)| {
            let longest = self.longest_read(key);
            if !longest.starts_with(list) {
                return None;
            }
            let writers = &self.lists.writers(key)[list.len()..];
            let next = writers.iter().position(|w| w.committed_txn().is_some());
            let element = match next {
                Some(at) if writers[at].committed_txn() == Some(to) => longest[list.len() + at],
                Some(_) => return None,
                None => {
                    let unobserved =
                        |&(other, word): &(u32, Word)| other == key && !longest.contains(&word);
                    self.appends(to).find(unobserved)?.1
                }
            };
            Some((key, list, element))
        })
    }
}
