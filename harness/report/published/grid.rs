//! The overview table. Where cell ids form a matrix, their last part is the column and the rest
//! the row.

use std::collections::BTreeSet;

use super::document::{Block, Line, Span, column_titles, line, warning_span};
use super::report::{NO_RESULT, OTHER_SHARD, Report};
use super::runs::{describe_faults, system_and_version};
use super::trials::Trial;
use crate::ordered::distinct;
use crate::text;

fn first_cell_id_component(id: &str) -> &str {
    id.split('/').next().unwrap_or(id)
}

/// Whether a cell is absent because its suite excludes it.
fn is_excluded_by_suite(why: &str) -> bool {
    ![NO_RESULT, OTHER_SHARD].contains(&why)
}

impl Report {
    pub(super) fn overview_table(&self, trials: &[Trial<'_>]) -> Vec<Block> {
        let cells = trials
            .iter()
            .map(|trial| &trial.first_run().cell)
            .chain(&self.withheld);
        let ids = distinct(cells.map(String::as_str));
        let parts: Vec<(&str, &str)> = ids.iter().filter_map(|id| id.rsplit_once('/')).collect();
        let rows = distinct(parts.iter().map(|part| part.0));
        let mut columns = distinct(parts.iter().map(|part| part.1));
        columns.sort_by_key(|column| self.column_order.iter().position(|it| it == column));
        let is_matrix = parts.len() == ids.len()
            && rows.len() > 1
            && columns.len() > 1
            && 2 * ids.len() > rows.len() * columns.len();
        let table = if is_matrix {
            let table = rows.iter().map(|row| {
                let cells = columns
                    .iter()
                    .map(|column| self.matrix_entry(row, column, trials));
                std::iter::once(row_title(row, trials))
                    .chain(cells)
                    .collect()
            });
            let head = std::iter::once("").chain(columns.iter().copied());
            Block::Table(
                head.map(|column| column.replace('-', " ")).collect(),
                table.collect(),
            )
        } else {
            self.overview_as_list(trials)
        };
        let excluded = self
            .absent
            .iter()
            .filter(|(_, why)| is_excluded_by_suite(why));
        let reasons = distinct(excluded.map(|(_, why)| why.as_str())).join("; ");
        let note = (!reasons.is_empty())
            .then(|| Block::Text(vec![Span::Below(format!("Not applicable: {reasons}."))]));
        std::iter::once(table).chain(note).collect()
    }

    /// Whether a cell is withheld, or should have run and did not.
    pub(super) fn lacks_results(&self) -> bool {
        !self.withheld.is_empty() || !self.absent.values().all(|why| is_excluded_by_suite(why))
    }

    fn overview_as_list(&self, trials: &[Trial<'_>]) -> Block {
        let has_impact = trials.iter().any(|trial| !trial.impacts().is_empty());
        let rows = trials.iter().map(|trial| {
            let title = vec![
                Span::Text(trial.first_run().cell.clone()),
                Span::Below(describe_faults(trial.first_run())),
            ];
            let mut row = vec![title, trial.verdict_summary()];
            if has_impact {
                let worst = trial.describe_worst_impact();
                row.push(line(
                    worst.as_deref().unwrap_or(crate::impact::NOT_MEASURED),
                ));
            }
            row.push(line(trial.describe_counts()));
            row
        });
        let titles = if has_impact {
            column_titles(&["test", "result", "impact", "evidence"])
        } else {
            column_titles(&["test", "result", "evidence"])
        };
        let withheld = self.withheld.iter().map(|cell| {
            let mut row = vec![line(cell), vec![warning_span("withheld")]];
            row.resize(titles.len(), Line::new());
            row
        });
        let rows = rows.chain(withheld).collect();
        Block::Table(titles, rows)
    }

    fn matrix_entry(&self, row: &str, column: &str, trials: &[Trial<'_>]) -> Line {
        let id = format!("{row}/{column}");
        let in_column = trials
            .iter()
            .map(Trial::first_run)
            .filter(|run| run.cell.rsplit('/').next() == Some(column));
        let faults_differ = in_column
            .map(describe_faults)
            .collect::<BTreeSet<_>>()
            .len()
            > 1;
        let mut cell = Vec::new();
        for trial in trials.iter().filter(|trial| trial.first_run().cell == id) {
            if !cell.is_empty() {
                cell.push(Span::Below("another plan:".to_owned()));
            }
            cell.extend(trial.verdict_summary());
            cell.extend(trial.describe_worst_impact().map(Span::Below));
            let handovers = trial.lock_handover_count().filter(|_| trial.passed());
            cell.extend(handovers.map(|count| Span::Below(text::plural(count, "handover"))));
            cell.extend(faults_differ.then(|| Span::Below(describe_faults(trial.first_run()))));
        }
        match self.absent.iter().find(|(start, _)| id.starts_with(*start)) {
            _ if !cell.is_empty() => cell,
            _ if self.withheld.contains(&id) => vec![warning_span("withheld")],
            Some((_, why)) if is_excluded_by_suite(why) => {
                vec![Span::Below("not applicable".to_owned())]
            }
            _ => vec![warning_span("not run")],
        }
    }
}

/// The title of a matrix row: `etcd 3.4.23, naive`.
fn row_title(row: &str, trials: &[Trial<'_>]) -> Line {
    let runs = trials.iter().map(Trial::first_run).filter(|run| {
        first_cell_id_component(&run.cell) == first_cell_id_component(row)
            && run.system.name == first_cell_id_component(row)
    });
    let systems = Vec::from_iter(runs.map(system_and_version).collect::<BTreeSet<_>>());
    let title = if systems.is_empty() {
        row.to_owned()
    } else {
        row.replacen(first_cell_id_component(row), &systems.join(" and "), 1)
    };
    line(title.replace('/', ", "))
}
