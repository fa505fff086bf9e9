//! Runs one cell, from creating the cluster to writing a result directory with a verdict.
//!
//! This file has the order of the stages; each stage is a module. All stages read the run's inputs
//! from a [`RunContext`], and record their duration and any error in a [`Journal`].
//!
//! Each stage has a deadline. Faults are always healed and the cluster is always destroyed. The
//! history is checked even if the harness failed, because a violation takes precedence over a
//! harness failure.

mod accounts;
pub mod assertions;
pub mod attach;
mod attached;
pub mod backend;
pub mod client_session;
pub mod clients;
mod code_points;
mod collect;
mod command;
mod conclude;
mod connect;
mod context;
pub mod deploy;
mod diagnose;
pub mod environment;
pub mod error;
pub mod events;
pub mod exits;
mod experiment;
mod fail_fast;
mod fault_events;
pub mod file_account;
pub mod generator_program;
mod generators;
pub mod guest;
mod header;
mod host;
mod identify;
pub mod isolate;
mod journal;
mod keep_up;
pub mod live_system;
mod locks;
mod logs;
pub mod mock;
mod nemesis;
mod observations;
pub mod observe;
mod observed;
mod ports;
pub mod preflight;
mod probes;
pub mod proxy;
mod recording;
pub mod replicas;
mod secrets;
mod settle;
pub mod shared;
mod staging;
mod steps;
pub mod supervisor;
mod system;
mod testbed;
mod unready;
mod unused_servers;
pub mod up;
mod volume;
mod workload;

use std::path::Path;

use history::clock::Clock;
use records::result::{Outcome, RunResult};

pub use code_points::PROFILE;
use collect::Collected;
use command::CommandRunner;
use conclude::CheckedHistory;
pub use conclude::{shown_command_line, store_result, write_reports};
use context::RunContext;
pub use context::RunSpec;
pub use deploy::own_executable;
use generators::Generators;
pub use header::ELECTION_TIMEOUT_MS;
use identify::SystemFacts;
pub use journal::Abort;
use journal::{Journal, abort_in_stage};
pub use keep_up::keep_up;
pub use logs::LOG_LENGTHS;
use recording::Recording;
pub use secrets::{has_other_users, mask_hidden_files};
use shared::Lane;
use testbed::Testbed;

use crate::definitions::suite::Cell;
use error::error_in;
pub use testbed::systems_with_copy_dirs;

/// Runs a cell and writes its result directory.
pub async fn run(spec: RunSpec) -> RunResult {
    run_in(None, spec).await
}

/// Runs a cell in a lane of shared servers, or else on a cluster of its own.
pub async fn run_in(mut lane: Option<&mut Lane>, mut spec: RunSpec) -> RunResult {
    let clock = Clock::start();
    let score = spec.mutation_score.take();
    let mut run = RunContext::new(spec);
    let mut journal = Journal::new(&run);
    let (facts, collected, checked) = match run.suite_cell.with_drawn_plan(run.seed) {
        Ok(cell) => {
            run.cell = cell;
            let (facts, mut collected, checked) =
                run_on_cluster(&mut run, lane.as_deref_mut(), &mut journal).await;
            secrets::redact(&mut run, &mut journal, &mut collected.faults);
            (facts, collected, checked)
        }
        Err(error) => {
            journal.record_failure("plan", error.to_string());
            Default::default()
        }
    };
    // Detaching withdraws a history that the loss of a host has made unreliable.
    let checked = match checked.filter(|it| it.history.is_none() || run.history_path().exists()) {
        Some(checked) => checked,
        None => CheckedHistory::read_and_check(&run, &collected, &mut journal).await,
    };
    let mut result = conclude::conclude(&run, journal, facts, collected, checked, score, clock);
    if let Some(lane) = lane {
        lane.link_system(&run, &mut result);
    }
    store_result(&run.dir, result)
}

/// Writes the result directory of a run that ended before anything was recorded.
pub async fn abort(spec: RunSpec, abort: Abort) -> RunResult {
    let mut run = RunContext::new(spec);
    if let Ok(cell) = run.suite_cell.with_drawn_plan(run.seed) {
        run.cell = cell;
    }
    let mut journal = Journal::new(&run);
    journal.record_abort(abort);
    let facts = SystemFacts::default();
    let collected = Collected::default();
    let checked = CheckedHistory::read_and_check(&run, &collected, &mut journal).await;
    let clock = Clock::start();
    let result = conclude::conclude(&run, journal, facts, collected, checked, None, clock);
    store_result(&run.dir, result)
}

