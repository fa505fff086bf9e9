//! `schism replay`: replays an exact run, looks inside it, or exports it.

use std::io::Write;
use std::path::Path;

use anyhow::{anyhow, bail};
use params::format_ns;
use records::result::Exit;

use super::exact_error;
use crate::commands::cli::ReplayArgs;
use crate::exact::error::{ExactError, error_at};
use crate::exact::record::{self, ExactRun};
use crate::exact::replay::Replay;
use crate::exact::{bundle, host};
use crate::run::guest::mailbox::Inspection;
use support::error::FAILED;
use support::error::error_text;
use support::{interrupt, output};

/// Returns the exit code: with a command, that of the command.
pub async fn replay(args: ReplayArgs) -> u8 {
    let interrupt = interrupt::listen();
    match replay_or_export(&args, &|| interrupt.borrow().is_some()) {
        Ok(code) => code,
        Err(error) => match interrupt.borrow().unwrap_or_else(|| exact_error(error)) {
            Exit::Usage | Exit::Harness if !args.command.is_empty() => FAILED,
            exit => exit as u8,
        },
    }
}

fn replay_or_export(args: &ReplayArgs, is_cancelled: &dyn Fn() -> bool) -> Result<u8, ExactError> {
    for path in args.out.iter().chain(&args.export) {
        if path.symlink_metadata().is_ok() {
            return Err(ExactError::Refused(format!(
                "{} exists: choose a new name",
                path.display()
            )));
        }
    }
    let run = if args.run.is_file() {
        bundle::read(&args.run, is_cancelled)?
    } else {
        ExactRun::read(&args.run)?
    };
    let import_image = || {
        if args.run.is_file() {
            bundle::import_image(&args.run, &run.record.image, is_cancelled)
        } else {
            Ok(())
        }
    };
    if let Some(file) = &args.export {
        import_image()?;
        bundle::review(&run, &args.run, &args.include)?;
        let outcome = if args.dry_run {
            "not written, because this is a dry run".to_owned()
        } else {
            format!("{} MiB", bundle::export(&run, file)?)
        };
        output::line(format_args!("{}: {outcome}", file.display()));
        return Ok(0);
    }
    let installed = host::qemu_version()?;
    if installed != run.record.qemu && !args.any_qemu {
        let recorded = run.record.qemu.clone();
        return Err(ExactError::OtherQemu {
            recorded,
            installed,
        });
    }
    import_image()?;
    let replay = Replay::new(&run, is_cancelled)?;
    match &args.at {
        Some(at) => inspect(&replay, at, args),
        None => replay_to_end(&replay, args.out.as_deref()).map(|()| 0),
    }
}

fn replay_to_end(replay: &Replay<'_>, out: Option<&Path>) -> Result<(), ExactError> {
    let replayed = replay.run_to_end()?;
    let events = report::plural(replay.history.len() as u64, "event");
    output::line(format_args!(
        "identical: {events} in {}",
        format_ns(replay.end_ns())
    ));
    output::line(report::printable(&replayed.result()?.sentence));
    if let Some(dir) = out {
        std::fs::create_dir_all(dir).map_err(error_at(dir))?;
        let result = replay.run.store(&replayed, dir)?;
        record::conclude(dir, result);
        output::line(dir.join("report.html").display());
    }
    Ok(())
}

fn inspect(replay: &Replay<'_>, at: &str, args: &ReplayArgs) -> Result<u8, ExactError> {
    let nodes = &replay.run.record.nodes;
    if let Some(node) = args.node.as_ref().filter(|node| !nodes.contains(node)) {
        return Err(ExactError::Refused(format!(
            "--node: unknown node `{node}`; the nodes are {}",
            nodes.join(", ")
        )));
    }
    let count = if args.command.is_empty() {
        nodes.len()
    } else {
        1
    };
    let inspection = Inspection {
        at_ns: parse_moment(replay, at)
            .map_err(|why| ExactError::Refused(error_text(why.context("--at"))))?,
        nodes: (args.node.clone()).map_or_else(
            || Vec::from_iter(nodes.iter().take(count).cloned()),
            |node| vec![node],
        ),
        command: args.command.clone(),
    };
    let found = replay.inspect(&inspection)?;
    let seconds = found.at_ns as f64 / 1e9;
    output::eprintln(format_args!(
        "stopped at {seconds:.6}s; the history up to there is identical"
    ));
    output::print_bytes(&found.stdout);
    // A failure to write to standard error cannot be reported.
    let _ = std::io::stderr().write_all(&found.stderr);
    Ok(found.code)
}

/// The time in the history that an event number or a duration names.
fn parse_moment(replay: &Replay<'_>, text: &str) -> anyhow::Result<u64> {
    let history = &replay.history;
    let at_ns = match text.parse::<usize>() {
        Ok(event) if event < history.len() => history.event(event).time(),
        Ok(event) => {
            let last = history.len().saturating_sub(1);
            bail!("there is no event {event}; the last is {last}");
        }
        Err(_) => params::parse_duration(text).map_err(|_| {
            anyhow!("expected a time such as 9.5s or an event number, found `{text}`")
        })?,
    };
    if at_ns <= replay.end_ns() {
        Ok(at_ns)
    } else {
        Err(anyhow!(
            "the history ends at {}",
            format_ns(replay.end_ns())
        ))
    }
}
