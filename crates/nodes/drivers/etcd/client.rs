//! The client of etcd, over the JSON gateway: registers, sets, ids, and keys under leases.
//!
//! Any member serves requests and forwards writes to the leader, so a worker uses one member until
//! it fails. Connections come from [`crate::http`], which never reconnects during an operation or
//! resends a request. etcd's own libraries are not used because they silently retry and switch
//! members.

mod auth;
pub(super) mod election;
pub(super) mod messaging;
mod replica;
pub(super) mod watch;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::gateway::{
    Compare, DeleteRequest, DeleteResponse, Done, GrantRequest, GrantResponse, KeepAlive,
    LeaseRequest, Member, MemberList, Operation, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Status, TxnRequest, TxnResponse, from_base64, parse_response, to_base64,
};
use crate::client::{DEFAULT_KEY, Failure, Op, OpTimeout, Route, Setup};
use crate::http::Endpoint;
use crate::leases::{Grant, Leases, NOT_HELD};
use crate::protocol::{CHECK_ACCESS, DELETE_PREFIX, KEY_PREFIX};

/// The connections of one worker to the members.
#[derive(Debug)]
pub(super) struct MemberConnections {
    endpoints: Vec<Endpoint>,
    route: Route,
    /// The prefix of every key; empty unless the test is attached to an existing cluster.
    key_prefix: String,
}

/// The prefix that isolates the test's keys in an existing (attached) cluster.
pub(super) fn key_prefix(setup: &Setup) -> Option<&str> {
    setup.params.get(KEY_PREFIX)?.as_str()
}

impl MemberConnections {
    pub(super) fn new(setup: &Setup, thread: u64) -> MemberConnections {
        let endpoints = setup
            .nodes
            .iter()
            .map(|node| Endpoint::with_optional_tls(node.addr));
        MemberConnections {
            endpoints: endpoints.collect(),
            route: Route::new(setup.nodes.len(), thread),
            key_prefix: key_prefix(setup).unwrap_or_default().to_owned(),
        }
    }

    /// The etcd key for an operation, under the key prefix `kind`.
    fn prefixed_key(&self, kind: &str, op: &Op) -> String {
        format!("{}{kind}/{}", self.key_prefix, op.key_or(DEFAULT_KEY))
    }

    pub(super) async fn request<T: Serialize, R: DeserializeOwned>(
        &mut self,
        op: &Op,
        path: &'static str,
        body: &T,
        timeout: &mut OpTimeout,
    ) -> Result<R, Failure> {
        let node = self.route.choose(op.node);
        let posted = self.post_as_user(node, path, body, timeout).await;
        let response = posted.inspect_err(|_| self.route.avoid(node))?;
        parse_response(&response).inspect_err(|failure| {
            if matches!(failure, Failure::Indefinite(_))
                || failure.is_definite_with_code("unavailable")
            {
                self.route.avoid(node);
            }
        })
    }

    /// Writes a value without a lease, and returns the revision. `key` is in Base64.
    async fn put(
        &mut self,
        op: &Op,
        key: String,
        value: &Value,
        timeout: &mut OpTimeout,
    ) -> Result<u64, Failure> {
        let put = put_request(key, value);
        let written: PutResponse = self.request(op, "/v3/kv/put", &put, timeout).await?;
        Ok(written.header.revision)
    }

    async fn send_txn(
        &mut self,
        op: &Op,
        compare: Compare,
        success: Operation,
        timeout: &mut OpTimeout,
    ) -> Result<TxnResponse, Failure> {
        let txn = TxnRequest {
            compare: [compare],
            success: [success],
        };
        self.request(op, "/v3/kv/txn", &txn, timeout).await
    }
}

/// Locks and leaderships as leased keys, held by their creator. The fencing token is the key's
/// creation revision, which increases across all keys.
#[derive(Debug)]
pub(super) struct LeasedKeys {
    members: MemberConnections,
    prefix: &'static str,
    thread: u64,
}

