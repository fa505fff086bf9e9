//! Joins the changes in the stores' accounts to the requests that the switch has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use cluster::actions::step::Exchange;
use serde::Deserialize;
use serde_json::Value;

use super::values::{Fields, as_time_s, fields_of, shape_of};

/// How long a change waits for the reply or the alias that names its writer.
const WRITER_WITHIN_NS: i64 = 1_000_000_000;
/// Under a clock fault, a change that is reported further than this from its own time has a skewed one.
const SKEW_MIN_NS: i64 = 1_000_000_000;
/// How many effects are searched for the previous change of a row while a run goes on.
const RECENT_EFFECTS: usize = 200;
/// The port of a request that is a system call on a file.
pub(super) const FILE_PORT: u16 = 0;

/// One line of an account. `docs/reference/events.md` specifies it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct AccountLine {
    id: Option<String>,
    client: Option<SocketAddr>,
    position: Option<u64>,
    time: f64,
    committed: Option<f64>,
    in_transaction: bool,
    verb: Option<String>,
    table: Option<String>,
    key: Vec<String>,
    path: Option<String>,
    row: Option<String>,
    old: Value,
    new: Value,
    expires: bool,
    alias: Option<SocketAddr>,
    kept: Option<BTreeSet<String>>,
    call: Option<Call>,
    held: Option<String>,
    pub schema: bool,
}

/// The system call behind the change of a file, with its times in seconds since 1970.
#[derive(Debug, Deserialize)]
struct Call {
    form: u32,
    sent: f64,
    /// When its replica had last started, or changed a file.
    known: f64,
}

/// A request of a replica. Its times are those of the log's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Request {
    /// That of its connection, or [`FILE_PORT`].
    pub port: u16,
    pub form: u32,
    pub sent_ns: i64,
    /// The replica had heard nothing newer from any store.
    pub known_ns: i64,
}

/// A change that a store has made for a replica.
#[derive(Debug, Clone)]
pub(super) struct Effect {
    /// The role of the store, and the id that it has given the change.
    id: (String, Option<String>),
    pub by: String,
    pub verb: String,
    /// A table, or the shape of a key or route.
    pub object: String,
    /// `None` for an item of a list, a call, or a row without a primary key.
    pub row: Option<String>,
    pub key_columns: Vec<String>,
    pub old: Option<Fields>,
    pub new: Option<Fields>,
    /// Whether the store removes the row by itself, as it does a lock.
    pub expires: bool,
    pub statement: Request,
    /// The request that made it visible, which is the statement unless that was part of a transaction.
    pub commit: Request,
    pub made_ns: i64,
    /// Whether the store has forgotten it in a crash or a failover.
    pub is_lost: bool,
}

impl Effect {
    /// Such as `INSERT invoices`.
    pub fn label(&self) -> String {
        format!("{} {}", self.verb, self.object)
    }

    pub fn is_addition(&self) -> bool {
        self.old.is_none() && self.new.is_some()
    }

    pub fn old_value(&self, column: &str) -> Option<&str> {
        self.old.as_ref()?.get(column).map(String::as_str)
    }

    pub fn new_value(&self, column: &str) -> Option<&str> {
        self.new.as_ref()?.get(column).map(String::as_str)
    }

    pub fn changed_columns(&self) -> BTreeSet<&str> {
        let all = self.old.iter().chain(&self.new).flat_map(Fields::keys);
        let all = all.map(String::as_str);
        all.filter(|column| self.old_value(column) != self.new_value(column))
            .collect()
    }
}

struct Pending {
    store: String,
    line: AccountLine,
    read_ns: i64,
}

#[derive(Default)]
pub(in crate::run::observed) struct Ledger {
    /// In the order in which they were made.
    pub(super) effects: Vec<Effect>,
    /// The wall-clock time at which the log's clock read zero.
    pub(super) epoch_s: f64,
    /// Whether a fault may change the clock by which a store times its account.
    pub(super) may_be_skewed: bool,
    pub(super) replicas: BTreeMap<IpAddr, String>,
    /// The orders for which the account of a replica's files has held a call.
    pub(super) held_calls: BTreeSet<String>,
    /// The requests of each replica and port, with their commands.
    requests: BTreeMap<(String, u16), Vec<(Request, String)>>,
    /// The replica, the request and the time of the reply that created each position of a store.
    positions: BTreeMap<(String, u64), (String, Request, i64)>,
    /// The client behind each connection of a proxy.
    aliases: BTreeMap<SocketAddr, SocketAddr>,
    /// All servers of a store report the same change.
    seen: BTreeSet<(String, String)>,
    pending: Vec<Pending>,
}

