//! Tests of ordinary lease deadlines.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, script};

fn check_script(text: &str) -> CheckResult {
    LEASE_EARLY.check(&script::history("lock", text), &Budget::unlimited())
}

const RENEWED: &str = r#"
    param drift_ms 500
    0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
    2000-2200 A renew L {"ttl_ms":4000} -> null
    5000-5600 B acquire L {"ttl_ms":4000} -> {"token":2}"#;

#[test]
fn a_grant_before_the_lease_deadline_is_reported() {
    assert_valid(&check_script(RENEWED));
    let found = check_script(&RENEWED.replace("5600", "5400"));
    assert_eq!(found.counted("early_by_max"), Some(100));
    assert_eq!(
        violation_summary(&found),
        "Lease on L expired at least 100 ms early: B got it while A still held it"
    );
    assert_eq!(found.counterexample.unwrap().rows.len(), 5);
}

#[test]
fn clock_error_is_subtracted_from_the_deadline() {
    let early = RENEWED.replace("5600", "5400");
    let by_clocks = |error: u64| check_script(&format!("param clock_error_ms {error}\n{early}"));
    assert_invalid(&by_clocks(99));
    assert_eq!(by_clocks(99).counted("early_by_max"), Some(1));
    assert_valid(&by_clocks(100));
}

/// Several threads may renew a hold concurrently, and each renewal may shorten it.
#[test]
fn any_concurrent_renewal_may_shorten_a_lease() {
    let text = r#"
        param drift_ms 0
        0-3 A acquire L {"ttl_ms":7} -> {"token":3}
        2-5 B acquire L {"ttl_ms":2} -> {"token":1}
        3-7 A renew L {"ttl_ms":2} -> null
        5-6 C renew L {"token":3,"ttl_ms":2} -> null"#;
    assert_valid(&check_script(text));
    let not_renewed = text.replace("3-7 A renew", "6-7 A renew");
    assert_invalid(&check_script(&not_renewed));
}

/// B may have held the lock briefly at 12 ms, between A's first and second lease.
#[test]
fn a_grant_may_fit_between_two_leases() {
    let text = r#"
        param drift_ms 0
        param clock_error_ms 1
        4-5 A acquire L {"ttl_ms":8} -> null
        10-13 B acquire L {"ttl_ms":2} -> null
        11-12 A acquire L {"ttl_ms":5} -> null"#;
    assert_valid(&check_script(text));
    let longer = text.replace("\"ttl_ms\":8", "\"ttl_ms\":9");
    assert_invalid(&check_script(&longer));
}

/// A client that was paused during a grant receives the response long after the lease expired.
#[test]
fn a_late_response_is_not_an_early_grant() {
    let text = r#"
        param drift_ms 0
        0-20000 B acquire L {"ttl_ms":4000} -> {"token":1}
        9000-9100 A acquire L {"ttl_ms":30000} -> {"token":2}"#;
    assert_valid(&check_script(text));
    // Violations: B requested the lock during A's lease, or B's lease was still active at A's
    // grant.
    let asked_later = text.replace("0-20000 B", "9200-20000 B");
    assert_invalid(&check_script(&asked_later));
    let lasts = text.replace("4000}", "9200}");
    assert_invalid(&check_script(&lasts));
}

/// The service may have applied a renewal long before it responded.
#[test]
fn a_pending_renewal_may_shorten_a_lease() {
    let text = r#"
        param drift_ms 0
        0-100 A acquire L {"ttl_ms":30000} -> {"token":1}
        500-9000 A renew L {"ttl_ms":2000} -> null
        3000-3100 B acquire L {"ttl_ms":4000} -> {"token":2}"#;
    assert_valid(&check_script(text));
    assert_invalid(&check_script(&text.replace("2000}", "2700}")));
    assert_invalid(&check_script(&text.replace("500-", "3050-")));
}

#[test]
fn the_deadline_uses_the_ttl_of_the_holder() {
    let text = r#"
        0-100 A acquire L {"ttl_ms":30000} -> {"token":1}
        10500-10600 B acquire L {"ttl_ms":10000} -> {"token":2}"#;
    assert_invalid(&check_script(text));
    assert_valid(&check_script(
        &text.replace("-> {\"token\":1}", "-> {\"token\":1,\"ttl_ms\":10000}"),
    ));
}

#[test]
fn a_renewal_refused_before_the_deadline_is_reported() {
    let text = r#"
        param drift_ms 0
        0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
        2000-2200 A renew L {"ttl_ms":4000} -> null
        3000-3100 A renew L {"ttl_ms":4000} -> fail not-held"#;
    assert_eq!(check_script(text).counted("refused_early"), Some(1));
    assert_valid(&check_script(&text.replace("3000-3100", "6000-6100")));
    assert_valid(&check_script(&text.replace("not-held", "not-leader")));
}

#[test]
fn a_concurrent_lost_report_does_not_hide_an_early_refusal() {
    let text = r#"
        param threads 2
        param drift_ms 0
        0-100 0 acquire L {"ttl_ms":4000} -> {"token":1}
        3000-3100 0 renew L {"ttl_ms":4000,"token":1} -> fail not-held
        3050 0 lost L {"token":1}"#;
    assert_eq!(check_script(text).counted("refused_early"), Some(1));
    // After an earlier `lost` report, the refusal may come from the client itself.
    assert_valid(&check_script(&text.replace("3050", "2000")));
}

#[test]
fn release_or_kill_ends_the_guarantee_but_a_lost_report_does_not() {
    let text = |end: &str| format!("{}\n{end}", RENEWED.replace("5000-5600", "4000-4100"));
    assert_valid(&check_script(&text("3000-3100 A release L")));
    assert_valid(&check_script(&text(
        "3000 nemesis die - {\"target\":\"A\"}",
    )));
    assert_invalid(&check_script(&text("3000 A lost L")));
    let gave_up = text("3000 A lost L\n3100-3200 A release L");
    assert_valid(&check_script(&gave_up));
}

#[test]
fn a_drift_as_long_as_the_lease_leaves_nothing_to_check() {
    let found = check_script(&RENEWED.replace("drift_ms 500", "drift_ms 4000"));
    assert!(found.verdict.describe().contains("lower `drift`"));
}
