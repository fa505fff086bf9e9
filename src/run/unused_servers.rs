//! Finds the servers that took no part in a run, such as the second and third of a system that is a
//! single server.
//!
//! A definition cannot tell: the same three Redis servers are one server to most clients, and a
//! quorum to Redlock. A server counts as used whenever the evidence is incomplete.

use std::time::Duration;

use checkers::UNUSED_SERVERS;
use cluster::{Cluster, Node, ShellCommand};
use history::Event;

use super::context::RunContext;
use super::deploy::Programs;
use super::observations::cluster_event;

const INSPECT_WITHIN: Duration = Duration::from_secs(10);

/// Prints the node's TCP counters, and the network sockets of the processes in `PIDS`.
const INSPECT: &str = r#"
cd /proc/self/net
grep ^Tcp: snmp
for pid in $PIDS; do
    [ -r /proc/$pid/fd ] || [ ! -e /proc/$pid ]
    for inode in $(ls -l /proc/$pid/fd | sed -n 's/.*socket:\[\(.*\)\]$/\1/p'); do
        grep -sw "$inode" tcp tcp6 udp udp6 raw raw6 packet || true
    done
done
"#;

/// The event that lists the unused servers, if there are any. Call it after the last operation.
pub(super) async fn find(
    run: &RunContext,
    cluster: &Cluster,
    programs: &Programs,
) -> Option<Event> {
    let cell = &run.cell;
    let servers = &run.layout.servers;
    // In a system that promises a failover, an idle standby must not excuse an outage.
    let fails_over = cell.system_timing().election_timeout.is_some();
    if servers.len() < 2 || fails_over || cell.is_observed() || run.shares_servers {
        return None;
    }
    let traffic = cluster.network().traffic().await.ok()??;
    let packets = |from: &Node, to: &Node| traffic.at(from.index(), to.index()).packets();
    let mut unused = Vec::new();
    let mut is_any_used = false;
    for name in servers.iter().filter(|it| cell.system.port_of(it) != 0) {
        let node = cluster.node(name)?;
        let nodes = cluster.nodes().iter();
        let peers = Vec::from_iter(nodes.filter(|it| packets(node, it) + packets(it, node) > 0));
        if peers
            .iter()
            .any(|peer| servers.iter().all(|it| it != peer.name()))
        {
            is_any_used = true;
        } else if let Some(sockets) = Sockets::of(node, programs.get(name)?).await
            && sockets.is_unused(peers.len())
        {
            unused.push(name.as_str());
        }
    }
    (is_any_used && !unused.is_empty()).then(|| cluster_event(UNUSED_SERVERS, unused.into()))
}

/// What the kernel of a server's node knows about its use of the network.
struct Sockets {
    /// The TCP connections that the node has ever accepted, also from itself.
    accepted: u64,
    /// Whether a service has a socket with which it can send to another node.
    reaches_out: bool,
}

impl Sockets {
    async fn of(node: &Node, services: &[String]) -> Option<Sockets> {
        let mut pids = Vec::new();
        for service in services {
            let processes = node.processes(service).await.ok()?;
            pids.extend(processes.iter().map(|it| it.pid.to_string()));
        }
        let command = ShellCommand {
            script: INSPECT.to_owned(),
            env: vec![("PIDS".to_owned(), pids.join(" "))],
            timeout: INSPECT_WITHIN,
        };
        let output = node.run(command).await.ok().filter(|it| it.succeeded())?;
        let sockets = Sockets::parse(&output.stdout)?;
        // A dead replica has no sockets either, so only an absence of packets can decide.
        (!pids.is_empty() || sockets.accepted > 0).then_some(sockets)
    }

    fn parse(text: &str) -> Option<Sockets> {
        let mut lines = text.lines().map(str::split_whitespace);
        let mut counters = lines.next()?.zip(lines.next()?);
        let (_, accepted) = counters.find(|(name, _)| *name == "PassiveOpens")?;
        Some(Sockets {
            accepted: accepted.parse().ok()?,
            reaches_out: lines.any(|fields| !is_passive_or_local(&Vec::from_iter(fields))),
        })
    }

    /// Whether a server without clients is unused, if it exchanged packets with this many other
    /// servers. If not even `status` connected to it, those packets were the requests of a `status`
    /// that asks another server.
    fn is_unused(&self, peers: usize) -> bool {
        !self.reaches_out && (peers == 0 || self.accepted == 0)
    }
}

/// Whether a row of a table in `/proc/net` is a listening socket, or a connection within the node.
fn is_passive_or_local(row: &[&str]) -> bool {
    const LISTENING: &str = "0A";
    const UNCONNECTED: &str = "07";
    let [_table, _slot, local, remote, state, ..] = *row else {
        return false;
    };
    let ends = local.split_once(':').zip(remote.split_once(':'));
    ends.is_some_and(|(local, remote)| {
        state == LISTENING || state != UNCONNECTED && local.0 == remote.0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_unused_only_if_its_services_cannot_have_talked_to_a_peer() {
        let listening = "tcp:   0: 0200090A:18EB 00000000:0000 0A";
        for (socket, accepted, peers, is_unused) in [
            (listening, 9, 0, true),
            (listening, 0, 1, true),
            (listening, 9, 1, false),
            ("tcp:   1: 0200090A:18EB 0200090A:9C40 01", 9, 0, true),
            ("tcp:   1: 0200090A:9C40 0100090A:18EB 01", 0, 1, false),
            ("udp:  12: 00000000:18EB 00000000:0000 07", 0, 1, false),
            ("raw: 112: 00000000:0070 00000000:0000 07", 9, 0, false),
            ("packet:0000 3 3 0806 2 1 0 0 4711", 9, 0, false),
        ] {
            let text = format!("Tcp: ActiveOpens PassiveOpens\nTcp: 5 {accepted}\n{socket}\n");
            assert_eq!(
                Sockets::parse(&text).unwrap().is_unused(peers),
                is_unused,
                "{text}"
            );
        }
        assert!(Sockets::parse(listening).is_none());
    }
}
