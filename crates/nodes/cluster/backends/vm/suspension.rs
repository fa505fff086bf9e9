//! Suspends and resumes a guest by stopping its QEMU process.
//!
//! Unlike QEMU's `stop` command, SIGSTOP leaves the guest's clock sources running. Its timestamps
//! therefore convert as before, and its agent sees the suspension as a gap between heartbeats. The
//! agent does not count that gap as controller silence (`agent/stdio.rs`). A stopped QEMU dies with
//! the sandbox like a running one.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::actions::{ActionReport, Stage};
use crate::clock::monotonic_ns;
use crate::error::{Error, Refusal};
use crate::lock::lock;
use crate::node::Node;
use crate::rhythm::BEAT;

/// How long QEMU's threads may take to stop.
const STOP_LIMIT_NS: u64 = 5_000_000_000;

/// The virtual machine of a node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Guest {
    node: Node,
    pid_file: Arc<File>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    suspensions: Vec<Range<u64>>,
    /// A pending request, and its send time. The agent responds as soon as the guest runs.
    request: Option<(JoinHandle<()>, u64)>,
    /// The period during which the pending request was verified to be unanswered.
    silence: Option<Range<u64>>,
}

impl Guest {
    pub(super) fn open(node: &Node, pid_file: &Path) -> Result<Guest, Error> {
        let pid_file = File::open(pid_file).map_err(Error::io("open QEMU's pid file"))?;
        Ok(Guest {
            node: node.clone(),
            pid_file: Arc::new(pid_file),
            state: Arc::default(),
        })
    }

    /// The periods of the injected suspensions in order, in `CLOCK_MONOTONIC` nanoseconds. An
    /// ongoing one ends at `u64::MAX`.
    #[must_use]
    pub fn suspensions(&self) -> Vec<Range<u64>> {
        lock(&self.state).suspensions.clone()
    }

    /// Runs one stage of a suspension.
    ///
    /// # Errors
    /// [`Error::Refused`] if the stage fails verification; [`Error::Closed`] if QEMU has exited.
    pub async fn suspend(&self, stage: Stage) -> Result<ActionReport, Error> {
        match stage {
            Stage::Prepare | Stage::Arm => Ok("nothing to prepare".to_owned().into()),
            Stage::Install => self.stop().await,
            Stage::Verify => {
                // Long enough for a running agent to respond, and for a stopped one to see a gap.
                sleep(BEAT * 3).await;
                self.verify_unresponsive()
            }
            Stage::Recheck => self.verify_unresponsive(),
            Stage::Heal => self.resume(),
            Stage::VerifyHealed => self.verify_resumed().await,
        }
    }

    async fn stop(&self) -> Result<ActionReport, Error> {
        self.signal(Signal::SIGSTOP)?;
        let from_ns = monotonic_ns();
        lock(&self.state).suspensions.push(from_ns..u64::MAX);
        while !self.is_stopped()? {
            if monotonic_ns() > from_ns + STOP_LIMIT_NS {
                return Err(self.not_verified_error("QEMU did not stop within 5s"));
            }
            sleep(Duration::from_millis(1)).await;
        }
        let node = self.node.clone();
        let request = tokio::spawn(async move { drop(node.probe_count(0).await) });
        lock(&self.state).request = Some((request, monotonic_ns()));
        Ok("all QEMU threads are stopped".to_owned().into())
    }

    fn verify_unresponsive(&self) -> Result<ActionReport, Error> {
        let (now_ns, is_stopped) = (monotonic_ns(), self.is_stopped()?);
        let mut state = lock(&self.state);
        state.silence = match &state.request {
            Some((request, sent_ns)) if is_stopped && !request.is_finished() => {
                Some(*sent_ns..now_ns)
            }
            _ => None,
        };
        let Some(silence) = &state.silence else {
            return Err(self.not_verified_error("the guest ran during the suspension"));
        };
        let ms = (silence.end - silence.start) / 1_000_000;
        Ok(format!("QEMU is stopped, and the guest has not responded for {ms} ms").into())
    }

    fn resume(&self) -> Result<ActionReport, Error> {
        let now_ns = monotonic_ns();
        self.signal(Signal::SIGCONT)?;
        if let Some(last) = lock(&self.state).suspensions.last_mut() {
            last.end = last.end.min(now_ns);
        }
        Ok("QEMU was resumed".to_owned().into())
    }

    /// Checks that the guest responds and that its clock counted the suspension.
    async fn verify_resumed(&self) -> Result<ActionReport, Error> {
        let silence = lock(&self.state).silence.take().unwrap_or_default();
        let gaps = self.node.vitals(silence.start).await?.gaps;
        if silence.is_empty() {
            return Ok("the guest responds".to_owned().into());
        }
        let gap_ns = gaps
            .iter()
            .map(|gap| gap.until_ns - gap.from_ns)
            .max()
            .unwrap_or(0);
        let silent_ns = silence.end - silence.start;
        let (gap_ms, silent_ms) = (gap_ns / 1_000_000, silent_ns / 1_000_000);
        // The rates of the two clocks differ slightly.
        if gap_ns < silent_ns - silent_ns / 1000 {
            let why = format!("the guest's clock counted only {gap_ms} of {silent_ms} ms");
            return Err(self.not_verified_error(&why));
        }
        Ok(ActionReport {
            summary: format!("the guest responds again, after {gap_ms} ms by its own clock"),
            facts: json!({ "gap_ns": gap_ns, "silent_ns": silent_ns }),
        })
    }

    /// QEMU's pid, found as the owner of the lock on its pid file. Unlike the file's content, this
    /// pid is valid in the controller's namespace and is never stale.
    fn pid(&self) -> Result<Pid, Error> {
        let mut owner = libc::flock {
            l_type: libc::F_WRLCK as libc::c_short,
            l_whence: 0,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };
        fcntl(&*self.pid_file, FcntlArg::F_GETLK(&mut owner))
            .map_err(std::io::Error::from)
            .map_err(Error::io("find the QEMU process"))?;
        match owner.l_pid {
            pid @ 1.. => Ok(Pid::from_raw(pid)),
            _ => Err(Error::Closed(self.node.name().to_owned())),
        }
    }

    fn signal(&self, signal: Signal) -> Result<(), Error> {
        kill(self.pid()?, signal)
            .map_err(std::io::Error::from)
            .map_err(Error::io("signal QEMU"))
    }

    fn is_stopped(&self) -> Result<bool, Error> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid()?));
        let threads = threads.map_err(Error::io("list QEMU's threads"))?.flatten();
        Ok(threads
            .filter_map(|thread| fs::read_to_string(thread.path().join("status")).ok())
            .all(|status| status.contains("State:\tT")))
    }

    fn not_verified_error(&self, why: &str) -> Error {
        Error::Refused {
            peer: self.node.name().to_owned(),
            refusal: Refusal::not_verified(why),
        }
    }
}
