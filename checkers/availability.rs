//! `availability`: writes complete while a majority of servers is connected.
//!
//! This file declares the property. The crate `liveness` decides it.

use liveness::params::{
    AVAILABILITY_BOUND, BOUND, ELECTION_TIMEOUT, LEADERLESS_BOUND, MAJORITY_CONNECTED, OP_TIMEOUT,
    OUTAGE_BOUND, RECOVERY_TIME, REDIRECTS,
};
use verdict::params::{Param, Takes};

use crate::registry::property::{Property, metrics};
use crate::{Declaration, Evidence, Example, Functions, Scope, actors};

pub(crate) static AVAILABILITY: Property = Property {
    name: "availability",
    aliases: &[],
    promise: "While a majority of servers is connected and clients send it writes, no period without a \
     completed write is longer than the bound, and whatever worked before the faults works after them.",
    method: "\
The checker measures each [gap between served requests](../verdicts.md#availability), subtracts
excused time such as a lost quorum, and compares the rest with its
[bound](../verdicts.md#units-and-bounds). A function, server, key or client that stays stuck after
healing has a longer [bound on recovery](../verdicts.md#recovery).

The default bound is the workload's lease plus one [election
timeout](../time.md#an-election-is-twice-election-timeout), or two election timeouts without a
lease. For example, a system that declares `election-timeout = \"500ms\"` has an election timeout of
1 s, and so a default bound of 2 s without a lease.

`leaderless-bound` limits the time in which no server leads a quorum, and needs no writes. That
time begins when the leader steps down, or a fault stops it or cuts it off, even if followers
still name it. If a server whose `status` failed may have led, a longer gap is inconclusive.

Source: Cloudflare, A Byzantine failure in the real world (2020).

### Example

Then 501 ms pass between the completions of the two writes, and the bound is 500 ms.",
    declaration: Declaration::reading(Functions::ByMeaning)
        .in_scope(Scope::Clients)
        .optional(),
    params: &[
        Param {
            name: AVAILABILITY_BOUND,
            takes: Takes::Ms,
            default: "`bound_ms`, else not checked",
            about: "the longest allowed time without a completed write, not counting excused time",
        },
        Param {
            name: BOUND,
            takes: Takes::Ms,
            default: "none",
            about: "used if `availability-bound` is not set; a run records its default bound here",
        },
        Param {
            name: LEADERLESS_BOUND,
            takes: Takes::Ms,
            default: "counted, not checked",
            about: "the longest allowed time without a leader",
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
            about: "the longest election timeout; a run sets it to twice the system's `election-timeout`",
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
    counts: metrics! {
        number "writes_ok": "writes that succeeded or failed their precondition",
        number "writes_tried": "writes invoked",
        number "failovers": "leaders that were replaced during the fault that removed them",
        ms "longest_gap":
            "longest time in which a connected majority was sent writes and served none",
        ms "suspended_gap": "`longest_gap` if a slow quorum is no excuse, where it was one",
        ms "gap_bound": "bound on the longest gap, if any",
        ms "gap_part" per "reason": "the parts of the printed account, and its `counted` time",
        ms "excused" per "reason":
            "the excused time of the gaps that were longer than the bound, and passed",
        number "gap_refused": "requests invoked in the longest gap that failed",
        number "gap_queued": "requests invoked in the longest gap that succeeded after it",
        number "gap_reads": "reads that were invoked and succeeded in the longest gap",
        number "gap_unanswered": "requests invoked in the longest gap whose outcome is unknown",
        ms "longest_leaderless": "longest time without a leader",
        number "leader_claims": "statuses in which a server led, if `leaderless-bound` is set",
        percent "write_success": "share of writes that succeeded or failed their precondition",
        percent "write_success" per "node": "`write_success` of the writes sent to one node",
    },
    evidence: &[Evidence::of(
        &["writes_ok", "leader_claims", "failovers"],
        1,
    )],
    example: Example {
        history: "param bound_ms 500
            0-100 A write x 1 -> 1
            100-600 A write x 2 -> 2",
        change: ("600", "601"),
    },
    laws: &[],
    check: |history, _| liveness::availability::check(history),
    violations: Some(|history, _| liveness::availability::violations(history)),
};

#[cfg(test)]
mod host_tests;
#[cfg(test)]
mod outage_tests;
#[cfg(test)]
mod stall_tests;
#[cfg(test)]
mod tests;
