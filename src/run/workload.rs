//! The stages that run the workload under faults, and heal the faults.

mod blind_spots;
mod phases;
mod recovery_phase;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::anyhow;
use history::clock::Clock;
use policy::{MissedFault, Observation};
use records::result::FaultOutcome;
use serde_json::json;
use tokio::sync::oneshot;
use workloads::generator::Update;

use self::phases::Phases;
use self::recovery_phase::RecoveryPhase;
use super::context::RunContext;
use super::fail_fast::FailFast;
use super::fault_events::FaultEvents;
use super::generators::Generators;
use super::header::FURTHER_MIN_OK;
use super::journal::Journal;
use super::nemesis::NemesisTask;
use super::observations::cluster_event;
use super::recording::{Recording, SharedState};
use crate::definitions::suite::Cell;
use crate::run::events::{CellEvent, CellEvents};
use dispatcher::drive::Driver;

/// How long a fault that needs a holder may be delayed to wait for the first grant, in nanoseconds.
/// A derived time limit moves with the faults, and so leaves time for a client that starts slowly.
const FIRST_GRANT_WITHIN: u64 = 2_000_000_000;
const FIRST_GRANT_WITHIN_DERIVED_LIMIT: u64 = 12_000_000_000;
/// How soon a run that ends with its faults notices that they are over.
const FAULTS_CHECKED_EVERY_NS: u64 = 250_000_000;

/// The faults of a run after healing.
pub(super) struct Healed {
    pub outcomes: Vec<FaultOutcome>,
    pub events: FaultEvents,
    /// Whether the workload was shown to be stuck afterwards.
    pub is_stuck: bool,
    /// Whether no consensus group lacked a leader when the clients stopped.
    pub was_led: bool,
}

/// Runs the workload and shows its progress. The returned nemesis must be passed to [`heal`].
pub(super) async fn drive(
    run: &mut RunContext,
    recording: &mut Recording<'_>,
    lost_node: oneshot::Receiver<String>,
    journal: &mut Journal,
) -> (RecoveryPhase, anyhow::Result<()>) {
    let Recording {
        driver,
        shared,
        generators,
        ..
    } = recording;
    journal.announce_stage("drive");
    let progress = show_progress(run.events.clone(), shared.clock, shared.ok.clone());
    let (nemesis, result) = run_workload(run, driver, generators, shared, lost_node, journal).await;
    progress.abort();
    // Wait for the task, so that no progress event follows those of the next stage.
    let _ = progress.await;
    journal.record_result("drive", &result);
    (nemesis, result)
}

/// Runs the workload and the nemesis until the time limit, a violation or the loss of a node, and
/// records the coverage that the run needs to pass.
async fn run_workload(
    run: &mut RunContext,
    driver: &mut Driver,
    generators: &Generators,
    shared: &SharedState<'_>,
    lost: oneshot::Receiver<String>,
    journal: &mut Journal,
) -> (RecoveryPhase, anyhow::Result<()>) {
    let mut generator = generators.main(run);
    let phases = Phases::of(&run.cell);
    for change in phases.iter().flat_map(Phases::initial_changes) {
        generator.update(&Update::unasked(0, workloads::PHASE, &change));
    }
    let fail_fast = FailFast::new(&run.cell, &run.history_path());
    let mut nemesis = RecoveryPhase::default();
    let mut result = Ok(());
    let mut cancel = run.cancel.clone();
    let interference = super::attached::wait_for_unplanned_disruption(
        run.cell.cluster.attach.clone(),
        run.layout.servers.clone(),
        shared.cluster,
        shared.system.pods.as_deref(),
    );
    let stop = async {
        tokio::select! {
            injected = inject_faults(run, shared, phases.as_ref(), &mut nemesis, journal) => result = injected,
            why = generators.wait_for_failure() => result = Err(anyhow!(why)),
            error = interference => result = Err(error),
            property = fail_fast.wait_for_violation() => journal.stopped_by = Some(property),
            Some(()) = async { shared.application.as_ref()?.wait_for_failure().await; Some(()) } => {}
            Ok(node) = lost => result = Err(lost_node_error(run, &node)),
        }
    };
    driver.run_until(generator, &mut cancel, stop).await;
    if result.is_ok() && journal.stopped_by.is_none() {
        tokio::select! {
            answered = generators.wait_for_last_answers() => result = answered,
            () = run.until_cancelled() => {}
        }
    }
    let asked =
        json!({ "until_ns": driver.stats().generated_until_ns.min(run.cell.times.time_limit) });
    let asked = cluster_event("asked", asked);
    driver.record_external_event(asked);
    let mut obligations = run.cell.obligations();
    if run.cell.is_scripted() {
        obligations.workload_ns = 0;
    }
    driver.record_external_event(obligations.to_event());
    driver.record_external_event(run.cell.exposure().to_event());
    if let Some(optional) = run.cell.optional_faults() {
        driver.record_external_event(optional.to_event());
    }
    if let Some(phases) = &phases {
        driver.record_external_event(phases.progress().to_event());
    }
    for what in blind_spots::describe(&run.cell) {
        driver.record_external_event(cluster_event(checkers::BLIND_SPOT, what.into()));
    }
    if let Some(window) = nemesis.window {
        driver.record_external_event(window.to_event());
    }
    (nemesis, result)
}

