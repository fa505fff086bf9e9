//! Generates valid histories of register transactions: as Plume text, and from concurrent clients.

use std::fmt::Write;

use history::{Event, Header, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use crate::support::Random;

/// Serial transactions in 50 sessions, each with five reads or writes over 10,000 keys: the load on
/// which AWDIT was measured.
pub fn generate_plume(txns: u64) -> String {
    let mut random = Random(42);
    let mut state = vec![0u64; 10_000];
    let mut text = String::new();
    let mut written = 0;
    for txn in 0..txns {
        let session = random.below(50);
        for _ in 0..5 {
            let key = random.below(state.len() as u64);
            let value = &mut state[key as usize];
            let f = if random.below(2) == 0 {
                'r'
            } else {
                written += 1;
                *value = written;
                'w'
            };
            writeln!(text, "{f}({key},{value},{session},{txn})").expect("writing to a string");
        }
    }
    text
}

/// A pending transaction: its micro-operations, and its result once it has taken effect.
type Pending = (Vec<(u64, Option<u64>)>, Option<Value>);

/// Ten clients of a strictly serializable store. As in Elle's generator, a transaction has one to
/// four reads and writes over ten keys, and a key is replaced after 32 writes.
pub fn strict_serializable_history(txns: u64) -> History {
    let mut random = Random(7);
    let mut header = Header::new("wr", &["wr"]);
    header
        .params
        .insert("sequential_keys".to_owned(), true.into());
    let mut builder = HistoryBuilder::new(header);
    let mut keys: Vec<(u64, u64)> = (0..10).map(|key| (key, 0)).collect();
    let mut state: Vec<Option<u64>> = vec![None; 10];
    let mut open: Vec<Option<Pending>> = vec![None; 10];
    let (mut begun, mut time) = (0, 0);
    while begun < txns || open.iter().any(Option::is_some) {
        let client = random.below(10);
        time += 1_000;
        let mut push = |kind, value| {
            let event = Event::new(time, Process::Number(client), kind, "txn", value);
            builder.push(&event).expect("a consistent history");
        };
        if let Some((micro_ops, result)) = open[client as usize].take() {
            push(
                Kind::Ok,
                result.unwrap_or_else(|| execute_micro_ops(&micro_ops, &mut state)),
            );
        } else if begun < txns {
            begun += 1;
            let micro_ops: Vec<(u64, Option<u64>)> = (0..=random.below(4))
                .map(|_| random_micro_op(&mut random, &mut keys, &mut state))
                .collect();
            let value = micro_ops.iter().map(|&(key, write)| match write {
                Some(value) => json!(["w", key, value]),
                None => json!(["r", key, null]),
            });
            push(Kind::Invoke, value.collect());
            let is_early = random.below(2) == 0;
            let result = is_early.then(|| execute_micro_ops(&micro_ops, &mut state));
            open[client as usize] = Some((micro_ops, result));
        }
    }
    builder.finish()
}

fn random_micro_op(
    random: &mut Random,
    keys: &mut [(u64, u64)],
    state: &mut Vec<Option<u64>>,
) -> (u64, Option<u64>) {
    let index = random.below(keys.len() as u64) as usize;
    let (key, writes) = &mut keys[index];
    if random.below(2) == 0 {
        return (*key, None);
    }
    *writes += 1;
    let write = (*key, Some(*writes));
    if *writes == 32 {
        (*key, *writes) = (state.len() as u64, 0);
        state.push(None);
    }
    write
}

fn execute_micro_ops(micro_ops: &[(u64, Option<u64>)], state: &mut [Option<u64>]) -> Value {
    let done = micro_ops.iter().map(|&(key, write)| match write {
        Some(value) => {
            state[key as usize] = Some(value);
            json!(["w", key, value])
        }
        None => json!(["r", key, state[key as usize]]),
    });
    done.collect()
}
