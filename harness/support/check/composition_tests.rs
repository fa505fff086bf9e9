//! Seeded properties: a further feature does not change the verdict on a simulated run.

use std::fmt::Write as _;
use std::ops::Range;

use checkers::Verdict;
use history::WorkloadPart;
use random::Seed;
use serde_json::json;

use super::*;

/// A run of 12 s on three servers with a bound of 2 s, whose writes are refused during `outage`.
#[derive(Clone)]
struct Run {
    outage: Range<u64>,
    every_ms: usize,
    code: &'static str,
    refusals: serde_json::Value,
    extra: String,
}

/// Runs whose outage is clearly within the bound or beyond it, each with the right verdict.
fn runs() -> impl Iterator<Item = (Run, Verdict)> {
    (0..40).map(|seed| {
        let mut dice = Seed::new(seed).dice("run");
        let (lengths, verdict) = [
            ((0, 1500), Verdict::Valid),
            ((3500, 6000), Verdict::Invalid),
        ][seed as usize % 2]
            .clone();
        let from = dice.between(1000, 4000);
        let run = Run {
            outage: from..from + dice.between(lengths.0, lengths.1),
            every_ms: dice.between(30, 300) as usize,
            code: "unavailable",
            refusals: json!({}),
            extra: String::new(),
        };
        (run, verdict)
    })
}

fn lines(every_ms: usize, line: impl Fn(u64) -> String) -> String {
    (100..12_000)
        .step_by(every_ms)
        .map(|at| line(at) + "\n")
        .collect()
}

