//! `counter`: increments and reads one counter.

use history::{Access, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Generator, from_fn, op};
use crate::random::Seed;
use crate::readers::{final_reads, reserve_reader_threads};
use crate::spec::WorkloadSpec;
use crate::workload::Setup;

const ADD: &str = "add";
const READ: &str = "read";

const INCREMENT_MAX: u64 = 9;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    clients::rate_param(50),
    Param {
        name: "read-ratio",
        kind: ParamKind::Ratio(0.3),
        about: "the fraction of reads; the rest are additions",
    },
];

const DETAILS: &str = "\
| function | value of the invocation | value when ok |
|---|---|---|
| `add` | n, from 1 to 9 | n |
| `read` | null | the sum of all increments |

After healing, the counter is read through any server (twenty attempts), and then through each.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "counter",
    about: "Increments and reads one counter at a steady rate; detects lost or duplicated \
        increments, and stale reads.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: |_| vec![(ADD, Meaning::Add), (READ, Meaning::Read)],
    declaration: |params| {
        Declaration::default()
            .steady(Access::Write, &[ADD])
            .steady(Access::Read, &[READ])
            .reading(params.ratio("read-ratio"))
            .reading_members(|_, _| final_reads::read_on_departing_member([op(READ)]))
            .tunable(&["clients", "processes", "route", "rate", "read-ratio"])
    },
    client_checks: Some(client_checks),
    checkers: |_| vec!["counter", "availability", "split-brain", "coverage"],
    header_params: |_| Map::from_iter([("required".to_owned(), json!([ADD, READ]))]),
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|_, setup| final_reads::run_ops_on_all_servers(&[op(READ)], setup)),
    recovery_probe: None,
};

fn client_checks() -> ClientChecks {
    let steps = vec![
        call(ADD, 2).by(2).succeeds("add"),
        call(ADD, 3).by(3).succeeds("add by another thread"),
        call(READ, Value::Null).returns("read of the sum", [json!(5)]),
    ];
    let mut checks = ClientChecks::new(steps, |number| call(ADD, number));
    checks.resembles = Some("set");
    checks.recognized_by(|f, sum| f == READ && sum.as_i64().is_some_and(|sum| sum != 0))
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("counter");
    let read_ratio = params.ratio("read-ratio");
    let mut random = seed.stream();
    let ops = from_fn(move |_| {
        Some(if random.chance(read_ratio) {
            op(READ)
        } else {
            op(ADD).value(1 + random.below(INCREMENT_MAX))
        })
    });
    let ops = ops.map(Route::new(params, setup).invocation_router());
    reserve_reader_threads(ops, (read_ratio > 0.0).then_some(READ), setup)
        .rate(params.int("rate"), seed)
        .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{perfect, simulate};
    use crate::workload::Workload;

    #[test]
    fn increments_are_bounded_and_reads_follow_the_ratio() {
        let params = Params::resolve(PARAMS, []).unwrap();
        let setup = Setup::with_servers(3, 6, 7);
        let generator = WORKLOAD.generator(&params, &setup);
        let trace = simulate(generator, 6, 100_000_000_000, perfect(1_000_000));
        let (adds, reads): (Vec<_>, Vec<_>) = trace.invocations().partition(|op| op.f == ADD);
        let total = adds.len() + reads.len();
        assert!(total.abs_diff(5000) < 200, "{total}");
        assert!(reads.len().abs_diff(total * 3 / 10) < 150);
        let added = |op: &&crate::simulate::Event| op.value.as_u64().unwrap();
        assert_eq!(adds.iter().map(added).min(), Some(1));
        assert_eq!(adds.iter().map(added).max(), Some(INCREMENT_MAX));
    }
}
