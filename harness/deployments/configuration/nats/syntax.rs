//! The syntax of one NATS file, which has no parser outside the server. Variables and includes are
//! left to [`load`](super::load).

use std::fmt::Write as _;
use std::ops::Range;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use crate::configuration::limits::DEPTH_MAX;
use crate::configuration::nested;
use crate::configuration::nested::Step;
use crate::configuration::{Setting, Source};

/// A key with its value. An item of a list, an include and the file itself have an empty name.
#[derive(Clone)]
pub struct Entry {
    pub name: String,
    pub value: Value,
    pub line: usize,
    /// The offset of the key.
    pub start: usize,
    /// The offsets of the value.
    pub span: Range<usize>,
}

#[derive(Clone)]
pub enum Value {
    Text(String),
    /// A number or a boolean.
    Literal(String),
    Variable(String),
    Include(String),
    Map(Vec<Entry>),
    List(Vec<Entry>),
}

/// Whether the server reads a bare word as a number or a boolean.
pub fn is_literal(word: &str) -> bool {
    static LITERAL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)^(true|false|yes|no|on|off|-?[0-9]+(\.[0-9]+|[kmgtpe]i?b?)?)$")
            .expect("a valid pattern")
    });
    LITERAL.is_match(word)
}

/// The server takes the `m` of `1m30s` for the end of a number.
fn is_compound_duration(word: &str) -> bool {
    let rest = word.trim_start_matches(|c: char| c.is_ascii_digit());
    rest.len() < word.len()
        && rest
            .strip_prefix('m')
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Where the configuration is: the whole text, or one entry of a Kubernetes ConfigMap.
pub fn extent(text: &str) -> Range<usize> {
    static HEADER: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?m)^( +)"?([\w.-]+)\.conf"?[ \t]*:[ \t]*\|[-+]?[ \t]*\n"#)
            .expect("a valid pattern")
    });
    let Some(header) = HEADER
        .captures_iter(text)
        .min_by_key(|header| !header[2].starts_with("nats"))
    else {
        return 0..text.len();
    };
    let start = header.get_match().end();
    let indent = format!("{} ", &header[1]);
    let lines = text[start..]
        .split_inclusive('\n')
        .take_while(|line| line.trim().is_empty() || line.starts_with(&indent));
    start..start + lines.map(str::len).sum::<usize>()
}

/// The file as one map, whose outer braces are optional.
pub fn parse(source: &Source) -> Result<Entry, SpecError> {
    let extent = extent(source.text.expose());
    let mut parser = Parser {
        source,
        text: &source.text.expose()[..extent.end],
        at: 0,
        line: 1,
    };
    parser.advance(extent.start);
    parser.skip("\n");
    let start = parser.at;
    let line = parser.line;
    let mut entries = if parser.eat('{') {
        parser.entries(Some('}'), 0)?
    } else {
        Vec::new()
    };
    entries.extend(parser.entries(None, 0)?);
    Ok(Entry {
        name: String::new(),
        value: Value::Map(entries),
        line,
        start,
        span: start..parser.at,
    })
}

