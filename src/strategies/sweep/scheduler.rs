//! The strategy of a sweep: learns about the client, and gives the runs of its agenda to shared servers.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use futures_util::FutureExt;
use history::Lease;
use records::result::{Outcome, RunResult};
use records::results::{read_result, short_id, wall_clock};
use report::plural;
use systems::look::SystemInfo;
use systems::protocol::LockUse;

use super::agenda::{WAITS_LONG, quiet};
use super::columns::COLUMNS;
use super::options::{Options, selects};
use super::plan::{self, Pace};
use super::record::{Case, CaseRun, Clients, PlannedRun, SCHEMA, Stage, Status, Sweep};
use super::status::has_broken_calls;
use crate::definitions::suite::Cell;
use crate::run::backend::probe_system;
use crate::runner::lanes::Lanes;
use crate::runner::progress::{format_minutes, say};
use crate::runner::{AtDeadline, Parallelism, Runner, Strategy, Task, store};
use support::error::{Failure, error_text};
use support::interrupt::Interrupt;
use support::output;

/// A run mostly sleeps, so the number of lanes hardly depends on the cores.
const LANES_MAX: usize = 48;
/// The lanes for each pair of a script and a fault. The servers start before the messages are known.
const LANES_PER_PAIR: usize = 8;
/// The script of the first conversation.
const FIRST_SCRIPT: &str = "gives-up";

/// One execution of the command.
struct Session<'a> {
    runner: &'a Runner,
    options: &'a Options,
    dir: &'a Path,
    /// The system under test, or its control.
    base: &'a Cell,
    sweep: Sweep,
    lacks_renewal: bool,
    /// The time that earlier sessions spent.
    earlier_ms: u64,
}

/// The part of a session that one set of servers serves.
struct Scheduler<'r, 'a> {
    session: &'r mut Session<'a>,
    lanes: &'r Lanes,
    last_stage: Stage,
}

/// Sweeps the system of `base`, and returns the results with their directory.
pub async fn run(
    base: &Cell,
    options: &Options,
    interrupt: &Interrupt,
) -> Result<(PathBuf, Sweep), Failure> {
    let runner = Runner::new(Parallelism::Shared, options.within, interrupt);
    let info = probe(base).await?;
    let (mut sweep, dir, _lock) = options
        .shards
        .open(&options.results, &new_sweep(base, &info, options))?;
    sweep.unfinished = Some("it is still running, or was killed; `--resume` continues".to_owned());
    let mut session = Session {
        runner: &runner,
        options,
        dir: &dir,
        base,
        earlier_ms: sweep.duration_ms,
        sweep,
        lacks_renewal: !info.can("renew"),
    };
    session.apply_known()?;
    let mut result = session.run_stages(Stage::Faults, "cluster").await;
    if let Some((_, control)) = &options.control
        && result.is_ok()
        && session.sweep.agenda.stage == Stage::Control
    {
        session.base = control;
        result = session.run_stages(Stage::Control, "control").await;
    }
    let mut sweep = session.sweep;
    sweep.unfinished = match &result {
        Ok(()) if sweep.agenda.stage == Stage::Done => None,
        _ if runner.is_interrupted() => Some("it was interrupted; `--resume` continues".to_owned()),
        Ok(()) => Some("its time was up; `--resume` continues".to_owned()),
        Err(failure) => Some(format!("{:#}", failure.error)),
    };
    super::store::save(&dir, &sweep)?;
    match result {
        Err(failure)
            if !failure.error.is::<ServerExit>() && sweep.exit() != policy::Exit::Violation =>
        {
            crate::strategies::summary::conclude(&dir, &sweep, failure.exit);
            Err(failure)
        }
        _ => Ok((dir, sweep)),
    }
}

/// A server has exited. That is no failure of the harness, and the results so far stand.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ServerExit(String);

async fn probe(cell: &Cell) -> anyhow::Result<SystemInfo> {
    let exe = crate::run::own_executable()?;
    let within = Duration::from_nanos(cell.times.start_within);
    let probed = probe_system(
        &cell.cluster.backend,
        &cell.system,
        &cell.system_params,
        &exe,
        within,
    )
    .await;
    probed.map_err(|error| anyhow!(cell.system.secrets().hide(error_text(error))))
}

