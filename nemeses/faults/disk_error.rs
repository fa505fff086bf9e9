//! `disk-error`: fails calls on the data directory with `EIO`.

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment, Operations};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "disk-error",
    about: "fails syncs, writes or reads in the data directory with EIO",
    evidence: "I/O on a probe file in the data directory fails with EIO. The services have written to \
        that directory. The number of their calls that were affected is reported, and may be \
        zero. A failed call has no effect: after a failed sync, the writes stay readable and \
        unsynced, unless `discard` is set. Services may exit, and are restarted after healing. A \
        server that is not ready 6 s after healing is restarted too, which the verdict reports as \
        a blind spot. Needs /dev/fuse (local, \
        docker or ssh backend): the data directory becomes a mount point, without extended \
        attributes.",
    params: &[
        disk::OPERATIONS,
        Param {
            name: "probability",
            kind: ParamKind::Ratio(1.0),
            about: "the probability that a call fails; greater than 0",
        },
        Param {
            name: "discard",
            kind: ParamKind::Bool(false),
            about: "a failed sync marks its pages as clean, as Linux does: a retry succeeds without writing them, and a later `power-loss` drops them",
        },
    ],
    default_target: "leader",
    random_targets: &["leader", "one", "minority"],
    random_params: &[
        r#"{"operations":"write"}"#,
        r#"{"operations":"all","probability":0.1}"#,
    ],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::MayExit,
        lead: None,
        action: |params| {
            let probability = params.ratio("probability");
            if probability == 0.0 {
                return Err("`probability` must be greater than 0".to_owned());
            }
            let operations = disk::disk_operations_param(params);
            let impairment = match (params.bool("discard"), operations) {
                (false, _) => Impairment::Error {
                    operations,
                    probability,
                },
                (true, Operations::Sync | Operations::All) => Impairment::Discard {
                    operations,
                    probability,
                },
                (true, _) => {
                    return Err("`discard` needs `operations` to be `sync` or `all`".to_owned());
                }
            };
            Ok(Action::Disk(Disk::Impair(impairment)))
        },
    },
};
