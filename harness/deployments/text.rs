//! Turns the bytes of a user's file into text, and an edit of that text back into bytes.

use encoding_rs::{Encoding, UTF_8, UTF_16BE};

/// What [`decode`] puts in place of bytes that are not UTF-8. It is harmless in a comment.
pub const UNDECODED: char = char::REPLACEMENT_CHARACTER;
/// The error for a value with an [`UNDECODED`] byte.
pub const NOT_UTF_8: &str = "this value is not UTF-8: save the file as UTF-8";

/// UTF-8, or UTF-16 after a byte order mark. The text lacks that mark, and has line feeds as its line ends.
pub fn decode(bytes: &[u8]) -> String {
    UTF_8
        .decode(bytes)
        .0
        .replace("\r\n", "\n")
        .replace('\r', "\n")
}

/// The bytes of a file if each line of its text becomes one of these texts, in which every line ends with a
/// line feed. The file keeps its encoding, its line ends and the bytes that could not be decoded.
pub fn with_lines(file: &[u8], lines: &[String]) -> Vec<u8> {
    let (encoding, mark_length) = Encoding::for_bom(file).unwrap_or((UTF_8, 0));
    let (mark, content) = file.split_at(mark_length);
    let edited = if encoding == UTF_8 {
        replace_lines(content, lines)
    } else {
        let edited = replace_lines(UTF_8.decode(file).0.as_bytes(), lines);
        let to_bytes = if encoding == UTF_16BE {
            u16::to_be_bytes
        } else {
            u16::to_le_bytes
        };
        String::from_utf8_lossy(&edited)
            .encode_utf16()
            .flat_map(to_bytes)
            .collect()
    };
    [mark, &edited].concat()
}

fn replace_lines(mut rest: &[u8], lines: &[String]) -> Vec<u8> {
    let mut edited = Vec::new();
    let mut line_end = "\n";
    for new in lines {
        let length = rest
            .iter()
            .take_while(|byte| !b"\r\n".contains(byte))
            .count();
        let old = &rest[..length];
        rest = &rest[length..];
        let new = match ["\r\n", "\r", "\n"]
            .into_iter()
            .find(|end| rest.starts_with(end.as_bytes()))
        {
            Some(end) => {
                line_end = end;
                rest = &rest[end.len()..];
                new
            }
            // The file's last line has no line end, and gets none.
            None => new.trim_end_matches('\n'),
        };
        let mut undecoded = old
            .utf8_chunks()
            .map(|chunk| chunk.invalid())
            .filter(|bytes| !bytes.is_empty());
        for c in new.replace('\n', line_end).chars() {
            match (c == UNDECODED).then(|| undecoded.next()).flatten() {
                Some(bytes) => edited.extend(bytes),
                None => edited.extend(c.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_line_keeps_the_bytes_of_its_comment() {
        let file = b"a=1 # caf\xe9 \xe4\r\n# \xef\xbf\xbd\r\nb=2";
        let lines = decode(file)
            .lines()
            .map(|line| line.replace('1', "3") + "\n")
            .collect::<Vec<_>>();
        assert_eq!(
            with_lines(file, &lines),
            b"a=3 # caf\xe9 \xe4\r\n# \xef\xbf\xbd\r\nb=2"
        );
    }
}
