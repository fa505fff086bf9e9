//! Reads and edits the table of a cell's settings.

use anyhow::Context as _;
use toml::{Table, Value};

/// The table of the cell in the text of a run's `plan.toml`.
pub fn table_of_plan(plan: &str) -> anyhow::Result<Table> {
    let suite: Table = plan.parse()?;
    let cell = suite.get("cell").and_then(|cells| cells.get(0)?.as_table());
    Ok(cell.context("the plan has no cell")?.clone())
}

pub fn params_of<'c>(
    cell: &'c Table,
    table: &str,
) -> impl Iterator<Item = (&'c String, &'c Value)> {
    let params = cell.get(table).and_then(Value::as_table);
    params.into_iter().flatten()
}

/// Sets `table.name` in the table of a cell.
pub fn set_param(cell: &mut Table, table: &str, name: &str, value: impl serde::Serialize) {
    let params = cell.entry(table).or_insert(Table::new().into());
    if let (Value::Table(params), Ok(value)) = (params, Value::try_from(value)) {
        params.insert(name.to_owned(), value);
    }
}

/// Whether the table of a cell has `table.name`.
pub fn has_param(cell: &Table, table: &str, name: &str) -> bool {
    params_of(cell, table).any(|it| it.0 == name)
}
