//! Test fixture that runs a plan on an in-memory cluster and collects the results.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use nemeses::{
    Entry, FaultOutcome, Ledger, Nemesis, NemesisEvent, NemesisOutcome, Occurrences, Phase, Plan,
    PlannedFault, RawFault, Roster, Step, Timing,
};
use serde_json::Value;
use tokio::time::Instant;

use crate::fake::FakeCluster;
use crate::support::SharedBuffer;

/// A nemesis on a fake cluster, with its recorded events and ledger.
pub struct Fixture {
    pub cluster: Arc<FakeCluster>,
    pub nemesis: Nemesis,
    pub began: Instant,
    pub events: Arc<Mutex<Vec<(Duration, NemesisEvent)>>>,
    /// The events as a history has them, each with its time in ms.
    pub recorded: Arc<Mutex<Vec<(u64, Value)>>>,
    pub ledger: SharedBuffer,
    pub occurrences: Occurrences,
}

pub fn roster(cluster: &FakeCluster) -> Roster {
    use nemeses::ClusterAccess;
    let (servers, clients) = cluster
        .nodes()
        .into_iter()
        .partition(|name| name.starts_with('n'));
    Roster {
        servers,
        clients,
        others: Vec::new(),
    }
}

impl Fixture {
    pub fn new(cluster: &Arc<FakeCluster>, faults: impl IntoIterator<Item = RawFault>) -> Fixture {
        Fixture::with_max_harmed(cluster, faults, None)
    }

    pub fn with_max_harmed(
        cluster: &Arc<FakeCluster>,
        faults: impl IntoIterator<Item = RawFault>,
        max_harmed: Option<usize>,
    ) -> Fixture {
        let roster = roster(cluster);
        let timing = Timing::default();
        let faults = faults
            .into_iter()
            .map(|raw| PlannedFault::resolve(raw, &roster, &timing));
        let faults = faults.collect::<Result<_, _>>().unwrap();
        Fixture::of_planned(cluster, faults, max_harmed)
    }

    pub fn of_planned(
        cluster: &Arc<FakeCluster>,
        faults: Vec<PlannedFault>,
        max_harmed: Option<usize>,
    ) -> Fixture {
        let plan = Plan::new(roster(cluster), 7, faults, max_harmed).unwrap();
        let occurrences = Occurrences::default();
        let began = Instant::now();
        let (events, ledger) = (Arc::default(), SharedBuffer::default());
        let timing = Timing {
            ttl_ns: None,
            election_timeout_ns: Some(1_000_000_000),
            election_timeout_ns_min: Some(500_000_000),
            op_timeout_ns: Some(5_000_000_000),
        };
        let seen: Arc<Mutex<Vec<_>>> = Arc::clone(&events);
        let recorded: Arc<Mutex<Vec<(u64, Value)>>> = Arc::default();
        let (history, annotated) = (Arc::clone(&recorded), Arc::clone(cluster));
        let on_event = move |event: &NemesisEvent| {
            let mut value = event.value();
            for (field, content) in annotated.annotations(event.id) {
                value[field] = content;
            }
            let at = began.elapsed();
            history.lock().unwrap().push((at.as_millis() as u64, value));
            seen.lock().unwrap().push((at, event.clone()));
        };
        let nemesis = Nemesis::new(
            plan,
            timing,
            Arc::clone(cluster) as _,
            Arc::clone(cluster) as _,
            Arc::new(move || began.elapsed().as_nanos() as u64),
            Ledger::new(ledger.clone()),
            Box::new(on_event),
        );
        Fixture {
            cluster: Arc::clone(cluster),
            nemesis: nemesis.with_occurrences(occurrences.clone()),
            occurrences,
            began,
            events,
            recorded,
            ledger,
        }
    }

    pub async fn run(&self) -> NemesisOutcome {
        self.nemesis.run(std::future::pending()).await
    }

    /// Starts the run, and drops its future after `seconds`.
    pub async fn cancel_after(&self, seconds: u64) {
        tokio::select! {
            _ = self.run() => panic!("the faults last a minute"),
            () = tokio::time::sleep(Duration::from_secs(seconds)) => {}
        }
    }

    pub fn ledger_entries(&self) -> Vec<Entry> {
        self.ledger.ledger_entries()
    }

    pub fn ledger_steps(&self, id: u64) -> Vec<(Step, bool)> {
        let entries = self
            .ledger_entries()
            .into_iter()
            .filter(|e| e.id == Some(id));
        entries.map(|e| (e.step, e.ok)).collect()
    }

    /// Formats each event as `id phase target majority verified`.
    pub fn events(&self) -> Vec<String> {
        let seen = self.events.lock().unwrap();
        let line = |event: &NemesisEvent| {
            let phase = if event.phase == Phase::Begin {
                "begin"
            } else {
                "end"
            };
            let (majority, verified) = (event.majority, event.verified);
            format!(
                "{} {phase} {} {majority} {verified}",
                event.id, event.target
            )
        };
        seen.iter().map(|(_, event)| line(event)).collect()
    }

    pub fn assert_restored(&self) {
        use nemeses::ClusterAccess;
        assert_eq!(
            self.cluster
                .blocked_link_history()
                .pop()
                .unwrap_or_default(),
            [""; 0]
        );
        for node in self.cluster.nodes() {
            assert_eq!(self.cluster.process_state(&node), Some('S'), "{node}");
            assert_eq!(self.cluster.clock_offset(&node), None, "{node}");
            assert_eq!(self.cluster.host_clock_offset(&node), None, "{node}");
        }
    }
}

pub fn outcome(finished: &NemesisOutcome, id: u64) -> &FaultOutcome {
    finished.outcomes.iter().find(|o| o.id == id).unwrap()
}

pub fn assert_verified_and_healed(finished: &NemesisOutcome) {
    for outcome in &finished.outcomes {
        assert!(outcome.landed && outcome.healed, "{outcome:?}");
    }
}

pub fn assert_unverified(outcome: &FaultOutcome, reason: &str) {
    assert!(
        !outcome.landed && outcome.evidence.contains(reason),
        "{outcome:?}"
    );
}
