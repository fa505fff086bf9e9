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

/// One kind of fault, such as `kill` or `cut`.
pub trait Fault: Send + Sync {
    /// The name used in suites.
    fn name(&self) -> &'static str;

    /// A one-sentence description, without its subject: "adds latency to links".
    fn about(&self) -> &'static str;

    /// How the fault is injected, verified and healed, as Markdown.
    fn evidence(&self) -> &'static str;

    /// The fault's parameters, besides the common ones.
    fn params(&self) -> &'static [Param];

    /// Whether the fault targets nodes or links.
    fn target_kind(&self) -> TargetKind;

    /// The target used when a plan gives none.
    fn default_target(&self) -> &'static str;

    /// The targets that a random plan chooses from.
    fn random_targets(&self) -> &'static [&'static str];

    /// The effect on the target, from which majorities, capabilities and verdicts are derived.
    fn effect(&self, params: &Params) -> Effect;

    /// Checks constraints on the parameters that their declarations cannot express.
    ///
    /// # Errors
    /// [`Error::Contradiction`].
    fn check(&self, _params: &Params) -> Result<(), Error> {
        Ok(())
    }

    /// The agent action that the fault installs, if nodes must be prepared for it.
    fn action(&self, _params: &Params) -> Option<Action> {
        None
    }

    /// How the fault's effect on the system under test is counted, or why there is nothing to
    /// count.
    fn contact(&self, params: &Params) -> Contact {
        Contact::from_effect(self.effect(params), self.action(params).as_ref())
    }

    /// The prerequisites that the fault needs from the system's definition.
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

    /// Whether the fault affects its target nodes one at a time, like a rolling restart, instead of
    /// all at once.
    fn is_gradual(&self) -> bool {
        false
    }

    /// Whether the fault acts only once, at its start. Unavailability is then tolerated only for
    /// the system's reaction time, not for the fault's duration.
    fn is_instant(&self, _params: &Params) -> bool {
        false
    }

    /// Whether the fault is installed quickly and without the help of its target processes, so that
    /// one of their calls can be held meanwhile.
    fn installs_at_once(&self, _params: &Params) -> bool {
        false
    }

    /// Whether the agents of the target nodes are unresponsive during the fault.
    fn stops_agent(&self) -> bool {
        false
    }

    /// Whether the fault cuts the links of its nodes, besides its effect on their processes.
    #[doc(hidden)]
    fn silences_nodes(&self, _params: &Params) -> bool {
        false
    }

    /// Whether the fault destroys data that a server has synced to disk.
    fn damages_data(&self) -> bool {
        false
    }

    /// Prepares one injection, without changing the cluster.
    fn arm(&self, strike: Strike) -> Box<dyn Injection>;
}

impl fmt::Debug for dyn Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One injection of a fault, from installation until healing is verified. Each step returns
/// evidence of its success or failure.
#[async_trait]
pub trait Injection: Send {
    /// The context of this injection.
    fn strike(&self) -> &Strike;

    /// Puts the fault in place. After an error the engine heals at once.
    async fn install(&mut self) -> Proof;

    /// Verifies the fault, right after it was installed.
    async fn verify(&mut self) -> Proof;

    /// Verifies that the fault is still in effect, just before it is healed.
    async fn recheck(&mut self) -> Proof {
        self.verify().await
    }

    /// How long one step may take before it counts as failed.
    fn step_timeout(&self) -> Duration {
        Duration::from_secs(20)
    }

    /// Keeps the fault in place until `until_ns`, or until the run is stopped.
    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        self.strike().wait_until(until_ns).await;
        Ok(Evidence::says(String::new()))
    }

    /// Undoes the fault. Must be safe after a partial or failed installation.
    async fn heal(&mut self) -> Proof;

    /// Verifies that the fault has no effect any more.
    async fn verify_healed(&mut self) -> Proof;
}
