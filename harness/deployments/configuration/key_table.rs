//! What a copy does with each key of a product, which lists that in its `keys.toml`:
//!
//! ```toml
//! safeguards = "append<any>|save"     # a `pattern` of the keys that bear on durability or fencing
//!
//! [[keys]]
//! names = "log_file|<any>syslog"      # a `pattern`
//! values = "[0-9]+"                   # optional: a regular expression for the whole value
//! unless = "0"                        # optional: the same, for values that are excepted
//! are = { left-out = "the test collects the log" }
//! ```
//!
//! The first entry that matches decides. A key that none matches is tunable, so an unfamiliar one is kept.

use regex::Regex;
use serde::Deserialize;

/// In every product, keys with these words decide who has access.
const ACCESS_WORDS: &str = "(?i)<any>(auth|ssl|tls|sasl|acl|secur|verif|permission|encrypt|cipher|password|whitelist|allowlist)<any>";

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It has a default, which a remedy may try.
    Tunable,
    /// It is kept, and has no default to try.
    Essential,
    /// Like `Essential`, although its name suggests a secret.
    NotSecret,
    /// An address, a path or a name, which the product maps to one of the copy.
    Mapped,
    /// The product writes this setting itself.
    Derived,
    Secret,
    /// It names this generated file.
    Certificate(String),
    /// With the reason, as the end of a sentence.
    LeftOut(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    safeguards: String,
    keys: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    names: String,
    values: Option<String>,
    unless: Option<String>,
    are: Kind,
}

struct Rule {
    names: Regex,
    values: Option<Regex>,
    unless: Option<Regex>,
    kind: Kind,
}

pub struct KeyTable {
    rules: Vec<Rule>,
    safeguards: Regex,
}

fn whole(expression: &str) -> Regex {
    Regex::new(&format!("^(?s:{expression})$")).expect("a valid pattern")
}

/// A regular expression for whole keys, in which `.` is a dot, `<name>` is any name, `<i>` is any index,
/// and `<any>` is any text. Line feeds are ignored.
pub fn pattern(keys: &str) -> Regex {
    let keys = keys
        .replace('\n', "")
        .replace('.', r"\.")
        .replace("<name>", r"(?:[^.\[\\]|\\.)+")
        .replace("<i>", r"\[[0-9]+\]")
        .replace("<any>", ".*");
    whole(&keys)
}

impl KeyTable {
    pub fn parse(text: &'static str) -> KeyTable {
        let file: File = toml::from_str(text).expect("a built-in table of keys is valid");
        let rules = file.keys.into_iter().map(|entry| Rule {
            names: pattern(&entry.names),
            values: entry.values.as_deref().map(whole),
            unless: entry.unless.as_deref().map(whole),
            kind: entry.are,
        });
        KeyTable {
            rules: rules.collect(),
            safeguards: pattern(&format!("{}|{ACCESS_WORDS}", file.safeguards)),
        }
    }

    pub fn is_safeguard(&self, name: &str) -> bool {
        self.safeguards.is_match(name)
    }

    pub fn kind(&self, name: &str, value: &str) -> &Kind {
        let applies = |rule: &&Rule| {
            let has_value = rule.values.as_ref().is_none_or(|it| it.is_match(value));
            let is_excepted = rule.unless.as_ref().is_some_and(|it| it.is_match(value));
            rule.names.is_match(name) && has_value && !is_excepted
        };
        let rule = self.rules.iter().find(applies);
        rule.map_or(&Kind::Tunable, |rule| &rule.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_entry_that_matches_the_whole_name_and_the_value_decides() {
        let table = KeyTable::parse(
            "safeguards = 'fsync'
            keys = [
                { names = 'log.<name>', unless = 'off', are = { left-out = 'why' } },
                { names = 'log<any>', values = '[a-z]+', are = 'essential' },
            ]",
        );
        for (name, value, kind) in [
            ("log.file", "on", Kind::LeftOut("why".to_owned())),
            ("log.file", "off", Kind::Essential),
            ("log-file", "on", Kind::Essential),
            ("log.file.size", "1mb", Kind::Tunable),
            ("backlog.file", "on", Kind::Tunable),
        ] {
            assert_eq!(*table.kind(name, value), kind, "{name} {value}");
        }
        let safeguards = ["fsync", "quorum.useTLS", "log.fsync"].map(|it| table.is_safeguard(it));
        assert_eq!(safeguards, [true, true, false]);
    }
}
