//! Simulates a list-append database, correct or with a seeded bug, and records its clients' history
//! for tests and benchmarks of the transaction checkers.
//!
//! The workload follows Elle's generator: ten clients, one to four micro-operations per
//! transaction, and ten active keys, each twice as likely as the next. A key is replaced when it
//! reaches its append limit.

use history::{Event, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

/// How the database behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// A transaction takes effect atomically between its invocation and its completion.
    StrictSerializable,
    /// A transaction reads a snapshot from its invocation, and aborts on a write-write conflict.
    SnapshotIsolation,
    /// Micro-operations take effect one by one, and aborted transactions are not rolled back.
    ReadUncommitted,
    /// One in a hundred read-only transactions reads an earlier state.
    StaleReads,
    /// One append in a thousand is acknowledged but lost.
    LostAppends,
}

/// The parameters of a simulated run.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// How the database behaves.
    pub database: Database,
    /// The number of transactions.
    pub txns: u64,
    /// How many clients there are.
    pub clients: u64,
    /// After this many appends, a key is replaced by a new one.
    pub appends_per_key: u64,
    /// The random seed.
    pub seed: u64,
}

impl Load {
    /// The parameters that Elle uses in its own benchmarks.
    pub fn of(database: Database, txns: u64) -> Load {
        Load {
            database,
            txns,
            clients: 10,
            appends_per_key: 32,
            seed: 42,
        }
    }
}

const KEYS: usize = 10;

/// Micro-operations: a key, and the element to append or `None` for a read.
type MicroOps = Vec<(u64, Option<u64>)>;
type List = Vec<u64>;

/// A transaction in progress.
struct OpenTransaction {
    micro_ops: MicroOps,
    /// The lists as of the start of the transaction.
    snapshot: Vec<(u64, List)>,
    read: Vec<Option<List>>,
}

struct Simulator {
    load: Load,
    random: u64,
    time: u64,
    /// The active keys, each with the next element to append.
    keys: Vec<(u64, u64)>,
    next_key: u64,
    lists: Vec<List>,
    builder: HistoryBuilder,
}

/// Simulates a run and returns its list-append history.
pub fn history(load: Load) -> History {
    let mut simulator = Simulator {
        load,
        random: load.seed,
        time: 0,
        keys: (0..KEYS as u64).map(|key| (key, 1)).collect(),
        next_key: KEYS as u64,
        lists: vec![Vec::new(); KEYS],
        builder: HistoryBuilder::new(history::Header::new("append", &["append"])),
    };
    simulator.run_transactions();
    simulator.builder.finish()
}

/// Simulates a run and converts it to a register history, in which each register holds the last
/// element of its list.
pub fn registers(load: Load) -> History {
    let lists = history(load);
    let mut builder = HistoryBuilder::new(history::Header::new("wr", &["wr"]));
    for event in lists.events() {
        let mut event = event.to_event();
        let mops = event.value.as_array().into_iter().flatten();
        let mops = mops.map(|mop| match mop[2].as_array() {
            Some(list) => json!(["r", mop[1], list.last()]),
            None if mop[0] == "append" => json!(["w", mop[1], mop[2]]),
            None => mop.clone(),
        });
        event.value = mops.collect();
        builder.push(&event).expect("a consistent history");
    }
    builder.finish()
}

impl Simulator {
    fn random_below(&mut self, limit: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % limit
    }

    fn run_transactions(&mut self) {
        let mut open: Vec<Option<OpenTransaction>> = (0..self.load.clients).map(|_| None).collect();
        let mut begun = 0;
        while begun < self.load.txns || open.iter().any(Option::is_some) {
            let client = self.random_below(self.load.clients) as usize;
            if let Some(txn) = open[client].take() {
                self.end_transaction(client, txn);
            } else if begun < self.load.txns {
                begun += 1;
                open[client] = Some(self.begin_transaction(client));
            }
        }
    }

    fn record_event(&mut self, client: usize, kind: Kind, value: Value) {
        self.time += 1_000;
        let process = Process::Number(client as u64);
        let event = Event::new(self.time, process, kind, "txn", value);
        self.builder.push(&event).expect("a consistent history");
    }

