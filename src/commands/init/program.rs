//! `schism init --from ... --app`: the system of a user's program, which extends those of its stores.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use deployments::configuration::{Configuration, SAVED_FILES};
use records::result::Exit;
use systems::System;
use systems::init::{self, Files};
use systems::scratch::Scratch;

use super::{copy_configuration, report_file_error, validate_and_write_files};
use crate::commands::cli::InitArgs;
use crate::commands::stack::{STORES, Stack};
use crate::commands::{spec_error, usage_error};
use crate::definitions::application::{self, DIRECTORY_LINK, Program, Store};

/// The copy of a cluster goes into a subdirectory with the name of its product.
pub fn create(
    dir: &Path,
    mut program: Program,
    sources: &[String],
    args: &InitArgs,
) -> Result<(), Exit> {
    if args.client.is_some() || args.service.len() > 1 {
        return Err(usage_error(
            "--app needs no --client, and its --service is the one service that does the work",
        ));
    }
    let service = args.service.first().map(String::as_str);
    let stack = Stack::read(sources, service, &mut program)?;
    program.copies = args.program.copies(stack.compose.replicas);
    let staging = Scratch::new().map_err(usage_error)?;
    let mut files = Files::new();
    let mut summary = String::new();
    let stores = match &stack.clusters[..] {
        [] if !stack.stores.is_empty() => stack.ordered_stores(Vec::new()),
        [] => return Err(usage_error(format_args!("--app needs --from: {STORES}"))),
        [sources] => {
            let paths = Vec::from_iter(sources.iter().map(PathBuf::from));
            let found = Configuration::read(&paths).map_err(spec_error)?;
            let mut configuration = found.ok_or_else(|| {
                usage_error(format_args!(
                    "--app needs stores that run on this host: {STORES}"
                ))
            })?;
            configuration.choose_version_of_fork();
            let product = configuration.product();
            let (copy, own_summary) = copy_configuration(&configuration, sources, args)?;
            summary = own_summary;
            let staged = staging.path().join(product);
            init::write_files(&staged, &copy.files)
                .map_err(|(path, error)| report_file_error(&path, &error))?;
            for (name, text) in copy.files {
                // An assessment looks for these files in the directory that it is given.
                if SAVED_FILES.contains(&name.as_str()) {
                    files.push((name, text));
                } else {
                    files.push((format!("{product}/{name}"), text));
                }
            }
            let system = System::load(&staged).map_err(spec_error)?;
            let store = Store::new(system, format!("./{product}"));
            stack.ordered_stores(vec![(store, &copy.members)])
        }
        _ => {
            return Err(usage_error(
                "--from has the files of several clusters: copy each with `schism init DIR --from FILES`, and name those directories here",
            ));
        }
    };
    let written = application::write(&program, &stores, staging.path()).map_err(usage_error)?;
    for note in &stack.compose.notes {
        summary += &format!("{}\n", report::printable(&note.to_string()));
    }
    for store in stack
        .compose
        .stores
        .iter()
        .filter(|it| !it.unknown.is_empty())
    {
        let line = format!(
            "{} lacks these settings: {}.",
            store.name,
            store.unknown.join(", ")
        );
        summary += &format!("{}\n", report::printable(&line));
    }
    write(dir, [written.files, files].concat(), &summary)
}

fn write(dir: &Path, files: Files, summary: &str) -> Result<(), Exit> {
    let link = dir.join(DIRECTORY_LINK);
    if link.symlink_metadata().is_ok() {
        return Err(usage_error(format_args!(
            "{}: already exists",
            link.display()
        )));
    }
    let summary = format!(
        "{summary}The link {} leads to the directory in which the program runs.\n",
        link.display()
    );
    validate_and_write_files(dir, files, ".", &summary)?;
    let linked = path_to_current_dir(dir).and_then(|target| symlink(target, &link));
    linked.map_err(|error| report_file_error(&link, &error))
}

/// It is relative if `dir` is below the current directory, so that both can be in one repository.
fn path_to_current_dir(dir: &Path) -> std::io::Result<PathBuf> {
    let current = std::env::current_dir()?.canonicalize()?;
    Ok(match dir.canonicalize()?.strip_prefix(&current) {
        Ok(below) => Path::new(".").join(PathBuf::from_iter(below.components().map(|_| ".."))),
        Err(_) => current,
    })
}
