//! What some cells must show besides their outcome.

use std::path::PathBuf;

use records::result::RunResult;
use serde_json::Value;

/// Text that the summary sentence of a cell must contain.
const REASONS: &[(&str, &str)] = &[
    ("violation/final-read-shows-stale-write", "Stale write"),
    ("violation/late-reply", "Stale write"),
    (
        "violation/lease-longer-than-default-time-limit",
        "Stale write",
    ),
    ("passed/control-fenced-holder", "1 of 1 fault"),
    ("inconclusive/second-fault-never-strikes", "fault 2"),
    (
        "inconclusive/required-adds-to-the-faults",
        "`server` is not running",
    ),
    (
        "inconclusive/fault-that-did-not-hold",
        "did not take effect",
    ),
    ("violation/holder-after-failover", "Stale write"),
    ("violation/resource-bad-log", "is corrupt"),
    ("harness-failed/resource-exits-in-a-control", "vault"),
    (
        "violation/second-kind-beside-a-known-one",
        "Also violated: stale-writes:",
    ),
    ("violation/crash-after-another-restart", "backup"),
    (
        "violation/lock-service-never-recovers",
        "never became ready",
    ),
    ("violation/server-never-starts", "n2 is not ready"),
    ("violation/crash-loop", "Crash loop"),
    ("violation/stuck-replica", "Stuck replica: n2"),
    ("violation/stalled-consumers", "Consumers stalled"),
    ("harness-failed/clients-die", "client"),
    ("violation/two-locks", "Stale write"),
    ("violation/isolated-leader", "Stale read: "),
    (
        "violation/lost-write-beside-a-known-stale-read",
        "Lost write: ",
    ),
    ("violation/partition-until-end", "read"),
    ("inconclusive/status-unreadable-midway", "split-brain"),
    ("inconclusive/inapplicable-assertion", "no accounts"),
    (
        "inconclusive/time-limit-before-the-lease-ends",
        "raise or remove `time-limit`",
    ),
    ("violation/watch-falls-silent", "Silent watch"),
    ("violation/watch-has-wrong-values", "Unwritten event"),
    ("violation/watch-reuses-revisions", "Reused revision"),
    ("unverified/step-not-reached", "its step was not reached"),
    ("unverified/function-not-called", "waiting for call 1"),
    (
        "inconclusive/nobody-connects",
        "none of the system's attempts to connect",
    ),
    (
        "inconclusive/no-assertion-is-emitted",
        "no program emitted an assertion",
    ),
    (
        "violation/assertion-fails-before-a-restart",
        "the first start is sound",
    ),
    ("unverified/trigger-never-fires", "waiting for a log line"),
    (
        "unverified/inject-fails",
        "`inject` failed with exit status 3: no luck",
    ),
    ("unverified/inject-does-nothing", "`verify` failed"),
    ("unverified/inject-hangs", "timed out"),
    ("violation/undeclared-exit", "Unexpected exit"),
    (
        "violation/fatal-error-outside-the-fault",
        "extra.log on n1, in one line",
    ),
    ("inconclusive/condition-never-holds", "without a log line"),
];

type Check = fn(&Run);

