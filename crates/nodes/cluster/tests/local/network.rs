//! Tests of frame forwarding and network faults in the switch.

use std::time::Duration;

use cluster::clock::monotonic_ns;
use cluster::{LinkPolicy, Pipe};

use crate::support::{TestCluster, helper_program_service, read_to_end, wait_for_exit, wait_until};

/// Sends probes over a link and returns how many arrived. It waits until the switch has processed
/// all of them and the agent has counted those that passed.
async fn count_delivered_probes(env: &TestCluster, from: &str, to: &str, count: u64) -> u64 {
    let (from, to) = (env.node(from), env.node(to));
    let counters = || async { *env.counters().await.at(from.index(), to.index()) };
    let before = counters().await;
    let nonce = monotonic_ns();
    from.send_probe(to.addr(), nonce, count as u32)
        .await
        .expect("sent");
    wait_until("the switch counters", || async {
        let now = counters().await;
        now.delivered + now.dropped == before.delivered + before.dropped + count
    })
    .await;
    let passed = counters().await.delivered - before.delivered;
    wait_until("the delivered probes", || async {
        to.probe_count(nonce).await.expect("a count") >= passed
    })
    .await;
    to.probe_count(nonce).await.expect("a count")
}

impl TestCluster {
    async fn counters(&self) -> cluster::LinkCounters {
        self.cluster.network().counters().await.expect("counters")
    }

    /// Applies a matrix that impairs only these links.
    pub(crate) async fn set_link_policies(
        &self,
        links: &[(&str, &str, LinkPolicy)],
    ) -> cluster::Applied {
        let network = self.cluster.network();
        let mut matrix = network.clear_matrix();
        for (from, to, policy) in links {
            matrix.set(from, to, *policy).expect("a link");
        }
        network.apply(&matrix).await.expect("applied")
    }

    /// Waits until the switch is delaying `count` frames from n1 to n2.
    async fn wait_for_delayed_frames(&self, count: u64) {
        wait_until("the frames", || async {
            self.counters().await.at(0, 1).held == count
        })
        .await;
    }

    /// Asserts how many of ten probes arrive over each link of three nodes.
    async fn assert_probe_arrivals(&self, expected: [[u64; 3]; 3]) {
        let names = ["n1", "n2", "n3"];
        let mut arrived = [[0; 3]; 3];
        for (at, from) in names.iter().enumerate() {
            for (to_at, to) in names.iter().enumerate().filter(|(to_at, _)| *to_at != at) {
                arrived[at][to_at] = count_delivered_probes(self, from, to, 10).await;
            }
        }
        assert_eq!(arrived, expected);
    }
}

pub(crate) async fn partitions_affect_only_their_direction(env: &TestCluster) {
    env.assert_probe_arrivals([[0, 10, 10], [10, 0, 10], [10, 10, 0]])
        .await;
    let first = env
        .set_link_policies(&[("n1", "n2", LinkPolicy::CUT)])
        .await;
    env.assert_probe_arrivals([[0, 0, 10], [10, 0, 10], [10, 10, 0]])
        .await;
    let cut = LinkPolicy::CUT;
    let second = env
        .set_link_policies(&[("n1", "n3", cut), ("n3", "n1", cut)])
        .await;
    env.assert_probe_arrivals([[0, 10, 0], [10, 0, 10], [0, 10, 0]])
        .await;
    let healed = env.set_link_policies(&[]).await;
    env.assert_probe_arrivals([[0, 10, 10], [10, 0, 10], [10, 10, 0]])
        .await;
    let generations = [first, second, healed].map(|applied| applied.generation);
    assert_eq!(generations, [1, 2, 3]);
    assert!(first.at_ns < second.at_ns && second.at_ns < healed.at_ns);

    let counters = env.counters().await;
    let at = |from, to| {
        let link = counters.at(from, to);
        (link.delivered, link.dropped)
    };
    assert_eq!((at(0, 1), at(1, 0)), ((30, 10), (40, 0)));
    assert_eq!((at(0, 2), at(2, 0)), ((30, 10), (30, 10)));
    assert_eq!(counters.overruns, [0, 0, 0]);
}

