//! Checks that an observed application has recovered: it works again, and so can each of its replicas.
//!
//! A standby is silent whether it is healthy or dead, so the replicas that have worked are stopped until
//! each of the others has worked too. The history's operations end before that, because those stops are
//! no part of the test.

use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use cluster::{Backend, Cluster};
use records::result::FaultOutcome;
use systems::roles::SERVERS;
use tokio::time::{Instant, sleep};

use super::log::{ObservedLog, POLL};
use super::{SILENCE_HINT, effects, shared_log};
use crate::definitions::suite::Cell;
use crate::run::deploy::find_node;
use crate::run::exits::Exits;

const MS: i64 = 1_000_000;
/// An application that worked this shortly before a fault was still working when it began.
const WORK_INTERVAL_MS: i64 = 2_000;
/// The first lines after a pause may report work from before it.
const BACKLOG: Duration = Duration::from_secs(1);
/// A replica that keeps exiting would otherwise be watched for ever.
const RESTARTS_WATCHED_MAX: u32 = 3;

pub struct RecoveryCheck<'a> {
    log: &'a ObservedLog,
    cell: &'a Cell,
    cluster: &'a Cluster,
    exits: &'a Exits,
    first_fault_ms: Option<u64>,
    healed_ms: Option<u64>,
    /// Whether the plan has left no node down.
    are_all_up: bool,
    /// When the workload ended, by the log's clock.
    ended_ns: i64,
    stage: Stage,
}

enum Stage {
    Healed,
    /// The application must report work after this time of the log's clock.
    AwaitingWork(i64),
    /// These replicas still run, and each must report work after that time.
    Proving(Vec<String>, i64),
}

