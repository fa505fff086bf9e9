//! Reads the accounts of all stores, and the requests of all replicas, into the ledger while a run goes on.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, bail};
use cluster::{Cluster, Node, Tap};
use futures_util::future::{select_all, try_join_all};
use records::results::wall_clock;
use systems::lines::Lines;
use systems::roles::SERVERS;
use tokio::sync::watch;
use tokio::time::sleep;

use super::ledger::{AccountLine, Effect};
use super::operations::{line_of, work_in};
use super::profile::Profile;
use crate::definitions::events::replicas;
use crate::definitions::suite::Cell;
use crate::run::accounts::FILE;
use crate::run::deploy::{self, EVENTS};
use crate::run::exits::Exits;
use crate::run::observed::growth::Growth;
use crate::run::observed::log::{ObservedLog, POLL};
use support::error::error_text;

/// Two clocks are compared this often, because the thread may be interrupted between them.
const CLOCK_SAMPLES: usize = 5;
/// The store of the replicas' own accounts. No role has such a name.
const FILES: &str = "/";
/// After this time without work, other effects may show that the work was mistaken.
const RELEARN_NS: i64 = 1_000_000_000;

pub(in crate::run::observed) struct AccountReader {
    log: ObservedLog,
    exits: Exits,
    /// The nodes that may have an account, each with its unfinished line.
    accounts: Vec<(Node, Lines)>,
    /// The store to which each node belongs.
    stores: BTreeMap<String, String>,
    taps: Vec<(String, Tap)>,
    /// The time of the switch's clock at which the log's read zero.
    switch_zero_ns: i64,
    /// Whether effects are the lines of work, and whether their label is still to be learned.
    makes_lines: bool,
    is_learning: bool,
    /// When the request behind the latest line was sent.
    last_request_ns: Option<i64>,
    /// When the work was last seen or learned.
    confirmed_ns: i64,
}

impl AccountReader {
    pub fn new(
        cell: &Cell,
        cluster: &Cluster,
        log: &ObservedLog,
        exits: &Exits,
    ) -> anyhow::Result<AccountReader> {
        let (system, params) = (&cell.system, &cell.system_params);
        let mut reader = AccountReader {
            log: log.clone(),
            exits: exits.clone(),
            accounts: Vec::new(),
            stores: BTreeMap::new(),
            taps: Vec::new(),
            switch_zero_ns: offset_ns(log, || cluster::clock::monotonic_ns().cast_signed()),
            makes_lines: system.events().is_some_and(|source| source.works.is_none()),
            is_learning: system.work_label(params).is_none(),
            last_request_ns: None,
            confirmed_ns: 0,
        };
        let epoch_ns = offset_ns(log, || wall_clock().timestamp_nanos_opt().unwrap_or(0));
        let mut state = log.state();
        state.ledger.epoch_s = epoch_ns as f64 / 1e9;
        state.ledger.may_be_skewed = cell.moves_clocks();
        state.work_label = system.work_label(params);
        let replicas = replicas(system, cell.cluster.nodes);
        for node in cluster.nodes() {
            let name = node.name().to_owned();
            if replicas.contains(&name) {
                state.ledger.replicas.insert(node.addr(), name.clone());
                reader.stores.insert(name.clone(), FILES.to_owned());
                reader
                    .taps
                    .push((name, cluster.network().tap(node.index())?));
            } else {
                let store = system.role_of(&name).map_or(SERVERS, |role| &role.name);
                reader.stores.insert(name, store.to_owned());
            }
            reader.accounts.push((node.clone(), Lines::default()));
        }
        Ok(reader)
    }

