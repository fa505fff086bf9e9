//! Generates random histories that are small enough for an exhaustive oracle.

use history::{Event, EventRef, Header, History, HistoryBuilder, Kind, Outcome, Process};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Map, Value, json};

use crate::script;

/// The proptest configuration; `SCHISM_PROPTEST_CASES` sets the number of cases.
pub fn cases() -> ProptestConfig {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let cases = number("SCHISM_PROPTEST_CASES").and_then(|cases| u32::try_from(cases).ok());
    ProptestConfig {
        cases: cases.unwrap_or(20_000),
        failure_persistence: None,
        max_global_rejects: u32::MAX,
        // A fixed seed keeps tests deterministic. Set another seed to explore more cases.
        rng_seed: RngSeed::Fixed(number("SCHISM_PROPTEST_SEED").unwrap_or(7)),
        ..ProptestConfig::default()
    }
}

/// One operation or unsolicited event of a process.
#[derive(Debug, Clone)]
pub struct Step {
    /// The process number.
    pub process: u64,
    /// Milliseconds since the process's previous step ended.
    pub gap: u64,
    /// Milliseconds from the invocation to the completion.
    pub length: u64,
    /// The function.
    pub f: &'static str,
    /// The key.
    pub key: Option<&'static str>,
    /// The node that receives the request.
    pub node: Option<&'static str>,
    /// The argument.
    pub input: Value,
    /// The outcome.
    pub answer: Answer,
}

