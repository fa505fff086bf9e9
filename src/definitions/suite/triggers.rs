//! Resolves `on`, `delay` and `name` of a fault, and refuses triggers that can never fire.

use cluster::actions::code_point::FunctionTrigger;
use cluster::actions::step::{HANDOVER, StepTrigger};
use dispatcher::state::milestone_pattern;
use nemeses::{FileTrigger, OpTrigger, PlannedFault, Requirement, Roster, Trigger, TriggerEvent};
use params::{SpecError, did_you_mean};
use toml::Spanned;

use super::context::{SuiteResolver, toml_to_json};
use super::raw::RawFault;
use super::{Cell, fields};

pub(super) const MILESTONE: &str = "milestone";
const EVENTS: &str = r#"write "leader-change", "grant", { log = "REGEX" }, { milestone = "NAME" }, { start = "NAME" }, { end = "NAME" }, { op = "FUNCTION" }, { function = "GO FUNCTION" }, { step = "FUNCTION", message = "reply" } or { file = "GLOB", call = "sync" }"#;

impl SuiteResolver<'_> {
    /// The trigger of the fault at `index` in the cell's list.
    pub(super) fn resolve_trigger(
        &self,
        raw: &RawFault,
        index: usize,
        cell: &Cell,
    ) -> Result<Option<Trigger>, SpecError> {
        let Some(written) = &raw.on else {
            if let Some(delay) = &raw.delay {
                let error = self.error_at(delay.span(), "`delay` needs `on`");
                let declared = cell.find_fault(raw.fault.get_ref()).map(nemeses::declared);
                return Err(error.help(
                    if declared.iter().flatten().any(|it| it.name == "delay") {
                        "for the delay that this fault adds, write `params = { delay = ... }`"
                    } else {
                        "add `on`, or set `at`"
                    },
                ));
            }
            if let (Some(repeat), None) = (&raw.repeat, &raw.every) {
                let error = self.error_at(repeat.span(), "repetitions need `on` or `every`");
                return Err(error.help("add one, or list the fault once for each `at`"));
            }
            return Ok(None);
        };
        let on = self.resolve_event(written, cell)?;
        let delay_ns = self.parse_duration(raw.delay.as_ref(), &fields::DELAY)?;
        Ok(Some(Trigger {
            on,
            delay_ns,
            series: index,
        }))
    }

    /// Checks where a function or file trigger counts calls. `park` can only hit the node that makes the
    /// call, so its target becomes that of its trigger.
    pub(super) fn aim_call_trigger(
        &self,
        entry: &Spanned<RawFault>,
        planned: &mut PlannedFault,
        cell: &Cell,
        roster: &Roster,
    ) -> Result<(), SpecError> {
        let raw = entry.get_ref();
        let error = |why: &dyn ToString| {
            self.error_at(
                raw.on.as_ref().map_or(entry.span(), Spanned::span),
                why.to_string(),
            )
        };
        if planned
            .fault
            .requirements()
            .contains(&Requirement::Function)
        {
            let (
                Some(Trigger {
                    on: TriggerEvent::Function(mut on),
                    delay_ns: 0,
                    series,
                }),
                None,
            ) = (planned.trigger.clone(), &raw.every)
            else {
                return Err(
                    error(&"this fault delays the goroutine that its trigger holds")
                        .help("set `on = { function = \"NAME\" }`, and no `delay` or `every`"),
                );
            };
            if planned.target() != "trigger" && on.target.replace(planned.target()).is_some() {
                return Err(error(
                    &"the fault and its trigger both have a `target`: remove one",
                ));
            }
            let name = planned.name.take();
            *planned = cell
                .plan_fault(
                    planned.fault,
                    nemeses::RawFault {
                        target: None,
                        ..planned.to_raw()
                    },
                )
                .map_err(|why| error(&why))?;
            (planned.name, planned.trigger) = (
                name,
                Some(Trigger {
                    on: TriggerEvent::Function(on),
                    delay_ns: 0,
                    series,
                }),
            );
        }
        let file = match &planned.trigger {
            Some(Trigger {
                on: TriggerEvent::File(file),
                ..
            }) => Some(file),
            _ => None,
        };
        if let Some(hold) = file.and_then(|it| it.hold.as_ref()) {
            if !params::parse_duration(hold).is_ok_and(|ns| ns <= params::SECOND) {
                return Err(error(&"`hold`: expected a duration of at most 1s"));
            } else if !planned.holds_call() {
                return Err(error(&"the call is not held for this fault")
                    .help("remove `hold`, or use a kill without `delay`"));
            }
        }
        match planned
            .watched(roster)
            .transpose()
            .map_err(|why| error(&why))?
        {
            Some(it) if it.needs_trigger(roster) => Err(error(
                &"the target of a trigger cannot be `trigger`: choose nodes, such as `leader`",
            )),
            Some(it) if file.is_some() && it.is_aimed_at_clients(roster) && !cell.is_observed() => {
                Err(error(
                    &"clients have no data directory: choose servers, such as `leader`",
                ))
            }
            Some(it) if it.needs_holder(roster) && !cell.has_holders() => Err(error(
                &"this workload has no lock holders: target `clients`",
            )),
            _ => Ok(()),
        }
    }

    /// An event or a condition, with `{ milestone = "NAME" }` replaced by that milestone's pattern.
    pub(super) fn with_milestone_as_log(
        &self,
        written: &Spanned<toml::Value>,
        cell: &Cell,
    ) -> Result<toml::Value, SpecError> {
        let mut event = written.get_ref().clone();
        let Some(table) = event.as_table_mut().filter(|table| table.len() == 1) else {
            return Ok(event);
        };
        if let Some(toml::Value::String(name)) = table.remove(MILESTONE) {
            let all = cell.system.milestones();
            if cell.system.has_assertions() && !all.contains_key(&name) {
                table.insert("log".to_owned(), milestone_pattern(&name).into());
                return Ok(event);
            }
            if all.is_empty() {
                let message = format!("{} declares no milestones", cell.system.name());
                let help = "add `[milestones]` to its system.toml, or use `{ log = \"REGEX\" }`";
                return Err(self.error_at(written.span(), message).help(help));
            }
            let found = all.get(&name);
            let name = Spanned::new(written.span(), name);
            let names = all.keys().map(String::as_str);
            let pattern = self.ok_or_unknown_name_error(MILESTONE, &name, found, names)?;
            table.insert("log".to_owned(), pattern.as_str().into());
        }
        Ok(event)
    }

    /// Parses an event, and refuses one that cannot occur in the cell.
    pub(super) fn resolve_event(
        &self,
        written: &Spanned<toml::Value>,
        cell: &Cell,
    ) -> Result<TriggerEvent, SpecError> {
        let error = |message: String| self.error_at(written.span(), message);
        let mut on = parse_event(&self.with_milestone_as_log(written, cell)?)
            .map_err(|why| error(why.to_string()).help(EVENTS))?;
        if let TriggerEvent::Step(step) = &mut on {
            resolve_step(step, cell).map_err(|(why, help)| error(why).help(help))?;
        }
        match &on {
            TriggerEvent::Log(pattern) => {
                drop(regex::bytes::Regex::new(pattern).map_err(|why| error(why.to_string()))?)
            }
            TriggerEvent::Grant if !cell.has_holders() => {
                return Err(error("this workload has no grants".to_owned())
                    .help("use the workload `lock` or `leader`"));
            }
            TriggerEvent::File(FileTrigger { nth: 0, .. })
            | TriggerEvent::Op(OpTrigger { nth: 0, .. })
            | TriggerEvent::Function(FunctionTrigger { nth: 0, .. })
            | TriggerEvent::Step(StepTrigger { nth: 0, .. }) => {
                return Err(error("`nth` must be at least 1".to_owned()));
            }
            TriggerEvent::File(_) if cell.system.data_dir().is_none() => {
                let name = cell.system.name();
                return Err(error(format!(
                    "a file trigger needs a data directory, which {name} does not declare"
                ))
                .help("add `data = \"DIRECTORY\"` to its system.toml, relative to the node's directory"));
            }
            TriggerEvent::File(trigger) => trigger.check().map_err(error)?,
            TriggerEvent::Op(_) if cell.is_observed() => {
                return Err(error(
                    "an observed application's operations arrive too late to trigger a fault"
                        .to_owned(),
                )
                .help("use `{ log = \"REGEX\" }` or `\"grant\"`"));
            }
            TriggerEvent::Op(OpTrigger { op, .. }) => {
                let functions = cell.function_names();
                let names: Vec<&str> = functions.iter().map(String::as_str).collect();
                if !names.contains(&op.as_str()) {
                    let help = did_you_mean(op, names.iter().copied())
                        .unwrap_or_else(|| format!("its functions are: {}", names.join(", ")));
                    let workload = cell.workload.name();
                    return Err(
                        error(format!("the workload `{workload}` has no function `{op}`"))
                            .help(help),
                    );
                }
            }
            _ => {}
        }
        Ok(on)
    }

    /// Validates the triggers by which faults refer to each other. `faults` is parallel to
    /// `entries`.
    pub(super) fn check_triggers(
        &self,
        entries: &[Spanned<RawFault>],
        faults: &[PlannedFault],
        cell: &Cell,
    ) -> Result<(), SpecError> {
        let roster = &cell.roster();
        let named = |name: &str| {
            faults
                .iter()
                .position(|fault| fault.name.as_deref() == Some(name))
        };
        let event = |at: usize| faults[at].trigger.as_ref().map(|trigger| &trigger.on);
        let repeats = |at: usize| {
            entries[at]
                .get_ref()
                .repeat
                .as_ref()
                .map_or(1, |repeat| *repeat.get_ref())
        };
        for (index, (entry, fault)) in entries.iter().zip(faults).enumerate() {
            let raw = entry.get_ref();
            let refuse = |message: String| {
                Err(self.error_at(raw.on.as_ref().map_or(entry.span(), Spanned::span), message))
            };
            if let Some(name) = raw
                .name
                .as_ref()
                .filter(|name| named(name.get_ref()) != Some(index))
            {
                return Err(self.error_at(name.span(), "another fault has this name: rename one"));
            }
            let holds_message = matches!(
                &fault.trigger,
                Some(Trigger {
                    on: TriggerEvent::Step(_),
                    delay_ns: 0,
                    ..
                })
            );
            if fault.fault.requirements().contains(&Requirement::Step)
                // The parameter `hold` selects the message of an application.
                && !(cell.system.reads_accounts() && fault.needs_holder(roster))
                && (!holds_message || fault.every.is_some() || fault.target() != "trigger")
            {
                return refuse(format!(
                    "`{}` acts on the message that its trigger holds: set `on = {{ step = \"FUNCTION\" }}`, and no `target`, `delay` or `every`",
                    fault.fault.name()
                ));
            }
            let needs_trigger = fault.needs_trigger(roster);
            if needs_trigger && fault.trigger.is_none() {
                return refuse("the target `trigger` needs `on`".to_owned());
            }
            let Some(name) = event(index).and_then(TriggerEvent::fault) else {
                continue;
            };
            let Some(source) = named(name) else {
                return refuse(format!(
                    "no fault is named `{name}`: add `name = \"{name}\"` to the one that this waits for"
                ));
            };
            let mut chain = std::iter::successors(Some(source), |&at| named(event(at)?.fault()?));
            if chain.nth(faults.len()).is_some() {
                return refuse(
                    "these triggers form a cycle: give one fault `at` instead of `on`".to_owned(),
                );
            }
            if matches!(event(index), Some(TriggerEvent::End(_)))
                && faults[source].for_ns.is_none()
                && faults[source].until.is_none()
            {
                return refuse(format!(
                    "`{name}` lasts until the workload stops: give it a duration, or wait for its start"
                ));
            }
            if repeats(index) > repeats(source) && !faults[source].repeats_endlessly() {
                return refuse(format!(
                    "this fault repeats more often than `{name}`: lower `repeat`"
                ));
            }
            if needs_trigger && !faults[source].effect().hits_programs() {
                return refuse(format!(
                    "`{name}` targets links, so `trigger` has no nodes: choose another target"
                ));
            }
        }
        Ok(())
    }
}

