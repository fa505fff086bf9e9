//! Renders register anomalies as text.

use std::collections::BTreeMap;

use history::MopKind;
use verdict::Violation;
use verdict::words::{self, ROWS_MAX, Story};

use super::points::{OrderQuery, TxnModel};
use super::proof::{self, Proof, Step, StepReason};
use super::versions::{VersionAssumptions, Versions};
use super::witness::TxnSubset;
use crate::anomalies::{Anomaly, AnomalyKind, OrderKind};
use crate::explain::{TxnNames, anomaly_counterexample, describe_write};
use crate::finding::{cycle_of_two, cycle_text};
use crate::graph::Dep;
use crate::input::Transactions;
use crate::registers::{AmbiguousRead, INIT, RegisterTxns};
use crate::report::AnomalyInstance;
use verdict::EdgeKind;

#[derive(Clone, Copy)]
pub(super) struct Explainer<'a, 'h> {
    pub(super) txns: &'a Transactions<'h>,
    pub(super) registers: &'a RegisterTxns,
    pub(super) versions: Option<&'a Versions<'a>>,
}

impl Explainer<'_, '_> {
    pub(super) fn explain_anomaly(self, kind: AnomalyKind, case: &AnomalyInstance) -> Violation {
        let mut names = TxnNames::default();
        let (txn, other) = (
            names.name_of(case.txn),
            case.other.map(|other| names.name_of(other)),
        );
        let other = other.unwrap_or_else(|| "nobody".to_owned());
        let key = self.txns.key_text(case.key);
        let value = case
            .element
            .map_or_else(|| "null".to_owned(), |word| self.txns.value_text(word));
        let detail = match kind {
            AnomalyKind::GarbageRead => "which no transaction wrote".to_owned(),
            AnomalyKind::G1a => format!("written by the failed transaction {other}"),
            AnomalyKind::G1b => format!("after which {other} wrote {key} again"),
            _ => "contradicting its own earlier reads or writes".to_owned(),
        };
        let action = match kind {
            AnomalyKind::FutureRead => format!("read {key} = {value} before writing it"),
            _ => format!("read {key} = {value}, {detail}"),
        };
        let other_action = match kind {
            AnomalyKind::G1a => format!("failed, and {txn} read its {key} = {value}"),
            AnomalyKind::G1b => {
                format!("wrote {key} again after {key} = {value}, which {txn} read")
            }
            _ => String::new(),
        };
        anomaly_counterexample(self.txns, kind, case, &action, &other_action)
    }

    /// Finds lost updates and, if a version order was declared, cyclic versions. Returns each
    /// anomaly with its count and one counterexample.
    pub(super) fn version_anomalies(
        self,
        versions: &Versions<'_>,
        assumptions: VersionAssumptions,
    ) -> Vec<(AnomalyKind, u64, Violation)> {
        let mut found = Vec::new();
        let updates = versions.updates.chunk_by(|a, b| a.0 == b.0);
        let mut lost = updates.filter(|group| group.len() > 1);
        if let Some(group) = lost.next() {
            let rendered = self.explain_lost_update(versions.key_of(group[0].0), group);
            found.push((AnomalyKind::LostUpdate, 1 + lost.count() as u64, rendered));
        }
        let shortest = versions.cycles.iter().min_by_key(|cycle| cycle.len());
        if let Some(cycle) = shortest.filter(|_| assumptions.any_declared()) {
            let rendered = self.explain_cyclic_versions(versions, cycle, assumptions);
            found.push((
                AnomalyKind::CyclicVersions,
                versions.cycles.len() as u64,
                rendered,
            ));
        }
        found
    }

