//! Renders the services and client commands that run on each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{Cluster, ServiceSpec, ShellCommand};
use systems::System;
use systems::secrets::Secrets;

use super::layout::Layout;
use crate::definitions::services::CLIENT_SERVICE;
use crate::definitions::services::service_names;
use crate::definitions::suite::Cell;
use crate::run::error::error_in;
use crate::run::observe::{FURTHER_OBSERVER, OBSERVER};

/// The service name of the script that prints the system's version.
pub const VERSION: &str = "version";
/// The service name of the `[events]` command.
pub const EVENTS: &str = ServiceSpec::EVENT_SOURCE;
/// The harness's own services on a server, which are not part of the system.
pub const HELPERS: [&str; 3] = [OBSERVER, VERSION, EVENTS];

/// Whether a service is one of the [`HELPERS`], or a further process of the observer.
pub fn is_helper(service: &str) -> bool {
    HELPERS.contains(&service) || service.starts_with(FURTHER_OBSERVER)
}

/// The names of the services and client processes on each node.
pub type Programs = BTreeMap<String, Vec<String>>;

/// The services and client processes on each node of a cell.
pub fn programs_by_node(cell: &Cell, layout: &Layout) -> Programs {
    let mut all: Programs = layout
        .system_nodes()
        .map(|node| (node.clone(), service_names(cell, node)))
        .collect();
    for client in layout.clients.iter().filter(|_| cell.command.is_none()) {
        all.insert(client.clone(), vec![CLIENT_SERVICE.to_owned()]);
    }
    all
}

/// The path of the running executable, which also serves as client, agent and conclave.
pub fn own_executable() -> anyhow::Result<String> {
    let path = cluster::own_program().map_err(error_in("cannot locate the schism executable"))?;
    Ok(path.display().to_string())
}

/// The path of the running executable, as the nodes see it.
pub fn own_executable_on_nodes(cluster: &Cluster) -> anyhow::Result<String> {
    let path = PathBuf::from(own_executable()?);
    Ok(cluster.seen(&path).display().to_string())
}

/// Copies a system's directory for a run. The copy must be shared with the cluster's nodes.
pub fn copy_system(system: &System, dir: &Path) -> anyhow::Result<PathBuf> {
    system.folder().write_to(dir)?;
    Ok(dir.canonicalize().unwrap_or_default())
}

/// The script that runs a system's client on a node, in the copy of the system's directory.
pub fn client_script(
    system: &System,
    params: &params::Params,
    dir: &Path,
    cluster: &Cluster,
) -> anyhow::Result<String> {
    let line = system.client_line(params, &own_executable_on_nodes(cluster)?)?;
    Ok(script_in_copy(system, dir, cluster, line))
}

/// The script of the program that reports a server's status: the system's `status`, or its client.
pub fn observer_script(cell: &Cell, dir: &Path, cluster: &Cluster) -> anyhow::Result<String> {
    let system = &cell.system;
    let params = &cell.system_params;
    match system.status_line(params, &own_executable_on_nodes(cluster)?)? {
        Some(line) => Ok(script_in_copy(system, dir, cluster, line)),
        None => client_script(system, params, dir, cluster),
    }
}

/// A script that runs a client command in its system's directory.
fn script_in_copy(system: &System, dir: &Path, cluster: &Cluster, line: String) -> String {
    let line = crate::run::backend::wrap_client_command(system, cluster, line);
    script_in_dir(
        &cluster.seen(&dir.canonicalize().unwrap_or_default()),
        &line,
    )
}

/// A script that runs a client command in a directory of its node.
pub(super) fn script_in_dir(dir: &Path, line: &str) -> String {
    let dir = params::shell::quote(&dir.to_string_lossy());
    format!("export NODE_DIR=\"$PWD\"\ncd {dir} || exit\n{line}")
}

/// A service that runs a shell script, with the secrets in its environment.
pub fn shell_service(name: &str, script: &str, secrets: &Secrets) -> ServiceSpec {
    ServiceSpec {
        name: name.to_owned(),
        argv: vec!["/bin/sh".to_owned(), "-c".to_owned(), script.to_owned()],
        env: secrets.env().to_vec(),
        log: log_file(name),
    }
}

/// The name of a service's log file, in its node's directory.
pub fn log_file(service: &str) -> String {
    format!("{service}.log")
}

/// A script that runs once, with the secrets in its environment.
pub fn shell_command(script: &str, secrets: &Secrets, timeout: Duration) -> ShellCommand {
    ShellCommand {
        script: script.to_owned(),
        env: secrets.env().to_vec(),
        timeout,
    }
}
