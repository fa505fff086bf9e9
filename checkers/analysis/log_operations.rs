//! Parses the sends and polls of an operation.

use history::{Op, ValueRef};
use verdict::params::{Param, Takes};

use crate::fields::list_items;

pub const FUNCTIONS: &[&str] = &["send", "poll", "txn", "log-txn", "subscribe", "assign"];
/// Jepsen's name for a transaction, and that of the workload `message-log`.
pub const TRANSACTIONS: &[&str] = &["txn", "log-txn"];

/// The parameter that says whether consumers may see uncommitted messages.
pub const ISOLATION: Param = Param {
    name: "isolation",
    takes: Takes::Word(&["read-committed", "read-uncommitted"]),
    default: "read-committed",
    about: "`read-committed`: messages of failed or open transactions are never delivered; \
            `read-uncommitted`: they may be",
};

/// The parameter that says whether subscribed consumers are one group that commits its offsets.
pub const OFFSETS: Param = Param {
    name: "offsets",
    takes: Takes::Word(&["unrecorded", "committed"]),
    default: "unrecorded",
    about: "`committed`: polls without a log belong to one consumer group, and succeed only if they \
            commit their offsets",
};

/// Whether an operation has a poll that names no log.
pub fn polls_subscription(op: Op<'_>) -> bool {
    let mut steps = op.input().as_list().into_iter().flatten();
    steps.any(|step| {
        let mut fields = step.as_list().into_iter().flatten();
        fields.next().and_then(ValueRef::as_str) == Some("poll") && fields.next().is_none()
    })
}

/// One send or poll within an operation.
pub enum LogOp<'h> {
    Send {
        log: ValueRef<'h>,
        value: ValueRef<'h>,
        offset: Option<u64>,
    },
    /// The poll's result: a map from logs to messages, or null.
    Poll(ValueRef<'h>),
}

/// The sends and polls of an operation, from its result if it succeeded.
pub fn sends_and_polls(op: Op<'_>) -> impl Iterator<Item = LogOp<'_>> {
    let is_ok = op.is_ok();
    let value = op.output().unwrap_or(op.input());
    let items = value.as_list().into_iter().flatten();
    items.filter_map(move |item| parse_log_op(item, is_ok))
}

fn parse_log_op(item: ValueRef<'_>, is_ok: bool) -> Option<LogOp<'_>> {
    let mut fields = item.as_list()?;
    match fields.next()?.as_str()? {
        "send" => {
            let (log, value) = (fields.next()?, fields.next()?);
            let record = parse_record(value).filter(|_| is_ok);
            let (offset, value) = record.unwrap_or((None, value));
            Some(LogOp::Send { log, value, offset })
        }
        "poll" => Some(LogOp::Poll(fields.next().unwrap_or(item))),
        _ => None,
    }
}

/// Parses an `[offset, value]` pair, whose offset may be null.
fn parse_record(pair: ValueRef<'_>) -> Option<(Option<u64>, ValueRef<'_>)> {
    let mut pair = pair.as_list().filter(|pair| pair.len() == 2)?;
    let offset = pair.next()?;
    let is_offset = offset.is_null() || offset.as_u64().is_some();
    is_offset.then_some((offset.as_u64(), pair.next()?))
}

/// The messages in a poll's result, with their offsets, grouped by log.
pub fn polled_messages<'h>(
    output: ValueRef<'h>,
) -> impl Iterator<Item = (&'h str, impl Iterator<Item = (Option<u64>, ValueRef<'h>)>)> {
    let logs = output.as_map().into_iter().flatten();
    logs.map(|(log, messages)| (log, list_items(Some(messages)).filter_map(parse_record)))
}
