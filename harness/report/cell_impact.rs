//! What each fault of a cell cost over all its runs in one suite run: the median and the range.
//!
//! Faults are matched by what the plan names, such as `kill:leader`, because another node may lead in
//! each run. Every summary of several runs uses this module, and [`crate::regressions`] compares its
//! samples between suite runs.

use std::collections::{BTreeMap, BTreeSet};

use checkers::impact::{Cause, Impact, Resumed};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};

use crate::impact::{NOT_MEASURED, fault_name, format_time, is_imprecise};
use crate::settings::parse_cell;
use crate::text::{format_thousands, plural};
use records::night::Night;
use records::result::{Outcome, RunResult};

/// One measure of a fault's cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Figure {
    OutageMs,
    OutagePrecisionMs,
    /// 1 if writes did not resume during the fault, and otherwise 0.
    NotResumed,
    NewLeaderMs,
    LostWrites,
    TwoLeadersMs,
    StaleWrites,
    Elections,
}

impl Figure {
    pub(crate) const ALL: [Figure; 8] = [
        Figure::OutageMs,
        Figure::OutagePrecisionMs,
        Figure::NotResumed,
        Figure::NewLeaderMs,
        Figure::LostWrites,
        Figure::TwoLeadersMs,
        Figure::StaleWrites,
        Figure::Elections,
    ];

    pub(crate) fn title(self) -> &'static str {
        match self {
            Figure::OutageMs => "writes stopped",
            Figure::OutagePrecisionMs => "precision of the outage",
            Figure::NotResumed => "down for the whole fault",
            Figure::NewLeaderMs => "new leader",
            Figure::LostWrites => "lost writes",
            Figure::TwoLeadersMs => "two leaders",
            Figure::StaleWrites => "stale writes",
            Figure::Elections => "elections",
        }
    }

    pub(crate) fn is_time(self) -> bool {
        use Figure::{NewLeaderMs, OutageMs, OutagePrecisionMs, TwoLeadersMs};
        matches!(
            self,
            OutageMs | OutagePrecisionMs | NewLeaderMs | TwoLeadersMs
        )
    }

    /// Whether clients suffer if the figure grows. The others only explain these.
    pub(crate) fn is_cost(self) -> bool {
        !matches!(self, Figure::OutagePrecisionMs | Figure::Elections)
    }

    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Figure::NotResumed if value == 0.0 => "no".to_owned(),
            Figure::NotResumed => "yes".to_owned(),
            _ if self.is_time() => format_time(value.round() as u64),
            _ if value.fract() == 0.0 => format_thousands(value as u64),
            _ => format!("{}.5", format_thousands(value as u64)),
        }
    }

    pub(crate) fn of(self, impact: &Impact) -> Option<u64> {
        let outage = impact.worst_outage();
        match self {
            Figure::OutageMs => outage.map(|it| it.ms),
            Figure::OutagePrecisionMs => outage.map(|it| it.precision_ms),
            Figure::NotResumed => outage.map(|it| u64::from(it.resumed >= Resumed::AfterRepair)),
            Figure::NewLeaderMs => impact.new_leader_ms,
            Figure::LostWrites => impact.lost_writes,
            Figure::TwoLeadersMs => impact.two_leaders_ms,
            Figure::StaleWrites => impact.stale_writes,
            Figure::Elections => impact.elections,
        }
    }
}

/// The median and the range of some samples.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) samples: usize,
}

impl Spread {
    pub(crate) fn of(values: impl IntoIterator<Item = u64>) -> Option<Spread> {
        let mut values = Vec::from_iter(values);
        values.sort_unstable();
        let last = values.len().checked_sub(1)?;
        Some(Spread {
            median: f64::midpoint(values[last / 2] as f64, values[last.div_ceil(2)] as f64),
            min: values[0],
            max: values[last],
            samples: values.len(),
        })
    }

