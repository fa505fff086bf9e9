//! Tests of fault verification: a fault with no observable effect is recorded as unverified.

use std::sync::Arc;
use std::time::Duration;

use nemeses::{Entry, Step};
use serde_json::json;
use tokio::time::sleep;

use crate::fake::FakeCluster;
use crate::fixture::{Fixture, assert_unverified, outcome};
use crate::support::{raw_fault, simple_fault};

const LIFECYCLE: [(Step, bool); 6] = [
    (Step::Asked, true),
    (Step::Installed, true),
    (Step::Verified, true),
    (Step::Held, true),
    (Step::Healed, true),
    (Step::VerifiedHealed, true),
];

#[tokio::test(start_paused = true)]
async fn each_fault_records_every_lifecycle_step() {
    for (fault, target, resolved) in [
        ("freeze", "leader", "n1"),
        ("kill", "leader", "n1"),
        ("restart", "leader", "n1"),
        ("cut", "isolate", "n1-n2,n1-n3"),
        ("slow", "n2>n3", "n2>n3"),
        ("lossy", "n2-n3", "n2-n3"),
        ("clock", "leader", "n1"),
        ("machine-clock", "leader", "n1"),
    ] {
        let cluster = FakeCluster::new(3, 1);
        let fixture = Fixture::new(&cluster, [simple_fault("5s", fault, target, "4s")]);
        let finished = fixture.run().await;
        assert_eq!(fixture.ledger_steps(1), LIFECYCLE, "{fault}");
        let outcome = outcome(&finished, 1);
        assert!(outcome.landed && outcome.healed, "{outcome:?}");
        assert_eq!(outcome.resolved, resolved);
        let lasted = outcome.end_ns.unwrap() - outcome.begin_ns.unwrap();
        assert!((4_000_000_000..4_500_000_000).contains(&lasted), "{lasted}");
        assert_eq!(
            fixture.events(),
            [
                format!("1 begin {resolved} true true"),
                format!("1 end {resolved} true true")
            ]
        );
        assert!(finished.unhealed.is_empty() && finished.ledger.is_none());
        fixture.assert_restored();
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_leaks_probes_is_unverified() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| {
        misbehavior.leaks.insert((0, 2));
    });
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "cut", "n1-n3", "4s")]);
    let finished = fixture.run().await;
    let outcome = outcome(&finished, 1);
    assert!(!outcome.landed && outcome.healed);
    assert_eq!(outcome.evidence, "3 of 3 probes still passed n1>n3");
    assert_eq!(
        fixture.events(),
        ["1 begin n1-n3 true false", "1 end n1-n3 true false"]
    );
    assert!(fixture.ledger_steps(1).contains(&(Step::Verified, false)));
}

#[tokio::test(start_paused = true)]
async fn latency_without_a_measured_delay_is_unverified() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| {
        misbehavior.no_delay = true;
        misbehavior.leaks.insert((0, 1));
    });
    let faults = vec![
        simple_fault("1s", "slow", "n1-n3", "1s"),
        simple_fault("3s", "cut", "n1>n2", "1s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let finished = fixture.run().await;
    assert!(finished.outcomes.iter().all(|o| !o.landed && o.healed));
    assert_unverified(outcome(&finished, 1), "no probe took at least 100ms");
}

#[tokio::test(start_paused = true)]
async fn latency_is_verified_with_few_requests_to_the_agents() {
    let cluster = FakeCluster::new(3, 0);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "slow", "n1>n3", "1s")]);
    fixture.run().await;
    assert_eq!(fixture.ledger_steps(1), LIFECYCLE);
    let polls = cluster.probe_polls();
    assert!(polls <= 15, "{polls} polls");
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_unverified_if_the_control_link_fails() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| misbehavior.drops_everything = true);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "cut", "n1>n3", "4s")]);
    let finished = fixture.run().await;
    let outcome = outcome(&finished, 1);
    assert_unverified(outcome, "no probe passed the control link n3>n1");
    assert!(!outcome.healed, "healing was not verified: {outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn pause_and_kill_are_unverified_if_the_processes_keep_running() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| {
        (misbehavior.freeze_ignored, misbehavior.kill_ignored) = (true, true)
    });
    let faults = vec![
        simple_fault("1s", "freeze", "n1", "1s"),
        simple_fault("1s", "kill", "n2", "1s"),
    ];
    let fixture = Fixture::new(&cluster, faults);
    let finished = fixture.run().await;
    assert_unverified(outcome(&finished, 1), "is in state S");
    assert_unverified(outcome(&finished, 2), "is alive");
    assert!(
        !outcome(&finished, 2).healed,
        "an old process is still running"
    );
}

