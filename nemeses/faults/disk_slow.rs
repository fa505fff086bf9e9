//! `disk-slow`: delays or stalls calls on the data directory.

use std::time::Duration;

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::Param;

use crate::actions::ServiceState;
use crate::disk;
use crate::param_kinds::duration_param_kind;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
To verify the fault, schism checks that I/O on its probe file in the data directory is delayed. The
probe's own delay is capped at 100 ms a call, so that a long stall can be verified too. Directory
operations and the writeback of memory-mapped pages are never delayed.

Another fault can cut the delay of a call short. If the process is killed, the waiting call is never
performed. If the process is paused, or a clock fault patches it, the call completes early.

A service may exit while its disk is slow, and is then restarted after healing. A panic or a crash
signal is still a violation.

[Disk faults](#disk-faults) describes the requirements and the probe file.";

pub(super) static FAULT: FaultSpec = FaultSpec {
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
