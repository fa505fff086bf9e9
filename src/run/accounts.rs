//! Starts the accounts of an application's stores: the programs that print what each server changes, and
//! what each replica changes in its files.
//!
//! An account is a file in its node's directory. `observed/effects/` reads those, and
//! `docs/reference/events.md` specifies their lines.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::time::Duration;

use anyhow::ensure;
use cluster::{Cluster, Node};
use futures_util::future::try_join_all;
use serde_json::Value;
use systems::roles::SERVERS;
use tokio::time::{Instant, sleep};

use super::deploy::{EVENTS, NodeDefinition, shell_service};
use super::error::error_in;
use crate::definitions::events::replicas;
use crate::definitions::suite::Cell;

pub const FILE: &str = "account.jsonl";
const POLL: Duration = Duration::from_millis(20);
/// The servers are ready, so an account that keeps failing for this long has no access.
const ERRORS_MAX: Duration = Duration::from_secs(3);

/// Adds a line to the account of the node on which this process runs.
pub(super) fn append(line: &Value) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(FILE)?;
    file.write_all(format!("{line}\n").as_bytes())
}

/// Starts the account of each node, and the taps on the replicas, which must not have started yet.
pub(super) async fn start(cell: &Cell, cluster: &Cluster) -> anyhow::Result<()> {
    let replicas = replicas(&cell.system, cell.cluster.nodes);
    let start_on = async |node: &Node| {
        if replicas.iter().any(|name| name == node.name()) {
            let tap = cluster.network().tap(node.index())?;
            tap.take_exchanges().await?;
            return start_account_of_files(cell, cluster, node).await;
        }
        start_account_of_store(cell, cluster, node).await
    };
    try_join_all(cluster.nodes().iter().map(start_on)).await?;
    Ok(())
}

async fn start_account_of_files(cell: &Cell, cluster: &Cluster, node: &Node) -> anyhow::Result<()> {
    let definition = NodeDefinition::at_run_start(cell, cluster, node)?;
    let executable = params::shell::quote(&definition.executable);
    // A file that grows by lines may be a log, so a pattern says better what the work is.
    let appends = if has_pattern(cell) { "" } else { "--appends" };
    let script = format!("exec {executable} file-account {} {appends}", node.addr());
    start_account(cell, &definition, &script, "the shared directory").await
}

async fn start_account_of_store(cell: &Cell, cluster: &Cluster, node: &Node) -> anyhow::Result<()> {
    let definition = NodeDefinition::at_run_start(cell, cluster, node)?;
    let system = &definition.system;
    let mut servers = definition.members.iter();
    let is_server = servers.any(|server| server.name == definition.server.name);
    // Where the replicas take the place of the servers, as in `kubernetes-lease`, the store runs on a role.
    let is_store_role = system.application_role() == Some(SERVERS)
        && system
            .role_of(node.name())
            .is_some_and(|role| role.quorum > 0);
    let Some(hook) = system.account_hook().filter(|_| is_server || is_store_role) else {
        return Ok(());
    };
    let script = format!("exec >>{FILE}\n{}", definition.render_hook(hook, None)?);
    start_account(cell, &definition, &script, system.name()).await
}

fn has_pattern(cell: &Cell) -> bool {
    cell.system.events().is_some_and(|it| it.works.is_some())
}

/// Returns when the account is ready.
async fn start_account(
    cell: &Cell,
    definition: &NodeDefinition,
    script: &str,
    subject: &str,
) -> anyhow::Result<()> {
    let (node, system) = (&definition.node, &definition.system);
    let service = shell_service(EVENTS, script, system.secrets());
    node.start(&service).await.map_err(error_in(node.name()))?;
    let mut failing_since = None;
    loop {
        let lines = node.fetch_from(FILE, 0).await.unwrap_or_default();
        let lines = String::from_utf8_lossy(&lines).into_owned();
        if lines.contains(r#""ready""#) {
            return Ok(());
        }
        let mut problem = lines.lines().next_back().unwrap_or_default().to_owned();
        problem += &node.tail(&service.log, 1).await.unwrap_or_default();
        if !problem.is_empty()
            && failing_since.get_or_insert_with(Instant::now).elapsed() > ERRORS_MAX
        {
            // The lines of work still show what the application does.
            ensure!(
                has_pattern(cell),
                "cannot read the account of {subject}: {}\nhint: give --works a pattern for the line that your program prints after each unit of work",
                system.secrets().hide(problem)
            );
            return Ok(());
        }
        sleep(POLL).await;
    }
}