    fn explain_lost_update(self, key: u32, group: &[(u32, u32)]) -> Violation {
        let (first, second) = (group[0].1, group[1].1);
        let mut names = TxnNames::default();
        let mut story = Story::default();
        let (a, b) = (names.name_of(first), names.name_of(second));
        let mut reads = self.registers.reads(first).iter();
        let what = match reads.find(|read| read.key == key) {
            Some(read) if read.writer != INIT => describe_write(self.txns, read.writer, key),
            _ => format!("the initial value of {}", self.txns.key_text(key)),
        };
        for (txn, name, other) in [(first, &a, &b), (second, &b, &a)] {
            let event = self.txns.event(txn);
            let wrote = describe_write(self.txns, txn, key);
            let who = words::who(event);
            let description =
                format!("{name} ({who}) read {what}, as {other} did, and wrote {wrote}");
            story.add(event, description);
        }
        let anomaly = Anomaly::from(AnomalyKind::LostUpdate);
        let summary = format!("{anomaly}: {a} and {b} both read {what} and wrote to it",);
        let cycle = cycle_of_two(&a, EdgeKind::Rw, &b, EdgeKind::Rw);
        names.violation(self.txns, story, anomaly, summary, cycle)
    }

    fn explain_cyclic_versions(
        self,
        versions: &Versions<'_>,
        cycle: &[u32],
        assumptions: VersionAssumptions,
    ) -> Violation {
        let mut story = Story::default();
        let mut rendered = Vec::new();
        for &version in cycle.iter().take(ROWS_MAX) {
            let key = versions.key_of(version);
            let Some(writer) = versions.writer(version) else {
                rendered.push(format!("the initial value of {}", self.txns.key_text(key)));
                continue;
            };
            let event = self.txns.event(writer);
            let wrote = describe_write(self.txns, writer, key);
            story.add(event, format!("{} wrote {wrote}", words::who(event)));
            rendered.push(wrote);
        }
        let of = match (assumptions.linearizable, assumptions.sequential) {
            (true, _) => "real time, sessions and transactions",
            (false, true) => "sessions and transactions",
            (false, false) => "transactions",
        };
        let anomaly = Anomaly::from(AnomalyKind::CyclicVersions);
        let summary = format!(
            "{anomaly}: {of} order {} in a cycle",
            rendered.join(" and ")
        );
        TxnNames::default().violation(self.txns, story, anomaly, summary, Vec::new())
    }

    pub(super) fn explain_edge(self, names: &mut TxnNames, from: u32, to: u32, dep: Dep) -> String {
        let (a, b) = (names.name_of(from), names.name_of(to));
        match dep {
            Dep::Wr => {
                let mut reads = self.registers.reads(to).iter();
                match reads.find(|read| read.writer == from) {
                    Some(read) => format!(
                        "{a} wrote {}, which {b} read",
                        describe_write(self.txns, from, read.key)
                    ),
                    None => format!("{b} read what {a} wrote"),
                }
            }
            Dep::Ww => match self.find_ww_evidence(from, to) {
                Some(key) => format!(
                    "{a} wrote {}, {b} wrote {} after it",
                    describe_write(self.txns, from, key),
                    describe_write(self.txns, to, key)
                ),
                None => format!("{b} overwrote what {a} wrote"),
            },
            _ => match self.find_rw_evidence(from, to) {
                Some((key, INIT)) => format!(
                    "{a} read the initial value of {}, not {} of {b}",
                    self.txns.key_text(key),
                    describe_write(self.txns, to, key)
                ),
                Some((key, writer)) => format!(
                    "{a} read {}, which {b} overwrote with {}",
                    describe_write(self.txns, writer, key),
                    describe_write(self.txns, to, key)
                ),
                None => format!("{b} overwrote what {a} read"),
            },
        }
    }

    fn version_precedes(self, key: u32, first: u32, second: u32) -> bool {
        let Some(versions) = self.versions else {
            return false;
        };
        let second = self.registers.written_version(second, key);
        versions.version_of(key, first).is_some_and(|first| {
            let mut later = versions.order.outgoing(first).iter();
            later.any(|edge| Some(edge.target()) == second)
        })
    }

