//! Tests how host problems change the verdict on a gap.

use crate::CheckResult;
use crate::availability::AVAILABILITY;
use crate::test_support::assertions::*;
use crate::{Budget, Checker, script};
use crate::{Reason, Verdict};

/// A write gap of about 4 s with a bound of 2 s.
const GAP: &str = r#"
        param bound_ms 2000
        0-100 A write x 1 -> 1
        1000-1100 A write x 2 -> 2
        1100-5200 A write x 3 -> 3
        6000-6100 A write x 4 -> 4"#;

fn check_gap_with(events: &str) -> CheckResult {
    let history = script::history("register", &format!("{GAP}\n{events}"));
    AVAILABILITY.check(&history, &Budget::unlimited())
}

fn host_event(why: &str, from_ms: u64, until_ms: u64) -> String {
    format!(
        "{until_ms} observer host - {{\"why\":\"{why}\",\"from_ns\":{from_ms}000000,\
             \"until_ns\":{until_ms}000000}}"
    )
}

fn is_blamed_on_host(checked: &CheckResult) -> bool {
    matches!(checked.verdict, Verdict::Unknown(Reason::Host(_)))
}

#[test]
fn stalled_time_is_excluded_from_a_gap() {
    assert_invalid(&check_gap_with(""));
    let found = check_gap_with(&host_event("stopped", 1200, 5000));
    assert_valid(&found);
    assert_invalid(&check_gap_with(&host_event("stopped", 3900, 5200)));
    // The system may need time to recover from a stall.
    assert!(is_blamed_on_host(&check_gap_with(&host_event(
        "stopped", 1200, 2500
    ))));
    assert_eq!(
        check_gap_with(&host_event("stopped", 3000, 3200)).verdict,
        Verdict::Invalid,
        "a stall this short deposes no leader"
    );
}

/// If short pauses were excused, a run on an overloaded host would always pass.
#[test]
fn many_short_pauses_are_not_a_full_stall() {
    let late: Vec<String> = (12..50)
        .map(|tenth| host_event("stopped", tenth * 100, tenth * 100 + 100))
        .collect();
    assert!(is_blamed_on_host(&check_gap_with(&late.join("\n"))));
}

#[test]
fn a_stall_that_is_recorded_again_as_it_grows_is_a_full_stall() {
    let records = [2500, 3800, 5000].map(|until| host_event("stopped", 1200, until));
    assert_valid(&check_gap_with(&records.join("\n")));
}

#[test]
fn cpu_starvation_during_a_gap_makes_it_unknown() {
    let found = check_gap_with(&host_event("starved", 1200, 5000));
    assert!(is_blamed_on_host(&found));
    assert_eq!(found.counted("longest_gap"), Some(4_100));
    assert!(found.counterexample.is_none());
    let elsewhere = check_gap_with(&host_event("starved", 5300, 6000));
    assert_invalid(&elsewhere);
}

/// Each server may have delayed the others, so their waits add up.
#[test]
fn cpu_waits_excuse_only_their_total_length() {
    let waited = |each_ms: u64| {
        let wait = |from: u64| {
            format!(
                "{until} observer host - {{\"why\":\"waited\",\"from_ns\":{from}000000,\
                     \"until_ns\":{until}000000,\"waited_ns\":{each_ms}000000}}",
                until = from + 1000
            )
        };
        let waits: Vec<String> = [1100, 2100, 3100, 3100, 4100].map(wait).into();
        check_gap_with(&waits.join("\n"))
    };
    // An imported history may contain arbitrary values.
    assert!(is_blamed_on_host(&waited(9_000_000_000_000)));
    // The gap is 4.1 s, and the bound is 2 s.
    assert!(is_blamed_on_host(&waited(421)));
    assert_invalid(&waited(419));
}

#[test]
fn clients_do_not_delay_each_other() {
    let wait = r#"5000 observer host - {"why":"waited","from_ns":1100000000,"until_ns":5000000000,"waited_ns":1500000000}"#;
    let waits = format!("{wait} @a\n{wait} @b\n");
    assert!(is_blamed_on_host(&check_gap_with(&waits)));
    assert_invalid(&check_gap_with(
        &(waits + r#"param clients {"A":"a","B":"b"}"#),
    ));
}

#[test]
fn a_full_disk_or_an_oom_kill_makes_a_gap_unknown() {
    assert!(is_blamed_on_host(&check_gap_with(&host_event(
        "disk-full",
        500,
        600
    ))));
    let killed = format!(
        "0 observer start - {{\"service\":\"db\"}} @n1
             700 observer exit - {{\"service\":\"db\",\"how\":\"signal 9\"}} @n1
             {}",
        host_event("out-of-memory", 500, 1000)
    );
    assert!(is_blamed_on_host(&check_gap_with(&killed)));
    assert_eq!(
        check_gap_with(&host_event("out-of-memory", 500, 1000)).verdict,
        Verdict::Invalid,
        "no process of the system was killed"
    );
}

#[test]
fn no_bound_is_checked_after_the_workload_stopped() {
    let asked = |until: u64| {
        check_gap_with(&format!(
            "9000 observer asked - {{\"until_ns\":{until}000000}}"
        ))
    };
    assert_valid(&asked(3000));
    assert_eq!(asked(3000).counted("longest_gap"), Some(1_900));
    assert_invalid(&asked(3200));
}
