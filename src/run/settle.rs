//! The end of a run: waits for the cluster to recover, then performs the final reads and reads
//! the replicas.

use std::path::Path;
use std::time::Duration;

use checkers::{Budget, Reason, Situation, Verdict};
use history::clock::Clock;
use policy::{Observation, Recovery};
use workloads::generator::Generator;

use super::command::Repetition;
use super::context::RunContext;
use super::deploy::{self, Observers};
use super::drive::Driver;
use super::generators::Generators;
use super::journal::Journal;
use super::observe::LeaderTracker;
use super::observed::ObservedApplication;
use super::recording::{Recording, SharedState};
use super::replicas::read_replicas;
use super::workload::Healed;
use crate::check;

/// The pause before a lagging server is read again.
const CATCH_UP: Duration = Duration::from_millis(200);
/// The time limit of one round of final reads on a recovered cluster, in nanoseconds.
const FINAL_WITHIN: u64 = 60_000_000_000;

/// The minimum timeout of a final read. Final reads may be large, so a shortened default
/// `op-timeout` does not apply.
const FINAL_OP_TIMEOUT: u64 = 5_000_000_000;

/// Waits for the cluster to recover, records whether it did, and runs the final reads.
pub(super) async fn settle_and_read(
    run: &RunContext,
    recording: &mut Recording<'_>,
    observers: &Observers,
    healed: &Healed,
    command: Option<Repetition>,
    journal: &mut Journal,
) {
    let Recording {
        driver,
        shared,
        application,
        header,
        generators,
        ..
    } = recording;
    journal.announce_stage("settle");
    if run.cell.schedule.derives_op_timeout {
        driver.raise_op_timeout(FINAL_OP_TIMEOUT);
    }
    let recovery = async {
        let recovery = await_recovery(run, shared, observers, application.as_ref(), healed).await;
        let last_execution = async {
            let mut command = command?.finish().await?;
            if recovery == Recovery::Ready {
                command
                    .execute_as_operation(&shared.sink, Some("final"))
                    .await;
            }
            Some(())
        };
        tokio::select! {
            _ = last_execution => {}
            () = run.until_cancelled() => {}
        }
        recovery
    };
    let recovery = driver.record_events_until(recovery).await;
    journal.interrupted |= run.is_cancelled();
    driver.record_external_event(recovery.to_event());
    let is_ready = recovery == Recovery::Ready;
    if is_ready {
        probe_until_serving(run, driver, generators).await;
    }
    journal.record_success("settle");
    let round_ns = if is_ready {
        FINAL_WITHIN
    } else {
        run.cell.settle
    };
    run_final_reads(run, driver, generators, round_ns, journal).await;
    journal.interrupted |= driver.stats().cancelled;
    let needs_states = |name: &String| checkers::needs(name, Situation::ReplicaStates);
    if is_ready && !journal.interrupted && header.checkers.iter().any(needs_states) {
        let states = read_replicas(run, &shared.system, &healed.events.down);
        for event in driver.record_events_until(states).await {
            driver.record_external_event(event);
        }
        journal.interrupted |= run.is_cancelled();
    }
    if journal.stopped_by.is_none() && !journal.interrupted {
        driver
            .record_events_until(wait_while_leaders_conflict(run, &shared.state.leaders))
            .await;
    }
}

/// Keeps observing while two nodes claim to lead, until one steps down or the conflict has lasted
/// long enough to count.
async fn wait_while_leaders_conflict(run: &RunContext, leaders: &LeaderTracker) {
    let limit_ns = checkers::rival_leaders_limit(run.cell.system_timing().election_timeout);
    let clock = Clock::start();
    // The margin makes up for polling intervals and short host stalls.
    while leaders.has_rival_leaders()
        && clock.now() < limit_ns + limit_ns / 10
        && !run.is_cancelled()
    {
        tokio::time::sleep(CATCH_UP).await;
    }
}

async fn await_recovery(
    run: &RunContext,
    shared: &SharedState<'_>,
    observers: &Observers,
    application: Option<&ObservedApplication>,
    healed: &Healed,
) -> Recovery {
    let down = &healed.events.down;
    let lacks = |nodes: &[String], quorum| {
        nodes.iter().filter(|node| !down.contains(node)).count() < quorum
    };
    let servers = &run.layout.servers;
    if lacks(servers, servers.len() / 2 + 1)
        || run
            .cell
            .system
            .roles()
            .iter()
            .any(|role| lacks(&role.nodes, role.quorum))
    {
        return Recovery::NoQuorum;
    }
    let settled = async {
        deploy::wait_until_recovered(
            &run.cell,
            observers,
            &shared.state.leaders,
            shared.exits,
            down,
        )
        .await?;
        let healed_ms = healed
            .outcomes
            .iter()
            .filter_map(|fault| fault.end_ms)
            .max();
        match application {
            Some(application) => application.settle(&run.cell, healed_ms).await,
            None => Ok(()),
        }
    };

    tokio::select! {
        settled = settled => {
            settled.map_or_else(|why| Recovery::Failed(why.to_string()), |()| Recovery::Ready)
        }
        () = run.until_cancelled() => Recovery::Failed("the run was interrupted".to_owned()),
    }
}

