//! Cluster access for a running cluster. Each method is one request to a node's agent or to the
//! network. Timestamps in evidence are converted to the run's clock.

use std::sync::Arc;

use async_trait::async_trait;
use cluster::actions::{Action, ActionCall, ActionReport};
use cluster::{
    Applied, ClockEvidence, ClockUsage, Cluster, Error, FreezeEvidence, Guest, KillEvidence,
    LinkMatrix, MachineClock, Network, Node, ProbeArrival, ProbeBurst, ProcessState, ThawEvidence,
    Traffic,
};

use crate::access::{ClusterAccess, DropCounts};
use crate::run::Clock;

/// Knows how the services and clients of a run are started, which the nemesis does not.
#[async_trait]
pub trait Restart: Send + Sync {
    /// Starts a service or client program again that has ended, as it was started before.
    ///
    /// # Errors
    /// What the node's agent said.
    async fn restart(&self, node: &Node, process: &str) -> Result<(), Error>;
}

/// [`ClusterAccess`] to a cluster that runs.
pub struct OnCluster {
    nodes: Vec<Node>,
    guests: Vec<Guest>,
    network: Network,
    restart: Arc<dyn Restart>,
    /// What the monotonic clock read when the run began.
    began_ns: u64,
}

impl OnCluster {
    /// Access to this cluster, with the clock of the run.
    pub fn new(cluster: &Cluster, restart: Arc<dyn Restart>, clock: &Clock) -> OnCluster {
        OnCluster {
            nodes: cluster.nodes().to_vec(),
            guests: cluster.guests().to_vec(),
            network: cluster.network().clone(),
            restart,
            began_ns: cluster::clock::monotonic_ns().saturating_sub(clock()),
        }
    }

    fn node(&self, name: &str) -> Result<&Node, Error> {
        let unknown = || Error::UnknownNode(name.to_owned());
        self.nodes
            .iter()
            .find(|node| node.name() == name)
            .ok_or_else(unknown)
    }

    /// A time of the monotonic clock as a time of the run.
    fn in_run(&self, at_ns: &mut u64) {
        *at_ns = at_ns.saturating_sub(self.began_ns);
    }

    fn clock_in_run(&self, mut shown: MachineClock) -> MachineClock {
        self.in_run(&mut shown.asked_ns);
        self.in_run(&mut shown.at_ns);
        shown
    }

    fn clocks_in_run(&self, mut evidence: ClockEvidence) -> ClockEvidence {
        self.in_run(&mut evidence.asked_ns);
        self.in_run(&mut evidence.at_ns);
        evidence
    }
}

#[async_trait]
impl ClusterAccess for OnCluster {
    fn nodes(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| node.name().to_owned())
            .collect()
    }

    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        let mut applied = self.network.apply(matrix).await?;
        self.in_run(&mut applied.at_ns);
        self.in_run(&mut applied.first_ns);
        Ok(applied)
    }

    async fn drops(&self) -> Result<DropCounts, Error> {
        let counters = self.network.counters().await?;
        Ok(DropCounts::new(self.nodes.len(), |from, to| {
            counters.at(from, to).dropped
        }))
    }

    async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        self.network.traffic().await
    }

    async fn send_probes(&self, from: &str, to: &str, nonce: u64, count: u32) -> Result<(), Error> {
        self.node(from)?
            .send_probe(self.node(to)?.addr(), nonce, count)
            .await
    }

    async fn probes_received(&self, at: &str, nonce: u64) -> Result<u64, Error> {
        self.node(at)?.probe_count(nonce).await
    }

    async fn send_burst(&self, from: &str, to: &str, burst: ProbeBurst) -> Result<(), Error> {
        self.node(from)?
            .send_burst(self.node(to)?.addr(), burst)
            .await
    }

    async fn probe_arrivals(&self, at: &str, nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        self.node(at)?.probe_arrivals(nonce).await
    }

    async fn freeze(&self, node: &str, process: &str) -> Result<FreezeEvidence, Error> {
        let mut frozen = self.node(node)?.freeze(process).await?;
        self.in_run(&mut frozen.asked_ns);
        self.in_run(&mut frozen.at_ns);
        Ok(frozen)
    }

    async fn thaw(&self, node: &str, process: &str) -> Result<ThawEvidence, Error> {
        let mut thawed = self.node(node)?.thaw(process).await?;
        self.in_run(&mut thawed.asked_ns);
        self.in_run(&mut thawed.at_ns);
        Ok(thawed)
    }

    async fn skew(
        &self,
        node: &str,
        process: &str,
        offset_ns: i64,
    ) -> Result<ClockEvidence, Error> {
        let moved = self.node(node)?.skew(process, offset_ns).await?;
        Ok(self.clocks_in_run(moved))
    }

    async fn unskew(&self, node: &str, process: &str) -> Result<ClockEvidence, Error> {
        let moved = self.node(node)?.unskew(process).await?;
        Ok(self.clocks_in_run(moved))
    }

    async fn clocks(&self, node: &str, process: &str) -> Result<ClockEvidence, Error> {
        let read = self.node(node)?.clocks(process).await?;
        Ok(self.clocks_in_run(read))
    }

    async fn clock_usage(&self, node: &str, process: &str) -> Result<ClockUsage, Error> {
        self.node(node)?.clock_usage(process).await
    }

    async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        let set = self
            .node(node)?
            .set_machine_clock(ahead_ns, fast_ppm)
            .await?;
        Ok(self.clock_in_run(set))
    }

    async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        let healed = self.node(node)?.heal_machine_clock().await?;
        Ok(self.clock_in_run(healed))
    }

    async fn machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        let shown = self.node(node)?.machine_clock().await?;
        Ok(self.clock_in_run(shown))
    }

    async fn kill(&self, node: &str, process: &str, signal: i32) -> Result<KillEvidence, Error> {
        let mut killed = self.node(node)?.kill(process, signal).await?;
        self.in_run(&mut killed.asked_ns);
        self.in_run(&mut killed.at_ns);
        Ok(killed)
    }

    async fn restart(&self, node: &str, process: &str) -> Result<(), Error> {
        self.restart.restart(self.node(node)?, process).await
    }

    async fn act(&self, node: &str, call: &ActionCall) -> Result<ActionReport, Error> {
        let node = self.node(node)?;
        match (&call.action, self.guests.get(node.index())) {
            (Action::Suspend, Some(guest)) => guest.suspend(call.stage).await,
            _ => node.act(call).await,
        }
    }

    async fn processes(&self, node: &str, process: &str) -> Result<Vec<ProcessState>, Error> {
        self.node(node)?.processes(process).await
    }
}
