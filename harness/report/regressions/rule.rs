//! Decides whether one figure of one fault has left the spread of earlier suite runs.
//!
//! A suite run is *raised* if its median is well above that of the baseline. Raised suite runs stay out
//! of the baseline, so a regression cannot become normal by lasting. They are marked once chance is an
//! unlikely explanation, which may take several of them if each has one sample. The test uses ranks,
//! because a split vote or a retry gives failover times a long tail.

use checkers::impact::Impact;

use crate::cell_impact::{FaultImpact, Figure};
use crate::impact::is_imprecise;

/// The fewest and the most suite runs in a baseline.
const NIGHTS_MIN: usize = 2;
pub(crate) const NIGHTS_MAX: usize = 10;
/// Fewer samples say too little about the spread, so only an obvious regression stays out of such a baseline.
const BASELINE_SAMPLES_MIN: usize = 5;
/// A raised median exceeds this multiple of the baseline's median.
const RAISED_RATIO: f64 = 1.5;
/// A median above this multiple is marked at once, if it also exceeds every sample of the baseline.
const OBVIOUS_RATIO: f64 = 2.5;
/// A smaller increase of a time is within the resolution of probes and of the observation of leaders.
const INCREASE_MS_MIN: u64 = 250;
/// The threshold of the Mann-Whitney test, in standard deviations.
const DEVIATIONS_MIN: f64 = 2.0;
/// A regression that ends after fewer samples was an outlier, which belongs to the baseline's spread.
const LASTING_SAMPLES_MIN: usize = 3;

/// The bounds of a figure's real value. A regression must hold for the least value of a new sample and
/// the greatest of an old one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    least: u64,
    pub(super) most: u64,
}

impl Sample {
    pub(super) fn all_of(figure: Figure, fault: &FaultImpact) -> Vec<Sample> {
        let impacts = fault.samples.iter();
        impacts.filter_map(|it| Sample::of(figure, it)).collect()
    }

    pub(super) fn of(figure: Figure, impact: &Impact) -> Option<Sample> {
        let most = figure.of(impact)?;
        Some(match (figure, impact.worst_outage()) {
            (Figure::OutageMs, Some(outage)) => Sample {
                least: most.saturating_sub(outage.precision_ms),
                most,
            },
            // The writers may only have waited for their timeout while the fault ended.
            (Figure::NotResumed, Some(outage))
                if is_imprecise(outage) && impact.failover != Some(false) =>
            {
                Sample { least: 0, most: 0 }
            }
            _ => Sample { least: most, most },
        })
    }
}

/// The samples of suite runs, each with the index of its suite run.
type Nights = Vec<(usize, Vec<Sample>)>;

/// The state of one figure, which is given the suite runs in order of time.
#[derive(Debug, Clone, Default)]
pub(super) struct Detector {
    pub(super) baseline: Nights,
    /// The latest suite runs, as long as all are raised.
    raised: Nights,
    /// The first marked suite run, while the regression lasts.
    marked_since: Option<usize>,
}

impl Detector {
    pub(super) fn has_baseline(&self) -> bool {
        self.baseline.len() >= NIGHTS_MIN
    }

    pub(super) fn baseline_values(&self) -> Vec<u64> {
        self.baseline
            .iter()
            .flat_map(|it| &it.1)
            .map(|it| it.most)
            .collect()
    }

    fn raised_values(&self) -> Vec<u64> {
        self.raised
            .iter()
            .flat_map(|it| &it.1)
            .map(|it| it.least)
            .collect()
    }

    /// Adds a suite run, which must have a sample. If it is marked, returns the first marked one.
    pub(super) fn add(
        &mut self,
        figure: Figure,
        night: usize,
        samples: Vec<Sample>,
    ) -> Option<usize> {
        let now = lower_median(samples.iter().map(|it| it.least).collect());
        let old = self.baseline_values();
        let usual = upper_median(old.clone());
        if self.marked_since.is_some() {
            // A regression lasts while the figure is nearer to it than to the baseline.
            let halfway = usual.midpoint(lower_median(self.raised_values()));
            if now > halfway {
                self.raised.push((night, samples));
                return self.marked_since;
            }
            // Imprecise samples that fit both show neither the regression nor its end.
            if lower_median(samples.iter().map(|it| it.most).collect()) > halfway {
                return None;
            }
            self.marked_since = None;
            if self.raised_values().len() >= LASTING_SAMPLES_MIN {
                self.raised.clear();
            }
            self.extend_baseline();
        }
        self.raised.push((night, samples));
        let increase_min = if figure.is_time() { INCREASE_MS_MIN } else { 1 };
        let exceeds = |ratio: f64| {
            now as f64 > usual as f64 * ratio && now.saturating_sub(usual) >= increase_min
        };
        if !self.has_baseline() || !exceeds(RAISED_RATIO) {
            self.extend_baseline();
            return None;
        }
        let is_obvious = exceeds(OBVIOUS_RATIO) && old.iter().all(|&value| now > value);
        if !is_obvious && old.len() < BASELINE_SAMPLES_MIN {
            self.extend_baseline();
        } else if is_obvious || deviations_above(&self.raised_values(), &old) >= DEVIATIONS_MIN {
            self.marked_since = Some(night);
        }
        self.marked_since
    }

    /// Whether a next suite run with these samples would be marked.
    pub(super) fn would_mark(&self, figure: Figure, samples: &[Sample]) -> bool {
        self.clone().add(figure, 0, samples.to_vec()).is_some()
    }

    /// Makes the suite runs of a marked regression the baseline.
    pub(super) fn accept(&mut self) {
        if self.marked_since.take().is_some() {
            self.baseline.clear();
            self.extend_baseline();
        }
    }

    fn extend_baseline(&mut self) {
        self.baseline.append(&mut self.raised);
        self.baseline
            .drain(..self.baseline.len().saturating_sub(NIGHTS_MAX));
    }
}

fn lower_median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values
        .get(values.len().saturating_sub(1) / 2)
        .copied()
        .unwrap_or(0)
}

fn upper_median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

/// The Mann-Whitney statistic in standard deviations; positive if `new` tends to be greater.
fn deviations_above(new: &[u64], old: &[u64]) -> f64 {
    let signs = new
        .iter()
        .flat_map(|a| old.iter().map(move |b| a.cmp(b) as i64));
    let variance = (new.len() * old.len()) as f64 * (new.len() + old.len() + 1) as f64 / 3.0;
    signs.sum::<i64>() as f64 / variance.sqrt()
}