struct Parser<'a> {
    source: &'a Source,
    text: &'a str,
    at: usize,
    line: usize,
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let taken = &self.rest()[..bytes];
        self.at += bytes;
        self.line += taken.matches('\n').count();
        taken
    }

    fn until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.advance(self.rest().find(is_end).unwrap_or(self.rest().len()))
    }

    fn eat(&mut self, wanted: char) -> bool {
        let found = self.rest().starts_with(wanted);
        if found {
            self.advance(wanted.len_utf8());
        }
        found
    }

    /// Skips spaces, comments and the characters of `also`.
    fn skip(&mut self, also: &str) {
        loop {
            self.until(|c| !also.contains(c) && (c == '\n' || !c.is_whitespace()));
            if !self.rest().starts_with('#') && !self.rest().starts_with("//") {
                return;
            }
            self.until(|c| c == '\n');
        }
    }

    fn error(&self, line: usize, message: &str) -> SpecError {
        self.source
            .error(line, message)
            .help("pass the file as the server reads it; `nats-server -t -c FILE` checks it")
    }

    fn entries(&mut self, close: Option<char>, depth: usize) -> Result<Vec<Entry>, SpecError> {
        let opened = self.line;
        if depth > DEPTH_MAX {
            return Err(self.error(opened, "the blocks are nested too deeply"));
        }
        let mut entries = Vec::new();
        loop {
            self.skip("\n,;");
            match close {
                Some(close) if self.eat(close) => return Ok(entries),
                Some(close) if self.rest().is_empty() => {
                    return Err(self.error(opened, &format!("the closing `{close}` is missing")));
                }
                None if self.rest().is_empty() => return Ok(entries),
                _ => entries.push(self.entry(close != Some(']'), depth)?),
            }
            self.skip("");
            if self.rest().starts_with(|c| !"\n,;]}".contains(c)) {
                return Err(self.error(self.line, "expected a comma or a new line after the value"));
            }
        }
    }

    fn entry(&mut self, has_key: bool, depth: usize) -> Result<Entry, SpecError> {
        let start = self.at;
        let line = self.line;
        let mut name = if has_key { self.key()? } else { String::new() };
        let value_start = self.at;
        let value = match self.value(depth)? {
            Value::Text(path)
                if self.text[start..value_start]
                    .trim()
                    .eq_ignore_ascii_case("include") =>
            {
                name.clear();
                Value::Include(path)
            }
            value => value,
        };
        Ok(Entry {
            name,
            value,
            line,
            start,
            span: value_start..self.at,
        })
    }

    fn key(&mut self) -> Result<String, SpecError> {
        let name = match self.quoted()? {
            Some(name) => name,
            None => self
                .until(|c| c.is_whitespace() || ":={}[]".contains(c))
                .to_owned(),
        };
        if name.is_empty() {
            return Err(self.error(self.line, "expected a key"));
        }
        self.until(|c| !c.is_whitespace());
        if self.eat(':') || self.eat('=') {
            self.until(|c| !c.is_whitespace());
        }
        Ok(name)
    }

    fn value(&mut self, depth: usize) -> Result<Value, SpecError> {
        if self.eat('{') {
            return self.entries(Some('}'), depth + 1).map(Value::Map);
        }
        if self.eat('[') {
            return self.entries(Some(']'), depth + 1).map(Value::List);
        }
        if self.eat('(') {
            let end = self
                .rest()
                .find("\n)")
                .ok_or_else(|| self.error(self.line, "the closing `)` is missing"))?;
            return Ok(Value::Text(self.advance(end + 2)[..=end].to_owned()));
        }
        if let Some(text) = self.quoted()? {
            return Ok(Value::Text(text));
        }
        let word = self.until(|c| c.is_whitespace() || ",;]}".contains(c));
        match word.strip_prefix('$') {
            _ if word.is_empty() => Err(self.error(self.line, "expected a value")),
            _ if word.contains("${") => Err(self.error(
                self.line,
                "this is an unrendered template, because NATS does not expand `${...}`",
            )),
            // `$2a$` starts a bcrypt hash.
            Some(name) if !name.starts_with("2a$") => Ok(Value::Variable(name.to_owned())),
            _ if is_compound_duration(word) => Err(self.error(self.line, "NATS refuses a duration of several units without quotes, such as that of `ping_interval`")),
            _ if is_literal(word) => Ok(Value::Literal(word.to_owned())),
            _ => Ok(Value::Text(word.to_owned())),
        }
    }

    fn quoted(&mut self) -> Result<Option<String>, SpecError> {
        let line = self.line;
        let Some(quote) = ['"', '\''].into_iter().find(|quote| self.eat(*quote)) else {
            return Ok(None);
        };
        let mut text = String::new();
        loop {
            text += self.until(|c| c == quote || (c == '\\' && quote == '"'));
            if self.eat(quote) {
                return Ok(Some(text));
            }
            if !self.eat('\\') {
                return Err(self.error(line, "the closing quote is missing"));
            }
            text.push(
                self.escape().ok_or_else(|| {
                    self.error(self.line, "NATS does not know this escape sequence")
                })?,
            );
        }
    }

    fn escape(&mut self) -> Option<char> {
        if self.eat('x') {
            let byte = u8::from_str_radix(self.rest().get(..2)?, 16).ok()?;
            self.advance(2);
            return Some(byte.into());
        }
        let escapes = [
            ('t', '\t'),
            ('n', '\n'),
            ('r', '\r'),
            ('"', '"'),
            ('\\', '\\'),
        ];
        escapes
            .into_iter()
            .find(|(letter, _)| self.eat(*letter))
            .map(|(_, meaning)| meaning)
    }
}

/// The value as a file has it.
/// The text as it stands between double quotes.
pub fn escape(text: &str) -> String {
    text.replace('\\', r"\\")
        .replace('"', "\\\"")
        .replace('\n', r"\n")
        .replace('\r', r"\r")
}

pub fn scalar(setting: &Setting) -> String {
    if setting.quoted {
        format!("\"{}\"", escape(setting.value.expose()))
    } else {
        setting.value.expose().to_owned()
    }
}

/// The start of the entry with this key. The server knows no escape sequences in a key.
pub fn label(key: &str) -> String {
    match nested::steps(key).pop() {
        Some(Step::Name(name)) if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => {
            format!("{name}: ")
        }
        Some(Step::Name(name)) if name.contains('"') => format!("'{}': ", name.replace('\'', "")),
        Some(Step::Name(name)) => format!("\"{name}\": "),
        _ => String::new(),
    }
}

/// Writes a file from settings in which each block precedes its content.
pub fn write(settings: &[Setting], indent: &str) -> String {
    let mut text = String::new();
    let mut rest = settings;
    while let [first, others @ ..] = rest {
        let length = others
            .iter()
            .take_while(|other| other.key != first.key && other.is_under(&first.key))
            .count();
        let mut value = scalar(first);
        if length > 0 {
            value.insert_str(
                1,
                &format!(
                    "\n{}{indent}",
                    write(&others[..length], &format!("{indent}  "))
                ),
            );
        }
        let _ = writeln!(text, "{indent}{}{value}", label(&first.key));
        rest = &others[length..];
    }
    text
}
