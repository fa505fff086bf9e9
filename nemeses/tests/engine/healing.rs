//! Tests that faults are healed however a run ends.

use std::time::Duration;

use nemeses::Step;
use serde_json::json;
use tokio::time::sleep;

use crate::fake::FakeCluster;
use crate::fixture::{Fixture, assert_verified_and_healed, outcome};
use crate::support::{raw_fault, simple_fault};

#[tokio::test(start_paused = true)]
async fn clocks_are_restored_when_the_run_is_cancelled() {
    let cluster = FakeCluster::new(3, 1);
    let faults = vec![
        simple_fault("1s", "clock", "all", "60s"),
        simple_fault("1s", "machine-clock", "c1", "60s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    fixture.cancel_after(3).await;
    assert_eq!(cluster.clock_offset("n2"), Some(60_000_000_000));
    assert_eq!(cluster.host_clock_offset("c1"), Some(60_000_000_000));
    assert!(fixture.nemesis.heal_all().await.is_empty());
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn a_service_still_shutting_down_is_restarted_when_the_run_is_cancelled() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| misbehavior.term_ignored = true);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "restart", "n2", "60s")]);
    fixture.cancel_after(3).await;
    assert!(fixture.nemesis.heal_all().await.is_empty());
    assert_eq!(cluster.calls(), ["signal 15 n2", "kill n2", "restart n2"]);
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn overlapping_partitions_are_merged_and_healed_independently() {
    let cluster = FakeCluster::new(3, 0);
    let faults = vec![
        simple_fault("1s", "cut", "n1-n2", "4s"),
        simple_fault("2s", "cut", "n1>n2,n2-n3", "5s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let finished = fixture.run().await;
    assert_verified_and_healed(&finished);
    let all = ["n1>n2", "n2>n1", "n2>n3", "n3>n2"];
    let second = ["n1>n2", "n2>n3", "n3>n2"];
    assert_eq!(
        cluster.blocked_link_history(),
        [&all[..2], &all, &second, &[]]
    );
    let healed = fixture
        .ledger_entries()
        .into_iter()
        .find(|entry| (entry.id, entry.step) == (Some(1), Step::VerifiedHealed));
    let says = healed.unwrap().says;
    assert!(says.contains("1 links are still affected by other faults"));
}

#[tokio::test(start_paused = true)]
async fn a_stopped_run_heals_active_faults_and_injects_no_more() {
    let cluster = FakeCluster::new(5, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "n2", "60s"),
        simple_fault("1s", "cut", "n3-n4", "60s"),
        simple_fault("2s", "kill", "n5", "end"),
        simple_fault("30s", "kill", "n1", "5s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let finished = fixture.nemesis.run(sleep(Duration::from_secs(10))).await;
    assert!(fixture.began.elapsed() < Duration::from_secs(11));
    for id in 1..=3 {
        let outcome = outcome(&finished, id);
        assert!(outcome.landed && outcome.healed, "{outcome:?}");
    }
    assert!(!outcome(&finished, 4).landed);
    assert!(!cluster.calls().contains(&"kill n1".to_owned()));
    assert_eq!(fixture.events().len(), 6);
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn a_fault_without_a_duration_ends_with_the_last_timed_fault() {
    let cluster = FakeCluster::new(3, 0);
    let stays = raw_fault("1s", "kill", "n3", "", json!({ "restart": false }));
    let fixture = Fixture::new(&cluster, [stays, simple_fault("3s", "freeze", "n1", "2s")]);
    let finished = fixture.run().await;
    assert_verified_and_healed(&finished);
    assert_eq!(
        cluster.process_state("n3"),
        None,
        "the service must stay down"
    );
    assert_eq!(
        fixture.events(),
        [
            "1 begin n3 true true",
            "2 begin n1 false true",
            "2 end n1 false true",
            "1 end n3 false true"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn heal_all_undoes_a_cancelled_run_and_is_idempotent() {
    let cluster = FakeCluster::new(3, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "n2", "60s"),
        simple_fault("1s", "cut", "n1-n3", "60s"),
    ];
    let fixture = Fixture::new(&cluster, faults.clone());
    assert!(fixture.nemesis.heal_all().await.is_empty());
    assert_eq!(cluster.calls(), Vec::<String>::new());

    let fixture = Fixture::new(&cluster, faults);
    fixture.cancel_after(5).await;
    assert_eq!(cluster.process_state("n2"), Some('T'));
    assert!(fixture.nemesis.heal_all().await.is_empty());
    fixture.assert_restored();
    assert_eq!(fixture.events().len(), 4, "{:?}", fixture.events());
    let outcomes = fixture.nemesis.outcomes();
    assert!(outcomes.iter().all(|outcome| outcome.healed));
    let calls = cluster.calls();
    assert!(fixture.nemesis.heal_all().await.is_empty());
    assert_eq!(cluster.calls(), calls, "healing again must change nothing");
}

#[tokio::test(start_paused = true)]
async fn failed_heals_are_reported() {
    let cluster = FakeCluster::new(3, 0);
    let faults = vec![
        simple_fault("1s", "freeze", "n2", "2s"),
        simple_fault("1s", "cut", "n1-n3", "2s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let breaks = async {
        sleep(Duration::from_secs(2)).await;
        cluster.set_misbehavior(|misbehavior| {
            (misbehavior.thaw_fails, misbehavior.apply_fails) = (true, true)
        });
    };
    let (finished, ()) = tokio::join!(fixture.run(), breaks);
    let what: Vec<&str> = finished
        .unhealed
        .iter()
        .map(|left| left.what.as_str())
        .collect();
    assert_eq!(what, ["links are not restored", "db on n2 is paused"]);
    assert!(
        finished.outcomes.iter().all(|outcome| !outcome.healed),
        "{:?}",
        finished.outcomes
    );
    cluster.set_misbehavior(|misbehavior| {
        (misbehavior.thaw_fails, misbehavior.apply_fails) = (false, false)
    });
    assert!(fixture.nemesis.heal_all().await.is_empty());
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn faults_without_a_duration_last_until_the_workload_stops() {
    let cluster = FakeCluster::new(3, 0);
    let stays = raw_fault("1s", "kill", "n3", "", json!({ "restart": false }));
    let fixture = Fixture::new(&cluster, [stays, simple_fault("1s", "cut", "n1-n2", "end")]);
    let finished = fixture
        .nemesis
        .run_until(sleep(Duration::from_secs(10)))
        .await;
    assert_verified_and_healed(&finished);
    for id in [1, 2] {
        assert!(outcome(&finished, id).end_ns >= Some(10_000_000_000));
    }
}
