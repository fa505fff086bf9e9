//! Returns attached services to their prior state and removes the run's data.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpid};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::control::{
    LIMIT, ServiceController, poll_until_some, processes_with_descendants, wait_for_exit,
};
use super::shell::Shell;
use crate::agent::{clock, freeze, links, tree};
use crate::attachment::MARKER;
use crate::emulation::step::{StepError, StepResult, step};
use crate::error::{Refusal, RefusalKind};
use crate::lock::lock;
use crate::protocol::{CommandOutput, ShellCommand};
use crate::stderr;

/// The directory of restore plans. It is a tmpfs, because a plan contains the client's secrets.
const PLAN_DIR: &str = "/run";
/// The log for failures that cannot be reported to a controller.
const ERROR_LOG: &str = "/var/lib/schism/attach.log";
/// The interval between cleanup attempts, which lets in-flight requests take effect.
const CLEANUP_EVERY: Duration = Duration::from_secs(1);

/// Why one attempt to delete the run's keys failed.
#[derive(Debug, thiserror::Error)]
enum KeyCleanupError {
    #[error(transparent)]
    Script(#[from] io::Error),
    #[error("the client sent no response and {0}")]
    NoResponse(CommandOutput),
    #[error("expected the number of deleted keys, found {0}")]
    UnexpectedResponse(Value),
}

/// Everything needed to restore a host after its agent has died.
#[derive(Serialize, Deserialize)]
pub(super) struct RestorePlan {
    services: Vec<ServiceController>,
    /// The services that a fault has begun to stop.
    stopping: BTreeSet<String>,
    cleanup: ShellCommand,
}

impl RestorePlan {
    /// Creates a plan whose `cleanup` command runs in `dir`.
    pub(super) fn new(
        services: Vec<ServiceController>,
        mut cleanup: ShellCommand,
        dir: PathBuf,
    ) -> RestorePlan {
        cleanup
            .env
            .push(("NODE_DIR".to_owned(), dir.display().to_string()));
        if !cleanup.script.is_empty() {
            cleanup.script.insert_str(0, "cd \"$NODE_DIR\"\n");
        }
        RestorePlan {
            services,
            stopping: BTreeSet::new(),
            cleanup,
        }
    }

    fn restart(&self, service: &ServiceController, host: &Shell) -> Result<(), Refusal> {
        if service.restarts_by_itself() {
            return Ok(());
        }
        // A service that is still shutting down would look healthy, and then stay down.
        if self.stopping.contains(service.name()) {
            let processes = processes_with_descendants(service.main_process(host)?.as_slice())?;
            if !processes.is_empty()
                && (service.stop(host, LIMIT).is_err() || !wait_for_exit(&processes, LIMIT))
            {
                service.kill(&processes)?;
            }
        }
        service.start(host).map(drop)
    }

    fn clean_up(&self, node: &Shell) -> Result<(), Refusal> {
        if self.cleanup.script.is_empty() {
            return Ok(());
        }
        let mut last = None;
        let is_clean = poll_until_some(self.cleanup.timeout, CLEANUP_EVERY, || {
            let previous = last.replace(self.run_key_cleanup_script(node));
            matches!((previous, &last), (Some(Ok(_)), Some(Ok(0)))).then_some(())
        });
        is_clean.ok_or_else(|| {
            let why = match last {
                Some(Err(error)) => error.to_string(),
                _ => "more keep appearing".to_owned(),
            };
            Refusal::not_verified(format!("cannot remove the run's keys: {why}"))
        })
    }

    fn run_key_cleanup_script(&self, node: &Shell) -> Result<u64, KeyCleanupError> {
        let output = node.run(&self.cleanup)?;
        let mut messages = output
            .stdout
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let response = messages.find(|message| message["id"].is_u64());
        let response = response.ok_or(KeyCleanupError::NoResponse(output))?;
        let count = response["value"].as_u64().filter(|_| response["x"] == "ok");
        count.ok_or(KeyCleanupError::UnexpectedResponse(response))
    }
}

/// The file with a node's restore plan. It exists from attaching until the host is restored.
#[derive(Clone)]
pub(super) struct RestorePlanFile {
    path: PathBuf,
}

/// Held while the plan file is read and rewritten.
static UPDATING: Mutex<()> = Mutex::new(());

impl RestorePlanFile {
    /// The plan file of the agent whose parent is `parent`.
    pub(super) fn for_agent_parent(parent: Pid) -> RestorePlanFile {
        let start_time = tree::start_time(parent.as_raw()).unwrap_or_default();
        let path = Path::new(PLAN_DIR).join(format!("schism-attach-{parent}-{start_time}.json"));
        RestorePlanFile { path }
    }

    /// Writes a plan, and keeps the services of an earlier one.
    pub(super) fn add(&self, mut plan: RestorePlan) -> Result<(), Refusal> {
        let _updating = lock(&UPDATING);
        if let Some(earlier) = self.read()? {
            plan.services.extend(earlier.services);
        }
        self.write(&plan)
    }

    fn write(&self, plan: &RestorePlan) -> Result<(), Refusal> {
        let write = || {
            let mut file = tempfile::NamedTempFile::new_in(PLAN_DIR)?;
            file.write_all(&serde_json::to_vec(plan)?)?;
            Ok(file.into_temp_path().persist(&self.path)?)
        };
        write().map_err(Refusal::io(format!("write {}", self.path.display())))
    }

