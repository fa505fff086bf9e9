//! Resolves the `phases` of a cell: steps that start and heal its faults, change its workloads and
//! wait for conditions (`docs/guides/own-tests.md`). A fault that a step starts is an ordinary planned
//! fault with a trigger, so it has every obligation.

mod faults;
mod step;

use anyhow::{anyhow, bail};
use nemeses::{TriggerEvent, Until};
use params::{Params, SpecError, parse_duration};
use serde::Deserialize;
use serde_json::{Map, Value};
use toml::{Spanned, Table};

pub use self::step::{Action, Step};
use super::Cell;
use super::context::{SuiteResolver, toml_to_json};
use super::raw::{Names, RawCell, RawParams};
use super::workloads::split_params;
use support::error::error_text;

/// How long a step may wait by default, in nanoseconds.
const WITHIN_NS: u64 = 60_000_000_000;

const STEPS: &str = "a step has one of `start`, `heal`, `wait`, `workload` and `workload-params`";
const CONDITIONS: &str = r#"write a duration, "leader-change", { log = "REGEX" }, { writes = 5000 }, { op = "FUNCTION" }, { start = "FAULT" }, { end = "FAULT" } or { command = "COMMAND" }"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawStep {
    start: Option<Names>,
    heal: Option<Names>,
    wait: Option<toml::Value>,
    workload: Option<Names>,
    workload_params: Option<Table>,
    within: Option<String>,
    on: Option<String>,
}

