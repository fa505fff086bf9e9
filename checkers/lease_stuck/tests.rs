//! Small histories with known verdicts for `lease-stuck`.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, Verdict, script};

fn check_script(text: &str) -> CheckResult {
    LEASE_STUCK.check(&script::history("lock", text), &Budget::unlimited())
}

const STUCK: &str = r#"
    0-100 A acquire L {"ttl_ms":10000} -> {"token":1}
    30000-30100 B acquire L {"ttl_ms":10000} -> fail held"#;

#[test]
fn a_lock_held_long_after_expiry_is_reported() {
    let found = check_script(STUCK);
    assert_invalid(&found);
    assert_eq!(found.counted("refused_after_max"), Some(30_000));
    assert_valid(&check_script(&STUCK.replace("30000-30100", "12000-12100")));
    assert_valid(&check_script(&format!("param slack_ms 25000\n{STUCK}")));
    assert_valid(&check_script(&STUCK.replace("held", "not-leader")));
}

#[test]
fn background_renewals_make_the_verdict_unknown() {
    assert_not_applicable(&check_script(&format!(
        "param renews \"background\"\n{STUCK}"
    )));
}

#[test]
fn a_possible_holder_or_timer_restart_excuses_a_refusal() {
    for excuse in [
        "15000-15100 A renew L {\"ttl_ms\":10000} -> info timeout",
        "25000-25100 C acquire L {\"ttl_ms\":10000} -> info timeout",
        "25000- C acquire L {\"ttl_ms\":10000}",
        "500-600 C acquire L {\"ttl_ms\":10000} -> info timeout\n550 nemesis freeze - {\"id\":1,\"phase\":\"begin\",\"target\":\"n1\"}\n12000 nemesis freeze - {\"id\":1,\"phase\":\"end\"}",
        "30050-30200 C acquire L {\"ttl_ms\":10000} -> {\"token\":2}",
        "1 observer leader - {\"leader\":\"n1\",\"term\":1}\n15000 observer leader - {\"leader\":\"n2\",\"term\":2}",
        "500 nemesis cut - {\"id\":1,\"phase\":\"begin\",\"majority\":false}\n20000 nemesis cut - {\"id\":1,\"phase\":\"end\"}",
    ] {
        let found = check_script(&format!("param slack_ms 10000\n{STUCK}\n{excuse}"));
        assert_eq!(found.verdict, Verdict::Valid, "{excuse}");
    }
    let failed = "15000-15100 A renew L {\"ttl_ms\":10000} -> fail not-held";
    assert_invalid(&check_script(&format!("{STUCK}\n{failed}")));
}

#[test]
fn a_lock_without_ttl_is_checked_once_it_is_released() {
    let text = STUCK.replace("{\"ttl_ms\":10000}", "null");
    assert_valid(&check_script(&text));
    let released = format!("{text}\n200-300 A release L null -> null");
    assert_invalid(&check_script(&released));
    // The lock was still held when B requested it.
    let held = released.replace("200-300", "30040-30060");
    assert_valid(&check_script(&held));
}

#[test]
fn a_system_can_declare_late_expiry() {
    let with = |params: &str| check_script(&format!("param slack_ms 0\n{params}\n{STUCK}"));
    let delayed = |ms: u32| {
        with(&format!(
            "param lease_expiry_factor 1.5\nparam lock_delay_ms {ms}"
        ))
    };
    assert_valid(&delayed(14_900));
    assert_invalid(&delayed(14_899));
    assert!(delayed(0).notes[0].contains("`lease-expiry-factor` and `lock-delay`"));
    assert_valid(&with("param lease_expiry_factor 1e300"));
    for bad in ["0.5", "\"two\""] {
        let found = with(&format!("param lease_expiry_factor {bad}")).verdict;
        assert!(matches!(found, Verdict::Unknown(Reason::Parameter(_))));
    }
}

#[test]
fn a_history_that_ends_within_the_default_slack_is_undecided() {
    let text = STUCK.replace("30000-30100", "20000-20100");
    assert!(
        check_script(&text)
            .verdict
            .describe()
            .contains("set `slack`")
    );
    let freed = format!("{text}\n20200-20300 B acquire L null -> null");
    assert_valid(&check_script(&freed));
}

#[test]
fn a_renewal_lasts_for_the_granted_ttl() {
    let text = r#"
        param slack_ms 0
        0-100 A acquire L {"ttl_ms":3000} -> {"ttl_ms":10000}
        9000-9100 A renew L {"ttl_ms":3000} -> null
        19100-19200 B acquire L {"ttl_ms":3000} -> fail held"#;
    assert_valid(&check_script(text));
    assert_invalid(&check_script(&text.replace("19100", "19101")));
}

#[test]
fn a_short_lease_has_a_second_of_slack() {
    let at =
        |times| check_script(&STUCK.replace("10000", "100").replace("30000-30100", times)).verdict;
    assert_eq!(at("1200-1300"), Verdict::Valid);
    assert_eq!(at("1201-1300"), Verdict::Invalid);
}

#[test]
fn the_lease_timer_restarts_after_the_service_recovers() {
    for recovery in [
        r#"500 nemesis kill - {"id":1,"phase":"begin","majority":false}
        600 nemesis kill - {"id":1,"phase":"end"}"#,
        r#"1 observer leader - {"leader":"n1","term":1}
        30300 observer leader - {"leader":"n2","term":2}"#,
    ] {
        let text = format!("{STUCK}\n{recovery}");
        assert_valid(&check_script(&text));
        let still = format!("{text}\n60000-60100 B acquire L null -> fail held");
        assert_invalid(&check_script(&still));
    }
}
