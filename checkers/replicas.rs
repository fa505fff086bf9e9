//! `replicas`: after recovery, the servers store the same data.

mod lag;
mod replica;

use std::collections::BTreeMap;

use history::{EventRef, History};

pub use self::lag::lagging_replicas;
use self::replica::{IDLE_NS, Replica, answers, group_of, number};
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Declaration, Evidence, Example, Functions,
    Reason, Scope, Situation, Subject, Violation, ViolationKind,
};
use analysis::damaged_nodes::DamagedNodes;
use analysis::host;
use analysis::unknown::not_applicable;
use liveness::suspicion::{Experiment, Symptom};

const DIVERGENCE: ViolationKind = ViolationKind::new("replicas-differ", "Replicas differ");

pub(crate) static REPLICAS: Property = Property {
    name: "replicas",
    aliases: &[],
    promise: "After recovery, all replicas store the same data.",
    method: "\
Every run with several servers compares their last answers to
[`replica-state`](../client-protocol.md#replica-state) within each shard (`group`), if the client
implements it. These are violations:

- Two replicas differ at the same log position.
- Two replicas without log positions differ, and neither changes for the whole [bound on
  recovery](../verdicts.md#recovery).
- A replica lacks data that another has, and does not advance for that long. Restarting its
  catch-up from the beginning is no advance.
- A replica stays behind while repeating a [milestone](../explore.md#milestones), such as
  installing a snapshot.

Servers that the test left down or damaged are ignored. The verdict is `unknown` if another server
was unreadable or still catching up. If the data never stopped changing, the property is not
checked.

### Example

Then n1 and n2 store different values for `key a` at the same log position, 9.",
    declaration: Declaration::reading(Functions::Any)
        .needing(&[Situation::ReplicaStates])
        .in_scope(Scope::Clients)
        .optional(),
    params: &[],
    counts: metrics! {
        number "replicas": "replicas that were compared",
        number "entries": "entries of the largest replica",
    },
    evidence: &[Evidence::of(&["replicas"], 2)],
    example: Example {
        history: r#"0 observer replica-state - {"position":9,"state":{"key a":1}} @n1
            1 observer replica-state - {"position":9,"state":{"key a":1}} @n2"#,
        change: ("1}} @n2", "2}} @n2"),
    },
    laws: &[],
    check,
    violations: Some(|history, _| {
        lagging_replicas(history)
            .iter()
            .filter_map(|one| one.confirmed())
            .collect()
    }),
};

/// A server whose state was not compared with that of its group.
struct Omission<'h> {
    node: &'h str,
    why: String,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The plan left the server down, or damaged its data.
    Excused,
    /// The data kept changing.
    Busy,
    Unexplained,
}

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let last: BTreeMap<&str, EventRef<'_>> = answers(history).collect();
    if last.is_empty() {
        return not_applicable(
            "no replica was read, which needs a recovered cluster and a client with `replica-state`",
        );
    }
    let mut groups: BTreeMap<Option<&str>, Vec<Replica<'_>>> = BTreeMap::new();
    let mut omissions = Vec::new();
    for (&node, &event) in &last {
        if let Some(replica) = Replica::of(node, event) {
            groups.entry(group_of(event)).or_default().push(replica);
        } else if event.error().is_some() || !event.value().is_null() {
            omissions.push(unread_server(node, event.error().unwrap_or("bad-answer")));
        }
    }
    let damaged = DamagedNodes::of(history);
    let mut compared = 0;
    for group in groups.values() {
        let apart = replicas_apart(group, &damaged);
        compared += Some(group.len() - apart.len())
            .filter(|&count| count > 1)
            .unwrap_or(0);
        omissions.extend(apart);
    }
    for omission in &mut omissions {
        if damaged.damaged_since(omission.node).is_some() {
            omission.cause = Cause::Excused;
        }
    }
    let mut suspicions = lagging_replicas(history);
    suspicions.retain(|one| one.symptom != Symptom::Unobserved);
    let worst = suspicions.iter().min_by_key(|one| one.violation.is_none());
    let checked = match (
        groups.values().find_map(|group| find_contradiction(group)),
        worst,
    ) {
        (Some((a, b)), _)
            if a.position.is_some() || worst.is_none_or(|one| one.violation.is_some()) =>
        {
            report_divergence(history, a, b)
        }
        (_, Some(one)) => one
            .confirmed()
            .map_or_else(|| one.undecided(), CheckResult::invalid),
        (_, None) => report_omissions(&omissions, compared),
    };
    let entries = last.values().map(|&event| number(event, "entries")).max();
    checked
        .count("replicas", compared as u64)
        .count("entries", entries.unwrap_or(0))
}

fn unread_server<'h>(node: &'h str, error: &str) -> Omission<'h> {
    Omission {
        node,
        why: format!("it could not be read ({error})"),
        cause: match error.split(':').next() {
            Some("down") => Cause::Excused,
            Some("busy") => Cause::Busy,
            _ => Cause::Unexplained,
        },
    }
}

