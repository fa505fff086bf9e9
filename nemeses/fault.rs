//! The declaration of a fault as data: its name, parameters, effect and mechanism.

use std::fmt;
use std::time::Duration;

use cluster::LinkPolicy;
use cluster::actions::Action;
use params::{Param, Params};

use crate::actions::{ActionError, ActionInjection, EXIT_GRACE, ServiceState};
use crate::contact::Contact;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::error::Error;
use crate::injection::Injection;
use crate::links;
use crate::silence;
use crate::strike::Strike;
use crate::target::TargetKind;

/// One kind of fault, such as `kill` or `cut`. Its methods document its fields.
pub struct Fault {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) evidence: &'static str,
    pub(crate) params: &'static [Param],
    pub(crate) default_target: &'static str,
    pub(crate) random_targets: &'static [&'static str],
    pub(crate) random_params: &'static [&'static str],
    pub(crate) requirements: &'static [Requirement],
    pub(crate) mechanism: Mechanism,
}

/// How a fault is injected. `check`, `effect`, `overhead` and `arm` are as in [`Fault`].
pub(crate) enum Mechanism {
    /// An action that the agent of each target node runs.
    Action {
        services: ServiceState,
        /// The name of the parameter that holds the delay between arming the action and installing
        /// it.
        lead: Option<&'static str>,
        /// Builds the action from the parameters, or explains why they are invalid.
        action: fn(&Params) -> Result<Action, String>,
    },
    /// A link policy, such as delay or packet loss, applied to the target links.
    Links {
        /// Whether the fault accepts a flapping target.
        flaps: bool,
        check: fn(&Params) -> Result<(), String>,
        policy: fn(&Params) -> LinkPolicy,
        arm: fn(Strike) -> Box<dyn Injection>,
    },
    /// Requests to the agents of all target nodes at once, such as signals.
    Nodes {
        check: fn(&Params) -> Result<(), String>,
        effect: fn(&Params) -> Effect,
        arm: fn(Strike) -> Box<dyn Injection>,
    },
    /// Changes to the deployed system, one node at a time.
    Gradual {
        effect: Effect,
        overhead: fn(&Params) -> Duration,
        arm: fn(Strike) -> Box<dyn Injection>,
    },
    /// Shell commands from the system's definition, with their declared effect.
    Script(Effect),
}

fn duration_param_or_zero(lead: Option<&'static str>, params: &Params) -> Duration {
    Duration::from_nanos(lead.map_or(0, |name| params.duration_ns(name)))
}

impl Fault {
    /// How the fault's effect on the system under test is counted, or why there is nothing to
    /// count.
    pub fn contact(&self, params: &Params) -> Contact {
        Contact::from_effect(self.effect(params), self.action(params).as_ref())
    }

