//! The `append` checker: checks list-append transactions against an isolation level.
//!
//! [`lists`] infers the version order, [`reads`] finds non-cycle anomalies, [`edges`] builds the
//! dependencies, and [`cycles`] finds their cycles. [`level`] runs level-specific checks, and
//! [`explain`] renders counterexamples.

mod edges;
mod explain;
mod level;
mod lists;
mod orders;
mod reads;
mod register_view;
mod snapshots;

use history::History;

use crate::dsg::Dsg;
use crate::input::Transactions;
use crate::report::{Criterion, Report, SESSION_ORDER, common_metrics, with_common_counts};
use crate::{cycles, input, levels};
use verdict::params::Param;
use verdict::{
    Budget, CheckResult, Checker, Declaration, Evidence, Example, Exhausted, Functions, Law,
    Metric, Reason, Situation, Violation,
};

use explain::Explainer;
use level::LevelCheck;
use lists::ListVersions;

/// Checks list-append transactions against an isolation level.
pub struct Append;

impl Checker for Append {
    fn name(&self) -> &'static str {
        "append"
    }

    fn aliases(&self) -> &'static [&'static str] {
        &["list-append", "elle-list-append"]
    }

    fn promise(&self) -> &'static str {
        "List-append transactions satisfy the configured isolation level (strict serializability \
         by default)."
    }

    fn method(&self) -> &'static str {
        "\
Each transaction appends distinct elements to lists and reads whole lists. The longest read of a
list shows the order of its appends, and every other read must be a prefix of it. An indeterminate
transaction counts as committed only if a read returned one of its appends.

Like Elle (Kingsbury and Alvaro, VLDB 2020), the checker derives write-write (ww), write-read (wr)
and read-write (rw) dependencies, and adds session and real-time order. That takes linear time. It
then searches for the shortest cycle of each kind (Adya 1999; Cerone and Gotsman 2018). Monotonic
atomic view, read atomic and causal consistency are checked as in [`wr`](wr.md). For monotonic
view, monotonic snapshot read and prefix consistency, the graph has separate points for a
transaction's reads and its commit.

The check is exact at every [isolation level](isolation-levels.md), and lists allowed anomalies in
a note. If the order of unread appends matters, it tries up to 4,096 orders before the verdict is
`unknown`.

### Example

Then the list shows B's append before A's, although A completed before B began. That violates
strict serializability."
    }

    fn params(&self) -> &'static [Param] {
        &[
            levels::LEVEL,
            SESSION_ORDER,
            verdict::params::STARTS_EMPTY,
            input::TIES,
            input::CLOCK_ERROR,
        ]
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(Declaration::reading(Functions::Named(&["txn"])).needing(&[Situation::IsolatedRead]))
    }

    fn counts(&self) -> &'static [Metric] {
        const { &common_metrics("lists that were appended to or read") }
    }

    fn evidence(&self) -> &'static [Evidence] {
        const { &[Evidence::of(&["transactions"], 1)] }
    }

    fn example(&self) -> Example {
        Example {
            history: r#"0-1 A txn - [["append",1,1]] -> [["append",1,1]]
                2-3 B txn - [["append",1,2]] -> [["append",1,2]]
                4-5 C txn - [["r",1,null]] -> [["r",1,[1,2]]]"#,
            change: ("[1,2]", "[2,1]"),
        }
    }

    fn laws(&self) -> &'static [Law] {
        &[Law::Lasting]
    }

    fn check(&self, history: &History, budget: &Budget) -> CheckResult {
        let txns = match Transactions::of_non_empty(history) {
            Ok(txns) => txns,
            Err(reason) => return CheckResult::unknown(reason),
        };
        match check_level(&txns, budget) {
            Ok((checked, _)) => checked,
            Err(CheckError::Malformed(malformed)) => {
                CheckResult::unknown(Reason::Coverage(malformed.to_string()))
            }
            Err(CheckError::Exhausted(limit @ Exhausted::Memory(_))) => {
                CheckResult::unknown(Reason::Memory(limit.to_string()))
            }
            Err(CheckError::Exhausted(limit)) => {
                let text = format!("{limit} while inferring dependencies");
                CheckResult::unknown(Reason::Budget(text))
            }
        }
    }

    fn violations(&self, history: &History, budget: &Budget) -> Vec<Violation> {
        let txns = Transactions::of(history).ok();
        let found = txns.and_then(|txns| check_level(&txns, budget).ok());
        found.map(|(_, violations)| violations).unwrap_or_default()
    }
}

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Malformed(#[from] lists::Malformed),
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
}

/// Checks the transactions. Returns the result, and a counterexample for each forbidden anomaly.
fn check_level(
    txns: &Transactions<'_>,
    budget: &Budget,
) -> Result<(CheckResult, Vec<Violation>), CheckError> {
    budget.spend(txns.len() as u64)?;
    budget.hold(txns.heap_bytes())?;
    let mut lists = ListVersions::of(txns)?;
    let findings = reads::find_read_anomalies(txns, &lists);
    lists.resolve_indeterminate_txns(txns, &findings.committed_info);
    lists.updates.clone_from(&findings.updates);
    budget.spend(findings.reads)?;
    let dsg = Dsg {
        graph: edges::dependency_graph(txns, &lists, &findings.incompatible),
        after: txns.realtime_successors(input::Ties::of(&txns.history.header)),
    };
    let held = txns.heap_bytes() + lists.heap_bytes() + dsg.graph.heap_bytes();
    budget.hold(held + 16 * txns.len() as u64)?;
    let cycles = cycles::find_all_cycles(&dsg, budget);
    let explainer = Explainer {
        txns,
        lists: &lists,
    };
    let mut report = Report::default();
    for (&kind, cases) in &findings.cases {
        report.add_anomaly(
            kind.into(),
            cases.count,
            explainer.explain_anomaly(kind, &cases.first),
        );
    }
    let mut check = LevelCheck {
        txns,
        lists: &lists,
        dsg: &dsg,
        criterion: Criterion::of(&txns.history.header),
        budget,
        report,
    };
    check.report_cycles(&cycles);
    check.check_requirements()?;
    let violations = check.report.violations(check.criterion);
    let checked = check.report.into_checked(check.criterion);
    let edges = dsg.graph.edge_count() as u64;
    Ok((
        with_common_counts(checked, txns, findings.reads, edges),
        violations,
    ))
}
