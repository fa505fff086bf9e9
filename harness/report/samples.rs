//! Collects latencies and rates in bounded space: exact points for a small run, bins for a large
//! one.
//!
//! It takes one pass and a few hundred kilobytes, regardless of the number of operations. Latencies
//! are binned on a log scale from one microsecond to a thousand seconds: sixteen bins per decade
//! for charts, and twelve times as many for per-function percentiles, which are accurate to 1.2 %.
//! A large run also keeps exact points around one moment, so that the reader can zoom in on it.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;

use history::{History, Outcome};

/// Runs with at most this many operations are drawn as individual points.
const POINTS_MAX: usize = 3000;
/// For a large run, operations within this many ns of the first violation are kept individually.
const NEAR: u64 = 2_000_000_000;
/// The number of chart styles for functions. All further functions share the last style.
pub const STYLES: usize = 6;
/// At most this many distinct error codes are counted per function.
const REASONS_MAX: usize = 50;
/// The number of bins on the time axis.
pub const TIME_BINS: usize = 220;
/// How many time bins may be merged into one rate bin. The smallest factor that gives enough
/// operations per bin is used.
const RATE_JOINS: [usize; 4] = [1, 2, 4, 5];
const RATE_OPERATIONS_MIN: u64 = 6;
/// Latency bins per decade in charts.
const DECADE_BINS: usize = 16;
/// Latency bins per decade for a function's percentiles.
const FINE_BINS: usize = 12 * DECADE_BINS;
const DECADES: usize = 9;
const LATENCY_BINS: usize = DECADE_BINS * DECADES;
const LATENCY_MIN_NS: f64 = 1e3;

/// The three outcomes, in the order that this module's arrays use.
pub const OUTCOMES: [Outcome; 3] = [Outcome::Ok, Outcome::Fail, Outcome::Info];

/// An individually drawn operation.
#[derive(Debug, Clone, Copy)]
pub struct Point {
    /// The invocation time, in ns.
    pub at: u64,
    /// The latency in ns; `None` if there was no response.
    pub latency: Option<u64>,
    /// Index into [`OUTCOMES`].
    pub outcome: usize,
    /// The index of the chart style for the operation's function, below [`STYLES`].
    pub style: usize,
}

/// Statistics for the operations of one function.
#[derive(Debug, Clone)]
pub struct FunctionStats {
    /// The function's name, such as `read`.
    pub f: String,
    /// The number of operations by outcome.
    pub counts: [u64; 3],
    /// The longest latency of a successful operation, in ns.
    pub max: u64,
    /// The error codes of unsuccessful operations with their counts, most frequent first.
    pub reasons: Vec<(String, u64)>,
    latencies: Vec<u32>,
}

impl FunctionStats {
    /// The latency quantile of the successful operations in ns, for a `share` from 0 to 1.
    pub fn quantile(&self, share: f64) -> Option<u64> {
        quantile(&self.latencies, share).map(|ns| ns.min(self.max))
    }
}

/// Latencies and rates over time.
pub struct Samples {
    /// The end of the time axis, ns.
    pub end: u64,
    /// All operations of a small run, or the operations near the first violation of a large run.
    pub points: Vec<Point>,
    /// The time range that `points` covers in ns; `None` if it includes all operations.
    pub near: Option<Range<u64>>,
    /// The completions per time bin and outcome; [`Samples::completions_per_bin`] merges
    /// adjacent bins.
    rates: Vec<[u32; 3]>,
    /// The number of operations without a response in each time bin, by invocation time.
    pub unanswered: Vec<u32>,
    /// One entry for each function, in order of first use.
    pub functions: Vec<FunctionStats>,
    /// The latency histogram, indexed as `cells[style][outcome][time * LATENCY_BINS + latency]`.
    cells: Vec<[Vec<u32>; 3]>,
}