#[tokio::test(start_paused = true)]
async fn restart_is_unverified_if_sigterm_is_ignored() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| misbehavior.term_ignored = true);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "restart", "n2", "1s")]);
    let finished = fixture.run().await;
    let outcome = outcome(&finished, 1);
    assert!(!outcome.landed && outcome.healed, "{outcome:?}");
    assert_eq!(
        outcome.evidence,
        "db on n2: did not exit within 5s and was killed"
    );
    assert_eq!(cluster.calls(), ["signal 15 n2", "kill n2", "restart n2"]);
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn clock_verification_detects_a_wrong_or_unrestored_offset() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| misbehavior.clock_error_ns = 5_000_000);
    let back = json!({ "offset": "500ms", "direction": "back" });
    let fixture = Fixture::new(
        &cluster,
        [raw_fault("1s", "clock", "n1", "1s", back.clone())],
    );
    let finished = fixture.run().await;
    assert_unverified(outcome(&finished, 1), "0.505 s behind the true time");
    assert!(outcome(&finished, 1).healed);
    fixture.assert_restored();

    cluster.set_misbehavior(|misbehavior| {
        (misbehavior.clock_error_ns, misbehavior.clock_stays) = (0, true)
    });
    let fixture = Fixture::new(&cluster, [raw_fault("1s", "clock", "n2", "1s", back)]);
    let finished = fixture.run().await;
    assert!(outcome(&finished, 1).landed && !outcome(&finished, 1).healed);
    assert_eq!(finished.unhealed.len(), 1, "{:?}", finished.unhealed);
    assert_eq!(cluster.clock_offset("n2"), Some(-500_000_000));
}

#[tokio::test(start_paused = true)]
async fn a_strobed_clock_jumps_at_the_configured_interval() {
    let cluster = FakeCluster::new(3, 0);
    let params = json!({ "offset": "2s", "every": "300ms" });
    let fixture = Fixture::new(&cluster, [raw_fault("1s", "clock", "n3", "1s", params)]);
    let finished = fixture.run().await;
    assert!(outcome(&finished, 1).landed, "{:?}", outcome(&finished, 1));
    let skew = "skew n3 2000000000";
    assert_eq!(
        cluster.calls(),
        [skew, "skew n3 0", skew, "skew n3 0", "unskew n3"]
    );
    assert_eq!(fixture.ledger_steps(1), LIFECYCLE);
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn host_clock_drift_is_verified_only_at_the_requested_rate() {
    let run = async |cluster: &Arc<FakeCluster>| {
        let params = json!({ "offset": "0s", "drift": 5_000, "direction": "back" });
        let fault = raw_fault("1s", "machine-clock", "n1,n2", "30s", params);
        let fixture = Fixture::new(cluster, [fault]);
        let finished = fixture.run().await;
        fixture.assert_restored();
        outcome(&finished, 1).clone()
    };
    let cluster = FakeCluster::new(3, 0);
    let drifted = run(&cluster).await;
    assert!(drifted.landed && drifted.healed, "{drifted:?}");
    let calls = ["set n1 0 -5000", "set n2 0 -5000", "right n1", "right n2"];
    assert_eq!(cluster.calls(), calls);

    cluster.set_misbehavior(|misbehavior| misbehavior.drift_ignored = true);
    let steady = run(&cluster).await;
    assert!(!steady.landed && steady.healed, "{steady:?}");
    // Another program, such as NTP, has set the clock.
    cluster.set_misbehavior(|misbehavior| {
        (misbehavior.drift_ignored, misbehavior.clock_error_ns) = (false, 5_000_000)
    });
    assert!(!run(&cluster).await.landed);
}

#[tokio::test(start_paused = true)]
async fn a_host_clock_strobes_and_an_unrestored_offset_is_reported() {
    let cluster = FakeCluster::new(3, 0);
    let params = json!({ "offset": "2s", "every": "300ms" });
    let jumping = raw_fault("1s", "machine-clock", "n3", "1s", params);
    let fixture = Fixture::new(&cluster, [jumping]);
    let finished = fixture.run().await;
    assert!(outcome(&finished, 1).landed, "{:?}", outcome(&finished, 1));
    let skew = "set n3 2000000000 0";
    assert_eq!(
        cluster.calls(),
        [skew, "set n3 0 0", skew, "set n3 0 0", "right n3"]
    );
    fixture.assert_restored();

    cluster.set_misbehavior(|misbehavior| misbehavior.clock_stays = true);
    let stepped = simple_fault("1s", "machine-clock", "n3", "1s");
    let finished = Fixture::new(&cluster, [stepped]).run().await;
    assert!(!outcome(&finished, 1).healed);
    assert_eq!(finished.unhealed.len(), 1, "{:?}", finished.unhealed);
}

#[tokio::test(start_paused = true)]
async fn a_begin_event_records_the_installation_time() {
    let cluster = FakeCluster::new(3, 0);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "cut", "n1-n3", "2s")]);
    fixture.run().await;
    let events = fixture.events.lock().unwrap();
    let (reported, begin) = &events[0];
    assert_eq!(begin.since_ns, Some(1_000_000_000));
    assert!(
        *reported > Duration::from_secs(1),
        "it was probed meanwhile"
    );
    assert_eq!(events[1].1.since_ns, None);
}

