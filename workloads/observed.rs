//! `observed`: sends no requests. The history consists of an application's observed operations.

use serde_json::Map;

use crate::declaration::Declaration;
use crate::generator::{Generator, sleep};
use crate::spec::WorkloadSpec;
use crate::workload::{OBSERVED, Placement};

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: OBSERVED,
    about: "Records what an unmodified application does; detects stale writes, concurrent holders and repeated jobs.",
    details: "The workload of every system that has `[events]`; it has no clients. The reported \
        operations decide which of `stale-writes`, `mutual-exclusion` and `job-once` are \
        asserted by default. See [applications](applications.md).\n",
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
