//! Renders the services and client commands that run on each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster::{Cluster, ServiceSpec};
use systems::System;
use systems::secrets::Secrets;

use super::layout::Layout;
use crate::run::clients::CLIENT_SERVICE;
use crate::run::error::StageError;
use crate::run::observe::OBSERVER;
use crate::suite::Cell;

/// The program that says which version runs.
pub const VERSION: &str = "version";
/// The command of `[events]`.
pub const EVENTS: &str = ServiceSpec::EVENT_SOURCE;
/// What runs on a server and is no part of the system.
pub const HELPERS: [&str; 3] = [OBSERVER, VERSION, EVENTS];

/// The names of what runs on each node: the system's services, and the client programs.
pub type Programs = BTreeMap<String, Vec<String>>;

/// What runs on each node of a cell.
pub fn running(cell: &Cell, layout: &Layout) -> Programs {
    let mut all: Programs = layout
        .system_nodes()
        .map(|node| (node.clone(), service_names(cell, node)))
        .collect();
    for client in &layout.clients {
        all.insert(client.clone(), vec![CLIENT_SERVICE.to_owned()]);
    }
    all
}

/// The services of the system or resource on a node.
pub fn service_names(cell: &Cell, node: &str) -> Vec<String> {
    cell.definition(node)
        .services_on(node)
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// The path of the running program, which is also client, agent, and the system that we ship.
///
/// # Errors
/// What the system said.
pub fn own_executable() -> Result<String, StageError> {
    let path = cluster::own_program().map_err(StageError::Executable)?;
    Ok(path.display().to_string())
}

/// The same program as the nodes see it.
///
/// # Errors
/// What the system said.
pub fn executable_on(cluster: &Cluster) -> Result<String, StageError> {
    let path = cluster::own_program().map_err(StageError::Executable)?;
    Ok(cluster.seen(&path).display().to_string())
}

/// A script that runs a client program in its folder.
fn in_folder(dir: &Path, line: &str) -> String {
    let dir = dir.display().to_string().replace('\'', "'\\''");
    format!("export NODE_DIR=\"$PWD\"\ncd '{dir}' || exit\n{line}")
}

/// Copies the folder of a system for a run. The nodes of its cluster must see the copy.
///
/// # Errors
/// If it cannot be copied.
pub fn copy(system: &System, dir: &Path) -> Result<PathBuf, StageError> {
    system.folder().write_to(dir)?;
    Ok(dir.canonicalize().unwrap_or_default())
}

/// The script that runs the client program of a system on a node, in the copy of its folder.
///
/// # Errors
/// If its description is wrong.
pub fn client(
    system: &System,
    params: &params::Params,
    dir: &Path,
    cluster: &Cluster,
) -> Result<String, StageError> {
    let line = system.client_line(params, &executable_on(cluster)?)?;
    let line = crate::backend::client_line(system, cluster, line);
    Ok(in_folder(
        &cluster.seen(&dir.canonicalize().unwrap_or_default()),
        &line,
    ))
}

/// A program that a shell runs, which is told these secrets.
pub fn shell(name: &str, script: &str, secrets: &Secrets) -> ServiceSpec {
    ServiceSpec {
        name: name.to_owned(),
        argv: vec!["/bin/sh".to_owned(), "-c".to_owned(), script.to_owned()],
        env: secrets.env().to_vec(),
        log: log_of(name),
    }
}

/// The log of a service, in its node's folder.
pub fn log_of(service: &str) -> String {
    format!("{service}.log")
}
