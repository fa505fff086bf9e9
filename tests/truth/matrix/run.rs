//! Runs one case: writes its suite and its wrapped system, starts schism, and activates the defect
//! when the fault ledger reaches the right step.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use history::clock::Clock;
use history::{Header, WorkloadPart};
use nemeses::{Entry, Step};
use serde_json::json;

use crate::aim;
use crate::error::Result;
use crate::order::{self, ORDER, SETUP, Setup};
use crate::pairs::{Defect, DefectFaultPair, DefectStart};
use crate::summary::Report;
use crate::testbed::Testbed;
use crate::transform::{PROGRAMS, Transformation};

/// On a starved host, schism alone waits for up to four minutes for a recovery.
const TIMEOUT: Duration = Duration::from_secs(600);
const LEDGER_POLL: Duration = Duration::from_millis(50);
/// The delay between a fault's verification and the start of a defect during that fault.
const INTO_FAULT: Duration = Duration::from_millis(500);
/// The delay between healing and the start of a later defect; longer than the grace period for
/// process exits.
const AFTER_HEALING: Duration = Duration::from_millis(1500);
const SUITE: &str = "matrix";
const CELL: &str = "cell";

/// One run of the matrix: with a defect, or its control run (twin) without the defect.
#[derive(Clone)]
pub struct Case {
    pub id: String,
    pub pair: DefectFaultPair,
    pub testbed: &'static Testbed,
    pub is_twin: bool,
}

impl Case {
    pub fn for_pair(pair: &DefectFaultPair) -> Result<Case> {
        Ok(Case {
            id: pair.id.clone(),
            pair: pair.clone(),
            testbed: Testbed::for_pair(pair)?,
            is_twin: false,
        })
    }

    /// The control run without the defect. Its id names all its inputs, so that pairs can share it.
    pub fn control_case(&self) -> Case {
        let (workload, fault) = (self.pair.profile.name(), self.pair.fault.name());
        let variant = match self.pair.defect {
            Defect::RefuseGroup => "sharded-",
            Defect::RefuseClient => "unrouted-",
            _ => "",
        };
        Case {
            id: format!(
                "twin/{workload}-{fault}-{variant}{}{}",
                self.testbed.name,
                self.pair.id_suffix()
            ),
            is_twin: true,
            ..self.clone()
        }
    }

    pub fn empty_report(&self, out: &Path) -> Report {
        Report {
            id: self.id.clone(),
            system: self.testbed.name,
            dir: out.join(&self.id),
            expected: (!self.is_twin).then(|| self.pair.expected_violations()),
            ..Report::default()
        }
    }

    /// A rough duration, in seconds. A lasting defect is a violation only after its bound.
    pub fn expected_seconds(&self) -> u64 {
        let bound = match &self.pair.defect {
            _ if self.is_twin => 0,
            Defect::RefuseClient | Defect::FrozenServer | Defect::SilentWatches => 30,
            Defect::Outage => 0,
            defect if defect.denies_service() => 15,
            // The run stops at the violation.
            _ => return 10,
        };
        bound + 20 * (1 + u64::from(self.pair.has(Transformation::Repeat)))
    }

    fn is_sharded(&self) -> bool {
        self.pair.defect == Defect::RefuseGroup
    }
}

/// The settings for running cases. All paths are absolute.
pub struct Runner {
    pub schism: PathBuf,
    pub saboteur: PathBuf,
    pub out: PathBuf,
    pub seed: u64,
    /// Whether suites are only resolved.
    pub dry_run: bool,
}

impl Runner {
    pub async fn run(&self, case: &Case) -> Report {
        let mut report = case.empty_report(&self.out);
        let clock = Clock::start();
        if let Err(error) = self.run_and_fill_report(case, &mut report).await {
            report.exit = None;
            report.sentence = error.to_string();
        }
        report.took = Duration::from_nanos(clock.now());
        report
    }

    async fn run_and_fill_report(&self, case: &Case, report: &mut Report) -> Result<()> {
        let dir = &report.dir;
        self.write_files(case, dir)?;
        let status = tokio::select! {
            status = tokio::time::timeout(TIMEOUT, self.run_suite(case, dir)) => {
                status.map_err(|_| format!("timed out after {TIMEOUT:?}"))??
            }
            Err(error) = inject_defect(case, dir), if !case.is_twin => return Err(error),
        };
        report.exit = Some(status.code().unwrap_or(128 + status.signal().unwrap_or(0)));
        report.effect = order::first_defect_effect(dir);
        let result = run_dir(dir).map(|run| records::results::read_result(&run));
        let Some(result) = result.transpose()?.flatten() else {
            let output = fs::read_to_string(dir.join("run.txt"))?;
            report.sentence = output.lines().next().unwrap_or_default().to_owned();
            return Ok(());
        };
        let violated = result.properties.iter().filter(|one| one.is_red());
        report.violated = violated.map(|one| one.name.clone()).collect();
        report.violated.dedup();
        report.sentence = result.sentence;
        Ok(())
    }

