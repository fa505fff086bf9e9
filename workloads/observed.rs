//! `observed`: sends no requests. The history consists of an application's observed operations.

use serde_json::Map;

use crate::declaration::Declaration;
use crate::generator::{Generator, sleep};
use crate::spec::WorkloadSpec;
use crate::workload::{OBSERVED, Placement};

const DETAILS: &str = "\
Every system with an `[events]` table uses this workload, which has no clients. The operations that
the [application](applications.md) reports form the history, and determine which checkers apply by
default.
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
    checkers: |_| {
        vec![
            "stale-writes",
            "mutual-exclusion",
            "job-once",
            "effect-once",
            "late-overwrites",
            "lost-work",
            "own-check",
            "coverage",
        ]
    },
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
