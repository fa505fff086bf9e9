//! The client for etcd 3.4 and 3.5. `system.toml` defines how members start, and `gateway.rs` the
//! messages of the JSON gateway.

mod client;
mod gateway;
mod transactions;

use std::collections::BTreeMap;
use std::net::ToSocketAddrs;

use async_trait::async_trait;
use serde_json::{Value, json};
use sha1::{Digest, Sha1};

use crate::client::{Call, Client, Failure, Node, Op, OpTimeout, Program, Setup};
use crate::leases::Leaseholder;
use crate::protocol::{CHECK_ACCESS, DELETE_PREFIX, FILL, REPLICA_STATE};
use crate::watch::value_size;
use client::election::Elections;
use client::messaging::Messaging;
use client::watch::WatchClient;
use client::{LeasedKeys, MemberConnections, key_prefix};

pub(crate) use gateway::ERRORS;
use transactions::Transactions;

const PEER_PORT: u16 = 2380;

/// etcd's default cluster token, from which members derive their ids: see [`member_id`].
const CLUSTER_TOKEN: &str = "etcd-cluster";

pub(crate) static PROGRAM: Program = Program {
    name: "etcd",
    can: &[
        "acquire",
        "renew",
        "release",
        "wait",
        "read",
        "read-serializable",
        "write",
        "cas",
        "watch",
        "multi-watch",
        "poll",
        "request-progress",
        "compact",
        "read-at",
        "write-read-at",
        "padded-values",
        "enqueue",
        "dequeue",
        "drain",
        "send",
        "assign",
        "txn",
        "transfer",
        "add",
        "final-read",
        "generate",
        "status",
        REPLICA_STATE,
        DELETE_PREFIX,
        CHECK_ACCESS,
        FILL,
    ],
    client: |setup, thread| {
        Transactions::wrap_client(setup, thread, Box::new(Etcd::new(setup, thread)))
    },
};

struct Etcd {
    leases: LeasedKeys,
    /// The election queues, which replace `leases` in the thundering-herd workload.
    elections: Option<Elections>,
    watch: Option<WatchClient>,
    messaging: Option<Messaging>,
    held: Leaseholder,
    members: MemberConnections,
    /// Whether `add` increments a counter instead of inserting into a set.
    is_counter: bool,
    nodes: Vec<Node>,
    ids: BTreeMap<u64, String>,
    /// The names of an existing (attached) cluster's nodes; `None` once their member ids are known.
    unidentified: Option<Vec<String>>,
}

#[async_trait(?Send)]
impl Client for Etcd {
    async fn invoke(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let call = &mut Call { op, timeout };
        if !matches!(
            &*op.f,
            "status" | REPLICA_STATE | DELETE_PREFIX | CHECK_ACCESS | FILL
        ) {
            if let Some(watch) = &mut self.watch {
                return watch.invoke(call).await;
            }
            if let Some(messaging) = &mut self.messaging {
                return messaging.invoke(call).await;
            }
        }
        match &*op.f {
            REPLICA_STATE => (self.members.replica_state(call).await).map_err(Failure::harmless),
            "acquire" | "renew" | "release" => match &mut self.elections {
                Some(elections) => self.held.invoke(elections, call).await,
                None => self.held.invoke(&mut self.leases, call).await,
            },
            "wait" => match &mut self.elections {
                Some(elections) => elections.wait(call).await,
                None => Err(Failure::definite("no-session")),
            },
            "status" => {
                if let Some(nodes) = &self.unidentified {
                    self.ids = self.members.query_member_ids(nodes, call).await?;
                    self.unidentified = None;
                }
                let status = self.members.query_status(call).await?;
                if let Some(asked) = op.node.filter(|_| status.header.member_id != 0) {
                    self.ids
                        .entry(status.header.member_id)
                        .or_insert_with(|| self.nodes[asked].name.clone());
                }
                // Ids cannot be derived with another token or URL, or for members that joined later.
                if status.leader != 0 && !self.ids.contains_key(&status.leader) {
                    for member in self.members.started_members(call).await? {
                        if member.id == status.leader
                            && let Some(node) = node_of(&member, &self.nodes)
                        {
                            self.ids.insert(member.id, node);
                        }
                    }
                }
                let check_readiness = op.value == Value::Bool(true);
                let ready = !check_readiness || self.members.is_healthy(call).await?;
                Ok(self.format_status(&status, ready))
            }
            "add" if self.is_counter => self.members.increment_counter(call).await,
            _ => self.members.invoke(call).await,
        }
    }
}

