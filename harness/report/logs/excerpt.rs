//! Selects a bounded number of log lines: those nearest to given times, and some from every part of
//! the run, so that a zoomed timeline has lines to show.

use std::collections::BTreeMap;

use super::Line;

/// How far before a time of interest lines are preferred, in ns.
const BEFORE: u64 = 10_000_000_000;
/// The numbers of lines that are kept before and after each time of interest.
const LINES_BEFORE: usize = 40;
const LINES_AFTER: usize = 40;
/// The number of lines that are shared among the intervals of the run.
const LINES_SPREAD: usize = 400;
const INTERVALS: u64 = 100;

/// A line's time, log and number.
pub(super) type Position = (u64, usize, u64);

/// The lines to keep around one time.
struct Neighbours {
    time: u64,
    before: BTreeMap<Position, String>,
    after: BTreeMap<Position, String>,
}

/// Collects lines in any order.
pub(super) struct Excerpt {
    neighbours: Vec<Neighbours>,
    interval_ns: u64,
    /// The first lines of each interval. The last interval has everything after the run's end.
    intervals: Vec<BTreeMap<Position, String>>,
}

impl Excerpt {
    /// `times` are of interest, and the run ends at `end`, all in ns.
    pub(super) fn new(times: &[u64], end: u64) -> Excerpt {
        let neighbours = times.iter().map(|&time| Neighbours {
            time,
            before: BTreeMap::new(),
            after: BTreeMap::new(),
        });
        Excerpt {
            neighbours: neighbours.collect(),
            interval_ns: end.div_ceil(INTERVALS).max(1),
            intervals: (0..=INTERVALS).map(|_| BTreeMap::new()).collect(),
        }
    }

    /// Offers a line. `text` is called only if the line is kept.
    pub(super) fn offer(&mut self, position: Position, text: impl Fn() -> String) {
        let (at, ..) = position;
        for near in &mut self.neighbours {
            if at > near.time {
                keep_first(&mut near.after, LINES_AFTER, position, &text);
            } else if near.time - at <= BEFORE {
                near.before.insert(position, text());
                if near.before.len() > LINES_BEFORE {
                    near.before.pop_first();
                }
            }
        }
        let interval = &mut self.intervals[(at / self.interval_ns).min(INTERVALS) as usize];
        keep_first(interval, LINES_SPREAD, position, &text);
    }

    /// The selected lines in time order. Quiet intervals keep all their lines, and busy ones share
    /// the rest equally.
    pub(super) fn into_lines(mut self) -> Vec<Line> {
        let mut kept = BTreeMap::new();
        for near in self.neighbours {
            kept.extend(near.before.into_iter().chain(near.after));
        }
        self.intervals.sort_by_key(BTreeMap::len);
        let (mut room, count) = (LINES_SPREAD, self.intervals.len());
        for (done, interval) in self.intervals.into_iter().enumerate() {
            let share = interval.len().min(room / (count - done));
            room -= share;
            kept.extend(interval.into_iter().take(share));
        }
        let line = |((at, log, number), text)| Line {
            at,
            log,
            number,
            text,
        };
        kept.into_iter().map(line).collect()
    }
}

fn keep_first(
    lines: &mut BTreeMap<Position, String>,
    count: usize,
    position: Position,
    text: impl Fn() -> String,
) {
    let is_before_last = |(last, _): (&Position, _)| position < *last;
    if lines.len() < count || lines.last_key_value().is_some_and(is_before_last) {
        lines.insert(position, text());
        if lines.len() > count {
            lines.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use params::MS;

    /// The times of the lines that are kept of a 100 s run, in ms.
    fn kept(times_ms: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut excerpt = Excerpt::new(&[30_000 * MS], 100_000 * MS);
        for (ms, number) in times_ms.zip(1..) {
            excerpt.offer((ms * MS, 0, number), String::new);
        }
        let lines = excerpt.into_lines();
        lines.iter().map(|line| line.at / MS).collect()
    }

    #[test]
    fn a_short_log_is_kept_whole_even_if_it_is_one_burst() {
        assert_eq!(kept(500..900), Vec::from_iter(500..900));
    }

    #[test]
    fn a_long_log_keeps_the_nearest_lines_and_some_of_every_second() {
        let kept = kept((0..100_000).rev());
        assert!(kept.is_sorted() && kept.len() <= LINES_SPREAD + LINES_BEFORE + LINES_AFTER);
        assert!((29_961..=30_040).all(|ms| kept.contains(&ms)));
        assert!((0..100).all(|second| kept.iter().any(|ms| ms / 1000 == second)));
    }
}
