//! A cluster on which every node runs the same service, and a nemesis for it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cluster::clock::monotonic_ns;
use cluster::{Backend, Cluster, ClusterSpec, Error, Events, Node};
use nemeses::{
    Clock, Entry, Ledger, Nemesis, NemesisOutcome, OnCluster, Phase, Plan, PlannedFault, RawFault,
    Restart, Roster, Step, Targets, Timing,
};
use tempfile::TempDir;
use tokio::sync::Notify;

use crate::peer;
use crate::support::SharedBuffer;

/// How long to wait for an expected condition.
const TIMEOUT: Duration = Duration::from_secs(10);

pub fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(test);
}

pub struct Testbed {
    cluster: Cluster,
    roster: Roster,
    _dir: TempDir,
}

/// A nemesis with a plan for a test cluster, and its ledger.
pub struct Fixture<'a> {
    testbed: &'a Testbed,
    pub nemesis: Nemesis,
    ledger: SharedBuffer,
    begun: Arc<Notify>,
}

/// Reports the first server as leader and the first client as lock holder.
struct Roles(Roster);

#[async_trait]
impl Targets for Roles {
    async fn leader(&self) -> Option<String> {
        self.0.servers.first().cloned()
    }

    async fn holder(&self) -> Option<String> {
        self.0.clients.first().cloned()
    }

    fn processes(&self, _node: &str) -> Vec<String> {
        vec!["peer".to_owned()]
    }
}

struct Restarter(Vec<Node>);

#[async_trait]
impl Restart for Restarter {
    async fn restart(&self, node: &Node, _process: &str) -> Result<(), Error> {
        node.start(&peer::service(node, &self.0)).await.map(drop)
    }
}

pub fn assert_verified_and_healed(finished: &NemesisOutcome) {
    assert_eq!(finished.unhealed, []);
    for outcome in &finished.outcomes {
        assert!(outcome.landed && outcome.healed, "{outcome:#?}");
    }
}

/// Expands a resolved target into directed links.
pub fn directed_links(resolved: &str) -> BTreeSet<(String, String)> {
    let mut links = BTreeSet::new();
    for link in resolved.split(',') {
        let (a, b) = link.split_once(['>', '-']).expect("a link");
        links.insert((a.to_owned(), b.to_owned()));
        if !link.contains('>') {
            links.insert((b.to_owned(), a.to_owned()));
        }
    }
    links
}

impl Testbed {
    pub async fn new(servers: usize, clients: usize) -> Testbed {
        let names = |letter: char, count: usize| -> Vec<String> {
            (1..=count).map(|at| format!("{letter}{at}")).collect()
        };
        let roster = Roster {
            servers: names('n', servers),
            clients: names('c', clients),
            others: Vec::new(),
        };
        let dir = tempfile::tempdir().unwrap();
        let spec = ClusterSpec {
            nodes: roster.names().map(str::to_owned).collect(),
            seed: 7,
            dir: dir.path().to_owned(),
            exe: None,
            backend: Backend::Local,
            shared: Vec::new(),
        };
        let cluster = cluster::create(&spec, &cluster::NodeNeeds::unconfined())
            .await
            .expect("a cluster");
        for node in cluster.nodes() {
            node.start(&peer::service(node, cluster.nodes()))
                .await
                .expect("a service");
        }
        let testbed = Testbed {
            cluster,
            roster,
            _dir: dir,
        };
        testbed.wait_until_connected().await;
        testbed
    }

    pub async fn destroy(self) {
        self.cluster.destroy().await.expect("a clean teardown");
    }

    /// Subscribes to the nodes' events.
    pub fn events(&self) -> Events {
        self.cluster.events()
    }

    pub fn node(&self, name: &str) -> &Node {
        self.cluster.node(name).expect("a node of this name")
    }

