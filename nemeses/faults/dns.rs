//! `dns`: a node's lookups fail, hang or give old addresses.

use cluster::actions::Action;
use cluster::actions::names::Names;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::spec::{FaultSpec, Mechanism};

const ANSWER: Param = Param {
    name: "answer",
    kind: ParamKind::Choice(&["not-found", "fail", "hang", "stale"]),
    about: "`not-found` is NXDOMAIN and `fail` is SERVFAIL; `hang` answers when the fault ends; `stale` gives the \
            addresses that the names had when the fault began",
};

const EVIDENCE: &str = "\
To verify the fault, schism looks up a node's host name on each target. A service may exit because
its lookups fail, and is then restarted after healing. A panic or a crash signal is still a
violation. Other faults can be injected on the same nodes meanwhile.

`dns` needs the local backend, and a system whose nodes are [configured with host names](names.md)
instead of IP addresses. Random plans do not draw it.";

pub(super) static FAULT: FaultSpec = FaultSpec {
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
