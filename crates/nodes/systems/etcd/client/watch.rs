//! etcd's client for the workload `watch`.

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{MemberConnections, decode_value, prefix_range_end};
use crate::client::{Call, Failure, Op};
use crate::etcd::gateway::{
    DeleteRequest, DeleteResponse, Done, Header, PutResponse, RangeResponse, from_base64,
    int_from_string, to_base64,
};
use crate::http::stream::RequestLines;
use crate::watch::{Subscription, start_revision};

/// The key prefix of the `watch` workload.
const KIND: &str = "watch";

pub(in crate::etcd) struct WatchClient {
    members: MemberConnections,
    /// The length to which stored values are padded.
    value_size: usize,
    subscription: Subscription,
    /// Sends further requests on the stream of the latest watch.
    requests: Option<mpsc::UnboundedSender<Value>>,
}

impl WatchClient {
    pub(in crate::etcd) fn new(members: MemberConnections, value_size: usize) -> WatchClient {
        WatchClient {
            members,
            value_size,
            subscription: Subscription::default(),
            requests: None,
        }
    }

    pub(in crate::etcd) async fn invoke(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let prefix = format!("{}{KIND}/", self.members.key_prefix);
        match &*call.op.f {
            "write" => self.write(call).await,
            "watch" | "multi-watch" => self.watch(call, &prefix).await,
            "poll" => {
                self.subscription
                    .poll(call.op, |line| parse_watch_line(line, &prefix))
                    .await
            }
            "request-progress" => (self.requests.as_ref())
                .and_then(|requests| requests.send(json!({ "progress_request": {} })).ok())
                .map(|()| Value::Null)
                .ok_or_else(|| Failure::definite("no-watch")),
            "read-at" => self.read_at(call).await.map_err(Failure::harmless),
            "write-read-at" => self.write_and_read_at(call).await,
            "compact" => self.compact(call).await,
            _ => Err(Failure::unknown_function(call.op)),
        }
    }

    fn key(&self, op: &Op) -> String {
        to_base64(self.members.prefixed_key(KIND, op))
    }

    /// A put of the value's JSON text, padded with spaces.
    fn put_request(&self, op: &Op, value: &Value) -> Value {
        let mut text = value.to_string().into_bytes();
        text.resize(text.len().max(self.value_size), b' ');
        json!({"key": self.key(op), "value": to_base64(text)})
    }

