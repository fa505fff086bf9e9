//! Tests of the local backend with real namespaces, processes and frames. The test binary also acts
//! as the sandbox and agent, so it has a custom `main`. Every test runs twice: as root and as an
//! unprivileged user (in a child that drops its privileges, if started as root).

mod clocks;
mod hammer;
mod inside;
mod lifecycle;
mod network;
mod programs;
mod services;
mod support;
mod vitals;

use std::process::ExitCode;

use support::{Test, run};

macro_rules! tests {
    ($($module:ident::$test:ident,)*) => {
        &[$((concat!(stringify!($module), "::", stringify!($test)), || run($module::$test())),)*]
    };
}

/// All tests, in execution order. An unlisted test causes a dead code warning.
const TESTS: &[Test] = tests![
    services::start_freeze_thaw_kill,
    services::exits_and_logs_are_reported,
    services::orphans_belong_to_their_service,
    services::stop_sends_sigterm_first,
    services::refusals_have_kinds,
    services::files_are_uploaded_and_fetched,
    services::connect_reports_refusal_success_and_timeout,
    services::streams_are_intact,
    services::unread_stream_blocks_only_its_producer,
    clocks::busy_program_reads_the_skewed_time,
    clocks::busy_program_survives_repeated_skews,
    clocks::forked_and_executed_children_are_skewed,
    clocks::restarted_service_is_skewed_again,
    clocks::paused_service_is_skewed_and_stays_paused,
    clocks::threads_inside_a_patched_prologue_survive,
    clocks::skew_is_refused_for_missing_or_unpatchable_processes,
    network::partitions_affect_only_their_direction,
    network::multicast_and_broadcast_are_subject_to_each_link,
    network::matrices_are_swapped_atomically,
    network::delay_and_jitter_stay_in_bounds_and_in_order,
    network::loss_matches_its_probability_and_is_repeatable,
    network::partition_drops_frames_in_flight,
    network::healing_a_delay_releases_frames_in_flight,
    network::tcp_arrives_intact,
    network::matrices_of_other_clusters_are_refused,
    network::measurements_are_plausible,
    vitals::only_stopped_agents_report_a_gap,
    vitals::run_queue_delay_is_counted,
    lifecycle::nodes_have_separate_namespaces,
    lifecycle::nothing_is_left_after_destroy_or_drop,
    lifecycle::an_agent_that_dies_is_reported,
    lifecycle::invalid_sandbox_executable_is_an_error,
    lifecycle::capability_probes_succeed_or_have_a_remedy,
    lifecycle::interrupts_do_not_reach_the_sandbox,
    lifecycle::nothing_is_left_after_sigkill,
];

fn main() -> ExitCode {
    if let Some(code) = cluster::dispatch() {
        return code;
    }
    if programs::dispatch() || lifecycle::controller() {
        return ExitCode::SUCCESS;
    }
    support::main(TESTS)
}
