//! `corrupt`: flips bits in data files, or truncates them.

use cluster::actions::Action;
use cluster::actions::damage::{Corruption, Damage};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "corrupt",
    about: "kills the services, flips bits in data files or truncates them, and restarts the services",
    evidence: "At least one file with data matches, and every such file differs from a copy taken \
        before the fault. Preallocated zeros do not count as data. If a service has exited when \
        the fault ends, the undamaged data is put back and the service is restarted; otherwise \
        the damage stays. Symbolic links are not followed.",
    params: &[
        Param {
            name: "files",
            kind: ParamKind::Text("*"),
            about: "a glob pattern for file names or paths relative to the data directory; `*` also matches `/`",
        },
        Param {
            name: "mode",
            kind: ParamKind::Choice(&["flip", "truncate"]),
            about: "flip random bits, or cut off the end of the data",
        },
        Param {
            name: "amount",
            kind: ParamKind::Int {
                default: 8,
                least: 1,
                most: 1 << 20,
            },
            about: "the number of bits flipped in, or bytes cut off, each file",
        },
    ],
    default_target: "one",
    random_targets: &["one", "leader"],
    random_params: &[r#"{"amount":1}"#, r#"{"mode":"truncate","amount":100}"#],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::OnDamagedData,
        lead: None,
        action: |params| {
            let change = match params.text("mode") {
                "flip" => Corruption::Flip(params.int("amount")),
                _ => Corruption::Truncate(params.int("amount")),
            };
            Damage::corrupt(params.text("files"), change).map(Action::Damage)
        },
    },
};
