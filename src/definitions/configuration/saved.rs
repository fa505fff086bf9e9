//! A file's text as it was saved, so that a patch keeps its encoding and its line ends.

use super::Private;

const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Debug, Clone, Copy, Default)]
enum Encoding {
    #[default]
    Utf8,
    Utf16LittleEndian,
    Utf16BigEndian,
    /// The encoding of Java's properties and of many old comments.
    Latin1,
}

#[derive(Debug, Clone, Default)]
pub struct Saved {
    text: Private,
    encoding: Encoding,
}

impl Saved {
    pub fn decode(bytes: &[u8]) -> Saved {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            String::from_utf16_lossy(&Vec::from_iter(
                bytes.as_chunks().0.iter().copied().map(unit),
            ))
        };
        let (encoding, text) = match (bytes, str::from_utf8(bytes)) {
            ([0xff, 0xfe, ..], _) => (Encoding::Utf16LittleEndian, utf16(u16::from_le_bytes)),
            ([0xfe, 0xff, ..], _) => (Encoding::Utf16BigEndian, utf16(u16::from_be_bytes)),
            (_, Ok(text)) => (Encoding::Utf8, text.to_owned()),
            _ => (
                Encoding::Latin1,
                bytes.iter().copied().map(char::from).collect(),
            ),
        };
        Saved {
            text: text.into(),
            encoding,
        }
    }

    /// The text without a byte order mark, and with line feeds as its line ends.
    pub fn normalized(&self) -> Private {
        let text = self.text.expose().trim_start_matches(BYTE_ORDER_MARK);
        text.replace("\r\n", "\n").replace('\r', "\n").into()
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.encode(self.text.expose())
    }

    /// The bytes of the file if each line of [`Saved::normalized`] becomes one of these texts, in
    /// which every line ends with a line feed.
    pub fn with_lines(&self, lines: &[String]) -> Vec<u8> {
        let whole = self.text.expose();
        let mut rest = whole.trim_start_matches(BYTE_ORDER_MARK);
        let mut text = whole[..whole.len() - rest.len()].to_owned();
        let mut line_end = "\n";
        for new in lines {
            rest = &rest[rest.find(['\r', '\n']).unwrap_or(rest.len())..];
            match ["\r\n", "\r", "\n"]
                .iter()
                .find(|end| rest.starts_with(**end))
            {
                Some(end) => {
                    line_end = end;
                    rest = &rest[end.len()..];
                    text += &new.replace('\n', line_end);
                }
                // The file's last line has no line end, and gets none.
                None => text += &new.trim_end_matches('\n').replace('\n', line_end),
            }
        }
        self.encode(&text)
    }

    fn encode(&self, text: &str) -> Vec<u8> {
        let units = text.encode_utf16();
        match self.encoding {
            Encoding::Utf8 => text.into(),
            Encoding::Utf16LittleEndian => units.flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16BigEndian => units.flat_map(u16::to_be_bytes).collect(),
            Encoding::Latin1 => text.chars().map(|c| c.try_into().unwrap_or(b'?')).collect(),
        }
    }
}
