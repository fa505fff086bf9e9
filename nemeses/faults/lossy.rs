//! Packet loss: links drop each frame with some probability, like a bad cable or a full queue.

use cluster::LinkPolicy;
use params::{Param, ParamKind, Params};

use crate::effect::Effect;
use crate::error::Error;
use crate::fault::{Fault, Injection};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::probe::ExpectedState;
use crate::strike::Strike;
use crate::target::TargetKind;

const LOSS: Param = Param {
    name: "loss",
    kind: ParamKind::Ratio(0.2),
    about: "probability of dropping a frame, in each affected direction",
};

/// The lowest loss rate that a reasonable number of probes can verify.
const LOSS_MIN: f64 = 0.01;

pub(crate) struct Lossy;

impl Fault for Lossy {
    fn name(&self) -> &'static str {
        "lossy"
    }

    fn about(&self) -> &'static str {
        "causes random packet loss on links"
    }

    fn evidence(&self) -> &'static str {
        "Every affected link gets enough probes to lose some, and the network must report drops \
         on each; a loss of 1 is verified like `cut`. It is healed when probes pass on the \
         restored links."
    }

    fn params(&self) -> &'static [Param] {
        &[LOSS, NODE, DIRECTION, CLIENTS, PORT]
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
            r#"{"loss":0.05}"#,
            r#"{"loss":0.5}"#,
            r#"{"direction":"from"}"#,
        ]
    }

    fn effect(&self, params: &Params) -> Effect {
        match params.ratio(LOSS.name) {
            1.0.. => links::effect(params, LinkPolicy::CUT),
            loss => links::effect(
                params,
                LinkPolicy {
                    loss,
                    ..LinkPolicy::CLEAR
                },
            ),
        }
    }

    fn check(&self, params: &Params) -> Result<(), Error> {
        if params.ratio(LOSS.name) >= LOSS_MIN {
            return Ok(());
        }
        let why = format!("`loss` must be at least {LOSS_MIN}: lower rates cannot be verified");
        Err(Error::Contradiction {
            fault: self.name(),
            why,
        })
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let expected = match strike.params().ratio(LOSS.name) {
            1.0.. => ExpectedState::Cut,
            loss => ExpectedState::Lossy(loss),
        };
        links::steady(strike, expected)
    }
}