    /// The name used in suites.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// A one-sentence description, without its subject: "adds latency to links".
    pub fn about(&self) -> &'static str {
        self.about
    }

    /// How the fault is injected, verified and healed, as Markdown.
    pub fn evidence(&self) -> &'static str {
        self.evidence
    }

    /// The fault's parameters, besides the common ones.
    pub fn params(&self) -> &'static [Param] {
        self.params
    }

    /// The target used when a plan gives none.
    pub fn default_target(&self) -> &'static str {
        self.default_target
    }

    /// The targets that a random plan chooses from.
    pub fn random_targets(&self) -> &'static [&'static str] {
        self.random_targets
    }

    /// Sets of parameters that a random plan chooses from besides the defaults, as JSON objects.
    pub fn random_params(&self) -> &'static [&'static str] {
        self.random_params
    }

    /// The prerequisites that the fault needs from the system's definition.
    pub fn requirements(&self) -> &'static [Requirement] {
        self.requirements
    }

    /// Whether the fault targets nodes or links.
    pub fn target_kind(&self) -> TargetKind {
        match self.mechanism {
            Mechanism::Links { flaps: true, .. } => TargetKind::FlappingLinks,
            Mechanism::Links { flaps: false, .. } => TargetKind::Links,
            _ => TargetKind::Nodes,
        }
    }

    /// The effect on the target, from which majorities, capabilities and verdicts are derived.
    pub fn effect(&self, params: &Params) -> Effect {
        match self.mechanism {
            Mechanism::Action { services, .. } => services.effect(),
            Mechanism::Links { policy, .. } => links::effect_of_link_policy(params, policy(params)),
            Mechanism::Nodes { effect, .. } => effect(params),
            Mechanism::Gradual { effect, .. } | Mechanism::Script(effect) => effect,
        }
    }

    /// Checks constraints on the parameters that their declarations cannot express.
    ///
    /// # Errors
    /// [`Error::Contradiction`].
    pub fn check(&self, params: &Params) -> Result<(), Error> {
        let checked = match self.mechanism {
            Mechanism::Action { action, .. } => action(params).map(drop),
            Mechanism::Links { check, .. } | Mechanism::Nodes { check, .. } => check(params),
            Mechanism::Gradual { .. } | Mechanism::Script(_) => Ok(()),
        };
        let fault = self.name;
        checked.map_err(|why| Error::Contradiction { fault, why })
    }

    /// The agent action that the fault installs, if nodes must be prepared for it.
    pub fn action(&self, params: &Params) -> Option<Action> {
        match self.mechanism {
            Mechanism::Action { action, .. } => action(params).ok(),
            _ => None,
        }
    }

    /// How long injecting and healing usually take together, beyond the fault's duration.
    pub fn overhead(&self, params: &Params) -> Duration {
        match self.mechanism {
            Mechanism::Action { services, lead, .. } => {
                duration_param_or_zero(lead, params) + EXIT_GRACE * u32::from(services.may_exit())
            }
            Mechanism::Gradual { overhead, .. } => overhead(params),
            _ => Duration::ZERO,
        }
    }

    /// Whether the fault affects its target nodes one at a time, like a rolling restart, instead of
    /// all at once.
    pub fn is_gradual(&self) -> bool {
        matches!(self.mechanism, Mechanism::Gradual { .. })
    }

    /// Whether the fault acts only once, at its start. Unavailability is then tolerated only for
    /// the system's reaction time, not for the fault's duration.
    pub fn is_instant(&self, params: &Params) -> bool {
        matches!(self.action(params), Some(Action::Reset(reset)) if reset.every.is_none())
    }

    /// Whether the fault is installed quickly and without the help of its target processes, so that
    /// one of their calls can be held meanwhile.
    pub fn installs_at_once(&self, params: &Params) -> bool {
        match self.mechanism {
            // A suspended agent could not release the call.
            Mechanism::Action { lead, .. } => lead.is_none() && !self.stops_agent(),
            Mechanism::Links { .. } => true,
            Mechanism::Nodes { effect, .. } => {
                !matches!(effect(params), Effect::Ended { exits, .. } if exits.contains(&"signal 15"))
            }
            Mechanism::Gradual { .. } | Mechanism::Script(_) => false,
        }
    }

    /// Whether the agents of the target nodes are unresponsive during the fault.
    pub fn stops_agent(&self) -> bool {
        self.service_state() == Some(ServiceState::Suspended)
    }

    /// Whether the fault cuts the links of its nodes, besides its effect on their processes.
    pub fn silences_nodes(&self, params: &Params) -> bool {
        matches!(self.mechanism, Mechanism::Nodes { .. }) && silence::is_silent(params)
    }

    /// Whether the fault destroys data that a server has synced to disk.
    pub fn damages_data(&self) -> bool {
        self.service_state() == Some(ServiceState::OnDamagedData)
    }

    /// Prepares one injection, without changing the cluster.
    pub fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        match self.mechanism {
            Mechanism::Action {
                services,
                lead,
                action,
            } => {
                let (action, lead) = (
                    action(strike.params()).map_err(ActionError::Params),
                    duration_param_or_zero(lead, strike.params()),
                );
                Box::new(ActionInjection::new(strike, services, lead, |_| {
                    action.clone()
                }))
            }
            Mechanism::Links { arm, .. }
            | Mechanism::Nodes { arm, .. }
            | Mechanism::Gradual { arm, .. } => arm(strike),
            Mechanism::Script(effect) => Box::new(ActionInjection::for_script(&strike, effect)),
        }
    }

    fn service_state(&self) -> Option<ServiceState> {
        match self.mechanism {
            Mechanism::Action { services, .. } => Some(services),
            _ => None,
        }
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