impl Ledger {
    /// The time of the log's clock that a value stands for, if it is a time.
    pub(super) fn time_of(&self, value: &str) -> Option<i64> {
        as_time_s(value).map(|seconds| self.on_log_clock(seconds))
    }

    fn on_log_clock(&self, wall_s: f64) -> i64 {
        ((wall_s - self.epoch_s) * 1e9) as i64
    }

    /// `zero_ns` is the time of the switch's clock at which the log's read zero.
    pub(super) fn add_exchange(
        &mut self,
        node: &str,
        store: &str,
        exchange: Exchange,
        zero_ns: i64,
    ) {
        let at_ns = exchange.at_ns.cast_signed() - zero_ns;
        let earlier = (self.requests.entry((node.to_owned(), exchange.port))).or_default();
        let Some(position) = exchange.position else {
            let request = Request {
                port: exchange.port,
                form: exchange.form,
                sent_ns: at_ns,
                known_ns: (exchange.known_ns.cast_signed() - zero_ns).max(0),
            };
            return earlier.push((request, exchange.command));
        };
        if let Some(&(request, _)) = earlier.iter().rfind(|it| it.1 == exchange.command) {
            let place = self.positions.entry((store.to_owned(), position));
            place.or_insert((node.to_owned(), request, at_ns));
        }
    }

    pub(super) fn add_line(&mut self, store: &str, mut line: AccountLine, read_ns: i64) {
        let ahead_ns = self.on_log_clock(line.committed.unwrap_or(line.time)) - read_ns;
        if self.may_be_skewed && ahead_ns.abs() > SKEW_MIN_NS {
            for time in [&mut line.time].into_iter().chain(&mut line.committed) {
                *time -= ahead_ns as f64 / 1e9;
            }
        }
        if let Some((alias, client)) = line.alias.zip(line.client) {
            self.aliases.insert(alias, client);
        } else if let Some(order) = line.held {
            self.held_calls.insert(order);
        } else if let Some(kept) = &line.kept {
            for effect in self.effects.iter_mut().filter(|it| it.id.0 == store) {
                effect.is_lost |= effect.id.1.as_ref().is_some_and(|id| !kept.contains(id));
            }
        } else if line.verb.is_some()
            && (line.id.clone()).is_none_or(|id| self.seen.insert((store.to_owned(), id)))
        {
            self.pending.push(Pending {
                store: store.to_owned(),
                line,
                read_ns,
            });
        }
    }

    /// Whether the writer of a change will be known only from a reply that the switch has yet to see.
    pub(super) fn awaits_reply(&self) -> bool {
        self.pending.iter().any(|it| it.line.position.is_some())
    }

    /// Forgets the changes so far, which belonged to a migration.
    pub(super) fn forget_effects(&mut self) {
        self.effects.clear();
        self.pending.clear();
    }

    /// Turns the changes whose writer is known by now into effects, and returns those. A change that no
    /// replica has made, such as the end of a lease, is dropped.
    pub(super) fn attribute(&mut self, now_ns: i64) -> Vec<Effect> {
        let mut found = Vec::new();
        for pending in std::mem::take(&mut self.pending) {
            match self.effect_of(&pending) {
                Some(effect) => found.push(effect),
                None if now_ns < pending.read_ns + WRITER_WITHIN_NS => self.pending.push(pending),
                None => {}
            }
        }
        for effect in &found {
            let place = self
                .effects
                .partition_point(|it| it.made_ns <= effect.made_ns);
            self.effects.insert(place, effect.clone());
        }
        found
    }

