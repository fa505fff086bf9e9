//! Tests leader reconstruction on small histories with known leaders.

use history::{Event, Header, HistoryBuilder, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use testing::made::cases;

use super::*;
use crate::script;

/// Who led since when, in ms: `n1 0, n2 1000`.
fn led(history: &History) -> String {
    let leaders = Leaders::of(history);
    let leaderships = leaders.leaderships.iter();
    let told = leaderships.map(|led| format!("{} {}", led.name(), led.from / 1_000_000));
    told.collect::<Vec<_>>().join(", ")
}

/// One answer a line: when it was asked for in ms, when it came, the node, whom it named, and what
/// it said of terms: `5` or `applied 5`. `!` is no answer.
fn answers(text: &str) -> History {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let observed = lines.map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        let [times, node, leader, term @ ..] = &words[..] else {
            panic!("`{line}`");
        };
        let (asked, came) = times.split_once('-').unwrap_or((times, times));
        let leader = Some(*leader).filter(|leader| !["-", "!"].contains(leader));
        let mut value = json!({"leader": leader, "asked_ns": ms(asked)});
        match term {
            ["applied", term] => value["applied_term"] = json!(term.parse::<u64>().unwrap()),
            [term] => value["term"] = json!(term.parse::<u64>().unwrap()),
            _ => {}
        }
        let mut event = Event::new(ms(came), Process::observer(), Kind::Info, "leader", value);
        event.error = (words[2] == "!").then(|| "timed out".to_owned());
        event.with_node(*node)
    });
    build(observed.collect())
}

fn ms(text: &str) -> u64 {
    text.parse::<u64>().expect("milliseconds") * 1_000_000
}

fn build(mut events: Vec<Event>) -> History {
    events.sort_by_key(|event| event.time);
    let mut builder = HistoryBuilder::new(Header::new("register", &[]));
    for event in &events {
        builder.push(event).expect("observations");
    }
    builder.finish()
}

#[test]
fn a_deposed_leader_may_name_itself_for_as_long_as_it_likes() {
    for (old, new) in [("5", "8"), ("applied 5", "applied 8")] {
        let text = format!(
            "0 n1 n1 {old}
            100 n2 n2 {new}
            200 n1 n1 {old}
            300 n2 n2 {new}
            400 n1 n1 {old}
            500 n3 n2 {new}"
        );
        assert_eq!(led(&answers(&text)), "n1 0, n2 100");
    }
}

#[test]
fn old_views_raise_no_terms() {
    let history = script::history(
        "register",
        r#"
        0 observer leader - {"leader":"n1","term":5} @n1
        1 observer leader - {"leader":"n2","term":8} @n2
        2 observer leader - {"leader":"n1","term":5} @n1
        3 observer leader - {"leader":null,"term":8} @n3
        4 observer leader - {"leader":"n2","term":8} @n1
        "#,
    );
    let found = Leaders::of(&history);
    assert_eq!(found.changes().count(), 1);
    let rises: Vec<u64> = found.terms.iter().map(|rise| rise.by).collect();
    assert_eq!(rises, [1, 3]);
}

#[test]
fn without_a_newer_term_a_majority_decides() {
    for term in ["", " 5", " applied 5"] {
        let text = format!(
            "0 n1 n1{term}
            10 n2 n1{term}
            20 n3 n1{term}
            100 n2 n2{term}
            200 n1 n1{term}
            210 n2 n2{term}
            220 n3 -{term}
            300 n1 n1{term}"
        );
        assert_eq!(led(&answers(&text)), "n1 0", "{term}");
        // What the third node says makes two, and the second said it first.
        let more = format!("{text}\n320 n3 n2{term}\n400 n1 n1{term}\n420 n3 n2{term}");
        assert_eq!(led(&answers(&more)), "n1 0, n2 100", "{term}");
    }
}

#[test]
fn an_answer_belongs_to_when_it_was_asked_for() {
    let history = answers(
        "0 n1 n1
        10 n2 n1
        20 n3 n1
        100-900 n1 n1
        110-910 n3 n1
        200 n2 n2
        920 n3 n2
        930 n1 n2",
    );
    // Two nodes named the old leader after the new one was known, and were asked before.
    assert_eq!(led(&history), "n1 0, n2 200");
}

#[test]
fn of_two_nodes_one_is_enough_if_the_other_is_dead() {
    let text = "0 n1 n1
        10 n2 n1
        100 n1 !
        110 n2 -
        200 n1 !
        210 n2 n2
        300 n1 !";
    assert_eq!(led(&answers(text)), "n1 0, n2 210");
    assert_eq!(led(&answers(&text.replace('!', "n1"))), "n1 0");
}

