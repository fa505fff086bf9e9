//! Splits and quotes the words of a line by Redis's rules, which differ from a shell's.

use std::ops::Range;

/// Each word with its place in the line. Returns `None` if the quotes are unbalanced.
pub fn split(line: &str) -> Option<Vec<(String, Range<usize>)>> {
    let mut words = Vec::new();
    let mut rest = line.as_bytes().trim_ascii_start();
    while !rest.is_empty() {
        let start = line.len() - rest.len();
        let word = String::from_utf8(take_word(&mut rest)?)
            .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
        words.push((word, start..line.len() - rest.len()));
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

fn take_word(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let is_end = |rest: &[u8]| rest.first().is_none_or(u8::is_ascii_whitespace);
    let mut word = Vec::new();
    let mut open = None;
    while open.is_some() || !is_end(rest) {
        let (byte, length) = match (open, *rest) {
            (_, []) => return None,
            (None, [quote @ (b'"' | b'\''), ..]) => {
                open = Some(*quote);
                (None, 1)
            }
            (Some(quote), [byte, after @ ..]) if *byte == quote => {
                *rest = after;
                return is_end(after).then_some(word);
            }
            (Some(b'"'), [b'\\', b'x', high, low, ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (
                    u8::from_str_radix(str::from_utf8(&rest[2..4]).ok()?, 16).ok(),
                    4,
                )
            }
            (Some(b'"'), [b'\\', escaped, ..]) => {
                let control = b"nrtba".iter().position(|letter| letter == escaped);
                (
                    Some(control.map_or(*escaped, |at| b"\n\r\t\x08\x07"[at])),
                    2,
                )
            }
            (Some(b'\''), [b'\\', b'\'', ..]) => (Some(b'\''), 2),
            (_, [byte, ..]) => (Some(*byte), 1),
        };
        word.extend(byte);
        *rest = &rest[length..];
    }
    Some(word)
}

/// A size such as `256mb`, which is binary, or `256m`, which is decimal.
pub fn bytes(text: &str) -> Option<u64> {
    let text = text.to_lowercase();
    let number = text.trim_end_matches(char::is_alphabetic);
    let factor = match &text[number.len()..] {
        "" | "b" => 1,
        "k" => 1_000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(factor)
}

pub fn quote(word: &str) -> String {
    if !word.is_empty() && !word.contains(|c: char| c.is_ascii_control() || " \"'".contains(c)) {
        return word.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c.is_ascii_control() => format!("\\x{:02x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", String::from_iter(word.chars().map(escape)))
}

pub fn join(words: &[String]) -> String {
    Vec::from_iter(words.iter().map(|word| quote(word))).join(" ")
}
