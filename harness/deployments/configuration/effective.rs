//! Compares the settings that a copy's servers report with those of the deployment, so that a mistake in
//! the copy cannot pass for a result.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

use super::{Note, NoteKind, Setting, template};

/// A server may round a size to whole pages.
const TOLERANCE: f64 = 0.01;

/// For each node, the script that prints its settings, and the values that it should print.
#[derive(Debug, Clone, Default)]
pub struct ExpectedSettings {
    scripts: Vec<String>,
    nodes: Vec<BTreeMap<String, String>>,
}

/// What a switch, a number, a size or a duration may mean as a plain number. A bare number has the unit of
/// its setting, so a duration has a reading in milliseconds and one in seconds. Other text has none.
fn readings(text: &str) -> Vec<f64> {
    static PART: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"([0-9]+(?:\.[0-9]+)?) ?([a-zµ]*)").expect("a valid pattern"));
    let text = text.to_lowercase();
    match text.as_str() {
        "on" | "yes" | "true" => return vec![1.0],
        "off" | "no" | "false" => return vec![0.0],
        _ if !PART.replace_all(&text, "").is_empty() => return Vec::new(),
        _ => {}
    }
    let mut parts = Vec::new();
    for found in PART.captures_iter(&text) {
        let (_, [number, unit]) = found.extract();
        parts.push((number.parse().unwrap_or(f64::NAN), unit));
    }
    let mut all = Vec::new();
    if let [(number, unit)] = parts[..] {
        let prefixes = ["", "k", "m", "g", "t"];
        let prefix = unit.trim_end_matches('b').trim_end_matches('i');
        if let Some(power) = prefixes.iter().position(|other| *other == prefix) {
            all.extend([1000_f64, 1024_f64].map(|base| number * base.powi(power as i32)));
        }
    }
    let in_ms = parts
        .iter()
        .map(|(number, unit)| Some(number * milliseconds_in(unit)?));
    if let Some(ms) = in_ms.sum::<Option<f64>>().filter(|_| !parts.is_empty()) {
        all.extend([ms, ms / 1000.0]);
    }
    all
}

fn milliseconds_in(unit: &str) -> Option<f64> {
    Some(match unit {
        "ns" => 1e-6,
        "us" | "µs" => 1e-3,
        "ms" => 1.0,
        "s" => 1e3,
        "m" | "min" => 60e3,
        "h" => 3600e3,
        "d" => 86_400e3,
        _ => return None,
    })
}

fn agree(one: &str, other: &str) -> bool {
    let others = readings(other);
    readings(one).iter().any(|a| {
        let is_close = |b: &f64| (a - b).abs() <= TOLERANCE * a;
        others.iter().any(is_close)
    })
}

impl ExpectedSettings {
    /// Adds the next node. Of two settings with one key, the last counts.
    pub(super) fn add_node(&mut self, script: &str, settings: Vec<Setting>) {
        let mut expected = BTreeMap::new();
        for setting in settings {
            expected.insert(setting.key, setting.value.expose().to_owned());
        }
        expected.retain(|key, value| {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            // Many servers take 0 for their default.
            key.chars().all(is_plain) && value != "0" && !readings(value).is_empty()
        });
        self.scripts.push(script.to_owned());
        self.nodes.push(expected);
    }

    /// Forgets the settings whose difference the report lists.
    pub(super) fn except(&mut self, notes: &[Note]) {
        for listed in notes.iter().flat_map(|note| &note.keys) {
            for node in &mut self.nodes {
                node.retain(|key, _| listed != key && !listed.ends_with(&format!(".{key}")));
            }
        }
    }

    /// The hook `settings`, if there is anything to compare. It prints no other setting, which may be a secret.
    pub(super) fn hook(&self) -> Option<String> {
        self.nodes.iter().find(|node| !node.is_empty())?;
        let mut scripts = Vec::new();
        for (script, expected) in self.scripts.iter().zip(&self.nodes) {
            let keys = Vec::from_iter(expected.keys().map(String::as_str)).join("|");
            let script = script.trim_end();
            scripts.push(format!("(\n{script}\n) | grep -E '^({keys}) [^ ]+$'\n"));
        }
        Some(template::per_node(&scripts))
    }

    /// A note for each setting that differs. `reported` has the keys and values of each node.
    pub fn differences(&self, reported: &BTreeMap<String, Vec<(String, String)>>) -> Vec<Note> {
        let mut notes = BTreeMap::new();
        for (number, expected) in (1..).zip(&self.nodes) {
            let Some(reported) = reported.get(&format!("n{number}")) else {
                continue;
            };
            for (key, value) in expected {
                let pairs = reported.iter();
                let own =
                    pairs.filter(|(name, actual)| name == key && !readings(actual).is_empty());
                let actual = Vec::from_iter(own.map(|(_, actual)| actual));
                if !actual.is_empty() && !actual.iter().any(|actual| agree(value, actual)) {
                    let text = format!(
                        "{key} is {value} in the deployment, but n{number} of the copy reports {}. Unless your servers ignore that value too, this is a bug in schism: please report it.",
                        actual[0]
                    );
                    notes
                        .entry(key)
                        .or_insert(Note::new(NoteKind::Unresolved, text));
                }
            }
        }
        notes.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_agree_whatever_their_units() {
        for (one, other, expected) in [
            ("1000", "1s", true),
            ("90", "1m30s", true),
            ("2m", "120000000000ns", true),
            ("100mb", "104857600", true),
            ("1G", "1000000000", true),
            ("1024MB", "1GB", true),
            ("true", "on", true),
            ("no", "off", true),
            ("no", "yes", false),
            ("5000", "1s", false),
            ("100mb", "100", false),
            ("everysec", "everysec", false),
        ] {
            assert_eq!(agree(one, other), expected, "{one} {other}");
        }
    }

    #[test]
    fn only_a_reported_difference_that_no_note_lists_prevents_a_pass() {
        let settings = [
            ("ttl", "30"),
            ("work_mem", "8192"),
            ("fsync", "off"),
            ("untold", "5"),
            ("shared_buffers", "1GB"),
        ];
        let mut expected = ExpectedSettings::default();
        expected.add_node(
            "",
            settings.map(|(key, value)| Setting::new(key, value)).into(),
        );
        let keys = vec!["postgresql.parameters.shared_buffers".to_owned()];
        expected.except(&[Note {
            keys,
            ..Note::new(NoteKind::LeftOut, "It is larger than fsync needs.")
        }]);
        let reported = "ttl 30, work_mem 8MB, work_mem 8192, fsync on, shared_buffers 128MB";
        let pairs = reported.split(", ").filter_map(|pair| pair.split_once(' '));
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let notes = expected.differences(&[("n1".to_owned(), pairs.collect())].into());
        assert_eq!(notes.len(), 1, "{notes:?}");
        assert_eq!(notes[0].kind, NoteKind::Unresolved);
        assert!(
            notes[0]
                .text
                .starts_with("fsync is off in the deployment, but n1 of the copy reports on.")
        );
    }
}
