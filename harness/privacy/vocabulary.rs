//! Decides which of the user's text is harmless. Everything else counts as a secret.
//!
//! Harmless are the names of keys, hosts and members. Under a key that the product defines, so are numbers,
//! durations, sizes, switches and its known words. No rule tries to recognize a secret, so an unfamiliar
//! one is safe too.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use systems::secrets::LEAST_BYTES;

use super::defined_keys::DefinedKeys;

/// Surrounds a variable of a template in a value. A file that contains this private-use character is refused.
pub const MARK: char = '\u{f8f0}';
/// A shorter value protects nothing, and is too common to mask.
pub const PRIVATE_BYTES_MIN: usize = 4;
/// The words that all products share, and those that a copy adds.
const COMMON_WORDS: &str = include_str!("words.txt");
/// The punctuation of addresses, lists and the files' syntax. `#` is not among it, so no comment is
/// harmless.
const SEPARATORS: &str = " \t,:;/=|@[]{}\"'\\*~&>+";

/// Its sets are in lower case, and lack the dashes of a flag.
#[derive(Clone)]
pub struct Vocabulary {
    /// The known words, and the names of keys.
    words: BTreeSet<String>,
    /// The names of hosts and members, which results show anyway.
    names: BTreeSet<String>,
    defined_keys: DefinedKeys,
}

pub(super) fn words_of(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c| SEPARATORS.contains(c));
    words
        .map(|word| word.trim_start_matches('-'))
        .filter(|word| !word.is_empty())
}

fn without_variables(text: &str) -> String {
    Vec::from_iter(text.split(MARK).step_by(2)).join(" ")
}

/// The text without its IPv6 addresses and the variables of a template.
fn without_addresses(text: &str) -> String {
    static IPV6: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[0-9A-Fa-f]*(:[0-9A-Fa-f]*){2,}").expect("a valid pattern"));
    let remove = |found: &Captures<'_>| match found[0].parse::<Ipv6Addr>() {
        Ok(_) => " ".to_owned(),
        Err(_) => found[0].to_owned(),
    };
    IPV6.replace_all(&without_variables(text), remove)
        .into_owned()
}

/// Whether a word is a number, a size, a duration, an IPv4 address or a version.
pub(super) fn is_number(word: &str) -> bool {
    static FORMS: LazyLock<Regex> = LazyLock::new(|| {
        let forms = [
            r"[0-9]{1,19}(\.[0-9]{1,9})?(e-?[0-9]{1,2}|b|[kmgtpe]i?b?|%)?",
            r"([0-9]{1,12}(\.[0-9]{1,9})?(ns|us|µs|ms|s|min|m|h|d)){1,3}",
            r"v?[0-9]{1,3}(\.[0-9]{1,3}){2,3}(-[0-9])?",
        ];
        Regex::new(&format!("^(?:{})$", forms.join("|"))).expect("a valid pattern")
    });
    FORMS.is_match(&word.to_lowercase())
}

/// Whether schism gives this name to a node, a password or a withheld value.
fn is_generated_name(word: &str) -> bool {
    static FORMS: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new("^((n|app)[0-9]{1,2}|generated-password-[0-9]+|withheld_[a-z0-9_]+)$")
            .expect("a valid pattern")
    });
    FORMS.is_match(word)
}

impl Vocabulary {
    /// `products` are the built-in systems whose keys count, and `known_words` is the text of their `words.txt`.
    pub fn new(products: &[&str], known_words: &str) -> Vocabulary {
        let mut vocabulary = Vocabulary {
            words: BTreeSet::new(),
            names: BTreeSet::new(),
            defined_keys: DefinedKeys::of(products),
        };
        for line in COMMON_WORDS.lines().chain(known_words.lines()) {
            if !line.starts_with('#') {
                vocabulary.allow_word(line);
            }
        }
        vocabulary
    }

    /// The vocabulary of a product with only these keys.
    pub fn with_keys(self, keys: &str) -> Vocabulary {
        let defined_keys = DefinedKeys::parse([keys].into_iter());
        Vocabulary {
            defined_keys,
            ..self
        }
    }

    /// Adds a known word, such as the name of a key.
    pub fn allow_word(&mut self, word: &str) {
        self.words.extend(words_of(word).map(str::to_lowercase));
    }

