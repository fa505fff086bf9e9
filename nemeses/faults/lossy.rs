//! Packet loss: links drop each frame with some probability, like a bad cable or a full queue.

use cluster::LinkPolicy;
use params::{Param, ParamKind};

use crate::fault::{Fault, Mechanism};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::probe::ExpectedState;

const LOSS: Param = Param {
    name: "loss",
    kind: ParamKind::Ratio(0.2),
    about: "probability of dropping a frame, in each affected direction",
};

/// The lowest loss rate that a reasonable number of probes can verify.
const LOSS_MIN: f64 = 0.01;

const EVIDENCE: &str = "\
schism sends probes, and the network must report drops on every link. With `loss = 1`, no probe may
arrive.";

pub(super) static FAULT: Fault = Fault {
    name: "lossy",
    about: "causes random packet loss on links",
    evidence: EVIDENCE,
    params: &[LOSS, NODE, DIRECTION, CLIENTS, PORT],
    default_target: "isolate",
    random_targets: &["isolate", "halves", "one-way", "holder"],
    random_params: &[
        r#"{"loss":0.05}"#,
        r#"{"loss":0.5}"#,
        r#"{"direction":"from"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: false,
        check: |params| match params.ratio(LOSS.name) {
            LOSS_MIN.. => Ok(()),
            _ => Err(format!(
                "`loss` must be at least {LOSS_MIN}: lower rates cannot be verified"
            )),
        },
        policy: |params| match params.ratio(LOSS.name) {
            1.0.. => LinkPolicy::CUT,
            loss => LinkPolicy {
                loss,
                ..LinkPolicy::CLEAR
            },
        },
        arm: |strike| {
            let expected = match strike.params().ratio(LOSS.name) {
                1.0.. => ExpectedState::Cut,
                loss => ExpectedState::Lossy(loss),
            };
            links::static_link_injection(strike, expected)
        },
    },
};
