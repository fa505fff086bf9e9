//! Tests faults on real clusters, using namespaces, processes and network frames on this host. Each
//! fault's evidence is compared with what a service on the nodes observes. The test binary also
//! acts as sandbox and agent, so it has its own `main`.

mod peer;
#[path = "../support/mod.rs"]
mod support;
mod testbed;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use cluster::{Exit, NodeEventKind};
use libtest_mimic::{Arguments, Trial};
use nemeses::Step;
use serde_json::json;

use support::{raw_fault, simple_fault};
use testbed::Testbed;

fn main() -> ExitCode {
    if let Some(code) = cluster::dispatch() {
        return code;
    }
    if peer::dispatch() {
        return ExitCode::SUCCESS;
    }
    let mut args = Arguments::from_args();
    // Concurrent clusters would slow each other down on a small host.
    args.test_threads = Some(1);
    let trials = tests().into_iter().map(|(name, test)| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    });
    libtest_mimic::run(&args, trials.collect()).exit_code()
}

macro_rules! tests {
    ($($test:ident,)*) => { vec![$((stringify!($test), || testbed::run($test())),)*] };
}

fn tests() -> Vec<(&'static str, fn())> {
    tests![
        a_paused_process_stops_and_resumes,
        a_killed_service_restarts_as_a_new_process,
        one_program_of_a_service_can_be_paused_or_killed,
        a_restarted_service_exits_on_sigterm_and_starts_again,
        clock_skew_affects_only_the_target_process,
        a_client_can_be_the_target,
        every_partition_shape_blocks_exactly_its_links,
        latency_and_packet_loss_are_verified,
        links_with_seconds_of_latency_heal_immediately,
        a_flapping_link_is_blocked_and_restored_repeatedly,
        a_stopped_run_heals_all_faults,
        a_cancelled_run_is_healed,
    ]
}