async fn read_line(pipe: &mut Pipe) -> String {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") {
        let chunk = pipe.stdout.read().await.expect("a line before the end");
        line.extend_from_slice(&chunk);
    }
    String::from_utf8(line).expect("text").trim_end().to_owned()
}

/// Spawns a test program and waits until it prints `ready`.
async fn spawn_and_await_ready(env: &TestCluster, node: &str, argv: &[&str]) -> Pipe {
    let mut pipe = env
        .node(node)
        .spawn(&helper_program_service(argv))
        .await
        .expect("spawned");
    assert_eq!(read_line(&mut pipe).await, "ready");
    pipe
}

/// Closes a program's input and parses the count that it prints.
async fn close_stdin_and_read_count(pipe: Pipe) -> u64 {
    drop(pipe.stdin);
    let output = read_to_end(pipe.stdout).await;
    output.trim().parse().expect("a number")
}

pub(crate) async fn multicast_and_broadcast_obey_per_link_policies(env: &TestCluster) {
    env.set_link_policies(&[("n1", "n3", LinkPolicy::CUT)])
        .await;
    let reached = spawn_and_await_ready(env, "n2", &["count"]).await;
    let cut_off = spawn_and_await_ready(env, "n3", &["count"]).await;
    // Every host is a member of this group.
    let sender = spawn_and_await_ready(env, "n1", &["blast", "224.0.0.1"]).await;
    let network = env.cluster.network();
    wait_until("multicast on both links", || async {
        let traffic = network.traffic().await.expect("counts").expect("a switch");
        traffic.at(0, 1).sent() > 1000 && traffic.at(0, 2).affected(&LinkPolicy::CUT) > 1000
    })
    .await;
    close_stdin_and_read_count(sender).await;
    assert!(close_stdin_and_read_count(reached).await > 0);
    assert_eq!(close_stdin_and_read_count(cut_off).await, 0);

    // No node has this address, so n2 broadcasts an ARP request.
    let unused = "10.9.0.200".parse().expect("an address");
    env.node("n2").send_probe(unused, 1, 1).await.expect("sent");
    wait_until("the ARP request", || async {
        let counters = network.counters().await.expect("counters");
        counters.at(1, 0).delivered > 0 && counters.at(1, 2).delivered > 0
    })
    .await;
}

pub(crate) async fn link_matrix_is_replaced_atomically(env: &TestCluster) {
    let [n2, n3] = ["n2", "n3"].map(|name| env.node(name).addr().to_string());
    let cut = LinkPolicy::CUT;
    // Both matrices partition n1 > n3; the other listed links change with every swap.
    let isolated = [
        ("n1", "n3", cut),
        ("n1", "n2", cut),
        ("n2", "n3", cut),
        ("n3", "n1", cut),
    ];
    let partial = [("n1", "n3", cut), ("n2", "n1", cut)];
    env.set_link_policies(&isolated).await;
    let leaked = spawn_and_await_ready(env, "n3", &["count"]).await;
    let passed = spawn_and_await_ready(env, "n2", &["count"]).await;
    let into_cut = spawn_and_await_ready(env, "n1", &["blast", &n3]).await;
    let mut other = helper_program_service(&["blast", &n2]);
    other.name = "other".to_owned();
    let mut into_flapping = env.node("n1").spawn(&other).await.expect("spawned");
    assert_eq!(read_line(&mut into_flapping).await, "ready");
    let began_ns = monotonic_ns();
    let mut swaps = 0;
    while swaps < 1000 || monotonic_ns() - began_ns < 1_000_000_000 {
        env.set_link_policies(&isolated).await;
        env.set_link_policies(&partial).await;
        swaps += 2;
    }
    let sent = close_stdin_and_read_count(into_cut).await;
    let flapped = close_stdin_and_read_count(into_flapping).await;
    assert!(sent.min(flapped) > 1000, "too few: {sent} and {flapped}");
    let leaked = close_stdin_and_read_count(leaked).await;
    let passed = close_stdin_and_read_count(passed).await;
    assert_eq!(leaked, 0, "of {sent}");
    assert!(passed > 0 && passed < flapped, "{passed} of {flapped}");
}

