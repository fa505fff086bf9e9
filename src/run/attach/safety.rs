//! Decides which cells may run against a cluster that holds real data.

use std::collections::BTreeSet;

use cluster::actions::Action as NodeAction;
use nemeses::{Capability, Effect, Fault, Requirement, Until};
use params::{Params, SpecError};
use serde_json::Value;

use super::file::AttachFile;
use crate::definitions::suite::{
    Action, Cell, NemesisPlan, default_params, needs_own_host, needs_pods,
};
use support::attached::kubernetes::{AttachedPods, PodTraits, RestartLoss};

/// The faults that work on pods.
pub const ON_PODS: &[&str] = &[
    "clock",
    "cut",
    "delete-pod",
    "evict",
    "freeze",
    "kill",
    "lossy",
    "slow",
];

enum Permission {
    Always,
    /// Allowed if `allow-faults` accepts this risk.
    OptIn(String),
    Never(&'static str),
}

/// Whether a built-in fault deletes pods.
pub(super) fn removes_pods(fault: &str) -> bool {
    nemeses::find(fault).is_some_and(needs_pods)
}

/// What a built-in fault may harm wherever it runs, by its declaration.
fn declared_permission(fault: &Fault) -> Permission {
    let params = default_params(fault);
    let effect = fault.effect(&params);
    let is_of_processes =
        |action| matches!(action, NodeAction::Reset(_) | NodeAction::ClockDrift(_));
    let needs_control = |it: &Requirement| !matches!(it, Requirement::Servers | Requirement::Pods);
    if fault.damages_data() {
        Permission::Never("destroys data")
    } else if needs_own_host(fault)
        || fault.requirements().iter().any(needs_control)
        || !fault.action(&params).is_none_or(is_of_processes)
        || Capability::needed_for(effect).contains(&Capability::Shape)
    {
        Permission::Never("needs control of the cluster's disks, members or hosts")
    } else if needs_pods(fault) {
        let risk = "cannot be undone, and destroys the data outside persistent volumes";
        Permission::OptIn(risk.to_owned())
    } else if matches!(effect, Effect::ClockMoved { .. }) {
        Permission::OptIn("may expire data that has a TTL".to_owned())
    } else {
        Permission::Always
    }
}

/// How a fault may make the kubelet restart a container that then loses data.
fn restart_risk(fault: &Fault, losses: &[RestartLoss]) -> Option<String> {
    let ends_process = matches!(fault.effect(&default_params(fault)), Effect::Ended { .. });
    let loss = (losses.iter()).find(|loss| ends_process || loss.has_liveness_probe)?;
    let how = if ends_process {
        "restarts"
    } else {
        "may make a liveness probe restart"
    };
    Some(format!(
        "{how} a container, which may erase data: {}",
        loss.why
    ))
}

/// Why a fault needs `allow-faults` on pods that schism has not deployed.
pub fn risk_on_pods(fault: &Fault, losses: &[RestartLoss]) -> Option<String> {
    if let Permission::OptIn(risk) = declared_permission(fault) {
        return Some(risk);
    }
    let needs = Capability::needed_for(fault.effect(&default_params(fault)));
    restart_risk(fault, losses).or_else(|| {
        (needs.contains(&Capability::Delay))
            .then(|| "remains if its agent's pod is killed".to_owned())
    })
}

fn fault_permission(
    cell: &Cell,
    file: &AttachFile,
    fault: &Fault,
    pods: Option<&AttachedPods>,
) -> Permission {
    match cell.system.fault(fault.name()) {
        Some(_) if cell.system.is_built_in() => {
            return Permission::Never("is a script for a cluster that schism owns");
        }
        Some(_) => return Permission::OptIn("is a script, which may change any data".to_owned()),
        None => {}
    }
    let Some(pods) = pods else {
        return if needs_pods(fault) {
            Permission::Never("needs Kubernetes")
        } else {
            declared_permission(fault)
        };
    };
    let losses = pods.traits.get().map_or(&[][..], |it| &it.restart_losses);
    match declared_permission(fault) {
        Permission::OptIn(_) | Permission::Always if file.deploys() => Permission::Always,
        Permission::Always => {
            risk_on_pods(fault, losses).map_or(Permission::Always, Permission::OptIn)
        }
        other => other,
    }
}

/// Narrows `faults = "all"` to those that may run against the cluster, including the ones for pods.
pub(super) fn narrow_random_faults(
    cell: &mut Cell,
    file: &AttachFile,
    pods: Option<&AttachedPods>,
) -> Result<(), SpecError> {
    let mut names = Vec::new();
    for fault in cell.drawable_faults() {
        let alone = Cell {
            phases: Default::default(),
            command: None,
            nemesis: NemesisPlan {
                faults: Vec::new(),
                random_faults: vec![fault.name().to_owned()],
                ..cell.nemesis.clone()
            },
            ..cell.clone()
        };
        if fault_rejections(&alone, file, pods)?.is_empty() {
            names.extend(alone.nemesis.random_faults);
        }
    }
    // Without any, the cell is refused with the reason for each.
    if !names.is_empty() {
        cell.nemesis.random_faults = names;
        if cell.schedule.dense.is_some() {
            cell.prepare_for_dense_plan();
        }
    }
    Ok(())
}

/// The reasons why a cell cannot run against the cluster.
pub(super) fn rejection_reasons(
    cell: &Cell,
    file: &AttachFile,
    servers: usize,
    pods: Option<&AttachedPods>,
) -> Result<Vec<String>, SpecError> {
    let system = &file.settings.system;
    if cell.system.name() != system {
        return Ok(vec![format!(
            "it tests {}, but the attached cluster is {system}",
            cell.system.name()
        )]);
    }
    let mut refusals = Vec::from_iter(fault_rejections(cell, file, pods)?);
    let version = cell.system.selected_version(&cell.system_params);
    if let Some(version) = version.filter(|_| cell.system.installs_servers()) {
        refusals.push(format!(
            "it selects {system}@{version}, but attached servers keep their version: remove it"
        ));
    }
    if pods.is_some() {
        refusals.extend(pod_rejections(cell, file));
    } else if !is_restartable_without_hooks(cell) {
        refusals.push(format!("{system} uses `[roles]`, `[events]`, `restart` or `after-start`, which need services that schism starts: remove them from a copy of its definition"));
    }
    if cell.cluster.nodes != servers && !file.deploys() {
        let source = if pods.is_some() {
            "`[kubernetes]` selects"
        } else {
            "`hosts` lists"
        };
        refusals.push(format!(
            "it has {} nodes, but {source} {servers}: set `nodes` to the size of the cluster",
            cell.cluster.nodes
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
        .checks
        .checker_params
        .contains_key(checkers::log_pattern::MUST)
    {
        refusals
            .push("`log_must` needs whole logs, but only new lines are read: remove it".to_owned());
    }
    Ok(refusals)
}

pub fn is_supported_on_pods(cell: &Cell, fault: &str) -> bool {
    ON_PODS.contains(&fault) && cell.system.fault(fault).is_none()
}

fn pod_rejections(cell: &Cell, file: &AttachFile) -> Vec<String> {
    let system = &cell.system;
    let mut refusals = Vec::new();
    if !system.roles().is_empty()
        || system
            .services_on("n1")
            .any(|(_, it)| it.after_start.is_some())
    {
        refusals.push(format!(
            "{} uses `[roles]` or `after-start`, which need services that schism starts: remove them from a copy of its definition",
            system.name()
        ));
    }
    if file.kubernetes().is_some_and(|table| table.lease.is_some()) && system.events().is_none() {
        refusals.push(
            "`lease` needs a system with `[events]`: see `schism docs kubernetes`".to_owned(),
        );
    }
    if cell.cluster.zones.delayed_links().next().is_some() {
        refusals.push("pods keep their real latency: remove it from `zones`".to_owned());
    }
    refusals
}

/// Why the pods' network does not support a fault with this effect.
pub fn network_lack(effect: Effect, traits: &PodTraits) -> Option<String> {
    let needs = Capability::needed_for(effect);
    if needs.contains(&Capability::Shape) {
        Some("cannot be limited to ports here: remove `port`".to_owned())
    } else if let Some(why) = traits
        .latency_lack
        .as_ref()
        .filter(|_| needs.contains(&Capability::Delay))
    {
        Some(format!("needs netem on the Kubernetes nodes: {why}"))
    } else {
        let why = traits
            .link_lack
            .as_ref()
            .filter(|_| !effect.hits_programs());
        why.map(|why| format!("does not work here: {why}"))
    }
}

/// Whether the attach file's commands suffice to restart the system: it has no roles, event
/// sources, `after-start` hooks or expected exits.
fn is_restartable_without_hooks(cell: &Cell) -> bool {
    let system = &cell.system;
    let servers = cell.roster().servers;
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

fn fault_rejections(
    cell: &Cell,
    file: &AttachFile,
    pods: Option<&AttachedPods>,
) -> Result<BTreeSet<String>, SpecError> {
    let allowed = &file.settings.allow_faults;
    for name in allowed {
        let fault = cell.find_fault(name.get_ref());
        let why = match fault.map(|fault| fault_permission(cell, file, fault, pods)) {
            None => "unknown fault; see `schism list faults`".to_owned(),
            Some(Permission::OptIn(_)) => continue,
            // Whether it needs consent depends on the pods.
            Some(Permission::Always) if pods.is_some() => continue,
            Some(Permission::Always) => "this fault is always allowed: remove it".to_owned(),
            Some(Permission::Never(why)) => format!("this fault {why}, and cannot be allowed"),
        };
        return Err(file.error_at(name.span(), why));
    }
    let traits = pods.map(|pods| pods.traits.get().cloned().unwrap_or_default());
    let mut refusals = BTreeSet::new();
    for (fault, params) in cell.possible_faults() {
        let name = fault.name();
        if file.kubernetes().is_some() && !is_supported_on_pods(cell, name) {
            refusals.insert(format!(
                "`{name}` is not supported on Kubernetes; these are: {}",
                ON_PODS.join(", ")
            ));
            continue;
        }
        if let Some(why) = traits
            .as_ref()
            .and_then(|it| network_lack(fault.effect(&params), it))
        {
            refusals.insert(format!("`{name}` {why}"));
            continue;
        }
        refusals.insert(match (fault_permission(cell, file, fault, pods), fault.effect(&params)) {
            (Permission::Never(why), _) => format!("`{name}` {why}: remove it from `faults` and `random-faults`"),
            (Permission::OptIn(_), Effect::Degraded { exits: [_, ..] }) => format!("`{name}` makes services exit without stopping their supervisor: use `kill` or `restart`"),
            (Permission::OptIn(why), _) if allowed.iter().all(|one| one.get_ref() != name) => format!("`{name}` {why}: if that is acceptable, add it to `allow-faults` in the attach file"),
            _ if name == "kill" && cell.system.fault(name).is_none() && !params.text("command").is_empty() => "`kill` cannot keep one program of an attached service down: remove `command`".to_owned(),
            _ if fault.silences_nodes(&params) => format!("`{name}` cannot silence an attached host: remove `silent`, or use `partition`"),
            (_, effect) if effect.stays() && file.kubernetes().is_some() => "the kubelet restarts a killed server: remove `restart = false`".to_owned(),
            _ => continue,
        });
    }
    if cell
        .nemesis
        .faults
        .iter()
        .any(|fault| fault.system_params != Params::default())
    {
        refusals.insert(
            "a fault cannot reconfigure an attached service: remove its `system-params`".to_owned(),
        );
    }
    if cell.initial_workloads().is_empty() {
        refusals.insert("faults wait until a workload has succeeded: put a `wait` before `workload = []` in `phases`".to_owned());
    }
    if cell.has_file_trigger() {
        refusals.insert(
            "a file trigger needs control of the cluster's disks: use another `on`".to_owned(),
        );
    }
    let mut actions = cell.phases.iter().map(|step| &step.action);
    if actions.any(|action| matches!(action, Action::WaitForCommand { .. })) && !file.deploys() {
        refusals.insert("a step's command may change any data: use `log` or `writes`".to_owned());
    }
    if cell.command.is_some() && !file.deploys() {
        refusals.insert("a `command` does not keep to the key prefix: use a workload".to_owned());
    }
    let mut conditions = cell.nemesis.faults.iter().map(|fault| &fault.until);
    if conditions.any(|until| matches!(until, Some(Until::Command(_)))) && !file.deploys() {
        refusals.insert("an `until` command may change any data: use `log` or `writes`".to_owned());
    }
    Ok(refusals)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declarations_say_which_faults_are_harmless_and_which_need_consent() {
        let names = |wanted: fn(&Permission) -> bool| {
            let faults = nemeses::FAULTS
                .iter()
                .filter(|it| wanted(&declared_permission(it)));
            Vec::from_iter(BTreeSet::from_iter(faults.map(|it| it.name()))).join(" ")
        };
        assert_eq!(
            names(|it| matches!(it, Permission::Always)),
            "cut freeze kill lossy reset restart rolling-restart slow"
        );
        assert_eq!(
            names(|it| matches!(it, Permission::OptIn(_))),
            "clock clock-drift delete-pod evict"
        );
    }

    #[test]
    fn a_liveness_probe_lets_any_fault_erase_data() {
        let is_risky = |name, has_liveness_probe| {
            let loss = RestartLoss {
                why: String::new(),
                has_liveness_probe,
            };
            restart_risk(nemeses::find(name).unwrap(), &[loss]).is_some()
        };
        assert!(is_risky("kill", false) && is_risky("cut", true) && is_risky("freeze", true));
        assert!(!is_risky("cut", false));
        assert_eq!(restart_risk(nemeses::find("kill").unwrap(), &[]), None);
    }
}