    fn read(&self) -> Result<Option<RestorePlan>, Refusal> {
        match fs::read(&self.path).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            plan => plan.map_err(Refusal::io(format!("read {}", self.path.display()))),
        }
    }

    pub(super) fn set_service_stopping(
        &self,
        service: &str,
        is_stopping: bool,
    ) -> Result<(), Refusal> {
        let _updating = lock(&UPDATING);
        let detached = || Refusal::new(RefusalKind::BadRequest, "the node is no longer attached");
        let mut plan = self.read()?.ok_or_else(detached)?;
        if is_stopping {
            plan.stopping.insert(service.to_owned())
        } else {
            plan.stopping.remove(service)
        };
        self.write(&plan)
    }

    /// Undoes pauses and clock skew.
    pub(super) fn undo_pauses_and_skews(&self, host: &Shell) -> Result<(), Refusal> {
        let Some(plan) = self.read()? else {
            return Ok(());
        };
        combine_errors(plan.services.iter().map(|service| {
            let main = service.main_process(host)?;
            let list_processes = || processes_with_descendants(main.as_slice());
            freeze::thaw(service.name(), &list_processes)?;
            match clock::unskew(service.name(), &list_processes) {
                // A clock that cannot be changed was never skewed.
                Err(refusal) if refusal.kind != RefusalKind::Unsupported => Err(refusal),
                _ => Ok(()),
            }
        }))
    }

    /// Restarts stopped services, deletes the run's keys, and removes the plan file.
    pub(super) fn restart_and_clean_up(&self, host: &Shell, node: &Shell) -> Result<(), Refusal> {
        let Some(plan) = self.read()? else {
            return Ok(());
        };
        combine_errors(plan.services.iter().map(|service| {
            plan.restart(service, host)?;
            self.set_service_stopping(service.name(), false)
        }))?;
        plan.clean_up(node)?;
        self.remove()
    }

    /// Removes the plan file, if it exists.
    fn remove(&self) -> Result<(), Refusal> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(Refusal::io("remove the restore plan")),
        }
    }
}

fn combine_errors(steps: impl IntoIterator<Item = Result<(), Refusal>>) -> Result<(), Refusal> {
    let errors = steps.into_iter().filter_map(Result::err);
    let combined =
        errors.reduce(|first, next| Refusal::new(first.kind, format!("{first}; {next}")));
    combined.map_or(Ok(()), Err)
}

/// Refuses a host whose administrator has not opted in.
pub(crate) fn require_opt_in_marker() -> StepResult<()> {
    if Path::new(MARKER).is_file() {
        return Ok(());
    }
    Err(StepError::Check(format!(
        "this host does not allow `--attach`; if faults are acceptable there, run on it: sudo install -D /dev/null {MARKER}"
    )))
}

/// A guard that restores the host when dropped. The agent's parent process holds it.
pub(crate) struct RestoreGuard {
    host: Shell,
    node: Shell,
}

impl RestoreGuard {
    /// `agent` must have its own mount namespace: dropping the guard kills all processes in it.
    pub(crate) fn new(agent: Pid) -> StepResult<RestoreGuard> {
        // These end the agent when they are sent to the whole session. This process must outlive it.
        let signals = SigSet::from_iter([Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM]);
        step("block signals", signals.thread_block())?;
        Ok(RestoreGuard {
            host: step("attach", Shell::in_mount_namespace_of(getpid()))?,
            node: step("attach", Shell::in_mount_namespace_of(agent))?,
        })
    }

    /// Kills the node's processes, as the kernel would if the node had a pid namespace.
    fn kill_node_processes(&self) -> Result<(), Refusal> {
        let all_gone = poll_until_some(LIMIT, Duration::from_millis(10), || {
            let processes = self.node.processes().unwrap_or_default();
            for &pid in &processes {
                // A process that survives is listed again.
                let _ = freeze::send_signal(pid, Signal::SIGKILL);
            }
            processes.is_empty().then_some(())
        });
        all_gone.ok_or_else(|| {
            Refusal::not_verified(format!(
                "the node's processes are still running {LIMIT:?} after SIGKILL"
            ))
        })
    }
}

impl Drop for RestoreGuard {
    fn drop(&mut self) {
        // The second call below reports the processes that remain.
        let _ = self.kill_node_processes();
        let plan = RestorePlanFile::for_agent_parent(getpid());
        let restored = combine_errors([
            // This comes first, because deleting the run's keys needs a quorum.
            links::remove_all_link_faults().map_err(Refusal::io("clear network faults")),
            plan.undo_pauses_and_skews(&self.host),
            plan.restart_and_clean_up(&self.host, &self.node),
            // The plan contains secrets, so it is removed even after a failure.
            plan.remove(),
            self.kill_node_processes(),
        ]);
        if let Err(error) = restored {
            log_restore_failure(&error);
        }
    }
}

/// Appends a failure to [`ERROR_LOG`], or else writes it to standard error.
fn log_restore_failure(failure: &Refusal) {
    let log = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(ERROR_LOG);
    if let Err(error) = log.and_then(|mut log| writeln!(log, "{failure}")) {
        stderr::log(format_args!("{failure}; cannot write {ERROR_LOG}: {error}"));
    }
}
