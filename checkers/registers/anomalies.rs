//! Names the anomalies in a `register` history that is not linearizable.
//!
//! `linearizable` decides the verdict. This module distinguishes its causes, so that one bug keeps
//! one fingerprint and different bugs get different ones. An operation that sees an overwritten
//! value shows a *lost write* if the newer value is gone while the server keeps accepting updates,
//! and a *stale read* if the server is only behind. That distinction is a heuristic, but the
//! operations shown always violate linearizability. [`repeats`] finds the apparent losses that a
//! *repeated write* explains.

mod repeats;

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op, Outcome, ValueRef};

use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};
use analysis::fields::param_names;

pub(crate) const LOST_WRITE: ViolationKind = ViolationKind::new("lost-write", "Lost write");
const REPEATED_WRITE: ViolationKind = ViolationKind::new("repeated-write", "Repeated write");
pub(crate) const STALE_READ: ViolationKind = ViolationKind::new("stale-read", "Stale read");
const STALE_SERIALIZABLE_READ: ViolationKind =
    ViolationKind::new("stale-serializable-read", "Stale serializable read");
const UNWRITTEN_VALUE: ViolationKind = ViolationKind::new("unwritten-value", "Unwritten value");

/// Parameters that change what the operations of a register mean.
const REINTERPRETING: &[&str] = &[
    "model",
    "initial",
    "fails",
    "ties",
    "nil_reads",
    "cas_fail",
    "clock_error_ms",
];
/// A server that accepts an update this soon after a read was not merely partitioned.
const LIVE_WITHIN_NS: u64 = 500_000_000;

/// The first occurrence of each kind of anomaly, earliest first; nothing for other workloads.
pub fn register_violations(history: &History) -> Vec<Violation> {
    let header = &history.header;
    if header.workload != "register"
        || REINTERPRETING
            .iter()
            .any(|name| header.params.contains_key(*name))
    {
        return Vec::new();
    }
    let reads = param_names(header, "reads");
    let is_checked = |f: &str| f == "read" || f == "cas" || reads.contains(&f);
    let mut registers: BTreeMap<Option<u32>, Register<'_>> = BTreeMap::new();
    for op in history.ops().filter(|op| op.outcome() != Outcome::Fail) {
        let register = registers.entry(op.key_id()).or_default();
        register
            .updates
            .extend(matches!(op.f(), "write" | "cas").then_some(op));
        register
            .observers
            .extend((op.is_ok() && is_checked(op.f())).then_some(op));
    }
    let anomalous_reads: Vec<AnomalousRead<'_>> = registers
        .values()
        .flat_map(Register::anomalous_reads)
        .collect();
    let servers = ServerEvidence::of(&registers, &anomalous_reads);
    let mut named: Vec<_> = anomalous_reads
        .iter()
        .map(|anomaly| (servers.classify_read(anomaly), anomaly))
        .collect();
    named.sort_by_key(|(_, anomaly)| anomaly.observer.end());
    let repeated = repeats::reads_of_repeated_writes(history, &registers, &anomalous_reads);
    for (kind, anomaly) in &mut named {
        if *kind == LOST_WRITE && repeated.contains(&anomaly.observer.invoke.index()) {
            *kind = REPEATED_WRITE;
        }
    }
    let mut seen = BTreeSet::new();
    named.retain(|(kind, _)| seen.insert(kind.clone()));
    named
        .into_iter()
        .map(|(kind, anomaly)| anomaly.explain(history, kind))
        .collect()
}

/// The operations on one key, in the order of their invocations.
#[derive(Default)]
struct Register<'h> {
    /// Writes and compare-and-sets that may have taken effect.
    updates: Vec<Op<'h>>,
    /// Reads and compare-and-sets that succeeded.
    observers: Vec<Op<'h>>,
}

/// An operation that saw a value which the register cannot have had.
struct AnomalousRead<'h> {
    observer: Op<'h>,
    /// The last update that wrote the value.
    writer: Option<Op<'h>>,
    /// An update that replaced the value; `None` if the value was never written.
    overwriter: Option<Op<'h>>,
    /// Whether a later operation observes an update that this read missed.
    survives: bool,
    /// Whether no successful update of the key began after this read.
    is_final: bool,
}

