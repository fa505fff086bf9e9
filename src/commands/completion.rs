//! Shell completion of registry names and of the cells of the suite on the command line. The shell
//! calls schism for the candidates, so they are never out of date.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap::Command;
use clap_complete::engine::{CompletionCandidate, PathCompleter, ValueCompleter};
use clap_complete::env::{CompleteEnv, Shells};
use records::result::Exit;

use crate::commands::manual;
use crate::definitions::backend;
use crate::definitions::suite;
use crate::definitions::suite::built_in::SUITES;
use support::output;

/// The environment variable with which a shell requests completions.
const COMPLETE_VARIABLE: &str = "COMPLETE";

/// Prints completions and exits if a shell requested them. Call it before starting any threads.
pub fn complete_if_requested(command: fn() -> Command) {
    if std::env::var_os(COMPLETE_VARIABLE).is_some() {
        CompleteEnv::with_factory(command)
            .var(COMPLETE_VARIABLE)
            .complete();
    }
}

/// Prints the script that registers completions with a shell.
pub fn print_registration_script(shell: clap_complete::Shell) -> Exit {
    let own = cluster::own_program().unwrap_or_else(|_| "schism".into());
    let own = own.to_string_lossy();
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let written = shells.completer(&shell.to_string()).map(|shell| {
        shell.write_registration(COMPLETE_VARIABLE, "schism", "schism", &own, &mut script)
    });
    match written {
        Some(Ok(())) => {
            output::print(String::from_utf8_lossy(&script));
            Exit::Passed
        }
        _ => {
            output::error(format_args!("cannot generate completions for {shell}"));
            Exit::Usage
        }
    }
}

fn to_candidates<'a>(
    rows: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<CompletionCandidate> {
    let candidate = |(name, about): (&str, &str)| {
        CompletionCandidate::new(name).help((!about.is_empty()).then(|| about.to_owned().into()))
    };
    rows.into_iter().map(candidate).collect()
}

/// All checkers.
pub fn checkers() -> Vec<CompletionCandidate> {
    to_candidates(
        checkers::CHECKERS
            .iter()
            .map(|item| (item.name(), item.promise())),
    )
}

/// All workloads.
pub fn workloads() -> Vec<CompletionCandidate> {
    to_candidates(
        workloads::WORKLOADS
            .iter()
            .map(|item| (item.name(), item.about())),
    )
}

/// All faults.
pub fn faults() -> Vec<CompletionCandidate> {
    to_candidates(
        nemeses::FAULTS
            .iter()
            .map(|item| (item.name(), item.about())),
    )
}

/// The systems that come with schism.
pub fn systems() -> Vec<CompletionCandidate> {
    to_candidates(systems::names().map(|name| (name, "")))
}

/// Built-in systems and files, for `init --from`.
pub fn init_sources(current: &OsStr) -> Vec<CompletionCandidate> {
    let mut all = systems();
    let prefix = current.as_encoded_bytes();
    all.retain(|system| system.get_value().as_encoded_bytes().starts_with(prefix));
    all.extend(PathCompleter::file().complete(current));
    all
}

/// All backends.
pub fn backends() -> Vec<CompletionCandidate> {
    to_candidates(backend::BACKENDS.iter().map(|&name| (name, "")))
}

/// All pages of the documentation.
pub fn topics() -> Vec<CompletionCandidate> {
    to_candidates(manual::PAGES.iter().map(|page| (page.topic, page.about)))
}

/// Files, and the names of the suites that come with schism.
pub fn suites(current: &OsStr) -> Vec<CompletionCandidate> {
    let prefix = current.to_string_lossy();
    let names = SUITES.iter().map(|(name, _)| (*name, ""));
    let names = names.filter(|(name, _)| name.starts_with(&*prefix));
    let is_spec = |path: &Path| path.extension() == Some(OsStr::new("toml"));
    let mut all = PathCompleter::file().filter(is_spec).complete(current);
    all.extend(to_candidates(names));
    all
}

/// The names in the category that follows `schism list` on the command line.
pub fn list_item_names() -> Vec<CompletionCandidate> {
    let words = command_line();
    let after = words.iter().position(|word| word == "list");
    let what = after.and_then(|list| words.get(list + 1));
    match what.map(String::as_str) {
        Some("checkers") => checkers(),
        Some("faults") => faults(),
        Some("workloads") => workloads(),
        Some("systems") => systems(),
        Some("suites") => to_candidates(SUITES.iter().map(|(name, _)| (*name, ""))),
        _ => Vec::new(),
    }
}

/// The cells of the suite on the command line.
pub fn cells() -> Vec<CompletionCandidate> {
    let mut suites = command_line().into_iter().filter_map(|word| {
        let path = PathBuf::from(word);
        let is_suite = path.is_file() || suite::built_in::find(&path).is_some();
        is_suite.then(|| suite::load(&path).ok())?
    });
    let cells = suites.next().map(|suite| suite.cells).unwrap_or_default();
    to_candidates(
        cells
            .iter()
            .map(|cell| (cell.id.as_str(), cell.system.name())),
    )
}

/// The words of the command line being completed, without the program name.
fn command_line() -> Vec<String> {
    let words = std::env::args().skip_while(|word| word != "--");
    words.skip(2).collect()
}
