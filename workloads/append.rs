//! `append`: transactions that read lists and append to them.

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::transactions::{self, PARAMS, TXN};
use crate::{Declaration, Error, Generator, Placement, Setup, Workload, clients};

/// The workload `append`.
pub(crate) struct Append;

impl Workload for Append {
    fn name(&self) -> &'static str {
        "append"
    }

    fn about(&self) -> &'static str {
        "Runs transactions that read lists and append unique elements; detects isolation anomalies."
    }

    fn details(&self) -> &'static str {
        r#"| f | value of the invocation | value when ok |
|---|---|---|
| `txn` | steps `["append", key, v]` and `["r", key, null]` | the same, with each read's list, or null for an absent key |

See [transactions](transactions.md).
"#
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        vec![(TXN, Meaning::Write)]
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        Some(transactions::declaration())
    }

    fn client_checks(&self) -> Option<ClientChecks> {
        let steps = transactions::client_steps("append", 3, json!([]), json!([1, 2]));
        let update = |number| call(TXN, json!([["append", 1, number]]));
        Some(ClientChecks::new(steps, update).preparing_updates())
    }

    fn params(&self) -> &'static [Param] {
        PARAMS
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        clients::validate(params)
    }

    fn checkers(&self, _: &Params) -> Vec<&'static str> {
        vec!["append", "split-brain", "coverage"]
    }

    fn header_params(&self, params: &Params) -> Map<String, Value> {
        transactions::header_params(params, &[TXN])
    }

    fn placement(&self, params: &Params) -> Placement {
        clients::placement(params)
    }

    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator> {
        transactions::generator("append", params, setup)
    }

    fn final_generator(&self, params: &Params, setup: &Setup) -> Option<Box<dyn Generator>> {
        Some(transactions::final_reads("append", params, setup))
    }
}
