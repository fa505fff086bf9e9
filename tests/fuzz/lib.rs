//! Assertions shared by the fuzz targets: a parser never panics, terminates, and reports errors
//! with a position in the input.

use history::{Error, Event, History, Options, Read};

/// Parses input in the given format, or in the detected one.
pub fn read(format: Option<&str>, text: &[u8]) -> Option<Read> {
    let options = Options {
        format: format.map(str::to_owned),
        ..Options::default()
    };
    match history::read_bytes_with(text, &options) {
        Ok(read) => {
            assert_consistent(&read.history);
            Some(read)
        }
        Err(error) => {
            assert!(!error.to_string().is_empty());
            assert_error_position(&error, text);
            None
        }
    }
}

/// Asserts that an error's position is within the input, unless the input was compressed.
fn assert_error_position(error: &Error, text: &[u8]) {
    match error {
        Error::Malformed { line, column, .. } => {
            let begins: [&[u8]; 2] = [&[0x28, 0xb5, 0x2f, 0xfd], &[0x1f, 0x8b]];
            let is_packed = begins.iter().any(|begin| text.starts_with(begin));
            let mut lines = text.split(|&byte| byte == b'\n');
            let found = lines.nth(line.checked_sub(1).expect("lines are counted from 1"));
            let length = found.map(<[u8]>::len);
            assert!(
                is_packed || length.is_some_and(|length| *column <= length + 1),
                "{error}"
            );
        }
        Error::Binary { at, .. } => assert!(*at <= text.len() as u64, "{error}"),
        Error::Inconsistent { .. } | Error::InFile { .. } => panic!("no line and column: {error}"),
        Error::Io { .. } | Error::TooLarge { .. } | Error::Header(_) | Error::Unrecognised(_) => {}
    }
}

/// Appends operations to the binary file of a killed Jepsen run, in which no checksum covers them.
pub fn jepsen_file(operations: &[u8]) -> Vec<u8> {
    [include_bytes!("corpus/jepsen/killed"), operations].concat()
}

/// Reads every event and operation of a history, and asserts that they are consistent.
fn assert_consistent(history: &History) {
    let events: Vec<Event> = history.events().map(|event| event.to_event()).collect();
    assert!(events.is_sorted_by_key(|event| event.time));
    for op in history.ops() {
        assert!(
            op.completion
                .is_none_or(|end| end.index() > op.invoke.index())
        );
    }
    assert!(history.elements().len() <= history.heap_bytes());
}
