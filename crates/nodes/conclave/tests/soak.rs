//! Soak test of all guarantees under random faults (kills, pauses, isolation, one-way and two-way
//! partitions) while clients increment counters, add to sets, take locks and observe the leader.
//!
//! `CONCLAVE_SOAK_SECONDS` and `CONCLAVE_SOAK_SEED` set the duration and seed. With a bug flag in
//! `CONCLAVE_SOAK_FLAGS` the test is expected to fail.

use crate::support::{Cluster, Reply, poll_until, try_call};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TTL: Duration = Duration::from_millis(1500);

/// The combined observations of all clients.
#[derive(Default)]
struct History {
    stop: AtomicBool,
    /// The highest value of the counter that a write or a read has returned.
    counter: AtomicU64,
    /// The acknowledged counter values, unordered.
    counted: Mutex<Vec<u64>>,
    added: Mutex<Vec<u64>>,
    token: AtomicU64,
    ids: Mutex<Vec<u64>>,
    /// The start, end and session of each interval in which the lock was certainly held.
    holds: Mutex<Vec<(Instant, Instant, u64)>>,
    leaders: Mutex<BTreeMap<u64, String>>,
}

/// A client that tries the next node whenever a request does not reach the leader.
struct Client {
    addresses: Vec<String>,
    at: usize,
}

impl Client {
    async fn call(&mut self, path: &str, body: Value) -> Option<Reply> {
        let limit = Duration::from_millis(1000);
        let reply = try_call(&self.addresses[self.at], path, body, limit).await;
        if reply
            .as_ref()
            .is_none_or(|reply| reply.status == 421 || reply.status == 503)
        {
            self.at = (self.at + 1) % self.addresses.len();
            sleep(Duration::from_millis(5)).await;
        }
        reply
    }

    async fn call_for_ok_body(&mut self, path: &str, body: Value) -> Option<Value> {
        self.call(path, body)
            .await
            .filter(Reply::is_ok)
            .map(|reply| reply.body)
    }
}

async fn increment_counter(mut client: Client, history: Arc<History>) {
    while !history.stop.load(SeqCst) {
        let floor = history.counter.load(SeqCst);
        let Some(read) = client
            .call_for_ok_body("/kv/get", json!({"key": "c"}))
            .await
        else {
            continue;
        };
        let value = read["value"].as_u64().unwrap_or(0);
        assert!(value >= floor, "read {value} after {floor} had been seen");
        history.counter.fetch_max(value, SeqCst);
        let old = if value == 0 {
            Value::Null
        } else {
            value.into()
        };
        let cas = json!({"key": "c", "old": old, "new": value + 1});
        if client.call_for_ok_body("/kv/cas", cas).await.is_some() {
            history.counter.fetch_max(value + 1, SeqCst);
            history.counted.lock().unwrap().push(value + 1);
        }
    }
}

async fn add_elements_and_generate_ids(mut client: Client, history: Arc<History>, writer: u64) {
    let mut v = writer << 32;
    while !history.stop.load(SeqCst) {
        v += 1;
        if client
            .call_for_ok_body("/set/add", json!({"key": "s", "v": v}))
            .await
            .is_some()
        {
            history.added.lock().unwrap().push(v);
        }
        if let Some(id) = client.call_for_ok_body("/ids/generate", json!({})).await {
            history.ids.lock().unwrap().push(id["id"].as_u64().unwrap());
        }
    }
}

/// Repeatedly acquires a lock, renews the session, and releases or abandons the lock.
async fn acquire_and_release_repeatedly(
    mut client: Client,
    history: Arc<History>,
    mut random: StdRng,
) {
    let ttl_ms = TTL.as_millis() as u64;
    'session: while !history.stop.load(SeqCst) {
        let mut renewed = Instant::now();
        let opened = client
            .call_for_ok_body("/session/open", json!({"ttl_ms": ttl_ms}))
            .await;
        let Some(session) = opened.and_then(|opened| opened["session"].as_u64()) else {
            continue;
        };
        let mut held: Option<(Instant, u64)> = None;
        for _ in 0..random.random_range(5..25) {
            if held.is_none() {
                let floor = history.token.load(SeqCst);
                let acquire = json!({"key": "L", "session": session});
                if let Some(granted) = client.call_for_ok_body("/lock/acquire", acquire).await {
                    let token = granted["token"].as_u64().unwrap();
                    assert!(token > floor, "token {token} after {floor}");
                    history.token.fetch_max(token, SeqCst);
                    held = Some((Instant::now(), token));
                }
            }
            sleep(Duration::from_millis(random.random_range(10..150))).await;
            let requested = Instant::now();
            match client
                .call("/session/renew", json!({"session": session}))
                .await
            {
                Some(reply) if reply.is_ok() => renewed = requested,
                Some(reply) if reply.error() == "no-session" => {
                    let lived = renewed.elapsed();
                    assert!(
                        lived >= TTL,
                        "session {session} ended {lived:?} after its renewal"
                    );
                    record_lock_interval(&history, held, renewed + TTL, session);
                    continue 'session;
                }
                _ => {}
            }
        }
        match held {
            Some((_, token)) if random.random_bool(0.5) => {
                let requested = Instant::now();
                let release = json!({"key": "L", "session": session, "token": token});
                client.call("/lock/release", release).await;
                record_lock_interval(&history, held, requested.min(renewed + TTL), session);
            }
            held => record_lock_interval(&history, held, renewed + TTL, session),
        }
    }
}

fn record_lock_interval(
    history: &History,
    held: Option<(Instant, u64)>,
    until: Instant,
    session: u64,
) {
    if let Some((from, _)) = held.filter(|(from, _)| *from < until) {
        history.holds.lock().unwrap().push((from, until, session));
    }
}

