//! Small histories with known verdicts for `stale-writes`.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, Verdict, script};

fn check_script(text: &str) -> CheckResult {
    STALE_WRITES.check(&script::history("lock", text), &Budget::unlimited())
}

#[track_caller]
fn unknown_reason(text: &str) -> String {
    match check_script(text).verdict {
        Verdict::Unknown(Reason::Coverage(why)) => why,
        other => panic!("{other:?}"),
    }
}

const FENCED: &str = r#"
        0-100 A acquire L {"ttl_ms":1000} -> {"token":33}
        200-300 A put r {"v":1,"token":33} -> {"v":1}
        2000-2100 B acquire L {"ttl_ms":1000} -> {"token":34}
        2200-2300 B put r {"v":2,"token":34} -> {"v":2}
        5000-5100 A put r {"v":3,"token":33} -> fail stale-token"#;

#[test]
fn an_accepted_write_of_a_former_holder_is_reported() {
    let good = check_script(FENCED);
    assert_valid(&good);
    assert_eq!(good.counted("stale_refused"), Some(1));
    let bad = check_script(&FENCED.replace("fail stale-token", "{\"v\":3}"));
    assert_eq!(bad.counted("stale_accepted"), Some(1));
    assert_eq!(bad.counted("damage_window"), Some(2_800));
    assert_eq!(
        violation_summary(&bad),
        "Stale write accepted: A wrote r with fencing token 33 after token 34"
    );
    assert_eq!(bad.counterexample.unwrap().rows.len(), 5);
}

#[test]
fn a_lock_without_tokens_is_explained_with_grant_numbers() {
    let numbered = |text: &str, token: u32| {
        let granted = format!("-> {{\"token\":{token}}}");
        text.replace(
            &granted,
            &format!("-> {{\"token\":{token},\"numbered\":true}}"),
        )
    };
    let text = numbered(&numbered(FENCED, 33), 34);
    assert_eq!(
        violation_summary(&check_script(
            &text.replace("fail stale-token", "{\"v\":3}")
        )),
        "Stale write accepted: A wrote r under grant 33 after one under grant 34"
    );
}

#[test]
fn overlapping_writes_are_ordered_by_seq() {
    let text = r#"
            0-900 A put r {"v":1,"token":33} -> {"v":1,"seq":5}
            100-800 B put r {"v":2,"token":34} -> {"v":2,"seq":4}"#;
    assert_invalid(&check_script(text));
    assert_valid(&check_script(&text.replace("\"seq\":5", "\"seq\":3")));
    assert!(unknown_reason(&text.replace(",\"seq\":5", "")).contains("possibly after token 34"));
}

#[test]
fn seq_numbers_that_contradict_real_time_are_ignored() {
    let found = check_script(
        r#"
            0-100 A put r {"v":1,"token":33} -> {"v":1,"seq":9}
            200-300 B put r {"v":2,"token":34} -> {"v":2,"seq":2}"#,
    );
    assert_valid(&found);
    assert_eq!(found.notes.len(), 1);
}

