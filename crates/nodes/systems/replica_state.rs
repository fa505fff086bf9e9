//! Builds the result of `replica-state`, within the protocol's limit on the length of a line.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Longer values are replaced by their length and digest.
const VALUE_BYTES_MAX: usize = 32;
/// A state with more entries is reported as one digest for each of 256 buckets.
const ENTRIES_MAX: usize = 50_000;

/// The entries of one replica, by name.
#[derive(Default)]
pub(crate) struct Entries(BTreeMap<String, String>);

impl Entries {
    /// Adds a stored value, followed by its `details`.
    pub(crate) fn insert(&mut self, name: String, value: &[u8], details: &str) {
        let value = match str::from_utf8(value) {
            Ok(text) if text.len() <= VALUE_BYTES_MAX => text.to_owned(),
            _ => format!(
                "{} bytes #{}",
                value.len(),
                short_hex(Sha256::digest(value))
            ),
        };
        self.0.insert(name, value + details);
    }

    /// The result for a replica that had these entries at this position of its log.
    pub(crate) fn at_position(self, position: u64) -> Value {
        if self.0.len() <= ENTRIES_MAX {
            return json!({"position": position, "state": self.0});
        }
        let mut buckets: BTreeMap<u8, Sha256> = BTreeMap::new();
        for entry in &self.0 {
            let bucket = buckets.entry(Sha256::digest(entry.0)[0]).or_default();
            bucket.update(json!(entry).to_string());
        }
        let digests = buckets.into_iter().map(|(bucket, digest)| {
            let name = format!("the digest of bucket {bucket}");
            (name, short_hex(digest.finalize()))
        });
        json!({"position": position, "state": digests.collect::<Value>()})
    }
}

fn short_hex(digest: impl AsRef<[u8]>) -> String {
    let bytes = digest.as_ref().iter().take(8);
    hex::encode(Vec::from_iter(bytes.copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_keep_a_state_small_and_show_a_difference() {
        for count in [1, ENTRIES_MAX + 1] {
            let state = |last: u8| {
                let mut entries = Entries::default();
                for key in 1..count {
                    entries.insert(key.to_string(), b"1", "");
                }
                entries.insert("a".to_owned(), &[&[b' '; 50_000][..], &[last]].concat(), "");
                entries.at_position(1).to_string()
            };
            assert_ne!(state(b'1'), state(b'2'));
            assert!(state(b'1').len() < 20_000);
        }
    }
}
