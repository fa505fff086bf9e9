//! `command`: sends no requests itself. The controller repeats the cell's `command` on a client
//! node, and records each execution as an operation.

use crate::declaration::Declaration;
use crate::observed;
use crate::spec::WorkloadSpec;
use crate::workload::{COMMAND, Placement};

const DETAILS: &str = r#"The suite key `command` selects this workload. Its client needs only the function `status`. See
[your own tests](own-tests.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: COMMAND,
    about: "Repeats a command of yours, such as a test suite, under faults; a failure is a violation.",
    details: DETAILS,
    declaration: |_| Declaration {
        min_ok: Some(1),
        ..Declaration::default()
    },
    checkers: |_| vec!["command", "split-brain", "coverage"],
    placement: |_| Placement {
        client_nodes: 1,
        processes_per_node: 1,
    },
    ..observed::WORKLOAD
};
