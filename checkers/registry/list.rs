//! The list of all checkers, and lookups by name.

use crate::{
    Checker, Declaration, Situation, assertions, availability, bank, causal, causal_reverse,
    command, convergence, counter, coverage, crash, effect_once, election_churn, job_once,
    job_skipped, late_overwrites, lease_early, lease_stuck, log_pattern, long_fork, loss_notice,
    lost_work, lost_writes, message_log, monotonic_counters, monotonic_reads, monotonic_writes,
    mutual_exclusion, own_check, queue, read_your_writes, replicas, sequential, server_recovery,
    set_full, split_brain, stale_writes, stats, total_queue, unique_ids, wake_ups, watch,
    writes_follow_reads,
};

/// All checkers, in the order in which they are listed.
pub static CHECKERS: &[&dyn Checker] = &[
    &split_brain::SPLIT_BRAIN,
    &stale_writes::STALE_WRITES,
    &mutual_exclusion::MUTUAL_EXCLUSION,
    &lease_early::LEASE_EARLY,
    &lease_stuck::LEASE_STUCK,
    &loss_notice::LOSS_NOTICE,
    &linearizable::Linearizable,
    &read_your_writes::READ_YOUR_WRITES,
    &monotonic_reads::MONOTONIC_READS,
    &monotonic_writes::MONOTONIC_WRITES,
    &writes_follow_reads::WRITES_FOLLOW_READS,
    &causal::CAUSAL,
    &causal_reverse::CAUSAL_REVERSE,
    &sequential::SEQUENTIAL,
    &transactions::Append,
    &transactions::Wr,
    &lost_writes::LOST_WRITES,
    &set_full::SET_FULL,
    &convergence::CONVERGENCE,
    &replicas::REPLICAS,
    &queue::QUEUE,
    &total_queue::TOTAL_QUEUE,
    &message_log::MESSAGE_LOG,
    &counter::COUNTER,
    &monotonic_counters::MONOTONIC_COUNTERS,
    &bank::BANK,
    &long_fork::LONG_FORK,
    &watch::WATCH,
    &unique_ids::UNIQUE_IDS,
    &job_once::JOB_ONCE,
    &job_skipped::JOB_SKIPPED,
    &effect_once::EFFECT_ONCE,
    &late_overwrites::LATE_OVERWRITES,
    &lost_work::LOST_WORK,
    &own_check::OWN_CHECK,
    &wake_ups::WAKE_UPS,
    &command::COMMAND,
    &server_recovery::SERVER_RECOVERY,
    &availability::AVAILABILITY,
    &election_churn::ELECTION_CHURN,
    &crash::CRASH,
    &log_pattern::LogPattern,
    &assertions::ASSERTIONS,
    &stats::STATS,
    &coverage::COVERAGE,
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
