//! Decides which of the user's text is harmless. Everything else counts as a secret.
//!
//! Harmless are key names, the names of hosts and members, numbers, durations, sizes, switches and
//! the product's known words. No rule tries to recognize a secret, so an unfamiliar one is safe too.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::template;

/// What stands for a value that is not shown.
pub const MASK: &str = "********";
/// The words that all products share, and those that a copy adds.
const COMMON_WORDS: &str = include_str!("words.txt");
/// The punctuation of addresses, lists and the files' syntax. `#` is not among it, so no comment is
/// harmless.
const SEPARATORS: &str = " \t,:;/=|@[]{}\"'\\*~&>+";

#[derive(Clone)]
pub struct Vocabulary {
    /// In lower case, and without the dashes of a flag.
    words: BTreeSet<String>,
}

fn words_of(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c| SEPARATORS.contains(c));
    words
        .map(|word| word.trim_start_matches('-'))
        .filter(|word| !word.is_empty())
}

/// The text without its IPv6 addresses and the variables of a template.
fn without_addresses(text: &str) -> String {
    static IPV6: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[0-9A-Fa-f]*(:[0-9A-Fa-f]*){2,}").expect("a valid pattern"));
    let outside = Vec::from_iter(text.split(template::MARK).step_by(2)).join(" ");
    let remove = |found: &Captures<'_>| match found[0].parse::<Ipv6Addr>() {
        Ok(_) => " ".to_owned(),
        Err(_) => found[0].to_owned(),
    };
    IPV6.replace_all(&outside, remove).into_owned()
}

/// Whether a word in lower case is a number, a size, a duration, an IPv4 address, a version, or a
/// name that schism gives.
fn has_harmless_form(word: &str) -> bool {
    static FORMS: LazyLock<Regex> = LazyLock::new(|| {
        let forms = [
            r"[0-9]{1,19}(\.[0-9]{1,9})?(e-?[0-9]{1,2}|b|[kmgtpe]i?b?|%)?",
            r"([0-9]{1,12}(\.[0-9]{1,9})?(ns|us|µs|ms|s|min|m|h|d)){1,3}",
            r"v?[0-9]{1,3}(\.[0-9]{1,3}){2,3}(-[0-9])?",
            r"n[0-9]{1,2}|generated-password-[0-9]+|withheld_[a-z0-9_]+",
        ];
        Regex::new(&format!("^(?:{})$", forms.join("|"))).expect("a valid pattern")
    });
    FORMS.is_match(word)
}

impl Vocabulary {
    /// `known_words` is the text of a product's `words.txt`.
    pub fn new(known_words: &str) -> Vocabulary {
        let mut vocabulary = Vocabulary {
            words: BTreeSet::new(),
        };
        for line in COMMON_WORDS.lines().chain(known_words.lines()) {
            if !line.starts_with('#') {
                vocabulary.allow(line);
            }
        }
        vocabulary
    }

    /// Adds the name of a key, a host or a member.
    pub fn allow(&mut self, name: &str) {
        self.words.extend(words_of(name).map(str::to_lowercase));
    }

    /// The words of a text that may be secrets.
    pub fn private_words(&self, text: &str) -> Vec<String> {
        let mut private = Vec::new();
        for word in words_of(&without_addresses(text)) {
            let lower = word.to_lowercase();
            if !self.words.contains(&lower) && !has_harmless_form(&lower) {
                private.push(word.to_owned());
            }
        }
        private
    }

    pub fn is_harmless(&self, text: &str) -> bool {
        self.private_words(text).is_empty() || text.parse::<chrono_tz::Tz>().is_ok()
    }

    /// The text if it is harmless as a whole, and otherwise the [`MASK`].
    pub fn show<'a>(&self, text: &'a str) -> &'a str {
        if self.is_harmless(text) { text } else { MASK }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_words_names_and_numbers_are_harmless() {
        let mut vocabulary = Vocabulary::new("# comment\neverysec");
        vocabulary.allow("db1.test");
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
            assert_eq!(vocabulary.show(harmless), harmless);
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
            assert_eq!(vocabulary.show(private), MASK, "{private}");
        }
    }
}