fn new_sweep(base: &Cell, info: &SystemInfo, options: &Options) -> Sweep {
    let no_renewals = "renewals, and holds that outlast a lease: the client has no `renew`";
    let mut sweep = Sweep {
        schema: SCHEMA,
        id: short_id(),
        system: base.system.name().to_owned(),
        options: options.flags.clone(),
        control: options
            .control
            .iter()
            .flat_map(|(flags, _)| flags.clone())
            .collect(),
        started: wall_clock(),
        ttl_ms: options.ttl.unwrap_or_default().as_millis() as u64,
        left_out: Vec::from_iter((!info.can("renew")).then(|| no_renewals.to_owned())),
        unfinished: Some("no run has finished".to_owned()),
        definition: format!("{} {}", base.system.folder().digest(), info.version),
        run_id: options.shards.run_id.clone(),
        shard: options.shards.shard,
        ..Sweep::default()
    };
    sweep.agenda.stage = Stage::FirstConversation;
    sweep
}

impl Session<'_> {
    /// Starts servers with their files in the directory `name`, and runs the stages up to `last_stage` on them.
    async fn run_stages(&mut self, last_stage: Stage, name: &str) -> Result<(), Failure> {
        if self.sweep.agenda.stage <= last_stage {
            self.adopt_finished_runs()?;
        }
        if self.sweep.agenda.stage > last_stage || self.runner.has_cancelled(AtDeadline::Cancel) {
            return Ok(());
        }
        self.announce_stage();
        let cell = self
            .cell_of(&quiet("", "alone"), "servers")
            .map_err(Failure::usage)?;
        self.sweep.ttl_ms = cell.timing().ttl_ns.unwrap_or(0) / params::MS;
        let spec = self
            .runner
            .spec(&cell, self.unused_dir(name), AtDeadline::Finish);
        let lanes = Lanes::start(spec, self.lane_count()).await?;
        let swept = async {
            if last_stage != Stage::Control {
                lanes.servers.version().clone_into(&mut self.sweep.version);
                self.hold_first_conversation(&lanes).await?;
            }
            let runner = self.runner;
            let mut scheduler = Scheduler {
                session: self,
                lanes: &lanes,
                last_stage,
            };
            runner.drive(&mut scheduler).await.map_err(Failure::from)
        };
        swept.await.and(lanes.stop().await.map_err(Failure::from))
    }

    /// A run is recorded with one of its violations, which must be a new one if it has any.
    fn apply_known(&mut self) -> anyhow::Result<()> {
        self.sweep.known.clone_from(&self.options.known);
        let mut cases = std::mem::take(&mut self.sweep.cases);
        let runs = cases.iter_mut().flat_map(|it| &mut it.runs);
        for run in runs.filter(|it| !it.is_control && it.status.undocumented().is_some()) {
            let result = read_result(&self.dir.join(&run.dir))?;
            run.status = self.status_of(&result.context(format!("{} has no result", run.dir))?);
        }
        self.sweep.cases = cases;
        Ok(())
    }

    fn announce_stage(&self) {
        let sweep = &self.sweep;
        let runs = plural(sweep.agenda.runs.len() as u64, "run");
        let what = match sweep.agenda.stage {
            Stage::Faults => format!("{runs} to go"),
            Stage::Control => format!("{runs} of flagged cells with {}", sweep.control.join(", ")),
            _ => "recording quiet conversations".to_owned(),
        };
        say(&format!("sweeping {}: {what}", sweep.system));
    }

    fn lane_count(&self) -> usize {
        let Options {
            scripts,
            columns,
            jobs,
            ..
        } = self.options;
        let scripts = workloads::SCRIPTS.iter().filter(|it| selects(scripts, it));
        let columns = COLUMNS.iter().filter(|it| selects(columns, it.name));
        let wanted = match self.sweep.agenda.stage {
            Stage::Faults | Stage::Control => self.sweep.agenda.runs.len(),
            _ => LANES_PER_PAIR * scripts.count() * columns.count(),
        };
        wanted.clamp(1, jobs.unwrap_or(LANES_MAX))
    }

    /// A directory with this name, or with a number after it if an earlier session has used that.
    fn unused_dir(&self, name: &str) -> PathBuf {
        let names = [name.to_owned()]
            .into_iter()
            .chain((2..).map(|number| format!("{name}-{number}")));
        names
            .map(|it| self.dir.join(it))
            .find(|it| !it.exists())
            .unwrap_or_default()
    }

    /// Records the runs that had ended when an earlier session was killed, and sets the others aside.
    fn adopt_finished_runs(&mut self) -> anyhow::Result<()> {
        for planned in self.sweep.agenda.runs.clone() {
            let dir = self.dir.join(planned.dir());
            if let Ok(Some(result)) = read_result(&dir)
                && result.outcome != Outcome::Interrupted
            {
                self.record(&planned, &result);
            } else if dir.exists() {
                let aside = self.unused_dir(&format!("unfinished/{}", planned.key));
                fs::create_dir_all(&aside).and_then(|()| fs::rename(dir, &aside))?;
            }
        }
        Ok(())
    }

    /// Runs a conversation that is not among the recordings, because a new server may have to load scripts.
    /// It shows the granted lease, and whether a client without a waiting `acquire` stays in the queue
    /// after a refusal. Such a client must not be left idle. The run counts if it has any other violation,
    /// or a broken call.
    async fn hold_first_conversation(&mut self, lanes: &Lanes) -> Result<(), Failure> {
        let is_resumed = self.sweep.agenda.stage != Stage::FirstConversation;
        // A client that stays in the queue cannot give up.
        let first = quiet(
            "",
            if self.sweep.agenda.is_persistent {
                "alone"
            } else {
                FIRST_SCRIPT
            },
        );
        let key = self.sweep.fresh_key();
        let dir = self.unused_dir("first-run");
        let spec = self.runner.spec(
            &self.cell_of(&first, &key)?,
            dir.clone(),
            AtDeadline::Finish,
        );
        let (_, lane) = lanes
            .take(self.runner, &[None])
            .context("no lane is free")?;
        let (result, declared) = lanes.run(lane, spec, self.handshake_of(&first)).await?;
        if result.outcome == Outcome::Interrupted {
            return Ok(());
        }
        let status = self.status_of(&result);
        let has_grants = result
            .properties
            .iter()
            .any(|it| it.checked.counted("grants") > Some(1));
        if let Status::Undecided(why) = &status
            && !has_grants
            && !is_resumed
        {
            let dir = dir.display();
            return Err(anyhow!("the client fails without any fault: {why}\nhint: see {dir}, and try `schism client-test`").into());
        }
        let is_stuck = !is_resumed && !declared.waits && status.label().starts_with("lease-stuck");
        if !is_resumed {
            self.plan_recordings(&dir, &declared, is_stuck)
                .map_err(Failure::usage)?;
        }
        let is_broken = has_grants && has_broken_calls(&result);
        if is_broken || matches!(status, Status::Violated(_)) && !is_stuck {
            let kept = format!("runs/{key}");
            fs::create_dir_all(self.dir.join("runs"))?;
            fs::rename(dir, self.dir.join(&kept))?;
            if is_broken {
                self.sweep.agenda.broken.insert(kept.clone());
            }
            let runs = vec![CaseRun {
                dir: kept,
                is_control: false,
                status,
            }];
            match self
                .sweep
                .cases
                .iter_mut()
                .find(|it| it.is_same_cell(&first))
            {
                Some(case) => case.runs.extend(runs),
                None => self.sweep.cases.push(Case { runs, ..first }),
            }
        }
        self.sweep.advance(self.dir, self.options);
        Ok(())
    }

    /// Fits the lease, the variants and the scripts to what the first conversation has shown.
    fn plan_recordings(
        &mut self,
        first_run: &Path,
        declared: &LockUse,
        is_persistent: bool,
    ) -> anyhow::Result<()> {
        match self
            .options
            .variants
            .iter()
            .find(|it| !declared.variants.contains(it))
        {
            Some(_) if declared.variants.is_empty() => {
                bail!("the client declares no variants: remove `--variant`")
            }
            Some(name) => bail!(params::Error::unknown(
                "variant",
                name,
                declared.variants.iter().map(String::as_str)
            )),
            None => self.sweep.variants.clone_from(&declared.variants),
        }
        let history = store::read_history(first_run);
        let grants = history.iter().flat_map(|it| it.ops_of(&["acquire"]));
        let granted_ms = grants
            .filter_map(|op| Some(Lease::of(op.output()?)?.ttl_ms))
            .max();
        if let Some(ms) = granted_ms.filter(|&ms| ms > self.sweep.ttl_ms) {
            self.sweep.ttl_ms = ms.min(3_600_000).next_multiple_of(500);
        }
        let (unsupported, why): (&[&str], _) = match (declared.waits, is_persistent) {
            (true, _) => (&[], ""),
            (false, false) => (
                &["waits", WAITS_LONG],
                "the client does not declare a waiting `acquire`",
            ),
            (false, true) => (
                &["gives-up"],
                "after a refusal the client stays in the queue, or leaks its entry there; declare a waiting `acquire` to test that",
            ),
        };
        let selected = workloads::SCRIPTS
            .iter()
            .filter(|it| selects(&self.options.scripts, it));
        let (left_out, scripts): (Vec<&str>, Vec<&str>) =
            selected.partition(|it| unsupported.contains(it));
        if !left_out.is_empty() {
            let names = left_out.join("` and `");
            self.sweep.left_out.push(format!("`{names}`: {why}"));
        }
        self.sweep.agenda.is_persistent = is_persistent;
        self.sweep.plan_recordings(&scripts, self.options);
        Ok(())
    }

    fn record(&mut self, planned: &PlannedRun, result: &RunResult) {
        let status = self.status_of(result);
        let mut runs = self.sweep.cases.iter().flat_map(|it| &it.runs);
        if let Some(it) = status.undocumented()
            && !runs.any(|run| run.status.label() == it.fingerprint)
        {
            say(&format!("flagged: {}", it.summary));
        }
        let was_recording = self.sweep.agenda.stage == Stage::Recordings;
        if has_broken_calls(result) {
            self.sweep.agenda.broken.insert(planned.dir());
        }
        self.sweep.add_run(planned, status);
        self.sweep.advance(self.dir, self.options);
        if was_recording && self.sweep.agenda.stage == Stage::Faults {
            self.announce_stage();
        }
    }

    fn cell_of(&self, case: &Case, key: &str) -> anyhow::Result<Cell> {
        let pace = Pace {
            ttl_ns: Some(self.sweep.ttl_ms * params::MS).filter(|&ns| ns > 0),
            is_persistent: self.sweep.agenda.is_persistent,
            lacks_renewal: self.lacks_renewal,
        };
        plan::cell_of(self.base, case, key, pace)
    }

    /// The settings that a client gets only when it starts.
    fn handshake_of(&self, case: &Case) -> String {
        format!("{} {}", case.variant, self.sweep.ttl_ms)
    }

    fn status_of(&self, result: &RunResult) -> Status {
        let faults = Vec::from_iter(result.faults.iter().map(|it| it.fault.as_str()));
        let Cell {
            system,
            system_params,
            ..
        } = self.base;
        Status::beside_known(&self.sweep.known, result, |it| {
            system.documented_behaviour(it, &faults, system_params)
        })
    }

    fn spent_ms(&self) -> u64 {
        self.earlier_ms + self.runner.elapsed().as_millis() as u64
    }
}

