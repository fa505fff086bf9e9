//! The impact of a suite's faults over time, and its regressions.
//!
//! The marks are computed from the run files each time. `rule.rs` decides them, `record.rs` stores
//! those that a suite run ended with, and `page.rs` and `terminal.rs` plot them.

pub mod page;
mod record;
pub(crate) mod rule;
pub mod terminal;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::cell_impact::{self, FaultImpact, Figure, Spread};
use crate::changes;
use crate::trends::NIGHTS_SHOWN;
pub use record::{Finding, Record, Regression};
use records::night::{Night, folders};
use records::results::Error;
use rule::{Detector, Sample};

/// Reads the summary in a directory: that of a suite run, or the rows of another strategy.
type ReadNight = fn(&Path) -> Option<Night>;

/// One fault of one cell, over the suite runs.
#[derive(Debug)]
struct Series {
    cell: String,
    fault: String,
    /// By the index of the suite run.
    points: BTreeMap<usize, FaultImpact>,
}

/// Whole runs of a suite, oldest first, each compared with those before it.
#[derive(Debug, Default)]
pub struct ImpactTrends {
    suite: PathBuf,
    nights: Vec<Night>,
    /// One for each suite run.
    records: Vec<Record>,
    series: Vec<Series>,
    /// The suite runs before this index only serve as a baseline.
    first_shown: usize,
}

impl ImpactTrends {
    /// Reads the latest suite runs in a suite's results directory.
    pub fn read(suite: &Path, shown: usize) -> ImpactTrends {
        ImpactTrends::of(suite, read_nights(suite, shown, None, Night::read), shown)
    }

    /// Like [`ImpactTrends::measure`], for any strategy.
    pub fn measure(suite: &Path, shown: usize, read: ReadNight) -> ImpactTrends {
        let mut nights = read_nights(suite, shown, None, read);
        for night in &mut nights {
            night.fill_impact(&suite.join(&night.name));
        }
        ImpactTrends::of(suite, nights, shown)
    }

    /// Reads the suite runs up to the one in `dir`. A shard has none: its merge is compared instead.
    pub fn until(dir: &Path, night: &Night) -> ImpactTrends {
        ImpactTrends::until_with(dir, night, Night::read)
    }

    /// Like [`ImpactTrends::until`], for any strategy.
    pub fn until_with(dir: &Path, night: &Night, read: ReadNight) -> ImpactTrends {
        if night.planned.shard.is_some() {
            return ImpactTrends::default();
        }
        let suite = dir.parent().unwrap_or(dir);
        let mut nights = read_nights(suite, NIGHTS_SHOWN, Some(night), read);
        nights.push(night.clone());
        ImpactTrends::of(suite, nights, NIGHTS_SHOWN)
    }

    fn of(suite: &Path, nights: Vec<Night>, shown: usize) -> ImpactTrends {
        let read = |night: &Night| Record::read(&suite.join(&night.name));
        let stored = Vec::from_iter(nights.iter().map(read));
        let mut trends = ImpactTrends {
            suite: suite.to_owned(),
            first_shown: nights.len().saturating_sub(shown),
            series: series_of(&nights),
            records: Vec::new(),
            nights,
        };
        let mut records = Vec::from_iter(stored.iter().map(|it| Record {
            fail_on_regression: it.as_ref().is_ok_and(|it| it.fail_on_regression),
            accepted: it.as_ref().is_ok_and(|it| it.accepted),
            ..Record::default()
        }));
        for series in &trends.series {
            trends.judge(series, &mut records);
        }
        if let Some(latest) = records.last_mut() {
            latest.warnings.extend(trends.warnings_about_files(&stored));
            if latest.fail_on_regression && trends.series.is_empty() {
                latest.warnings.push(
                    "`fail-on-regression` has no effect: no run measured the impact of a fault"
                        .to_owned(),
                );
            }
        }
        trends.records = records;
        trends
    }

    fn warnings_about_files(&self, stored: &[Result<Record, String>]) -> BTreeSet<String> {
        let previous = stored
            .iter()
            .rev()
            .take(2)
            .flatten()
            .take_while(|it| !it.accepted);
        let is_gone = |name: &String| self.nights.iter().all(|night| night.name != *name);
        let orphans = previous
            .flat_map(Record::marked)
            .filter(|it| it.baseline.iter().any(is_gone));
        let orphans = orphans.map(|Regression { cell, fault, .. }| {
            format!("{cell}: the regression of {fault} may go unmarked, because suite runs of its baseline were deleted")
        });
        orphans
            .chain(stored.iter().filter_map(|it| it.as_ref().err().cloned()))
            .collect()
    }

