//! The tokens and values of EDN and JSON, read straight into packed values.
//!
//! EDN types that JSON lacks map to their closest equivalent: keywords and symbols are strings
//! without their colon, sets are lists, ratios and decimals are kept as text, a tagged value is the
//! value, `nil` is `null`, and the key of a map is its text. Nesting is limited to 128, as in
//! `serde_json`.

mod values;

use std::borrow::Cow;

pub(crate) use values::ValueReader;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Edn,
    Json,
}

#[derive(Debug)]
pub(crate) enum SyntaxError {
    /// The input ended where the given token was expected; more input may complete it.
    Incomplete(&'static str),
    /// Invalid syntax: byte offset and message.
    Invalid(Box<(usize, String)>),
}

pub(crate) type Parsed<T> = Result<T, SyntaxError>;

/// A position in EDN or JSON text.
#[derive(Debug, Clone)]
pub(crate) struct Cursor<'t> {
    text: &'t [u8],
    at: usize,
    dialect: Dialect,
}

static ENDS_ATOM: [bool; 256] = {
    let mut ends = [false; 256];
    let list = b" ,\n\t\r\x0b\x0c}])[({\";";
    let mut at = 0;
    while at < list.len() {
        ends[list[at] as usize] = true;
        at += 1;
    }
    ends
};

#[inline]
fn is_delimiter(byte: u8) -> bool {
    ENDS_ATOM[usize::from(byte)]
}

impl<'t> Cursor<'t> {
    pub(crate) fn new(text: &'t [u8], dialect: Dialect) -> Cursor<'t> {
        Cursor {
            text,
            at: 0,
            dialect,
        }
    }

    #[inline]
    pub(crate) fn offset(&self) -> usize {
        self.at
    }

    pub(crate) fn rewind_to(&mut self, at: usize) {
        self.at = at;
    }

    /// An error at the current position, with an excerpt of the input.
    #[cold]
    pub(crate) fn syntax_error(&self, expected: &str) -> SyntaxError {
        self.error_at(self.at, expected)
    }

    #[cold]
    pub(crate) fn error_at(&self, at: usize, expected: &str) -> SyntaxError {
        let message = format!("expected {expected}, found {}", excerpt(&self.text[at..]));
        SyntaxError::Invalid(Box::new((at, message)))
    }

    #[inline]
    fn current_byte(&self, expected: &'static str) -> Parsed<u8> {
        match self.text.get(self.at) {
            Some(&byte) => Ok(byte),
            None => Err(SyntaxError::Incomplete(expected)),
        }
    }

    /// Skips whitespace and comments, and returns the next byte without consuming it.
    #[inline]
    pub(crate) fn peek(&mut self, expected: &'static str) -> Parsed<u8> {
        let plain = |byte: u8| byte > b' ' && byte != b',' && byte != b';' && byte != b'#';
        let byte = self.current_byte(expected)?;
        if plain(byte) {
            return Ok(byte);
        }
        // Fast path: a single space.
        match self.text.get(self.at + 1) {
            Some(&next) if byte == b' ' && plain(next) => {
                self.at += 1;
                Ok(next)
            }
            _ => self.skip_space(expected),
        }
    }

    fn skip_space(&mut self, expected: &'static str) -> Parsed<u8> {
        loop {
            match self.current_byte(expected)? {
                b' ' | b',' | b'\n' | b'\t' | b'\r' => self.at += 1,
                0x0b | 0x0c if self.dialect == Dialect::Edn => self.at += 1,
                b';' if self.dialect == Dialect::Edn => {
                    self.skip_comment();
                    self.at += 1;
                }
                b'#' if self.dialect == Dialect::Edn => match self.text.get(self.at + 1) {
                    None => return Err(SyntaxError::Incomplete(expected)),
                    Some(b'_') => {
                        self.at += 2;
                        self.skip_value()?;
                    }
                    Some(_) => return Ok(b'#'),
                },
                byte => return Ok(byte),
            }
        }
    }

    fn skip_comment(&mut self) {
        let end = memchr::memchr2(b'\n', b'\r', &self.text[self.at..]);
        self.at = end.map_or(self.text.len() - 1, |end| self.at + end);
    }

    /// Consumes the byte that [`Cursor::peek`] returned.
    #[inline]
    pub(crate) fn advance(&mut self) {
        self.at += 1;
    }

    /// Consumes the colon between a key and its value in JSON.
    #[inline]
    pub(crate) fn expect_colon(&mut self) -> Parsed<()> {
        if self.dialect == Dialect::Edn {
            return Ok(());
        }
        match self.peek("`:`")? {
            b':' => {
                self.at += 1;
                Ok(())
            }
            _ => Err(self.syntax_error("`:`")),
        }
    }

    /// Consumes an unquoted token, such as a number or symbol, and returns its bytes.
    #[inline]
    fn take_atom(&mut self) -> Parsed<&'t [u8]> {
        let start = self.at;
        let rest = &self.text[start..];
        let json = self.dialect == Dialect::Json;
        match rest
            .iter()
            .position(|&byte| is_delimiter(byte) || json && byte == b':')
        {
            Some(len) => {
                self.at = start + len;
                Ok(&rest[..len])
            }
            None => Err(SyntaxError::Incomplete("the end of a word")),
        }
    }

