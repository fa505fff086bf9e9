//! Values of EDN and JSON, read straight into packed values.

use super::{Cursor, Dialect, Parsed, is_delimiter};
use crate::values::{Packed, Values};

const DEPTH_MAX: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct ValueReader {
    items: Vec<Packed>,
}

impl ValueReader {
    pub(crate) fn read(&mut self, cursor: &mut Cursor<'_>, values: &mut Values) -> Parsed<Packed> {
        self.items.clear();
        self.parse_value(cursor, values, 0)
    }

    fn parse_value(
        &mut self,
        cursor: &mut Cursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Parsed<Packed> {
        if depth > DEPTH_MAX {
            return Err(cursor.syntax_error("a value that is nested less than 128 deep"));
        }
        let byte = cursor.peek("a value")?;
        let is_edn = cursor.dialect == Dialect::Edn;
        match byte {
            b'"' => Ok(values.pack_str(&cursor.parse_string()?)),
            b'[' => self.parse_list(cursor, values, depth, b']'),
            b'{' => self.parse_map(cursor, values, depth),
            b'(' if is_edn => self.parse_list(cursor, values, depth, b')'),
            b':' if is_edn => Ok(values.pack_str(&cursor.parse_name("a keyword")?)),
            b'\\' if is_edn => Ok(values.pack_str(&cursor.parse_character()?)),
            b'#' if is_edn => self.parse_dispatch_form(cursor, values, depth),
            b'^' if is_edn => {
                cursor.advance();
                cursor.skip_value()?;
                self.parse_value(cursor, values, depth + 1)
            }
            b'0'..=b'9' | b'-' | b'+' => parse_number(cursor, values),
            _ if is_delimiter(byte) => Err(cursor.syntax_error("a value")),
            _ => parse_symbol(cursor, values),
        }
    }

    fn parse_list(
        &mut self,
        cursor: &mut Cursor<'_>,
        values: &mut Values,
        depth: usize,
        end: u8,
    ) -> Parsed<Packed> {
        let base = self.items.len();
        cursor.advance();
        while cursor.peek("a value or the end of a list")? != end {
            let item = self.parse_value(cursor, values, depth + 1)?;
            self.items.push(item);
        }
        cursor.advance();
        let list = values.pack_list(&self.items[base..]);
        self.items.truncate(base);
        Ok(list)
    }

    fn parse_map(
        &mut self,
        cursor: &mut Cursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Parsed<Packed> {
        let base = self.items.len();
        cursor.advance();
        while cursor.peek("a key or the end of a map")? != b'}' {
            let key = self.parse_key(cursor, values)?;
            self.items.push(key);
            cursor.expect_colon()?;
            let item = self.parse_value(cursor, values, depth + 1)?;
            self.items.push(item);
        }
        cursor.advance();
        let map = values.pack_map(&self.items[base..]);
        self.items.truncate(base);
        Ok(map)
    }

    /// Parses a map key. A key that is not a string or keyword becomes its source text.
    fn parse_key(&mut self, cursor: &mut Cursor<'_>, values: &mut Values) -> Parsed<Packed> {
        let byte = cursor.peek("a key")?;
        if byte == b'"' || byte == b':' && cursor.dialect == Dialect::Edn {
            return Ok(values.pack_str(&cursor.parse_name("a key")?));
        }
        if cursor.dialect == Dialect::Json {
            return Err(cursor.syntax_error("a key in quotes"));
        }
        let start = cursor.offset();
        cursor.skip_value()?;
        let text = String::from_utf8_lossy(&cursor.text[start..cursor.offset()]);
        Ok(values.pack_str(&text))
    }

    /// Parses a value that starts with `#`: a set, a tagged value, or a symbolic number (`##NaN`).
    fn parse_dispatch_form(
        &mut self,
        cursor: &mut Cursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Parsed<Packed> {
        cursor.advance();
        match cursor.current_byte("a value")? {
            b'{' => self.parse_list(cursor, values, depth, b'}'),
            b'#' => {
                cursor.advance();
                Ok(values.pack_str(&cursor.parse_identifier("NaN, Inf or -Inf")?))
            }
            _ => {
                cursor.parse_identifier("a tag")?;
                self.parse_value(cursor, values, depth + 1)
            }
        }
    }
}

/// Parses `nil`, `true`, `false`, or a symbol as a string.
fn parse_symbol(cursor: &mut Cursor<'_>, values: &mut Values) -> Parsed<Packed> {
    let start = cursor.offset();
    let word = cursor.parse_identifier("a value")?;
    match &*word {
        "true" => Ok(Packed::bool(true)),
        "false" => Ok(Packed::bool(false)),
        word if word == cursor.nil_name() => Ok(Packed::NULL),
        word if cursor.dialect == Dialect::Edn => Ok(values.pack_str(word)),
        _ => Err(cursor.error_at(start, "a value")),
    }
}

/// Parses a number or, in EDN, a symbol that begins with a sign.
fn parse_number(cursor: &mut Cursor<'_>, values: &mut Values) -> Parsed<Packed> {
    if let Some(small) = cursor.parse_small_integer() {
        return Ok(Packed::int(i64::from(small)));
    }
    let start = cursor.offset();
    let atom = cursor.parse_identifier("a number")?;
    let is_edn = cursor.dialect == Dialect::Edn;
    let sign = usize::from(atom.starts_with(['+', '-']));
    let digits = &atom[sign..];
    if is_edn && !digits.starts_with(|first: char| first.is_ascii_digit()) {
        return Ok(values.pack_str(&atom));
    }
    let invalid = || cursor.error_at(start, "a number");
    if !is_edn && atom.starts_with('+') {
        return Err(invalid());
    }
    let whole = digits.bytes().take_while(u8::is_ascii_digit).count();
    if whole == 0 || whole > 1 && digits.starts_with('0') {
        return Err(invalid());
    }
    let integer = &atom[..sign + whole];
    match &digits[whole..] {
        "" => Ok(pack_decimal_integer(integer, values)),
        "N" if is_edn => Ok(pack_decimal_integer(integer, values)),
        rest if is_edn && rest.starts_with('/') => {
            pack_ratio(integer, &rest[1..], values).ok_or_else(invalid)
        }
        rest if is_edn && rest.ends_with('M') => match atom[..atom.len() - 1].parse::<f64>() {
            Ok(_) => Ok(values.pack_str(&atom)),
            Err(_) => Err(invalid()),
        },
        rest if is_float_suffix(rest, is_edn) => {
            let float: f64 = atom.parse().map_err(|_| invalid())?;
            let number = serde_json::Number::from_f64(float).ok_or_else(invalid)?;
            Ok(values.pack_number(&number))
        }
        _ => Err(invalid()),
    }
}

/// Whether the text after a number's integer part is a fraction, an exponent, or both.
fn is_float_suffix(rest: &str, is_edn: bool) -> bool {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let mut rest = rest;
    if let Some(after) = rest.strip_prefix('.') {
        let count = digits(after);
        if count == 0 && !is_edn {
            return false;
        }
        rest = &after[count..];
    }
    if let Some(after) = rest.strip_prefix(['e', 'E']) {
        let after = after.strip_prefix(['+', '-']).unwrap_or(after);
        let count = digits(after);
        return count > 0 && count == after.len();
    }
    rest.is_empty()
}

/// Packs a decimal integer of any size.
fn pack_decimal_integer(integer: &str, values: &mut Values) -> Packed {
    match integer.parse::<i128>() {
        Ok(integer) => values.pack_integer(integer),
        Err(_) => {
            let sign = if integer.starts_with('-') { "-" } else { "" };
            let digits = integer.trim_start_matches(['+', '-']);
            values.pack_str(&format!("{sign}{digits}"))
        }
    }
}

/// Packs a ratio as text in lowest terms, or as an integer if it is one.
fn pack_ratio(numerator: &str, denominator: &str, values: &mut Values) -> Option<Packed> {
    if !denominator.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (Ok(n), Ok(d)) = (numerator.parse::<i64>(), denominator.parse::<i64>()) else {
        return Some(values.pack_str(&format!("{numerator}/{denominator}")));
    };
    if d == 0 {
        return None;
    }
    let (mut a, mut b) = (n.unsigned_abs(), d.unsigned_abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    let (n, d) = (i128::from(n) / i128::from(a), i128::from(d) / i128::from(a));
    Some(match d {
        1 => values.pack_integer(n),
        _ => values.pack_str(&format!("{n}/{d}")),
    })
}