fn cas_argument(op: Op<'_>, at: usize) -> Option<ValueRef<'_>> {
    op.input().as_list()?.nth(at)
}

fn written_value(op: Op<'_>) -> String {
    words::value(cas_argument(op, 1).unwrap_or(op.input()))
}

fn observed_value(op: Op<'_>) -> String {
    cas_argument(op, 0)
        .or(op.output())
        .map_or_else(String::new, words::value)
}

fn acknowledgement_time(op: Op<'_>) -> u64 {
    op.end().filter(|_| op.is_ok()).unwrap_or(u64::MAX)
}

impl<'h> Register<'h> {
    fn anomalous_reads(&self) -> Vec<AnomalousRead<'h>> {
        let mut writers: BTreeMap<String, Vec<Op<'h>>> = BTreeMap::new();
        for &update in &self.updates {
            writers
                .entry(written_value(update))
                .or_default()
                .push(update);
        }
        let mut observers: BTreeMap<String, Vec<Op<'h>>> = BTreeMap::new();
        for &observer in &self.observers {
            observers
                .entry(observed_value(observer))
                .or_default()
                .push(observer);
        }
        let mut done = self.updates.clone();
        done.retain(|update| update.is_ok());
        let last_seen = |update: Op<'_>| {
            observers
                .get(&written_value(update))
                .and_then(|all| Some(all.last()?.start()))
        };
        let mut anomalous_reads = Vec::new();
        for (value, readers) in &observers {
            let writers = writers.get(value).map_or(&[][..], Vec::as_slice);
            let mut survives = None;
            let mut replaced_by = None;
            for &observer in readers {
                let writers = &writers[..writers
                    .partition_point(|writer| writer.start() < acknowledgement_time(observer))];
                let written_by = match writers {
                    // A write without a reply has taken effect once its value is seen.
                    [only] => acknowledgement_time(*only).min(acknowledgement_time(readers[0])),
                    all => all
                        .iter()
                        .copied()
                        .map(acknowledgement_time)
                        .max()
                        .unwrap_or(0),
                };
                let later = &done[done.partition_point(|update| update.start() <= written_by)..];
                let until = |ns: u64| {
                    later
                        .iter()
                        .copied()
                        .take_while(move |update| update.start() < ns)
                };
                let mut overwriter = until(observer.start())
                    .find(|&update| acknowledgement_time(update) < observer.start());
                if observer.f() == "cas" && writers.len() == 1 {
                    overwriter = overwriter.or(replaced_by.replace(observer));
                }
                let is_unwritten = writers.is_empty() && value != "null";
                if is_unwritten || overwriter.is_some() {
                    let mut missed = until(readers[readers.len() - 1].start());
                    let is_seen = |update: Op<'_>| {
                        acknowledgement_time(update) < readers[readers.len() - 1].start()
                            && last_seen(update) > Some(observer.start())
                    };
                    anomalous_reads.push(AnomalousRead {
                        observer,
                        writer: writers.last().copied(),
                        overwriter: overwriter.filter(|_| !is_unwritten),
                        survives: *survives.get_or_insert_with(|| missed.any(is_seen)),
                        is_final: done
                            .last()
                            .is_none_or(|last| last.start() < observer.start()),
                    });
                }
            }
        }
        anomalous_reads
    }
}

/// Evidence about each server, used to tell lost writes from stale reads.
#[derive(Default)]
struct ServerEvidence<'h> {
    /// The server and time of each acknowledged update.
    accepted: BTreeSet<(Option<&'h str>, u64)>,
    /// The servers that missed updates which were observed later.
    lagging: BTreeSet<Option<&'h str>>,
    /// Divergences: a server that read its own write but missed another's, that server, the time.
    diverged: BTreeSet<(&'h str, &'h str, u64)>,
}

impl<'h> ServerEvidence<'h> {
    fn of(
        registers: &BTreeMap<Option<u32>, Register<'h>>,
        anomalous_reads: &[AnomalousRead<'h>],
    ) -> ServerEvidence<'h> {
        let updates = registers.values().flat_map(|register| &register.updates);
        let surviving = anomalous_reads.iter().filter(|anomaly| anomaly.survives);
        ServerEvidence {
            accepted: updates
                .map(|&update| (update.node(), acknowledgement_time(update)))
                .collect(),
            lagging: surviving.map(|anomaly| anomaly.observer.node()).collect(),
            diverged: anomalous_reads
                .iter()
                .filter_map(AnomalousRead::diverging_servers)
                .collect(),
        }
    }

    fn classify_read(&self, anomaly: &AnomalousRead<'h>) -> ViolationKind {
        let (node, at) = (anomaly.observer.node(), anomaly.observer.start());
        let is_live = self
            .accepted
            .range((node, at)..(node, at + LIVE_WITHIN_NS))
            .next()
            .is_some();
        let is_gone = !self.lagging.contains(&node) && (is_live || anomaly.is_final);
        // Two servers that miss each other's writes have forked, and one side will be discarded.
        let is_fork = anomaly.diverging_servers().is_some_and(|(own, other, at)| {
            self.diverged
                .range((other, own, at)..(other, own, at + LIVE_WITHIN_NS))
                .next()
                .is_some()
        });
        match anomaly.observer.f() {
            _ if anomaly.overwriter.is_none() => UNWRITTEN_VALUE,
            "read-serializable" => STALE_SERIALIZABLE_READ,
            f if f == "cas" || is_gone || is_fork => LOST_WRITE,
            _ => STALE_READ,
        }
    }
}

