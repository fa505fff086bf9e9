//! Crash: sends SIGKILL to a process tree and restarts the service later. Memory is lost; data
//! written to files is not.

use std::time::Duration;

use async_trait::async_trait;
use params::{Param, ParamKind, Params};

use crate::effect::{ANY_EXIT, Effect};
use crate::evidence::Proof;
use crate::fault::{Fault, Injection};
use crate::installed::SIGKILL;
use crate::processes::{COMMAND, PROCESS, Termination};
use crate::strike::Strike;
use crate::target::TargetKind;

const RESTART: Param = Param {
    name: "restart",
    kind: ParamKind::Bool(true),
    about: "whether to kill the rest of the service and restart it when the fault ends; otherwise \
            it stays down until the run ends",
};

pub(crate) struct Kill;

impl Fault for Kill {
    fn name(&self) -> &'static str {
        "kill"
    }

    fn about(&self) -> &'static str {
        "kills all processes of a service or client with SIGKILL, and restarts it later"
    }

    fn evidence(&self) -> &'static str {
        "Processes are recorded with their start times, killed, and verified to be gone, then \
         checked for respawns before the restart. It is healed when the service runs with only \
         new processes."
    }

    fn params(&self) -> &'static [Param] {
        &[PROCESS, COMMAND, RESTART]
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

    fn effect(&self, params: &Params) -> Effect {
        Effect::Ended {
            // A service may exit in any orderly way when one of its programs is killed.
            exits: match params.text(COMMAND.name) {
                "" => &["signal 9"],
                _ => &[ANY_EXIT],
            },
            restarted: params.bool(RESTART.name),
        }
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let restarted = strike.params().bool(RESTART.name);
        Box::new(KillInjection(Termination::new(strike, restarted)))
    }
}

struct KillInjection(Termination);

#[async_trait]
impl Injection for KillInjection {
    fn strike(&self) -> &Strike {
        &self.0.strike
    }

    async fn install(&mut self) -> Proof {
        self.0.terminate(SIGKILL, Duration::ZERO).await
    }

    async fn verify(&mut self) -> Proof {
        self.0.verify_exited().await
    }

    async fn heal(&mut self) -> Proof {
        self.0.start().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.0.verify_restarted().await
    }
}
