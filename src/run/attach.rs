//! `--attach`: runs a suite against services that are already running (`docs/deploy/attach.md`).
//!
//! This module reads the attach file and decides what may run. `run/attached.rs` has the stages of
//! a run that differ.

mod file;
pub mod inspect;
mod safety;

use std::path::Path;
use std::sync::Arc;

use cluster::{Backend, Machine, Role};
use params::{Params, SpecError};
use records::result::Exit;
use systems::System;

use self::file::AttachFile;
use support::attached::kubernetes::AttachedPods;
use support::error::error_text;

pub use self::safety::{ON_PODS, is_supported_on_pods, network_lack, risk_on_pods};
use crate::definitions::machines;
use crate::definitions::suite::{self, Cell, Suite, Volume, print_error};
use support::attached::service::Service;
use support::attached::service::server_services;
use support::attached::target::AttachedCluster;
use support::output;

impl Cell {
    /// Whether schism does not start the node's services.
    pub fn is_attached(&self, node: &str) -> bool {
        self.cluster.attach.is_some() && self.roster().servers.iter().any(|server| server == node)
    }

    /// The Kubernetes pods that the cell tests, if any.
    pub fn attached_pods(&self) -> Option<&AttachedPods> {
        self.cluster.attach.as_ref()?.pods.as_deref()
    }

    /// Whether the cell's clients write to a cluster with other data, and so need a key prefix.
    pub fn needs_key_prefix(&self) -> bool {
        self.cluster
            .attach
            .as_ref()
            .is_some_and(|attach| !attach.is_deployed())
            && !self.is_observed()
    }
}

/// Where the services run.
enum Servers {
    /// All hosts of a run, and how many of them are servers.
    Hosts(Vec<Machine>, usize),
    Pods(Arc<AttachedPods>),
}

fn refuse(why: impl std::fmt::Display) -> Exit {
    output::error(why);
    Exit::Usage
}

impl Servers {
    async fn find(
        file: &AttachFile,
        machines: Option<&Path>,
        services: &[String],
    ) -> Result<Servers, Exit> {
        match (file.pod_selection().map_err(print_error)?, machines) {
            (Some((kubectl, selection)), None) => {
                let mut allowed = file.settings.allow_faults.iter();
                let may_remove =
                    file.deploys() || allowed.any(|name| safety::removes_pods(name.get_ref()));
                let pods =
                    AttachedPods::find(kubectl, selection, file.dir(), may_remove, services).await;
                Ok(Servers::Pods(Arc::new(
                    pods.map_err(error_text).map_err(refuse)?,
                )))
            }
            (None, Some(machines)) => {
                let listed = machines::load(machines).map_err(print_error)?;
                let servers = file.server_hosts(&listed).map_err(print_error)?;
                let count = servers.len();
                Ok(Servers::Hosts(
                    servers_and_client_hosts(servers, &listed),
                    count,
                ))
            }
            (Some(_), Some(_)) => Err(refuse(
                "the attach file is for Kubernetes: remove `--machines`",
            )),
            (None, None) => Err(refuse(
                "the attach file has `hosts`: list them with `--machines FILE`",
            )),
        }
    }

    fn pods(&self) -> Option<&Arc<AttachedPods>> {
        match self {
            Servers::Pods(pods) => Some(pods),
            Servers::Hosts(..) => None,
        }
    }
}

/// What `doctor` learns from an attach file for Kubernetes.
pub struct FoundPods {
    pub pods: Arc<AttachedPods>,
    /// The built-in system or the directory that the file's `system` names, if there is one.
    pub system: Option<String>,
    /// The file's `system-params`, as `NAME=VALUE`.
    pub system_params: Vec<String>,
    pub allowed_faults: Vec<String>,
}