/// The outcome of a step.
#[derive(Debug, Clone)]
pub enum Answer {
    /// The operation succeeded with this result.
    Ok(Value),
    /// The operation failed, optionally with an error.
    Fail(Option<&'static str>),
    /// The operation is indeterminate.
    Info,
    /// The operation never completes, and the process takes no further steps.
    Never,
    /// Not an operation, but an unsolicited event from the client.
    Unasked,
    /// Not an operation, but an event from this named process: the observer or the nemesis.
    SaidBy(&'static str),
}

/// Builds a history from steps. Each process runs its own steps in order, starting at time 0.
pub fn history(header: Header, steps: &[Step]) -> History {
    build(header, events(steps))
}

/// The events of these steps, sorted by time.
pub fn events(steps: &[Step]) -> Vec<Event> {
    let mut free_at = [Some(0u64); 16];
    let mut events = Vec::new();
    for step in steps {
        let Some(free) = free_at[step.process as usize] else {
            continue;
        };
        let (from, to) = (free + step.gap, free + step.gap + step.length);
        let event = |at: u64, kind, value: &Value, error: Option<&str>| Event {
            time: at * 1_000_000,
            process: match step.answer {
                Answer::SaidBy(name) => Process::Name(name.to_owned()),
                _ => Process::Number(step.process),
            },
            node: step.node.map(str::to_owned),
            kind,
            f: step.f.to_owned(),
            key: step.key.map(Value::from),
            value: value.clone(),
            error: error.map(str::to_owned),
        };
        if matches!(step.answer, Answer::Unasked | Answer::SaidBy(_)) {
            events.push(event(from, Kind::Info, &step.input, None));
            free_at[step.process as usize] = Some(from);
            continue;
        }
        events.push(event(from, Kind::Invoke, &step.input, None));
        free_at[step.process as usize] = Some(to);
        match &step.answer {
            Answer::Ok(value) => events.push(event(to, Kind::Ok, value, None)),
            Answer::Fail(error) => events.push(event(to, Kind::Fail, &step.input, *error)),
            Answer::Info => events.push(event(to, Kind::Info, &Value::Null, Some("timeout"))),
            _ => free_at[step.process as usize] = None,
        }
    }
    events.sort_by_key(|event| event.time);
    events
}

/// The history of these events.
///
/// # Panics
/// If the events are inconsistent.
pub fn build(header: Header, events: Vec<Event>) -> History {
    let mut builder = HistoryBuilder::new(header);
    for event in &events {
        builder.push(event).expect("a consistent history");
    }
    builder.finish()
}

/// A header with these parameters.
pub fn header(workload: &str, params: Value) -> Header {
    let mut header = Header::new(workload, &[]);
    header.params = match params {
        Value::Object(map) => map,
        _ => Map::new(),
    };
    header
}

/// Generates steps by sampling the operations of these scripts, with random processes and timing.
pub fn like(scripts: &[&str]) -> impl Strategy<Value = Vec<Step>> + use<> {
    let all = scripts.iter().map(|text| script::history("", text));
    let known: Vec<Step> = all.flat_map(|history| steps_of(&history)).collect();
    let step = (prop::sample::select(known), 0u64..4, 0u64..6, 1u64..6);
    let step = step.prop_map(|(step, process, gap, length)| Step {
        process,
        gap,
        length,
        ..step
    });
    prop::collection::vec(step, 1..10)
}

fn steps_of(history: &History) -> Vec<Step> {
    let fixed = |text: &str| -> &'static str { text.to_owned().leak() };
    let begins = history
        .events()
        .filter(|event| event.kind() == Kind::Invoke || event.partner().is_none());
    let step = |event: EventRef<'_>| Step {
        process: 0,
        gap: 0,
        length: 0,
        f: fixed(event.f()),
        key: event.key().and_then(|key| key.as_str().map(fixed)),
        node: event.node().map(fixed),
        input: event.value().to_json(),
        answer: if event.is_unasked() {
            Answer::Unasked
        } else if event.kind() != Kind::Invoke {
            Answer::SaidBy(fixed(&event.process().to_string()))
        } else {
            let op = event.op();
            match op.outcome() {
                Outcome::Ok => Answer::Ok(op.output().map_or(Value::Null, |value| value.to_json())),
                Outcome::Fail => Answer::Fail(op.error().map(fixed)),
                Outcome::Info if op.completion.is_none() => Answer::Never,
                Outcome::Info => Answer::Info,
            }
        },
    };
    begins.map(step).collect()
}

/// Generates steps of clients that acquire, renew and release locks, and access a protected
/// resource.
pub fn lock_steps() -> impl Strategy<Value = Vec<Step>> {
    let keys = prop_oneof![4 => Just("L"), 1 => Just("M")];
    let step = (
        0u64..4,
        0u64..8,
        1u64..6,
        0u32..16,
        keys,
        1i64..6,
        2u64..12,
        0u32..12,
    );
    let step = step.prop_map(|(process, gap, length, pick, key, token, ttl, luck)| {
        let step = |f, input, output: Value, errors: &[Option<&'static str>]| Step {
            process,
            gap,
            length,
            f,
            key: Some(key),
            node: None,
            input,
            answer: match luck {
                0 | 1 => Answer::Fail(errors[(token as usize) % errors.len()]),
                2 => Answer::Info,
                3 if token == 1 => Answer::Never,
                _ => Answer::Ok(output),
            },
        };
        let shown = json!({"token": token});
        let put = json!({"v": ttl % 4, "token": token});
        let by_seq = json!({"seq": gap * 7 + length});
        let refusals = [
            Some("stale-token"),
            Some("not-held"),
            Some("deadline-passed"),
            Some("x"),
        ];
        let renewals = [Some("not-held"), None, Some("x")];
        match pick {
            0..=4 => step(
                "acquire",
                json!({"ttl_ms": ttl}),
                shown,
                &[Some("held"), None, Some("x")],
            ),
            5 => step("acquire", Value::Null, json!(false), &[Some("held")]),
            6 => step("renew", json!({"ttl_ms": ttl}), Value::Null, &renewals),
            7 => step(
                "renew",
                json!({"ttl_ms": ttl, "token": token}),
                Value::Null,
                &renewals,
            ),
            8 => step("release", Value::Null, Value::Null, &[None]),
            9 => step("release", shown, Value::Null, &[None]),
            10 => step("put", put.clone(), put, &refusals),
            11 => step("put", put, by_seq, &refusals),
            12 => step("act", Value::Null, Value::Null, &refusals),
            13 => step("fence", shown, Value::Null, &refusals),
            14 => step("get", Value::Null, put, &[None]),
            _ => Step {
                answer: Answer::Unasked,
                ..step(
                    "lost",
                    if luck < 6 { shown } else { Value::Null },
                    Value::Null,
                    &[None],
                )
            },
        }
    });
    prop::collection::vec(step, 1..20)
}

/// Generates steps of clients of a register with few distinct values.
pub fn register_steps(ops: usize) -> impl Strategy<Value = Vec<Step>> {
    let step = (
        0u64..4,
        0u64..3,
        1u64..6,
        0u32..5,
        0i64..3,
        0i64..3,
        0u32..8,
    );
    let step = step.prop_map(|(process, gap, length, pick, a, b, luck)| {
        let value = |number: i64| {
            if number == 0 {
                Value::Null
            } else {
                json!(number)
            }
        };
        let (f, input, output) = match pick {
            0 | 1 => ("read", Value::Null, value(a)),
            2 | 3 => ("write", value(a), value(a)),
            _ => (
                "cas",
                json!([value(a), value(b)]),
                json!([value(a), value(b)]),
            ),
        };
        Step {
            process,
            gap,
            length,
            f,
            key: Some("x"),
            node: None,
            input,
            answer: match luck {
                0 => Answer::Fail(None),
                1 => Answer::Info,
                _ => Answer::Ok(output),
            },
        }
    });
    prop::collection::vec(step, 1..ops)
}

/// Indices of the completions that are directly followed by another process's invocation, and so
/// can be swapped with it.
pub fn may_come_later(events: &[Event]) -> Vec<usize> {
    let pairs = events.windows(2).enumerate();
    let later = pairs.filter(|(_, pair)| {
        pair[0].kind != Kind::Invoke
            && pair[1].kind == Kind::Invoke
            && pair[0].process != pair[1].process
    });
    later.map(|(at, _)| at).collect()
}
