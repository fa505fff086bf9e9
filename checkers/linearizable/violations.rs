//! Lists the distinct kinds of violation in a history. A kind is the set of functions involved.

use std::collections::BTreeSet;

use history::{History, Meaning};
use verdict::ties::Ties;
use verdict::{Budget, Violation};

use crate::check::explain_worst_violation;
use crate::decide::{self, Decision};
use crate::explain;
use crate::model::{Model, Timed};
use crate::parts::{self, Subhistory};

/// Finds one counterexample for each kind of violation. Each key is checked without reads, and then
/// with the reads of each function, so that stale reads cannot hide a broken `cas` or another kind
/// of read. Omitting reads never creates a violation.
pub(crate) fn find_violations<M: Model>(history: &History, budget: &Budget) -> Vec<Violation> {
    let late = match Ties::of(&history.header) {
        Ties::Ordered => None,
        Ties::Concurrent { error_ns } => Some(history.answered_late_by_clocks(error_ns)),
    };
    let history = late.as_ref().unwrap_or(history);
    let Ok(model) = M::of_header(&history.header).map(|model| model.knowing(history)) else {
        return Vec::new();
    };
    let meanings = history.meanings();
    let read_function = |timed: &Timed<M::Op>| {
        let id = history.event(timed.call as usize).f_id();
        (meanings[id as usize] == Meaning::Read).then_some(id)
    };
    let mut kinds = BTreeSet::new();
    let mut all = Vec::new();
    for part in parts::parse_subhistories(&model, history, budget).unwrap_or_default() {
        for kept in part.ops.iter().map(read_function).collect::<BTreeSet<_>>() {
            let ops = part
                .ops
                .iter()
                .filter(|timed| [None, kept].contains(&read_function(timed)));
            let part = Subhistory {
                key: part.key,
                ops: ops.cloned().collect(),
            };
            let Some(mut found) = find_counterexample(history, &model, &part, budget) else {
                continue;
            };
            if kinds.insert(found.kind.clone()) {
                for row in &mut found.rows {
                    row.event = history.event(row.event).recorded();
                }
                found.rows.sort_by_key(|row| row.event);
                all.push(found);
            }
        }
    }
    all
}

fn find_counterexample<M: Model>(
    history: &History,
    model: &M,
    part: &Subhistory<M::Op>,
    budget: &Budget,
) -> Option<Violation> {
    match decide::check_subhistory(model, part, budget) {
        Decision::Linearizable | Decision::Exhausted { .. } => None,
        failure => {
            explain_worst_violation(history, model, std::slice::from_ref(part), budget)
                .unwrap_or_else(|| explain::explain_failure(history, model, part, &failure, budget))
                .counterexample
        }
    }
}