    /// Adds the regressions of one fault to the record of each suite run.
    fn judge(&self, series: &Series, records: &mut [Record]) {
        let mut detectors: BTreeMap<Figure, Detector> = BTreeMap::new();
        let mut changes = BTreeMap::new();
        for (index, record) in records.iter_mut().enumerate() {
            let point = series.points.get(&index);
            if record.fail_on_regression
                && let Some(point) = point
                && !detectors.values().any(Detector::has_baseline)
            {
                let cell = &series.cell;
                let warning = if point.is_random {
                    format!(
                        "{cell}: random faults are not checked for regressions, because they differ in each run"
                    )
                } else {
                    format!(
                        "{cell}: {} was not checked for regressions: too few earlier suite runs measured it on an idle host",
                        series.fault
                    )
                };
                record.warnings.push(warning);
                record.warnings.dedup();
            }
            for figure in Figure::ALL.into_iter().filter(|it| it.is_cost()) {
                let detector = detectors.entry(figure).or_default();
                if let Some(point) = point
                    && Some(point.samples.len()) < self.nights[index].planned.runs_for_regression
                    && detector.would_mark(figure, &Sample::all_of(figure, point))
                {
                    record.warnings.push(format!(
                        "{}: \"{}\" has grown, but too few runs confirm that; `--fail-on-regression` or `--repeat 3` makes enough",
                        series.cell,
                        figure.title()
                    ));
                } else if let Some(point) = point.filter(|it| !it.is_random) {
                    let found = self.advance(detector, &series.cell, point, figure, index);
                    record.regressions.extend(found.map(|(regression, sides)| {
                        Regression {
                            changes: changes
                                .entry(sides)
                                .or_insert_with(|| self.changes(&series.cell, sides))
                                .clone(),
                            ..regression
                        }
                    }));
                }
                if record.accepted {
                    detector.accept();
                }
            }
        }
    }

    /// Gives a suite run to a detector. A regression comes with the suite runs between which it began.
    fn advance(
        &self,
        detector: &mut Detector,
        cell: &str,
        point: &FaultImpact,
        figure: Figure,
        index: usize,
    ) -> Option<(Regression, [usize; 2])> {
        let busy_host = point.busy_samples() == point.samples.len();
        let usable = point.samples.iter().filter(|it| it.busy_host == busy_host);
        let samples = Vec::from_iter(usable.filter_map(|it| Sample::of(figure, it)));
        let now = Spread::of(samples.iter().map(|it| it.most))?;
        // A busy host seldom improves a figure, so usual samples from one suggest that a worse one was chance.
        let all = Sample::all_of(figure, point);
        if detector.would_mark(figure, &samples) && !detector.would_mark(figure, &all) {
            return None;
        }
        // Samples from a busy host neither start nor end a regression, nor enter the baseline.
        let mut copy = busy_host.then(|| detector.clone());
        let detector = copy.as_mut().unwrap_or(detector);
        let since = detector.add(figure, index, samples)?;
        let name = |index: usize| self.nights[index].name.clone();
        let regression = Regression {
            cell: cell.to_owned(),
            fault: point.fault.clone(),
            figure,
            before: Spread::of(detector.baseline_values())?,
            now,
            busy_host,
            since: name(since),
            baseline: detector.baseline.iter().map(|it| name(it.0)).collect(),
            changes: Vec::new(),
        };
        Some((regression, [detector.baseline.last()?.0, since]))
    }

    fn changes(&self, cell: &str, sides: [usize; 2]) -> Vec<String> {
        let sides = sides.map(|index| {
            let night = &self.nights[index];
            let run = night.runs.iter().find(|run| run.result.cell == cell)?;
            Some((&run.result, self.suite.join(&night.name).join(&run.dir)))
        });
        match sides {
            [Some(old), Some(new)] => changes::between([old.0, new.0], Some([old.1, new.1])),
            _ => Vec::new(),
        }
    }

    /// The comparison of the latest suite run.
    pub fn latest(&self) -> Record {
        self.records.last().cloned().unwrap_or_default()
    }

