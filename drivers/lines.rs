//! Splits a byte stream into lines. It enforces the protocol's length limit, so a client that never
//! prints a line feed cannot exhaust the reader's memory.

use crate::protocol::ProtocolError;

/// The longest line, in bytes without the line feed: a set with a million elements fits.
pub const LINE_BYTES_MAX: usize = 16 << 20;

/// What has been read of a stream, up to its last line feed and beyond.
#[derive(Debug, Default)]
pub struct Lines {
    /// The beginning of a line that has not ended.
    begun: Vec<u8>,
    /// Whether that line was too long, and told of; what follows of it is dropped.
    skips: bool,
}

impl Lines {
    /// Takes the next bytes and hands over each line that ends in them. One that is too long is an
    /// error as soon as that is seen.
    pub fn take(&mut self, bytes: &[u8], mut each: impl FnMut(Result<&[u8], ProtocolError>)) {
        let mut rest = bytes;
        loop {
            let end = rest.iter().position(|&byte| byte == b'\n');
            let piece = &rest[..end.unwrap_or(rest.len())];
            if !self.skips && self.begun.len() + piece.len() > LINE_BYTES_MAX {
                let begin = if self.begun.is_empty() {
                    piece
                } else {
                    &self.begun
                };
                each(Err(ProtocolError::too_long(begin, LINE_BYTES_MAX)));
                self.begun = Vec::new();
                self.skips = true;
            }
            let Some(end) = end else {
                if !self.skips {
                    self.begun.extend_from_slice(piece);
                }
                return;
            };
            if self.skips {
                self.skips = false;
            } else if self.begun.is_empty() {
                each(Ok(piece));
            } else {
                self.begun.extend_from_slice(piece);
                each(Ok(&self.begun));
                self.begun.clear();
            }
            rest = &rest[end + 1..];
        }
    }

    /// What came after the last line feed.
    pub fn end(self) -> Vec<u8> {
        self.begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines as text, and `too long` for an error.
    fn read(pieces: &[&[u8]]) -> (Vec<String>, Vec<u8>) {
        let (mut lines, mut read) = (Lines::default(), Vec::new());
        for piece in pieces {
            lines.take(piece, |line| {
                read.push(match line {
                    Ok(line) => String::from_utf8_lossy(line).into_owned(),
                    Err(error) => {
                        assert!(error.to_string().len() < 1_000);
                        "too long".to_owned()
                    }
                });
            });
            assert!(lines.begun.len() <= LINE_BYTES_MAX);
        }
        (read, lines.end())
    }

    #[test]
    fn lines_are_the_same_however_they_arrive() {
        let text = b"one\n\ntwo three\nfo";
        for size in 1..=text.len() {
            let pieces: Vec<&[u8]> = text.chunks(size).collect();
            let expected = ["one", "", "two three"].map(str::to_owned).to_vec();
            assert_eq!(read(&pieces), (expected, b"fo".to_vec()));
        }
    }

    #[test]
    fn a_line_without_end_is_told_of_once_and_not_kept() {
        let mebibyte = vec![b'x'; 1 << 20];
        let mut pieces: Vec<&[u8]> = vec![b"a\n"];
        pieces.extend([mebibyte.as_slice(); 40]);
        pieces.push(b"x\nb\n");
        let expected = ["a", "too long", "b"].map(str::to_owned).to_vec();
        assert_eq!(read(&pieces), (expected, Vec::new()));
        let longest = vec![b'x'; LINE_BYTES_MAX];
        assert_eq!(read(&[&longest, b"\n"]).0[0].len(), LINE_BYTES_MAX);
    }
}
