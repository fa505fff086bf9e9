//! The `wr` checker: checks read-write register transactions against an isolation level.
//!
//! [`crate::registers`] matches reads to writes, [`versions`] infers a partial version order, and
//! [`cycles`] finds dependency cycles. This is sound but incomplete, so [`crate::weak`] decides
//! weak levels, and for strong ones [`order`] searches for a transaction order that explains all
//! reads. [`witness`] verifies that order or finds a small subset that has none, [`proof`] derives
//! the contradiction, and [`explain`] renders it.

mod explain;
mod order;
mod points;
mod proof;
mod schedule;
mod versions;
mod witness;

use history::History;

use crate::anomalies::OrderKind;
use crate::dsg::Dsg;
use crate::graph::{Dep, Edges, Graph};
use crate::id::to_id;
use crate::input::{NEVER, Ties, Transactions};
use crate::registers::{INIT, Malformed, RegisterTxns};
use crate::report::{Criterion, Report, SESSION_ORDER, common_metrics, with_common_counts};
use crate::weak::{self, Visibility};
use crate::{cycles, input, levels};
use verdict::params::{INITIAL, NIL_READS, Param};
use verdict::{
    Budget, CheckResult, Checker, Declaration, Evidence, Example, Exhausted, Functions, Law,
    Metric, Reason, Situation, Verdict, Violation,
};

use explain::Explainer;
use order::OrderOutcome;
use points::{OrderQuery, TxnModel};
use versions::{LINEARIZABLE_KEYS, SEQUENTIAL_KEYS, VersionAssumptions, Versions, WFR_KEYS};

/// Checks read-write register transactions against an isolation level.
pub struct Wr;

impl Checker for Wr {
    fn name(&self) -> &'static str {
        "wr"
    }

    fn aliases(&self) -> &'static [&'static str] {
        &["rw-register", "elle-rw-register"]
    }

    fn promise(&self) -> &'static str {
        "Read-write register transactions satisfy the configured isolation level (strict \
         serializability by default)."
    }

    fn method(&self) -> &'static str {
        "\
Each value must be written to a key only once; reading a repeated value makes the verdict
`unknown`, unless there is another violation. The method depends on the [isolation
level](isolation-levels.md).

### Weak levels

Read uncommitted and read committed are decided by dependency cycles. Three levels are decided
exactly by their axioms (Biswas and Enea, OOPSLA 2019), following AWDIT (PLDI 2025).
`monotonic-atomic-view` and `read-atomic` take O(n sqrt n) time. `causal-cerone` takes O(n k) for
k sessions, or quadratic time if the history satisfies it only without session order.

To compare results with Biswas and Enea, Plume or AWDIT, set `session-order` to `always`. Their
read committed is `monotonic-atomic-view` here.

### Stronger levels

Like Elle (VLDB 2020), the checker infers part of each key's write order: the initial value comes
first, and a value that a transaction read precedes the one it then wrote. It then looks for
cycles, as [`append`](append.md) does. `wfr-keys`, `sequential-keys` and `linearizable-keys` add
assumptions, and enable this search at weak levels too.

A partial order can hide cycles, so `valid` also requires an order of all transactions that
explains every read, and that a separate routine verifies. For `repeatable-read`,
`update-serializable` and the serializable levels, the order must be serial. At other levels, each
transaction reads at one point and commits at a later one. The search usually takes O(n k) time
for k concurrent transactions.

If no order exists, `prefix`, `repeatable-read`, `snapshot-isolation` and all stronger levels are
violated. At other levels, or if the search gives up, the verdict is `unknown`, unless the level
implies causal consistency and that is violated.

### Example

