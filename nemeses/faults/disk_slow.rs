//! `disk-slow`: delays or stalls calls on the data directory.

use std::time::Duration;

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "disk-slow",
    about: "delays or stalls syncs, writes or reads in the data directory",
    evidence: "I/O on a probe file in the data directory is delayed, by at most 100 ms a call. The \
        services have written to that directory. The number of their calls that were affected is \
        reported, and may be zero. Directory operations and the writeback of mapped pages are \
        not delayed. A waiting call is dropped if its process is killed, and completes early if \
        it is paused or its clock is patched. Services may exit, but not crash, and are restarted \
        after healing. Needs /dev/fuse (local, docker or ssh backend): the data directory becomes a \
        mount point, without extended attributes.",
    params: &[
        disk::OPERATIONS,
        Param {
            name: "delay",
            kind: ParamKind::Duration {
                default: "200ms",
                least: "1ms",
                most: "1h",
            },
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
