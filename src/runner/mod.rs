//! Executes the runs of every [`Strategy`]. The runner decides when a run starts and when it is
//! cancelled, shows progress, and has the strategy's record saved after each run.
//!
//! ```text
//! capacity admits --> Strategy::next --> Runner::run --> Strategy::record --> Strategy::save
//!        ^                                                                          |
//!        +--------------------------------------------------------------------------+
//! ```

mod capacity;
mod host;
pub mod lanes;
mod load;
pub mod logs;
pub mod progress;
pub mod repetition;
pub mod shards;
pub mod store;

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use history::History;
use records::result::{Exit, Outcome, RunResult};
use records::results::{read_result, short_id};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::capacity::Capacity;
pub use self::capacity::Parallelism;
pub use self::host::{cores, covered_ns};
use self::progress::StatusLine;
use crate::definitions::suite::{Cell, fresh_seed};
use crate::exact::runner::ExactRunner;
use crate::run::events::{CellEvent, Events};
use crate::run::{self, RunSpec};
use support::interrupt::Interrupt;

const TICK: Duration = Duration::from_millis(50);
/// How often the reports are rewritten while runs go on.
const REPORT_EVERY: Duration = Duration::from_secs(30);
const PANICKED: &str = "the run panicked";

/// One run, or a sequence in which each run depends on the one before, such as a minimization.
pub type Task<'r, T> = LocalBoxFuture<'r, anyhow::Result<T>>;

/// Chooses cells, and keeps a record of their runs.
pub trait Strategy<'r> {
    /// What a finished task adds to the record.
    type Done;

    /// The next task. The strategy has ended if there is none while no other is in progress.
    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Self::Done>>>;

    /// A task that the verdict needs even though the time is up.
    fn next_after_deadline(&mut self) -> anyhow::Result<Option<Task<'r, Self::Done>>> {
        Ok(None)
    }

    fn record(&mut self, done: Self::Done) -> anyhow::Result<()>;

    /// Stores what `--resume` needs beside the directories of the runs.
    fn save(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    fn write_reports(&self) {}

    /// The progress in a few words, unless each run shows its own.
    fn status(&self) -> Option<String> {
        None
    }

    /// How many of the tasks in progress must [wait for their turn](Runner::follow_up_turn).
    fn follow_ups(&self) -> usize {
        0
    }
}

/// What the deadline does to a run that has begun.
#[derive(Debug, Clone, Copy)]
pub enum AtDeadline {
    Cancel,
    /// Cancelling would drop mostly the slow runs, in which the system hangs, and leave those that pass.
    Finish,
}

pub struct Runner {
    /// Runs each cell in a guest, so that it replays exactly.
    pub exact: Option<Arc<ExactRunner>>,
    started: Instant,
    within: Duration,
    interrupt: Interrupt,
    is_stopped: watch::Sender<bool>,
    /// Whether the runner has stopped, or its time is up.
    is_over: watch::Sender<bool>,
    /// Each follow-up that waits has a receiver.
    pauses_follow_ups: watch::Sender<bool>,
    capacity: RefCell<Capacity>,
    _watchers: JoinSet<()>,
}

impl Runner {
    /// A runner whose time begins now.
    pub fn new(
        parallelism: Parallelism,
        within: Option<Duration>,
        interrupt: &Interrupt,
    ) -> Runner {
        let within = within.unwrap_or(Duration::MAX);
        let is_stopped = watch::Sender::new(interrupt.borrow().is_some());
        let is_over = watch::Sender::new(*is_stopped.borrow() || within.is_zero());
        let mut watchers = JoinSet::new();
        let mut signals = interrupt.clone();
        let at_signal = [is_stopped.clone(), is_over.clone()];
        watchers.spawn(async move {
            if signals.wait_for(Option::is_some).await.is_ok() {
                raise(&at_signal, "interrupted: healing faults and writing partial results; interrupt again to exit immediately");
            }
        });
        let at_deadline = [is_over.clone()];
        let deadline = tokio::time::sleep(within);
        watchers.spawn(deadline.map(move |()| {
            raise(
                &at_deadline,
                "deadline reached: ending the runs in progress",
            )
        }));
        Runner {
            exact: None,
            started: Instant::now(),
            within,
            interrupt: interrupt.clone(),
            is_stopped,
            is_over,
            pauses_follow_ups: watch::Sender::new(false),
            capacity: RefCell::new(Capacity::new(parallelism)),
            _watchers: watchers,
        }
    }

