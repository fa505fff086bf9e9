//! Tests `outage-bound`, for which the lack of a quorum is no excuse.

use super::AVAILABILITY;
use crate::{Budget, Checker, Verdict, script};

fn verdict_of(text: &str) -> Verdict {
    AVAILABILITY
        .check(&script::history("register", text), &Budget::unlimited())
        .verdict
}

#[test]
fn a_writer_whose_read_hangs_is_not_idle() {
    let verdict = |read: &str| {
        let operations = serde_json::json!({"keys": "key", "functions": {
            "read": {"access": "read", "steady": true},
            "write": {"access": "write", "steady": true},
        }});
        let text = format!(
            r#"param operations {operations}
            param outage_bound_ms 2000
            param bound_ms 500
            0-10 A write x 1 -> 1
            20 nemesis kill - {{"id":1,"phase":"begin","target":"n1,n2","majority":false}}
            30-3001 {read}
            3002 nemesis kill - {{"id":1,"phase":"end","target":"n1,n2"}}
            3010-3020 B write x 3 -> 3"#
        );
        verdict_of(&text)
    };
    assert_eq!(verdict("A read x null -> info timeout"), Verdict::Invalid);
    assert_eq!(verdict("C read x null -> info timeout"), Verdict::Valid);
    assert_eq!(verdict("A read x null -> 1"), Verdict::Valid);
}

#[test]
fn a_lost_majority_excuses_no_outage_but_idle_clients_do() {
    let verdict = |bound: &str, first_ms: u64| {
        let text = format!(
            r#"param bound_ms 500
            {bound}
            0-10 A write x 1 -> 1
            20 nemesis kill - {{"id":1,"phase":"begin","target":"n1,n2","majority":false}}
            {first_ms}-3001 A write x 2 -> fail unavailable
            3002 nemesis kill - {{"id":1,"phase":"end","target":"n1,n2"}}
            3010-3020 A write x 3 -> 3"#
        );
        verdict_of(&text)
    };
    let bound = "param outage_bound_ms 2000";
    assert_eq!(verdict("", 30), Verdict::Valid);
    assert_eq!(verdict(bound, 30), Verdict::Invalid);
    assert_eq!(verdict(bound, 2000), Verdict::Valid);
}
