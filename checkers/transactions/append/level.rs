//! Level-specific checks, beyond non-cycle anomalies and cycles of known dependencies.

use history::MopKind;
use verdict::{Budget, Exhausted};

use super::explain::Explainer;
use super::lists::ListVersions;
use super::register_view::RegisterView;
use super::{edges, orders, snapshots};
use crate::anomalies::{AnomalyKind, OrderKind};
use crate::cycles::{self, Cycles};
use crate::dsg::Dsg;
use crate::explain;
use crate::graph::{Dep, Deps};
use crate::id::to_id;
use crate::input::Transactions;
use crate::report::{Criterion, Report};
use crate::walk::CycleClass;
use crate::weak::{self, Visibility};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// No read misses a write that is visible to its transaction.
    Visibility(Visibility),
    /// There is no lost update, including those that only a dependency cycle reveals.
    Updates,
    /// There is no cycle of this class.
    Cycles(CycleClass),
}

/// The additional requirements of a level; empty if the general checks decide it.
fn extra_requirements(level: &str) -> &'static [Requirement] {
    match level {
        "monotonic-view" => &[Requirement::Cycles(CycleClass::GMonotonic)],
        "monotonic-snapshot-read" => &[Requirement::Cycles(CycleClass::GMsr)],
        "monotonic-atomic-view" => &[Requirement::Visibility(Visibility::Observed)],
        "cursor-stability" => &[Requirement::Updates],
        "consistent-view" | "forward-consistent-view" | "parallel-snapshot-isolation" => {
            &[Requirement::Cycles(CycleClass::GSingle)]
        }
        "update-serializable" => &[
            Requirement::Cycles(CycleClass::GSingle),
            Requirement::Cycles(CycleClass::GUpdate),
        ],
        "read-atomic" => &[Requirement::Visibility(Visibility::Read)],
        "causal-cerone" => &[Requirement::Visibility(Visibility::Past)],
        "ROLA" => &[
            Requirement::Visibility(Visibility::Read),
            Requirement::Updates,
        ],
        "prefix" => &[Requirement::Cycles(CycleClass::PrefixViolation)],
        "snapshot-isolation"
        | "strong-session-snapshot-isolation"
        | "strong-snapshot-isolation" => &[Requirement::Cycles(CycleClass::GNonadjacent)],
        _ => &[],
    }
}

pub(super) struct LevelCheck<'a, 'h> {
    pub(super) txns: &'a Transactions<'h>,
    pub(super) lists: &'a ListVersions,
    pub(super) dsg: &'a Dsg,
    pub(super) criterion: Criterion,
    pub(super) budget: &'a Budget,
    pub(super) report: Report,
}

impl LevelCheck<'_, '_> {
    pub(super) fn report_cycles(&mut self, cycles: &Cycles) {
        let (txns, lists) = (self.txns, self.lists);
        let explainer = Explainer { txns, lists };
        self.report.add_cycles(cycles, |found| {
            explain::explain_cycle(txns, found, |names, from, to, dep| {
                explainer.explain_edge(names, from, to, dep)
            })
        });
    }

    /// Checks the level-specific requirements. Every violation of them implies a cycle with an
    /// anti-dependency, so they are skipped if there is no such cycle.
    pub(super) fn check_requirements(&mut self) -> Result<(), Exhausted> {
        let cycle = AnomalyKind::G2.with_order(self.criterion.strongest_order());
        if !self
            .report
            .is_found_or_undecided(|anomaly| anomaly.implies(cycle))
        {
            return Ok(());
        }
        for &requirement in extra_requirements(self.criterion.level().name) {
            if self.report.has_violation_or_exhaustion(self.criterion) {
                return Ok(());
            }
            match requirement {
                Requirement::Visibility(visibility) => self.check_visibility(visibility)?,
                Requirement::Updates => self.check_lost_updates(),
                Requirement::Cycles(class) => self.check_cycles(class)?,
            }
        }
        Ok(())
    }

    /// The ordering constraints (data, session, real-time) that apply at this level, weakest first.
    fn applicable_orders(&self) -> impl Iterator<Item = OrderKind> + use<> {
        let strongest = self.criterion.strongest_order();
        let all = OrderKind::ALL.into_iter();
        all.filter(move |&needs| needs <= strongest)
    }

    fn check_visibility(&mut self, visibility: Visibility) -> Result<(), Exhausted> {
        let view = RegisterView::of(self.txns, self.lists);
        let order = Some(weak::VersionOrder {
            positions: &view.positions,
            keeps_sessions: !self.report.is_found_or_undecided(|anomaly| {
                anomaly.implies(AnomalyKind::G1c.with_order(OrderKind::Process))
            }),
        });
        let after = vec![to_id(self.txns.len()); self.txns.len()];
        let query = weak::VisibilityQuery {
            registers: &view.registers,
            visibility,
            needs: self.criterion.strongest_order(),
            session: &self.txns.session,
            after: &after,
            order,
        };
        let held = self.txns.heap_bytes() + self.lists.heap_bytes();
        self.budget.hold(held + view.heap_bytes())?;
        weak::report_visibility_violation(self.txns, query, self.budget, &mut self.report)
    }

