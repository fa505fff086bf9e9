//! The client of etcd, over the JSON gateway: registers, sets, ids, and keys under leases.
//!
//! Any member serves requests and forwards writes to the leader, so a worker uses one member until
//! it fails. Connections come from [`crate::http`], which never reconnects during an operation or
//! resends a request. etcd's own libraries are not used because they silently retry and switch
//! members.

pub(super) mod election;
pub(super) mod watch;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::gateway::{
    Compare, DeleteRequest, DeleteResponse, Done, GrantRequest, GrantResponse, KeepAlive,
    LeaseRequest, MemberList, Operation, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Status, TxnRequest, TxnResponse, decode, encode, read,
};
use crate::client::{DEFAULT_KEY, Failure, Op, OpTimeout, Route, Setup};
use crate::http::Endpoint;
use crate::leases::{Grant, Leases};
use crate::protocol::{DELETE_PREFIX, KEY_PREFIX};

/// The connections of one worker to the members.
#[derive(Debug)]
pub(super) struct Members {
    endpoints: Vec<Endpoint>,
    route: Route,
    /// Precedes every key; empty unless the cluster is attached.
    key_prefix: String,
}

/// The prefix of all keys in an attached cluster.
pub(super) fn key_prefix(setup: &Setup) -> Option<&str> {
    setup.params.get(KEY_PREFIX)?.as_str()
}

impl Members {
    pub(super) fn new(setup: &Setup, thread: u64) -> Members {
        let endpoints = setup.nodes.iter().map(|node| Endpoint::new(node.addr));
        Members {
            endpoints: endpoints.collect(),
            route: Route::new(setup.nodes.len(), thread),
            key_prefix: key_prefix(setup).unwrap_or_default().to_owned(),
        }
    }

    /// The key of an operation's object.
    fn key(&self, kind: &str, op: &Op) -> String {
        format!("{}{kind}/{}", self.key_prefix, op.key_or(DEFAULT_KEY))
    }

    pub(super) async fn ask<T: Serialize, R: DeserializeOwned>(
        &mut self,
        op: &Op,
        path: &'static str,
        body: &T,
        op_timeout: &mut OpTimeout,
    ) -> Result<R, Failure> {
        let node = self.route.choose(op.node);
        let posted = self.endpoints[node].post(path, body, op_timeout).await;
        let answer = posted.inspect_err(|_| self.route.avoid(node))?;
        read(&answer).inspect_err(|failure| {
            if matches!(failure, Failure::Indefinite(_)) || failure.is_definite("unavailable") {
                self.route.avoid(node);
            }
        })
    }

    async fn txn(
        &mut self,
        op: &Op,
        compare: Compare,
        success: Operation,
        op_timeout: &mut OpTimeout,
    ) -> Result<TxnResponse, Failure> {
        let txn = TxnRequest {
            compare: [compare],
            success: [success],
        };
        self.ask(op, "/v3/kv/txn", &txn, op_timeout).await
    }
}

/// Locks and leaderships: a key that whoever creates it holds, and that ends with its lease. The
/// token is the revision at which the key was created; revisions grow over all keys.
#[derive(Debug)]
pub(super) struct LeasedKeys {
    members: Members,
    prefix: &'static str,
    thread: u64,
}

impl LeasedKeys {
    pub(super) fn new(members: Members, prefix: &'static str, thread: u64) -> LeasedKeys {
        LeasedKeys {
            members,
            prefix,
            thread,
        }
    }

    async fn grant_lease(
        &mut self,
        op: &Op,
        ttl: Duration,
        op_timeout: &mut OpTimeout,
    ) -> Result<GrantResponse, Failure> {
        let grant = GrantRequest {
            ttl: whole_seconds(ttl),
        };
        let granted = self
            .members
            .ask(op, "/v3/lease/grant", &grant, op_timeout)
            .await;
        // A lease without a key holds nothing, and ends by itself.
        granted.map_err(Failure::harmless)
    }
}

/// The TTL of a lease is in whole seconds: the least that is not shorter.
fn whole_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

#[async_trait(?Send)]
impl Leases for LeasedKeys {
    async fn acquire(
        &mut self,
        op: &Op,
        ttl: Duration,
        op_timeout: &mut OpTimeout,
    ) -> Result<Grant, Failure> {
        let lease = self.grant_lease(op, ttl, op_timeout).await?;
        let key = encode(self.members.key(self.prefix, op));
        let free = Compare::Create {
            key: key.clone(),
            create_revision: "0".to_owned(),
        };
        let take = Operation::RequestPut(PutRequest {
            key,
            value: encode(self.thread.to_string()),
            lease: lease.id.to_string(),
        });
        let taken = self.members.txn(op, free, take, op_timeout).await?;
        if !taken.succeeded {
            return Err(Failure::definite("held"));
        }
        Ok(Grant {
            token: taken.header.revision,
            session: lease.id,
            ttl: Duration::from_secs(lease.ttl),
        })
    }

