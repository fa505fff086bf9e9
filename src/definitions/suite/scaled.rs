//! Durations that scale with a cell's timeouts, such as `2 leases + 500ms`.

use std::fmt;

use nemeses::{PlannedFault, Timing};
use params::MS;
use params::{Param, SpecError, exact_ns, parse_duration};
use policy::ASSUMED_ELECTION_NS;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::context::SuiteResolver;
use super::fields;
use super::raw::RawFault;

const UNITS: [&str; 3] = ["election", "lease", "timeout"];

/// A fixed time plus a multiple of each of the [`UNITS`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ScaledDuration {
    fixed_ns: u64,
    counts: [f64; 3],
}

impl ScaledDuration {
    /// `None` unless the text is a sum of durations and multiples of units.
    pub fn parse(text: &str) -> Option<ScaledDuration> {
        let term = |text: &str| {
            if let Ok(ns) = parse_duration(text.trim()) {
                return Some(ScaledDuration::fixed(ns));
            }
            let (count, unit) = text.trim().split_once(' ')?;
            let unit = unit.trim().strip_suffix('s').unwrap_or(unit.trim());
            let count = count.parse().ok().filter(|it| (0.0..=1e4).contains(it))?;
            let mut term = ScaledDuration::default();
            term.counts[UNITS.iter().position(|&it| it == unit)?] = count;
            Some(term)
        };
        let mut terms = text.split('+').map(term);
        terms.try_fold(ScaledDuration::default(), |sum, term| Some(sum.plus(term?)))
    }

    pub fn fixed(fixed_ns: u64) -> ScaledDuration {
        let counts = [0.0; 3];
        ScaledDuration { fixed_ns, counts }
    }

    pub fn plus(self, other: ScaledDuration) -> ScaledDuration {
        ScaledDuration {
            fixed_ns: self.fixed_ns.saturating_add(other.fixed_ns),
            counts: std::array::from_fn(|at| self.counts[at] + other.counts[at]),
        }
    }

    pub fn times(self, factor: f64) -> ScaledDuration {
        ScaledDuration {
            fixed_ns: (self.fixed_ns as f64 * factor) as u64,
            counts: self.counts.map(|count| count * factor),
        }
    }

    pub fn is_fixed(self) -> bool {
        self.counts == [0.0; 3]
    }

    pub fn needs_lease(self) -> bool {
        self.counts[1] > 0.0
    }

    /// The length with these timeouts, in nanoseconds. The scaled part is whole milliseconds.
    pub fn ns(self, timing: &Timing) -> u64 {
        let units = [
            timing.election_timeout_ns.unwrap_or(ASSUMED_ELECTION_NS),
            timing.ttl_ns.unwrap_or(0),
            timing.longest_ns(),
        ];
        let terms = self.counts.iter().zip(units);
        let scaled_ms: f64 = terms.map(|(count, ns)| count * (ns / MS) as f64).sum();
        self.fixed_ns.saturating_add(scaled_ms.round() as u64 * MS)
    }
}

/// The duration with a fixed length for one of the [`UNITS`]; `None` unless the text is a duration.
pub fn with_fixed_unit(text: &str, unit: &str, unit_ns: u64) -> Option<String> {
    let mut duration = ScaledDuration::parse(text)?;
    let index = UNITS.iter().position(|&other| other == unit)?;
    let count = std::mem::take(&mut duration.counts[index]);
    duration.fixed_ns += (count * (unit_ns / MS) as f64).round() as u64 * MS;
    Some(duration.to_string())
}

impl fmt::Display for ScaledDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&exact_ns(self.fixed_ns))?;
        let mut terms = self.counts.iter().zip(UNITS).filter(|it| *it.0 > 0.0);
        terms.try_for_each(|(count, unit)| write!(f, " + {count} {unit}s"))
    }
}

/// The times of a fault that scale: `at`, `delay`, `for` and `every`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct ScaledTimes([Option<ScaledDuration>; 4]);

impl ScaledTimes {
    /// Sets these times for other timeouts, as when the system has granted a longer lease.
    pub fn apply(self, fault: &mut PlannedFault, timing: &Timing) {
        let times = [
            Some(&mut fault.at_ns),
            fault.trigger.as_mut().map(|it| &mut it.delay_ns),
            fault.for_ns.as_mut(),
            fault.every.as_mut().map(|it| &mut it.period_ns),
        ];
        for (time, scaled) in times.into_iter().zip(self.0) {
            if let (Some(time), Some(scaled)) = (time, scaled) {
                *time = scaled.ns(timing);
            }
        }
    }
}

impl SuiteResolver<'_> {
    /// Replaces the durations that scale with plain ones, and returns the former.
    pub(super) fn resolve_scaled_times(
        &self,
        raw: &mut RawFault,
        timing: &Timing,
    ) -> Result<ScaledTimes, SpecError> {
        let mut scaled = ScaledTimes::default();
        let times: [(_, &Param); 4] = [
            (&mut raw.at, &fields::AT),
            (&mut raw.delay, &fields::DELAY),
            (&mut raw.r#for, &fields::FOR),
            (&mut raw.every, &fields::EVERY),
        ];
        for ((text, field), scaled) in times.into_iter().zip(&mut scaled.0) {
            let has_unit = |text: &&mut Spanned<String>| {
                text.get_ref().contains('+') || UNITS.iter().any(|it| text.get_ref().contains(it))
            };
            let Some(text) = text.as_mut().filter(has_unit) else {
                continue;
            };
            let error = |why: &str| self.error_at(text.span(), format!("`{}`: {why}", field.name));
            let duration = ScaledDuration::parse(text.get_ref()).ok_or_else(|| {
                error("invalid duration").help(r#"write "2 elections", or "1.5 leases + 200ms""#)
            })?;
            if duration.needs_lease() && timing.ttl_ns.is_none() {
                return Err(error("this workload has no leases").help("use `timeouts`"));
            }
            *scaled = Some(duration);
            *text.get_mut() = exact_ns(duration.ns(timing));
        }
        Ok(scaled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::suite::Cell;
    use crate::definitions::suite::parse;

    fn cell_with(workload: &str, fault: &str) -> Result<Cell, SpecError> {
        let text = format!(
            "name = 's'\n[[cell]]\nid = 'a'\nsystem = 'etcd'\nworkload = '{workload}'\n\
             faults = [{{ fault = 'kill', {fault} }}]"
        );
        Ok(parse("s.toml", &text)?.cells.remove(0))
    }

    #[test]
    fn times_follow_the_election_timeout_and_the_granted_lease() {
        let cell = cell_with("lock", "at = '1 election + 500ms', for = '1.5 leases'").unwrap();
        let times = |cell: &Cell| {
            let fault = &cell.nemesis.faults[0];
            (fault.at_ns / MS, fault.for_ns.unwrap() / MS)
        };
        let lease_ms = |cell: &Cell| cell.effective_timing().ttl_ns.unwrap() / MS;
        assert_eq!(times(&cell), (2500, lease_ms(&cell) * 3 / 2));
        let granted = cell.with_granted_ttl(10_000 * MS);
        assert!(lease_ms(&granted) >= 10_000);
        assert_eq!(times(&granted), (2500, lease_ms(&granted) * 3 / 2));
    }

    #[test]
    fn a_duration_that_cannot_scale_is_refused() {
        for (fault, expected) in [
            ("for = '2 leases'", "has no leases"),
            ("for = 'two elections'", "invalid duration"),
            ("at = '-1 timeout'", "invalid duration"),
            ("for = '0 timeouts'", "1us"),
        ] {
            let error = cell_with("set", fault).unwrap_err();
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
