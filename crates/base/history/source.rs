//! Buffered, incremental input for history readers.
//!
//! A reader inspects [`Source::buffered`], consumes what it has parsed, and calls
//! [`Source::read_more`] when it needs more input. The input is never held in full, and the
//! position of every byte is tracked. Compressed input is decompressed on the fly.

use std::io::Read;
use std::path::Path;

use crate::compression;
use crate::damage::Damage;
use crate::error::Error;

/// The read size: small enough for a chunk to stay in a core's cache until it is parsed.
const CHUNK_BYTES: usize = 256 * 1024;

/// The maximum size of an event in bytes. Parsing one takes many times its size in memory.
pub(crate) const EVENT_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Source<'r> {
    name: String,
    input: Box<dyn Read + 'r>,
    is_compressed: bool,
    is_at_end: bool,
    buffer: Vec<u8>,
    /// The number of consumed bytes in `buffer`.
    taken: usize,
    /// The number of complete lines consumed; `column` is the number of bytes consumed in the
    /// current line.
    lines: usize,
    column: usize,
    damage: Option<Damage>,
    bytes_max: u64,
    /// The fields of operations that readers keep in addition to the standard ones.
    pub(crate) field_names: Vec<String>,
}

impl<'r> Source<'r> {
    pub(crate) fn open(path: &Path) -> Result<Source<'static>, Error> {
        let name = path.display().to_string();
        match std::fs::File::open(path) {
            Ok(file) => Source::new(name, Box::new(file)),
            Err(source) => Err(Error::Io { path: name, source }),
        }
    }

    /// A source that reads from memory.
    ///
    /// # Errors
    /// [`Error::Io`] if the bytes are compressed and cannot be decompressed.
    pub(crate) fn of_bytes(bytes: &'r [u8]) -> Result<Source<'r>, Error> {
        Source::new("text".to_owned(), Box::new(bytes))
    }

    fn new(name: String, input: Box<dyn Read + 'r>) -> Result<Source<'r>, Error> {
        let mut source = Source {
            name,
            input,
            is_compressed: false,
            is_at_end: false,
            buffer: Vec::new(),
            taken: 0,
            lines: 0,
            column: 0,
            damage: None,
            bytes_max: u64::MAX,
            field_names: Vec::new(),
        };
        source.fill_buffer()?;
        if let Some(decompressor) = compression::detect_decompressor(&source.buffer) {
            let begin = std::io::Cursor::new(std::mem::take(&mut source.buffer));
            let rest = std::mem::replace(&mut source.input, Box::new(std::io::empty()));
            source.input = decompressor(Box::new(begin.chain(rest)));
            source.is_compressed = true;
            source.is_at_end = false;
            source.fill_buffer()?;
        }
        Ok(source)
    }

    fn io_error(&self, source: std::io::Error) -> Error {
        Error::Io {
            path: self.name.clone(),
            source,
        }
    }

    /// The buffered input that has not been consumed.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buffer[self.taken..]
    }

    /// Whether all input has been read into the buffer.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    pub(crate) fn consume(&mut self, count: usize) {
        let (lines, column) = self.position_ahead(count);
        self.lines = lines;
        self.column = column;
        self.taken += count;
    }

    /// Reads more input into the buffer, or reaches the end of the input.
    ///
    /// # Errors
    /// [`Error::Io`] if reading fails, [`Error::Malformed`] if the buffered input already reaches
    /// the size limit of an event.
    pub(crate) fn read_more(&mut self) -> Result<(), Error> {
        if self.buffered().len() >= EVENT_BYTES_MAX {
            let message = format!(
                "the entry that starts here exceeds {} MiB",
                EVENT_BYTES_MAX >> 20
            );
            return Err(self.syntax_error(0, message));
        }
        self.buffer.drain(..self.taken);
        self.taken = 0;
        self.fill_buffer()
    }

    fn fill_buffer(&mut self) -> Result<(), Error> {
        let goal = (self.buffer.len() * 2).max(CHUNK_BYTES);
        let mut length = self.buffer.len();
        self.buffer.resize(goal, 0);
        while length < goal && !self.is_at_end {
            match self.input.read(&mut self.buffer[length..]) {
                Ok(0) => self.is_at_end = true,
                Ok(count) => length += count,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error)
                    if self.is_compressed && (length > 0 || self.lines + self.column > 0) =>
                {
                    self.record_damage(match error.kind() {
                        std::io::ErrorKind::UnexpectedEof => {
                            Damage::Cut("the compressed file is truncated".to_owned())
                        }
                        _ => Damage::Garbled(format!("the compressed file is damaged ({error})")),
                    });
                    self.is_at_end = true;
                }
                Err(error) if self.is_compressed => {
                    let why = format!("cannot decompress the file ({error})");
                    return Err(self.io_error(std::io::Error::other(why)));
                }
                Err(error) => return Err(self.io_error(error)),
            }
        }
        self.buffer.truncate(length);
        Ok(())
    }

    /// The zero-based line and column `count` bytes after the current position.
    fn position_ahead(&self, count: usize) -> (usize, usize) {
        let text = &self.buffered()[..count];
        let ends = memchr::memchr_iter(b'\n', text).count();
        match memchr::memrchr(b'\n', text) {
            Some(last) => (self.lines + ends, count - last - 1),
            None => (self.lines, self.column + count),
        }
    }

    /// The one-based line number of the position `ahead` bytes after the current one.
    pub(crate) fn line_number_ahead(&self, ahead: usize) -> usize {
        self.position_ahead(ahead).0 + 1
    }

    /// A syntax error `ahead` bytes after the current position.
    pub(crate) fn syntax_error(&self, ahead: usize, message: String) -> Error {
        let (lines, column) = self.position_ahead(ahead.min(self.buffered().len()));
        Error::Malformed {
            line: lines + 1,
            column: column + 1,
            message,
        }
    }

    /// Buffers the next line without consuming it; `None` at the end of the input.
    pub(crate) fn peek_line(&mut self) -> Result<Option<Line>, Error> {
        let mut searched = 0;
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.buffered()[searched..]) {
                let len = searched + end;
                return Ok(Some(Line { len, ended: true }));
            }
            if self.is_at_end {
                let len = self.buffered().len();
                return Ok((len > 0).then_some(Line { len, ended: false }));
            }
            searched = self.buffered().len();
            self.read_more()?;
        }
    }

    /// Reads all remaining input, for formats that cannot be streamed. Corrupt input is read up to
    /// the corruption.
    ///
    /// # Errors
    /// [`Error::Io`] if reading fails, [`Error::TooLarge`] if the input exceeds the memory limit.
    pub(crate) fn read_to_end(&mut self) -> Result<Vec<u8>, Error> {
        while !self.is_at_end {
            self.check_memory(2 * self.buffer.len() as u64)?;
            self.fill_buffer()?;
        }
        let mut rest = std::mem::take(&mut self.buffer);
        rest.drain(..std::mem::take(&mut self.taken));
        self.check_memory(rest.len() as u64)?;
        Ok(rest)
    }

    pub(crate) fn set_memory_limit(&mut self, bytes_max: Option<u64>) {
        self.bytes_max = bytes_max.unwrap_or(u64::MAX);
    }

    /// Checks a reader's memory use against the limit. Readers call this for every chunk or line.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if `bytes` exceeds the limit.
    pub(crate) fn check_memory(&self, bytes: u64) -> Result<(), Error> {
        if bytes > self.bytes_max {
            Err(Error::TooLarge {
                line: self.line_number_ahead(0),
                bytes_max: self.bytes_max,
            })
        } else {
            Ok(())
        }
    }

    /// Records that the input is truncated or corrupt. Only the first report is kept, because later
    /// ones result from it.
    pub(crate) fn record_damage(&mut self, damage: Damage) {
        self.damage.get_or_insert(damage);
    }

    /// Removes and returns the recorded truncation or corruption.
    pub(crate) fn take_damage(&mut self) -> Option<Damage> {
        self.damage.take()
    }
}

/// The extent of the next line of a [`Source`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Line {
    pub(crate) len: usize,
    /// Whether the line ends with a newline.
    pub(crate) ended: bool,
}

impl Line {
    pub(crate) fn len_with_newline(self) -> usize {
        self.len + usize::from(self.ended)
    }
}
