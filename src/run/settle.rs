//! The experiments that follow the workload: on the servers' readiness, the final reads and the
//! replicas. Each lasts one round unless it raises a suspicion.

use std::time::Duration;

use checkers::suspicions::{self, Suspicion, Symptom};
use checkers::{Budget, Reason, Situation, Verdict};
use history::History;
use history::clock::Clock;
use policy::{Observation, Recovery};
use workloads::generator::Generator;

use super::command::{RecoveryProbe, Repetition};
use super::context::RunContext;
use super::deploy::{self, Observers};
use super::experiment::Experiment;
use super::generators::Generators;
use super::journal::Journal;
use super::observed::RecoveryCheck;
use super::recording::Recording;
use super::replicas::{Moment, read_replicas};
use super::unready::Examiner;
use super::workload::Healed;
use dispatcher::drive::Driver;
use dispatcher::leaders::LeaderTracker;
use support::check;

/// The interval at which rival leaders are checked.
const RIVALS_EVERY: Duration = Duration::from_millis(200);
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
    mut command: Option<Repetition>,
    journal: &mut Journal,
) {
    journal.announce_stage("settle");
    if run.cell.schedule.derives_op_timeout {
        recording.driver.raise_op_timeout(FINAL_OP_TIMEOUT);
    }
    let is_decided = journal.stopped_by.is_some();
    let probe = command.as_mut().and_then(|it| it.probe.as_mut());
    let (recovery, unready) = if run.has_quorum_without(&healed.events.down) {
        tokio::select! {
            recovery = await_recovery(run, recording, observers, probe, healed, is_decided) => recovery,
            () = run.until_cancelled() => (Recovery::Failed("the run was interrupted".to_owned()), None),
        }
    } else {
        (Recovery::NoQuorum, None)
    };
    let driver = &mut recording.driver;
    let shared = &recording.shared;
    let generators = &recording.generators;
    // The failure of a minority may be known, and then the others must still be checked.
    let down = [
        &healed.events.down[..],
        unready.as_deref().unwrap_or_default(),
    ]
    .concat();
    let is_ready = recovery == Recovery::Ready
        || unready.is_some()
            && !run.cell.checks.known.is_empty()
            && !is_decided
            && run.has_quorum_without(&down);
    if let Some(command) = command {
        tokio::select! {
            () = driver.record_events_until(command.finish(run, is_ready, journal)) => {}
            () = run.until_cancelled() => {}
        }
    }
    journal.interrupted |= run.is_cancelled();
    driver.record_external_event(recovery.to_event());
    if is_ready {
        probe_until_serving(run, driver, generators).await;
    }
    journal.record_success("settle");
    let needs_states = |name: &String| checkers::needs(name, Situation::ReplicaStates);
    let reads_replicas = is_ready && recording.header.checkers.iter().any(needs_states);
    if reads_replicas && !journal.interrupted {
        read_replicas(run, driver, &shared.system, &down, Moment::BeforeFinalReads).await;
    }
    run_final_reads(
        run,
        driver,
        generators,
        is_ready && !healed.is_stuck,
        journal,
    )
    .await;
    journal.interrupted |= driver.stats().cancelled;
    if reads_replicas && !journal.interrupted {
        read_replicas(run, driver, &shared.system, &down, Moment::AfterFinalReads).await;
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
        tokio::time::sleep(RIVALS_EVERY).await;
    }
}

