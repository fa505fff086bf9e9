//! `ids`: generates ids that must be unique.

use history::{Access, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call, require};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::generator::{Generator, op};
use crate::random::Seed;
use crate::readers::final_reads;
use crate::{Declaration, Error, Placement, Setup, Workload};

/// The workload `ids`.
pub(crate) struct Ids;

const GENERATE: &str = "generate";

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "rate",
        kind: ParamKind::Int {
            default: 100,
            least: 0,
            most: 100_000,
        },
        about: "ids requested per second across all clients, at random intervals; 0 is unlimited",
    },
];

impl Workload for Ids {
    fn name(&self) -> &'static str {
        "ids"
    }

    fn about(&self) -> &'static str {
        "Generates ids at a steady rate; detects duplicates."
    }

    fn details(&self) -> &'static str {
        "\
| f | value of the invocation | value when ok |
|---|---|---|
| `generate` | null | the id |

After the faults are healed five more ids are generated, and five through every server, so that a late failover is tested too.
"
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        vec![(GENERATE, Meaning::Other)]
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        let declaration = Declaration::default()
            .steady(Access::Write, &[GENERATE])
            .reading_members(|_, _| final_reads::of_member([op(GENERATE)]))
            .tunable(&["clients", "processes", "rate"]);
        Some(declaration)
    }

    fn client_checks(&self) -> Option<ClientChecks> {
        let generate = || call(GENERATE, Value::Null);
        let steps = vec![
            generate().check("generate", |id, _| require(!id.is_null(), "an id")),
            generate().check("generate again", |id, results| {
                require(!id.is_null() && id != results.of("generate"), "another id")
            }),
        ];
        Some(ClientChecks::new(steps, |_| call(GENERATE, Value::Null)))
    }

    fn params(&self) -> &'static [Param] {
        PARAMS
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        clients::validate(params)
    }

    fn checkers(&self, _: &Params) -> Vec<&'static str> {
        vec!["unique-ids", "coverage"]
    }

    fn header_params(&self, _: &Params) -> Map<String, Value> {
        Map::from_iter([("required".to_owned(), json!([GENERATE]))])
    }

    fn placement(&self, params: &Params) -> Placement {
        clients::placement(params)
    }

    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator> {
        op(GENERATE)
            .repeat()
            .rate(params.int("rate"), Seed::new(setup.seed).named("ids"))
            .map(Route::new(params, setup).mapper())
            .boxed()
    }

    fn final_generator(&self, _: &Params, setup: &Setup) -> Option<Box<dyn Generator>> {
        Some(final_reads::on_all_servers(&vec![op(GENERATE); 5], setup))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{perfect, simulate};

    #[test]
    fn ids_are_requested_at_the_configured_rate() {
        let given = json!({"rate": 20, "route": "any"});
        let params = Params::resolve(PARAMS, given.as_object().unwrap().clone()).unwrap();
        let setup = Setup {
            servers: vec!["n1".to_owned()],
            threads: 2,
            seed: 7,
        };
        let generator = Ids.generator(&params, &setup);
        let trace = simulate(generator, 2, 100_000_000_000, perfect(1_000_000));
        let total = trace.invocations().count();
        assert!(total.abs_diff(2000) < 150, "{total}");
        assert!(trace.invocations().all(|event| event.server.is_none()));
    }
}
