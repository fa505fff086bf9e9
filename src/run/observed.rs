//! Observes an unmodified application through the `[events]` of its system.
//!
//! Events arrive late and carry their own times, so they bypass the recorder. They are kept in
//! memory, where the nemesis finds the holder, and merged into the history when the run ends.

mod aim;
mod aim_at_job;
mod aim_by_lines;
mod departures;
mod effects;
mod first_lines;
mod followed;
mod grants;
mod growth;
mod late_lines;
mod lease;
mod line;
mod log;
mod matched;
mod merge;
mod recovery;
mod shared_log;
mod source;
mod terms;
mod timestamp;

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use cluster::Cluster;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::context::RunContext;
use super::deploy::{self, Layout, NodeDefinition};
use super::error::not_ready;
use super::exits::Exits;
use crate::definitions::suite::Cell;
use effects::AccountReader;
pub use effects::{Trial, shape_of};
use followed::FollowedFile;
pub use log::ObservedLog;
use log::POLL;
pub(super) use merge::merge_observed;
pub(super) use recovery::RecoveryCheck;
use source::EventReader;
use support::attached::kubernetes::LivePods;

const SILENCE_HINT: &str = "check that the application has work, and that `[events]` prints each line at once (`python3 -u`, `sed -u`)";

/// The running event sources of a cluster.
pub struct ObservedApplication {
    /// The operations that the sources have reported.
    pub log: ObservedLog,
    stop: watch::Sender<bool>,
    sources: JoinSet<()>,
    pods: Option<Arc<LivePods>>,
}

impl ObservedApplication {
    /// Starts the sources, and waits for the application's first work. `None` without `[events]`.
    pub async fn start(
        run: &RunContext,
        cluster: &Cluster,
        exits: &Exits,
        pods: Option<Arc<LivePods>>,
    ) -> anyhow::Result<Option<ObservedApplication>> {
        let cell = &run.cell;
        let Some(events) = cell.system.events() else {
            return Ok(None);
        };
        let layout = Layout::new(cell);
        let names = cell.nodes_for_placement(&events.on);
        let lease = pods
            .clone()
            .and_then(|pods| Some((pods.lease.clone()?, pods)));
        let count = names.len() + usize::from(lease.is_some());
        let log = ObservedLog::new(layout.system_nodes().cloned().collect(), count);
        let stop = watch::Sender::new(false);
        let mut sources = JoinSet::new();
        for name in names {
            let node = deploy::find_node(cluster, &name)?;
            let definition = NodeDefinition::at_run_start(cell, cluster, node)?;
            let source = EventReader::new(cell, &definition, events, &log, exits).await?;
            sources.spawn(source.run(stop.subscribe()));
        }
        if events.accounts {
            sources.spawn(AccountReader::new(cell, cluster, &log, exits)?.run(stop.subscribe()));
        }
        if let Some(role) = &events.load {
            let mut roles = cell.system.roles().iter();
            let name = roles
                .find(|it| it.name == *role)
                .map_or(role, |it| &it.nodes[0]);
            let node = deploy::find_node(cluster, name)?;
            let file = FollowedFile::new(
                log.clone(),
                node.clone(),
                deploy::log_file(role),
                stop.subscribe(),
            );
            sources.spawn(effects::follow_load(
                file,
                node.name().to_owned(),
                log.clone(),
            ));
        }
        let has_lease = lease.is_some();
        if let Some((name, pods)) = lease {
            let servers = Vec::from_iter(layout.server_nodes(cluster).cloned());
            sources.spawn(lease::report(
                name,
                pods,
                servers,
                log.clone(),
                stop.subscribe(),
            ));
        }
        if events.infers_work() {
            first_lines::wait_for_rhythm(run, events, cluster, exits, &log).await?;
        }
        let needs_work = cell.is_asserted("stale-writes") || cell.is_asserted("job-once");
        let deadline = Instant::now() + Duration::from_nanos(cell.times.start_within);
        let lacks_lease = || has_lease && log.ttl_ns().is_none();
        while log.last_protected_work_ns().is_none() && (needs_work || log.holder().is_none())
            || lacks_lease()
        {
            log.ensure_no_error()?;
            deploy::ensure_no_exits(cluster, exits).await?;
            if Instant::now() >= deadline {
                if lacks_lease() {
                    bail!("no pod holds the Lease: check `lease` in the attach file");
                }
                let logs = deploy::log_tails(cell, &layout, cluster).await;
                let mut hint = match log.holder() {
                    Some(_) => "check that `[events]` converts the application's writes, or assert only `mutual-exclusion`",
                    None => SILENCE_HINT,
                }.to_owned();
                if let Some(file) = events.follow.as_ref().filter(|_| !log.state().has_input) {
                    hint = format!("{file} is missing or empty: check `follow` and `on`");
                }
                let hint = exits
                    .supervisor()
                    .restart_loop_notes()
                    .pop()
                    .unwrap_or(hint);
                let why =
                    format!("no successful `put`, `act` or `run` was reported: {hint}\n{logs}");
                return Err(not_ready(params::format_ns(cell.times.start_within), why));
            }
            sleep(POLL).await;
        }
        Ok(Some(ObservedApplication {
            log,
            stop,
            sources,
            pods,
        }))
    }

    /// Stops the event sources, after waiting for each to deliver its pending events.
    pub async fn stop(&mut self, cell: &Cell, is_interrupted: bool) -> anyhow::Result<()> {
        self.stop.send_replace(true);
        if !is_interrupted && self.log.ensure_no_error().is_ok() {
            let all = async { while self.sources.join_next().await.is_some() {} };
            // The last read of a file waits for an unfinished line, however short `settle` is.
            let limit = Duration::from_nanos(cell.times.settle).max(Duration::from_secs(2));
            if timeout(limit, all).await.is_err() {
                let remedy = match cell
                    .system
                    .events()
                    .and_then(|events| events.follow.as_ref())
                {
                    Some(_) => "`run` must exit at the end of its input",
                    None => "without `follow`, an idle source must print `{}` every second",
                };
                self.log.record_error(format!(
                    "a source went silent, so events may be missing: {remedy}"
                ));
            }
        }
        self.sources.abort_all();
        // The events of a replaced pod have the times of another host.
        self.log.state().clock_error_ns +=
            self.pods.as_ref().map_or(0, |pods| pods.clock_error_ns());
        self.log.ensure_no_error()
    }
}
