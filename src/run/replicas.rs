//! Reads each server's own state after recovery, for the checker `replicas`.
//!
//! Leases expire and followers catch up meanwhile, so all servers are read repeatedly until their
//! answers can be compared. The answers are recorded, without the entries on which all
//! servers agree.

mod progress;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checkers::suspicions::lagging_replicas;
use futures_util::future::join_all;
use history::Event;
use serde::Deserialize;
use serde_json::{Value, json};
use systems::protocol::REPLICA_STATE;
use tokio::sync::Mutex;

use self::progress::{MilestoneCounter, Progress};
use super::client_session::{Request, Response};
use super::context::RunContext;
use super::experiment::Experiment;
use super::live_system::LiveSystem;
use super::observe::Observer;
use crate::run::client_session::RESPONSE_SLACK;
use dispatcher::drive::{Driver, FunctionNames};

const TIMEOUT: Duration = Duration::from_secs(5);
/// How many differing entries are recorded for each pair of servers.
const DIFFERENCES_MAX: usize = 20;
/// Most replicas catch up within this time, so the logs are followed only afterwards.
const COUNT_MILESTONES_AFTER_NS: u64 = 1_000_000_000;

/// The result of `replica-state`.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `state`")]
pub struct ReplicaState {
    pub state: BTreeMap<String, Value>,
    pub(super) position: Option<u64>,
    pub(super) group: Option<String>,
}

/// Why a server's state is unknown. The causes are text, because successive answers are compared.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ReadError {
    #[error("bad-answer: {0}")]
    Malformed(String),
    /// The client reported this error.
    #[error("{0}")]
    Refused(String),
    /// The client did not respond.
    #[error("{0}")]
    Unanswered(String),
}

impl ReplicaState {
    /// Parses a client's result; `None` for a server that stores no data.
    pub fn parse(result: Value) -> Result<Option<ReplicaState>, ReadError> {
        serde_json::from_value(result).map_err(|error| ReadError::Malformed(error.to_string()))
    }

    fn differing_names<'s>(&'s self, other: &'s ReplicaState) -> impl Iterator<Item = &'s String> {
        let names = self.state.keys();
        names.filter(|&name| self.state.get(name) != other.state.get(name))
    }
}

/// A server's latest answer.
struct Reading {
    answer: Result<Option<ReplicaState>, ReadError>,
    /// When the server first gave this answer.
    since_ns: u64,
    /// When the server was last asked.
    asked_ns: u64,
    progress: Progress,
    /// How often the server has logged each milestone during the reads.
    milestones: BTreeMap<String, u64>,
}

type Readings = BTreeMap<String, Reading>;

/// When the replicas are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    /// Once, if the final reads are about to remove the data.
    BeforeFinalReads,
    /// Until they can be compared, or one is shown to be stuck.
    AfterFinalReads,
}

/// Reads each workload's data on the members that are not `down`.
pub(super) async fn read_replicas(
    run: &RunContext,
    driver: &mut Driver,
    system: &LiveSystem,
    down: &[String],
    moment: Moment,
) {
    let names = run.cell.client_names();
    for (index, workload) in run.cell.workloads().iter().enumerate() {
        if moment == Moment::AfterFinalReads || workload.declaration().has_consuming_reads {
            read_workload(run, driver, system, down, index, &names[index], moment).await;
        }
    }
}

async fn read_workload(
    run: &RunContext,
    driver: &mut Driver,
    system: &LiveSystem,
    down: &[String],
    workload: usize,
    names: &FunctionNames,
    moment: Moment,
) {
    let qualify = |event| Event {
        f: names.for_history(REPLICA_STATE).into_owned(),
        ..event
    };
    let (absent, members): (Vec<_>, Vec<_>) =
        (system.member_observers().into_iter()).partition(|(node, _)| down.contains(node));
    // A cell may assert the checker although its client lacks the function.
    if let Some((_, observer)) = members.first()
        && !observer.lock().await.supports(REPLICA_STATE)
    {
        return;
    }
    for (node, _) in absent.iter().filter(|_| moment == Moment::AfterFinalReads) {
        driver.record_external_event(qualify(event(node, Value::Null).with_error("down")));
    }
    let experiment = Experiment::start(run);
    let mut readings = Readings::new();
    let mut counter = None;
    loop {
        let asked_ns = experiment.elapsed_ns();
        if counter.is_none() && asked_ns > COUNT_MILESTONES_AFTER_NS {
            let nodes = (members.iter()).map(|(_, it)| async { it.lock().await.node().clone() });
            let nodes = driver.record_events_until(join_all(nodes)).await;
            counter = Some(MilestoneCounter::start(run.cell.system.clone(), nodes));
        }
        let requests = members
            .iter()
            .map(|(node, observer)| ask(node, observer, workload));
        let answers = driver.record_events_until(join_all(requests)).await;
        for ((node, _), answer) in members.iter().zip(answers) {
            let last = readings.remove(node);
            let now_ns = experiment.elapsed_ns();
            let same = last.as_ref().filter(|last| last.answer == answer);
            let mut reading = Reading {
                since_ns: same.map_or(now_ns, |last| last.since_ns),
                progress: last.map(|last| last.progress).unwrap_or_default(),
                milestones: (counter.as_mut().map(|it| it.counts(node))).unwrap_or_default(),
                answer,
                asked_ns,
            };
            if let Ok(Some(state)) = &reading.answer {
                reading.progress.observe(state, now_ns);
            }
            readings.insert(node.clone(), reading);
        }
        if run.is_cancelled() {
            return;
        }
        for mut event in to_events(&readings) {
            if moment == Moment::BeforeFinalReads {
                event.value["early"] = true.into();
            }
            driver.record_external_event(qualify(event));
        }
        if moment == Moment::BeforeFinalReads {
            return;
        }
        driver.flush_history();
        let continues = experiment
            .continues(|history| history::each_workload(history, |_, own| lagging_replicas(own)));
        if are_comparable(&readings) || !driver.record_events_until(continues).await {
            return;
        }
    }
}

