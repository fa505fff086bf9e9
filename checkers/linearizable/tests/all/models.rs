//! Tests each model on a valid history, on an invalid one with its explanation, and on malformed
//! operations.

use linearizable::Linearizable;
use linearizable::models::MODELS;
use verdict::{Budget, CheckResult, Reason, Verdict};

use crate::script;

pub fn check_script(model: &str, text: &str) -> CheckResult {
    let text = format!("param model \"{model}\"\n{text}");
    let history = script::history("", &text);
    verdict::run(&Linearizable, &history, &Budget::unlimited())
}

/// A valid history for a model, a replacement that makes it invalid, and the expected summary.
struct ModelCase {
    model: &'static str,
    good: &'static str,
    replace: (&'static str, &'static str),
    expected: &'static str,
}

const MODEL_CASES: &[ModelCase] = &[
    ModelCase {
        model: "register",
        good: r#"
            0-1 A write x 1 -> 1
            2-9 B write x 2 -> 2
            3-4 C read x null -> 2
            10-11 C cas x [2,3] -> [2,3]"#,
        replace: ("cas x [2,3] -> [2,3]", "read x null -> 1"),
        expected: "key x: read by C began after write 2 was acknowledged to B, and returned 1",
    },
    ModelCase {
        model: "lease",
        good: r#"
            0-1 A acquire l null -> null
            2-5 B acquire l null -> null
            3-6 A renew l null -> null"#,
        replace: ("3-6", "6-7"),
        expected: "key l: renew by A succeeded after the lock was granted to B",
    },
    // Values linked by cas form one block.
    ModelCase {
        model: "register",
        good: r#"
            0-1 A write x 1 -> 1
            2-9 B cas x [1,2] -> [1,2]
            2-9 C cas x [2,3] -> [2,3]"#,
        replace: ("cas x [2,3] -> [2,3]", "cas x [1,3] -> [1,3]"),
        expected: "key x: cas of [1,2] by B and cas of [1,3] by C both succeeded on a value that occurred only once",
    },
    ModelCase {
        model: "register",
        good: r#"
            0-1 A write x 1 -> 1
            2-9 B cas x [1,2] -> info timeout
            4-5 C cas x [2,3] -> [2,3]
            6-9 D read x null -> 3"#,
        replace: ("read x null -> 3", "read x null -> 2"),
        expected: "key x: D's read (returned 2) cannot be linearized: no order of these 3 operations \
               gives their results",
    },
    ModelCase {
        model: "register",
        good: r#"
            0-1 A write x 1 -> 1
            2-3 B write x 2 -> 2
            4-5 C cas x [2,3] -> [2,3]
            6-7 D read x null -> 3"#,
        replace: ("cas x [2,3] -> [2,3]", "cas x [1,3] -> [1,3]"),
        expected: "key x: cas of [1,3] by C began after write 2 was acknowledged to B, and succeeded",
    },
    ModelCase {
        model: "register",
        good: r#"
            0-9 A cas x [null,1] -> [null,1]
            0-9 B cas x [1,2] -> [1,2]"#,
        replace: ("cas x [null,1] -> [null,1]", "cas x [2,1] -> [2,1]"),
        expected: "key x: B's cas of [1,2] cannot be linearized: no order of these 2 operations gives \
               their results",
    },
    ModelCase {
        model: "multi-register",
        good: r#"
            0-9 A txn - [["w",1,5],["w",2,5]] -> [["w",1,5],["w",2,5]]
            2-3 B txn - [["r",1,null],["r",2,null]] -> [["r",1,5],["r",2,5]]"#,
        replace: ("[[\"r\",1,5]", "[[\"r\",1,null]"),
        expected: "the object: B's txn of [[\"r\",1,null],[\"r\",2,null]] \
               (returned [[\"r\",1,null],[\"r\",2,5]]) cannot be linearized",
    },
    ModelCase {
        model: "versioned-register",
        good: r#"
            0-9 A write k 5 -> {"revision":3}
            0-9 B write k 6 -> {"revision":2}
            10-11 C read k null -> {"value":5,"revision":3}"#,
        replace: (
            "10-11 C read k null -> {\"value\":5,\"revision\":3}",
            "10-11 C read k null -> {\"value\":6,\"revision\":2}",
        ),
        expected: "key k: A's write of 5 (returned {\"revision\":3}) completed before C's read \
               (returned {\"revision\":2,\"value\":6}) was invoked, but the results imply the \
               opposite order",
    },
    ModelCase {
        model: "etcd",
        good: r#"
            0-1 A put - {"key":"k","value":5} -> {"revision":2}
            2-9 A put - {"key":"k","value":6} -> {"revision":3}
            3-4 B get - {"key":"k"} -> {"revision":2,"count":1,"kvs":[{"key":"k","value":5,"revision":2,"version":1}]}"#,
        replace: (
            r#""value":5,"revision":2,"v"#,
            r#""value":7,"revision":2,"v"#,
        ),
        expected: "the object: B's get of {\"key\":\"k\"} (returned {\"count\":1,\"kvs\":[{\"key\":\"k\",\
               \"revision\":2,\"value\":7,\"version...) does not match the store's state after \
               A's put of {\"key\":\"k\",\"value\":5} (returned {\"revision\":2})",
    },
    // Appends of equal strings are matched by time.
    ModelCase {
        model: "kv",
        good: r#"
            0-5 A append k "y" -> "y"
            6-7 C get k null -> "y"
            8-9 B append k "y" -> "y"
            10-11 C get k null -> "yy""#,
        replace: ("6-7 C get k null -> \"y\"", "6-7 C get k null -> \"yy\""),
        expected: "key k: C's get (returned yy) cannot be linearized",
    },
    ModelCase {
        model: "kv",
        good: r#"
            0-5 A put k "x" -> "x"
            6-9 B append k "y" -> "y"
            6-9 C append k "z" -> "z"
            10-11 D get k null -> "xzy""#,
        replace: ("6-9 C", "10-11 C"),
        expected: "key k: B's append of y completed before C's append of z was invoked, but the \
               results imply the opposite order",
    },
    ModelCase {
        model: "mutex",
        good: r#"
            0-1 A acquire L null -> null
            2-9 B release L null -> null
            3-4 C acquire L null -> null"#,
        replace: ("2-9 B", "5-9 B"),
        expected: "key L: C's acquire succeeded while A's acquire still held the lock",
    },
    ModelCase {
        model: "owner-aware-mutex",
        good: r#"
            0-1 A acquire L null -> null
            2-9 A release L null -> null
            3-4 C acquire L null -> null"#,
        replace: ("2-9 A", "5-9 A"),
        expected: "key L: C's acquire succeeded while A's acquire still held the lock: A's release \
               had not been invoked yet",
    },
    ModelCase {
        model: "reentrant-mutex",
        good: r#"
            0-1 A acquire L null -> null
            2-3 A acquire L null -> null
            4-5 A release L null -> null
            6-7 A release L null -> null
            8-9 B acquire L null -> null"#,
        replace: ("6-7 A release L null -> null", ""),
        expected: "key L: B's acquire succeeded while A's acquire still held the lock, which was \
               never released",
    },
    ModelCase {
        model: "fenced-mutex",
        good: r#"
            0-1 A acquire L null -> {"token":7}
            2-3 A release L null -> null
            4-5 B acquire L null -> {"token":9}"#,
        replace: (":9", ":7"),
        expected: "key L: B's acquire (returned {\"token\":7}) received a fencing token no larger \
               than that of the earlier grant, A's acquire (returned {\"token\":7})",
    },
    ModelCase {
        model: "semaphore",
        good: r#"
            param permits 2
            0-1 A acquire S 1 -> null
            2-3 B acquire S 1 -> null
            4-9 A release S 1 -> null
            5-6 C acquire S 1 -> null"#,
        replace: ("4-9 A", "7-9 A"),
        expected: "key S: C's acquire of 1 succeeded while A's acquire of 1 and B's acquire of 1 \
               still held the permits",
    },
    ModelCase {
        model: "fifo-queue",
        good: r#"
            0-9 A enqueue q 1 -> null
            2-5 B enqueue q 2 -> null
            10-11 C dequeue q null -> 2
            12-13 C dequeue q null -> 1"#,
        replace: ("0-9", "0-1"),
        expected: "key q: C's dequeue (returned 2) completed before C's dequeue (returned 1) was \
               invoked, although A's enqueue of 1 completed before B's enqueue of 2 was invoked",
    },
    ModelCase {
        model: "unordered-queue",
        good: r#"
            0-1 A enqueue q 1 -> null
            2-3 A enqueue q 2 -> null
            4-5 B dequeue q null -> 2
            6-9 C dequeue q null -> 1
            7-8 B dequeue q null -> null"#,
        replace: ("6-9 C", "9-10 C"),
        expected: "key q: B's dequeue (returned null) found the queue empty, although it held a value \
               throughout",
    },
    ModelCase {
        model: "set",
        good: r#"
            0-1 A add s 1 -> null
            2-9 B add s 2 -> null
            3-4 C read s null -> [2,1]
            5-6 D read s null -> [1,2]"#,
        replace: ("[1,2]", "[1]"),
        expected: "key s: C's read (returned [2,1]) completed before D's read (returned [1]) was \
               invoked, but the results imply the opposite order",
    },
    ModelCase {
        model: "counter",
        good: r#"
            0-9 A add n 1 -> null
            1-2 B read n null -> 0
            3-4 C read n null -> 1"#,
        replace: ("3-4 C read n null -> 1", "3-4 C read n null -> 2"),
        expected: "key n: C's read (returned 2) is not a possible sum of the increments up to that point",
    },
    ModelCase {
        model: "append-log",
        good: r#"
            0-1 A append l 1 -> null
            2-9 B append l 2 -> null
            3-4 C read l null -> [1]
            5-6 D read l null -> [1,2]"#,
        replace: ("[1,2]", "[2,1]"),
        expected: "key l: C's read (returned [1]) is not a prefix of D's read (returned [2,1])",
    },
];