impl<'h> AnomalousRead<'h> {
    fn diverging_servers(&self) -> Option<(&'h str, &'h str, u64)> {
        let (own, other) = (self.observer.node()?, self.overwriter?.node()?);
        (self.writer?.node()? == own && own != other).then_some((own, other, self.observer.start()))
    }

    fn explain(&self, history: &History, kind: ViolationKind) -> Violation {
        let (observer, value) = (self.observer, observed_value(self.observer));
        let mut story = Story::default();
        let mut add = |op: Op<'_>, note: String| {
            story.add(
                op.completion.filter(|_| op.is_ok()).unwrap_or(op.invoke),
                note,
            )
        };
        add(
            observer,
            format!(
                "first occurrence: invoked at {} and sees {value}",
                words::at(observer.start())
            ),
        );
        if let Some(writer) = self.writer {
            let note = if kind == REPEATED_WRITE {
                format!(
                    "writes {value}: invoked at {}, and applied twice",
                    words::at(writer.start())
                )
            } else {
                format!("writes {value}")
            };
            add(writer, note);
        }
        let is_denied = |op: &Op<'_>| {
            op.outcome() == Outcome::Fail
                && op.key_id() == observer.key_id()
                && written_value(*op) == value
        };
        let mut contradiction = if let Some(update) = self.overwriter {
            add(
                update,
                format!("replaces it with {}", written_value(update)),
            );
            format!(
                "although {} had replaced it with {}",
                words::who(update.invoke),
                written_value(update)
            )
        } else if let Some(failed) = history.ops().find(is_denied) {
            add(failed, "is reported as failed".to_owned());
            "whose write was reported as failed; a client may report `fail` only if the operation \
             definitely had no effect"
                .to_owned()
        } else {
            "which was never written".to_owned()
        };
        if kind == REPEATED_WRITE {
            let saw_it = |op: &Op<'_>| {
                op.is_ok()
                    && op.f() != "write"
                    && op.key_id() == observer.key_id()
                    && observed_value(*op) == value
            };
            if let Some(first) = history.ops().find(saw_it) {
                add(first, format!("sees {value} before it is replaced"));
            }
            contradiction += "; its write had no reply yet and took effect again, as after a retry";
        }
        story.add_faults_within(history);
        let key = observer
            .invoke
            .key()
            .map_or_else(String::new, |key| format!(" of key {}", words::value(key)));
        let server = observer
            .node()
            .map_or_else(String::new, |node| format!(" at {node}"));
        let summary = format!(
            "{kind}: a {}{key}{server} saw {value}, {contradiction}",
            observer.f()
        );
        story.violation(kind, Subject::key(history, observer.key_id()), summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script;

    fn anomalies_after_two_writes(rest: &str) -> Vec<Violation> {
        let start = "1-2 A write x 1 -> 1 @n1\n3-4 B write x 2 -> 2 @n2\n";
        register_violations(&script::history(
            "register",
            &format!("{start}{}", rest.replace("; ", "\n")),
        ))
    }

    #[test]
    fn anomalies_are_classified_by_kind() {
        for (rest, expected) in [
            ("5-6 A read x null -> 2 @n1", ""),
            ("3-6 A read x null -> 1 @n1", ""),
            (
                "5-6 A read x null -> 1 @n1; 7-8 B read x null -> 2 @n2",
                "Stale read",
            ),
            (
                "5-6 A read x null -> 1 @n1; 7-8 B cas x [2,3] -> [2,3] @n2",
                "Stale read",
            ),
            (
                "5-6 A read x null -> 1 @n1; 7-8 B write x 3 -> 3 @n2",
                "Stale read",
            ),
            (
                "5-6 A read x null -> 1 @n1; 7-8 A write x 3 -> 3 @n1",
                "Lost write",
            ),
            (
                "5-6 B read x null -> 2 @n2; 7-8 B read x null -> null @n2",
                "Lost write",
            ),
            (
                "5-8 A cas x [2,3] -> [2,3] @n1; 6-7 B cas x [2,4] -> [2,4] @n2",
                "Lost write",
            ),
            (
                "5-6 A read x null -> 1 @n1; 7-8 B read x null -> 2 @n2; 9-10 B read x null -> 7 @n2",
                "Stale read, Unwritten value",
            ),
        ] {
            let found = anomalies_after_two_writes(rest);
            let kinds: Vec<_> = found
                .iter()
                .filter_map(|found| found.summary.split(':').next())
                .collect();
            assert_eq!(kinds.join(", "), expected, "{rest}");
        }
    }

    #[test]
    fn the_first_occurrence_is_shown() {
        let found = anomalies_after_two_writes(
            "5-6 A read x null -> 1 @n1; 900-901 A read x null -> 1 @n1",
        );
        let events: Vec<_> = found[0].rows.iter().map(|row| row.event).collect();
        assert_eq!(events, [1, 3, 5]);
    }
}
