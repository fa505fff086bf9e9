//! Shared by disk faults: requirements, the `operations` parameter, and recovery after I/O errors.

use std::time::Duration;

use cluster::actions::disk::Operations;
use futures_util::future::join_all;
use params::{Param, ParamKind, Params};

use crate::deployment::{DeploymentError, Requirement};
use crate::installed::SIGTERM;
use crate::processes::ServiceTermination;
use crate::strike::Strike;

/// The timeout for a server to recover from I/O errors, and then for its shutdown.
const GRACE: Duration = Duration::from_secs(5);

pub(crate) const REQUIREMENTS: &[Requirement] = &[Requirement::DataDir, Requirement::Servers];

pub(crate) const OPERATIONS: Param = Param {
    name: "operations",
    kind: ParamKind::Choice(&["sync", "write", "read", "all"]),
    about: "the affected calls; `sync` is fsync, fdatasync, msync and O_SYNC or O_DSYNC writes, and `read` is reads that miss the page cache",
};

pub(crate) fn disk_operations_param(params: &Params) -> Operations {
    match params.text(OPERATIONS.name) {
        "sync" => Operations::Sync,
        "write" => Operations::Write,
        "read" => Operations::Read,
        _ => Operations::All,
    }
}

/// Stops the servers that keep running but stay unready after I/O errors, so that healing restarts
/// them, as an operator would. The fault's `end` event lists them as `unready`.
pub(crate) async fn stop_unready_servers(strike: &Strike) -> Result<(), DeploymentError> {
    let system = strike.deployment()?;
    let waits = strike.nodes().into_iter().map(async |node| {
        // The wait ends early if a service has exited.
        let waited = tokio::time::timeout(GRACE, system.wait_ready(node)).await;
        waited.is_err().then(|| node.to_owned())
    });
    let unready: Vec<String> = join_all(waits).await.into_iter().flatten().collect();
    if unready.is_empty() {
        return Ok(());
    }
    let mut narrowed = strike.clone();
    let processes = &mut narrowed.impact.processes;
    processes.retain(|(node, _)| unready.contains(node));
    strike.annotate("unready", unready);
    // A service that ignores the signal is killed, and its restart reports any other failure.
    let _ = ServiceTermination::new(narrowed, true)
        .terminate(SIGTERM, GRACE)
        .await;
    Ok(())
}
