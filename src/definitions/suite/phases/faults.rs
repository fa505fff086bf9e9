//! Connects the faults of a cell to the steps that start and heal them.

use nemeses::{PlannedFault, Trigger, TriggerEvent, Until};
use params::SpecError;
use toml::{Spanned, Table, Value};

use super::{Action, Step};
use crate::definitions::suite::Cell;
use crate::definitions::suite::context::SuiteResolver;
use crate::definitions::suite::raw::{RawCell, RawFault};

impl Step {
    /// The names of the faults that the step refers to.
    fn fault_names(&self) -> &[String] {
        match &self.action {
            Action::Start(names) | Action::Heal(names) => names,
            Action::WaitFor(TriggerEvent::Start(name) | TriggerEvent::End(name)) => {
                std::slice::from_ref(name)
            }
            _ => &[],
        }
    }
}

impl Cell {
    /// Whether steps start all faults, and arm a trigger.
    pub fn is_driven_by_phases(&self) -> bool {
        let faults = &self.nemesis.faults;
        faults.iter().any(|it| it.is_armed_by_phase)
            && faults.iter().all(|it| it.started_by_phase().is_some())
    }

    /// Removes the usual minimum from a derived time limit. The run still goes on until its phases are complete.
    pub fn end_with_phases(&mut self) {
        if self.schedule.derives_time_limit {
            self.times.time_limit = self.time_for_min_ok_ns().max(self.post_heal_ns());
        }
    }

    /// The workloads that run before the first step that takes time.
    pub fn initial_workloads(&self) -> Vec<&'static str> {
        let leading = self
            .remaining_steps()
            .into_iter()
            .take_while(Step::changes_workloads);
        let selections = leading.filter_map(|step| match step.action {
            Action::RunOnly(names) => Some(names),
            _ => None,
        });
        let mut all = self.workload_names();
        if let Some(names) = selections.last() {
            all.retain(|name| names.iter().any(|it| it == name));
        }
        all
    }

    /// The steps without the faults that the cell no longer has, as after shrinking.
    pub fn remaining_steps(&self) -> Vec<Step> {
        let exists = |name: &String| {
            self.nemesis
                .faults
                .iter()
                .any(|it| it.name.as_ref() == Some(name))
        };
        let remaining = self.phases.iter().cloned().filter_map(|mut step| {
            let (key, names) = match &mut step.action {
                Action::Start(names) => ("start", names),
                Action::Heal(names) => ("heal", names),
                _ => return step.fault_names().iter().all(exists).then_some(step),
            };
            if !names.iter().all(exists) {
                names.retain(exists);
                step.written
                    .insert(key.to_owned(), Value::from(names.clone()));
            }
            (!names.is_empty()).then_some(step)
        });
        let mut remaining = Vec::from_iter(remaining);
        while remaining.pop_if(|step| step.changes_workloads()).is_some() {}
        remaining
    }
}

impl SuiteResolver<'_> {
    /// Checks that each step's faults exist, and that starts and heals alternate.
    pub(super) fn check_step_order(
        &self,
        entries: &[Spanned<Table>],
        steps: &[Step],
        raw: &RawCell,
    ) -> Result<(), SpecError> {
        let faults = raw.faults.iter().flatten();
        let known = Vec::from_iter(faults.filter_map(|it| it.get_ref().name.as_ref()));
        let is_healed = |name: &String| {
            let mut all = steps.iter();
            all.any(|step| matches!(&step.action, Action::Heal(names) if names.contains(name)))
        };
        let mut active: Vec<(&String, &Spanned<Table>)> = Vec::new();
        for (entry, step) in entries.iter().zip(steps) {
            let error = |message: String| Err(self.error_at(entry.span(), message));
            if matches!(&step.action, Action::Start(it) | Action::Heal(it) if it.is_empty()) {
                return error("expected the name of a fault".to_owned());
            }
            for name in step.fault_names() {
                if known.iter().all(|other| other.get_ref() != name) {
                    return error(format!(
                        "no fault is named `{name}`: add `name = \"{name}\"` to one of the cell's `faults`"
                    ));
                }
                match (&step.action, active.iter().position(|it| it.0 == name)) {
                    (Action::Start(_), Some(_)) => {
                        return error(format!("`{name}` is already active: heal it first"));
                    }
                    (Action::Start(_), None) if is_healed(name) => active.push((name, entry)),
                    (Action::Heal(_), Some(at)) => drop(active.remove(at)),
                    (Action::Heal(_), None) => {
                        return error(format!(
                            "`{name}` is not active: start it in an earlier step"
                        ));
                    }
                    _ => {}
                }
            }
        }
        active.first().map_or(Ok(()), |(name, entry)| {
            let message = format!("an earlier step heals `{name}`, so a later one must too");
            Err(self.error_at(entry.span(), message))
        })
    }

    /// Makes a fault wait for the steps that start and heal it. Returns how often it is started;
    /// `None` if no step does.
    pub(in crate::definitions::suite) fn bind_fault_to_phases(
        &self,
        entry: &Spanned<RawFault>,
        series: usize,
        planned: &mut PlannedFault,
        cell: &Cell,
    ) -> Result<Option<usize>, SpecError> {
        let raw = entry.get_ref();
        let name = planned.name.clone().unwrap_or_default();
        let steps = || {
            cell.phases
                .iter()
                .filter(|it| it.fault_names().contains(&name))
        };
        let starts = steps()
            .filter(|it| matches!(it.action, Action::Start(_)))
            .count();
        let is_healed = steps().any(|step| matches!(step.action, Action::Heal(_)));
        if starts == 0 {
            return Ok(None);
        }
        let error = |message: &str| Err(self.error_at(entry.span(), message));
        if raw.at.is_some() {
            return error("a step starts this fault: remove `at`");
        }
        if raw.on.is_some() && raw.repeat.is_some() {
            return error(
                "each step that starts this fault arms its trigger once: remove `repeat`",
            );
        }
        if is_healed && planned.effect().stays() {
            return error("this fault lasts until the run ends, so no step can heal it");
        }
        if is_healed && planned.every.is_none() {
            if raw.until.is_some() || planned.for_ns.is_some() && raw.r#for.is_some() {
                return error("a step heals this fault: remove `for` and `until`");
            }
            (planned.for_ns, planned.until) = (None, Some(Until::Phase(name.clone())));
        }
        planned.is_armed_by_phase = planned.trigger.is_some();
        planned.trigger.get_or_insert(Trigger {
            on: TriggerEvent::PhaseStart(name),
            delay_ns: 0,
            series,
        });
        Ok(Some(starts))
    }
}
