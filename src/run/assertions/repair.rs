//! Turns what the SDKs write for unusual values into JSON, so that those cannot hide a failure.
//!
//! Python's SDK writes lone surrogates, and the one for C++ writes raw bytes, `nan` and `inf`.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

/// Deeper values are left out, because the parser has a limit.
const DEPTH_MAX: usize = 32;
const SEPARATORS: [char; 10] = ['{', '}', '[', ']', ',', ':', '"', ' ', '\t', '\r'];

/// A line in which each invalid value has become a string. Its structure is not repaired.
pub(super) fn repair(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut rest = &*line;
    let mut repaired = String::new();
    let mut depth = 0_usize;
    while let Some(&first) = rest.as_bytes().first() {
        let length = match first {
            b'"' => string_length(rest),
            _ => rest.find(SEPARATORS),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()).max(1));
        depth = depth.saturating_sub(usize::from(matches!(first, b'}' | b']')));
        match first {
            _ if depth > DEPTH_MAX => {}
            b'"' if length.is_none() => repaired.push('"'),
            _ if length == Some(0) || serde_json::from_str::<Value>(token).is_ok() => {
                repaired.push_str(token)
            }
            b'"' => repaired.push_str(&repair_string(token)),
            _ => repaired.push_str(&Value::from(token).to_string()),
        }
        depth += usize::from(matches!(first, b'{' | b'['));
    }
    repaired
}

/// The length of the string at the start of `text`, with its quotes.
fn string_length(text: &str) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.as_bytes().get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

/// Escapes control characters, and the backslash of an invalid escape. The rest keeps its meaning,
/// so that a secret in it can still be masked.
fn repair_string(quoted: &str) -> String {
    static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
        let pair = r"\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}";
        Regex::new(&format!(r"{pair}|\\u[[:xdigit:]]{{4}}|\\.|[\x00-\x1f]"))
            .expect("a valid pattern")
    });
    let repaired = ESCAPE.replace_all(quoted, |found: &Captures<'_>| {
        let text = serde_json::from_str(&format!("\"{}\"", &found[0]));
        let quoted = Value::String(text.unwrap_or_else(|_| found[0].to_owned())).to_string();
        quoted[1..quoted.len() - 1].to_owned()
    });
    repaired.into_owned()
}
