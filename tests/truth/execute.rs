//! Runs one case through the schism binary and collects the input of the oracle.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use cluster::journal;
use records::result::RunResult;
use serde_json::Value;
use tokio::time::error::Elapsed;

use crate::case::{Case, SUITE_FILE};
use crate::oracle::{self, FindingKind, GroundTruth, ReportedResults};
use crate::summary::Report;
use crate::testbed::Testbed;
use crate::{Result, timeline};

/// Twice the duration of a suite in which schism waits in vain for an overloaded system to recover.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The lowest seed that schism chooses itself. Seeds from here on select the same random plan
/// generator version as a user's unseeded run.
const FIRST_RUN_SEED: u64 = 9_000_010_000_000_000;
const JOURNAL: &str = "journal.jsonl";
/// The run directory of the only cell, relative to the directory of the case.
const RUN: &str = "results/truth/latest/generated/cell";

/// The settings for running cases. Both paths are absolute.
pub struct Runner {
    pub schism: PathBuf,
    pub out: PathBuf,
    pub dry_run: bool,
}

impl Runner {
    /// The error from probing a real system on this host; `None` if it is usable.
    pub async fn system_probe_error(&self, testbed: &Testbed) -> Option<String> {
        let (system, schism) = (testbed.system(), self.schism.display().to_string());
        let found = system.look(system.defaults(), &schism, TIMEOUT, &systems::look::here);
        found.await.err().map(|error| error.to_string())
    }

    /// Runs and judges a case. An error in running it becomes a finding.
    pub async fn run(&self, case: Case) -> Report {
        let mut report = Report {
            dir: self.out.join(format!("seed-{}", case.seed)),
            case,
            ..Report::default()
        };
        if let Err(error) = self.run_and_fill_report(&mut report).await {
            report.findings.push(if error.is::<Elapsed>() {
                (
                    FindingKind::HarnessFailed,
                    format!("timed out after {TIMEOUT:?}"),
                )
            } else {
                (FindingKind::Broken, error.to_string())
            });
        }
        report
    }

    async fn run_and_fill_report(&self, report: &mut Report) -> Result<()> {
        let (case, dir) = (&report.case, &report.dir);
        write_suite(case, dir)?;
        let seed = (FIRST_RUN_SEED + case.seed).to_string();
        let args: &[&str] = if self.dry_run {
            &["plan", SUITE_FILE]
        } else {
            &["run", SUITE_FILE, "--keep-data", "--seed", &seed]
        };
        let (exit, output) = self.run_schism(dir, args).await?;
        report.exit = Some(exit);
        let result = records::results::read_result(&dir.join(RUN))?;
        report.sentence = match &result {
            Some(result) => result.sentence.clone(),
            None => output.lines().next().unwrap_or_default().to_owned(),
        };
        if let Some(kind) = oracle::finding_for_error_exit(exit) {
            report.findings.push((kind, report.sentence.clone()));
        } else if !self.dry_run {
            let result = result.ok_or("the run left no result.json")?;
            let truth = read_ground_truth(case, dir, &result)?;
            let plan: Value =
                toml::from_str(&fs::read_to_string(dir.join(RUN).join("plan.toml"))?)?;
            let reported = ReportedResults {
                exit,
                check_exit: self.run_schism(dir, &["check", RUN]).await?.0,
                plan: plan["cell"][0].clone(),
                properties: result.properties,
                faults: result.faults,
                notes: (result
                    .coverage
                    .blind_spots
                    .iter()
                    .map(|spot| format!("blind spot: {spot}")))
                .chain(result.coverage.notes)
                .collect(),
            };
            report.stale_write = truth.find_stale_write().is_some();
            report.known_crash = oracle::known_crash_issue_url(case, &reported);
            report.findings = oracle::find_discrepancies(case, &reported, &truth);
        }
        Ok(())
    }

    /// Runs a schism subcommand; returns its exit code and output, which is also saved in `dir`.
    async fn run_schism(&self, dir: &Path, args: &[&str]) -> Result<(i32, String)> {
        let path = dir.join(format!("{}.txt", args[0]));
        let output = File::create(&path)?;
        #[expect(clippy::disallowed_methods, reason = "starts the binary under test")]
        let mut child = tokio::process::Command::new(&self.schism)
            .args(args)
            .current_dir(dir)
            .env(journal::VARIABLE, dir.join(JOURNAL))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .kill_on_drop(true)
            .spawn()?;
        let status = tokio::time::timeout(TIMEOUT, child.wait()).await??;
        let exit = status.code().unwrap_or(128 + status.signal().unwrap_or(0));
        Ok((exit, fs::read_to_string(path)?))
    }
}

fn write_suite(case: &Case, dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir(dir)?;
    for (name, suite) in &case.files {
        fs::write(dir.join(name), toml::to_string(suite)?)?;
    }
    Ok(())
}

fn read_ground_truth(case: &Case, dir: &Path, result: &RunResult) -> Result<GroundTruth> {
    let journal = fs::read_to_string(dir.join(JOURNAL)).map_err(|error| {
        format!(
            "{JOURNAL}: {error}; the binary must support {}",
            journal::VARIABLE
        )
    })?;
    let zero_ns = result
        .clock_zero
        .and_then(|zero| zero.timestamp_nanos_opt());
    Ok(GroundTruth {
        timeline: timeline::parse(&journal, zero_ns.ok_or("result.json has no clock_zero")?)?,
        accepted: if case.has_protected_resource() {
            conclave::vault::accepted(&dir.join(RUN).join("nodes/vault/vault"))?
        } else {
            Vec::new()
        },
    })
}