/// Polls a node's status, and checks that terms never decrease and have one leader each.
async fn poll_leader(address: String, history: Arc<History>) {
    let mut last = 0;
    while !history.stop.load(SeqCst) {
        sleep(Duration::from_millis(10)).await;
        let limit = Duration::from_secs(20);
        let Some(status) = try_call(&address, "/status", json!({}), limit).await else {
            continue;
        };
        let term = status.body["term"].as_u64().unwrap();
        assert!(term >= last, "the term went from {last} to {term}");
        last = term;
        if let Some(leader) = status.body["leader"].as_str() {
            let mut leaders = history.leaders.lock().unwrap();
            let first = leaders.entry(term).or_insert_with(|| leader.to_owned());
            assert_eq!(first, leader, "two leaders in term {term}");
        }
    }
}

async fn inject_random_fault(cluster: &mut Cluster, random: &mut StdRng) {
    let node = random.random_range(0..cluster.nodes.len());
    let other = *cluster.other_nodes(node).choose(random).unwrap();
    let time = Duration::from_millis(random.random_range(100..2500));
    let kind = random.random_range(0..7);
    eprintln!(
        "fault {kind} to n{} and n{} for {time:?}",
        node + 1,
        other + 1
    );
    match kind {
        0 => cluster.isolate(node, true),
        1 => cluster.set_links_blocked(&[(node, other), (other, node)], true),
        2 => cluster.set_links_blocked(&[(node, other)], true),
        3 => cluster.nodes[node].kill(),
        4 => cluster.nodes[node].signal(Signal::SIGSTOP),
        5 => {
            cluster.isolate(node, true);
            cluster.nodes[other].kill();
        }
        _ => cluster.nodes.iter_mut().for_each(|node| node.kill()),
    }
    sleep(if kind == 6 { Duration::ZERO } else { time }).await;
    cluster.isolate(node, false);
    match kind {
        3 => cluster.nodes[node].start(),
        4 => cluster.nodes[node].signal(Signal::SIGCONT),
        5 => cluster.nodes[other].start(),
        6 => cluster.nodes.iter_mut().for_each(|node| node.start()),
        _ => {}
    }
    sleep(Duration::from_millis(random.random_range(100..2000))).await;
}

fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable)
        .ok()
        .map_or(default, |text| text.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_guarantees_hold_under_random_faults() {
    let seed = env_number("CONCLAVE_SOAK_SEED", 7);
    let time = Duration::from_secs(env_number("CONCLAVE_SOAK_SECONDS", 15));
    let mut random = StdRng::seed_from_u64(seed);
    let flags = std::env::var("CONCLAVE_SOAK_FLAGS").unwrap_or_default();
    let flags: Vec<_> = ["--snapshot-every", "300"]
        .into_iter()
        .chain(flags.split_whitespace())
        .collect();
    let mut cluster = Cluster::start(3, &flags).await;
    cluster.await_leader().await;
    let addresses = cluster.clients.clone();
    let client = || Client {
        addresses: addresses.clone(),
        at: 0,
    };
    let history = Arc::new(History::default());
    let mut tasks = Vec::new();
    for n in 0..3 {
        let random = StdRng::seed_from_u64(random.random());
        tasks.extend([
            tokio::spawn(increment_counter(client(), history.clone())),
            tokio::spawn(add_elements_and_generate_ids(client(), history.clone(), n)),
            tokio::spawn(acquire_and_release_repeatedly(
                client(),
                history.clone(),
                random,
            )),
            tokio::spawn(poll_leader(addresses[n as usize].clone(), history.clone())),
        ]);
    }
    let begin = Instant::now();
    while begin.elapsed() < time && tasks.iter().all(|task| !task.is_finished()) {
        inject_random_fault(&mut cluster, &mut random).await;
    }
    poll_until("clients work again", async || {
        let count = history.counted.lock().unwrap().len();
        sleep(Duration::from_millis(300)).await;
        let working = history.counted.lock().unwrap().len() > count;
        (working || tasks.iter().any(|task| task.is_finished())).then_some(())
    })
    .await;
    history.stop.store(true, SeqCst);
    for task in tasks {
        task.await.unwrap();
    }
    check_final_state(&cluster, &history).await;
}

/// Checks the invariants that need the final state: no lost writes, duplicate ids or overlapping
/// holds.
async fn check_final_state(cluster: &Cluster, history: &History) {
    let dump = cluster.wait_until_converged().await;
    let mut counted = history.counted.lock().unwrap().clone();
    counted.sort();
    assert!(
        counted.windows(2).all(|pair| pair[0] < pair[1]),
        "two writes made the same count"
    );
    let last = dump["kv"]["c"]["value"].as_u64().unwrap_or(0);
    assert!(
        last >= history.counter.load(SeqCst),
        "the counter went back to {last}"
    );
    let added = history.added.lock().unwrap().clone();
    cluster.assert_set_contains(&added).await;
    let mut ids = history.ids.lock().unwrap().clone();
    ids.sort();
    assert!(
        ids.windows(2).all(|pair| pair[0] < pair[1]),
        "an id was given out twice"
    );
    let mut holds = history.holds.lock().unwrap().clone();
    holds.sort();
    for pair in holds.windows(2) {
        assert!(
            pair[0].1 <= pair[1].0,
            "two held the lock at once: {pair:?}"
        );
    }
    eprintln!(
        "{} counts, {} elements, {} ids, {} holds, {} terms with a leader",
        counted.len(),
        added.len(),
        ids.len(),
        holds.len(),
        history.leaders.lock().unwrap().len(),
    );
}