/// Sends the workload's recovery probe until the history shows the system serving requests.
async fn probe_until_serving(run: &RunContext, driver: &mut Driver, generators: &Generators) {
    let clock = Clock::start();
    while let Some(probe) = generators.recovery_probe(run) {
        driver.flush_history();
        let path = run.history_path();
        let is_needed = tokio::task::spawn_blocking(move || {
            history::read_path(&path).is_ok_and(|read| !policy::is_serving(&read.history))
        });
        let is_needed = driver.record_events_until(is_needed).await.unwrap_or(false);
        if !is_needed || clock.now() > run.cell.settle || run.is_cancelled() {
            return;
        }
        driver
            .run(
                probe.time_limit(run.cell.settle).boxed(),
                &mut run.cancel.clone(),
            )
            .await;
    }
}

/// Runs the final reads, each round for at most `round_ns`. A server may still be catching up, so
/// failed or incomplete reads are repeated until the `settle` time has passed.
async fn run_final_reads(
    run: &RunContext,
    driver: &mut Driver,
    generators: &Generators,
    round_ns: u64,
    journal: &mut Journal,
) {
    let Some(reads) = generators.final_reads(run) else {
        return;
    };
    journal.announce_stage("final-reads");
    let clock = Clock::start();
    loop {
        let before = driver.stats().ok;
        driver
            .run(
                reads.clone().time_limit(round_ns).boxed(),
                &mut run.cancel.clone(),
            )
            .await;
        if clock.now() > run.cell.settle || run.is_cancelled() {
            break;
        }
        driver.flush_history();
        let is_answered = driver.stats().ok > before;
        if is_answered
            && !driver
                .record_events_until(final_reads_lack_expected_data(run))
                .await
        {
            break;
        }
        driver
            .record_events_until(tokio::time::sleep(CATCH_UP))
            .await;
    }
    journal.record_success("final-reads");
}

/// Whether the final reads recorded so far miss data that the checkers expect.
async fn final_reads_lack_expected_data(run: &RunContext) -> bool {
    let names = run.cell.checkers().into_iter();
    let names = names.filter(|name| checkers::needs(name, Situation::CaughtUp));
    let names: Vec<String> = names.map(str::to_owned).collect();
    checkers_find_missing_data(&run.history_path(), &names).await
}

/// Whether one of these checkers finds missing data in a history that is still being written.
async fn checkers_find_missing_data(path: &Path, checkers: &[String]) -> bool {
    let (Ok(selected), Ok(read)) = (check::find_checkers(checkers), history::read_path(path))
    else {
        return false;
    };
    let task = tokio::task::spawn_blocking(move || {
        let budget = Budget::new(u64::MAX, Budget::DEFAULT_BYTES);
        // Call the checkers directly: `checkers::run` would discount a history without its end
        // marker.
        let mut found = selected.iter().flat_map(|checker| {
            let check = |part: &history::History| vec![checker.check(part, &budget)];
            check::parts::check_each_workload(checker.name(), &read.history, check)
        });
        // A node that a host problem delayed needs more time too.
        found.any(|checked| {
            matches!(
                checked.verdict,
                Verdict::Invalid | Verdict::Unknown(Reason::Host(_))
            )
        })
    });
    task.await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryWriter, Kind, Process};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn lagging_node_is_detected_before_the_history_ends() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let header = Header::new("set", &[]).with_end();
        let mut writer = HistoryWriter::new(file.reopen().unwrap(), &header).unwrap();
        let mut call = |f: &str, node: &str, output: serde_json::Value| {
            for (kind, value) in [(Kind::Invoke, json!(1)), (Kind::Ok, output)] {
                let event = Event::new(1, Process::Number(0), kind, f, value).with_node(node);
                writer.append(&event).unwrap();
            }
            writer.flush().unwrap();
        };
        let checkers = ["lost-writes".to_owned()];
        call("add", "n1", json!(1));
        call("final-read", "n1", json!([1]));
        assert!(!checkers_find_missing_data(file.path(), &checkers).await);
        call("final-read", "n2", json!([]));
        assert!(checkers_find_missing_data(file.path(), &checkers).await);
        call("final-read", "n2", json!([1]));
        assert!(!checkers_find_missing_data(file.path(), &checkers).await);
    }
}
