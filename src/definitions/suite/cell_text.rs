//! Writes a resolved cell as briefly as a user would: without the settings that have their default.

use std::fmt::Write as _;

use toml::{Table, Value};

use super::Cell;
use super::plan_file::suite_of_one_cell;

/// The keys that come first, in a cell or in a fault.
const ORDER: &[&str] = &[
    "id", "system", "nodes", "workload", "at", "on", "delay", "every", "fault", "target", "for",
];
/// The keys that are written even if they have their default.
const KEPT: &[&str] = &["id", "system", "nodes", "workload", "seed", "target", "for"];

impl Cell {
    /// The cell as a `[[cell]]` table that resolves to the same plan. `system` is the system's name
    /// or its path from the current directory.
    pub fn to_brief_toml(&self, system: &str) -> String {
        let mut table = self.to_table(self.seed.unwrap_or(0), &[]);
        table.insert("system".to_owned(), system.into());
        table.remove("known");
        let plan = |cell: &Value| {
            let text = suite_of_one_cell("brief", cell.as_table()?.clone());
            let cell = super::parse("cell", &text).ok()?.cells.pop()?;
            Some(cell.with_drawn_plan(0).ok()?.digest())
        };
        let mut cell = Value::Table(table);
        if let Some(wanted) = plan(&cell) {
            for pointer in removable_keys(&cell, &[]) {
                let mut briefer = cell.clone();
                remove(&mut briefer, &pointer);
                if plan(&briefer).as_ref() == Some(&wanted) {
                    cell = briefer;
                }
            }
        }
        format_cell(cell.as_table().unwrap_or(&Table::new()))
    }
}

/// The path of every key below a value, each before its children.
fn removable_keys(value: &Value, path: &[String]) -> Vec<Vec<String>> {
    let children: Vec<(String, &Value)> = match value {
        Value::Table(table) => table.iter().map(|(k, v)| (k.clone(), v)).collect(),
        Value::Array(items) => (0..).map(|at: usize| at.to_string()).zip(items).collect(),
        _ => Vec::new(),
    };
    let mut paths = Vec::new();
    for (key, child) in children {
        let is_removable = value.is_table() && !KEPT.contains(&key.as_str());
        let path = [path, &[key]].concat();
        paths.extend(is_removable.then(|| path.clone()));
        paths.extend(removable_keys(child, &path));
    }
    paths
}

fn remove(value: &mut Value, path: &[String]) -> Option<Value> {
    match (value, path) {
        (Value::Table(table), [key]) => table.remove(key),
        (Value::Table(table), [key, rest @ ..]) => remove(table.get_mut(key)?, rest),
        (Value::Array(items), [at, rest @ ..]) => {
            remove(items.get_mut(at.parse::<usize>().ok()?)?, rest)
        }
        _ => None,
    }
}

/// The `key = value` pairs of a table whose keys need no quotes.
fn settings(table: &Table) -> Vec<String> {
    let mut entries = Vec::from_iter(table);
    let rank = |key: &str| ORDER.iter().position(|first| *first == key);
    entries.sort_by_key(|(key, _)| rank(key).unwrap_or(ORDER.len()));
    let line = |(key, value): (&String, &Value)| format!("{key} = {value}");
    entries.into_iter().map(line).collect()
}

fn format_cell(cell: &Table) -> String {
    let mut cell = cell.clone();
    let faults = cell.remove("faults");
    let mut text = format!("[[cell]]\n{}\n", settings(&cell).join("\n"));
    if let Some(Value::Array(faults)) = faults {
        text += "faults = [\n";
        for fault in faults.iter().filter_map(Value::as_table) {
            let _ = writeln!(text, "    {{ {} }},", settings(fault).join(", "));
        }
        text += "]\n";
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_brief_cell_has_only_the_settings_that_were_written() {
        let written = r#"[[cell]]
id = "a"
system = "conclave"
nodes = 3
workload = "watch"
seed = 7
system-params = { snapshot-every = 50 }
time-limit = "9s"
workload-params = { rate = 7 }
faults = [
    { at = "3s", fault = "slow", target = "halves", for = "1s", params = { delay = "50ms" } },
]
"#;
        let suite =
            crate::definitions::suite::parse("s.toml", &format!("name = 's'\n{written}")).unwrap();
        let cell = suite.cells[0].with_drawn_plan(7).unwrap();
        assert_eq!(cell.to_brief_toml("conclave"), written);
    }
}
