//! Bandwidth limit: links queue frames, and drop them when the queue is full.

use std::num::NonZeroU64;

use cluster::LinkPolicy;
use params::Param;

use crate::fault::{Fault, Mechanism};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::param_kinds::int_param_kind;
use crate::probe::{ExpectedState, Symptom};

/// The bandwidth limit. Above the maximum, probes cannot distinguish it from a busy agent.
const KBPS: Param = Param {
    name: "kbps",
    kind: int_param_kind(256, 32..=10_000),
    about: "kilobits per second on each affected link and direction, headers included",
};

const EVIDENCE: &str = "\
Probes must arrive at no more than 1.5 times the limit. A limited link does not count toward a
connected majority. The fault is unavailable on SSH hosts.";

pub(super) static FAULT: Fault = Fault {
    name: "bandwidth",
    about: "limits the bandwidth of links; packets that would queue for over a second are dropped",
    evidence: EVIDENCE,
    params: &[KBPS, NODE, DIRECTION, CLIENTS, PORT],
    default_target: "isolate",
    random_targets: &["isolate", "halves", "one-way", "holder"],
    random_params: &[r#"{"kbps":64}"#, r#"{"kbps":2000}"#],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: false,
        check: |_| Ok(()),
        policy: |params| LinkPolicy {
            bits_per_second: NonZeroU64::new(params.int(KBPS.name) * 1000),
            ..LinkPolicy::CLEAR
        },
        arm: |strike| {
            let expected =
                ExpectedState::Shows(Symptom::Paced(strike.params().int(KBPS.name) * 1000));
            links::static_link_injection(strike, expected)
        },
    },
};
