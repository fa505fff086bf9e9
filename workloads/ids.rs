//! `ids`: generates ids that must be unique.

use history::{Access, Meaning};
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call, require};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Generator, op};
use crate::random::Seed;
use crate::readers::final_reads;
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;

const GENERATE: &str = "generate";

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "rate",
        kind: int_param_kind(100, 0..=100_000),
        about: "ids requested per second across all clients, at random intervals; 0 is unlimited",
    },
];

const DETAILS: &str = "\
| function | value of the invocation | value when ok |
|---|---|---|
| `generate` | null | the id |

To cover a late failover, five more ids are requested after healing through any server, and five
through each.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "ids",
    about: "Generates ids at a steady rate; detects duplicates.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: |_| vec![(GENERATE, Meaning::Other)],
    declaration: |_| {
        Declaration::default()
            .steady(Access::Write, &[GENERATE])
            .reading_members(|_, _| final_reads::read_on_departing_member([op(GENERATE)]))
            .tunable(&["clients", "processes", "route", "rate"])
    },
    client_checks: Some(client_checks),
    checkers: |_| vec!["unique-ids", "coverage"],
    header_params: |_| Map::from_iter([("required".to_owned(), json!([GENERATE]))]),
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|_, setup| {
        final_reads::run_ops_on_all_servers(&vec![op(GENERATE); 5], setup)
    }),
    recovery_probe: None,
};

fn client_checks() -> ClientChecks {
    let generate = || call(GENERATE, Value::Null);
    let steps = vec![
        generate().check("generate", |id, _| require(!id.is_null(), "an id")),
        generate().check("generate again", |id, results| {
            require(!id.is_null() && id != results.of("generate"), "another id")
        }),
    ];
    ClientChecks::new(steps, |_| call(GENERATE, Value::Null))
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    op(GENERATE)
        .repeat()
        .rate(params.int("rate"), Seed::new(setup.seed).named("ids"))
        .map(Route::new(params, setup).invocation_router())
        .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{perfect, simulate};
    use crate::workload::Workload;

    #[test]
    fn ids_are_requested_at_the_configured_rate() {
        let given = json!({"rate": 20, "route": "any"});
        let params = Params::resolve(PARAMS, given.as_object().unwrap().clone()).unwrap();
        let setup = Setup::with_servers(1, 2, 7);
        let generator = WORKLOAD.generator(&params, &setup);
        let trace = simulate(generator, 2, 100_000_000_000, perfect(1_000_000));
        let total = trace.invocations().count();
        assert!(total.abs_diff(2000) < 150, "{total}");
        assert!(trace.invocations().all(|event| event.server.is_none()));
    }
}
