//! Clock drift: a process's wall clock runs fast or slow. Models a time daemon that slews the clock
//! toward a wrong source.

use cluster::actions::Action;
use cluster::actions::clock_drift::ClockDrift;
use params::Param;

use crate::actions::ServiceState;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::param_kinds::int_param_kind;
use crate::processes::PROCESS;

const PERCENT: Param = Param {
    name: "percent",
    kind: int_param_kind(1000, 1..=100_000),
    about: "the clock's rate as a percentage of the true rate: 50 is half as fast, 1000 is ten \
            times as fast",
};

const EVIDENCE: &str = "\
schism measures the clock's rate in each process. Healing steps the clock to the true time, so a
fast clock jumps back. See [Process clocks](#process-clocks).";

pub(super) static FAULT: Fault = Fault {
    name: "clock-drift",
    about: "runs the wall clock of a service or client fast or slow, and restores it later",
    evidence: EVIDENCE,
    params: &[PROCESS, PERCENT],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[
        r#"{"percent":10}"#,
        r#"{"percent":50}"#,
        r#"{"percent":200}"#,
        r#"{"percent":10000}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::ClockMoved { ahead_ns: 0 }),
        lead: None,
        action: |params| match params.int(PERCENT.name) as u32 {
            100 => Err("`percent` is 100, the true rate, so the fault has no effect".to_owned()),
            percent => Ok(Action::ClockDrift(ClockDrift { percent })),
        },
    },
};
