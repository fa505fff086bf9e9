//! Servers that are not ready after healing, from the run's `readiness` events.

use std::collections::BTreeSet;

use history::{Event, EventRef, History, Kind, Process};
use serde::{Deserialize, Serialize};
use serde_json::json;
use verdict::Subject;

use crate::cluster::final_state;
use crate::suspicion::{Experiment, Suspicion, Symptom, story_of};
use analysis::exits::unexplained_exits;
use verdict::words;

const READINESS: &str = "readiness";
/// How many exits during the experiment make a crash loop.
const EXITS_MIN: u64 = 2;

/// One reason why the cluster is not ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unready {
    /// What is wrong.
    pub symptom: Symptom,
    /// The node, unless the symptom concerns the whole cluster.
    pub node: Option<String>,
    /// The observation, for people.
    pub why: String,
    /// In a crash loop, the number of exits so far.
    #[serde(default)]
    pub exits: u64,
    /// Whether the server is behind the others, and has advanced since it was last asked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub catching_up: bool,
    /// An error that the server keeps logging.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged: Option<String>,
    /// Whether that error says that the server cannot rejoin by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub logs_stuck: bool,
}

impl Unready {
    /// Creates a reason without exits.
    pub fn new(symptom: Symptom, node: Option<&str>, why: String) -> Unready {
        Unready {
            symptom,
            node: node.map(str::to_owned),
            why,
            exits: 0,
            catching_up: false,
            logged: None,
            logs_stuck: false,
        }
    }
}

/// The observer event for one round of readiness checks. Without reasons, the cluster is ready.
pub fn readiness_event(reasons: &[Unready]) -> Event {
    Event {
        node: reasons.iter().find_map(|reason| reason.node.clone()),
        ..Event::new(
            0,
            Process::observer(),
            Kind::Info,
            READINESS,
            json!(reasons),
        )
    }
}

/// The recorded rounds of readiness checks, in order.
pub fn rounds(history: &History) -> Vec<(EventRef<'_>, Vec<Unready>)> {
    let events = history.harness_events();
    let events = events.filter(|event| event.is_observer() && event.f() == READINESS);
    events
        .filter_map(|event| Some((event, serde_json::from_value(event.value().to_json()).ok()?)))
        .collect()
}

/// When this server, or else any, was last seen to catch up while it was not ready; 0 if never.
pub(crate) fn last_advance(history: &History, server: Option<&str>) -> u64 {
    let advances =
        |it: &Unready| it.catching_up && (server.is_none() || it.node.as_deref() == server);
    let last = rounds(history)
        .into_iter()
        .rfind(|it| it.1.iter().any(advances));
    last.map_or(0, |it| it.0.time())
}

/// The nodes on which a process exited that no fault explains.
pub fn crashed_nodes(history: &History) -> Vec<Subject> {
    unexplained_exits(history)
        .iter()
        .map(|exit| Subject::node(exit.node()))
        .collect()
}

/// The suspicions of the last round of readiness checks, one for each node.
pub fn unready_servers(history: &History) -> Vec<Suspicion> {
    let rounds = rounds(history);
    let (Some(experiment), Some((last, reasons))) = (Experiment::of(history), rounds.last()) else {
        return Vec::new();
    };
    let state = final_state(history, last.time());
    // A crash is reported as such, and may keep the other servers from recovering.
    let must_recover = state.can_serve && state.must_serve && unexplained_exits(history).is_empty();
    // One server's error may keep all of them from becoming ready.
    let errors = BTreeSet::from_iter(reasons.iter().filter_map(|reason| {
        let all = rounds.iter().rev().flat_map(|it| &it.1);
        let line = all
            .filter(|it| it.node == reason.node)
            .find_map(|it| it.logged.as_ref())?;
        Some(format!("; {} keeps logging: {line}", reason.node.as_ref()?))
    }));
    let errors = String::from_iter(errors);
    let suspect = |node: Option<&str>| {
        let own = rounds.iter().rev().map_while(|(event, reasons)| {
            let own = reasons.iter().filter(|one| one.node.as_deref() == node);
            let own: Vec<&Unready> = own.collect();
            (!own.is_empty()).then_some((*event, own))
        });
        let own: Vec<_> = own.collect();
        let (latest, (first, earliest)) = (&own.first()?.1, own.last()?);
        let exits = |all: &[&Unready]| all.iter().map(|one| one.exits).max().unwrap_or(0);
        // A looping service is unready for part of each loop, which is not a second bug.
        let is_looping = exits(latest).saturating_sub(exits(earliest)) >= EXITS_MIN;
        let reason = latest.iter().min_by_key(|one| match one.symptom {
            Symptom::CrashLoop if is_looping => 0,
            Symptom::Unobserved => 1,
            Symptom::CrashLoop => 3,
            _ => 2,
        })?;
        let lasted_ns = last.time().saturating_sub(first.time());
        let subject = Subject::node(node);
        let description = format!("{}; checked for {}", reason.why, words::span(lasted_ns));
        let suspicion = Suspicion::new(reason.symptom, subject, description);
        let is_excused = !must_recover || node.is_some_and(|node| state.down.contains(&node));
        let bounds = experiment.bounds;
        Some(match reason.symptom {
            Symptom::Unobserved => suspicion.unprovable(lasted_ns, bounds.settle_ns),
            _ if is_excused => suspicion.unprovable(lasted_ns, bounds.settle_ns),
            Symptom::CrashLoop if !is_looping => suspicion,
            _ => {
                let advance = own.iter().find(|it| it.1.iter().any(|one| one.catching_up));
                let mut since = match advance.filter(|_| !is_looping) {
                    Some(round) => (round.0, "the server last advances"),
                    None => (*first, "the first failed check after healing"),
                };
                let runnable_since = |event: EventRef<'_>| {
                    let runnable = &experiment.runnable;
                    runnable.unstarved_between(event.time(), last.time())
                };
                let mut bound_ns = bounds.start_ns;
                let logs_stuck = |one: &&Unready| one.logs_stuck && !one.catching_up;
                let stuck_rounds = own.iter().take_while(|it| it.1.iter().any(logs_stuck));
                if let (Some(round), Some(logged_ns)) = (stuck_rounds.last(), bounds.logged_ns)
                    && runnable_since(round.0) >= logged_ns
                    && runnable_since(since.0) < bound_ns
                {
                    since = (round.0, "the server logs that it cannot rejoin");
                    bound_ns = logged_ns;
                }
                let ns = runnable_since(since.0);
                let story = story_of([since, (*last, "every check since then has failed")]);
                // More time is poor advice for a server that keeps failing.
                let mut decided = if errors.is_empty() {
                    experiment.decide(suspicion, ns, bound_ns, story)
                } else {
                    suspicion.decide(ns, bound_ns, story)
                };
                if let Some(violation) = &mut decided.violation {
                    violation.summary += &errors;
                }
                decided
            }
        })
    };
    let mut nodes: Vec<_> = reasons.iter().map(|one| one.node.as_deref()).collect();
    nodes.sort_unstable_by_key(|node| (node.is_none(), *node));
    nodes.dedup();
    nodes.into_iter().filter_map(suspect).collect()
}
