//! The fault interface: name, parameters, effect, and the lifecycle of one injection.
//!
//! The engine drives the same lifecycle for every fault: inject, verify, hold, recheck, heal, and
//! verify healing. Each fault's module implements these steps.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::Action;
use params::{Param, Params};

use crate::contact::Contact;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::error::Error;
use crate::evidence::{Evidence, Proof};
use crate::strike::Strike;
use crate::target::TargetKind;

/// One kind of fault. How it is done is the matter of its file.
pub trait Fault: Send + Sync {
    /// Its name, as users write it.
    fn name(&self) -> &'static str;

    /// What it does, in one sentence.
    fn about(&self) -> &'static str;

    /// How it is installed, what counts as evidence that it landed, and how it is healed.
    fn evidence(&self) -> &'static str;

    /// The parameters that a plan may give it, besides those that every fault takes.
    fn params(&self) -> &'static [Param];

    /// What it can be aimed at.
    fn target_kind(&self) -> TargetKind;

    /// What it is aimed at when nothing else is said.
    fn default_target(&self) -> &'static str;

    /// What a random plan may aim it at.
    fn random_targets(&self) -> &'static [&'static str];

    /// What it does to what it hits. All that others know about the fault follows from it.
    fn effect(&self, params: &Params) -> Effect;

    /// Checks what its declared parameters cannot say alone.
    ///
    /// # Errors
    /// [`Error::Contradiction`].
    fn check(&self, _params: &Params) -> Result<(), Error> {
        Ok(())
    }

    /// The agent action that it installs, if nodes must be prepared for it.
    fn action(&self, _params: &Params) -> Option<Action> {
        None
    }

    /// How its effect on the system under test is counted, or why there is nothing to count.
    fn contact(&self, params: &Params) -> Contact {
        Contact::of(self.effect(params), self.action(params).as_ref())
    }

    /// What it needs from the definition of the system.
    fn requirements(&self) -> &'static [Requirement] {
        &[]
    }

    /// Sets of parameters that a random plan chooses from besides the defaults, as JSON objects.
    fn random_params(&self) -> &'static [&'static str] {
        &[]
    }

    /// How long injecting and healing usually take together, beyond the fault's duration.
    fn overhead(&self, _params: &Params) -> Duration {
        Duration::ZERO
    }

    /// Whether it claims the nodes that it changes one by one, instead of all targets throughout.
    fn is_gradual(&self) -> bool {
        false
    }

    /// Whether it acts once, at its start, however long it lasts. It then excuses only the time that
    /// the system needs to react.
    fn is_instant(&self, _params: &Params) -> bool {
        false
    }

    /// Whether the agents of its target nodes do not respond while it lasts.
    fn stops_agent(&self) -> bool {
        false
    }

    /// Whether it destroys data that a server has synced.
    fn damages_data(&self) -> bool {
        false
    }

    /// Readies one injection. Nothing is done to the cluster yet.
    fn arm(&self, strike: Strike) -> Box<dyn Injection>;
}

impl fmt::Debug for dyn Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One fault in a cluster, from its installation until it is seen to be gone. Each step returns
/// what was seen, as evidence for or against it.
#[async_trait]
pub trait Injection: Send {
    /// The strike that this is about.
    fn strike(&self) -> &Strike;

    /// Puts the fault in place. After an error the engine heals at once.
    async fn install(&mut self) -> Proof;

    /// Looks for evidence of the fault, right after it was installed.
    async fn verify(&mut self) -> Proof;

    /// Looks for evidence that the fault held, before it is healed.
    async fn recheck(&mut self) -> Proof {
        self.verify().await
    }

    /// How long one step may take before it counts as failed.
    fn step_timeout(&self) -> Duration {
        Duration::from_secs(20)
    }

    /// Lets time pass until the given moment, or until the run is stopped.
    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        self.strike().wait_until(until_ns).await;
        Ok(Evidence::says(String::new()))
    }

    /// Undoes the fault. It is safe where nothing, or only a part, was installed.
    async fn heal(&mut self) -> Proof;

    /// Looks whether the fault is gone.
    async fn verify_healed(&mut self) -> Proof;
}
