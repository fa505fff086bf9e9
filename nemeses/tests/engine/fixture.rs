//! Test fixture that runs a plan on an in-memory cluster and collects the results.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nemeses::{
    Entry, FaultOutcome, Ledger, Nemesis, NemesisEvent, NemesisOutcome, Phase, Plan, PlannedFault,
    RawFault, Roster, Step, Timing, read_ledger,
};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fake::FakeCluster;

#[derive(Clone, Default)]
pub struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A nemesis on a fake cluster, with its recorded events and ledger.
pub struct Fixture {
    pub cluster: Arc<FakeCluster>,
    pub nemesis: Nemesis,
    pub began: Instant,
    pub events: Arc<Mutex<Vec<(Duration, NemesisEvent)>>>,
    pub ledger: SharedBuffer,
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

pub fn raw_fault(at: &str, fault: &str, target: &str, lasts: &str, params: Value) -> RawFault {
    let params: BTreeMap<String, Value> = serde_json::from_value(params).unwrap();
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    RawFault {
        at: at.to_owned(),
        fault: fault.to_owned(),
        target: given(target),
        lasts: given(lasts),
        params,
    }
}

pub fn simple_fault(at: &str, fault: &str, target: &str, lasts: &str) -> RawFault {
    raw_fault(at, fault, target, lasts, json!({}))
}

impl Fixture {
    pub fn new(
        cluster: &Arc<FakeCluster>,
        faults: Vec<RawFault>,
        max_harmed: Option<usize>,
    ) -> Fixture {
        let roster = roster(cluster);
        let timing = Timing::default();
        let faults = faults
            .into_iter()
            .map(|raw| PlannedFault::resolve(raw, &roster, &timing));
        let faults = faults.collect::<Result<_, _>>().unwrap();
        let plan = Plan::new(roster, 7, faults, max_harmed).unwrap();
        let began = Instant::now();
        let (events, ledger) = (Arc::default(), SharedBuffer::default());
        let timing = Timing {
            ttl_ns: None,
            election_timeout_ns: Some(1_000_000_000),
            election_timeout_ns_min: Some(500_000_000),
            op_timeout_ns: Some(5_000_000_000),
        };
        let seen: Arc<Mutex<Vec<_>>> = Arc::clone(&events);
        let nemesis = Nemesis::new(
            plan,
            timing,
            Arc::clone(cluster) as _,
            Arc::clone(cluster) as _,
            Arc::new(move || began.elapsed().as_nanos() as u64),
            Ledger::new(ledger.clone()),
            Box::new(move |event| seen.lock().unwrap().push((began.elapsed(), event.clone()))),
        );
        Fixture {
            cluster: Arc::clone(cluster),
            nemesis,
            began,
            events,
            ledger,
        }
    }

    pub async fn run(&self) -> NemesisOutcome {
        self.nemesis.run(std::future::pending()).await
    }

    pub fn entries(&self) -> Vec<Entry> {
        read_ledger(std::str::from_utf8(&self.ledger.0.lock().unwrap()).unwrap()).unwrap()
    }

    pub fn steps(&self, id: u64) -> Vec<(Step, bool)> {
        let is_of_fault = |entry: &Entry| entry.id == Some(id);
        self.entries()
            .iter()
            .filter(|e| is_of_fault(e))
            .map(|e| (e.step, e.ok))
            .collect()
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
            self.cluster.cuts().last().cloned().unwrap_or_default(),
            Vec::<String>::new()
        );
        for node in self.cluster.nodes() {
            assert_eq!(self.cluster.process_state(&node), Some('S'), "{node}");
            assert_eq!(self.cluster.clock_offset(&node), None, "{node}");
            assert_eq!(self.cluster.host_clock_offset(&node), None, "{node}");
        }
    }
}

pub fn outcome(finished: &NemesisOutcome, id: u64) -> &FaultOutcome {
    finished
        .outcomes
        .iter()
        .find(|outcome| outcome.id == id)
        .unwrap()
}

pub fn assert_verified_and_healed(finished: &NemesisOutcome) {
    for outcome in &finished.outcomes {
        assert!(outcome.landed && outcome.healed, "{outcome:?}");
    }
}
