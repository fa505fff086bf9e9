//! `--attach`: runs a suite against services that are already running (`docs/attach.md`).
//!
//! This module reads the attach file and decides what may run. `run/attached.rs` has the stages of
//! a run that differ.

mod file;
pub mod health;
pub mod inspect;
pub mod kubernetes;
mod safety;
mod service;
pub mod target;

use std::path::Path;
use std::sync::Arc;

use cluster::{Backend, Machine, Role};
use report::result::Exit;

use self::file::AttachFile;
use self::kubernetes::AttachedPods;

pub use self::service::{Service, quote};
use crate::suite::{self, Cell, Suite, print_error};
use crate::{machines, output};

impl Cell {
    /// Whether the node's services were already running before the cell began.
    pub fn is_attached(&self, node: &str) -> bool {
        self.attach
            .as_ref()
            .is_some_and(|attach| attach.services.contains_key(node))
    }

    /// The Kubernetes pods that the cell tests, if any.
    pub fn attached_pods(&self) -> Option<&AttachedPods> {
        self.attach.as_ref()?.pods.as_ref()
    }
}

/// Where the services run.
enum Servers {
    /// All hosts of a run, and how many of them are servers.
    Hosts(Vec<Machine>, usize),
    Pods(Box<AttachedPods>),
}

impl Servers {
    async fn find(file: &AttachFile, machines: Option<&Path>) -> Result<Servers, Exit> {
        let refuse = |why: &str| {
            output::error(why);
            Exit::Usage
        };
        match (file.pod_selection().map_err(print_error)?, machines) {
            (Some((kubectl, selection)), None) => {
                let pods = AttachedPods::find(kubectl, selection).await;
                Ok(Servers::Pods(pods.map_err(|why| refuse(&why))?.into()))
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
) -> Result<(), Exit> {
    let file = AttachFile::load(path).map_err(print_error)?;
    let servers = Servers::find(&file, machines).await?;
    let mut is_refused = false;
    for cell in &mut suite.cells {
        let roster = cell.roster_with_spares();
        let (assigned, count) = match &servers {
            Servers::Hosts(hosts, count) => (machines::assign_to_nodes(hosts, &roster), *count),
            Servers::Pods(pods) => (Ok(pods.hosts_for(&roster)), pods.names().len()),
        };
        let mut refusals = safety::rejection_reasons(cell, &file, count).map_err(print_error)?;
        match assigned {
            Ok(assigned) => cell.backend = Backend::Machines(assigned),
            Err(why) if refusals.is_empty() => refusals.push(why),
            Err(_) => {}
        }
        for refusal in refusals {
            output::error(format_args!("{}: {refusal}", cell.id));
            is_refused = true;
        }
    }
    if is_refused {
        output::eprintln("hint: `--cell` selects cells; `schism docs attach` lists what can run");
        return Err(Exit::Usage);
    }
    let Some(first) = suite.cells.first() else {
        return Ok(());
    };
    let pods = match servers {
        Servers::Pods(pods) => Some(*pods),
        Servers::Hosts(..) => None,
    };
    let attach = Arc::new(file.to_attached_cluster(first, pods).map_err(print_error)?);
    for cell in &mut suite.cells {
        cell.attach = Some(Arc::clone(&attach));
    }
    if std::mem::take(&mut suite.follow_up) > 0 {
        suite
            .warnings
            .push("`follow-up` is off with `--attach`".to_owned());
    }
    inspect::check_cluster_is_attachable(suite, &attach).await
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
    if let Some(attach) = suite.cells.first().and_then(|cell| cell.attach.as_ref()) {
        if let Some(pods) = &attach.pods {
            output::line(format_args!(
                "required objects:\n{}",
                pods.required_manifest()
            ));
        }
        for (node, services) in attach.services.iter().filter(|_| attach.pods.is_none()) {
            for control in services.iter().map(Service::control) {
                output::line(format_args!(
                    "{node}, {}:\n  stop:  {}\n  start: {}",
                    control.name,
                    control.stop.trim(),
                    control.start.trim()
                ));
            }
        }
        output::line(format_args!(
            "keys: under {}<run>/, removed after each cell",
            attach.key_prefix
        ));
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
        let limit = params::format_ns(drawn.time_limit);
        output::line(format_args!(
            "{}: {} for {limit}, seed {seed}",
            cell.id,
            cell.workload.name()
        ));
        for planned in &drawn.faults {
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
    output::line("dry run: no operation was sent and no fault injected");
    Exit::Passed
}