#[tokio::test(start_paused = true)]
async fn a_failed_installation_is_unverified_and_cleaned_up() {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(|misbehavior| misbehavior.apply_fails = true);
    let fixture = Fixture::new(&cluster, [simple_fault("1s", "cut", "n1-n3", "2s")]);
    let repairs = async {
        sleep(Duration::from_millis(1001)).await;
        cluster.set_misbehavior(|misbehavior| misbehavior.apply_fails = false);
    };
    let (finished, ()) = tokio::join!(fixture.run(), repairs);
    assert!(!outcome(&finished, 1).landed);
    assert!(finished.unhealed.is_empty());
    assert_eq!(
        fixture.events(),
        ["1 begin n1-n3 true false", "1 end n1-n3 true false"]
    );
    fixture.assert_restored();
}

#[tokio::test(start_paused = true)]
async fn each_flap_is_recorded_and_verified() {
    let cluster = FakeCluster::new(3, 0);
    let fixture = Fixture::new(
        &cluster,
        [simple_fault("1s", "cut", "flapping n1-n2", "9s")],
    );
    let finished = fixture.run().await;
    assert!(outcome(&finished, 1).landed && outcome(&finished, 1).healed);
    let flaps: Vec<Entry> = fixture
        .ledger_entries()
        .into_iter()
        .filter(|entry| matches!(entry.step, Step::FlapUp | Step::FlapDown))
        .collect();
    // Down from 1 to 3, up to 4, down to 6, up to 7, down to 9; the rest is too short for another
    // up phase.
    let steps: Vec<(Step, u64)> = flaps
        .iter()
        .map(|entry| (entry.step, entry.t / 1_000_000_000))
        .collect();
    assert_eq!(
        steps,
        [
            (Step::FlapUp, 3),
            (Step::FlapDown, 4),
            (Step::FlapUp, 6),
            (Step::FlapDown, 7)
        ]
    );
    assert!(flaps.iter().all(|entry| entry.ok));
    assert_eq!(cluster.blocked_link_history().len(), 6);
    assert_eq!(fixture.events().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn one_failed_flap_makes_the_fault_unverified() {
    let cluster = FakeCluster::new(3, 0);
    let fixture = Fixture::new(
        &cluster,
        [simple_fault("1s", "cut", "flapping n1-n2", "9s")],
    );
    let leaks = async {
        sleep(Duration::from_millis(3500)).await;
        cluster.set_misbehavior(|misbehavior| {
            misbehavior.leaks.insert((1, 0));
        });
        sleep(Duration::from_secs(1)).await;
        cluster.set_misbehavior(|misbehavior| misbehavior.leaks.clear());
    };
    let (finished, ()) = tokio::join!(fixture.run(), leaks);
    let outcome = outcome(&finished, 1);
    assert_unverified(outcome, "still passed n2>n1");
    assert_eq!(
        fixture.events(),
        ["1 begin n1-n2 true true", "1 end n1-n2 true false"]
    );
}
