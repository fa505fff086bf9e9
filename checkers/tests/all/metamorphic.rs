//! Metamorphic tests: transformations of a history that must preserve or improve its verdict.

use std::collections::BTreeSet;

use checkers::{Budget, CHECKERS, Checker, Law, Reason, Verdict};
use history::{Event, History, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::made::{Answer, Step, build, cases, events, header, like, lock_steps, register_steps};
use crate::oracles::{check, collections, final_states, is_invalid, sessions, watches};

/// Generates random steps of any workload that has a checker.
pub fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    prop_oneof![
        2 => lock_steps().boxed(),
        1 => register_steps(12).boxed(),
        1 => sessions::steps(12).boxed(),
        1 => final_states::final_state_steps().boxed(),
        4 => collections::any_steps().boxed(),
        1 => watches::watch_steps().boxed(),
        4 => steps_from_checker_examples().boxed(),
    ]
}

/// Generates steps drawn from some checker's example, so that every checker is exercised.
fn steps_from_checker_examples() -> impl Strategy<Value = Vec<Step>> {
    let like_example = |checker: &&dyn Checker| {
        let example = checker.example();
        like(&[example.history, &example.broken()]).boxed()
    };
    let all: Vec<_> = CHECKERS.iter().map(like_example).collect();
    (0..all.len()).prop_flat_map(move |checker| all[checker].clone())
}

/// The verdict of each checker. An `unknown` is reduced to its kind, since its reason may name a
/// key.
fn verdicts(history: &History) -> Vec<(&'static str, String)> {
    let said = |checker: &dyn Checker| match checker.check(history, &Budget::unlimited()).verdict {
        Verdict::Unknown(reason) => format!("{:?}", std::mem::discriminant(&reason)),
        verdict => verdict.describe(),
    };
    let named = CHECKERS
        .iter()
        .map(|checker| (checker.name(), said(*checker)));
    named.collect()
}

fn verdict(name: &str, history: &History) -> Verdict {
    check(name, history).verdict
}

fn is_checker_applicable(name: &str, history: &History) -> bool {
    !matches!(
        verdict(name, history),
        Verdict::Unknown(Reason::NotApplicable(_) | Reason::Parameter(_))
    )
}

fn checkers_with_law(law: Law) -> impl Iterator<Item = &'static str> {
    let obey = move |checker: &&&dyn Checker| checker.laws().contains(&law);
    CHECKERS.iter().filter(obey).map(|checker| checker.name())
}

fn checker_params() -> Value {
    json!({
        "drift_ms": 0, "ttl_ms": 100, "slack_ms": 2, "bound_ms": 5, "write_order": "realtime",
        "max_terms": 2,
    })
}

fn build_history(events: Vec<Event>) -> History {
    build(header("", checker_params()), events)
}

fn rename_processes_and_keys(events: &[Event]) -> Vec<Event> {
    events
        .iter()
        .cloned()
        .map(|mut event| {
            if let Process::Number(number) = event.process {
                event.process = Process::Number(number * 13 + 5);
            }
            event.key = event.key.map(|key| json!(format!("renamed {key}")));
            event
        })
        .collect()
}

/// Replaces a register's numbers with strings; null remains the initial value.
fn numbers_to_strings(value: &Value) -> Value {
    match value {
        Value::Number(number) => json!(format!("value {number}")),
        Value::Array(items) => items.iter().map(numbers_to_strings).collect(),
        other => other.clone(),
    }
}

/// Moves one invocation earlier, or one completion later, by up to `by` positions, without passing
/// another event of its process.
fn widen_operation(events: &[Event], pick: usize, by: usize) -> Vec<Event> {
    let mut moved = events.to_vec();
    let at = pick % moved.len();
    let event = moved.remove(at);
    let earlier = event.kind == Kind::Invoke;
    let mut to = at;
    for _ in 0..by {
        let next = if earlier { to.checked_sub(1) } else { Some(to) };
        match next.and_then(|next| moved.get(next)) {
            Some(other) if other.process != event.process => {
                to = if earlier { to - 1 } else { to + 1 };
            }
            _ => break,
        }
    }
    let time = if to == at {
        event.time
    } else if earlier {
        moved[to].time
    } else {
        moved[to - 1].time
    };
    moved.insert(to, Event { time, ..event });
    moved
}

fn is_unsolicited_report(event: &Event) -> bool {
    event.kind == Kind::Info && event.error.is_none()
}

