//! Turns the recorded file calls of an activity into the points at which a server crashes.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use cluster::actions::file_trigger::{CallCount, FileCall};
use regex::{Captures, Regex};
use serde::{Deserialize, Serialize};

use super::record::Kind;
use super::shapes::Shape;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Point {
    PowerLoss,
    Crash(Crash),
    Partition(Shape),
    /// Another point of the activity, with a workload other than the first.
    Repeated {
        workload: String,
        point: Box<Point>,
    },
}

impl Point {
    /// The point without its workload.
    pub fn original(&self) -> &Point {
        match self {
            Point::Repeated { point, .. } => point.original(),
            _ => self,
        }
    }

    pub fn is_repeated(&self) -> bool {
        matches!(self, Point::Repeated { .. })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub file: String,
    pub call: FileCall,
    pub nth: u64,
    pub is_after: bool,
    pub cuts_power: bool,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Point::PowerLoss => f.write_str("power loss of all servers at any moment"),
            Point::Partition(shape) => write!(f, "cut of {}", shape.target().replace(',', ", ")),
            Point::Repeated { workload, point } => write!(f, "{point}, with {workload}"),
            Point::Crash(it) => {
                let fault = if it.cuts_power { "power loss" } else { "kill" };
                let side = if it.is_after { "after" } else { "before" };
                write!(f, "{fault} {side} {} {} of {}", it.call, it.nth, it.file)
            }
        }
    }
}

/// A path with `*` for the parts that differ between runs. `has_hex` also replaces numbers such as `ff`.
fn pattern_of(path: &str, has_hex: bool) -> String {
    static PART: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[[:alnum:]]+|[\[\]*?]").expect("it is valid"));
    let replace = |found: &Captures<'_>| {
        let part = &found[0];
        let count = |is_counted: fn(&u8) -> bool| part.bytes().filter(is_counted).count();
        let is_hex = count(u8::is_ascii_hexdigit) == part.len();
        let is_random = count(u8::is_ascii_uppercase) > 1 && count(u8::is_ascii_lowercase) > 0;
        let name = part.trim_end_matches(|it: char| it.is_ascii_digit());
        match count(u8::is_ascii_digit) {
            _ if count(u8::is_ascii_alphanumeric) == 0 => "?".to_owned(),
            0 if !(is_random || is_hex && has_hex) => part.to_owned(),
            1.. if !is_hex && name.bytes().all(|it| it.is_ascii_lowercase()) => format!("{name}*"),
            _ => "*".to_owned(),
        }
    };
    PART.replace_all(path, replace).into_owned()
}

/// The calls of all rounds by pattern, each with its lowest count in a round that had it.
pub fn distinct_calls(rounds: &[Vec<CallCount>]) -> Vec<CallCount> {
    let numbered = BTreeSet::from_iter(
        rounds
            .iter()
            .flatten()
            .map(|it| pattern_of(&it.path, false)),
    );
    let add = |all: &mut Vec<CallCount>, new: CallCount, combine: fn(u64, u64) -> u64| match all
        .iter_mut()
        .find(|it| it.call == new.call && it.path == new.path)
    {
        Some(old) => old.count = combine(old.count, new.count),
        None => all.push(new),
    };
    let mut all = Vec::new();
    for round in rounds {
        let mut own = Vec::new();
        for call in round {
            let path = numbered.get(&pattern_of(&call.path, true)).cloned();
            let path = path.unwrap_or_else(|| pattern_of(&call.path, false));
            add(&mut own, CallCount { path, ..*call }, u64::saturating_add);
        }
        for call in own {
            add(&mut all, call, u64::min);
        }
    }
    all
}

/// How many calls of one kind on one file get points. Each sync of a maintenance operation may complete
/// another stage of it, whereas other activities soon repeat themselves.
fn calls_max(kind: &Kind, call: FileCall) -> u64 {
    match (call, kind) {
        (FileCall::Sync, Kind::Command(_) | Kind::Function { .. }) => 16,
        (FileCall::Sync, _) => 3,
        _ => 2,
    }
}

/// A power loss before each call and a kill after it, so that every state between two calls meets both.
/// A rename or removal also gets a power loss after it, because the next call may have no point.
pub fn crash_points(kind: &Kind, calls: &[CallCount], may_cut_power: bool) -> Vec<Point> {
    let mut points = Vec::new();
    for CallCount { call, path, count } in calls {
        let mut crashes = vec![(false, may_cut_power), (true, false)];
        if may_cut_power && matches!(call, FileCall::Rename | FileCall::Unlink) {
            crashes.push((true, true));
        }
        for nth in 1..=calls_max(kind, *call).min(*count) {
            points.extend(crashes.iter().map(|&(is_after, cuts_power)| {
                Point::Crash(Crash {
                    file: path.clone(),
                    call: *call,
                    nth,
                    is_after,
                    cuts_power,
                })
            }));
        }
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_its_path_and_keeps_the_parts_that_name_the_file() {
        for (path, expected) in [
            ("wal/0000000000000000-000000000000001a.wal", "wal/*-*.wal"),
            ("snap/db", "snap/db"),
            ("snap/tmp81723", "snap/tmp*"),
            ("version-2/currentEpoch.tmp", "version-*/currentEpoch.tmp"),
            ("$SYS/S-R3F-yeXbnMqa/tav.idx", "$SYS/S-*-*/tav.idx"),
            ("a[1]*", "a?*??"),
            (".", "."),
        ] {
            assert_eq!(pattern_of(path, false), expected);
            assert!(glob::Pattern::new(expected).unwrap().matches(path));
        }
    }

    #[test]
    fn every_call_of_any_round_gets_a_crash_on_both_sides() {
        let sync = |path: &str, count| CallCount {
            call: FileCall::Sync,
            path: path.to_owned(),
            count,
        };
        let calls = distinct_calls(&[
            vec![sync("log.9", 2), sync("log.ff", 3)],
            vec![sync("log.100", 9), sync("db", 1)],
        ]);
        assert_eq!(calls, [sync("log.*", 5), sync("db", 1)]);
        let texts = |may_cut_power| {
            Vec::from_iter(
                crash_points(&Kind::Writes, &calls, may_cut_power)
                    .iter()
                    .map(Point::to_string),
            )
        };
        assert_eq!(
            texts(true)[5..],
            [
                "kill after sync 3 of log.*",
                "power loss before sync 1 of db",
                "kill after sync 1 of db"
            ]
        );
        assert_eq!(texts(false)[6], "kill before sync 1 of db");
    }
}
