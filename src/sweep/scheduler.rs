//! The order of a sweep: learn about the client, record quiet conversations, run every case, repeat what
//! is flagged, and run the controls.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use history::{History, Lease};
use policy::Exit;
use report::result::RunResult;
use report::results::{short_id, wall_clock};
use tokio::sync::watch;

use super::columns::COLUMNS;
use super::lanes::{Job, LANES, Lanes};
use super::options::{Options, selects};
use super::plan::{self, Pace};
use super::progress::Progress;
use super::record::{Aim, Case, CaseRun, SCHEMA, Status, Sweep};
use super::repetitions::REPETITIONS;
use super::status::has_broken_calls;
use super::{steps, store};
use crate::error::error_text;
use crate::interrupt::Interrupt;
use crate::suite::Cell;
use crate::{backend, output};

/// How often a script with steps is recorded, and a case without a verdict is tried.
const RECORDINGS: usize = 3;
const ATTEMPTS: usize = 3;
/// A script without steps, whose violation does not recur in the others.
const WAITS_LONG: &str = "waits-long";

/// The script of the first conversation.
const FIRST_SCRIPT: &str = "gives-up";

/// Why a sweep ends early.
enum Stop {
    Usage(String),
    Harness(String),
    /// The results so far stand.
    Unfinished(String),
}

impl Stop {
    fn harness(error: impl Into<anyhow::Error>) -> Stop {
        Stop::Harness(error_text(error))
    }
}

struct Scheduler<'a> {
    base: &'a Cell,
    options: &'a Options,
    dir: PathBuf,
    sweep: Sweep,
    pace: Pace,
    keys: usize,
    /// The directories of the runs in which the library failed without any fault.
    broken: BTreeSet<String>,
    is_control: bool,
    progress: Progress,
    cancel: watch::Receiver<bool>,
}

/// Sweeps the system of `base`, and returns the results with their directory. Errors are printed.
pub async fn run(
    base: &Cell,
    options: &Options,
    interrupt: &Interrupt,
) -> Result<(PathBuf, Sweep), Exit> {
    let fail = |exit, why: String| {
        output::error(why);
        interrupt.borrow().unwrap_or(exit)
    };
    let unwritable = |error: std::io::Error| {
        fail(
            Exit::Harness,
            format!("{}: {error}", options.results.display()),
        )
    };
    let sweep = Sweep {
        schema: SCHEMA,
        id: short_id(),
        system: base.system.name().to_owned(),
        options: options.flags.clone(),
        control: options.control.iter().flat_map(|it| it.0.clone()).collect(),
        started: wall_clock(),
        ..Sweep::default()
    };
    let dir = store::create(&options.results, &sweep).map_err(unwritable)?;
    let ((cancelled, cancel), mut signals) = (watch::channel(false), interrupt.clone());
    tokio::spawn(async move { cancelled.send(signals.wait_for(Option::is_some).await.is_ok()) });
    let pace = Pace {
        ttl_ns: options.ttl_ns,
        ..Pace::default()
    };
    let mut scheduler = Scheduler {
        base,
        options,
        dir,
        sweep,
        pace,
        keys: 0,
        broken: BTreeSet::new(),
        is_control: false,
        progress: Progress::start(),
        cancel,
    };
    let stop = scheduler.sweep_and_control().await.err();
    let Scheduler { dir, mut sweep, .. } = scheduler;
    sweep.unfinished = stop
        .as_ref()
        .map(|(Stop::Usage(why) | Stop::Harness(why) | Stop::Unfinished(why))| why.clone());
    store::save(&dir, &sweep).map_err(unwritable)?;
    match stop {
        Some(Stop::Usage(why)) => Err(fail(Exit::Usage, why)),
        Some(Stop::Harness(why)) if sweep.findings().is_empty() => Err(fail(Exit::Harness, why)),
        _ => Ok((dir, sweep)),
    }
}

fn quiet(variant: &str, script: &str) -> Case {
    Case {
        variant: variant.to_owned(),
        script: script.to_owned(),
        ..Case::default()
    }
}

async fn lacks_renewal(cell: &Cell) -> anyhow::Result<bool> {
    let exe = crate::run::own_executable()?;
    let within = Duration::from_nanos(cell.times.start_within);
    let probed = backend::probe_system(
        &cell.cluster.backend,
        &cell.system,
        &cell.system_params,
        &exe,
        within,
    );
    let info = probed
        .await
        .map_err(|error| anyhow!(cell.system.secrets().hide(error.to_string())))?;
    Ok(!info.can("renew"))
}

