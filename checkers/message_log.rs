//! `message-log`: each message has one offset in its log, and consumers receive messages in order
//! and without gaps.
//!
//! The operations are those of Jepsen's Kafka tests: lists of `["send", LOG, VALUE]`, which returns
//! `["send", LOG, [OFFSET, VALUE]]`, and `["poll"]`, which returns `["poll", {LOG: [[OFFSET,
//! VALUE], ...]}]`. [`log`] reconstructs each log, [`consumers`] tracks each client's position, and
//! [`counterexample`] builds the counterexample.

mod consumers;
mod counterexample;
mod cycles;
mod group;
mod log;
mod replicas;

use history::History;
use verdict::params;

use crate::collections::deliveries::DELIVERY;
use crate::registry::property::{Property, metrics};
use crate::words::counted;
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Violation,
};
use analysis::unknown::not_applicable;

use analysis::log_operations::{FUNCTIONS, ISOLATION, OFFSETS, sends_and_polls};
use log::Logs;

pub(crate) static MESSAGE_LOG: Property = Property {
    name: "message-log",
    aliases: &["kafka"],
    promise: "Every acknowledged message has one offset (unless delivery is `at-least-once`) and is \
     not lost (unless delivery is `at-most-once`); each offset holds one message; a client's \
     sends stay in order; consumers read each log in order without skipping; only sent \
     messages are delivered; transactions do not receive each other's messages in a cycle; a \
     group that commits its offsets consumes each message once.",
    method: "\
Clients `send` messages to named logs and `poll` them. Offsets need not be consecutive.

An acknowledged message is lost if nobody received it, but a later one in its log was received.
The verdict is `unknown` instead if an indeterminate poll may have received it and no consumer
demonstrably skipped it. Receiving a message whose every `send` failed is a violation. A received
message without any `send` may predate the history, and makes the verdict `unknown`.

After `assign`, each poll must continue where the previous one ended. After `subscribe`, consumers
may be rebalanced, so order is tested only within a poll. If `offsets` is `committed`, the
subscribers form one group, which must consume every message, possibly in an indeterminate poll.
In a run, the verdict is `unknown` unless the group reaches the end of each log.

After healing, every server that answers polls must return each whole log, up to an end marker
that the run appends. A server that leaves the cluster must first return everything acknowledged
by then.

Write-read cycles between transactions (Adya's G1c) are violations. Write-write cycles are
allowed, because Kafka interleaves the sends of concurrent transactions.

Sources: Jepsen's Kafka and Redpanda tests.

### Example

Then the message at offset 1 is delivered, but the acknowledged message at offset 0 never is, so
it is lost.",
    declaration: Declaration::reading(Functions::Named(&[
        "send",
        "poll",
        "txn",
        "log-txn",
        "subscribe",
        "assign",
        "crash",
        "debug-topic-partitions",
    ]))
    .needing(&[Situation::CaughtUp]),
    params: &[DELIVERY, ISOLATION, OFFSETS, params::FAILS],
    counts: metrics! {
        number "acknowledged": "messages that were acknowledged",
        number "polled": "messages delivered to consumers",
        number "lost": "acknowledged messages never delivered, although a later one was",
        number "conflicts": "responses that report a different message at a known offset",
        number "aborted": "messages delivered although their sends failed",
        number "repeated": "messages with more offsets than sends",
        number "reordered": "messages stored before the same client's previous message",
        number "skipped": "times a consumer skipped messages",
        number "went_back": "times a consumer's offset did not increase",
        number "uncommitted": "messages delivered to the transaction that sent them",
        number "cycles": "write-read cycles between transactions",
        number "reconsumed": "messages that a group consumed again after committing them",
        number "group_skipped":
            "messages that a group never consumed, although it consumed a later one",
        number "missing": "missing messages that an indeterminate poll may have consumed",
        number "unexpected": "delivered messages with no recorded send",
    },
    evidence: &[
        Evidence::of(&["acknowledged"], 1),
        Evidence::of(&["polled"], 1),
    ],
    example: Example {
        history: r#"0-1 A send - [["send","x",7]] -> [["send","x",[0,7]]]
            2-3 A send - [["send","x",8]] -> [["send","x",[1,8]]]
            4-5 B poll - [["poll"]] -> [["poll",{"x":[[0,7],[1,8]]}]]"#,
        change: ("[[0,7],[1,8]]", "[[1,8]]"),
    },
    laws: &[Law::Longer],
    check,
    violations: Some(violations),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let logs = reconstruct_and_check_logs(history);
    if logs.messages.is_empty() {
        return not_applicable("no messages were sent or polled");
    }
    let found = &logs.found;
    let result = match found.anomalies().next() {
        Some(anomaly) => CheckResult::invalid(counterexample::explain(history, &logs, anomaly)),
        None => check_replicas(history, &logs)
            .unwrap_or_else(|| verdict_without_anomalies(history, &logs)),
    };
    result
        .count("acknowledged", found.acknowledged)
        .count("polled", found.polled)
        .count("lost", found.lost.count)
        .count("conflicts", found.conflicts.count)
        .count("aborted", found.aborted.count)
        .count("repeated", found.repeated.count)
        .count("reordered", found.reordered.count)
        .count("skipped", found.skipped.count)
        .count("went_back", found.went_back.count)
        .count("uncommitted", found.uncommitted.count)
        .count("cycles", found.cycles.count)
        .count("reconsumed", found.reconsumed.count)
        .count("group_skipped", found.group_skipped.count)
        .count("missing", found.missing)
        .count("unexpected", found.unexpected)
}

fn violations(history: &History, _budget: &Budget) -> Vec<Violation> {
    let logs = reconstruct_and_check_logs(history);
    let (anomalies, replica) = (logs.found.anomalies(), check_replicas(history, &logs));
    anomalies
        .map(|anomaly| counterexample::explain(history, &logs, anomaly))
        .chain(replica.and_then(|checked| checked.counterexample))
        .collect()
}

/// Checks that every server has all messages. Applies only to histories recorded by the harness.
fn check_replicas<'h>(history: &'h History, logs: &Logs<'h>) -> Option<CheckResult> {
    let header = &history.header;
    let applies = header.is_of_run() && DELIVERY.word(header) != "at-most-once";
    // Messages that no server has are reported as lost or unread instead.
    (applies && logs.found.lost.count == 0 && logs.found.unread == 0)
        .then(|| replicas::find_incomplete_replica(history, logs))?
}

