//! `corrupt`: flips bits in data files, or truncates them.

use cluster::actions::Action;
use cluster::actions::damage::{Corruption, Damage};
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};
use crate::param_kinds::int_param_kind;

const EVIDENCE: &str = "\
At least one file with data must match `files`, and every such file must change. Preallocated zeros
do not count as data. See [Damaged data](#damaged-data).";

pub(super) static FAULT: Fault = Fault {
    name: "corrupt",
    about: "kills the services, flips bits in data files or truncates them, and restarts the services",
    evidence: EVIDENCE,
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
            kind: int_param_kind(8, 1..=1 << 20),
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
