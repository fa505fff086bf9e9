//! Finds, stops and starts an attached service with its scripts. All functions block.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};

use super::shell::Shell;
use crate::agent::{freeze, tree};
use crate::attachment::ServiceControl;
use crate::clock::monotonic_ns;
use crate::error::Refusal;
use crate::evidence::ProcessState;
use crate::protocol::{CommandOutput, ShellCommand};

/// The time limit of a script, and of the wait for its effect.
pub(super) const LIMIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

/// The control scripts and program name of an attached service.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ServiceController {
    scripts: ServiceControl,
    /// The name of the main process, because a stale pid file may point to an unrelated process.
    program: String,
}

impl ServiceController {
    /// Finds the main process of a service, which must be running and not paused.
    pub(super) fn find(
        shell: &Shell,
        scripts: ServiceControl,
    ) -> Result<(ServiceController, ProcessState), Refusal> {
        let mut control = ServiceController {
            scripts,
            program: String::new(),
        };
        let output = control.run_script(shell, "pid", &control.scripts.pid, LIMIT)?;
        if output.succeeded() && output.stdout.split_whitespace().count() > 1 {
            return Err(
                control.not_verified_error("`pid` must print only the id of the main process")
            );
        }
        let Some(main) = process_from_printed_pid(&output) else {
            return Err(control.not_verified_error(format!(
                "not running (the pid lookup {output}); start it, or correct the attach file"
            )));
        };
        let processes = processes_with_descendants(std::slice::from_ref(&main))?;
        let is_agent = |process: &ProcessState| process.pid as u32 == std::process::id();
        if main.pid == 1 || processes.iter().any(is_agent) {
            return Err(control.not_verified_error(format!(
                "process {} ({}) is an ancestor of schism's agent; correct the attach file",
                main.pid, main.command
            )));
        }
        if let Some(paused) = processes.iter().find(|process| process.state == 'T') {
            return Err(control.not_verified_error(format!(
                "it is paused; resume it with `kill -CONT {}`",
                paused.pid
            )));
        }
        control.program.clone_from(&main.command);
        Ok((control, main))
    }

    pub(super) fn name(&self) -> &str {
        &self.scripts.name
    }

    /// Whether a supervisor restarts the service after any exit, as the kubelet does.
    pub(super) fn restarts_by_itself(&self) -> bool {
        self.scripts.stop.is_empty()
    }

    /// The service's main process; `None` if the service is not running.
    pub(super) fn main_process(&self, shell: &Shell) -> Result<Option<ProcessState>, Refusal> {
        let output = self.run_script(shell, "pid", &self.scripts.pid, LIMIT)?;
        Ok(process_from_printed_pid(&output).filter(|main| main.command == self.program))
    }

    /// Starts the service unless it is running, and returns its main process.
    pub(super) fn start(&self, shell: &Shell) -> Result<ProcessState, Refusal> {
        if let Some(main) = self.main_process(shell)? {
            return Ok(main);
        }
        let output = self.run_script(shell, "start", &self.scripts.start, LIMIT)?;
        if !output.succeeded() {
            return Err(self.not_verified_error(format!("`start` {output}")));
        }
        let main = poll_until_some(LIMIT, POLL, || self.main_process(shell).transpose());
        main.unwrap_or_else(|| {
            Err(self.not_verified_error(format!(
                "`pid` found no process `{}` within {LIMIT:?} after `start`",
                self.program
            )))
        })
    }

    /// Runs `stop`, which may fail if the service is already down.
    pub(super) fn stop(&self, shell: &Shell, within: Duration) -> Result<CommandOutput, Refusal> {
        self.run_script(shell, "stop", &self.scripts.stop, within)
    }

    /// Kills these processes and their descendants, and waits until they are gone.
    pub(super) fn kill(&self, roots: &[ProcessState]) -> Result<(), Refusal> {
        // Paused first, so that none forks or reacts to the death of another.
        let _ = freeze::freeze(self.name(), &|| processes_with_descendants(roots));
        let processes = processes_with_descendants(roots)?;
        for process in &processes {
            freeze::send_signal(process.pid, Signal::SIGKILL)?;
        }
        if wait_for_exit(&processes, LIMIT) {
            Ok(())
        } else {
            Err(self.not_verified_error(format!("still running {LIMIT:?} after SIGKILL")))
        }
    }

    pub(super) fn not_verified_error(&self, what: impl std::fmt::Display) -> Refusal {
        Refusal::not_verified(format!("{}: {what}", self.name()))
    }

    fn run_script(
        &self,
        shell: &Shell,
        key: &str,
        script: &str,
        timeout: Duration,
    ) -> Result<CommandOutput, Refusal> {
        let command = ShellCommand {
            script: script.to_owned(),
            env: Vec::new(),
            timeout,
        };
        shell
            .run(&command)
            .map_err(|error| self.not_verified_error(format!("`{key}`: {error}")))
    }
}

fn process_from_printed_pid(output: &CommandOutput) -> Option<ProcessState> {
    let pid = output.stdout.trim().parse().ok();
    tree::live_process(pid.filter(|_| output.succeeded())?)
}

/// The present state of a process, unless it has exited.
pub(super) fn current_process_state(process: &ProcessState) -> Option<ProcessState> {
    tree::live_process(process.pid).filter(|now| now.start_time == process.start_time)
}

/// The live processes among `roots`, and their descendants.
pub(super) fn processes_with_descendants(
    roots: &[ProcessState],
) -> Result<Vec<ProcessState>, Refusal> {
    let mut all: Vec<ProcessState> = Vec::new();
    for root in roots.iter().filter_map(current_process_state) {
        if all.iter().all(|known| known.pid != root.pid) {
            let descendants = tree::descendants(root.pid).map_err(Refusal::io("read /proc"))?;
            all.push(root);
            all.extend(descendants);
        }
    }
    Ok(all)
}

pub(super) fn wait_for_exit(processes: &[ProcessState], within: Duration) -> bool {
    let is_gone = |process| current_process_state(process).is_none();
    let are_gone = || processes.iter().all(is_gone).then_some(());
    poll_until_some(within, Duration::from_millis(2), are_gone).is_some()
}

/// Retries `attempt` until it returns `Some` or the timeout expires.
pub(super) fn poll_until_some<T>(
    within: Duration,
    every: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Option<T> {
    let until_ns = monotonic_ns() + within.as_nanos() as u64;
    loop {
        let result = attempt();
        if result.is_some() || monotonic_ns() > until_ns {
            return result;
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "the agent's parent has no runtime"
        )]
        std::thread::sleep(every);
    }
}