fn reconstruct_and_check_logs(history: &History) -> Logs<'_> {
    let mut logs = Logs::of(history);
    consumers::check_send_and_poll_order(history, &mut logs);
    logs.check_messages();
    if logs.is_read_committed() {
        cycles::check_write_read_cycles(history, &mut logs);
    }
    if logs.has_group() {
        group::check_committed_offsets(history, &mut logs);
    }
    logs
}

/// The verdict of a history without anomalies: `unknown` if some messages are unaccounted for.
fn verdict_without_anomalies(history: &History, logs: &Logs<'_>) -> CheckResult {
    let found = &logs.found;
    let unknown = |why: String| CheckResult::unknown(Reason::Coverage(why));
    if found.missing > 0 {
        return unknown(format!(
            "{} missing, which {} may have consumed",
            counted(
                found.missing,
                "acknowledged message is",
                "acknowledged messages are"
            ),
            counted(
                logs.unanswered_polls,
                "indeterminate poll",
                "indeterminate polls"
            )
        ));
    }
    if found.unexpected > 0 {
        return unknown(format!(
            "{} no recorded send: such messages predate this history or are spurious",
            counted(
                found.unexpected,
                "delivered message has",
                "delivered messages have"
            )
        ));
    }
    // A run reads every log to its end. Other histories may stop anywhere.
    if history.header.is_of_run() && found.unread > 0 {
        return unknown(format!(
            "{} never polled: no consumer reached the end of the log",
            counted(
                found.unread,
                "acknowledged message was",
                "acknowledged messages were"
            )
        ));
    }
    if history.header.is_of_run() && found.unconsumed > 0 {
        return unknown(format!(
            "the consumer group never reached the last {}",
            counted(
                found.unconsumed,
                "acknowledged message",
                "acknowledged messages"
            )
        ));
    }
    CheckResult::valid()
}

pub(crate) fn has_log_operations(history: &History) -> bool {
    history
        .ops_of(FUNCTIONS)
        .any(|op| sends_and_polls(op).next().is_some())
}

#[cfg(test)]
mod tests {
    use history::Outcome;
    use serde_json::Value;

    use history::Op;