/// The replicas that cannot be compared with the most advanced one of their group.
fn replicas_apart<'h>(group: &[Replica<'h>], damaged: &DamagedNodes<'_>) -> Vec<Omission<'h>> {
    let rank = |one: &&Replica<'h>| (damaged.damaged_since(one.node).is_none(), one.position);
    let Some(ahead) = group.iter().max_by_key(rank) else {
        return Vec::new();
    };
    let omission = |replica: &Replica<'h>| {
        let is_idle = replica.is_idle() && ahead.is_idle();
        let why = if replica.position != ahead.position {
            let (own, other) = (describe_position(replica), describe_position(ahead));
            format!("it was at {own}, and {} at {other}", ahead.node)
        } else if ahead.position.is_none() && !is_idle && !replica.differing_names(ahead).is_empty()
        {
            format!("its data or that of {} was still changing", ahead.node)
        } else {
            return None;
        };
        Some(Omission {
            node: replica.node,
            why,
            cause: if replica.is_idle() && replica.position != ahead.position {
                Cause::Unexplained
            } else {
                Cause::Busy
            },
        })
    };
    group.iter().filter_map(omission).collect()
}

fn describe_position(replica: &Replica<'_>) -> String {
    (replica.position).map_or("no position".to_owned(), |at| format!("position {at}"))
}

fn find_contradiction<'r, 'h>(
    group: &'r [Replica<'h>],
) -> Option<(&'r Replica<'h>, &'r Replica<'h>)> {
    group.iter().enumerate().find_map(|(index, a)| {
        let b = group[index + 1..].iter().find(|b| a.contradicts(b))?;
        Some((a, b))
    })
}

fn report_omissions(omissions: &[Omission<'_>], compared: usize) -> CheckResult {
    let describe = |one: &Omission<'_>| {
        BlindSpot::new(
            BlindSpotKind::UncomparedReplica,
            Subject::node(one.node),
            &one.why,
        )
        .to_string()
    };
    let with_cause = |cause| {
        let matching = omissions.iter().filter(|one| one.cause == cause);
        let all: Vec<String> = matching.map(describe).collect();
        (!all.is_empty()).then(|| all.join("; "))
    };
    let checked = if let Some(why) = with_cause(Cause::Unexplained) {
        CheckResult::unknown(Reason::Coverage(format!(
            "{why}; see its log, or raise `settle`"
        )))
    } else if let Some(why) = with_cause(Cause::Busy) {
        not_applicable(&why)
    } else if compared == 0 {
        not_applicable("no two running servers store the same data")
    } else {
        CheckResult::valid()
    };
    with_cause(Cause::Excused)
        .into_iter()
        .fold(checked, CheckResult::blind_spot)
}

fn report_divergence<'h>(history: &History, a: &Replica<'h>, b: &Replica<'h>) -> CheckResult {
    let counterexample = explain_divergence(history, a, b);
    let until = a.event.time();
    let from = until.saturating_sub(a.unchanged_ns.min(b.unchanged_ns));
    if a.position.is_none()
        && Experiment::of(history).is_none()
        && host::with_all_problems_excluded(history).running_time(from, until)
            < IDLE_NS.min(until - from)
    {
        return CheckResult::unknown(Reason::Host(format!(
            "{}; but a host problem may have kept nodes from catching up",
            counterexample.summary
        )));
    }
    host::downgrade_if_disk_full(history, CheckResult::invalid(counterexample))
}

