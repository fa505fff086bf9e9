use std::time::Duration;

use serde_json::{Value, json};

use super::proxy::{Output, Proxy};
use crate::order::{Instruction, RefusalTarget, Request};
use crate::profile::WorkloadProfile;

fn profile(workload: &str) -> WorkloadProfile {
    WorkloadProfile::for_workload(workloads::find(workload).unwrap())
}

#[derive(Debug, Default)]
struct Exchange {
    sent: Vec<Value>,
    reply: Value,
    fired: bool,
}

/// Sends an invocation through the proxy to a client that always responds with `result`.
fn invoke_through_proxy(proxy: &mut Proxy, mut invoke: Value, result: &Value) -> Exchange {
    let fixed = json!({"x": "invoke", "id": 7, "process": 0, "timeout_ms": 900});
    let fields = invoke.as_object_mut().unwrap();
    fields.extend(fixed.as_object().unwrap().clone());
    let mut exchange = Exchange::default();
    let mut outputs = proxy.handle_request(invoke);
    while !outputs.is_empty() {
        match outputs.remove(0) {
            Output::ToClient(sent, _) => {
                outputs.extend(
                    proxy.handle_reply(json!({"x": "ok", "id": sent["id"], "value": result})),
                );
                exchange.sent.push(sent);
            }
            Output::ToHarness(reply, _) => {
                assert_eq!((&exchange.reply, &reply["id"]), (&Value::Null, &json!(7)));
                exchange.reply = reply;
            }
            Output::Effect(_) => exchange.fired = true,
        }
    }
    exchange
}

#[test]
fn a_refusal_affects_only_its_target_and_never_status_requests() {
    let write = json!({"f": "write", "key": "k0", "value": 1, "node": "n1"});
    let read = json!({"f": "read", "key": "k1", "node": "n2"});
    let status = json!({"f": "status", "node": "n1"});
    let request: Request = serde_json::from_value(write.clone()).unwrap();
    for victim in [
        RefusalTarget::Kind("write".to_owned()),
        RefusalTarget::Key(json!("k0")),
        RefusalTarget::Group(
            profile("register")
                .shard_group(&request)
                .unwrap()
                .to_owned(),
        ),
        RefusalTarget::Server("n1".to_owned()),
    ] {
        let mut proxy = Proxy::new(profile("register"), false);
        assert!(!invoke_through_proxy(&mut proxy, write.clone(), &json!(1)).fired);
        proxy.set_instruction(Some(Instruction::Refuse(victim)));
        let refused = invoke_through_proxy(&mut proxy, write.clone(), &json!(1));
        assert!(refused.fired && refused.sent.is_empty() && refused.reply["x"] == "fail");
        for other in [&status, &read] {
            let served = invoke_through_proxy(&mut proxy, other.clone(), &json!(1));
            assert!(!served.fired && served.reply["x"] == "ok", "{other}");
        }
    }
}

#[test]
fn a_dropped_write_is_acknowledged_like_a_real_one() {
    let send = |log, message| json!([["send", log, message]]);
    let txn = |value| json!([["append", 1, value]]);
    for (workload, f, real, real_result, dropped, forged) in [
        ("counter", "add", json!(1), json!(1), json!(2), json!(2)),
        (
            "ids",
            "generate",
            json!(null),
            json!(5),
            json!(null),
            json!(5),
        ),
        ("append", "txn", txn(1), txn(1), txn(2), txn(2)),
        (
            "message-log",
            "send",
            send("log0", json!(7)),
            send("log0", json!([3, 7])),
            send("log1", json!(9)),
            send("log1", json!([3, 9])),
        ),
    ] {
        let mut proxy = Proxy::new(profile(workload), false);
        proxy.set_instruction(Some(Instruction::Drop));
        let first = invoke_through_proxy(&mut proxy, json!({"f": f, "value": real}), &real_result);
        assert!(!first.fired && first.sent.len() == 1, "{workload}");
        let second = invoke_through_proxy(&mut proxy, json!({"f": f, "value": dropped}), &json!(0));
        assert!(second.fired && second.sent.is_empty(), "{workload}");
        assert_eq!(second.reply["value"], forged);
    }
}

