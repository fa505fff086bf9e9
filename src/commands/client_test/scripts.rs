//! The checks of `client-test` for the watch, transaction and messaging workloads.

use params::Params;
use serde_json::{Map, Value, json};

use super::session::Session;
use super::{SHORT, TIMEOUT};
use crate::run::client_session::Response;

/// A function and argument that change something; `None` for other workloads.
pub(super) fn update(workload: &str, value: u64) -> Option<(&'static str, Value)> {
    Some(match workload {
        "watch" => ("write", json!(value)),
        "append" => ("txn", json!([["append", 1, value]])),
        "wr" => ("txn", json!([["w", 2, value]])),
        "bank" => ("transfer", transfer(1)),
        "queue" => ("enqueue", json!(value)),
        "message-log" => ("send", json!([["send", "log0", value]])),
        _ => return None,
    })
}

/// The handshake parameters of a run with default settings; empty for other workloads.
pub(super) fn hello_params(name: &str) -> Map<String, Value> {
    let workload = update(name, 1).and(workloads::find(name));
    workload.map_or_else(Map::new, |workload| {
        let defaults = Params::resolve(workload.params(), []).expect("defaults are valid");
        workload.header_params(&defaults)
    })
}

fn transfer(amount: u64) -> Value {
    json!({"from": "a0", "to": "a1", "amount": amount})
}

impl Session<'_> {
    /// Expects one of `results`.
    async fn returns(&mut self, what: &str, f: &str, value: Value, results: &[Value]) {
        let reply = self.ask(1, f, "s", value).await;
        let is_right =
            |reply: &Response| matches!(reply, Response::Ok(value) if results.contains(value));
        self.expect(what, &reply, &format!("`ok` with {}", results[0]), is_right);
    }

    /// Expects any result, and returns it.
    async fn succeeds(&mut self, f: &str, value: Value) -> Value {
        let reply = self.ask(2, f, "s", value).await;
        self.expect(f, &reply, "`ok`", |reply| matches!(reply, Response::Ok(_)));
        match reply {
            Ok(Response::Ok(value)) => value,
            _ => Value::Null,
        }
    }

    pub(super) async fn watch(&mut self) {
        let put = self.succeeds("write", json!(7)).await["revision"].clone();
        let delete = self.succeeds("write", Value::Null).await["revision"].clone();
        let grows = put.is_u64() && put.as_u64() < delete.as_u64();
        let wrong = format!("{put}, then {delete}; expected `ok` with a growing `revision`");
        self.note("revisions increase", (!grows).then_some(wrong));
        self.succeeds("watch", json!({ "from": put })).await;
        let mut events = Vec::new();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while events.len() < 2 && tokio::time::Instant::now() < deadline {
            if let Ok(Response::Ok(messages)) = self.ask(2, "poll", "s", Value::Null).await {
                let messages = messages.as_array().into_iter().flatten();
                let new = messages.filter_map(|message| message["events"].as_array());
                events.extend(new.flatten().map(|event| {
                    json!(["revision", "key", "type", "value"].map(|field| &event[field]))
                }));
            }
            tokio::time::sleep(SHORT / 20).await;
        }
        let (events, expected) = (
            json!(events),
            json!([
                [put, "watch-s", "put", 7],
                [delete, "watch-s", "delete", null]
            ]),
        );
        let wrong = format!("{events} as revision, key, type and value; expected {expected}");
        self.note("poll", (events != expected).then_some(wrong));
    }

    pub(super) async fn transactions(&mut self) {
        let (write, key, empty, last) = match self.workload {
            "append" => ("append", 3, json!([]), json!([1, 2])),
            _ => ("w", 4, Value::Null, json!(2)),
        };
        let read = |value: &Value| json!([["r", key, value]]);
        let both = |value: &Value| json!([[write, key, 2], ["r", key, value]]);
        let null = Value::Null;
        self.returns(
            "read of an unwritten key",
            "txn",
            read(&null),
            &[read(&null), read(&empty)],
        )
        .await;
        self.succeeds("txn", json!([[write, key, 1]])).await;
        self.returns("read of its own write", "txn", both(&null), &[both(&last)])
            .await;
        self.returns("read after commit", "txn", read(&null), &[read(&last)])
            .await;
    }

    pub(super) async fn bank(&mut self) {
        self.succeeds("transfer", transfer(3)).await;
        let reply = self.ask(1, "transfer", "s", transfer(18)).await;
        let is_fail = |reply: &Response| matches!(reply, Response::Fail(_));
        self.expect("an overdraft", &reply, "`fail`, `mismatch`", is_fail);
        let balances = json!({"a0": 17, "a1": 23, "a2": 20, "a3": 20, "a4": 20});
        self.returns("read", "read", Value::Null, &[balances]).await;
    }

    pub(super) async fn queue(&mut self) {
        self.succeeds("enqueue", json!(1)).await;
        self.returns("dequeue", "dequeue", Value::Null, &[json!(1)])
            .await;
        for message in [2, 3] {
            self.succeeds("enqueue", json!(message)).await;
        }
        self.returns(
            "drain",
            "drain",
            Value::Null,
            &[json!([2, 3]), json!([3, 2])],
        )
        .await;
    }

    pub(super) async fn message_log(&mut self) {
        let mut sent = Vec::new();
        for message in [7, 8] {
            let result = self
                .succeeds("send", json!([["send", "log0", message]]))
                .await;
            sent.push(json!([result[0][2][0], message]));
        }
        self.succeeds("assign", Value::Null).await;
        for (what, offset, messages) in [
            ("poll from the start", &json!(0), &sent[..]),
            ("poll from an offset", &sent[1][0], &sent[1..]),
        ] {
            let results =
                [messages, &messages[..1]].map(|batch| json!([["poll", {"log0": batch}]]));
            self.returns(what, "poll", json!([["poll", "log0", offset]]), &results)
                .await;
        }
    }
}
