//! The parameters of the `lock` and `leader` workloads, some of which other workloads share.

use params::{Param, ParamKind, Params};
use serde_json::Value;

use crate::clients::{self, CLIENTS, ROUTE_ANY, usize_param};
use crate::error::Error;
use crate::spec::{duration_param_kind, int_param_kind};

pub(crate) const TTL: Param = Param {
    name: "ttl",
    kind: duration_param_kind("3s", "100ms"..="1h"),
    about: "lease duration after a grant or renewal",
};

/// The holder of a lock that promises mutual exclusion only while its lease lasts.
pub(crate) const ADVISORY: &str = "advisory";

pub(crate) const HOLDER: Param = Param {
    name: "holder",
    kind: ParamKind::Choice(&["naive", "deadline", "fenced", ADVISORY]),
    about: "the safeguard against stale writes: `naive` has none, `deadline` checks its clock \
        before a write, and `fenced` has the resource check its token. `advisory` has \
        none, and stale writes are not checked",
};

pub(crate) const HANDOVERS: Param = Param {
    name: "handovers",
    kind: ParamKind::Text(""),
    about: "times at which every lock is released early, so that another client gets it, such \
        as \"500ms,9s\". The entry `after-faults` means one second after each fault ends. \
        Unless `writes-per-hold` is set, the default is one release before the faults and \
        one after them",
};

pub(crate) const BACKOFF: Param = Param {
    name: "backoff",
    kind: duration_param_kind("200ms", "1ms"..="1h"),
    about: "mean interval between acquire attempts",
};

pub(crate) const DRIFT: Param = Param {
    name: "drift",
    kind: duration_param_kind("500ms", "0s"..="1h"),
    about: "tolerance for clock error and delay at lease expiry; by \
            default at most a quarter of the ttl",
};

pub(crate) const NOTICE_BOUND: Param = Param {
    name: "notice-bound",
    kind: duration_param_kind("1s", "0s"..="1h"),
    about: "how long a `deadline` holder may still act after its lease has ended",
};

pub(crate) const PARAMS: &[Param] = &[
    CLIENTS,
    Param {
        name: "processes",
        kind: int_param_kind(1, 1..=1_000),
        about: "threads in each client process, which all compete for locks; a pause of the \
            process stops them together",
    },
    ROUTE_ANY,
    TTL,
    HOLDER,
    Param {
        name: "check-to-write-pause",
        kind: duration_param_kind("0ms", "0s"..="1m"),
        about: "how long a client sleeps between checking its lease and writing, so that a \
            fault can fall between the two; schism's built-in holder does not need it for \
            `freeze`",
    },
    Param {
        name: "keys",
        kind: int_param_kind(1, 1..=10_000),
        about: "the number of locks or elections; the threads are divided among them",
    },
    Param {
        name: "writes-per-hold",
        kind: int_param_kind(200, 1..=1_000_000_000),
        about: "mean number of writes before a release",
    },
    HANDOVERS,
    Param {
        name: "write-every",
        kind: duration_param_kind("50ms", "1ms"..="1h"),
        about: "the time between two writes of a holder",
    },
    Param {
        name: "renew-every",
        kind: duration_param_kind("0s", "0s"..="1h"),
        about: "the time between two renewals; 0s is a third of the ttl",
    },
    Param {
        name: "get-ratio",
        kind: ParamKind::Ratio(0.1),
        about: "the fraction of reads of the resource among a holder's reads and writes",
    },
    BACKOFF,
    DRIFT,
    NOTICE_BOUND,
];

/// A `writes-per-hold` so large that the lock is released only at the times in `handovers`.
pub(crate) const UNTIL_HANDOVER: u64 = 1_000_000_000;

/// Builds the full lock holder parameters for a workload that extends `lock`: the defaults,
/// overridden by `params`, overridden by the JSON object `fixed`.
pub(crate) fn with_holder_defaults(params: &Params, fixed: &Value) -> Params {
    let given = PARAMS.iter().filter_map(|param| {
        let own = params.iter().find(|(name, _)| *name == param.name);
        let value = fixed.get(param.name).or(own.map(|(_, value)| value))?;
        Some((param.name.to_owned(), value.clone()))
    });
    Params::resolve(PARAMS, given).expect("shared parameters have the bounds of the holder's")
}

/// Checks the constraints between the parameters.
pub(crate) fn validate_params(params: &Params) -> Result<(), Error> {
    clients::validate_params(params)?;
    let threads = clients::placement(params).threads();
    let refuse = |name, reason| Err(Error::Param { name, reason });
    if usize_param(params, "keys") > threads {
        return refuse(
            "keys",
            format!("must not exceed the number of holders, which is {threads}"),
        );
    }
    if params.duration_ns("renew-every") >= params.duration_ns("ttl") {
        return refuse("renew-every", "must be shorter than `ttl`".to_owned());
    }
    match parse_handovers(params) {
        Ok(_) => Ok(()),
        Err(error) => refuse("handovers", error.to_string()),
    }
}

/// The parameter `handovers`: when every lock is released.
#[derive(Debug, Clone, Default)]
pub(super) struct Handovers {
    /// Nanoseconds since the run began.
    pub(super) times: Vec<u64>,
    pub(super) after_faults: bool,
}

pub(super) fn parse_handovers(params: &Params) -> Result<Handovers, params::Error> {
    let mut handovers = Handovers::default();
    for entry in params.text("handovers").split_terminator(',') {
        match entry.trim() {
            "after-faults" => handovers.after_faults = true,
            time => handovers.times.push(params::parse_duration(time)?),
        }
    }
    Ok(handovers)
}
