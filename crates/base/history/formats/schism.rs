//! The native format, `history.jsonl`: a header, then one event per line.
//!
//! A last line that is torn (no line end, or no complete JSON object) is dropped with a warning:
//! that is what a crash leaves. Anything else that is not an event is an error with line and
//! column. A torn last frame of a compressed file is treated like a torn last line.
//!
//! If the header has `"end": "marked"`, the last event must be the observer's `end`. A history
//! without that event was truncated at a line boundary, for example because the run was killed.

use serde::Deserialize;
use serde_json::Value;

use crate::builder::HistoryBuilder;
use crate::damage::Damage;
use crate::error::{Error, EventError};
use crate::event::{Event, Kind, Process};
use crate::format::{Format, Options, Reader};
use crate::header::{END, FORMAT_VERSION, Header, MARKED};
use crate::history::History;
use crate::line::LineReader;
use crate::source::{Line as TextLine, Source};
use crate::upgrade;

pub(super) struct Schism;

impl Format for Schism {
    fn name(&self) -> &'static str {
        "schism"
    }

    fn about(&self) -> &'static str {
        "native history.jsonl: a header, then one event per line"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        let line = begin
            .split(|&byte| byte == b'\n')
            .next()
            .unwrap_or_default();
        line.trim_ascii_start().starts_with(b"{")
            && memchr::memmem::find(line, b"\"schism\"").is_some()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    #[serde(default)]
    i: Option<u64>,
    t: u64,
    p: Process,
    #[serde(default)]
    node: Option<String>,
    r#type: Kind,
    f: String,
    #[serde(default)]
    key: Option<Value>,
    #[serde(default)]
    value: Value,
    #[serde(default)]
    error: Option<String>,
}

impl Reader for Schism {
    fn read(&self, source: &mut Source<'_>, _: &Options) -> Result<History, Error> {
        let Some(line) = source.peek_line()? else {
            return Err(Error::Header(
                "the file is empty; expected a header".to_owned(),
            ));
        };
        let header = parse_header(&source.buffered()[..line.len])?;
        source.consume(line.len_with_newline());
        let mut builder = HistoryBuilder::new(header);
        let mut lines = LineReader::default();
        let mut index = 0;
        loop {
            read_lines_fast(source, &mut lines, &mut index, &mut builder)?;
            source.check_memory(builder.heap_bytes())?;
            let Some(line) = source.peek_line()? else {
                let history = builder.finish();
                if !has_required_end_marker(&history) {
                    let why = "the history has no end marker: the recorder was killed, or events are missing";
                    source.record_damage(Damage::Cut(why.to_owned()));
                }
                return upgrade::to_current(history);
            };
            if read_line_with_serde(source, line, index, &mut builder)? {
                index += 1;
            }
            source.consume(line.len_with_newline());
        }
    }
}

/// Whether the history ends with the end marker, or its header declares none.
fn has_required_end_marker(history: &History) -> bool {
    let is_marked = history.header.extra.get(END) == Some(&Value::from(MARKED));
    let last = history.len().checked_sub(1).map(|last| history.event(last));
    !is_marked || last.is_some_and(|last| last.is_observer() && last.f() == END)
}

/// Reads lines with the fast parser until a line is incomplete or deviates from the writer's exact
/// layout.
fn read_lines_fast(
    source: &mut Source<'_>,
    lines: &mut LineReader,
    index: &mut u64,
    builder: &mut HistoryBuilder,
) -> Result<(), Error> {
    let mut taken = 0;
    let mut result = Ok(());
    while let Some(scanned) = lines.try_parse_event(&source.buffered()[taken..], builder) {
        result = check_event_index(Some(scanned.index), *index)
            .and_then(|()| builder.append_row(scanned.row));
        if result.is_err() {
            break;
        }
        taken += scanned.taken;
        *index += 1;
    }
    source.consume(taken);
    result.map_err(|error| inconsistent_event_error(source, &error))
}

/// Reads one line with `serde_json`. Returns whether it held an event.
fn read_line_with_serde(
    source: &mut Source<'_>,
    line: TextLine,
    index: u64,
    builder: &mut HistoryBuilder,
) -> Result<bool, Error> {
    let text = &source.buffered()[..line.len];
    if text.trim_ascii().is_empty() {
        return Ok(false);
    }
    let parsed: Line = match serde_json::from_slice(text) {
        Ok(parsed) => parsed,
        Err(error)
            if (error.is_eof() || !line.ended)
                && input_ends_after(source, line.len_with_newline())? =>
        {
            let number = source.line_number_ahead(0);
            let torn = format!("line {number} is torn and was dropped ({} bytes)", line.len);
            source.record_damage(Damage::Cut(torn));
            return Ok(false);
        }
        Err(error) => return Err(Error::from_json(source.line_number_ahead(0), &error)),
    };
    check_event_index(parsed.i, index)
        .and_then(|()| builder.append_event(&into_event(parsed)))
        .map_err(|error| inconsistent_event_error(source, &error))?;
    Ok(true)
}

