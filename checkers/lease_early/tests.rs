//! Tests of ordinary lease deadlines.

use super::*;
use crate::{Checker, Verdict, script};

fn check(text: &str) -> Checked {
    LEASE_EARLY.check(&script::history("lock", text), &Budget::unlimited())
}

const RENEWED: &str = r#"
    param drift_ms 500
    0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
    2000-2200 A renew L {"ttl_ms":4000} -> null
    5000-5600 B acquire L {"ttl_ms":4000} -> {"token":2}"#;

#[test]
fn a_lease_given_away_too_early_is_reported() {
    assert_eq!(check(RENEWED).verdict, Verdict::Valid);
    let found = check(&RENEWED.replace("5600", "5400"));
    assert_eq!(found.verdict, Verdict::Invalid);
    assert_eq!(found.counted("early_by_max"), Some(100));
    let told = found.counterexample.unwrap();
    assert_eq!(
        told.summary,
        "Lease on L expired at least 100 ms early: B got it while A still held it"
    );
    assert_eq!(told.rows.len(), 5);
}

#[test]
fn clocks_that_differ_excuse_as_much() {
    let early = RENEWED.replace("5600", "5400");
    let by_clocks = |error: u64| check(&format!("param clock_error_ms {error}\n{early}"));
    assert_eq!(by_clocks(99).verdict, Verdict::Invalid);
    assert_eq!(by_clocks(99).counted("early_by_max"), Some(1));
    assert_eq!(by_clocks(100).verdict, Verdict::Valid);
}

/// A hold may be renewed by several threads at once, and each may make it shorter.
#[test]
fn any_renewal_under_way_may_cut_a_lease_short() {
    let text = r#"
        param drift_ms 0
        0-3 A acquire L {"ttl_ms":7} -> {"token":3}
        2-5 B acquire L {"ttl_ms":2} -> {"token":1}
        3-7 A renew L {"ttl_ms":2} -> null
        5-6 C renew L {"token":3,"ttl_ms":2} -> null"#;
    assert_eq!(check(text).verdict, Verdict::Valid);
    let not_renewed = text.replace("3-7 A renew", "6-7 A renew");
    assert_eq!(check(&not_renewed).verdict, Verdict::Invalid);
}

/// B may have had it at 12 for a moment, after the first lease of A and before the second.
#[test]
fn a_lease_may_be_free_for_a_moment() {
    let text = r#"
        param drift_ms 0
        param clock_error_ms 1
        4-5 A acquire L {"ttl_ms":8} -> null
        10-13 B acquire L {"ttl_ms":2} -> null
        11-12 A acquire L {"ttl_ms":5} -> null"#;
    assert_eq!(check(text).verdict, Verdict::Valid);
    let longer = text.replace("\"ttl_ms\":8", "\"ttl_ms\":9");
    assert_eq!(check(&longer).verdict, Verdict::Invalid);
}

/// Who was frozen when it was granted a lease hears of it when that is long over.
#[test]
fn a_late_answer_is_no_early_grant() {
    let text = r#"
        param drift_ms 0
        0-20000 B acquire L {"ttl_ms":4000} -> {"token":1}
        9000-9100 A acquire L {"ttl_ms":30000} -> {"token":2}"#;
    assert_eq!(check(text).verdict, Verdict::Valid);
    // It asked only when the other had it, or its own lease was on then.
    let asked_later = text.replace("0-20000 B", "9200-20000 B");
    assert_eq!(check(&asked_later).verdict, Verdict::Invalid);
    let lasts = text.replace("4000}", "9200}");
    assert_eq!(check(&lasts).verdict, Verdict::Invalid);
}

/// The service may have taken a renewal into account long before it said so.
#[test]
fn a_renewal_under_way_may_make_a_lease_shorter() {
    let text = r#"
        param drift_ms 0
        0-100 A acquire L {"ttl_ms":30000} -> {"token":1}
        500-9000 A renew L {"ttl_ms":2000} -> null
        3000-3100 B acquire L {"ttl_ms":4000} -> {"token":2}"#;
    assert_eq!(check(text).verdict, Verdict::Valid);
    assert_eq!(
        check(&text.replace("2000}", "2700}")).verdict,
        Verdict::Invalid
    );
    assert_eq!(
        check(&text.replace("500-", "3050-")).verdict,
        Verdict::Invalid
    );
}

#[test]
fn the_holder_s_own_ttl_counts() {
    let text = r#"
        0-100 A acquire L {"ttl_ms":30000} -> {"token":1}
        10500-10600 B acquire L {"ttl_ms":10000} -> {"token":2}"#;
    assert_eq!(check(text).verdict, Verdict::Invalid);
    assert_eq!(
        check(&text.replace("-> {\"token\":1}", "-> {\"token\":1,\"ttl_ms\":10000}")).verdict,
        Verdict::Valid
    );
}

#[test]
fn a_renewal_refused_in_time_is_reported() {
    let text = r#"
        param drift_ms 0
        0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
        2000-2200 A renew L {"ttl_ms":4000} -> null
        3000-3100 A renew L {"ttl_ms":4000} -> fail not-held"#;
    assert_eq!(check(text).counted("refused_early"), Some(1));
    assert_eq!(
        check(&text.replace("3000-3100", "6000-6100")).verdict,
        Verdict::Valid
    );
    assert_eq!(
        check(&text.replace("not-held", "not-leader")).verdict,
        Verdict::Valid
    );
}

#[test]
fn a_client_that_says_lost_while_it_is_refused_hides_nothing() {
    let text = r#"
        param threads 2
        param drift_ms 0
        0-100 0 acquire L {"ttl_ms":4000} -> {"token":1}
        3000-3100 0 renew L {"ttl_ms":4000,"token":1} -> fail not-held
        3050 0 lost L {"token":1}"#;
    assert_eq!(check(text).counted("refused_early"), Some(1));
    // It had said so before: what is refused then may be the client's own matter.
    assert_eq!(check(&text.replace("3050", "2000")).verdict, Verdict::Valid);
}

#[test]
fn who_releases_or_dies_is_owed_nothing_and_who_loses_is() {
    let text = |end: &str| format!("{}\n{end}", RENEWED.replace("5000-5600", "4000-4100"));
    assert_eq!(
        check(&text("3000-3100 A release L")).verdict,
        Verdict::Valid
    );
    assert_eq!(
        check(&text("3000 nemesis die - {\"target\":\"A\"}")).verdict,
        Verdict::Valid
    );
    assert_eq!(check(&text("3000 A lost L")).verdict, Verdict::Invalid);
    let gave_up = text("3000 A lost L\n3100-3200 A release L");
    assert_eq!(check(&gave_up).verdict, Verdict::Valid);
}

#[test]
fn a_drift_as_long_as_the_lease_leaves_nothing_to_check() {
    let found = check(&RENEWED.replace("drift_ms 500", "drift_ms 4000"));
    assert!(found.verdict.describe().contains("lower `drift`"));
}