/// Checks a step's function and client. That of a script is its subject by default.
fn resolve_step(step: &mut StepTrigger, cell: &Cell) -> Result<(), (String, String)> {
    let mut steps = cell.function_names();
    let clients = cell.roster().clients;
    if steps.is_empty() {
        return Err((
            "this workload has no steps".to_owned(),
            "use one whose clients send requests".to_owned(),
        ));
    }
    if steps.iter().any(|f| f == "release") {
        steps.push(HANDOVER.to_owned());
    }
    if cell.is_scripted() {
        step.client.get_or_insert_with(|| clients[0].clone());
    }
    for (what, name, known) in [
        ("step", Some(&step.step), steps),
        ("client", step.client.as_ref(), clients),
    ] {
        if let Some(name) = name.filter(|name| !known.contains(name)) {
            return Err((
                format!("the cell has no {what} `{name}`"),
                format!("choose from: {}", known.join(", ")),
            ));
        }
    }
    Ok(())
}

/// Why a value is not the event of a trigger.
#[derive(Debug, thiserror::Error)]
enum EventError {
    #[error("unknown event")]
    Unknown,
    #[error("invalid event: {0}")]
    Invalid(serde_json::Error),
}

/// Parses the value of `on`. A table with `file`, `step`, `function` or `op` gets an error that names the wrong key.
fn parse_event(written: &toml::Value) -> Result<TriggerEvent, EventError> {
    let json = toml_to_json(written);
    let event = if written.get("file").is_some() {
        serde_json::from_value(json).map(TriggerEvent::File)
    } else if written.get("step").is_some() {
        serde_json::from_value(json).map(TriggerEvent::Step)
    } else if written.get("function").is_some() {
        serde_json::from_value(json).map(TriggerEvent::Function)
    } else if written.get("op").is_some() {
        serde_json::from_value(json).map(TriggerEvent::Op)
    } else {
        return serde_json::from_value(json).map_err(|_| EventError::Unknown);
    };
    event.map_err(EventError::Invalid)
}