fn check_event_index(given: Option<u64>, index: u64) -> Result<(), Box<EventError>> {
    match given {
        Some(found) if found != index => Err(Box::new(EventError::WrongIndex {
            expected: index,
            found,
        })),
        _ => Ok(()),
    }
}

/// The error for a well-formed event that contradicts earlier ones.
fn inconsistent_event_error(source: &Source<'_>, error: &EventError) -> Error {
    Error::Malformed {
        line: source.line_number_ahead(0),
        column: 0,
        message: error.to_string(),
    }
}

/// Whether the input ends after the next `count` bytes.
fn input_ends_after(source: &mut Source<'_>, count: usize) -> Result<bool, Error> {
    if source.buffered().len() == count && !source.is_at_end() {
        source.read_more()?;
    }
    Ok(source.buffered().len() == count)
}

fn parse_header(text: &[u8]) -> Result<Header, Error> {
    let header: Header = serde_json::from_slice(text).map_err(|error| {
        Error::Header(format!(
            "expected a header like {{\"schism\":{FORMAT_VERSION},\"kind\":\"history\",...}}: {error}"
        ))
    })?;
    if header.kind != "history" {
        return Err(Error::Header(format!(
            "kind is `{}`, expected `history`",
            header.kind
        )));
    }
    if header.schism != FORMAT_VERSION {
        return Err(Error::Header(format!(
            "format version {}, this schism reads {FORMAT_VERSION}",
            header.schism
        )));
    }
    Ok(header)
}

