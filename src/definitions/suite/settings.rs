//! The settings of a plan that a search varies and that shrinking resets: the tunable parameters of
//! the workload, and the parameters of the system that have a range.

use params::{ParamKind, Params};
use serde_json::Value;
use systems::ValueRange;

use crate::definitions::suite::Cell;

/// The workload parameters that set the number of clients. Their defaults depend on the cluster.
pub const CLIENTS: &[&str] = &["clients", "processes"];
pub const WORKLOAD_PARAMS: &str = "workload-params";
pub const SYSTEM_PARAMS: &str = "system-params";

/// A parameter whose value is not its default.
#[derive(Debug, Clone)]
pub struct ChangedSetting {
    /// [`WORKLOAD_PARAMS`] or [`SYSTEM_PARAMS`].
    table: &'static str,
    name: String,
    pub value: Value,
    default: Value,
}

impl ChangedSetting {
    /// The dotted key, such as `workload-params.rate`.
    pub fn key(&self) -> String {
        format!("{}.{}", self.table, self.name)
    }

    pub fn reset_in(&self, cell: &mut Cell) {
        let params = match self.table {
            WORKLOAD_PARAMS => &mut cell.workload_params,
            _ => &mut cell.system_params,
        };
        let default = (self.name.clone(), self.default.clone());
        *params = params.merged(&Params::from_iter([default]));
    }
}

/// The changed settings of a cell, except those whose key is in `pinned`. They never include a
/// parameter that changes what the system must guarantee.
pub fn changed_settings(cell: &Cell, pinned: &[String]) -> Vec<ChangedSetting> {
    let tunable = cell.workload_declaration().tunable;
    let declared = cell.workload.params().iter().filter(|param| {
        tunable.contains(&param.name)
            && !CLIENTS.contains(&param.name)
            && !matches!(param.kind, ParamKind::Text(_))
    });
    let of_workload = declared.map(|param| {
        let params = &cell.workload_params;
        (WORKLOAD_PARAMS, params, param.name, param.default())
    });
    let varies = |name: &str| {
        let range = cell.system.ranges().get(name);
        range.is_some_and(|range| !matches!(range, ValueRange::Fixed(_)))
    };
    let ranged = cell.system.defaults().iter();
    let of_system = ranged
        .filter(|(name, _)| varies(name))
        .map(|(name, default)| (SYSTEM_PARAMS, &cell.system_params, name, default.clone()));
    let changed = of_workload
        .chain(of_system)
        .filter_map(|(table, params, name, default)| {
            let (_, value) = params.iter().find(|(other, _)| *other == name)?;
            (!is_same_value(value, &default)).then(|| ChangedSetting {
                table,
                name: name.to_owned(),
                value: value.clone(),
                default,
            })
        });
    changed
        .filter(|setting| !pinned.contains(&setting.key()))
        .collect()
}

fn is_same_value(a: &Value, b: &Value) -> bool {
    let ns = |value: &Value| params::parse_duration(value.as_str()?).ok();
    a == b || (ns(a).is_some() && ns(a) == ns(b))
}

/// The dotted keys of all parameters of a cell's system and workloads that are not at their defaults,
/// except the workloads' derived ones.
pub fn changed_keys(cell: &Cell) -> Vec<String> {
    let differs = |params: &Params, name: &str, default: &Value| {
        params
            .iter()
            .any(|(other, value)| other == name && !is_same_value(value, default))
    };
    let defaults = cell.system.defaults().iter();
    let of_system = defaults.filter(|(name, default)| differs(&cell.system_params, name, default));
    let mut keys = Vec::from_iter(of_system.map(|(name, _)| format!("{SYSTEM_PARAMS}.{name}")));
    for (index, one) in cell.workloads().iter().enumerate() {
        let changed = one.workload.params().iter().filter(|param| {
            !CLIENTS.contains(&param.name)
                && !matches!(param.kind, ParamKind::Text(_))
                && differs(&one.params, param.name, &param.default())
        });
        keys.extend(changed.map(|param| match index {
            0 => format!("{WORKLOAD_PARAMS}.{}", param.name),
            _ => format!("{WORKLOAD_PARAMS}.{}.{}", one.name(), param.name),
        }));
    }
    keys
}