/// Checks the permissions and the pods of an attach file for Kubernetes.
///
/// # Errors
/// The exit code, after the reasons have been printed.
pub async fn find_pods(path: &Path) -> Result<FoundPods, Exit> {
    let file = AttachFile::load(path).map_err(print_error)?;
    if file.kubernetes().is_none() {
        return Err(refuse(
            "the attach file has no `[kubernetes]`: check SSH hosts with `--machines`",
        ));
    }
    let servers = Servers::find(&file, None, &[]).await?;
    let name = &file.settings.system;
    let is_system = |dir: &std::path::PathBuf| System::load(dir).is_ok_and(|it| it.name() == name);
    let own = [file.dir().join(name), file.dir()]
        .into_iter()
        .find(is_system);
    let allowed = file.settings.allow_faults.iter();
    Ok(FoundPods {
        pods: servers.pods().cloned().ok_or(Exit::Usage)?,
        system: (own.map(|dir| dir.display().to_string()))
            .or_else(|| systems::find(name).map(|_| name.clone())),
        system_params: file.system_params_as_flags(),
        allowed_faults: allowed.map(|name| name.get_ref().clone()).collect(),
    })
}

/// Points cells at the cluster in an attach file.
pub struct Attacher {
    file: AttachFile,
    servers: Servers,
}

impl Attacher {
    /// Assigns a cell's nodes to the cluster, and returns the reasons why it cannot run there.
    pub fn assign(&self, cell: &mut Cell) -> Result<Vec<String>, SpecError> {
        let pods = self.servers.pods().map(Arc::as_ref);
        if cell.schedule.draws_all_faults {
            safety::narrow_random_faults(cell, &self.file, pods)?;
        }
        let roster = cell.roster_with_spares();
        let (assigned, count) = match &self.servers {
            Servers::Hosts(hosts, count) => (machines::assign_to_nodes(hosts, &roster), *count),
            Servers::Pods(pods) => (Ok(pods.hosts_for(&roster)), pods.names().len()),
        };
        let mut refusals = safety::rejection_reasons(cell, &self.file, count, pods)?;
        if cell.cluster.volume != Volume::default() {
            refusals.push(
                "running services keep their data and links: remove `data` and `bandwidth`"
                    .to_owned(),
            );
        }
        match assigned {
            Ok(assigned) => cell.cluster.backend = Backend::Machines(assigned),
            Err(why) if refusals.is_empty() => refusals.push(why.to_string()),
            Err(_) => {}
        }
        Ok(refusals)
    }

    fn assign_all(&self, suite: &mut Suite) -> Result<(), Exit> {
        let mut is_refused = false;
        for cell in &mut suite.cells {
            for refusal in self.assign(cell).map_err(print_error)? {
                output::error(format_args!("{}: {refusal}", cell.id));
                is_refused = true;
            }
        }
        if is_refused {
            // Only `run` has several cells here, and the flag that selects them.
            if suite.cells.len() > 1 {
                output::eprintln("hint: `--cell` selects cells");
            }
            output::eprintln("hint: `schism docs attach` lists what can run");
            return Err(Exit::Usage);
        }
        Ok(())
    }
}

/// The system parameters that an attach file states. Errors are printed.
pub fn stated_params(path: &Path, system: &System) -> Result<Params, Exit> {
    let file = AttachFile::load(path).map_err(print_error)?;
    file.system_params(system).map_err(print_error)
}

/// Likewise for a search, which needs `deploy`.
///
/// # Errors
/// The exit code, after the reasons have been printed.
pub fn params_for_search(path: &Path, system: &System) -> Result<Params, Exit> {
    let file = AttachFile::load(path).map_err(print_error)?;
    if !file.deploys() {
        return Err(refuse(
            "a search needs a fresh cluster for each run: add `deploy` to `[kubernetes]`; see `schism docs kubernetes`",
        ));
    }
    file.system_params(system).map_err(print_error)
}

