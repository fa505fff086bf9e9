//! etcd's client for the workloads `queue` and `message-log`. Each message is a key.
//!
//! A consumer of the queue reads a message, and acknowledges it by deleting the key. Until then the
//! message stays visible, so `redeliver-after` does not apply. In a log, a message's offset is the
//! revision that created its key.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{MemberConnections, decode_value, prefix_range_end};
use crate::client::{Failure, Op, OpTimeout, Setup};
use crate::etcd::gateway::{
    DeleteRequest, DeleteResponse, Done, Header, int_from_string, to_base64,
};

/// Consumers choose among this many messages, so that they seldom compete for one.
const CANDIDATES: u64 = 16;
const POLL_MESSAGES_MAX: u64 = 1_000;

pub(in crate::etcd) struct Messaging {
    members: MemberConnections,
    resend: Resend,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Resend {
    Never,
    Plain,
    Idempotent,
}

#[derive(Deserialize)]
struct Messages {
    header: Header,
    #[serde(default)]
    kvs: Vec<Message>,
}

#[derive(Deserialize)]
struct Message {
    key: String,
    value: String,
    #[serde(deserialize_with = "int_from_string")]
    create_revision: u64,
}

#[derive(Deserialize)]
struct Appended {
    header: Header,
    responses: Vec<AppendStep>,
}

#[derive(Deserialize)]
struct AppendStep {
    /// The existing message, if the key was taken.
    response_range: Option<Messages>,
}

impl Messaging {
    pub(in crate::etcd) fn new(setup: &Setup, members: MemberConnections) -> Messaging {
        let resend = match setup.params.get("resend").and_then(Value::as_str) {
            Some("plain") => Resend::Plain,
            Some("idempotent") => Resend::Idempotent,
            _ => Resend::Never,
        };
        Messaging { members, resend }
    }

    pub(in crate::etcd) async fn invoke(
        &mut self,
        op: &Op,
        timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        match &*op.f {
            "enqueue" => {
                let key = to_base64(format!("{}{}", self.queue_prefix(), op.value));
                self.members.put(op, key, &op.value, timeout).await?;
                Ok(op.value.clone())
            }
            "dequeue" => self.dequeue(op, timeout).await,
            "drain" => self.drain(op, timeout).await,
            "send" => self.send(op, timeout).await,
            "poll" => self.poll(op, timeout).await,
            "assign" => Ok(Value::Null),
            _ => Err(Failure::unknown_function(op)),
        }
    }

    fn queue_prefix(&self) -> String {
        format!("{}messages/", self.members.key_prefix)
    }

    fn log_prefix(&self, log: &str) -> String {
        format!("{}log/{log}/", self.members.key_prefix)
    }

    /// Reads the messages under a prefix, with further `options` of a range request.
    async fn read(
        &mut self,
        op: &Op,
        prefix: &str,
        mut options: Value,
        timeout: &mut OpTimeout,
    ) -> Result<Messages, Failure> {
        options["key"] = to_base64(prefix).into();
        options["range_end"] = prefix_range_end(prefix).into();
        let found = self.members.request(op, "/v3/kv/range", &options, timeout);
        found.await.map_err(Failure::harmless)
    }

    async fn dequeue(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let (prefix, options) = (self.queue_prefix(), json!({ "limit": CANDIDATES }));
        let mut messages = self.read(op, &prefix, options, timeout).await?.kvs;
        let index = (op.thread as usize).checked_rem(messages.len());
        let message = messages.swap_remove(index.ok_or_else(|| Failure::definite("no-message"))?);
        let value = decode_value(&message.value)?;
        let (path, delete) = ("/v3/kv/deleterange", DeleteRequest { key: message.key });
        match self.members.request(op, path, &delete, timeout).await {
            Ok(DeleteResponse { deleted: 0, .. }) => {
                Err(Failure::definite("no-message: another consumer took it"))
            }
            // After a failed acknowledgement, the message may be delivered again.
            Ok(_) | Err(_) => Ok(value),
        }
    }

    async fn drain(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let prefix = self.queue_prefix();
        let found = self.read(op, &prefix, json!({}), timeout).await?;
        let values = found.kvs.iter().map(|message| decode_value(&message.value));
        let values = values.collect::<Result<Value, Failure>>()?;
        let (key, end) = (to_base64(&prefix), prefix_range_end(&prefix));
        // A message that arrived after the read must not be deleted.
        let acknowledge = json!({
            "compare": [{
                "key": key, "range_end": end, "target": "MOD", "result": "LESS",
                "mod_revision": (found.header.revision + 1).to_string(),
            }],
            "success": [{"request_delete_range": {"key": key, "range_end": end}}],
        });
        // After a failed acknowledgement, the messages may be delivered again.
        let _: Result<Done, Failure> = (self.members)
            .request(op, "/v3/kv/txn", &acknowledge, timeout)
            .await;
        Ok(values)
    }

    async fn send(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let [(_, log, value)] = <[(String, String, Value); 1]>::deserialize(&op.value)
            .map_err(|_| Failure::bad_argument(op, r#"[["send", log, value]]"#))?;
        let key = format!("{}{value}/{}-{}", self.log_prefix(&log), op.process, op.id);
        let half = || OpTimeout::new(op.timeout / 2);
        let offset = match self.resend {
            Resend::Never => self.append(op, &key, &value, timeout).await?,
            resend => match self.append(op, &key, &value, &mut half()).await {
                Err(first @ Failure::Indefinite(_)) => {
                    let key = key + if resend == Resend::Plain { "-copy" } else { "" };
                    let again = self.append(op, &key, &value, &mut half()).await;
                    again.map_err(|_| first)?
                }
                first => first?,
            },
        };
        Ok(json!([["send", log, [offset, value]]]))
    }

    /// Creates a message's key unless it exists, and returns its offset.
    async fn append(
        &mut self,
        op: &Op,
        key: &str,
        value: &Value,
        timeout: &mut OpTimeout,
    ) -> Result<u64, Failure> {
        let key = to_base64(key);
        let create = json!({
            "compare": [{"key": key, "target": "CREATE", "create_revision": "0"}],
            "success": [{"request_put": {"key": key, "value": to_base64(value.to_string())}}],
            "failure": [{"request_range": {"key": key}}],
        });
        let reply: Appended = (self.members)
            .request(op, "/v3/kv/txn", &create, timeout)
            .await?;
        let existing =
            (reply.responses.iter()).find_map(|step| step.response_range.as_ref()?.kvs.first());
        Ok(existing.map_or(reply.header.revision, |message| message.create_revision))
    }

    async fn poll(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let [(_, log, offset)] = <[(String, String, u64); 1]>::deserialize(&op.value)
            .map_err(|_| Failure::bad_argument(op, r#"[["poll", log, offset]]"#))?;
        let options = json!({
            "min_create_revision": offset.to_string(),
            "sort_target": "CREATE",
            "sort_order": "ASCEND",
            "limit": POLL_MESSAGES_MAX,
        });
        let prefix = self.log_prefix(&log);
        let messages = self.read(op, &prefix, options, timeout).await?.kvs;
        let messages = (messages.iter())
            .map(|message| {
                Ok(json!([
                    message.create_revision,
                    decode_value(&message.value)?
                ]))
            })
            .collect::<Result<Value, Failure>>()?;
        Ok(json!([["poll", { log: messages }]]))
    }
}
