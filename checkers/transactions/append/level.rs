//! Level-specific checks, beyond non-cycle anomalies and cycles of known dependencies.

use history::MopKind;
use verdict::{Budget, Exhausted};

use super::explain::Explainer;
use super::lists::Lists;
use super::sight::RegisterView;
use super::{edges, orders, snapshots};
use crate::anomalies::{Base, Needs};
use crate::cycles::{self, Cycles};
use crate::dsg::Dsg;
use crate::explain;
use crate::graph::{Dep, Deps};
use crate::id::number;
use crate::input::Transactions;
use crate::report::{Demand, Report};
use crate::walk::Class;
use crate::weak::{self, Visibility};

/// One requirement of an isolation level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// That transactions do not miss what they see.
    Sight(Visibility),
    /// That no update is lost, also if it can only be told from what else depends on it.
    Updates,
    /// That there are no such cycles.
    Cycles(Class),
}

/// What a level asks; of others all is known already.
fn asked(level: &str) -> &'static [Requirement] {
    match level {
        "monotonic-view" => &[Requirement::Cycles(Class::GMonotonic)],
        "monotonic-snapshot-read" => &[Requirement::Cycles(Class::GMsr)],
        "monotonic-atomic-view" => &[Requirement::Sight(Visibility::Observed)],
        "cursor-stability" => &[Requirement::Updates],
        "consistent-view" | "forward-consistent-view" | "parallel-snapshot-isolation" => {
            &[Requirement::Cycles(Class::GSingle)]
        }
        "update-serializable" => &[
            Requirement::Cycles(Class::GSingle),
            Requirement::Cycles(Class::GUpdate),
        ],
        "read-atomic" => &[Requirement::Sight(Visibility::Read)],
        "causal-cerone" => &[Requirement::Sight(Visibility::Past)],
        "ROLA" => &[Requirement::Sight(Visibility::Read), Requirement::Updates],
        "prefix" => &[Requirement::Cycles(Class::PrefixViolation)],
        "snapshot-isolation"
        | "strong-session-snapshot-isolation"
        | "strong-snapshot-isolation" => &[Requirement::Cycles(Class::GNonadjacent)],
        _ => &[],
    }
}

pub(super) struct Check<'a, 'h> {
    pub(super) txns: &'a Transactions<'h>,
    pub(super) lists: &'a Lists,
    pub(super) dsg: &'a Dsg,
    pub(super) demand: Demand,
    pub(super) budget: &'a Budget,
    pub(super) report: Report,
}

impl Check<'_, '_> {
    pub(super) fn add(&mut self, cycles: &Cycles) {
        let (txns, lists) = (self.txns, self.lists);
        let explainer = Explainer { txns, lists };
        self.report.add_cycles(cycles, |found| {
            explain::cycle(txns, found, |names, from, to, dep| {
                explainer.why(names, from, to, dep)
            })
        });
    }

    /// Looks for what only this level asks. Whatever breaks it makes a cycle with an
    /// anti-dependency, so that without one there is nothing to look for.
    pub(super) fn level(&mut self) -> Result<(), Exhausted> {
        let cycle = Base::G2.with(self.demand.needs());
        if !self.report.may_have(|anomaly| anomaly.implies(cycle)) {
            return Ok(());
        }
        for &asked in asked(self.demand.level().name) {
            if self.report.is_settled(self.demand) {
                return Ok(());
            }
            match asked {
                Requirement::Sight(sees) => self.sight(sees)?,
                Requirement::Updates => self.updates(),
                Requirement::Cycles(class) => self.cycles(class)?,
            }
        }
        Ok(())
    }

    /// The orders that count, the weakest first.
    fn needs(&self) -> impl Iterator<Item = Needs> + use<> {
        let strongest = self.demand.needs();
        let all = Needs::ALL.into_iter();
        all.filter(move |&needs| needs <= strongest)
    }

