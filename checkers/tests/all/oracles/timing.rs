//! Oracles for time-based checkers: availability, election churn, coverage and leaders per term.

use checkers::Verdict;
use history::{Event, History, Kind, Op, Process};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::check;
use crate::made::{Answer, Step, build, cases, events, header};

fn read_write_steps() -> impl Strategy<Value = Vec<Step>> {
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

/// A fault: its start, its duration, whether a majority remains, and whether it was verified.
type Fault = (u64, u64, bool, bool);

fn lacks_majority_at(faults: &[Fault], instant: u64) -> bool {
    let mut outages = faults.iter().filter(|(_, _, majority, _)| !majority);
    outages.any(|&(at, length, ..)| (at..at + length).contains(&instant))
}

fn random_faults() -> impl Strategy<Value = Vec<Fault>> {
    let fault = (0u64..30, 0u64..12, any::<bool>(), any::<bool>());
    prop::collection::vec(fault, 0..3)
}

fn fault_events(faults: &[Fault]) -> Vec<Event> {
    let mut found = Vec::new();
    for (id, &(at, length, majority, verified)) in faults.iter().enumerate() {
        for (phase, at) in [("begin", at), ("end", at + length)] {
            let value = json!({"id": id, "phase": phase, "target": "n1", "majority": majority, "verified": verified});
            let event = Event::new(at * 1_000_000, Process::nemesis(), Kind::Info, "cut", value);
            found.push(event);
        }
    }
    found
}

fn history_with_faults(steps: &[Step], faults: &[Fault], params: Value) -> History {
    let mut all = events(steps);
    all.extend(fault_events(faults));
    all.sort_by_key(|event| event.time);
    build(header("register", params), all)
}

/// The longest time, in ms, in which clients tried to write but none succeeded, although a majority
/// was available. Clients count as trying while a write is pending, and
/// during three or more refusals.
fn longest_write_outage_ms(history: &History, faults: &[Fault]) -> u64 {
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
    let out = |instant| lacks_majority_at(faults, instant);
    let start = |op: &Op<'_>| ms(op.start());
    let end = |op: &Op<'_>| ms(op.completion.expect("a completed operation").time());
    let succeeds = |instant: u64| writes.iter().any(|op| op.is_ok() && end(op) == instant);
    let changes = |instant: u64| {
        let mut outages = faults.iter().filter(|it| !it.2 && it.1 > 0);
        outages.any(|&(at, length, ..)| instant == at || instant == at + length)
    };
    // All timeouts here are too short to count.
    let counted = || writes.iter().filter(|op| op.error() != Some("timeout"));
    let has_demand = |instant: u64| {
        let streak = Vec::from_iter(counted().filter(|op| {
            let is_in_gap = !(end(op)..=instant)
                .chain(instant + 1..start(op))
                .any(succeeds);
            !op.is_ok()
                && is_in_gap
                && !(start(op).min(instant) + 1..=start(op).max(instant)).any(changes)
        }));
        counted().any(|op| (start(op)..end(op)).contains(&instant))
            || streak.len() >= 3
                && start(streak[0]) <= instant
                && streak[2..].iter().any(|op| instant < end(op))
    };
    let (mut longest, mut run) = (0, 0);
    for instant in first..last {
        if succeeds(instant) {
            run = 0;
        }
        if !out(instant) && has_demand(instant) {
            run += 1;
            longest = longest.max(run);
        }
    }
    longest
}

fn status_polls() -> impl Strategy<Value = Vec<(u64, u32, Option<u32>, u64)>> {
    let poll = (
        0u64..40_000,
        0u32..3,
        prop::option::weighted(0.8, 0u32..3),
        0u64..12,
    );
    prop::collection::vec(poll, 1..12)
}

/// The longest interval, in ms, in which no leader was reported by a majority of the polled nodes.
/// Only the time between the first and last write counts, excluding faults that leave no majority.
fn longest_leaderless_ms(history: &History, faults: &[Fault]) -> u64 {
    let polls: Vec<_> = history
        .events()
        .filter(|event| event.is_observer())
        .collect();
    let writes = || history.events().filter(|event| event.f() == "write");
    let ms = |event: history::EventRef<'_>| event.time() / 1_000_000;
    let (Some(first), Some(last)) = (writes().map(ms).min(), writes().map(ms).max()) else {
        return 0;
    };
    let mut nodes: Vec<&str> = polls.iter().filter_map(|poll| poll.node()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let view = |node: &str, instant: u64| {
        let seen =
            |poll: &&history::EventRef<'_>| poll.node() == Some(node) && ms(**poll) <= instant;
        let last = polls.iter().rev().find(seen)?;
        last.value().get("leader")?.as_str()
    };
    // A node that has not been polled yet may follow any leader.
    let led = |instant: u64| {
        let invoked = |node: &&&str| {
            let seen =
                |poll: &history::EventRef<'_>| poll.node() == Some(**node) && ms(*poll) <= instant;
            polls.iter().any(seen)
        };
        let unknown = nodes.len() - nodes.iter().filter(invoked).count();
        let votes: Vec<&str> = nodes
            .iter()
            .filter_map(|node| view(node, instant))
            .collect();
        let most = votes
            .iter()
            .map(|leader| votes.iter().filter(|other| *other == leader).count());
        most.max().unwrap_or(0) + unknown > nodes.len() / 2
    };
    let out = |instant| lacks_majority_at(faults, instant);
    let (mut longest, mut run) = (0, 0);
    for instant in first..last {
        run = if led(instant) {
            0
        } else {
            run + u64::from(!out(instant))
        };
        longest = longest.max(run);
    }
    longest
}

fn status_history(polls: &[(u64, u32, Option<u32>, u64)], params: Value) -> History {
    let mut time = 0;
    let all = polls.iter().map(|&(gap, node, leader, term)| {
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

/// A node's status responses, latest first.
fn responses_latest_first<'a>(
    polls: &'a [Observation],
    node: &'a str,
) -> impl Iterator<Item = &'a Observation> {
    polls.iter().rev().filter(move |poll| poll.1 == node)
}

/// The start time and leader of each leadership. A leadership is established when a node reports a
/// leader in a newer term than any earlier leader's, or when a majority has reported that leader
/// since the previous leadership. It starts at the first of those responses.
fn leaderships(polls: &[Observation]) -> Vec<(u64, String)> {
    let mut nodes: Vec<&String> = polls.iter().map(|(_, node, ..)| node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let mut found: Vec<(u64, String)> = Vec::new();
    let mut settled = 0;
    for (at, (time, _, leader, term)) in polls.iter().enumerate() {
        let Some(leader) = leader else { continue };
        let of = |node| responses_latest_first(&polls[..=at], node);
        let last = || nodes.iter().filter_map(|node| of(node).next());
        let backing = last().filter(|poll| poll.2.as_ref() == Some(leader) && poll.0 >= settled);
        let backing = backing.count();
        let others = last().filter(|poll| poll.2.is_some()).count() - backing;
        let is_backed = backing * 2 > nodes.len() || backing * 2 == nodes.len() && others == 0;
        let is_other = found.last().is_none_or(|(_, last)| last != leader);
        let is_newer = polls[..at]
            .iter()
            .all(|poll| poll.2.is_none() || poll.3 < *term);
        if is_newer || is_other && is_backed {
            let said = (Some(leader), *term);
            let since = nodes.iter().filter_map(|node| {
                let same = of(node).take_while(|poll| (poll.2.as_ref(), poll.3) == said);
                same.last().map(|poll| poll.0)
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

/// The maximum number of new terms, and of leader changes, in any one minute.
fn max_churn_per_minute(history: &History) -> (u64, u64) {
    let polls: Vec<Observation> = history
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
    for &(time, .., term) in &polls {
        if top.is_none_or(|top| term > top) {
            rises.push((time, top.map_or(1, |top| term - top)));
            top = Some(term);
        }
    }
    let led = leaderships(&polls);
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
    fn availability_matches_the_oracle(steps in read_write_steps(), faults in random_faults(), bound in 1u64..20) {
        let sample = history_with_faults(&steps, &faults, json!({"bound_ms": bound}));
        let found = check("availability", &sample);
        let gap = longest_write_outage_ms(&sample, &faults);
        prop_assert_eq!(found.counted("longest_gap").unwrap_or(0), gap);
        prop_assert_eq!(found.verdict == Verdict::Invalid, gap > bound);
    }

    #[test]
    fn leaderless_time_matches_the_oracle(steps in read_write_steps(), faults in random_faults(), polls in status_polls(), bound in 1u64..20) {
        let sample = history_with_faults(&steps, &faults, json!({"leaderless_bound_ms": bound}));
        let mut all: Vec<Event> = sample.events().map(|event| event.to_event()).collect();
        let close: Vec<_> = polls.iter().map(|&(gap, node, leader, term)| (gap % 5 + 1, node, leader, term)).collect();
        all.extend(status_history(&close, Value::Null).events().map(|event| event.to_event()));
        all.sort_by_key(|event| event.time);
        let sample = build(sample.header.clone(), all);
        let found = check("availability", &sample);
        let gap = longest_leaderless_ms(&sample, &faults);
        prop_assert_eq!(found.counted("longest_leaderless").unwrap_or(0), gap);
        prop_assert_eq!(found.verdict == Verdict::Invalid, gap > bound);
    }

    #[test]
    fn election_churn_matches_the_oracle(polls in status_polls(), max in 0u64..10) {
        let sample = status_history(&polls, json!({"max_terms": max, "max_leader_changes": max}));
        let found = check("election-churn", &sample);
        let (terms, changes) = max_churn_per_minute(&sample);
        prop_assert_eq!(found.counted("terms_per_minute_max"), Some(terms));
        prop_assert_eq!(found.counted("leader_changes_per_minute_max"), Some(changes));
        prop_assert_eq!(found.verdict == Verdict::Invalid, terms > max || changes > max);
    }

    #[test]
    fn two_leaders_in_a_term_match_the_oracle(polls in status_polls()) {
        let sample = status_history(&polls, Value::Null);
        // A leader is proven by its own claim, or by the first term reported for it before it is
        // polled.
        let proven = (0..polls.len()).filter_map(|at| {
            let (_, node, leader, term) = polls[at];
            let is_polled = polls[..=at].iter().any(|poll| Some(poll.1) == leader);
            let first = polls.iter().find(|poll| poll.2 == leader)?;
            (leader == Some(node) || !is_polled && first.3 == term).then_some((leader?, term))
        });
        let two = proven.clone().any(|a| proven.clone().any(|b| a.0 != b.0 && a.1 == b.1));
        prop_assert_eq!(super::is_invalid("split-brain", &sample), two);
    }

    #[test]
    fn term_regression_matches_the_oracle(
        before in prop::collection::vec((0u32..3, 0u32..3), 0..5),
        after in prop::collection::vec((0u32..3, 0u32..3), 0..7),
        killed in 0u32..3,
    ) {
        // Each observation is a node and a term. The leader of term `k` is node `k`.
        let poll = |at: usize, &(node, term): &(u32, u32)| {
            let leader = format!(r#"{{"leader":"n{term}","term":{term}}}"#);
            format!("{at} observer leader - {leader} @n{node}\n")
        };
        let mut text = "nodes n0 n1 n2\n".to_owned();
        text.extend((0..).zip(&before).map(|(at, seen)| poll(at, seen)));
        for (at, phase) in [(10, "begin"), (11, "end")] {
            let value = json!({"id": 1, "phase": phase, "target": format!("n{killed}")});
            text += &format!("{at} nemesis kill - {value}\n");
        }
        text.extend((20..).zip(&after).map(|(at, seen)| poll(at, seen)));
        let forgotten = (0..3).any(|term| {
            let follows = |node| after.contains(&(node, term));
            let was_newer = (term + 1..3).any(|newer| before.contains(&(newer, newer)));
            let is_new = killed == term && before.iter().all(|poll| poll.1 != term);
            let has_majority = (0..3).filter(|&node| follows(node)).count() >= 2;
            follows(term) && was_newer && (is_new || has_majority && follows(killed))
        });
        let sample = testing::script::history("register", &text);
        prop_assert_eq!(super::is_invalid("split-brain", &sample), forgotten);
    }

    #[test]
    fn coverage_matches_the_oracle(steps in read_write_steps(), faults in random_faults(), min in 0u64..6) {
        let sample = history_with_faults(&steps, &faults, json!({"min_ok_during_faults": min}));
        let landed = |at: u64| faults.iter().any(|&(from, length, _, verified)| {
            verified && from <= at && at <= from + length
        });
        let ok: Vec<u64> = sample.ops().filter(|op| op.is_ok())
            .filter_map(|op| Some(op.completion?.time() / 1_000_000)).collect();
        let during = ok.iter().filter(|&&at| landed(at)).count() as u64;
        let found = check("coverage", &sample);
        prop_assert_eq!(found.counted("ok_during_faults"), Some(during));
        prop_assert_eq!(found.counted("ok"), Some(ok.len() as u64));
        prop_assert_eq!(found.verdict == Verdict::Valid, during >= min && !ok.is_empty());
    }
}
