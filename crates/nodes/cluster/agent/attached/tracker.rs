//! Tracks an attached service, and distinguishes faults from outside interference.

use std::fs;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use nix::sys::signal::Signal;

use super::control::{LIMIT, ServiceController, current_process_state, processes_with_descendants};
use super::restore::RestorePlanFile;
use super::resume::ResumeOnExit;
use super::shell::Shell;
use crate::agent::tree::{parse_oom_kills, status_field};
use crate::attachment::UNKNOWN_EXIT;
use crate::channel::ChannelEnd;
use crate::clock::monotonic_ns;
use crate::error::{Refusal, RefusalKind};
use crate::evidence::{KillEvidence, ProcessState};
use crate::lock::lock;
use crate::protocol::{AgentEvent, Exit, NodeEventKind};

const WATCH_EVERY: Duration = Duration::from_millis(20);
/// The longest `grace` of any fault. A fault kills the service when its grace period expires.
const GRACE_MAX: Duration = Duration::from_secs(600);

/// An attached service. Methods that run its scripts block.
pub(crate) struct AttachedService {
    control: ServiceController,
    shell: Shell,
    plan: RestorePlanFile,
    wire: Arc<ChannelEnd>,
    state: Mutex<State>,
    /// Locked while a control script runs; true once scripts are no longer allowed.
    is_released: Mutex<bool>,
    resumers: Mutex<Vec<ResumeOnExit>>,
}

#[derive(Default)]
struct State {
    /// The main process, until its exit is reported.
    main: Option<ProcessState>,
    /// The process tree's roots: the main process and, after a signal, children it may orphan.
    roots: Vec<ProcessState>,
    /// The signal with which a fault stopped the service, until it is started again.
    stopped_by: Option<Signal>,
    is_paused: bool,
    /// The host's OOM kill count when the main process was found.
    oom_kills: Option<u64>,
    /// The reason that the run cannot continue, if any.
    problem: Option<String>,
}

impl AttachedService {
    pub(super) fn new(
        control: ServiceController,
        main: ProcessState,
        shell: Shell,
        plan: RestorePlanFile,
        wire: Arc<ChannelEnd>,
    ) -> Arc<Self> {
        let service = AttachedService {
            control,
            shell,
            plan,
            wire,
            state: Mutex::default(),
            is_released: Mutex::default(),
            resumers: Mutex::default(),
        };
        service.track_main_process(main);
        Arc::new(service)
    }

    pub(crate) fn name(&self) -> &str {
        self.control.name()
    }

    /// The live processes of the service, without running its `pid` script.
    pub(crate) fn live_processes(&self) -> Result<Vec<ProcessState>, Refusal> {
        let roots = lock(&self.state).roots.clone();
        processes_with_descendants(&roots)
    }

    /// If all tracked processes have exited, checks whether a supervisor has restarted the service.
    pub(crate) fn detect_restart(&self) -> Result<(), Refusal> {
        if self.live_processes()?.is_empty() && !self.control.restarts_by_itself() {
            let _scripts = self.lock_control_scripts()?;
            self.report_exit();
            if self.live_processes()?.is_empty()
                && let Some(main) = self.control.main_process(&self.shell)?
            {
                self.record_failure("it was restarted while a fault kept it down; `stop` must also keep its supervisor from restarting it".to_owned());
                self.track_main_process(main);
                self.plan.set_service_stopping(self.name(), false)?;
            }
        }
        Ok(())
    }

    pub(crate) fn start(&self) -> Result<i32, Refusal> {
        let _scripts = self.lock_control_scripts()?;
        self.report_exit();
        let main = self.control.start(&self.shell)?;
        let pid = main.pid;
        self.track_main_process(main);
        self.plan.set_service_stopping(self.name(), false)?;
        Ok(pid)
    }

    /// Stops the service: sends SIGKILL and then runs `stop`, or for any other signal runs `stop`
    /// in the background.
    pub(crate) fn kill(self: Arc<Self>, signal: Signal) -> Result<KillEvidence, Refusal> {
        let asked_ns = monotonic_ns();
        self.report_exit();
        let processes = self.live_processes()?;
        if processes.is_empty() {
            return Err(Refusal::new(
                RefusalKind::NotRunning,
                format!("`{}` has no running process to signal", self.name()),
            ));
        }
        self.plan.set_service_stopping(self.name(), true)?;
        {
            let mut state = lock(&self.state);
            (state.stopped_by, state.roots) = (Some(signal), processes.clone());
        }
        let gone = signal == Signal::SIGKILL;
        if gone {
            self.control.kill(&processes)?;
            self.report_exit();
            if !self.control.restarts_by_itself() {
                let _scripts = self.lock_control_scripts()?;
                self.control.stop(&self.shell, LIMIT)?;
                // The supervisor may have been faster than `stop`.
                self.control
                    .kill(self.control.main_process(&self.shell)?.as_slice())?;
            }
        } else {
            std::thread::spawn(move || self.stop_gracefully());
        }
        Ok(KillEvidence {
            signal: signal as i32,
            asked_ns,
            at_ns: monotonic_ns(),
            processes,
            gone,
        })
    }

