//! Tests that no fault excuses anything once its effect is over.
//!
//! Each fault of the registry is injected on n4 of four servers. Its recorded events are then combined
//! with failures that begin much later, and which the checkers must report.

use std::time::Duration;

use checkers::{Budget, Verdict};
use nemeses::{ANY_EXIT, Effect, FAULTS, Fault, PlannedFault, ScriptedFault, Timing};
use serde_json::{Value, json};

use crate::fake::FakeCluster;
use crate::fake_system::FakeSystem;
use crate::fixture::{Fixture, assert_verified_and_healed, roster};
use crate::support::simple_fault;

/// When the failures begin and end, in ms.
const FAILURE: u64 = 20_000;
const END: u64 = 70_000;

/// Whether a built-in fault with its default parameters has an effect for as long as it is held.
fn lasts_until_healed(fault: &str) -> bool {
    match fault {
        "add-member" | "remove-member" | "replace-member" | "rolling-restart" | "reset"
        | "corrupt" | "wipe" | "rollback" | "delete-pod" | "evict" => false,
        "freeze" | "kill" | "restart" | "suspend" | "power-loss" | "new-address" | "cut"
        | "slow" | "lossy" | "duplicate" | "reorder" | "bandwidth" | "lose-reply" | "clock"
        | "clock-drift" | "machine-clock" | "disk-slow" | "disk-error" | "disk-full"
        | "message" | "park" | "dns" | "connection-limit" => true,
        _ => panic!("list `{fault}` here, by whether its effect ends before it is healed"),
    }
}

/// The events of one fault, with their times in ms.
struct Recording(Vec<(u64, Value)>);

impl Recording {
    /// `heal` is the command that undoes a user-defined fault.
    async fn of(fault: &'static Fault, lasts: &str, heal: Option<&str>) -> Recording {
        let cluster = FakeCluster::new(4, 0);
        let raw = simple_fault("1s", fault.name(), "n4", lasts);
        let planned = PlannedFault::of(fault, raw, &roster(&cluster), &Timing::default());
        let mut fixture = Fixture::of_planned(&cluster, vec![planned.unwrap()], None);
        let system = FakeSystem::new(&cluster, heal);
        fixture.nemesis = (fixture.nemesis).with_system(system, fixture.occurrences.clone());
        let stop = tokio::time::sleep(Duration::from_millis(END + 1000));
        assert_verified_and_healed(&fixture.nemesis.run_until(stop).await);
        Recording(fixture.recorded.lock().unwrap().clone())
    }

    fn members_at_failure(&self) -> Vec<String> {
        let mut members = json!(["n1", "n2", "n3", "n4"]);
        for (ms, value) in &self.0 {
            if *ms < FAILURE && value["members"].is_array() {
                members = value["members"].clone();
            }
        }
        serde_json::from_value(members).unwrap()
    }

    /// Checks the fault, a healthy cluster under `leader`, and then the lines of a failure.
    fn verdict(&self, checker: &str, leader: &str, failure: Vec<String>) -> Verdict {
        let mut lines = vec!["nodes n1 n2 n3 n4".to_owned()];
        for (ms, value) in &self.0 {
            lines.push(format!("{ms} nemesis fault - {value}"));
        }
        for ms in (0..FAILURE).step_by(500) {
            for node in self.members_at_failure() {
                lines.push(status(ms, &node, Some(leader)));
            }
        }
        lines.extend(failure);
        let history = testing::script::history("register", &lines.join("\n"));
        let checker = checkers::find(checker).unwrap();
        checkers::run(checker, &history, &Budget::unlimited()).verdict
    }

    /// The leader is killed, and the others, which are just a quorum, elect none.
    fn verdict_on_missing_failover(&self) -> Verdict {
        let kill = |phase| json!({"id": 2, "phase": phase, "target": "n1", "programs": "ended"});
        let mut lines = vec![
            "param election_timeout_ms 1000".to_owned(),
            "param bound_ms 2000".to_owned(),
            format!("{FAILURE} nemesis kill - {}", kill("begin")),
            format!("{END} nemesis kill - {}", kill("end")),
        ];
        let survivors = &self.members_at_failure()[1..];
        for ms in (0..FAILURE).step_by(200) {
            lines.push(format!("{ms}-{} A write x 1 -> 1 @n1", ms + 1));
        }
        for ms in (FAILURE..END).step_by(200) {
            for node in survivors {
                lines.push(status(ms, node, None));
                lines.push(format!(
                    "{ms}-{} c{node} write x 1 -> fail unavailable @{node}",
                    ms + 1
                ));
            }
        }
        self.verdict("availability", "n1", lines)
    }

