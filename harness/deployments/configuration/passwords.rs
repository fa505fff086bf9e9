//! Replaces the user's passwords one to one, so that a copy runs without them.
//!
//! A replacement depends only on the order of first use, so it tells nothing about the original. It
//! protects nothing either, and may appear in generated files: clients get it from `[environment]`.
//! A secret under any other key is withheld like every value that is not harmless; this module matters
//! for a password that looks harmless, such as `123456`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

/// Whether the last part of a key suggests that its value is a secret.
pub fn is_secret_key(key: &str) -> bool {
    static SECRET: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(pass(word|wd|phrase)?|pwd|secret|token|credential|(api|access|secret|private|account|encryption|license)[-_.]?key|masterauth|superdigest|(^|[-_. ])(pw|seed|jwt))s?([-_.]?(id|hash|value|[0-9]+))?(\[[0-9]+\])?$").expect("a valid pattern")
    });
    SECRET.is_match(&key.to_lowercase())
}

/// Whether the whole value is a secret. A switch, such as `use-password = false`, is none.
pub fn is_secret(key: &str, value: &str) -> bool {
    let is_switch = matches!(
        &*value.to_lowercase(),
        "" | "true" | "false" | "yes" | "no" | "on" | "off" | "[]" | "{}"
    );
    (is_secret_key(key) && !is_switch) || value.contains("PRIVATE KEY-----")
}

/// The passwords of one copy. Equal ones stay equal, and different ones stay different.
#[derive(Clone, Default)]
pub struct Passwords {
    /// The number of each.
    originals: BTreeMap<String, usize>,
}

impl Passwords {
    /// The replacement, which needs no quotes in any format. An empty password stays empty.
    pub fn replace(&mut self, password: &str) -> String {
        if password.is_empty() {
            return String::new();
        }
        let next = self.originals.len() + 1;
        let number = self.originals.entry(password.to_owned()).or_insert(next);
        format!("generated-password-{number}")
    }

    /// The replacement if the setting is a password, and otherwise its value.
    pub fn replace_if_secret(&mut self, key: &str, value: &str) -> String {
        if is_secret(key, value) {
            self.replace(value)
        } else {
            value.to_owned()
        }
    }

    /// Whether nothing has been replaced.
    pub fn is_empty(&self) -> bool {
        self.originals.is_empty()
    }
}
