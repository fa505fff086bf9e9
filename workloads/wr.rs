//! `wr`: transactions that read and write registers.

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::transactions::{self, PARAMS, TXN};
use crate::{Declaration, Error, Generator, Placement, Setup, Workload, clients};

/// The workload `wr`.
pub(crate) struct Wr;

impl Workload for Wr {
    fn name(&self) -> &'static str {
        "wr"
    }

    fn about(&self) -> &'static str {
        "Runs transactions that read registers and write unique values; detects isolation \
         anomalies in systems that cannot append."
    }

    fn details(&self) -> &'static str {
        r#"| f | value of the invocation | value when ok |
|---|---|---|
| `txn` | steps `["w", key, v]` and `["r", key, null]` | the same, with each read's value, or null for an absent key |

With `writes-per-key = 1` and several keys, `long-fork` is checked too. See [transactions](transactions.md).
"#
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        vec![(TXN, Meaning::Write)]
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        Some(transactions::declaration())
    }

    fn client_checks(&self) -> Option<ClientChecks> {
        let steps = transactions::client_steps("w", 4, Value::Null, json!(2));
        let update = |number| call(TXN, json!([["w", 2, number]]));
        Some(ClientChecks::new(steps, update).preparing_updates())
    }

    fn params(&self) -> &'static [Param] {
        PARAMS
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        clients::validate(params)
    }

    fn checkers(&self, params: &Params) -> Vec<&'static str> {
        let mut names = vec!["wr", "split-brain", "coverage"];
        if params.int("writes-per-key") == 1 && params.int("keys") > 1 {
            names.insert(1, "long-fork");
        }
        names
    }

    fn header_params(&self, params: &Params) -> Map<String, Value> {
        transactions::header_params(params, &[TXN])
    }

    fn placement(&self, params: &Params) -> Placement {
        clients::placement(params)
    }

    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator> {
        transactions::generator("w", params, setup)
    }

    fn final_generator(&self, params: &Params, setup: &Setup) -> Option<Box<dyn Generator>> {
        Some(transactions::final_reads("w", params, setup))
    }
}
