//! Makes the cell of a case.

use params::exact_ns;
use toml::{Table, toml};

use super::columns::COLUMNS;
use super::record::Case;
use crate::definitions::suite::{Cell, CellSpec, FaultEntry, set_param};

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
pub fn cell_of(base: &Cell, case: &Case, key: &str, pace: Pace) -> anyhow::Result<Cell> {
    let mut spec = CellSpec::of_workload(workloads::CONVERSATION);
    spec.nodes = Some(base.cluster.nodes);
    spec.system_params = Table::try_from(&base.system_params)?;
    let params = &mut spec.workload_params;
    set_param(params, "script", &case.script);
    set_param(params, "variant", &case.variant);
    set_param(params, "key", key);
    set_param(params, "persistent", pace.is_persistent);
    if pace.lacks_renewal {
        set_param(params, "renewable", false);
    }
    if let Some(ns) = pace.ttl_ns {
        set_param(params, "ttl", exact_ns(ns));
    }
    if case.kills_holder() {
        let mut kill = FaultEntry::new("kill", "c2").lasting("100ms");
        kill.on = Some(toml! { op = "acquire" nth = (workloads::HOLDER_GRANT as i64) }.into());
        spec.faults.push(kill);
    }
    if let Some(aim) = &case.aim
        && let Some(column) = COLUMNS.iter().find(|column| column.name == aim.column)
    {
        let step = &aim.step;
        let mut on = Table::new();
        set_param(&mut on, "step", &step.step);
        set_param(
            &mut on,
            "message",
            if step.is_request { "request" } else { "reply" },
        );
        set_param(&mut on, "command", &step.command);
        set_param(&mut on, "nth", step.nth);
        let mut fault = FaultEntry::new(column.fault, "trigger");
        fault.on = Some(on.into());
        if let Some(action) = column.action {
            fault = fault.with_param("action", action);
        }
        if let Some(ns) = pace.ttl_ns.filter(|_| column.is_brief) {
            fault = fault.lasting(exact_ns((ns / 3).next_multiple_of(params::MS)));
        }
        spec.faults.push(fault);
        set_param(params, "rivals", column.rivals);
    }
    spec.resolve("sweep", key, &base.system)
}
