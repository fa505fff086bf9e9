//! `wr`: transactions that read and write registers.

use history::Meaning;
use serde_json::{Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::clients;
use crate::spec::WorkloadSpec;
use crate::transactions::{self, PARAMS, TXN};

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `txn` | steps `["w", key, v]` and `["r", key, null]` | the same, with each read's value, or null for an absent key |

With `writes-per-key = 1` and several keys, the checker `long-fork` also runs. See
[transactions](transactions.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "wr",
    about: "Runs transactions that read registers and write unique values; detects isolation \
        anomalies in systems that cannot append.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: |_| vec![(TXN, Meaning::Write)],
    declaration: |_| transactions::workload_declaration(),
    client_checks: Some(|| {
        let steps = transactions::client_test_steps("w", 4, Value::Null, json!(2));
        let update = |number| call(TXN, json!([["w", 2, number]]));
        ClientChecks::new(steps, update)
            .preparing_updates()
            .recognized_by(|_, steps| transactions::has_read(steps, Value::is_number))
    }),
    checkers: |params| {
        let mut names = vec!["wr", "split-brain", "coverage"];
        if params.int("writes-per-key") == 1 && params.int("keys") > 1 {
            names.insert(1, "long-fork");
        }
        names
    },
    header_params: |params| transactions::header_params(params, &[TXN]),
    placement: clients::placement,
    vault: None,
    generator: |params, setup| transactions::generator("w", params, setup),
    final_generator: Some(|params, setup| transactions::final_reads("w", params, setup)),
    recovery_probe: None,
};