    /// Reads until it is stopped, or fails.
    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        if let Err(error) = self.follow(stop).await {
            self.log.record_error(error_text(error));
        }
    }

    async fn follow(&mut self, mut stop: watch::Receiver<bool>) -> anyhow::Result<()> {
        let nodes = self.accounts.iter().map(|(node, _)| node);
        let mut growths = Vec::from_iter(nodes.map(|node| Growth::new(&self.log, node, FILE)));
        while !*stop.borrow() {
            let awaits_reply = self.log.state().ledger.awaits_reply();
            let waits = growths.iter_mut().map(|growth| Box::pin(growth.wait()));
            let grown = tokio::select! {
                (result, index, _) = select_all(waits) => result.map(|()| index..index + 1)?,
                () = sleep(if awaits_reply { 2 * POLL } else { 25 * POLL }) => 0..0,
                Ok(()) = stop.changed() => 0..0,
            };
            self.read(grown).await?;
        }
        self.read(0..self.accounts.len()).await
    }

    /// Reads the accounts with these indices.
    async fn read(&mut self, indices: Range<usize>) -> anyhow::Result<()> {
        let nodes = self.accounts[indices.clone()].iter().map(|(node, _)| node);
        let chunks = try_join_all(nodes.map(|node| node.follow(FILE))).await?;
        // The taps come second, so that they have the request behind every change that has been read.
        let exchanges = try_join_all(self.taps.iter().map(|(_, tap)| tap.take_exchanges())).await?;
        for (node, _) in &self.accounts {
            if let Some(how) = self.exits.exit_status(node.name(), EVENTS) {
                let log = deploy::log_tail(node, EVENTS).await;
                bail!(
                    "the account on {} ended ({how}), so effects may be missing{log}",
                    node.name()
                );
            }
        }
        let (now_ns, mut state) = (self.log.now_ns(), self.log.state());
        for ((node, _), exchanges) in self.taps.iter().zip(exchanges) {
            for exchange in exchanges {
                let store = self.stores.get(&exchange.server).map_or("", String::as_str);
                state
                    .ledger
                    .add_exchange(node, store, exchange, self.switch_zero_ns);
            }
        }
        let mut has_migrated = false;
        for ((node, lines), (_, bytes)) in self.accounts[indices].iter_mut().zip(chunks) {
            let mut parsed: Vec<anyhow::Result<AccountLine>> = Vec::new();
            lines.take(&bytes, |text| {
                parsed.push(
                    text.map_err(anyhow::Error::new)
                        .and_then(|text| Ok(serde_json::from_slice(text)?)),
                )
            });
            for line in parsed {
                let line = line.with_context(|| {
                    format!(
                        "the account on {} is malformed (see `schism docs events`)",
                        node.name()
                    )
                })?;
                if line.schema && !state.has_begun() {
                    state.ledger.forget_effects();
                    has_migrated = true;
                }
                state
                    .ledger
                    .add_line(&self.stores[node.name()], line, now_ns);
            }
        }
        let mut effects = state.ledger.attribute(now_ns);
        if state.has_begun() {
            // A fault must not end before the work of the successor, which is all that the history will show.
            effects.retain(|effect| !state.ledger.may_be_of_lease(effect));
        }
        let is_settled = state.has_begun() || !self.is_learning && !has_migrated;
        drop(state);
        if self.makes_lines && is_settled {
            self.add_lines(&effects);
            if self.is_learning && !effects.is_empty() && now_ns > self.confirmed_ns + RELEARN_NS {
                self.confirmed_ns = now_ns;
                self.learn_other_work();
            }
        } else if self.makes_lines && (has_migrated || !effects.is_empty()) {
            self.learn_work();
        }
        Ok(())
    }

    fn add_lines(&mut self, effects: &[Effect]) {
        let label = self.log.state().work_label.clone();
        for effect in effects
            .iter()
            .filter(|effect| Some(effect.label()) == label)
        {
            self.confirmed_ns = self.confirmed_ns.max(effect.made_ns);
            let request_ns = Some(effect.commit.sent_ns);
            if std::mem::replace(&mut self.last_request_ns, request_ns) != request_ns {
                self.log.add_line(line_of(effect));
            }
        }
    }

    /// The history may have begun with writes that only belonged to the start, and never come again.
    fn learn_other_work(&mut self) {
        let state = self.log.state();
        let label = Profile::new(&state.ledger, &[]).main_work();
        let is_other = label.is_some() && label != state.work_label;
        drop(state);
        if is_other {
            self.learn_work();
        }
    }

    /// Replaces the lines of work with those that the effects so far suggest.
    fn learn_work(&mut self) {
        let mut state = self.log.state();
        let profile = Profile::new(&state.ledger, &[]);
        let label = if self.is_learning {
            profile.main_work()
        } else {
            state.work_label.clone()
        };
        let work = work_in(&profile, label.as_deref().unwrap_or_default());
        let work = Vec::from_iter(work.into_iter().cloned());
        state.forget_work();
        state.work_label = label;
        drop(state);
        self.last_request_ns = None;
        self.add_lines(&work);
    }
}

/// The time of another clock at which the log's read zero.
fn offset_ns(log: &ObservedLog, other_ns: impl Fn() -> i64) -> i64 {
    let samples = (0..CLOCK_SAMPLES).map(|_| {
        let before_ns = log.now_ns();
        let offset_ns = other_ns() - before_ns;
        (log.now_ns() - before_ns, offset_ns)
    });
    samples.min().map_or(0, |(_, offset_ns)| offset_ns)
}
