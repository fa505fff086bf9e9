//! Oracles for time-based checkers: availability, election churn, coverage and leaders per term.

use checkers::Verdict;
use history::{Event, History, Kind, Op, Process};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::check;
use crate::made::{Answer, Step, build, cases, events, header};

fn writes() -> impl Strategy<Value = Vec<Step>> {
    let step = (0u64..3, 0u64..6, 1u64..9, 0u32..3, 0u32..2);
    let step = step.prop_map(|(process, gap, length, luck, pick)| Step {
        process,
        gap,
        length,
        f: if pick == 0 { "write" } else { "read" },
        key: Some("x"),
        node: Some("n1"),
        input: json!(1),
        answer: match luck {
            0 => Answer::Fail(Some("refused")),
            1 => Answer::Info,
            _ => Answer::Ok(json!(1)),
        },
    });
    prop::collection::vec(step, 1..12)
}

/// Faults one after another: when each begins, how long it lasts, whether it left a majority, and
/// whether it was verified.
fn faults() -> impl Strategy<Value = Vec<(u64, u64, bool, bool)>> {
    let fault = (0u64..30, 0u64..12, any::<bool>(), any::<bool>());
    prop::collection::vec(fault, 0..3)
}

fn fault_events(faults: &[(u64, u64, bool, bool)]) -> Vec<Event> {
    let mut found = Vec::new();
    for (id, &(at, length, majority, verified)) in faults.iter().enumerate() {
        for (phase, at) in [("begin", at), ("end", at + length)] {
            let value = json!({"id": id, "phase": phase, "target": "n1", "majority": majority, "verified": verified});
            found.push(Event::new(
                at * 1_000_000,
                Process::nemesis(),
                Kind::Info,
                "cut",
                value,
            ));
        }
    }
    found
}

fn with_faults(steps: &[Step], faults: &[(u64, u64, bool, bool)], params: Value) -> History {
    let mut all = events(steps);
    all.extend(fault_events(faults));
    all.sort_by_key(|event| event.time);
    build(header("register", params), all)
}

/// The most milliseconds with demand between two served writes or losses of the majority. There is
/// demand while a write is pending, and during three or more consecutive failures of one process.
fn longest_gap(history: &History, faults: &[(u64, u64, bool, bool)]) -> u64 {
    let writes: Vec<_> = history.ops().filter(|op| op.f() == "write").collect();
    let ms = |time: u64| time / 1_000_000;
    let events = writes
        .iter()
        .flat_map(|op| [Some(op.invoke), op.completion])
        .flatten();
    let times: Vec<u64> = events.map(|event| ms(event.time())).collect();
    let (Some(&first), Some(&last)) = (times.iter().min(), times.iter().max()) else {
        return 0;
    };
    let out = |instant: u64| {
        faults
            .iter()
            .any(|&(at, length, majority, _)| !majority && at <= instant && instant < at + length)
    };
    let served = |instant: u64| {
        writes.iter().any(|op| {
            op.is_ok()
                && op
                    .completion
                    .is_some_and(|event| ms(event.time()) == instant)
        })
    };
    let start = |op: &Op<'_>| ms(op.start());
    let end = |op: &Op<'_>| ms(op.completion.expect("an answer").time());
    let changes = |instant: u64| {
        faults
            .iter()
            .any(|&(at, length, ..)| instant == at || instant == at + length)
    };
    // All timeouts here are too short to count.
    let counted = || writes.iter().filter(|op| op.error() != Some("timeout"));
    let failed = || counted().filter(|op| !op.is_ok());
    let is_streak = |first: &Op<'_>, last: &Op<'_>, instant: u64| {
        let process = first.invoke.process();
        let own = failed().filter(|op| op.invoke.process() == process);
        last.invoke.process() == process
            && own
                .filter(|op| (start(first)..=start(last)).contains(&start(op)))
                .count()
                >= 3
            && (start(first)..start(last)).contains(&instant)
            && !(start(first) + 1..=start(last)).any(|at| served(at) || changes(at))
    };
    let has_demand = |instant: u64| {
        counted().any(|op| (start(op)..end(op)).contains(&instant))
            || failed().any(|first| failed().any(|last| is_streak(first, last, instant)))
    };
    let (mut longest, mut run) = (0, 0);
    for instant in first..last {
        if out(instant) || served(instant) {
            run = 0;
        }
        if !out(instant) && has_demand(instant) {
            run += 1;
            longest = longest.max(run);
        }
    }
    longest
}

