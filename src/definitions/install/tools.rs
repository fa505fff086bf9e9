//! Runs package managers for one installation, and shows their progress.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::error::{InstallError, io_error_at};
use support::output;

/// The number of output lines in an error.
const ERROR_LINES: usize = 8;
const LINE_CHARS: usize = 400;

/// The directory of an installation in progress.
pub(super) struct Workspace<'a> {
    pub label: &'a str,
    pub dir: PathBuf,
    pub lock: &'a File,
    /// The interpreter that the client's command names by its path, and that must load the wheels.
    pub python: Option<&'a str>,
}

/// A command for the first of these programs that is on the PATH.
pub(super) fn find(names: &[&str], remedy: &'static str) -> Result<Command, InstallError> {
    let exists = |name: &&&str| which::which(name).is_ok();
    #[expect(
        clippy::disallowed_methods,
        reason = "a package manager runs on no node"
    )]
    let command = names.iter().find(exists).map(Command::new);
    command.ok_or_else(|| InstallError::MissingTool {
        tool: names[0].to_owned(),
        remedy,
    })
}

impl Workspace<'_> {
    /// Runs one step of the installation, and returns its output.
    pub(super) fn run(&self, step: &str, command: &mut Command) -> Result<String, InstallError> {
        output::eprintln(format_args!("{}: {}", self.label, report::printable(step)));
        let style = ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}");
        let bar = ProgressBar::new_spinner().with_style(style.expect("a valid template"));
        bar.enable_steady_tick(Duration::from_millis(100));
        let mut lines = Vec::new();
        let mut run = || {
            let (reader, writer) = std::io::pipe()?;
            // A package manager that outlives a killed schism keeps the lock through its input.
            command.stdin(self.lock.try_clone()?);
            let child = command.stdout(writer.try_clone()?).stderr(writer).spawn();
            // The pipe ends only when the command's copies of it are closed too.
            command
                .stdout(std::process::Stdio::null())
                .stderr(std::process::Stdio::null());
            let mut child = child?;
            for line in BufReader::new(reader).split(b'\n') {
                let line = report::printable(&String::from_utf8_lossy(&line?)).to_string();
                bar.set_message(line.clone());
                lines.push(line);
            }
            child.wait()
        };
        let status = run();
        bar.finish_and_clear();
        match status.map_err(io_error_at(Path::new(command.get_program())))? {
            status if status.success() => Ok(lines.join("\n")),
            status => Err(InstallError::Step {
                step: format!("{step} ({status})"),
                output: summarize_failure(&lines),
            }),
        }
    }

    /// Links the files of a subdirectory into `bin`, if it exists.
    pub(super) fn link_programs(&self, subdirectory: &str) -> Result<(), InstallError> {
        let entries = fs::read_dir(self.dir.join(subdirectory));
        for entry in entries.into_iter().flatten().flatten() {
            let link = self.dir.join("bin").join(entry.file_name());
            let target = Path::new("..").join(subdirectory).join(entry.file_name());
            if link.symlink_metadata().is_err() {
                symlink(target, &link).map_err(io_error_at(&link))?;
            }
        }
        Ok(())
    }
}

/// The lines that explain a failure: Maven's first error, which generic advice follows, or else the
/// last lines.
fn summarize_failure(lines: &[String]) -> String {
    let lines = Vec::from_iter(lines.iter().filter(|line| !line.trim().is_empty()));
    let shown = match lines.iter().position(|line| line.starts_with("[ERROR]")) {
        Some(first) => &lines[first..=first],
        None => &lines[lines.len().saturating_sub(ERROR_LINES)..],
    };
    let shown = shown.iter().map(|line| format!("    {line:.LINE_CHARS$}"));
    Vec::from_iter(shown).join("\n")
}
