//! Cluster access for a running cluster. Each method is one request to a node's agent or to the
//! network. Timestamps in evidence are converted to the run's clock.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::{Action, ActionCall, ActionReport};
use cluster::clock::Timed;
use cluster::{
    Applied, ClockEvidence, ClockUsage, Cluster, Error, FreezeEvidence, Guest, KillEvidence,
    LinkMatrix, MachineClock, Network, Node, ProbeArrival, ProbeBurst, ProcessState, ThawEvidence,
    Traffic,
};

use crate::access::{ClusterAccess, DropCounts};
use crate::routes::Routes;
use crate::run::Clock;

/// A connection through a Service that takes longer counts as blocked.
const CONNECT_WITHIN: Duration = Duration::from_millis(300);

/// Restarts the services and clients of a run, whose commands the nemesis does not know.
#[async_trait]
pub trait Restart: Send + Sync {
    /// Restarts a service or client program that has exited, with its original command.
    ///
    /// # Errors
    /// The error of the node's agent.
    async fn restart(&self, node: &Node, process: &str) -> Result<(), Error>;
}

/// [`ClusterAccess`] to a running cluster.
pub struct OnCluster {
    nodes: Vec<Node>,
    guests: Vec<Guest>,
    network: Network,
    restart: Arc<dyn Restart>,
    /// The monotonic time at which the run began.
    began_ns: u64,
    routes: Option<Routes>,
}

impl OnCluster {
    /// Creates access to this cluster, with timestamps on the run's clock.
    pub fn new(cluster: &Cluster, restart: Arc<dyn Restart>, clock: &Clock) -> OnCluster {
        OnCluster {
            nodes: cluster.nodes().to_vec(),
            guests: cluster.guests().to_vec(),
            network: cluster.network().clone(),
            restart,
            began_ns: cluster::clock::monotonic_ns().saturating_sub(clock()),
            routes: None,
        }
    }

    /// Makes network faults be verified in the ways that these routes allow.
    #[must_use]
    pub fn with_routes(self, routes: Option<Routes>) -> OnCluster {
        OnCluster { routes, ..self }
    }

    fn node(&self, name: &str) -> Result<&Node, Error> {
        let unknown = || Error::UnknownNode(name.to_owned());
        self.nodes
            .iter()
            .find(|node| node.name() == name)
            .ok_or_else(unknown)
    }

    /// Converts a monotonic timestamp to the time since the run began.
    fn rebase_to_run_start(&self, at_ns: &mut u64) {
        *at_ns = at_ns.saturating_sub(self.began_ns);
    }

    fn rebased<T: Timed>(&self, mut evidence: T) -> T {
        evidence.for_each_timestamp(&mut |at_ns| self.rebase_to_run_start(at_ns));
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
        self.rebase_to_run_start(&mut applied.at_ns);
        self.rebase_to_run_start(&mut applied.first_ns);
        Ok(applied)
    }

    fn baseline_latency(&self, from: &str, to: &str) -> Duration {
        self.network.baseline_latency(from, to)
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

    fn absent_nodes(&self) -> (Vec<String>, u64) {
        let pods = Vec::from_iter(self.nodes.iter().filter_map(Node::pod));
        let absent = pods.iter().filter(|pod| pod.is_gone);
        (
            absent.map(|pod| pod.agent.name().to_owned()).collect(),
            pods.iter().map(|pod| pod.generation).sum(),
        )
    }

    async fn connect_through_services(&self, from: &str, to: &str) -> Vec<(SocketAddr, bool)> {
        let [Some(from), Some(to)] = [from, to].map(|name| self.node(name).ok()?.pod()) else {
            return Vec::new();
        };
        let attempts = to.service_addresses.iter().map(async |&address| {
            let connected = from.agent.connect(address, CONNECT_WITHIN).await;
            (address, connected.is_ok())
        });
        futures_util::future::join_all(attempts).await
    }

    fn routes(&self) -> Option<&Routes> {
        self.routes.as_ref()
    }

    async fn is_answered(
        &self,
        from: &str,
        to: &str,
        port: u16,
        within: Duration,
    ) -> Result<bool, Error> {
        let address = SocketAddr::new(self.node(to)?.current_addr(), port);
        let agent = self.node(from)?.beside_services();
        match agent.connect(address, within).await {
            Ok(()) => Ok(true),
            Err(error) => match error.refusal() {
                Some(refusal) => Ok(refusal.kind != cluster::RefusalKind::Timeout),
                None => Err(error),
            },
        }
    }

    fn reconnection_time(&self) -> Duration {
        if self.nodes.iter().any(|node| node.pod().is_some()) {
            cluster::kubectl::RECONNECT_WITHIN
        } else {
            Duration::ZERO
        }
    }

    async fn send_probes(&self, from: &str, to: &str, nonce: u64, count: u32) -> Result<(), Error> {
        self.node(from)?
            .send_probe(self.node(to)?.current_addr(), nonce, count)
            .await
    }

    async fn probes_received(&self, at: &str, nonce: u64) -> Result<u64, Error> {
        self.node(at)?.probe_count(nonce).await
    }

    async fn send_burst(&self, from: &str, to: &str, burst: ProbeBurst) -> Result<(), Error> {
        self.node(from)?
            .send_burst(self.node(to)?.current_addr(), burst)
            .await
    }

    async fn probe_arrivals(&self, at: &str, nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        self.node(at)?.probe_arrivals(nonce).await
    }

    async fn freeze(&self, node: &str, process: &str) -> Result<FreezeEvidence, Error> {
        Ok(self.rebased(self.node(node)?.freeze(process).await?))
    }

    async fn thaw(&self, node: &str, process: &str) -> Result<ThawEvidence, Error> {
        Ok(self.rebased(self.node(node)?.thaw(process).await?))
    }

    async fn skew(
        &self,
        node: &str,
        process: &str,
        offset_ns: i64,
    ) -> Result<ClockEvidence, Error> {
        Ok(self.rebased(self.node(node)?.skew(process, offset_ns).await?))
    }

    async fn unskew(&self, node: &str, process: &str) -> Result<ClockEvidence, Error> {
        Ok(self.rebased(self.node(node)?.unskew(process).await?))
    }

    async fn clocks(&self, node: &str, process: &str) -> Result<ClockEvidence, Error> {
        Ok(self.rebased(self.node(node)?.clocks(process).await?))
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
        let node = self.node(node)?;
        Ok(self.rebased(node.set_machine_clock(ahead_ns, fast_ppm).await?))
    }

    async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        Ok(self.rebased(self.node(node)?.heal_machine_clock().await?))
    }

    async fn machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        Ok(self.rebased(self.node(node)?.machine_clock().await?))
    }

    async fn kill(&self, node: &str, process: &str, signal: i32) -> Result<KillEvidence, Error> {
        Ok(self.rebased(self.node(node)?.kill(process, signal).await?))
    }

    async fn restart(&self, node: &str, process: &str) -> Result<(), Error> {
        self.restart.restart(self.node(node)?, process).await
    }

    async fn act(&self, node: &str, call: &ActionCall) -> Result<ActionReport, Error> {
        let node = self.node(node)?;
        match (&call.action, self.guests.get(node.index())) {
            (Action::Suspend, Some(guest)) => guest.suspend(call.stage).await,
            (Action::StepTrigger(_) | Action::Message(_) | Action::ConnectionLimit(_), _) => {
                self.network.tap(node.index())?.act(call).await
            }
            _ => node.act(call).await,
        }
    }

    async fn processes(&self, node: &str, process: &str) -> Result<Vec<ProcessState>, Error> {
        self.node(node)?.processes(process).await
    }
}
