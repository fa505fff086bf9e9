//! `connection-limit`: a node accepts no new connections, as when its connection table is full.

use cluster::actions::Action;
use cluster::actions::names::ConnectionLimit;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::links;

const PORT: Param = Param {
    about: "limits only these listening ports, such as \"2379,2380\" (at most 8); empty for all",
    ..links::PORT
};

const ACTION: Param = Param {
    name: "action",
    kind: ParamKind::Choice(&["drop", "refuse"]),
    about: "`drop` leaves an attempt to connect unanswered, and `refuse` resets it",
};

const EVIDENCE: &str = "\
The target can still connect to other nodes and itself. The fault is unavailable on SSH hosts, on
Kubernetes and in random plans.";

pub(super) static FAULT: Fault = Fault {
    name: "connection-limit",
    about: "keeps other nodes from opening TCP connections to the target, while existing ones work",
    evidence: EVIDENCE,
    params: &[PORT, ACTION],
    default_target: "leader",
    random_targets: &[],
    random_params: &[],
    requirements: &[Requirement::Switch, Requirement::Servers],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::Degraded { exits: &[] }),
        lead: None,
        action: |params| {
            Ok(Action::ConnectionLimit(ConnectionLimit {
                ports: links::parse_port_param(params)?,
                refuses: params.text(ACTION.name) == "refuse",
            }))
        },
    },
};
