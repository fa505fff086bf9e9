//! The lines of an application's log that the patterns `works` and `leads` match.
//!
//! A line has no time that could be trusted, because the application's clock may jump. It was written
//! between two reads of the log instead.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;
use systems::hooks::EventSource;
use systems::secrets::mask_before_cut;
use systems::withheld::distinct_name;

/// How much of a line, and of a unit's name, a history keeps.
const TEXT_CHARS: usize = 200;
/// A rhythm shows after this many separate times of work.
const RHYTHM_READS: usize = 3;
/// Two times of work that are this far apart are enough, because a third would take as long again.
pub(super) const SLOW_INTERVAL_NS: i64 = 10_000_000_000;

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

    pub fn unit(&self) -> Option<&str> {
        match &self.meaning {
            Meaning::Works(unit) => unit.as_deref(),
            Meaning::Leads => None,
        }
    }
}

#[derive(Clone)]
pub(super) struct Patterns {
    works: Option<Regex>,
    leads: Option<Regex>,
}

impl Patterns {
    pub fn of(source: &EventSource) -> Option<Patterns> {
        source.infers_work().then(|| Patterns {
            works: source.works.clone(),
            leads: source.leads.clone(),
        })
    }

    /// The text to keep of a line, and what it means. A line may both claim the lead and report work.
    /// Of a matched line, only the match is kept, because histories are published.
    pub fn apply(&self, line: &[u8]) -> (String, Vec<Meaning>) {
        // A program may colour what it writes to a terminal.
        let line = String::from_utf8_lossy(line);
        let line = anstream::adapter::strip_str(&line).to_string();
        let line = line.trim_end();
        let mut meanings = Vec::new();
        let mut kept = 0..line.len();
        if let Some(found) = self.leads.as_ref().and_then(|leads| leads.find(line)) {
            kept = found.range();
            meanings.push(Meaning::Leads);
        }
        // A match may begin or end inside a secret, whose rest would no longer be recognized.
        let mut masked = line.as_bytes().to_vec();
        mask_before_cut(&mut masked, line.len());
        let masked = |span: Range<usize>| String::from_utf8_lossy(&masked[span]).into_owned();
        if let Some(captures) = self.works.as_ref().and_then(|works| works.captures(line)) {
            kept = captures.get_match().range();
            let groups = || captures.iter().skip(1).flatten();
            let name = Vec::from_iter(groups().map(|group| group.as_str())).join(" ");
            let shown = Vec::from_iter(groups().map(|group| masked(group.range()))).join(" ");
            meanings.push(Meaning::Works(unit_of(&distinct_name(&name, shown))));
        }
        let text = masked(kept).trim().chars().take(TEXT_CHARS).collect();
        (text, meanings)
    }
}

/// Two long names may differ only at their ends, so those become digests.
fn unit_of(name: &str) -> Option<String> {
    match name.chars().count() {
        0 => None,
        1..=TEXT_CHARS => Some(name.to_owned()),
        _ => Some(records::results::digest_of(name.as_bytes())),
    }
}

/// The longest time between two units of work; `None` until there have been enough to tell.
pub(super) fn work_interval_ns<'a>(
    lines: impl IntoIterator<Item = &'a MatchedLine>,
) -> Option<i64> {
    let work = lines.into_iter().filter(|line| line.is_work());
    let times = Vec::from_iter(BTreeSet::from_iter(work.map(|line| line.latest_ns)));
    let longest_ns = times.windows(2).map(|pair| pair[1] - pair[0]).max();
    longest_ns.filter(|&ns| times.len() >= RHYTHM_READS || ns >= SLOW_INTERVAL_NS)
}

/// Whether a program says in this line that it has become the leader.
pub(super) fn is_claim(line: &str) -> bool {
    static CLAIM: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?i)\b(became|become|i am|i'm|now|elected|started)( as| the| a)* (leader|leading)\b|^\W*(elected|leading)\W*$";
        Regex::new(pattern).expect("a valid pattern")
    });
    static DENIAL: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?i)\b(not|cannot|to become|failed|waiting|trying)\b";
        Regex::new(pattern).expect("a valid pattern")
    });
    CLAIM.is_match(line) && !DENIAL.is_match(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_name_the_unit_and_colours_are_ignored() {
        let patterns = Patterns {
            works: Regex::new(r"ran (\w+)(?: at (\d+))?$|idle").ok(),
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

    #[test]
    fn only_the_match_is_kept_and_masked_units_stay_different() {
        systems::withheld::mask_everywhere(&["tenant-one", "tenant-two"].map(str::to_owned));
        let patterns = Patterns {
            works: Regex::new(r"billed (\S+)").ok(),
            leads: None,
        };
        let [one, two] = ["one", "two"]
            .map(|end| patterns.apply(format!("12:00 billed tenant-{end} for ann").as_bytes()));
        assert_eq!(one.0, "billed **********");
        assert!(one.1 != two.1 && !format!("{one:?}").contains("tenant"));
    }
}
