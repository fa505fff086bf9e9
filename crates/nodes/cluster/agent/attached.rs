//! Services that schism did not start. Their agent shares the host's pid namespace.
//!
//! Before the agent changes a service, it writes a restore plan. The plan is executed when the
//! controller detaches, or else by the agent's parent once the agent has exited (`restore.rs`).

mod control;
mod inspect;
pub(crate) mod restore;
mod resume;
mod shell;
mod tracker;

use std::sync::Arc;
use std::time::Duration;

use nix::unistd::{getpid, getppid};

use self::control::ServiceController;
use self::restore::{RestorePlan, RestorePlanFile};
use self::shell::Shell;
pub(super) use self::tracker::AttachedService;
use super::Agent;
use super::blocking::run_blocking;
use crate::attachment::{Attachment, Inspection, ServiceControl};
use crate::error::Refusal;
use crate::stderr;

/// How long an exiting agent waits for a `start` or `stop` command.
const RELEASE_WITHIN: Duration = Duration::from_secs(15);

fn host_shell() -> Result<Shell, Refusal> {
    if getpid().as_raw() == 1 {
        return Err(Refusal::unsupported(
            "this node was not created for attaching",
        ));
    }
    Shell::in_mount_namespace_of(getppid())
}

pub(super) async fn inspect(service: ServiceControl) -> Result<Inspection, Refusal> {
    run_blocking(move || inspect::inspect(ServiceController::find(&host_shell()?, service)?.1))
        .await
}

impl Agent {
    pub(super) async fn attach(&self, attachment: Attachment) -> Result<(), Refusal> {
        let (wire, dir) = (Arc::clone(&self.wire), self.dir.clone());
        let services = run_blocking(move || {
            let shell = host_shell()?;
            let found = attachment
                .services
                .into_iter()
                .map(|service| ServiceController::find(&shell, service));
            let found: Vec<_> = found.collect::<Result<_, _>>()?;
            let controls = found.iter().map(|(control, _)| control.clone());
            let plan = RestorePlanFile::for_agent_parent(getppid());
            plan.add(RestorePlan::new(
                controls.collect(),
                attachment.cleanup,
                dir,
            ))?;
            let track = |(control, main)| {
                AttachedService::new(
                    control,
                    main,
                    shell.clone(),
                    plan.clone(),
                    Arc::clone(&wire),
                )
            };
            Ok(found.into_iter().map(track).collect::<Vec<_>>())
        });
        for service in services.await? {
            self.services.register_attached(Arc::clone(&service))?;
            tokio::spawn(service.watch_for_exit());
        }
        Ok(())
    }

    /// Fails if an attached service exited or restarted for a reason other than a fault.
    pub(super) fn check_no_unexpected_exits(&self) -> Result<(), Refusal> {
        self.services
            .attached_services()
            .iter()
            .try_for_each(|service| service.check_no_unexpected_exit())
    }

    pub(super) async fn detach(&self) -> Result<(), Refusal> {
        self.disable_control_scripts().await;
        let plan = RestorePlanFile::for_agent_parent(getppid());
        // The reaper must not consume the ptrace stops from restoring the clocks.
        let waits = Arc::clone(&self.waits).lock_owned().await;
        run_blocking(move || {
            let host = host_shell()?;
            let resumed = plan.undo_pauses_and_skews(&host);
            drop(waits);
            resumed.and(plan.restart_and_clean_up(&host, &Shell::in_mount_namespace_of(getpid())?))
        })
        .await
    }

    /// Waits for running control scripts and blocks new ones, so none overlaps the host's restore.
    pub(super) async fn disable_control_scripts(&self) {
        for service in self.services.attached_services() {
            let released = run_blocking(move || {
                service.disable_control_scripts();
                Ok(())
            });
            if tokio::time::timeout(RELEASE_WITHIN, released)
                .await
                .is_err()
            {
                stderr::log(format_args!(
                    "agent {}: a `start` or `stop` command is still running after {RELEASE_WITHIN:?}",
                    self.name
                ));
            }
        }
    }
}
