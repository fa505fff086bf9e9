//! Packet reordering: links hold back some frames while later ones overtake them.

use std::ops::RangeInclusive;
use std::time::Duration;

use cluster::LinkPolicy;
use params::{Param, ParamKind};

use crate::fault::{Fault, Mechanism};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::param_kinds::duration_param_kind;
use crate::probe::{ExpectedState, Symptom};

const PROBABILITY: Param = Param {
    name: "probability",
    kind: ParamKind::Ratio(0.25),
    about: "probability of holding back a frame; outside 0.05 to 0.95 it cannot be verified, and is refused",
};

/// The range of probabilities that a few bursts of probes can reliably verify.
const VERIFIABLE: RangeInclusive<f64> = 0.05..=0.95;

const DELAY: Param = Param {
    name: "delay",
    kind: duration_param_kind("50ms", "5ms"..="1s"),
    about: "how long a selected frame is held back",
};

const EVIDENCE: &str = "\
Probes must arrive out of order on each link. The fault is unavailable on SSH hosts.";

pub(super) static FAULT: Fault = Fault {
    name: "reorder",
    about: "reorders packets on links; TCP restores the order within each connection",
    evidence: EVIDENCE,
    params: &[PROBABILITY, DELAY, NODE, DIRECTION, CLIENTS, PORT],
    default_target: "isolate",
    random_targets: &["isolate", "halves", "one-way", "holder"],
    random_params: &[
        r#"{"probability":0.5,"delay":"10ms"}"#,
        r#"{"probability":0.1,"delay":"300ms"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: false,
        check: |params| links::check_probability(params.ratio(PROBABILITY.name), VERIFIABLE),
        policy: |params| LinkPolicy {
            reorder: params.ratio(PROBABILITY.name),
            reorder_delay: Duration::from_nanos(params.duration_ns(DELAY.name)),
            ..LinkPolicy::CLEAR
        },
        arm: |strike| {
            let expected = ExpectedState::Shows(Symptom::Reordered);
            links::static_link_injection(strike, expected)
        },
    },
};
