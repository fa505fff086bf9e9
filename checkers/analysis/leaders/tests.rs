//! Tests leader reconstruction on small histories with known leaders.

use history::{Event, Header, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use testing::made::cases;

use super::*;
use testing::script;

/// Each leader with its start time in ms: `n1 0, n2 1000`.
fn describe_leaders(history: &History) -> String {
    let leaders = Leaders::of(history);
    let leaderships = leaders.leaderships.iter();
    let descriptions = leaderships.map(|led| format!("{} {}", led.name(), led.from / 1_000_000));
    descriptions.collect::<Vec<_>>().join(", ")
}

/// Parses one status response per line: request and response time in ms, node, reported leader (`!`
/// for no response), and term (`5` or `applied 5`).
fn status_history(text: &str) -> History {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let observed = lines.map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        let [times, node, leader, term @ ..] = &words[..] else {
            panic!("`{line}`");
        };
        let (asked, responded) = times.split_once('-').unwrap_or((times, times));
        let leader = Some(*leader).filter(|leader| !["-", "!"].contains(leader));
        let mut value = json!({"leader": leader, "asked_ns": ms_to_ns(asked)});
        match term {
            ["applied", term] => value["applied_term"] = json!(term.parse::<u64>().unwrap()),
            [term] => value["term"] = json!(term.parse::<u64>().unwrap()),
            _ => {}
        }
        let mut event = Event::new(
            ms_to_ns(responded),
            Process::observer(),
            Kind::Info,
            "leader",
            value,
        );
        event.error = (words[2] == "!").then(|| "timed out".to_owned());
        event.with_node(*node)
    });
    build_history(observed.collect())
}

fn ms_to_ns(text: &str) -> u64 {
    text.parse::<u64>().expect("milliseconds") * 1_000_000
}

fn build_history(mut events: Vec<Event>) -> History {
    events.sort_by_key(|event| event.time);
    testing::made::build(Header::new("register", &[]), events)
}

#[test]
fn a_deposed_leader_may_name_itself_indefinitely() {
    for (old, new) in [("5", "8"), ("applied 5", "applied 8")] {
        let text = format!(
            "0 n1 n1 {old}
            100 n2 n2 {new}
            200 n1 n1 {old}
            300 n2 n2 {new}
            400 n1 n1 {old}
            500 n3 n2 {new}"
        );
        assert_eq!(describe_leaders(&status_history(&text)), "n1 0, n2 100");
    }
}

#[test]
fn stale_reports_do_not_count_as_new_terms() {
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
fn a_leader_change_without_a_newer_term_needs_a_majority() {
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
        assert_eq!(describe_leaders(&status_history(&text)), "n1 0", "{term}");
        // The third node's report makes a majority; the leadership dates from the second node's.
        let more = format!("{text}\n320 n3 n2{term}\n400 n1 n1{term}\n420 n3 n2{term}");
        assert_eq!(
            describe_leaders(&status_history(&more)),
            "n1 0, n2 100",
            "{term}"
        );
    }
}

#[test]
fn a_status_is_timestamped_at_its_request() {
    let history = status_history(
        "0 n1 n1
        10 n2 n1
        20 n3 n1
        100-900 n1 n1
        110-910 n3 n1
        200 n2 n2
        920 n3 n2
        930 n1 n2",
    );
    // Two responses name the old leader after the new one was known, but were requested earlier.
    assert_eq!(describe_leaders(&history), "n1 0, n2 200");
}

#[test]
fn one_of_two_nodes_can_name_the_leader_if_the_other_is_down() {
    let text = "0 n1 n1
        10 n2 n1
        100 n1 !
        110 n2 -
        200 n1 !
        210 n2 n2
        300 n1 !";
    assert_eq!(describe_leaders(&status_history(text)), "n1 0, n2 210");
    assert_eq!(
        describe_leaders(&status_history(&text.replace('!', "n1"))),
        "n1 0"
    );
}

#[test]
fn unresponsive_nodes_do_not_prove_a_leaderless_period() {
    let text = "0 n1 n1
        10 n2 n1
        20 n3 n1
        100-600 n1 !
        110-610 n2 !
        120-620 n3 !
        1000 n1 n1
        1010 n2 n1
        1020 n3 n1";
    assert!(Leaders::of(&status_history(text)).leaderless.is_empty());
    let leaderless = Leaders::of(&status_history(&text.replace('!', "-"))).leaderless;
    // The period runs from the response that proves it to the next request that ends it.
    assert_eq!(leaderless, [(610_000_000, 1_010_000_000)]);
}

