//! Tells a write that was applied twice, as after a proxy's retry, from a rollback.
//!
//! Both bring an old value back. A retry is possible only while its write has no reply, and it
//! affects one key. A rollback also undoes the writes to other keys, or follows a process's exit.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op};

use super::{AnomalousRead, Register, acknowledgement_time, observed_value, written_value};

/// The reads that a repeated write explains, by the index of their invocation. Once the history
/// shows one such write, it is the simpler explanation wherever a retry is possible.
pub(super) fn reads_of_repeated_writes(
    history: &History,
    registers: &BTreeMap<Option<u32>, Register<'_>>,
    anomalies: &[AnomalousRead<'_>],
) -> BTreeSet<usize> {
    let is_exit = |f: &str| matches!(f, "exit" | "expected-exit");
    let exits = history
        .events()
        .filter(|event| event.is_observer() && is_exit(event.f()));
    let exits = Vec::from_iter(exits.map(|exit| exit.time()));
    let candidates = anomalies
        .iter()
        .filter_map(|anomaly| Reappearance::of(anomaly, &exits));
    let mut candidates = Vec::from_iter(candidates);
    // A retry cannot undo an update that began after the write's reply.
    candidates.retain(|one| {
        let updates = &registers[&one.write.key_id()].updates;
        let later = invoked_within(
            updates,
            acknowledgement_time(one.write),
            one.observer.start(),
        );
        !later
            .iter()
            .any(|&update| acknowledgement_time(update) < one.observer.start())
    });
    let mut writes = BTreeSet::new();
    let mut first_of_each = candidates
        .iter()
        .filter(|one| writes.insert((one.write.invoke.index(), one.observer.node())));
    if first_of_each.any(|one| one.shows_retry(registers)) {
        candidates
            .iter()
            .map(|one| one.observer.invoke.index())
            .collect()
    } else {
        BTreeSet::new()
    }
}

/// A value that was replaced while its write had no reply, and was then seen again.
struct Reappearance<'h> {
    write: Op<'h>,
    overwriter: Op<'h>,
    observer: Op<'h>,
}

impl<'h> Reappearance<'h> {
    fn of(anomaly: &AnomalousRead<'h>, exits: &[u64]) -> Option<Reappearance<'h>> {
        let (write, overwriter, observer) =
            (anomaly.writer?, anomaly.overwriter?, anomaly.observer);
        let period = write.start()..acknowledgement_time(observer);
        // A repeated compare-and-set would fail.
        let can_be_retried =
            write.f() == "write" && acknowledgement_time(write) > overwriter.start();
        let has_exit = exits.iter().any(|exit| period.contains(exit));
        (can_be_retried && !has_exit).then_some(Reappearance {
            write,
            overwriter,
            observer,
        })
    }

    /// Whether the same server had shown a newer value, so that it was not merely behind, and then
    /// either the write was acknowledged or another key kept a value that a rollback would undo.
    fn shows_retry(&self, registers: &BTreeMap<Option<u32>, Register<'_>>) -> bool {
        let own = &registers[&self.write.key_id()];
        let replaced_ns = acknowledgement_time(self.overwriter);
        let (old, back_ns) = (written_value(self.write), self.observer.start());
        let mut newer = invoked_within(&own.observers, replaced_ns, back_ns)
            .iter()
            .filter(|op| op.node() == self.observer.node())
            .filter(|&&op| acknowledgement_time(op) < back_ns && observed_value(op) != old);
        let Some(last_seen_ns) = newer.next_back().map(|op| op.start()) else {
            return false;
        };
        if self.write.is_ok() {
            return acknowledgement_time(self.write) > last_seen_ns;
        }
        let mut others = registers
            .iter()
            .filter(|(key, _)| **key != self.write.key_id());
        others.any(|(_, other)| {
            let later = invoked_within(
                &other.observers,
                acknowledgement_time(self.observer),
                u64::MAX,
            );
            let read = later
                .iter()
                .find(|read| read.node() == self.observer.node());
            let kept = read.map(|&read| observed_value(read));
            let mut updates = invoked_within(&other.updates, replaced_ns, last_seen_ns).iter();
            updates.any(|&op| {
                acknowledgement_time(op) < last_seen_ns && Some(written_value(op)) == kept
            })
        })
    }
}

fn invoked_within<'o, 'h>(ops: &'o [Op<'h>], from_ns: u64, to_ns: u64) -> &'o [Op<'h>] {
    let later = &ops[ops.partition_point(|op| op.start() <= from_ns)..];
    &later[..later.partition_point(|op| op.start() < to_ns)]
}

#[cfg(test)]
mod tests {
    use crate::{register_violations, script};

    const RETRIED: &str = "1-20 A write x 1 -> 1
        3-4 B read x null -> 1
        5-6 B write x 2 -> 2
        7-8 B write y 7 -> 7
        9-10 B read x null -> 2
        21-22 B read x null -> 1";

    fn kinds(text: &str) -> String {
        let history = script::history("register", text);
        let kinds = register_violations(&history)
            .into_iter()
            .filter_map(|one| one.kind);
        Vec::from_iter(kinds.map(|kind| kind.id().to_owned())).join(" ")
    }

    #[test]
    fn a_write_that_is_acknowledged_after_it_was_replaced_was_repeated() {
        assert_eq!(kinds(RETRIED), "repeated-write");
    }

    #[test]
    fn an_unanswered_write_was_repeated_only_if_another_key_was_not_rolled_back() {
        let unanswered = RETRIED.replacen("-> 1", "-> info timeout", 1);
        let with = |y| kinds(&format!("{unanswered}\n23-24 B read y null -> {y}"));
        assert_eq!([with("7"), with("null")], ["repeated-write", "lost-write"]);
        assert_eq!(kinds(&unanswered), "lost-write");
    }

    #[test]
    fn rollbacks_and_dropped_writes_are_lost_writes() {
        for text in [
            RETRIED.replace("1-20", "1-2"),
            RETRIED.replace("null -> 2", "null -> 2 @n2"),
            RETRIED.replace("null -> 2", "null -> 1"),
            format!("{RETRIED}\n15 observer exit - null @n1"),
        ] {
            assert_eq!(kinds(&text), "lost-write", "{text}");
        }
        let both = format!("{RETRIED}\n23-24 B write x 3 -> 3\n25-26 B read x null -> 1");
        assert_eq!(kinds(&both), "repeated-write lost-write");
    }
}