impl LeasedKeys {
    pub(super) fn new(members: MemberConnections, prefix: &'static str, thread: u64) -> LeasedKeys {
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
        timeout: &mut OpTimeout,
    ) -> Result<GrantResponse, Failure> {
        let grant = GrantRequest {
            ttl: round_up_to_seconds(ttl),
        };
        let granted = self
            .members
            .request(op, "/v3/lease/grant", &grant, timeout)
            .await;
        // A lease without a key holds no lock and expires by itself.
        granted.map_err(Failure::harmless)
    }

    async fn revoke_lease(
        &mut self,
        op: &Op,
        id: u64,
        timeout: &mut OpTimeout,
    ) -> Result<Done, Failure> {
        let (path, revoke) = ("/v3/lease/revoke", LeaseRequest { id: id.to_string() });
        self.members.request(op, path, &revoke, timeout).await
    }
}

fn round_up_to_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

#[async_trait(?Send)]
impl Leases for LeasedKeys {
    async fn acquire(
        &mut self,
        op: &Op,
        ttl: Duration,
        timeout: &mut OpTimeout,
    ) -> Result<Grant, Failure> {
        let lease = self.grant_lease(op, ttl, timeout).await?;
        let key = to_base64(self.members.prefixed_key(self.prefix, op));
        let free = Compare::Create {
            key: key.clone(),
            create_revision: "0".to_owned(),
        };
        let take = Operation::RequestPut(PutRequest {
            key,
            value: to_base64(self.thread.to_string()),
            lease: lease.id.to_string(),
        });
        let taken = self.members.send_txn(op, free, take, timeout).await?;
        if !taken.succeeded {
            // etcd expires leases at a limited rate, so unused ones would delay those that hold locks.
            // If this fails, the lease expires by itself.
            let _ = self.revoke_lease(op, lease.id, timeout).await;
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
        timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        let id = grant.session.to_string();
        let renew = LeaseRequest { id };
        let path = "/v3/lease/keepalive";
        let alive: KeepAlive = self.members.request(op, path, &renew, timeout).await?;
        match alive.result.ttl {
            0 => Err(NOT_HELD),
            _ => Ok(()),
        }
    }

    async fn release(
        &mut self,
        op: &Op,
        grant: Grant,
        timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        // Revoking the lease deletes this holder's key, and never a successor's.
        match self.revoke_lease(op, grant.session, timeout).await {
            Ok(Done {}) => Ok(()),
            Err(Failure::Definite(code)) if code == "no-session" => Err(NOT_HELD),
            Err(other) => Err(other),
        }
    }
}

/// The operations on registers, sets and ids. Values are stored as JSON text, and null as an absent
/// key.
impl MemberConnections {
    async fn read(
        &mut self,
        op: &Op,
        serializable: bool,
        timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let range = RangeRequest {
            key: self.register_key(op),
            range_end: None,
            serializable,
        };
        let found = self.read_range(op, &range, timeout).await?;
        match found.kvs.first() {
            None => Ok(Value::Null),
            Some(kv) => decode_value(&kv.value),
        }
    }

    async fn read_range(
        &mut self,
        op: &Op,
        range: &RangeRequest,
        timeout: &mut OpTimeout,
    ) -> Result<RangeResponse, Failure> {
        let found = self.request(op, "/v3/kv/range", range, timeout).await;
        // A read has no effect, so any failure is definite.
        found.map_err(Failure::harmless)
    }

    async fn write(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = self.register_key(op);
        if op.value.is_null() {
            let delete = DeleteRequest { key };
            let deleted = self.request(op, "/v3/kv/deleterange", &delete, timeout);
            let Done {} = deleted.await?;
        } else {
            self.put(op, key, &op.value, timeout).await?;
        }
        Ok(op.value.clone())
    }

    async fn invoke_cas(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let Some([old, new]) = op.value.as_array().map(Vec::as_slice) else {
            return Err(Failure::bad_argument(op, "[old, new]"));
        };
        self.compare_and_swap(op, old, new, timeout).await
    }

