//! Tests the adapters by the invocations of simulated runs.

use super::*;
use crate::generator::{Outcome, any, op, sleep};
use crate::simulate::Completion;
use crate::simulate::tests::{
    invocation_times, invocation_times_with_model, trace, trace_with_model,
};
use params::MS;

#[test]
fn a_limit_counts_operations() {
    assert_eq!(
        trace(2, 10, op("a").repeat().limit(3)),
        ["0 0 a", "0 1 a", "10 0 a"]
    );
    assert!(trace(2, 10, op("a").limit(0)).is_empty());
    assert_eq!(trace(2, 10, op("a").limit(3)), ["0 0 a"]);
}

#[test]
fn a_time_limit_starts_at_the_first_poll() {
    let generator = sequence([
        op("a").repeat().time_limit(15).boxed(),
        op("b").repeat().delay(6).time_limit(12).boxed(),
        op("c").boxed(),
    ]);
    assert_eq!(
        trace(1, 5, generator),
        ["0 0 a", "5 0 a", "10 0 a", "15 0 b", "21 0 b", "27 0 c"]
    );
}

#[test]
fn delay_spaces_operations_exactly_across_threads() {
    assert_eq!(
        trace(2, 3, op("a").repeat().delay(10).limit(3)),
        ["0 0 a", "10 1 a", "20 0 a"]
    );
}

#[test]
fn recently_missed_operations_are_caught_up() {
    assert_eq!(
        trace(1, 25, op("a").repeat().delay(10).limit(5)),
        ["0 0 a", "25 0 a", "50 0 a", "75 0 a", "100 0 a"]
    );
}

#[test]
fn an_outage_is_not_followed_by_a_burst() {
    let mut first = true;
    let outage = move |_, _: &Invocation| {
        let after = if std::mem::take(&mut first) {
            1000 * MS
        } else {
            0
        };
        Completion::after(after, Outcome::Ok)
    };
    let generator = op("a").repeat().delay(5 * MS).limit(6);
    let begun: Vec<u64> = invocation_times_with_model(1, outage, generator)
        .iter()
        .map(|ns| ns / MS)
        .collect();
    // Two missed operations are caught up, then the schedule resumes.
    assert_eq!(begun, [0, 1000, 1000, 1000, 1005, 1010]);
}

#[test]
fn stagger_keeps_its_mean_and_depends_on_the_seed() {
    let run = |seed| {
        let generator = op("a").repeat().stagger(100, Seed::new(seed));
        invocation_times(10, 1, generator.limit(2000))
    };
    let begun = run(1);
    assert!(begun[1999].abs_diff(199_900) < 5_000, "{}", begun[1999]);
    assert!(begun.windows(2).all(|pair| pair[1] - pair[0] < 200));
    assert_eq!(run(1), begun);
    assert_ne!(run(2), begun);
}

#[test]
fn rate_keeps_its_mean_and_depends_on_the_seed() {
    let run = |seed| {
        let generator = op("a").repeat().rate(1000, Seed::new(seed));
        invocation_times(10, 1, generator.limit(2000))
    };
    let begun = run(1);
    assert!(
        begun[1999].abs_diff(2000 * MS) < 100 * MS,
        "{}",
        begun[1999]
    );
    assert_eq!(run(1), begun);
    assert_ne!(run(2), begun);
}

#[test]
fn rate_zero_is_unlimited() {
    let generator = op("a").repeat().rate(0, Seed::new(1)).limit(3);
    assert_eq!(trace(1, 10, generator), ["0 0 a", "10 0 a", "20 0 a"]);
}

#[test]
fn repeat_repeats_only_the_first_operation() {
    let generator = sequence([op("a").boxed(), op("b").boxed()])
        .repeat()
        .limit(3);
    assert_eq!(trace(1, 10, generator), ["0 0 a", "10 0 a", "20 0 a"]);
}

#[test]
fn cycle_restarts_a_sequence() {
    let generator = sequence([op("a").boxed(), sleep(5).boxed(), op("b").boxed()])
        .cycle()
        .limit(5);
    assert_eq!(
        trace(1, 10, generator),
        ["0 0 a", "15 0 b", "25 0 a", "40 0 b", "50 0 a"]
    );
}

#[test]
fn cycle_of_an_empty_generator_terminates() {
    assert!(trace(1, 10, op("a").limit(0).cycle()).is_empty());
    assert!(trace(1, 10, sleep(0).cycle()).is_empty());
}

#[test]
fn map_transforms_every_operation() {
    let generator = op("a")
        .repeat()
        .limit(2)
        .map(|op| Invocation { f: "b", ..op });
    assert_eq!(trace(1, 10, generator), ["0 0 b", "10 0 b"]);
}

#[test]
fn on_threads_uses_only_the_given_threads() {
    let generator = op("a")
        .repeat()
        .limit(3)
        .on_threads([1, 3].into_iter().collect());
    assert_eq!(trace(4, 10, generator), ["0 1 a", "0 3 a", "10 1 a"]);
}

#[test]
fn on_threads_is_exhausted_if_its_threads_do_not_exist() {
    let generator = op("a").on_threads([7].into_iter().collect());
    assert!(trace(2, 10, generator).is_empty());
}

/// Completes operations after 10 ns on even threads, and after 50 ns on odd ones.
fn complete_slower_on_odd_threads(_: u64, op: &Invocation) -> Completion {
    Completion::after([10, 50][op.thread % 2], Outcome::Ok)
}

#[test]
fn a_sequence_does_not_wait_for_open_operations() {
    let generator = sequence([op("a").repeat().limit(3).boxed(), op("b").boxed()]);
    assert_eq!(
        trace_with_model(2, complete_slower_on_odd_threads, generator),
        ["0 0 a", "0 1 a", "10 0 a", "20 0 b"]
    );
}

#[test]
fn a_phase_waits_until_all_threads_are_free() {
    let generator = phases([
        op("a").repeat().limit(3).boxed(),
        op("b").repeat().limit(2).boxed(),
        op("c").boxed(),
    ]);
    assert_eq!(
        trace_with_model(2, complete_slower_on_odd_threads, generator),
        ["0 0 a", "0 1 a", "10 0 a", "50 1 b", "50 0 b", "100 1 c"]
    );
}

#[test]
fn then_waits_until_all_threads_are_free() {
    let generator = op("a").repeat().limit(2).then(op("b"));
    assert_eq!(
        trace_with_model(2, complete_slower_on_odd_threads, generator),
        ["0 0 a", "0 1 a", "50 0 b"]
    );
}

#[test]
fn a_restricted_phase_waits_only_for_its_own_threads() {
    let generator = op("a").then(op("b")).on_threads([0].into_iter().collect());
    let generator = any([
        generator.boxed(),
        op("long")
            .repeat()
            .limit(1)
            .on_threads([1].into_iter().collect())
            .boxed(),
    ]);
    assert_eq!(
        trace_with_model(2, complete_slower_on_odd_threads, generator),
        ["0 0 a", "0 1 long", "10 0 b"]
    );
}

#[test]
fn an_empty_sequence_is_exhausted() {
    assert!(trace(1, 1, sequence([])).is_empty());
}