impl SuiteResolver<'_> {
    /// Resolves the steps. [`Self::bind_fault_to_phases`] connects the faults to them.
    pub(super) fn resolve_phases(
        &self,
        raw: &RawCell,
        cell: &Cell,
    ) -> Result<Vec<Step>, SpecError> {
        let Some(entries) = &raw.phases else {
            return Ok(Vec::new());
        };
        let steps = entries.iter().map(|entry| self.resolve_step(entry, cell));
        let steps = steps.collect::<Result<Vec<_>, _>>()?;
        self.check_step_order(entries, &steps, raw)?;
        let last = entries
            .iter()
            .zip(&steps)
            .rev()
            .take_while(|(_, step)| step.changes_workloads());
        if let Some((entry, _)) = last
            .into_iter()
            .find(|(_, step)| !restores_workloads(step, cell))
        {
            let message = "this step has no effect: after the last step, all workloads run as the cell defines them";
            return Err(self
                .error_at(entry.span(), message)
                .help("add a step after it, such as `{ wait = \"5s\" }`"));
        }
        Ok(steps)
    }

    fn resolve_step(&self, entry: &Spanned<Table>, cell: &Cell) -> Result<Step, SpecError> {
        let error = |message: &str| self.error_at(entry.span(), message);
        let raw: RawStep = entry
            .get_ref()
            .clone()
            .try_into()
            .map_err(|why: toml::de::Error| {
                SpecError::grammar(self.path, self.source, Some(entry.span()), why.message())
            })?;
        let action = match (
            raw.start,
            raw.heal,
            raw.wait,
            raw.workload,
            raw.workload_params,
        ) {
            (Some(Names(names)), None, None, None, None) => Action::Start(names),
            (None, Some(Names(names)), None, None, None) => Action::Heal(names),
            (None, None, Some(condition), None, None) => {
                let node = raw.on.as_deref().unwrap_or("n1");
                self.resolve_condition(&Spanned::new(entry.span(), condition), node, cell)?
            }
            (None, None, None, Some(Names(names)), None) => {
                check_running_workloads(&names, cell).map_err(|why| error(&error_text(why)))?;
                Action::RunOnly(names)
            }
            (None, None, None, None, Some(table)) => {
                Action::Reconfigure(self.resolve_changes(table, entry, cell)?)
            }
            _ => return Err(error(STEPS).help("write one table for each step")),
        };
        if raw.on.is_some() && !matches!(action, Action::WaitForCommand { .. }) {
            return Err(error("`on` names the node of `wait = { command = ... }`"));
        }
        let is_immediate = matches!(
            action,
            Action::Sleep(_) | Action::RunOnly(_) | Action::Reconfigure(_)
        );
        let within_ns = match raw.within.as_deref().map(parse_duration) {
            Some(_) if is_immediate => return Err(error("this step has no use for `within`")),
            Some(parsed) => parsed.map_err(|why| error(&format!("`within`: {why}")))?,
            None if is_immediate => u64::MAX,
            None => WITHIN_NS,
        };
        Ok(Step {
            action,
            within_ns,
            written: entry.get_ref().clone(),
        })
    }

    fn resolve_condition(
        &self,
        written: &Spanned<toml::Value>,
        node: &str,
        cell: &Cell,
    ) -> Result<Action, SpecError> {
        let error = |message: &str| self.error_at(written.span(), message);
        if let Some(Ok(ns)) = written.get_ref().as_str().map(parse_duration) {
            return Ok(Action::Sleep(ns));
        }
        match serde_json::from_value(toml_to_json(written.get_ref())) {
            Ok(Until::Writes(0)) => Err(error("`writes` must be at least 1")),
            Ok(Until::Writes(_)) if !cell.has_writes() => Err(error("this workload has no writes")),
            Ok(Until::Writes(count)) => Ok(Action::WaitForWrites(count)),
            Ok(Until::Command(command)) => {
                let roster = cell.roster();
                if !roster.names().any(|name| name == node) {
                    let unknown =
                        params::Error::unknown("node", node, Vec::from_iter(roster.names()));
                    return Err(error(&unknown.to_string()));
                }
                let node = node.to_owned();
                Ok(Action::WaitForCommand { command, node })
            }
            _ => match self.resolve_event(written, cell) {
                Ok(TriggerEvent::File(_) | TriggerEvent::Step(_) | TriggerEvent::Function(_)) => {
                    Err(error("a step cannot wait for this").help(CONDITIONS))
                }
                Ok(event) => Ok(Action::WaitFor(event)),
                Err(why) if why.message == "unknown event" => {
                    Err(error("unknown condition").help(CONDITIONS))
                }
                Err(why) => Err(why),
            },
        }
    }

    /// Validates a step's `workload-params`, and returns them by workload.
    fn resolve_changes(
        &self,
        table: Table,
        entry: &Spanned<Table>,
        cell: &Cell,
    ) -> Result<Map<String, Value>, SpecError> {
        let entries = table.into_iter();
        let given: RawParams = entries
            .map(|(k, v)| (Spanned::new(entry.span(), k), Spanned::new(entry.span(), v)))
            .collect();
        let further = Vec::from_iter(cell.further_workloads.iter().map(|one| one.name()));
        let (first, mut by_name) = split_params(&given, &further);
        by_name.insert(cell.workload.name().to_owned(), first);
        let mut changes = Map::new();
        for one in cell.workloads() {
            let given = by_name.remove(one.name()).unwrap_or_default();
            let all = self.resolve_params(one.workload.params(), &given)?;
            let mut adjustable = one.declaration().adjustable;
            adjustable.extend(all.iter().any(|(name, _)| name == "rate").then_some("rate"));
            if let Some(name) = given
                .keys()
                .find(|it| !adjustable.contains(&&**it.get_ref()))
            {
                let error =
                    self.error_at(entry.span(), format!("`{name}` cannot change during a run"));
                return Err(error.help(match adjustable.join(", ") {
                    none if none.is_empty() => format!("no parameter of `{}` can", one.name()),
                    names => format!("these can: {names}"),
                }));
            }
            let changed = all.iter().filter(|(name, _)| given.contains_key(*name));
            let changed: Params = changed.map(|(k, v)| (k.to_owned(), v.clone())).collect();
            if !given.is_empty() {
                changes.insert(one.name().to_owned(), serde_json::json!(changed));
            }
        }
        Ok(changes)
    }
}

/// Whether a step sets the workloads as the cell defines them.
fn restores_workloads(step: &Step, cell: &Cell) -> bool {
    cell.workloads().iter().all(|one| match &step.action {
        Action::RunOnly(names) => names.iter().any(|name| name == one.name()),
        Action::Reconfigure(changes) => one.params.iter().all(|(name, value)| {
            let changed = changes.get(one.name()).and_then(|own| own.get(name));
            changed.is_none_or(|it| it == value)
        }),
        _ => false,
    })
}

fn check_running_workloads(names: &[String], cell: &Cell) -> anyhow::Result<()> {
    let known = cell.workload_names();
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!(
            "the cell has no workload `{name}`: add it to the cell's `workload`, which lists {}",
            known.join(", ")
        );
    }
    // A holder that stops renewing would look like a fault.
    let can_pause = !cell.has_resource() && !cell.function_names().is_empty();
    if can_pause || names.iter().any(|name| name == known[0]) {
        Ok(())
    } else {
        Err(anyhow!("`{}` cannot be paused: list it here", known[0]))
    }
}
