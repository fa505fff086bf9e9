//! Puts the program of `--app` beside the cluster that the other arguments name.

use std::os::unix::fs::symlink;
use std::path::Path;

use records::result::Exit;

use super::input::Input;
use crate::commands::cli::AssessArgs;
use crate::commands::{harness_error, load_system, usage_error};
use crate::definitions::application::{DIRECTORY_LINK, Program, variables_of};
use crate::definitions::suite::split_version_unless_dir;
use crate::runner::progress::say;
use deployments::configuration::{Note, NoteKind};

const UNNAMED_UNITS: &str = "`--works` has no group that names the unit of work. Work that is done twice cannot show, \
    nor can a single stale write after a pause.";

/// Refuses the arguments that have no meaning for a program.
pub fn check_arguments(args: &AssessArgs) -> Result<(), Exit> {
    let backend = &args.backend;
    let is_elsewhere = args.attach.is_some()
        || backend.machines.is_some()
        || backend.image.is_some()
        || backend.backend.as_ref().is_some_and(|name| name != "local");
    if is_elsewhere {
        return Err(usage_error(
            "--app is isolated only on the local backend: remove `--backend`, `--image`, `--machines` and `--attach`, or write a system with `schism init --from`",
        ));
    }
    for (flag, is_given) in [
        ("--patch", args.patch.is_some()),
        ("--max-loss", args.max_loss.is_some()),
        ("--client-timeout", args.client_timeout.is_some()),
    ] {
        if is_given {
            return Err(usage_error(format_args!(
                "{flag} is about the cluster itself: remove it, or assess the cluster without --app"
            )));
        }
    }
    Ok(())
}

/// Replaces the system of the input with one that extends it.
pub fn add_to(input: &mut Input, program: &Program, scratch: &Path) -> Result<(), Exit> {
    if input.image.is_some() {
        return Err(usage_error(
            "--app needs a cluster that runs on this host: name its configuration files, or a built-in system such as `redis`",
        ));
    }
    let (name, version) = split_version_unless_dir(Path::new(""), &input.system);
    let cluster = load_system(name)?;
    let mut extends = match cluster.directory() {
        Some(dir) => dir.display().to_string(),
        None => name.to_owned(),
    };
    extends.extend(version.map(|version| format!("@{version}")));
    let definition = program
        .definition(&cluster, &extends)
        .map_err(usage_error)?;
    // An installed version belongs to the name of its system.
    let dir = scratch.join("program").join(cluster.name());
    let write = || {
        std::fs::create_dir_all(&dir)?;
        std::fs::write(dir.join("system.toml"), definition)?;
        symlink(std::env::current_dir()?, dir.join(DIRECTORY_LINK))
    };
    write().map_err(harness_error)?;
    say(&format!(
        "{} gets these variables: {}",
        program.name(),
        variables_of(&cluster).join(", ")
    ));
    if !program.names_units() {
        input.notes.push(Note::new(NoteKind::Limit, UNNAMED_UNITS));
    }
    // A warning about the cluster's own files is no warning about the service.
    input.notes.retain(|note| note.kind != NoteKind::Warning);
    input.system = dir.display().to_string();
    input.cluster = Some(cluster.name().to_owned());
    Ok(())
}