    fn begin_transaction(&mut self, client: usize) -> OpenTransaction {
        let micro_ops: MicroOps = (0..=self.random_below(4))
            .map(|_| self.random_micro_op())
            .collect();
        let value = micro_ops.iter().map(|&(key, append)| match append {
            Some(element) => json!(["append", key, element]),
            None => json!(["r", key, null]),
        });
        self.record_event(client, Kind::Invoke, value.collect());
        let is_snapshot = self.load.database == Database::SnapshotIsolation;
        let keys = micro_ops
            .iter()
            .filter(|_| is_snapshot)
            .map(|&(key, _)| key);
        let snapshot = keys
            .map(|key| (key, self.lists[key as usize].clone()))
            .collect();
        let mut open = OpenTransaction {
            read: vec![None; micro_ops.len()],
            snapshot,
            micro_ops,
        };
        if self.load.database == Database::ReadUncommitted {
            self.execute_micro_ops(&mut open, |at| at % 2 == 0);
        }
        if self.load.database == Database::StrictSerializable && self.random_below(2) == 0 {
            self.execute_micro_ops(&mut open, |_| true);
        }
        open
    }

    fn random_micro_op(&mut self) -> (u64, Option<u64>) {
        let mut slot = KEYS - 1;
        while slot > 0 && self.random_below(2) == 0 {
            slot -= 1;
        }
        let (key, element) = self.keys[slot];
        if self.random_below(2) == 0 {
            return (key, None);
        }
        self.keys[slot].1 += 1;
        if element == self.load.appends_per_key {
            self.keys[slot] = (self.next_key, 1);
            self.next_key += 1;
            self.lists.push(Vec::new());
        }
        (key, Some(element))
    }

    /// Executes the remaining micro-operations whose positions `chosen` selects.
    fn execute_micro_ops(&mut self, open: &mut OpenTransaction, chosen: impl Fn(usize) -> bool) {
        for (at, &(key, append)) in open.micro_ops.iter().enumerate() {
            if !chosen(at) || open.read[at].is_some() {
                continue;
            }
            let forgotten =
                self.load.database == Database::LostAppends && self.random_below(1_000) == 0;
            let list = &mut self.lists[key as usize];
            match append {
                Some(element) if !forgotten => list.push(element),
                _ => {}
            }
            open.read[at] = Some(list.clone());
        }
    }

    fn end_transaction(&mut self, client: usize, mut open: OpenTransaction) {
        let fails = match self.load.database {
            Database::SnapshotIsolation => !self.try_commit_snapshot_txn(&mut open),
            Database::ReadUncommitted => {
                self.execute_micro_ops(&mut open, |_| true);
                self.random_below(20) == 0
            }
            _ => {
                self.execute_micro_ops(&mut open, |_| true);
                false
            }
        };
        let reads_only = open.micro_ops.iter().all(|(_, append)| append.is_none());
        if self.load.database == Database::StaleReads && reads_only && self.random_below(100) == 0 {
            for list in open.read.iter_mut().flatten() {
                list.truncate(list.len().saturating_sub(3));
            }
        }
        let value =
            open.micro_ops
                .iter()
                .zip(&open.read)
                .map(|(&(key, append), read)| match append {
                    Some(element) => json!(["append", key, element]),
                    None => json!(["r", key, read]),
                });
        let kind = if fails { Kind::Fail } else { Kind::Ok };
        self.record_event(client, kind, value.collect());
    }

    /// Runs a transaction against its snapshot and its own writes, and commits it unless a key that
    /// it writes has changed.
    fn try_commit_snapshot_txn(&mut self, open: &mut OpenTransaction) -> bool {
        let mut seen: Vec<(u64, List)> = open.snapshot.clone();
        for (at, &(key, append)) in open.micro_ops.iter().enumerate() {
            let list = seen.iter_mut().find(|(other, _)| *other == key);
            let list = &mut list.expect("every key is in the snapshot").1;
            list.extend(append);
            open.read[at] = Some(list.clone());
        }
        let writes = open.micro_ops.iter().filter(|(_, append)| append.is_some());
        let unchanged = |&(key, _): &(u64, Option<u64>)| {
            let before = open.snapshot.iter().find(|(other, _)| *other == key);
            before.is_some_and(|(_, list)| *list == self.lists[key as usize])
        };
        if !writes.clone().all(unchanged) {
            return false;
        }
        for &(key, append) in writes {
            self.lists[key as usize].extend(append);
        }
        true
    }
}
