//! Operations as lines of text, `PROCESS :type :f value error`: Jepsen's `history.txt`, and the
//! lines that `jepsen.util` writes to a log, interleaved with other output.

use crate::error::Error;
use crate::event::Kind;
use crate::format::{Format, Options, Reader};
use crate::history::History;
use crate::import::{Importer, ProcessLabel, RawEvent};
use crate::ops;
use crate::source::Source;
use crate::syntax::{Cursor, Dialect, Parsed, SyntaxError, ValueReader};

pub(super) struct Log;

impl Format for Log {
    fn name(&self) -> &'static str {
        "log"
    }

    fn about(&self) -> &'static str {
        "operations as lines `PROCESS :type :f value error`, as in Jepsen's history.txt, Jepsen's \
         log and Porcupine's etcd histories"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        let mut lines = begin.split(|&byte| byte == b'\n');
        lines.any(|line| operation_start(line).is_some())
    }
}

/// The logger name that precedes an operation in a Jepsen log.
const LOGGER: &[u8] = b"jepsen.util";

/// The offset of the operation in a line; `None` if the line has none.
fn operation_start(line: &[u8]) -> Option<usize> {
    let start = memchr::memmem::find(line, LOGGER).map_or(0, |at| {
        let after = &line[at + LOGGER.len()..];
        let after = after.strip_prefix(b":").unwrap_or(after);
        let after = after.trim_ascii_start();
        let after = after.strip_prefix(b"- ").unwrap_or(after);
        line.len() - after.len()
    });
    let mut words = line[start..]
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty());
    let process = words.next()?;
    let is_process = process.starts_with(b":") || process.iter().all(u8::is_ascii_digit);
    let is_type = matches!(words.next()?, b":invoke" | b":ok" | b":fail" | b":info");
    (is_process && is_type).then_some(start)
}

impl Reader for Log {
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error> {
        let mut importer = Importer::new(&source.field_names);
        let mut values = ValueReader::default();
        while let Some(line) = source.peek_line()? {
            source.check_memory(importer.heap_bytes())?;
            let text = &source.buffered()[..line.len];
            if let Some(start) = operation_start(text) {
                // The newline terminates the last token.
                let whole = [&text[start..], b"\n"].concat();
                let mut cursor = Cursor::new(&whole, Dialect::Edn);
                let read = parse_raw_event(&mut cursor, &mut importer, &mut values);
                match read.and_then(|raw| importer.push_or_syntax_error(&raw, 0)) {
                    Ok(()) => {}
                    Err(SyntaxError::Invalid(invalid)) => {
                        return Err(source.syntax_error(start + invalid.0, invalid.1));
                    }
                    Err(SyntaxError::Incomplete(expected)) => {
                        let message = format!("unexpected end of line; expected {expected}");
                        return Err(source.syntax_error(line.len, message));
                    }
                }
            }
            source.consume(line.len_with_newline());
        }
        importer
            .finish(options.independent)
            .map_err(|error| source.syntax_error(0, error.to_string()))
    }
}

fn parse_raw_event(
    cursor: &mut Cursor<'_>,
    importer: &mut Importer,
    values: &mut ValueReader,
) -> Parsed<RawEvent> {
    let process = match cursor.peek("a process")? {
        b':' => importer.intern_process_label(&cursor.parse_name("a process")?),
        _ => match cursor.parse_integer_or_nil("a process")?.map(u64::try_from) {
            Some(Ok(number)) => ProcessLabel::Number(number),
            _ => return Err(cursor.error_at(0, "a process")),
        },
    };
    let kind = Kind::parse(&cursor.parse_name("a type")?).unwrap_or(Kind::Info);
    cursor.peek("a function")?;
    let function = importer
        .builder()
        .intern_function(&cursor.parse_name("a function")?);
    let mut raw = RawEvent {
        process: Some(process),
        kind: Some(kind),
        function: Some(function),
        ..RawEvent::default()
    };
    let mut error = None;
    if let Ok(byte) = cursor.peek("a value") {
        // On a `fail` or `info`, a keyword in place of the value is the error.
        if byte == b':' && matches!(kind, Kind::Fail | Kind::Info) {
            error = Some(cursor.parse_name("an error")?.into_owned());
        } else {
            raw.value = Some(ops::parse_value(cursor, importer.values(), values)?);
        }
    }
    if error.is_none() && cursor.peek("an error").is_ok() {
        error = Some(cursor.remaining_text());
    }
    raw.error = error.map(|error| importer.builder().intern_error(&error));
    Ok(raw)
}

#[cfg(test)]
mod tests {
    use crate::Outcome;
    use crate::formats::read_bytes;
    use serde_json::json;

    #[test]
    fn operations_are_found_among_other_log_lines() {
        let found = read_bytes(
            b"2026-12-01 INFO  jepsen.core - Running test\n\
             INFO  jepsen.util - 0\t:invoke\t:cas\t[1 2]\n\
             INFO [worker 1] jepsen.util: 1\t:invoke\t:read\tnil\n\
             INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n\
             INFO  jepsen.util - 1\t:fail\t:read\t:timed-out\n\
             INFO  jepsen.util - 0\t:info\t:cas\t[1 2]\tconnection reset\n",
        )
        .unwrap();
        assert_eq!(found.format, "log");
        let ops: Vec<_> = found.history.ops().collect();
        assert_eq!(ops.len(), 2);
        assert_eq!(ops[0].error(), Some("connection reset"));
        assert_eq!(ops[0].input().to_json(), json!([1, 2]));
        assert_eq!(ops[1].outcome(), Outcome::Fail);
        assert_eq!(ops[1].error(), Some("timed-out"));
        assert!(ops[1].completion.unwrap().value().is_null());
    }

    #[test]
    fn invalid_operation_is_rejected_with_its_position() {
        let text = "0 :invoke :write 1\n0 :ok :write [1\n";
        let error = read_bytes(text.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("line 2"), "{error}");
        let busy = "0 :invoke :write 1\n0 :invoke :write 2\n";
        let error = read_bytes(busy.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("operation 1: process 0 invokes"), "{error}");
    }
}
