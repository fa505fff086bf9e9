//! The subcommands. Each takes its arguments, calls into the rest of the controller and returns an
//! exit code.

mod adhoc;
pub mod assess;
pub mod bench;
pub mod capture;
pub mod check;
pub mod clean;
pub mod cli;
pub mod client;
pub mod client_test;
pub mod completion;
pub mod control;
pub mod docs;
pub mod doctor;
pub mod exec;
pub mod explore;
pub mod image;
pub mod init;
pub mod install;
pub mod list;
pub mod manual;
pub mod merge;
pub mod plan;
pub mod power;
mod prepare;
pub mod prune;
pub mod publish;
pub mod render;
pub mod replay;
mod result_dirs;
pub mod run;
pub mod schema;
pub mod serve;
pub mod shrink;
mod stack;
pub mod sweep;
pub mod trends;
pub mod up;
mod violating_plan;

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use records::result::{Exit, Known};
use report::terminal;
use systems::System;
use systems::encryption::{self, KEY_VARIABLE};

use crate::definitions::suite::{self, Suite};
use crate::exact::error::ExactError;
use privacy::arguments::encrypt_parameters;
use support::output;

/// The exit code of a command; `Err` if it stopped early, after printing the reason.
pub type CommandResult = Result<Exit, Exit>;

/// Prints an error, and returns the exit code for invalid input.
pub fn usage_error(error: impl Display) -> Exit {
    output::error(error);
    Exit::Usage
}

/// Prints an error, and returns the exit code for a harness failure.
pub fn harness_error(error: impl Display) -> Exit {
    output::error(error);
    Exit::Harness
}

/// Prints an error of an exact run or a replay, and returns its exit code.
fn exact_error(error: ExactError) -> Exit {
    let text = error.to_string();
    let mut lines = text.lines();
    output::error(lines.next().unwrap_or_default());
    lines.map(report::printable).for_each(output::eprintln);
    error.exit()
}

/// The exit code for the result of a program. An error is printed as a harness failure.
pub fn exit_code_of(result: Result<(), impl Display>) -> Exit {
    result.map_or_else(harness_error, |()| Exit::Passed)
}

/// Parses the duration given for a flag, and prints its error.
fn parse_duration_flag(flag: &str, text: Option<&str>) -> Result<Option<Duration>, Exit> {
    let parsed = text
        .map(|it| params::parse_duration(it).map(Duration::from_nanos))
        .transpose();
    parsed.map_err(|error| usage_error(format_args!("{flag}: {error}")))
}

/// Parses the time limit given for a flag, which must not be zero, and prints its error.
fn parse_time_limit(flag: &str, text: &str) -> Result<Duration, Exit> {
    let limit = parse_duration_flag(flag, Some(text))?.filter(|it| !it.is_zero());
    limit.ok_or_else(|| {
        usage_error(format_args!(
            "{flag}: the command needs time; try `{flag}=10m`"
        ))
    })
}

/// A flag with each of its values, as a user would type them.
fn written_flags(flag: &str, values: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    let write = |value: String| format!("--{flag} {}", params::shell::quote(&value));
    values.into_iter().map(|it| write(it.to_string())).collect()
}

/// Refuses to write a file whose encrypted values no later command could read.
fn require_stored_key() -> Result<(), Exit> {
    if encryption::is_key_stored() {
        return Ok(());
    }
    Err(usage_error(format_args!(
        "private values are stored encrypted, but {}",
        encryption::why_key_is_not_stored()
    )))
}

/// Tells the user what another host needs to run a file with encrypted values.
fn how_to_decrypt(file: &str) -> String {
    format!(
        "Values that may be secrets are encrypted in {file}. On another host, set {KEY_VARIABLE} to the content of {}.",
        encryption::key_path().display()
    )
}

/// Reads the known violations of `--known`, and warns of those that have expired, which it leaves out.
fn load_known(path: Option<&Path>, cell: &suite::Cell) -> Result<Vec<Known>, Exit> {
    let mut known = path
        .map_or(Ok(Vec::new()), |it| suite::load_known(it, cell))
        .map_err(spec_error)?;
    let today = records::results::wall_clock().date_naive();
    for it in known.extract_if(.., |it| it.expires < today) {
        output::warning(format_args!(
            "the known violation {} expired on {}, and counts as new",
            it.fingerprint, it.expires
        ));
    }
    Ok(known)
}

/// Parses the values of a repeated flag `NAME=VALUE`, and prints any error.
fn parse_params(given: &[String], flag: &str) -> Result<params::Params, Exit> {
    let parse = |text: &String| {
        let (name, value) =
            adhoc::parse_setting(text).map_err(|why| usage_error(format_args!("{flag}: {why}")))?;
        Ok((name.to_owned(), serde_json::json!(value)))
    };
    given.iter().map(parse).collect()
}

/// Like [`parse_params`], for the parameters of a system. The private ones are encrypted.
fn parse_system_params(
    system: &System,
    given: &[String],
    flag: &str,
) -> Result<params::Params, Exit> {
    let encrypted = encrypt_parameters(system, &parse_params(given, flag)?);
    encrypted.map_err(|why| usage_error(format_args!("{flag}: {why}")))
}

/// Reads a suite file, and prints its error if it is invalid.
fn read_suite(spec: &Path) -> Result<Suite, Exit> {
    suite::load(spec).map_err(spec_error)
}

/// Prints an error with its location, and returns the exit code for it.
fn spec_error(error: params::SpecError) -> Exit {
    let selects_nothing = error.selects_nothing;
    let exit = suite::print_error(error);
    if selects_nothing { Exit::Nothing } else { exit }
}

/// Whether the argument names a system's directory. A built-in system takes precedence over a
/// directory of the same name without a `system.toml`.
fn is_system_dir(system: &str) -> bool {
    let dir = Path::new(system);
    dir.is_dir() && (systems::find(system).is_none() || dir.join("system.toml").is_file())
}

/// Loads the system that an argument names, with its `@VERSION`, and prints any error.
fn load_system(argument: &str) -> Result<Arc<System>, Exit> {
    let (name, version) = suite::split_version_unless_dir(Path::new(""), argument);
    let system = if is_system_dir(name) || name.contains('/') {
        System::load(Path::new(name)).map_err(spec_error)?
    } else {
        systems::find(name).ok_or_else(|| {
            let known = systems::names();
            usage_error(params::Error::unknown("system", name, known))
        })?
    };
    match version {
        Some(version) => system.at_version(version).map_err(usage_error),
        None => Ok(system),
    }
}

/// Prints a table that fits the terminal's width.
fn print_table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    output::print(terminal::table(head, rows, terminal::width()));
}
