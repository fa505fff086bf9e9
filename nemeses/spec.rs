//! The declaration of a fault as data, and its implementation of [`Fault`].

use std::time::Duration;

use cluster::LinkPolicy;
use cluster::actions::Action;
use params::{Param, Params};

use crate::actions::{ActionError, ActionInjection, EXIT_GRACE, ServiceState};
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::error::Error;
use crate::fault::{Fault, Injection};
use crate::links;
use crate::silence;
use crate::strike::Strike;
use crate::target::TargetKind;

/// The declaration of a fault. The fields are documented with the methods of [`Fault`].
pub(crate) struct FaultSpec {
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

impl FaultSpec {
    fn service_state(&self) -> Option<ServiceState> {
        match self.mechanism {
            Mechanism::Action { services, .. } => Some(services),
            _ => None,
        }
    }
}

fn duration_param_or_zero(lead: Option<&'static str>, params: &Params) -> Duration {
    Duration::from_nanos(lead.map_or(0, |name| params.duration_ns(name)))
}

impl Fault for FaultSpec {
    fn name(&self) -> &'static str {
        self.name
    }

    fn about(&self) -> &'static str {
        self.about
    }

    fn evidence(&self) -> &'static str {
        self.evidence
    }

    fn params(&self) -> &'static [Param] {
        self.params
    }

    fn default_target(&self) -> &'static str {
        self.default_target
    }

    fn random_targets(&self) -> &'static [&'static str] {
        self.random_targets
    }

    fn random_params(&self) -> &'static [&'static str] {
        self.random_params
    }

    fn requirements(&self) -> &'static [Requirement] {
        self.requirements
    }

    fn target_kind(&self) -> TargetKind {
        match self.mechanism {
            Mechanism::Links { flaps: true, .. } => TargetKind::FlappingLinks,
            Mechanism::Links { flaps: false, .. } => TargetKind::Links,
            _ => TargetKind::Nodes,
        }
    }

    fn effect(&self, params: &Params) -> Effect {
        match self.mechanism {
            Mechanism::Action { services, .. } => services.effect(),
            Mechanism::Links { policy, .. } => links::effect_of_link_policy(params, policy(params)),
            Mechanism::Nodes { effect, .. } => effect(params),
            Mechanism::Gradual { effect, .. } | Mechanism::Script(effect) => effect,
        }
    }

    fn check(&self, params: &Params) -> Result<(), Error> {
        let checked = match self.mechanism {
            Mechanism::Action { action, .. } => action(params).map(drop),
            Mechanism::Links { check, .. } | Mechanism::Nodes { check, .. } => check(params),
            Mechanism::Gradual { .. } | Mechanism::Script(_) => Ok(()),
        };
        let fault = self.name;
        checked.map_err(|why| Error::Contradiction { fault, why })
    }

    fn action(&self, params: &Params) -> Option<Action> {
        match self.mechanism {
            Mechanism::Action { action, .. } => action(params).ok(),
            _ => None,
        }
    }

    fn overhead(&self, params: &Params) -> Duration {
        match self.mechanism {
            Mechanism::Action { services, lead, .. } => {
                duration_param_or_zero(lead, params) + EXIT_GRACE * u32::from(services.may_exit())
            }
            Mechanism::Gradual { overhead, .. } => overhead(params),
            _ => Duration::ZERO,
        }
    }

    fn is_gradual(&self) -> bool {
        matches!(self.mechanism, Mechanism::Gradual { .. })
    }

    fn is_instant(&self, params: &Params) -> bool {
        matches!(self.action(params), Some(Action::Reset(reset)) if reset.every.is_none())
    }

    fn installs_at_once(&self, params: &Params) -> bool {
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

    fn stops_agent(&self) -> bool {
        self.service_state() == Some(ServiceState::Suspended)
    }

    fn silences_nodes(&self, params: &Params) -> bool {
        matches!(self.mechanism, Mechanism::Nodes { .. }) && silence::is_silent(params)
    }

    fn damages_data(&self) -> bool {
        self.service_state() == Some(ServiceState::OnDamagedData)
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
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
}