    /// Adds to a register by a read and a compare-and-set. It fails if another addition intervenes.
    pub(super) async fn increment_counter(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let amount = op
            .value
            .as_i64()
            .ok_or_else(|| Failure::bad_argument(op, "an integer"))?;
        let old = self.read(op, false, timeout).await?;
        let new = Value::from(old.as_i64().unwrap_or(0) + amount);
        self.compare_and_swap(op, &old, &new, timeout).await
    }

    async fn compare_and_swap(
        &mut self,
        op: &Op,
        old: &Value,
        new: &Value,
        timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let key = self.register_key(op);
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
                value: to_base64(old.to_string()),
            }
        };
        let change = if new.is_null() {
            Operation::RequestDeleteRange(DeleteRequest { key })
        } else {
            Operation::RequestPut(put_request(key, new))
        };
        let changed = self.send_txn(op, compare, change, timeout).await?;
        if !changed.succeeded {
            return Err(Failure::definite("mismatch"));
        }
        Ok(op.value.clone())
    }

    /// Adds a set element as a separate key, so that additions do not contend.
    async fn add_to_set(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = to_base64(format!("{}{}", self.prefix_of_set(op), op.value));
        self.put(op, key, &Value::Null, timeout).await?;
        Ok(op.value.clone())
    }

    async fn final_read(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let prefix = self.prefix_of_set(op);
        let range = RangeRequest {
            key: to_base64(&prefix),
            range_end: Some(prefix_range_end(&prefix)),
            // Read a named member's local state, to compare members.
            serializable: op.node.is_some(),
        };
        let found = self.read_range(op, &range, timeout).await?;
        let element = |key: &str| {
            let key = from_base64(key)?;
            serde_json::from_slice(key.get(prefix.len()..)?).ok()
        };
        let elements = found.kvs.iter().map(|kv| element(&kv.key));
        elements
            .collect::<Option<Vec<Value>>>()
            .map(Value::Array)
            .ok_or_else(|| Failure::definite("bad-answer: cannot decode a set element"))
    }

    /// Generates a unique id: the revision of a new write.
    async fn generate_id(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let key = to_base64(format!("{}ids", self.key_prefix));
        Ok(self.put(op, key, &Value::Null, timeout).await?.into())
    }

    /// Tries the requests that a run needs permissions for, without changing any data.
    async fn check_access(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        const KEYS: &str = "`etcd-password`, and `etcd-user` unless it is root, must name a user \
            who may read and write the key prefix";
        const STATUS: &str = "this version of etcd reports its status only to the role root, and \
            schism needs it to find the leader; grant that role to `etcd-user`, or upgrade etcd";
        let explain = |remedy: &'static str| {
            move |failure: Failure| match failure.text() {
                "unauthorized" => Failure::definite(format!("unauthorized: {remedy}")),
                _ => failure,
            }
        };
        let value = self.read(op, false, timeout).await.map_err(explain(KEYS))?;
        // etcd checks the permission for a write even if its condition is false.
        let never = Compare::Create {
            key: self.register_key(op),
            create_revision: i64::MAX.to_string(),
        };
        let write = Operation::RequestPut(put_request(self.register_key(op), &value));
        self.send_txn(op, never, write, timeout)
            .await
            .map_err(explain(KEYS))?;
        self.query_status(op, timeout)
            .await
            .map_err(explain(STATUS))?;
        self.started_members(op, timeout)
            .await
            .map_err(explain(STATUS))?;
        Ok(value)
    }

    /// Deletes all keys of this run, and returns their number.
    async fn delete_prefix(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let prefix = &self.key_prefix;
        if !prefix.ends_with('/') || op.value != *prefix {
            return Err(Failure::bad_argument(
                op,
                "the `key_prefix` of the handshake",
            ));
        }
        let range = json!({ "key": to_base64(prefix), "range_end": prefix_range_end(prefix) });
        let response: DeleteResponse = self
            .request(op, "/v3/kv/deleterange", &range, timeout)
            .await?;
        Ok(response.deleted.into())
    }

    fn register_key(&self, op: &Op) -> String {
        to_base64(self.prefixed_key("register", op))
    }

    fn prefix_of_set(&self, op: &Op) -> String {
        self.prefixed_key("set", op) + "/"
    }
}