/// Starts the nemesis, heals at the time limit, and returns when the workload has recovered.
async fn inject_faults(
    run: &mut RunContext,
    shared: &SharedState<'_>,
    phases: Option<&Phases>,
    nemesis: &mut RecoveryPhase,
    journal: &mut Journal,
) -> anyhow::Result<()> {
    super::attached::wait_for_first_success(&run.cell, &shared.state, &shared.ok, shared.clock)
        .await?;
    retime_faults_for_granted_lease(run, shared, journal).await;
    let running = nemesis.nemesis.insert(NemesisTask::start(run, shared)?);
    if let Some(phases) = phases {
        let clock = shared.clock;
        let is_derived = run.cell.schedule.derives_time_limit;
        let time_limit = tokio::time::sleep_until(clock.instant(run.cell.times.time_limit).into());
        tokio::select! {
            () = phases.run(shared) => {}
            () = time_limit, if !is_derived => {}
        }
        phases.restore_workloads(shared);
        if is_derived {
            running.extend_time_limit(clock.now() + run.cell.post_heal_ns());
        }
    }
    while shared.clock.now() < running.time_limit(shared.clock.now()) {
        run.cell.times.time_limit = running.time_limit(shared.clock.now());
        run.events
            .emit(CellEvent::TimeLimit(run.cell.times.time_limit));
        let mut wake_ns = run.cell.times.time_limit;
        if run.cell.schedule.tail_ns.is_some() {
            wake_ns = wake_ns.min(shared.clock.now() + FAULTS_CHECKED_EVERY_NS);
        }
        tokio::time::sleep_until(shared.clock.instant(wake_ns).into()).await;
    }
    if !run
        .cell
        .workload_declaration()
        .operations
        .functions
        .is_empty()
    {
        extend_dense_plan_to_min_ok(run, shared).await;
        nemesis.heal_and_await_progress(run, shared).await;
    }
    Ok(())
}

/// Prolongs a derived time limit until `min-ok` operations of each workload have succeeded, because the faults of a
/// dense plan may leave the system hardly any time to serve.
async fn extend_dense_plan_to_min_ok(run: &mut RunContext, shared: &SharedState<'_>) {
    let schedule = &run.cell.schedule;
    if schedule.dense.is_none() || !schedule.derives_time_limit {
        return;
    }
    let until_ns = run.cell.times.time_limit + run.cell.progress_timeout_ns();
    let lacks_successes = |cell: &Cell| {
        let min_ok = cell.checks.min_ok;
        let successes = shared.state.successes.as_ref();
        let count = |qualifier| successes.map_or(0, |all| all.count(qualifier));
        let mut further = cell.further_workloads.iter();
        if cell.further_workloads.is_empty() {
            shared.ok.load(Ordering::Relaxed) < min_ok
        } else {
            count(None) < min_ok
                || further.any(|it| count(Some(it.name())) < min_ok.min(FURTHER_MIN_OK))
        }
    };
    while lacks_successes(&run.cell) && run.cell.times.time_limit < until_ns {
        run.cell.times.time_limit += 1_000_000_000;
        tokio::time::sleep_until(shared.clock.instant(run.cell.times.time_limit).into()).await;
    }
}