    /// `1.3 s (1.1 s to 1.9 s)`, or one value if the range adds nothing.
    pub(crate) fn describe(self, figure: Figure) -> String {
        let min = figure.format(self.min as f64);
        let max = figure.format(self.max as f64);
        match figure {
            _ if min == max => min,
            Figure::NotResumed if self.median > 0.5 => "mostly".to_owned(),
            Figure::NotResumed => "sometimes".to_owned(),
            _ => format!("{} ({min} to {max})", figure.format(self.median)),
        }
    }
}

/// Every occurrence of one fault, or one set of overlapping faults, in the runs of a cell.
#[derive(Debug, Clone)]
pub(crate) struct FaultImpact {
    pub(crate) fault: String,
    /// Whether the faults were drawn at random, so that their lengths and parameters vary.
    pub(crate) is_random: bool,
    pub(crate) samples: Vec<Impact>,
}

impl FaultImpact {
    /// `None` if no run measured the figure.
    pub(crate) fn spread(&self, figure: Figure) -> Option<Spread> {
        Spread::of(self.samples.iter().filter_map(|it| figure.of(it)))
    }

    pub(crate) fn busy_samples(&self) -> usize {
        self.samples.iter().filter(|it| it.busy_host).count()
    }

    /// Whether a summary shows the figure. Rare kinds of harm are left out unless they occurred.
    pub(crate) fn shows(&self, figure: Figure) -> bool {
        self.spread(figure).is_some_and(|spread| match figure {
            Figure::OutagePrecisionMs => false,
            Figure::NotResumed | Figure::TwoLeadersMs | Figure::Elections => spread.max > 0,
            _ => true,
        })
    }

    /// Whether writers that waited for their timeout may have inflated the figure.
    pub(crate) fn is_upper_bound(&self, figure: Figure) -> bool {
        let mut outages = self.samples.iter().filter_map(Impact::worst_outage);
        figure == Figure::OutageMs && outages.any(is_imprecise)
    }

    pub(crate) fn describe(&self, figure: Figure) -> String {
        let Some(spread) = self.spread(figure) else {
            let has_no_failover = self.samples.iter().any(|it| it.failover == Some(false));
            return match figure {
                Figure::NewLeaderMs if has_no_failover => "no failover was seen".to_owned(),
                _ => NOT_MEASURED.to_owned(),
            };
        };
        let mut outages = self.samples.iter().filter_map(Impact::worst_outage);
        let mut text = match figure {
            Figure::OutageMs if outages.all(|it| it.resumed == Resumed::Uninterrupted) => {
                "no outage".to_owned()
            }
            _ => spread.describe(figure),
        };
        if self.is_upper_bound(figure) {
            text.insert_str(0, "at most ");
        }
        if spread.samples < self.samples.len() {
            text += &format!(" in {} of {}", spread.samples, self.samples.len());
        }
        text
    }

    /// `3 samples, 1 on a busy host`.
    pub(crate) fn describe_samples(&self) -> String {
        let all = plural(self.samples.len() as u64, "sample");
        match self.busy_samples() {
            0 => all,
            busy => format!("{all}, {busy} on a busy host"),
        }
    }
}

impl Serialize for FaultImpact {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(None)?;
        map.serialize_entry("fault", &self.fault)?;
        map.serialize_entry("samples", &self.samples.len())?;
        map.serialize_entry("busy_samples", &self.busy_samples())?;
        for figure in Figure::ALL {
            map.serialize_entry(&figure, &self.spread(figure))?;
        }
        map.end()
    }
}

