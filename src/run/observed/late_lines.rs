//! Decides whether the lines that follow a pause show a second leader, or only a late log.
//!
//! A log that is steadily late still has a backlog when its program wakes up, and prints that beside the
//! successor's work. Only a repeated unit, or work that goes on for longer, tells the two apart.

use std::collections::BTreeSet;

use super::matched::{MatchedLine, Meaning};
use super::terms::{self, Calm, Terms};

/// The longest delay that a log is assumed to have.
const LATE_NS_MAX: i64 = 5_000_000_000;

/// A pause of a replica, on the log's clock.
pub(super) struct Pause {
    pub node: String,
    pub begin_ns: i64,
    pub end_ns: i64,
}

impl Pause {
    /// Whether the line may report work from before the pause.
    pub fn may_delay(&self, line: &MatchedLine) -> bool {
        line.node == self.node
            && (self.begin_ns..self.end_ns + LATE_NS_MAX).contains(&line.latest_ns)
    }

    /// Whether the units are numbers, and those after the pause precede all that others did during it.
    fn is_followed_by_earlier_units(&self, lines: &[MatchedLine]) -> bool {
        let number = |line: &MatchedLine| match &line.meaning {
            Meaning::Works(Some(unit)) => unit.parse::<u128>().ok(),
            _ => None,
        };
        let work = || lines.iter().filter(|line| line.is_work());
        let of_others =
            work().filter(|line| line.node != self.node && line.latest_ns > self.begin_ns);
        let Some(first) = of_others.map(number).min() else {
            return true;
        };
        let mut late = work().filter(|line| self.may_delay(line));
        late.all(|line| number(line).is_some_and(|own| Some(own) < first))
    }
}

fn has_repeated_unit(lines: &[MatchedLine]) -> bool {
    let mut units = BTreeSet::new();
    lines.iter().any(|line| match &line.meaning {
        Meaning::Works(Some(unit)) => !units.insert(unit),
        _ => false,
    })
}

/// The terms, and whether they leave open if a replica went on working after a pause.
pub(super) fn infer(lines: &[MatchedLine], calm: Calm, pauses: &[Pause]) -> (Terms, bool) {
    let prompt = terms::infer(lines, calm, &[]);
    if !prompt.has_stale_work() || has_repeated_unit(lines) {
        return (prompt, false);
    }
    let late = terms::infer(lines, calm, pauses);
    if late.has_stale_work() {
        return (prompt, false);
    }
    let is_explained = pauses
        .iter()
        .all(|it| it.is_followed_by_earlier_units(lines));
    (late, !is_explained)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// `a` works until its pause from 3 to 10 s, and prints for `late_ms` after it. `b` takes over at 8 s.
    fn judge(late_ms: i64, unit: impl Fn(&str, i64) -> String) -> (bool, bool) {
        let of_a = (0..3000)
            .chain(10_000..10_000 + late_ms)
            .map(|ms| ("a", ms));
        let all = of_a.chain((8000..30_000).map(|ms| ("b", ms)));
        let lines =
            Vec::from_iter(
                all.filter(|(_, ms)| ms % 100 == 0)
                    .map(|(node, ms)| MatchedLine {
                        node: node.to_owned(),
                        meaning: Meaning::Works(Some(unit(node, ms))),
                        text: String::new(),
                        earliest_ns: (ms - 40) * MS,
                        latest_ns: ms * MS,
                    }),
            );
        let pause = Pause {
            node: "a".to_owned(),
            begin_ns: 3000 * MS,
            end_ns: 10_000 * MS,
        };
        let calm = Calm {
            until_ns: 3000 * MS,
            interval_ns: 0,
            shares_work: false,
        };
        let (terms, is_open) = infer(&lines, calm, &[pause]);
        (terms.has_stale_work(), is_open)
    }

    #[test]
    fn a_backlog_is_innocent_if_its_numbers_show_that_and_otherwise_undecided() {
        let backlog = |node: &str, ms: i64| {
            if node == "a" && ms >= 10_000 {
                ms - 7000
            } else {
                ms
            }
        };
        assert_eq!(
            judge(1500, |node, ms| backlog(node, ms).to_string()),
            (false, false)
        );
        assert_eq!(judge(1500, |node, ms| format!("{node}{ms}")), (false, true));
    }

    #[test]
    fn a_repeated_unit_or_a_longer_overlap_is_proof() {
        assert_eq!(judge(1500, |_, ms| ms.to_string()), (true, false));
        assert_eq!(judge(9000, |node, ms| format!("{node}{ms}")), (true, false));
    }
}
