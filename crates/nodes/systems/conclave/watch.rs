//! conclave's client for the workload `watch`.

use conclave::api::{PutRequest, WatchLine, Written};
use serde_json::{Value, json};

use super::Connections;
use crate::client::{Call, DEFAULT_KEY, Failure};
use crate::http::stream::RequestLines;
use crate::watch::{Subscription, start_revision, value_size};

pub(super) async fn invoke_watch_op(
    nodes: &mut Connections,
    subscription: &mut Subscription,
    call: &mut Call<'_>,
) -> Result<Value, Failure> {
    let op = call.op;
    match &*op.f {
        "write" => {
            let put = PutRequest {
                key: op.key_or(DEFAULT_KEY),
                value: pad(&op.value, value_size(&nodes.setup)),
            };
            let Written { revision } = nodes.request(call, "/kv/put", &put).await?;
            Ok(json!({ "revision": revision }))
        }
        "watch" => {
            let (body, _) = RequestLines::new([json!({ "from_revision": start_revision(op)? })]);
            let endpoint = &nodes.endpoints[nodes.route.choose(op.node)];
            subscription.replace_stream(endpoint.post_streaming("/watch", body, call.timeout).await)
        }
        "poll" => subscription.poll(op, parse_watch_line).await,
        _ => Err(Failure::unknown_function(op)),
    }
}

/// Wraps a value in an object whose JSON text has at least `size` bytes. Null still deletes.
fn pad(value: &Value, size: usize) -> Value {
    if size == 0 || value.is_null() {
        value.clone()
    } else {
        json!({"padded": value, "padding": " ".repeat(size)})
    }
}

/// `None` for an event of the counter, which is another workload's register.
fn parse_watch_line(line: &[u8]) -> Result<Option<Value>, Failure> {
    let line: WatchLine = serde_json::from_slice(line)
        .map_err(|error| Failure::definite(format!("bad-answer: {error}")))?;
    Ok(Some(match line {
        WatchLine::Event(event) if event.key == DEFAULT_KEY => return Ok(None),
        WatchLine::Event(event) => {
            let kind = if event.value.is_null() {
                "delete"
            } else {
                "put"
            };
            json!({ "events": [{
                "revision": event.revision,
                "key": event.key,
                "type": kind,
                "value": event.value.get("padded").unwrap_or(&event.value),
            }] })
        }
        WatchLine::Progress { progress } => json!({ "progress": progress }),
        WatchLine::Compacted { oldest, .. } => json!({ "oldest": oldest }),
    }))
}