impl Run {
    fn history(&self) -> History {
        let write = json!({"access": "write", "steady": true});
        let operations = json!({"functions": {"write": write, "add": write}, "keys": "key", "refusals": self.refusals});
        let mut script = format!(
            "nodes n1 n2 n3\nparam bound_ms 2000\nparam election_timeout_ms 1000\nparam min_ok 1\nparam operations {operations}\n{}",
            self.extra
        );
        for node in ["n1", "n2", "n3"] {
            script += &lines(200, |at| {
                format!(r#"{at} observer leader - {{"leader":"n1","term":1}} @{node}"#)
            });
        }
        script += &lines(self.every_ms, |at| {
            if self.outage.contains(&at) {
                format!("{at}-{} A write x 1 -> fail {} @n1", at + 5, self.code)
            } else {
                format!("{at}-{} A write x 1 -> 1 @n1", at + 5)
            }
        });
        as_run(&script)
    }

    fn verdict(&self) -> Verdict {
        verdicts("availability", &self.history()).remove(0)
    }
}

fn as_run(script: &str) -> History {
    let mut history = testing::script::history("register", script);
    history.header = history.header.with_end();
    history.header.params.insert("min_ok".to_owned(), json!(1));
    history.header.asserts = Some(Vec::new());
    history
}

fn with_second_workload(mut history: History, checker: &str) -> History {
    let parts = ["register", "second"].map(|name| {
        let mut part = WorkloadPart::default();
        (part.name, part.checkers) = (name.to_owned(), vec![checker.to_owned()]);
        part
    });
    WorkloadPart::record(&parts, &mut history.header);
    history
}

fn verdicts(name: &str, history: &History) -> Vec<Verdict> {
    let check = |own: &History| {
        run_checker(
            checkers::find(name).unwrap(),
            &[],
            own,
            &Budget::unlimited(),
        )
    };
    parts::check_each_workload(name, history, check)
        .into_iter()
        .map(|it| it.verdict)
        .collect()
}

#[test]
fn a_second_workload_fills_no_gap() {
    for (mut run, verdict) in runs() {
        assert_eq!(run.verdict(), verdict);
        run.extra = lines(50, |at| {
            format!("{at}-{} B second/add - 1 -> 1 @n1", at + 5)
        });
        assert_eq!(
            verdicts("availability", &with_second_workload(run.history(), "")),
            [verdict]
        );
    }
}

#[test]
fn a_periodic_fault_grants_recoveries_only_if_it_stops_the_leader() {
    for (mut run, verdict) in runs() {
        for (effect, target, expected) in [
            (r#""programs":"frozen""#, "n3", &verdict),
            (r#""programs":"running""#, "n1", &verdict),
            (r#""links":"cut""#, "n1-n3,n2-n3", &verdict),
            (
                r#""links":"impaired","majority":false"#,
                "n1-n3,n2-n3",
                &verdict,
            ),
            (r#""programs":"frozen""#, "n1", &Verdict::Valid),
            (r#""links":"cut""#, "n1-n2,n1-n3", &Verdict::Valid),
        ] {
            let event = |at, phase| {
                format!(
                    r#"{at} nemesis f - {{"id":1,"phase":"{phase}","target":"{target}",{effect}}}"#
                )
            };
            run.extra = lines(800, |at| {
                event(at, "begin") + "\n" + &event(at + 600, "end")
            });
            assert_eq!(
                &run.verdict(),
                expected,
                "{effect} on {target}, {:?}",
                run.outage
            );
        }
    }
}

#[test]
fn only_a_normal_refusal_counts_as_served() {
    for (run, verdict) in runs() {
        for (code, refusals, is_normal) in [
            ("locked", json!({}), false),
            ("busy", json!({"write": ["sold-out"]}), false),
            ("sold-out", json!({"add": ["sold-out"]}), false),
            ("unavailable", json!({"write": ["*"]}), false),
            ("sold-out", json!({"write": ["*"]}), true),
            ("locked", json!({"write": ["locked"]}), true),
            ("mismatch", json!({}), true),
        ] {
            let expected = if is_normal { &Verdict::Valid } else { &verdict };
            assert_eq!(
                &Run {
                    code,
                    refusals,
                    ..run.clone()
                }
                .verdict(),
                expected,
                "{code}"
            );
        }
    }
}

#[test]
fn idle_time_after_an_outage_does_not_prolong_it() {
    for (
        Run {
            outage, every_ms, ..
        },
        verdict,
    ) in runs()
    {
        let script = lines(every_ms, |at| match at {
            _ if outage.contains(&at) => format!("{at}-{at} A write x 1 -> fail unavailable"),
            _ if (outage.end..11_000).contains(&at) => String::new(),
            _ => format!("{at}-{at} A write x 1 -> 1"),
        });
        assert_eq!(
            verdicts(
                "availability",
                &as_run(&(script + "param outage_bound_ms 2000"))
            ),
            [verdict]
        );
    }
}

#[test]
fn condensed_operations_count_like_recorded_ones() {
    for seed in 0..40 {
        let mut dice = Seed::new(seed).dice("counts");
        let ok = dice.below(40);
        let fail = dice.below(40);
        let least = dice.below(40);
        let mut full = format!(
            "param min_ok_per_function {least}\nparam min_ok_percent 50\n0-1 A read x null -> 1\n"
        );
        let condensed =
            format!(r#"{full}2 observer condensed - {{"functions":{{"read":[{ok},{fail}]}}}}"#);
        for at in 0..ok + fail {
            writeln!(
                full,
                "2-3 P{at} read x null -> {}",
                if at < ok { "1" } else { "fail no" }
            )
            .unwrap();
        }
        assert_eq!(
            verdicts("stats", &as_run(&condensed)),
            verdicts("stats", &as_run(&full))
        );
    }
}

#[test]
fn a_history_of_blind_writes_is_undecided_under_every_model() {
    for (model, write, read) in [
        ("register", "write", "read x null -> 1"),
        ("counter", "add", "read x null -> 1"),
        ("set", "add", "read x null -> [1]"),
        ("append-log", "append", "read x null -> [1]"),
        ("kv", "put", "get x null -> 1"),
        ("fifo-queue", "enqueue", "dequeue x null -> 1"),
        ("unordered-queue", "enqueue", "dequeue x null -> 1"),
    ] {
        let blind = format!("param model \"{model}\"\n0-1 A {write} x 1 -> 1\n");
        assert!(
            matches!(
                verdicts("linearizable", &as_run(&blind))[..],
                [Verdict::Unknown(_)]
            ),
            "{model}"
        );
        assert_eq!(
            verdicts("linearizable", &as_run(&format!("{blind}2-3 A {read}"))),
            [Verdict::Valid]
        );
    }
}

#[test]
fn a_known_violation_hides_nothing_that_is_undecided() {
    let two = "0-1 A read x null -> 7\n2-3 B second/write x 1 -> 1";
    let later_reads = "param model \"kv\"\n0-1 A cas x [1,2] -> [1,2]\n2-3 A get x null -> 9";
    for mut history in [
        with_second_workload(as_run(two), "linearizable"),
        as_run(later_reads),
    ] {
        assert_eq!(verdicts("linearizable", &history), [Verdict::Invalid]);
        history.header.set_known_violations(&["linearizable"]);
        assert!(matches!(
            verdicts("linearizable", &history)[..],
            [Verdict::Invalid, Verdict::Unknown(_)]
        ));
    }
}

#[test]
fn ids_are_unique_within_their_key() {
    let verdict = |key| {
        let script = format!(
            "0-1 A generate a null -> 1\n2-3 A generate a null -> 2\n4-5 A generate {key} null -> 1"
        );
        verdicts("unique-ids", &as_run(&script)).remove(0)
    };
    assert_eq!(
        [verdict("a"), verdict("b")],
        [Verdict::Invalid, Verdict::Valid]
    );
}
