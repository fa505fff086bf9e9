//! Checks before a suite runs that the hosts have the optional capabilities that its faults need,
//! that its systems are installed, and that their clients support the required functions.

pub mod actions;
pub mod clients;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::{Backend, CUT_LINKS, MACHINE_CLOCK, Machine, NODE_NETWORKS, SLOW_LINKS, WALL_CLOCKS};
use nemeses::{Capabilities, Capability, Fault};
use params::{Params, SpecError};
use systems::System;
use systems::look::{LookError, SystemInfo};

use crate::run::own_executable;
use crate::suite::{Cell, Suite};
use crate::{backend, machines};

/// What faults lack on a machine of which this was found out. Whether its clock may be set is tried
/// only where it is a node's own.
pub fn of(found: &[cluster::Capability]) -> Capabilities {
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

/// The parameters of a fault of which none was given.
pub fn defaults(fault: &dyn Fault) -> Params {
    Params::resolve(&nemeses::declared(fault), []).unwrap_or_default()
}

/// What the nodes of a suite cannot do of what its faults need. What this machine can do is tried
/// only if one of them needs what not every machine can do.
pub async fn refuse(suite: &Suite) -> Vec<String> {
    let mut refusals: Vec<String> = suite.cells.iter().flat_map(refuse_shared).collect();
    refusals.extend(refuse_here(suite).await);
    refusals.extend(refuse_there(suite).await);
    if refusals.is_empty() {
        refusals = actions::refuse(suite).await;
    }
    refusals
}

/// What machines cannot do. They are asked only if a fault needs what not every machine can do.
async fn refuse_there(suite: &Suite) -> Vec<String> {
    let needs_more = |cell: &Cell| {
        let agents = [Capability::Freeze, Capability::Kill, Capability::Restart];
        cell.possible_faults().any(|(fault, params)| {
            let needed = Capability::needed_for(fault.effect(&params));
            needed.iter().any(|needed| !agents.contains(needed))
        })
    };
    let mut machines: Vec<Machine> = Vec::new();
    for cell in suite.cells.iter().filter(|cell| needs_more(cell)) {
        if let Backend::Machines(assigned) = &cell.backend {
            machines.extend(assigned.iter().cloned());
        }
    }
    if machines.is_empty() {
        return Vec::new();
    }
    machines.sort_by(|a, b| a.name().cmp(b.name()));
    machines.dedup();
    let looks = match cluster::look(&machines).await {
        Ok(looks) => looks,
        Err(error) => return vec![error.to_string()],
    };
    let mut refusals: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (machine, found) in machines.iter().zip(looks) {
        // One that cannot be used says so when its node is to be made.
        let Ok(found) = found else { continue };
        for cell in &suite.cells {
            if matches!(&cell.backend, Backend::Machines(all) if all.contains(machine)) {
                for why in refused(cell, &on_host(cell, &found)) {
                    refusals.entry(why).or_default().push(machine.name());
                }
            }
        }
    }
    let refusals = refusals.into_iter();
    refusals
        .map(|(why, machines)| format!("{}: {why}", machines.join(", ")))
        .collect()
}

/// What faults can do on an SSH host, given how the nodes of a cell share hosts.
fn on_host(cell: &Cell, found: &[cluster::Capability]) -> Capabilities {
    let mut can = of(found);
    let lack = found
        .iter()
        .find(|one| one.name == NODE_NETWORKS && !one.works);
    if let Some(lack) = lack.filter(|_| !machines::isolated(cell).is_empty()) {
        let reason = format!("nodes that share a host need VXLAN: {}", lack.found);
        for lost in machines::LINK_CAPABILITIES {
            can = can.without(lost, &reason, lack.remedy.clone());
        }
    }
    can
}

/// Refuses to set a system clock that several nodes share.
fn refuse_shared(cell: &Cell) -> Vec<String> {
    let assigned = match &cell.backend {
        Backend::Machines(assigned) => assigned,
        Backend::Containers(_) => return refused(cell, &of(&[])),
        Backend::Local | Backend::Guests(_) => return Vec::new(),
    };
    let roster = cell.roster_with_spares();
    let names: Vec<&str> = roster.names().collect();
    let Some((one, other, machine)) = machines::shared(assigned, &names) else {
        return Vec::new();
    };
    let reason = format!("{one} and {other} share the host {machine}");
    let change = Some(format!("list {} hosts", names.len()).as_str().into());
    let capabilities = Capabilities::all().without(Capability::MachineClock, &reason, change);
    refused(cell, &capabilities)
}

async fn refuse_here(suite: &Suite) -> Vec<String> {
    let needs_clock = |cell: &Cell| {
        cell.possible_faults().any(|(fault, params)| {
            let needed = Capability::needed_for(fault.effect(&params));
            needed.contains(&Capability::Clock) || needed.contains(&Capability::MachineClock)
        })
    };
    let is_local = |cell: &&Cell| cell.backend == Backend::Local;
    let cells = || suite.cells.iter().filter(is_local);
    if !cells().any(needs_clock) {
        return Vec::new();
    }
    let capabilities = match cluster::capabilities(None).await {
        Ok(found) => of(&found),
        Err(error) => return vec![format!("cannot probe this host's capabilities: {error}")],
    };
    cells()
        .flat_map(|cell| refused(cell, &capabilities))
        .collect()
}

/// The faults of a cell that need more than there is, each once.
fn refused(cell: &Cell, capabilities: &Capabilities) -> Vec<String> {
    let refused: BTreeSet<String> = cell
        .possible_faults()
        .flat_map(|(fault, params)| nemeses::refuse(fault, &params, capabilities))
        .map(|refused| format!("{}: {refused}", cell.id))
        .collect();
    refused.into_iter().collect()
}

/// Problems with a suite's systems that prevent its cells from running.
#[derive(Debug, Default)]
pub struct SystemProblems {
    /// Systems that are not installed here, by name, and what was tried.
    pub missing: BTreeMap<String, String>,
    /// What is wrong with others.
    pub refusals: Vec<String>,
    /// Functions that cells need and clients lack, and outdated declarations of functions.
    pub errors: Vec<SpecError>,
}

impl SystemProblems {
    /// Whether a cell needs something that is not installed.
    pub fn lacks(&self, cell: &Cell) -> bool {
        let names = tested(cell).into_iter().map(|(system, _)| system.name());
        names
            .into_iter()
            .any(|name| self.missing.contains_key(name))
    }
}

/// The folders that a cell runs, with their parameters.
fn tested(cell: &Cell) -> Vec<(&System, Params)> {
    let mut tested = vec![(&*cell.system, cell.system_params.clone())];
    if cell.has_vault() && !cell.resource.is_built_in() {
        tested.push((&cell.resource, cell.resource_params.clone()));
    }
    let mut params = cell.system_params.clone();
    for fault in cell
        .faults
        .iter()
        .filter(|fault| fault.system_params != Params::default())
    {
        params = params.merged(&fault.system_params);
        tested.push((&cell.system, params.clone()));
    }
    tested
}

/// Which systems of a suite cannot be tested here, or not so: their programs are missing, or their
/// clients do not know what a cell needs.
pub async fn try_systems(suite: &Suite) -> SystemProblems {
    let mut unfit = SystemProblems::default();
    let exe = match own_executable() {
        Ok(exe) => exe,
        Err(error) => {
            unfit.refusals.push(error.to_string());
            return unfit;
        }
    };
    let mut looks: Vec<(&System, (Params, &Backend), Option<SystemInfo>)> = Vec::new();
    for cell in &suite.cells {
        // The clients of other hosts can be asked only once their nodes exist.
        if matches!(cell.backend, Backend::Machines(_) | Backend::Guests(_)) {
            let declared = cell.system.functions();
            let lacks = declared.map(|can| clients::system_lacks(suite, cell, &can));
            unfit.errors.extend(lacks.unwrap_or_default());
            continue;
        }
        for (at, (system, params)) in tested(cell).into_iter().enumerate() {
            let same = |(other, with, _): &&(&System, (Params, &Backend), _)| {
                other.name() == system.name() && with.0 == params && with.1 == &cell.backend
            };
            let seen = if let Some((_, _, seen)) = looks.iter().find(same) {
                seen.clone()
            } else {
                let within = Duration::from_nanos(cell.start_within);
                let seen = match backend::look(&cell.backend, system, &params, &exe, within).await {
                    Ok(seen) => {
                        unfit
                            .errors
                            .extend(system.check_functions(&seen.client).err());
                        Some(seen)
                    }
                    Err(error) => {
                        let why = system.secrets().hide(error.to_string());
                        let name = system.name().to_owned();
                        match error {
                            LookError::Version { .. } => drop(unfit.missing.insert(name, why)),
                            _ => unfit.refusals.push(format!("{name}: {why}")),
                        }
                        None
                    }
                };
                looks.push((system, (params, &cell.backend), seen.clone()));
                seen
            };
            let Some(seen) = seen else { continue };
            let can = &seen.client.can;
            if at == 0 {
                unfit.errors.extend(clients::system_lacks(suite, cell, can));
            } else if std::ptr::eq(system, &*cell.resource) {
                unfit
                    .errors
                    .extend(clients::resource_lacks(suite, cell, can));
            }
        }
    }
    unfit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_hosts_refuse_only_the_link_faults_that_need_the_switch() {
        let host = of(&[cluster::Capability {
            name: SLOW_LINKS.to_owned(),
            works: true,
            optional: true,
            tried: String::new(),
            found: String::new(),
            remedy: None,
        }]);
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
            assert_eq!(
                nemeses::refuse(fault, &params, &host).len(),
                refusals,
                "{name}"
            );
            assert_eq!(nemeses::refuse(fault, &params, &of(&[])), []);
        }
    }

    #[test]
    fn a_machine_that_cannot_move_clocks_refuses_the_fault_and_no_other() {
        let found = |works| cluster::Capability {
            name: WALL_CLOCKS.to_owned(),
            works,
            optional: true,
            tried: String::new(),
            found: "ptrace of 2: EPERM".to_owned(),
            remedy: Some("let it".into()),
        };
        let refused = |works, name| {
            let fault = nemeses::find(name).unwrap();
            let refused = nemeses::refuse(fault, &defaults(fault), &of(&[found(works)]));
            refused.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(refused(true, "clock"), Vec::<String>::new());
        assert_eq!(refused(false, "freeze"), Vec::<String>::new());
        assert_eq!(
            refused(false, "clock"),
            ["the fault `clock` cannot skew wall clocks here: ptrace of 2: EPERM; let it"]
        );
        // Nobody has tried to set the clock of this machine.
        let machine_clock = refused(true, "machine-clock");
        assert!(machine_clock[0].contains("which is never set; use `--backend vm`"));
    }
}
