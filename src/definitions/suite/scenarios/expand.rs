//! Fits scenarios to a cell: picks alternatives that apply to it, and places the scenarios one after
//! another. The result is ordinary faults.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow, bail};
use dispatcher::state::{ANY_MILESTONE_PATTERN, milestone_pattern};
use nemeses::Fault;
use params::SECOND;
use params::exact_ns;
use random::Dice;
use toml::{Table, Value};

use super::{Need, Scenario, read_fault};
use crate::definitions::suite::fault_catalog::unmet_requirement;
use crate::definitions::suite::scaled::ScaledDuration;
use crate::definitions::suite::triggers::MILESTONE;
use crate::definitions::suite::{Cell, FaultEntry};

/// The time before the first scenario, in which locks change hands, and the time between two.
const WARM_UP_NS: u64 = 1_500_000_000;
const PAUSE: &str = "1 election";
/// The expected wait for a milestone, a log line, a file call or an operation.
const RARE_EVENT_NS: u64 = 6 * SECOND;
/// The duration of a fault that has no `for`, or ends on a condition.
const USUAL_DURATION: &str = "2 timeouts";
/// The factors by which a variation stretches all times. A short one ends before the timeouts.
const STRETCHES: &[f64] = &[0.25, 1.0, 1.0, 1.0, 1.25, 1.5, 2.0];
const ALTERNATIVES_MAX: usize = 10_000;
/// The milestone or function that stands for any of a system's.
pub const ANY: &str = "any";

/// What an expansion may use.
#[derive(Default)]
pub struct Choices<'a> {
    /// Varies alternatives and times. Without it, the first alternatives that apply are used.
    pub dice: Option<&'a mut Dice>,
    /// The only faults that may be used; by default all. Then they are all optional.
    pub faults: Option<&'a [&'static Fault]>,
    pub has_leader: bool,
    /// Whether file triggers are unavailable.
    pub lacks_disk_layer: bool,
    /// The milestone to use for `any`; by default the first line that marks some milestone.
    pub milestone: Option<&'a str>,
    /// The function to use for `any`, which a search takes from a profile.
    pub function: Option<&'a str>,
}

/// The settings that some scenarios add to a cell.
#[derive(Debug, Clone, Default)]
pub struct Expansion {
    pub faults: Vec<FaultEntry>,
    /// Entries of `workload-params`.
    pub workload_params: Table,
    /// Whether a scenario leaves something behind that a burst of writes would overwrite.
    pub avoids_bursts: bool,
    count: usize,
    end: ScaledDuration,
}

/// Every combination of the alternatives in a table, with the first of each list first.
pub(super) fn alternatives(table: &Table) -> anyhow::Result<Vec<Table>> {
    let mut all = vec![Table::new()];
    for (key, value) in table {
        let values = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        if !(1..=ALTERNATIVES_MAX).contains(&(values.len() * all.len())) {
            bail!("`{key}` has no alternatives, or too many");
        }
        let with_each = |table: &Table| {
            Vec::from_iter(values.iter().map(|value| {
                let mut table = table.clone();
                table.insert(key.clone(), value.clone());
                table
            }))
        };
        all = all.iter().flat_map(with_each).collect();
    }
    Ok(all)
}

fn duration(fault: &Table, key: &str) -> Option<ScaledDuration> {
    ScaledDuration::parse(fault.get(key)?.as_str()?)
}

/// The value of a parameter, which is fixed before the run. So it follows the lease that is requested.
fn with_plain_duration(value: &Value, cell: &Cell) -> Value {
    let scaled = value.as_str().and_then(ScaledDuration::parse);
    let scaled = scaled.filter(|it| !it.is_fixed());
    scaled.map_or(value.clone(), |it| exact_ns(it.ns(&cell.timing())).into())
}

fn constant(text: &str) -> ScaledDuration {
    ScaledDuration::parse(text).unwrap_or_default()
}

impl Expansion {
    /// The time at which the last scenario is expected to end.
    pub fn end_ns(&self, cell: &Cell) -> u64 {
        self.end.ns(&cell.effective_timing())
    }

    /// The faults, with a timed copy of the first at the end if they all wait for an event. Without
    /// any fault that takes effect, a run has no verdict.
    pub fn with_timed_fault(&self) -> Vec<FaultEntry> {
        let mut faults = self.faults.clone();
        let needs_trigger = |entry: &FaultEntry| {
            nemeses::find(&entry.fault).is_some_and(|fault| fault.default_target() == "trigger")
        };
        let fixed_target = |entry: &FaultEntry| {
            let target = entry.target.clone();
            target.filter(|target| !target.contains("trigger"))
        };
        if let Some(original) = self.faults.iter().find(|entry| !needs_trigger(entry))
            && self.faults.iter().all(|entry| entry.on.is_some())
        {
            let target = fixed_target(original).or(fixed_target(&self.faults[0]));
            faults.push(FaultEntry {
                name: None,
                on: None,
                delay: None,
                repeat: None,
                target: Some(target.unwrap_or("one".to_owned())),
                at: Some(self.end.to_string()),
                ..original.clone()
            });
        }
        faults
    }

