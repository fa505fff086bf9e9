//! Lost replies: a request takes effect, and its sender gets an error. A client or proxy that then
//! sends it again may apply it twice.

use std::time::Duration;

use cluster::actions::Action;
use cluster::actions::reset::Reset;
use params::Param;

use crate::actions::ServiceState;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::links;
use crate::param_kinds::duration_param_kind;

const PORT: Param = Param {
    about: "affects only connections to these ports, such as \"2379\" (at most 8); empty for all",
    ..links::PORT
};

const EVERY: Param = Param {
    name: "every",
    kind: duration_param_kind("200ms", "10ms"..="1h"),
    about: "the time from one loss of replies to the next, in which the targets can reconnect",
};

const EVIDENCE: &str = "\
After a lost reply, a retry may apply a request twice. Target servers to test forwarding and
replication.

For 100 ms at a time, schism drops incoming data on the TCP connections that the targets opened to
other nodes, so it rarely catches a connection that serves a single request. Requirements and the
check of each socket are those of `reset`.";

pub(super) static FAULT: Fault = Fault {
    name: "lose-reply",
    about: "lets the requests of its targets through, but drops the replies and resets those \
        connections",
    evidence: EVIDENCE,
    params: &[PORT, EVERY],
    default_target: "clients",
    random_targets: &["clients", "all"],
    random_params: &[r#"{"every":"50ms"}"#, r#"{"every":"1s"}"#],
    requirements: &[],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::Degraded { exits: &[] }),
        lead: None,
        action: |params| {
            let every = Some(Duration::from_nanos(params.duration_ns(EVERY.name)));
            let ports = links::parse_port_param(params)?;
            Ok(Action::LoseReply(Reset { ports, every }))
        },
    },
};
