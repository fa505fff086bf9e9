//! The defect matrix: injects defects into correct systems and requires schism to report them.
//! See `docs/internals/ground-truth.md` for usage.
//!
//! `pairs` generates the matrix from the registries, `run` executes one run, and `summary` judges
//! the results. `stored` checks the histories of earlier runs again.
//!
//! The `saboteur` subcommand wraps a system's client program on every node; `aim`
//! chooses its victim, and `order` defines the files through which the two communicate.

mod aim;
mod error;
#[cfg(test)]
mod guard;
mod order;
mod pairs;
mod profile;
mod run;
mod saboteur;
mod sample;
mod shard;
mod stored;
mod summary;
mod testbed;
mod transform;

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use futures_util::{StreamExt, stream};

use error::Result;
use pairs::{DefectFaultPair, Matrix};
use run::{Case, Runner};
use summary::Summary;

/// The exit code with which a check is recorded as left out.
const CANNOT_RUN: u8 = 77;

/// Inject defects into correct systems, and require schism to report each one
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Options {
    /// Run only the pairs whose id or defect starts with one of these: `set/`, `crash`
    #[arg(value_name = "PAIR")]
    patterns: Vec<String>,
    /// Run only the fixed sample of `./test all`
    #[arg(long)]
    sample: bool,
    /// Run this many random pairs, each under one or two transformations
    #[arg(long, value_name = "COUNT", conflicts_with = "sample")]
    transformed: Option<usize>,
    /// Run the pairs under these transformations
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["sample", "transformed"])]
    with: Vec<transform::Transformation>,
    /// Run the pairs under each of these transformations, one at a time
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["sample", "transformed", "with"])]
    each: Vec<transform::Transformation>,
    /// Run only the defects that leave requests unserved: `outage` and `refuse-*`
    #[arg(long)]
    liveness: bool,
    /// Run this many of the selected pairs, spread evenly over defects and transformations
    #[arg(long)]
    count: Option<NonZeroUsize>,
    /// Run one of several parts of the selected runs, and do not judge its rate of detection
    #[arg(long, value_name = "I/N")]
    shard: Option<shard::Shard>,
    /// Start no cluster, but check the histories that `--keep` stored, with the newest rules
    #[arg(long, conflicts_with = "dry_run")]
    stored: bool,
    /// Write how many defects were not detected to this file, whose reader adds up several runs
    #[arg(long, value_name = "FILE")]
    counts: Option<PathBuf>,
    /// Leave out the runs without a defect
    #[arg(long)]
    no_twins: bool,
    /// Only write the suites and check that `schism plan` accepts them
    #[arg(long)]
    dry_run: bool,
    /// Print the pairs and the exclusions, and run nothing
    #[arg(long)]
    list: bool,
    /// How many clusters run at once
    #[arg(long, short, default_value = "4")]
    jobs: NonZeroUsize,
    /// The seed of every run, and of `--transformed` and `--count`
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The binary under test
    #[arg(long, default_value = "target/debug/schism", value_name = "FILE")]
    schism: PathBuf,
    /// Where runs are stored; an earlier run of the same pair is replaced
    #[arg(long, default_value = "target/matrix", value_name = "DIR")]
    out: PathBuf,
    /// Keep every run, not only those with a wrong result
    #[arg(long)]
    keep: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Wrap a client program; generated system definitions use this
    #[command(hide = true)]
    Saboteur { dir: PathBuf },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let options = Options::parse();
    let result = match &options.command {
        Some(Command::Saboteur { dir }) => saboteur::run_client_proxy(dir).await,
        None => run_campaign(&options).await,
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

async fn run_campaign(options: &Options) -> Result<ExitCode> {
    let mut matrix = Matrix::generate();
    if options.sample {
        matrix = matrix.into_ci_sample().with_one_transformation_each();
    }
    matrix.retain_matching(&options.patterns)?;
    if options.liveness {
        matrix.pairs.retain(|pair| pair.defect.denies_service());
    }
    if let Some(count) = options.transformed {
        matrix = matrix.into_transformed(count, options.seed);
    } else if !options.with.is_empty() {
        matrix = matrix.with_transformations(&options.with);
    } else if !options.each.is_empty() {
        matrix = matrix.with_each_transformation(&options.each);
    }
    if let Some(count) = options.count {
        matrix = matrix.into_even_sample(count.get(), options.seed);
    }
    if matrix.pairs.is_empty() {
        return Err("no pair fits all of the options; `--list` alone shows the pairs".into());
    }
    if options.list {
        print!("{matrix}");
        return Ok(ExitCode::SUCCESS);
    }
    let out = std::path::absolute(&options.out)?;
    fs::create_dir_all(&out).map_err(|error| format!("--out {}: {error}", out.display()))?;
    // Private copies survive a rebuild during the campaign.
    let copies = tempfile::tempdir_in(&out)?;
    let runner = Runner {
        schism: copy_program(&options.schism, &copies.path().join("schism"))?,
        saboteur: copy_program(&std::env::current_exe()?, &copies.path().join("saboteur"))?,
        // A dry run must not replace a stored run.
        out: if options.dry_run {
            out.join("plans")
        } else {
            out
        },
        seed: options.seed,
        dry_run: options.dry_run,
    };
    let mut cases = shuffled_cases(&matrix.pairs)?;
    cases.retain(|case| !(case.is_twin && options.no_twins));
    if let Some(shard) = options.shard {
        cases = shard.select(cases)?;
    }
    if options.stored
        && let Some(case) = cases.iter().find(|case| !stored::exists(&runner, case))
    {
        println!("{} has no stored run of {}", options.out.display(), case.id);
        return Ok(ExitCode::from(CANNOT_RUN));
    }
    if options.dry_run {
        return Ok(resolve_suites(&runner, &cases).await);
    }
    if options.sample {
        // A long run that starts last would run alone.
        cases.sort_by_key(|case| std::cmp::Reverse(case.expected_seconds()));
    }
    let mut running = stream::iter(&cases)
        .map(async |case| {
            if options.stored {
                stored::check(&runner, case).await
            } else {
                runner.run(case).await
            }
        })
        .buffer_unordered(options.jobs.get());
    let mut reports = Vec::new();
    while let Some(report) = running.next().await {
        let (number, seconds) = (reports.len() + 1, report.took.as_secs());
        println!("[{number}/{}] {report}, {seconds} s", cases.len());
        if !options.keep && !options.stored && report.has_expected_grade() {
            fs::remove_dir_all(&report.dir)?;
        }
        reports.push(report);
    }
    reports.sort_by(|one, other| one.id.cmp(&other.id));
    let summary = Summary {
        reports,
        exclusions: matrix.exclusions,
        is_part: options.sample || options.shard.is_some(),
    };
    if let Some(file) = &options.counts {
        fs::write(file, summary.counts().to_string())?;
    }
    print!("\n{summary}");
    Ok(ExitCode::from(u8::from(
        !summary.failure_reasons().is_empty(),
    )))
}

/// Prints the suites that `schism plan` rejects. A defect run has the same suite as its twin.
async fn resolve_suites(runner: &Runner, cases: &[Case]) -> ExitCode {
    let twins = cases.iter().map(Case::control_case);
    let twins = BTreeMap::from_iter(twins.map(|twin| (twin.id.clone(), twin)));
    let mut rejected = 0;
    for twin in twins.values() {
        let report = runner.run(twin).await;
        if report.exit != Some(0) {
            println!("{}: {}", report.dir.display(), report.sentence);
            rejected += 1;
        }
    }
    println!("{} suites, {rejected} rejected", twins.len());
    ExitCode::from(u8::from(rejected > 0))
}

fn copy_program(from: &Path, to: &Path) -> Result<PathBuf> {
    fs::copy(from, to).map_err(|error| {
        let path = from.display();
        format!("cannot copy {path}: {error}; run `cargo build`, or pass --schism")
    })?;
    Ok(to.to_owned())
}

/// The defect runs and their shared control runs. They are shuffled, because concurrent runs of a
/// busy workload would starve each other of CPU.
fn shuffled_cases(pairs: &[DefectFaultPair]) -> Result<Vec<Case>> {
    let mut twins = BTreeMap::new();
    let mut cases = Vec::new();
    for pair in pairs {
        let case = Case::for_pair(pair)?;
        let twin = case.control_case();
        twins.insert(twin.id.clone(), twin);
        cases.push(case);
    }
    cases.extend(twins.into_values());
    Ok(random::Seed::new(0).dice("order").shuffled(&cases))
}
