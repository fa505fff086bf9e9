//! `disk-full`: fails allocations in the data directory with `ENOSPC`.

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
The directory reports no free space, even after files are removed, but the host's disk is not
filled. Creating a file fails, as does writing beyond its length and allocated space. See
[Disk faults](#disk-faults).";

pub(super) static FAULT: Fault = Fault {
    name: "disk-full",
    about: "fails allocations in the data directory with ENOSPC",
    evidence: EVIDENCE,
    params: &[
        Param {
            name: "overwrites",
            kind: ParamKind::Bool(false),
            about: "also fail writes to allocated space, as a copy-on-write file system does; this affects preallocated logs such as etcd's",
        },
        Param {
            name: "nearly",
            kind: ParamKind::Bool(false),
            about: "spare files under 16 KiB, so that a server can write its pid file and restart, but cannot extend its log",
        },
    ],
    default_target: "leader",
    random_targets: &["leader", "one", "minority"],
    random_params: &[r#"{"overwrites":true}"#],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::MayExit,
        lead: None,
        action: |params| {
            let overwrites = params.bool("overwrites");
            let impairment = if params.bool("nearly") {
                Impairment::NearlyFull { overwrites }
            } else {
                Impairment::Full { overwrites }
            };
            Ok(Action::Disk(Disk::Impair(impairment)))
        },
    },
};
