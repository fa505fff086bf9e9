//! The stage that stops the sources of events, scans the logs and closes the history.

use records::result::FaultOutcome;

use super::clients::OpenConnections;
use super::context::RunContext;
use super::host::HostHealth;
use super::journal::{Abort, Journal, abort_in_stage};
use super::logs;
use super::observed::merge_observed;
use super::recording::Recording;
use super::workload::Healed;
use dispatcher::drive::DriveStats;
use dispatcher::recorder::Recorder;

/// The results of a recording, other than the history file.
#[derive(Default)]
pub(super) struct Collected {
    pub faults: Vec<FaultOutcome>,
    pub host_health: Option<HostHealth>,
    /// Whether the end of the history could not be written.
    pub is_truncated: bool,
    pub clients: Option<OpenConnections>,
}

/// Ends a recording. The error is the first of: a write or protocol error, a failure to merge
/// observed operations, and an unplanned exit of the protected resource.
pub(super) async fn collect(
    run: &mut RunContext,
    recording: Recording<'_>,
    healed: Healed,
    journal: &mut Journal,
) -> (Collected, Result<(), Abort>) {
    let Recording {
        mut application,
        header,
        shared,
        host_monitor,
        mut driver,
        generators: _,
    } = recording;
    if let Some(application) = &mut application {
        let stopped = driver
            .record_events_until(application.stop(&run.cell, journal.interrupted))
            .await;
        journal.record_result("events", &stopped);
    }
    shared.system.stop_observers();
    let unused = super::unused_servers::find(run, shared.cluster, &shared.programs);
    if let Some(event) = driver.record_events_until(unused).await {
        driver.record_external_event(event);
    }
    let assertions = shared.system.supervisor().assertions();
    for node in shared
        .cluster
        .nodes()
        .iter()
        .filter(|_| run.cell.system.has_assertions())
    {
        driver
            .record_events_until(assertions.finish(node, &shared.sink))
            .await;
    }
    journal.announce_stage("logs");
    let expected = &shared.system.expected_errors;
    let scan = logs::scan(shared.cluster, run, &header, expected, &shared.sink);
    let logs = driver.record_events_until(scan).await;
    journal.record_result("logs", &logs);
    let output = shared.exits.supervisor().last_output();
    let reasons = logs::exit_reasons(shared.cluster, &run.cell, output);
    for event in driver.record_events_until(reasons).await {
        driver.record_external_event(event);
    }
    match super::steps::take_messages(&driver.steps, &run.cell, shared.clock).await {
        Ok(messages) => messages
            .into_iter()
            .for_each(|it| driver.record_external_event(it)),
        Err(error) => journal.record_failure("record", error.to_string()),
    }
    let host_health = driver.record_events_until(host_monitor.finish()).await;
    for event in healed.events.deferred {
        driver.record_external_event(event);
    }
    let (recorder, stats, clients) = driver.finish();
    let resource = shared
        .exits
        .reject_unplanned_resource_exits(healed.events.killed_resources)
        .map_err(abort_in_stage("drive"));
    let closed = close_history(run, recorder, &stats, host_health.disk_was_full, journal);
    let is_truncated = matches!(closed, Err(CloseError::Truncated(_)));
    let merged = shared.application.map_or(Ok(()), |log| {
        merge_observed(run, &log, is_truncated, &mut journal.notes)
    });
    let collected = Collected {
        faults: healed.outcomes,
        host_health: Some(host_health),
        clients: Some(clients),
        is_truncated,
    };
    let result = closed
        .map_err(Abort::from)
        .and(merged.map_err(abort_in_stage("record")))
        .and(resource);
    (collected, result)
}

#[derive(Debug, thiserror::Error)]
enum CloseError {
    #[error("history.jsonl: {0}; the history so far is kept")]
    Truncated(std::io::Error),
    #[error("writes to {} failed temporarily: {}", .0.display(), .1)]
    Writes(std::path::PathBuf, String),
    #[error("client protocol error: {0}{1}")]
    Protocol(String, &'static str),
}

impl From<CloseError> for Abort {
    fn from(error: CloseError) -> Abort {
        let stage = match error {
            CloseError::Protocol(..) => "drive",
            _ => "record",
        };
        Abort::Failed(stage, error.to_string())
    }
}

fn close_history(
    run: &RunContext,
    recorder: Recorder,
    stats: &DriveStats,
    disk_was_full: bool,
    journal: &mut Journal,
) -> Result<(), CloseError> {
    if stats.late > 0 {
        journal.note(format!(
            "the history records {} that arrived after `op-timeout`",
            report::plural(stats.late, "response")
        ));
    }
    let write_error = recorder.write_error().map(ToString::to_string);
    recorder.finish().map_err(CloseError::Truncated)?;
    // The history is complete, but the servers wrote to the same disk.
    let full = disk_was_full.then(|| "the disk was full".to_owned());
    if let Some(error) = write_error.or(full) {
        return Err(CloseError::Writes(run.dir.clone(), error));
    }
    match &stats.protocol_errors[..] {
        [] => Ok(()),
        [only] => Err(CloseError::Protocol(only.clone(), "")),
        [first, ..] => Err(CloseError::Protocol(first.clone(), " (and others)")),
    }
}