async fn a_paused_process_stops_and_resumes() {
    let testbed = Testbed::new(3, 0).await;
    let fixture = testbed.fixture(vec![simple_fault("0ms", "freeze", "leader", "60s")]);
    let (finished, ticks) = fixture
        .run_and_inspect(async |testbed: &Testbed| {
            let before = testbed.tick_count("n1").await;
            tokio::time::sleep(Duration::from_millis(300)).await;
            (before, testbed.tick_count("n1").await)
        })
        .await;
    testbed::assert_verified_and_healed(&finished);
    assert_eq!(ticks.0, ticks.1, "it ran while it was frozen");
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn a_killed_service_restarts_as_a_new_process() {
    let testbed = Testbed::new(3, 0).await;
    let before = testbed.node("n2").processes("peer").await.unwrap();
    let fixture = testbed.fixture(vec![simple_fault("0ms", "kill", "n2", "60s")]);
    let (finished, during) = fixture
        .run_and_inspect(async |testbed: &Testbed| {
            testbed.node("n2").processes("peer").await.unwrap()
        })
        .await;
    testbed::assert_verified_and_healed(&finished);
    assert_eq!(during, []);
    let after = testbed.node("n2").processes("peer").await.unwrap();
    assert_eq!(after.len(), 1);
    assert_ne!(
        (before[0].pid, before[0].start_time),
        (after[0].pid, after[0].start_time)
    );
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn one_program_of_a_service_can_be_paused_or_killed() {
    let testbed = Testbed::new(1, 0).await;
    let node = testbed.node("n1");
    node.stop("peer").await.unwrap();
    let mut both = peer::service(node, std::slice::from_ref(node));
    let alone = both.argv.join(" ");
    let peer = Path::new(&both.argv[0]).file_name().unwrap().to_owned();
    both.argv = ["/bin/sh", "-c", &format!("sleep 1000 & exec {alone}")]
        .map(str::to_owned)
        .into();
    node.start(&both).await.unwrap();
    testbed.wait_until_connected().await;

    let part = |command| json!({ "command": command });
    let fixture = testbed.fixture(vec![raw_fault("0ms", "freeze", "n1", "60s", part("sleep"))]);
    let (finished, asleep) = fixture
        .run_and_inspect(async |testbed: &Testbed| {
            // The other program keeps ticking.
            testbed.wait_until_connected().await;
            testbed.node("n1").processes("peer/sleep").await.unwrap()
        })
        .await;
    testbed::assert_verified_and_healed(&finished);
    assert_eq!((asleep.len(), asleep[0].state), (1, 'T'));

    let peer = peer.to_str().unwrap();
    let fixture = testbed.fixture(vec![raw_fault("0ms", "kill", "n1", "60s", part(peer))]);
    let (finished, left) = fixture
        .run_and_inspect(async |testbed: &Testbed| {
            testbed.node("n1").processes("peer").await.unwrap()
        })
        .await;
    testbed::assert_verified_and_healed(&finished);
    let left: Vec<&str> = left.iter().map(|left| left.command.as_str()).collect();
    assert_eq!(left, ["sleep"]);
    testbed.wait_until_connected().await;

    let fixture = testbed.fixture(vec![raw_fault("0ms", "freeze", "n1", "1s", part("nobody"))]);
    let outcome = fixture.run().await.outcomes.remove(0);
    assert!(!outcome.landed);
    assert!(
        outcome
            .evidence
            .contains("`nobody` is not running on n1 (running:"),
        "{outcome:?}"
    );
    testbed.destroy().await;
}

async fn a_restarted_service_exits_on_sigterm_and_starts_again() {
    let testbed = Testbed::new(3, 0).await;
    let mut events = testbed.events();
    let before = testbed.node("n2").processes("peer").await.unwrap();
    let fixture = testbed.fixture(vec![simple_fault("0ms", "restart", "n2", "200ms")]);
    testbed::assert_verified_and_healed(&fixture.run().await);
    let exit = loop {
        let event = events.next().await.expect("an exit");
        if let NodeEventKind::ServiceExit { exit, .. } = event.kind {
            break (event.node, exit);
        }
    };
    assert_eq!(exit, ("n2".to_owned(), Exit::Signal(15)));
    let after = testbed.node("n2").processes("peer").await.unwrap();
    assert_ne!(before[0].pid, after[0].pid);
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn clock_skew_affects_only_the_target_process() {
    let testbed = Testbed::new(3, 0).await;
    for (direction, sign) in [("forward", 1), ("back", -1)] {
        let params = json!({ "offset": "1h", "direction": direction });
        let fixture = testbed.fixture(vec![raw_fault("0ms", "clock", "leader", "60s", params)]);
        let (finished, ahead) = fixture
            .run_and_inspect(async |testbed: &Testbed| {
                testbed.wait_until_connected().await;
                (
                    testbed.clock_offset_minutes("n1").await,
                    testbed.clock_offset_minutes("n2").await,
                )
            })
            .await;
        testbed::assert_verified_and_healed(&finished);
        fixture.print_step_durations("clock");
        assert_eq!(ahead, (sign * 60, 0));
        testbed.wait_until_connected().await;
        assert_eq!(testbed.clock_offset_minutes("n1").await, 0);
    }
    let every = json!({ "offset": "1h", "every": "100ms" });
    let fixture = testbed.fixture(vec![raw_fault("0ms", "clock", "all", "1s", every)]);
    testbed::assert_verified_and_healed(&fixture.run().await);
    testbed.destroy().await;
}

async fn a_client_can_be_the_target() {
    let testbed = Testbed::new(3, 1).await;
    let freeze = simple_fault("0ms", "freeze", "holder", "400ms");
    let gone = raw_fault("1s", "kill", "clients", "", json!({ "restart": false }));
    let fixture = testbed.fixture(vec![freeze, gone]);
    let finished = fixture.run().await;
    testbed::assert_verified_and_healed(&finished);
    assert_eq!(testbed.node("c1").processes("peer").await.unwrap(), []);
    testbed.destroy().await;
}

async fn every_partition_shape_blocks_exactly_its_links() {
    let testbed = Testbed::new(5, 1).await;
    for target in [
        "halves",
        "isolate",
        "majority-ring",
        "bridge",
        "partial",
        "one-way",
        "leader-minority",
        "n1>n2",
        "n4-leader",
        "holder",
        "n2,n3",
    ] {
        testbed.wait_until_connected().await;
        let fixture = testbed.fixture(vec![simple_fault("0ms", "cut", target, "60s")]);
        let (finished, silent) = fixture.run_and_inspect(Testbed::silent_links).await;
        testbed::assert_verified_and_healed(&finished);
        assert_eq!(
            silent,
            testbed::directed_links(&finished.outcomes[0].resolved),
            "{target}"
        );
        fixture.print_step_durations(target);
    }
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn latency_and_packet_loss_are_verified() {
    let testbed = Testbed::new(3, 0).await;
    let slow = raw_fault(
        "0ms",
        "slow",
        "n1-n2",
        "500ms",
        json!({ "delay": "60ms", "jitter": "10ms" }),
    );
    let lossy = raw_fault("0ms", "lossy", "n2-n3", "500ms", json!({ "loss": 0.3 }));
    let both = raw_fault("0ms", "lossy", "n1>n2", "500ms", json!({ "loss": 0.5 }));
    let fixture = testbed.fixture(vec![slow, lossy]);
    testbed::assert_verified_and_healed(&fixture.run().await);
    fixture.print_step_durations("slow and lossy");
    testbed::assert_verified_and_healed(&testbed.fixture(vec![both]).run().await);
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn links_with_seconds_of_latency_heal_immediately() {
    let testbed = Testbed::new(3, 0).await;
    let delay = json!({ "delay": "3s" });
    let fixture = testbed.fixture(vec![raw_fault("0ms", "slow", "isolate", "1ms", delay)]);
    testbed::assert_verified_and_healed(&fixture.run().await);
    fixture.print_step_durations("seconds slow");
    testbed.destroy().await;
}

async fn a_flapping_link_is_blocked_and_restored_repeatedly() {
    let testbed = Testbed::new(3, 0).await;
    let times = json!({ "down": "300ms", "up": "200ms" });
    let fixture = testbed.fixture(vec![raw_fault(
        "0ms",
        "cut",
        "flapping n1-n3",
        "1500ms",
        times,
    )]);
    let finished = fixture.run().await;
    testbed::assert_verified_and_healed(&finished);
    let flaps = fixture
        .ledger_entries()
        .into_iter()
        .filter(|entry| entry.step == Step::FlapUp)
        .count();
    assert!(flaps >= 2, "{flaps}");
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn a_stopped_run_heals_all_faults() {
    let testbed = Testbed::new(5, 0).await;
    let fixture = testbed.fixture(vec![
        simple_fault("0ms", "freeze", "n2", "60s"),
        simple_fault("50ms", "cut", "n3-n4", "60s"),
        simple_fault("100ms", "cut", "halves", "60s"),
        simple_fault("150ms", "kill", "n5", "60s"),
        simple_fault("150ms", "clock", "n1", "60s"),
    ]);
    let finished = fixture
        .run_until(tokio::time::sleep(Duration::from_secs(1)))
        .await;
    testbed::assert_verified_and_healed(&finished);
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}

async fn a_cancelled_run_is_healed() {
    let testbed = Testbed::new(3, 0).await;
    let fixture = testbed.fixture(vec![
        simple_fault("0ms", "freeze", "n2", "60s"),
        simple_fault("0ms", "cut", "n1-n3", "60s"),
        simple_fault("0ms", "kill", "n3", "60s"),
    ]);
    tokio::select! {
        _ = fixture.run() => panic!("the faults last a minute"),
        () = tokio::time::sleep(Duration::from_secs(1)) => {}
    }
    assert_eq!(fixture.nemesis.heal_all().await, []);
    testbed.wait_until_connected().await;
    testbed.destroy().await;
}
