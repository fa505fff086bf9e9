//! Checks a consumer group whose successful polls commit their offsets: across rebalances, it
//! consumes each message once.

use history::{EventRef, History, Op, Outcome};
use rustc_hash::FxHashMap;

use super::log::{Anomaly, Logs};
use analysis::log_operations::{
    FUNCTIONS, LogOp, polled_messages, polls_subscription, sends_and_polls,
};

/// Records the messages that the group consumed twice, skipped, or did not reach.
pub(super) fn check_committed_offsets<'h>(history: &'h History, logs: &mut Logs<'h>) {
    let mut consumed: FxHashMap<(u32, u64), EventRef<'h>> = FxHashMap::default();
    // The start of each indeterminate poll, with the latest end of any so far.
    let mut unanswered: Vec<(u64, u64)> = Vec::new();
    for op in history
        .ops_of(FUNCTIONS)
        .filter(|&op| polls_subscription(op))
    {
        if op.outcome() == Outcome::Info {
            let end = op.completion.map_or(u64::MAX, EventRef::time);
            unanswered.push((
                op.start(),
                unanswered.last().map_or(end, |last| end.max(last.1)),
            ));
        } else if op.is_ok() {
            record_consumption(op, logs, &mut consumed);
        }
    }
    if !logs.forbids_loss() {
        return;
    }
    for log in 0..logs.order.len() {
        // The first poll that consumed a later offset.
        let mut later: Option<(u64, EventRef<'h>)> = None;
        for at in (0..logs.order[log].len()).rev() {
            let (offset, id) = logs.order[log][at];
            if let Some(&poll) = consumed.get(&(log as u32, offset)) {
                later = later
                    .filter(|(_, first)| first.index() < poll.index())
                    .or(Some((offset, poll)));
                continue;
            }
            // A message that nobody received is reported as lost or unread.
            let message = logs.messages[id as usize];
            let is_stored = message.poll.is_some() && message.offset == Some(offset);
            let Some(send) = message.send.filter(|send| send.is_ok() && is_stored) else {
                continue;
            };
            let before = later.map_or(u64::MAX, |(_, poll)| poll.time());
            let candidates =
                &unanswered[..unanswered.partition_point(|&(start, _)| start <= before)];
            if candidates
                .last()
                .is_some_and(|&(_, end)| end >= send.start())
            {
                continue;
            }
            match later {
                Some((offset, poll)) => {
                    let anomaly = Anomaly::GroupSkipped {
                        message: id,
                        offset,
                        poll,
                    };
                    logs.found.group_skipped.record_anomaly(anomaly);
                }
                None => logs.found.unconsumed += 1,
            }
        }
    }
}

fn record_consumption<'h>(
    op: Op<'h>,
    logs: &mut Logs<'h>,
    consumed: &mut FxHashMap<(u32, u64), EventRef<'h>>,
) {
    for part in sends_and_polls(op) {
        let (LogOp::Poll(output), Some(response)) = (part, op.completion) else {
            continue;
        };
        for (log, messages) in polled_messages(output) {
            let log = logs.intern_log_name(log);
            for (offset, value) in messages {
                let Some(offset) = offset else { continue };
                let first = *consumed.entry((log, offset)).or_insert(response);
                if first.index() != response.index() && logs.forbids_repeats() {
                    let (message, polls) = (logs.intern_message(log, value), [first, response]);
                    logs.found
                        .reconsumed
                        .record_anomaly(Anomaly::Reconsumed { message, polls });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::MESSAGE_LOG;
    use crate::test_support::assertions::*;
    use crate::{Budget, CheckResult, Checker, script};

    /// C and D share the log, and E reads all of it on its own.
    const SHARED: &str = r#"param offsets "committed"
        0-1 A send - [["send","x",7]] -> [["send","x",[0,7]]]
        2-3 A send - [["send","x",8]] -> [["send","x",[1,8]]]
        4-5 A send - [["send","x",9]] -> [["send","x",[2,9]]]
        10-11 C poll - [["poll"]] -> [["poll",{"x":[[0,7]]}]]
        12-13 D poll - [["poll"]] -> [["poll",{"x":[[1,8]]}]]
        14-15 C poll - [["poll"]] -> [["poll",{"x":[[2,9]]}]]
        20-21 E poll - [["poll","x",0]] -> [["poll",{"x":[[0,7],[1,8],[2,9]]}]]"#;
    const BY_D: &str = r#"[["poll",{"x":[[1,8]]}]]"#;

    fn check(text: &str) -> CheckResult {
        let mut history = script::history("log", text);
        history.header = history.header.clone().with_end();
        MESSAGE_LOG.check(&history, &Budget::unlimited())
    }

    #[test]
    fn a_committed_message_is_not_consumed_again() {
        assert_valid(&check(SHARED));
        let again = SHARED.replace(BY_D, r#"[["poll",{"x":[[0,7],[1,8]]}]]"#);
        assert_eq!(
            violation_summary(&check(&again)),
            "Consumed twice: C and D both received 7 of log x, and committed its offset"
        );
        assert_valid(&check(&format!(
            "param delivery \"at-least-once\"\n{again}"
        )));
    }

    #[test]
    fn only_a_poll_that_could_have_taken_a_message_excuses_its_absence() {
        let skipped = SHARED.replace(BY_D, "fail unavailable");
        let expected = "Skipped by the group: it consumed offset 2 of log x, but never 8";
        assert_eq!(violation_summary(&check(&skipped)), expected);
        assert_valid(&check(&SHARED.replace(BY_D, "info timeout")));
        for times in ["0-1", "16-17"] {
            let unrelated = format!("{skipped}\n{times} F poll - [[\"poll\"]] -> info timeout");
            assert_eq!(violation_summary(&check(&unrelated)), expected);
        }
    }

    #[test]
    fn a_group_that_stops_early_does_not_pass() {
        assert_unknown(&check(&SHARED.replace(r#"{"x":[[2,9]]}"#, "{}")));
    }
}
