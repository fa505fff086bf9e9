//! User-defined faults: `[faults.NAME]` in a system definition. The controller renders their
//! commands, and they take the same path as built-in actions.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use params::{Param, ParamKind, Params};
use serde_json::Value;

use crate::action_fault::{ActionInjection, Services};
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Injection};
use crate::strike::Strike;
use crate::target::TargetKind;

/// The declaration of a user-defined fault.
#[derive(Debug, Clone, PartialEq)]
pub struct ScriptedFault {
    /// The fault's name.
    pub name: String,
    /// The default target, which random plans also use.
    pub target: String,
    /// The declared effect.
    pub effect: Effect,
    /// The parameters with their defaults.
    pub defaults: Params,
}

impl ScriptedFault {
    /// The fault for a plan. Plans refer to faults for the life of the process, so each distinct
    /// declaration is allocated once and kept.
    pub fn intern(self) -> &'static dyn Fault {
        static ALL: Mutex<Vec<&'static InternedFault>> = Mutex::new(Vec::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.iter().find(|known| *known.declared == self) {
            return *known;
        }
        let declared: &'static ScriptedFault = Box::leak(Box::new(self));
        let fault: &'static InternedFault = Box::leak(Box::new(InternedFault {
            declared,
            params: declared
                .defaults
                .iter()
                .map(infer_param)
                .collect::<Vec<_>>()
                .leak(),
            targets: vec![declared.target.as_str()].leak(),
        }));
        all.push(fault);
        fault
    }
}

/// A parameter has the type of its default.
fn infer_param((name, default): (&'static str, &'static Value)) -> Param {
    let text = default.as_str().unwrap_or_default();
    let kind = match (default.as_bool(), default.as_u64()) {
        (Some(default), _) => ParamKind::Bool(default),
        (_, Some(default)) => ParamKind::Int {
            default,
            least: 0,
            most: i64::MAX as u64,
        },
        _ if params::parse_duration(text).is_ok() => ParamKind::Duration {
            default: text,
            least: "0s",
            most: "8760h",
        },
        _ => ParamKind::Text(text),
    };
    Param {
        name,
        kind,
        about: "declared in system.toml",
    }
}

struct InternedFault {
    declared: &'static ScriptedFault,
    params: &'static [Param],
    targets: &'static [&'static str],
}

impl Fault for InternedFault {
    fn name(&self) -> &'static str {
        &self.declared.name
    }

    fn about(&self) -> &'static str {
        "runs commands from the system's definition"
    }

    fn evidence(&self) -> &'static str {
        "Its `verify` command must succeed during the fault, and fail after `heal`."
    }

    fn params(&self) -> &'static [Param] {
        self.params
    }

    fn target_kind(&self) -> TargetKind {
        TargetKind::Nodes
    }

    fn default_target(&self) -> &'static str {
        &self.declared.target
    }

    fn random_targets(&self) -> &'static [&'static str] {
        self.targets
    }

    fn requirements(&self) -> &'static [Requirement] {
        &[Requirement::Servers]
    }

    fn effect(&self, _params: &Params) -> Effect {
        self.declared.effect
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let services = match self.declared.effect {
            Effect::Degraded { exits: [_, ..] } => Services::MayStop,
            effect => Services::Running(effect),
        };
        let script = |node: &str| strike.deployment()?.script(strike.id(), node);
        Box::new(ActionInjection::new(
            strike.clone(),
            services,
            Duration::ZERO,
            script,
        ))
    }
}
