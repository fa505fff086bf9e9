//! Finds transactions that each received a message of the next, in a cycle (Adya's G1c). A message
//! is visible only after its transaction has committed, so one of them read an uncommitted send.

use history::{EventRef, History, Op};
use rustc_hash::FxHashMap;

use super::log::{Anomaly, Logs};
use analysis::log_operations::{LogOp, TRANSACTIONS, polled_messages, sends_and_polls};

#[derive(Clone, Copy, PartialEq)]
enum Visit {
    New,
    OnPath,
    Done,
}

/// Records one anomaly for each edge that closes a cycle, and keeps the first cycle.
pub(super) fn check_write_read_cycles<'h>(history: &'h History, logs: &mut Logs<'h>) {
    let txns: Vec<Op<'h>> = history
        .ops_of(TRANSACTIONS)
        .filter(|op| op.is_ok())
        .collect();
    let edges = writers_by_reader(&txns, logs);
    let mut visits = vec![Visit::New; txns.len()];
    for root in 0..txns.len() {
        if visits[root] != Visit::New {
            continue;
        }
        visits[root] = Visit::OnPath;
        // Each transaction on the path, with the number of its edges that were followed.
        let mut path = vec![(root, 0)];
        while let Some((reader, followed)) = path.last_mut() {
            let Some(&(writer, _)) = edges[*reader].get(*followed) else {
                visits[*reader] = Visit::Done;
                path.pop();
                continue;
            };
            *followed += 1;
            match visits[writer] {
                Visit::New => {
                    visits[writer] = Visit::OnPath;
                    path.push((writer, 0));
                }
                Visit::OnPath if logs.cycle.is_empty() => {
                    let cycle = path.iter().skip_while(|(txn, _)| *txn != writer);
                    let step = |&(txn, followed): &(usize, usize)| -> Option<(EventRef<'h>, u32)> {
                        Some((txns[txn].completion?, edges[txn][followed - 1].1))
                    };
                    logs.cycle = cycle.filter_map(step).collect();
                    logs.found.cycles.record_anomaly(Anomaly::Cycle);
                }
                Visit::OnPath => logs.found.cycles.record_anomaly(Anomaly::Cycle),
                Visit::Done => {}
            }
        }
    }
}

/// For each transaction, the other transactions whose messages it received, with the message.
fn writers_by_reader<'h>(txns: &[Op<'h>], logs: &mut Logs<'h>) -> Vec<Vec<(usize, u32)>> {
    let numbered = txns.iter().enumerate();
    let numbers: FxHashMap<_, _> = numbered.map(|(at, op)| (op.invoke.index(), at)).collect();
    let mut edges = vec![Vec::new(); txns.len()];
    for (reader, &op) in txns.iter().enumerate() {
        for part in sends_and_polls(op) {
            let LogOp::Poll(output) = part else { continue };
            for (log, messages) in polled_messages(output) {
                let log = logs.intern_log_name(log);
                for (_, value) in messages {
                    let id = logs.intern_message(log, value);
                    let message = logs.messages[id as usize];
                    // A message that was sent more than once has no certain writer.
                    let send = message.send.filter(|_| message.sends == 1);
                    let writer = send.and_then(|send| numbers.get(&send.invoke.index()));
                    edges[reader].extend(writer.filter(|&&it| it != reader).map(|&it| (it, id)));
                }
            }
        }
    }
    edges
}

#[cfg(test)]
mod tests {
    use super::super::MESSAGE_LOG;
    use crate::test_support::assertions::*;
    use crate::{Budget, script};

    const RING: &str = r#"
        0-9 A txn - [["send","x",1],["poll"]] -> [["send","x",[0,1]],["poll",{"z":[[0,3]]}]]
        0-9 B txn - [["send","y",2],["poll"]] -> [["send","y",[0,2]],["poll",{"x":[[0,1]]}]]
        0-9 C txn - [["send","z",3],["poll"]] -> [["send","z",[0,3]],["poll",{"y":[[0,2]]}]]"#;

    #[test]
    fn a_cycle_is_a_violation_only_if_reads_must_be_committed() {
        let check = |text: &str| {
            crate::run(
                &MESSAGE_LOG,
                &script::history("log", text),
                &Budget::unlimited(),
            )
        };
        assert_eq!(
            violation_summary(&check(RING)),
            "Write-read cycle: 3 transactions each received a message of the next, before it could commit"
        );
        assert_valid(&check(&RING.replace(r#"{"z":[[0,3]]}"#, "{}")));
        assert_valid(&check(&format!(
            "param isolation \"read-uncommitted\"\n{RING}"
        )));
        let resent = r#"0-9 D send - [["send","z",3]] -> info timeout"#;
        assert_valid(&check(&format!("{RING}\n{resent}")));
    }
}
