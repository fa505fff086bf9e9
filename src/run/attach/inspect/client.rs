//! Checks the system's client before it may write to an attached cluster.

use std::path::Path;

use anyhow::anyhow;
use cluster::Cluster;
use records::result::Exit;
use systems::protocol::{CHECK_ACCESS, DELETE_PREFIX, Hello, KEY_PREFIX};

use crate::definitions::suite::Cell;
use crate::run::client_session::{ClientSession, ErrorCode, Request, Response};
use crate::run::clients::HELLO_WITHIN;
use crate::run::deploy::{self, Layout};
use support::attached::script::COMMAND_WITHIN;
use support::attached::target::AttachedCluster;
use support::error::Failure;

fn hello_with_prefix(cell: &Cell, attach: &AttachedCluster, cluster: &Cluster) -> Hello {
    let mut hello = Layout::new(cell).client_hello(cell, cluster);
    let prefix = cell.needs_key_prefix().then(|| attach.fresh_key_prefix());
    (hello.params).insert(KEY_PREFIX.to_owned(), prefix.unwrap_or_default().into());
    hello
}

/// Starts the client on the first node, as the service `name`.
async fn start_client(
    cell: &Cell,
    cluster: &Cluster,
    system_dir: &Path,
    name: &str,
    hello: &Hello,
) -> anyhow::Result<ClientSession> {
    let script = deploy::client_script(&cell.system, &cell.system_params, system_dir, cluster)?;
    let node = &cluster.nodes()[0];
    let spec = deploy::shell_service(name, &script, cell.system.secrets());
    let started = ClientSession::start(node, &spec, hello, HELLO_WITHIN).await;
    deploy::explain_client_start(node, name, started).await
}

/// Checks that the client starts and, if necessary, supports key prefixes. It gets no real server
/// addresses, because it might write during its handshake. Returns whether it can check its access.
pub(super) async fn check_client(
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &Cluster,
    system_dir: &Path,
) -> Result<bool, Failure> {
    let mut hello = hello_with_prefix(cell, attach, cluster);
    for node in &mut hello.nodes {
        node.addr = "127.0.0.1:0".to_owned();
    }
    let client = start_client(cell, cluster, system_dir, "client", &hello).await?;
    if cell.needs_key_prefix() && !client.supports(DELETE_PREFIX) {
        return Err(Failure::usage(anyhow!(
            "the client of {} does not support `{DELETE_PREFIX}`, so it may overwrite existing keys; see `schism docs attach`",
            cell.system.name()
        )));
    }
    Ok(client.supports(CHECK_ACCESS))
}

/// Checks that the first server accepts the client's credentials.
pub(super) async fn check_access(
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &Cluster,
    system_dir: &Path,
) -> Result<(), Failure> {
    let hello = hello_with_prefix(cell, attach, cluster);
    let node = &cluster.nodes()[0];
    let system = cell.system.name();
    let request = Request::to(node.name(), CHECK_ACCESS, COMMAND_WITHIN / 2);
    let mut client = start_client(cell, cluster, system_dir, CHECK_ACCESS, &hello).await?;
    let why = match client.call(&request, COMMAND_WITHIN).await {
        Ok(Response::Ok(_)) => return Ok(()),
        Ok(Response::Fail(why) | Response::Info(why)) => why,
        Err(error) => error.to_string(),
    };
    let exit = match ErrorCode::of(&why) {
        ErrorCode::Unauthorized => Exit::Usage,
        _ => Exit::Harness,
    };
    Err(Failure::new(
        exit,
        anyhow!(
            "the client of {system} cannot use {}: {why}\nhint: `[secrets]` or `[kubernetes.secrets]` \
             in the attach file gives it credentials; see `schism docs attach`",
            node.name()
        ),
    ))
}
