//! Defaults and bounds of the numbers and durations in a spec that belong to no workload, system or
//! fault.

use params::{Param, ParamKind};

const fn duration_param(
    name: &'static str,
    [default, least, most]: [&'static str; 3],
    about: &'static str,
) -> Param {
    let kind = ParamKind::Duration {
        default,
        least,
        most,
    };
    Param { name, kind, about }
}

const fn int_param(
    name: &'static str,
    [default, least, most]: [u64; 3],
    about: &'static str,
) -> Param {
    let kind = ParamKind::Int {
        default,
        least,
        most,
    };
    Param { name, kind, about }
}

pub const ALL: &[Param] = &[
    JOBS,
    DEADLINE,
    FOLLOW_UP,
    NODES,
    SPARES,
    FAULT_JITTER,
    MAX_HARMED,
    START_WITHIN,
    TIME_LIMIT,
    OP_TIMEOUT,
    SETTLE,
    CHECK_TIME_LIMIT,
    CHECK_MEMORY,
    AT,
    DELAY,
    REPEAT,
    EVERY,
    FOR,
    VERSION,
    RATE,
];

pub const JOBS: Param = int_param(
    "jobs",
    [1, 1, 1_000],
    "maximum number of cells that run in parallel",
);
pub const DEADLINE: Param = duration_param(
    "deadline",
    ["168h", "1s", "8760h"],
    "time limit for the whole suite run; cells that are still running are healed and stopped",
);
pub const FOLLOW_UP: Param = duration_param(
    "follow-up",
    ["0s", "0s", "168h"],
    "time budget, after all cells have finished, for rerunning new violations and shrinking their \
     plans",
);
pub const NODES: Param = int_param("nodes", [3, 1, 100], "number of server nodes");
pub const MAX_HARMED: Param = int_param(
    "max-harmed",
    [100, 0, 100],
    "maximum number of servers affected by faults at once",
);
pub const TIME_LIMIT: Param = duration_param(
    "time-limit",
    ["20s", "1s", "24h"],
    "how long the workload generates operations",
);
pub const OP_TIMEOUT: Param = duration_param(
    "op-timeout",
    ["5s", "1ms", "1h"],
    "how long a client waits for one operation. Time in which the client is paused does not count, and a late reply is still recorded",
);
pub const SETTLE: Param = duration_param(
    "settle",
    ["10s", "100ms", "1h"],
    "how long the cluster may take to recover after all faults are healed",
);
pub const START_WITHIN: Param = duration_param(
    "start-within",
    ["1m", "1s", "1h"],
    "how long to wait for all nodes to become ready, at the start and in a rolling restart or a join",
);
pub const AT: Param = duration_param(
    "at",
    ["0s", "0s", "24h"],
    "when the fault is injected, counted from the start of the workload. It must be before `time-limit`",
);
pub const FOR: Param = duration_param(
    "for",
    ["1s", "1us", "24h"],
    "how long the fault lasts; `end` makes it last until the workload stops",
);
pub const VERSION: Param = int_param(
    "version",
    [3, 3, 5],
    "the algorithm: 3 draws faults one after another, and 4 and 5 draw [dense plans](faults.md#random-plans)",
);
pub const FAULT_JITTER: Param = duration_param(
    "fault-jitter",
    ["0s", "0s", "1h"],
    "all `faults` are delayed together by up to this much, drawn from the seed, so that repeated runs vary in timing",
);

pub const SPARES: Param = int_param(
    "spares",
    [1, 1, 100],
    "number of servers outside the initial cluster that membership faults may add",
);

pub const DELAY: Param = duration_param(
    "delay",
    ["0s", "0s", "24h"],
    "with `on`: the time from the event to the injection",
);

pub const REPEAT: Param = int_param(
    "repeat",
    [1, 1, 1_000],
    "how many times to inject a fault that has `on` or `every`. With `on`, each injection waits for the first event after the previous one. With `every`, the default is as many as fit",
);

pub const EVERY: Param = duration_param(
    "every",
    ["1s", "10ms", "24h"],
    "repeats the fault from `at` with this period; see [periodic faults](faults.md#periodic-faults)",
);

pub const RATE: Param = int_param(
    "rate",
    [10, 1, 300],
    "faults per minute, in version 3 only. schism shortens faults to reach this rate, but slow faults, such as membership changes, can lower it",
);

pub const CHECK_TIME_LIMIT: Param = duration_param(
    "check-time-limit",
    ["1m", "1s", "24h"],
    "how long each checker and model may take",
);

pub const CHECK_MEMORY: Param = int_param(
    "check-memory",
    [1024, 1, 1 << 20],
    "how many MiB each checker may use, besides the history; see [long runs](long-runs.md)",
);
