//! The lines of an application's log that the patterns `works` and `leads` match.
//!
//! A line has no time that could be trusted, because the application's clock may jump. It was written
//! between two reads of the log instead.

use std::collections::BTreeSet;

use regex::Regex;
use systems::hooks::EventSource;
use systems::secrets::excerpt;

/// How much of a line, and of a unit's name, a history keeps.
const TEXT_CHARS: usize = 200;
/// A rhythm shows after this many separate times of work.
const RHYTHM_READS: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Meaning {
    Leads,
    /// With the name of the unit, if the pattern has a group.
    Works(Option<String>),
}

#[derive(Debug, Clone)]
pub(super) struct MatchedLine {
    pub node: String,
    pub meaning: Meaning,
    pub text: String,
    /// It was written between these times of the log's clock.
    pub earliest_ns: i64,
    pub latest_ns: i64,
}

impl MatchedLine {
    pub fn is_work(&self) -> bool {
        self.meaning != Meaning::Leads
    }
}

#[derive(Clone)]
pub(super) struct Patterns {
    works: Regex,
    leads: Option<Regex>,
}

impl Patterns {
    pub fn of(source: &EventSource) -> Option<Patterns> {
        Some(Patterns {
            works: source.works.clone()?,
            leads: source.leads.clone(),
        })
    }

    /// The text to keep of a line, and what it means. A line may both claim the lead and report work.
    pub fn apply(&self, line: &[u8]) -> (String, Vec<Meaning>) {
        // A program may colour what it writes to a terminal.
        let line = String::from_utf8_lossy(line);
        let line = anstream::adapter::strip_str(&line).to_string();
        let line = line.trim_end();
        let mut meanings = Vec::new();
        if self
            .leads
            .as_ref()
            .is_some_and(|leads| leads.is_match(line))
        {
            meanings.push(Meaning::Leads);
        }
        if let Some(captures) = self.works.captures(line) {
            let groups = captures.iter().skip(1).flatten();
            let name = Vec::from_iter(groups.map(|group| group.as_str())).join(" ");
            meanings.push(Meaning::Works(unit_of(&name)));
        }
        (excerpt(line.trim_start(), TEXT_CHARS), meanings)
    }
}

/// Two long names may differ only at their ends, so those become digests.
fn unit_of(name: &str) -> Option<String> {
    match name.chars().count() {
        0 => None,
        1..=TEXT_CHARS => Some(name.to_owned()),
        _ => Some(report::results::digest_of(name.as_bytes())),
    }
}

/// The longest time between two units of work; `None` until there have been enough to tell.
pub(super) fn work_interval_ns<'a>(
    lines: impl IntoIterator<Item = &'a MatchedLine>,
) -> Option<i64> {
    let work = lines.into_iter().filter(|line| line.is_work());
    let times = Vec::from_iter(BTreeSet::from_iter(work.map(|line| line.latest_ns)));
    if times.len() < RHYTHM_READS {
        return None;
    }
    times.windows(2).map(|pair| pair[1] - pair[0]).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_name_the_unit_and_colours_are_ignored() {
        let patterns = Patterns {
            works: Regex::new(r"ran (\w+)(?: at (\d+))?$|idle").unwrap(),
            leads: Regex::new("leading").ok(),
        };
        let works = |unit: &str| Meaning::Works(Some(unit.to_owned()));
        for (line, expected) in [
            ("ran \x1b[1mbackup\x1b[0m at 12  ", vec![works("backup 12")]),
            ("leading, ran backup", vec![Meaning::Leads, works("backup")]),
            ("idle", vec![Meaning::Works(None)]),
            ("waiting", vec![]),
        ] {
            assert_eq!(patterns.apply(line.as_bytes()).1, expected, "{line}");
        }
        let [first, second] = ["a", "b"].map(|end| format!("ran {}{end}", "x".repeat(300)));
        assert_ne!(
            patterns.apply(first.as_bytes()).1,
            patterns.apply(second.as_bytes()).1
        );
    }
}
