//! `availability`: writes complete while a majority of servers is connected.
//!
//! This file declares the property. The crate `liveness` decides it.

use liveness::params::{
    AVAILABILITY_BOUND, BOUND, ELECTION_TIMEOUT, LEADERLESS_BOUND, MAJORITY_CONNECTED, OP_TIMEOUT,
    OUTAGE_BOUND, RECOVERY_TIME, REDIRECTS,
};
use verdict::params::{Param, Takes};

use crate::recovery::rules::Rules;
use crate::registry::property::Property;
use crate::{Declaration, Evidence, Example, Functions, Metric, Scope, actors};

pub(crate) static AVAILABILITY: Property = Property {
    name: "availability",
    aliases: &[],
    promise: "While a majority of servers is connected and clients send it writes, no period without a \
     completed write is longer than the bound, and whatever worked before the faults works after them.",
    method: "Splits each gap between two served requests into the time that counts and the time that \
         a reason excuses, such as a lost quorum or an election, and compares the sum of the counted \
         time with a bound. The writes of each workload, of each group that replies name and of each \
         function have the availability bound. Its default is the lease plus an election timeout, or \
         two election timeouts. Reads, servers, keys and clients have the longer bounds on recovery, \
         which apply even without an availability bound. The page on verdicts explains the account, \
         and lists its reasons.\n\n\
         The leaderless gap is the longest time in which a majority of the observed nodes cannot have \
         named one leader. O(n log n). Source: Cloudflare, A Byzantine failure in the real world \
         (2020).",
    declaration: Declaration::reading(Functions::ByMeaning)
        .in_scope(Scope::Clients)
        .optional(),
    params: &[
        Param {
            name: AVAILABILITY_BOUND,
            takes: Takes::Ms,
            default: "`bound_ms`, else not checked",
            about: "longest allowed write gap",
        },
        Param {
            name: BOUND,
            takes: Takes::Ms,
            default: "none",
            about: "see `availability_bound_ms`",
        },
        Param {
            name: LEADERLESS_BOUND,
            takes: Takes::Ms,
            default: "counted, not checked",
            about: "bound on the leaderless gap",
        },
        Param {
            name: OUTAGE_BOUND,
            takes: Takes::Ms,
            default: "not checked",
            about: "longest allowed time from a write's invocation until any write completes, \
                    also without a majority; time in which the clients are idle does not count",
        },
        Param {
            name: MAJORITY_CONNECTED,
            takes: Takes::Spans,
            default: "from the faults",
            about: "periods [from, to] in which a majority was connected; in a history without \
                    `threads`, writes are assumed to be due throughout them",
        },
        Param {
            name: "writes",
            takes: Takes::Names,
            default: "by workload",
            about: "the functions that count as writes",
        },
        Param {
            name: OP_TIMEOUT,
            takes: Takes::Ms,
            default: "unknown",
            about: "how long clients wait for a response",
        },
        Param {
            name: ELECTION_TIMEOUT,
            takes: Takes::Ms,
            default: "unknown",
            about: "the longest election timeout, from which a run derives its default bound",
        },
        Param {
            name: RECOVERY_TIME,
            takes: Takes::Ms,
            default: "the system's `recovery-time`, else 0",
            about: "how long the default bound waits for the first write after the leader or its quorum is back",
        },
        Param {
            name: REDIRECTS,
            takes: Takes::Names,
            default: "`not-leader`, and what followers answer before the first fault",
            about: "further error codes with which a follower declines a request",
        },
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: &[
        Metric::number(
            "writes_ok",
            "writes that succeeded or failed their precondition",
        ),
        Metric::number("writes_tried", "writes invoked"),
        Metric::ms(
            "longest_gap",
            "longest time in which a connected majority was sent writes and served none",
        ),
        Metric::ms(
            "suspended_gap",
            "`longest_gap` if a slow quorum is no excuse, where it was one",
        ),
        Metric::ms("gap_bound", "bound on the longest gap, if any"),
        Metric::ms(
            "gap_part",
            "the parts of the printed account, and its `counted` time",
        )
        .each("reason"),
        Metric::ms(
            "excused",
            "the excused time of the gaps that were longer than the bound, and passed",
        )
        .each("reason"),
        Metric::number(
            "gap_refused",
            "requests invoked in the longest gap that failed",
        ),
        Metric::number(
            "gap_queued",
            "requests invoked in the longest gap that succeeded after it",
        ),
        Metric::number(
            "gap_reads",
            "reads that were invoked and succeeded in the longest gap",
        ),
        Metric::number(
            "gap_unanswered",
            "requests invoked in the longest gap whose outcome is unknown",
        ),
        Metric::ms(
            "longest_leaderless",
            "longest time without a leader named by a majority of the observed nodes",
        ),
        Metric::percent(
            "write_success",
            "share of writes that succeeded or failed their precondition",
        ),
        Metric::percent(
            "write_success",
            "`write_success` of the writes sent to one node",
        )
        .each("node"),
    ],
    evidence: &[Evidence::of(&["writes_ok"], 1)],
    example: Example {
        history: "param bound_ms 500
            0-100 A write x 1 -> 1
            100-600 A write x 2 -> 2",
        change: ("600", "601"),
    },
    laws: &[],
    check: |history, _| (Rules::of(history).check_availability)(history),
    violations: Some(|history, _| (Rules::of(history).availability_violations)(history)),
};

#[cfg(test)]
mod host_tests;
#[cfg(test)]
mod stall_tests;
#[cfg(test)]
mod tests;
