//! Tests of periodic faults, of triggers and conditions on operations, and of kills that land
//! inside other faults.

use std::time::Duration;

use nemeses::{
    Every, Occurrences, OpTrigger, OpType, PlannedFault, Step, Timing, Trigger, TriggerEvent, Until,
};
use params::SECOND;
use tokio::time::sleep;

use crate::fake::FakeCluster;
use crate::fixture::{Fixture, assert_unverified, assert_verified_and_healed, outcome, roster};
use crate::support::simple_fault;

fn planned(at: &str, fault: &str, target: &str, lasts: &str) -> PlannedFault {
    let roster = roster(&FakeCluster::new(3, 0));
    let raw = simple_fault(at, fault, target, lasts);
    PlannedFault::resolve(raw, &roster, &Timing::default()).unwrap()
}

fn triggered(fault: &str, on: TriggerEvent, delay_ns: u64) -> PlannedFault {
    let mut planned = planned("1s", fault, "trigger", "2s");
    let series = 0;
    planned.trigger = Some(Trigger {
        on,
        delay_ns,
        series,
    });
    planned
}

/// The whole seconds at which a fault's events were recorded.
fn event_seconds(fixture: &Fixture, id: u64) -> Vec<u64> {
    let events = fixture.events.lock().unwrap();
    let own = events.iter().filter(|(_, event)| event.id == id);
    own.map(|(at, _)| at.as_secs()).collect()
}

/// Acknowledges a write at half past every second, at n2 and at an unknown server in turn.
async fn write_forever(occurrences: &Occurrences) {
    sleep(Duration::from_millis(500)).await;
    for second in 0..u64::MAX {
        let (at_ns, node) = (
            second * SECOND + SECOND / 2,
            (second % 2 == 0).then_some("n2"),
        );
        occurrences.record_operation("read", OpType::Ok, at_ns, Some("n3"));
        occurrences.record_operation("write", OpType::Invoke, at_ns, Some("n3"));
        occurrences.record_operation("write", OpType::Ok, at_ns, node);
        occurrences.record_write(at_ns);
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn occurrences_are_skipped_while_the_fault_or_another_holds_the_target() {
    let cluster = FakeCluster::new(3, 0);
    let mut periodic = planned("1s", "freeze", "n1", "3s");
    periodic.every = Some(Every::new(2 * SECOND, Some(3)));
    let other = planned("4500ms", "kill", "n1", "1s");
    let fixture = Fixture::of_planned(&cluster, vec![periodic, other], None);
    let finished = fixture.run().await;
    assert_verified_and_healed(&finished);
    assert_eq!(event_seconds(&fixture, 1), [1, 4, 7, 10, 11, 14]);
    let evidence = &outcome(&finished, 1).evidence;
    assert!(evidence.starts_with("3 of 3 occurrences were verified, and 1 more skipped"));
    let steps = fixture.ledger_steps(1);
    let count = |step| steps.iter().filter(|entry| entry.0 == step).count();
    assert_eq!((count(Step::Verified), count(Step::Healed)), (3, 1));
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn too_few_occurrences_leave_the_fault_unverified() {
    let mut periodic = planned("1s", "freeze", "n1", "1s");
    periodic.every = Some(Every::new(4 * SECOND, Some(3)));
    let fixture = Fixture::of_planned(&FakeCluster::new(3, 0), vec![periodic], None);
    let finished = fixture.nemesis.run(sleep(Duration::from_secs(8))).await;
    assert_unverified(outcome(&finished, 1), "2 of 3 occurrences");
}

#[tokio::test(start_paused = true)]
async fn operations_start_and_end_a_fault() {
    let on = TriggerEvent::Op(OpTrigger::new("write", OpType::Ok, 2));
    let mut fault = triggered("freeze", on, 0);
    (fault.until, fault.for_ns) = (Some(Until::Writes(3)), Some(60 * SECOND));
    let fixture = Fixture::of_planned(&FakeCluster::new(3, 0), vec![fault], None);
    let finished = fixture
        .nemesis
        .run(write_forever(&fixture.occurrences))
        .await;
    assert_verified_and_healed(&finished);
    assert_eq!(outcome(&finished, 1).resolved, "n2");
    assert_eq!(event_seconds(&fixture, 1), [4, 7]);
}

#[tokio::test(start_paused = true)]
async fn a_triggered_kill_ends_the_fault_on_its_process() {
    for (name, inject) in [("freeze", "freeze n2"), ("clock", "skew n2")] {
        let cluster = FakeCluster::new(3, 0);
        let mut outer = planned("1s", name, "n2", "60s");
        outer.name = Some("outer".to_owned());
        let kill = triggered("kill", TriggerEvent::Start("outer".to_owned()), SECOND);
        let fixture = Fixture::of_planned(&cluster, vec![outer, kill], None);
        assert_verified_and_healed(&fixture.run().await);
        let calls = cluster.calls();
        assert!(calls[0].starts_with(inject), "{calls:?}");
        assert_eq!(calls[1], "kill n2");
        assert_eq!(event_seconds(&fixture, 1), [1, 2]);
        assert_eq!(event_seconds(&fixture, 2), [2, 4]);
        fixture.assert_restored();
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_killed_while_paused_is_restarted_after_a_cancelled_run() {
    let mut outer = planned("1s", "freeze", "n2", "60s");
    outer.name = Some("outer".to_owned());
    let kill = triggered("kill", TriggerEvent::Start("outer".to_owned()), 0);
    let fixture = Fixture::of_planned(&FakeCluster::new(3, 0), vec![outer, kill], None);
    fixture.cancel_after(2).await;
    assert_eq!(fixture.nemesis.heal_all().await, []);
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn a_repetition_skips_the_events_for_which_it_would_be_late() {
    let on = TriggerEvent::Op(OpTrigger::new("write", OpType::Ok, 1));
    let mut fault = triggered("freeze", on, 0);
    fault.for_ns = Some(3 * SECOND);
    let fixture = Fixture::of_planned(&FakeCluster::new(3, 0), vec![fault.clone(), fault], None);
    let finished = fixture
        .nemesis
        .run(write_forever(&fixture.occurrences))
        .await;
    assert_verified_and_healed(&finished);
    assert_eq!(event_seconds(&fixture, 1), [2, 5]);
    assert_eq!(event_seconds(&fixture, 2), [6, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_fault_that_awaits_a_failover_postpones_the_rest_of_the_plan() {
    for (awaits, first, second) in [(true, [1, 9], [11, 12]), (false, [1, 3], [5, 6])] {
        let cluster = FakeCluster::new(3, 0);
        cluster.set_leader(None);
        let mut faults = vec![
            planned("1s", "kill", "n1", "2s"),
            planned("5s", "kill", "n2", "1s"),
        ];
        faults[0].awaits_failover = awaits;
        let fixture = Fixture::of_planned(&cluster, faults, None);
        let election = async {
            sleep(Duration::from_millis(8900)).await;
            cluster.set_leader(Some("n3"));
        };
        assert_verified_and_healed(&tokio::join!(fixture.run(), election).0);
        assert_eq!(
            [1, 2].map(|id| event_seconds(&fixture, id)),
            [first, second]
        );
    }
}
