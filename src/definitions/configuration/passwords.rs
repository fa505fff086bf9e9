//! Recognizes the user's secrets, and replaces them one to one.
//!
//! A replacement depends only on the order of first use, so it tells nothing about the original. It
//! protects nothing either, and may appear in generated files: clients get it from `[environment]`.

use std::ops::Range;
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

/// The secrets inside a text, in order: those in URLs, and in pairs such as `password=...`.
pub fn find_in(text: &str) -> Vec<Range<usize>> {
    static URL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"://(?:[^\s:/@,"']*:([^\s/]+)|([^\s:/@,"']+))@"#).expect("a valid pattern")
    });
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"([A-Za-z0-9_.-]+)["']?[ \t]*[=:][ \t]*|(--[a-z-]+)[ \t]+"#)
            .expect("a valid pattern")
    });
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"^(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s"']+))"#).expect("a valid pattern")
    });
    let group = |found: regex::Captures<'_>| {
        found
            .iter()
            .skip(1)
            .flatten()
            .next()
            .map(|group| group.range())
    };
    let mut ranges = Vec::from_iter(URL.captures_iter(text).filter_map(group));
    for found in KEY.captures_iter(text) {
        let start = found.get_match().end();
        if let Some(key) = group(found)
            && is_secret_key(&text[key.clone()])
            && let Some(value) = VALUE.captures(&text[start..]).and_then(group)
        {
            let value = start + value.start..start + value.end;
            let overlaps = ranges
                .iter()
                .any(|other| other.start < value.end && value.start < other.end);
            if !overlaps && is_secret(&text[key], &text[value.clone()]) {
                ranges.push(value);
            }
        }
    }
    ranges.sort_by_key(|range| range.start);
    ranges
}

/// Rewrites each secret that [`find_in`] finds.
pub fn rewrite(text: &str, mut replace: impl FnMut(&str) -> String) -> String {
    let mut rewritten = String::new();
    let mut end = 0;
    for range in find_in(text) {
        rewritten += &text[end..range.start];
        end = range.end;
        rewritten += &replace(&text[range]);
    }
    rewritten + &text[end..]
}

/// The passwords of one copy. Equal ones stay equal, and different ones stay different.
#[derive(Clone, Default)]
pub struct Passwords {
    originals: Vec<String>,
}

impl Passwords {
    /// The replacement, which needs no quotes in any format. An empty password stays empty.
    pub fn replace(&mut self, password: &str) -> String {
        if password.is_empty() {
            return String::new();
        }
        let index = self
            .originals
            .iter()
            .take_while(|other| *other != password)
            .count();
        if index == self.originals.len() {
            self.originals.push(password.to_owned());
        }
        format!("generated-password-{}", index + 1)
    }

    /// Any setting's value with its secrets replaced. Every value that a copy keeps passes through
    /// here once, because an unfamiliar setting may hold a secret too.
    pub fn scrub(&mut self, key: &str, value: &str) -> String {
        if is_secret(key, value) {
            return self.replace(value);
        }
        rewrite(value, |secret| {
            match value.contains(&format!("{secret}@")) {
                true => {
                    self.replace(&percent_encoding::percent_decode_str(secret).decode_utf8_lossy())
                }
                false => self.replace(secret),
            }
        })
    }

    /// Whether nothing has been replaced.
    pub fn is_empty(&self) -> bool {
        self.originals.is_empty()
    }
}
