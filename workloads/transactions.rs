//! The transaction generator of `append` and `wr`, and the parameters that `bank` shares.
//!
//! Transactions contend for a small group of keys. Once a group has reached its write limit, it is
//! read until a read succeeds, so that an outage cannot hide the loss of the writes just before it.

use std::collections::BTreeSet;
use std::ops::Range;

use history::{Access, History};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{self, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Context, Generator, Invocation, Next, Op, Outcome, Update, op};
use crate::random::{Random, Seed};
use crate::readers::{KeepReading, final_reads};
use crate::spec::int_param_kind;
use crate::workload::Setup;

pub(crate) const TXN: &str = "txn";
const READ: &str = "r";

/// The lowest key for the marker that is written at the end of a run. The workload's own keys stay
/// below it.
const MARKER_KEYS: u64 = 1_000_000_000;

/// The fraction of transactions that read all keys currently in use.
const GROUP_READS: f64 = 0.3;

pub(crate) const ISOLATION: Param = Param {
    name: "isolation",
    kind: ParamKind::Choice(&["serializable", "snapshot-isolation", "read-committed"]),
    about: "the isolation level that clients request; it does not change what is checked",
};

pub(crate) const RATE: Param = clients::rate_param(200);

pub(crate) const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    RATE,
    ISOLATION,
    Param {
        name: "keys",
        kind: int_param_kind(4, 1..=64),
        about: "keys in use at a time; fewer keys cause more conflicts",
    },
    Param {
        name: "writes-per-key",
        kind: int_param_kind(32, 1..=10_000),
        about: "writes attempted on each key before the keys are replaced",
    },
    Param {
        name: "max-length",
        kind: int_param_kind(4, 1..=64),
        about: "the maximum number of steps in a transaction that writes",
    },
];

pub(crate) fn workload_declaration() -> Declaration {
    Declaration::default()
        .steady(Access::Transaction, &[TXN])
        .reading(GROUP_READS)
        .reading_members(departing_member_reads)
        .rereading(reread_written_keys)
        .tunable(&[
            "clients",
            "processes",
            "route",
            "rate",
            "keys",
            "writes-per-key",
            "max-length",
        ])
        .promise(&[ISOLATION.name])
}

pub(crate) fn header_params(params: &Params, required: &[&str]) -> Map<String, Value> {
    Map::from_iter([
        ("required".to_owned(), json!(required)),
        (
            "txn_isolation".to_owned(),
            json!(params.text(ISOLATION.name)),
        ),
    ])
}

/// The `client-test` steps for transactions whose write micro-operation is named `write`. `key`
/// must read as null or `empty` at first, and as `last` after writes of 1 and 2.
pub(crate) fn client_test_steps(
    write: &str,
    key: u64,
    empty: Value,
    last: Value,
) -> Vec<client_checks::Step> {
    let read = |value: &Value| json!([["r", key, value]]);
    let both = |value: &Value| json!([[write, key, 2], ["r", key, value]]);
    let null = Value::Null;
    vec![
        call(TXN, read(&null)).returns("read of an unwritten key", [read(&null), read(&empty)]),
        call(TXN, json!([[write, key, 1]])).by(2).succeeds("write"),
        call(TXN, both(&null)).returns("read of its own write", [both(&last)]),
        call(TXN, read(&null)).returns("read after commit", [read(&last)]),
    ]
}

/// Generates transactions whose write step is named `write`.
pub(crate) fn generator(write: &'static str, params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named(TXN);
    let mut transactions = Transactions {
        write,
        random: seed.stream(),
        max_length: params.int("max-length"),
        writes_per_key: params.int("writes-per-key"),
        first_key: 0,
        writes: vec![0; clients::usize_param(params, "keys")],
        has_committed: false,
        upcoming: op(TXN),
    };
    transactions.draw_transaction();
    let size = params.int("keys");
    let read_group = move |op: &mut Invocation| {
        let first = op.value[0][1].as_u64().unwrap_or(0) / size * size;
        op.value = read_only_micro_ops(first..first + size).into();
    };
    let routed = transactions.map(Route::new(params, setup).invocation_router());
    KeepReading::new(routed, has_write, read_group, setup)
        .rate(params.int(RATE.name), seed)
        .boxed()
}

