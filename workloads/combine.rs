//! Runs several workloads at once, each on client nodes of its own, and applies the changes that
//! the phases of a run make to them.
//!
//! Each generator sees its threads numbered from 0, as if it ran alone. The functions of all
//! workloads but the first are [qualified](history::qualified_function) with their workload's name.

use serde_json::Value;

use crate::generator::{Context, Generator, Invocation, Next, Outcome, RECONFIGURE, Update};
use crate::names::intern;
use crate::workload::Placement;

/// The function of the update that announces a phase. Its value may have `workloads`, the names of
/// those that run from now on, and `params`, the new parameters of each workload by its name.
pub const PHASE: &str = "phase";

/// The placement that has room for all of these, in order.
pub fn combined_placement(placements: impl IntoIterator<Item = Placement>) -> Placement {
    let none = Placement {
        client_nodes: 0,
        processes_per_node: 0,
    };
    placements.into_iter().fold(none, |all, one| Placement {
        client_nodes: all.client_nodes + one.client_nodes,
        processes_per_node: all.processes_per_node.max(one.processes_per_node),
    })
}

/// Several workloads as one generator; see [`combine`].
#[derive(Debug, Clone)]
pub struct Combined {
    members: Vec<Member>,
    /// The member whose operation was proposed last, and that operation's own thread.
    proposed: (usize, usize),
}

#[derive(Debug, Clone)]
struct Member {
    name: &'static str,
    /// `None` once it is exhausted.
    generator: Option<Box<dyn Generator>>,
    is_paused: bool,
    /// The run's thread for each of the member's own.
    threads: Vec<usize>,
    context: Context,
    /// The qualified name of each function used so far; `None` for the first workload.
    qualified: Option<Vec<(&'static str, &'static str)>>,
}

