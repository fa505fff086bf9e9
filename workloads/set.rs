//! `set`: adds elements, then reads the final set from every server.

use std::collections::BTreeSet;

use history::{Access, History, Meaning};
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::{Context, Generator, Next, Outcome, Update, each_ok, from_fn, op, reserve};
use crate::random::Seed;
use crate::readers::final_reads::{ATTEMPTS, PAUSE_NS};
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;

const ADD: &str = "add";
const FINAL_READ: &str = "final-read";
const READ: &str = "read";

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "rate",
        kind: int_param_kind(50, 0..=100_000),
        about: "elements added per second across all clients, at random intervals; 0 is unlimited",
    },
    Param {
        name: "read-rate",
        kind: int_param_kind(0, 0..=50),
        about: "reads of the whole set per second during the run, by one dedicated thread per server",
    },
];

const DETAILS: &str = "\
| function | value of the invocation | value when ok |
|---|---|---|
| `add` | a unique v | v |
| `final-read`, sent to one server | null | [v, ...], everything that this server stores |
| `read` | null | the whole set, read during the run if `read-rate` is set; the client receives it as `final-read` |

Each final read gets twenty attempts. With `read-rate`, the checker `set-full` verifies that no
element is lost after a read returned it.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "set",
    about: "Adds elements at a steady rate, then reads the set from every server; detects lost \
        acknowledged writes and divergent replicas.",
    details: DETAILS,
    params: PARAMS,
    validate: validate_params,
    functions: |_| vec![(ADD, Meaning::Add), (FINAL_READ, Meaning::Read)],
    declaration: |params| {
        let mut declaration = Declaration::default();
        if reads_during_run(params) {
            declaration = declaration.steady(Access::Read, &[READ]).reading(1.0);
            declaration.sent_as.push((READ, FINAL_READ));
        }
        declaration
            .steady(Access::Write, &[ADD])
            .occasional(Access::Read, &[FINAL_READ])
            .reading_members(CatchUpReads::from_history)
            .tunable(&["clients", "processes", "route", "rate", "read-rate"])
    },
    client_checks: Some(client_checks),
    checkers: |params| {
        let mut checkers = vec![
            "lost-writes",
            "convergence",
            "availability",
            "split-brain",
            "coverage",
        ];
        checkers.extend(reads_during_run(params).then_some("set-full"));
        checkers
    },
    header_params: |_| Map::from_iter([("required".to_owned(), json!([ADD, FINAL_READ]))]),
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|_, setup| {
        let reads = (0..setup.servers.len()).map(|server| op(FINAL_READ).on_server(server));
        each_ok(reads, 20, 500_000_000).boxed()
    }),
    recovery_probe: None,
};

fn reads_during_run(params: &Params) -> bool {
    params.int("read-rate") > 0
}

fn validate_params(params: &Params) -> Result<(), Error> {
    if reads_during_run(params) && clients::placement(params).threads() < 2 {
        let reason = "reads need a thread of their own: raise `processes`".to_owned();
        let name = "read-rate";
        return Err(Error::Param { name, reason });
    }
    clients::validate_params(params)
}

fn client_checks() -> ClientChecks {
    let steps = vec![
        call(ADD, 1).succeeds("add"),
        call(ADD, 2).by(2).succeeds("add by another thread"),
        call(FINAL_READ, Value::Null).returns("final-read", [json!([1, 2]), json!([2, 1])]),
    ];
    ClientChecks {
        list_updates: Some(FINAL_READ),
        ..ClientChecks::new(steps, |number| call(ADD, number + 2))
    }
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let mut next = 0_u64;
    let adds = from_fn(move |_| {
        next += 1;
        Some(op(ADD).value(next))
    });
    let (seed, route) = (Seed::new(setup.seed), Route::new(params, setup));
    let adds = adds.rate(params.int("rate"), seed.named("set"));
    let Some(interval_ns) = 1_000_000_000_u64.checked_div(params.int("read-rate")) else {
        return adds.map(route.invocation_router()).boxed();
    };
    let reads = op(READ).repeat().stagger(interval_ns, seed.named(READ));
    let readers = setup.servers.len().min(setup.threads / 2);
    let both = reserve([(readers, reads.boxed())], adds);
    both.map(route.invocation_router()).boxed()
}

