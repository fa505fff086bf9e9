//! `monotonic-counters`: all clients observe increment-only counters in one consistent order.
//!
//! An operation that observed a smaller value of a counter precedes one that observed a larger
//! value. The union of these orders and real-time order must be acyclic. This is a cycle:
//!
//! ```text
//! A sees  x = 3, y = 7        x says that A is before B
//! B sees  x = 4, y = 6        y says that B is before A
//! ```

use history::{EventRef, History, Kind, Op};
use rustc_hash::FxHashMap;
use verdict::params::{Param, Takes};

use crate::ident::integer;
use crate::registers::constraints::{Before, Constraints};
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const NO_ORDER: ViolationKind = ViolationKind::new(
    "counters-grow-in-no-one-order",
    "Counters grow in no one order",
);

const READS: &[&str] = &["read", "final-read"];
const FUNCTIONS: &[&str] = &["read", "final-read", "inc", "increment"];

const ORDER: Param = Param {
    name: "counter_order",
    takes: Takes::Word(&["realtime", "any"]),
    default: "realtime",
    about: "`realtime`: an operation precedes those invoked after it completes; `any`: stale reads \
            are allowed",
};

pub(crate) static MONOTONIC_COUNTERS: Property = Property {
    name: "monotonic-counters",
    aliases: &[],
    promise: "Operations have a total order in which no counter decreases, consistent with real time \
     unless `counter_order` is `any`.",
    method: "\
Each `read` or `inc` returns a map from counters to values. The checker orders operations by each
counter's value, and reports a cycle.

Sources: Jepsen's monotonic test for TiDB, and TiDB issue 48802.

### Example

Then the values of `x` put A's read before B's, and the values of `y` put B's read before A's.",
    declaration: Declaration::reading(Functions::Named(&[
        "inc",
        "increment",
        "read",
        "final-read",
    ])),
    params: &[ORDER],
    counts: metrics! {
        number "counters": "counters with an observed value",
        number "increments": "successful increments",
        number "reads": "reads that returned a value",
    },
    evidence: &[Evidence::of(&["reads"], 2)],
    example: Example {
        history: r#"0-3 A read - null -> {"x":3,"y":6}
            0-3 B read - null -> {"x":4,"y":6}
            0-3 C inc - "y" -> {"y":7}"#,
        change: (r#"{"x":3,"y":6}"#, r#"{"x":3,"y":7}"#),
    },
    laws: &[Law::Longer, Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    let mut observations = CounterObservations::of(history);
    let increments = history
        .ops_of(FUNCTIONS)
        .filter(|op| !READS.contains(&op.f()));
    let increments = increments.filter(|op| op.is_ok()).count() as u64;
    if observations.values.is_empty() {
        return not_applicable("no operation returned a counter value");
    }
    let reads = observations
        .ops
        .iter()
        .filter(|op| READS.contains(&op.f()))
        .count() as u64;
    let constraints =
        observations.build_order_constraints(ORDER.word(&history.header) == "realtime");
    let result = match constraints.find_cycle(budget) {
        Ok(None) => CheckResult::valid(),
        Ok(Some(cycle)) => observations.explain(history, &cycle),
        Err(limit) => {
            let text = format!(
                "searching {} operations for a cycle",
                observations.ops.len()
            );
            CheckResult::unknown(Reason::exhausted(limit, text))
        }
    };
    result
        .count("counters", observations.names.len() as u64)
        .count("increments", increments)
        .count("reads", reads)
}

/// The value of one counter that one operation observed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Observation {
    counter: u32,
    observed: i128,
    op: u32,
}

struct CounterObservations<'h> {
    ops: Vec<Op<'h>>,
    names: Vec<&'h str>,
    values: Vec<Observation>,
}

/// The reason that one operation precedes another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dependency {
    /// The first operation observed a smaller value of this counter.
    Less(u32),
    /// The first operation completed before the second began.
    RealTime,
}