pub(super) async fn ask(
    node: &str,
    observer: &Mutex<Observer>,
    workload: usize,
) -> Result<Option<ReplicaState>, ReadError> {
    let request = Request::to(node, REPLICA_STATE, TIMEOUT);
    let mut observer = observer.lock().await;
    match observer
        .call(workload, &request, TIMEOUT + RESPONSE_SLACK)
        .await
    {
        Ok(Response::Ok(result)) => ReplicaState::parse(result),
        Ok(Response::Fail(error) | Response::Info(error)) => Err(ReadError::Refused(error)),
        Err(error) => Err(ReadError::Unanswered(error.to_string())),
    }
}

/// Every ordered pair of replicas of the same group.
fn pairs(readings: &Readings) -> impl Iterator<Item = (&ReplicaState, &ReplicaState)> {
    let states = || (readings.values()).filter_map(|one| one.answer.as_ref().ok()?.as_ref());
    let all = states().flat_map(move |a| states().map(move |b| (a, b)));
    all.filter(|(a, b)| a.group == b.group)
}

/// Whether further reads could not change the verdict.
fn are_comparable(readings: &Readings) -> bool {
    readings.values().all(|reading| reading.answer.is_ok())
        && pairs(readings)
            .all(|(a, b)| a.position == b.position && (a.position.is_some() || a.state == b.state))
}

fn to_events(readings: &Readings) -> Vec<Event> {
    let differing: BTreeSet<&String> = pairs(readings)
        .flat_map(|(a, b)| a.differing_names(b).take(DIFFERENCES_MAX))
        .collect();
    let to_event = |(node, reading): (&String, &Reading)| match &reading.answer {
        Ok(Some(replica)) => {
            let state: BTreeMap<_, _> = (differing.iter())
                .filter_map(|&name| replica.state.get_key_value(name))
                .collect();
            let mut value = json!({
                "position": replica.position,
                "group": replica.group,
                "entries": replica.state.len(),
                "state": state,
                "unchanged_ns": reading.asked_ns.saturating_sub(reading.since_ns),
                "stalled_ns": reading.asked_ns.saturating_sub(reading.progress.advanced_ns),
            });
            if !reading.milestones.is_empty() {
                value["milestones"] = json!(reading.milestones);
            }
            event(node, value)
        }
        Ok(None) => event(node, Value::Null),
        Err(error) => event(node, Value::Null).with_error(error.to_string()),
    };
    readings.iter().map(to_event).collect()
}

fn event(node: &str, value: Value) -> Event {
    super::observations::observer_event(REPLICA_STATE, node, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings<const N: usize>(results: [Value; N]) -> Readings {
        let reading = |(node, result)| {
            let reading = Reading {
                answer: ReplicaState::parse(result),
                since_ns: 1,
                asked_ns: 3,
                progress: Progress::default(),
                milestones: BTreeMap::new(),
            };
            (format!("n{node}"), reading)
        };
        (1..).zip(results).map(reading).collect()
    }

    #[test]
    fn reading_continues_until_positions_or_else_states_agree() {
        let at = |position: Option<u64>, a: u64| json!({"position": position, "state": {"a": a}});
        for (results, expected) in [
            ([at(Some(1), 1), at(Some(1), 2)], true),
            ([at(Some(1), 1), at(Some(2), 1)], false),
            ([at(None, 1), at(None, 1)], true),
            ([at(None, 1), at(None, 2)], false),
            ([at(None, 1), Value::Null], true),
            ([at(None, 1), json!({"group": "b", "state": {}})], true),
            ([at(None, 1), json!({"a": 1})], false),
        ] {
            let shown = format!("{results:?}");
            assert_eq!(are_comparable(&readings(results)), expected, "{shown}");
        }
    }

    #[test]
    fn the_differences_of_a_lagging_replica_do_not_displace_those_of_another_pair() {
        let full = |last: u64| {
            let mut state: Value = (0..100).map(|key| (format!("a{key}"), key)).collect();
            state["z"] = last.into();
            json!({"position": 9, "state": state})
        };
        let lagging = json!({"position": 1, "state": {}});
        let events = to_events(&readings([lagging, full(1), full(2)]));
        for (event, last) in events[1..].iter().zip([1, 2]) {
            let state = event.value["state"].as_object().unwrap();
            assert_eq!((state.len(), &state["z"]), (21, &json!(last)));
            assert_eq!(event.value["entries"], 101);
        }
    }
}
