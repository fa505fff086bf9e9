//! Finds out which requests are alike, so that a checker can tell an acquire from a renewal without
//! their text. The digests stay in the switch; see `Message::form`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// How much of a request is examined.
const EXAMINED_BYTES_MAX: usize = 8 << 10;
const WORD_BYTES: std::ops::RangeInclusive<usize> = 3..=32;

pub(super) fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Whether the text contains the word, which is not empty, in any case.
pub(super) fn mentions(text: &[u8], word: &str) -> bool {
    let word = word.as_bytes();
    !word.is_empty()
        && text
            .windows(word.len())
            .any(|it| it.eq_ignore_ascii_case(word))
}

/// The digest of the plain words in a text, such as `try_lock` and `tryLock`. Ids, numbers and the
/// lock's name are left out, because they differ between two calls of one function.
pub(super) fn digest_of_words(text: &[u8], lock: &str) -> u64 {
    let is_plain = |word: &&[u8]| {
        let capitals = word.iter().filter(|it| it.is_ascii_uppercase()).count();
        WORD_BYTES.contains(&word.len())
            && !word.iter().any(u8::is_ascii_digit)
            && (capitals <= 3 || !word.iter().any(u8::is_ascii_lowercase))
            && !mentions(word, lock)
    };
    let words = text.split(|it| !it.is_ascii_alphanumeric() && !b"-_+".contains(it));
    digest(Vec::from_iter(words.filter(is_plain)))
}

#[derive(Default)]
pub(super) struct Forms {
    /// The digests of the target and the words of each request, by the index of its message.
    digests: BTreeMap<usize, [u64; 2]>,
    /// The index and the beginning of each connection's latest request, whose body may follow.
    latest: BTreeMap<u64, (usize, Vec<u8>)>,
}

impl Forms {
    /// Begins a request with its index and target; `None` if it is not decoded or not kept.
    pub fn begin(&mut self, connection: u64, request: Option<(usize, u64)>) {
        self.latest.remove(&connection);
        if let Some((index, target)) = request {
            self.digests.insert(index, [target; 2]);
            self.latest.insert(connection, (index, Vec::new()));
        }
    }

    /// Adds bytes to the latest request of a connection.
    pub fn extend(&mut self, connection: u64, bytes: &[u8], lock: &str) {
        if let Some((index, start)) = self.latest.get_mut(&connection)
            && let Some([target, words]) = self.digests.get_mut(index)
            && start.len() < EXAMINED_BYTES_MAX
        {
            start.extend_from_slice(&bytes[..bytes.len().min(EXAMINED_BYTES_MAX - start.len())]);
            *words = digest((*target, digest_of_words(start, lock)));
        }
    }

    /// Replaces each digest with a number, in the order of their first use.
    pub fn into_numbers(self) -> impl Iterator<Item = (usize, [usize; 2])> {
        let mut numbers = BTreeMap::new();
        self.digests.into_iter().map(move |(index, digests)| {
            let form = digests.map(|digest| {
                let next = numbers.len() + 1;
                *numbers.entry(digest).or_insert(next)
            });
            (index, form)
        })
    }
}
