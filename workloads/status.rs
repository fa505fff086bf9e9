//! `status`: sends no requests. The history consists of the leaders that the servers report.

use serde_json::Map;

use crate::declaration::Declaration;
use crate::generator::{Generator, sleep};
use crate::spec::WorkloadSpec;
use crate::workload::{Placement, STATUS};

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: STATUS,
    about: "Only records the leaders that servers report; detects split brain, crashes and bad log lines.",
    details: "The default workload of a cell; it has no clients. The client program needs only \
        `status`. A pass requires that a leader was reported before the first fault, and \
        again at the end of the run.\n",
    params: &[],
    validate: |_| Ok(()),
    functions: |_| Vec::new(),
    declaration: |_| Declaration {
        min_ok: Some(0),
        ..Declaration::default()
    },
    client_checks: None,
    checkers: |_| vec!["split-brain", "coverage"],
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
