//! The settings of a plan that a search varies and that shrinking resets: the tunable parameters of
//! the workload, and the parameters of the system that have a range.

use params::{ParamKind, Params};
use serde_json::Value;
use systems::ValueRange;

use crate::suite::Cell;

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

    pub(super) fn reset_in(&self, cell: &mut Cell) {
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
    let ns = |value: &Value| params::parse_duration(value.as_str()?).ok();
    let changed = of_workload
        .chain(of_system)
        .filter_map(|(table, params, name, default)| {
            let (_, value) = params.iter().find(|(other, _)| *other == name)?;
            let is_default =
                *value == default || (ns(value).is_some() && ns(value) == ns(&default));
            (!is_default).then(|| ChangedSetting {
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
