//! Runs one job in QEMU, from a boot or a snapshot. It blocks its thread, with which QEMU dies.
//! QEMU's files are in memory, so nothing is left on disk either.

mod command;
mod monitor;
mod watchdog;

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Once;
use std::time::Duration;

use cluster::vm::{EMULATOR, die_with_parent};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::time::clock_getcpuclockid;
use nix::unistd::{Pid, getppid, setsid};
use records::result::RunResult;

use self::monitor::Monitor;
use self::watchdog::Watchdog;
use super::archive;
use super::error::ExactError;
use super::image::{DISK, Image};
use super::job::PackedJob;
use super::snapshot::{self, Snapshot};
use crate::run::guest::mailbox::{
    self, Branch, DATA_AT, EXIT_CODE, Inspection, LOG, NEVER, RUN_DIR, Word, phase,
};
use support::output;

const POLL: Duration = Duration::from_millis(25);
const CONSOLE_BYTES_MAX: u64 = 16 << 20;

/// The inputs that determine a run, and where to start and stop.
#[derive(Clone, Copy)]
pub struct Launch<'a> {
    pub image: &'a Image,
    pub job: &'a PackedJob,
    pub branch: Option<Branch>,
    pub inspection: Option<&'a Inspection>,
    /// A snapshot of this job, from before the branch and the inspection.
    pub from: Option<&'a Snapshot>,
}

pub struct Status {
    /// The time of the history, once it has begun.
    pub now_ns: Option<u64>,
    pub successful_operations: u64,
    /// QEMU's CPU time.
    pub cpu: Duration,
}

/// The reply to a [`Status`].
pub enum Order {
    Continue,
    Cancel,
    /// Save a snapshot in this directory, if that is still possible.
    Save(PathBuf),
}

impl Order {
    pub fn cancel_if(is_cancelled: bool) -> Order {
        if is_cancelled {
            Order::Cancel
        } else {
            Order::Continue
        }
    }
}

/// What a guest returned.
pub struct Output {
    pub archive: Vec<u8>,
    /// The guest's last checkpoint.
    pub now_ns: u64,
}

impl Output {
    pub fn file(&self, name: &str) -> &[u8] {
        archive::find(&self.archive, name).unwrap_or_default()
    }

    pub fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(self.file(name)).trim().to_owned()
    }

    /// The result of the run in the guest.
    pub fn result(&self) -> Result<RunResult, ExactError> {
        RunResult::from_json(self.file(&format!("{RUN_DIR}/result.json")))
            .map_err(|_| self.controller_error())
    }

    pub fn controller_error(&self) -> ExactError {
        ExactError::Guest(format!(
            "the controller in the guest exited with status {}{}",
            self.text(EXIT_CODE),
            last_lines(&self.text(LOG))
        ))
    }
}

impl<'a> Launch<'a> {
    /// A whole run without a branch.
    pub fn new(image: &'a Image, job: &'a PackedJob) -> Launch<'a> {
        Launch {
            image,
            job,
            branch: None,
            inspection: None,
            from: None,
        }
    }

    /// Runs the guest to its end, and reports its status to `watch` many times a second.
    pub fn run(self, mut watch: impl FnMut(&Status) -> Order) -> Result<Output, ExactError> {
        let boot = snapshot::after_boot(self.image)?;
        let from = self
            .from
            .map(|it| &it.path)
            .or(boot.exists().then_some(&boot));
        let failed = |error| ExactError::Guest(format!("cannot start QEMU: {error}"));
        let files = Files::create(&self).map_err(failed)?;
        if let Some(path) = from {
            snapshot::restore(path, &files.state)?;
        }
        let (mut qemu, stream) = Qemu::start(self.image, &files).map_err(failed)?;
        let run = || {
            let mut monitor = Monitor::connect(stream)?;
            if from.is_some() {
                monitor.execute_line("loadvm state")?;
            }
            monitor.execute("cont")?;
            let mut watchdog = Watchdog::default();
            let mut saves_boot = from.is_none();
            loop {
                let has_exited = qemu.0.try_wait()?.is_some();
                let phase = files.get(Word::Phase)?;
                if phase == phase::DONE {
                    return files.output().map(Some);
                } else if has_exited || files.console.metadata()?.len() > CONSOLE_BYTES_MAX {
                    return Err(io::Error::other("it stopped before its job was done"));
                }
                let status = Status {
                    now_ns: (phase >= phase::RECORDING).then_some(files.get(Word::NowNs)?),
                    successful_operations: files.get(Word::SuccessfulOperations)?,
                    cpu: qemu.cpu_time()?,
                };
                if let Some(hang) = watchdog.check(files.get(Word::Heartbeat)?, status.cpu, POLL) {
                    return Err(io::Error::other(hang));
                }
                if phase == phase::BOOTED && std::mem::take(&mut saves_boot) {
                    files.save(&mut monitor, |phase, _| {
                        (phase == phase::BOOTED).then(|| boot.clone())
                    })?;
                }
                match watch(&status) {
                    Order::Continue => {}
                    Order::Cancel => return Ok(None),
                    Order::Save(dir) => files.save(&mut monitor, |phase, now_ns| {
                        let is_before_stop = self.inspection.is_none_or(|it| now_ns < it.at_ns);
                        (phase == phase::RECORDING && is_before_stop)
                            .then(|| Snapshot::path_in(&dir, now_ns))
                    })?,
                }
                #[expect(clippy::disallowed_methods, reason = "shared memory has no events")]
                std::thread::sleep(POLL);
            }
        };
        let failed =
            |error| ExactError::Guest(format!("the guest failed: {error}{}", files.console_tail()));
        run().map_err(failed)?.ok_or(ExactError::Cancelled)
    }
}