/// Checks the servers, and then the application, until they are ready or shown to be stuck. A run
/// that `is_decided` by a violation waits only for `settle`. A failure comes with the unready nodes,
/// unless it concerns the whole cluster.
async fn await_recovery(
    run: &RunContext,
    recording: &mut Recording<'_>,
    observers: &Observers,
    mut probe: Option<&mut RecoveryProbe>,
    healed: &Healed,
    is_decided: bool,
) -> (Recovery, Option<Vec<String>>) {
    let Recording { driver, shared, .. } = recording;
    let cell = &run.cell;
    let leaders = &shared.state.leaders;
    let mut application = (shared.application.as_ref()).map(|log| {
        RecoveryCheck::new(
            log,
            cell,
            shared.cluster,
            shared.exits,
            &healed.outcomes,
            &healed.events.down,
        )
    });
    let experiment = Experiment::start(run);
    let mut examiner = Examiner::start(cell);
    loop {
        let check =
            deploy::check_recovery(cell, observers, leaders, shared.exits, &healed.events.down);
        let mut reasons = driver.record_events_until(check).await;
        driver
            .record_events_until(examiner.examine(observers, &mut reasons))
            .await;
        // A leader may resign while no request arrives. The final reads show whether service goes on.
        reasons.retain(|reason| reason.symptom != Symptom::NoLeader || !healed.was_led);
        if let Some(application) = application.as_mut().filter(|_| reasons.is_empty()) {
            match driver.record_events_until(application.round()).await {
                Ok(silence) => reasons.extend(silence),
                Err(error) => return (Recovery::Failed(error.to_string()), None),
            }
        }
        if let Some(probe) = probe.as_mut().filter(|_| reasons.is_empty()) {
            let check = probe.check(&healed.events.down);
            reasons.extend(driver.record_events_until(check).await);
        }
        driver.record_external_event(suspicions::readiness_event(&reasons));
        let nodes = reasons.iter().map(|reason| reason.node.clone()).collect();
        let Some(reason) = reasons.into_iter().next() else {
            return (Recovery::Ready, None);
        };
        driver.flush_history();
        let continues = experiment.continues(suspicions::unready_servers);
        if is_decided && experiment.elapsed_ns() > cell.times.settle
            || !driver.record_events_until(continues).await
        {
            return (Recovery::Failed(reason.why), nodes);
        }
    }
}

/// Sends the workload's recovery probe until the history shows the system serving requests.
async fn probe_until_serving(run: &RunContext, driver: &mut Driver, generators: &Generators) {
    let experiment = Experiment::start(run);
    while let Some(probe) = generators.recovery_probe(run) {
        driver.flush_history();
        let (is_serving, _) = driver
            .record_events_until(experiment.analyze(policy::is_serving))
            .await;
        if is_serving != Some(false)
            || experiment.elapsed_ns() > run.cell.times.settle
            || run.is_cancelled()
        {
            return;
        }
        let probe = probe.time_limit(run.cell.times.settle).boxed();
        driver.run(probe, &mut run.cancel.clone()).await;
    }
}

/// Runs the final reads. A server may still be catching up, so
/// failed or incomplete reads are repeated.
async fn run_final_reads(
    run: &RunContext,
    driver: &mut Driver,
    generators: &Generators,
    has_recovered: bool,
    journal: &mut Journal,
) {
    let mut history = None;
    if Generators::need_history(run) {
        driver.flush_history();
        let path = run.dir.join("history.jsonl");
        let read = tokio::task::spawn_blocking(move || history::read_path(&path));
        // A history that cannot be read fails the run when it is checked.
        if let Ok(Ok(read)) = driver.record_events_until(read).await {
            history = Some(read.history);
        }
    }
    let Some(reads) = generators.final_reads(run, history.take().as_ref()) else {
        return;
    };
    journal.announce_stage("final-reads");
    let experiment = Experiment::start(run);
    let round_ns = if has_recovered {
        // A longer run may have more keys.
        FINAL_WITHIN.max(run.cell.times.time_limit)
    } else {
        run.cell.times.settle
    };
    let mut checkers = run.cell.checkers();
    checkers.retain(|name| checkers::needs(name, Situation::CaughtUp));
    loop {
        let before = driver.stats().ok;
        let round = reads.clone().time_limit(round_ns).boxed();
        driver.run(round, &mut run.cancel.clone()).await;
        driver.flush_history();
        let is_answered = driver.stats().ok > before;
        let checkers = checkers.clone();
        let find = move |history: &History| {
            let mut found = suspect_final_reads(history, &checkers);
            // A system that is known to be stuck explains refusals.
            if has_recovered {
                found.extend(history::each_workload(history, |_, own| {
                    suspicions::refused_final_reads(own)
                }));
            }
            found
        };
        let continues = async {
            if has_recovered && !is_answered && experiment.elapsed_ns() < run.cell.times.settle {
                experiment.pause(Duration::ZERO).await
            } else {
                experiment.continues(find).await
            }
        };
        if !driver.record_events_until(continues).await {
            break;
        }
    }
    journal.record_success("final-reads");
}

