//! `dns`: a node's lookups fail, hang or give old addresses.

use cluster::actions::Action;
use cluster::actions::names::Names;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::fault::{Fault, Mechanism};

const ANSWER: Param = Param {
    name: "answer",
    kind: ParamKind::Choice(&["not-found", "fail", "hang", "stale"]),
    about: "`not-found` is NXDOMAIN and `fail` is SERVFAIL; `hang` answers when the fault ends; `stale` gives the \
            addresses that the names had when the fault began",
};

const EVIDENCE: &str = "\
schism verifies it with a lookup on each target. A service may exit, but not panic or crash, and is
restarted after healing. The fault needs the local backend and [host names](names.md). Random plans
do not draw it.";

pub(super) static FAULT: Fault = Fault {
    name: "dns",
    about: "makes the target's DNS lookups of the cluster's host names fail, hang or return \
        old addresses",
    evidence: EVIDENCE,
    params: &[ANSWER],
    default_target: "all",
    random_targets: &[],
    random_params: &[],
    requirements: &[Requirement::Names],
    mechanism: Mechanism::Action {
        services: ServiceState::Stalled,
        lead: None,
        action: |params| {
            let lookup = serde_json::from_value(params.text(ANSWER.name).into());
            lookup
                .map(|it| Action::Names(Names::Impair(it)))
                .map_err(|error| error.to_string())
        },
    },
};
