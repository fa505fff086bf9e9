//! Parses operation maps, `{:type :invoke, :f :read, ...}`, in EDN or JSON, as used by Jepsen,
//! Knossos, Elle, elle-cli and Porcupine's tests. They appear in one list or as a sequence of
//! top-level maps.

use crate::error::Error;
use crate::event::Kind;
use crate::format::Options;
use crate::history::History;
use crate::import::{Importer, ProcessLabel, RawEvent};
use crate::source::Source;
use crate::syntax::{Cursor, Dialect, Parsed, SyntaxError, ValueReader};
use crate::txn::{Mop, MopKind, MopValue, Word};
use crate::values::{Packed, Values};

/// Reads all operations of the input.
///
/// # Errors
/// At the first operation that is malformed or contradicts earlier ones.
pub(crate) fn read_history(
    source: &mut Source<'_>,
    dialect: Dialect,
    options: &Options,
) -> Result<History, Error> {
    let mut reader = OpReader {
        importer: Importer::new(&source.field_names),
        values: ValueReader::default(),
        functions: Vec::new(),
    };
    let mut end = None;
    loop {
        let mut cursor = Cursor::new(source.buffered(), dialect);
        let mut taken = 0;
        let stopped = loop {
            match reader.parse_op_or_bracket(&mut cursor, &mut end) {
                Ok(()) => taken = cursor.offset(),
                Err(error) => break error,
            }
        };
        source.consume(taken);
        match stopped {
            SyntaxError::Invalid(invalid) => {
                let (at, message) = *invalid;
                return Err(source.syntax_error(at.saturating_sub(taken), message));
            }
            SyntaxError::Incomplete(expected) if source.is_at_end() => {
                return finish_history(source, reader.importer, end, expected, options);
            }
            SyntaxError::Incomplete(_) => {
                source.check_memory(reader.importer.heap_bytes())?;
                source.read_more()?;
            }
        }
    }
}

/// Finishes the history at the end of the input. Fails inside an operation or an unclosed list.
fn finish_history(
    source: &Source<'_>,
    importer: Importer,
    end: Option<u8>,
    expected: &str,
    options: &Options,
) -> Result<History, Error> {
    let len = source.buffered().len();
    match end {
        Some(end) => {
            let end = char::from(end);
            let message =
                format!("unexpected end of input; expected {expected}, and a closing `{end}`");
            Err(source.syntax_error(len, message))
        }
        None if expected == EXPECTED_OP => importer
            .finish(options.independent)
            .map_err(|error| source.syntax_error(len, error.to_string())),
        None => {
            Err(source.syntax_error(len, format!("unexpected end of input; expected {expected}")))
        }
    }
}

/// The expected token, for syntax errors between operations.
const EXPECTED_OP: &str = "an operation";

struct OpReader {
    importer: Importer,
    values: ValueReader,
    /// A cache of the first few function names and their ids.
    functions: Vec<(String, u32)>,
}

impl OpReader {
    /// Parses the next operation, or a bracket of the enclosing list.
    fn parse_op_or_bracket(&mut self, cursor: &mut Cursor<'_>, end: &mut Option<u8>) -> Parsed<()> {
        let byte = cursor.peek(EXPECTED_OP)?;
        match byte {
            b'{' => self.parse_op(cursor)?,
            b'[' | b'(' if end.is_none() && self.importer.len() == 0 => {
                *end = Some(if byte == b'[' { b']' } else { b')' });
                cursor.advance();
            }
            _ if Some(byte) == *end => {
                *end = None;
                cursor.advance();
            }
            b'#' => {
                cursor.advance();
                cursor.parse_name("a tag")?;
                if cursor.peek("a tagged operation")? != b'{' {
                    return Err(cursor.syntax_error("an operation map"));
                }
                self.parse_op(cursor)?;
            }
            _ => return Err(cursor.syntax_error("an operation map")),
        }
        Ok(())
    }

    fn parse_op(&mut self, cursor: &mut Cursor<'_>) -> Parsed<()> {
        let mark = self.importer.values().checkpoint();
        let result = self.parse_map(cursor);
        if result.is_err() {
            self.importer.values().rewind_to(mark);
        }
        result
    }