#[test]
fn every_model_accepts_its_valid_history_and_explains_its_invalid_one() {
    for case in MODEL_CASES {
        let checked = check_script(case.model, case.good);
        assert_eq!(checked.verdict, Verdict::Valid, "{}", case.model);
        let ops = checked.counts.iter().filter(|count| count.name == "ops");
        let completed: u64 = ops.map(|count| count.number).sum();
        assert!(completed > 0, "{}", case.model);
        let (from, to) = case.replace;
        assert!(case.good.contains(from), "{}", case.model);
        let checked = check_script(case.model, &case.good.replace(from, to));
        assert_eq!(checked.verdict, Verdict::Invalid, "{}", case.model);
        let counterexample = checked.counterexample.expect("a counterexample");
        assert_eq!(counterexample.summary, case.expected, "{}", case.model);
    }
    for model in MODELS {
        let counterexample = MODEL_CASES.iter().any(|case| case.model == model.name);
        assert!(counterexample, "{} has no test case", model.name);
    }
}

/// A workload selects the model of the same name.
#[test]
fn the_model_comes_from_the_parameter_or_the_workload() {
    let text = "0-1 A enqueue q 1 -> null\n2-3 A dequeue q null -> 2";
    let run = |history| verdict::run(&Linearizable, &history, &Budget::unlimited());
    let found = run(script::history("fifo-queue", text));
    assert_eq!(found.verdict, Verdict::Invalid);
    let as_register = format!("param model \"register\"\n{text}");
    let found = run(script::history("fifo-queue", &as_register));
    assert!(matches!(
        found.verdict,
        Verdict::Unknown(Reason::NotApplicable(_))
    ));
    let found = check_script("fifo-quue", text);
    let Verdict::Unknown(Reason::Parameter(refused)) = found.verdict else {
        panic!("expected a refusal, got {:?}", found.verdict);
    };
    assert!(refused.contains("did you mean `fifo-queue`?"), "{refused}");
}

