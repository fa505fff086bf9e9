//! Reads text files and splits text into words.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::references::REFERENCE_MARK;

/// A host name, an address or any other word.
pub(super) static WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w.-]+").expect("a valid pattern"));

pub(super) fn read_text(path: &Path) -> Result<String, SpecError> {
    let bytes = std::fs::read(path).map_err(|error| SpecError::unreadable(path, &error))?;
    let text = crate::text::decode(&bytes);
    if text.contains(['\0', REFERENCE_MARK]) {
        return Err(SpecError::at(
            &path.display().to_string(),
            "",
            0..0,
            "expected text in UTF-8 or UTF-16",
        ));
    }
    Ok(text)
}