    fn stop_gracefully(&self) {
        let Ok(_scripts) = self.lock_control_scripts() else {
            return;
        };
        if lock(&self.state).stopped_by.is_none() {
            return;
        }
        match self.control.stop(&self.shell, GRACE_MAX) {
            Ok(output)
                if output.succeeded()
                    || self.live_processes().is_ok_and(|left| left.is_empty()) => {}
            Ok(output) => self.record_failure(format!("`stop` {output}")),
            Err(refusal) => self.record_failure(refusal.message),
        }
    }

    /// Records whether the service is paused. Call it before pausing or resuming.
    pub(crate) fn set_paused(&self, paused: bool) {
        self.report_exit();
        let mut state = lock(&self.state);
        let was_signalled =
            state.is_paused && state.main.as_ref().is_some_and(has_pending_termination);
        state.is_paused = paused || was_signalled;
    }

    /// Makes the service's processes resume if the agent dies.
    pub(crate) fn resume_on_exit(&self) {
        let processes = self.live_processes().unwrap_or_default();
        // A process may have exited since.
        let resumers = processes.iter().flat_map(|it| ResumeOnExit::of(it.pid));
        lock(&self.resumers).extend(resumers);
    }

    /// Undoes [`Self::resume_on_exit`]. Call it only once the service is running.
    pub(crate) fn forget_resumers(&self) {
        lock(&self.resumers).clear();
    }

    pub(super) fn check_no_unexpected_exit(&self) -> Result<(), Refusal> {
        self.report_exit();
        let problem = lock(&self.state).problem.clone();
        problem.map_or(Ok(()), |problem| {
            Err(self.control.not_verified_error(problem))
        })
    }

    pub(super) fn disable_control_scripts(&self) {
        *lock(&self.is_released) = true;
    }

    pub(super) async fn watch_for_exit(self: Arc<Self>) {
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            self.report_exit();
        }
    }

    fn lock_control_scripts(&self) -> Result<MutexGuard<'_, bool>, Refusal> {
        let is_released = lock(&self.is_released);
        if *is_released {
            Err(self.control.not_verified_error("no longer attached"))
        } else {
            Ok(is_released)
        }
    }

    fn track_main_process(&self, main: ProcessState) {
        let mut state = lock(&self.state);
        *state = State {
            roots: vec![main.clone()],
            main: Some(main),
            oom_kills: read_oom_kill_count(),
            problem: state.problem.take(),
            ..State::default()
        };
    }

    fn record_failure(&self, problem: String) {
        lock(&self.state).problem.get_or_insert(problem);
    }

    /// Reports the main process's exit once, unless a watchdog or the OOM killer may be the cause.
    fn report_exit(&self) {
        let mut state = lock(&self.state);
        let Some(main) = state
            .main
            .take_if(|main| current_process_state(main).is_none())
        else {
            return;
        };
        let (exit, problem) = match state.stopped_by {
            Some(signal) => (Some(Exit::Signal(signal as i32)), None),
            // The controller asks the supervisor for the cause.
            None if self.control.restarts_by_itself() => (Some(UNKNOWN_EXIT), None),
            None if state.problem.is_some() => (None, None),
            None if state.is_paused => (
                None,
                Some(
                    "it was terminated while paused; disable its watchdog, or pause it for less time",
                ),
            ),
            None if read_oom_kill_count() != state.oom_kills => {
                (None, Some("it exited after the host ran out of memory"))
            }
            None => (Some(UNKNOWN_EXIT), Some("it exited without a fault")),
        };
        state.problem = state.problem.take().or(problem.map(str::to_owned));
        if let Some(exit) = exit {
            let (service, at_ns) = (self.name().to_owned(), monotonic_ns());
            self.wire
                .send_event(&AgentEvent::Node(NodeEventKind::ServiceExit {
                    service,
                    pid: main.pid,
                    exit,
                    at_ns,
                }));
        }
    }
}

fn read_oom_kill_count() -> Option<u64> {
    parse_oom_kills(&fs::read_to_string("/proc/vmstat").ok()?)
}

/// Whether a paused process will receive a terminating signal when it resumes.
fn has_pending_termination(process: &ProcessState) -> bool {
    let mask = status_field(process.pid, "ShdPnd");
    let mask = mask.and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    let signals = [
        Signal::SIGINT,
        Signal::SIGQUIT,
        Signal::SIGABRT,
        Signal::SIGKILL,
        Signal::SIGTERM,
    ];
    signals
        .into_iter()
        .any(|signal| mask.unwrap_or(0) & (1 << (signal as i32 - 1)) != 0)
}
