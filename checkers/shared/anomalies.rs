//! Names the anomalies in a `register` history that is not linearizable.
//!
//! `linearizable` decides the verdict. This module tells its causes apart, so that one bug keeps
//! one fingerprint and different bugs get different ones. An operation that sees an overwritten
//! value shows a *lost write* if the newer value is gone while the server keeps accepting updates,
//! and a *stale read* if the server is only behind. That distinction is a heuristic; that the
//! operations shown violate linearizability is not.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op, Outcome, ValueRef};

use crate::Counterexample;
use crate::words::{self, Story};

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
/// A server that accepts an update this soon after a read was not merely cut off.
const LIVE_WITHIN_NS: u64 = 500_000_000;
const LOST_WRITE: &str = "Lost write";

/// The first occurrence of each kind of anomaly, earliest first; nothing for other workloads.
pub fn register_anomalies(history: &History) -> Vec<Counterexample> {
    let header = &history.header;
    if header.workload != "register"
        || REINTERPRETING
            .iter()
            .any(|name| header.params.contains_key(*name))
    {
        return Vec::new();
    }
    let reads = header
        .params
        .get("reads")
        .and_then(|reads| reads.as_array());
    let is_checked = |f: &str| {
        f == "read" || f == "cas" || reads.is_some_and(|reads| reads.iter().any(|read| read == f))
    };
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
    let sightings: Vec<AnomalousRead<'_>> =
        registers.values().flat_map(Register::sightings).collect();
    let servers = Servers::of(&registers, &sightings);
    let mut named: Vec<_> = sightings
        .iter()
        .map(|sighting| (servers.kind(sighting), sighting))
        .collect();
    named.sort_by_key(|(_, sighting)| sighting.observer.end());
    let mut seen = BTreeSet::new();
    named.retain(|(kind, _)| seen.insert(*kind));
    named
        .into_iter()
        .map(|(kind, sighting)| sighting.explain(history, kind))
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
    /// Whether one of the updates that it missed is seen from then on.
    survives: bool,
    /// Whether no update of the key succeeded after it.
    is_final: bool,
}

