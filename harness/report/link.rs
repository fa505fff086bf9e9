//! Builds percent-encoded links, so that any file name is safe in a page.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters to percent-encode: all but the unreserved ones.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Encodes a relative path.
pub fn to_path(path: &str) -> String {
    const PATH: &AsciiSet = &PLAIN.remove(b'/');
    utf8_percent_encode(path, PATH).to_string()
}

/// A `data:` URL with this text, so that the page needs no other file.
pub fn to_data_url(text: &str) -> String {
    let text = utf8_percent_encode(text, PLAIN);
    format!("data:text/plain;charset=utf-8,{text}")
}

/// A link to a text in a file, for browsers that support text fragments.
pub fn to_fragment(path: &str, text: &str) -> String {
    const FRAGMENT: &AsciiSet = &PLAIN.add(b'-');
    let text = utf8_percent_encode(text, FRAGMENT);
    format!("{}#:~:text={text}", to_path(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_percent_encoded() {
        assert_eq!(to_path("a b/c#?.log"), "a%20b/c%23%3F.log");
        assert_eq!(to_path("javascript:x"), "javascript%3Ax");
        assert_eq!(to_fragment("a.log", "x-y, z"), "a.log#:~:text=x%2Dy%2C%20z");
    }
}
