//! Connection resets, as when a proxy restarts or a firewall loses its state.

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
    about: "resets only connections with one of these local or remote ports, such as \
            \"2379,2380\" (at most 8); empty for all",
    ..links::PORT
};

const EVERY: Param = Param {
    name: "every",
    kind: duration_param_kind("0s", "0s"..="1h"),
    about: "the interval between resets while the fault lasts, at least 10ms; 0s resets once",
};

const EVERY_MIN: Duration = Duration::from_millis(10);

const EVIDENCE: &str = "\
Every connected socket must lose its peer, even within the node; listening sockets stay open.
Verification fails if a target has no connection within 3 s. The fault needs Linux 5.6 or later, and
permission to use ptrace.";

pub(super) static FAULT: Fault = Fault {
    name: "reset",
    about: "resets the TCP connections of services, once or repeatedly; both ends get ECONNRESET",
    evidence: EVIDENCE,
    params: &[PORT, EVERY],
    default_target: "leader",
    random_targets: &["leader", "follower", "all"],
    random_params: &[r#"{"every":"100ms"}"#, r#"{"every":"1s"}"#],
    requirements: &[],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::Degraded { exits: &[] }),
        lead: None,
        action: |params| {
            let every = match Duration::from_nanos(params.duration_ns(EVERY.name)) {
                every if every.is_zero() => None,
                every if every >= EVERY_MIN => Some(every),
                _ => return Err(format!("`every` must be 0s or at least {EVERY_MIN:?}")),
            };
            let ports = links::parse_port_param(params)?;
            Ok(Action::Reset(Reset { ports, every }))
        },
    },
};
