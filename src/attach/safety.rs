//! Decides which cells may run against a cluster that holds real data.

use std::collections::BTreeSet;

use nemeses::{Effect, Until};
use params::{Params, SpecError};
use serde_json::Value;

use super::file::AttachFile;
use crate::suite::{Action, Cell};

/// The built-in faults that change neither data nor membership. A new fault is refused until it is
/// listed here.
const SAFE: &[&str] = &[
    "cut",
    "freeze",
    "kill",
    "lossy",
    "reset",
    "restart",
    "rolling-restart",
    "slow",
];
/// Clock faults, which expire data in a system that measures TTLs in wall-clock time.
const CLOCKS: &[&str] = &["clock", "clock-drift"];

/// The faults that work on pods.
const ON_PODS: &[&str] = &["clock", "cut", "freeze", "lossy"];

enum Permission {
    Always,
    /// Allowed if `allow-faults` accepts this risk.
    OptIn(&'static str),
    Never(&'static str),
}

fn fault_permission(cell: &Cell, fault: &str) -> Permission {
    match cell.system.fault(fault) {
        Some(_) if cell.system.is_built_in() => {
            Permission::Never("is a script for a cluster that schism owns")
        }
        Some(_) => Permission::OptIn("is a script, which may change any data"),
        None if SAFE.contains(&fault) => Permission::Always,
        None if CLOCKS.contains(&fault) => Permission::OptIn("may expire data that has a TTL"),
        None if nemeses::find(fault).is_some_and(|fault| fault.damages_data()) => {
            Permission::Never("destroys data")
        }
        None => Permission::Never("needs control of the cluster's disks, members or hosts"),
    }
}

/// The reasons why a cell cannot run against the cluster.
pub(super) fn rejection_reasons(
    cell: &Cell,
    file: &AttachFile,
    servers: usize,
) -> Result<Vec<String>, SpecError> {
    let system = &file.settings.system;
    if cell.system.name() != system {
        return Ok(vec![format!(
            "it tests {}, but the attached cluster is {system}",
            cell.system.name()
        )]);
    }
    let mut refusals = Vec::from_iter(fault_rejections(cell, file)?);
    if !is_restartable_without_hooks(cell) {
        refusals.push(format!("{system} uses `[roles]`, `[events]`, `restart` or `after-start`, which need services that schism starts: remove them from a copy of its definition"));
    }
    if file.is_for_kubernetes() {
        refusals.extend(pod_rejections(cell));
    }
    if cell.nodes != servers {
        let source = match file.is_for_kubernetes() {
            true => "`[kubernetes]` selects",
            false => "`hosts` lists",
        };
        refusals.push(format!(
            "it has {} nodes, but {source} {servers}: set `nodes` to the size of the cluster",
            cell.nodes
        ));
    }
    for (name, running) in file.system_params(&cell.system)?.iter() {
        let differs = |(other, wanted): &(&str, &Value)| {
            *other == name && !is_same_value_or_duration(wanted, running)
        };
        if let Some((_, wanted)) = cell.system_params.iter().find(differs) {
            refusals.push(format!(
                "it assumes `{name} = {wanted}`, but the attach file implies {running}: `system-params` in both must describe the running cluster"
            ));
        }
    }
    if cell
        .checker_params
        .contains_key(checkers::log_pattern::MUST)
    {
        refusals
            .push("`log_must` needs whole logs, but only new lines are read: remove it".to_owned());
    }
    Ok(refusals)
}

fn pod_rejections(cell: &Cell) -> BTreeSet<String> {
    let faults = cell.possible_faults().map(|(fault, _)| fault.name());
    let unsupported = faults.filter(|name| !ON_PODS.contains(name));
    let mut refusals = BTreeSet::from_iter(unsupported.map(|name| {
        format!(
            "`{name}` is not supported on Kubernetes; these are: {}",
            ON_PODS.join(", ")
        )
    }));
    if cell.system.services_on("n1").count() > 1 {
        refusals.insert("on Kubernetes, a system must have one service".to_owned());
    }
    if cell.zones.delayed_links().next().is_some() {
        refusals
            .insert("latency is not supported on Kubernetes: remove it from `zones`".to_owned());
    }
    refusals
}

/// Whether the attach file's commands suffice to restart the system: it has no roles, event
/// sources, `after-start` hooks or expected exits.
fn is_restartable_without_hooks(cell: &Cell) -> bool {
    let (system, servers) = (&cell.system, cell.roster().servers);
    let mut services = servers.iter().flat_map(|node| system.services_on(node));
    system.roles().is_empty()
        && system.events().is_none()
        && services.all(|(_, service)| {
            service.after_start.is_none() && service.expected_exits().is_empty()
        })
}

fn is_same_value_or_duration(one: &Value, other: &Value) -> bool {
    let duration = |value: &Value| params::parse_duration(value.as_str()?).ok();
    one == other || duration(one).is_some_and(|ns| Some(ns) == duration(other))
}

fn fault_rejections(cell: &Cell, file: &AttachFile) -> Result<BTreeSet<String>, SpecError> {
    let allowed = &file.settings.allow_faults;
    for name in allowed {
        let why = match fault_permission(cell, name.get_ref()) {
            _ if cell.find_fault(name.get_ref()).is_none() => {
                "unknown fault; see `schism list faults`".to_owned()
            }
            Permission::OptIn(_) => continue,
            Permission::Always => "this fault is always allowed: remove it".to_owned(),
            Permission::Never(why) => format!("this fault {why}, and cannot be allowed"),
        };
        return Err(file.error_at(name.span(), why));
    }
    let mut refusals = BTreeSet::new();
    for (fault, params) in cell.possible_faults() {
        let name = fault.name();
        refusals.insert(match (fault_permission(cell, name), fault.effect(&params)) {
            (Permission::Never(why), _) => format!("`{name}` {why}: remove it from `faults` and `random-faults`"),
            (Permission::OptIn(_), Effect::Degraded { exits: [_, ..] }) => format!("`{name}` makes services exit without stopping their supervisor: use `kill` or `restart`"),
            (Permission::OptIn(why), _) if allowed.iter().all(|one| one.get_ref() != name) => format!("`{name}` {why}: if that is acceptable, add it to `allow-faults` in the attach file"),
            (Permission::Always, _) if name == "kill" && !params.text("command").is_empty() => "`kill` cannot keep one program of an attached service down: remove `command`".to_owned(),
            _ => continue,
        });
    }
    if cell
        .faults
        .iter()
        .any(|fault| fault.system_params != Params::default())
    {
        refusals.insert(
            "a fault cannot reconfigure an attached service: remove its `system-params`".to_owned(),
        );
    }
    if cell.has_file_trigger() {
        refusals.insert(
            "a file trigger needs control of the cluster's disks: use another `on`".to_owned(),
        );
    }
    let mut actions = cell.phases.iter().map(|step| &step.action);
    if actions.any(|action| matches!(action, Action::WaitForCommand { .. })) {
        refusals.insert("a step's command may change any data: use `log` or `writes`".to_owned());
    }
    if cell.command.is_some() {
        refusals.insert("a `command` does not keep to the key prefix: use a workload".to_owned());
    }
    let mut conditions = cell.faults.iter().map(|fault| &fault.until);
    if conditions.any(|until| matches!(until, Some(Until::Command(_)))) {
        refusals.insert("an `until` command may change any data: use `log` or `writes`".to_owned());
    }
    Ok(refusals)
}