impl<'h> CounterObservations<'h> {
    fn of(history: &'h History) -> CounterObservations<'h> {
        let mut observations = CounterObservations {
            ops: Vec::new(),
            names: Vec::new(),
            values: Vec::new(),
        };
        let mut numbers: FxHashMap<&str, u32> = FxHashMap::default();
        for op in history.ops_of(FUNCTIONS) {
            let counters = op.output().and_then(|response| response.as_map());
            let number = observations.ops.len() as u32;
            let before = observations.values.len();
            for (name, value) in counters.into_iter().flatten() {
                let Some(observed) = integer(value) else {
                    continue;
                };
                let counter = *numbers.entry(name).or_insert_with(|| {
                    observations.names.push(name);
                    observations.names.len() as u32 - 1
                });
                observations.values.push(Observation {
                    counter,
                    observed,
                    op: number,
                });
            }
            if observations.values.len() > before {
                observations.ops.push(op);
            }
        }
        observations
    }

    /// Builds the ordering constraints. An auxiliary node between each two consecutive values of a
    /// counter follows all observers of the first and precedes all observers of the second.
    fn build_order_constraints(&mut self, is_realtime: bool) -> Constraints<Dependency> {
        let mut constraints = Constraints::new(self.ops.len() as u32);
        self.values.sort_unstable();
        let groups: Vec<&[Observation]> = self
            .values
            .chunk_by(|a, b| (a.counter, a.observed) == (b.counter, b.observed))
            .collect();
        for pair in groups.windows(2) {
            let (less, more) = (pair[0], pair[1]);
            let counter = less[0].counter;
            if counter != more[0].counter {
                continue;
            }
            let between = constraints.add_node();
            for value in less {
                constraints.add_edge(value.op, between, Dependency::Less(counter));
            }
            for value in more {
                constraints.add_edge(between, value.op, Dependency::Less(counter));
            }
        }
        if is_realtime {
            self.add_real_time_order(&mut constraints);
        }
        constraints
    }

    /// Adds real-time order. An auxiliary node for each completion follows all completed operations
    /// and precedes all later invocations.
    fn add_real_time_order(&self, constraints: &mut Constraints<Dependency>) {
        let ends = self.ops.iter().enumerate();
        let ends = ends.filter_map(|(op, of)| Some((of.completion?.index(), op as u32)));
        let mut ends: Vec<(usize, u32)> = ends.collect();
        ends.sort_unstable();
        let mut ends = ends.into_iter().peekable();
        let mut last = None;
        for (op, of) in (0u32..).zip(&self.ops) {
            while let Some((_, completed)) = ends.next_if(|&(end, _)| end < of.invoke.index()) {
                let after = constraints.add_node();
                if let Some(last) = last {
                    constraints.add_edge(last, after, Dependency::RealTime);
                }
                constraints.add_edge(completed, after, Dependency::RealTime);
                last = Some(after);
            }
            if let Some(last) = last {
                constraints.add_edge(last, op, Dependency::RealTime);
            }
        }
    }

    fn counter_value(&self, op: u32, counter: u32) -> Option<i128> {
        let response = self.ops[op as usize].output()?;
        integer(response.get(self.names[counter as usize])?)
    }

    fn explain(&self, history: &History, cycle: &[Before<Dependency>]) -> CheckResult {
        let is_op = |node: u32| (node as usize) < self.ops.len();
        let ops: Vec<(u32, Dependency)> = cycle
            .iter()
            .filter(|edge| is_op(edge.from))
            .map(|edge| (edge.from, edge.why))
            .collect();
        let mut story = Story::default();
        let mut reasons = Vec::new();
        for (at, &(op, why)) in ops.iter().enumerate() {
            let next = ops[(at + 1) % ops.len()].0;
            let [first, second] = [op, next].map(|op| self.response(op));
            story.add(first, self.describe_response(first));
            let (a, b) = (words::who(first), words::who(second));
            reasons.push(match why {
                Dependency::Less(counter) => {
                    let name = self.names[counter as usize];
                    let [less, more] = [op, next].map(|op| {
                        self.counter_value(op, counter)
                            .map_or_else(String::new, |value| value.to_string())
                    });
                    format!("{a} saw {name} = {less} and {b} saw {name} = {more}")
                }
                Dependency::RealTime => format!("{a} completed before {b} began"),
            });
        }
        const REASONS_MAX: usize = 3;
        if reasons.len() > REASONS_MAX {
            let more = reasons.len() - REASONS_MAX;
            reasons.truncate(REASONS_MAX);
            reasons.push(format!(
                "{} the cycle",
                words::counted(more, "more dependency closes", "more dependencies close")
            ));
        }
        story.add_faults_within(history);
        let summary = format!("{NO_ORDER}: {}", reasons.join(", but "));
        CheckResult::invalid(story.violation(NO_ORDER, Subject::System, summary))
    }

    fn response(&self, op: u32) -> EventRef<'h> {
        let op = self.ops[op as usize];
        op.completion.unwrap_or(op.invoke)
    }