/// Assertions on the files of a cell's run.
const CHECKS: &[(&str, Check)] = &[
    ("passed/chain", second_fault_follows_the_first),
    ("passed/each-new-leader", each_new_leader_is_hit),
    ("passed/log-line", |run| {
        let faults = run.fault_begin_values();
        assert!(faults.iter().all(|it| it["target"] == "n2"), "{faults:?}");
    }),
    ("passed/kill-at-each-call", held_calls_never_happen),
    ("passed/kill-inside-other-faults", |run| {
        for pair in run.result.faults.chunks(2) {
            assert!(pair[1].begin_ms <= pair[0].end_ms, "{pair:?}");
        }
    }),
    ("passed/background-and-conditions", |run| {
        let begins = run.fault_begin_values();
        assert!(begins.iter().any(|begin| begin["occurrence"] == 2));
        let spots = Vec::from_iter(
            run.result
                .blind_spots()
                .into_iter()
                .map(|spot| spot.text.as_str()),
        );
        let is_optional = |spot: &&str| spot.starts_with("optional fault 4");
        assert!(spots.iter().any(is_optional), "{spots:?}");
    }),
    ("passed/fenced", |run| {
        assert!(run.read("history.jsonl").contains(r#""f":"expected-exit""#));
    }),
    ("passed/roles", |run| {
        let hooks = [1, 2, 3].map(|number| run.read(&format!("nodes/cache{number}/hook.log")));
        assert_eq!(hooks.concat(), "started with ****************\n".repeat(5));
    }),
    ("passed/kept-leader", |run| {
        assert!(
            run.read("result.json")
                .contains("the application kept its leader")
        );
    }),
    ("inconclusive/idle-links", |run| {
        let faults = run.fault_begin_values();
        assert_eq!(faults[0]["majority"], true);
        assert_eq!(faults[1]["majority"], false);
    }),
    ("passed/system-named-vault", |run| {
        assert!(run.dir.join("vault/client.py").exists());
    }),
    ("passed/resource-faults", |run| {
        assert!(run.result.faults[1].resolved.contains("c1-vault"));
    }),
];

/// The ids of the cells that have assertions here.
pub fn ids() -> impl Iterator<Item = &'static str> {
    (REASONS.iter().map(|it| it.0)).chain(CHECKS.iter().map(|it| it.0))
}

/// The finished run of a cell.
pub struct Run {
    pub dir: PathBuf,
    pub result: RunResult,
}

impl Run {
    pub fn assert_details(&self) {
        let RunResult { cell, sentence, .. } = &self.result;
        for (_, reason) in REASONS.iter().filter(|it| it.0 == cell) {
            assert!(sentence.contains(reason), "no \"{reason}\" in: {sentence}");
        }
        for (_, check) in CHECKS.iter().filter(|it| it.0 == cell) {
            check(self);
        }
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.join(file)).unwrap()
    }

    /// The values of the faults' `begin` events, in history order.
    fn fault_begin_values(&self) -> Vec<Value> {
        let history = self.read("history.jsonl");
        let values = history
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].take());
        values.filter(|value| value["phase"] == "begin").collect()
    }
}

fn second_fault_follows_the_first(run: &Run) {
    let chained = run.fault_begin_values();
    let ns = |value: &Value| value.as_u64().unwrap();
    assert_eq!(chained[1]["trigger"]["event"]["end"], "first");
    assert_eq!(chained[1]["target"], chained[0]["target"]);
    assert!(ns(&chained[1]["since_ns"]) >= ns(&chained[1]["trigger"]["at_ns"]) + 700_000_000);
}

fn each_new_leader_is_hit(run: &Run) {
    let leaders = run.fault_begin_values();
    assert_eq!(leaders.len(), 3);
    for pair in leaders.windows(2) {
        assert_ne!(pair[0]["target"], pair[1]["target"]);
        assert_eq!(pair[1]["target"], pair[1]["trigger"]["nodes"][0]);
    }
}

/// What each restart found shows that the held write, sync, rename and unlink never happened.
fn held_calls_never_happen(run: &Run) {
    let mut logs = ["n1", "n2", "n3"].map(|node| {
        let log = run.read(&format!("nodes/{node}/files.log"));
        let found = log
            .lines()
            .filter_map(|line| line.strip_prefix("found data/side/"));
        (
            node,
            found.map(str::to_owned).collect::<Vec<_>>().into_iter(),
        )
    });
    let found = run.result.faults.iter().map(|fault| {
        let (_, log) = logs.iter_mut().find(|log| log.0 == fault.resolved).unwrap();
        log.next().unwrap_or_default()
    });
    assert_eq!(
        found.collect::<Vec<_>>(),
        [
            "file.tmp with 0 bytes",
            "file.tmp with 0 bytes",
            "file.tmp with 1 bytes",
            "file.done with 1 bytes",
        ]
    );
}