#[test]
fn who_does_not_answer_may_know_a_leader() {
    let text = "0 n1 n1
        10 n2 n1
        20 n3 n1
        100-600 n1 !
        110-610 n2 !
        120-620 n3 !
        1000 n1 n1
        1010 n2 n1
        1020 n3 n1";
    assert!(Leaders::of(&answers(text)).leaderless.is_empty());
    let leaderless = Leaders::of(&answers(&text.replace('!', "-"))).leaderless;
    // Certain only from the answer on, and until the next question.
    assert_eq!(leaderless, [(610_000_000, 1_010_000_000)]);
}

/// What a cluster tells of its terms.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Terms {
    Told,
    Applied,
    None,
}

/// A true history of elections: each reign has a leader whom a majority knows, and the rest is cut
/// off with what it knew before, or frozen.
#[derive(Debug, Clone)]
struct Reign {
    leader: usize,
    /// In steps of 100 ms.
    lasts: u64,
    /// For each node: whether it is in the majority (the first numbers are), or else frozen.
    order: Vec<u8>,
    frozen: Vec<bool>,
    /// How long each answer takes, in ms, in turn.
    delays: Vec<u64>,
}

fn reigns(nodes: usize) -> impl Strategy<Value = Vec<Reign>> {
    let reign = (
        0..nodes,
        6u64..9,
        prop::collection::vec(any::<u8>(), nodes),
        prop::collection::vec(any::<bool>(), nodes),
        prop::collection::vec(0u64..250, 1..9),
    );
    let reign = reign.prop_map(|(leader, lasts, order, frozen, delays)| Reign {
        leader,
        lasts,
        order,
        frozen,
        delays,
    });
    prop::collection::vec(reign, 1..7)
}

/// Who of the nodes knows of a reign: its leader, and as many others as make a majority.
fn majority(reign: &Reign) -> Vec<usize> {
    let mut nodes: Vec<usize> = (0..reign.order.len()).collect();
    nodes.sort_by_key(|&node| (node != reign.leader, reign.order[node]));
    nodes.truncate(nodes.len() / 2 + 1);
    nodes
}

/// What observers see of it, who ask each node every 100 ms, unless it has yet to answer.
fn observe(reigns: &[Reign], terms: Terms) -> History {
    let count = reigns[0].order.len();
    let mut known: Vec<Option<(usize, u64)>> = vec![None; count];
    let mut applied = vec![0; count];
    let mut free_at = vec![0; count];
    let mut events = Vec::new();
    let mut begin = 0;
    for (term, reign) in (1u64..).zip(reigns) {
        let majority = majority(reign);
        for step in 0..reign.lasts {
            for node in 0..count {
                let asked = (begin + step) * 100 + node as u64 * 7;
                if majority.contains(&node) {
                    known[node] = Some((reign.leader, term));
                    // The first entry of a term is applied a while after the election.
                    applied[node] = if step < 2 { applied[node] } else { term };
                }
                if free_at[node] > asked {
                    continue;
                }
                let delay = reign.delays[(step as usize + node) % reign.delays.len()];
                free_at[node] = asked + delay + 1;
                let leader = known[node].map(|(leader, _)| format!("n{leader}"));
                let mut value = json!({"leader": leader, "asked_ns": asked * 1_000_000});
                match terms {
                    Terms::Told => value["term"] = json!(known[node].map_or(0, |(_, term)| term)),
                    Terms::Applied => value["applied_term"] = json!(applied[node]),
                    Terms::None => {}
                }
                let is_frozen = !majority.contains(&node) && reign.frozen[node];
                let value = if is_frozen { Value::Null } else { value };
                let time = (asked + delay) * 1_000_000;
                let mut event = Event::new(time, Process::observer(), Kind::Info, "leader", value);
                event.error = is_frozen.then(|| "timed out".to_owned());
                events.push(event.with_node(format!("n{node}")));
            }
        }
        begin += reign.lasts;
    }
    build(events)
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn the_true_leaders_are_found(
        reigns in prop_oneof![reigns(1), reigns(3), reigns(5)],
        terms in prop::sample::select(vec![Terms::Told, Terms::Applied, Terms::None]),
    ) {
        let history = observe(&reigns, terms);
        let found = Leaders::of(&history);
        let mut names: Vec<String> = found.leaderships.iter().map(Leadership::name).collect();
        let mut truth: Vec<String> = reigns.iter().map(|reign| format!("n{}", reign.leader)).collect();
        if terms == Terms::Told {
            let mut begin = 0;
            for (reign, led) in reigns.iter().zip(&found.leaderships) {
                let (from, to) = (begin * 100_000_000, (begin + reign.lasts) * 100_000_000);
                prop_assert!((from..to).contains(&led.from), "{} in {from}..{to}", led.from);
                begin += reign.lasts;
            }
        } else {
            names.dedup();
            truth.dedup();
        }
        prop_assert_eq!(names, truth);
    }
}