fn has_write(steps: &Value) -> bool {
    let mut steps = steps.as_array().into_iter().flatten();
    steps.any(|step| step[0] != READ)
}

/// Writes a marker to a new key, then reads that key and the oldest keys, whose values must have
/// survived every fault.
pub(crate) fn final_reads(
    write: &'static str,
    params: &Params,
    setup: &Setup,
) -> Box<dyn Generator> {
    FinalReads {
        write,
        size: params.int("keys"),
        setup: setup.clone(),
        reads: None,
    }
    .boxed()
}

/// Reads every later group of keys that has a committed write, because a fault may have lost any of them.
fn reread_written_keys(params: &Params, history: &History) -> Box<dyn Generator> {
    let size = params.int("keys");
    let mut first_keys = BTreeSet::new();
    if !history.faults().is_empty() {
        for txn in history.ops_of(&[TXN]).filter(|txn| txn.is_ok()) {
            let steps = txn.input().to_json();
            if has_write(&steps) {
                first_keys.extend(steps[0][1].as_u64().map(|key| key / size * size));
            }
        }
    }
    let later = first_keys.range(size..MARKER_KEYS);
    final_reads::run_ops_on_any_server(later.map(|&key| key_group_read_txn(key, size)))
}

/// Reads the oldest keys, and those of the latest committed write, on a departing member.
fn departing_member_reads(params: &Params, history: &History) -> Box<dyn Generator> {
    let committed = history.ops_of(&[TXN]).rev().filter(|txn| txn.is_ok());
    let latest = committed.map(|txn| txn.input().to_json()).find(has_write);
    let key = latest.and_then(|steps| steps[0][1].as_u64()).unwrap_or(0);
    final_reads::read_on_departing_member(
        [0, key].map(|key| key_group_read_txn(key, params.int("keys"))),
    )
}

/// A transaction that reads the group of `size` keys that contains `key`.
fn key_group_read_txn(key: u64, size: u64) -> Op {
    let first = key / size * size;
    op(TXN).value(read_only_micro_ops(first..first + size))
}

#[derive(Debug, Clone)]
struct FinalReads {
    write: &'static str,
    size: u64,
    setup: Setup,
    /// The final reads; `None` until the write of the marker has completed.
    reads: Option<Box<dyn Generator>>,
}

impl Generator for FinalReads {
    fn next(&mut self, context: &Context) -> Next {
        if let Some(reads) = &mut self.reads {
            return reads.next(context);
        }
        // Final reads may be repeated, at least 200 ms later, and a write must be unique.
        let key = MARKER_KEYS + context.time / 200_000_000 * self.size;
        let marker = op(TXN).value(json!([[self.write, key, 1]]));
        marker.on_thread(0).next(context)
    }

    fn accept(&mut self) {
        if let Some(reads) = &mut self.reads {
            reads.accept();
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        if let Some(reads) = &mut self.reads {
            reads.update(update);
        } else if update.outcome.is_completion() {
            let keys = [0, update.value[0][1].as_u64().unwrap_or(0)];
            let groups = keys.map(|key| key_group_read_txn(key, self.size));
            self.reads = Some(final_reads::run_ops_on_all_servers(&groups, &self.setup));
        }
    }
}

fn read_only_micro_ops(keys: Range<u64>) -> Vec<Value> {
    keys.map(|key| json!([READ, key, null])).collect()
}

#[derive(Debug, Clone)]
struct Transactions {
    write: &'static str,
    random: Random,
    max_length: u64,
    writes_per_key: u64,
    first_key: u64,
    /// The number of writes of each key of the group, which is also its latest value.
    writes: Vec<u64>,
    /// Whether any transaction has committed. Until then every transaction writes, so that a system
    /// cannot pass by rejecting all writes.
    has_committed: bool,
    upcoming: Op,
}

impl Transactions {
    fn current_key_range(&self) -> Range<u64> {
        self.first_key..self.first_key + self.writes.len() as u64
    }

    fn is_write_limit_reached(&self) -> bool {
        self.writes
            .iter()
            .all(|&count| count == self.writes_per_key)
    }