    /// Finds lost updates among unobserved appends. A transaction that read an entire list and
    /// appended to it must be the next writer, and that order must not create a cycle.
    fn check_lost_updates(&mut self) {
        let dsg = Dsg {
            graph: edges::lost_update_graph(&self.dsg.graph, self.lists),
            after: vec![to_id(self.txns.len()); self.txns.len()],
        };
        for needs in self.applicable_orders() {
            let sought = [(cycles::edge_kinds_for(needs), &[CycleClass::LostUpdate][..])];
            let anomaly = AnomalyKind::LostUpdate.with_order(needs);
            let found =
                cycles::find_cycles_by_class(&dsg, &sought, anomaly, |_| false, self.budget);
            self.report_cycles(&found);
            if self.report.has_violation_or_exhaustion(self.criterion) {
                break;
            }
        }
    }

    fn check_cycles(&mut self, class: CycleClass) -> Result<(), Exhausted> {
        let once = self.lists.heap_bytes() + self.dsg.graph.heap_bytes();
        self.budget.hold(self.txns.heap_bytes() + 2 * once)?;
        // The general search has already found these two classes.
        if !matches!(class, CycleClass::GSingle | CycleClass::GNonadjacent) {
            for needs in self.applicable_orders() {
                self.report_cycles(&self.find_cycles(self.dsg, self.lists, (class, needs)));
                if self.report.has_violation_or_exhaustion(self.criterion) {
                    return Ok(());
                }
            }
        }
        // These classes use prefixes of the commit order, so they need no total version order.
        if !matches!(class, CycleClass::GMsr | CycleClass::PrefixViolation) {
            let strongest = self.criterion.strongest_order();
            let mut cycles = self.cycles_in_every_append_order(class, strongest);
            if !cycles.found.is_empty() {
                let weaker = self.applicable_orders().filter(|&needs| needs < strongest);
                let mut weaker =
                    weaker.map(|needs| self.cycles_in_every_append_order(class, needs));
                let weakest = weaker.find(|cycles| !cycles.found.is_empty());
                cycles = weakest.unwrap_or(cycles);
            }
            self.report_cycles(&cycles);
        }
        Ok(())
    }

    /// Returns cycles of `class` if every order of the unobserved appends has such a cycle.
    fn cycles_in_every_append_order(&self, class: CycleClass, needs: OrderKind) -> Cycles {
        let find = |lists: &ListVersions| {
            let dsg = Dsg {
                graph: edges::dependency_graph(self.txns, lists, &[]),
                after: self.dsg.after.clone(),
            };
            self.find_cycles(&dsg, lists, (class, needs))
        };
        orders::find_unavoidable_cycles(self.txns, self.lists, find)
    }

    /// Finds cycles of a class under the version order of `lists`. A cycle of only ww and wr edges
    /// shows that a candidate order is impossible.
    fn find_cycles(
        &self,
        dsg: &Dsg,
        lists: &ListVersions,
        (class, needs): (CycleClass, OrderKind),
    ) -> Cycles {
        let anomaly = class.anomaly_kind().with_order(needs);
        let circular = Deps::of(&[Dep::Ww, Dep::Wr]).union(cycles::order_edge_kinds(needs));
        let mut sought = Vec::new();
        if lists.has_order {
            sought.push((circular, &[CycleClass::G0][..]));
        }
        let among = cycles::edge_kinds_for(needs);
        match class {
            CycleClass::GSingle => sought.push((among, &[CycleClass::GSingle])),
            CycleClass::GNonadjacent => {
                sought.push((among, &[CycleClass::GSingle, CycleClass::GNonadjacent]))
            }
            CycleClass::GUpdate => sought.push((among, &[CycleClass::GUpdate])),
            _ => {}
        }
        let only_reads = |txn: u32| {
            let mut mops = self.txns.mops(txn).iter();
            class == CycleClass::GUpdate && !mops.any(|mop| mop.kind() == MopKind::Append)
        };
        let found = cycles::find_cycles_by_class(dsg, &sought, anomaly, only_reads, self.budget);
        let has_points = matches!(
            class,
            CycleClass::GMonotonic | CycleClass::GMsr | CycleClass::PrefixViolation
        );
        if has_points && found.is_empty() {
            return snapshots::find_cycles(self.txns, lists, (class, needs), self.budget);
        }
        found
    }
}