fn into_event(line: Line) -> Event {
    Event {
        time: line.t,
        process: line.p,
        node: line.node,
        kind: line.r#type,
        f: line.f,
        key: line.key,
        value: line.value,
        error: line.error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::read_bytes;
    use crate::pack;
    use crate::writer::HistoryWriter;
    use proptest::prelude::*;
    use serde_json::json;

    const HEADER: &str = r#"{"schism":1,"kind":"history","workload":"lock"}"#;

    /// The line, column and message of the error in a file with a valid header and this body.
    fn expect_malformed_error(body: &str) -> (usize, usize, String) {
        match read_bytes(format!("{HEADER}\n{body}").as_bytes()) {
            Err(Error::Malformed {
                line,
                column,
                message,
            }) => (line, column, message),
            other => panic!("expected a malformed line, got {other:?}"),
        }
    }

    fn sample_history() -> (Header, Vec<Event>) {
        let header = Header::new("lock", &["stale-writes"]);
        let acquire = |time, kind, value| {
            Event::new(time, Process::Number(1), kind, "acquire", value).with_key("L")
        };
        let info = |time, process, f, value| Event::new(time, process, Kind::Info, f, value);
        let events = vec![
            acquire(0, Kind::Invoke, json!({"ttl_ms": 3000})),
            info(7, Process::nemesis(), "freeze", json!({"target": "c1"})),
            acquire(9, Kind::Ok, json!({"token": 33})).with_node("n2"),
            info(u64::MAX / 2, Process::observer(), "leader", json!(null)).with_error("no answer"),
        ];
        (header, events)
    }

    fn sample_bytes() -> Vec<u8> {
        let (header, events) = sample_history();
        let mut writer = HistoryWriter::new(Vec::new(), &header).unwrap();
        for event in &events {
            writer.append(event).unwrap();
        }
        writer.into_inner().unwrap()
    }

    #[test]
    fn written_history_round_trips() {
        let (header, events) = sample_history();
        let read = read_bytes(&sample_bytes()).unwrap();
        assert_eq!(read.history.header, header);
        assert!(read.warnings.is_empty());
        let events_read = read.history.events();
        let back: Vec<Event> = events_read.map(|event| event.to_event()).collect();
        assert_eq!(back, events);
    }

    #[test]
    fn compressed_files_are_read() {
        let packed = pack(&sample_bytes());
        assert_eq!(read_bytes(&packed).unwrap().history.len(), 4);
        let torn = read_bytes(&packed[..packed.len() - 8]);
        if let Ok(torn) = torn {
            assert!(!torn.warnings.is_empty());
        }
    }

    #[test]
    fn truncation_is_distinguished_from_corruption() {
        let damage = |bytes: &[u8]| read_bytes(bytes).unwrap().history.damage().cloned();
        let whole = sample_bytes();
        assert_eq!(damage(&whole), None);
        let is_truncated = |bytes: &[u8]| matches!(damage(bytes), Some(Damage::Cut(_)));
        assert!(is_truncated(&whole[..whole.len() - 9]));
        // Split the text across two zstd frames.
        let (first, second) = whole.split_at(whole.len() / 2);
        let packed = [pack(first), pack(second)].concat();
        assert_eq!(damage(&packed), None);
        assert!(is_truncated(&packed[..packed.len() - 8]));
        let mut flipped = packed.clone();
        let last = flipped.len() - 1;
        flipped[last] ^= 1;
        assert!(matches!(damage(&flipped), Some(Damage::Garbled(_))));
    }

    #[test]
    fn memory_and_line_length_are_limited() {
        let event = |i: u64| {
            format!(
                "{{\"i\":{i},\"t\":{i},\"p\":{i},\"type\":\"invoke\",\"f\":\"read\",\"value\":{i}}}\n"
            )
        };
        let text = format!("{HEADER}\n{}", (0..50_000).map(event).collect::<String>());
        let read = |bytes_max| {
            let options = Options {
                bytes_max: Some(bytes_max),
                ..Options::default()
            };
            crate::read_bytes_with(text.as_bytes(), &options)
        };
        assert!(read(100 << 20).is_ok());
        assert!(matches!(read(1 << 20), Err(Error::TooLarge { .. })));
        let (line, _, message) = expect_malformed_error(&" ".repeat(40 << 20));
        assert_eq!(line, 2);
        assert!(message.contains("exceeds 16 MiB"), "{message}");
    }

    proptest! {
        #[test]
        fn truncation_loses_at_most_the_last_line(cut in 0usize..2000) {
            let bytes = sample_bytes();
            let header_end = bytes.iter().position(|&byte| byte == b'\n').unwrap() + 1;
            let cut = header_end + cut % (bytes.len() - header_end);
            let read = read_bytes(&bytes[..cut]).unwrap();
            let whole = bytes[header_end..cut].iter().filter(|&&byte| byte == b'\n').count();
            // A line that lacks only its newline is complete.
            prop_assert!(read.history.len() == whole || read.history.len() == whole + 1);
            let at_line_end = bytes[cut - 1] == b'\n';
            let complete = at_line_end || read.history.len() == whole + 1;
            prop_assert_eq!(read.warnings.is_empty(), complete);
        }
    }

    #[test]
    fn malformed_event_is_reported_with_its_line_number() {
        let text = format!(
            "{}\n{}\n{}\n",
            r#"{"i":0,"t":0,"p":1,"type":"invoke","f":"read","value":null}"#,
            r#"{"i":1,"t":1,"p":1,"type":"okay","f":"read","value":1}"#,
            r#"{"i":2,"t":2,"p":1,"type":"invoke","f":"read","value":null}"#,
        );
        let (line, column, message) = expect_malformed_error(&text);
        assert_eq!(line, 3);
        assert!(column > 0);
        assert!(message.contains("okay"), "{message}");
    }

    #[test]
    fn complete_but_invalid_last_line_is_rejected() {
        assert_eq!(expect_malformed_error("{\"i\":0,\"t\":0,\"pp\":1}\n").0, 2);
    }

    #[test]
    fn gap_in_event_indices_is_rejected() {
        let event = r#"{"i":1,"t":0,"p":1,"type":"invoke","f":"read","value":null}"#;
        assert_eq!(expect_malformed_error(&format!("{event}\n")).0, 2);
    }

    #[test]
    fn unknown_formats_and_versions_are_rejected() {
        for text in ["", "hello\n"] {
            let read = read_bytes(text.as_bytes());
            assert!(matches!(read, Err(Error::Unrecognised(_))));
        }
        for (text, expected) in [
            (r#"{"schism":1,"kind":"result"}"#, "`result`"),
            (r#"{"schism":9,"kind":"history"}"#, "version 9"),
        ] {
            match read_bytes(text.as_bytes()) {
                Err(Error::Header(message)) => assert!(message.contains(expected), "{message}"),
                other => panic!("{text}: expected a header error, got {other:?}"),
            }
        }
    }

    /// A simulated disk: its free space in bytes, and its content.
    #[derive(Clone, Default)]
    struct Disk(std::rc::Rc<std::cell::RefCell<(usize, Vec<u8>)>>);

    impl std::io::Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            let (free_bytes, file) = &mut *self.0.borrow_mut();
            let count = bytes.len().min(*free_bytes);
            if count == 0 {
                return Err(std::io::ErrorKind::StorageFull.into());
            }
            *free_bytes -= count;
            file.extend_from_slice(&bytes[..count]);
            Ok(count)
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn writer_recovers_from_a_full_disk_without_loss() {
        let disk = Disk::default();
        disk.0.borrow_mut().0 = 300;
        let (header, events) = sample_history();
        let mut writer = HistoryWriter::new(disk.clone(), &header).unwrap();
        for event in &events {
            writer.append(event).unwrap();
        }
        assert!(writer.flush().is_err());
        let torn = read_bytes(&disk.0.borrow().1).unwrap();
        assert!(torn.history.len() < events.len() && torn.warnings.len() == 1);
        disk.0.borrow_mut().0 = 10_000;
        writer.flush().unwrap();
        assert_eq!(disk.0.borrow().1, sample_bytes());
    }
}