/// Reads from a member that is about to be removed, until it returns every element acknowledged
/// before these reads began.
#[derive(Debug, Clone)]
struct CatchUpReads {
    acknowledged: BTreeSet<u64>,
    is_done: bool,
    failures: u64,
    due_ns: u64,
}

impl CatchUpReads {
    fn from_history(_: &Params, history: &History) -> Box<dyn Generator> {
        let adds = history.ops_of(&[ADD]).filter(|add| add.is_ok());
        CatchUpReads {
            acknowledged: adds.filter_map(|add| add.input().as_u64()).collect(),
            is_done: false,
            failures: 0,
            due_ns: 0,
        }
        .boxed()
    }
}

impl Generator for CatchUpReads {
    fn next(&mut self, context: &Context) -> Next {
        if self.is_done {
            Next::Done
        } else if context.time < self.due_ns {
            Next::Pending { until: self.due_ns }
        } else {
            op(FINAL_READ).next(context)
        }
    }

    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        if update.outcome == Outcome::Ok {
            let elements = update.value.as_array().into_iter().flatten();
            self.is_done = self
                .acknowledged
                .is_subset(&elements.filter_map(Value::as_u64).collect());
        } else if update.outcome.is_completion() {
            self.failures += 1;
            self.is_done = self.failures >= ATTEMPTS;
        }
        self.due_ns = update.time + PAUSE_NS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{StopReason, imperfect, perfect, simulate};
    use crate::workload::Workload;

    use params::SECOND;

    #[test]
    fn elements_are_distinct_and_follow_the_rate() {
        let params = Params::resolve(PARAMS, []).unwrap();
        let generator = WORKLOAD.generator(&params, &Setup::with_servers(3, 6, 7));
        let trace = simulate(generator, 6, 60 * SECOND, perfect(1_000_000));
        let total = trace.invocations().count();
        assert!(total.abs_diff(3000) < 200, "{total}");
        let elements: BTreeSet<u64> = trace
            .invocations()
            .map(|event| event.value.as_u64().unwrap())
            .collect();
        assert_eq!(elements.len(), total);
        assert!(
            trace
                .invocations()
                .all(|event| event.server == Some(event.thread % 3))
        );
    }

    #[test]
    fn dedicated_threads_read_every_server_during_the_run() {
        let params = Params::resolve(PARAMS, [("read-rate".to_owned(), json!(10))]).unwrap();
        let generator = WORKLOAD.generator(&params, &Setup::with_servers(3, 9, 7));
        let trace = simulate(generator, 9, 60 * SECOND, perfect(1_000_000));
        assert!((trace.invocations()).all(|call| (call.f == READ) == (call.thread < 3)));
        let reads = Vec::from_iter(trace.invocations().filter(|call| call.f == READ));
        assert!(reads.len().abs_diff(600) < 60, "{}", reads.len());
        assert_eq!(
            BTreeSet::from_iter(reads.iter().map(|it| it.server)).len(),
            3
        );
    }

    #[test]
    fn final_reads_cover_every_server() {
        let params = Params::resolve(PARAMS, []).unwrap();
        let generator = WORKLOAD
            .final_generator(&params, &Setup::with_servers(3, 6, 7))
            .unwrap();
        let trace = simulate(generator, 6, 60 * SECOND, imperfect(1_000_000));
        assert_eq!(trace.ended, StopReason::Done);
        let mut read: Vec<Option<usize>> = trace
            .events
            .iter()
            .filter(|event| event.outcome == crate::generator::Outcome::Ok)
            .map(|event| event.server)
            .collect();
        read.sort_unstable();
        assert_eq!(read, [Some(0), Some(1), Some(2)]);
    }
}