impl<'a> RecoveryCheck<'a> {
    pub fn new(
        log: &'a ObservedLog,
        cell: &'a Cell,
        cluster: &'a Cluster,
        exits: &'a Exits,
        faults: &[FaultOutcome],
        down: &[String],
    ) -> RecoveryCheck<'a> {
        RecoveryCheck {
            log,
            cell,
            cluster,
            exits,
            first_fault_ms: faults.iter().filter_map(|fault| fault.begin_ms).min(),
            healed_ms: faults.iter().filter_map(|fault| fault.end_ms).max(),
            are_all_up: down.is_empty(),
            ended_ns: log.now_ns(),
            stage: Stage::Healed,
        }
    }

    /// Makes one round of checks, and returns what is still missing.
    pub async fn round(&mut self) -> anyhow::Result<Option<Unready>> {
        self.log.ensure_no_error()?;
        if let Stage::Healed = self.stage {
            self.stage = Stage::AwaitingWork(self.watch().await);
            self.check_observer().await?;
        }
        if let Stage::AwaitingWork(since_ns) = self.stage {
            self.log.ensure_no_error()?;
            if let Some(silence) = self.check_work(since_ns) {
                return Ok(Some(silence));
            }
            self.await_slow_job().await;
            self.watch_resumed_work().await;
            self.watch_restarted_replicas().await;
            effects::await_load(self.cell, self.log).await;
            effects::run_check(self.cell, self.cluster, self.log).await?;
            self.stage = Stage::Proving(self.replicas_to_prove(), self.recent_ns());
        }
        self.prove_replicas().await
    }

    /// How long a second leader needs to show. Its first line after a pause proves nothing, so it gets
    /// time for two, unless they are far apart.
    fn watch_time(&self) -> Duration {
        let least = Duration::from_nanos(self.cell.post_heal_ns());
        let interval = self.log.work_interval();
        least.max((2 * interval).min(interval + least))
    }

    /// The time after which work shows that a replica works now.
    fn recent_ns(&self) -> i64 {
        let recent_ns = self.log.now_ns() - self.watch_time().as_nanos() as i64;
        let Some(healed_ms) = self.healed_ms else {
            return recent_ns;
        };
        let healed_ns = self.log.state().zero_ns + healed_ms.cast_signed() * MS;
        recent_ns.max(healed_ns + BACKLOG.as_nanos() as i64)
    }

    /// Gives a deposed lock holder time to write, and returns the time after which work is due.
    async fn watch(&self) -> i64 {
        if let Some(healed_ms) = self.healed_ms {
            let watch_ns = self.watch_time().as_nanos() as u64;
            self.log.sleep_until(healed_ms * 1_000_000 + watch_ns).await;
        }
        let is_learning = self.cell.system.matched_log().is_some() && !self.knows_rhythm();
        if self.log.is_slow() && (self.healed_ms.is_some() || !is_learning) {
            return self.recent_ns();
        }
        let now_ns = self.log.now_ns();
        // The first lines may have been one batch, and the next batch shows how far apart they are.
        if self.healed_ms.is_none() && self.cell.system.matched_log().is_some() {
            let deadline = Instant::now() + Duration::from_nanos(self.cell.times.start_within);
            while self.log.last_protected_work_ns() < Some(now_ns)
                && self.log.ensure_no_error().is_ok()
                && Instant::now() < deadline
            {
                sleep(POLL).await;
            }
        }
        now_ns
    }

    /// Notes a log that several replicas print, which only those on this host can.
    async fn check_observer(&self) -> anyhow::Result<()> {
        let cluster = &self.cell.cluster;
        let is_local = cluster.backend == Backend::Local && cluster.attach.is_none();
        let source = self.cell.system.matched_log().filter(|_| is_local);
        if let Some((works, on)) = source.and_then(|it| Some((it.works.as_ref()?, &it.on))) {
            let names = self.cell.nodes_for_placement(on);
            let nodes = Vec::from_iter(names.iter().filter_map(|name| self.cluster.node(name)));
            let file = shared_log::find(&nodes, works, self.log).await?;
            self.log.state().shared_file = file;
        }
        Ok(())
    }

    fn knows_rhythm(&self) -> bool {
        let system = &self.cell.system;
        system.work_interval_ns(&self.cell.system_params).is_some()
    }

    /// Checks that the application has reported work since this time. Its silence proves nothing
    /// unless it worked until the first fault: it may have run out of work.
    fn check_work(&self, since_ns: i64) -> Option<Unready> {
        let last_ns = self.log.last_protected_work_ns();
        let last_ns = last_ns.filter(|&ns| ns < since_ns)? - self.log.state().zero_ns;
        let interval_ms = WORK_INTERVAL_MS.max(2 * self.log.work_interval().as_millis() as i64);
        let worked_until = |ms: u64| last_ns / MS + interval_ms >= ms.cast_signed();
        let symptom = if self.first_fault_ms.is_some_and(worked_until) {
            Symptom::NoWork
        } else {
            Symptom::Unobserved
        };
        let state = self.log.state();
        let has_pattern = self
            .cell
            .system
            .events()
            .is_some_and(|it| it.works.is_some());
        let why = match (&state.lines[..], &state.work_label) {
            (_, Some(label)) if !has_pattern => format!("no more {label} was accepted"),
            ([], _) => format!("no more work was reported ({SILENCE_HINT})"),
            _ => "no more lines matched `works`".to_owned(),
        };
        Some(Unready::new(symptom, None, why))
    }

    /// The nodes and the service of a program whose output patterns match.
    fn matched_replicas(&self) -> Option<(Vec<String>, &'a str)> {
        let source = self.cell.system.matched_log()?;
        let service = source.follow.as_deref()?.strip_suffix(".log")?;
        let nodes = self.cell.nodes_for_placement(&source.on);
        let is_output =
            (self.cell.system.services_on(nodes.first()?)).any(|(name, _)| name == service);
        is_output.then_some((nodes, service))
    }

    /// The checkers need two units of work, of which one comes at the end of the workload or later.
    async fn await_slow_job(&self) {
        let has_enough = || {
            let state = self.log.state();
            let units: usize = state.work_by_node.values().map(|work| work.count).sum();
            let mut latest = state.work_by_node.values().map(|work| work.last_ns);
            units > 1 && latest.any(|ns| ns >= self.ended_ns - WORK_INTERVAL_MS * MS)
        };
        let deadline = Instant::now() + self.watch_time();
        while self.log.is_slow() && !has_enough() && Instant::now() < deadline {
            sleep(POLL).await;
        }
    }

    /// Replicas may reconnect long after the repair, and only then can two of them work at once.
    async fn watch_resumed_work(&self) {
        let healed_ns = self.healed_ms.map(|ms| ms.cast_signed() * MS);
        if let Some(resumed_ns) = healed_ns.and_then(|ns| self.log.first_work_after(ns)) {
            let until_ns = resumed_ns.unsigned_abs() + self.cell.post_heal_ns();
            self.log.sleep_until(until_ns).await;
        }
    }

    /// A replica that has exited may do harm only once it is back, so each is watched after its start.
    async fn watch_restarted_replicas(&self) {
        let Some((nodes, service)) = self.matched_replicas() else {
            return;
        };
        // A slow job's first line also waited for its turn, which the watch includes.
        let start_time = self
            .log
            .start_time()
            .saturating_sub(self.log.work_interval());
        let age_min = start_time + self.watch_time();
        let is_young = |node: &String| {
            let uptime = self.exits.supervisor().uptime(node, service);
            uptime.starts > 1 && uptime.current < age_min
        };
        let deadline = Instant::now() + RESTARTS_WATCHED_MAX * age_min;
        while nodes.iter().any(is_young) && Instant::now() < deadline {
            sleep(5 * POLL).await;
        }
    }

    /// The replicas of which each must be able to work alone. A run without faults that is still learning
    /// the rhythm could not tell how long to wait for one.
    fn replicas_to_prove(&self) -> Vec<String> {
        let system = &self.cell.system;
        let works_alone = match system.application_role() {
            // Without a store, they may need each other's votes.
            Some(SERVERS) => !system.roles().is_empty(),
            role => (system.roles().iter()).any(|it| Some(&*it.name) == role && it.quorum == 1),
        };
        let is_tested = self.healed_ms.is_some() || self.knows_rhythm();
        let replicas = self.matched_replicas().map(|(nodes, _)| nodes);
        let may_stop = self.cell.cluster.attach.is_none() && self.are_all_up;
        replicas
            .filter(|_| works_alone && is_tested && may_stop)
            .unwrap_or_default()
    }

    async fn prove_replicas(&mut self) -> anyhow::Result<Option<Unready>> {
        let service = self.matched_replicas().map_or("", |(_, service)| service);
        let Stage::Proving(running, since_ns) = &mut self.stage else {
            return Ok(None);
        };
        let has_worked = |node: &String| self.log.last_work_of(node) >= Some(*since_ns);
        let (proven, silent): (Vec<_>, Vec<_>) = running.drain(..).partition(has_worked);
        *running = silent;
        let Some(silent) = running.first() else {
            return Ok(None);
        };
        for name in proven {
            self.log.close_operations();
            // A stop within a job might leave its lock taken, which is a failure of another kind.
            self.log.wait_until_between_jobs(&name).await;
            self.exits.ignore_node(&name);
            find_node(self.cluster, &name)?.stop(service).await?;
        }
        let why = format!("{silent} does no work, although the copies that worked are stopped");
        Ok(Some(Unready::new(Symptom::NoWork, Some(silent), why)))
    }
}
