//! The stage that starts a client process on each client node.

use std::collections::BTreeMap;

use cluster::{Cluster, ServiceSpec};
use systems::protocol::Hello;
use tokio::sync::mpsc;

use super::clients::{self, Clients};
use super::context::RunContext;
use super::deploy;
use super::journal::{Abort, Journal, abort_in_stage};
use super::system::RunningSystem;
use crate::definitions::services::CLIENT_SERVICE;
use crate::definitions::suite::CellWorkload;

/// Starts the clients and completes their handshakes.
pub(super) async fn connect_clients(
    run: &RunContext,
    cluster: &Cluster,
    system: &RunningSystem,
    journal: &mut Journal,
) -> Result<Clients, Abort> {
    journal.announce_stage("clients");
    let started = start_clients(run, cluster, system).await;
    let clients = started.map_err(abort_in_stage("clients"))?;
    journal.record_success("clients");
    Ok(clients)
}

async fn start_clients(
    run: &RunContext,
    cluster: &Cluster,
    system: &RunningSystem,
) -> anyhow::Result<Clients> {
    let (to_driver, incoming) = mpsc::channel(256);
    let workloads = run.cell.workloads();
    let by_client = run.cell.workload_by_client();
    let mut links = Vec::new();
    let mut launchers = BTreeMap::new();
    let hellos = deploy::hello_of_each_workload(&run.cell, &system.hello);
    // All packets from the node of a command must be its own.
    for (index, name) in run
        .layout
        .clients
        .iter()
        .enumerate()
        .filter(|_| run.cell.command.is_none())
    {
        let node = deploy::find_node(cluster, name)?;
        let CellWorkload { workload, params } = &workloads[by_client[index]];
        let hello = Hello {
            seed: run.stream_seed(name),
            ..hellos[by_client[index]].clone()
        };
        let has_holder = run.layout.vault && by_client[index] == 0;
        let functions = workload.functions(params).into_iter();
        let mut launcher = clients::ClientLauncher::new(
            client_spec(run, cluster, &system.client_script, has_holder)?,
            hello,
            functions.map(|(name, _)| name).collect(),
            index,
            to_driver.clone(),
        );
        let started = launcher.start(node).await;
        links.push(deploy::explain_client_start(node, CLIENT_SERVICE, started).await?);
        launchers.insert(name.clone(), launcher.into());
    }
    Ok(Clients {
        links,
        incoming,
        launchers: launchers.into(),
    })
}

/// The service of a client node: the system's client, behind a lock holder if the workload has a
/// protected resource.
fn client_spec(
    run: &RunContext,
    cluster: &Cluster,
    client: &str,
    has_holder: bool,
) -> anyhow::Result<ServiceSpec> {
    let secrets = run.cell.system.secrets();
    let mut spec = deploy::shell_service(CLIENT_SERVICE, client, secrets);
    if !has_holder {
        return Ok(spec);
    }
    let resource = &run.cell.resource;
    let params = &run.cell.resource_params;
    spec.env.extend_from_slice(resource.secrets().env());
    let dir = run.dir.join(run.cell.resource_dir());
    let resource = deploy::client_script(resource, params, &dir, cluster)?;
    let exe = deploy::own_executable_on_nodes(cluster)?;
    let argv = [&exe, "holder", "--client", client, "--resource", &resource];
    Ok(ServiceSpec {
        argv: argv.map(str::to_owned).to_vec(),
        ..spec
    })
}