fn pair(op: Op<'_>, at: usize) -> Option<ValueRef<'_>> {
    op.input().as_list()?.nth(at)
}

fn written(op: Op<'_>) -> String {
    words::value(pair(op, 1).unwrap_or(op.input()))
}

fn observed(op: Op<'_>) -> String {
    pair(op, 0)
        .or(op.output())
        .map_or_else(String::new, words::value)
}

fn acknowledged(op: Op<'_>) -> u64 {
    op.end().filter(|_| op.is_ok()).unwrap_or(u64::MAX)
}

impl<'h> Register<'h> {
    fn sightings(&self) -> Vec<AnomalousRead<'h>> {
        let mut writers: BTreeMap<String, Vec<Op<'h>>> = BTreeMap::new();
        for &update in &self.updates {
            writers.entry(written(update)).or_default().push(update);
        }
        let mut observers: BTreeMap<String, Vec<Op<'h>>> = BTreeMap::new();
        for &observer in &self.observers {
            observers
                .entry(observed(observer))
                .or_default()
                .push(observer);
        }
        let mut done = self.updates.clone();
        done.retain(|update| update.is_ok());
        let last_seen = |update: Op<'_>| {
            observers
                .get(&written(update))
                .and_then(|all| Some(all.last()?.start()))
        };
        let mut sightings = Vec::new();
        for (value, readers) in &observers {
            let writers = writers.get(value).map_or(&[][..], Vec::as_slice);
            let mut survives = None;
            let mut replaced_by = None;
            for &observer in readers {
                let writers = &writers
                    [..writers.partition_point(|writer| writer.start() < acknowledged(observer))];
                let written_by = match writers {
                    // A write without a reply has taken effect once its value is seen.
                    [only] => acknowledged(*only).min(acknowledged(readers[0])),
                    all => all.iter().copied().map(acknowledged).max().unwrap_or(0),
                };
                let later = &done[done.partition_point(|update| update.start() <= written_by)..];
                let until = |ns: u64| {
                    later
                        .iter()
                        .copied()
                        .take_while(move |update| update.start() < ns)
                };
                let mut overwriter =
                    until(observer.start()).find(|&update| acknowledged(update) < observer.start());
                if observer.f() == "cas" && writers.len() == 1 {
                    overwriter = overwriter.or(replaced_by.replace(observer));
                }
                let is_unwritten = writers.is_empty() && value != "null";
                if is_unwritten || overwriter.is_some() {
                    let mut missed = until(readers[readers.len() - 1].start());
                    let is_seen = |update: Op<'_>| {
                        acknowledged(update) < readers[readers.len() - 1].start()
                            && last_seen(update) > Some(observer.start())
                    };
                    sightings.push(AnomalousRead {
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
        sightings
    }
}

/// What the whole history shows about each server.
#[derive(Default)]
struct Servers<'h> {
    /// When each acknowledged an update.
    accepted: BTreeSet<(Option<&'h str>, u64)>,
    /// Those that missed updates which survived.
    lagging: BTreeSet<Option<&'h str>>,
    /// A server that read its own write while it missed another's, that other server, and when.
    diverged: BTreeSet<(&'h str, &'h str, u64)>,
}

impl<'h> Servers<'h> {
    fn of(
        registers: &BTreeMap<Option<u32>, Register<'h>>,
        sightings: &[AnomalousRead<'h>],
    ) -> Servers<'h> {
        let updates = registers.values().flat_map(|register| &register.updates);
        let surviving = sightings.iter().filter(|sighting| sighting.survives);
        Servers {
            accepted: updates
                .map(|&update| (update.node(), acknowledged(update)))
                .collect(),
            lagging: surviving.map(|sighting| sighting.observer.node()).collect(),
            diverged: sightings
                .iter()
                .filter_map(AnomalousRead::divergence)
                .collect(),
        }
    }

    fn kind(&self, sighting: &AnomalousRead<'h>) -> &'static str {
        let (node, at) = (sighting.observer.node(), sighting.observer.start());
        let is_live = self
            .accepted
            .range((node, at)..(node, at + LIVE_WITHIN_NS))
            .next()
            .is_some();
        let is_gone = !self.lagging.contains(&node) && (is_live || sighting.is_final);
        // Two servers that miss each other's writes have forked, and one side will be discarded.
        let is_fork = sighting.divergence().is_some_and(|(own, other, at)| {
            self.diverged
                .range((other, own, at)..(other, own, at + LIVE_WITHIN_NS))
                .next()
                .is_some()
        });
        match sighting.observer.f() {
            _ if sighting.overwriter.is_none() => "Unwritten value",
            "read-serializable" => "Stale serializable read",
            f if f == "cas" || is_gone || is_fork => LOST_WRITE,
            _ => "Stale read",
        }
    }
}

impl<'h> AnomalousRead<'h> {
    fn divergence(&self) -> Option<(&'h str, &'h str, u64)> {
        let (own, other) = (self.observer.node()?, self.overwriter?.node()?);
        (self.writer?.node()? == own && own != other).then_some((own, other, self.observer.start()))
    }

    fn explain(&self, history: &History, kind: &str) -> Counterexample {
        let (observer, value) = (self.observer, observed(self.observer));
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
            add(writer, format!("writes {value}"));
        }
        let is_denied = |op: &Op<'_>| {
            op.outcome() == Outcome::Fail
                && op.key_id() == observer.key_id()
                && written(*op) == value
        };
        let contradiction = if let Some(update) = self.overwriter {
            add(update, format!("replaces it with {}", written(update)));
            format!(
                "although {} had replaced it with {}",
                words::who(update.invoke),
                written(update)
            )
        } else if let Some(failed) = history.ops().find(is_denied) {
            add(failed, "is reported as failed".to_owned());
            "whose write was reported as failed; a client may report `fail` only if the operation \
             definitely had no effect"
                .to_owned()
        } else {
            "which was never written".to_owned()
        };
        story.add_faults_within(history);
        let key = observer
            .invoke
            .key()
            .map_or_else(String::new, |key| format!(" of key {}", words::value(key)));
        let server = observer
            .node()
            .map_or_else(String::new, |node| format!(" at {node}"));
        story.finish(format!(
            "{kind}: a {}{key}{server} saw {value}, {contradiction}",
            observer.f()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script;

    fn anomalies(rest: &str) -> Vec<Counterexample> {
        let start = "1-2 A write x 1 -> 1 @n1\n3-4 B write x 2 -> 2 @n2\n";
        register_anomalies(&script::history(
            "register",
            &format!("{start}{}", rest.replace("; ", "\n")),
        ))
    }

    #[test]
    fn each_anomaly_has_one_name() {
        for (rest, right) in [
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
            let found = anomalies(rest);
            let kinds: Vec<_> = found
                .iter()
                .filter_map(|found| found.summary.split(':').next())
                .collect();
            assert_eq!(kinds.join(", "), right, "{rest}");
        }
    }

    #[test]
    fn the_first_occurrence_is_shown() {
        let found = anomalies("5-6 A read x null -> 1 @n1; 900-901 A read x null -> 1 @n1");
        assert_eq!(
            found[0]
                .rows
                .iter()
                .map(|row| row.event)
                .collect::<Vec<_>>(),
            [1, 3, 5]
        );
    }
}