    pub fn fixture(&self, faults: Vec<RawFault>) -> Fixture<'_> {
        let timing = Timing::default();
        let faults = faults
            .into_iter()
            .map(|raw| PlannedFault::resolve(raw, &self.roster, &timing));
        let faults = faults.collect::<Result<_, _>>().unwrap();
        let plan = Plan::new(self.roster.clone(), 7, faults, None).unwrap();
        let began = monotonic_ns();
        let clock: Clock = Arc::new(move || monotonic_ns() - began);
        let restarter = Arc::new(Restarter(self.cluster.nodes().to_vec()));
        let ledger = SharedBuffer::default();
        let begun = Arc::new(Notify::new());
        let notify = Arc::clone(&begun);
        let nemesis = Nemesis::new(
            plan,
            timing,
            Arc::new(OnCluster::new(&self.cluster, restarter, &clock)),
            Arc::new(Roles(self.roster.clone())),
            clock,
            Ledger::new(ledger.clone()),
            Box::new(move |event| {
                if event.phase == Phase::Begin {
                    notify.notify_one();
                }
            }),
        );
        Fixture {
            testbed: self,
            nemesis,
            ledger,
            begun,
        }
    }

    /// The number of heartbeat rounds that a node's service has completed.
    pub async fn tick_count(&self, node: &str) -> u64 {
        peer::read_heartbeats(self.node(node))
            .await
            .get(node)
            .copied()
            .unwrap_or_default()
    }

    /// How many minutes the service's clock is ahead of the host's. Waits two heartbeat rounds
    /// first, because an earlier reading may predate the fault.
    pub async fn clock_offset_minutes(&self, node: &str) -> i64 {
        self.wait_for_ticks(2).await;
        let reported_ms = peer::reported_wall_clock_ms(self.node(node))
            .await
            .cast_signed();
        let ahead_ms = reported_ms - peer::wall_clock_ms().cast_signed();
        (ahead_ms + 30_000).div_euclid(60_000)
    }

    async fn heartbeat_counts(&self) -> BTreeMap<(String, String), u64> {
        let mut all = BTreeMap::new();
        for node in self.cluster.nodes() {
            for (from, count) in peer::read_heartbeats(node).await {
                all.insert((from, node.name().to_owned()), count);
            }
        }
        all
    }

    /// The links on which no heartbeat arrives while all services are running.
    pub async fn silent_links(&self) -> BTreeSet<(String, String)> {
        // Heartbeats that arrived earlier may not have been counted yet.
        self.wait_for_ticks(2).await;
        let before = self.heartbeat_counts().await;
        self.wait_for_ticks(10).await;
        let after = self.heartbeat_counts().await;
        let count = |all: &BTreeMap<_, u64>, link: &_| all.get(link).copied().unwrap_or_default();
        let links = before.keys().chain(after.keys());
        let received: BTreeSet<_> = links
            .filter(|link| count(&before, link) < count(&after, link))
            .collect();
        let names: Vec<&str> = self.roster.names().collect();
        let links = names
            .iter()
            .flat_map(|a| names.iter().map(|b| ((*a).to_owned(), (*b).to_owned())));
        links.filter(|link| !received.contains(link)).collect()
    }

    /// Waits until every service has completed `times` more heartbeat rounds.
    async fn wait_for_ticks(&self, times: u64) {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let mut before = Vec::new();
        for node in self.cluster.nodes() {
            before.push((node.name(), self.tick_count(node.name()).await));
        }
        for (name, before) in before {
            while self.tick_count(name).await < before + times {
                assert!(
                    tokio::time::Instant::now() < deadline,
                    "{name} stopped ticking"
                );
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }

    /// Waits until every service is running and receives heartbeats from all others.
    pub async fn wait_until_connected(&self) {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let silent = self.silent_links().await;
            if silent.is_empty() {
                return;
            }
            assert!(
                tokio::time::Instant::now() < deadline,
                "still silent: {silent:?}"
            );
        }
    }
}

impl Fixture<'_> {
    pub async fn run(&self) -> NemesisOutcome {
        self.run_until(std::future::pending()).await
    }

    pub async fn run_until(&self, stop: impl Future<Output = ()>) -> NemesisOutcome {
        self.nemesis.run(stop).await
    }

    /// Runs the plan, calls `inspect` as soon as the first fault has begun, and then stops the run.
    pub async fn run_and_inspect<T>(
        &self,
        inspect: impl AsyncFnOnce(&Testbed) -> T,
    ) -> (NemesisOutcome, T) {
        let (seen, stop) = tokio::sync::oneshot::channel();
        let inspect = async {
            self.begun.notified().await;
            let found = inspect(self.testbed).await;
            seen.send(())
                .expect("the run continues until it is stopped");
            found
        };
        let stop = async {
            stop.await.expect("the inspection finishes");
        };
        tokio::join!(self.run_until(stop), inspect)
    }

    pub fn ledger_entries(&self) -> Vec<Entry> {
        self.ledger.ledger_entries()
    }

    /// Prints how long the steps of each fault took.
    pub fn print_step_durations(&self, what: &str) {
        let mut last = BTreeMap::new();
        for entry in self.ledger_entries() {
            let before = last.insert(entry.id, entry.t);
            let steps = [
                Step::Installed,
                Step::Verified,
                Step::Healed,
                Step::VerifiedHealed,
            ];
            if let (Some(before), true) = (before, steps.contains(&entry.step)) {
                let ms = (entry.t - before) as f64 / 1e6;
                eprintln!("{what}: {:?} in {ms:.1} ms: {}", entry.step, entry.says);
            }
        }
    }
}