    async fn renew(
        &mut self,
        op: &Op,
        grant: Grant,
        op_timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        let id = grant.session.to_string();
        let renew = LeaseRequest { id };
        let path = "/v3/lease/keepalive";
        let alive: KeepAlive = self.members.ask(op, path, &renew, op_timeout).await?;
        match alive.result.ttl {
            0 => Err(Failure::definite("not-held")),
            _ => Ok(()),
        }
    }

    async fn release(
        &mut self,
        op: &Op,
        grant: Grant,
        op_timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        // The key goes with its lease, and nobody else's key can.
        let id = grant.session.to_string();
        let revoke = LeaseRequest { id };
        let revoked = self
            .members
            .ask(op, "/v3/lease/revoke", &revoke, op_timeout);
        match revoked.await {
            Ok(Done {}) => Ok(()),
            Err(Failure::Definite(code)) if code == "no-session" => {
                Err(Failure::definite("not-held"))
            }
            Err(other) => Err(other),
        }
    }
}

/// Registers, sets and ids. Values are kept as JSON text; a register with null is an absent key.
#[derive(Debug)]
pub(super) struct Data {
    members: Members,
}

impl Data {
    pub(super) fn new(members: Members) -> Data {
        Data { members }
    }

    async fn read(
        &mut self,
        op: &Op,
        serializable: bool,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let range = RangeRequest {
            key: self.register(op),
            range_end: None,
            serializable,
        };
        let found = self.range(op, &range, op_timeout).await?;
        match found.kvs.first() {
            None => Ok(Value::Null),
            Some(kv) => stored(&kv.value),
        }
    }

    async fn range(
        &mut self,
        op: &Op,
        range: &RangeRequest,
        op_timeout: &mut OpTimeout,
    ) -> Result<RangeResponse, Failure> {
        let found = self
            .members
            .ask(op, "/v3/kv/range", range, op_timeout)
            .await;
        // A read changes nothing: without an answer it simply was not done.
        found.map_err(Failure::harmless)
    }

    async fn write(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = self.register(op);
        if op.value.is_null() {
            let delete = DeleteRequest { key };
            let deleted = self
                .members
                .ask(op, "/v3/kv/deleterange", &delete, op_timeout);
            let Done {} = deleted.await?;
        } else {
            let put = put(key, &op.value);
            let PutResponse { .. } = self.members.ask(op, "/v3/kv/put", &put, op_timeout).await?;
        }
        Ok(op.value.clone())
    }

    async fn cas(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let Some([old, new]) = op.value.as_array().map(Vec::as_slice) else {
            return Err(Failure::bad_argument(op, "[old, new]"));
        };
        self.swap(op, old, new, op_timeout).await
    }

    /// Adds to a register by a read and a compare-and-set. It fails if another addition intervenes.
    pub(super) async fn increment(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let amount = op
            .value
            .as_i64()
            .ok_or_else(|| Failure::bad_argument(op, "an integer"))?;
        let old = self.read(op, false, op_timeout).await?;
        let new = Value::from(old.as_i64().unwrap_or(0) + amount);
        self.swap(op, &old, &new, op_timeout).await
    }

    async fn swap(
        &mut self,
        op: &Op,
        old: &Value,
        new: &Value,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let key = self.register(op);
        let compare = if old.is_null() {
            let create_revision = "0".to_owned();
            let key = key.clone();
            Compare::Create {
                key,
                create_revision,
            }
        } else {
            Compare::Value {
                key: key.clone(),
                value: encode(old.to_string()),
            }
        };
        let change = if new.is_null() {
            Operation::RequestDeleteRange(DeleteRequest { key })
        } else {
            Operation::RequestPut(put(key, new))
        };
        let changed = self.members.txn(op, compare, change, op_timeout).await?;
        if !changed.succeeded {
            return Err(Failure::definite("mismatch"));
        }
        Ok(op.value.clone())
    }

    /// An element is a key of its own, so that additions do not contend.
    async fn add(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = encode(format!("{}{}", self.set_prefix(op), op.value));
        let put = put(key, &Value::Null);
        let PutResponse { .. } = self.members.ask(op, "/v3/kv/put", &put, op_timeout).await?;
        Ok(op.value.clone())
    }

    async fn final_read(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let prefix = self.set_prefix(op);
        let range = RangeRequest {
            key: encode(&prefix),
            range_end: Some(range_end(&prefix)),
            // Of one member when it is named, to compare members with each other.
            serializable: op.node.is_some(),
        };
        let found = self.range(op, &range, op_timeout).await?;
        let element = |key: &str| {
            let key = decode(key)?;
            serde_json::from_slice(key.get(prefix.len()..)?).ok()
        };
        let elements = found.kvs.iter().map(|kv| element(&kv.key));
        elements
            .collect::<Option<Vec<Value>>>()
            .map(Value::Array)
            .ok_or_else(|| Failure::definite("bad-answer: cannot decode a set element"))
    }

    /// The revision of a write of its own.
    async fn generate(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let put = put(
            encode(format!("{}ids", self.members.key_prefix)),
            &Value::Null,
        );
        let written: PutResponse = self.members.ask(op, "/v3/kv/put", &put, op_timeout).await?;
        Ok(Value::from(written.header.revision))
    }

