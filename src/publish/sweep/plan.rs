//! Reads the part of a run's plan that says which cell it is.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use cluster::actions::step::Direction;
use nemeses::TriggerEvent;
use params::Params;
use records::result::PLAN;
use serde::Deserialize;

use crate::strategies::sweep::columns::COLUMNS;
use crate::strategies::sweep::record::{Aim, Case, Step, Sweep};

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Plan {
    pub system: String,
    pub system_params: Params,
    pub workload_params: Script,
    faults: Vec<Fault>,
}

#[derive(Deserialize)]
pub(super) struct Script {
    pub key: String,
    script: String,
    rivals: String,
    variant: String,
}

#[derive(Deserialize)]
struct Fault {
    fault: String,
    on: TriggerEvent,
    #[serde(default)]
    params: toml::Table,
}

impl Plan {
    /// Reads the plan of the run in `dir`.
    pub fn read(dir: &Path) -> anyhow::Result<Plan> {
        #[derive(Deserialize)]
        struct Suite {
            cell: (Plan,),
        }
        let text = fs::read_to_string(dir.join(PLAN)).context(PLAN)?;
        let suite = toml::from_str::<Suite>(&text);
        suite
            .map(|it| it.cell.0)
            .map_err(|error| anyhow!("its plan is not that of a sweep: {}", error.message()))
    }

    pub fn is_of(&self, case: &Case, sweep: &Sweep) -> bool {
        let Script {
            script,
            rivals,
            variant,
            ..
        } = &self.workload_params;
        let is_default = |it: &String| it.is_empty() || sweep.variants.first() == Some(it);
        let aimed = match &self.faults[..] {
            all if !case.kills_holder() => all,
            [first, rest @ ..]
                if first.fault == "kill" && matches!(first.on, TriggerEvent::Op(_)) =>
            {
                rest
            }
            _ => return false,
        };
        let has_its_fault = match (&case.aim, aimed) {
            (None, []) => true,
            (Some(aim), [fault]) => fault.is_at(aim, rivals),
            _ => false,
        };
        has_its_fault
            && *script == case.script
            && (*variant == case.variant || is_default(variant) && is_default(&case.variant))
    }
}

impl Fault {
    fn is_at(&self, aim: &Aim, rivals: &str) -> bool {
        let TriggerEvent::Step(on) = &self.on else {
            return false;
        };
        let step = Step {
            step: on.step.clone(),
            is_request: on.message == Direction::Request,
            command: on.command.clone(),
            nth: on.nth,
        };
        let action = self.params.get("action").and_then(toml::Value::as_str);
        let planned = (&*aim.column, &*self.fault, action, rivals);
        step == aim.step
            && COLUMNS
                .iter()
                .any(|it| (it.name, it.fault, it.action, it.rivals) == planned)
    }
}

/// The copy of a user's system that a run's plan names, if it is within the sweep in `root`.
pub(super) fn system_copy(root: &Path, run: &Path, system: &str) -> Option<PathBuf> {
    let dir = run.join(system).canonicalize().ok()?;
    dir.starts_with(root.canonicalize().ok()?).then_some(dir)
}