/// Removes the steps that carry a fencing token, because a token used before its grant completes
/// would belong to no hold.
fn without_tokens(steps: Vec<Step>) -> Vec<Step> {
    let shows_none = |step: &Step| step.input.get("token").is_none();
    steps.into_iter().filter(shows_none).collect()
}

/// Removes the operations that use a fencing token before it is granted, which no real client could
/// do.
fn drop_ungranted_token_uses(events: Vec<Event>) -> Vec<Event> {
    let (mut granted, mut dropped) = (Vec::new(), BTreeSet::new());
    let mut kept = Vec::new();
    for event in events {
        let token = event.value.get("token").cloned();
        let is_asked = event.kind == Kind::Invoke || is_unsolicited_report(&event);
        if is_asked && token.as_ref().is_some_and(|token| !granted.contains(token)) {
            if event.kind == Kind::Invoke {
                dropped.insert(event.process.to_string());
            }
            continue;
        }
        if !is_asked && dropped.remove(&event.process.to_string()) {
            continue;
        }
        if event.f == "acquire" && event.kind == Kind::Ok {
            granted.extend(token);
        }
        kept.push(event);
    }
    kept
}

/// An observer event that reports a host problem in this interval.
fn host_problem_event(why: usize, from_ns: u64, until_ns: u64) -> Event {
    let why = [
        "stopped",
        "suspended",
        "starved",
        "disk-full",
        "out-of-memory",
    ][why];
    let value = json!({"why": why, "from_ns": from_ns, "until_ns": until_ns, "suspended_ns": 1});
    Event::new(until_ns, Process::observer(), Kind::Info, "host", value)
}

/// Adds a per-process clock offset to the events' timestamps.
fn with_clock_offsets(events: &[Event], apart_ms: &[u64]) -> Vec<Event> {
    let mut events = events.to_vec();
    for event in &mut events {
        if let Process::Number(number) = event.process {
            event.time += apart_ms[number as usize % apart_ms.len()] * 1_000_000;
        }
    }
    events.sort_by_key(|event| event.time);
    events
}

/// Reverses time, giving each operation its own process.
fn reverse_time(history: &History) -> Vec<Event> {
    let mut events = Vec::new();
    for (number, op) in (0..).zip(history.ops()) {
        let asked = op.invoke.to_event();
        let answer = op.completion.map(|answer| answer.to_event());
        let at = |time: u64| history.end() - time;
        let own = |event: Event, time: u64| Event {
            time,
            process: Process::Number(number),
            ..event
        };
        let first = answer.as_ref().unwrap_or(&asked).time;
        events.push(own(asked.clone(), at(first)));
        events.extend(answer.map(|answer| own(answer, at(asked.time))));
    }
    events.sort_by_key(|event| event.time);
    events
}

