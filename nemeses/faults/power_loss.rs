//! `power-loss`: kills the services and drops the writes that they had not synced.

use cluster::actions::Action;
use cluster::actions::disk::Disk;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "power-loss",
    about: "kills the services, drops the writes that they had not synced, and restarts them later",
    evidence: "The processes are gone, they had written to the data directory, and a probe file there \
        keeps its synced write and loses its unsynced one. The report names the files that lost \
        writes. A write is durable if it was made before the server first became ready, or at \
        least 30 s ago; mapped pages are written back every 30 s. fsync, fdatasync and msync sync \
        a file, sync and syncfs all files, and an O_SYNC or O_DSYNC write its own pages (with \
        O_DIRECT, the file). Creating, renaming, removing and shortening files are durable at \
        once, with one exception, as on ext4: if a file that was never synced replaces another, \
        the old content returns unless the file or a directory is synced. Needs /dev/fuse (local, \
        docker or ssh backend): the data directory becomes a mount point, without extended \
        attributes or O_TMPFILE.",
    params: &[Param {
        name: "torn",
        kind: ParamKind::Bool(false),
        about: "keep the unsynced writes before a random 512-byte boundary of each file",
    }],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[r#"{"torn":true}"#],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::Down,
        lead: None,
        action: |params| {
            let torn = params.bool("torn");
            Ok(Action::Disk(Disk::PowerLoss { torn }))
        },
    },
};
