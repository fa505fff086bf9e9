//! Waits until servers are ready, at startup and after faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::Cluster;

use super::diagnostics::ensure_no_exits;
use super::layout::Layout;
use crate::run::error::StageError;
use crate::run::exits::Exits;
use crate::run::observe::{LeaderTracker, Observer};
use crate::suite::Cell;

pub(super) const POLL: Duration = Duration::from_millis(50);
pub(super) const RESPONSE_WITHIN: Duration = Duration::from_millis(1000);

/// The client processes on the servers, which report readiness and the leader.
pub type Observers = Vec<Arc<tokio::sync::Mutex<Observer>>>;

pub(super) async fn wait_ready(
    cluster: &Cluster,
    observer: &tokio::sync::Mutex<Observer>,
    exits: &Exits,
    set_pending: impl Fn(String),
) -> Result<(), StageError> {
    let mut observer = observer.lock().await;
    loop {
        ensure_no_exits(cluster, exits).await?;
        match observer.check_ready(RESPONSE_WITHIN).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let asked = match observer.supports_status() {
                    true => "the last response to `status`",
                    false => "its port",
                };
                let node = observer.node().name();
                set_pending(format!("{node} is not ready; {asked}: {error}"));
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Whether each reported consensus group has a leader. True in a system without leaders.
pub async fn has_leader(observers: &Observers) -> bool {
    let mut groups: BTreeMap<Option<String>, bool> = BTreeMap::new();
    for observer in observers {
        let mut observer = observer.lock().await;
        if !observer.supports_status() {
            continue;
        }
        if let Ok(status) = observer.status(false, RESPONSE_WITHIN).await {
            for (group, is_known) in status.known_leaders() {
                *groups.entry(group).or_default() |= is_known;
            }
        }
    }
    groups.values().all(|&is_known| is_known)
}

/// Waits until every server that is not permanently `down` is ready, a leader is known, and no
/// service is in a crash loop.
///
/// # Errors
/// The unmet condition, once the cell's `settle` time has passed.
pub async fn wait_until_recovered(
    cell: &Cell,
    observers: &Observers,
    leaders: &LeaderTracker,
    exits: &Exits,
    down: &[String],
) -> Result<(), StageError> {
    let mut why = "no leader is known".to_owned();
    let recovered = async {
        let absent = [down, &Layout::new(cell).spares].concat();
        while let Some(pending) = exits.supervisor().not_started_reason(&absent) {
            why = pending;
            tokio::time::sleep(POLL).await;
        }
        for observer in observers {
            loop {
                let mut observer = observer.lock().await;
                let name = observer.node().name().to_owned();
                if down.contains(&name) {
                    break;
                }
                if !why.starts_with(&format!("{name}:")) {
                    why = format!("{name}: no reply");
                }
                match observer.check_ready(RESPONSE_WITHIN).await {
                    Ok(()) => break,
                    Err(error) => why = format!("{name}: {error}"),
                }
                drop(observer);
                tokio::time::sleep(POLL).await;
            }
        }
        why = "no leader is known".to_owned();
        while leaders.lacks_leader(down) {
            tokio::time::sleep(POLL).await;
        }
        while let Some(unstable) = exits.supervisor().crash_loop_reason(&absent) {
            why = unstable;
            tokio::time::sleep(POLL).await;
        }
    };
    let within = Duration::from_nanos(cell.settle);
    let settled = tokio::time::timeout(within, recovered).await;
    settled.map_err(|_| StageError::NotReady {
        within: params::format_ns(cell.settle),
        why,
    })
}
