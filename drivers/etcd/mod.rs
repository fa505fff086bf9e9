//! The client for etcd 3.4 and 3.5. `system.toml` defines how members start, and `gateway.rs` the
//! messages of the JSON gateway.

mod client;
mod gateway;
mod transactions;

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde_json::{Value, json};
use sha1::{Digest, Sha1};

use crate::client::{Client, Failure, Node, Op, OpTimeout, Program};
use crate::leases::Leaseholder;
use crate::protocol::DELETE_PREFIX;
use client::election::Elections;
use client::watch::WatchClient;
use client::{Data, LeasedKeys, Members, key_prefix};

pub(crate) use gateway::{ERRORS, ErrorClass};

/// Where a member listens for the other members.
const PEER_PORT: u16 = 2380;

/// The name of a cluster that nobody named. Members derive their ids from it: see [`member_id`].
const CLUSTER_TOKEN: &str = "etcd-cluster";

/// `schism client etcd`.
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
        "txn",
        "transfer",
        "add",
        "final-read",
        "generate",
        "status",
        DELETE_PREFIX,
    ],
    client: |setup, thread| {
        let prefix = match &*setup.workload {
            "leader" => "election",
            _ => "lock",
        };
        let members = || Members::new(setup, thread);
        let etcd = Box::new(Etcd {
            leases: LeasedKeys::new(members(), prefix, thread),
            elections: (setup.workload == "herd")
                .then(|| Elections::new(LeasedKeys::new(members(), "queue", thread))),
            watch: (setup.workload == "watch").then(|| WatchClient::new(members())),
            held: Leaseholder::default(),
            data: Data::new(members()),
            counts: setup.workload == "counter",
            unidentified: key_prefix(setup).map(|_| setup.names()),
            ids: setup.nodes.iter().map(member_of).collect(),
        });
        transactions::Transactions::wrap(setup, thread, etcd)
    },
};

/// All that one worker does.
struct Etcd {
    leases: LeasedKeys,
    /// Replaces `leases` in the workload `herd`.
    elections: Option<Elections>,
    watch: Option<WatchClient>,
    held: Leaseholder,
    data: Data,
    /// Whether `add` increments a counter instead of inserting into a set.
    counts: bool,
    /// The members by id, with their names.
    ids: BTreeMap<u64, String>,
    /// The nodes of an attached cluster, until they have been asked for their ids.
    unidentified: Option<Vec<String>>,
}

#[async_trait(?Send)]
impl Client for Etcd {
    async fn invoke(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        if let Some(watch) = &mut self.watch
            && !matches!(&*op.f, "status" | DELETE_PREFIX)
        {
            return watch.invoke(op, op_timeout).await;
        }
        match &*op.f {
            "acquire" | "renew" | "release" => match &mut self.elections {
                Some(elections) => self.held.invoke(elections, op, op_timeout).await,
                None => self.held.invoke(&mut self.leases, op, op_timeout).await,
            },
            "wait" => match &mut self.elections {
                Some(elections) => elections.wait(op, op_timeout).await,
                None => Err(Failure::definite("no-session")),
            },
            "status" => {
                if let Some(nodes) = &self.unidentified {
                    self.ids = self.data.identify(nodes, op, op_timeout).await?;
                    self.unidentified = None;
                }
                let status = self.data.status(op, op_timeout).await?;
                // The id of a member that was added at run time cannot be derived.
                if status.leader != 0 && !self.ids.contains_key(&status.leader) {
                    for (id, name) in self.data.member_names(op, op_timeout).await? {
                        self.ids.entry(id).or_insert(name);
                    }
                }
                let is_asked = op.value == Value::Bool(true);
                let ready = !is_asked || self.data.is_healthy(op, op_timeout).await?;
                Ok(self.leadership(&status, ready))
            }
            "add" if self.counts => self.data.increment(op, op_timeout).await,
            _ => self.data.invoke(op, op_timeout).await,
        }
    }
}

impl Etcd {
    /// The status names the leader by its member id, from which the node follows. Its term is that
    /// of the last entry which the member *applied*; during an outage it stands still while
    /// elections go on, and after one it lags behind the new leader's. It is therefore told as
    /// `applied_term`.
    fn leadership(&self, status: &gateway::Status, ready: bool) -> Value {
        json!({
            "ready": ready,
            "leader": self.ids.get(&status.leader),
            "applied_term": status.raft_term,
        })
    }
}

fn member_of(node: &Node) -> (u64, String) {
    let url = format!("http://{}:{PEER_PORT}", node.addr.ip());
    (member_id(&url), node.name.clone())
}

/// The id that a member with one peer URL has in a cluster that begins with it: the first eight
/// bytes of the SHA-1 of the URL followed by the name of the cluster (etcd's
/// `membership.NewMember`). A member's name is not part of it.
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
    fn a_member_has_the_id_that_etcd_gives_it() {
        // What etcd 3.4.23 answers when it is started without any argument.
        assert_eq!(
            member_id("http://localhost:2380"),
            10_276_657_743_932_975_437
        );
    }

    #[test]
    fn a_member_names_the_leader_by_its_id() {
        let setup = std::rc::Rc::new(crate::client::Setup::sample("register", 3));
        let id = member_of(&setup.nodes[1]).0;
        let members = || Members::new(&setup, 0);
        let etcd = Etcd {
            leases: LeasedKeys::new(members(), "lock", 0),
            elections: None,
            watch: None,
            held: Leaseholder::default(),
            data: Data::new(members()),
            counts: setup.workload == "counter",
            unidentified: None,
            ids: setup.nodes.iter().map(member_of).collect(),
        };
        let said = |leader: &str| {
            let status = json!({"leader": leader, "raftTerm": "7"});
            etcd.leadership(&serde_json::from_value(status).unwrap(), true)
        };
        let expected = json!({"ready": true, "leader": "n2", "applied_term": 7});
        assert_eq!(said(&id.to_string()), expected);
        // Without a leader the field is left out, as every zero is.
        assert_eq!(said("0")["leader"], Value::Null);
    }
}
