//! Checks a cluster that `schism up` keeps running for crashes, fatal log lines and readiness.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checkers::Budget;
use checkers::suspicions::{Symptom, Unready};
use history::{Event, Header, HistoryBuilder};
use nemeses::Nemesis;

use super::events::EventLog;
use crate::run::context::RunContext;
use crate::run::deploy::{self, Observers};
use crate::run::error::not_ready;
use crate::run::header::history_header;
use crate::run::logs;
use crate::run::nemesis::{BuiltNemesis, build_nemesis};
use crate::run::recording::SharedState;

const POLL: Duration = Duration::from_millis(100);
const RECOVERY: &str = "server-recovery";

pub(super) struct HealthCheck<'a> {
    run: &'a RunContext,
    shared: &'a SharedState<'a>,
    observers: &'a Observers,
    faults: BuiltNemesis,
    events: EventLog,
    header: Header,
    /// The first violation of each property. A later recovery does not clear it.
    violations: RefCell<BTreeMap<&'static str, String>>,
}

impl<'a> HealthCheck<'a> {
    pub fn new(
        run: &'a RunContext,
        shared: &'a SharedState<'a>,
        observers: &'a Observers,
        events: EventLog,
        version: &str,
    ) -> anyhow::Result<HealthCheck<'a>> {
        shared
            .exits
            .start_recording(shared.sink.clone(), shared.programs.clone());
        Ok(HealthCheck {
            run,
            shared,
            observers,
            faults: build_nemesis(run, shared)?,
            events,
            header: history_header(run, run.cell.placement(), version, None),
            violations: RefCell::default(),
        })
    }

    /// The nemesis whose faults excuse exits and log lines.
    pub fn nemesis(&self) -> Arc<Nemesis> {
        self.faults.nemesis.clone()
    }

    /// One sentence for each property that a check so far found violated.
    pub fn violations(&self) -> Vec<String> {
        let violations = self.violations.borrow();
        let secrets = self.run.cell.system.secrets();
        let sentences = violations
            .iter()
            .map(|(name, why)| format!("{name}: {why}"));
        sentences.map(|sentence| secrets.hide(sentence)).collect()
    }

    /// Checks the exits. Unless a fault is active, also waits for recovery and scans the logs.
    ///
    /// # Errors
    /// If a status or a log cannot be read.
    pub async fn check(&self) -> anyhow::Result<()> {
        for (id, why) in self.faults.nemesis.refused_heals() {
            self.record(RECOVERY, format!("fault {id} cannot be healed: {why}"));
        }
        tokio::select! {
            biased;
            () = self.until_fault_or_violation() => {}
            recovered = self.wait_until_recovered() => {
                if let Err(Unready { symptom, why, .. }) = recovered {
                    let within = params::format_ns(self.run.cell.times.settle);
                    let error = not_ready(within, why);
                    match symptom {
                        Symptom::Unobserved => return Err(error),
                        _ => self.record(RECOVERY, error.to_string()),
                    }
                }
            }
        }
        self.check_exits();
        // A disk fault may block the reading of a log.
        if !self.faults.nemesis.is_all_healed() {
            return Ok(());
        }
        let run = self.run;
        let shared = self.shared;
        let (sink, mut scans) = tokio::sync::mpsc::unbounded_channel();
        let expected = &shared.system.expected_errors;
        let scanned = logs::scan(shared.cluster, run, &self.header, expected, &sink).await;
        self.run_checker("log-pattern", std::iter::from_fn(|| scans.try_recv().ok()));
        scanned
    }

    async fn until_fault_or_violation(&self) {
        while self.violations.borrow().is_empty() && self.faults.nemesis.is_all_healed() {
            tokio::time::sleep(POLL).await;
            self.check_exits();
        }
    }

    async fn wait_until_recovered(&self) -> Result<(), Unready> {
        let cell = &self.run.cell;
        let shared = self.shared;
        let (mut down, damaged) = {
            let events = self.faults.fault_events();
            (events.down.clone(), events.damaged.clone())
        };
        // A server may refuse to run on damaged data.
        for node in damaged {
            down.extend(shared.system.exited_service(&node).await.map(|_| node));
        }
        if !self.run.has_quorum_without(&down) {
            return Ok(());
        }
        let leaders = &shared.state.leaders;
        let until_ns = shared.clock.now().saturating_add(cell.times.settle);
        loop {
            // Only a check that began after the deadline decides, in case the host has stalled.
            let is_last = shared.clock.now() >= until_ns;
            let reasons =
                deploy::check_recovery(cell, self.observers, leaders, shared.exits, &down).await;
            match reasons.into_iter().next() {
                None => return Ok(()),
                Some(reason) if is_last => return Err(reason),
                Some(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    fn check_exits(&self) {
        // An exit may arrive before the event of the fault that caused it.
        if !self.faults.nemesis.has_unreported_fault() {
            self.run_checker("crash", std::iter::empty());
        }
    }

    /// Runs a checker on the events so far, followed by `more`.
    fn run_checker(&self, name: &'static str, more: impl Iterator<Item = Event>) {
        let events = self.events.snapshot();
        let time = self.shared.clock.now();
        let mut builder = HistoryBuilder::new(self.header.clone());
        for event in events
            .into_iter()
            .chain(more.map(|event| Event { time, ..event }))
        {
            if let Err(error) = builder.push(&event) {
                tracing::warn!("cannot check the event `{}`: {error}", event.f);
            }
        }
        let history = builder.finish();
        let budget = Budget::new(u64::MAX, Budget::DEFAULT_BYTES);
        let checked = checkers::find(name).map(|checker| checker.check(&history, &budget));
        if let Some(violation) = checked.and_then(|checked| checked.counterexample) {
            self.record(name, violation.summary);
        }
    }

    fn record(&self, property: &'static str, why: String) {
        self.violations.borrow_mut().entry(property).or_insert(why);
    }
}