/// Points the cells at the cluster in the attach file, and inspects that cluster without changing
/// it.
///
/// # Errors
/// The exit code, after the reasons have been printed.
pub async fn retarget_suite(
    suite: &mut Suite,
    path: &Path,
    machines: Option<&Path>,
) -> Result<Attacher, Exit> {
    let file = AttachFile::load(path).map_err(print_error)?;
    let mut systems = suite.cells.iter().map(|cell| &cell.system);
    let system = systems
        .find(|system| system.name() == file.settings.system)
        .cloned();
    let services = system.as_deref().map(server_services).unwrap_or_default();
    let servers = Servers::find(&file, machines, &services).await?;
    let attacher = Attacher { file, servers };
    attacher.assign_all(suite)?;
    let Some(first) = suite.cells.first() else {
        return Ok(attacher);
    };
    let attach = attacher
        .file
        .to_attached_cluster(first, attacher.servers.pods().cloned());
    let attach: Arc<AttachedCluster> = Arc::new(attach.map_err(print_error)?);
    // The cells of one definition share its secrets, so that their commands run only once.
    let mut extended: Vec<(Arc<System>, Arc<System>)> = Vec::new();
    for cell in &mut suite.cells {
        let known = extended
            .iter()
            .find(|(own, _)| Arc::ptr_eq(own, &cell.system));
        let system = match known {
            Some((_, system)) => Arc::clone(system),
            None => attacher
                .file
                .extend_system(&cell.system)
                .map_err(print_error)?,
        };
        extended.push((
            std::mem::replace(&mut cell.system, Arc::clone(&system)),
            system,
        ));
        cell.cluster.attach = Some(Arc::clone(&attach));
    }
    if !std::mem::take(&mut suite.follow_up).is_zero() {
        suite.warn("`follow-up` is off with `--attach`".to_owned());
    }
    inspect::check_cluster_is_attachable(suite, &attach).await?;
    // The inspection may have found that a fault is not supported.
    attacher.assign_all(suite)?;
    for cell in suite.cells.iter().filter(|it| it.schedule.draws_all_faults) {
        let names = cell.nemesis.random_faults.join(", ");
        suite
            .warnings
            .push(cell.warning(format!("on this cluster, `faults = \"all\"` means {names}")));
    }
    Ok(attacher)
}

/// The servers, and the other hosts restricted to the client role.
fn servers_and_client_hosts(mut servers: Vec<Machine>, listed: &[Machine]) -> Vec<Machine> {
    let others = listed.iter().filter(|host| {
        !servers.contains(host) && (host.roles.is_empty() || host.roles.contains(&Role::Client))
    });
    let clients: Vec<Machine> = others
        .map(|host| Machine {
            roles: vec![Role::Client],
            ..host.clone()
        })
        .collect();
    servers.extend(clients);
    servers
}

/// Prints what a suite would do to the cluster.
pub fn print_dry_run(suite: &Suite, seed: Option<u64>) -> Exit {
    let seed = seed.unwrap_or_else(suite::fresh_seed);
    for warning in &suite.warnings {
        output::eprintln(format_args!("warning: {warning}"));
    }
    if let Some(attach) = suite
        .cells
        .first()
        .and_then(|cell| cell.cluster.attach.as_ref())
    {
        if let Some(pods) = &attach.pods {
            output::line(format_args!(
                "required objects:\n{}",
                pods.required_manifest()
            ));
        }
        for (node, services) in &attach.services {
            for control in services.iter().map(Service::control) {
                output::line(format_args!(
                    "{node}, {}:\n  stop:  {}\n  start: {}",
                    control.name,
                    control.stop.trim(),
                    control.start.trim()
                ));
            }
        }
        if suite.cells.iter().any(Cell::needs_key_prefix) {
            output::line(format_args!(
                "keys: under {}<run>/, removed after each cell",
                attach.key_prefix
            ));
        }
    }
    for cell in &suite.cells {
        let seed = cell.seed.unwrap_or(seed);
        let drawn = match cell.with_drawn_plan(seed) {
            Ok(drawn) => drawn,
            Err(error) => {
                output::error(format_args!("{}: {error}", cell.id));
                return Exit::Usage;
            }
        };
        let limit = params::format_ns(drawn.times.time_limit);
        output::line(format_args!(
            "{}: {} for {limit}, seed {seed}",
            cell.id,
            cell.workload.name()
        ));
        for planned in &drawn.nemesis.faults {
            let when = if planned.trigger.is_some() {
                "on its trigger, after"
            } else {
                "at"
            };
            let lasts = planned
                .for_ns
                .map_or("the rest of the run".to_owned(), params::format_ns);
            output::line(format_args!(
                "  {when} {}: {} {} for {lasts}",
                params::format_ns(planned.at_ns),
                planned.fault.name(),
                planned.target()
            ));
        }
    }
    output::line("dry run: nothing was written, and no fault injected");
    Exit::Passed
}