/// Round trips as `(number, microseconds)`, in order of arrival.
async fn measure_round_trips(env: &TestCluster, count: u64, gap_ms: u64) -> Vec<(u64, u64)> {
    let to = env.node("n2").addr().to_string();
    let spec = helper_program_service(&["ping", &to, &count.to_string(), &gap_ms.to_string()]);
    let mut pipe = env.node("n1").spawn(&spec).await.expect("spawned");
    let round_trips = read_line(&mut pipe).await;
    assert!(pipe.stdout.read().await.is_none());
    wait_for_exit(env.node("n1"), &spec.name).await;
    let parse = |text: &str| text.parse().expect("a number");
    let pair = |word: &str| {
        let (number, rtt_us) = word.split_once(':').expect("a pair");
        (parse(number), parse(rtt_us))
    };
    round_trips.split_ascii_whitespace().map(pair).collect()
}

pub(crate) async fn delay_and_jitter_stay_in_bounds_and_in_order(env: &TestCluster) {
    let _echo = spawn_and_await_ready(env, "n2", &["echo"]).await;
    let delay = delay_policy(Duration::from_millis(30));
    env.set_link_policies(&[("n1", "n2", delay), ("n2", "n1", delay)])
        .await;
    let round_trips = measure_round_trips(env, 30, 20).await;
    assert_eq!(round_trips.len(), 30);
    let (least, _) = rtt_range_us(&round_trips);
    assert!((60_000..75_000).contains(&least), "{round_trips:?}");

    // One-way delay with jitter: at least delay minus jitter, and still in order.
    let jitter = LinkPolicy {
        jitter: Duration::from_millis(20),
        ..delay
    };
    env.set_link_policies(&[("n1", "n2", jitter)]).await;
    let round_trips = measure_round_trips(env, 200, 0).await;
    assert_eq!(round_trips.len(), 200);
    assert!(
        round_trips.is_sorted_by_key(|&(number, _)| number),
        "out of order: {round_trips:?}"
    );
    let (least, most) = rtt_range_us(&round_trips);
    assert!(
        least >= 10_000,
        "{least} us is less than delay minus jitter"
    );
    assert!(
        most >= 45_000,
        "200 draws of up to 50 ms have a maximum above 45, not {most} us"
    );
}

pub(crate) async fn loss_matches_its_probability_and_is_repeatable() {
    let mut lost = Vec::new();
    for _ in 0..2 {
        let env = TestCluster::new(2).await;
        let loss = LinkPolicy {
            loss: 0.2,
            ..LinkPolicy::CLEAR
        };
        env.set_link_policies(&[("n1", "n2", loss)]).await;
        let mut arrived = 0;
        for _ in 0..50 {
            arrived += count_delivered_probes(&env, "n1", "n2", 100).await;
        }
        lost.push(5000 - arrived);
        env.destroy().await;
    }
    // Five standard deviations of a binomial distribution with n = 5000, p = 0.2.
    assert!(lost[0].abs_diff(1000) < 142, "{lost:?}");
    assert_eq!(lost[0], lost[1], "the same seed must lose the same frames");
}

pub(crate) async fn partition_drops_frames_in_flight(env: &TestCluster) {
    let delay = Duration::from_secs(1);
    let slow = delay_policy(delay);
    env.set_link_policies(&[("n1", "n2", slow)]).await;
    let (n1, n2) = (env.node("n1"), env.node("n2"));
    let sent_ns = monotonic_ns();
    n1.send_probe(n2.addr(), 1, 10).await.expect("sent");
    env.wait_for_delayed_frames(10).await;
    env.set_link_policies(&[("n1", "n2", LinkPolicy::CUT)])
        .await;
    wait_until("the drop", || async {
        env.counters().await.at(0, 1).dropped == 10
    })
    .await;
    let took = Duration::from_nanos(monotonic_ns() - sent_ns);
    assert!(
        took >= delay,
        "dropped after {took:?}, before they were due"
    );
    assert_eq!(n2.probe_count(1).await.expect("a count"), 0);
}

