//! Benchmarks the speed and memory use of history parsing.

use std::fmt::Write as _;

use benches::{Benchmark, Table};
use history::{Event, Header, HistoryWriter, Kind, Process};
use serde_json::{Value, json};

use crate::support::temp_file;

const OPS: u64 = 300_000;

/// Runs a parsing benchmark for each format.
pub fn run_benchmarks(table: &mut Table) {
    for &(name, make) in table.selected(FORMATS, |row| row.0) {
        let text = make();
        let file = temp_file(&text);
        drop(text);
        let benchmark = Benchmark::of_text(name, OPS as usize);
        table.measure(benchmark, || {
            let read = history::read_path(file.path()).expect("a history");
            assert_eq!(read.history.ops().count() as u64, OPS);
            format!(
                "{:.0} bytes/op retained",
                read.history.heap_bytes() as f64 / OPS as f64
            )
        });
    }
}

type Case = (&'static str, fn() -> Vec<u8>);

const FORMATS: &[Case] = &[
    ("reading history.jsonl, lock", || {
        generate_jsonl(lock_acquire_event_pair)
    }),
    ("reading edn, list-append", || generate_list_append(false)),
    ("reading json, list-append", || generate_list_append(true)),
    ("reading plume", generate_plume),
    ("reading test.jepsen", generate_jepsen_file),
    ("reading operations.json of etcd", generate_etcd_json),
];

fn generate_jsonl(op: fn(u64) -> (Event, Event)) -> Vec<u8> {
    let header = Header::new("register", &["linearizable"]);
    let mut writer = HistoryWriter::new(Vec::new(), &header).expect("memory");
    for i in 0..OPS {
        let (invoke, complete) = op(i);
        writer.append(&invoke).expect("memory");
        writer.append(&complete).expect("memory");
    }
    writer.into_inner().expect("memory")
}

fn invoke_and_ok_events(op_index: u64, f: &str, input: Value, output: Value) -> (Event, Event) {
    let event =
        |time, kind, value| Event::new(time, Process::Number(op_index % 20), kind, f, value);
    let begin = 1_000_000 + op_index * 12_345;
    (
        event(begin, Kind::Invoke, input),
        event(begin + 6_789, Kind::Ok, output),
    )
}

fn lock_acquire_event_pair(op_index: u64) -> (Event, Event) {
    let (invoke, complete) = invoke_and_ok_events(
        op_index,
        "acquire",
        json!({"ttl_ms": 10_000}),
        json!({"token": op_index}),
    );
    (invoke.with_key("L"), complete.with_key("L").with_node("n1"))
}

/// A `test.jepsen` file of a killed run, which ends with its operations.
fn generate_jepsen_file() -> Vec<u8> {
    let mut text = include_bytes!("../../tests/fuzz/corpus/jepsen/killed").to_vec();
    let mut words: Vec<&str> = Vec::new();
    for i in 0..2 * OPS {
        let tag: &[u8] = match i {
            0 => b"\xef\xe3\x11jepsen.history.Op\x07",
            _ => b"\xa0",
        };
        text.extend(tag);
        for integer in [i, 1_000_000 + i * 6_789] {
            text.push(0xf8);
            text.extend(integer.to_be_bytes());
        }
        let mut word = |name: &'static str, text: &mut Vec<u8>| {
            text.extend([0xca, 0xf7]);
            match words.iter().position(|&known| known == name) {
                Some(at) => text.push(0x80 + at as u8),
                None => {
                    words.push(name);
                    text.extend([0xcd, 0xda + name.len() as u8]);
                    text.extend(name.as_bytes());
                }
            }
        };
        word(if i % 2 == 0 { "invoke" } else { "ok" }, &mut text);
        text.push((i / 2 % 20) as u8);
        word("write", &mut text);
        text.push(0xf8);
        text.extend((i / 2).to_be_bytes());
        text.push(0xf7);
    }
    text
}

fn generate_etcd_json() -> Vec<u8> {
    let mut text = String::new();
    for i in 0..OPS {
        let (client, call, key) = (i % 20, i * 12_345, i % 100);
        writeln!(
            text,
            r#"{{"ClientId": {client}, "Input": {{"Type": "txn", "Txn": {{"OperationsOnSuccess": [{{"Type":
            "put-operation", "Put": {{"Key": "key{key}", "Value": {{"Value": "{i}"}}}}}}]}}}}, "Call": {call},
            "Output": {{"Txn": {{"Results": [{{}}]}}, "Revision": {}}}, "Return": {}}}"#,
            i + 2,
            call + 6_789
        )
        .expect("memory");
    }
    text.into_bytes()
}

/// Serial transactions as in Elle's generator: one to four micro-operations over ten keys, with 32
/// appends for each key.
fn generate_list_append(as_json: bool) -> Vec<u8> {
    let mut random: u64 = 88_172_645_463_325_252;
    let mut next = |below: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        (random >> 33) % below
    };
    let mut keys: Vec<(u64, Vec<u64>)> = (0..10).map(|key| (key, Vec::new())).collect();
    let (mut fresh, mut text) = (10, String::new());
    for i in 0..OPS {
        let (mut request, mut response) = (String::new(), String::new());
        for _ in 0..=next(4) {
            let place = next(10) as usize;
            let (key, list) = &mut keys[place];
            if next(2) == 0 {
                write!(request, "[:r {key} nil] ").expect("memory");
                let shown: Vec<String> = list.iter().map(u64::to_string).collect();
                write!(response, "[:r {key} [{}]] ", shown.join(" ")).expect("memory");
            } else {
                list.push(list.len() as u64 + 1);
                let append = format!("[:append {key} {}] ", list.len());
                request.push_str(&append);
                response.push_str(&append);
                if list.len() == 32 {
                    keys[place] = (fresh, Vec::new());
                    fresh += 1;
                }
            }
        }
        let (p, t) = (i % 20, 1_000_000 + i * 12_345);
        for (at, (kind, value)) in
            (0..).zip([("invoke", request.trim_end()), ("ok", response.trim_end())])
        {
            let (t, index) = (t + at * 6_789, 2 * i + at);
            if as_json {
                let value = value.replace("nil", "null").replace(' ', ",");
                let value = value.replace(":append", "\"append\"").replace(":r", "\"r\"");
                writeln!(text, "{{\"index\":{index},\"type\":\"{kind}\",\"f\":\"txn\",\"value\":[{value}],\"process\":{p},\"time\":{t}}}")
            } else {
                writeln!(text, "{{:index {index}, :time {t}, :type :{kind}, :process {p}, :f :txn, :value [{value}]}}")
            }
            .expect("memory");
        }
    }
    text.into_bytes()
}

fn generate_plume() -> Vec<u8> {
    let mut text = String::new();
    for i in 0..OPS {
        for at in 0..5 {
            let kind = if at % 2 == 0 { 'w' } else { 'r' };
            let (key, value, session) = ((i + at) % 10_000, i * 5 + at, i % 50);
            writeln!(text, "{kind}({key},{value},{session},{i})").expect("memory");
        }
    }
    text.into_bytes()
}