impl Samples {
    /// Collects the operations of a history. `moment` is the time of the first violation, in ns.
    pub fn of(history: &History, end: u64, moment: Option<u64>) -> Samples {
        let end = end.max(1);
        let mut samples = Samples {
            end,
            points: Vec::new(),
            near: None,
            rates: vec![[0; 3]; TIME_BINS],
            unanswered: vec![0; TIME_BINS],
            functions: Vec::new(),
            cells: Vec::new(),
        };
        let mut total = 0;
        let mut near = NearbyPoints::default();
        for op in history.ops() {
            total += 1;
            let outcome = match op.outcome() {
                Outcome::Ok => 0,
                Outcome::Fail => 1,
                Outcome::Info => 2,
            };
            let start = op.start();
            let latency = op
                .completion
                .map(|event| event.time().saturating_sub(start));
            let style = samples.count_operation(op.f(), outcome, latency);
            if outcome > 0 {
                samples.count_error_code(op.f(), op.error());
            }
            let at = samples.time_bin(start);
            match latency {
                Some(ns) => {
                    let done = samples.time_bin(start + ns);
                    samples.rates[done][outcome] += 1;
                    let latency = latency_bin(ns, DECADE_BINS);
                    samples.cells[style][outcome][at * LATENCY_BINS + latency] += 1;
                }
                None => samples.unanswered[at] += 1,
            }
            let point = Point {
                at: start,
                latency,
                outcome,
                style,
            };
            if total <= POINTS_MAX {
                samples.points.push(point);
            }
            if let Some(moment) = moment {
                near.add_if_near_time(point, moment);
            }
        }
        if total > POINTS_MAX {
            samples.points = near.into_points();
            let ends = samples.points.first().zip(samples.points.last());
            samples.near = ends.map(|(first, last)| first.at..last.at);
        }
        for stats in &mut samples.functions {
            stats.reasons.sort_by_key(|&(_, number)| Reverse(number));
        }
        samples
    }

    /// Whether there are too many operations to draw each.
    pub fn is_binned(&self) -> bool {
        self.outcome_totals().iter().sum::<u64>() > POINTS_MAX as u64
    }

    /// How many operations there are of each outcome.
    pub fn outcome_totals(&self) -> [u64; 3] {
        let mut totals = [0; 3];
        for function in &self.functions {
            for (total, count) in totals.iter_mut().zip(function.counts) {
                *total += count;
            }
        }
        totals
    }

