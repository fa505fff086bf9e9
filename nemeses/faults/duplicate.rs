//! Packet duplication: links deliver some frames twice.

use std::ops::RangeInclusive;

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
    about: "probability of delivering a frame twice, from 0.05 to 1",
};

/// The probabilities that a few bursts of probes reveal reliably.
const VERIFIABLE: RangeInclusive<f64> = 0.05..=1.0;

pub(crate) struct Duplicate;

impl Fault for Duplicate {
    fn name(&self) -> &'static str {
        "duplicate"
    }

    fn about(&self) -> &'static str {
        "duplicates packets on links; TCP discards the copies, UDP delivers them"
    }

    fn evidence(&self) -> &'static str {
        "A numbered probe must arrive twice on every affected link. It is healed when a burst of \
         probes arrives exactly once. SSH hosts do not support it."
    }

    fn params(&self) -> &'static [Param] {
        &[PROBABILITY, NODE, DIRECTION, CLIENTS, PORT]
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
        &[r#"{"probability":0.05}"#, r#"{"probability":1.0}"#]
    }

    fn effect(&self, params: &Params) -> Effect {
        let policy = LinkPolicy {
            duplicate: params.ratio(PROBABILITY.name),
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
        let expected = ExpectedState::Shows(Symptom::Duplicated);
        links::steady(strike, expected)
    }
}
