//! Checks before a suite runs that the hosts have the optional capabilities that its faults need,
//! that its systems are installed, and that their clients support the required functions.

pub mod actions;
pub mod clients;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{Backend, CUT_LINKS, MACHINE_CLOCK, Machine, NODE_NETWORKS, SLOW_LINKS, WALL_CLOCKS};
use nemeses::{Capabilities, Capability};
use params::{Params, SpecError};
use systems::System;
use systems::look::{LookError, SystemInfo};

use crate::definitions::machines;
use crate::definitions::suite::{Cell, Suite, Warning, needs_pods};
use crate::run::backend::probe_system;
use crate::run::own_executable;

/// Why other backends refuse a fault on pods.
pub const NEEDS_PODS: &str = "it needs `--attach` with Kubernetes pods";

/// The fault capabilities of a host with these probe results. Setting the system clock is supported
/// only if it was probed, which requires a host dedicated to one node.
pub fn fault_capabilities(found: &[cluster::Capability]) -> Capabilities {
    let mut can = Capabilities::all();
    if found.iter().all(|one| one.name != MACHINE_CLOCK) {
        let reason = "the nodes share this host's clock, which is never set";
        let change = "use `--backend vm` or `--machines`, or the fault `clock`, which skews the clock per process";
        can = can.without(Capability::MachineClock, reason, Some(change.into()));
    }
    // Only SSH hosts are probed for netem; all other backends have the switch.
    if found.iter().any(|one| one.name == SLOW_LINKS) {
        let reason = "duplication, reordering, bandwidth limits and latency by port need the emulated network";
        let change = "use the local, docker or vm backend instead of SSH hosts";
        can = can.without(Capability::Shape, reason, Some(change.into()));
    }
    for lack in found.iter().filter(|one| !one.works) {
        let lost: &[Capability] = match lack.name.as_str() {
            WALL_CLOCKS => &[Capability::Clock],
            MACHINE_CLOCK => &[Capability::MachineClock],
            CUT_LINKS => &[Capability::Cut, Capability::Lose],
            SLOW_LINKS => &[Capability::Delay],
            _ => &[],
        };
        for &lost in lost {
            can = can.without(lost, &lack.found, lack.remedy.clone());
        }
    }
    can
}

/// One message for each fault of a suite that its nodes cannot inject. Hosts are probed only if a
/// fault needs an optional capability.
pub async fn unsupported_faults(suite: &Suite) -> Vec<Warning> {
    let mut refusals: Vec<Warning> = suite.cells.iter().flat_map(shared_clock_errors).collect();
    for cell in cells_without_pods(suite) {
        let faults = cell
            .possible_faults()
            .filter(|(fault, _)| needs_pods(fault));
        let names = BTreeSet::from_iter(faults.map(|(fault, _)| fault.name()));
        refusals.extend(names.iter().map(|name| {
            Warning::new(
                Some(&cell.id),
                format!("cannot inject `{name}` here: {NEEDS_PODS}"),
            )
        }));
    }
    for cell in &suite.cells {
        let is_remote = matches!(cell.cluster.backend, Backend::Machines(_));
        let needs_names =
            cell.uses_names() || cell.has_fault_that_needs(nemeses::Requirement::Names);
        let lacks = [
            (
                is_remote && !cell.tapped_clients().is_empty(),
                "steps and conversations need the emulated network",
            ),
            (
                is_remote && cell.has_fault_that_needs(nemeses::Requirement::Switch),
                "`connection-limit` needs the emulated network",
            ),
            (
                needs_names && cell.cluster.backend != Backend::Local,
                "`by-name`, `dns` and `new-address` need the cluster's DNS",
            ),
            (
                cell.cluster.attach.is_some() && cell.has_function_trigger(),
                "function triggers need processes that schism starts",
            ),
        ];
        refusals.extend(
            lacks.iter().filter(|it| it.0).map(|(_, why)| {
                Warning::new(Some(&cell.id), format!("{why}: use the local backend"))
            }),
        );
    }
    refusals.extend(faults_unsupported_locally(suite).await);
    refusals.extend(faults_unsupported_over_ssh(suite).await);
    if refusals.is_empty() {
        refusals = actions::unsupported_actions(suite).await;
    }
    refusals
}

fn cells_without_pods(suite: &Suite) -> impl Iterator<Item = &Cell> {
    suite.cells.iter().filter(|it| it.attached_pods().is_none())
}