    /// Adds the name of a host or a member.
    pub fn allow_name(&mut self, name: &str) {
        self.names.extend(words_of(name).map(str::to_lowercase));
    }

    fn is_name(&self, word: &str) -> bool {
        // The address of a host is split into words too, and its port is no name.
        is_generated_name(word)
            || self.names.contains(&word.to_lowercase()) && word.parse::<u64>().is_err()
    }

    pub fn is_known(&self, word: &str) -> bool {
        self.is_name(word) || self.words.contains(&word.to_lowercase())
    }

    /// Whether a text has only names, known words and numbers. That is not enough for a value, whose key
    /// matters too: see [`Vocabulary::is_harmless`].
    pub fn knows(&self, text: &str) -> bool {
        words_of(&without_addresses(text)).all(|word| self.is_known(word) || is_number(word))
            || text.parse::<chrono_tz::Tz>().is_ok()
    }

    /// Whether the product defines this key.
    pub fn defines(&self, key: &str) -> bool {
        self.defined_keys.contains(key)
    }

    /// Whether results may have this value of this key.
    pub fn is_harmless(&self, key: &str, value: &str) -> bool {
        if self.defines(key) {
            self.knows(value)
        } else {
            words_of(&without_variables(value)).all(|word| self.is_name(word))
        }
    }

    /// What a run masks for a withheld value: the value, and its long parts, which a program may log alone.
    /// Known words such as `true` stay, because logs are full of them for other reasons.
    pub fn texts_to_mask(&self, value: &str) -> Vec<String> {
        let outside = without_variables(value);
        let mut parts = Vec::from_iter(words_of(&outside).filter(|word| !self.is_known(word)));
        if parts.is_empty() {
            return Vec::new();
        }
        // The password of a URL, or of a line in `.pgpass`, may be short.
        let is_password = |part: &str| {
            value.contains(&format!(":{part}@"))
                || value.ends_with(&format!(":{part}")) && !is_number(part)
        };
        parts.retain(|part| (part.len() >= LEAST_BYTES || is_password(part)) && *part != value);
        parts
            .into_iter()
            .chain([value])
            .map(str::to_owned)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vocabulary() -> Vocabulary {
        let mut vocabulary = Vocabulary::new(&["redis"], "# comment\neverysec");
        vocabulary.allow_name("db1.test:6379");
        vocabulary
    }

    #[test]
    fn only_known_words_names_and_numbers_are_harmless() {
        let vocabulary = vocabulary();
        for harmless in [
            "",
            "-1",
            "0.9",
            "1m30s",
            "64MB",
            "EverySec",
            "3600 1 300 100",
            "Europe/Berlin",
            "https://db1.test:2379,http://[2001:db8::a]:2379",
            "192.0.2.0/24",
        ] {
            assert!(vocabulary.is_harmless("save", harmless), "{harmless}");
        }
        for private in [
            "comment",
            "everysec1",
            "everysec-2024",
            "1 # 2",
            "https://db1.test/x",
            "https://db2.test",
            "12345678901234567890123456789012",
            "dead:beef",
            "!?",
        ] {
            assert!(!vocabulary.is_harmless("save", private), "{private}");
        }
    }

    #[test]
    fn under_an_unknown_key_only_names_are_harmless() {
        let vocabulary = vocabulary();
        for name in ["", "[]", "db1.test", "n2", "generated-password-1"] {
            assert!(vocabulary.is_harmless("hsm-pin", name), "{name}");
        }
        for private in ["48291738", "7", "6379", "true", "everysec", "::4829"] {
            assert!(!vocabulary.is_harmless("hsm-pin", private), "{private}");
        }
    }

    #[test]
    fn a_value_is_masked_with_its_long_parts_unless_it_has_only_known_words() {
        let masked = |value| vocabulary().texts_to_mask(value);
        assert_eq!(masked("4829"), ["4829"]);
        assert_eq!(
            masked("root:long-word@db1.test"),
            ["long-word", "root:long-word@db1.test"]
        );
        assert_eq!(masked("me:s3cr@db:6380"), ["s3cr", "me:s3cr@db:6380"]);
        assert!(masked("true").is_empty());
    }
}
