//! Packet duplication: links deliver some frames twice.

use std::ops::RangeInclusive;

use cluster::LinkPolicy;
use params::{Param, ParamKind};

use crate::fault::{Fault, Mechanism};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::probe::{ExpectedState, Symptom};

const PROBABILITY: Param = Param {
    name: "probability",
    kind: ParamKind::Ratio(0.25),
    about: "probability of delivering a frame twice; below 0.05 it cannot be verified, and is refused",
};

/// The range of probabilities that a few bursts of probes can reliably verify.
const VERIFIABLE: RangeInclusive<f64> = 0.05..=1.0;

const EVIDENCE: &str = "\
A probe must arrive twice on each link. The fault is unavailable on SSH hosts.";

pub(super) static FAULT: Fault = Fault {
    name: "duplicate",
    about: "duplicates packets on links; TCP discards the copies, UDP delivers them",
    evidence: EVIDENCE,
    params: &[PROBABILITY, NODE, DIRECTION, CLIENTS, PORT],
    default_target: "isolate",
    random_targets: &["isolate", "halves", "one-way", "holder"],
    random_params: &[r#"{"probability":0.05}"#, r#"{"probability":1.0}"#],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: false,
        check: |params| links::check_probability(params.ratio(PROBABILITY.name), VERIFIABLE),
        policy: |params| LinkPolicy {
            duplicate: params.ratio(PROBABILITY.name),
            ..LinkPolicy::CLEAR
        },
        arm: |strike| {
            let expected = ExpectedState::Shows(Symptom::Duplicated);
            links::static_link_injection(strike, expected)
        },
    },
};
