//! Writes a case as the table of a suite, and resolves it like any other.

use params::{SpecError, exact_ns};
use serde_json::json;

use super::columns::COLUMNS;
use super::record::Case;
use crate::definitions::suite::{self, Cell};

/// What the quiet conversations have shown about a client.
#[derive(Clone, Copy, Default)]
pub struct Pace {
    /// `None` for the workload's default.
    pub ttl_ns: Option<u64>,
    pub is_persistent: bool,
    pub lacks_renewal: bool,
}

impl Case {
    pub fn is_same_cell(&self, other: &Case) -> bool {
        self.variant == other.variant && self.script == other.script && self.aim == other.aim
    }

    /// Whether its plan begins with a fault that belongs to the script, and kills the first holder.
    pub fn kills_holder(&self) -> bool {
        self.script == workloads::TAKES_OVER
    }
}

/// The cell of a case on the system of `base`, with `key` as the name of its lock.
pub fn cell_of(base: &Cell, case: &Case, key: &str, pace: Pace) -> Result<Cell, SpecError> {
    let system = match base.system.directory() {
        Some(dir) => std::path::Path::new(".").join(dir).display().to_string(),
        None => base.system.name().to_owned(),
    };
    let mut cell = json!({
        "id": key,
        "system": system,
        "system-params": base.system_params,
        "nodes": base.cluster.nodes,
        "workload": workloads::CONVERSATION,
        "workload-params": { "script": case.script, "variant": case.variant, "key": key, "persistent": pace.is_persistent },
    });
    if pace.lacks_renewal {
        cell["workload-params"]["renewable"] = false.into();
    }
    if let Some(ns) = pace.ttl_ns {
        cell["workload-params"]["ttl"] = exact_ns(ns).into();
    }
    let mut faults = Vec::new();
    if case.kills_holder() {
        let on = json!({ "op": "acquire", "nth": workloads::HOLDER_GRANT });
        faults.push(json!({ "on": on, "fault": "kill", "target": "c2", "for": "100ms" }));
    }
    if let Some(aim) = &case.aim
        && let Some(column) = COLUMNS.iter().find(|it| it.name == aim.column)
    {
        let step = &aim.step;
        let message = if aim.step.is_request {
            "request"
        } else {
            "reply"
        };
        let on = json!({ "step": step.step, "message": message, "command": step.command, "nth": step.nth });
        let mut fault = json!({ "on": on, "fault": column.fault, "target": "trigger" });
        if let Some(action) = column.action {
            fault["params"] = json!({ "action": action });
        }
        if let Some(ns) = pace.ttl_ns.filter(|_| column.is_brief) {
            fault["for"] = exact_ns((ns / 3).next_multiple_of(1_000_000)).into();
        }
        faults.push(fault);
        cell["workload-params"]["rivals"] = column.rivals.into();
    }
    if !faults.is_empty() {
        cell["faults"] = faults.into();
    }
    let table = toml::Table::try_from(cell).expect("resolved settings came from TOML");
    Ok(
        suite::parse("sweep", &suite::suite_of_one_cell("sweep", table))?
            .cells
            .remove(0),
    )
}
