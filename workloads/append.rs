//! `append`: transactions that read lists and append to them.

use history::Meaning;
use serde_json::json;

use crate::client_checks::{ClientChecks, call};
use crate::clients;
use crate::spec::WorkloadSpec;
use crate::transactions::{self, PARAMS, TXN};

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `txn` | steps `["append", key, v]` and `["r", key, null]` | the same, with each read's list, or null for an absent key |

See [transactions](transactions.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "append",
    about: "Runs transactions that read lists and append unique elements; detects isolation anomalies.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: |_| vec![(TXN, Meaning::Write)],
    declaration: |_| transactions::workload_declaration(),
    client_checks: Some(|| {
        let steps = transactions::client_test_steps("append", 3, json!([]), json!([1, 2]));
        let update = |number| call(TXN, json!([["append", 1, number]]));
        ClientChecks::new(steps, update)
            .preparing_updates()
            .recognized_by(|_, steps| transactions::has_read(steps, |list| list.get(0).is_some()))
    }),
    checkers: |_| vec!["append", "split-brain", "coverage"],
    header_params: |params| transactions::header_params(params, &[TXN]),
    placement: clients::placement,
    vault: None,
    generator: |params, setup| transactions::generator("append", params, setup),
    final_generator: Some(|params, setup| transactions::final_reads("append", params, setup)),
    recovery_probe: None,
};
