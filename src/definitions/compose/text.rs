//! Reads text files and splits text into words.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::references::REFERENCE_MARK;

/// A host name, an address or any other word.
pub(super) static WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w.-]+").expect("a valid pattern"));

/// Reads UTF-8, or UTF-16 as PowerShell writes it, without byte order mark and carriage returns.
pub(super) fn read_text(path: &Path) -> Result<String, SpecError> {
    let bytes = std::fs::read(path).map_err(|error| SpecError::unreadable(path, &error))?;
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        String::from_utf16(&Vec::from_iter(units)).ok()
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => str::from_utf8(&bytes).ok().map(str::to_owned),
    };
    let text = text.filter(|text| !text.contains(['\0', REFERENCE_MARK]));
    let text = text.ok_or_else(|| {
        SpecError::at(
            &path.display().to_string(),
            "",
            0..0,
            "expected text in UTF-8 or UTF-16",
        )
    })?;
    Ok(text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}
