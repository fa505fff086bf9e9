//! Reads the blanks, words and here-documents of a script.

use params::SpecError;

use super::tree::{Part, Word};
use crate::configuration::limits::DEPTH_MAX;
use crate::configuration::source::Source;

pub struct Scanner<'a> {
    source: &'a Source,
    pub rest: &'a str,
    pub line: usize,
    pub is_lenient: bool,
    depth: usize,
    /// The length of the here-documents that follow the current line.
    documents_bytes: usize,
}

pub fn name_at(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

fn push_char(parts: &mut Vec<Part>, c: char) {
    match parts.last_mut() {
        Some(Part::Plain(text)) => text.push(c),
        _ => parts.push(Part::Plain(c.into())),
    }
}

impl<'a> Scanner<'a> {
    pub const WORD_ENDS: &'static [char] = &[' ', '\t', '\n', ';', '&', '|', '<', '>', '(', ')'];

    pub fn new(source: &'a Source, is_lenient: bool) -> Scanner<'a> {
        Scanner {
            source,
            rest: source.text.expose(),
            line: 1,
            is_lenient,
            depth: 0,
            documents_bytes: 0,
        }
    }

    /// A scanner of a text within this one, which begins on `line`.
    fn inner<'t>(&self, text: &'t str, line: usize) -> Scanner<'t>
    where
        'a: 't,
    {
        Scanner {
            rest: text,
            line,
            depth: self.depth,
            ..Scanner::new(self.source, false)
        }
    }

    pub fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    pub fn eat(&mut self, prefix: &str) -> bool {
        self.rest.starts_with(prefix) && !self.take(prefix.len()).is_empty()
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.take(c.len_utf8());
        Some(c)
    }

    /// Skips a backslash that ends its line. Spaces after it come from pasting, and are ignored.
    fn eat_continuation(&mut self) -> bool {
        let after = self
            .rest
            .strip_prefix('\\')
            .map(|rest| rest.trim_start_matches([' ', '\t']));
        let Some(next) = after.and_then(|rest| rest.strip_prefix('\n')) else {
            return false;
        };
        self.take(self.rest.len() - next.len());
        true
    }

    pub fn skip_blanks(&mut self) -> bool {
        let before = self.rest.len();
        while self.eat(" ") || self.eat("\t") || self.eat_continuation() {}
        self.rest.len() < before
    }

    pub fn skip_to_line_end(&mut self) {
        self.take(self.rest.find('\n').unwrap_or(self.rest.len()));
    }

    /// Skips blanks, comments and line ends.
    pub fn skip_lines(&mut self) {
        loop {
            self.skip_blanks();
            if self.rest.starts_with('#') {
                self.skip_to_line_end();
            }
            if !self.eat("\n") {
                return;
            }
            let bytes = std::mem::take(&mut self.documents_bytes);
            if self.rest.is_char_boundary(bytes) {
                self.take(bytes);
            }
        }
    }

    /// The next word, if it has no quotes.
    pub fn keyword(&self) -> &'a str {
        &self.rest[..self
            .rest
            .find(Scanner::WORD_ENDS)
            .unwrap_or(self.rest.len())]
    }

    pub fn eat_keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.keyword() == keyword;
        if is_next {
            self.take(keyword.len());
            self.skip_blanks();
        }
        is_next
    }

    pub fn unclosed(&self, line: usize, what: &str) -> SpecError {
        self.source
            .error(line, format!("the closing {what} is missing"))
            .help("check that the file is complete")
    }

    pub fn unexpected(&self) -> SpecError {
        self.source
            .error(self.line, "this is not valid in a shell script")
            .help("put a value with special characters in quotes")
    }

    pub fn close(&mut self, bracket: &str) -> Result<(), SpecError> {
        self.skip_blanks();
        if self.eat(bracket) {
            return Ok(());
        }
        Err(self.unclosed(self.line, bracket))
    }

    pub fn enter(&mut self) -> Result<(), SpecError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self
                .source
                .error(self.line, "this is nested too deeply")
                .help("write the value itself"));
        }
        Ok(())
    }

    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    /// The next word of a command, if there is one.
    pub fn word(&mut self) -> Result<Option<Word>, SpecError> {
        self.skip_blanks();
        if self.rest.is_empty()
            || self.rest.starts_with('#')
            || self.rest.starts_with(Scanner::WORD_ENDS)
        {
            return Ok(None);
        }
        self.word_until(Scanner::WORD_ENDS).map(Some)
    }

    pub fn word_until(&mut self, ends: &[char]) -> Result<Word, SpecError> {
        let line = self.line;
        let parts = self.parts(ends, false)?;
        Ok(Word {
            parts,
            line,
            last_line: self.line,
        })
    }

    /// Reads up to one of `ends`. Within double quotes, quotes and most backslashes are text.
    fn parts(&mut self, ends: &[char], is_quoted: bool) -> Result<Vec<Part>, SpecError> {
        let mut parts = Vec::new();
        while !self.rest.starts_with(ends) {
            if self.eat_continuation() {
                continue;
            }
            let line = self.line;
            match self.next_char() {
                None => break,
                Some('"') if !is_quoted => {
                    parts.push(Part::DoubleQuoted(self.parts(&['"'], true)?));
                    if !self.eat("\"") {
                        return Err(self.unclosed(line, "\""));
                    }
                }
                Some('\'') if !is_quoted => {
                    parts.push(Part::Quoted(self.take_until('\'')?.to_owned()))
                }
                Some('\\')
                    if !is_quoted
                        || self.rest.starts_with(['\\', '$', '`'])
                        || self.rest.starts_with(ends) =>
                {
                    parts.extend(self.next_char().map(|c| Part::Quoted(c.into())));
                }
                Some('`') => {
                    let text = self.take_until('`')?;
                    parts.push(Part::Substitution(self.inner(text, line).list()?));
                }
                // The escapes of `$'...'` are not modelled, so its value is as unknown as `$?`.
                Some('$') if !is_quoted && !self.is_lenient && self.eat("'") => {
                    self.parts(&['\''], true)?;
                    self.close("'")?;
                    parts.push(Part::Variable {
                        name: "?".to_owned(),
                        operation: Vec::new(),
                    });
                }
                Some('$') => match self.expansion()? {
                    Some(part) => parts.push(part),
                    None => push_char(&mut parts, '$'),
                },
                Some(c) => push_char(&mut parts, c),
            }
        }
        Ok(parts)
    }

    fn take_until(&mut self, close: char) -> Result<&'a str, SpecError> {
        let end = self
            .rest
            .find(close)
            .ok_or_else(|| self.unclosed(self.line, &close.to_string()))?;
        Ok(&self.take(end + 1)[..end])
    }

    /// What follows a `$`, unless that is only text.
    fn expansion(&mut self) -> Result<Option<Part>, SpecError> {
        if self.eat("((") {
            return Ok(Some(Part::Arithmetic(self.arithmetic()?)));
        }
        if self.eat("(") {
            let was_lenient = std::mem::take(&mut self.is_lenient);
            let list = self.list()?;
            self.is_lenient = was_lenient;
            self.close(")")?;
            return Ok(Some(Part::Substitution(list)));
        }
        let is_braced = self.eat("{");
        let is_special = self.rest.starts_with(['@', '*', '#', '?', '$', '!'])
            || (!is_braced && self.rest.starts_with(|c: char| c.is_ascii_digit()));
        let length = if is_special {
            1
        } else {
            name_at(self.rest).len()
        };
        let name = self.take(length).to_owned();
        let mut operation = Vec::new();
        if is_braced {
            self.enter()?;
            operation = self.parts(&['}'], false)?;
            self.close("}")?;
            self.leave();
        } else if name.is_empty() {
            return Ok(None);
        }
        Ok(Some(Part::Variable { name, operation }))
    }

    /// An expression up to and including its `))`.
    pub fn arithmetic(&mut self) -> Result<Vec<Part>, SpecError> {
        self.enter()?;
        let mut parts = Vec::new();
        let mut open = 0;
        loop {
            parts.extend(self.parts(&['(', ')'], false)?);
            match self.next_char() {
                None => return Err(self.unclosed(self.line, "))")),
                Some(')') if open == 0 => break,
                Some(bracket) => {
                    open += if bracket == '(' { 1 } else { -1 };
                    push_char(&mut parts, bracket);
                }
            }
        }
        self.close(")")?;
        self.leave();
        Ok(parts)
    }

    /// The lines that follow the current one, up to the `tag`. A tag in quotes turns expansions off.
    pub fn here_document(&mut self, tag: &Word, strips_tabs: bool) -> Result<Vec<Word>, SpecError> {
        let end = match &tag.parts[..] {
            [Part::Plain(text) | Part::Quoted(text)] => text.as_str(),
            [Part::DoubleQuoted(inner)] => match &inner[..] {
                [Part::Plain(text)] => text,
                _ => return Err(self.unexpected()),
            },
            _ => return Err(self.unexpected()),
        };
        let following = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
        let (earlier, following) = following
            .split_at_checked(self.documents_bytes)
            .unwrap_or_default();
        let first_line = self.line + 1 + earlier.matches('\n').count();
        let mut lines = Vec::new();
        for (line, whole) in (first_line..).zip(following.split_inclusive('\n')) {
            self.documents_bytes += whole.len();
            let mut text = whole.trim_end_matches('\n');
            if strips_tabs {
                text = text.trim_start_matches('\t');
            }
            if text.trim_end() == end {
                break;
            }
            let part = if tag.plain().is_some() {
                Part::DoubleQuoted(self.inner(text, line).parts(&[], true)?)
            } else {
                Part::Quoted(text.to_owned())
            };
            lines.push(Word {
                parts: vec![part],
                line,
                last_line: line,
            });
        }
        Ok(lines)
    }
}
