//! Clock drift: a process's wall clock runs fast or slow. Models a time daemon that slews the clock
//! toward a wrong source.

use cluster::actions::Action;
use cluster::actions::clock_drift::ClockDrift;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::effect::Effect;
use crate::processes::PROCESS;
use crate::spec::{FaultSpec, Mechanism};

const PERCENT: Param = Param {
    name: "percent",
    kind: ParamKind::Int {
        default: 1000,
        least: 1,
        most: 100_000,
    },
    about: "the clock's rate as a percentage of the true rate: 50 is half as fast, 1000 is ten \
            times as fast",
};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "clock-drift",
    about: "runs the wall clock of a service or client fast or slow, and restores it later",
    evidence: "Each process's vDSO is patched as for `clock`. Its wall clock leaves the true time \
        without a step, and never goes backwards during the fault. After injection and before \
        healing, the clock is read twice in each process; the measured range of rates must include \
        the requested rate and exclude the true one. Healing steps the clock to the true time, so \
        a fast clock jumps back. It is healed when no process is patched.\n\n\
        Monotonic clocks, kernel timers, file timestamps and system calls that bypass the vDSO are \
        unaffected; `machine-clock` can drift those. Forked children share their parent's clock. A \
        program executed during the fault starts from the true time, and drifts within tens of \
        milliseconds. Requires x86_64 and ptrace permission.",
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
