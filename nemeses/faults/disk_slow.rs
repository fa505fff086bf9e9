//! `disk-slow`: delays or stalls calls on the data directory.

use std::time::Duration;

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::Param;

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};
use crate::param_kinds::duration_param_kind;

const EVIDENCE: &str = "\
Directory operations and the writeback of memory-mapped pages are never delayed. A kill discards a
waiting call, and a pause or clock fault completes it early. See [Disk faults](#disk-faults).";

pub(super) static FAULT: Fault = Fault {
    name: "disk-slow",
    about: "delays or stalls syncs, writes or reads in the data directory",
    evidence: EVIDENCE,
    params: &[
        disk::OPERATIONS,
        Param {
            name: "delay",
            kind: duration_param_kind("200ms", "1ms"..="1h"),
            about: "the delay of each call; healing releases all calls, so a delay longer than the fault, such as `1h`, is a stall",
        },
    ],
    default_target: "leader",
    random_targets: &["leader", "one", "minority"],
    random_params: &[
        r#"{"delay":"1h"}"#,
        r#"{"operations":"all","delay":"20ms"}"#,
    ],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::Stalled,
        lead: None,
        action: |params| {
            Ok(Action::Disk(Disk::Impair(Impairment::Slow {
                operations: disk::disk_operations_param(params),
                delay: Duration::from_nanos(params.duration_ns("delay")),
            })))
        },
    },
};
