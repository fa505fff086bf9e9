//! `disk-full`: fails allocations in the data directory with `ENOSPC`.

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "disk-full",
    about: "fails allocations in the data directory with ENOSPC",
    evidence: "A write to a probe file in the data directory fails with ENOSPC. The services have \
        written to that directory. The number of their calls that were affected is reported, and \
        may be zero. The directory reports no free space; new files fail, as do writes beyond a \
        file's length and allocated space. Removing files frees nothing. The host's disk is not \
        filled. Services may exit, and are restarted after healing. A \
        server that is not ready 6 s after healing is restarted too, which the verdict reports as \
        a blind spot. Needs /dev/fuse (local, \
        docker or ssh backend): the data directory becomes a mount point, without extended \
        attributes.",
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