    /// Adds a fault that lasts until the scenarios have ended, if one applies.
    pub fn add_lasting_condition(&mut self, cell: &Cell, choices: &mut Choices<'_>) {
        let picked = choices.pick_fault(super::lasting_conditions(), cell);
        if let Ok(fault) = picked.and_then(read_fault) {
            self.faults.push(fault.lasting(self.end.to_string()));
        }
    }

    /// Appends a scenario.
    ///
    /// # Errors
    /// Why it does not apply to the cell.
    pub fn add(
        &mut self,
        scenario: &Scenario,
        cell: &Cell,
        choices: &mut Choices<'_>,
    ) -> anyhow::Result<()> {
        let start = match self.count {
            0 => ScaledDuration::fixed(WARM_UP_NS),
            _ => self.end.plus(constant(PAUSE)),
        };
        self.add_at(start, scenario, cell, choices)
    }

    /// Adds a scenario that begins with the first.
    ///
    /// # Errors
    /// Why it does not apply to the cell.
    pub fn add_beside(
        &mut self,
        scenario: &Scenario,
        cell: &Cell,
        choices: &mut Choices<'_>,
    ) -> anyhow::Result<()> {
        self.add_at(ScaledDuration::fixed(WARM_UP_NS), scenario, cell, choices)
    }

    fn add_at(
        &mut self,
        start: ScaledDuration,
        scenario: &Scenario,
        cell: &Cell,
        choices: &mut Choices<'_>,
    ) -> anyhow::Result<()> {
        scenario.check_needs(cell)?;
        let picked = scenario
            .faults
            .iter()
            .map(|fault| choices.pick_fault(fault.get_ref(), cell));
        let picked: Vec<Table> = picked.collect::<Result<_, _>>()?;
        let (stretch, jitter_ms) = choices.dice.as_mut().map_or((1.0, 0), |dice| {
            (
                dice.pick(STRETCHES).copied().unwrap_or(1.0),
                dice.below(1000),
            )
        });
        let start = start.plus(ScaledDuration::fixed(jitter_ms * 1_000_000));
        self.count += 1;
        self.avoids_bursts |= scenario.bursts == Some(false);
        // The expected start and end of each fault, by its name in the scenario.
        let mut spans = BTreeMap::new();
        for (index, mut fault) in (1..).zip(picked) {
            for key in ["at", "delay", "for", "every"] {
                // The bound of a condition is not part of the situation.
                let is_bound = key == "for" && fault.contains_key("until");
                if let Some(time) = duration(&fault, key).filter(|_| !is_bound) {
                    fault.insert(key.to_owned(), time.times(stretch).to_string().into());
                }
            }
            let at = start.plus(duration(&fault, "at").unwrap_or_default());
            let span = expected_span(&fault, at, &spans);
            let timing = cell.effective_timing();
            self.end = std::cmp::max_by_key(self.end, span[1], |end| end.ns(&timing));
            let own = fault.get("name").and_then(Value::as_str);
            let own = own.map_or_else(|| format!("{index}"), str::to_owned);
            spans.insert(own.clone(), span);
            fault.insert("at".to_owned(), at.to_string().into());
            fault.insert("name".to_owned(), own.into());
            self.qualify_names(&mut fault, &scenario.name);
            let mut entry = read_fault(fault)?;
            entry.optional |= choices.faults.is_some();
            self.faults.push(entry);
        }
        self.add_workload_params(scenario, cell, choices)
    }

    /// Makes a fault's name, and the name that it waits for, unique in the chain.
    fn qualify_names(&self, fault: &mut Table, scenario: &str) {
        let qualify = |name: &mut Value| {
            *name = format!(
                "{scenario}/{}/{}",
                self.count,
                name.as_str().unwrap_or_default()
            )
            .into();
        };
        fault.get_mut("name").into_iter().for_each(qualify);
        let on = fault.get_mut("on").and_then(Value::as_table_mut);
        let sources = on.into_iter().flatten();
        let sources = sources.filter(|(key, _)| ["start", "end"].contains(&key.as_str()));
        sources.for_each(|(_, name)| qualify(name));
    }

