//! Splits a byte stream into lines. It enforces the protocol's length limit, so a client that never
//! prints a line feed cannot exhaust the reader's memory.

use crate::protocol::ProtocolError;

/// The maximum line length without the line feed, enough for a set with a million elements.
pub const LINE_BYTES_MAX: usize = 16 << 20;

/// An incremental line splitter, which buffers the unterminated last line.
#[derive(Debug, Default)]
pub struct Lines {
    /// The unterminated last line.
    partial: Vec<u8>,
    /// Whether the current line was reported as too long, so that its remainder is discarded.
    is_discarding: bool,
}

impl Lines {
    /// Consumes bytes and passes each completed line to `each`. An overlong line is reported as an
    /// error as soon as it exceeds the limit.
    pub fn take(&mut self, bytes: &[u8], mut each: impl FnMut(Result<&[u8], ProtocolError>)) {
        let mut rest = bytes;
        loop {
            let end = rest.iter().position(|&byte| byte == b'\n');
            let segment = &rest[..end.unwrap_or(rest.len())];
            if !self.is_discarding && self.partial.len() + segment.len() > LINE_BYTES_MAX {
                let begin = if self.partial.is_empty() {
                    segment
                } else {
                    &self.partial
                };
                each(Err(ProtocolError::too_long(begin, LINE_BYTES_MAX)));
                self.partial = Vec::new();
                self.is_discarding = true;
            }
            let Some(end) = end else {
                if !self.is_discarding {
                    self.partial.extend_from_slice(segment);
                }
                return;
            };
            if self.is_discarding {
                self.is_discarding = false;
            } else if self.partial.is_empty() {
                each(Ok(segment));
            } else {
                self.partial.extend_from_slice(segment);
                each(Ok(&self.partial));
                self.partial.clear();
            }
            rest = &rest[end + 1..];
        }
    }

    /// The bytes after the last line feed.
    pub fn end(self) -> Vec<u8> {
        self.partial
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits chunks into lines, with `too long` for an error. Also returns the unterminated rest.
    fn split_chunks_into_lines(chunks: &[&[u8]]) -> (Vec<String>, Vec<u8>) {
        let (mut lines, mut read) = (Lines::default(), Vec::new());
        for segment in chunks {
            lines.take(segment, |line| {
                read.push(match line {
                    Ok(line) => String::from_utf8_lossy(line).into_owned(),
                    Err(error) => {
                        assert!(error.to_string().len() < 1_000);
                        "too long".to_owned()
                    }
                });
            });
            assert!(lines.partial.len() <= LINE_BYTES_MAX);
        }
        (read, lines.end())
    }

    #[test]
    fn lines_do_not_depend_on_chunk_boundaries() {
        let text = b"one\n\ntwo three\nfo";
        for size in 1..=text.len() {
            let chunks: Vec<&[u8]> = text.chunks(size).collect();
            let expected = ["one", "", "two three"].map(str::to_owned).to_vec();
            assert_eq!(split_chunks_into_lines(&chunks), (expected, b"fo".to_vec()));
        }
    }

    #[test]
    fn an_overlong_line_is_reported_once_and_discarded() {
        let mebibyte = vec![b'x'; 1 << 20];
        let mut chunks: Vec<&[u8]> = vec![b"a\n"];
        chunks.extend([mebibyte.as_slice(); 40]);
        chunks.push(b"x\nb\n");
        let expected = ["a", "too long", "b"].map(str::to_owned).to_vec();
        assert_eq!(split_chunks_into_lines(&chunks), (expected, Vec::new()));
        let longest = vec![b'x'; LINE_BYTES_MAX];
        assert_eq!(
            split_chunks_into_lines(&[&longest, b"\n"]).0[0].len(),
            LINE_BYTES_MAX
        );
    }
}