/// The faults of a cell, by name. A run that was cut short would distort the figures, and is left out.
pub(crate) fn of_cell(night: &Night, cell: &str) -> Vec<FaultImpact> {
    let runs = night
        .runs
        .iter()
        .chain(&night.attempts)
        .map(|it| &it.result);
    let is_whole =
        |run: &RunResult| !matches!(run.outcome, Outcome::Interrupted | Outcome::HarnessFailed);
    let mut faults: BTreeMap<(String, bool), Vec<Impact>> = BTreeMap::new();
    for run in runs.filter(|run| run.cell == cell && is_whole(run)) {
        let Some(impacts) = run.impact.clone().filter(|all| !all.is_empty()) else {
            continue;
        };
        let random = &run.random_faults;
        let planned = planned_names(run, random);
        for impact in impacts {
            let is_random = impact
                .faults
                .iter()
                .filter_map(|it| it.id)
                .any(|id| random.contains(&id));
            let names = BTreeSet::from_iter(impact.faults.iter().map(|it| name_of(it, &planned)));
            let name = match names.len() {
                0 => crate::impact::label(&impact),
                2.. if is_random => "random overlapping faults".to_owned(),
                _ => Vec::from_iter(names).join(" + "),
            };
            faults.entry((name, is_random)).or_default().push(impact);
        }
    }
    let faults = faults.into_iter();
    faults
        .map(|((fault, is_random), samples)| FaultImpact {
            fault,
            is_random,
            samples,
        })
        .collect()
}

/// A fault that happens to hit the leader costs far more than one that misses it, so they stay apart.
fn name_of(cause: &Cause, planned: &BTreeMap<u64, String>) -> String {
    let name = cause
        .id
        .and_then(|id| planned.get(&id))
        .unwrap_or(&cause.fault);
    let target = name.split([':', ' ']).nth(1);
    if cause.leader.is_some() && !matches!(target, Some("leader" | "all")) {
        format!("{name} (hit the leader)")
    } else {
        name.clone()
    }
}

/// The name of each fault, by id. Repetitions share a name, but another length or other parameters
/// make another fault: `latency:all #2`.
fn planned_names(run: &RunResult, random: &[u64]) -> BTreeMap<u64, String> {
    let cell = parse_cell(&run.plan);
    let entries = cell
        .as_ref()
        .and_then(|cell| cell.get("faults")?.as_array());
    let mut settings = entries.into_iter().flatten().flat_map(|entry| {
        // One entry of the plan stands for all repetitions of a triggered fault.
        let repeat = entry.get("repeat").filter(|_| entry.get("every").is_none());
        let repeat = repeat.and_then(|it| usize::try_from(it.as_integer()?).ok());
        let settings = ["for", "params", "system-params"].map(|key| entry.get(key));
        std::iter::repeat_n(settings, repeat.unwrap_or(1))
    });
    let mut variants: BTreeMap<String, Vec<_>> = BTreeMap::new();
    let mut names = BTreeMap::new();
    for fault in &run.faults {
        let is_random = random.contains(&fault.id);
        let kind = fault_name(&fault.fault);
        let name = match fault.target.as_str() {
            _ if is_random => format!("random {kind}"),
            "" => kind.to_owned(),
            target => format!("{kind}:{target}"),
        };
        let own = settings.next().filter(|_| !is_random);
        let known = variants.entry(name.clone()).or_default();
        if !known.contains(&own) {
            known.push(own);
        }
        let name = match known.iter().position(|other| *other == own) {
            Some(index @ 1..) => format!("{name} #{}", index + 1),
            _ => name,
        };
        names.insert(fault.id, name);
    }
    names
}

/// For each fault of a cell that ran more than once, a heading and the text of each figure.
pub fn describe_repeated(night: &Night) -> Vec<(String, Vec<String>)> {
    let cells = night.runs.iter().map(|run| &run.result.cell);
    let mut all = Vec::new();
    for cell in cells.filter(|cell| night.attempts_of(cell).next().is_some()) {
        for it in of_cell(night, cell) {
            let shown = Figure::ALL.into_iter().filter(|figure| it.shows(*figure));
            let figures =
                shown.map(|figure| format!("{}: {}", figure.title(), it.describe(figure)));
            let heading = format!(
                "{cell}: {}, median and range of {}",
                it.fault,
                it.describe_samples()
            );
            all.push((heading, Vec::from_iter(figures)));
        }
    }
    all.retain(|(_, figures)| !figures.is_empty());
    all
}