fn looks() -> impl Strategy<Value = Vec<(u64, u32, Option<u32>, u64)>> {
    let look = (
        0u64..40_000,
        0u32..3,
        prop::option::weighted(0.8, 0u32..3),
        0u64..12,
    );
    prop::collection::vec(look, 1..12)
}

/// The longest run of milliseconds in which no leader had the votes of a majority of the nodes that
/// are ever looked at, as far as such a run is checked: see [`longest_gap`].
fn longest_leaderless(history: &History, faults: &[(u64, u64, bool, bool)]) -> u64 {
    let looks: Vec<_> = history
        .events()
        .filter(|event| event.is_observer())
        .collect();
    let writes = || history.events().filter(|event| event.f() == "write");
    let ms = |event: history::EventRef<'_>| event.time() / 1_000_000;
    let (Some(first), Some(last)) = (writes().map(ms).min(), writes().map(ms).max()) else {
        return 0;
    };
    let mut nodes: Vec<&str> = looks.iter().filter_map(|look| look.node()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let view = |node: &str, instant: u64| {
        let seen =
            |look: &&history::EventRef<'_>| look.node() == Some(node) && ms(**look) <= instant;
        let last = looks.iter().rev().find(seen)?;
        last.value().get("leader")?.as_str()
    };
    // Whoever was not asked yet may know any leader.
    let led = |instant: u64| {
        let asked = |node: &&&str| {
            let seen =
                |look: &history::EventRef<'_>| look.node() == Some(**node) && ms(*look) <= instant;
            looks.iter().any(seen)
        };
        let unknown = nodes.len() - nodes.iter().filter(asked).count();
        let votes: Vec<&str> = nodes
            .iter()
            .filter_map(|node| view(node, instant))
            .collect();
        let most = votes
            .iter()
            .map(|leader| votes.iter().filter(|other| *other == leader).count());
        most.max().unwrap_or(0) + unknown > nodes.len() / 2
    };
    let out = |instant: u64| {
        faults
            .iter()
            .any(|&(at, length, majority, _)| !majority && at <= instant && instant < at + length)
    };
    let (mut longest, mut run) = (0, 0);
    for instant in first..last {
        if !out(instant) && !led(instant) {
            run += 1;
        } else {
            run = 0;
        }
        longest = longest.max(run);
    }
    longest
}

fn look_history(looks: &[(u64, u32, Option<u32>, u64)], params: Value) -> History {
    let mut time = 0;
    let all = looks.iter().map(|&(gap, node, leader, term)| {
        time += gap * 1_000_000;
        let leader = leader.map(|leader| format!("n{leader}"));
        let value = json!({"leader": leader, "term": term});
        Event::new(time, Process::observer(), Kind::Info, "leader", value)
            .with_node(format!("n{node}"))
    });
    build(header("register", params), all.collect())
}

/// A status response: time, node, reported leader and term.
type Observation = (u64, String, Option<String>, u64);

/// What a node said, the last first.
fn said_by<'a>(looks: &'a [Observation], node: &'a str) -> impl Iterator<Item = &'a Observation> {
    looks.iter().rev().filter(move |look| look.1 == node)
}

/// When each leadership began, and whose it was, by the letter: somebody whom one node names in a
/// term newer than any that had a leader, or else whom a majority of the nodes names, in answers
/// younger than the last leadership. It began when the first of them said so.
fn leaderships(looks: &[Observation]) -> Vec<(u64, String)> {
    let mut nodes: Vec<&String> = looks.iter().map(|(_, node, ..)| node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let mut found: Vec<(u64, String)> = Vec::new();
    let mut settled = 0;
    for (at, (time, _, leader, term)) in looks.iter().enumerate() {
        let Some(leader) = leader else { continue };
        let of = |node| said_by(&looks[..=at], node);
        let last = || nodes.iter().filter_map(|node| of(node).next());
        let backing = last().filter(|look| look.2.as_ref() == Some(leader) && look.0 >= settled);
        let backing = backing.count();
        let others = last().filter(|look| look.2.is_some()).count() - backing;
        let is_backed = backing * 2 > nodes.len() || backing * 2 == nodes.len() && others == 0;
        let is_other = found.last().is_none_or(|(_, last)| last != leader);
        let is_newer = looks[..at]
            .iter()
            .all(|look| look.2.is_none() || look.3 < *term);
        if is_newer || is_other && is_backed {
            let said = (Some(leader), *term);
            let since = nodes.iter().filter_map(|node| {
                let same = of(node).take_while(|look| (look.2.as_ref(), look.3) == said);
                same.last().map(|look| look.0)
            });
            let from = since
                .filter(|&since| since >= settled)
                .min()
                .unwrap_or(*time);
            found.push((from, leader.clone()));
            settled = *time;
        }
    }
    found
}

/// The most new terms, and the most changes of the leader, that begin in any minute.
fn churn(history: &History) -> (u64, u64) {
    let looks: Vec<Observation> = history
        .events()
        .map(|event| {
            let text = |value: history::ValueRef<'_>| value.as_str().map(str::to_owned);
            let leader = event.value().get("leader").and_then(text);
            let term = event.value().get("term").and_then(|term| term.as_u64());
            let node = event.node().expect("a node").to_owned();
            (event.time(), node, leader, term.expect("a term"))
        })
        .collect();
    let mut rises: Vec<(u64, u64)> = Vec::new();
    let mut top: Option<u64> = None;
    for &(time, .., term) in &looks {
        if top.is_none_or(|top| term > top) {
            rises.push((time, top.map_or(1, |top| term - top)));
            top = Some(term);
        }
    }
    let led = leaderships(&looks);
    let changes: Vec<(u64, u64)> = led
        .windows(2)
        .filter(|pair| pair[0].1 != pair[1].1)
        .map(|pair| (pair[1].0, 1))
        .collect();
    let busiest = |all: &[(u64, u64)]| {
        all.iter()
            .map(|&(from, _)| {
                let within = all
                    .iter()
                    .filter(|(time, _)| *time >= from && time - from < 60_000_000_000);
                within.map(|(_, weight)| weight).sum()
            })
            .max()
            .unwrap_or(0)
    };
    (busiest(&rises), busiest(&changes))
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn availability(steps in writes(), faults in faults(), bound in 1u64..20) {
        let made = with_faults(&steps, &faults, json!({"bound_ms": bound}));
        let found = check("availability", &made);
        let gap = longest_gap(&made, &faults);
        prop_assert_eq!(found.counted("longest_gap").unwrap_or(0), gap);
        prop_assert_eq!(found.verdict == Verdict::Invalid, gap > bound);
    }

    #[test]
    fn leaderless(steps in writes(), faults in faults(), looks in looks(), bound in 1u64..20) {
        let made = with_faults(&steps, &faults, json!({"leaderless_bound_ms": bound}));
        let mut all: Vec<Event> = made.events().map(|event| event.to_event()).collect();
        let close: Vec<_> = looks.iter().map(|&(gap, node, leader, term)| (gap % 5 + 1, node, leader, term)).collect();
        all.extend(look_history(&close, Value::Null).events().map(|event| event.to_event()));
        all.sort_by_key(|event| event.time);
        let made = build(made.header.clone(), all);
        let found = check("availability", &made);
        let gap = longest_leaderless(&made, &faults);
        prop_assert_eq!(found.counted("longest_leaderless").unwrap_or(0), gap);
        prop_assert_eq!(found.verdict == Verdict::Invalid, gap > bound);
    }

    #[test]
    fn election_churn(looks in looks(), max in 0u64..10) {
        let made = look_history(&looks, json!({"max_terms": max, "max_leader_changes": max}));
        let found = check("election-churn", &made);
        let (terms, changes) = churn(&made);
        prop_assert_eq!(found.counted("terms_per_minute_max"), Some(terms));
        prop_assert_eq!(found.counted("leader_changes_per_minute_max"), Some(changes));
        prop_assert_eq!(found.verdict == Verdict::Invalid, terms > max || changes > max);
    }

    #[test]
    fn split_brain(looks in looks()) {
        let made = look_history(&looks, Value::Null);
        // A claim, or the first term reported for a node that has not been polled yet.
        let proven = (0..looks.len()).filter_map(|at| {
            let (_, node, leader, term) = looks[at];
            let is_polled = looks[..=at].iter().any(|look| Some(look.1) == leader);
            let first = looks.iter().find(|look| look.2 == leader)?;
            (leader == Some(node) || !is_polled && first.3 == term).then_some((leader?, term))
        });
        let two = proven.clone().any(|a| proven.clone().any(|b| a.0 != b.0 && a.1 == b.1));
        prop_assert_eq!(super::reports("split-brain", &made), two);
    }

    #[test]
    fn forgotten_term(
        before in prop::collection::vec((0u32..3, 0u32..3), 0..5),
        after in prop::collection::vec((0u32..3, 0u32..3), 0..7),
        killed in 0u32..3,
    ) {
        // Each look is a node and a term. The term's number is also that of its leader.
        let look = |at: usize, &(node, term): &(u32, u32)| {
            let leader = format!(r#"{{"leader":"n{term}","term":{term}}}"#);
            format!("{at} observer leader - {leader} @n{node}\n")
        };
        let mut text = "nodes n0 n1 n2\n".to_owned();
        text.extend((0..).zip(&before).map(|(at, seen)| look(at, seen)));
        for (at, phase) in [(10, "begin"), (11, "end")] {
            let value = json!({"id": 1, "phase": phase, "target": format!("n{killed}")});
            text += &format!("{at} nemesis kill - {value}\n");
        }
        text.extend((20..).zip(&after).map(|(at, seen)| look(at, seen)));
        let forgotten = (0..3).any(|term| {
            let follows = |node| after.contains(&(node, term));
            let was_newer = (term + 1..3).any(|newer| before.contains(&(newer, newer)));
            let is_new = killed == term && before.iter().all(|look| look.1 != term);
            let has_majority = (0..3).filter(|&node| follows(node)).count() >= 2;
            follows(term) && was_newer && (is_new || has_majority && follows(killed))
        });
        let made = testing::script::history("register", &text);
        prop_assert_eq!(super::reports("split-brain", &made), forgotten);
    }

    #[test]
    fn coverage(steps in writes(), faults in faults(), min in 0u64..6) {
        let made = with_faults(&steps, &faults, json!({"min_ok_during_faults": min}));
        let landed = |at: u64| faults.iter().any(|&(from, length, _, verified)| {
            verified && from <= at && at <= from + length
        });
        let ok: Vec<u64> = made.ops().filter(|op| op.is_ok())
            .filter_map(|op| Some(op.completion?.time() / 1_000_000)).collect();
        let during = ok.iter().filter(|&&at| landed(at)).count() as u64;
        let found = check("coverage", &made);
        prop_assert_eq!(found.counted("ok_during_faults"), Some(during));
        prop_assert_eq!(found.counted("ok"), Some(ok.len() as u64));
        prop_assert_eq!(found.verdict == Verdict::Valid, during >= min && !ok.is_empty());
    }
}
