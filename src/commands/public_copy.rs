//! The steps that publishing a search and publishing sweeps have in common.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use report::printable;
use report::published::SYSTEM_SOURCE;
use report::result::Exit;
use report::results::PUBLISHED;

use super::{harness_error, usage_error};
use crate::base::output;
use crate::base::sharing::host_paths::HostPaths;
use crate::base::sharing::payloads;
use crate::base::sharing::runs::Changes;
use crate::commands::cli::PublishArgs;
use crate::runner::store::copy_tree;

/// The empty directory for the copy, by default with this name. `findings` says what would need
/// `--disclose`. Prints any error.
pub(super) fn destination(
    args: &PublishArgs,
    name: &str,
    findings: Option<&str>,
) -> Result<PathBuf, Exit> {
    if let Some(findings) = findings.filter(|_| !args.disclose) {
        return Err(usage_error(format_args!(
            "{findings}, which may be unreported bugs: publish them with `--disclose`"
        )));
    }
    let default = || PathBuf::from_iter(["results", PUBLISHED, name]);
    let out = args.out.clone().unwrap_or_else(default);
    match out.read_dir().is_ok_and(|mut it| it.next().is_some()) {
        true => Err(usage_error(format_args!(
            "{} is not empty: choose another directory with --out",
            out.display()
        ))),
        false => Ok(out),
    }
}

/// The paths of this host that the `runs` below `dir` may name.
pub(super) fn host_paths(
    dir: &Path,
    runs: &[PathBuf],
    system_dir: Option<String>,
) -> Result<HostPaths, regex::Error> {
    let sources = runs
        .iter()
        .filter_map(|run| fs::read_to_string(dir.join(run).join(SYSTEM_SOURCE)).ok());
    let systems = Vec::from_iter(sources.chain(system_dir).map(PathBuf::from));
    let own = [
        dir.canonicalize().ok(),
        std::env::home_dir(),
        Some(systems::software::cache_home()),
    ];
    HostPaths::new(&systems, &Vec::from_iter(own.into_iter().flatten()))
}

/// Copies the staged files to `out`, and tells the author what to review. `content` is what the
/// runs include besides the system's files.
pub(super) fn deliver(
    staged: &Path,
    out: &Path,
    changes: impl IntoIterator<Item = Changes>,
    content: &str,
) -> Exit {
    if let Err(error) = copy_tree(staged, out) {
        return harness_error(format_args!("{}: {error}", out.display()));
    }
    let mut definitions = BTreeSet::new();
    let mut left_out = BTreeSet::new();
    let mut without_payloads = 0;
    for one in changes {
        without_payloads += one.without_payloads;
        definitions.extend(one.definitions);
        left_out.extend(one.left_out);
    }
    if without_payloads > 0 {
        output::eprintln(payloads::NOTICE);
    }
    for (names, what) in [
        (
            definitions,
            "named a path of this host; readers must fill in their own to run the plans",
        ),
        (
            left_out,
            "is left out, because it has a key, or is binary and has a path of this host",
        ),
    ] {
        for name in names {
            output::eprintln(printable(&format!("warning: {} {what}", name.display())));
        }
    }
    output::eprintln(format_args!(
        "the kept runs include {content} and the system's files; check that they hold no credentials"
    ));
    output::line(out.display());
    Exit::Passed
}