    /// Runs the case's commands, and returns the status of the last.
    async fn run_suite(&self, case: &Case, dir: &Path) -> Result<ExitStatus> {
        let run = |options| format!("run suite.toml --seed {} {options}", self.seed);
        let lines = if self.dry_run {
            vec!["plan suite.toml".to_owned()]
        } else if case.pair.has(Transformation::Shard) {
            vec![
                run("--run-id r --shard 1/2"),
                run("--run-id r --shard 2/2"),
                "merge results --results merged".to_owned(),
            ]
        } else if case.pair.has(Transformation::Repeat) {
            vec![run("--repeat 2 --jobs 1")]
        } else {
            vec![run("")]
        };
        let (output, mut status) = (File::create(dir.join("run.txt"))?, ExitStatus::default());
        for line in lines {
            #[expect(clippy::disallowed_methods, reason = "starts the binary under test")]
            let mut schism = tokio::process::Command::new(&self.schism);
            schism
                .args(line.split_whitespace())
                .current_dir(dir)
                .kill_on_drop(true);
            schism
                .stdin(Stdio::null())
                .stdout(output.try_clone()?)
                .stderr(output.try_clone()?);
            status = schism.status().await?;
        }
        Ok(status)
    }

    fn write_files(&self, case: &Case, dir: &Path) -> Result<()> {
        if dir.exists() {
            fs::remove_dir_all(dir)?;
        }
        let (system, name) = (case.testbed.system(), case.testbed.name);
        system.folder().write_to(&dir.join(name))?;
        let setup = Setup {
            client: system.client_line(system.defaults(), &shell_quote(&self.schism))?,
            workload: case.pair.profile.name().to_owned(),
            restated_as: case.pair.workload_name().to_owned(),
            is_sharded: case.is_sharded(),
        };
        order::write_json_atomically(&dir.join(SETUP), &setup)?;

        let path = dir.join(name).join("system.toml");
        let mut definition: toml::Table = fs::read_to_string(&path)?.parse()?;
        let client = format!(
            "exec {} saboteur {}",
            shell_quote(&self.saboteur),
            shell_quote(dir)
        );
        definition.insert("client".to_owned(), client.into());
        for &(param, value) in case.testbed.params {
            let params = definition.entry("params");
            let params = params.or_insert(toml::Table::new().into()).as_table_mut();
            let params = params.ok_or("`params` is not a table")?;
            params.insert(param.to_owned(), value.into());
        }

        let mut cell = json!({
            "id": CELL,
            "system": format!("./{name}"),
            "nodes": case.testbed.nodes,
            "workload": case.pair.profile.name(),
            "workload-params": case.pair.profile.settings(),
            "faults": [{"fault": case.pair.fault.name()}],
        });
        // With a fixed route, a stuck client would look like a stuck server.
        if case.pair.defect == Defect::RefuseClient {
            cell["workload-params"]["route"] = json!("any");
        }
        // A short run may append too little to need a new block.
        if case
            .pair
            .fault
            .params()
            .iter()
            .any(|it| it.name == "overwrites")
        {
            cell["faults"][0]["params"] = json!({"overwrites": true});
        }
        let mut definition = json!(definition);
        for one in &case.pair.transformations {
            one.apply(&case.pair, case.testbed, &mut cell, &mut definition);
        }
        fs::write(path, toml::to_string(&definition)?)?;
        for (file, text) in PROGRAMS.into_iter().chain([systems::PYTHON_MODULE]) {
            fs::write(dir.join(name).join(file), text)?;
        }
        let other = json!({"id": "other", "system": "conclave", "nodes": 1, "workload": "ids", "time-limit": "1s"});
        let other = case.pair.has(Transformation::Shard).then_some(other);
        let cells = Vec::from_iter(other.into_iter().chain([cell]));
        let mut suite = toml::to_string(&json!({"name": SUITE, "cell": cells}))?;
        if case.pair.changes_membership() {
            suite.push_str(case.testbed.membership_bugs);
        }
        Ok(fs::write(dir.join("suite.toml"), suite)?)
    }
}

fn shell_quote(path: &Path) -> String {
    systems::quote(&path.to_string_lossy())
}