    fn find_ww_evidence(self, from: u32, to: u32) -> Option<u32> {
        let mut keys = self.registers.written_keys(from).iter().copied();
        keys.find(|&key| self.version_precedes(key, from, to))
    }

    fn find_rw_evidence(self, from: u32, to: u32) -> Option<(u32, u32)> {
        let mut reads = self.registers.reads(from).iter();
        let missed = reads.find(|read| self.version_precedes(read.key, read.writer, to));
        missed.map(|read| (read.key, read.writer))
    }
}

/// Explains why these transactions have no valid order: with a proof if there is a short one,
/// otherwise by listing their micro-operations.
pub(super) fn explain_unorderable_txns(
    txns: &Transactions<'_>,
    subset: &TxnSubset,
    query: OrderQuery<'_>,
) -> Violation {
    let anomaly = query.points.anomaly_kind().with_order(query.needs);
    if let Some(proof) = proof::find_proof(query) {
        let explainer = ProofExplainer {
            txns,
            subset,
            query,
        };
        return explainer.explain_proof(&proof);
    }
    let mut story = Story::default();
    for &txn in subset.txns.iter().take(ROWS_MAX) {
        let event = txns.event(txn);
        let mops = Vec::from_iter(txns.mops(txn).iter().map(|mop| mop_text(txns, *mop)));
        story.add(event, format!("{}: {}", words::who(event), mops.join(", ")));
    }
    let kept = match query.needs {
        OrderKind::Data => "",
        OrderKind::Process => " consistent with session order",
        OrderKind::Realtime => " consistent with real-time order",
    };
    let what = match query.points {
        TxnModel::One => "the latest write",
        TxnModel::Disjoint | TxnModel::Two => "from one snapshot",
    };
    let summary = format!(
        "{anomaly}: these {} transactions have no order{kept} in which each reads {what}",
        subset.txns.len()
    );
    TxnNames::default().violation(txns, story, anomaly, summary, Vec::new())
}

fn mop_text(txns: &Transactions<'_>, mop: history::Mop) -> String {
    let value = txns.mop_value_text(mop);
    let is_read = mop.kind() == MopKind::Read;
    let did = if is_read { "read" } else { "wrote" };
    format!("{did} {} = {value}", txns.key_text(txns.keys.id(mop.key())))
}

/// Renders a proof that no valid transaction order exists.
struct ProofExplainer<'a, 'h> {
    txns: &'a Transactions<'h>,
    subset: &'a TxnSubset,
    query: OrderQuery<'a>,
}

impl ProofExplainer<'_, '_> {
    fn explain_proof(&self, proof: &Proof) -> Violation {
        let mut names = TxnNames::default();
        let pairs = proof.cycle.iter().zip(proof.cycle.iter().cycle().skip(1));
        let cycle = Vec::from_iter(pairs.map(|(&from, &to)| {
            let step = proof.steps.iter().find(|step| step.pair == (from, to));
            let kind = step.map_or(EdgeKind::Then, |step| self.edge_kind(step));
            (self.point_name(&mut names, from), kind)
        }));
        let mut rows: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        let is_shown = |step: &&Step| step.why != StepReason::ReadsBeforeCommit;
        for step in proof.steps.iter().filter(is_shown) {
            let (txn, description) = self.describe_step(&mut names, step);
            let from = self.point_name(&mut names, step.pair.0);
            let to = self.point_name(&mut names, step.pair.1);
            let row = rows.entry(txn).or_default();
            row.push(format!("{description}, so {from} < {to}"));
        }
        let mut story = Story::default();
        for (txn, description) in rows {
            let event = self.txns.event(self.subset.txns[txn as usize]);
            let name = self.txn_name(&mut names, txn);
            let (client, actions) = (words::who(event), description.join("; it "));
            story.add(event, format!("{name} ({client}) {actions}"));
        }
        let anomaly = self
            .query
            .points
            .anomaly_kind()
            .with_order(self.query.needs);
        let summary = format!(
            "{anomaly}: each would have to be before the next: {}",
            cycle_text(&cycle)
        );
        let counterexample = names.violation(self.txns, story, anomaly, summary, cycle);
        names.add_missing_rows(self.txns, counterexample)
    }

