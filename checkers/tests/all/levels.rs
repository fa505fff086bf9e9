//! Public list-append histories get their known verdicts at each isolation level.

use checkers::{CheckResult, Verdict};
use history::History;

use crate::public::{PublicHistory, histories};

/// The levels at which Elle checked the generated histories.
const LEVELS: [&str; 9] = [
    "read-uncommitted",
    "read-committed",
    "read-atomic",
    "causal-cerone",
    "snapshot-isolation",
    "repeatable-read",
    "serializable",
    "strong-session-serializable",
    "strict-serializable",
];

fn check_at_level(history: &History, level: &str) -> CheckResult {
    let mut history = history.clone();
    let params = &mut history.header.params;
    params.insert("level".to_owned(), level.into());
    crate::run_checker("append", &history)
}

fn is_list_append(public: &&PublicHistory) -> bool {
    public.model.starts_with("list-append")
}

#[test]
fn generated_histories_have_the_expected_verdict_at_each_level() {
    let mut checked = 0;
    let mut clashes = Vec::new();
    for public in histories().iter().filter(is_list_append) {
        if !public.name.starts_with("generated/") {
            continue;
        }
        let history = public.read();
        let violated = public.violated_levels();
        for level in LEVELS {
            let found = check_at_level(&history, level);
            let expected = violated.contains(&level);
            if (found.verdict == Verdict::Invalid) != expected {
                clashes.push(format!(
                    "{} {level} {expected} {} {found:?}",
                    public.name, public.note
                ));
            }
            checked += 1;
        }
    }
    assert!(clashes.is_empty(), "{}", clashes.join("\n"));
    assert!(checked > 9 * 20, "{checked}");
}

/// The histories from Elle and elle-cli satisfy and violate the expected isolation levels.
#[test]
fn elle_histories_have_the_expected_verdicts() {
    let known: [(&str, &[&str], &[&str]); 4] = [
        (
            "elle/paper-example.edn",
            &["read-committed"],
            &["consistent-view", "snapshot-isolation", "repeatable-read"],
        ),
        (
            "elle/si-without-g-single.edn",
            &["snapshot-isolation", "strong-session-snapshot-isolation"],
            &["repeatable-read", "serializable"],
        ),
        (
            "elle-cli/elle/paper-example.json",
            &["read-committed"],
            &["snapshot-isolation", "strict-serializable"],
        ),
        (
            "elle-cli/elle/list-append-gh-30.edn",
            &["read-uncommitted"],
            &["serializable"],
        ),
    ];
    for public in histories().iter().filter(is_list_append) {
        let found = known.iter().find(|(name, _, _)| *name == public.name);
        let Some((name, kept, broken)) = found else {
            assert!(public.name.starts_with("generated/"), "{}", public.name);
            continue;
        };
        let history = public.read();
        for level in *kept {
            let found = check_at_level(&history, level);
            assert_eq!(found.verdict, Verdict::Valid, "{name} {level} {found:?}");
        }
        for level in *broken {
            let found = check_at_level(&history, level);
            assert_eq!(found.verdict, Verdict::Invalid, "{name} {level} {found:?}");
        }
    }
}