/// The faults that the SSH hosts cannot inject. The hosts are probed only if a fault needs an
/// optional capability.
async fn faults_unsupported_over_ssh(suite: &Suite) -> Vec<Warning> {
    let needs_more = |cell: &Cell| {
        let agents = [Capability::Freeze, Capability::Kill, Capability::Restart];
        cell.possible_faults().any(|(fault, params)| {
            let needed = Capability::needed_by(fault, &params);
            needed.iter().any(|needed| !agents.contains(needed))
        })
    };
    let mut machines: Vec<Machine> = Vec::new();
    for cell in cells_without_pods(suite).filter(|cell| needs_more(cell)) {
        machines.extend_from_slice(machines::hosts_of(cell));
    }
    if machines.is_empty() {
        return Vec::new();
    }
    machines.sort_by(|a, b| a.name().cmp(b.name()));
    machines.dedup();
    let probes = match cluster::look(&machines).await {
        Ok(probes) => probes,
        Err(error) => return vec![Warning::new(None, error)],
    };
    let mut refusals: BTreeMap<Warning, Vec<&str>> = BTreeMap::new();
    for (machine, found) in machines.iter().zip(probes) {
        // An unusable host is reported when its node is created.
        let Ok(found) = found else { continue };
        for cell in &suite.cells {
            if machines::hosts_of(cell).contains(machine) {
                for why in capability_errors(cell, &host_capabilities(cell, &found)) {
                    refusals.entry(why).or_default().push(machine.name());
                }
            }
        }
    }
    let refusals = refusals.into_iter();
    refusals
        .map(|(why, machines)| Warning {
            message: format!("{}: {}", machines.join(", "), why.message),
            ..why
        })
        .collect()
}

/// The fault capabilities of an SSH host, given how the nodes of a cell share hosts.
fn host_capabilities(cell: &Cell, found: &[cluster::Capability]) -> Capabilities {
    let mut can = fault_capabilities(found);
    let lack = found
        .iter()
        .find(|one| one.name == NODE_NETWORKS && !one.works);
    if let Some(lack) = lack.filter(|_| !machines::nodes_needing_namespaces(cell).is_empty()) {
        let reason = format!("nodes that share a host need VXLAN: {}", lack.found);
        for lost in machines::LINK_CAPABILITIES {
            can = can.without(lost, &reason, lack.remedy.clone());
        }
    }
    can
}

/// One error for each fault that would set a system clock that several nodes share.
fn shared_clock_errors(cell: &Cell) -> Vec<Warning> {
    let assigned = match &cell.cluster.backend {
        Backend::Machines(assigned) => assigned,
        Backend::Containers(_) => return capability_errors(cell, &fault_capabilities(&[])),
        Backend::Local | Backend::Guests(_) => return Vec::new(),
    };
    let roster = cell.roster_with_spares();
    let names: Vec<&str> = roster.names().collect();
    let Some((one, other, machine)) = machines::find_shared_host(assigned, &names) else {
        return Vec::new();
    };
    let reason = format!("{one} and {other} share the host {machine}");
    let change = Some(format!("list {} hosts", names.len()).as_str().into());
    let capabilities = Capabilities::all().without(Capability::MachineClock, &reason, change);
    capability_errors(cell, &capabilities)
}

async fn faults_unsupported_locally(suite: &Suite) -> Vec<Warning> {
    let needs_clock = |cell: &Cell| {
        cell.possible_faults().any(|(fault, params)| {
            let needed = Capability::needed_by(fault, &params);
            needed.contains(&Capability::Clock) || needed.contains(&Capability::MachineClock)
        })
    };
    let is_local = |cell: &&Cell| cell.cluster.backend == Backend::Local;
    let cells = || suite.cells.iter().filter(is_local);
    if !cells().any(needs_clock) {
        return Vec::new();
    }
    let capabilities = match cluster::capabilities(None).await {
        Ok(found) => fault_capabilities(&found),
        Err(error) => {
            return vec![Warning::new(
                None,
                format!("cannot probe this host's capabilities: {error}"),
            )];
        }
    };
    cells()
        .flat_map(|cell| capability_errors(cell, &capabilities))
        .collect()
}

/// One message for each distinct fault of a cell that needs a missing capability.
fn capability_errors(cell: &Cell, capabilities: &Capabilities) -> Vec<Warning> {
    let refused: BTreeSet<Warning> = cell
        .possible_faults()
        .flat_map(|(fault, params)| nemeses::refuse(fault, &params, capabilities))
        .map(|refused| Warning::new(Some(&cell.id), refused))
        .collect();
    refused.into_iter().collect()
}

/// Problems with a suite's systems that prevent its cells from running.
#[derive(Debug, Default)]
pub struct SystemProblems {
    /// The probe error of each system that is not installed, by name.
    pub missing: BTreeMap<String, String>,
    /// The other probe errors.
    pub refusals: Vec<String>,
    /// Functions that cells need and clients lack, and outdated declarations of functions.
    pub errors: Vec<SpecError>,
}

impl SystemProblems {
    /// Records the problems that a system's probe revealed, and returns its result if it succeeded.
    fn record_probe(
        &mut self,
        system: &System,
        params: &Params,
        probed: Result<SystemInfo, LookError>,
    ) -> Option<SystemInfo> {
        let name = configuration_name(system, params);
        let why = |error: &LookError| system.secrets().hide(error.to_string());
        match &probed {
            Ok(info) => {
                self.errors
                    .extend(system.check_functions(&info.client).err());
                let mismatch = system.check_version(params, &info.version).err();
                self.refusals
                    .extend(mismatch.map(|why| format!("{name}: {why}")));
            }
            Err(error @ LookError::Version { .. }) => drop(self.missing.insert(name, why(error))),
            Err(error) => self.refusals.push(format!("{name}: {}", why(error))),
        }
        probed.ok()
    }

