//! The settings of a stored plan, and which of them differ between two plans.

use std::collections::{BTreeMap, BTreeSet};

use params::encrypted;
use toml::Value;

use records::result::{DECLARED_PARAMETERS, RunResult, UNUSED_PARAMETERS};

/// The maximum number of changed settings that are listed; the rest are only counted.
const NAMED_MAX: usize = 6;

/// The system parameters of a run that no server or client received. Earlier releases did not record them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ParameterUse {
    unused: Vec<String>,
    declared: Vec<String>,
}

impl ParameterUse {
    pub(crate) fn of(run: &RunResult) -> ParameterUse {
        let settings = |key: &str| {
            let names = run
                .environment
                .get(key)
                .into_iter()
                .flat_map(|all| all.split(", "));
            names.map(|name| format!("system-params.{name}")).collect()
        };
        ParameterUse {
            unused: settings(UNUSED_PARAMETERS),
            declared: settings(DECLARED_PARAMETERS),
        }
    }

    /// The value of a setting as a report states it; `None` if it must be left out.
    fn qualify(&self, setting: &str, value: &str) -> Option<String> {
        let is_in = |all: &[String]| all.iter().any(|it| it == setting);
        let caveat = if is_in(&self.declared) {
            " (declared only)"
        } else {
            ""
        };
        (!is_in(&self.unused)).then(|| format!("{value}{caveat}"))
    }
}

/// The system parameters that a report lists, with their values.
pub(crate) fn system_parameters(run: &RunResult) -> Vec<(&str, String)> {
    let usage = ParameterUse::of(run);
    let listed = run.system.params.iter().filter_map(|(name, value)| {
        let value = value.as_str().map_or_else(
            || value.to_string(),
            |text| encrypted::masked(text).into_owned(),
        );
        Some((
            name,
            usage.qualify(&format!("system-params.{name}"), &value)?,
        ))
    });
    listed.collect()
}

/// The settings of a plan's cell by dotted name, excluding the id, seed and resolved fault targets.
pub(crate) fn parse_settings(plan: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    if let Some(cell) = parse_cell(plan) {
        flatten_toml("", &cell, &mut settings);
    }
    settings.retain(|name, _| name != "seed" && name != "id" && !name.ends_with("].hit"));
    settings
}

pub(crate) fn parse_cell(plan: &str) -> Option<Value> {
    plan.parse::<toml::Table>()
        .ok()?
        .get("cell")?
        .get(0)
        .cloned()
}

/// All workloads of a run: `register + set`. The result's own field names only the first.
pub(crate) fn describe_workloads(run: &RunResult) -> String {
    let cell = parse_cell(&run.plan);
    match cell
        .as_ref()
        .and_then(|cell| cell.get("workload")?.as_array())
    {
        Some(names) => Vec::from_iter(names.iter().filter_map(Value::as_str)).join(" + "),
        None => run.workload.clone(),
    }
}

/// The parameters of a run that are not at their defaults: `compact-every = 65`.
pub(crate) fn describe_changed(run: &RunResult) -> Vec<String> {
    let all = parse_settings(&run.plan);
    let usage = ParameterUse::of(run);
    let describe = |key: &str| {
        let value = usage.qualify(
            key,
            &crate::text::truncate_long(&encrypted::masked(all.get(key)?)),
        )?;
        Some(format!("{} = {value}", key.split_once('.')?.1))
    };
    run.changed_settings
        .iter()
        .map(String::as_str)
        .filter_map(describe)
        .collect()
}

fn flatten_toml(name: &str, value: &Value, settings: &mut BTreeMap<String, String>) {
    match value {
        Value::Table(table) => {
            for (key, value) in table {
                let name = format!("{name}.{key}");
                flatten_toml(name.trim_start_matches('.'), value, settings);
            }
        }
        Value::Array(items) if items.iter().all(Value::is_table) => {
            for (number, item) in (1..).zip(items) {
                flatten_toml(&format!("{name}[{number}]"), item, settings);
            }
        }
        _ => drop(settings.insert(name.to_owned(), value.to_string())),
    }
}

/// Describes each setting that differs between two plans: `system-params.stale-reads: false →
/// true`. `usage` is that of the later run.
pub(crate) fn describe_changes(before: &str, after: &str, usage: &ParameterUse) -> Vec<String> {
    let sides = [parse_settings(before), parse_settings(after)];
    let names: BTreeSet<&String> = sides.iter().flat_map(BTreeMap::keys).collect();
    let changes = names.into_iter().filter_map(|name| {
        let [old, new] = sides
            .each_ref()
            .map(|side| side.get(name).map_or("not set", String::as_str));
        if encrypted::agree(old, new) {
            return None;
        }
        let [old, new] = [old, new].map(encrypted::masked);
        if old == new {
            return Some(format!(
                "{name}: {}",
                usage.qualify(name, "another withheld value")?
            ));
        }
        let new = usage.qualify(name, &new)?;
        Some(format!("{name}: {old} → {new}"))
    });
    let mut changes: Vec<String> = changes.collect();
    // Random faults differ in every run, and must not crowd out the other settings.
    changes.sort_by_key(|change| change.starts_with("faults"));
    if changes.len() > NAMED_MAX {
        let more = changes.split_off(NAMED_MAX).len();
        changes.push(format!("and {more} more"));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_leave_out_parameters_that_nothing_received() {
        let mut run = crate::fixtures::passing_register_run().0;
        run.system.params = ["a", "b", "c"]
            .map(|name| (name.to_owned(), 2.into()))
            .into_iter()
            .collect();
        run.plan = "[[cell]]\nsystem-params = { a = 2, b = 2, c = 2 }".to_owned();
        assert_eq!(system_parameters(&run).len(), 3);
        for (key, name) in [(UNUSED_PARAMETERS, "a"), (DECLARED_PARAMETERS, "b")] {
            run.environment.insert(key.to_owned(), name.to_owned());
        }
        assert_eq!(
            system_parameters(&run),
            [("b", "2 (declared only)".to_owned()), ("c", "2".to_owned())]
        );
        assert_eq!(
            describe_changes(
                &run.plan.replace('2', "1"),
                &run.plan,
                &ParameterUse::of(&run)
            ),
            [
                "system-params.b: 1 → 2 (declared only)",
                "system-params.c: 1 → 2"
            ]
        );
    }

    #[test]
    fn reports_name_every_workload() {
        let (mut run, history) = crate::fixtures::passing_register_run();
        assert_eq!(describe_workloads(&run), "register");
        run.plan = "[[cell]]\nworkload = ['register', 'set']".to_owned();
        assert!(crate::html::render(&run, &history, None).contains("register + set on "));
    }
}