    fn old_range_request(&self, op: &Op) -> Result<Value, Failure> {
        let revision = (op.int("revision"))
            .ok_or_else(|| Failure::bad_argument(op, r#"an object with "revision""#))?;
        Ok(json!({"key": self.key(op), "revision": revision.to_string()}))
    }

    async fn read_at(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let range = self.old_range_request(call.op)?;
        let found = self.members.request(call, "/v3/kv/range", &range).await?;
        Ok(json!({ "value": first_value(&found)? }))
    }

    async fn write_and_read_at(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let txn = json!({"success": [
            {"request_put": self.put_request(call.op, &call.op.value["value"])},
            {"request_range": self.old_range_request(call.op)?},
        ]});
        let reply: WriteAndRead = self.members.request(call, "/v3/kv/txn", &txn).await?;
        // The write has happened, so an error in the result is not a definite failure.
        let value = first_value(&reply.responses.1.response_range)
            .map_err(|failure| Failure::indefinite(failure.text().to_owned()))?;
        Ok(json!({"revision": reply.header.revision, "value": value}))
    }

    async fn write(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        if !op.value.is_null() {
            let put = self.put_request(op, &op.value);
            let written: PutResponse = self.members.request(call, "/v3/kv/put", &put).await?;
            return Ok(json!({ "revision": written.header.revision }));
        }
        let delete = DeleteRequest { key: self.key(op) };
        let response: DeleteResponse = self
            .members
            .request(call, "/v3/kv/deleterange", &delete)
            .await?;
        Ok(match response.deleted {
            // The header has the revision of some earlier write.
            0 => Value::Null,
            _ => json!({ "revision": response.header.revision }),
        })
    }

    async fn watch(&mut self, call: &mut Call<'_>, prefix: &str) -> Result<Value, Failure> {
        let create = json!({ "create_request": {
            "key": to_base64(prefix),
            "range_end": prefix_range_end(prefix),
            "start_revision": start_revision(call.op)?.to_string(),
            "prev_kv": true,
            "progress_notify": true,
        } });
        let watches = (0..=call.op.int("extra").unwrap_or(0)).map(|_| create.clone());
        let (body, requests) = RequestLines::new(watches);
        self.requests = Some(requests);
        let member = self.members.route.choose(call.op.node);
        let stream = async {
            self.members.prepare_stream(member, call.timeout).await?;
            let endpoint = &self.members.endpoints[member];
            endpoint
                .post_streaming("/v3/watch", body, call.timeout)
                .await
        };
        let stream = stream.await;
        self.subscription.replace_stream(stream)
    }

    async fn compact(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        if !self.members.key_prefix.is_empty() {
            return Err(Failure::definite(
                "bad-argument: compaction affects all keys of an attached cluster; remove `compact-every`",
            ));
        }
        let Some(revision) = call.op.value.as_u64() else {
            return Err(Failure::bad_argument(call.op, "a revision"));
        };
        let request = json!({ "revision": revision.to_string() });
        let Done {} = self
            .members
            .request(call, "/v3/kv/compaction", &request)
            .await?;
        Ok(Value::Null)
    }
}

/// The response to the transaction of `write-read-at`.
#[derive(Deserialize)]
struct WriteAndRead {
    header: Header,
    responses: (Done, RangeStep),
}

#[derive(Deserialize)]
struct RangeStep {
    response_range: RangeResponse,
}

/// The value of the key that was read; null if it was absent.
fn first_value(found: &RangeResponse) -> Result<Value, Failure> {
    (found.kvs.first()).map_or(Ok(Value::Null), |kv| decode_value(&kv.value))
}

/// One line of the `/v3/watch` response stream.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Line {
    Result(WatchResponse),
    Error { message: String },
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WatchResponse {
    header: Header,
    /// The watch's id: absent for the first watch of a stream, and -1 for all watches.
    watch_id: Option<String>,
    created: bool,
    canceled: bool,
    cancel_reason: String,
    #[serde(deserialize_with = "int_from_string")]
    compact_revision: u64,
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Event {
    #[serde(default, rename = "type")]
    kind: String,
    kv: KeyVersion,
    prev_kv: Option<KeyVersion>,
}

#[derive(Deserialize)]
struct KeyVersion {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(deserialize_with = "int_from_string")]
    mod_revision: u64,
    #[serde(default, deserialize_with = "int_from_string")]
    version: u64,
}

/// Converts a watch response to the client protocol's format; `None` if it concerns another watch
/// than the stream's first or reports only its creation.
fn parse_watch_line(line: &[u8], prefix: &str) -> Result<Option<Value>, Failure> {
    let unavailable = |why: String| Failure::definite(format!("unavailable: {why}"));
    let response = match serde_json::from_slice::<Line>(line) {
        Ok(Line::Result(response)) => response,
        Ok(Line::Error { message }) => return Err(unavailable(message)),
        Err(error) => return Err(Failure::definite(format!("bad-answer: {error}"))),
    };
    if !matches!(response.watch_id.as_deref(), None | Some("0" | "-1")) {
        Ok(None)
    } else if response.compact_revision > 0 {
        Ok(Some(json!({ "oldest": response.compact_revision })))
    } else if response.canceled {
        Err(unavailable(response.cancel_reason))
    } else if response.events.is_empty() {
        Ok((!response.created).then(|| json!({ "progress": response.header.revision })))
    } else {
        let changes = response
            .events
            .iter()
            .map(|event| translate_event(event, prefix));
        let changes = changes.collect::<Result<Vec<Value>, Failure>>()?;
        Ok(Some(json!({ "events": changes })))
    }
}

fn translate_event(event: &Event, prefix: &str) -> Result<Value, Failure> {
    let key = from_base64(&event.kv.key)
        .and_then(|key| String::from_utf8(key).ok())
        .ok_or_else(|| Failure::definite("bad-answer: cannot decode a key"))?;
    let key = key.strip_prefix(prefix).unwrap_or(&key);
    let mut change = json!({ "revision": event.kv.mod_revision, "key": key, "type": "delete" });
    if event.kind != "DELETE" {
        change["type"] = "put".into();
        change["value"] = decode_value(&event.kv.value)?;
        change["create"] = (event.kv.version == 1).into();
    }
    if let Some(previous) = &event.prev_kv {
        change["prev"] = decode_value(&previous.value)?;
    }
    Ok(change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_watch_result(mut result: Value) -> Result<Option<Value>, Failure> {
        result["header"] = json!({"revision": "9"});
        parse_watch_line(json!({ "result": result }).to_string().as_bytes(), "watch/")
    }

    #[test]
    fn only_an_eventless_response_for_the_first_watch_is_a_progress_notification() {
        for (result, expected) in [
            (json!({}), Some(json!({"progress": 9}))),
            (json!({"watch_id": "-1"}), Some(json!({"progress": 9}))),
            (json!({"watch_id": "1"}), None),
            (json!({"created": true}), None),
            (
                json!({"canceled": true, "compact_revision": "7"}),
                Some(json!({"oldest": 7})),
            ),
        ] {
            assert_eq!(parse_watch_result(result), Ok(expected));
        }
        assert!(parse_watch_result(json!({"canceled": true})).is_err());
        assert!(parse_watch_line(br#"{"error":{"code":14,"message":"closing"}}"#, "").is_err());
    }

    #[test]
    fn puts_and_deletes_are_translated() {
        let key = to_base64("watch/k");
        let created =
            json!({"key": key, "value": to_base64("5"), "mod_revision": "2", "version": "1"});
        let events = json!([
            {"kv": created},
            {"type": "DELETE", "kv": {"key": key, "mod_revision": "3"}, "prev_kv": created},
        ]);
        let expected = json!({"events": [
            {"revision": 2, "key": "k", "type": "put", "value": 5, "create": true},
            {"revision": 3, "key": "k", "type": "delete", "prev": 5},
        ]});
        assert_eq!(
            parse_watch_result(json!({ "events": events })),
            Ok(Some(expected))
        );
    }
}
