//! `schism init --from ... --app`: the system of a user's program, which extends that of its cluster.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use records::result::Exit;
use systems::System;
use systems::init::{self, Files};
use systems::scratch::Scratch;

use super::{report_file_error, validate_and_write_files};
use crate::commands::{spec_error, usage_error};
use crate::definitions::application::{DIRECTORY_LINK, Program};
use deployments::configuration::SAVED_FILES;

pub fn write_beside_built_in(
    dir: &Path,
    program: &Program,
    cluster: &System,
    name: &str,
) -> Result<(), Exit> {
    let definition = program.definition(cluster, name).map_err(usage_error)?;
    write(dir, vec![("system.toml".to_owned(), definition)], "")
}

/// The copy of the cluster goes into a subdirectory with the name of its product.
pub fn write_beside_copy(
    dir: &Path,
    program: &Program,
    product: &str,
    copy: Files,
    summary: &str,
) -> Result<(), Exit> {
    let staging = Scratch::new().map_err(usage_error)?;
    let staged = staging.path().join(product);
    init::write_files(&staged, &copy).map_err(|(path, error)| report_file_error(&path, &error))?;
    let cluster = System::load(&staged).map_err(spec_error)?;
    let definition = program
        .definition(&cluster, &format!("./{product}"))
        .map_err(usage_error)?;
    let mut files = vec![("system.toml".to_owned(), definition)];
    for (name, text) in copy {
        // An assessment looks for these files in the directory that it is given.
        let is_inherited = !SAVED_FILES.contains(&name.as_str());
        files.push((
            if is_inherited {
                format!("{product}/{name}")
            } else {
                name
            },
            text,
        ));
    }
    write(dir, files, summary)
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