    /// Parses a keyword, symbol or string as a name.
    #[inline]
    pub(crate) fn parse_name(&mut self, expected: &'static str) -> Parsed<Cow<'t, str>> {
        let start = self.at;
        match self.peek(expected)? {
            b'"' => self.parse_string(),
            b':' if self.dialect == Dialect::Edn => {
                self.at += 1;
                self.parse_identifier(expected)
            }
            byte if self.dialect == Dialect::Edn
                && !byte.is_ascii_digit()
                && !is_delimiter(byte) =>
            {
                self.parse_identifier(expected)
            }
            _ => Err(self.error_at(start, expected)),
        }
    }

    fn parse_identifier(&mut self, expected: &str) -> Parsed<Cow<'t, str>> {
        let start = self.at;
        let atom = self.take_atom()?;
        match std::str::from_utf8(atom) {
            Ok(word) if !word.is_empty() => Ok(Cow::Borrowed(word)),
            _ => Err(self.error_at(start, expected)),
        }
    }

    /// Parses a string; the cursor must be at its opening quote.
    pub(crate) fn parse_string(&mut self) -> Parsed<Cow<'t, str>> {
        let open = self.at;
        let start = open + 1;
        match memchr::memchr2(b'"', b'\\', &self.text[start..]) {
            None => Err(SyntaxError::Incomplete("the end of a string")),
            Some(len) if self.text[start + len] == b'"' => {
                self.at = start + len + 1;
                match std::str::from_utf8(&self.text[start..start + len]) {
                    Ok(text) => Ok(Cow::Borrowed(text)),
                    Err(_) => Err(self.error_at(open, "a string in UTF-8")),
                }
            }
            Some(len) => self
                .parse_escaped_string(start, start + len)
                .map(Cow::Owned),
        }
    }

    /// Parses the rest of a string whose first escape is at `at`.
    fn parse_escaped_string(&mut self, start: usize, at: usize) -> Parsed<String> {
        let short = SyntaxError::Incomplete("the end of a string");
        let mut bytes = self.text[start..at].to_vec();
        self.at = at;
        loop {
            let Some(len) = memchr::memchr2(b'"', b'\\', &self.text[self.at..]) else {
                return Err(short);
            };
            bytes.extend_from_slice(&self.text[self.at..self.at + len]);
            self.at += len;
            if self.text[self.at] == b'"' {
                self.at += 1;
                return String::from_utf8(bytes)
                    .map_err(|_| self.error_at(start - 1, "a string in UTF-8"));
            }
            let character = self.parse_escape()?;
            bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    fn parse_escape(&mut self) -> Parsed<char> {
        let start = self.at;
        let Some(&byte) = self.text.get(self.at + 1) else {
            return Err(SyntaxError::Incomplete("an escape"));
        };
        self.at += 2;
        let character = match byte {
            b'n' => '\n',
            b't' => '\t',
            b'r' => '\r',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'"' => '"',
            b'\\' => '\\',
            b'/' if self.dialect == Dialect::Json => '/',
            b'u' => return self.parse_unicode_escape(start),
            b'0'..=b'7' if self.dialect == Dialect::Edn => return self.parse_octal_escape(start),
            _ => return Err(self.error_at(start, "an escape")),
        };
        Ok(character)
    }

    fn parse_octal_escape(&mut self, start: usize) -> Parsed<char> {
        let mut value = 0;
        self.at = start + 1;
        for _ in 0..3 {
            match self.current_byte("an escape")? {
                digit @ b'0'..=b'7' => value = value * 8 + u32::from(digit - b'0'),
                _ => break,
            }
            self.at += 1;
        }
        let character = char::from_u32(value).filter(|_| value < 256);
        character.ok_or_else(|| self.error_at(start, "an escape up to \\377"))
    }

    fn parse_unicode_escape(&mut self, start: usize) -> Parsed<char> {
        let high = self.parse_hex_digits(start)?;
        if !(0xd800..0xe000).contains(&high) {
            return char::from_u32(high).ok_or_else(|| self.error_at(start, "an escape"));
        }
        let next = self.text.get(self.at..self.at + 2);
        let next = next.ok_or(SyntaxError::Incomplete(
            "the second half of a surrogate pair",
        ))?;
        if high >= 0xdc00 || next != b"\\u" {
            return Err(self.error_at(start, "a surrogate pair"));
        }
        self.at += 2;
        let low = self.parse_hex_digits(start)?;
        let pair = low
            .checked_sub(0xdc00)
            .filter(|&low| low < 0x400)
            .and_then(|low| char::from_u32(0x10000 + ((high - 0xd800) << 10) + low));
        pair.ok_or_else(|| self.error_at(start, "a surrogate pair"))
    }

    fn parse_hex_digits(&mut self, start: usize) -> Parsed<u32> {
        let digits = self.text.get(self.at..self.at + 4);
        let digits = digits.ok_or(SyntaxError::Incomplete("four hexadecimal digits"))?;
        let mut value = 0;
        for &digit in digits {
            let digit = char::from(digit).to_digit(16);
            value = value * 16
                + digit.ok_or_else(|| self.error_at(start, "four hexadecimal digits"))?;
        }
        self.at += 4;
        Ok(value)
    }

    /// Parses the next token if it is an unsigned integer of at most 9 digits.
    #[inline]
    pub(crate) fn parse_small_integer(&mut self) -> Option<u32> {
        self.parse_digits(9).map(|value| value as u32)
    }

    /// Parses the next token if it is an unsigned integer of at most 18 digits.
    #[inline]
    fn parse_unsigned(&mut self) -> Option<i64> {
        self.parse_digits(18).map(|value| value as i64)
    }

    #[inline]
    fn parse_digits(&mut self, most: usize) -> Option<u64> {
        let rest = &self.text[self.at..];
        let mut value: u64 = 0;
        let mut length = 0;
        while let Some(digit) = rest.get(length).map(|byte| byte.wrapping_sub(b'0'))
            && digit < 10
        {
            if length == most {
                return None;
            }
            value = value * 10 + u64::from(digit);
            length += 1;
        }
        let is_alone = rest.get(length).is_some_and(|&byte| is_delimiter(byte));
        let is_plain = length == 1 || length > 1 && rest[0] != b'0';
        if !is_plain || !is_alone {
            return None;
        }
        self.at += length;
        Some(value)
    }

    /// Parses a 64-bit integer or `nil`.
    pub(crate) fn parse_integer_or_nil(&mut self, expected: &'static str) -> Parsed<Option<i64>> {
        self.peek(expected)?;
        if let Some(integer) = self.parse_unsigned() {
            return Ok(Some(integer));
        }
        let start = self.at;
        let atom = self.take_atom()?;
        let text = std::str::from_utf8(atom).unwrap_or_default();
        if text == self.nil_name() {
            return Ok(None);
        }
        match text.parse() {
            Ok(integer) => Ok(Some(integer)),
            Err(_) => Err(self.error_at(start, expected)),
        }
    }

    /// Consumes `nil` if it comes next, and returns whether it did.
    #[inline]
    pub(crate) fn consume_nil(&mut self) -> bool {
        if self.text.get(self.at) != Some(&b'n') {
            return false;
        }
        let name = self.nil_name().as_bytes();
        let end = self.at + name.len();
        let is_nil = self.text[self.at..].starts_with(name)
            && self.text.get(end).is_some_and(|&byte| is_delimiter(byte));
        if is_nil {
            self.at = end;
        }
        is_nil
    }

    /// The bytes from offset `start` to the current position.
    pub(crate) fn text_since(&self, start: usize) -> &'t [u8] {
        &self.text[start..self.at]
    }

    /// The remaining input as trimmed text.
    pub(crate) fn remaining_text(&self) -> String {
        String::from_utf8_lossy(&self.text[self.at..])
            .trim()
            .to_owned()
    }

    fn nil_name(&self) -> &'static str {
        match self.dialect {
            Dialect::Edn => "nil",
            Dialect::Json => "null",
        }
    }

    /// Skips one value of any type, without recursion.
    pub(crate) fn skip_value(&mut self) -> Parsed<()> {
        let mut closers: Vec<u8> = Vec::new();
        let mut remaining = 1;
        while remaining > 0 || !closers.is_empty() {
            let byte = self.current_byte("a value")?;
            let top = closers.is_empty();
            match byte {
                b'(' if self.dialect == Dialect::Edn => closers.push(b')'),
                b'[' => closers.push(b']'),
                b'{' => closers.push(b'}'),
                b')' | b']' | b'}' => {
                    if closers.pop() != Some(byte) {
                        return Err(self.syntax_error("a value"));
                    }
                    remaining -= usize::from(closers.is_empty());
                }
                b'"' => {
                    self.parse_string()?;
                    remaining -= usize::from(top);
                    continue;
                }
                b' ' | b',' | b'\n' | b'\t' | b'\r' | 0x0b | 0x0c => {}
                b':' if self.dialect == Dialect::Json => {}
                b';' if self.dialect == Dialect::Edn => self.skip_comment(),
                b'#' if self.dialect == Dialect::Edn => {
                    remaining += self.skip_dispatch_prefix(top)?;
                    continue;
                }
                b'^' if self.dialect == Dialect::Edn => remaining += usize::from(top),
                b'\\' if self.dialect == Dialect::Edn => {
                    self.parse_character()?;
                    remaining -= usize::from(top);
                    continue;
                }
                _ => {
                    if self.take_atom()?.is_empty() {
                        return Err(self.syntax_error("a value"));
                    }
                    remaining -= usize::from(top);
                    continue;
                }
            }
            self.at += 1;
        }
        Ok(())
    }

    /// Skips the prefix of an EDN `#` form. Returns the number of extra values to skip: 1 for a
    /// top-level `#_`.
    fn skip_dispatch_prefix(&mut self, top: bool) -> Parsed<usize> {
        match self.text.get(self.at + 1) {
            None => Err(SyntaxError::Incomplete("a value")),
            Some(b'_') => {
                self.at += 2;
                Ok(usize::from(top))
            }
            Some(b'{') => {
                self.at += 1;
                Ok(0)
            }
            Some(b'#') => {
                self.at += 2;
                Ok(0)
            }
            Some(_) => {
                self.at += 1;
                self.take_atom()?;
                Ok(0)
            }
        }
    }

    /// Parses a character literal: `\a`, `\newline`, `\u0041`.
    fn parse_character(&mut self) -> Parsed<String> {
        let start = self.at;
        self.at += 1;
        let rest = &self.text[self.at..];
        let chunk = rest[..rest.len().min(4)].utf8_chunks().next();
        let first = match chunk.and_then(|chunk| chunk.valid().chars().next()) {
            Some(first) => first,
            None if rest.len() < 4 => return Err(SyntaxError::Incomplete("a character")),
            None => return Err(self.error_at(start, "a character in UTF-8")),
        };
        self.at += first.len_utf8();
        let more = self.take_atom()?;
        let name = &self.text[start + 1..start + 1 + first.len_utf8() + more.len()];
        let text = match name {
            b"newline" => "\n".to_owned(),
            b"space" => " ".to_owned(),
            b"tab" => "\t".to_owned(),
            b"return" => "\r".to_owned(),
            b"formfeed" => "\u{c}".to_owned(),
            b"backspace" => "\u{8}".to_owned(),
            _ if more.is_empty() => first.to_string(),
            _ if first == 'u' && more.len() == 4 => {
                self.at = start + 2;
                let code = self.parse_hex_digits(start)?;
                let character = char::from_u32(code);
                character
                    .ok_or_else(|| self.error_at(start, "a character"))?
                    .to_string()
            }
            _ => return Err(self.error_at(start, "a character")),
        };
        Ok(text)
    }
}

/// A short quoted excerpt of the start of `text`, for error messages.
pub(crate) fn excerpt(text: &[u8]) -> String {
    let line = text.split(|&byte| byte == b'\n').next().unwrap_or_default();
    let shown = String::from_utf8_lossy(&line[..line.len().min(60)]);
    let shown: String = shown.chars().take(30).collect();
    match shown.trim_end() {
        "" if text.is_empty() => "the end".to_owned(),
        "" => "the end of the line".to_owned(),
        shown => format!("`{shown}`"),
    }
}