    /// The function name for each style. The last is `others` if several functions share it.
    pub fn series_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.functions.iter().map(|stats| stats.f.clone()).collect();
        if names.len() > STYLES {
            names.truncate(STYLES - 1);
            names.push("others".to_owned());
        }
        names
    }

    /// The non-empty bins for an outcome and a range of styles, as the bin's middle time, middle
    /// latency and operation count.
    pub fn non_empty_bins(
        &self,
        styles: Range<usize>,
        outcome: usize,
    ) -> impl Iterator<Item = (u64, u64, u32)> + '_ {
        let cells = &self.cells[styles];
        const JOIN: usize = 2;
        let joined = LATENCY_BINS / JOIN;
        (0..TIME_BINS * joined).filter_map(move |cell| {
            let (time, latency) = (cell / joined, cell % joined * JOIN);
            let from = time * LATENCY_BINS + latency;
            let of_style =
                |cells: &[Vec<u32>; 3]| -> u32 { cells[outcome][from..from + JOIN].iter().sum() };
            let number: u32 = cells.iter().map(of_style).sum();
            (number > 0).then(|| {
                let ns = bin_midpoint_ns(latency as f64 + 0.5, DECADE_BINS);
                (self.bin_middle(time), ns, number)
            })
        })
    }

    /// A quantile of a style's `ok` latencies for each time bin with at least `count_min`
    /// operations.
    pub fn quantiles(&self, style: usize, share: f64, count_min: u32) -> Vec<Option<u64>> {
        self.cells[style][0]
            .chunks(LATENCY_BINS)
            .map(|bins| {
                let number: u32 = bins.iter().sum();
                (number >= count_min)
                    .then(|| quantile(bins, share))
                    .flatten()
            })
            .collect()
    }

    /// The decades (powers of ten in ns) that hold all latencies; `None` if there is none.
    pub fn latency_decade_range(&self) -> Option<(i32, i32)> {
        let used = |bin: usize| {
            self.cells
                .iter()
                .flatten()
                .any(|cells| cells[bin..].iter().step_by(LATENCY_BINS).any(|&n| n > 0))
        };
        let low = (0..LATENCY_BINS).find(|&bin| used(bin))?;
        let high = (0..LATENCY_BINS).rev().find(|&bin| used(bin))?;
        let decade = |bin: usize| i32::try_from(bin / DECADE_BINS).unwrap_or(0) + 3;
        Some((decade(low), decade(high) + 1))
    }

    /// The completions by outcome, in equal time bins that are wide enough to hold several
    /// operations.
    pub fn completions_per_bin(&self) -> Vec<[u32; 3]> {
        let total: u64 = self.outcome_totals().iter().sum();
        let enough =
            |join: &&usize| total * **join as u64 >= RATE_OPERATIONS_MIN * TIME_BINS as u64;
        let widest = &RATE_JOINS[RATE_JOINS.len() - 1];
        let join = RATE_JOINS.iter().find(enough).unwrap_or(widest);
        self.rates
            .chunks(*join)
            .map(|bins| {
                let mut sums = [0; 3];
                for bin in bins {
                    for (sum, number) in sums.iter_mut().zip(bin) {
                        *sum += number;
                    }
                }
                sums
            })
            .collect()
    }

    /// The width of a time bin, in ns.
    pub fn bin_len(&self) -> u64 {
        (self.end / TIME_BINS as u64).max(1)
    }

    /// The midpoint of a time bin, in ns.
    pub fn bin_middle(&self, bin: usize) -> u64 {
        let end = u128::from(self.end);
        u64::try_from((2 * bin as u128 + 1) * end / (2 * TIME_BINS as u128)).unwrap_or(u64::MAX)
    }

    fn time_bin(&self, at: u64) -> usize {
        let bin = u128::from(at) * TIME_BINS as u128 / u128::from(self.end);
        usize::try_from(bin)
            .unwrap_or(usize::MAX)
            .min(TIME_BINS - 1)
    }

    fn count_error_code(&mut self, f: &str, error: Option<&str>) {
        let Some(stats) = self.functions.iter_mut().find(|stats| stats.f == f) else {
            return;
        };
        let error_code = error_code(error);
        let known = stats
            .reasons
            .iter()
            .position(|(known, _)| known == error_code);
        match known {
            Some(at) => stats.reasons[at].1 += 1,
            None if stats.reasons.len() < REASONS_MAX => {
                stats.reasons.push((error_code.to_owned(), 1))
            }
            None => {}
        }
    }

    /// Counts an operation, and returns its function's style.
    fn count_operation(&mut self, f: &str, outcome: usize, latency: Option<u64>) -> usize {
        let at = self
            .functions
            .iter()
            .position(|stats| stats.f == f)
            .unwrap_or_else(|| {
                self.functions.push(FunctionStats {
                    f: f.to_owned(),
                    counts: [0; 3],
                    max: 0,
                    reasons: Vec::new(),
                    latencies: vec![0; FINE_BINS * DECADES],
                });
                self.functions.len() - 1
            });
        let stats = &mut self.functions[at];
        stats.counts[outcome] += 1;
        if let (0, Some(ns)) = (outcome, latency) {
            stats.max = stats.max.max(ns);
            stats.latencies[latency_bin(ns, FINE_BINS)] += 1;
        }
        let style = at.min(STYLES - 1);
        if style == self.cells.len() {
            let cells = || vec![0; TIME_BINS * LATENCY_BINS];
            self.cells.push([cells(), cells(), cells()]);
        }
        style
    }
}

