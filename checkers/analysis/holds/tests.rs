//! Tests the start and end of holds in small histories.

use super::*;
use testing::script;

fn certain_holds(script: &str) -> Vec<(u64, u64, Option<End>)> {
    let history = script::history("lock", script);
    let all = Holds::of(&history);
    let drift = Drift::of_header(&history);
    all.holds
        .iter()
        .map(|hold| {
            let end = hold.certain_end(drift).min(1_000_000_000_000);
            (
                hold.granted.time() / 1_000_000,
                end / 1_000_000,
                hold.end.map(|(_, end)| end),
            )
        })
        .collect()
}

#[test]
fn a_lease_is_certain_until_one_ttl_after_its_last_renewal() {
    let text = r#"
        param drift_ms 500
        0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
        2000-2200 A renew L {"ttl_ms":4000} -> null
        4000-4200 A renew L {"ttl_ms":4000} -> null
        6000-7000 A renew L {"ttl_ms":4000} -> info timeout"#;
    assert_eq!(certain_holds(text), [(100, 7500, None)]);
}

#[test]
fn refused_acquires_create_no_holds() {
    let text = r#"
        0-1 A acquire L {"ttl_ms":4000} -> false
        0-1 B acquire L {"ttl_ms":4000} -> fail held
        0-1 C acquire L {"ttl_ms":4000} -> info timeout"#;
    assert_eq!(certain_holds(text), []);
}

/// Many locks have no fencing tokens, so `ok` alone is a grant.
#[test]
fn a_grant_needs_no_token() {
    for response in [
        "null",
        "true",
        r#""OK""#,
        r#"{"token":null}"#,
        r#"{"token":"a7"}"#,
    ] {
        let text = format!("0-1 A acquire L {{\"ttl_ms\":4000}} -> {response}");
        assert_eq!(certain_holds(&text), [(1, 3800, None)], "{response}");
    }
}

#[test]
fn the_lease_of_a_waiter_begins_after_the_preceding_holds() {
    let text = r#"
        param drift_ms 0
        0-10 A acquire L {"ttl_ms":1000} -> {"token":1}
        1-1100 B acquire L {"ttl_ms":1000} -> {"token":2}
        2-2100 C acquire L {"ttl_ms":1000} -> {"token":3}"#;
    let until =
        |text: &str| -> Vec<u64> { certain_holds(text).iter().map(|hold| hold.1).collect() };
    assert_eq!(until(text), [1000, 2000, 3000]);
    // B's lease may have begun with its request and still been active at the grant.
    assert_eq!(
        until(&text.replace("1-1100", "101-1100")),
        [1000, 1101, 2101]
    );
    // A's grant is so late that the time of its hold is unknown.
    assert_eq!(
        until(&text.replace("0-10 A", "0-1050 A"))[1..],
        [1001, 1002]
    );
    // A client that waited within a session reports the session's remaining TTL.
    let left = text.replace(r#"{"token":2}"#, r#"{"token":2,"ttl_ms":5}"#);
    assert_eq!(until(&left)[1], 6);
}

#[test]
fn a_hold_continues_in_the_next_process_of_its_thread() {
    let text = r#"
        param threads 2
        param drift_ms 0
        0-100 0 acquire L {"ttl_ms":4000} -> {"token":1}
        1000-2000 0 renew L {"ttl_ms":4000,"token":1} -> info timeout
        3000-3100 2 renew L {"ttl_ms":4000,"token":1} -> null
        5000-5100 2 renew L {"ttl_ms":4000,"token":1} -> info timeout"#;
    assert_eq!(certain_holds(text), [(100, 7000, None)]);
    let ended = |end: &str| certain_holds(&format!("{text}\n{end}"));
    for (end, why, at) in [
        (
            "6000-6100 4 release L {\"token\":1} -> null",
            End::Released,
            6000,
        ),
        ("6000 4 lost L {\"token\":1}", End::Lost, 6000),
        (
            "6000-6100 4 put L {\"v\":1,\"token\":1} -> fail stale-token",
            End::TokenRefused,
            6100,
        ),
        (
            "6000-6100 4 put L {\"v\":1,\"token\":1} -> fail deadline-passed",
            End::Lost,
            6100,
        ),
    ] {
        assert_eq!(ended(end), [(100, at, Some(why))]);
    }
}

#[test]
fn each_reason_for_ending_a_hold_is_distinguished() {
    let found = certain_holds(
        r#"
        param clients {"K":"c9"}
        0-1 A acquire L null -> {"token":1}
        0-1 B acquire M null -> {"token":2}
        0-1 C acquire N null -> {"token":3}
        0-1 D acquire O null -> {"token":4}
        0-1 E acquire P null -> {"token":5}
        0-1 K acquire Q null -> {"token":6}
        10-20 A release L null -> info timeout
        11 B lost M
        12-13 C renew N null -> fail not-held
        14-15 D put r {"v":1,"token":4} -> fail stale-token
        16-17 E acquire P null -> {"token":6}
        18 nemesis kill - {"id":1,"phase":"begin","target":"c9","verified":true}
        "#,
    );
    let ends: Vec<_> = found.iter().map(|hold| (hold.1, hold.2)).collect();
    assert_eq!(
        ends,
        [
            (10, Some(End::Released)),
            (11, Some(End::Lost)),
            (13, Some(End::RenewRefused)),
            (15, Some(End::TokenRefused)),
            (17, Some(End::Replaced)),
            (18, Some(End::Died)),
            (1_000_000, None)
        ]
    );
}

#[test]
fn a_renewal_reuses_the_granted_ttl() {
    // 3900 is what was left of the requested TTL when the grant arrived.
    for (granted, until) in [(10_000, 11_000), (2000, 3000), (3900, 5000)] {
        let text = format!(
            r#"param drift_ms 0
            0-100 A acquire L {{"ttl_ms":4000}} -> {{"ttl_ms":{granted}}}
            1000-1100 A renew L {{"ttl_ms":4000}} -> null"#
        );
        assert_eq!(certain_holds(&text), [(100, until, None)]);
    }
}

#[test]
fn a_late_response_does_not_affect_a_newer_hold_of_its_thread() {
    let text = r#"
        param threads 1
        param drift_ms 0
        param ttl_ms 1000
        100-110 1 acquire L null -> null
        200-210 2 renew L null -> null"#;
    for late in [
        "0-300 0 acquire L null -> null",
        "0-300 0 renew L null -> fail not-held",
        "0-300 0 act L null -> fail deadline-passed",
        "150-300 1 renew L null -> null",
    ] {
        assert_eq!(
            certain_holds(&format!("{text}\n{late}"))[0],
            (110, 1200, None),
            "{late}"
        );
    }
}

#[test]
fn a_grant_received_after_its_release_is_an_empty_hold() {
    let text = "param threads 1\n0-300 0 acquire L null -> null\n100-310 1 release L null -> null";
    assert_eq!(certain_holds(text), [(300, 300, Some(End::Replaced))]);
}

#[test]
fn a_hold_is_uncertain_from_the_moment_of_a_kill() {
    let text = r#"
        0-1 A acquire L null -> null
        90 nemesis kill - {"id":1,"phase":"begin","target":"A","since_ns":50000000}"#;
    assert_eq!(certain_holds(text), [(1, 50, Some(End::Died))]);
}