    /// Stores the comparison of the latest suite run in its directory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn store_latest(&self) -> Result<(), Error> {
        self.nights.last().map_or(Ok(()), |night| {
            self.latest().write(&self.suite.join(&night.name))
        })
    }

    /// Makes the regressions of the latest suite run the baseline of later ones. Returns whether it has any.
    ///
    /// # Errors
    /// If that cannot be recorded.
    pub fn accept(&mut self) -> Result<bool, Error> {
        let Some(latest) = self
            .records
            .last_mut()
            .filter(|it| it.marked().next().is_some())
        else {
            return Ok(false);
        };
        latest.accepted = true;
        self.store_latest().map(|()| true)
    }

    fn shown(&self) -> std::ops::Range<usize> {
        self.first_shown..self.nights.len()
    }

    fn mark(&self, series: &Series, figure: Figure, index: usize) -> Option<&Regression> {
        self.records[index]
            .marked()
            .find(|it| it.cell == series.cell && it.fault == series.fault && it.figure == figure)
    }

    /// The figures worth a plot, each with its greatest value. There are none for a single suite run.
    fn plotted(&self, series: &Series) -> Vec<(Figure, u64)> {
        let points = series.points.range(self.shown());
        let costs = Figure::ALL
            .into_iter()
            .filter(|it| it.is_cost() && series.points.len() > 1);
        let tops = costs.filter_map(|figure| {
            let spreads = points.clone().filter_map(|it| it.1.spread(figure));
            Some((figure, spreads.map(|it| it.max).max()?))
        });
        tops.filter(|it| it.1 > 0).collect()
    }

    /// Each regression of the shown suite runs as it was last seen, newest first, and whether it lasts.
    fn all_findings(&self) -> Vec<(Finding<'_>, bool)> {
        let mut seen = BTreeSet::new();
        let mut all = Vec::new();
        for index in self.shown().rev() {
            let record = &self.records[index];
            let is_latest = index + 1 == self.nights.len();
            let earlier = seen.clone();
            for mut finding in record.findings() {
                let first = finding.first;
                let key = (&first.cell, &first.fault, &first.since, first.busy_host);
                if earlier.contains(&key) || first.busy_host && !is_latest {
                    continue;
                }
                seen.insert(key);
                let name = &self.nights[index].name;
                if record.accepted {
                    finding.details.push(format!("accepted in {name}"));
                } else if !is_latest {
                    finding.details.push(format!("last marked in {name}"));
                }
                all.push((finding, is_latest && !record.accepted && !first.busy_host));
            }
        }
        all
    }
}

fn series_of(nights: &[Night]) -> Vec<Series> {
    let mut all: BTreeMap<(String, String), BTreeMap<usize, FaultImpact>> = BTreeMap::new();
    for (index, night) in nights.iter().enumerate() {
        for cell in night.runs.iter().map(|run| &run.result.cell) {
            for point in cell_impact::of_cell(night, cell) {
                all.entry((cell.clone(), point.fault.clone()))
                    .or_default()
                    .insert(index, point);
            }
        }
    }
    all.into_iter()
        .map(|((cell, fault), points)| Series {
            cell,
            fault,
            points,
        })
        .collect()
}

/// Reads the suite runs to show and those that they are compared with, however old these are.
fn read_nights(suite: &Path, shown: usize, before: Option<&Night>, read: ReadNight) -> Vec<Night> {
    let recent = shown.max(NIGHTS_SHOWN).saturating_add(rule::NIGHTS_MAX);
    let mut cited = BTreeSet::new();
    let mut nights: Vec<Night> = Vec::new();
    let mut cluster = before.and_then(|night| night.planned.cluster.clone());
    // Names start with a timestamp, so the newest sort last.
    for name in folders(suite)
        .iter()
        .rev()
        .filter(|name| !name.starts_with('.'))
    {
        let is_recent = nights.len() < recent;
        if !is_recent && !cited.contains(name) {
            continue;
        }
        let dir = suite.join(name);
        let is_wanted = |night: &Night| {
            let clusters = night.planned.cluster.as_ref().zip(cluster.as_ref());
            night.planned.shard.is_none()
                && clusters.is_none_or(|(own, latest)| own == latest)
                && before.is_none_or(|end| night.planned.started < end.planned.started)
        };
        if let Some(night) = read(&dir).filter(is_wanted) {
            cluster = cluster.or_else(|| night.planned.cluster.clone());
            nights.push(night);
            if is_recent {
                cited.extend(
                    Record::read(&dir)
                        .unwrap_or_default()
                        .cited_nights()
                        .cloned(),
                );
            }
        }
    }
    // A merge has the start and the runs of its input, and of any other merge of the same shards.
    nights.dedup_by_key(|night| night.planned.started);
    nights.sort_by(|a, b| (a.planned.started, &a.name).cmp(&(b.planned.started, &b.name)));
    nights
}

#[cfg(test)]
mod tests;
