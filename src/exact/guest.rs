//! The guest's first process. It reads the job, starts the controller, and returns the output. If the
//! controller stops itself, it inspects the nodes instead of waiting.

mod controller;
mod inspect;

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};

use cluster::vm::{VIRTUAL_TIME, mount_kernel_filesystems};
use nix::sys::time::TimeSpec;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::time::{ClockId, clock_settime};

use super::archive;
use super::contents::{EXECUTABLE, TOOLS};
use super::job::{JOB_DIR, Job};
use crate::run::guest::device;
use crate::run::guest::device::Mailbox;
use crate::run::guest::mailbox::{self, DATA_AT, EXIT_CODE, LOG, Word, phase};
use support::output;

/// The hidden subcommand of all processes in this module.
const SUBCOMMAND: &str = "exact-guest";
/// The directory that the guest returns.
const OUTPUT_DIR: &str = "/run/output";
/// Reading the clock this often gives the host time for a snapshot that has not seen the job.
const BOOT_PAUSE_READS: u32 = 300_000;

/// Runs a process of the guest, if the command line names one.
pub fn dispatch() -> Option<ExitCode> {
    let mut args = std::env::args_os()
        .skip(1)
        .map(|arg| arg.to_string_lossy().into_owned());
    args.next().filter(|first| first == SUBCOMMAND)?;
    let is_in_guest = std::env::var_os(VIRTUAL_TIME).is_some();
    let result = match args.next().filter(|_| is_in_guest).as_deref() {
        Some("init") if std::process::id() == 1 => init().map(|()| 0),
        Some("controller") => controller::main(),
        Some("node") => inspect::main_on_node(&Vec::from_iter(args)),
        _ => {
            output::error("exact-guest is an internal command that only schism runs");
            Ok(2)
        }
    };
    Some(
        result
            .map_err(output::error)
            .unwrap_or(support::error::FAILED)
            .into(),
    )
}

fn init() -> io::Result<()> {
    mount_kernel_filesystems()?;
    let mailbox = Mailbox::open(mailbox::BYTES)?;
    if !mailbox.is_genuine() {
        return Err(io::Error::other("this is not an exact guest"));
    }
    mailbox.set(Word::Phase, phase::BOOTED);
    for _ in 0..BOOT_PAUSE_READS {
        std::hint::black_box(cluster::clock::monotonic_ns());
    }
    mailbox.set(Word::Phase, phase::STARTING);
    let public = mailbox.get(Word::JobBytes);
    for (at, bytes) in [
        (DATA_AT, public),
        (DATA_AT + public, mailbox.get(Word::PrivateBytes)),
    ] {
        archive::unpack(&mailbox.read(at, bytes)?, "", Path::new(JOB_DIR))?;
    }
    let job = Job::read()?;
    device::seed_kernel(job.entropy)?;
    clock_settime(ClockId::CLOCK_REALTIME, TimeSpec::new(job.unix_time, 0))?;
    let dir = Path::new(OUTPUT_DIR);
    fs::create_dir(dir)?;
    let log = File::create(dir.join(LOG))?;
    let mut command = guest_command(EXECUTABLE);
    command
        .args([SUBCOMMAND, "controller"])
        .stdout(log.try_clone()?)
        .stderr(log);
    let code = wait_for_exit(command.spawn()?.id())?;
    mailbox.set(Word::Phase, phase::FINISHING);
    let output = match code {
        Some(code) => {
            fs::write(dir.join(EXIT_CODE), code.to_string())?;
            archive::pack(dir)?
        }
        None => inspect::inspect(&mailbox)?,
    };
    mailbox.write(DATA_AT, &output)?;
    mailbox.set(Word::OutputBytes, output.len() as u64);
    mailbox.set(Word::Phase, phase::DONE);
    Ok(())
}

/// Reaps orphans until this child exits, and returns its exit code; `None` if it stops instead.
fn wait_for_exit(child: u32) -> io::Result<Option<i32>> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WUNTRACED))? {
            status if status.pid().is_none_or(|pid| pid.as_raw() as u32 != child) => {}
            WaitStatus::Exited(_, code) => return Ok(Some(code)),
            WaitStatus::Signaled(_, signal, _) => return Ok(Some(128 + signal as i32)),
            _ => return Ok(None),
        }
    }
}

/// A command with the environment of the guest's programs.
fn guest_command(program: &str) -> Command {
    #[expect(
        clippy::disallowed_methods,
        reason = "there is no agent above the controller"
    )]
    let mut command = Command::new(program);
    let path = format!("/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{TOOLS}");
    command.env("PATH", path).env("HOME", "/root");
    command
}
