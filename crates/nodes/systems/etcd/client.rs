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
use crate::client::{Call, DEFAULT_KEY, Failure, Op, Route, Setup};
use crate::http::Endpoint;
use crate::leases::{Grant, Leases, NOT_HELD};
use crate::protocol::{CHECK_ACCESS, DELETE_PREFIX, FILL, KEY_PREFIX};

/// The prefix of the keys of `fill`, which sort after all others.
const FILL_PREFIX: &str = "~fill/";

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
        call: &mut Call<'_>,
        path: &'static str,
        body: &T,
    ) -> Result<R, Failure> {
        let node = self.route.choose(call.op.node);
        let posted = self.post_as_user(node, path, body, call.timeout).await;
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
        call: &mut Call<'_>,
        key: String,
        value: &Value,
    ) -> Result<u64, Failure> {
        let put = put_request(key, value);
        let written: PutResponse = self.request(call, "/v3/kv/put", &put).await?;
        Ok(written.header.revision)
    }

    async fn send_txn(
        &mut self,
        call: &mut Call<'_>,
        compare: Compare,
        success: Operation,
    ) -> Result<TxnResponse, Failure> {
        let txn = TxnRequest {
            compare: [compare],
            success: [success],
        };
        self.request(call, "/v3/kv/txn", &txn).await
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
        call: &mut Call<'_>,
        ttl: Duration,
    ) -> Result<GrantResponse, Failure> {
        let grant = GrantRequest {
            ttl: round_up_to_seconds(ttl),
        };
        let granted = self.members.request(call, "/v3/lease/grant", &grant).await;
        // A lease without a key holds no lock and expires by itself.
        granted.map_err(Failure::harmless)
    }

    async fn revoke_lease(&mut self, call: &mut Call<'_>, id: u64) -> Result<Done, Failure> {
        let path = "/v3/lease/revoke";
        let revoke = LeaseRequest { id: id.to_string() };
        self.members.request(call, path, &revoke).await
    }
}

fn round_up_to_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

#[async_trait(?Send)]
impl Leases for LeasedKeys {
    async fn acquire(&mut self, call: &mut Call<'_>, ttl: Duration) -> Result<Grant, Failure> {
        let lease = self.grant_lease(call, ttl).await?;
        let key = to_base64(self.members.prefixed_key(self.prefix, call.op));
        let free = Compare::Create {
            key: key.clone(),
            create_revision: "0".to_owned(),
        };
        let take = Operation::RequestPut(PutRequest {
            key,
            value: to_base64(self.thread.to_string()),
            lease: lease.id.to_string(),
        });
        let taken = self.members.send_txn(call, free, take).await?;
        if !taken.succeeded {
            // etcd expires leases at a limited rate, so unused ones would delay those that hold locks.
            // If this fails, the lease expires by itself.
            let _ = self.revoke_lease(call, lease.id).await;
            return Err(Failure::definite("held"));
        }
        Ok(Grant {
            token: taken.header.revision,
            session: lease.id,
            ttl: Duration::from_secs(lease.ttl),
        })
    }

    async fn renew(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        let id = grant.session.to_string();
        let renew = LeaseRequest { id };
        let path = "/v3/lease/keepalive";
        let alive: KeepAlive = self.members.request(call, path, &renew).await?;
        match alive.result.ttl {
            0 => Err(NOT_HELD),
            _ => Ok(()),
        }
    }

    async fn release(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        // Revoking the lease deletes this holder's key, and never a successor's.
        match self.revoke_lease(call, grant.session).await {
            Ok(Done {}) => Ok(()),
            Err(Failure::Definite(code)) if code == "no-session" => Err(NOT_HELD),
            Err(other) => Err(other),
        }
    }
}

/// The operations on registers, sets and ids. Values are stored as JSON text, and null as an absent
/// key.
impl MemberConnections {
    async fn read(&mut self, call: &mut Call<'_>, serializable: bool) -> Result<Value, Failure> {
        let range = RangeRequest {
            key: self.register_key(call.op),
            range_end: None,
            serializable,
        };
        let found = self.read_range(call, &range).await?;
        match found.kvs.first() {
            None => Ok(Value::Null),
            Some(kv) => decode_value(&kv.value),
        }
    }

    async fn read_range(
        &mut self,
        call: &mut Call<'_>,
        range: &RangeRequest,
    ) -> Result<RangeResponse, Failure> {
        let found = self.request(call, "/v3/kv/range", range).await;
        // A read has no effect, so any failure is definite.
        found.map_err(Failure::harmless)
    }

    async fn write(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let key = self.register_key(op);
        if op.value.is_null() {
            let delete = DeleteRequest { key };
            let deleted = self.request(call, "/v3/kv/deleterange", &delete);
            let Done {} = deleted.await?;
        } else {
            self.put(call, key, &op.value).await?;
        }
        Ok(op.value.clone())
    }

    async fn fill(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let Some(bytes) = op.value.as_u64() else {
            return Err(Failure::bad_argument(op, "a number of bytes"));
        };
        let key = format!("{}{FILL_PREFIX}{}", self.key_prefix, op.key);
        // etcd compresses nothing, so zeros will do, whose Base64 costs no time.
        let put = PutRequest {
            key: to_base64(key),
            value: "AAAA".repeat(bytes.div_ceil(3) as usize),
            lease: "0".to_owned(),
        };
        let _: PutResponse = self.request(call, "/v3/kv/put", &put).await?;
        Ok(Value::Null)
    }

