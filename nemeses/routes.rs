//! What a network lets through before any fault. A Kubernetes network policy often admits only the
//! system's TCP ports, and only from some pods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use cluster::{Error, Node};
use futures_util::future::{join, join_all, try_join_all};
use tokio::time::{Instant, sleep};

/// The number of datagrams that a probe sends on each link.
pub(crate) const PROBES: u32 = 3;

/// Long enough for a connection's first packet to be sent again.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The ways in which the links of a cluster can be probed. By default, only by datagrams.
#[derive(Debug, Clone, Default)]
pub struct Routes {
    blocks_datagrams: bool,
    /// For each link to a server, the ports that accepted a connection.
    ports: BTreeMap<(String, String), Vec<u16>>,
}

impl Routes {
    /// Probes every link. On those to a pod, it finds the first of the system's `ports` that accepts
    /// connections, and tries all the `further` ones, to which faults are limited.
    ///
    /// # Errors
    /// If an agent is lost.
    pub async fn survey(nodes: &[Node], ports: &[u16], further: &[u16]) -> Result<Routes, Error> {
        let links = nodes
            .iter()
            .flat_map(|from| nodes.iter().map(move |to| (from, to)));
        let links = Vec::from_iter(links.filter(|(from, to)| from.name() != to.name()));
        let to_pods = links.iter().filter(|(_, to)| to.pod().is_some());
        let open = to_pods.map(async |&(from, to)| {
            let link = (from.name().to_owned(), to.name().to_owned());
            (link, open_ports(from, to, ports, further).await)
        });
        let (passed, open) = join(do_datagrams_pass(&links), join_all(open)).await;
        Ok(Routes {
            blocks_datagrams: !passed?,
            ports: open.into_iter().collect(),
        })
    }

    /// Whether the agents' datagrams did not pass some link.
    pub fn blocks_datagrams(&self) -> bool {
        self.blocks_datagrams
    }

    /// Whether any link can be probed by connections.
    pub fn has_connections(&self) -> bool {
        self.ports.values().any(|ports| !ports.is_empty())
    }

    /// The port at `to` on which a fault is probed from `from`: its own, or else one of the system's.
    pub(crate) fn port(&self, from: &str, to: &str, own: Option<u16>) -> Option<u16> {
        let open = self.ports.get(&(from.to_owned(), to.to_owned()))?;
        (open.iter().copied()).find(|&port| own.is_none_or(|own| own == port))
    }
}

async fn open_ports(from: &Node, to: &Node, ports: &[u16], further: &[u16]) -> Vec<u16> {
    let (agent, mut open) = (from.beside_services(), Vec::new());
    for (index, port) in ports.iter().chain(further).enumerate() {
        // Servers may log every connection that sends nothing, so few are made.
        let is_wanted = !open.contains(port) && (open.is_empty() || index >= ports.len());
        let address = SocketAddr::new(to.current_addr(), *port);
        if is_wanted && agent.connect(address, ANSWER_WITHIN).await.is_ok() {
            open.push(*port);
        }
    }
    open
}

async fn do_datagrams_pass(links: &[(&Node, &Node)]) -> Result<bool, Error> {
    let deadline = Instant::now() + ANSWER_WITHIN;
    // The nonces of faults count up from a random number.
    let passed = links.iter().zip(0..).map(async |(&(from, to), nonce)| {
        // A policy in the sender's own network refuses the datagram.
        match from.send_probe(to.current_addr(), nonce, PROBES).await {
            Err(error) if error.refusal().is_some() => return Ok(false),
            sent => sent?,
        }
        loop {
            let is_last = Instant::now() >= deadline;
            let has_arrived = to.probe_count(nonce).await? > 0;
            if has_arrived || is_last {
                return Ok::<_, Error>(has_arrived);
            }
            sleep(POLL_INTERVAL).await;
        }
    });
    Ok(try_join_all(passed).await?.into_iter().all(|it| it))
}
