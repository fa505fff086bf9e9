//! The settings of a stored plan, and which of them differ between two plans.

use std::collections::{BTreeMap, BTreeSet};

use toml::Value;

use crate::result::{CHANGED_SETTINGS, RunResult};

/// The maximum number of changed settings that are listed; the rest are only counted.
const NAMED_MAX: usize = 6;

/// The settings of a plan's cell by dotted name, excluding the id, seed and resolved fault targets.
pub(crate) fn parse_settings(plan: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    if let Some(cell) = parse_cell(plan) {
        flatten_toml("", &cell, &mut settings);
    }
    settings.retain(|name, _| name != "seed" && name != "id" && !name.ends_with("].hit"));
    settings
}

fn parse_cell(plan: &str) -> Option<Value> {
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
    let (all, keys) = (
        parse_settings(&run.plan),
        run.environment.get(CHANGED_SETTINGS),
    );
    let describe = |key: &str| {
        let value = crate::text::truncate_long(all.get(key)?);
        Some(format!("{} = {value}", key.split_once('.')?.1))
    };
    keys.iter()
        .flat_map(|keys| keys.split(", "))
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
/// true`.
pub(crate) fn describe_changes(before: &str, after: &str) -> Vec<String> {
    let sides = [parse_settings(before), parse_settings(after)];
    let names: BTreeSet<&String> = sides.iter().flat_map(BTreeMap::keys).collect();
    let changes = names.into_iter().filter_map(|name| {
        let [old, new] = sides
            .each_ref()
            .map(|side| side.get(name).map_or("not set", String::as_str));
        (old != new).then(|| format!("{name}: {old} → {new}"))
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
    #[test]
    fn reports_name_every_workload() {
        let (mut run, history) = crate::fixtures::passing_register_run();
        assert_eq!(super::describe_workloads(&run), "register");
        run.plan = "[[cell]]\nworkload = ['register', 'set']".to_owned();
        assert!(crate::html::render(&run, &history, None).contains("register + set on "));
    }
}