/// Creates the cluster, tests the system on it, and destroys it whatever the outcome. Unless the
/// run is interrupted, the history is checked first, so that live processes can be diagnosed.
async fn run_on_cluster(
    run: &mut RunContext,
    mut lane: Option<&mut Lane>,
    journal: &mut Journal,
) -> (SystemFacts, Collected, Option<CheckedHistory>) {
    let created = match &mut lane {
        Some(lane) => lane.enter(run).await,
        None => Testbed::create(run, journal).await,
    };
    let mut testbed = match created {
        Ok(testbed) => testbed,
        Err(abort) => {
            journal.record_abort(abort);
            return Default::default();
        }
    };
    let (mut collected, abort) =
        match test_system(run, lane.as_deref_mut(), &mut testbed, journal).await {
            Ok((collected, closed)) => (collected, closed.err()),
            Err(abort) => (Collected::default(), Some(abort)),
        };
    testbed.stop_supervisor(journal);
    if let Some(abort) = abort {
        journal.record_abort(abort);
    }
    let mut checked = None;
    // `secrets::redact` tries again after the teardown, and reports a failure.
    if !run.is_cancelled() && secrets::redact_history(run).is_ok() {
        let checked =
            checked.insert(CheckedHistory::read_and_check(run, &collected, journal).await);
        diagnose::diagnose(run, &testbed.cluster, checked, journal).await;
    }
    if let Some(lane) = lane {
        let outcome = checked.as_ref().map(|it| it.judge(run, journal).outcome);
        let passed = collected
            .clients
            .take_if(|_| outcome == Some(Outcome::Passed));
        if let Err(error) = lane.leave(run, &testbed.cluster, passed).await {
            let note = format!("cannot keep the system's files and the clients' logs: {error}");
            journal.note(note);
        }
        return (testbed.facts, collected, checked);
    }
    collected.clients = None;
    (testbed.destroy(run, journal).await, collected, checked)
}

/// Starts the system and its clients, and records the history. Once the recording has started, no
/// error skips the healing or the collection; the inner result is that of closing the history.
async fn test_system(
    run: &mut RunContext,
    mut lane: Option<&mut Lane>,
    testbed: &mut Testbed,
    journal: &mut Journal,
) -> Result<(Collected, Result<(), Abort>), Abort> {
    let system = match &mut lane {
        Some(lane) => lane.system(run, &testbed.cluster),
        None => system::start(run, testbed, journal).await?,
    };
    let command = CommandRunner::run_baseline(run, &testbed.cluster, &system, journal).await?;
    let generators = Generators::start(run).await;
    let generators = generators.map_err(abort_in_stage("clients"))?;
    let steps = steps::start(&run.cell, &testbed.cluster)
        .await
        .map_err(abort_in_stage("clients"))?;
    let clients = match &mut lane {
        Some(lane) => {
            lane.clients(run, &testbed.cluster, &system, journal)
                .await?
        }
        None => connect::connect_clients(run, &testbed.cluster, &system, journal).await?,
    };
    let probes = probes::connect(run, &testbed.cluster, &system).await;
    let probes = probes.map_err(abort_in_stage("clients"))?;
    code_points::prepare(run, &testbed.cluster).await?;
    let mut recording = Recording::start(
        run,
        testbed,
        &system.observers,
        clients,
        generators,
        journal,
    )
    .await?;
    recording.driver.steps = steps;
    if let Some(lane) = &mut lane {
        lane.watch_start(&recording);
    }
    let repetition = command.map(|command| command.repeat(recording.shared.sink.clone()));
    let probes = probes::Probes::start(probes, recording.shared.clock, &recording.shared.sink);
    let (nemesis, driven) = workload::drive(run, &mut recording, system.lost_node, journal).await;
    let unprobed = recording.driver.record_events_until(probes.finish()).await;
    journal.notes.extend(unprobed);
    for event in code_points::finish_profile(run, recording.shared.cluster).await {
        recording.driver.record_external_event(event);
    }
    let healed = workload::heal(run, &mut recording, nemesis, journal).await;
    let repetition = repetition.filter(|_| journal.stopped_by.is_none());
    // A cluster that has lost a node cannot recover.
    if !journal.interrupted && driven.is_ok() {
        let observers = lane.map_or(&system.observers, |it| &it.servers.system.observers);
        settle::settle_and_read(run, &mut recording, observers, &healed, repetition, journal).await;
    } else {
        drop(repetition);
    }
    Ok(collect::collect(run, recording, healed, journal).await)
}

/// Deletes what the teardown would have: all files of the nodes but their logs.
pub fn delete_data_of_killed_run(cell: &Cell, dir: &Path) {
    // A run that has ended lists its files, and any other is the user's.
    if !dir.join(records::night::RESULT).exists() {
        for name in deploy::Layout::new(cell).node_names() {
            logs::files::delete_data(&dir.join("nodes").join(&name), cell.system_on_node(&name));
        }
    }
}

pub fn make_dir(dir: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir).map_err(error_in(dir.display()))
}
