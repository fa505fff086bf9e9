//! A fault on one message of a client's conversation, which a step trigger selects.

use cluster::actions::Action;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};

const ACTION: Param = Param {
    name: "action",
    kind: ParamKind::Choice(&["drop", "reset", "delay", "isolate", "refuse"]),
    about: "`drop` loses the message, keeps its connection silent, and resets the connection \
        when the fault ends; `reset` loses the message and resets the connection at once; \
        `delay` delivers the message when the fault ends; `isolate` is like `delay`, and \
        also delays everything on the client's other connections; `refuse` loses the \
        message, and resets all old and new connections of the client to that server",
};

const EVIDENCE: &str = "\
The [selected message](sweep.md#faults-at-a-message) must still be undelivered when the fault ends.
Any protocol over TCP works, including TLS. The fault is unavailable on SSH hosts, on Kubernetes and
in random plans.";

pub(super) static FAULT: Fault = Fault {
    name: "message",
    about: "loses or delays one request or reply of a client, which the trigger `on = { step = \
        ... }` selects",
    evidence: EVIDENCE,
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
