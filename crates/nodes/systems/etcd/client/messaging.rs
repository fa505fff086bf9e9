//! etcd's client for the workloads `queue` and `message-log`. Each message is a key.
//!
//! A consumer of the queue reads a message, and acknowledges it by deleting the key. Until then the
//! message stays visible, so `redeliver-after` does not apply. In a log, a message's offset is the
//! revision that created its key.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{MemberConnections, decode_value, prefix_range_end};
use crate::client::{Call, Failure, Op, OpTimeout, Setup};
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

    pub(in crate::etcd) async fn invoke(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        match &*op.f {
            "enqueue" => {
                let key = to_base64(format!("{}{}", self.queue_prefix(), op.value));
                self.members.put(call, key, &op.value).await?;
                Ok(op.value.clone())
            }
            "dequeue" => self.dequeue(call).await,
            "drain" => self.drain(call).await,
            "send" => self.send(call).await,
            "poll" => self.poll(call).await,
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
        call: &mut Call<'_>,
        prefix: &str,
        mut options: Value,
    ) -> Result<Messages, Failure> {
        options["key"] = to_base64(prefix).into();
        options["range_end"] = prefix_range_end(prefix).into();
        let found = self.members.request(call, "/v3/kv/range", &options);
        found.await.map_err(Failure::harmless)
    }

    async fn dequeue(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let (prefix, options) = (self.queue_prefix(), json!({ "limit": CANDIDATES }));
        let mut messages = self.read(call, &prefix, options).await?.kvs;
        let index = (call.op.thread as usize).checked_rem(messages.len());
        let message = messages.swap_remove(index.ok_or_else(|| Failure::definite("no-message"))?);
        let value = decode_value(&message.value)?;
        let delete = DeleteRequest { key: message.key };
        match self
            .members
            .request(call, "/v3/kv/deleterange", &delete)
            .await
        {
            Ok(DeleteResponse { deleted: 0, .. }) => {
                Err(Failure::definite("no-message: another consumer took it"))
            }
            // After a failed acknowledgement, the message may be delivered again.
            Ok(_) | Err(_) => Ok(value),
        }
    }

    async fn drain(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let prefix = self.queue_prefix();
        let found = self.read(call, &prefix, json!({})).await?;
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
            .request(call, "/v3/kv/txn", &acknowledge)
            .await;
        Ok(values)
    }

    async fn send(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let [(_, log, value)] = <[(String, String, Value); 1]>::deserialize(&op.value)
            .map_err(|_| Failure::bad_argument(op, r#"[["send", log, value]]"#))?;
        let key = format!("{}{value}/{}-{}", self.log_prefix(&log), op.process, op.id);
        let offset = match self.resend {
            Resend::Never => self.append(call, &key, &value).await?,
            resend => match self.attempt_append(op, &key, &value).await {
                Err(first @ Failure::Indefinite(_)) => {
                    let key = key + if resend == Resend::Plain { "-copy" } else { "" };
                    let again = self.attempt_append(op, &key, &value).await;
                    again.map_err(|_| first)?
                }
                first => first?,
            },
        };
        Ok(json!([["send", log, [offset, value]]]))
    }

    /// Appends within half of the operation's timeout, so that there is time for two attempts.
    async fn attempt_append(&mut self, op: &Op, key: &str, value: &Value) -> Result<u64, Failure> {
        let timeout = &mut OpTimeout::new(op.timeout / 2);
        self.append(&mut Call { op, timeout }, key, value).await
    }

    /// Creates a message's key unless it exists, and returns its offset.
    async fn append(
        &mut self,
        call: &mut Call<'_>,
        key: &str,
        value: &Value,
    ) -> Result<u64, Failure> {
        let key = to_base64(key);
        let create = json!({
            "compare": [{"key": key, "target": "CREATE", "create_revision": "0"}],
            "success": [{"request_put": {"key": key, "value": to_base64(value.to_string())}}],
            "failure": [{"request_range": {"key": key}}],
        });
        let reply: Appended = (self.members).request(call, "/v3/kv/txn", &create).await?;
        let existing =
            (reply.responses.iter()).find_map(|step| step.response_range.as_ref()?.kvs.first());
        Ok(existing.map_or(reply.header.revision, |message| message.create_revision))
    }

    async fn poll(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let [(_, log, offset)] = <[(String, String, u64); 1]>::deserialize(&call.op.value)
            .map_err(|_| Failure::bad_argument(call.op, r#"[["poll", log, offset]]"#))?;
        let options = json!({
            "min_create_revision": offset.to_string(),
            "sort_target": "CREATE",
            "sort_order": "ASCEND",
            "limit": POLL_MESSAGES_MAX,
        });
        let prefix = self.log_prefix(&log);
        let messages = self.read(call, &prefix, options).await?.kvs;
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
