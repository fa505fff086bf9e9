//! `power-loss`: kills the services and drops the writes that they had not synced.

use cluster::actions::Action;
use cluster::actions::disk::Disk;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
schism verifies that its probe file keeps a synced write and loses an unsynced one. The report names
the system's files that lost writes. A write survives if:

- It was made before the server first became ready.
- It is at least 30 s old, so Linux would have written it back. Memory-mapped pages are written back
  every 30 s.
- It was synced with `fsync`, `fdatasync`, `msync`, `sync` or `syncfs`.
- It used `O_SYNC` or `O_DSYNC`, which sync its own pages or, with `O_DIRECT`, the whole file.

As on ext4 and XFS, a file that was created, renamed or removed after the last sync of any file or
directory returns to its earlier name. If a never-synced file was renamed over another, the old
content returns until the new file or a directory is synced. Shortening a file, and any change to a
directory tree or a link, is durable at once, with all changes of names before it.
See [Disk faults](#disk-faults).";

pub(super) static FAULT: Fault = Fault {
    name: "power-loss",
    about: "kills the services, drops the writes that they had not synced, and restarts them later",
    evidence: EVIDENCE,
    params: &[Param {
        name: "torn",
        kind: ParamKind::Bool(false),
        about: "simulate torn writes: each file keeps its unsynced writes up to a random \
            512-byte boundary, and loses the rest; files keep their names",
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
