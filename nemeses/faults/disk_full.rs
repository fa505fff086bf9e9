//! `disk-full`: fails allocations in the data directory with `ENOSPC`.

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
During the fault, the data directory reports no free space. Creating a file fails, and so does a
write beyond a file's length and allocated space. Removing files frees no space. The host's disk is
not really filled. To verify the fault, schism checks that a write to its probe file fails with
ENOSPC.

A service may exit or panic because of these errors, and is then restarted after healing. A server
that keeps running but is not ready 6 s after healing is restarted too, as an operator would do. The
verdict lists such a restart as a [blind spot](verdicts.md#blind-spots). A segmentation fault or a
nil dereference is still a violation, because it is no deliberate refusal.

[Disk faults](#disk-faults) describes the requirements and the probe file.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "disk-full",
    about: "fails allocations in the data directory with ENOSPC",
    evidence: EVIDENCE,
    params: &[Param {
        name: "overwrites",
        kind: ParamKind::Bool(false),
        about: "also fail writes to allocated space, as a copy-on-write file system does; this affects preallocated logs such as etcd's",
    }],
    default_target: "leader",
    random_targets: &["leader", "one", "minority"],
    random_params: &[r#"{"overwrites":true}"#],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::MayExit,
        lead: None,
        action: |params| {
            let overwrites = params.bool("overwrites");
            Ok(Action::Disk(Disk::Impair(Impairment::Full { overwrites })))
        },
    },
};
