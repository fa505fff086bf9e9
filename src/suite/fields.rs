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
    "how long operations are generated",
);
pub const OP_TIMEOUT: Param = duration_param(
    "op-timeout",
    ["5s", "1ms", "1h"],
    "how long a client waits for one operation; time in which the client is paused does not count, and a late reply is still recorded",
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
    "when the fault is injected, from the start of the workload; must be before the time limit",
);
pub const FOR: Param = duration_param(
    "for",
    ["1s", "1us", "24h"],
    "how long a fault lasts, or `end` until the workload stops",
);
pub const VERSION: Param = int_param(
    "version",
    [3, 1, 5],
    "the plan generator; versions 4 and 5 draw [dense plans](faults.md#random-plans), versions 1 and 2 do not vary parameters, and in version 1 a fault may block the next one or remove its target",
);
pub const FAULT_JITTER: Param = duration_param(
    "fault-jitter",
    ["0s", "0s", "1h"],
    "all `faults` are delayed together by up to this much, drawn from the seed, so that repeated runs vary in timing",
);

pub const SPARES: Param = int_param(
    "spares",
    [1, 1, 100],
    "number of further nodes that membership faults may add",
);

pub const DELAY: Param = duration_param(
    "delay",
    ["0s", "0s", "24h"],
    "with `on`: the time from the event to the injection",
);

pub const REPEAT: Param = int_param(
    "repeat",
    [1, 1, 1_000],
    "with `on`: how many times to inject it, each on the first event after the previous injection; with `every`: the number of occurrences, by default as many as fit",
);

pub const EVERY: Param = duration_param(
    "every",
    ["1s", "10ms", "24h"],
    "repeats the fault from `at` with this period; see [periodic faults](faults.md#periodic-faults)",
);

pub const RATE: Param = int_param(
    "rate",
    [10, 1, 300],
    "faults per minute; faults are shortened to fit, and slow ones, such as membership changes, lower the rate",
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
