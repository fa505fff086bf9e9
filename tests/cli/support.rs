//! Runs the real program, as a user would.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The exit code and output of a process.
pub struct ProcessOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// Runs a command, which must exit normally.
pub fn run_to_exit(command: &mut Command) -> ProcessOutput {
    ProcessOutput::from_output(&command.output().expect("the program can be started"))
}

impl ProcessOutput {
    /// Converts the output of a process that exited normally.
    pub fn from_output(output: &Output) -> ProcessOutput {
        ProcessOutput {
            code: output.status.code().expect("no signal ended the program"),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs `schism` in a directory and waits for it.
pub fn schism(dir: impl AsRef<Path>, args: &[&str]) -> ProcessOutput {
    run_to_exit(&mut command(dir, args))
}

/// Prepares `schism` to run in a directory.
pub fn command(dir: impl AsRef<Path>, args: &[&str]) -> Command {
    program_command(dir, env!("CARGO_BIN_EXE_schism"), args)
}

/// Prepares a program to run in a directory.
#[expect(
    clippy::disallowed_methods,
    reason = "tests start the program under test themselves"
)]
pub fn program_command(dir: impl AsRef<Path>, program: &str, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.current_dir(dir).args(args);
    command
}

/// The results directory of a suite's only run.
pub fn suite_run_dir(dir: impl AsRef<Path>, suite: &str) -> PathBuf {
    let batches = std::fs::read_dir(dir.as_ref().join("results").join(suite)).unwrap();
    let batches = batches.map(|entry| entry.unwrap().path());
    let mut batches: Vec<PathBuf> = batches.filter(|path| !path.is_symlink()).collect();
    assert_eq!(batches.len(), 1, "{batches:?}");
    batches.remove(0)
}