impl<'r> Strategy<'r> for Scheduler<'r, '_> {
    type Done = (PlannedRun, RunResult);

    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Self::Done>>> {
        let session = &mut *self.session;
        let Sweep { agenda, cases, .. } = &session.sweep;
        let due = (0..agenda.runs.len())
            .filter(|&at| !agenda.runs[at].has_begun && agenda.stage <= self.last_stage);
        let due = Vec::from_iter(due.take(2 * LANES_MAX));
        let reusable = |run: &PlannedRun| {
            (run.clients == Clients::Any).then(|| session.handshake_of(&cases[run.case]))
        };
        let waiting = Vec::from_iter(due.iter().map(|&at| reusable(&agenda.runs[at])));
        let Some((chosen, lane)) = self.lanes.take(session.runner, &waiting) else {
            return Ok(None);
        };
        let planned = agenda.runs[due[chosen]].clone();
        let cell = session.cell_of(&cases[planned.case], &planned.key)?;
        let spec = session
            .runner
            .spec(&cell, session.dir.join(planned.dir()), AtDeadline::Finish);
        let run = self
            .lanes
            .run(lane, spec, session.handshake_of(&cases[planned.case]));
        session.sweep.agenda.runs[due[chosen]].has_begun = true;
        Ok(Some(run.map(|run| Ok((planned, run?.0))).boxed_local()))
    }

    fn record(&mut self, done: Self::Done) -> anyhow::Result<()> {
        let (planned, result) = done;
        // A run that was cut short stays on the agenda.
        if result.outcome != Outcome::Interrupted {
            self.session.record(&planned, &result);
        }
        self.lanes
            .servers
            .failure()
            .map_or(Ok(()), |why| bail!(ServerExit(why)))
    }

    fn save(&mut self) -> anyhow::Result<()> {
        // The duration is that of the sweep itself, without its control.
        if self.last_stage != Stage::Control {
            self.session.sweep.duration_ms = self.session.spent_ms();
        }
        store::save(self.session.dir, &self.session.sweep)
    }

    fn write_reports(&self) {
        super::store::write_reports(self.session.dir, &self.session.sweep)
            .unwrap_or_else(output::warning);
    }

    fn status(&self) -> Option<String> {
        let sweep = &self.session.sweep;
        let done = plural(
            sweep.cases.iter().map(|it| it.runs.len() as u64).sum(),
            "run",
        );
        let time = format_minutes(self.session.spent_ms());
        Some(format!(
            "{time} · {done} done, {} to go",
            sweep.agenda.runs.len()
        ))
    }
}
