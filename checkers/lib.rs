//! The checkers: one per property, each a pure function from a history to a verdict.
//!
//! A checker sees a `History` and a [`Budget`], never a clock, a file or a cluster. It returns
//! `valid`, `invalid` with a counterexample, or `unknown` with a reason; running out of budget is
//! `unknown`, never `valid`. [`CHECKERS`] is the list that the command line and the docs show; to
//! add a checker, add its file here and an entry in `shared/registry.rs`.
//!
//! Each top-level source file except this one is a property. Common code is in `shared/`.

mod shared;

#[doc(hidden)]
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
mod election_churn;
mod job_once;
mod job_skipped;
mod lease_early;
mod lease_stuck;
pub mod log_pattern;
mod long_fork;
mod loss_notice;
mod lost_writes;
mod message_log;
mod monotonic_counters;
mod monotonic_reads;
mod monotonic_writes;
mod mutual_exclusion;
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

#[cfg(test)]
use testing::script;
use verdict::{actors, gravity, ident, shrink, ties, words};

pub use ::linearizable;
pub use analysis::groups::SERVED_BY_GROUP;
pub use analysis::leaders;
pub use analysis::membership::{Membership, ROLE_NODES, role_nodes, servers};
pub use analysis::unread_keys::unread_writes;
pub use command::EXECUTE;
pub use coverage::{BLIND_SPOT, handovers};
pub use crash::client_crashes;
pub use shared::anomalies::{register_anomalies, register_violations};
pub use shared::assumed_reads::ASSUMED_READS;
pub use shared::autodetect::suited;
#[doc(hidden)]
pub use shared::claims::{MESSAGE, SCRIPT_ENDED};
pub use shared::condensed::CONDENSED;
pub use shared::executions::Execution;
pub use shared::hints::mapping_hint;
pub use shared::interpretations::{findings_beside, run, run_beside};
pub use shared::registry::{CHECKERS, declaration, find, needs};
pub use shared::vocabulary::functions;
pub use shared::{docs, params, progress, prose, suspicions};
pub use split_brain::rivals::rival_leaders_limit;
pub use transactions::{Edge as TransactionEdge, Finding as TransactionFinding};
pub use verdict::actors::{Actors, node as node_of_process};
pub use verdict::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Checked, Checker, Count, Counterexample,
    Declaration, Evidence, Example, Exhausted, Findings, Functions, Law, Metric, Param, Reason,
    Row, Scope, Setting, Situation, Subject, Unit, Verdict, Violation, ViolationKind, Witness,
};

/// The account of availability, for schism's own crates.
#[doc(hidden)]
pub mod account {
    pub use liveness::availability::NOTE;
    pub use liveness::params::{ELECTION_TIMEOUT_MIN, ROLE_QUORUMS};
    pub use liveness::{Account, Excuse, Part, Reason};

    pub use crate::shared::rules::{
        KeptMajority, accounts, describe_update_outage, is_served, kept_majority,
    };
}
