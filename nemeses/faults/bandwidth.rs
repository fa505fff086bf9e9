//! Bandwidth limit: links queue frames, and drop them when the queue is full.

use std::num::NonZeroU64;

use cluster::LinkPolicy;
use params::{Param, ParamKind, Params};

use crate::effect::Effect;
use crate::fault::{Fault, Injection};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::probe::{ExpectedState, Symptom};
use crate::strike::Strike;
use crate::target::TargetKind;

/// Above the maximum, a bandwidth limit cannot be distinguished from a busy agent.
const KBPS: Param = Param {
    name: "kbps",
    kind: ParamKind::Int {
        default: 256,
        least: 32,
        most: 10_000,
    },
    about: "kilobits per second on each affected link and direction, headers included",
};

pub(crate) struct Bandwidth;

impl Fault for Bandwidth {
    fn name(&self) -> &'static str {
        "bandwidth"
    }

    fn about(&self) -> &'static str {
        "limits the bandwidth of links; packets that would queue for over a second are dropped"
    }

    fn evidence(&self) -> &'static str {
        "A burst of probes, which occupies the link for 200 ms, must arrive at no more than 1.5 \
         times the limit on every affected link. It is healed when a burst arrives faster. \
         Limited links do not count toward a majority. SSH hosts do not support it."
    }

    fn params(&self) -> &'static [Param] {
        &[KBPS, NODE, DIRECTION, CLIENTS, PORT]
    }

    fn target_kind(&self) -> TargetKind {
        TargetKind::Links
    }

    fn default_target(&self) -> &'static str {
        "isolate"
    }

    fn random_targets(&self) -> &'static [&'static str] {
        &["isolate", "halves", "one-way", "holder"]
    }

    fn random_params(&self) -> &'static [&'static str] {
        &[r#"{"kbps":64}"#, r#"{"kbps":2000}"#]
    }

    fn effect(&self, params: &Params) -> Effect {
        let policy = LinkPolicy {
            bits_per_second: NonZeroU64::new(params.int(KBPS.name) * 1000),
            ..LinkPolicy::CLEAR
        };
        links::effect(params, policy)
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let expected = ExpectedState::Shows(Symptom::Paced(strike.params().int(KBPS.name) * 1000));
        links::steady(strike, expected)
    }
}