impl Etcd {
    fn new(setup: &Setup, thread: u64) -> Etcd {
        let prefix = match &*setup.workload {
            "leader" => "election",
            _ => "lock",
        };
        let members = || MemberConnections::new(setup, thread);
        Etcd {
            leases: LeasedKeys::new(members(), prefix, thread),
            elections: (setup.workload == "herd")
                .then(|| Elections::new(LeasedKeys::new(members(), "queue", thread))),
            watch: (setup.workload == "watch")
                .then(|| WatchClient::new(members(), value_size(setup))),
            messaging: matches!(&*setup.workload, "queue" | "message-log")
                .then(|| Messaging::new(setup, members())),
            held: Leaseholder::default(),
            members: members(),
            is_counter: setup.workload == "counter",
            unidentified: key_prefix(setup).map(|_| setup.names()),
            nodes: setup.nodes.clone(),
            ids: setup.nodes.iter().flat_map(member_ids_and_name).collect(),
        }
    }

    /// Converts a member's status to the result of `status`. The term is reported as
    /// `applied_term`, because it is that of the last *applied* entry: it does not advance during
    /// an outage, and lags behind the new leader's afterwards.
    fn format_status(&self, status: &gateway::Status, ready: bool) -> Value {
        json!({
            "ready": ready,
            "leader": self.ids.get(&status.leader),
            "applied_term": status.raft_term,
        })
    }
}

/// The node of a member, by its peer address, because users choose their own names. Only a spare
/// node, which the handshake does not list, is known by its member's name.
fn node_of(member: &gateway::Member, nodes: &[Node]) -> Option<String> {
    let by_address = member.peer_urls.iter().find_map(|url| {
        let address = url.split_once("://")?.1;
        let host = address.rsplit_once(':')?.0;
        // A lookup of such a name would count as the system's during a `dns` fault.
        if let Some(node) = host.strip_suffix(&crate::host_names::host_name("")) {
            return Some(node.to_owned());
        }
        let mut resolved = address.to_socket_addrs().ok()?;
        let node = resolved.find_map(|it| nodes.iter().find(|node| node.addr.ip() == it.ip()))?;
        Some(node.name.clone())
    });
    let is_server = |name: &String| crate::server::server_number(name).is_some();
    by_address.or_else(|| member.name.clone().filter(is_server))
}

/// A member is configured with its address or with its host name.
fn member_ids_and_name(node: &Node) -> [(u64, String); 2] {
    [
        node.addr.ip().to_string(),
        crate::host_names::host_name(&node.name),
    ]
    .map(|host| {
        (
            member_id(&format!("http://{host}:{PEER_PORT}")),
            node.name.clone(),
        )
    })
}

/// The id of an initial member with one peer URL: the first eight bytes of the SHA-1 of the URL and
/// the cluster token (etcd's `membership.NewMember`). The member's name is not included.
fn member_id(peer_url: &str) -> u64 {
    let mut sha1 = Sha1::new();
    sha1.update(peer_url);
    sha1.update(CLUSTER_TOKEN);
    let digest: [u8; 20] = sha1.finalize().into();
    let [a, b, c, d, e, f, g, h, ..] = digest;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_id_matches_etcd() {
        // The id that etcd 3.4.23 reports when started without arguments.
        assert_eq!(
            member_id("http://localhost:2380"),
            10_276_657_743_932_975_437
        );
    }

    #[test]
    fn status_maps_the_leader_id_to_a_node_name() {
        let setup = Setup::for_test("register", 3);
        let id = member_ids_and_name(&setup.nodes[1])[0].0;
        let etcd = Etcd::new(&setup, 0);
        let result_for = |leader: &str| {
            let status = json!({"leader": leader, "raftTerm": "7"});
            etcd.format_status(&serde_json::from_value(status).unwrap(), true)
        };
        let expected = json!({"ready": true, "leader": "n2", "applied_term": 7});
        assert_eq!(result_for(&id.to_string()), expected);
        // Leader id 0 means no leader.
        assert_eq!(result_for("0")["leader"], Value::Null);
    }

    #[test]
    fn a_member_is_mapped_to_its_node_by_address_whatever_its_name() {
        let nodes = Setup::for_test("register", 3).nodes;
        for (name, url, node) in [
            ("dcs2", "https://10.9.0.2:7001", Some("n2")),
            ("n1", "http://10.9.0.2:2380", Some("n2")),
            ("dcs3", "http://n3.cluster.test:2380", Some("n3")),
            ("n4", "http://10.9.0.4:2380", Some("n4")),
            ("dcs4", "http://10.9.0.4:2380", None),
        ] {
            let member = json!({"ID": "7", "name": name, "peerURLs": [url]});
            let member = serde_json::from_value(member).unwrap();
            assert_eq!(node_of(&member, &nodes).as_deref(), node, "{url}");
        }
    }
}