    /// Whether an update may only take or renew a lease. A [`Profile`](super::profile::Profile) can tell, but not
    /// before the successor has written several times.
    pub(super) fn may_be_of_lease(&self, effect: &Effect) -> bool {
        if effect.old.is_none() || effect.new.is_none() {
            return false;
        }
        let time_in = |column: &str| self.time_of(effect.new_value(column)?);
        let times = Vec::from_iter(effect.changed_columns().into_iter().map(time_in));
        let recent = self.effects.iter().rev().take(RECENT_EFFECTS);
        let mut of_row = recent.filter(|it| it.object == effect.object && it.row == effect.row);
        let previous = of_row.find(|it| it.made_ns < effect.made_ns);
        let is_takeover = previous.is_some_and(|it| it.by != effect.by && it.old.is_some())
            && times.iter().any(|&ns| ns > Some(effect.made_ns));
        is_takeover || times.iter().all(Option::is_some)
    }

    /// The writer, the statement, the commit, and the time at which the change was made.
    fn origin_of(&self, pending: &Pending) -> Option<(String, Request, Request, i64)> {
        let line = &pending.line;
        if let Some(position) = line.position {
            let (node, request, at_ns) = self.positions.get(&(pending.store.clone(), position))?;
            return Some((node.clone(), *request, *request, *at_ns));
        }
        let client = self.aliases.get(&line.client?).copied().or(line.client)?;
        let node = self.replicas.get(&client.ip())?;
        let time_ns = self.on_log_clock(line.time);
        let count_until = |requests: &[(Request, String)], ns: i64| {
            requests.partition_point(|(request, _)| request.sent_ns <= ns)
        };
        let latest = |requests: &[(Request, String)], ns: i64| {
            Some(requests[count_until(requests, ns).checked_sub(1)?].0)
        };
        // An account that does not know the port gives 0.
        let last_port = if client.port() == 0 {
            u16::MAX
        } else {
            client.port()
        };
        let connections =
            (self.requests).range((node.clone(), client.port())..=(node.clone(), last_port));
        if let Some(call) = &line.call {
            let sent_ns = self.on_log_clock(call.sent);
            let asked = connections.filter_map(|(_, requests)| latest(requests, sent_ns));
            let asked_ns = asked.map(|request| request.sent_ns).max().unwrap_or(0);
            let request = Request {
                port: FILE_PORT,
                form: call.form,
                sent_ns,
                known_ns: asked_ns.max(self.on_log_clock(call.known)),
            };
            return Some((node.clone(), request, request, time_ns));
        }
        let (statement, requests) = connections
            .filter_map(|(_, requests)| Some((latest(requests, time_ns)?, requests)))
            .max_by_key(|(request, _)| request.sent_ns)?;
        if line.in_transaction {
            let mut later = requests[count_until(requests, time_ns)..].iter();
            let commit = later
                .find(|it| it.1 == "COMMIT")
                .map_or(statement, |it| it.0);
            return Some((node.clone(), statement, commit, pending.read_ns));
        }
        let made_ns = line.committed.map_or(time_ns, |at| self.on_log_clock(at));
        Some((node.clone(), statement, latest(requests, made_ns)?, made_ns))
    }

    fn effect_of(&self, pending: &Pending) -> Option<Effect> {
        let (by, statement, commit, made_ns) = self.origin_of(pending)?;
        let line = &pending.line;
        let (old, new) = (fields_of(&line.old), fields_of(&line.new));
        let fields = new.as_ref().or(old.as_ref())?;
        let key = Vec::from_iter(
            line.key
                .iter()
                .filter_map(|column| fields.get(column).cloned()),
        );
        let mut row = line
            .row
            .clone()
            .or((!key.is_empty()).then(|| key.join(", ")));
        if row.is_none() && old.is_some() && new.is_some() {
            // A table without a primary key that is updated commonly has one row.
            row = Some(String::new());
        }
        Some(Effect {
            id: (pending.store.clone(), line.id.clone()),
            by,
            verb: line.verb.clone()?,
            object: (line.table.clone()).or_else(|| line.path.as_deref().map(shape_of))?,
            row,
            key_columns: line.key.clone(),
            old,
            new,
            expires: line.expires,
            statement,
            commit,
            made_ns,
            is_lost: false,
        })
    }
}