    /// Whether a cell's system or protected resource is not installed.
    pub fn is_uninstalled(&self, cell: &Cell) -> bool {
        let mut systems = system_configurations(cell).into_iter();
        systems.any(|(system, params)| {
            self.missing
                .contains_key(&configuration_name(system, &params))
        })
    }
}

/// The name of a system, with the version that the parameters select.
fn configuration_name(system: &System, params: &Params) -> String {
    match system.selected_version(params) {
        Some(version) => format!("{}@{version}", system.name()),
        None => system.name().to_owned(),
    }
}

/// The system and the custom resource of a cell, with each set of parameters that they run with.
pub fn system_configurations(cell: &Cell) -> Vec<(&Arc<System>, Params)> {
    let mut tested = vec![(&cell.system, cell.system_params.clone())];
    if cell.has_resource() && !cell.resource.is_built_in() {
        tested.push((&cell.resource, cell.resource_params.clone()));
    }
    let mut params = cell.system_params.clone();
    for fault in cell
        .nemesis
        .faults
        .iter()
        .filter(|fault| fault.system_params != Params::default())
    {
        params = params.merged(&fault.system_params);
        tested.push((&cell.system, params.clone()));
    }
    tested
}

/// Probes the systems of a suite for missing programs, and for client functions that cells need.
pub async fn probe_systems(suite: &Suite) -> SystemProblems {
    let mut problems = SystemProblems::default();
    let exe = match own_executable() {
        Ok(exe) => exe,
        Err(error) => {
            problems.refusals.push(error.to_string());
            return problems;
        }
    };
    let mut probes: Vec<(_, Option<SystemInfo>)> = Vec::new();
    for cell in &suite.cells {
        // Clients on other hosts can be probed only once their nodes exist.
        if matches!(
            cell.cluster.backend,
            Backend::Machines(_) | Backend::Guests(_)
        ) {
            let declared = cell.system.functions();
            let lacks = declared.map(|can| clients::check_system_functions(suite, cell, &can));
            problems.errors.extend(lacks.unwrap_or_default());
            continue;
        }
        for (at, (system, params)) in system_configurations(cell).into_iter().enumerate() {
            let key = (system.name(), params.clone(), &cell.cluster.backend);
            let info = if let Some((_, info)) = probes.iter().find(|it| it.0 == key) {
                info.clone()
            } else {
                let within = Duration::from_nanos(cell.times.start_within);
                let probed = probe_system(&cell.cluster.backend, system, &params, &exe, within);
                let info = problems.record_probe(system, &params, probed.await);
                probes.push((key, info.clone()));
                info
            };
            let Some(info) = info else { continue };
            let can = &info.client.can;
            let errors = &mut problems.errors;
            if at == 0 {
                errors.extend(clients::check_system_functions(suite, cell, can));
            } else if Arc::ptr_eq(system, &cell.resource) {
                errors.extend(clients::check_resource_functions(suite, cell, can));
            }
        }
    }
    // Cells with different parameters usually fail alike.
    let mut seen = BTreeSet::new();
    problems.refusals.retain(|it| seen.insert(it.clone()));
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::suite::default_params;

    fn capabilities_from_one_probe(capability: &str, works: bool) -> Capabilities {
        fault_capabilities(&[cluster::Capability {
            name: capability.to_owned(),
            works,
            optional: true,
            tried: String::new(),
            found: "ptrace of 2: EPERM".to_owned(),
            remedy: Some("let it".into()),
        }])
    }

    #[test]
    fn ssh_hosts_reject_only_faults_that_need_the_emulated_network() {
        let host = capabilities_from_one_probe(SLOW_LINKS, true);
        let emulated = fault_capabilities(&[]);
        for (name, port, refusals) in [
            ("cut", "80", 0),
            ("lossy", "80", 0),
            ("slow", "", 0),
            ("slow", "80", 1),
            ("duplicate", "", 1),
            ("reorder", "", 1),
            ("bandwidth", "", 1),
        ] {
            let fault = nemeses::find(name).unwrap();
            let given = [("port".to_owned(), port.into())];
            let params = Params::resolve(&nemeses::declared(fault), given).unwrap();
            let refused_on = |host| nemeses::refuse(fault, &params, host);
            assert_eq!(refused_on(&host).len(), refusals, "{name}");
            assert_eq!(refused_on(&emulated), []);
        }
    }

    #[test]
    fn host_that_cannot_skew_clocks_refuses_only_clock_faults() {
        let refused = |works, name| {
            let fault = nemeses::find(name).unwrap();
            let host = capabilities_from_one_probe(WALL_CLOCKS, works);
            let refused = nemeses::refuse(fault, &default_params(fault), &host);
            refused.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(refused(true, "clock"), Vec::<String>::new());
        assert_eq!(refused(false, "freeze"), Vec::<String>::new());
        assert_eq!(
            refused(false, "clock"),
            ["the fault `clock` cannot skew wall clocks here: ptrace of 2: EPERM; let it"]
        );
        // Setting this host's clock was not probed.
        let machine_clock = refused(true, "machine-clock");
        assert!(machine_clock[0].contains("which is never set; use `--backend vm`"));
    }
}