    fn parse_map(&mut self, cursor: &mut Cursor<'_>) -> Parsed<()> {
        let start = cursor.offset();
        cursor.advance();
        let mut raw = RawEvent::default();
        while cursor.peek("a key or the end of the operation")? != b'}' {
            let key = cursor.parse_name("a key of an operation")?;
            cursor.expect_colon()?;
            match &*key {
                "type" => raw.kind = Some(parse_kind(cursor)?),
                "f" => raw.function = self.parse_function(cursor)?,
                "process" => raw.process = self.parse_process(cursor)?,
                "time" => {
                    raw.time = cursor.parse_integer_or_nil("a time in integer nanoseconds")?
                }
                "value" => {
                    let values = self.importer.values();
                    raw.value = Some(parse_value(cursor, values, &mut self.values)?);
                }
                "key" => raw.key = Some(self.values.read(cursor, self.importer.values())?),
                "error" => raw.error = self.parse_error(cursor)?,
                other => {
                    cursor.peek("a value")?;
                    let start = cursor.offset();
                    cursor.skip_value()?;
                    raw.is_final |= other == "final?" && cursor.text_since(start) == b"true";
                    if other != "index"
                        && let Some(name) = self.importer.field_index(other)
                    {
                        raw.fields
                            .extend(parse_skipped_value(cursor, start).map(|value| (name, value)));
                    }
                }
            }
        }
        cursor.advance();
        self.importer.push_or_syntax_error(&raw, start)
    }

    fn parse_function(&mut self, cursor: &mut Cursor<'_>) -> Parsed<Option<u32>> {
        cursor.peek("a function")?;
        if cursor.consume_nil() {
            return Ok(None);
        }
        let name = cursor.parse_name("a function")?;
        if let Some((_, id)) = self.functions.iter().find(|(known, _)| *known == name) {
            return Ok(Some(*id));
        }
        let id = self.importer.builder().intern_function(&name);
        if self.functions.len() < 8 {
            self.functions.push((name.into_owned(), id));
        }
        Ok(Some(id))
    }

    fn parse_process(&mut self, cursor: &mut Cursor<'_>) -> Parsed<Option<ProcessLabel>> {
        let byte = cursor.peek("a process")?;
        if byte.is_ascii_digit() || byte == b'-' {
            let number = cursor.parse_integer_or_nil("a process (an integer or a name)")?;
            return Ok(number.map(|number| match u64::try_from(number) {
                Ok(number) => ProcessLabel::Number(number),
                Err(_) => self.importer.intern_process_label(&number.to_string()),
            }));
        }
        if cursor.consume_nil() {
            return Ok(None);
        }
        let name = cursor.parse_name("a process (an integer or a name)")?;
        Ok(Some(self.importer.intern_process_label(&name)))
    }

    /// Parses an error of any type, and interns its text.
    fn parse_error(&mut self, cursor: &mut Cursor<'_>) -> Parsed<Option<u32>> {
        let byte = cursor.peek("an error")?;
        if cursor.consume_nil() {
            return Ok(None);
        }
        if matches!(byte, b'"' | b':') {
            let name = cursor.parse_name("an error")?;
            return Ok(Some(self.importer.builder().intern_error(&name)));
        }
        let start = cursor.offset();
        cursor.skip_value()?;
        let text = String::from_utf8_lossy(cursor.text_since(start));
        Ok(Some(self.importer.builder().intern_error(&text)))
    }
}

/// Parses the skipped value that begins at offset `start`; `None` if it has no JSON equivalent.
fn parse_skipped_value(cursor: &mut Cursor<'_>, start: usize) -> Option<serde_json::Value> {
    let end = cursor.offset();
    cursor.rewind_to(start);
    let mut values = Values::default();
    let packed = ValueReader::default().read(cursor, &mut values);
    cursor.rewind_to(end);
    Some(values.view(packed.ok()?).to_json())
}

fn parse_kind(cursor: &mut Cursor<'_>) -> Parsed<Kind> {
    const EXPECTED: &str = "invoke, ok, fail or info";
    cursor.peek(EXPECTED)?;
    let start = cursor.offset();
    Kind::parse(&cursor.parse_name(EXPECTED)?).ok_or_else(|| cursor.error_at(start, EXPECTED))
}