/// A workload's name, placement and generator, if it has one for this stage of a run.
type NamedGenerator = (&'static str, Placement, Option<Box<dyn Generator>>);

/// Combines workloads, each given by its name, its placement and its generator, if it has one.
pub fn combine(workloads: Vec<NamedGenerator>) -> Combined {
    let all_nodes = combined_placement(workloads.iter().map(|workload| workload.1)).client_nodes;
    let (mut members, mut first_node) = (Vec::new(), 0);
    for (name, placement, generator) in workloads {
        let nodes = placement.client_nodes;
        let threads = 0..placement.threads();
        let threads = threads.map(|own| own / nodes * all_nodes + first_node + own % nodes);
        members.push(Member {
            name,
            generator,
            is_paused: false,
            threads: threads.collect(),
            context: Context::new(placement.threads()),
            qualified: (!members.is_empty()).then(Vec::new),
        });
        first_node += nodes;
    }
    Combined {
        members,
        proposed: (0, 0),
    }
}

impl Member {
    fn next(&mut self, outer: &Context) -> Next {
        let Some(generator) = &mut self.generator else {
            return Next::Done;
        };
        self.context.time = outer.time;
        for (own, &thread) in self.threads.iter().enumerate() {
            self.context.free.set(own, outer.free.contains(thread));
        }
        if self.is_paused || (self.context.free.is_clear() && !self.threads.is_empty()) {
            return Next::PENDING;
        }
        let next = generator.next(&self.context);
        if next == Next::Done {
            self.generator = None;
        }
        next
    }

    fn qualify(&mut self, f: &'static str) -> &'static str {
        let Some(known) = &mut self.qualified else {
            return f;
        };
        if let Some(&(_, qualified)) = known.iter().find(|(own, _)| *own == f) {
            return qualified;
        }
        known.push((f, intern(&history::qualified_function(self.name, f))));
        known[known.len() - 1].1
    }

    fn enter_phase(&mut self, phase: &Update<'_>) {
        if let Some(running) = phase.value["workloads"].as_array() {
            self.is_paused = !running.iter().any(|name| name == self.name);
        }
        let params = &phase.value["params"][self.name];
        if let (Some(generator), Value::Object(_)) = (&mut self.generator, params) {
            // Combinators pass an update only to the generator that has its thread.
            for thread in 0..self.threads.len() {
                generator.update(&Update {
                    thread,
                    f: RECONFIGURE,
                    value: params,
                    ..*phase
                });
            }
        }
    }
}

impl Generator for Combined {
    fn next(&mut self, context: &Context) -> Next {
        let (mut earliest, mut wake) = (None::<(u64, usize, Invocation)>, None::<u64>);
        for (index, member) in self.members.iter_mut().enumerate() {
            match member.next(context) {
                Next::Op { at, op } if earliest.as_ref().is_none_or(|first| at < first.0) => {
                    earliest = Some((at, index, op));
                }
                Next::Pending { until } => wake = Some(wake.map_or(until, |ns| ns.min(until))),
                Next::Op { .. } | Next::Done => {}
            }
        }
        let is_first = |at: u64| at <= context.time || wake.is_none_or(|wake| at <= wake);
        let Some((at, index, op)) = earliest.filter(|first| is_first(first.0)) else {
            return wake.map_or(Next::Done, |until| Next::Pending { until });
        };
        self.proposed = (index, op.thread);
        let member = &mut self.members[index];
        let op = Invocation {
            thread: member.threads[op.thread],
            f: member.qualify(op.f),
            ..op
        };
        Next::Op { at, op }
    }

    fn accept(&mut self) {
        let member = &mut self.members[self.proposed.0];
        member.context.last = self.proposed.1;
        if let Some(generator) = &mut member.generator {
            generator.accept();
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        for member in &mut self.members {
            if update.outcome == Outcome::Unasked && update.f == PHASE {
                member.enter_phase(update);
            } else if let Ok(thread) = member.threads.binary_search(&update.thread)
                && let Some(generator) = &mut member.generator
            {
                let f = history::split_function(update.f).1;
                generator.update(&Update {
                    thread,
                    f,
                    ..*update
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use params::Params;
    use serde_json::json;

    use super::*;
    use crate::generator::op;
    use crate::simulate::{perfect, simulate};
    use crate::workload::Setup;

    use params::SECOND;

    fn placement(client_nodes: usize, processes_per_node: usize) -> Placement {
        Placement {
            client_nodes,
            processes_per_node,
        }
    }

    fn in_phase(mut combined: Combined, phase: &Value) -> Box<dyn Generator> {
        combined.update(&Update::unasked(0, PHASE, phase));
        combined.boxed()
    }

    #[test]
    fn each_workload_keeps_to_its_client_nodes_and_can_be_paused() {
        let calls = |phase: Value| {
            let combined = combine(vec![
                ("a", placement(2, 1), Some(op("x").repeat().boxed())),
                ("b", placement(1, 2), Some(op("x").repeat().boxed())),
            ]);
            let trace = simulate(in_phase(combined, &phase), 6, 100, perfect(10));
            let calls = trace.invocations().map(|call| (call.thread, call.f));
            Vec::from_iter(std::collections::BTreeSet::from_iter(calls))
        };
        let all = [(0, "x"), (1, "x"), (2, "b/x"), (5, "b/x")];
        assert_eq!(calls(json!({})), all);
        assert_eq!(calls(json!({"workloads": ["b"]})), all[2..]);
    }

    #[test]
    fn a_phase_changes_the_rate_of_every_workload_that_has_one() {
        for workload in crate::driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            if params.iter().all(|(name, _)| name != "rate") {
                continue;
            }
            let (name, placement) = (workload.name(), workload.placement(&params));
            let count = |rate: u64| {
                let setup = Setup::with_servers(3, placement.threads(), 1);
                let generator = Some(workload.generator(&params, &setup));
                let phase = json!({"params": {name: {"rate": rate}}});
                let generator = in_phase(combine(vec![(name, placement, generator)]), &phase);
                let trace = simulate(generator, setup.threads, 10 * SECOND, perfect(100_000));
                trace.invocations().count()
            };
            assert!(count(500) > count(5) + 1000, "{name}");
        }
    }
}