    async fn invoke_cas(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let Some([old, new]) = call.op.value.as_array().map(Vec::as_slice) else {
            return Err(Failure::bad_argument(call.op, "[old, new]"));
        };
        self.compare_and_swap(call, old, new).await
    }

    /// Adds to a register by a read and a compare-and-set. It fails if another addition intervenes.
    pub(super) async fn increment_counter(
        &mut self,
        call: &mut Call<'_>,
    ) -> Result<Value, Failure> {
        let Some(amount) = call.op.value.as_i64() else {
            return Err(Failure::bad_argument(call.op, "an integer"));
        };
        let old = self.read(call, false).await?;
        let new = Value::from(old.as_i64().unwrap_or(0) + amount);
        self.compare_and_swap(call, &old, &new).await
    }

    async fn compare_and_swap(
        &mut self,
        call: &mut Call<'_>,
        old: &Value,
        new: &Value,
    ) -> Result<Value, Failure> {
        let key = self.register_key(call.op);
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
        let changed = self.send_txn(call, compare, change).await?;
        if !changed.succeeded {
            return Err(Failure::definite("mismatch"));
        }
        Ok(call.op.value.clone())
    }

    /// Adds a set element as a separate key, so that additions do not contend.
    async fn add_to_set(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let key = to_base64(format!("{}{}", self.prefix_of_set(call.op), call.op.value));
        self.put(call, key, &Value::Null).await?;
        Ok(call.op.value.clone())
    }

    async fn final_read(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let prefix = self.prefix_of_set(call.op);
        let range = RangeRequest {
            key: to_base64(&prefix),
            range_end: Some(prefix_range_end(&prefix)),
            // Read a named member's local state, to compare members.
            serializable: call.op.node.is_some(),
        };
        let found = self.read_range(call, &range).await?;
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
    async fn generate_id(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let key = to_base64(format!("{}ids", self.key_prefix));
        Ok(self.put(call, key, &Value::Null).await?.into())
    }

    /// Tries the requests that a run needs permissions for, without changing any data.
    async fn check_access(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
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
        let value = self.read(call, false).await.map_err(explain(KEYS))?;
        // etcd checks the permission for a write even if its condition is false.
        let never = Compare::Create {
            key: self.register_key(call.op),
            create_revision: i64::MAX.to_string(),
        };
        let write = Operation::RequestPut(put_request(self.register_key(call.op), &value));
        self.send_txn(call, never, write)
            .await
            .map_err(explain(KEYS))?;
        self.query_status(call).await.map_err(explain(STATUS))?;
        self.started_members(call).await.map_err(explain(STATUS))?;
        Ok(value)
    }

    /// Deletes all keys of this run, and returns their number.
    async fn delete_prefix(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let prefix = &self.key_prefix;
        if !prefix.ends_with('/') || call.op.value != *prefix {
            return Err(Failure::bad_argument(
                call.op,
                "the `key_prefix` of the handshake",
            ));
        }
        let range = json!({ "key": to_base64(prefix), "range_end": prefix_range_end(prefix) });
        let response: DeleteResponse = self.request(call, "/v3/kv/deleterange", &range).await?;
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
    pub(super) async fn invoke(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        match &*call.op.f {
            "read" => self.read(call, false).await,
            "read-serializable" => self.read(call, true).await,
            "write" => self.write(call).await,
            "cas" => self.invoke_cas(call).await,
            "add" => self.add_to_set(call).await,
            "final-read" => self.final_read(call).await,
            CHECK_ACCESS => self.check_access(call).await,
            DELETE_PREFIX => self.delete_prefix(call).await,
            FILL => self.fill(call).await,
            "generate" => self.generate_id(call).await,
            _ => Err(Failure::unknown_function(call.op)),
        }
    }

    pub(super) async fn query_status(&mut self, call: &mut Call<'_>) -> Result<Status, Failure> {
        let path = "/v3/maintenance/status";
        self.request(call, path, &json!({})).await
    }

    /// The started members, from one member's local state.
    pub(super) async fn started_members(
        &mut self,
        call: &mut Call<'_>,
    ) -> Result<Vec<Member>, Failure> {
        let path = "/v3/cluster/member/list";
        let list: MemberList = self.request(call, path, &json!({})).await?;
        let members = list.members.into_iter();
        Ok(members.filter(|member| member.name.is_some()).collect())
    }

    /// Maps member ids to node names by querying each node. The nodes must be exactly the members
    /// of one cluster, or majorities would be miscounted.
    pub(super) async fn query_member_ids(
        &mut self,
        nodes: &[String],
        call: &mut Call<'_>,
    ) -> Result<BTreeMap<u64, String>, Failure> {
        let mut ids = BTreeMap::new();
        for (index, name) in nodes.iter().enumerate() {
            let op = Op {
                node: Some(index),
                ..call.op.clone()
            };
            let timeout = &mut *call.timeout;
            let status = self.query_status(&mut Call { op: &op, timeout }).await?;
            ids.insert(status.header.member_id, name.clone());
        }
        let members = self.started_members(call).await?;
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
    pub(super) async fn is_healthy(&mut self, call: &mut Call<'_>) -> Result<bool, Failure> {
        let node = self.route.choose(call.op.node);
        let health = self.endpoints[node].get("/health", call.timeout).await?;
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