/// Activates the defect on schedule, and ends it after the outage or the run. Never returns if the
/// fault does not reach the awaited step.
async fn inject_defect(case: &Case, dir: &Path) -> Result<()> {
    let (run, fault) = wait_for_ledger_entry(case, dir, Step::Verified, 0).await;
    if case.pair.defect_start() == DefectStart::DuringFault {
        tokio::time::sleep(INTO_FAULT).await;
    } else {
        wait_for_ledger_entry(case, dir, Step::VerifiedHealed, 0).await;
        // A further occurrence may make the workload replace a silent watch.
        if case.pair.defect == Defect::SilentWatches {
            wait_for_last_healing(case, dir, &fault).await;
        }
        tokio::time::sleep(AFTER_HEALING).await;
    }
    let mut history = history::read_path(&run.join("history.jsonl"))?.history;
    let parts = WorkloadPart::all_of(&history.header);
    if let Some(part) = parts.iter().find(|it| it.name == case.pair.workload_name()) {
        history = part.history(&history)?.0;
    }
    order::write_json_atomically(
        &dir.join(ORDER),
        &aim::defect_instruction(case, &history, &fault)?,
    )?;
    if case.pair.defect == Defect::Outage {
        wait_for_last_healing(case, dir, &fault).await;
        tokio::time::sleep(outage_duration_after_healing(&history.header)?).await;
    } else {
        // A repetition has no defect.
        while !run_dir(dir).is_some_and(|run| run.join("report.md").exists()) {
            tokio::time::sleep(LEDGER_POLL).await;
        }
    }
    Ok(fs::rename(dir.join(ORDER), dir.join("ended-order.json"))?)
}

/// How long an outage continues after healing: one second more than the default availability bound,
/// which elections can extend by three election timeouts.
fn outage_duration_after_healing(header: &Header) -> Result<Duration> {
    let param = |name| {
        let missing = || format!("the history header has no `{name}`");
        header.param_ms(name).ok_or_else(missing)
    };
    let bound_ns = param("bound_ms")? + 3 * param("election_timeout_ms")?;
    Ok(Duration::from_nanos(bound_ns) + Duration::from_secs(1))
}

/// Waits until the pair's fault, which `verified` began, has ended for the last time.
async fn wait_for_last_healing(case: &Case, dir: &Path, verified: &Entry) {
    let (_, healed) = wait_for_ledger_entry(case, dir, Step::VerifiedHealed, 0).await;
    if case.pair.has(Transformation::Twice) {
        // The ledger omits the healing of a repetition, which lasts as long as the first fault.
        wait_for_ledger_entry(case, dir, Step::Verified, 1).await;
        tokio::time::sleep(Duration::from_nanos(healed.t - verified.t)).await;
    }
}

/// Waits for a step of the `nth` occurrence of the pair's fault, counted from zero, and returns the
/// run's directory and the ledger entry.
async fn wait_for_ledger_entry(
    case: &Case,
    dir: &Path,
    step: Step,
    nth: usize,
) -> (PathBuf, Entry) {
    let transformations = case.pair.transformations.iter();
    let added = Vec::from_iter(transformations.flat_map(|it| it.added_faults(case.testbed)));
    let is_awaited = |entry: &Entry| {
        entry.step == step
            && entry.fault.as_deref() == Some(case.pair.fault.name())
            && added
                .iter()
                .all(|it| it["target"].as_str() != entry.target.as_deref())
    };
    let find = || {
        let run = live_run_dir(dir)?;
        let ledger = fs::read_to_string(run.join("faults.jsonl")).ok()?;
        let entries = nemeses::read_ledger(&ledger).ok()?.into_iter();
        Some((run, entries.filter(is_awaited).nth(nth)?))
    };
    loop {
        if let Some(found) = find() {
            return found;
        }
        tokio::time::sleep(LEDGER_POLL).await;
    }
}

/// Where the run writes now. One with private text names a temporary directory in the last line of a note.
fn live_run_dir(dir: &Path) -> Option<PathBuf> {
    let run = run_dir(dir)?;
    match fs::read_to_string(run.join(records::night::unfinished::STAGED)) {
        Ok(note) => note.lines().last().map(PathBuf::from),
        Err(_) => Some(run),
    }
}

/// The directory of the only cell. The link `latest` exists only after the run.
pub fn run_dir(dir: &Path) -> Option<PathBuf> {
    let runs = fs::read_dir(dir.join("results").join(SUITE)).ok()?;
    let mut cells = runs.flatten().map(|run| run.path().join(CELL));
    cells.find(|cell| cell.is_dir())
}