/// Which kind of term a simulated cluster reports.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Terms {
    Current,
    Applied,
    None,
}

/// One simulated term. A majority knows its leader; the other nodes are partitioned with stale
/// knowledge, or paused.
#[derive(Debug, Clone)]
struct SimulatedTerm {
    leader: usize,
    /// The duration, in steps of 100 ms.
    lasts: u64,
    /// For each node: its rank for joining the majority (lowest first), and whether it is otherwise
    /// paused.
    order: Vec<u8>,
    frozen: Vec<bool>,
    /// The response delays in ms, used in rotation.
    delays: Vec<u64>,
}

fn arbitrary_elections(nodes: usize) -> impl Strategy<Value = Vec<SimulatedTerm>> {
    let election = (
        0..nodes,
        6u64..9,
        prop::collection::vec(any::<u8>(), nodes),
        prop::collection::vec(any::<bool>(), nodes),
        prop::collection::vec(0u64..250, 1..9),
    );
    let election = election.prop_map(|(leader, lasts, order, frozen, delays)| SimulatedTerm {
        leader,
        lasts,
        order,
        frozen,
        delays,
    });
    prop::collection::vec(election, 1..7)
}

/// The nodes that know of a term: its leader, and enough others for a majority.
fn majority_nodes(election: &SimulatedTerm) -> Vec<usize> {
    let mut nodes: Vec<usize> = (0..election.order.len()).collect();
    nodes.sort_by_key(|&node| (node != election.leader, election.order[node]));
    nodes.truncate(nodes.len() / 2 + 1);
    nodes
}

/// Simulates observers that poll each node every 100 ms, unless a poll is still pending.
fn simulate_polls(elections: &[SimulatedTerm], terms: Terms) -> History {
    let count = elections[0].order.len();
    let mut known: Vec<Option<(usize, u64)>> = vec![None; count];
    let mut applied = vec![0; count];
    let mut free_at = vec![0; count];
    let mut events = Vec::new();
    let mut begin = 0;
    for (term, election) in (1u64..).zip(elections) {
        let majority = majority_nodes(election);
        for step in 0..election.lasts {
            for node in 0..count {
                let asked = (begin + step) * 100 + node as u64 * 7;
                if majority.contains(&node) {
                    known[node] = Some((election.leader, term));
                    // The first entry of a term is applied a while after the election.
                    applied[node] = if step < 2 { applied[node] } else { term };
                }
                if free_at[node] > asked {
                    continue;
                }
                let delay = election.delays[(step as usize + node) % election.delays.len()];
                free_at[node] = asked + delay + 1;
                let leader = known[node].map(|(leader, _)| format!("n{leader}"));
                let mut value = json!({"leader": leader, "asked_ns": asked * 1_000_000});
                match terms {
                    Terms::Current => {
                        value["term"] = json!(known[node].map_or(0, |(_, term)| term))
                    }
                    Terms::Applied => value["applied_term"] = json!(applied[node]),
                    Terms::None => {}
                }
                let is_frozen = !majority.contains(&node) && election.frozen[node];
                let value = if is_frozen { Value::Null } else { value };
                let time = (asked + delay) * 1_000_000;
                let mut event = Event::new(time, Process::observer(), Kind::Info, "leader", value);
                event.error = is_frozen.then(|| "timed out".to_owned());
                events.push(event.with_node(format!("n{node}")));
            }
        }
        begin += election.lasts;
    }
    build_history(events)
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn inferred_leaders_match_the_simulated_elections(
        elections in prop_oneof![arbitrary_elections(1), arbitrary_elections(3), arbitrary_elections(5)],
        terms in prop::sample::select(vec![Terms::Current, Terms::Applied, Terms::None]),
    ) {
        let history = simulate_polls(&elections, terms);
        let found = Leaders::of(&history);
        let mut names: Vec<String> = found.leaderships.iter().map(Leadership::name).collect();
        let mut truth: Vec<String> = elections.iter().map(|election| format!("n{}", election.leader)).collect();
        if terms == Terms::Current {
            let mut begin = 0;
            for (election, led) in elections.iter().zip(&found.leaderships) {
                let (from, to) = (begin * 100_000_000, (begin + election.lasts) * 100_000_000);
                prop_assert!((from..to).contains(&led.from), "{} in {from}..{to}", led.from);
                begin += election.lasts;
            }
        } else {
            names.dedup();
            truth.dedup();
        }
        prop_assert_eq!(names, truth);
    }
}