    /// How many runs may execute at once now.
    pub fn jobs(&self) -> usize {
        self.capacity.borrow().limit()
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn time_left(&self) -> Duration {
        self.within.saturating_sub(self.elapsed())
    }

    /// Cancels all runs, and starts no further one.
    pub fn stop(&self) {
        self.is_stopped.send_replace(true);
        self.is_over.send_replace(true);
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupt.borrow().is_some()
    }

    /// Whether runs of this kind have been cancelled.
    pub fn has_cancelled(&self, runs: AtDeadline) -> bool {
        *self.cancellation(runs).borrow()
    }

    fn cancellation(&self, runs: AtDeadline) -> &watch::Sender<bool> {
        match runs {
            AtDeadline::Cancel => &self.is_over,
            AtDeadline::Finish => &self.is_stopped,
        }
    }

    /// The inputs of a run that this runner can cancel, and that shows no progress of its own.
    pub fn spec(&self, cell: &Cell, dir: PathBuf, at_deadline: AtDeadline) -> RunSpec {
        RunSpec {
            cell: cell.clone(),
            dir,
            seed: cell.seed.unwrap_or_else(fresh_seed),
            keep_data: false,
            mutation_score: None,
            cancel: self.cancellation(at_deadline).subscribe(),
            events: Events::default().of_cell(&cell.id),
        }
    }

    /// Runs a cell on a cluster of its own.
    ///
    /// # Errors
    /// If its directory cannot be created, or the run panicked.
    pub async fn run(&self, spec: RunSpec) -> anyhow::Result<RunResult> {
        let time_limit = spec.cell.times.time_limit;
        spec.events.emit(CellEvent::Began { time_limit });
        run::make_dir(&spec.dir)?;
        let task = match self.exact.clone() {
            Some(exact) => tokio::spawn(async move { exact.run(spec).await }),
            None => tokio::spawn(run::run(spec)),
        };
        task.await.context(PANICKED)
    }

    /// Like [`Runner::run`], but also reads the history, and lowers the parallelism if it shows starved nodes.
    pub async fn run_and_read(
        &self,
        spec: RunSpec,
    ) -> anyhow::Result<(RunResult, Option<History>)> {
        let started = self.elapsed();
        let dir = spec.dir.clone();
        let result = self.run(spec).await?;
        let history = tokio::task::spawn_blocking(move || store::read_history(&dir)).await?;
        if history.as_ref().is_some_and(host::was_starved) {
            self.capacity.borrow_mut().lower(started..self.elapsed())
        } else {
            self.capacity.borrow_mut().raise()
        }
        Ok((result, history))
    }

    /// Reads the run at `place` below a record's directory, or makes it if no earlier command has. `None` if
    /// the runner has stopped, or its time is up.
    pub async fn read_or_run(
        &self,
        cell: &Cell,
        record: &Path,
        place: &str,
    ) -> anyhow::Result<Option<(RunResult, Option<History>)>> {
        let dir = record.join(place);
        if let Some(result) = read_result(&dir)?
            && !matches!(
                result.outcome,
                Outcome::Interrupted | Outcome::HarnessFailed
            )
        {
            return Ok(Some((result, store::read_history(&dir))));
        } else if self.has_cancelled(AtDeadline::Cancel) {
            return Ok(None);
        } else if dir.exists() {
            run::delete_data_of_killed_run(cell, &dir);
            let aside = record.join(format!("unfinished/{}-{}", cell.id, short_id()));
            fs::create_dir_all(&aside).and_then(|()| fs::rename(&dir, &aside))?;
        }
        let run = self
            .run_and_read(self.spec(cell, dir, AtDeadline::Finish))
            .await?;
        Ok(Some(run).filter(|it| it.0.outcome != Outcome::Interrupted))
    }

    /// Waits while the follow-ups have had their share of the host.
    pub async fn follow_up_turn(&self) {
        drop(self.pauses_follow_ups.subscribe().wait_for(|it| !it).await);
    }

    pub fn waiting_follow_ups(&self) -> usize {
        self.pauses_follow_ups.receiver_count()
    }

    /// Executes the tasks of a strategy until it has no more, the time is up, or the runner stops.
    ///
    /// # Errors
    /// The first error of the strategy or of a task. It stops the runner; the runs up to then are saved.
    pub async fn drive<'r>(&self, strategy: &mut impl Strategy<'r>) -> anyhow::Result<()> {
        let mut tasks = FuturesUnordered::new();
        let mut status = StatusLine::default();
        let mut report_at = Duration::ZERO;
        let mut result = strategy.save();
        loop {
            result = result.and_then(|()| self.start_tasks(strategy, &tasks));
            if result.is_err() {
                self.stop();
            }
            match tokio::time::timeout(TICK, tasks.next()).await {
                Ok(None) => return result,
                Ok(Some(done)) => {
                    let recorded = done.and_then(|done| strategy.record(done));
                    result = result.and(recorded).and(strategy.save());
                    if self.elapsed() >= report_at {
                        report_at = self.elapsed() + REPORT_EVERY;
                        strategy.write_reports();
                    }
                }
                Err(_) => {}
            }
            let waiting = self.waiting_follow_ups();
            let follow_ups = strategy.follow_ups().saturating_sub(waiting);
            let has_credit = self.capacity.borrow_mut().charge_follow_ups(
                follow_ups,
                tasks.len() - waiting,
                self.elapsed(),
            );
            let may_pause = strategy.follow_ups() > 0 && !*self.is_over.borrow();
            self.pauses_follow_ups
                .send_replace(may_pause && !has_credit);
            status.update(self.elapsed(), || strategy.status());
        }
    }

    fn start_tasks<'r, S: Strategy<'r>>(
        &self,
        strategy: &mut S,
        tasks: &FuturesUnordered<Task<'r, S::Done>>,
    ) -> anyhow::Result<()> {
        let running = || tasks.len() - self.waiting_follow_ups();
        while !*self.is_stopped.borrow()
            && self.capacity.borrow_mut().admits(running(), self.elapsed())
        {
            let next = if self.has_cancelled(AtDeadline::Cancel) {
                strategy.next_after_deadline()?
            } else {
                strategy.next()?
            };
            let Some(task) = next else { break };
            tasks.push(task);
        }
        Ok(())
    }
}

/// Sets the flags, and announces it once. A blocked terminal must not delay the cancellation.
fn raise(flags: &[watch::Sender<bool>], notice: &'static str) {
    let were_set = Vec::from_iter(flags.iter().map(|flag| flag.send_replace(true)));
    if !were_set[0] {
        tokio::task::spawn_blocking(|| progress::say(notice));
    }
}

/// The exit code of a command: a violation outranks an interruption, which outranks everything else.
pub fn exit_code(exit: Exit, interrupt: &Interrupt) -> Exit {
    let signal = interrupt.borrow().filter(|_| exit != Exit::Violation);
    signal.unwrap_or(exit)
}