fn is_violated(case: &Case) -> bool {
    case.runs
        .iter()
        .any(|run| matches!(run.status, Status::Violated(_)))
}

impl Scheduler<'_> {
    async fn sweep_and_control(&mut self) -> Result<(), Stop> {
        self.progress.print(&format!(
            "sweeping {}: recording quiet conversations",
            self.sweep.system
        ));
        self.pace.lacks_renewal = lacks_renewal(self.base).await.map_err(Stop::harness)?;
        if self.pace.lacks_renewal {
            let why = "renewals, and holds that outlast a lease: the client has no `renew`";
            self.sweep.left_out.push(why.to_owned());
        }
        let count = self.options.jobs.unwrap_or(LANES);
        let mut lanes = self.start_servers("cluster", count).await?;
        lanes.servers.version().clone_into(&mut self.sweep.version);
        let swept = self.sweep_on(&mut lanes).await;
        self.sweep.separate_runs(&self.broken);
        let failure = lanes.stop().await;
        self.sweep.duration_ms = self.progress.clock.now() / 1_000_000;
        swept.and(failure.map_or(Ok(()), |why| Err(Stop::Harness(why))))?;

        let flagged = Vec::from_iter(BTreeSet::from_iter(
            self.sweep.findings().into_iter().flat_map(|it| it.cases),
        ));
        let Some((settings, control)) = self
            .options
            .control
            .as_ref()
            .filter(|_| !flagged.is_empty())
        else {
            return Ok(());
        };
        self.progress.print(&format!(
            "running {} with {}",
            report::plural(flagged.len() as u64, "flagged case"),
            settings.join(", ")
        ));
        (self.base, self.is_control) = (control, true);
        let mut lanes = self
            .start_servers("control", count.min(flagged.len()))
            .await?;
        let controlled = self.run_cases(&mut lanes, flagged).await;
        controlled.and(
            lanes
                .stop()
                .await
                .map_or(Ok(()), |why| Err(Stop::Harness(why))),
        )
    }

    async fn start_servers(&mut self, name: &str, count: usize) -> Result<Lanes, Stop> {
        let cell = self.cell_of(&quiet("", "alone"))?;
        self.pace.ttl_ns = cell.timing().ttl_ns;
        Lanes::start(&cell, (&self.dir, name), count, &self.cancel)
            .await
            .map_err(Stop::harness)
    }

    async fn sweep_on(&mut self, lanes: &mut Lanes) -> Result<(), Stop> {
        let first_failure = self.learn_about_client(lanes).await?;
        let declared = lanes.lock_use.clone();
        if let Some(name) = self
            .options
            .variants
            .iter()
            .find(|it| !declared.variants.contains(it))
        {
            return Err(Stop::Usage(match declared.variants.is_empty() {
                true => "the client declares no variants: remove `--variant`".to_owned(),
                false => params::Error::unknown(
                    "variant",
                    name,
                    declared.variants.iter().map(String::as_str),
                )
                .to_string(),
            }));
        }
        self.sweep.variants.clone_from(&declared.variants);
        let mut variants = Vec::from_iter(
            declared
                .variants
                .into_iter()
                .filter(|it| selects(&self.options.variants, it)),
        );
        variants.resize(variants.len().max(1), String::new());
        let scripts = self.supported_scripts(declared.waits);
        self.sweep.cases = variants
            .iter()
            .flat_map(|variant| scripts.iter().map(|script| quiet(variant, script)))
            .collect();
        let times = |case: &Case| {
            if [WAITS_LONG, "contended"].contains(&&*case.script) {
                1
            } else {
                RECORDINGS
            }
        };
        let recordings = self
            .sweep
            .cases
            .iter()
            .enumerate()
            .flat_map(|(at, case)| vec![at; times(case)])
            .collect();
        let recorded = self.run_cases(lanes, recordings).await;
        if let Some(run) = first_failure {
            let first = quiet("", FIRST_SCRIPT);
            let mut cases = self.sweep.cases.iter_mut();
            match cases.find(|it| it.script == first.script && it.variant.is_empty()) {
                Some(case) => case.runs.push(run),
                None => self.sweep.cases.push(Case {
                    runs: vec![run],
                    ..first
                }),
            }
        }
        recorded?;

        let first = self.sweep.cases.len();
        variants.iter().for_each(|variant| self.add_cases(variant));
        self.progress.print(&format!(
            "running {}",
            report::plural((self.sweep.cases.len() - first) as u64, "case")
        ));
        self.run_cases(lanes, (first..self.sweep.cases.len()).collect())
            .await?;
        loop {
            let cases = self.sweep.cases_to_repeat();
            if cases.is_empty() || self.is_late() {
                return Ok(());
            }
            for case in cases {
                self.queue_repetitions(lanes, case)?;
            }
            self.run_cases(lanes, Vec::new()).await?;
        }
    }

    fn queue_repetitions(&mut self, lanes: &mut Lanes, case: usize) -> Result<(), Stop> {
        for _ in 0..REPETITIONS {
            lanes.queue.push_front(self.job_for(case, true)?);
        }
        Ok(())
    }

    fn is_late(&self) -> bool {
        let spent_ns = u128::from(self.progress.clock.now());
        self.options
            .within
            .is_some_and(|it| spent_ns > it.as_nanos())
    }

    /// Runs a first conversation, which is not recorded, because a new server may have to load scripts.
    /// It shows the granted lease, and whether a client without a waiting `acquire` stays in the queue
    /// after a refusal. Such a client must not be left idle. Returns the run if it has any other violation,
    /// or a broken call.
    async fn learn_about_client(&mut self, lanes: &mut Lanes) -> Result<Option<CaseRun>, Stop> {
        lanes.queue.push_back(Job {
            case: 0,
            cell: self.cell_of(&quiet("", FIRST_SCRIPT))?,
            is_fresh: true,
        });
        let Some((job, result)) = lanes.next().await.map_err(Stop::harness)? else {
            return Ok(None);
        };
        let has_grants = result
            .properties
            .iter()
            .any(|it| it.checked.counted("grants") > Some(1));
        let (status, dir) = (
            self.status_of(&job, &result),
            format!("runs/{}", job.cell.id),
        );
        let history = self.history_of(&dir);
        self.pace.is_persistent =
            !lanes.lock_use.waits && status.label().starts_with("lease-stuck");
        let is_broken = has_grants && has_broken_calls(&result);
        self.broken.extend(is_broken.then(|| dir.clone()));
        let counts = is_broken || matches!(status, Status::Violated(_)) && !self.pace.is_persistent;
        let kept = self.dir.join("first-run");
        if !counts {
            std::fs::rename(self.dir.join(&dir), &kept).map_err(Stop::harness)?;
        }
        if let Status::Undecided(why) = &status
            && !has_grants
        {
            return Err(Stop::Harness(format!(
                "the client fails without any fault: {why}\nhint: see {}, and try `schism client-test`",
                kept.display()
            )));
        }
        let granted = history
            .iter()
            .flat_map(|it| it.ops_of(&["acquire"]))
            .filter_map(|op| Some(Lease::of(op.output()?)?.ttl_ms))
            .max();
        let requested = self.pace.ttl_ns.unwrap_or(0) / 1_000_000;
        self.sweep.ttl_ms = granted
            .filter(|&ms| ms > requested)
            .map_or(requested, |ms| ms.min(3_600_000).next_multiple_of(500));
        self.pace.ttl_ns = Some(self.sweep.ttl_ms * 1_000_000);
        Ok(counts.then_some(CaseRun {
            dir,
            is_control: false,
            status,
        }))
    }

    fn supported_scripts(&mut self, waits: bool) -> Vec<&'static str> {
        let (unsupported, why): (&[&str], _) = match (waits, self.pace.is_persistent) {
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
        let (left_out, scripts): (Vec<&str>, _) = selected.partition(|it| unsupported.contains(it));
        self.sweep.left_out.extend(
            (!left_out.is_empty()).then(|| format!("`{}`: {why}", left_out.join("` and `"))),
        );
        scripts
    }

    /// Adds a case for each step of a variant's recordings and each fault.
    fn add_cases(&mut self, variant: &str) {
        let own = Vec::from_iter(
            self.sweep
                .cases
                .iter()
                .filter(|it| it.variant == variant)
                .cloned(),
        );
        if own.iter().any(|it| {
            it.script != WAITS_LONG
                && !it.kills_holder()
                && it
                    .runs
                    .iter()
                    .all(|run| matches!(run.status, Status::Violated(_)))
        }) {
            let what = if variant.is_empty() {
                "the client".to_owned()
            } else {
                format!("the variant `{variant}`")
            };
            return self.sweep.left_out.push(format!(
                "the faults on {what}: it already fails without any"
            ));
        }
        let stable = BTreeMap::from_iter(own.iter().map(|case| {
            let passed = case.runs.iter().filter(|run| run.status == Status::Passed);
            let recordings = Vec::from_iter(
                passed
                    .filter_map(|run| self.history_of(&run.dir))
                    .map(|it| steps::recorded_steps(&it)),
            );
            (case.script.as_str(), steps::stable(&recordings))
        }));
        for case in &own {
            for step in stable[&*case.script]
                .iter()
                .filter(|step| steps::is_swept(&case.script, step, &stable))
            {
                let columns = COLUMNS.iter().filter(|it| {
                    if step.is_request {
                        it.at_requests
                    } else {
                        it.at_replies
                    }
                });
                for column in columns.filter(|it| selects(&self.options.columns, it.name)) {
                    let aim = Some(Aim {
                        step: step.clone(),
                        column: column.name.to_owned(),
                    });
                    self.sweep.cases.push(Case {
                        aim,
                        ..quiet(variant, &case.script)
                    });
                }
            }
        }
    }

    async fn run_cases(&mut self, lanes: &mut Lanes, cases: Vec<usize>) -> Result<(), Stop> {
        for case in cases {
            lanes.queue.push_back(self.job_for(case, false)?);
        }
        let mut stop = None;
        while let Some((job, result)) = lanes.next().await.map_err(Stop::harness)? {
            let (status, known) = (self.status_of(&job, &result), self.sweep.findings().len());
            self.progress.count(&status, lanes.remaining());
            let case = &mut self.sweep.cases[job.case];
            let missed_step = status == Status::NotReached;
            let dir = format!("runs/{}", job.cell.id);
            let is_broken = has_broken_calls(&result);
            self.broken.extend(is_broken.then(|| dir.clone()));
            let lacks_verdict = (missed_step || matches!(status, Status::Undecided(_)))
                && (self.is_control || !is_violated(case));
            case.runs.push(CaseRun {
                dir,
                is_control: self.is_control,
                status,
            });
            if lacks_verdict
                && !is_broken
                && case
                    .runs
                    .iter()
                    .filter(|it| it.is_control == self.is_control)
                    .count()
                    < ATTEMPTS
            {
                // Only a new client may send the step, such as a script that it later calls by its digest.
                lanes.queue.push_back(self.job_for(job.case, missed_step)?);
            } else if self.sweep.findings().len() > known {
                self.queue_repetitions(lanes, job.case)?;
            }
            stop = stop
                .or(self
                    .cancel
                    .borrow()
                    .then(|| "it was interrupted".to_owned()))
                .or((self.is_late() && !lanes.queue.is_empty())
                    .then(|| "its time was up".to_owned()))
                .or_else(|| lanes.servers.failure());
            lanes.queue.retain(|_| stop.is_none());
        }
        stop.map_or(Ok(()), |why| Err(Stop::Unfinished(why)))
    }

    fn job_for(&mut self, case: usize, is_fresh: bool) -> Result<Job, Stop> {
        Ok(Job {
            case,
            cell: self.cell_of(&self.sweep.cases[case].clone())?,
            is_fresh,
        })
    }

    /// The cell of a case, with a key that no other run has.
    fn cell_of(&mut self, case: &Case) -> Result<Cell, Stop> {
        self.keys += 1;
        plan::cell_of(self.base, case, &format!("L{:04}", self.keys), self.pace)
            .map_err(|error| Stop::Usage(error.message))
    }

    fn status_of(&self, job: &Job, result: &RunResult) -> Status {
        let faults = Vec::from_iter(job.cell.nemesis.faults.iter().map(|it| it.fault.name()));
        Status::of(result, |fingerprint| {
            job.cell
                .system
                .documented_behaviour_with(fingerprint, &faults, &job.cell.system_params)
        })
    }

    fn history_of(&self, run: &str) -> Option<History> {
        Some(
            history::read_path(&self.dir.join(run).join("history.jsonl"))
                .ok()?
                .history,
        )
    }
}
