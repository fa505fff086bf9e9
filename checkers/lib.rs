//! The checkers: one per property, each a pure function from a history to a verdict.
//!
//! A checker sees a `History` and a [`Budget`], never a clock, a file or a cluster. It returns
//! `valid`, `invalid` with a counterexample, or `unknown` with a reason; running out of budget is
//! `unknown`, never `valid`. [`CHECKERS`] is the list that the command line and the docs show; to
//! add a checker, add its file here and an entry in `registry/list.rs`.
//!
//! Each top-level source file except this one is a property. Code that several
//! properties need is in the directories with a `mod.rs`, by subject.

mod collections;
pub mod impact;
mod interpretation;
mod locks;
mod recovery;
mod registers;
mod registry;
mod run_records;
#[cfg(test)]
mod test_support;

pub mod assertions;
mod availability;
mod bank;
mod causal;
mod causal_reverse;
mod command;
mod convergence;
mod counter;
mod coverage;
mod crash;
mod effect_once;
mod election_churn;
mod job_once;
mod job_skipped;
mod late_overwrites;
mod lease_early;
mod lease_stuck;
pub mod log_pattern;
mod long_fork;
mod loss_notice;
mod lost_work;
mod lost_writes;
mod message_log;
mod monotonic_counters;
mod monotonic_reads;
mod monotonic_writes;
mod mutual_exclusion;
mod own_check;
mod queue;
mod read_your_writes;
mod replicas;
mod sequential;
mod server_recovery;
mod set_full;
mod split_brain;
mod stale_writes;
mod stats;
mod total_queue;
mod unique_ids;
mod wake_ups;
mod watch;
mod writes_follow_reads;

pub use registry::bounds;

#[cfg(test)]
use testing::script;
use verdict::{actors, gravity, ident, shrink, ties, words};

pub use ::linearizable;
pub use analysis::damaged_nodes::DamagedNodes;
pub use analysis::groups::SERVED_BY_GROUP;
pub use analysis::leaders;
pub use analysis::membership::UNUSED_SERVERS;
pub use analysis::membership::{Membership, ROLE_NODES, role_nodes, servers};
pub use analysis::unread_keys::unread_writes;
pub use command::EXECUTE;
pub use coverage::{BLIND_SPOT, handovers};
pub use crash::client_crashes;
pub use interpretation::assumed_reads::ASSUMED_READS;
pub use interpretation::autodetect::suited;
pub use interpretation::hints::mapping_hint;
pub use interpretation::recheck::{run, run_beside};
pub use interpretation::vocabulary::functions;
pub use locks::claims::{BROKEN_CALLS, LEASE_LIMITS, MESSAGE, MISSED_GRANTS, SCRIPT_ENDED};
pub use recovery::{progress, suspicions};
pub use registers::anomalies::register_violations;
pub use registry::list::{CHECKERS, declaration, find, needs};
pub use registry::{docs, params, prose};
pub use run_records::condensed::CONDENSED;
pub use run_records::effects;
pub use run_records::executions::Execution;
pub use split_brain::rivals::rival_leaders_limit;
pub use transactions::{Edge as TransactionEdge, Finding as TransactionFinding};
pub use verdict::actors::{Actors, node as node_of_process};
pub use verdict::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Checker, Count, Declaration, EdgeKind, Evidence,
    Example, Exhausted, Functions, Law, Metric, Param, Reason, Row, Scope, Setting, Situation,
    Subject, TransactionAnomaly, Unit, Verdict, Violation, ViolationKind,
};

/// The account of availability, for schism's own crates.
pub mod account {
    pub use analysis::error_codes::is_answered;
    pub use liveness::availability::accounts;
    pub use liveness::failover;
    pub use liveness::params::{ELECTION_TIMEOUT_MIN, ROLE_QUORUMS, WORK_INTERVAL};
    pub use liveness::updates::describe_update_outage;
    pub use liveness::{Account, Excuse, Part, Reason};

    pub use crate::recovery::{KeptMajority, kept_majority};
}
