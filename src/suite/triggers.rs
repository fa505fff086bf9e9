//! Resolves `on`, `delay` and `name` of a fault, and refuses triggers that can never fire.

use nemeses::{PlannedFault, Trigger, TriggerEvent};
use params::SpecError;
use toml::Spanned;

use super::context::{SuiteResolver, toml_to_json};
use super::raw::RawFault;
use super::{Cell, fields};

const EVENTS: &str =
    r#"write "leader-change", "grant", { log = "REGEX" }, { start = "NAME" } or { end = "NAME" }"#;

impl SuiteResolver<'_> {
    /// The trigger of the fault at `index` in the cell's list.
    pub(super) fn resolve_trigger(
        &self,
        raw: &RawFault,
        index: usize,
        cell: &Cell,
    ) -> Result<Option<Trigger>, SpecError> {
        let Some(written) = &raw.on else {
            let stray = raw
                .delay
                .as_ref()
                .map(Spanned::span)
                .or(raw.repeat.as_ref().map(Spanned::span));
            return stray.map_or(Ok(None), |span| {
                Err(self
                    .error_at(span, "`delay` and `repeat` need `on`")
                    .help("add `on`, or list the fault once for each `at`"))
            });
        };
        let error = |message: String| self.error_at(written.span(), message);
        let on = serde_json::from_value(toml_to_json(written.get_ref()))
            .map_err(|_| error("unknown event".to_owned()).help(EVENTS))?;
        match &on {
            TriggerEvent::Log(pattern) => {
                drop(regex::bytes::Regex::new(pattern).map_err(|why| error(why.to_string()))?)
            }
            TriggerEvent::Grant if !cell.has_holders() => {
                return Err(error("this workload has no grants".to_owned())
                    .help("use the workload `lock` or `leader`"));
            }
            _ => {}
        }
        let delay_ns = self.parse_duration(raw.delay.as_ref(), &fields::DELAY)?;
        Ok(Some(Trigger {
            on,
            delay_ns,
            series: index,
        }))
    }

    /// Validates the triggers by which faults refer to each other. `faults` is parallel to
    /// `entries`.
    pub(super) fn check_triggers(
        &self,
        entries: &[Spanned<RawFault>],
        faults: &[PlannedFault],
        cell: &Cell,
    ) -> Result<(), SpecError> {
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
            let needs_trigger = fault.needs_trigger(&cell.roster());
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
            if matches!(event(index), Some(TriggerEvent::End(_))) && faults[source].for_ns.is_none()
            {
                return refuse(format!(
                    "`{name}` lasts until the workload stops: give it a duration, or wait for its start"
                ));
            }
            if repeats(index) > repeats(source) {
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
