//! Compares the fast path for registers with distinct writes with a brute-force oracle.
//!
//! Histories come from a correct register, with some responses altered.

use history::{Event, History, Kind};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use super::registers::oracle_is_linearizable;
use super::{check, is_invalid};
use crate::made::{Step, build, cases, events, header, register_steps};

/// For each operation, whether it takes effect at its invocation rather than its completion, and
/// whether its response is corrupted.
type SimulationChoices = Vec<(bool, bool)>;

fn simulation_choices() -> impl Strategy<Value = SimulationChoices> {
    let wrong = prop::bool::weighted(0.04);
    prop::collection::vec((any::<bool>(), wrong), 20)
}

/// A pending operation on the simulated register.
struct PendingOp {
    at: usize,
    input: Value,
    /// Set once the operation has taken effect: the previous value, or `None` for a cas mismatch.
    happened: Option<Option<Value>>,
}

fn apply_op_unless_applied(f: &str, state: &mut Value, open: &mut PendingOp) {
    open.happened.get_or_insert_with(|| match f {
        "read" => Some(state.clone()),
        "write" => Some(std::mem::replace(state, open.input.clone())),
        _ if *state == open.input[0] => Some(std::mem::replace(state, open.input[1].clone())),
        _ => None,
    });
}

/// Simulates clients of one register, with a distinct value for each write and cas.
fn simulate_register(
    params: &Value,
    mut steps: Vec<Step>,
    choices: &SimulationChoices,
) -> Vec<Event> {
    let initial = params.get("initial").cloned().unwrap_or(Value::Null);
    let mut written = vec![initial.clone()];
    for step in &mut steps {
        let next = json!(written.len() + 1);
        match step.f {
            "write" => step.input = next.clone(),
            "cas" => {
                let back = step.input[0].as_u64().unwrap_or(0) as usize;
                let old = written[written.len().saturating_sub(1 + back)].clone();
                step.input = json!([old, next]);
            }
            _ => continue,
        }
        written.push(next);
    }
    let mut state = initial;
    let mut open: [Option<PendingOp>; 4] = [const { None }; 4];
    let mut all = events(&steps);
    let mut asked = 0;
    for event in &mut all {
        let process = event.process.to_string().parse::<usize>().unwrap_or(0);
        if event.kind == Kind::Invoke {
            let mut one = PendingOp {
                at: asked,
                input: event.value.clone(),
                happened: None,
            };
            asked += 1;
            if choices[one.at].0 {
                apply_op_unless_applied(&event.f, &mut state, &mut one);
            }
            open[process] = Some(one);
            continue;
        }
        let Some(mut one) = open[process].take() else {
            continue;
        };
        let is_wrong = choices[one.at].1;
        match event.kind {
            Kind::Ok => apply_op_unless_applied(&event.f, &mut state, &mut one),
            // A failure after the operation took effect is recorded as indeterminate.
            Kind::Fail if one.happened.is_some() => event.kind = Kind::Info,
            _ => {}
        }
        match (event.kind, one.happened) {
            _ if is_wrong => {}
            (Kind::Ok, Some(None)) => event.kind = Kind::Fail,
            (Kind::Ok, Some(Some(found))) if event.f == "read" => event.value = found,
            _ => {}
        }
    }
    all
}

fn build_history(params: &Value, steps: Vec<Step>, choices: &SimulationChoices) -> History {
    let events = simulate_register(params, steps, choices);
    build(header("register", params.clone()), events)
}

fn register_params() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(json!({})),
        Just(json!({"initial": 1})),
        Just(json!({"fails": "uncertain"})),
        Just(json!({"nil_reads": "unknown"})),
    ]
}

/// Asserts that the fast path decides the history and agrees with the oracle.
fn assert_matches_oracle(history: &History) -> Result<(), TestCaseError> {
    let found = check(history);
    if !matches!(found.verdict, Verdict::Unknown(_)) {
        prop_assert_eq!(
            found.verdict == Verdict::Invalid,
            !oracle_is_linearizable(history)
        );
        prop_assert_eq!(found.counted("keys_by_shortcut"), Some(1));
    }
    Ok(())
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn distinct_writes_match_the_oracle(
        params in register_params(),
        mut steps in register_steps(14),
        choices in simulation_choices(),
    ) {
        steps.retain(|step| step.f != "cas");
        assert_matches_oracle(&build_history(&params, steps, &choices))?;
    }

    #[test]
    fn distinct_writes_and_cas_match_the_oracle(
        params in register_params(),
        mut steps in register_steps(14),
        choices in simulation_choices(),
        more in any::<u16>(),
    ) {
        // Turn some writes into cas operations, so that chains form.
        for (at, step) in steps.iter_mut().enumerate().filter(|(_, step)| step.f == "write") {
            if more >> at & 1 == 1 {
                step.f = "cas";
                step.input = json!([step.input, null]);
            }
        }
        assert_matches_oracle(&build_history(&params, steps, &choices))?;
    }

    /// Failed cas operations count as observations, which may require a search.
    #[test]
    fn distinct_writes_and_failed_cas_match_the_oracle(
        steps in register_steps(14),
        choices in simulation_choices(),
    ) {
        let params = json!({"cas_fail": "observation"});
        let history = build_history(&params, steps, &choices);
        prop_assert_eq!(is_invalid(&history), !oracle_is_linearizable(&history));
    }

    /// A register's counts do not depend on the algorithm that decides it.
    #[test]
    fn reported_metrics_do_not_depend_on_the_algorithm(
        params in register_params(),
        mut steps in register_steps(20),
        choices in simulation_choices(),
    ) {
        steps.retain(|step| step.f != "cas");
        let one = build_history(&params, steps, &choices);
        // Add a second key with one write, so that the counts must be computed per key.
        let mut events: Vec<Event> = one.events().map(|event| event.to_event()).collect();
        for kind in [Kind::Invoke, Kind::Ok] {
            let write = Event::new(u64::MAX, history::Process::Number(9), kind, "write", json!(99));
            events.push(write.with_key("y"));
        }
        let two = build(one.header.clone(), events);
        let (one, two) = (check(&one), check(&two));
        if one.verdict == Verdict::Valid {
            prop_assert_eq!(&one.verdict, &two.verdict);
            for (name, more) in [("keys", 1), ("unanswered", 0)] {
                let count = |found: &verdict::CheckResult| found.counted(name).unwrap_or(0);
                prop_assert_eq!(count(&one) + more, count(&two), "{}", name);
            }
            for (f, more) in [("write", 1), ("read", 0)] {
                let count = |found: &verdict::CheckResult| found.counted_of(f, "ops").unwrap_or(0);
                prop_assert_eq!(count(&one) + more, count(&two), "{}", f);
            }
            let most = one.counted("concurrent_max").map(|most| most.max(1));
            prop_assert_eq!(most, two.counted("concurrent_max"));
        }
    }
}

/// A stale read long after its write still has a three-row counterexample.
#[test]
fn a_very_stale_read_has_a_short_counterexample() {
    let round = |at: u64| {
        let value = at + 1;
        format!(
            "{}-{} A write x {value} -> {value}\n{}-{} B read x null -> {value}\n",
            4 * at,
            4 * at + 1,
            4 * at + 2,
            4 * at + 3
        )
    };
    let rounds: String = (0..2_000).map(round).collect();
    let sample =
        crate::script::history("register", &format!("{rounds}9000-9001 C read x null -> 1"));
    let counterexample = check(&sample).counterexample;
    let counterexample = counterexample.expect("a counterexample");
    assert_eq!(counterexample.rows.len(), 3, "{counterexample:?}");
}
