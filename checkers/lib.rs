//! The checkers: one per property, each a pure function from a history to a verdict.
//!
//! A checker sees a [`History`] and a [`Budget`], never a clock, a file or a cluster. It returns
//! `valid`, `invalid` with a counterexample, or `unknown` with a reason; running out of budget is
//! `unknown`, never `valid`. [`CHECKERS`] is the list that the command line and the docs show; to
//! add a checker, add its file and an entry there.
//!
//! Shared analyses are in [`holds`] (locks and leases), [`sets`], [`deliveries`] (queues),
//! [`faults`], [`host`] (host stalls) and [`leaders`]; [`words`] formats counterexamples.

mod anomalies;
mod autodetect;
mod causality;
mod constraints;
mod damaged_nodes;
mod deliveries;
pub mod docs;
mod elements;
mod exits;
mod faults;
mod fencing;
mod hints;
mod holds;
mod host;
mod initial_values;
mod intervals;
pub mod leaders;
mod leftovers;
mod lock_readings;
mod membership;
#[cfg(test)]
mod oracle;
pub mod params;
pub mod progress;
mod readings;
mod registers;
mod sessions;
mod sets;
mod subset_sum;
mod vocabulary;

mod availability;
mod bank;
mod causal;
mod causal_reverse;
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
mod sequential;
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
pub use anomalies::register_anomalies;
pub use autodetect::suited;
pub use availability::SERVED_BY_GROUP;
pub use coverage::handovers;
pub use crash::client_crashes;
pub use hints::mapping_hint;
pub use membership::{Membership, ROLE_NODES, role_nodes, servers};
pub use readings::{run, run_beside};
pub use split_brain::rivals::rival_leaders_limit;
pub use verdict::actors::{Actors, node as node_of_process};
pub use verdict::{
    Budget, Checked, Checker, Count, Counterexample, Declaration, Evidence, Example, Exhausted,
    Functions, Law, Metric, Param, Reason, Row, Scope, Setting, Situation, Unit, Verdict,
};
pub use vocabulary::functions;

/// All checkers, in the order in which they are listed.
pub static CHECKERS: &[&dyn Checker] = &[
    &split_brain::SplitBrain,
    &stale_writes::StaleWrites,
    &mutual_exclusion::MutualExclusion,
    &lease_early::LeaseEarly,
    &lease_stuck::LeaseStuck,
    &loss_notice::LossNotice,
    &linearizable::Linearizable,
    &read_your_writes::ReadYourWrites,
    &monotonic_reads::MonotonicReads,
    &monotonic_writes::MonotonicWrites,
    &writes_follow_reads::WritesFollowReads,
    &causal::Causal,
    &causal_reverse::CausalReverse,
    &sequential::Sequential,
    &transactions::Append,
    &transactions::Wr,
    &lost_writes::LostWrites,
    &set_full::SetFull,
    &convergence::Convergence,
    &queue::Queue,
    &total_queue::TotalQueue,
    &message_log::MessageLog,
    &counter::Counter,
    &monotonic_counters::MonotonicCounters,
    &bank::Bank,
    &long_fork::LongFork,
    &watch::Watch,
    &unique_ids::UniqueIds,
    &job_once::JobOnce,
    &job_skipped::JobSkipped,
    &wake_ups::WakeUps,
    &availability::Availability,
    &election_churn::ElectionChurn,
    &crash::Crash,
    &log_pattern::LogPattern,
    &stats::Stats,
    &coverage::Coverage,
];

/// The checker with this name or alias.
pub fn find(name: &str) -> Option<&'static dyn Checker> {
    CHECKERS
        .iter()
        .copied()
        .find(|checker| checker.name() == name || checker.aliases().contains(&name))
}

/// The declaration of the checker with this name or alias.
pub fn declaration(name: &str) -> Option<Declaration> {
    find(name)?.declaration()
}

/// Whether the checker with this name or alias needs a run to create this situation.
pub fn needs(name: &str, situation: Situation) -> bool {
    declaration(name).is_some_and(|declared| declared.situations.contains(&situation))
}
