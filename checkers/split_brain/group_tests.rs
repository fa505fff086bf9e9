//! Leaders and terms of different consensus groups are unrelated.

use crate::test_support::assertions::*;
use crate::{Budget, CheckResult, Verdict, script};
use analysis::leaders::Leaders;

const TWO_GROUPS: &str = r#"
    0 observer leader a {"leader":"n1","term":5} @n1
    0 observer leader b {"leader":"n2","term":5} @n2
    100 observer leader a {"leader":"n1","term":5} @n1
    100 observer leader b {"leader":"n3","term":6} @n3
    200 observer leader b {"leader":"n2","term":5} @n2
    300 observer leader a {"leader":"n1","term":5} @n1
    300 observer leader b {"leader":"n3","term":6} @n3"#;

fn check_script(checker: &str, text: &str) -> CheckResult {
    let history = script::history("register", text);
    crate::find(checker)
        .unwrap()
        .check(&history, &Budget::unlimited())
}

#[test]
fn split_brain_compares_leaders_within_a_group() {
    assert_valid(&check_script("split-brain", TWO_GROUPS));
    for text in [
        TWO_GROUPS.replace('6', "5"),
        format!("param overlapping_leaders_bound_ms 50{TWO_GROUPS}"),
    ] {
        let found = format!("{:?}", check_script("split-brain", &text).counterexample);
        assert!(found.contains("n2 and n3 of group b"), "{found}");
    }
}

#[test]
fn each_group_needs_its_own_proven_leader() {
    let text = r#"0 observer leader a {"leader":"n1"} @n1
        0 observer leader b {"leader":"store-7"} @n1"#;
    assert_unknown(&check_script("split-brain", text));
}

#[test]
fn election_limits_apply_to_each_group() {
    let groups = TWO_GROUPS.replace(r#""n1","term":5"#, r#""n1","term":90"#);
    for (limit, verdict) in [(2, Verdict::Valid), (1, Verdict::Invalid)] {
        let text = format!("param max_terms {limit}{groups}");
        assert_eq!(check_script("election-churn", &text).verdict, verdict);
    }
}

#[test]
fn only_replicas_count_toward_a_majority() {
    let text = r#"0 observer leader a {"leader":"n1"} @n1
        0 observer leader a {"leader":"n1"} @n2
        0 observer leader - {"leader":null} @n3
        100 observer leader a {"leader":null,"replica":false} @n2
        900 observer leader a {"leader":"n1"} @n1"#;
    let gaps = |text: &str| -> Vec<usize> {
        let history = script::history("register", text);
        let groups = Leaders::per_group(&history);
        groups.iter().map(|group| group.leaderless.len()).collect()
    };
    assert_eq!(gaps(text), [0]);
    assert_eq!(gaps(&text.replace(r#","replica":false"#, "")), [1]);
}
