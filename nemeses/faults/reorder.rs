//! Packet reordering: links hold back some frames while later ones overtake them.

use std::ops::RangeInclusive;
use std::time::Duration;

use cluster::LinkPolicy;
use params::{Param, ParamKind, Params};

use crate::effect::Effect;
use crate::error::Error;
use crate::fault::{Fault, Injection};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::probe::{ExpectedState, Symptom};
use crate::strike::Strike;
use crate::target::TargetKind;

const PROBABILITY: Param = Param {
    name: "probability",
    kind: ParamKind::Ratio(0.25),
    about: "probability of holding back a frame, from 0.05 to 0.95",
};

/// The probabilities that a few bursts of probes reveal reliably.
const VERIFIABLE: RangeInclusive<f64> = 0.05..=0.95;

const DELAY: Param = Param {
    name: "delay",
    kind: ParamKind::Duration {
        default: "50ms",
        least: "5ms",
        most: "1s",
    },
    about: "how long a selected frame is held back",
};

pub(crate) struct Reorder;

impl Fault for Reorder {
    fn name(&self) -> &'static str {
        "reorder"
    }

    fn about(&self) -> &'static str {
        "reorders packets on links; TCP restores the order within each connection"
    }

    fn evidence(&self) -> &'static str {
        "Numbered probes must arrive out of order on every affected link. It is healed when a \
         burst of probes arrives in order. SSH hosts do not support it."
    }

    fn params(&self) -> &'static [Param] {
        &[PROBABILITY, DELAY, NODE, DIRECTION, CLIENTS, PORT]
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
        &[
            r#"{"probability":0.5,"delay":"10ms"}"#,
            r#"{"probability":0.1,"delay":"300ms"}"#,
        ]
    }

    fn effect(&self, params: &Params) -> Effect {
        let policy = LinkPolicy {
            reorder: params.ratio(PROBABILITY.name),
            reorder_delay: Duration::from_nanos(params.duration_ns(DELAY.name)),
            ..LinkPolicy::CLEAR
        };
        links::effect(params, policy)
    }

    fn check(&self, params: &Params) -> Result<(), Error> {
        if VERIFIABLE.contains(&params.ratio(PROBABILITY.name)) {
            return Ok(());
        }
        let (least, most) = VERIFIABLE.into_inner();
        let why = format!("`probability` must be from {least} to {most} to be verifiable");
        Err(Error::Contradiction {
            fault: self.name(),
            why,
        })
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let expected = ExpectedState::Shows(Symptom::Reordered);
        links::steady(strike, expected)
    }
}
