//! The format of AWDIT's tests: `w KEY VALUE` and `r KEY VALUE`, one micro-operation per line; a
//! line of dashes ends a transaction, one of equals signs a session.
//!
//! Sessions have no real-time order, so all events get the same timestamp.

use crate::builder::{HistoryBuilder, TXN};
use crate::error::Error;
use crate::event::{Kind, Process};
use crate::format::{Format, Options, Reader};
use crate::header::Header;
use crate::history::History;
use crate::source::Source;
use crate::txn::{Mop, MopKind, MopValue};
use crate::values::Values;

pub(super) struct Awdit;

impl Format for Awdit {
    fn name(&self) -> &'static str {
        "awdit"
    }

    fn about(&self) -> &'static str {
        "the format of AWDIT's tests: lines such as `w KEY VALUE`, where `-----` ends a transaction \
         and `=====` ends a session"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        let mut lines = begin.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        let first = lines.find(|line| !line.is_empty());
        first.is_some_and(|line| matches!(parse_line(line), Ok(Some(_))))
    }
}

enum ParsedLine {
    Mop(MopKind, i64, i64),
    EndOfTxn,
    EndOfSession,
}

fn parse_line(line: &[u8]) -> Result<Option<ParsedLine>, (usize, &'static str)> {
    let all = |mark: u8| line.len() >= 3 && line.iter().all(|&byte| byte == mark);
    let kind = match line.first() {
        None => return Ok(None),
        Some(b'-') if all(b'-') => return Ok(Some(ParsedLine::EndOfTxn)),
        Some(b'=') if all(b'=') => return Ok(Some(ParsedLine::EndOfSession)),
        Some(b'r') => MopKind::Read,
        Some(b'w') => MopKind::Write,
        Some(_) => return Err((0, "`w KEY VALUE`, `r KEY VALUE`, `-----` or `=====`")),
    };
    let text = std::str::from_utf8(&line[1..]).map_err(|_| (1, "a key and a value"))?;
    let mut numbers = text.split_ascii_whitespace().map(str::parse::<i64>);
    match (numbers.next(), numbers.next(), numbers.next()) {
        (Some(Ok(key)), Some(Ok(value)), None) if text.starts_with([' ', '\t']) => {
            Ok(Some(ParsedLine::Mop(kind, key, value)))
        }
        _ => Err((1, "an integer key and an integer value")),
    }
}

impl Reader for Awdit {
    fn read(&self, source: &mut Source<'_>, _: &Options) -> Result<History, Error> {
        let mut builder = HistoryBuilder::new(Header::new(TXN, &[]));
        let (mut session, mut start) = (0, 0);
        while let Some(line) = source.peek_line()? {
            source.check_memory(builder.heap_bytes())?;
            let text = source.buffered()[..line.len].trim_ascii_end();
            match parse_line(text) {
                Ok(None) => {}
                Ok(Some(ParsedLine::Mop(kind, key, value))) => {
                    push_mop(builder.values(), kind, key, value)
                }
                Ok(Some(end)) => {
                    commit_txn(&mut builder, session, &mut start)?;
                    session += u64::from(matches!(end, ParsedLine::EndOfSession));
                }
                Err((at, expected)) => {
                    let found = crate::syntax::excerpt(&text[at..]);
                    return Err(
                        source.syntax_error(at, format!("expected {expected}, found {found}"))
                    );
                }
            }
            source.consume(line.len_with_newline());
        }
        commit_txn(&mut builder, session, &mut start)?;
        let mut history = builder.finish();
        history.disable_realtime_order();
        Ok(history)
    }
}

pub(super) fn push_mop(values: &mut Values, kind: MopKind, key: i64, value: i64) {
    let mut word = |number: i64| {
        let packed = values.pack_integer(i128::from(number));
        values.word_of_packed(packed)
    };
    let mop = Mop::new(kind, word(key), MopValue::One(word(value)));
    values.push_mop(mop);
}

/// Ends the transaction whose micro-operations begin at `start`, unless it is empty.
fn commit_txn(builder: &mut HistoryBuilder, session: u64, start: &mut usize) -> Result<(), Error> {
    if builder.values().mops_len() > *start {
        let txn = builder.values().end_txn(*start);
        let process = builder.intern_process(&Process::Number(session));
        builder
            .append_completion_only_txn(process, Kind::Ok, txn)
            .map_err(|error| builder.error_at_next_event(&error))?;
        *start = builder.values().mops_len();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::formats::read_bytes;
    use serde_json::json;

    #[test]
    fn separators_end_transactions_and_sessions() {
        let read = read_bytes(b"w 0 0\nr 1 -3\n-----\nw 0 1\n=====\nr 0 1\n").unwrap();
        assert_eq!(read.format, "awdit");
        let ops: Vec<_> = read.history.ops().collect();
        let sessions: Vec<u32> = ops.iter().map(|op| op.process_id()).collect();
        assert_eq!(sessions, [0, 0, 1]);
        let txn = |read| json!([["w", 0, 0], ["r", 1, read]]);
        assert_eq!(ops[0].input().to_json(), txn(None));
        assert_eq!(ops[0].output().unwrap().to_json(), txn(Some(-3)));
        assert_eq!(read.history.end(), 0);
        assert_eq!(read.history.header.params["ties"], "concurrent");
        let error = read_bytes(b"w 0 0\nr 1\n").unwrap_err().to_string();
        assert!(
            error.starts_with("line 2, column 2: expected an integer key"),
            "{error}"
        );
    }
}
