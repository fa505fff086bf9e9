//! User-defined faults, declared as `[faults.NAME]` in a system definition. The controller renders
//! their shell commands, and agents run them like built-in actions.

use std::sync::{Mutex, PoisonError};

use params::{Param, ParamKind, Params};
use serde_json::Value;

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::param_kinds::{duration_param_kind, int_param_kind};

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
    /// Converts the declaration to a `'static` fault, as plans require. Each distinct declaration
    /// is allocated once and never freed.
    pub fn intern(self) -> &'static Fault {
        static ALL: Mutex<Vec<(&ScriptedFault, &Fault)>> = Mutex::new(Vec::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(&(_, fault)) = all.iter().find(|(declared, _)| **declared == self) {
            return fault;
        }
        let declared: &'static ScriptedFault = Box::leak(Box::new(self));
        let fault: &'static Fault = Box::leak(Box::new(Fault {
            name: &declared.name,
            about: "runs commands from the system's definition",
            evidence: "Its `verify` command must succeed during the fault, and fail after `heal`.",
            params: Vec::from_iter(declared.defaults.iter().map(infer_param_from_default)).leak(),
            default_target: &declared.target,
            random_targets: vec![declared.target.as_str()].leak(),
            random_params: &[],
            requirements: &[Requirement::Servers],
            mechanism: Mechanism::Script(declared.effect),
        }));
        all.push((declared, fault));
        fault
    }
}

/// Declares a parameter whose type is inferred from its default value.
fn infer_param_from_default((name, default): (&'static str, &'static Value)) -> Param {
    let text = default.as_str().unwrap_or_default();
    let kind = match (default.as_bool(), default.as_u64()) {
        (Some(default), _) => ParamKind::Bool(default),
        (_, Some(default)) => int_param_kind(default, 0..=i64::MAX as u64),
        _ if params::parse_duration(text).is_ok() => duration_param_kind(text, "0s"..="8760h"),
        _ => ParamKind::Text(text),
    };
    Param {
        name,
        kind,
        about: "declared in system.toml",
    }
}