/// Collects the operations nearest to a point in time, with the same limit on both sides.
#[derive(Default)]
struct NearbyPoints {
    before: VecDeque<Point>,
    after: Vec<Point>,
}

impl NearbyPoints {
    fn add_if_near_time(&mut self, point: Point, moment: u64) {
        const HALF: usize = POINTS_MAX / 2;
        if point.at.abs_diff(moment) > NEAR {
        } else if point.at > moment {
            if self.after.len() < HALF {
                self.after.push(point);
            }
        } else {
            self.before.push_back(point);
            if self.before.len() > HALF {
                self.before.pop_front();
            }
        }
    }

    fn into_points(self) -> Vec<Point> {
        self.before.into_iter().chain(self.after).collect()
    }
}

/// The code of an error: the text before the first colon.
fn error_code(error: Option<&str>) -> &str {
    let error_code = error.and_then(|error| error.split(':').next());
    error_code
        .map(str::trim)
        .filter(|error_code| !error_code.is_empty())
        .unwrap_or("no reason given")
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "a float cast saturates, and a bin needs no more than a few digits"
)]
fn latency_bin(ns: u64, of_decade: usize) -> usize {
    let bin = ((ns as f64 / LATENCY_MIN_NS).log10() * of_decade as f64).floor();
    (bin as usize).min(of_decade * DECADES - 1)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "at most a thousand seconds, never negative"
)]
fn bin_midpoint_ns(bin: f64, of_decade: usize) -> u64 {
    (LATENCY_MIN_NS * 10f64.powf((bin + 0.5) / of_decade as f64)) as u64
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "counts are far below 2^53"
)]
fn quantile(bins: &[u32], share: f64) -> Option<u64> {
    let number: u64 = bins.iter().copied().map(u64::from).sum();
    let rank = ((number as f64 * share).ceil() as u64).max(1);
    let mut seen = 0;
    let bin = bins.iter().position(|&count| {
        seen += u64::from(count);
        seen >= rank
    })?;
    Some(bin_midpoint_ns(bin as f64, bins.len() / DECADES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Event, Kind, Process};
    use serde_json::Value;

    #[test]
    fn quantiles_are_accurate_to_a_bin_and_open_operations_are_counted() {
        let mut events = Vec::new();
        for at in 0..1000u64 {
            let start = at * 10_000_000;
            let event =
                |time, kind| Event::new(time, Process::Number(at), kind, "read", Value::Null);
            events.push(event(start, Kind::Invoke));
            if at % 10 != 9 {
                events.push(event(start + 1_000 * (at + 1), Kind::Ok));
            }
        }
        let history: History = events.into_iter().collect();
        let samples = Samples::of(&history, history.end(), None);
        assert_eq!(samples.outcome_totals(), [900, 0, 100]);
        assert_eq!(samples.unanswered.iter().sum::<u32>(), 100);
        assert_eq!(samples.points.len(), 1000);
        let stats = &samples.functions[0];
        for (share, exact) in [(0.5, 500_000f64), (0.99, 990_000.0)] {
            let ns = stats.quantile(share).expect("there are operations");
            let off = (ns as f64 / exact).ln().abs();
            assert!(off < 0.012, "{share}: {ns}");
        }
        assert_eq!(samples.latency_decade_range(), Some((3, 6)));
        let in_cells: u32 = samples
            .non_empty_bins(0..1, 0)
            .map(|(_, _, number)| number)
            .sum();
        assert_eq!(in_cells, 900);
    }

    #[test]
    fn extreme_latencies_map_to_the_first_and_last_bins() {
        let bin = |ns| latency_bin(ns, DECADE_BINS);
        assert_eq!(bin(0), 0);
        assert_eq!(bin(1_000), 0);
        assert_eq!(bin(u64::MAX), LATENCY_BINS - 1);
        assert_eq!(bin(999_999), DECADE_BINS * 3 - 1);
        assert_eq!(bin(1_000_000), DECADE_BINS * 3);
    }
}
