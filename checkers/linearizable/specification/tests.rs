//! Compares specifications with the built-in register, and tests their failures.

use proptest::prelude::*;
use serde_json::json;
use testing::script;
use verdict::Verdict;

use super::*;
use crate::models::Register;

type Step = fn(Value, &str, Value) -> Result<Vec<Transition>, String>;

impl Specification for Step {
    fn initial(&mut self) -> Result<Value, String> {
        Ok(Value::Null)
    }

    fn step(&mut self, state: &str, f: &str, argument: &str) -> Result<Vec<Transition>, String> {
        self(state.parse().unwrap(), f, argument.parse().unwrap())
    }
}

fn register(state: Value, f: &str, argument: Value) -> Result<Vec<Transition>, String> {
    Ok(match f {
        "read" => vec![Transition::new(state.clone(), Some(state))],
        "write" => vec![Transition::new(argument, None)],
        _ if state == argument[0] => vec![Transition::new(argument[1].clone(), None)],
        _ => Vec::new(),
    })
}

fn check(mut step: Step, text: &str) -> CheckResult {
    check_specification(&mut step, &script::history("", text), &Budget::unlimited())
}

proptest! {
    #[test]
    fn a_register_specification_agrees_with_the_built_in_model(
        ops in prop::collection::vec((0..40u64, 1..12u64, 0..3usize, 0..3u8, 0..3u8, 0..6u8), 0..12),
    ) {
        let mut text = "50-51 Z write x 0 -> 0\n52-53 Z read x null -> 0".to_owned();
        for (process, (at, took, kind, a, b, ending)) in ops.into_iter().enumerate() {
            let (call, result) = [
                ("read x null".to_owned(), a),
                (format!("write x {a}"), a),
                (format!("cas x [{a},{b}]"), b),
            ][kind].clone();
            let result = if ending == 0 { "info timeout".to_owned() } else { result.to_string() };
            text += &format!("\n{at}-{} P{process} {call} -> {result}", at + took);
        }
        let built_in = crate::check::<Register>(&script::history("", &text), &Budget::unlimited());
        prop_assert_eq!(check(register, &text).verdict, built_in.verdict, "{}", text);
    }
}

#[test]
fn a_counterexample_shows_the_state_and_the_expected_result() {
    let found = check(register, "0-1 A write x 1 -> 1\n2-3 B read x null -> 2.0");
    let found = found.counterexample.unwrap();
    assert!(found.summary.starts_with("Impossible result: read by B"));
    let notes = Vec::from_iter(found.rows.iter().map(|row| row.note.as_str()));
    let last = "in the state 1 the model returns 1; no other order fits";
    assert_eq!(notes, ["leaves the state 1", last]);
    let whole_float = check(register, "0-1 A write x 1 -> 1\n2-3 B read x null -> 1.0");
    assert_eq!(whole_float.verdict, Verdict::Valid);
}

#[test]
fn many_indeterminate_writes_do_not_exhaust_the_search() {
    let mut text = String::new();
    for i in 0..300 {
        let at = 10 * i;
        text += &format!("{at}-{} P{i} write x {i} -> info timeout\n", at + 1);
        // Every third write takes effect late.
        let seen = i / 3 * 3;
        text += &format!("{}-{} R read x null -> {seen}\n", at + 2, at + 3);
    }
    let mut step: Step = register;
    let budget = Budget::new(1_000_000, Budget::DEFAULT_BYTES);
    let found = check_specification(&mut step, &script::history("", &text), &budget);
    assert_eq!(found.verdict, Verdict::Valid);
}

#[test]
fn a_step_may_have_several_outcomes() {
    let lossy: Step = |state, f, argument| match f {
        "write" => Ok([state, argument].map(|it| Transition::new(it, None)).into()),
        _ => register(state, f, argument),
    };
    let reads = |first: Value, second: Value| {
        let reads = format!("2-3 A read x null -> {first}\n4-5 A read x null -> {second}");
        check(lossy, &format!("0-1 A write x 1 -> 1\n{reads}")).verdict
    };
    assert_eq!(reads(json!(1), json!(1)), Verdict::Valid);
    assert_eq!(reads(json!(null), json!(null)), Verdict::Valid);
    assert_eq!(reads(json!(null), json!(1)), Verdict::Invalid);
}

#[test]
fn a_broken_or_vacuous_specification_gives_no_verdict() {
    let text = r#"param operations {"keys":"key","functions":{"read":{"access":"read","steady":true}}}
        0-1 A read x null -> 1"#;
    let broken: [(Step, &str); 3] = [
        (|_, _, _| Err("it crashed".to_owned()), "it crashed"),
        (
            |it, _, _| Ok(vec![Transition::new(it, None)]),
            "cannot fail",
        ),
        (
            |_, _, _| Ok(vec![Transition::new(json!(1), Some(json!(1)))]),
            "declared as a read",
        ),
    ];
    for (step, expected) in broken {
        let verdict = check(step, text).verdict;
        let is_expected = |why: &Reason| why.to_string().contains(expected);
        assert!(
            matches!(&verdict, Verdict::Unknown(why) if is_expected(why)),
            "{verdict:?}"
        );
    }
}

#[test]
fn a_model_must_see_a_result_that_depends_on_its_state() {
    let echo: Step = |state, f, argument| match f {
        "write" => Ok(vec![Transition::new(argument.clone(), Some(argument))]),
        _ => register(state, f, argument),
    };
    let writes = "0-1 A write x 1 -> 1\n2-3 A write x 2 -> 2";
    assert!(matches!(check(echo, writes).verdict, Verdict::Unknown(_)));
    assert_eq!(
        check(echo, &format!("{writes}\n4-5 A read x null -> 2")).verdict,
        Verdict::Valid
    );
}

#[test]
fn checking_continues_after_a_violation_or_says_that_it_cannot() {
    let further = |last: &str| {
        let history = script::history(
            "",
            &format!("0-1 A write x 1 -> 1\n2-3 A read x null -> 7\n4-5 A {last}"),
        );
        let mut all = Vec::new();
        check_specification_further(
            &mut (register as Step),
            &history,
            &Budget::unlimited(),
            |it| all.push(it.verdict),
        );
        all
    };
    assert_eq!(
        further("cas x [1,2] -> 2"),
        [Verdict::Invalid, Verdict::Valid]
    );
    assert!(matches!(
        further("cas x [5,2] -> 2")[..],
        [Verdict::Invalid, Verdict::Invalid, Verdict::Unknown(_)]
    ));
}