    fn sight(&mut self, sees: Visibility) -> Result<(), Exhausted> {
        let sight = RegisterView::of(self.txns, self.lists);
        let order = Some(weak::Order {
            places: &sight.places,
            keeps_sessions: !self
                .report
                .may_have(|anomaly| anomaly.implies(Base::G1c.with(Needs::Process))),
        });
        let after = vec![number(self.txns.len()); self.txns.len()];
        let asked = weak::VisibilityQuery {
            registers: &sight.registers,
            sees,
            needs: self.demand.needs(),
            session: &self.txns.session,
            after: &after,
            order,
        };
        let held = self.txns.heap_bytes() + self.lists.heap_bytes();
        self.budget.hold(held + sight.heap_bytes())?;
        if let Some((needs, steps)) = weak::violation(asked, self.budget)? {
            let explainer = weak::Explainer {
                txns: self.txns,
                registers: &sight.registers,
                after: &after,
                order,
            };
            let told = explainer.broken(sees, needs, &steps);
            self.report.add(sees.base().with(needs), 1, told);
        }
        Ok(())
    }

    /// Whoever read all of a list and appended to it did so next, before all others: else an update
    /// is lost. That is to agree with everything else.
    fn updates(&mut self) {
        let dsg = Dsg {
            graph: edges::updates(&self.dsg.graph, self.lists),
            after: vec![number(self.txns.len()); self.txns.len()],
        };
        for needs in self.needs() {
            let sought = [(cycles::deps(needs), &[Class::LostUpdate][..])];
            let anomaly = Base::LostUpdate.with(needs);
            let found = cycles::find_some(&dsg, &sought, anomaly, |_| false, self.budget);
            self.add(&found);
            if self.report.is_settled(self.demand) {
                break;
            }
        }
    }

    fn cycles(&mut self, class: Class) -> Result<(), Exhausted> {
        let once = self.lists.heap_bytes() + self.dsg.graph.heap_bytes();
        self.budget.hold(self.txns.heap_bytes() + 2 * once)?;
        // Those between transactions are known.
        if !matches!(class, Class::GSingle | Class::GNonadjacent) {
            for needs in self.needs() {
                self.add(&self.find(self.dsg, self.lists, (class, needs)));
                if self.report.is_settled(self.demand) {
                    return Ok(());
                }
            }
        }
        // Prefixes are those of the order of commits, which need not be known.
        if !matches!(class, Class::GMsr | Class::PrefixViolation) {
            let strongest = self.demand.needs();
            let mut cycles = self.in_all_orders(class, strongest);
            if !cycles.found.is_empty() {
                let weaker = self.needs().filter(|&needs| needs < strongest);
                let mut weaker = weaker.map(|needs| self.in_all_orders(class, needs));
                let weakest = weaker.find(|cycles| !cycles.found.is_empty());
                cycles = weakest.unwrap_or(cycles);
            }
            self.add(&cycles);
        }
        Ok(())
    }

    /// Cycles that there are whatever the order is of what nobody read.
    fn in_all_orders(&self, class: Class, needs: Needs) -> Cycles {
        let find = |lists: &Lists| {
            let dsg = Dsg {
                graph: edges::graph(self.txns, lists, &[]),
                after: self.dsg.after.clone(),
            };
            self.find(&dsg, lists, (class, needs))
        };
        orders::refute(self.txns, self.lists, find)
    }

    /// Cycles of a class, with these lists. One of writes and reads alone shows that an order that
    /// is only tried is none.
    fn find(&self, dsg: &Dsg, lists: &Lists, (class, needs): (Class, Needs)) -> Cycles {
        let anomaly = class.base().with(needs);
        let circular = Deps::of(&[Dep::Ww, Dep::Wr]).and(cycles::orders(needs));
        let mut sought = Vec::new();
        if lists.has_order {
            sought.push((circular, &[Class::G0][..]));
        }
        let among = cycles::deps(needs);
        match class {
            Class::GSingle => sought.push((among, &[Class::GSingle])),
            Class::GNonadjacent => sought.push((among, &[Class::GSingle, Class::GNonadjacent])),
            Class::GUpdate => sought.push((among, &[Class::GUpdate])),
            _ => {}
        }
        let only_reads = |txn: u32| {
            let mut mops = self.txns.mops(txn).iter();
            class == Class::GUpdate && !mops.any(|mop| mop.kind() == MopKind::Append)
        };
        let found = cycles::find_some(dsg, &sought, anomaly, only_reads, self.budget);
        let has_moments = matches!(
            class,
            Class::GMonotonic | Class::GMsr | Class::PrefixViolation
        );
        if has_moments && found.is_empty() {
            return snapshots::find(self.txns, lists, (class, needs), self.budget);
        }
        found
    }
}