/// The final reads in which one of these checkers misses data.
fn suspect_final_reads(history: &History, checkers: &[&str]) -> Vec<Suspicion> {
    let budget = Budget::new(u64::MAX, Budget::DEFAULT_BYTES);
    let mut found = Vec::new();
    for checker in checkers.iter().filter_map(|name| checkers::find(name)) {
        check::parts::check_each_workload(checker.name(), history, |part| {
            // `checkers::run` would discount a history without its end marker.
            let verdict = checker.check(part, &budget).verdict;
            if matches!(
                verdict,
                Verdict::Invalid | Verdict::Unknown(Reason::Host(_))
            ) {
                found.extend(suspicions::missing_data(part));
            }
            Vec::new()
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_another_server_has_gets_time_to_spread() {
        let is_lost = |other: &str, ms: u64| {
            let text = format!(
                r#"0-1 A add - 1 -> 1
                2-3 A add - 2 -> 2
                4-5 A add - 3 -> 3
                6 observer recovery-bounds - {{"settle_ns":9,"stuck_ns":9,"start_ns":9,"spread_ns":30000000}}
                6 observer asked - {{"until_ns":6000000}}
                7-8 A final-read - null -> {other} @n1
                7-8 B final-read - null -> [3] @n2
                {ms}-{ms} B final-read - null -> [3] @n2"#
            );
            let history = testing::script::history("set", &text);
            let found = suspect_final_reads(&history, &["lost-writes"]);
            found[0].violation.is_some()
        };
        assert!(!is_lost("[1,2]", 20));
        assert!(is_lost("[1,2]", 40));
        assert!(is_lost("[1]", 20));
    }

    #[test]
    fn a_write_before_one_that_all_servers_have_is_lost_before_settle_ends() {
        let is_lost = |first: &str, second: &str| {
            let text = format!(
                r#"0-1 A add - 1 -> 1
                2-3 A add - 2 -> 2
                4-5 A add - 3 -> 3
                6 observer recovery-bounds - {{"settle_ns":90000000,"stuck_ns":90000000,"start_ns":9,"skipped_ns":9}}
                6 observer asked - {{"until_ns":6000000}}
                7-8 A final-read - null -> {first} @n1
                7-8 B final-read - null -> {second} @n2
                20-20 B final-read - null -> {second} @n2"#
            );
            let history = testing::script::history("set", &text);
            let found = suspect_final_reads(&history, &["lost-writes"]);
            found[0].violation.is_some()
        };
        assert!(is_lost("[1,3]", "[1,3]"));
        assert!(!is_lost("[1,2,3]", "[1,3]"));
        assert!(is_lost("[3]", "[3]"));
        assert!(!is_lost("[1]", "[1]"));
    }

    #[test]
    fn lagging_node_is_suspected_until_it_has_caught_up() {
        let mut text = String::from(
            r#"0-1 A add - 1 -> 1
            2 observer recovery-bounds - {"settle_ns":9,"stuck_ns":9,"start_ns":9}
            2 observer asked - {"until_ns":2000000}"#,
        );
        for (read, expected) in [
            ("3-4 A final-read - null -> [1] @n1", 0),
            ("5-6 A final-read - null -> [] @n2", 1),
            ("7-8 A final-read - null -> [1] @n2", 0),
        ] {
            text += &format!("\n{read}");
            let history = testing::script::history("set", &text);
            assert_eq!(
                suspect_final_reads(&history, &["lost-writes"]).len(),
                expected,
                "{read}"
            );
        }
    }
}
