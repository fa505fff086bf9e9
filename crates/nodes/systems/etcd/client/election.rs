//! The election queues of the workload `herd`. Each candidate has a leased key under the
//! election's prefix. Its creation revision is the fencing token, and the oldest key leads.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{LeasedKeys, prefix_range_end};
use crate::client::{Call, DEFAULT_KEY, Failure, Op};
use crate::etcd::gateway::{Header, PutRequest, PutResponse, int_from_string, to_base64};
use crate::http::stream::{RequestLines, ResponseLines};
use crate::leases::{Grant, Leases, NOT_HELD};

/// The candidacies of one worker. After an error, a candidacy is left to expire.
pub(in crate::etcd) struct Elections {
    keys: LeasedKeys,
    /// The waiting candidacies, by election key.
    waiting: BTreeMap<String, Candidate>,
}

struct Candidate {
    entry: Grant,
    /// The token of the watched queue entry.
    watched: u64,
    responses: ResponseLines,
    /// Keeps the stream open.
    _requests: mpsc::UnboundedSender<Value>,
}

#[derive(Deserialize)]
struct CandidatesResponse {
    header: Header,
    #[serde(default)]
    kvs: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    key: String,
    #[serde(deserialize_with = "int_from_string")]
    create_revision: u64,
}

impl Elections {
    pub(in crate::etcd) fn new(keys: LeasedKeys) -> Elections {
        Elections {
            keys,
            waiting: BTreeMap::new(),
        }
    }

    fn election_key_prefix(&self, op: &Op) -> String {
        self.keys.members.prefixed_key(self.keys.prefix, op) + "/"
    }

    async fn renew_or_create_candidacy(
        &mut self,
        call: &mut Call<'_>,
        ttl: Duration,
    ) -> Result<Grant, Failure> {
        if let Some(Candidate { entry, .. }) = self.waiting.remove(&call.op.key_or(DEFAULT_KEY)) {
            match self.keys.renew(call, entry).await {
                Err(failure) if failure == NOT_HELD => {}
                renewed => return renewed.map(|()| entry),
            }
        }
        let lease = self.keys.grant_lease(call, ttl).await?;
        let prefix = self.election_key_prefix(call.op);
        let put = PutRequest {
            key: to_base64(format!("{prefix}{:x}", lease.id)),
            value: to_base64(self.keys.thread.to_string()),
            lease: lease.id.to_string(),
        };
        let written: PutResponse = self.keys.members.request(call, "/v3/kv/put", &put).await?;
        Ok(Grant {
            token: written.header.revision,
            session: lease.id,
            ttl: Duration::from_secs(lease.ttl),
        })
    }

    /// Implements `wait`: waits for the deletion of the watched entry, then renews the candidate's
    /// lease.
    pub(in crate::etcd) async fn wait(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let wait_ms = op
            .int("wait_ms")
            .ok_or_else(|| Failure::bad_argument(op, r#"{"wait_ms": N}"#))?;
        let Some(candidate) = self.waiting.get_mut(&op.key_or(DEFAULT_KEY)) else {
            return Err(Failure::definite("no-session"));
        };
        let limit = Duration::from_millis(wait_ms).min(op.timeout / 2);
        let deleted = tokio::time::timeout(limit, wait_for_deletion(&mut candidate.responses));
        let woken = match call.timeout.wait(deleted).await {
            Ok(Ok(Ok(()))) => json!({ "token": candidate.watched }),
            Ok(Ok(Err(failure))) => return Err(failure.harmless()),
            Ok(Err(_)) | Err(_) => Value::Null,
        };
        // A watch outlives its candidate's lease, and then duplicates the watch of its successor.
        // Renewing last keeps such a wake-up from being reported.
        self.keys.renew(call, candidate.entry).await?;
        Ok(woken)
    }
}

async fn wait_for_deletion(responses: &mut ResponseLines) -> Result<(), Failure> {
    loop {
        let line = responses.next_line().await?;
        let message: Value = serde_json::from_slice(&line).unwrap_or_default();
        let result = &message["result"];
        if result.is_null() || result["canceled"] == true {
            return Err(Failure::definite(format!(
                "unavailable: the watch ended: {message}"
            )));
        }
        if result["events"][0]["type"] == "DELETE" {
            return Ok(());
        }
    }
}

#[async_trait(?Send)]
impl Leases for Elections {
    async fn acquire(&mut self, call: &mut Call<'_>, ttl: Duration) -> Result<Grant, Failure> {
        let op = call.op;
        let entry = self.renew_or_create_candidacy(call, ttl).await?;
        let prefix = self.election_key_prefix(op);
        let order = if op.value["watch"] == "leader" {
            "ASCEND"
        } else {
            "DESCEND"
        };
        let range = json!({
            "key": to_base64(&prefix),
            "range_end": prefix_range_end(&prefix),
            "max_create_revision": entry.token.to_string(),
            "sort_target": "CREATE",
            "sort_order": order,
            "limit": "2",
        });
        let members = &mut self.keys.members;
        let found: CandidatesResponse = members.request(call, "/v3/kv/range", &range).await?;
        if found.kvs.is_empty() {
            return Err(Failure::definite("no-session"));
        }
        let Some(ahead) = found
            .kvs
            .iter()
            .find(|other| other.create_revision != entry.token)
        else {
            return Ok(entry);
        };
        let start = (found.header.revision + 1).to_string();
        let create = json!({"create_request": {"key": ahead.key, "start_revision": start}});
        let (body, requests) = RequestLines::new([create]);
        let member = members.route.choose(op.node);
        members.prepare_stream(member, call.timeout).await?;
        let endpoint = &members.endpoints[member];
        let candidate = Candidate {
            entry,
            watched: ahead.create_revision,
            responses: endpoint
                .post_streaming("/v3/watch", body, call.timeout)
                .await?,
            _requests: requests,
        };
        self.waiting.insert(op.key_or(DEFAULT_KEY), candidate);
        Err(Failure::definite("held"))
    }

    async fn renew(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        self.keys.renew(call, grant).await
    }

    async fn release(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        self.keys.release(call, grant).await
    }
}