/// The encoded exclusive end of the key range with this prefix.
fn prefix_range_end(prefix: &str) -> String {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix ends with a slash") += 1;
    to_base64(end)
}

fn put_request(key: String, value: &Value) -> PutRequest {
    PutRequest {
        key,
        value: to_base64(value.to_string()),
        lease: "0".to_owned(),
    }
}

pub(super) fn decode_value(value: &str) -> Result<Value, Failure> {
    let value = from_base64(value).and_then(|text| serde_json::from_slice(&text).ok());
    value.ok_or_else(|| Failure::definite("bad-answer: cannot decode the stored value"))
}

impl MemberConnections {
    pub(super) async fn invoke(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        match &*op.f {
            "read" => self.read(op, false, timeout).await,
            "read-serializable" => self.read(op, true, timeout).await,
            "write" => self.write(op, timeout).await,
            "cas" => self.invoke_cas(op, timeout).await,
            "add" => self.add_to_set(op, timeout).await,
            "final-read" => self.final_read(op, timeout).await,
            CHECK_ACCESS => self.check_access(op, timeout).await,
            DELETE_PREFIX => self.delete_prefix(op, timeout).await,
            "generate" => self.generate_id(op, timeout).await,
            _ => Err(Failure::unknown_function(op)),
        }
    }

    pub(super) async fn query_status(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<Status, Failure> {
        let path = "/v3/maintenance/status";
        self.request(op, path, &json!({}), timeout).await
    }

    /// The started members, from one member's local state.
    pub(super) async fn started_members(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<Vec<Member>, Failure> {
        let path = "/v3/cluster/member/list";
        let list: MemberList = self.request(op, path, &json!({}), timeout).await?;
        let members = list.members.into_iter();
        Ok(members.filter(|member| member.name.is_some()).collect())
    }

    /// Maps member ids to node names by querying each node. The nodes must be exactly the members
    /// of one cluster, or majorities would be miscounted.
    pub(super) async fn query_member_ids(
        &mut self,
        nodes: &[String],
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<BTreeMap<u64, String>, Failure> {
        let mut ids = BTreeMap::new();
        for (index, name) in nodes.iter().enumerate() {
            let op = Op {
                node: Some(index),
                ..op.clone()
            };
            ids.insert(
                self.query_status(&op, timeout).await?.header.member_id,
                name.clone(),
            );
        }
        let members = self.started_members(op, timeout).await?;
        if members.len() == nodes.len() && members.iter().all(|it| ids.contains_key(&it.id)) {
            return Ok(ids);
        }
        let names: Vec<String> = members.into_iter().filter_map(|it| it.name).collect();
        Err(Failure::definite(format!(
            "unavailable: `hosts` must list exactly the hosts of the members {}",
            names.join(", ")
        )))
    }

    /// Whether a member passes its health check. The check is a linearizable read, so it also shows
    /// that there is a quorum and that the member has caught up.
    pub(super) async fn is_healthy(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<bool, Failure> {
        let node = self.route.choose(op.node);
        let health = self.endpoints[node].get("/health", timeout).await?;
        Ok(is_healthy_response(health.status, &health.body))
    }
}

fn is_healthy_response(status: u16, body: &[u8]) -> bool {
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
    fn health_needs_status_200_and_health_true() {
        assert!(is_healthy_response(200, b"{\"health\":\"true\"}"));
        assert!(!is_healthy_response(503, b"{\"health\":\"false\"}"));
        assert!(!is_healthy_response(200, b"{\"health\":\"false\"}"));
        assert!(!is_healthy_response(200, b"hello"));
    }

    #[test]
    fn a_ttl_is_rounded_up_to_seconds() {
        for (ms, s) in [
            (1, 1),
            (999, 1),
            (1_000, 1),
            (1_001, 2),
            (2_500, 3),
            (4_000, 4),
        ] {
            assert_eq!(round_up_to_seconds(Duration::from_millis(ms)), s, "{ms} ms");
        }
    }
}
