//! Lost replies: a request takes effect, and its sender gets an error. A client or proxy that then
//! sends it again may apply it twice.

use std::time::Duration;

use cluster::actions::Action;
use cluster::actions::reset::Reset;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::effect::Effect;
use crate::links;
use crate::spec::{FaultSpec, Mechanism};

const PORT: Param = Param {
    about: "affects only connections to these ports, such as \"2379\" (at most 8); empty for all",
    ..links::PORT
};

const EVERY: Param = Param {
    name: "every",
    kind: ParamKind::Duration {
        default: "200ms",
        least: "10ms",
        most: "1h",
    },
    about: "the time from one loss of replies to the next, in which the targets can reconnect",
};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "lose-reply",
    about: "delivers the requests that its targets send, drops the replies and resets those connections",
    evidence: "For 100 ms at a time, a socket filter drops the data that arrives on the TCP connections \
               that the targets have opened to other nodes. A connection whose count of dropped \
               packets rises is reset, and must have lost its peer. Target `clients` to test their \
               retries, and servers to test forwarding and replication. A connection that lives for \
               one request is rarely affected. It is healed when the resets have stopped. Needs \
               Linux 5.6 and ptrace permission.",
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
