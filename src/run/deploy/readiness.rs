//! Waits until servers are ready, at startup and after faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use cluster::Cluster;
use futures_util::future::join_all;

use super::diagnostics::ensure_no_exits;
use super::layout::Layout;
use crate::definitions::suite::Cell;
use crate::run::exits::Exits;
use crate::run::observe::Observer;
use dispatcher::leaders::LeaderTracker;

pub(super) const POLL: Duration = Duration::from_millis(50);
pub(super) const RESPONSE_WITHIN: Duration = Duration::from_millis(1000);

/// The client processes on the servers, which report readiness and the leader.
pub type Observers = Vec<Arc<tokio::sync::Mutex<Observer>>>;

pub(super) async fn wait_ready(
    cluster: &Cluster,
    observer: &tokio::sync::Mutex<Observer>,
    exits: &Exits,
    set_pending: impl Fn(String),
) -> anyhow::Result<()> {
    let mut observer = observer.lock().await;
    loop {
        ensure_no_exits(cluster, exits).await?;
        match observer.check_ready(RESPONSE_WITHIN).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let asked = if observer.supports_status() {
                    "the last response to `status`"
                } else {
                    "its port"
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

/// Checks once that every server that is not permanently `down` is ready, a leader is known, and no
/// service is in a crash loop. Returns what is not so.
pub async fn check_recovery(
    cell: &Cell,
    observers: &Observers,
    leaders: &LeaderTracker,
    exits: &Exits,
    down: &[String],
) -> Vec<Unready> {
    let checks = observers.iter().map(|observer| async move {
        let mut observer = observer.lock().await;
        let name = observer.node().name().to_owned();
        if down.contains(&name) {
            return None;
        }
        let error = observer.check_ready(RESPONSE_WITHIN).await.err()?;
        let symptom = if error.concerns_server() {
            Symptom::NotReady
        } else {
            Symptom::Unobserved
        };
        Some(Unready::new(
            symptom,
            Some(&name),
            format!("{name} is not ready ({error})"),
        ))
    });
    let unready = join_all(checks).await.into_iter().flatten();
    let absent = [down, &Layout::new(cell).spares].concat();
    let mut reasons = exits.supervisor().unstarted_services(&absent);
    reasons.extend(unready);
    if reasons.is_empty() && leaders.lacks_leader(down) {
        reasons.push(Unready::new(
            Symptom::NoLeader,
            None,
            "no leader is known".to_owned(),
        ));
    }
    reasons.extend(exits.supervisor().unstable_services(&absent));
    reasons
}