/// Parses the value of an operation, as a transaction if it is one.
pub(crate) fn parse_value(
    cursor: &mut Cursor<'_>,
    values: &mut Values,
    reader: &mut ValueReader,
) -> Parsed<Packed> {
    if cursor.peek("a value")? == b'[' {
        let start = cursor.offset();
        let mark = values.checkpoint();
        if let Some(txn) = parse_txn(cursor, values, reader)? {
            return Ok(txn);
        }
        values.rewind_to(mark);
        cursor.rewind_to(start);
    }
    reader.read(cursor, values)
}

/// Parses a transaction. Returns `None`, without restoring the cursor, for any other value.
fn parse_txn(
    cursor: &mut Cursor<'_>,
    values: &mut Values,
    reader: &mut ValueReader,
) -> Parsed<Option<Packed>> {
    let start = values.mops_len();
    cursor.advance();
    loop {
        match cursor.peek("a micro-operation or the end of a transaction")? {
            b'[' => cursor.advance(),
            b']' if values.mops_len() > start => break,
            _ => return Ok(None),
        }
        let Some(kind) = parse_mop_kind(cursor)? else {
            return Ok(None);
        };
        if cursor.peek("a key")? == b']' {
            return Ok(None);
        }
        let key = parse_word(cursor, values, reader)?;
        let value = match cursor.peek("a value or the end of a micro-operation")? {
            b']' => return Ok(None),
            b'[' if kind == MopKind::Read => parse_list(cursor, values, reader)?,
            _ if cursor.consume_nil() => MopValue::Nil,
            _ => MopValue::One(parse_word(cursor, values, reader)?),
        };
        if cursor.peek("the end of a micro-operation")? != b']' {
            return Ok(None);
        }
        cursor.advance();
        values.push_mop(Mop::new(kind, key, value));
    }
    cursor.advance();
    Ok(Some(values.end_txn(start)))
}

fn parse_mop_kind(cursor: &mut Cursor<'_>) -> Parsed<Option<MopKind>> {
    match cursor.peek("the function of a micro-operation")? {
        b':' | b'"' => Ok(MopKind::of(
            &cursor.parse_name("the function of a micro-operation")?,
        )),
        _ => Ok(None),
    }
}

/// Parses the list that a read returned.
fn parse_list(
    cursor: &mut Cursor<'_>,
    values: &mut Values,
    reader: &mut ValueReader,
) -> Parsed<MopValue> {
    let start = values.elements_len();
    cursor.advance();
    while cursor.peek("an element or the end of a list")? != b']' {
        let element = parse_word(cursor, values, reader)?;
        values.push_element(element);
    }
    cursor.advance();
    Ok(values.end_list(start))
}

fn parse_word(
    cursor: &mut Cursor<'_>,
    values: &mut Values,
    reader: &mut ValueReader,
) -> Parsed<Word> {
    if let Some(small) = cursor.parse_small_integer() {
        return Ok(Word::from_small_integer(small));
    }
    let packed = reader.read(cursor, values)?;
    Ok(values.word_of_packed(packed))
}

/// Whether `text` starts with operation maps in this dialect.
pub(crate) fn starts_with_operations(text: &[u8], dialect: Dialect) -> bool {
    let mut cursor = Cursor::new(text, dialect);
    try_starts_with_operations(&mut cursor, dialect).unwrap_or(false)
}

fn try_starts_with_operations(cursor: &mut Cursor<'_>, dialect: Dialect) -> Parsed<bool> {
    let mut byte = cursor.peek(EXPECTED_OP)?;
    if byte == b'[' || byte == b'(' && dialect == Dialect::Edn {
        cursor.advance();
        byte = cursor.peek(EXPECTED_OP)?;
        if matches!(byte, b']' | b')') {
            return Ok(true);
        }
    }
    if byte == b'#' {
        cursor.advance();
        cursor.parse_name("a tag")?;
        byte = cursor.peek(EXPECTED_OP)?;
    }
    if byte != b'{' {
        return Ok(false);
    }
    cursor.advance();
    Ok(match cursor.peek("a key")? {
        b':' => dialect == Dialect::Edn,
        b'"' => dialect == Dialect::Json,
        _ => false,
    })
}

#[cfg(test)]
mod tests;
