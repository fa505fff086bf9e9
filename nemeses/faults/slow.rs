//! Latency: links delay frames, with optional jitter, without loss or reordering.

use std::time::Duration;

use cluster::LinkPolicy;
use params::{Param, Params};

use crate::fault::{Fault, Mechanism};
use crate::links::{self, CLIENTS, DIRECTION, NODE, PORT};
use crate::param_kinds::duration_param_kind;
use crate::probe::ExpectedState;

/// The added latency. Even at the maximum, probes arrive within the step timeout.
const DELAY: Param = Param {
    name: "delay",
    kind: duration_param_kind("200ms", "20ms"..="10s"),
    about: "added latency in each affected direction",
};

const JITTER: Param = Param {
    name: "jitter",
    kind: duration_param_kind("0s", "0s"..="5s"),
    about: "maximum deviation from the delay, up or down",
};

/// The shortest delay that can be distinguished from the agents' own latency.
const DELAY_MIN: Duration = Duration::from_millis(20);

const EVIDENCE: &str = "\
`delay` minus `jitter` must be at least 20 ms to be measurable, and a probe on each link must take
at least half that long. On SSH hosts, `port` is not supported.

Raise `op-timeout` if a few round trips would exceed it. Slow links can
[excuse a gap in service](verdicts.md#reasons).";

pub(super) static FAULT: Fault = Fault {
    name: "slow",
    about: "adds latency to links",
    evidence: EVIDENCE,
    params: &[DELAY, JITTER, NODE, DIRECTION, CLIENTS, PORT],
    default_target: "isolate",
    random_targets: &["isolate", "halves", "one-way", "holder"],
    random_params: &[
        r#"{"delay":"100ms"}"#,
        r#"{"delay":"200ms","jitter":"100ms"}"#,
        r#"{"delay":"500ms"}"#,
        r#"{"direction":"from"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: false,
        check: |params| {
            if min_delay(params) >= DELAY_MIN {
                return Ok(());
            }
            Err(format!(
                "`delay` minus `jitter` must be at least {DELAY_MIN:?}: lower latency cannot be \
                 verified"
            ))
        },
        policy: |params| LinkPolicy {
            delay: Duration::from_nanos(params.duration_ns(DELAY.name)),
            jitter: Duration::from_nanos(params.duration_ns(JITTER.name)),
            ..LinkPolicy::CLEAR
        },
        arm: |strike| {
            let expected = ExpectedState::Slow(min_delay(strike.params()));
            links::static_link_injection(strike, expected)
        },
    },
};

fn min_delay(params: &Params) -> Duration {
    let ns = params
        .duration_ns(DELAY.name)
        .saturating_sub(params.duration_ns(JITTER.name));
    Duration::from_nanos(ns)
}
