//! Waits until servers are ready, at startup and after faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, Node};

use super::diagnostics::none_ended;
use super::layout::Layout;
use crate::run::error::StageError;
use crate::run::exits::Exits;
use crate::run::observe::{LeaderBoard, Observer};
use crate::suite::Cell;

pub(super) const POLL: Duration = Duration::from_millis(50);
const ANSWER_WITHIN: Duration = Duration::from_millis(1000);

/// The client programs on the servers, which say whether they are ready and who leads.
pub type Observers = Vec<Arc<tokio::sync::Mutex<Observer>>>;

pub(super) async fn wait_ready(
    cluster: &Cluster,
    observer: &tokio::sync::Mutex<Observer>,
    exits: &Exits,
    wait_for: impl Fn(String),
) -> Result<(), StageError> {
    let mut observer = observer.lock().await;
    loop {
        none_ended(cluster, exits).await?;
        match observer.is_ready(ANSWER_WITHIN).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let asked = match observer.knows_status() {
                    true => "the last response to `status`",
                    false => "its port",
                };
                let node = observer.node().name();
                wait_for(format!("{node} is not ready; {asked}: {error}"));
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
        if !observer.knows_status() {
            continue;
        }
        if let Ok(status) = observer.status(false, ANSWER_WITHIN).await {
            for (group, is_known) in status.known_leaders() {
                *groups.entry(group).or_default() |= is_known;
            }
        }
    }
    groups.values().all(|&is_known| is_known)
}

pub(super) async fn wait_for_port(
    cluster: &Cluster,
    node: &Node,
    port: std::net::SocketAddr,
    exits: &Exits,
) -> Result<(), StageError> {
    loop {
        none_ended(cluster, exits).await?;
        if port.port() == 0 || node.connect(port, ANSWER_WITHIN).await.is_ok() {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until every server that is not `down` for good is ready, a leader is known, and no service
/// is in a crash loop.
///
/// # Errors
/// Which server is not, when the cell's time for it is over.
pub async fn settle(
    cell: &Cell,
    observers: &Observers,
    leaders: &LeaderBoard,
    exits: &Exits,
    down: &[String],
) -> Result<(), StageError> {
    let mut why = "no leader is known".to_owned();
    let whole = async {
        let absent = [down, &Layout::new(cell).spares].concat();
        while let Some(pending) = exits.supervisor().pending(&absent) {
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
                match observer.is_ready(ANSWER_WITHIN).await {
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
        while let Some(unstable) = exits.supervisor().crash_loop(&absent) {
            why = unstable;
            tokio::time::sleep(POLL).await;
        }
    };
    let within = Duration::from_nanos(cell.settle);
    let settled = tokio::time::timeout(within, whole).await;
    settled.map_err(|_| StageError::NotReady {
        within: params::format_ns(cell.settle),
        why,
    })
}