#[test]
fn only_writes_are_applied_twice() {
    let mut proxy = Proxy::new(profile("append"), false);
    proxy.set_instruction(Some(Instruction::Duplicate));
    for (step, times) in [(json!(["append", 1, 2]), 2), (json!(["r", 1, null]), 1)] {
        let txn =
            invoke_through_proxy(&mut proxy, json!({"f": "txn", "value": [step]}), &json!([]));
        assert_eq!((txn.sent.len(), txn.fired), (times, times == 2));
    }
}

#[test]
fn a_write_is_repeated_after_the_next_write_of_its_key_however_late_that_is() {
    let mut proxy = Proxy::new(profile("register"), false);
    proxy.set_instruction(Some(Instruction::Duplicate));
    for (key, value, expected) in [(0, 1, &[1, 1][..]), (1, 2, &[2, 2]), (0, 3, &[3, 3, 1])] {
        let write = json!({"f": "write", "key": key, "value": value});
        let sent = invoke_through_proxy(&mut proxy, write, &json!(value)).sent;
        assert_eq!(
            Value::from_iter(sent.iter().map(|it| it["value"].clone())),
            json!(expected)
        );
    }
}

#[test]
fn only_the_targeted_client_is_refused() {
    for node in ["c1", "c3"] {
        let mut proxy = Proxy::new(profile("ids"), false);
        proxy.node_dir = format!("nodes/{node}").into();
        proxy.set_instruction(Some(Instruction::Refuse(RefusalTarget::Client(
            "c3".to_owned(),
        ))));
        let exchange = invoke_through_proxy(&mut proxy, json!({"f": "generate"}), &json!(1));
        assert_eq!(exchange.fired, node == "c3");
    }
}

#[test]
fn only_the_targeted_server_returns_stale_state() {
    let mut proxy = Proxy::new(profile("set"), false);
    proxy.set_instruction(Some(Instruction::Freeze {
        server: "n2".to_owned(),
        reads: profile("set").final_reads(),
    }));
    let add = json!({"f": "add", "value": 2, "node": "n1"});
    assert_eq!(
        invoke_through_proxy(&mut proxy, add, &json!([1])).sent[0]["node"],
        "n2"
    );
    for (node, elements) in [("n1", json!([1, 2])), ("n2", json!([1]))] {
        let read = json!({"f": "final-read", "node": node});
        let read = invoke_through_proxy(&mut proxy, read, &json!([1, 2]));
        assert_eq!(
            (&read.reply["value"], read.fired),
            (&elements, node == "n2")
        );
    }
}

#[test]
fn notifications_are_withheld_until_the_watch_is_reopened() {
    let mut proxy = Proxy::new(profile("watch"), false);
    let poll = |proxy: &mut Proxy| {
        invoke_through_proxy(proxy, json!({"f": "poll"}), &json!([{"progress": 3}]))
    };
    poll(&mut proxy);
    proxy.set_instruction(Some(Instruction::Silence));
    let silent = poll(&mut proxy);
    assert!(silent.fired && silent.reply["error"] == "empty");
    invoke_through_proxy(&mut proxy, json!({"f": "watch"}), &Value::Null);
    proxy.set_instruction(Some(Instruction::Silence));
    assert_eq!(poll(&mut proxy).reply["x"], "ok");
}

#[test]
fn an_outage_times_out_operations_until_it_ends() {
    let mut proxy = Proxy::new(profile("ids"), false);
    proxy.set_instruction(Some(Instruction::Stall));
    let invoke = json!({"x": "invoke", "id": 1, "process": 0, "f": "generate", "timeout_ms": 900});
    let timeout = json!({"x": "info", "id": 1, "error": "timeout"});
    let expected = Output::ToHarness(timeout, Duration::from_millis(900));
    assert_eq!(proxy.handle_request(invoke).last(), Some(&expected));
    proxy.set_instruction(None);
    assert!(!invoke_through_proxy(&mut proxy, json!({"f": "generate"}), &json!(1)).fired);
}

#[tokio::test]
async fn only_the_process_that_writes_a_service_log_is_found() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let path = log.path().canonicalize().unwrap();
    assert_eq!(super::crash::find_process_by_stderr(&path), None);
    #[expect(clippy::disallowed_methods, reason = "stands in for a service")]
    let service = tokio::process::Command::new("sleep")
        .arg("60")
        .stderr(log.reopen().unwrap())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let found = super::crash::find_process_by_stderr(&path);
    assert_eq!(found.map(i32::cast_unsigned), service.id());
}
