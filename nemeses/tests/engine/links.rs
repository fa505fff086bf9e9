//! Tests of link faults, with and without ports, on networks that work and that are broken.

use nemeses::{FaultOutcome, PlannedFault, Timing};
use serde_json::json;

use crate::fake::{FakeCluster, Misbehavior};
use crate::fixture::{Fixture, assert_unverified, assert_verified_and_healed, outcome, roster};
use crate::support::{raw_fault, simple_fault};

/// Each link fault, with its verification error when it has no effect.
const FAULTS: [(&str, &str); 6] = [
    ("cut", "still passed"),
    ("slow", "no probe took at least"),
    ("lossy", "none of 100 probes was lost"),
    ("duplicate", "no probes arrived twice"),
    ("reorder", "no probes arrived out of order"),
    ("bandwidth", "no probes arrived at the limited rate"),
];

async fn inject_link_fault(fault: &str, port: &str, defect: fn(&mut Misbehavior)) -> FaultOutcome {
    let cluster = FakeCluster::new(3, 0);
    cluster.set_misbehavior(defect);
    let fault = raw_fault("1s", fault, "n1-n2", "4s", json!({ "port": port }));
    let mut finished = Fixture::new(&cluster, [fault]).run().await;
    finished.outcomes.remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_link_fault_is_verified_only_if_it_has_an_effect() {
    for (fault, reason) in FAULTS {
        for port in ["", "80,81"] {
            let working = inject_link_fault(fault, port, |_| {}).await;
            assert!(working.landed && working.healed, "{working:?}");
            let broken =
                inject_link_fault(fault, port, |misbehavior| misbehavior.ignores_matrix = true)
                    .await;
            assert_unverified(&broken, reason);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_kill_cuts_every_link_of_its_node_and_verifies_that() {
    let silent_kill = || raw_fault("1s", "kill", "n1", "4s", json!({ "silent": true }));
    let cluster = FakeCluster::new(2, 1);
    let fixture = Fixture::new(&cluster, [silent_kill()]);
    assert_verified_and_healed(&fixture.run().await);
    fixture.assert_restored();
    assert_eq!(
        cluster.calls(),
        [
            "apply n1>n2 n1>c1 n2>n1 c1>n1",
            "kill n1",
            "apply ",
            "restart n1"
        ]
    );

    let leaky = FakeCluster::new(2, 1);
    leaky.set_misbehavior(|misbehavior| misbehavior.ignores_matrix = true);
    let finished = Fixture::new(&leaky, [silent_kill()]).run().await;
    assert_unverified(outcome(&finished, 1), "still passed");
}

#[tokio::test(start_paused = true)]
async fn a_fault_that_affects_other_ports_is_not_verified() {
    for (fault, _) in FAULTS {
        let broken =
            inject_link_fault(fault, "80", |misbehavior| misbehavior.sees_port = Some(80)).await;
        assert_unverified(&broken, "other ports: probes are impaired");
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_fault_that_persists_is_reported_as_unhealed() {
    for fault in ["cut", "duplicate", "reorder", "bandwidth"] {
        let stuck =
            inject_link_fault(fault, "80", |misbehavior| misbehavior.matrix_stays = true).await;
        assert!(stuck.landed && !stuck.healed, "{stuck:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn blocking_one_port_does_not_mask_other_faults() {
    for (fault, _) in FAULTS {
        let faults = vec![
            raw_fault("1s", "cut", "n1-n2", "6s", json!({ "port": "80" })),
            raw_fault("2s", fault, "n1-n2", "1s", json!({ "port": "81" })),
            simple_fault("5s", fault, "n1-n2", "6s"),
        ];
        let fixture = Fixture::new(&FakeCluster::new(3, 0), faults);
        assert_verified_and_healed(&fixture.run().await);
    }
}

#[tokio::test(start_paused = true)]
async fn blocked_ports_and_bandwidth_limits_are_reported_as_majority_loss() {
    for (fault, port) in [("cut", "80"), ("bandwidth", "")] {
        let fault = raw_fault("1s", fault, "isolate", "4s", json!({ "port": port }));
        let fixture = Fixture::new(&FakeCluster::new(3, 0), vec![fault]);
        assert!(outcome(&fixture.run().await, 1).landed);
        let begin = fixture.events.lock().unwrap()[0].1.value();
        assert_eq!(begin["links"], "impaired");
        assert_eq!(begin["majority"], false);
    }
}

#[test]
fn blocking_one_port_is_not_a_partition() {
    let roster = roster(&FakeCluster::new(3, 2));
    for (port, is_partition) in [("", true), ("80", false)] {
        let cut = |target| {
            let raw = raw_fault("1s", "cut", target, "4s", json!({ "port": port }));
            PlannedFault::resolve(raw, &roster, &Timing::default()).unwrap()
        };
        assert_eq!(cut("isolate").isolates_server(), is_partition);
        assert_eq!(cut("holder").silences_holder(), is_partition);
    }
}

#[tokio::test(start_paused = true)]
async fn a_verified_fault_stays_verified_when_another_masks_it() {
    for (fault, _) in FAULTS {
        for mask in ["cut", "lossy", "freeze", "kill"] {
            let params = match mask {
                "lossy" => json!({ "loss": 0.999 }),
                _ => json!({}),
            };
            let faults = vec![
                simple_fault("1s", fault, "n2", "6s"),
                raw_fault("5s", mask, "n2", "9s", params),
            ];
            let finished = Fixture::new(&FakeCluster::new(3, 0), faults).run().await;
            let first = outcome(&finished, 1);
            assert!(first.landed && first.healed, "under {mask}: {first:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fault_that_is_masked_throughout_is_not_verified() {
    let faults = vec![
        simple_fault("1s", "cut", "n2", "9s"),
        simple_fault("2s", "slow", "n2", "2s"),
    ];
    let finished = Fixture::new(&FakeCluster::new(3, 0), faults).run().await;
    assert_unverified(outcome(&finished, 2), "other faults cut all its links");
}
