//! Graceful restart: stops a service with SIGTERM, like `systemctl restart`, and starts it later.
//! It may finish its work, transfer leadership and close its files.

use std::time::Duration;

use async_trait::async_trait;
use params::{Param, ParamKind, Params};

use crate::effect::Effect;
use crate::evidence::Proof;
use crate::fault::{Fault, Injection};
use crate::processes::{PROCESS, Termination};
use crate::strike::Strike;
use crate::target::TargetKind;

const GRACE: Param = Param {
    name: "grace",
    kind: ParamKind::Duration {
        default: "5s",
        least: "0s",
        most: "10s",
    },
    about: "shutdown timeout; after it the service is killed and the fault is unverified",
};

pub(crate) const SIGTERM: i32 = 15;

/// The expected exits after SIGTERM: the unhandled signal, a clean shutdown, or the statuses with
/// which shells and the JVM report an interruption. SIGKILL after the grace period is not a crash
/// either.
pub(super) const EXITS: &[&str] = &[
    "signal 15",
    "exit status 0",
    "exit status 1",
    "exit status 143",
    "signal 9",
];

pub(crate) struct Restart;

impl Fault for Restart {
    fn name(&self) -> &'static str {
        "restart"
    }

    fn about(&self) -> &'static str {
        "stops a service gracefully with SIGTERM, and restarts it later"
    }

    fn evidence(&self) -> &'static str {
        "Processes are recorded with their start times, signalled, and verified to exit within \
         `grace`, then checked for respawns before the restart. It is healed when the service \
         runs with only new processes. For an immediate restart, set `for = \"1ms\"`."
    }

    fn params(&self) -> &'static [Param] {
        &[PROCESS, GRACE]
    }

    fn target_kind(&self) -> TargetKind {
        TargetKind::Nodes
    }

    fn default_target(&self) -> &'static str {
        "leader"
    }

    fn random_targets(&self) -> &'static [&'static str] {
        &["leader", "one", "minority", "all"]
    }

    fn effect(&self, _params: &Params) -> Effect {
        Effect::Ended {
            exits: EXITS,
            restarted: true,
        }
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let grace = Duration::from_nanos(strike.params().duration_ns(GRACE.name));
        Box::new(RestartInjection {
            grace,
            programs: Termination::new(strike, true),
        })
    }
}

struct RestartInjection {
    grace: Duration,
    programs: Termination,
}

#[async_trait]
impl Injection for RestartInjection {
    fn strike(&self) -> &Strike {
        &self.programs.strike
    }

    async fn install(&mut self) -> Proof {
        self.programs.terminate(SIGTERM, self.grace).await
    }

    async fn verify(&mut self) -> Proof {
        self.programs.verify_exited().await
    }

    async fn heal(&mut self) -> Proof {
        self.programs.start().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.programs.verify_restarted().await
    }
}