    fn add_workload_params(
        &mut self,
        scenario: &Scenario,
        cell: &Cell,
        choices: &mut Choices<'_>,
    ) -> anyhow::Result<()> {
        let given = choices
            .pick(alternatives(&scenario.workload_params)?)
            .unwrap_or_default();
        for (index, workload) in cell.workloads().iter().enumerate() {
            let tunable = workload.declaration().tunable;
            for (name, value) in given.iter().filter(|it| tunable.contains(&it.0.as_str())) {
                let value = with_plain_duration(value, cell);
                let params = match index {
                    0 => Some(&mut self.workload_params),
                    _ => (self.workload_params.entry(workload.name()))
                        .or_insert(Table::new().into())
                        .as_table_mut(),
                };
                if let Some(params) = params {
                    params.entry(name).or_insert(value);
                }
            }
        }
        Ok(())
    }
}

/// When a fault that may begin `at` is expected to begin and to end, with all its repetitions.
fn expected_span(
    fault: &Table,
    at: ScaledDuration,
    earlier: &BTreeMap<String, [ScaledDuration; 2]>,
) -> [ScaledDuration; 2] {
    let of_source =
        |key: &str, side: usize| Some(earlier.get(fault.get("on")?.get(key)?.as_str()?)?[side]);
    let event = match fault.get("on") {
        None => at,
        Some(on) if on.get("function").is_some() => at,
        Some(Value::String(_)) => at.plus(constant(PAUSE)),
        Some(_) => (of_source("start", 0).or_else(|| of_source("end", 1)))
            .unwrap_or(at.plus(ScaledDuration::fixed(RARE_EVENT_NS))),
    };
    let start = event.plus(duration(fault, "delay").unwrap_or_default());
    let length = duration(fault, "for").filter(|_| !fault.contains_key("until"));
    let length = length.unwrap_or(constant(USUAL_DURATION));
    let repeats = fault.get("repeat").and_then(Value::as_integer).unwrap_or(1) - 1;
    let period = duration(fault, "every").unwrap_or(length);
    [start, start.plus(period.times(repeats as f64)).plus(length)]
}

impl Scenario {
    /// How many of its workload parameters a workload with these tunable ones lacks.
    pub fn missing_params(&self, tunable: &[&str]) -> usize {
        let names = self.workload_params.keys();
        names
            .filter(|name| !tunable.contains(&name.as_str()))
            .count()
    }

    /// Whether its first fault starts at any milestone.
    pub fn aims_at_milestone(&self) -> bool {
        let on = self.faults.first().and_then(|it| it.get_ref().get("on"));
        on.and_then(|on| on.get(MILESTONE)?.as_str()) == Some(ANY)
    }

    fn functions(&self) -> impl Iterator<Item = &str> {
        self.faults
            .iter()
            .filter_map(|it| it.get_ref().get("on")?.get("function")?.as_str())
    }

    pub fn has_function_trigger(&self) -> bool {
        self.functions().next().is_some()
    }

    /// Whether a fault starts at any function.
    pub fn aims_at_function(&self) -> bool {
        self.functions().any(|it| it == ANY)
    }

    /// Whether its first fault, or that fault's trigger, targets clients.
    pub fn watches_clients(&self) -> bool {
        let first = self.faults[0].get_ref();
        let target = first
            .get("on")
            .and_then(|on| on.get("target"))
            .or(first.get("target"));
        matches!(
            target.and_then(Value::as_str),
            Some("holder" | "waiter" | "clients")
        )
    }

    /// Whether one of its faults, or an alternative, has this name.
    pub fn may_inject(&self, name: &str) -> bool {
        let mut all = self
            .faults
            .iter()
            .flat_map(|it| alternatives(it.get_ref()))
            .flatten();
        all.any(|it| it.get("fault").and_then(Value::as_str) == Some(name))
    }

    /// Whether it tests holders, waiters or the connections of clients.
    pub fn is_about_clients(&self) -> bool {
        let mut targets = self
            .faults
            .iter()
            .filter_map(|it| it.get_ref().get("target")?.as_str());
        self.needs == Some(Need::Leases) || targets.any(|it| it == "clients")
    }

    fn check_needs(&self, cell: &Cell) -> anyhow::Result<()> {
        match self.needs {
            _ if cell.cluster.nodes < self.servers => {
                Err(anyhow!("it needs {} servers", self.servers))
            }
            Some(Need::Leases) if cell.timing().ttl_ns.is_none() && !cell.is_observed() => {
                Err(anyhow!("it needs a workload with leases"))
            }
            Some(Need::Reads) if !cell.workload_declaration().reads_servers => {
                Err(anyhow!("it needs a workload that reads during the faults"))
            }
            _ => Ok(()),
        }
    }
}

