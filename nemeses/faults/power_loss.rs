//! `power-loss`: kills the services and drops the writes that they had not synced.

use cluster::actions::Action;
use cluster::actions::disk::Disk;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
To verify a power loss, schism checks that the processes are gone, and that its probe file in the
data directory has kept a synced write and lost an unsynced one. The report names the system's files
that lost writes.

A write survives the power loss in any of these cases:

- The write was made before the server first became ready.
- The write is at least 30 s old, so Linux would have written it back. Changes to memory-mapped
  pages are written back every 30 s.
- The file was synced afterwards with `fsync`, `fdatasync` or `msync`, or all files were synced with
  `sync` or `syncfs`.
- The write was made with `O_SYNC` or `O_DSYNC`. Such a write syncs its own pages, or the whole file
  if `O_DIRECT` is also set.

Creating, renaming, removing or shortening a file is durable at once, without a sync. There is one
exception, as on ext4: if a file that was never synced is renamed over another file, the power loss
brings back the old content. Syncing the new file or a directory prevents that.

[Disk faults](#disk-faults) describes the requirements and the probe file.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "power-loss",
    about: "kills the services, drops the writes that they had not synced, and restarts them later",
    evidence: EVIDENCE,
    params: &[Param {
        name: "torn",
        kind: ParamKind::Bool(false),
        about: "simulate torn writes: each file keeps its unsynced writes up to a random \
            512-byte boundary, and loses the rest",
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
