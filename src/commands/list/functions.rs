//! `schism list functions`: the functions of a Go program that a trigger can name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cluster::go::GoProgram;
use records::result::Exit;

use crate::commands::{CommandResult, load_system, spec_error, usage_error};
use support::output;

/// `name` is a file, a program on the `PATH`, or a system whose installation has Go programs.
pub(super) fn list(name: Option<&str>) -> CommandResult {
    let name = name.ok_or_else(|| {
        usage_error("name a Go program or an installed system, as in `schism list functions etcd`")
    })?;
    let file = Some(PathBuf::from(name)).filter(|file| file.is_file());
    let programs = match file.or_else(|| which::which(name).ok()) {
        Some(file) => vec![
            GoProgram::read(&file)
                .map_err(|why| usage_error(format_args!("{}: {why}", file.display())))?,
        ],
        None => installed_programs(name)?,
    };
    let names = BTreeSet::from_iter(
        programs
            .iter()
            .flat_map(GoProgram::own_functions)
            .map(|it| it.0),
    );
    output::print(String::from_iter(
        names
            .into_iter()
            .map(|it| format!("{}\n", report::printable(it))),
    ));
    Ok(Exit::Passed)
}

fn installed_programs(name: &str) -> Result<Vec<GoProgram>, Exit> {
    let system = load_system(name)?;
    let installation = system.installation(system.defaults()).map_err(spec_error)?;
    let dirs = installation
        .iter()
        .flat_map(|it| ["bin", "build"].map(|dir| it.dir().join(dir)));
    let files = dirs
        .flat_map(|dir| Path::read_dir(&dir))
        .flatten()
        .flatten();
    let programs = Vec::from_iter(files.flat_map(|it| GoProgram::read(&it.path())));
    if programs.is_empty() {
        Err(usage_error(format_args!(
            "{name} has no installed Go program: run `schism install`, or name the program's file"
        )))
    } else {
        Ok(programs)
    }
}