    fn edge_kind(&self, step: &Step) -> EdgeKind {
        let (from, ..) = self.query.decode_point(step.pair.0);
        match step.why {
            StepReason::ReadsBeforeCommit => EdgeKind::Then,
            StepReason::Session => EdgeKind::Session,
            StepReason::Realtime => EdgeKind::Realtime,
            StepReason::Read(_) => EdgeKind::Wr,
            StepReason::Written(_) => EdgeKind::Ww,
            StepReason::Missed { other, .. } if from == other => EdgeKind::Ww,
            StepReason::Missed { .. } => EdgeKind::Rw,
        }
    }

    fn txn_name(&self, names: &mut TxnNames, txn: u32) -> String {
        names.name_of(self.subset.txns[txn as usize])
    }

    fn point_name(&self, names: &mut TxnNames, point: u32) -> String {
        let (txn, reads, commits) = self.query.decode_point(point);
        let name = self.txn_name(names, txn);
        match (reads, commits) {
            (true, true) => name,
            (true, false) => format!("{name}'s reads"),
            _ => format!("{name}'s writes"),
        }
    }

    /// Returns the transaction that justifies a proof step, and a description of what it did.
    fn describe_step(&self, names: &mut TxnNames, step: &Step) -> (u32, String) {
        let key = |key: u32| self.subset.keys[key as usize];
        let wrote = |txn: u32, written_key: u32| {
            describe_write(self.txns, self.subset.txns[txn as usize], key(written_key))
        };
        let ends = [step.pair.0, step.pair.1].map(|point| self.query.decode_point(point).0);
        let [from, to] = ends;
        let next = self.txn_name(names, to);
        match step.why {
            StepReason::ReadsBeforeCommit => (from, String::new()),
            StepReason::Session => (from, format!("is earlier than {next} in the same session")),
            StepReason::Realtime => (from, format!("completed before {next} began")),
            StepReason::Read(key) => (
                from,
                format!("wrote {}, which {next} read", wrote(from, key)),
            ),
            StepReason::Written(key) => {
                let (mine, other) = (wrote(from, key), wrote(to, key));
                (
                    from,
                    format!(
                        "wrote {mine} and {next} wrote {other}, and conflicting writers \
                        cannot overlap"
                    ),
                )
            }
            StepReason::Missed {
                reader,
                read,
                other,
            } => {
                let other_name = self.txn_name(names, other);
                let missed = format!("{} of {other_name}", wrote(other, read.key));
                let action = if read.writer == INIT {
                    let key = self.txns.key_text(key(read.key));
                    format!("read the initial value of {key}, not {missed}")
                } else {
                    let value = wrote(read.writer, read.key);
                    let writer = self.txn_name(names, read.writer);
                    let order = if from == other { "earlier" } else { "later" };
                    format!("read {value} of {writer}, not {missed}, which is {order}")
                };
                (reader, action)
            }
        }
    }
}

pub(super) fn explain_ambiguity(txns: &Transactions<'_>, ambiguous: &AmbiguousRead) -> String {
    let value = txns.mop_value_text(ambiguous.mop);
    let key = txns.key_text(ambiguous.key);
    let event = |txn: u32| txns.event(txn).index();
    let (first, second) = ambiguous.writers;
    let first = match first {
        INIT => format!("{key} = {value} is the initial value and was also written"),
        first => format!(
            "{key} = {value} was written by the transaction of event {} and",
            event(first)
        ),
    };
    format!(
        "{first} by the transaction of event {}, so the read of event {} is ambiguous",
        event(second),
        event(ambiguous.reader)
    )
}
