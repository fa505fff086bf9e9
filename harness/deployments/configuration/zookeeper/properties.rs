//! Reads and writes Java properties, the syntax of `zoo.cfg` and of its dynamic files.

use std::str::FromStr;

use java_properties::{LineContent, PropertiesIter};
use params::SpecError;

use crate::configuration::{Setting, Source, setting, template};
use crate::text::{NOT_UTF_8, UNDECODED};

/// The settings of a file. ZooKeeper trims their values.
pub fn parse(source: &Source) -> Result<Vec<Setting>, SpecError> {
    let lines = Vec::from_iter(source.text.expose().lines());
    let continues = |line: &&&str| (line.len() - line.trim_end_matches('\\').len()) % 2 == 1;
    let invalid = |line| {
        source
            .error(line, r"the line has an invalid `\u` escape")
            .help(r"write a backslash as `\\`")
    };
    let mut settings = Vec::new();
    for entry in PropertiesIter::new(source.text.expose().as_bytes()) {
        let entry = entry.map_err(|error| invalid(error.line_number().unwrap_or_default()))?;
        let line = entry.line_number();
        if let LineContent::KVPair(key, value) = entry.consume_content() {
            if key.contains(template::MARK) || value.contains(template::MARK) {
                return Err(invalid(line));
            }
            let last = line + lines.iter().skip(line - 1).take_while(continues).count();
            // The library reads Latin-1, and would take the replacement character for three others.
            let mut own_lines = lines.iter().take(last).skip(line - 1);
            if own_lines.any(|text| text.contains(UNDECODED)) {
                return Err(source.error(line, NOT_UTF_8));
            }
            let place = source.place(line, last.min(lines.len()));
            settings.push(Setting::new(key.trim(), value.trim()).at(place));
        }
    }
    Ok(settings)
}

/// The line for a setting. Unlike the library, it leaves the colons of an address as operators
/// write them.
pub fn line(key: &str, value: &str) -> String {
    format!("{}={}", escape(key, "\\ :=#!"), escape_value(value))
}

pub fn escape_value(value: &str) -> String {
    escape(value, "\\")
}

fn escape(text: &str, special: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            _ if special.contains(c) => escaped.extend(['\\', c]),
            ' '..='~' | template::MARK => escaped.push(c),
            _ => escaped.extend(
                c.encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}")),
            ),
        }
    }
    escaped
}

/// The value of a setting that must be a number.
pub fn number<T: FromStr>(settings: &[Setting], key: &str) -> Result<Option<T>, SpecError> {
    let parse = |setting: &Setting| {
        setting.value.parse().map_err(|_| {
            setting
                .error(format!("`{key}` is not a number in the range that ZooKeeper accepts"))
                .help("write only digits: ZooKeeper expands no variable, and allows no unit, quote or comment on the line")
        })
    };
    setting::last(settings, key).map(parse).transpose()
}

/// A system property `zookeeper.NAME`. The key `NAME` of `zoo.cfg` overrides the JVM's option.
pub fn effective<'a>(settings: &'a [Setting], name: &str) -> Option<&'a str> {
    setting::value(settings, name)
        .or_else(|| setting::value(settings, &format!("-Dzookeeper.{name}")))
}

pub fn is_true(settings: &[Setting], name: &str) -> bool {
    effective(settings, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