/// Waits for the first lock grant, unless a fault is due earlier, and adjusts the derived fault
/// times to the granted lease.
async fn retime_faults_for_granted_lease(
    run: &mut RunContext,
    shared: &SharedState<'_>,
    journal: &mut Journal,
) {
    let roster = run.cell.roster();
    let within_ns = if run.cell.schedule.derives_time_limit {
        FIRST_GRANT_WITHIN_DERIVED_LIMIT
    } else {
        FIRST_GRANT_WITHIN
    };
    let due = run.cell.nemesis.faults.iter().map(|fault| {
        fault.at_ns + within_ns * u64::from(fault.needs_holder(&roster) || fault.trigger.is_some())
    });
    let Some(due) = due.min().filter(|_| run.cell.has_holders()) else {
        return;
    };
    let until = shared.clock.instant(due.min(run.cell.times.time_limit));
    let granted = match &shared.application {
        Some(application) => application.ttl_ns(),
        None => tokio::time::timeout_at(until.into(), shared.state.holders.granted_ttl_ns())
            .await
            .ok(),
    };
    let Some(ttl_ns) = granted else { return };
    match run
        .suite_cell
        .with_granted_ttl(ttl_ns)
        .with_drawn_plan(run.seed)
    {
        Ok(fitted) => run.adopt_fault_times(fitted),
        Err(error) => journal.note(format!(
            "the random faults are too short for the granted lease: {error}"
        )),
    }
}

/// The error for a lost node, with the last line of its agent's log.
fn lost_node_error(run: &RunContext, node: &str) -> anyhow::Error {
    let log = run.dir.join("nodes").join(format!("{node}.agent.log"));
    let log = std::fs::read_to_string(log).unwrap_or_default();
    let last = log.lines().rfind(|line| !line.trim().is_empty());
    let why = last.unwrap_or("its agent exited");
    anyhow!("{node} was lost: {why}")
}

/// Heals all faults, and then waits for open operations: a paused client can reply only now.
pub(super) async fn heal(
    run: &RunContext,
    recording: &mut Recording<'_>,
    mut nemesis: RecoveryPhase,
    journal: &mut Journal,
) -> Healed {
    let Recording { driver, shared, .. } = recording;
    journal.announce_stage("heal");
    let has_bounds = nemesis.has_begun_experiments();
    let healed = driver.record_events_until(nemesis.finish_healing()).await;
    if !has_bounds {
        driver.record_external_event(run.cell.recovery_bounds().to_event());
    }
    for fault in healed.outcomes.iter().filter(|fault| !fault.landed) {
        let id = fault.id;
        let reason = fault.evidence.clone();
        driver.record_external_event(MissedFault { id, reason }.to_event());
    }
    driver.drain(&run.cancel).await;
    journal.interrupted |= driver.stats().cancelled;
    match healed.heal_error {
        None => journal.record_success("heal"),
        Some(why) => journal.record_failure("heal", why),
    }
    let outcomes = healed.outcomes;
    let mut events = healed.events;
    // A server may refuse to run on damaged data.
    for node in &events.damaged {
        let exited = shared.system.exited_service(node).await;
        events.down.extend(exited.map(|_| node.clone()));
    }
    Healed {
        outcomes,
        events,
        is_stuck: nemesis.is_stuck,
        was_led: nemesis.was_led,
    }
}

fn show_progress(
    events: CellEvents,
    clock: Clock,
    ok: Arc<AtomicU64>,
) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_millis(200)).await;
            events.emit(CellEvent::Driving {
                elapsed: clock.now(),
                ok: ok.load(Ordering::Relaxed),
            });
        }
    })
}