    /// Two servers lead at once, in a system that declares no election timeout.
    fn verdict_on_two_leaders(&self) -> Verdict {
        let mut lines = Vec::new();
        for ms in (FAILURE..END).step_by(500) {
            lines.push(status(ms, "n1", Some("n1")));
            lines.push(status(ms, "n2", Some("n2")));
        }
        self.verdict("split-brain", "n1", lines)
    }

    /// A lease never expires under the newest member, which the fault has touched if it touched any.
    fn verdict_on_stuck_lease(&self) -> Verdict {
        let lease = json!({"ttl_ms": 2000});
        let lines = vec![
            format!("{FAILURE}-{FAILURE} A acquire L {lease} -> null"),
            format!("{END}-{END} B acquire L {lease} -> fail held"),
        ];
        let leader = self.members_at_failure().pop().unwrap();
        self.verdict("lease-stuck", &leader, lines)
    }

    fn assert_excuses_nothing(&self, fault: &'static Fault) {
        let case = format!("{fault:?}: {:?}", self.0);
        let failover = self.verdict_on_missing_failover();
        if fault.damages_data() {
            // No reply shows whether a server that lost data may vote again.
            assert!(
                matches!(failover, Verdict::Unknown(_)),
                "{failover:?} after {case}"
            );
        } else {
            assert_eq!(failover, Verdict::Invalid, "{case}");
        }
        assert_eq!(self.verdict_on_two_leaders(), Verdict::Invalid, "{case}");
        assert_eq!(self.verdict_on_stuck_lease(), Verdict::Invalid, "{case}");
    }

    fn assert_is_in_effect(&self, fault: &'static Fault) {
        let verdict = self.verdict_on_two_leaders();
        assert_ne!(verdict, Verdict::Invalid, "{fault:?}: {:?}", self.0);
    }
}

fn status(ms: u64, node: &str, leader: Option<&str>) -> String {
    format!(
        "{ms} observer leader - {} @{node}",
        json!({"leader": leader})
    )
}

fn user_defined(effect: Effect) -> &'static Fault {
    let fault = ScriptedFault {
        name: "maintenance".to_owned(),
        target: "leader".to_owned(),
        effect,
        defaults: params::Params::default(),
    };
    fault.intern()
}

#[tokio::test(start_paused = true)]
async fn a_healed_fault_excuses_nothing() {
    for &fault in FAULTS {
        let recording = Recording::of(fault, "2s", None).await;
        recording.assert_excuses_nothing(fault);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fault_that_is_held_excuses_only_while_it_has_an_effect() {
    for &fault in FAULTS {
        for lasts in ["69s", "end"] {
            let recording = Recording::of(fault, lasts, None).await;
            if lasts_until_healed(fault.name()) {
                recording.assert_is_in_effect(fault);
            } else {
                recording.assert_excuses_nothing(fault);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_defined_fault_excuses_only_what_it_declares() {
    let harmless = user_defined(Effect::Transparent);
    let held = Recording::of(harmless, "end", Some("undo")).await;
    held.assert_excuses_nothing(harmless);
    let may_exit = Effect::Degraded { exits: &[ANY_EXIT] };
    for effect in [Effect::Degraded { exits: &[] }, Effect::Outage, may_exit] {
        let fault = user_defined(effect);
        for (lasts, heal, is_over) in [
            ("2s", Some("undo"), true),
            ("2s", None, true),
            ("end", Some("undo"), false),
            ("69s", None, false),
            ("end", None, effect != may_exit),
        ] {
            let recording = Recording::of(fault, lasts, heal).await;
            if is_over {
                recording.assert_excuses_nothing(fault);
            } else {
                recording.assert_is_in_effect(fault);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_degrades_its_nodes_during_the_change_and_its_reversal() {
    let fault = nemeses::find("replace-member").unwrap();
    let recording = Recording::of(fault, "10s", None).await;
    let (_, end) = recording.0.last().unwrap();
    let mut degraded = end["effects"].as_array().unwrap().clone();
    degraded.retain(|effect| effect["kind"] == "degraded");
    let nodes = ["n4", "s1"];
    let expected = json!([
        {"kind": "degraded", "nodes": nodes, "from_ns": 1_000_000_000_u64, "until_ns": 1_600_000_000_u64},
        {"kind": "degraded", "nodes": nodes, "from_ns": 11_600_000_000_u64},
    ]);
    assert_eq!(json!(degraded), expected);
}
