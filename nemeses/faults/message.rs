//! A fault on one message of a client's conversation, which a step trigger selects.

use cluster::actions::Action;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::spec::{FaultSpec, Mechanism};

const ACTION: Param = Param {
    name: "action",
    kind: ParamKind::Choice(&["drop", "reset", "delay", "isolate", "refuse"]),
    about: "`drop` loses the message, keeps its connection silent and resets it at the end; `reset` loses it and \
            resets the connection at once; `delay` delivers it at the end; `isolate` also delays everything on \
            the client's other connections; `refuse` loses it, and resets all old and new connections of the client to that server",
};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "message",
    about: "loses or delays the request or reply that `on = { step = ... }` names",
    evidence: "The switch holds the message when the trigger fires, and must not have delivered it when the \
               fault ends. It works with any protocol over TCP, also TLS, and not on SSH hosts or Kubernetes. \
               Random plans do not draw it.",
    params: &[ACTION],
    default_target: "trigger",
    random_targets: &[],
    random_params: &[],
    requirements: &[Requirement::Step],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::Degraded { exits: &[] }),
        lead: None,
        action: |params| {
            let fault = serde_json::from_value(params.text(ACTION.name).into());
            fault
                .map(Action::Message)
                .map_err(|error| error.to_string())
        },
    },
};