/// Inserts an operation that never completes, in a new process: a copy of `one` with the argument
/// of `other`.
fn with_pending_operation(events: &[Event], one: &Event, other: &Event, at: usize) -> Vec<Event> {
    let time = at.checked_sub(1).map_or(0, |before| events[before].time);
    let event = Event {
        time,
        process: Process::Number(99),
        value: other.value.clone(),
        ..one.clone()
    };
    let mut more = events.to_vec();
    more.insert(at, event);
    more
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn renaming_processes_and_keys_keeps_verdicts(steps in any_steps()) {
        let events = events(&steps);
        let before = verdicts(&build_history(events.clone()));
        let after = verdicts(&build_history(rename_processes_and_keys(&events)));
        prop_assert_eq!(before, after);
    }

    #[test]
    fn renaming_register_values_keeps_the_verdict(steps in register_steps(12)) {
        let events = events(&steps);
        let other = events.iter().cloned().map(|mut event| {
            event.value = numbers_to_strings(&event.value);
            event
        });
        let before = is_invalid("linearizable", &build(header("register", Value::Null), events.clone()));
        let after = is_invalid("linearizable", &build(header("register", Value::Null), other.collect()));
        prop_assert_eq!(before, after);
    }

    /// Widening an operation only adds possible orders, so it cannot create a violation.
    #[test]
    fn widening_an_operation_never_creates_a_violation(
        steps in any_steps(),
        pick in any::<prop::sample::Index>(),
        by in 1usize..6,
    ) {
        let steps = without_tokens(steps);
        prop_assume!(!steps.is_empty());
        let events = events(&steps);
        let at = pick.index(events.len());
        prop_assume!(!is_unsolicited_report(&events[at]));
        let wide = widen_operation(&events, at, by);
        // A holder that learns of a loss later holds the lock for longer, and an acquire that waits
        // longer than its ttl has a lease that starts later.
        let is_of_a_holder = match events[at].f.as_str() {
            "acquire" => !matches!(events[at].kind, Kind::Fail | Kind::Info),
            _ => events[at].kind == Kind::Fail,
        };
        // A read that is invoked earlier may no longer be the last one.
        let is_a_read = events[at].kind == Kind::Invoke && events[at].f.ends_with("read");
        let (before, after) = (build_history(events), build_history(wide));
        let but_reads = checkers_with_law(Law::LongerButReads).filter(|_| !is_a_read);
        let but_answers = checkers_with_law(Law::LongerButAnswersToHolders).filter(|_| !is_of_a_holder);
        for name in checkers_with_law(Law::Longer).chain(but_reads).chain(but_answers) {
            prop_assert!(is_invalid(name, &before) || !is_invalid(name, &after), "{}", name);
        }
    }

    /// Clock offsets within the declared error never create a violation.
    #[test]
    fn declared_clock_error_never_creates_a_violation(steps in any_steps(), apart in prop::collection::vec(0u64..4, 5)) {
        let events = events(&without_tokens(steps));
        let stamped = with_clock_offsets(&events, &apart);
        let mut declared = checker_params();
        declared["ties"] = json!("concurrent");
        declared["clock_error_ms"] = json!(apart.iter().max());
        let (before, after) = (build_history(events), build(header("", declared), stamped));
        let reads_clock_error = |checker: &&&dyn Checker| {
            checker.params().iter().any(|param| param.name == "clock_error_ms")
        };
        for name in CHECKERS.iter().filter(reads_clock_error).map(|checker| checker.name()) {
            prop_assert!(is_invalid(name, &before) || !is_invalid(name, &after), "{}", name);
        }
    }

    /// A per-key property is violated if and only if it is violated for some key.
    #[test]
    fn keys_are_checked_independently(
        steps in any_steps(),
        keys in prop::collection::vec(any::<bool>(), 20),
    ) {
        let mut steps = without_tokens(steps);
        for (step, is_first) in steps.iter_mut().zip(keys) {
            step.key = Some(if is_first { "x" } else { "y" });
            // An indeterminate operation ends its session on all keys, so make it fail instead.
            if matches!(step.answer, Answer::Info | Answer::Never) {
                step.answer = Answer::Fail(None);
            }
        }
        let events = events(&steps);
        let whole = build_history(events.clone());
        let parts = ["x", "y"].map(|key| {
            let own = events.iter().filter(|event| event.key == Some(json!(key)));
            build_history(own.cloned().collect())
        });
        for name in checkers_with_law(Law::ByKey) {
            let all = parts.iter().chain([&whole]);
            if all.into_iter().all(|history| is_checker_applicable(name, history)) {
                let any = parts.iter().any(|part| is_invalid(name, part));
                prop_assert_eq!(is_invalid(name, &whole), any, "{}", name);
            }
        }
    }

    /// Reversing time does not change the verdict of a checker that ignores time.
    #[test]
    fn reversing_time_keeps_verdicts_of_time_independent_checkers(steps in any_steps()) {
        let before = build_history(events(&steps));
        let after = build_history(reverse_time(&before));
        for name in checkers_with_law(Law::Timeless) {
            prop_assert_eq!(is_invalid(name, &before), is_invalid(name, &after), "{}", name);
        }
    }

    /// Reversing time swaps enqueues with dequeues, and acquires with releases.
    #[test]
    fn reversing_a_queue_or_lock_history_keeps_its_verdict(
        spans in prop::collection::vec((0u64..20, 1u64..9, 0u64..12, 1u64..9), 1..7),
        is_lock in any::<bool>(),
    ) {
        let [model, enters, leaves] = if is_lock {
            ["owner-aware-mutex", "acquire", "release"]
        } else {
            ["fifo-queue", "enqueue", "dequeue"]
        };
        let checked = |all: &[(u64, u64, u64, u64)]| {
            let both = all.iter().enumerate().flat_map(|(number, &(from, first, gap, second))| {
                let value = if is_lock { Value::Null } else { json!(number) };
                let step = |f, gap, length, input: &Value| Step {
                    process: number as u64,
                    gap,
                    length,
                    f,
                    key: None,
                    node: None,
                    input: input.clone(),
                    answer: Answer::Ok(value.clone()),
                };
                [step(enters, from, first, &value), step(leaves, gap, second, &Value::Null)]
            });
            let both: Vec<Step> = both.collect();
            is_invalid("linearizable", &build(header("", json!({"model": model})), events(&both)))
        };
        // Make all timestamps distinct, because the order of tied events would not be reversed.
        let apart = |(at, &(from, first, gap, second)): (usize, &(u64, u64, u64, u64))| {
            (from * 100 + at as u64, first * 100, gap * 100 + 10, second * 100 + 10)
        };
        let forwards: Vec<_> = spans.iter().enumerate().map(apart).collect();
        let end = forwards.iter().map(|(a, b, c, d)| a + b + c + d).max().unwrap_or(0);
        let turned = forwards.iter().map(|&(a, b, c, d)| (end - a - b - c - d, d, c, b));
        prop_assert_eq!(checked(&forwards), checked(&turned.collect::<Vec<_>>()));
    }

    /// Neither later events nor later host problems can excuse a violation, so a run may stop as
    /// soon as one is found.
    #[test]
    fn a_violation_in_a_prefix_persists_in_the_full_history(
        steps in any_steps(),
        end in any::<prop::sample::Index>(),
        host_problem in prop::option::of((0usize..5, any::<prop::sample::Index>())),
    ) {
        let mut events = drop_ungranted_token_uses(events(&steps));
        prop_assume!(!events.is_empty());
        let beginning = events[..end.index(events.len())].to_vec();
        if let Some((why, since)) = host_problem {
            let since = events[since.index(events.len())].time;
            events.push(host_problem_event(why, since, events[events.len() - 1].time));
        }
        let (before, after) = (build_history(beginning), build_history(events));
        for name in checkers_with_law(Law::Lasting) {
            // Later events may show that the checker does not apply to the history.
            let is_excused = matches!(verdict(name, &after), Verdict::Valid | Verdict::Unknown(Reason::Host(_)));
            prop_assert!(!is_invalid(name, &before) || !is_excused, "{}", name);
        }
    }

    /// An operation that never completes need not have taken effect.
    #[test]
    fn adding_a_pending_operation_never_creates_a_violation(
        steps in any_steps(),
        at in any::<prop::sample::Index>(),
        picks in any::<[prop::sample::Index; 2]>(),
    ) {
        let events = events(&steps);
        let asked: Vec<&Event> =
            events.iter().filter(|event| event.kind == Kind::Invoke).collect();
        prop_assume!(!asked.is_empty());
        let one = asked[picks[0].index(asked.len())];
        let alike: Vec<&&Event> = asked.iter().filter(|event| event.f == one.f).collect();
        let other = alike[picks[1].index(alike.len())];
        let shows_a_token = other.value.get("token").is_some();
        let more = with_pending_operation(&events, one, other, at.index(events.len() + 1));
        let (before, after) = (build_history(events), build_history(more));
        // Exceptions: an invoked write can extend the period that requires availability, or explain
        // a read value and so expose a missing one. An operation that presents a token acts for its
        // holder, or may be the source of a read.
        let is_excepted = |name: &str| match name {
            "availability" | "causal-reverse" => true,
            "loss-notice" | "stale-writes" => shows_a_token,
            _ => false,
        };
        let names = CHECKERS.iter().map(|checker| checker.name());
        for name in names.filter(|name| !is_excepted(name)) {
            prop_assert!(verdict(name, &before) != Verdict::Valid || !is_invalid(name, &after), "{}", name);
        }
    }

    /// Removing a read only removes evidence, whether or not it completed.
    #[test]
    fn removing_a_read_never_creates_a_violation(steps in register_steps(14), pick in any::<prop::sample::Index>()) {
        let reads: Vec<usize> = (0..steps.len()).filter(|&at| steps[at].f == "read").collect();
        prop_assume!(!reads.is_empty());
        let mut fewer: Vec<Step> = steps.clone();
        let gone = fewer[reads[pick.index(reads.len())]].clone();
        let before = events(&steps);
        // Replace the read with an idle step, to keep the timing.
        for step in &mut fewer {
            if step.process == gone.process && step.f == "read" && step.gap == gone.gap {
                step.f = "idle";
            }
        }
        let after = build(header("register", Value::Null), events(&fewer));
        let before = build(header("register", Value::Null), before);
        prop_assert!(is_invalid("linearizable", &before) || !is_invalid("linearizable", &after));
    }
}