fn explain_divergence<'h>(history: &History, a: &Replica<'h>, b: &Replica<'h>) -> Violation {
    const NAMED_MAX: usize = 3;
    let names = a.differing_names(b);
    let entry = |replica: &Replica<'_>, name: &str| {
        let value = replica.state.get(name).copied();
        // The limit of `words::value` would often cut an entry before the part that differs.
        value.map_or("absent".to_owned(), |value| {
            format!("{:.120}", value.in_words())
        })
    };
    let mut story = Story::default();
    for replica in [a, b] {
        let shown = names.iter().take(NAMED_MAX);
        let shown: Vec<String> = shown
            .map(|name| format!("{name} is {}", entry(replica, name)))
            .collect();
        story.add(
            replica.event,
            format!("on {}, {}", replica.node, shown.join("; ")),
        );
    }
    story.add_faults(history, 0..a.event.index());
    let when = match a.position {
        Some(position) => format!("at log position {position}"),
        None => format!(
            "after {} without a change",
            words::span(a.unchanged_ns.min(b.unchanged_ns))
        ),
    };
    let (name, more) = (names[0], names.len() > 1);
    story.violation(
        DIVERGENCE,
        Subject::System,
        format!(
            "{DIVERGENCE}: {when}, {name} is {} on {} and {} on {}{}",
            entry(a, name),
            a.node,
            entry(b, name),
            b.node,
            if more {
                ", among other differences"
            } else {
                ""
            }
        ),
    )
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, Kind, Process};
    use serde_json::{Value, json};
    use testing::made::build;

    use super::*;
    use crate::CheckResult;
    use crate::test_support::assertions::*;
    use crate::test_support::oracle;
    use crate::{Checker, Verdict, script};

    const LONG_NS: u64 = 10_000_000_000;

    /// Checks the answers of `n1`, `n2` and so on, after other events. A string is an error.
    fn check_after(events: &str, answers: &[Value]) -> CheckResult {
        let before = script::history("", events);
        let mut events: Vec<Event> = before.events().map(EventRef::to_event).collect();
        for (node, answer) in (1..).zip(answers) {
            let (f, value) = ("replica-state", answer.clone());
            let event = Event::new(2 * LONG_NS, Process::observer(), Kind::Info, f, value);
            events.push(Event {
                error: answer.as_str().map(str::to_owned),
                ..event.with_node(format!("n{node}"))
            });
        }
        REPLICAS.check(&build(Header::new("", &[]), events), &Budget::unlimited())
    }

    fn verdict(answers: &[Value]) -> String {
        check_after("", answers).verdict.describe()
    }

    fn answer(position: impl Into<Value>, value: u64, unchanged_ns: u64) -> Value {
        json!({"position": position.into(), "state": {"key a": value}, "unchanged_ns": unchanged_ns})
    }

    #[test]
    fn different_states_at_one_position_are_reported_although_a_third_replica_lags() {
        let empty = json!({"position": 9, "state": {}});
        assert_eq!(
            violation_summary(&check_after("", &[answer(8, 0, 0), answer(9, 1, 0), empty])),
            "Replicas differ: at log position 9, key a is 1 on n2 and absent on n3"
        );
    }

    #[test]
    fn a_replica_that_was_not_compared_is_named_and_is_no_violation() {
        let with = |third| verdict(&[answer(9, 1, 0), answer(9, 1, 0), third]);
        assert_eq!(with(answer(9, 1, 0)), "valid");
        assert_eq!(with(Value::Null), "valid");
        for (third, start) in [
            (answer(8, 0, LONG_NS), "n3 was not compared: it was at"),
            (json!("timeout"), "n3 was not compared: it could not"),
            (answer(8, 0, 0), "not applicable: n3 was not compared"),
            (json!("busy"), "not applicable: n3 was not compared"),
        ] {
            let found = with(third);
            assert!(found.starts_with(&format!("unknown({start}")), "{found}");
        }
    }

    #[test]
    fn a_replica_that_stopped_on_an_empty_queue_is_stuck_although_the_drain_emptied_the_others() {
        let summary = |early_elements: u64| {
            let text = format!(
                r#"0 observer recovery-bounds - {{"settle_ns":9,"stuck_ns":9,"start_ns":9}}
                1 observer replica-state - {{"early":true,"position":9,"state":{{"a":{early_elements}}}}} @n1
                1 observer replica-state - {{"early":true,"position":4,"state":{{"a":0}}}} @n2
                2 observer replica-state - {{"position":12,"state":{{}}}} @n1
                2 observer replica-state - {{"position":4,"state":{{}}}} @n2
                9000 observer replica-state - {{"position":12,"state":{{}},"unchanged_ns":8000000000}} @n1
                9000 observer replica-state - {{"position":4,"state":{{}},"unchanged_ns":8998000000}} @n2"#
            );
            let history = testing::script::history("queue", &text);
            let found = REPLICAS.check(&history, &Budget::unlimited());
            found.verdict.describe()
        };
        assert_eq!(summary(3), "invalid");
        assert!(summary(0).contains("n2 was not compared"));
    }

    #[test]
    fn a_replica_in_a_loop_is_stuck() {
        let began = r#"0 observer recovery-bounds - {"settle_ns":9,"stuck_ns":9000000000,"start_ns":9}
            1 observer replica-state - {"position":9,"state":{}} @n1
            10000 observer replica-state - {"position":4,"state":{}} @n2"#;
        let check = |more: &str, own: &Value| {
            check_after(
                &format!("{began}\n{more}"),
                &[answer(9, 1, LONG_NS), own.clone()],
            )
        };
        let mut own = answer(4, 0, 0);
        assert_unknown(&check("", &own));
        own["stalled_ns"] = LONG_NS.into();
        assert_invalid(&check("", &own));
        let readable = format!("19500 observer replica-state - {own} @n2");
        assert_invalid(&check(&readable, &json!("loading")));

        let starved = r#"19000 observer host - {"why":"starved","from_ns":0,"until_ns":19000000000,"waited_ns":18000000000} @n2"#;
        assert_unknown(&check(starved, &own));
        own["milestones"] = json!({"snapshot-restored": 415});
        own["state"]["key a"] = 1.into();
        let found = check(starved, &own);
        assert!(violation_summary(&found).contains("n2 logged `snapshot-restored` 415 times"));
    }

    #[test]
    fn a_server_that_is_down_or_damaged_is_a_blind_spot() {
        let wipe = r#"1 nemesis wipe - {"id":1,"phase":"begin","target":"n3","data":"damaged"}"#;
        for (events, third) in [("", json!("down")), (wipe, answer(2, 0, LONG_NS))] {
            let found = check_after(events, &[answer(9, 1, 0), answer(9, 1, 0), third]);
            assert_valid(&found);
            assert!(found.blind_spots[0].text.starts_with("n3 was not compared"));
        }
    }

    #[test]
    fn without_positions_only_a_lasting_difference_is_a_violation() {
        let pair = |ns| [answer(Value::Null, 1, LONG_NS), answer(Value::Null, 2, ns)];
        assert_invalid(&check_after("", &pair(LONG_NS)));
        assert!(verdict(&pair(0)).contains("still changing"));
        let starved =
            r#"19000 observer host - {"why":"starved","from_ns":0,"until_ns":19000000000} @n2"#;
        let found = check_after(starved, &pair(LONG_NS)).verdict;
        assert!(matches!(found, Verdict::Unknown(Reason::Host(_))));
    }

    #[test]
    fn only_replicas_of_one_group_are_compared() {
        let of = |group, value| json!({"group": group, "position": 9, "state": {"key a": value}});
        assert!(verdict(&[of("a", 1), of("b", 2)]).contains("no two running servers"));
        assert_eq!(verdict(&[of("a", 1), of("b", 2), of("b", 2)]), "valid");
        assert_eq!(verdict(&[of("a", 1), of("b", 2), of("b", 1)]), "invalid");
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        let more = r#"0 observer replica-state - {"position":8,"state":{"key a":3}} @n1
            1 observer replica-state - {"position":8,"state":{}} @n3
            2 observer replica-state - {"position":9,"state":{"key a":1,"key b":1}} @n3"#;
        oracle::assert_agrees_on(&REPLICAS, &[more], |history| {
            let last = |node| history.events().rfind(|event| event.node() == Some(node));
            let answers = ["n1", "n2", "n3"].into_iter().filter_map(last);
            let answers: Vec<Value> = answers.map(|event| event.value().to_json()).collect();
            answers.iter().any(|a| {
                (answers.iter()).any(|b| a["position"] == b["position"] && a["state"] != b["state"])
            })
        });
    }
}