    use super::*;
    use crate::test_support::assertions::*;
    use crate::test_support::oracle;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        let history = script::history("log", text);
        crate::run(&MESSAGE_LOG, &history, &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A send - [["send","x","a"]] -> [["send","x",[0,"a"]]]
        2-3 A send - [["send","x","b"]] -> [["send","x",[1,"b"]]]
        4-5 B send - [["send","x","c"]] -> [["send","x",[3,"c"]]]
        6-7 C poll - [["poll"]] -> [["poll",{"x":[[0,"a"],[1,"b"]]}]]
        8-9 C poll - [["poll"]] -> [["poll",{"x":[[3,"c"]]}]]"#;

    #[test]
    fn a_run_must_read_each_log_to_its_end() {
        let mut history = script::history("log", &GOOD.replace(r#"[[3,"c"]]"#, "[]"));
        let verdict = |history: &History| MESSAGE_LOG.check(history, &Budget::unlimited()).verdict;
        assert_eq!(verdict(&history), Verdict::Valid);
        history.header = history.header.clone().with_end();
        assert!(matches!(verdict(&history), Verdict::Unknown(_)));
    }

    #[test]
    fn each_anomaly_kind_is_reported_with_its_summary() {
        assert_valid(&check_script(GOOD));
        let last = r#"[["poll",{"x":[[3,"c"]]}]]"#;
        for (from, to, expected) in [
            (
                r#"[[0,"a"],"#,
                "[",
                "Lost message: message a was acknowledged at offset 0 of log x and never delivered",
            ),
            (
                last,
                r#"[["poll",{"x":[[3,"d"]]}]]"#,
                "Two messages at offset 3 of log x: c and d",
            ),
            (
                r#"[["send","x",[1,"b"]]]"#,
                "fail refused",
                "Aborted message: message b of log x was delivered, although its send failed",
            ),
            (
                last,
                r#"[["poll",{"x":[[2,"b"],[3,"c"]]}]]"#,
                "Duplicate message: message b of log x was sent once, and is at offsets 1 and 2",
            ),
            (
                last,
                r#"[["poll",{"x":[[1,"b"],[3,"c"]]}]]"#,
                "Poll went back: C received offset 1 of log x after offset 1",
            ),
        ] {
            let bad = GOOD.replace(from, to);
            assert_ne!(bad, GOOD, "{from}");
            let reported = check_script(&bad)
                .counterexample
                .map(|reported| reported.summary);
            assert_eq!(reported.unwrap_or_default(), expected, "{bad}");
        }
        let others = r#"
            9-10 D poll - [["poll"]] -> [["poll",{"x":[[0,"a"],[3,"c"]]}]]"#;
        assert_eq!(
            violation_summary(&check_script(&format!("{GOOD}{others}"))),
            "Skipped message: D advanced from offset 0 to 3 of log x without receiving b"
        );
    }

    #[test]
    fn the_verdict_depends_on_the_declared_guarantees() {
        let lost = GOOD.replace(r#"[[0,"a"],"#, "[");
        let may_be_lost = check_script(&format!("param delivery \"at-most-once\"\n{lost}"));
        assert_valid(&may_be_lost);
        // The poll whose response was lost may have consumed the message.
        let unanswered = check_script(&format!(
            "{lost}\n10-11 D poll - [[\"poll\"]] -> info timeout"
        ));
        assert_eq!(unanswered.counted("missing"), Some(1));
        assert_unknown(&unanswered);
        let aborted = r#"0-1 A txn - [["send","x",1]] -> fail aborted
            2-3 B send - [["send","x",2]] -> [["send","x",[1,2]]]
            4-5 C poll - [["poll"]] -> [["poll",{"x":[[0,1],[1,2]]}]]"#;
        assert_invalid(&check_script(aborted));
        let uncommitted = format!("param isolation \"read-uncommitted\"\n{aborted}");
        assert_valid(&check_script(&uncommitted));
        // A subscribed consumer may be rebalanced after each poll.
        let again = GOOD.replace(r#"{"x":[[3,"c"]]}"#, r#"{"x":[[0,"a"],[1,"b"],[3,"c"]]}"#);
        assert_invalid(&check_script(&again));
        let subscribed = format!("{again}\n0-1 C subscribe - [\"x\"] -> [\"x\"]");
        assert_valid(&check_script(&subscribed));
    }

    /// Operations for random histories, in addition to those of the example.
    const MORE: &str = r#"
        0-1 A send - [["send","x",9]] -> [["send","x",[3,9]]]
        0-1 B send - [["send","x",9]] -> [["send","x",[1,9]]]
        0-1 C send - [["send","x",7]] -> [["send","x",[3,7]]]
        0-1 D send - [["send","x",7]] -> fail refused
        0-1 E send - [["send","x",8]] -> info timeout
        0-1 F send - [["send",5,8]] -> [["send",5,[null,8]]]
        0-1 G poll - [["poll"]] -> [["poll",{"x":[[0,7]]}]]
        0-1 H poll - [["poll"]] -> [["poll",{"x":[[3,9]],"5":[[1,8]]}]]
        0-1 I poll - [["poll"],["poll"]] -> [["poll",{"x":[[0,7],[3,9]]}],["poll",{"5":[[0,7]]}]]
        0-1 J poll - [["poll"]] -> info timeout
        0-1 K poll - [["poll"]] -> fail aborted
        0-1 L txn - [["send","x",9],["poll"]] -> [["send","x",[3,9]],["poll",{"x":[[3,9]]}]]
        0-1 O txn - [["send","y",1],["poll"]] -> [["send","y",[0,1]],["poll",{"y":[[1,2]]}]]
        0-1 P txn - [["poll"],["send","y",2]] -> [["poll",{"y":[[0,1]]}],["send","y",[1,2]]]
        0-1 M subscribe - ["x"] -> ["x"]
        0-1 N assign - ["x"] -> ["x"]"#;

    /// A message as a response reports it: log, offset and value.
    type Record = (String, u64, Value);

    /// The log, value and offset of each message that an operation sent.
    fn sent_messages(op: Op<'_>) -> Vec<(String, Value, Option<u64>)> {
        let parts = op.output().unwrap_or(op.input()).to_json();
        let parts = parts.as_array().cloned().unwrap_or_default();
        let sent = parts.iter().filter(|part| part[0] == "send").map(|part| {
            let log = part[1]
                .as_str()
                .map_or_else(|| part[1].to_string(), str::to_owned);
            if op.is_ok() {
                (log, part[2][1].clone(), part[2][0].as_u64())
            } else {
                (log, part[2].clone(), None)
            }
        });
        sent.collect()
    }

    /// The messages returned by each poll of an operation.
    fn polled_batches(op: Op<'_>) -> Vec<Vec<Record>> {
        let parts = op.output().map_or(Value::Null, |output| output.to_json());
        let parts = parts.as_array().cloned().unwrap_or_default();
        let polls = parts.iter().filter(|part| part[0] == "poll");
        let batch = |part: &Value| {
            let logs = part[1].as_object().cloned().unwrap_or_default();
            let messages = logs.iter().flat_map(|(log, messages)| {
                let messages = messages.as_array().cloned().unwrap_or_default();
                let log = log.clone();
                messages.into_iter().map(move |message| {
                    (
                        log.clone(),
                        message[0].as_u64().unwrap(),
                        message[1].clone(),
                    )
                })
            });
            messages.collect()
        };
        polls.map(batch).collect()
    }

    fn contains_poll(op: Op<'_>) -> bool {
        op.input().to_json().to_string().contains("\"poll\"")
    }

    /// Each pair of offsets that a client received consecutively from a log with no reassignment in
    /// between, and whether a poll failed in between.
    fn consecutive_offsets(history: &History) -> Vec<(String, u64, u64, bool)> {
        let mut steps = Vec::new();
        for process in 0..history.process_count() as u32 {
            let mut is_subscribed = false;
            let mut received: Vec<(String, u64, bool)> = Vec::new();
            for op in history.ops().filter(|op| op.process_id() == process) {
                if ["subscribe", "assign"].contains(&op.f()) {
                    is_subscribed = op.f() == "subscribe";
                    received.clear();
                }
                if contains_poll(op) && !op.is_ok() {
                    received.iter_mut().for_each(|(.., failed)| *failed = true);
                }
                for batch in polled_batches(op) {
                    if is_subscribed {
                        received.clear();
                    }
                    for (log, offset, _) in batch {
                        let last = received.iter().rposition(|(known, ..)| *known == log);
                        if let Some(last) = last {
                            let (log, from, failed) = received.remove(last);
                            steps.push((log, from, offset, failed));
                        }
                        received.push((log, offset, false));
                    }
                }
            }
        }
        steps
    }

    /// The brute-force oracle: compares all pairs of reported messages.
    fn has_log_anomaly(history: &History) -> bool {
        let ops: Vec<Op<'_>> = history.ops().collect();
        let placed = |op: &Op<'_>| {
            let sent = sent_messages(*op).into_iter();
            let sent = sent.filter_map(|(log, value, offset)| Some((log, offset?, value)));
            sent.chain(polled_batches(*op).concat())
                .collect::<Vec<Record>>()
        };
        let records: Vec<Record> = ops.iter().flat_map(placed).collect();
        let delivered: Vec<Record> = ops
            .iter()
            .flat_map(|&op| polled_batches(op).concat())
            .collect();
        let sent: Vec<_> = ops
            .iter()
            .flat_map(|&op| sent_messages(op).into_iter().map(move |sent| (op, sent)))
            .collect();
        let steps = consecutive_offsets(history);
        let conflict = records.iter().any(|(log, offset, value)| {
            records
                .iter()
                .any(|other| (&other.0, other.1) == (log, *offset) && other.2 != *value)
        });
        let wrong_message = records.iter().any(|(log, _, value)| {
            let own = sent
                .iter()
                .filter(|(_, sent)| (&sent.0, &sent.1) == (log, value));
            let own: Vec<Op<'_>> = own.map(|&(op, _)| op).collect();
            let happened = own
                .iter()
                .filter(|op| op.outcome() != Outcome::Fail)
                .count();
            let mut offsets: Vec<u64> = records
                .iter()
                .filter(|other| (&other.0, &other.2) == (log, value))
                .map(|other| other.1)
                .collect();
            offsets.sort_unstable();
            offsets.dedup();
            let is_aborted = !own.is_empty() && happened == 0;
            is_aborted || happened > 0 && offsets.len() > happened
        });
        let lost = sent.iter().any(|(op, (log, value, _))| {
            let of_message = |other: &&(Op<'_>, (String, Value, Option<u64>))| {
                (&other.1.0, &other.1.1) == (log, value)
            };
            let mut offsets = sent
                .iter()
                .filter(of_message)
                .filter_map(|(_, sent)| sent.2);
            let Some(offset) = offsets.next().filter(|_| op.is_ok()) else {
                return false;
            };
            let is_delivered = delivered
                .iter()
                .any(|other| (&other.0, &other.2) == (log, value));
            let is_passed = delivered
                .iter()
                .any(|other| other.0 == *log && other.1 >= offset);
            let is_certain = !ops
                .iter()
                .any(|&op| contains_poll(op) && op.outcome() == Outcome::Info)
                || steps.iter().any(|(of, from, to, failed)| {
                    of == log && *from < offset && offset < *to && !failed
                });
            !is_delivered && is_passed && is_certain
        });
        let reordered = sent.iter().enumerate().any(|(at, (op, (log, _, offset)))| {
            sent[..at].iter().any(|(earlier, (other, _, before))| {
                let is_same = earlier.process_id() == op.process_id() && other == log;
                is_same && offset.is_some() && before > offset
            })
        });
        let out_of_sequence = steps.iter().any(|(log, from, to, failed)| {
            let mut between = records.iter().filter(|other| other.0 == *log);
            to <= from || !failed && between.any(|other| *from < other.1 && other.1 < *to)
        });
        let own = ops.iter().filter(|op| op.f() == "txn").any(|&op| {
            let delivered = polled_batches(op).concat();
            sent_messages(op).iter().any(|(log, value, _)| {
                delivered
                    .iter()
                    .any(|other| (&other.0, &other.2) == (log, value))
            })
        });
        conflict || wrong_message || lost || reordered || out_of_sequence || own || has_cycle(&ops)
    }

    /// Whether the transitive closure of the write-read edges between transactions has a loop.
    fn has_cycle(ops: &[Op<'_>]) -> bool {
        let sends = |op: &Op<'_>, (log, _, value): &Record| {
            let sent = sent_messages(*op).into_iter();
            let matching = sent.filter(|(other, sent, _)| (other, sent) == (log, value));
            matching.filter(|_| op.outcome() != Outcome::Fail).count()
        };
        let txns = Vec::from_iter(ops.iter().filter(|op| op.f() == "txn" && op.is_ok()));
        let reads_from = |reader: &Op<'_>, writer: &Op<'_>| {
            polled_batches(*reader).concat().iter().any(|record| {
                sends(writer, record) == 1
                    && ops.iter().map(|op| sends(op, record)).sum::<usize>() == 1
            })
        };
        let row =
            |reader: &&Op<'_>| Vec::from_iter(txns.iter().map(|writer| reads_from(reader, writer)));
        let mut reaches = Vec::from_iter(txns.iter().map(row));
        for via in 0..txns.len() {
            let onward = reaches[via].clone();
            for row in reaches.iter_mut().filter(|row| row[via]) {
                row.iter_mut()
                    .zip(&onward)
                    .for_each(|(to, onward)| *to |= onward);
            }
        }
        (0..txns.len()).any(|at| reaches[at][at])
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees_on(&MESSAGE_LOG, &[MORE], has_log_anomaly);
    }
}
