//! Tests of target resolution, scheduling and overlapping faults.

use std::time::Duration;

use nemeses::{FaultOutcome, NemesisOutcome, Step};
use serde_json::json;
use tokio::time::sleep;

use crate::fake::FakeCluster;
use crate::fixture::{Fixture, assert_unverified, assert_verified_and_healed, outcome};
use crate::support::{raw_fault, simple_fault};

#[tokio::test(start_paused = true)]
async fn an_unresolved_target_times_out_with_a_reason() {
    let cluster = FakeCluster::new(3, 1);
    let fixture = Fixture::new(
        &cluster,
        [
            simple_fault("1s", "freeze", "holder", "1s"),
            raw_fault("1s", "freeze", "holder", "1s", json!({ "wait": "10s" })),
        ],
    );
    let appears = async {
        sleep(Duration::from_secs(6)).await;
        cluster.set_holder(Some("c1"));
    };
    let (finished, ()) = tokio::join!(fixture.run(), appears);
    let missed = outcome(&finished, 1);
    assert_unverified(missed, "no client is known to hold the lock");
    assert!(missed.healed);
    assert!(fixture.ledger_steps(1).contains(&(Step::NotLanded, false)));
    assert_eq!(
        fixture.events()[..2],
        ["1 begin holder true false", "1 end holder true false"]
    );
    let hit = outcome(&finished, 2);
    assert!(hit.landed && hit.resolved == "c1", "{hit:?}");
}

#[tokio::test(start_paused = true)]
async fn roles_are_resolved_at_injection_time() {
    let cluster = FakeCluster::new(3, 0);
    let fixture = Fixture::new(
        &cluster,
        [
            simple_fault("1s", "cut", "n1-leader", "1s"),
            simple_fault("5s", "cut", "leader>n1", "1s"),
        ],
    );
    let change = async {
        sleep(Duration::from_millis(1500)).await;
        cluster.set_leader(Some("n3"));
    };
    let (finished, ()) = tokio::join!(fixture.run(), change);
    assert_eq!(
        outcome(&finished, 1).resolved,
        "n1-n3",
        "n1 was the leader until then"
    );
    assert_eq!(outcome(&finished, 2).resolved, "n3>n1");
}

#[tokio::test(start_paused = true)]
async fn faults_on_the_same_process_run_sequentially() {
    let cluster = FakeCluster::new(3, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "n2", "3s"),
        simple_fault("2s", "kill", "n2", "1s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let finished = fixture.run().await;
    assert_verified_and_healed(&finished);
    assert_eq!(
        cluster.calls(),
        ["freeze n2", "thaw n2", "kill n2", "restart n2"]
    );
    assert_eq!(fixture.ledger_steps(2)[1], (Step::Postponed, true));
}

#[tokio::test(start_paused = true)]
async fn faults_that_would_exceed_max_harmed_are_postponed() {
    let cluster = FakeCluster::new(5, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "minority", "3s"),
        simple_fault("2s", "cut", "isolate", "1s"),
        simple_fault("2s", "kill", "one", "1s"),
    ];
    let fixture = Fixture::with_max_harmed(&cluster, faults, Some(2));
    let finished = fixture.run().await;
    assert_verified_and_healed(&finished);
    let events = fixture.events();
    assert!(events.iter().all(|event| event.contains("true true")));
    assert!((2..=3).any(|id| fixture.ledger_steps(id).contains(&(Step::Postponed, true))));
}

#[tokio::test(start_paused = true)]
async fn events_report_a_lost_majority() {
    let cluster = FakeCluster::new(3, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "n1", "6s"),
        simple_fault("2s", "cut", "n2>n3", "2s"),
        simple_fault("6s", "cut", "n1-n2", "500ms"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    fixture.run().await;
    assert_eq!(
        fixture.events(),
        [
            "1 begin n1 true true",
            "2 begin n2>n3 false true",
            "2 end n2>n3 false true",
            "3 begin n1-n2 true true",
            "3 end n1-n2 true true",
            "1 end n1 false true",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn clients_can_be_restricted_to_one_side_of_a_partition() {
    let cluster = FakeCluster::new(3, 2);
    let side = |side: &str| json!({ "clients": side });
    let fixture = Fixture::new(
        &cluster,
        [
            raw_fault("1s", "cut", "isolate", "1s", side("with-minority")),
            raw_fault("5s", "cut", "isolate", "1s", side("with-majority")),
            simple_fault("9s", "cut", "c1", "1s"),
        ],
    );
    let finished = fixture.run().await;
    let resolved = |id| outcome(&finished, id).resolved.clone();
    assert_eq!(resolved(1), "c1-n2,c1-n3,c2-n2,c2-n3,n1-n2,n1-n3");
    assert_eq!(resolved(2), "c1-n1,c2-n1,n1-n2,n1-n3");
    assert_eq!(resolved(3), "c1-n1,c1-n2,c1-n3");
    assert_verified_and_healed(&finished);
}

#[tokio::test(start_paused = true)]
async fn a_resolved_target_can_be_replayed_as_a_target() {
    let cluster = FakeCluster::new(5, 1);
    cluster.set_holder(Some("c1"));
    let faults = vec![
        raw_fault(
            "1s",
            "cut",
            "halves",
            "2s",
            json!({ "clients": "with-minority" }),
        ),
        simple_fault("5s", "cut", "flapping", "4s"),
        simple_fault("12s", "freeze", "minority", "2s"),
        simple_fault("15s", "kill", "holder", "1s"),
        raw_fault("16s", "kill", "one", "", json!({ "restart": false })),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let first = fixture.run().await;
    assert!(
        first.outcomes.iter().all(|outcome| outcome.landed),
        "{:?}",
        first.outcomes
    );
    let named = first.outcomes.iter().map(|outcome| {
        let at = format!("{}ns", outcome.begin_ns.unwrap());
        simple_fault(&at, &outcome.fault, &outcome.resolved, "1s")
    });
    let second = Fixture::new(&FakeCluster::new(5, 1), named);
    let second = second.run().await;
    let hits = |finished: &NemesisOutcome| -> Vec<(String, String)> {
        let hit = |o: &FaultOutcome| (o.fault.clone(), o.resolved.clone());
        finished.outcomes.iter().map(hit).collect()
    };
    assert_eq!(hits(&first), hits(&second));
}