Then B reads the value 2, which no transaction wrote."
    }

    fn params(&self) -> &'static [Param] {
        &[
            levels::LEVEL,
            SESSION_ORDER,
            INITIAL,
            NIL_READS,
            WFR_KEYS,
            SEQUENTIAL_KEYS,
            LINEARIZABLE_KEYS,
            input::TIES,
            input::CLOCK_ERROR,
        ]
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(Declaration::reading(Functions::Named(&["txn"])).needing(&[Situation::IsolatedRead]))
    }

    fn counts(&self) -> &'static [Metric] {
        const { &common_metrics("registers that were written or read") }
    }

    fn evidence(&self) -> &'static [Evidence] {
        const { &[Evidence::of(&["transactions"], 1)] }
    }

    fn example(&self) -> Example {
        Example {
            history: r#"0-1 A txn - [["w",1,1]] -> [["w",1,1]]
                2-3 B txn - [["r",1,null]] -> [["r",1,1]]"#,
            change: (r#""r",1,1"#, r#""r",1,2"#),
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
            Err(CheckError::Exhausted(limit)) => CheckResult::unknown(Reason::exhausted(
                limit,
                "no violation was found up to that point".to_owned(),
            )),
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
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckMethod {
    Cycles,
    Visibility(Visibility),
    Order(TxnModel),
}

impl CheckMethod {
    fn for_criterion(criterion: Criterion) -> CheckMethod {
        match criterion.level().name {
            "read-uncommitted"
            | "strong-session-read-uncommitted"
            | "strong-read-uncommitted"
            | "read-committed"
            | "strong-session-read-committed"
            | "strong-read-committed" => CheckMethod::Cycles,
            "monotonic-atomic-view" => CheckMethod::Visibility(Visibility::Observed),
            "read-atomic" => CheckMethod::Visibility(Visibility::Read),
            "causal-cerone" => CheckMethod::Visibility(Visibility::Past),
            "prefix" => CheckMethod::Order(TxnModel::Two),
            "update-serializable"
            | "repeatable-read"
            | "serializable"
            | "strong-session-serializable"
            | "strict-serializable" => CheckMethod::Order(TxnModel::One),
            _ => CheckMethod::Order(TxnModel::Disjoint),
        }
    }
}

struct LevelCheck<'a, 'h> {
    txns: &'a Transactions<'h>,
    registers: &'a RegisterTxns,
    after: &'a [u32],
    criterion: Criterion,
    needs: OrderKind,
    budget: &'a Budget,
    report: Report,
}

/// Checks the transactions. Returns the result, and a counterexample for each forbidden anomaly.
fn check_level(
    txns: &Transactions<'_>,
    budget: &Budget,
) -> Result<(CheckResult, Vec<Violation>), CheckError> {
    budget.spend(txns.len() as u64)?;
    budget.hold(txns.heap_bytes())?;
    let header = &txns.history.header;
    let (criterion, assumptions) = (Criterion::of(header), VersionAssumptions::of(header));
    let (method, needs) = (
        CheckMethod::for_criterion(criterion),
        criterion.strongest_order(),
    );
    let registers = RegisterTxns::of(txns)?;
    let is_order = matches!(method, CheckMethod::Order(_));
    let in_real_time = is_order || needs == OrderKind::Realtime || assumptions.linearizable;
    let after = if in_real_time {
        txns.realtime_successors(Ties::of(header))
    } else {
        vec![to_id(txns.len()); txns.len()]
    };
    let after = drop_uncommitted_successors(after, &registers);
    let mut check = LevelCheck {
        txns,
        registers: &registers,
        after: &after,
        criterion,
        needs,
        budget,
        report: Report::default(),
    };
    let dependencies = check.check_cycles(method, assumptions)?;
    let mut undecided = None;
    if !check.report.has_violation_or_exhaustion(criterion) {
        match method {
            CheckMethod::Cycles => {}
            CheckMethod::Visibility(visibility) => check.check_visibility(visibility)?,
            CheckMethod::Order(points) => undecided = check.search_for_valid_order(points),
        }
    }
    let undecided = undecided.or(check.ambiguity_reason());
    let violations = check.report.violations(criterion);
    let mut checked = check.report.into_checked(criterion);
    if let (Verdict::Valid, Some(reason)) = (&checked.verdict, undecided) {
        checked.verdict = Verdict::Unknown(reason);
    }
    Ok((
        with_common_counts(checked, txns, registers.read_count, dependencies),
        violations,
    ))
}

/// Removes the real-time successors of transactions that are not known to have committed.
fn drop_uncommitted_successors(mut after: Vec<u32>, registers: &RegisterTxns) -> Vec<u32> {
    let none = to_id(after.len());
    for (after, committed) in after.iter_mut().zip(&registers.committed) {
        if !committed {
            *after = none;
        }
    }
    after
}

impl LevelCheck<'_, '_> {
    /// Reports non-cycle anomalies and dependency cycles. Returns the number of dependencies.
    fn check_cycles(
        &mut self,
        method: CheckMethod,
        assumptions: VersionAssumptions,
    ) -> Result<u64, Exhausted> {
        let is_needed = matches!(method, CheckMethod::Order(_)) || assumptions.any_declared();
        let versions = is_needed.then(|| {
            let session = &self.txns.session;
            Versions::of(self.registers, assumptions, self.after, session)
        });
        let dsg = Dsg {
            graph: dependency_graph(self.registers, versions.as_ref()),
            after: self.after.to_vec(),
        };
        let versions_bytes = versions.as_ref().map_or(0, Versions::heap_bytes);
        let held = self.txns.heap_bytes() + self.registers.heap_bytes() + versions_bytes;
        self.budget
            .hold(held + dsg.graph.heap_bytes() + 16 * self.txns.len() as u64)?;
        self.budget.spend(dsg.graph.edge_count() as u64)?;
        let cycles = cycles::find_all_cycles(&dsg, self.budget);
        let explainer = Explainer {
            txns: self.txns,
            registers: self.registers,
            versions: versions.as_ref(),
        };
        for (&kind, cases) in &self.registers.cases {
            let example = explainer.explain_anomaly(kind, &cases.first);
            self.report.add_anomaly(kind.into(), cases.count, example);
        }
        if let Some(versions) = &versions {
            for (kind, count, example) in explainer.version_anomalies(versions, assumptions) {
                self.report.add_anomaly(kind.into(), count, example);
            }
        }
        let txns = self.txns;
        self.report.add_cycles(&cycles, |found| {
            crate::explain::explain_cycle(txns, found, |names, from, to, dep| {
                explainer.explain_edge(names, from, to, dep)
            })
        });
        Ok(dsg.graph.edge_count() as u64)
    }

    /// Decides a weak level exactly, by its visibility axiom.
    fn check_visibility(&mut self, visibility: Visibility) -> Result<(), Exhausted> {
        // Skip the check if the level allows this anomaly under the orders that apply.
        if !self
            .criterion
            .forbids(visibility.anomaly_kind().with_order(self.needs))
        {
            return Ok(());
        }
        let query = weak::VisibilityQuery {
            registers: self.registers,
            visibility,
            needs: self.needs,
            session: &self.txns.session,
            after: self.after,
            order: None,
        };
        weak::report_visibility_violation(self.txns, query, self.budget, &mut self.report)
    }

    /// Searches for a transaction order that explains all reads. Returns the reason for `unknown`
    /// if that does not decide the level.
    fn search_for_valid_order(&mut self, points: TxnModel) -> Option<Reason> {
        let query = OrderQuery {
            registers: self.registers,
            points,
            needs: self.needs,
            after: self.after,
        };
        let found = order::find_order(query, self.budget);
        if let OrderOutcome::Order(order) = &found {
            let is_explained = witness::is_valid_order(query, order);
            assert!(is_explained, "an order explains what was read");
            // The order proves nothing if the history has non-cycle anomalies.
            if self.registers.cases.is_empty() {
                self.report.clear_undecided();
                return None;
            }
        }
        // Report a causality violation in preference to a missing order.
        let limit = self.check_visibility(Visibility::Past).err();
        if self.report.has_violation_or_exhaustion(self.criterion) {
            return None;
        }
        let kind = points.anomaly_kind();
        if let OrderOutcome::None(txns) = &found
            && self.criterion.forbids(kind.with_order(self.needs))
        {
            let (subset, needs) = witness::minimal_unorderable_subset(query, txns, self.budget);
            let query = subset.restrict_query(OrderQuery { needs, ..query });
            let example = explain::explain_unorderable_txns(self.txns, &subset, query);
            self.report.add_anomaly(kind.with_order(needs), 1, example);
            return None;
        }
        Some(self.undecided_reason(&found, points, limit))
    }

    /// Explains why the outcome of the order search does not decide the level.
    fn undecided_reason(
        &self,
        found: &OrderOutcome,
        points: TxnModel,
        limit: Option<Exhausted>,
    ) -> Reason {
        let (text, limit) = match found {
            OrderOutcome::Order(_) => (
                "some reads show anomalies that this level allows".to_owned(),
                limit,
            ),
            OrderOutcome::None(_) => {
                let level = match points {
                    TxnModel::One => "serializable",
                    TxnModel::Disjoint => "snapshot isolated",
                    TxnModel::Two => "prefix consistent",
                };
                let text =
                    format!("the history is not {level}, which would have implied this level");
                (text, limit)
            }
            OrderOutcome::GaveUp {
                ordered,
                limit: reached,
            } => {
                let all = self.registers.committed.iter().filter(|&&done| done);
                let text = format!(
                    "the search for a transaction order was abandoned after ordering {ordered} of \
                     {}",
                    all.count()
                );
                (text, reached.or(limit))
            }
        };
        let text = format!("no violation was found, but the version order is unknown, and {text}");
        match limit {
            Some(limit) => Reason::exhausted(limit, text),
            None => Reason::Budget(text),
        }
    }

    /// The reason for `unknown` if a read matches several writes.
    fn ambiguity_reason(&self) -> Option<Reason> {
        let ambiguous = self.registers.ambiguous.as_ref()?;
        let explanation = explain::explain_ambiguity(self.txns, ambiguous);
        Some(Reason::Coverage(explanation))
    }
}

fn dependency_graph(registers: &RegisterTxns, versions: Option<&Versions<'_>>) -> Graph {
    let (sets, add_versions) = versions.map(Versions::dependency_edge_builder).unzip();
    Graph::build(registers.len() + sets.unwrap_or(0), |edges: &mut Edges| {
        for txn in (0..).take(registers.len()) {
            let previous = registers.previous[txn as usize];
            if previous != NEVER {
                edges.add(previous, txn, Dep::Session);
            }
            for read in registers.reads(txn) {
                if read.writer != INIT {
                    edges.add(read.writer, txn, Dep::Wr);
                }
            }
        }
        if let Some(add) = &add_versions {
            add(edges);
        }
    })
}