impl Choices<'_> {
    fn pick(&mut self, all: Vec<Table>) -> Option<Table> {
        match &mut self.dice {
            Some(dice) => dice.pick(&all).cloned(),
            None => all.into_iter().next(),
        }
    }

    /// One of a fault's alternatives that applies to the cell.
    fn pick_fault(&mut self, fault: &Table, cell: &Cell) -> anyhow::Result<Table> {
        let mut usable = Vec::new();
        let mut reason = None;
        for mut fault in alternatives(fault)? {
            let params = fault.get_mut("params").and_then(Value::as_table_mut);
            for (_, value) in params.into_iter().flatten() {
                *value = with_plain_duration(value, cell);
            }
            match self
                .check_fault(&fault, cell)
                .and_then(|()| self.fit_events(&mut fault, cell))
            {
                Ok(()) if self.dice.is_none() => return Ok(fault),
                Ok(()) => usable.push(fault),
                Err(why) => reason = reason.or(Some(why)),
            }
        }
        let picked = self.pick(usable);
        picked.ok_or_else(|| reason.unwrap_or_else(|| anyhow!("it has no fault")))
    }

    fn check_fault(&self, written: &Table, cell: &Cell) -> anyhow::Result<()> {
        let text = |key: &str| written.get(key).and_then(Value::as_str).map(str::to_owned);
        let name = text("fault").unwrap_or_default();
        let fault = cell
            .find_fault(&name)
            .with_context(|| format!("there is no fault `{name}`"))?;
        if self
            .faults
            .is_some_and(|all| all.iter().all(|it| it.name() != fault.name()))
        {
            bail!("the search has no `{name}`");
        }
        if let Some((why, _)) = unmet_requirement(fault, &cell.system) {
            bail!(why);
        }
        let params = written
            .get("params")
            .and_then(|it| it.clone().try_into().ok());
        let raw = nemeses::RawFault {
            at: "0s".to_owned(),
            fault: name,
            target: text("target"),
            lasts: None,
            params: params.unwrap_or_default(),
        };
        let planned = cell.plan_fault(fault, raw)?;
        cell.check_target_kind(&planned, &cell.roster())?;
        let roster = cell.roster();
        let mut times = ["at", "delay", "for", "every"].into_iter();
        if planned.needs_leader(&roster) && !self.has_leader {
            Err(anyhow!("the system reports no leader"))
        } else if cell.has_idle_links(&planned) {
            Err(anyhow!("the servers send each other nothing"))
        } else if planned.needs_holder(&roster) && !cell.has_holders() {
            Err(anyhow!("it needs a workload with leases"))
        } else if cell.timing().ttl_ns.is_none()
            && times.any(|key| duration(written, key).is_some_and(ScaledDuration::needs_lease))
        {
            Err(anyhow!("it needs the length of a lease"))
        } else {
            Ok(())
        }
    }

    /// Checks that the events which start and end a fault can occur, and resolves the milestone `any`.
    fn fit_events(&self, fault: &mut Table, cell: &Cell) -> anyhow::Result<()> {
        let milestones = cell.system.milestones();
        let has_assertions = cell.system.has_assertions();
        for (_, event) in fault
            .iter_mut()
            .filter(|it| ["on", "until"].contains(&it.0.as_str()))
        {
            if let Some(function) = event
                .get_mut("function")
                .filter(|it| it.as_str() == Some(ANY))
            {
                *function = self.function.context("it needs the functions of a Go program, which only the profile of a search finds")?.into();
            }
            let has_disk_layer = !self.lacks_disk_layer && cell.system.data_dir().is_some();
            let (lacks, what) = match event.get(MILESTONE).and_then(Value::as_str) {
                Some(ANY) => (
                    milestones.is_empty() && !has_assertions,
                    "`[milestones]`".to_owned(),
                ),
                Some(name) => (
                    !has_assertions && !milestones.contains_key(name),
                    format!("the milestone `{name}`"),
                ),
                None if event.get("file").is_some() => {
                    (!has_disk_layer, "file triggers".to_owned())
                }
                None if event.get("writes").is_some() => {
                    (!cell.has_writes(), "a workload that writes".to_owned())
                }
                None => (
                    event.as_str() == Some("leader-change") && !self.has_leader,
                    "a leader".to_owned(),
                ),
            };
            if lacks {
                bail!("it needs {what}");
            }
            if event.get(MILESTONE).and_then(Value::as_str) == Some(ANY) {
                let chosen = milestones
                    .iter()
                    .filter(|it| self.milestone.is_none_or(|name| name == it.0));
                let patterns = Vec::from_iter(chosen.map(|it| format!("(?:{})", it.1)));
                let pattern = match self.milestone {
                    _ if !patterns.is_empty() => patterns.join("|"),
                    Some(assertion) => milestone_pattern(assertion),
                    None => ANY_MILESTONE_PATTERN.to_owned(),
                };
                *event = Table::from_iter([("log".to_owned(), pattern.into())]).into();
            }
        }
        Ok(())
    }
}
