//! Parses the sends and polls of an operation.

use history::{Op, ValueRef};
use verdict::params::{Param, Takes};

/// The functions that matter.
pub(super) const FUNCTIONS: &[&str] = &["send", "poll", "txn", "subscribe", "assign"];

/// What a consumer may see of transactions.
pub(super) const ISOLATION: Param = Param {
    name: "isolation",
    takes: Takes::Word(&["read-committed", "read-uncommitted"]),
    default: "read-committed",
    about: "`read-committed`: messages of failed or open transactions are never delivered; \
            `read-uncommitted`: they may be",
};

/// One part of an operation.
pub(super) enum Part<'h> {
    Send {
        log: ValueRef<'h>,
        value: ValueRef<'h>,
        offset: Option<u64>,
    },
    /// What came, as a map of logs, or null.
    Poll(ValueRef<'h>),
}

/// The parts of an operation, as it was answered if it happened.
pub(super) fn parts(op: Op<'_>) -> impl Iterator<Item = Part<'_>> {
    let is_ok = op.is_ok();
    let value = op.output().unwrap_or(op.input());
    let items = value.as_list().into_iter().flatten();
    items.filter_map(move |item| part(item, is_ok))
}

fn part(item: ValueRef<'_>, is_ok: bool) -> Option<Part<'_>> {
    let mut words = item.as_list()?;
    match words.next()?.as_str()? {
        "send" => {
            let (log, value) = (words.next()?, words.next()?);
            let placed = placed(value).filter(|_| is_ok);
            let (offset, value) = placed.unwrap_or((None, value));
            Some(Part::Send { log, value, offset })
        }
        "poll" => Some(Part::Poll(words.next().unwrap_or(item))),
        _ => None,
    }
}

/// A message with its offset, if that is known.
fn placed(pair: ValueRef<'_>) -> Option<(Option<u64>, ValueRef<'_>)> {
    let mut pair = pair.as_list().filter(|pair| pair.len() == 2)?;
    let offset = pair.next()?;
    let is_offset = offset.is_null() || offset.as_u64().is_some();
    Some((offset.as_u64(), pair.next()?)).filter(|_| is_offset)
}

/// What came by a poll: by log the messages with their offsets.
pub(super) fn came<'h>(
    answer: ValueRef<'h>,
) -> impl Iterator<Item = (&'h str, impl Iterator<Item = (Option<u64>, ValueRef<'h>)>)> {
    let logs = answer.as_map().into_iter().flatten();
    logs.map(|(log, messages)| {
        (
            log,
            messages.as_list().into_iter().flatten().filter_map(placed),
        )
    })
}