#[test]
fn a_read_proves_that_an_indeterminate_write_was_accepted() {
    let text = r#"
            0-100 B put r {"v":2,"token":34} -> {"v":2}
            200-300 A put r {"v":3,"token":33} -> info timeout
            400-500 C get r null -> {"v":3,"token":33}"#;
    assert_invalid(&check_script(text));
    // The read shows which of two concurrent writes came last.
    assert_invalid(&check_script(&text.replace("200-300 A", "50-300 A")));
    let unread = text.replace(r#"-> {"v":3,"token":33}"#, "-> fail timeout");
    assert!(unknown_reason(&unread).contains("got no response"));
    let intact = text.replace(r#"-> {"v":3,"token":33}"#, r#"-> {"v":2,"token":34}"#);
    assert_valid(&check_script(&intact));
}

#[test]
fn a_read_of_a_newer_token_makes_a_later_write_stale() {
    let text = r#"
            0-100 C get r null -> {"v":2,"token":34}
            200-300 A put r {"v":3,"token":33} -> info timeout
            400-500 C get r null -> {"v":3,"token":33}"#;
    assert_invalid(&check_script(text));
}

#[test]
fn a_read_matching_two_writes_proves_neither_was_accepted() {
    // The second read may still see the first of the two equal writes.
    let text = r#"
            0-10 A put r {"v":3,"token":33} -> info timeout
            20-30 C get r null -> {"v":3,"token":33}
            40-50 B put r {"v":2,"token":34} -> {"v":2}
            60-70 D put r {"v":3,"token":33} -> info timeout
            80-90 C get r null -> {"v":3,"token":33}"#;
    assert_eq!(check_script(text).counted("stale_accepted"), Some(0));
}

#[test]
fn a_fence_supersedes_older_tokens() {
    let text = r#"
            0-100 B fence r {"token":34} -> null
            200-300 A put r {"v":3,"token":33} -> {"v":3}"#;
    assert_invalid(&check_script(text));
    assert!(unknown_reason(&text.replace("-> null", "-> info timeout")).contains("possibly after"));
}

/// Redis identifies the holder by a random value.
#[test]
fn owner_ids_need_not_increase() {
    let text = r#"
            0-100 A acquire L {"ttl_ms":1000} -> {"token":7211993842}
            200-300 A put L {"v":1,"token":7211993842} -> {"v":1}
            2000-2100 B acquire L {"ttl_ms":1000} -> {"token":1283746}
            2200-2300 B put L {"v":2,"token":1283746} -> {"v":2}"#;
    let found = check_script(text);
    let Verdict::Unknown(why) = &found.verdict else {
        panic!("{:?}", found.verdict);
    };
    assert!(why.to_string().ends_with("set `fencing=true`"), "{why}");
    assert_eq!(found.counted("stale_accepted"), Some(0));
    let declared =
        |fencing: bool| check_script(&format!("param fencing {fencing}\n{text}")).verdict;
    assert_eq!(declared(true), Verdict::Invalid);
    assert!(matches!(declared(false), Verdict::Unknown(_)));
    // String tokens have no order.
    let text = text
        .replace("7211993842", r#""f3a9""#)
        .replace("1283746", r#""07bc""#);
    assert_unknown(&check_script(&text));
}

#[test]
fn tokens_must_increase_and_be_distinct() {
    let text = r#"
            0-100 A acquire L {"ttl_ms":1} -> {"token":115}
            200-300 B acquire L {"ttl_ms":1} -> {"token":116}"#;
    assert_valid(&check_script(text));
    assert_invalid(&check_script(&text.replace("116", "79")));
    assert_invalid(&check_script(&text.replace("116", "115")));
    // Concurrent grants may complete in any order, but must not share a token.
    let text = text.replace("200-300", "50-300");
    assert_valid(&check_script(&text.replace("116", "79")));
    assert_invalid(&check_script(&text.replace("116", "115")));
}

#[test]
fn a_read_proves_a_stale_write_regardless_of_its_outcome() {
    for response in ["info timeout", "null", "fail refused"] {
        for read in [
            r#"{"v":1,"token":33}"#,
            r#"{"v":1}"#,
            r#"{"token":33}"#,
            "1",
        ] {
            let text = format!(
                r#"0-50 A put r {{"v":1,"token":33}} -> {response}
                    20-30 B put r {{"v":2,"token":34}} -> null
                    60-70 C get r null -> {read}"#
            );
            assert_eq!(check_script(&text).verdict, Verdict::Invalid, "{text}");
        }
    }
}

#[test]
fn a_lagging_read_is_not_a_stale_write() {
    let text = r#"
            0-10 A put r {"v":1,"token":33} -> {"seq":1}
            20-30 B put r {"v":2,"token":34} -> {"seq":2}
            60-70 C get r null -> {"seq":1,"v":1,"token":33}"#;
    assert_valid(&check_script(text));
    assert!(unknown_reason(&text.replace(r#""seq":1,"#, "")).contains("stale read"));
    let replayed = text.replace(r#""seq":1,"#, r#""seq":3,"#);
    assert_invalid(&check_script(&replayed));
}

#[test]
fn without_seq_concurrent_writes_are_unknown_unless_read_or_rejected() {
    let text = r#"
            0-90 A put r {"v":1,"token":33} -> true
            20-30 B put r {"v":2,"token":34} -> null
            100-110 B put r {"v":3,"token":34} -> null
            120-130 B get r null -> {"v":3,"token":34}"#;
    assert!(unknown_reason(text).contains("have the resource return `seq`"));
    assert_valid(&check_script(&text.replace("true", "fail stale-token")));
    for read in [
        r#"5-10 C get r null -> {"v":1,"token":33}"#,
        r#"92-95 C get r null -> {"v":2,"token":34}"#,
    ] {
        assert_valid(&check_script(&format!("{text}\n{read}")));
    }
}

#[test]
fn without_seq_an_indeterminate_write_between_newer_writes_is_unknown() {
    let text = r#"
        0-10 B put r {"v":1,"token":34} -> null
        20-30 A put r {"v":2,"token":33} -> info timeout
        40-50 B get r null -> {"v":1,"token":34}
        60-70 B put r {"v":3,"token":34} -> null
        80-90 B get r null -> {"v":3,"token":34}"#;
    assert!(unknown_reason(text).contains("got no response"));
}

/// A script with an indeterminate write by a deposed holder, and two writes by its successor with
/// these `seq` numbers.
fn indeterminate_write_script(first: u32, second: u32, more: &str) -> String {
    format!(
        r#"0-1 A put r {{"v":1,"token":33}} -> {{"seq":1}}
            10-20 A put r {{"v":2,"token":33}} -> info timeout
            30-31 B put r {{"v":3,"token":34}} -> {{"seq":{first}}}
            50-51 B put r {{"v":4,"token":34}} -> {{"seq":{second}}}
            {more}"#
    )
}

#[test]
fn gaps_in_seq_decide_whether_an_indeterminate_write_is_stale() {
    let other_key = r#"40-41 C put s {"v":5,"token":7} -> {"seq":3}"#;
    let own_counter = format!(
        "{other_key}\n{}",
        r#"35-36 C put s {"v":6,"token":7} -> {"seq":2}"#
    );
    let rival = r#"40-41 C put r {"v":5,"token":34} -> info timeout"#;
    for (first, second, more, verdict) in [
        (2, 3, "", Verdict::Valid),
        (3, 4, "", Verdict::Valid),
        (2, 4, "", Verdict::Invalid),
        (2, 4, other_key, Verdict::Valid),
        (2, 4, &own_counter, Verdict::Invalid),
        (3, 5, rival, Verdict::Valid),
        (2, 5, rival, Verdict::Invalid),
    ] {
        let text = indeterminate_write_script(first, second, more);
        assert_eq!(check_script(&text).verdict, verdict, "{text}");
    }
    let refusal = r#"40-41 C put r {"v":5,"token":33} -> fail stale-token"#;
    for (first, second, more) in [(2, 4, rival), (2, 4, refusal), (10, 12, "")] {
        assert!(
            unknown_reason(&indeterminate_write_script(first, second, more)).contains("op-timeout")
        );
    }
}

#[test]
fn an_empty_read_shows_that_no_write_precedes_seq_one() {
    let text = r#"
        0-1 A put r {"v":1,"token":33} -> info timeout
        10-11 B get r null -> {"v":null,"token":0,"seq":0}
        20-21 B put r {"v":2,"token":34} -> info timeout
        30-31 C put r {"v":3,"token":35} -> {"seq":1}
        40-41 C get r null -> {"v":3,"token":35,"seq":1}"#;
    assert_valid(&check_script(text));
    for unsettled in [
        text.replace(r#","seq":0"#, ""),
        text.replace(r#""seq":1"#, r#""seq":3"#),
    ] {
        assert!(unknown_reason(&unsettled).contains("got no response"));
    }
}

#[test]
fn a_write_delayed_past_the_last_seq_needs_a_final_read() {
    let pause = r#"
            5 nemesis freeze - {"id":1,"phase":"begin","target":"A"}
            60 nemesis freeze - {"id":1,"phase":"end"}"#;
    let text = indeterminate_write_script(2, 3, pause);
    assert!(unknown_reason(&text).contains("final reads"));
    let read = |value| check_script(&format!("{text}\n70-71 B get r null -> {value}")).verdict;
    assert_eq!(read(r#"{"v":4,"token":34,"seq":3}"#), Verdict::Valid);
    assert_eq!(read(r#"{"v":2,"token":33,"seq":4}"#), Verdict::Invalid);
}

#[test]
fn a_grant_reported_after_a_pause_may_be_misnumbered() {
    let text = r#"
            0-500 A acquire L {"ttl_ms":100} -> {"token":2,"numbered":true}
            1 nemesis freeze - {"id":1,"phase":"begin","target":"A"}
            200-210 B acquire L {"ttl_ms":100} -> {"token":1,"numbered":true}
            220-230 B put L {"v":1,"token":1} -> {"seq":1}
            499 nemesis freeze - {"id":1,"phase":"end"}
            510-520 A put L {"v":2,"token":2} -> {"seq":2}
            530-540 A renew L {"token":2} -> fail not-held"#;
    assert!(unknown_reason(text).contains("was paused while it acquired"));
    assert_valid(&check_script(&text.replace("fail not-held", "null")));
}

#[test]
fn every_kind_of_violation_is_listed() {
    let text = FENCED.replace("fail stale-token", "null")
        + r#"
            6000-6100 A delete r {"token":33} -> null
            7000-7100 C acquire L null -> {"token":34}
            8000-8100 D acquire L null -> {"token":30}"#;
    let found = STALE_WRITES.violations(&script::history("lock", &text), &Budget::unlimited());
    let kinds: Vec<&str> = found
        .iter()
        .filter_map(|one| one.summary.split(':').next())
        .collect();
    assert_eq!(
        kinds,
        [
            "Stale delete accepted",
            "Stale write accepted",
            "Fencing token 34 on L granted twice",
            "Fencing tokens on L went back"
        ]
    );
}
