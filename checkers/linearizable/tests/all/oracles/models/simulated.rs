//! Simulated clients of one object. Each operation takes effect at its invocation or completion;
//! some responses are lost or altered.

use history::{Event, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::objects::{self, Call};

/// One client step: an invocation, or the completion of its pending operation.
#[derive(Debug, Clone)]
pub struct ClientStep {
    process: u64,
    pick: u32,
    a: u64,
    b: u64,
    /// A random number that selects the operation's outcome.
    choices: u32,
    early: bool,
}

/// A sequence of client steps, and the name of the operation mix from which they are generated.
#[derive(Debug, Clone)]
pub struct Scenario {
    op_mix: &'static str,
    steps: Vec<ClientStep>,
}

pub fn scenarios(op_mix: &'static str) -> impl Strategy<Value = Scenario> {
    let step = (0u64..4, 0u32..12, 0u64..3, 0u64..3, 0u32..18, any::<bool>());
    let step = step.prop_map(|(process, pick, a, b, choices, early)| ClientStep {
        process,
        pick,
        a,
        b,
        choices,
        early,
    });
    prop::collection::vec(step, 1..18).prop_map(move |steps| Scenario { op_mix, steps })
}

struct PendingOp {
    process: u64,
    call: Call,
    happened: bool,
}

/// Simulates a scenario and returns its events.
pub fn simulate_scenario(object: &str, params: &Value, scenario: &Scenario) -> Vec<Event> {
    let mut state = objects::initial_state(object);
    let mut open: [Option<PendingOp>; 4] = [const { None }; 4];
    let mut lives = [0u64; 4];
    let mut events: Vec<Event> = Vec::new();
    let mut op_number = 0;
    for step in &scenario.steps {
        let time = events.len() as u64;
        let event = |process: u64, kind, f: &str, value: &Value| {
            let process = Process::Number(process);
            Event::new(time, process, kind, f, value.clone()).with_key("x")
        };
        let slot = step.process as usize;
        let Some(mut one) = open[slot].take() else {
            let process = step.process + 10 * lives[slot];
            op_number += 1;
            let (f, input) = choose_invocation(scenario.op_mix, step, op_number);
            events.push(event(process, Kind::Invoke, f, &input));
            let mut one = PendingOp {
                process,
                call: Call {
                    f: f.to_owned(),
                    input,
                    output: None,
                    owner: process.to_string(),
                },
                happened: false,
            };
            if step.early {
                apply_operation(object, params, &mut state, &mut one, step);
            }
            open[slot] = Some(one);
            continue;
        };
        if !one.happened && step.choices != 0 {
            apply_operation(object, params, &mut state, &mut one, step);
        }
        let (f, input) = (one.call.f.as_str(), &one.call.input);
        match (step.choices, &one.call.output) {
            (0..=2, _) => {
                events.push(event(one.process, Kind::Info, f, &Value::Null));
                // The client continues either as the same process or as a new one.
                lives[slot] += u64::from(step.pick % 2);
            }
            (3 | 4, _) => events.push(event(
                one.process,
                Kind::Ok,
                f,
                &random_response(scenario.op_mix, f, input, step),
            )),
            (_, Some(output)) => events.push(event(one.process, Kind::Ok, f, output)),
            (_, None) => events.push(event(one.process, Kind::Fail, f, input)),
        }
    }
    events
}

/// Applies an operation with one of its possible responses, if the state allows it.
fn apply_operation(
    object: &str,
    params: &Value,
    state: &mut Value,
    pending: &mut PendingOp,
    step: &ClientStep,
) {
    let answers = candidate_responses(object, params, state, &pending.call, step);
    for answer in answers {
        pending.call.output = Some(answer);
        if let Some(next) = objects::next_states(object, params, state, &pending.call).first() {
            *state = next.clone();
            pending.happened = true;
            return;
        }
    }
    pending.call.output = None;
}

fn candidate_responses(
    object: &str,
    params: &Value,
    state: &Value,
    call: &Call,
    step: &ClientStep,
) -> Vec<Value> {
    match (object, call.f.as_str()) {
        ("fenced-mutex", "acquire") => {
            let last = state["token"].as_i64().unwrap_or(0);
            vec![json!({"token": last.max(-1) + 1 + step.a as i64})]
        }
        ("fifo-queue" | "unordered-queue", "dequeue") => {
            let mut all = state.as_array().cloned().unwrap_or_default();
            if object == "unordered-queue" && step.early {
                all.reverse();
            }
            all.push(Value::Null);
            all
        }
        ("set", "contains") => vec![json!(true), json!(false)],
        ("counter", "read") => {
            let initial = params["initial"].as_i64().unwrap_or(0);
            vec![json!(state.as_i64().unwrap_or(0) + initial)]
        }
        ("set" | "append-log", "read") | ("versioned-register", "read") | ("kv", "get") => {
            vec![state.clone()]
        }
        ("etcd", f) => vec![objects::apply_etcd(state, f, &call.input).1],
        ("versioned-register", _) => {
            let last = state["revision"].as_u64().unwrap_or(0);
            vec![json!({"revision": last + 1 + step.b})]
        }
        ("multi-register", _) => {
            let mut all = state.clone();
            let mut parts = call.input.clone();
            for part in parts.as_array_mut().into_iter().flatten() {
                let key = part[1].to_string();
                if part[0] == json!("w") {
                    all[key] = part[2].clone();
                } else {
                    part[2] = all[key].clone();
                }
            }
            vec![parts]
        }
        _ => vec![Value::Null],
    }
}

/// Chooses the function and argument of an invocation.
fn choose_invocation(op_mix: &str, step: &ClientStep, op_number: u64) -> (&'static str, Value) {
    let ClientStep { pick, a, b, .. } = *step;
    let distinct = op_mix.ends_with("-distinct");
    let value = if distinct { op_number } else { a };
    match (op_mix, pick) {
        ("lock", 0..=5) => ("acquire", Value::Null),
        ("lock", _) => ("release", Value::Null),
        ("permits", 0..=6) => ("acquire", json!(a + 1)),
        ("permits", _) => ("release", json!(a.max(1))),
        ("queue" | "queue-distinct", 0..=5) => ("enqueue", json!(value)),
        ("queue" | "queue-distinct", _) => ("dequeue", Value::Null),
        ("set-growing", 0..=6) => ("add", json!(op_number % 4)),
        ("set-growing", _) => ("read", Value::Null),
        ("set-asked", 0..=3) | ("set", 0..=4) => ("add", json!(a)),
        ("set-asked", 4..=6) | ("set", 5 | 6) => ("remove", json!(a)),
        ("set-asked", _) | ("set", 7 | 8) => ("contains", json!(a)),
        ("set", _) => ("read", Value::Null),
        ("ones", 0..=6) => ("add", if a == 0 { Value::Null } else { json!(1) }),
        ("counter", 0..=6) => ("add", json!(a as i64 * 2 - b as i64)),
        ("ones" | "counter", _) => ("read", Value::Null),
        ("log" | "log-distinct", 0..=6) => ("append", json!(value)),
        ("log" | "log-distinct", _) => ("read", Value::Null),
        ("versioned" | "versioned-cas", 0..=4) => ("write", json!(a)),
        ("versioned-cas", 5 | 6) => ("cas", json!([a, b])),
        ("versioned-cas", 7) => ("cas", json!({"revision": op_number % 4, "value": b})),
        ("versioned" | "versioned-cas", _) => ("read", Value::Null),
        ("kv-distinct", 0 | 1) => ("put", json!(format!("{op_number}."))),
        ("kv-distinct", 2..=5) => ("append", json!(format!("{op_number}."))),
        ("kv-equal", 0) => ("put", json!(format!("{}.", a + 1))),
        ("kv-equal", 1) => ("put", json!(format!("{}.", op_number + 9))),
        ("kv-equal", 2..=5) => ("append", json!(format!("{}.", a + 1))),
        ("kv-put-distinct", 0..=3) => ("put", json!(op_number)),
        ("kv-put-distinct", 4 | 5) if op_number <= a + 1 => ("cas", json!([null, op_number])),
        ("kv-put-distinct", 4 | 5) => ("cas", json!([op_number - a - 1, op_number])),
        ("kv", 0 | 1) if a == 2 => ("put", json!(7)),
        ("kv", 0 | 1) => ("put", json!("a".repeat(a as usize))),
        ("kv", 2 | 3) => ("append", json!(["", "a", "b"][a as usize])),
        ("kv", 4) => ("delete", Value::Null),
        ("kv", 5) => ("cas", json!([null, "ab"])),
        ("kv", 6) => ("cas", json!(["a".repeat(a as usize), "ab"])),
        ("kv" | "kv-distinct" | "kv-equal" | "kv-put-distinct", _) => ("get", Value::Null),
        ("etcd", _) => {
            let key = ["a", "b", "b"][a as usize];
            let put = json!({"key": key, "value": b});
            match pick {
                0..=3 => ("put", put),
                4 => ("delete", json!({"key": key})),
                5 => ("get", json!({"key": "a", "end": "c"})),
                6 | 7 => {
                    let expected = json!([{"key": key, "revision": op_number % 4}]);
                    let other = json!({"get": {"key": "a"}});
                    let success = json!([{"put": put}, {"delete": {"key": "a"}}]);
                    (
                        "txn",
                        json!({"compare": expected, "success": success, "failure": [other]}),
                    )
                }
                _ => ("get", json!({"key": key})),
            }
        }
        _ => {
            let part = |pick: u32, key: u64, value: u64| match pick % 2 {
                0 => json!(["r", key, null]),
                _ => json!(["w", key, value]),
            };
            let mut parts = vec![part(pick, a % 2, b)];
            if pick > 4 {
                parts.push(part(pick / 2, b % 2, a));
            }
            ("txn", json!(parts))
        }
    }
}

/// A random response, which may be incorrect.
fn random_response(op_mix: &str, f: &str, input: &Value, step: &ClientStep) -> Value {
    let ClientStep { a, b, early, .. } = *step;
    match (op_mix, f) {
        ("etcd", "get") => {
            let held = json!({"key": "a", "value": b, "revision": a + 1, "version": 1});
            json!({"revision": a + b + 1, "kvs": [held], "count": 1})
        }
        ("etcd", "delete") => json!({"revision": a + b + 1, "deleted": b.min(1)}),
        ("etcd", "txn") => json!({
            "revision": a + b + 1, "succeeded": true, "results": [{}, {"deleted": b.min(1)}],
        }),
        ("etcd", _) => json!({"revision": a + b + 1}),
        ("lock", "acquire") => json!({"token": a + b}),
        (_, "dequeue") if a == 0 => Value::Null,
        (_, "dequeue") => json!(a + b),
        (_, "contains") => json!(early),
        ("ones" | "counter", "read") => json!(a + b),
        ("set" | "set-growing" | "log" | "log-distinct", "read") => match (a, b) {
            (0, 0) => json!([]),
            (0, _) => json!([b]),
            _ if a == b => json!([a]),
            _ => json!([a, b]),
        },
        (_, "read") => json!({"value": a, "revision": a + b}),
        (_, "write" | "cas") => json!({"revision": a + b + 1}),
        ("kv", "get") => [json!(null), json!("a"), json!("ab")][a as usize].clone(),
        ("kv-put-distinct", "get") => json!(a + b),
        (_, "get") => json!(format!("{}.{}.", a + 1, b + 1)),
        (_, "txn") => {
            let mut parts = input.clone();
            for part in parts.as_array_mut().into_iter().flatten() {
                if part[0] == json!("r") && a > 0 {
                    part[2] = json!(b);
                }
            }
            parts
        }
        _ => Value::Null,
    }
}
