//! `observed`: sends no requests. The history consists of an application's observed operations.

use serde_json::Map;

use crate::declaration::Declaration;
use crate::generator::{Generator, sleep};
use crate::spec::WorkloadSpec;
use crate::workload::{OBSERVED, Placement};

const DETAILS: &str = "\
`observed` has no clients and sends no requests. It builds the history from the operations that the
application itself reports, as described in the `[events]` table of its `system.toml`. Every system
with that table uses this workload. See [testing an application](applications.md).

Which of the checkers `stale-writes`, `mutual-exclusion` and `job-once` decide the verdict by
default depends on the kinds of operation that the application reports.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: OBSERVED,
    about: "Records what an unmodified application does; detects stale writes, concurrent holders and repeated jobs.",
    details: DETAILS,
    params: &[],
    validate: |_| Ok(()),
    functions: |_| Vec::new(),
    declaration: |_| Declaration {
        min_ok: Some(2),
        ..Declaration::default()
    },
    client_checks: None,
    checkers: |_| vec!["stale-writes", "mutual-exclusion", "job-once", "coverage"],
    header_params: |_| Map::new(),
    placement: |_| Placement {
        client_nodes: 0,
        processes_per_node: 0,
    },
    vault: None,
    generator: |_, _| sleep(u64::MAX / 2).boxed(),
    final_generator: None,
    recovery_probe: None,
};
