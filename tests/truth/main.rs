//! Tests the path from suite to exit code against ground truth. See `docs/internals/ground-truth.md` for usage.
//!
//! `generate` turns a seed into a suite, `execute` runs it through the schism binary and collects
//! the records, `oracle` judges the verdict, and `summary` reports on the campaign.

mod case;
mod execute;
mod generate;
mod oracle;
mod summary;
mod testbed;
mod timeline;

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use futures_util::{StreamExt, stream};

use case::Case;
use execute::Runner;
use summary::Summary;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Run generated suites and compare schism's verdicts with ground truth
#[derive(Parser)]
struct Options {
    /// The first seed
    #[arg(long, default_value_t = 0, value_name = "SEED")]
    from: u32,
    /// How many suites to run, with consecutive seeds; those that are left out do not count
    #[arg(long, default_value = "500")]
    count: NonZeroUsize,
    /// Leave out the suites with seeded bugs or unfenced holders, so that every violation is a
    /// false positive
    #[arg(long)]
    correct_only: bool,
    /// Generate short suites with default bounds and assertions, a third of them on etcd,
    /// ZooKeeper, Redis and Kafka
    #[arg(long, requires = "correct_only")]
    short: bool,
    /// How many suites run at once; those on Kafka run last, and alone
    #[arg(long, short, default_value = "8")]
    jobs: NonZeroUsize,
    /// The binary under test
    #[arg(long, default_value = "target/debug/schism", value_name = "FILE")]
    schism: PathBuf,
    /// Where cases are stored, as seed-N; an earlier case of the same seed is replaced
    #[arg(long, default_value = "target/truth", value_name = "DIR")]
    out: PathBuf,
    /// Keep every case, not only those that are inconclusive or have a finding
    #[arg(long)]
    keep: bool,
    /// Also fail on what a slow machine can cause: harness failures, fault timing, and more than
    /// 5% inconclusive correct-system suites
    #[arg(long)]
    strict: bool,
    /// Write how many suites were inconclusive or left out to this file, and leave those rates to
    /// its reader, which adds up several runs
    #[arg(long, value_name = "FILE")]
    counts: Option<PathBuf>,
    /// Only write the suites and check that `schism plan` accepts them
    #[arg(long)]
    dry_run: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run_campaign(&Options::parse())
        .await
        .unwrap_or_else(|error| {
            eprintln!("error: {error}");
            ExitCode::from(2)
        })
}

/// The cases to run, and the cases skipped because their system is not installed.
async fn select_cases(options: &Options, runner: &Runner) -> (Vec<Case>, Vec<Case>) {
    let generate = if options.short {
        generate::short::generate_case
    } else {
        generate::generate_case
    };
    let mut is_missing = BTreeMap::from([(testbed::CONCLAVE.name, false)]);
    let (mut cases, mut left_out) = (Vec::new(), Vec::new());
    let all = (u64::from(options.from)..).map(generate);
    for case in all.filter(|case| case.is_correct_system() || !options.correct_only) {
        let testbed = case.testbed();
        if !options.dry_run && !is_missing.contains_key(testbed.name) {
            let error = runner.system_probe_error(testbed).await;
            if let Some(why) = &error {
                println!("leaving out {}: {why}", testbed.name);
            }
            is_missing.insert(testbed.name, error.is_some());
        }
        if is_missing.get(testbed.name) == Some(&true) {
            left_out.push(case)
        } else {
            cases.push(case)
        }
        if cases.len() == options.count.get() {
            break;
        }
    }
    (cases, left_out)
}

async fn run_campaign(options: &Options) -> Result<ExitCode> {
    let out = std::path::absolute(&options.out)?;
    fs::create_dir_all(&out).map_err(|error| format!("--out {}: {error}", out.display()))?;
    // A private copy survives a rebuild during the campaign, and has the process name that the
    // generated `command` parameters refer to.
    let copy = tempfile::tempdir_in(&out)?;
    let schism = copy.path().join("schism");
    fs::copy(&options.schism, &schism).map_err(|error| {
        let path = options.schism.display();
        format!("cannot copy {path}: {error}; run `cargo build`, or pass --schism")
    })?;
    let runner = Runner {
        schism,
        out,
        dry_run: options.dry_run,
    };
    let (cases, left_out) = select_cases(options, &runner).await;
    let (alone, together) = cases
        .into_iter()
        .partition(|case| case.testbed().runs_alone);
    let run = |cases: Vec<Case>, jobs| {
        stream::iter(cases)
            .map(|case| runner.run(case))
            .buffer_unordered(jobs)
    };
    let mut running = run(together, options.jobs.get()).chain(run(alone, 1));
    let mut reports = Vec::new();
    while let Some(report) = running.next().await {
        println!("[{}/{}] {report}", reports.len() + 1, options.count);
        if !(options.keep || options.dry_run || report.is_inconclusive_or_has_findings()) {
            fs::remove_dir_all(&report.dir)?;
        }
        reports.push(report);
    }
    reports.sort_by_key(|report| report.case.seed);
    let summary = Summary {
        reports,
        left_out,
        strict: options.strict,
        is_part: options.counts.is_some(),
    };
    if let Some(file) = &options.counts {
        fs::write(file, summary.counts().to_string())?;
    }
    print!("\n{summary}");
    Ok(ExitCode::from(u8::from(
        !summary.failure_reasons().is_empty(),
    )))
}
