//! Recognizes encrypted values in stored text, which needs no key. `systems::encryption` writes them.
//!
//! An encrypted value is `encrypted:KEY:DATA`, where `KEY` identifies the key. With one key, equal
//! values give equal text.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

/// The start of every encrypted value.
pub const PREFIX: &str = "encrypted:";
/// What stands for a value that is not shown.
pub const MASK: &str = "********";

/// Matches an encrypted value. Its groups are the key's id and the data.
pub static PATTERN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!("{PREFIX}([0-9a-f]{{8}}):([A-Za-z0-9_-]+)")).expect("a valid pattern")
});

/// The text for readers, with the [`MASK`] for each encrypted value.
pub fn masked(text: &str) -> Cow<'_, str> {
    // Most commands meet no such value, and need not compile the pattern.
    if !text.contains(PREFIX) {
        return text.into();
    }
    PATTERN.replace_all(text, MASK)
}

/// Only the encrypted values of a text, each after a space.
pub fn values(text: &str) -> String {
    let values = PATTERN.find_iter(text);
    values.flat_map(|value| [" ", value.as_str()]).collect()
}

/// Whether nothing shows a difference between two texts. Values under different keys cannot be
/// compared, and count as equal, because the shards and nights of one test run on different hosts.
pub fn agree(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }
    let mut pairs = PATTERN.captures_iter(one).zip(PATTERN.captures_iter(other));
    masked(one) == masked(other)
        && pairs.all(|(first, second)| first[1] != second[1] || first[2] == second[2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_under_one_key_can_differ() {
        let text = "A=encrypted:0000000a:first ./service";
        assert_eq!(masked(text), "A=******** ./service");
        assert!(agree(text, &text.replace("a:first", "b:second")));
        assert!(!agree(text, &text.replace("first", "second")));
        assert!(!agree(text, &text.replace("service", "other")));
    }
}