    /// Deletes all keys of this run, and counts them.
    async fn delete_prefix(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let prefix = &self.members.key_prefix;
        if !prefix.ends_with('/') || op.value != *prefix {
            return Err(Failure::bad_argument(
                op,
                "the `key_prefix` of the handshake",
            ));
        }
        let range = json!({ "key": encode(prefix), "range_end": range_end(prefix) });
        let response: DeleteResponse = self
            .members
            .ask(op, "/v3/kv/deleterange", &range, op_timeout)
            .await?;
        Ok(response.deleted.into())
    }

    fn register(&self, op: &Op) -> String {
        encode(self.members.key("register", op))
    }

    fn set_prefix(&self, op: &Op) -> String {
        self.members.key("set", op) + "/"
    }
}

/// The first key after all those with a prefix, encoded.
fn range_end(prefix: &str) -> String {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix ends with a slash") += 1;
    encode(end)
}

fn put(key: String, value: &Value) -> PutRequest {
    PutRequest {
        key,
        value: encode(value.to_string()),
        lease: "0".to_owned(),
    }
}

pub(super) fn stored(value: &str) -> Result<Value, Failure> {
    let value = decode(value).and_then(|text| serde_json::from_slice(&text).ok());
    value.ok_or_else(|| Failure::definite("bad-answer: cannot decode the stored value"))
}

impl Data {
    pub(super) async fn invoke(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        match &*op.f {
            "read" => self.read(op, false, op_timeout).await,
            "read-serializable" => self.read(op, true, op_timeout).await,
            "write" => self.write(op, op_timeout).await,
            "cas" => self.cas(op, op_timeout).await,
            "add" => self.add(op, op_timeout).await,
            "final-read" => self.final_read(op, op_timeout).await,
            DELETE_PREFIX => self.delete_prefix(op, op_timeout).await,
            "generate" => self.generate(op, op_timeout).await,
            _ => Err(Failure::unknown_function(op)),
        }
    }

    /// What a member says of the cluster.
    pub(super) async fn status(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<Status, Failure> {
        let path = "/v3/maintenance/status";
        self.members.ask(op, path, &json!({}), op_timeout).await
    }

    /// The ids and names of the started members, from one member's local state.
    pub(super) async fn member_names(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<Vec<(u64, String)>, Failure> {
        let path = "/v3/cluster/member/list";
        let list: MemberList = self.members.ask(op, path, &json!({}), op_timeout).await?;
        let members = list.members.into_iter();
        Ok(members
            .filter_map(|member| Some((member.id, member.name?)))
            .collect())
    }

    /// Asks each node for its member id. They must be exactly the members of one cluster, or
    /// majorities would be miscounted.
    pub(super) async fn identify(
        &mut self,
        nodes: &[String],
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<BTreeMap<u64, String>, Failure> {
        let mut ids = BTreeMap::new();
        for (index, name) in nodes.iter().enumerate() {
            let op = Op {
                node: Some(index),
                ..op.clone()
            };
            ids.insert(
                self.status(&op, op_timeout).await?.header.member_id,
                name.clone(),
            );
        }
        let members = self.member_names(op, op_timeout).await?;
        if members.len() == nodes.len() && members.iter().all(|(id, _)| ids.contains_key(id)) {
            return Ok(ids);
        }
        let names: Vec<String> = members.into_iter().map(|(_, name)| name).collect();
        Err(Failure::definite(format!(
            "unavailable: `hosts` must list exactly the hosts of the members {}",
            names.join(", ")
        )))
    }

    /// Whether a member is well. It reads through the log for that, so that it also says that there
    /// is a quorum, and that it has caught up.
    pub(super) async fn is_healthy(
        &mut self,
        op: &Op,
        op_timeout: &mut OpTimeout,
    ) -> Result<bool, Failure> {
        let node = self.members.route.choose(op.node);
        let health = self.members.endpoints[node]
            .get("/health", op_timeout)
            .await?;
        Ok(is_well(health.status, &health.body))
    }
}

fn is_well(status: u16, body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Health {
        health: String,
    }
    let health = serde_json::from_slice::<Health>(body);
    status == 200 && health.is_ok_and(|health| health.health == "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_ready_when_it_says_that_it_is_well() {
        assert!(is_well(200, b"{\"health\":\"true\"}"));
        assert!(!is_well(503, b"{\"health\":\"false\"}"));
        assert!(!is_well(200, b"{\"health\":\"false\"}"));
        assert!(!is_well(200, b"hello"));
    }

    #[test]
    fn a_lease_is_never_shorter_than_asked_for() {
        for (ms, s) in [
            (1, 1),
            (999, 1),
            (1_000, 1),
            (1_001, 2),
            (2_500, 3),
            (4_000, 4),
        ] {
            assert_eq!(whole_seconds(Duration::from_millis(ms)), s, "{ms} ms");
        }
    }
}