#[test]
fn a_malformed_operation_is_reported_with_its_event() {
    for (model, line, error) in [
        (
            "mutex",
            "lock L null -> null",
            "the model has no such function",
        ),
        (
            "semaphore",
            "acquire L -1 -> null",
            "its argument is not a permit count",
        ),
        (
            "fenced-mutex",
            "acquire L null -> \"x\"",
            "it was granted without",
        ),
        ("fifo-queue", "enqueue L null -> null", "it enqueues null"),
        ("set", "read L null -> 7", "its result is not a list"),
        ("set", "contains L 1 -> 7", "its result is neither"),
        (
            "counter",
            "add L \"x\" -> 7",
            "its argument is not an integer",
        ),
        (
            "counter",
            "read L null -> \"x\"",
            "its result is not an integer",
        ),
        (
            "append-log",
            "read L null -> {}",
            "its result is not a list",
        ),
        (
            "versioned-register",
            "write L 1 -> 1",
            "its result has no valid revision",
        ),
        (
            "versioned-register",
            "cas L 1 -> {\"revision\":1}",
            "its argument is neither",
        ),
        ("kv", "put L null -> null", "it puts null"),
        ("kv", "append L 1 -> 1", "its argument is not a string"),
        ("kv", "cas L [1] -> 1", "its argument is not [old, new]"),
        (
            "multi-register",
            "txn L [[\"r\",1]] -> null",
            "its value is not a list",
        ),
        ("multi-register", "txn L 3 -> 3", "its value is not a list"),
    ] {
        let first = match model {
            "mutex" | "semaphore" => "acquire L null -> null",
            "fenced-mutex" => "acquire L null -> {\"token\":1}",
            "fifo-queue" => "enqueue L 1 -> null",
            "versioned-register" => "write L 1 -> {\"revision\":1}",
            "kv" => "put L 1 -> null",
            "multi-register" => "txn L [] -> []",
            "append-log" => "append L 1 -> null",
            _ => "add L 1 -> null",
        };
        let found = check_script(model, &format!("0-1 A {first}\n2-3 B {line}"));
        let Verdict::Unknown(Reason::Coverage(text)) = found.verdict else {
            panic!("{line}: {:?}", found.verdict);
        };
        let (f, _) = line.split_once(' ').expect("a function");
        let expected = format!("`{f}` of event 2: {error}");
        assert!(text.starts_with(&expected), "{text}");
    }
}
