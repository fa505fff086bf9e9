//! `disk-error`: fails calls on the data directory with `EIO`.

use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment, Operations};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
A failed call has no effect: without `discard`, a later sync can still make the data durable. See
[Disk faults](#disk-faults).";

pub(super) static FAULT: Fault = Fault {
    name: "disk-error",
    about: "fails syncs, writes or reads in the data directory with EIO",
    evidence: EVIDENCE,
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
