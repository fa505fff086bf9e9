//! `schism bench startup`: measures the time from starting `schism run` to the first successful
//! operation on conclave.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use records::result::RunResult;
use records::results::wall_clock;

use support::error::Failure;
use support::output;

const SUITE: &str = r#"
name = "startup"
[[cell]]
id = "startup"
system = "conclave"
workload = "register"
time-limit = "1s"
"#;

/// Arguments of `schism bench startup`.
#[derive(Debug, clap::Args)]
pub struct StartupArgs {
    /// The backend to run on: local, docker, podman, vm or ssh.
    #[arg(long, value_name = "NAME")]
    backend: Option<String>,
    /// The container or VM image for all nodes.
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
    /// A file that lists the hosts for the ssh backend.
    #[arg(long, value_name = "FILE")]
    machines: Option<PathBuf>,
    /// The number of runs.
    #[arg(long, default_value_t = 5, value_name = "TIMES", value_parser = clap::value_parser!(u16).range(1..))]
    repeat: u16,
}

/// Runs the benchmark and prints the results.
pub async fn measure(args: &StartupArgs) -> Result<(), Failure> {
    let mut times_ms = Vec::new();
    for number in 1..=args.repeat {
        let dir = tempfile::tempdir()?;
        let began = wall_clock();
        let run_dir = run_in_subprocess(args, dir.path()).await?;
        let result = std::fs::read(run_dir.join("result.json"))?;
        let result = RunResult::from_json(&result)?;
        let read = history::read_path(&run_dir.join("history.jsonl"))?;
        let first_ns = read
            .history
            .ops()
            .filter(|op| op.is_ok())
            .filter_map(|op| op.end())
            .min();
        let (zero, first_ns) = result
            .clock_zero
            .zip(first_ns)
            .ok_or_else(|| anyhow!("no operation succeeded"))?;
        let total_ms = (zero - began).num_milliseconds() + (first_ns / 1_000_000) as i64;
        let stages = result
            .harness
            .iter()
            .take_while(|stage| stage.name != "drive");
        let stages: Vec<String> = stages
            .map(|stage| format!("{} {}", stage.name, stage.took_ms))
            .collect();
        output::line(format_args!(
            "run {number} on {}, {} nodes: {total_ms} ms (preflight {}, {})",
            result.backend,
            result.nodes.len(),
            (result.started - began).num_milliseconds(),
            stages.join(", ")
        ));
        times_ms.push(total_ms);
    }
    times_ms.sort_unstable();
    let last = times_ms.len() - 1;
    output::line(format_args!(
        "time to first operation: median {} ms, range {} to {} ms",
        (times_ms[last / 2] + times_ms[last.div_ceil(2)]) / 2,
        times_ms[0],
        times_ms[last]
    ));
    Ok(())
}

/// Runs the suite in a new process, and returns the run's directory.
async fn run_in_subprocess(args: &StartupArgs, dir: &Path) -> Result<PathBuf, Failure> {
    let suite = dir.join("startup.toml");
    std::fs::write(&suite, SUITE)?;
    #[expect(
        clippy::disallowed_methods,
        reason = "the controller's own startup is measured"
    )]
    let mut command = tokio::process::Command::new(cluster::own_program()?);
    command.arg("run").arg(suite).arg("--results").arg(dir);
    command.args(args.backend.iter().map(|name| format!("--backend={name}")));
    command.args(args.image.iter().map(|name| format!("--image={name}")));
    if let Some(file) = &args.machines {
        command.arg("--machines").arg(file);
    }
    let output = command.kill_on_drop(true).output().await?;
    let printed = [output.stderr, output.stdout].concat();
    let printed = String::from_utf8_lossy(&printed);
    let printed = printed.trim().trim_start_matches("error: ").to_owned();
    match output.status.code() {
        // A run this short may be inconclusive.
        Some(0 | 3) => Ok(dir.join("startup/latest/startup")),
        Some(2) => Err(Failure::usage(anyhow!(printed))),
        _ => Err(anyhow!(printed).into()),
    }
}