/// The files that QEMU shares with this process.
struct Files {
    mailbox: File,
    state: File,
    console: File,
}

impl Files {
    fn create(launch: &Launch<'_>) -> io::Result<Files> {
        let create = |name: &str| memfd_create(name, MFdFlags::MFD_CLOEXEC).map(File::from);
        let files = Files {
            mailbox: create("mailbox")?,
            state: create("state")?,
            console: create("console")?,
        };
        files.state.write_all_at(&snapshot::empty_store(), 0)?;
        files.mailbox.set_len(mailbox::BYTES)?;
        let job = launch.job;
        let inspection = serde_json::to_vec(&launch.inspection)?;
        let parts = [
            (Word::InspectionBytes, mailbox::INSPECTION_AT, &inspection),
            (Word::JobBytes, DATA_AT, &job.public),
            (
                Word::PrivateBytes,
                DATA_AT + job.public.len() as u64,
                &job.private,
            ),
        ];
        if inspection.len() as u64 > DATA_AT - mailbox::INSPECTION_AT {
            return Err(io::ErrorKind::ArgumentListTooLong.into());
        }
        for (word, at, bytes) in parts {
            files.mailbox.write_all_at(bytes, at)?;
            files.set(word, bytes.len() as u64)?;
        }
        files.set(Word::Magic, mailbox::MAGIC)?;
        files.set(
            Word::StopAtNs,
            launch.inspection.map_or(NEVER, |it| it.at_ns),
        )?;
        files.set(Word::BranchAtNs, launch.branch.map_or(NEVER, |it| it.at_ns))?;
        files.set(Word::BranchSeed, launch.branch.map_or(0, |it| it.seed))?;
        if let Some(snapshot) = launch.from {
            files.set(Word::Phase, phase::RECORDING)?;
            files.set(Word::NowNs, snapshot.at_ns)?;
        }
        Ok(files)
    }

    fn get(&self, word: Word) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.mailbox.read_exact_at(&mut bytes, word as u64 * 8)?;
        Ok(u64::from_le_bytes(bytes))
    }

    fn set(&self, word: Word, value: u64) -> io::Result<()> {
        self.mailbox
            .write_all_at(&value.to_le_bytes(), word as u64 * 8)
    }

    fn output(&self) -> io::Result<Output> {
        let mut archive =
            vec![0; self.get(Word::OutputBytes)?.min(mailbox::BYTES - DATA_AT) as usize];
        self.mailbox.read_exact_at(&mut archive, DATA_AT)?;
        Ok(Output {
            archive,
            now_ns: self.get(Word::NowNs)?,
        })
    }

    /// Pauses the guest, and saves a snapshot if `path` returns one for its phase and time.
    fn save(
        &self,
        monitor: &mut Monitor,
        path: impl FnOnce(u64, u64) -> Option<PathBuf>,
    ) -> io::Result<()> {
        let paused = monitor.execute("stop");
        let phase = self.get(Word::Phase)?;
        // QEMU may have exited meanwhile.
        if phase == phase::DONE {
            return Ok(());
        }
        paused?;
        if let Some(path) = path(phase, self.get(Word::NowNs)?) {
            monitor.execute_line("savevm state")?;
            monitor.execute("cont")?;
            // A snapshot only saves time, so a full disk is no reason to fail.
            if let Err(error) = snapshot::store(&path_of(&self.state), &path) {
                static WARNING: Once = Once::new();
                let path = path.display();
                WARNING.call_once(|| output::warning(format_args!("cannot save {path}: {error}")));
            }
        }
        monitor.execute("cont").or_else(|error| {
            (self.get(Word::Phase)? == phase::DONE)
                .then_some(())
                .ok_or(error)
        })
    }

    /// What the guest printed before its kernel's panic, or QEMU before its exit.
    fn console_tail(&self) -> String {
        let text = fs::read(path_of(&self.console)).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        last_lines(
            text.split("Kernel panic - not syncing: Attempted to kill init")
                .next()
                .unwrap_or_default(),
        )
    }
}

fn last_lines(text: &str) -> String {
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    String::from_iter(
        lines[lines.len().saturating_sub(6)..]
            .iter()
            .map(|line| format!("\n  {line:.300}")),
    )
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// A QEMU process, which is killed on drop.
struct Qemu(Child);

impl Qemu {
    /// Also returns the connection to its monitor.
    fn start(image: &Image, files: &Files) -> io::Result<(Qemu, UnixStream)> {
        let [mailbox, state, console] = [&files.mailbox, &files.state, &files.console].map(path_of);
        let paths = command::Files {
            mailbox: &mailbox,
            state: &state,
            console: &console,
        };
        let (ours, theirs) = UnixStream::pair()?;
        #[expect(clippy::disallowed_methods, reason = "the nodes are inside it")]
        let mut command = Command::new(EMULATOR);
        command
            .args(command::arguments(
                &image.dir,
                image.dir.join(DISK).metadata()?.len(),
                &paths,
            ))
            // QEMU would prefer firmware in its working directory.
            .current_dir(&image.dir)
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(File::options().append(true).open(&console)?);
        let parent = Pid::this();
        let detach = move || {
            // Ctrl-C must reach only this process.
            setsid()?;
            die_with_parent()?;
            (getppid() == parent)
                .then_some(())
                .ok_or(io::ErrorKind::Interrupted.into())
        };
        // SAFETY: the closure makes system calls only; it neither allocates nor takes a lock.
        unsafe { command.pre_exec(detach) };
        Ok((Qemu(command.spawn()?), ours))
    }

    fn cpu_time(&self) -> io::Result<Duration> {
        Ok(clock_getcpuclockid(Pid::from_raw(self.0.id() as i32))?
            .now()?
            .into())
    }
}

impl Drop for Qemu {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