    fn replace_keys(&mut self) {
        self.first_key = self.current_key_range().end;
        self.writes.fill(0);
    }

    fn draw_transaction(&mut self) {
        if !self.has_committed && self.is_write_limit_reached() {
            self.replace_keys();
        }
        let is_read = self.has_committed && self.random.chance(GROUP_READS);
        let mut steps = if is_read || self.is_write_limit_reached() {
            read_only_micro_ops(self.current_key_range())
        } else {
            let length = 1 + self.random.below(self.max_length);
            (0..length)
                .map(|index| self.draw_micro_op(index == 0))
                .collect()
        };
        let first = self.random.below(steps.len() as u64);
        steps.rotate_left(first as usize);
        self.upcoming = op(TXN).value(steps);
    }

    fn draw_micro_op(&mut self, must_write: bool) -> Value {
        let count = self.writes.len();
        let start = self.random.below(count as u64) as usize;
        let writable = (start..count)
            .chain(0..start)
            .find(|&index| self.writes[index] < self.writes_per_key);
        match writable.filter(|_| must_write || self.random.chance(0.3)) {
            Some(index) => {
                self.writes[index] += 1;
                json!([
                    self.write,
                    self.first_key + index as u64,
                    self.writes[index]
                ])
            }
            None => json!([READ, self.first_key + start as u64, null]),
        }
    }

    fn only_reads_current_keys(&self, value: &Value) -> bool {
        let reads_group =
            |step: &Value| step[0] == READ && step[1].as_u64() >= Some(self.first_key);
        value
            .as_array()
            .is_some_and(|steps| steps.iter().all(reads_group))
    }
}

impl Generator for Transactions {
    fn next(&mut self, context: &Context) -> Next {
        self.upcoming.next(context)
    }

    fn accept(&mut self) {
        self.draw_transaction();
    }

    fn update(&mut self, update: &Update<'_>) {
        if update.outcome == Outcome::Ok {
            self.has_committed = true;
            if self.is_write_limit_reached() && self.only_reads_current_keys(update.value) {
                self.replace_keys();
            }
        }
    }
}

/// Whether a completed transaction has read a value that `is_wanted` accepts.
pub(crate) fn has_read(steps: &Value, is_wanted: fn(&Value) -> bool) -> bool {
    let mut steps = steps.as_array().into_iter().flatten();
    steps.any(|step| step[0] == "r" && is_wanted(&step[2]))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::generator::Invocation;
    use crate::simulate::{Completion, simulate};

    /// The keys and values that each transaction writes, if only the first `commits` succeed.
    fn simulate_transaction_writes(commits: usize) -> Vec<Vec<(u64, u64)>> {
        let params = Params::resolve(PARAMS, []).unwrap();
        let setup = Setup::with_servers(1, 3, 7);
        let mut outcomes = std::iter::repeat_n(Outcome::Ok, commits);
        let model = move |_: u64, _: &Invocation| {
            Completion::after(1_000, outcomes.next().unwrap_or(Outcome::Fail))
        };
        let trace = simulate(generator("w", &params, &setup), 3, 5_000_000_000, model);
        let write = |step: &Value| step[1].as_u64().zip(step[2].as_u64());
        let steps = trace.invocations().map(|op| op.value.as_array().unwrap());
        steps
            .map(|steps| steps.iter().filter_map(write).collect())
            .collect()
    }

    #[test]
    fn writes_are_unique_and_limited_per_key() {
        let writes = simulate_transaction_writes(usize::MAX).concat();
        assert!(writes.len() > 500);
        assert_eq!(writes.iter().collect::<BTreeSet<_>>().len(), writes.len());
        assert_eq!(writes.iter().map(|write| write.1).max(), Some(32));
    }

    #[test]
    fn keys_are_not_replaced_during_an_outage() {
        assert_eq!(simulate_transaction_writes(5).concat().len(), 4 * 32);
    }

    #[test]
    fn every_transaction_writes_until_one_commits() {
        assert_eq!(
            simulate_transaction_writes(0).iter().map(Vec::len).min(),
            Some(1)
        );
    }
}
