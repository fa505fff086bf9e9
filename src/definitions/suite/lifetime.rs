//! Resolves `every` and `until` of a fault, and derives how much of a run such a fault needs.

use history::Access;
use nemeses::{Every, PlannedFault, Until};
use params::SpecError;
use toml::Spanned;

use super::context::{SuiteResolver, toml_to_json};
use super::raw::RawFault;
use super::{Cell, fields};

const CONDITIONS: &str = r#"write { log = "REGEX" }, { milestone = "NAME" }, { writes = 5000 } or { command = "COMMAND" }"#;

/// The shortest default `for` of a fault with `until`.
const UNTIL_BOUND_MIN_NS: u64 = 60_000_000_000;

impl SuiteResolver<'_> {
    pub(super) fn resolve_every(
        &self,
        raw: &RawFault,
        planned: &PlannedFault,
    ) -> Result<Option<Every>, SpecError> {
        let Some(every) = &raw.every else {
            return Ok(None);
        };
        let error = |message: &str| self.error_at(every.span(), message);
        if raw.on.is_some() {
            return Err(error("a fault cannot have both `every` and `on`")
                .help("use `repeat` to inject it on several events"));
        }
        if planned.for_ns.is_none() && raw.until.is_none() {
            return Err(error("a fault that lasts until the run ends cannot repeat")
                .help("remove `every`, or give the fault a duration"));
        }
        let period_ns = self.parse_duration(Some(every), &fields::EVERY)?;
        let count = self.parse_count(raw.repeat.as_ref(), &fields::REPEAT)? as u64;
        let count = raw.repeat.is_some().then_some(count);
        Ok(Some(Every::new(period_ns, count)))
    }

    pub(super) fn resolve_until(
        &self,
        raw: &RawFault,
        planned: &PlannedFault,
        cell: &Cell,
    ) -> Result<Option<Until>, SpecError> {
        let Some(written) = &raw.until else {
            return Ok(None);
        };
        let error = |message: &str| self.error_at(Spanned::span(written), message);
        let until =
            serde_json::from_value(toml_to_json(&self.with_milestone_as_log(written, cell)?))
                .map_err(|_| error("unknown condition").help(CONDITIONS))?;
        match &until {
            _ if planned.effect().stays() => {
                Err(error("this fault lasts until the run ends").help("remove `until`"))
            }
            Until::Log(pattern) => match regex::bytes::Regex::new(pattern) {
                Ok(_) => Ok(()),
                Err(why) => Err(error(&why.to_string())),
            },
            Until::Writes(0) => Err(error("`writes` must be at least 1")),
            Until::Writes(_) if !cell.has_writes() => {
                Err(error("this workload has no writes").help(CONDITIONS))
            }
            Until::Command(command) if command.trim().is_empty() => {
                Err(error("`command` is empty"))
            }
            Until::Command(_) if planned.fault.stops_agent() => {
                Err(error("a suspended node cannot run a command").help(CONDITIONS))
            }
            _ => Ok(()),
        }?;
        Ok(Some(until))
    }
}

/// The default `for` of a fault, given that of a fault without `until`.
pub(super) fn derived_duration_ns(fault: &PlannedFault, default_ns: u64) -> u64 {
    match fault.until {
        Some(_) => (10 * default_ns).max(UNTIL_BOUND_MIN_NS),
        None => default_ns,
    }
}

impl Cell {
    pub(super) fn has_writes(&self) -> bool {
        let functions = self.workload_declaration().operations.functions;
        let mut accesses = functions.values().map(|operation| operation.access);
        accesses.any(|access| matches!(access, Access::Write | Access::Transaction))
    }

    /// How long one injection is expected to last. The `for` of a fault with `until` is only a
    /// bound, up to which a derived time limit extends while the fault is active.
    pub(super) fn expected_duration_ns(&self, fault: &PlannedFault) -> u64 {
        match (fault.for_ns, &fault.until) {
            (Some(for_ns), None) => for_ns,
            (Some(bound_ns), Some(_)) => bound_ns.min(self.default_fault_duration_ns()),
            (None, _) => self.default_fault_duration_ns(),
        }
    }

    /// The shortest derived time limit that a fault needs, not counting the wait for its trigger.
    pub(super) fn time_needed_ns(&self, fault: &PlannedFault) -> u64 {
        // The run goes on until its phases are complete.
        if fault.optional && fault.trigger.is_some() || fault.started_by_phase().is_some() {
            return fault.at_ns + 1;
        }
        let repeats_ns = fault.every.map_or(0, |every| {
            let each_ns = self.expected_duration_ns(fault) + fault.overhead_ns();
            let each_ns = (each_ns + 1).next_multiple_of(every.period_ns);
            each_ns * every.count.map_or(0, |count| count - 1)
        });
        fault.at_ns + repeats_ns + self.duration_and_recovery_ns(fault)
    }

    /// Whether to inject a further occurrence of a periodic fault, or an optional one whose trigger
    /// has fired, if `left_ns` remain until the time limit.
    pub fn has_time_for(&self, fault: &PlannedFault, left_ns: u64) -> bool {
        let is_derived = self.schedule.derives_time_limit;
        let is_bounded = !fault.repeats_endlessly() || fault.started_by_phase().is_some();
        if fault.is_background() || (is_derived && is_bounded) {
            return true;
        }
        let duration_ns = self.expected_duration_ns(fault);
        let needed_ns = match fault.every {
            Some(_) if is_derived => duration_ns + self.post_heal_ns(),
            Some(_) => duration_ns,
            None => duration_ns.min(self.default_fault_duration_ns()),
        };
        left_ns >= needed_ns + fault.overhead_ns()
    }
}