pub(crate) async fn healing_a_delay_releases_frames_in_flight(env: &TestCluster) {
    let slow = delay_policy(Duration::from_secs(600));
    env.set_link_policies(&[("n1", "n2", slow)]).await;
    let (n1, n2) = (env.node("n1"), env.node("n2"));
    n1.send_probe(n2.addr(), 2, 1).await.expect("sent");
    env.wait_for_delayed_frames(1).await;
    env.set_link_policies(&[]).await;
    n1.send_probe(n2.addr(), 3, 1).await.expect("sent");
    let count = async |nonce| n2.probe_count(nonce).await.expect("a count");
    wait_until("the second probe", || async { count(3).await == 1 }).await;
    assert_eq!(count(2).await, 1, "order was lost");
}

async fn assert_tcp_transfer(env: &TestCluster, bytes: usize) {
    let mut receiver = spawn_and_await_ready(env, "n2", &["receive"]).await;
    let to = env.node("n2").addr().to_string();
    let spec = helper_program_service(&["send", &to, &bytes.to_string()]);
    let mut sender = env.node("n1").spawn(&spec).await.expect("spawned");
    let (sent, received) = (read_line(&mut sender).await, read_line(&mut receiver).await);
    assert!(sent.starts_with(&format!("{bytes} ")));
    assert_eq!(sent, received);
    for (node, name) in [("n1", "send"), ("n2", "receive")] {
        wait_for_exit(env.node(node), name).await;
    }
}

pub(crate) async fn tcp_arrives_intact(env: &TestCluster) {
    assert_tcp_transfer(env, 100 << 20).await;
    let counters = env.counters().await;
    let there = counters.at(0, 1);
    assert!(there.bytes > 100 << 20);
    let average = there.bytes / there.delivered;
    assert!(
        average > 3000,
        "{average} bytes a frame: segmentation was not offloaded"
    );

    let rough = LinkPolicy {
        loss: 0.02,
        delay: Duration::from_millis(1),
        jitter: Duration::from_millis(1),
        ..LinkPolicy::CLEAR
    };
    env.set_link_policies(&[("n1", "n2", rough), ("n2", "n1", rough)])
        .await;
    // A megabyte is only a few offloaded frames, so it may take several transfers to lose one.
    loop {
        assert_tcp_transfer(env, 1 << 20).await;
        if env.counters().await.at(0, 1).dropped > 0 {
            break;
        }
    }
}

pub(crate) async fn link_matrix_of_another_cluster_is_rejected(env: &TestCluster) {
    let other = cluster::LinkMatrix::clear(&["n1".to_owned(), "n9".to_owned()]);
    let refused = env.cluster.network().apply(&other).await;
    assert!(
        matches!(refused, Err(cluster::Error::ForeignMatrix)),
        "{refused:?}"
    );
}

pub(crate) async fn benchmark_results_are_plausible() {
    let dir = tempfile::tempdir().expect("a directory");
    let effort = cluster::bench::Effort {
        sizes: vec![2],
        repeats: 2,
        cuts: 2,
        pings: 200,
        tcp: Duration::from_millis(200),
        frames: 2000,
        relay_bytes: 4 << 20,
    };
    let report = cluster::bench::run(dir.path(), None, &effort)
        .await
        .expect("a report");
    assert_eq!(report.lifecycles[0].create.count, 2);
    assert_eq!(report.forwarding.rtt_switch.count, 200);
    assert!(
        report.forwarding.rtt_direct.min_ns < report.forwarding.rtt_switch.min_ns,
        "{report}"
    );
    assert!(report.forwarding.tcp_switch_mbit_s > 50.0, "{report}");
    assert!(report.accuracy.delay_rtt.min_ns >= 20_000_000, "{report}");
    // Six standard deviations of a binomial distribution with n = 2000, p = 0.1.
    assert!(
        (report.accuracy.loss_measured - 0.1).abs() < 0.04,
        "{report}"
    );
    assert!(report.relay.bulk_mb_s > 1.0, "{report}");
    assert!(report.relay.lines_s > 1000.0, "{report}");
    assert!(report.to_string().lines().count() > 10);
}

fn delay_policy(delay: Duration) -> LinkPolicy {
    LinkPolicy {
        delay,
        ..LinkPolicy::CLEAR
    }
}

fn rtt_range_us(round_trips: &[(u64, u64)]) -> (u64, u64) {
    let times = || round_trips.iter().map(|&(_, rtt_us)| rtt_us);
    times().min().zip(times().max()).expect("round trips")
}