    fn describe_response(&self, response: EventRef<'_>) -> String {
        let (who, value) = (words::who(response), words::value(response.value()));
        let verb = if READS.contains(&response.f()) {
            "reads"
        } else {
            "increments and observes"
        };
        debug_assert_eq!(response.kind(), Kind::Ok);
        format!("{who} {verb} {value}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckResult;
    use crate::script;
    use crate::test_support::assertions::*;
    use crate::test_support::oracle;

    fn check_script(text: &str) -> CheckResult {
        let history = script::history("counters", text);
        crate::run(&MONOTONIC_COUNTERS, &history, &Budget::unlimited())
    }

    #[test]
    fn reads_with_contradictory_counter_orders_are_reported() {
        let text = r#"
            0-9 A read - {"x":null,"y":null} -> {"x":3,"y":7}
            1-8 B read - {"x":null,"y":null} -> {"x":4,"y":7}
            2-7 C inc - "x" -> {"x":4}"#;
        assert_valid(&check_script(text));
        assert_eq!(
            violation_summary(&check_script(
                &text.replace(r#""x":4,"y":7"#, r#""x":4,"y":6"#)
            )),
            "Counters grow in no one order: A saw x = 3 and B saw x = 4, but B saw y = 6 and A \
             saw y = 7"
        );
    }

    #[test]
    fn a_stale_read_is_a_violation_only_with_real_time_order() {
        let text = r#"
            0-1 A inc - "x" -> {"x":4}
            2-3 B read - null -> {"x":3}
            4-5 B read - null -> {"x":4}"#;
        assert_eq!(
            violation_summary(&check_script(text)),
            "Counters grow in no one order: A completed before B began, but B saw x = 3 and A saw \
             x = 4"
        );
        assert_valid(&check_script(&format!(
            "param counter_order \"any\"\n{text}"
        )));
        assert_valid(&check_script(&text.replace("2-3", "0-3")));
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        const MORE: &str = r#"
            0-1 A read - null -> {"x":4,"y":5}
            0-1 B read - null -> {"x":2,"z":1}
            0-1 C read - null -> {"y":8,"z":0}
            0-1 D inc - "z" -> {"z":1}
            0-1 E inc - "z" -> info timeout"#;
        oracle::assert_agrees_on(&MONOTONIC_COUNTERS, &[MORE], |history| {
            let ops: Vec<Op<'_>> = history.ops().filter(|op| op.is_ok()).collect();
            let maps: Vec<_> = ops
                .iter()
                .map(|op| op.output().unwrap().to_json())
                .collect();
            let count = ops.len();
            let is_before = |a: usize, b: usize| {
                let counters = maps[a].as_object().into_iter().flatten();
                let mut less = counters.filter(|(name, value)| {
                    let other = maps[b].get(name.as_str()).and_then(|other| other.as_i64());
                    other.is_some_and(|other| value.as_i64() < Some(other))
                });
                let end = ops[a].completion.map(|end| end.index());
                end < Some(ops[b].invoke.index()) || less.next().is_some()
            };
            let mut before: Vec<Vec<bool>> = (0..count)
                .map(|a| (0..count).map(|b| is_before(a, b)).collect())
                .collect();
            for by in 0..count {
                for a in 0..count {
                    for b in 0..count {
                        before[a][b] |= before[a][by] && before[by][b];
                    }
                }
            }
            (0..count).any(|op| before[op][op])
        });
    }
}
