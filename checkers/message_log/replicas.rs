//! Checks that each server has all messages, in a run that replays the logs through every server.
//!
//! A replay begins with an `assign` that names its server, and polls each log from offset 0.

use std::collections::BTreeMap;

use history::{EventRef, History, Op};

use super::log::Logs;
use crate::words::{self, Story};
use crate::{CheckResult, Reason, Subject, ViolationKind};
use analysis::host_problems;
use analysis::log_operations::{LogOp, polled_messages, sends_and_polls};
use analysis::membership::undisturbed_member_reads;
use analysis::spans::covered_ns;
use liveness::final_reads::require_confirmation;

const INCOMPLETE_REPLICA: ViolationKind =
    ViolationKind::new("incomplete-replica", "Incomplete replica");

/// A server that returns nothing new for this long has stopped catching up.
const STUCK_NS: u64 = 3_000_000_000;

/// One server's responses to the replay of one log.
#[derive(Clone, Copy)]
struct Replay<'h> {
    /// The server must have the messages acknowledged before this event.
    marker: EventRef<'h>,
    /// The first offset that the server returned, and the poll that returned it.
    first: Option<(u64, Op<'h>)>,
    /// The offset after the last one that the server returned.
    next: u64,
    /// The time of the last poll that returned a message, or else of the first poll.
    active_ns: u64,
    last: Op<'h>,
}

/// The verdict for the first server that lacks an acknowledged message; `None` if all are complete.
pub(super) fn find_incomplete_replica<'h>(
    history: &'h History,
    logs: &Logs<'h>,
) -> Option<CheckResult> {
    // Each server may have been catching up until its last replay.
    let mut finals: BTreeMap<&str, Vec<Op<'h>>> = BTreeMap::new();
    for op in history
        .ops_of(&["assign", "poll"])
        .filter(|op| !op.is_member_read())
    {
        match (op.f(), op.invoke.node()) {
            ("assign", Some(node)) => drop(finals.insert(node, vec![op])),
            (_, Some(node)) => finals
                .get_mut(node)
                .into_iter()
                .for_each(|ops| ops.push(op)),
            _ => {}
        }
    }
    let finals = finals
        .into_iter()
        .map(|(node, ops)| (node, ops[0].invoke, ops));
    let members = undisturbed_member_reads(history).into_iter();
    let members = members.map(|read| (read.node, read.begin, read.ops().collect()));
    let mut results = Vec::new();
    for (node, marker, ops) in members.chain(finals) {
        for (log, replay) in replays_by_log(marker, &ops) {
            results.extend(replay.check_completeness(logs, node, log));
        }
    }
    results
        .into_iter()
        .min_by_key(|result| result.counterexample.is_none())
        .map(|result| require_confirmation(history, result))
}

fn replays_by_log<'h>(marker: EventRef<'h>, ops: &[Op<'h>]) -> BTreeMap<&'h str, Replay<'h>> {
    let mut replays = BTreeMap::new();
    for &op in ops.iter().filter(|op| op.is_ok() && op.f() == "poll") {
        let request = op.input().as_list().and_then(|mut parts| parts.next());
        let Some(log) = request.and_then(|part| part.as_list()?.nth(1)?.as_str()) else {
            continue;
        };
        let replay = replays.entry(log).or_insert(Replay {
            marker,
            first: None,
            next: 0,
            active_ns: op.start(),
            last: op,
        });
        replay.last = op;
        for part in sends_and_polls(op) {
            let LogOp::Poll(output) = part else { continue };
            let messages = polled_messages(output).filter(|(name, _)| *name == log);
            for offset in messages
                .flat_map(|(_, messages)| messages)
                .filter_map(|(offset, _)| offset)
            {
                replay.first.get_or_insert((offset, op));
                (replay.next, replay.active_ns) = (offset.saturating_add(1), op.start());
            }
        }
    }
    replays
}

impl<'h> Replay<'h> {
    fn check_completeness(self, logs: &Logs<'h>, node: &str, log: &str) -> Option<CheckResult> {
        let history = self.marker.history();
        let order = &logs.order[logs.names.iter().position(|name| name == log)?];
        let mut due = order.iter().filter_map(|&(offset, message)| {
            let message = logs.messages[message as usize];
            let send = message.send.filter(|send| send.is_ok())?.completion?;
            // A message that was sent again has its later offsets from later sends.
            (message.offset == Some(offset) && send.index() < self.marker.index()).then_some((
                offset,
                message.value,
                send,
            ))
        });
        let skipped = |offset| self.first.filter(|(first, _)| offset < *first);
        let (offset, value, send) =
            due.find(|&(offset, ..)| skipped(offset).is_some() || offset >= self.next)?;
        let value = words::value(value);
        let (poll, output) = match skipped(offset) {
            Some((first, poll)) => (poll, format!("begins {log} at offset {first}")),
            None => {
                let idle_ns = self.last.start().saturating_sub(self.active_ns);
                let stalled_ns = covered_ns(
                    &host_problems::stalls(history),
                    self.active_ns,
                    self.last.start(),
                );
                if idle_ns < STUCK_NS || stalled_ns > idle_ns / 5 {
                    return Some(CheckResult::unknown(Reason::Coverage(format!(
                        "{node} was not read up to offset {offset} of {log}: see its logs, or raise `settle`"
                    ))));
                }
                (
                    self.last,
                    format!("still returns nothing from offset {} on", self.next),
                )
            }
        };
        let mut story = Story::default();
        story.add(
            send,
            format!("{value} is acknowledged at offset {offset} of {log}"),
        );
        story.add(poll.completion?, format!("{node} {output}"));
        story.add_faults_within(history);
        let summary = format!(
            "{INCOMPLETE_REPLICA}: {node} lacks the acknowledged message {value} at offset {offset} of {log}"
        );
        Some(CheckResult::invalid(story.violation(
            INCOMPLETE_REPLICA,
            Subject::node(node),
            summary,
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Verdict, script};

    /// The verdict if server n2 returns `messages` and then only an empty poll at `last_ms`.
    fn replay_verdict(messages: &str, last_ms: u64) -> Option<Verdict> {
        let text = format!(
            r#"0-1 A send - [["send","x",7]] -> [["send","x",[1,7]]]
            2-3 A send - [["send","x",8]] -> [["send","x",[2,8]]]
            4-5 B assign - null -> null @n2
            6-7 B poll - [["poll","x",0]] -> [["poll",{{"x":{messages}}}]] @n2
            {last_ms}-{last_ms} B poll - [["poll","x",2]] -> [["poll",{{"x":[]}}]] @n2"#
        );
        let history = script::history("message-log", &text);
        find_incomplete_replica(&history, &Logs::of(&history)).map(|checked| checked.verdict)
    }

    #[test]
    fn a_server_must_have_every_acknowledged_message() {
        assert_eq!(replay_verdict("[[1,7],[2,8]]", 9_000), None);
        assert_eq!(replay_verdict("[[2,8]]", 10), Some(Verdict::Invalid));
        assert_eq!(replay_verdict("[[1,7]]", 9_000), Some(Verdict::Invalid));
        assert!(matches!(
            replay_verdict("[[1,7]]", 10),
            Some(Verdict::Unknown(_))
        ));
    }
}
