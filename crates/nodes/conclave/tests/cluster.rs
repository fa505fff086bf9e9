//! Tests registers and sets while leaders are killed, paused and partitioned: no acknowledged write
//! is lost, no read is stale, and terms never decrease.

use crate::support::{Cluster, poll_until, try_call};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

#[tokio::test]
async fn a_cluster_elects_a_leader_and_serves_requests() {
    let begin = Instant::now();
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.await_leader().await;
    eprintln!("a leader after {:?}", begin.elapsed());
    let put = cluster
        .call(leader, "/kv/put", json!({"key": "a", "value": 1}))
        .await;
    let revision = put.int_field("revision");
    let get = cluster.call(leader, "/kv/get", json!({"key": "a"})).await;
    assert_eq!(get.ok(), &json!({"value": 1, "revision": revision}));
    let cas = json!({"key": "a", "old": 1, "new": {"b": [2]}});
    assert!(cluster.call(leader, "/kv/cas", cas.clone()).await.is_ok());
    let again = cluster.call(leader, "/kv/cas", cas).await;
    assert_eq!((again.status, again.error()), (409, "mismatch"));
    assert_eq!(again.body["actual"], json!({"b": [2]}));
    assert_eq!(again.body["definite"], true);
    let absent = cluster.call(leader, "/kv/get", json!({"key": "b"})).await;
    assert_eq!(absent.ok(), &json!({"value": null, "revision": 0}));
    for follower in cluster.other_nodes(leader) {
        let refused = cluster.call(follower, "/kv/get", json!({"key": "a"})).await;
        assert_eq!((refused.status, refused.error()), (421, "not-leader"));
        assert_eq!(refused.body["leader"], format!("n{}", leader + 1));
        assert_eq!(refused.body["addr"], cluster.address(leader));
        assert_eq!(refused.body["definite"], true);
    }
    let unknown = cluster
        .call(leader, "/kv/put", json!({"key": "a", "valeu": 1}))
        .await;
    assert_eq!((unknown.status, unknown.error()), (400, "bad-request"));
    cluster.wait_until_converged().await;
}

/// Adds elements to a set until `stop` is set, and returns the acknowledged elements.
async fn add_until_stopped(
    addresses: Vec<String>,
    writer: u64,
    stop: watch::Receiver<bool>,
) -> Vec<u64> {
    let mut acknowledged = Vec::new();
    let mut addresses = addresses.iter().cycle();
    let mut leader = addresses.next().unwrap();
    let mut v = writer << 32;
    while !*stop.borrow() {
        v += 1;
        let body = json!({"key": "s", "v": v});
        match try_call(leader, "/set/add", body, Duration::from_secs(1)).await {
            Some(reply) if reply.is_ok() => acknowledged.push(v),
            Some(_) | None => leader = addresses.next().unwrap(),
        }
    }
    acknowledged
}

#[tokio::test]
async fn killing_leaders_under_load_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "500"]).await;
    cluster.await_leader().await;
    let addresses = cluster.clients.clone();
    let (stop, stopped) = watch::channel(false);
    let writers: Vec<_> = (0..4)
        .map(|w| tokio::spawn(add_until_stopped(addresses.clone(), w, stopped.clone())))
        .collect();
    let mut terms = [0; 3];
    for _ in 0..4 {
        let leader = cluster.await_leader().await;
        let before = cluster.status(leader).await.unwrap()["applied"]
            .as_u64()
            .unwrap();
        poll_until("the writers write", async || {
            (cluster.status(leader).await?["applied"].as_u64()? > before + 50).then_some(())
        })
        .await;
        cluster.fail_over(leader).await;
        for (node, term) in terms.iter_mut().enumerate() {
            let now = poll_until("every node answers", async || cluster.status(node).await).await;
            let now = now["term"].as_u64().unwrap();
            assert!(
                now >= *term,
                "the term of n{} went from {term} to {now}",
                node + 1
            );
            *term = now;
        }
    }
    stop.send_replace(true);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    eprintln!("{} acknowledged", acknowledged.len());
    cluster.wait_until_converged().await;
    cluster.assert_set_contains(&acknowledged).await;
}

#[tokio::test]
async fn writes_survive_killing_all_nodes() {
    let mut cluster = Cluster::start(3, &[]).await;
    for round in 0..3 {
        cluster.put(&format!("k{round}"), round).await;
        let term = cluster.term(0).await;
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.nodes.iter_mut().for_each(|node| node.start());
        let leader = cluster.await_leader().await;
        let status = cluster.status(leader).await.unwrap();
        assert!(
            status["term"].as_u64().unwrap() > term,
            "a term was used twice: {status}"
        );
        for old in 0..=round {
            assert_eq!(cluster.get(&format!("k{old}")).await, old);
        }
    }
}

#[tokio::test]
async fn a_resumed_stale_leader_refuses_requests() {
    let cluster = Cluster::start(3, &[]).await;
    for round in 0..3 {
        cluster.put("a", round).await;
        let leader = cluster.await_leader().await;
        cluster.nodes[leader].signal(Signal::SIGSTOP);
        // These requests wait in the stopped leader's sockets.
        let requests: Vec<_> = ["/kv/get", "/kv/put", "/lock/acquire"]
            .into_iter()
            .map(|path| {
                let body = match path {
                    "/kv/get" => json!({"key": "a"}),
                    "/kv/put" => json!({"key": "a", "value": "from the old leader"}),
                    _ => json!({"key": "L", "session": 1}),
                };
                cluster.spawn_call(leader, path, body)
            })
            .collect();
        let others = cluster.other_nodes(leader);
        let next = cluster.await_leader_among(&others).await;
        let put = json!({"key": "a", "value": round + 100});
        let put = poll_until("the new leader writes", async || {
            let reply = cluster.try_call(next, "/kv/put", put.clone()).await?;
            reply.is_ok().then_some(reply)
        });
        put.await;
        cluster.nodes[leader].signal(Signal::SIGCONT);
        for request in requests {
            let reply = request.await.unwrap();
            assert!([421, 503].contains(&reply.status), "{reply:?}");
        }
        assert_eq!(cluster.get("a").await, round + 100);
    }
}

#[tokio::test]
async fn an_isolated_leader_steps_down_and_acknowledges_nothing() {
    let cluster = Cluster::start(3, &["--request-timeout-ms", "1500"]).await;
    let leader = cluster.await_leader().await;
    cluster.put("a", 0).await;
    cluster.isolate(leader, true);
    let (write, read) = tokio::join!(
        cluster.call(leader, "/kv/put", json!({"key": "a", "value": "lost"})),
        cluster.call(leader, "/kv/get", json!({"key": "a"})),
    );
    assert_eq!(write.error(), "unknown", "{write:?}");
    assert_eq!(write.body["definite"], false);
    assert!(
        [421, 503].contains(&read.status) && read.body["definite"] == true,
        "{read:?}"
    );
    poll_until("the leader steps down", async || {
        (cluster.status(leader).await?["role"] != "leader").then_some(())
    })
    .await;
    let next = cluster
        .await_leader_among(&cluster.other_nodes(leader))
        .await;
    let term = cluster.status(next).await.unwrap()["term"].clone();
    cluster.isolate(leader, false);
    let converged = cluster.wait_until_converged().await;
    assert_eq!(converged["kv"]["a"]["value"], 0);
    // With pre-vote, the rejoining node does not force a new term.
    assert_eq!(cluster.status(leader).await.unwrap()["term"], term);
}

#[tokio::test]
async fn a_superseded_write_fails_definitely() {
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.await_leader().await;
    cluster.isolate(leader, true);
    let body = json!({"key": "a", "value": "lost"});
    let write = cluster.spawn_call(leader, "/kv/put", body);
    cluster
        .await_leader_among(&cluster.other_nodes(leader))
        .await;
    cluster.isolate(leader, false);
    let reply = write.await.unwrap();
    assert_eq!(reply.error(), "superseded", "{reply:?}");
    assert_eq!(reply.body["definite"], true);
}

#[tokio::test]
async fn a_follower_behind_the_compacted_log_gets_a_snapshot() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "200"]).await;
    let leader = cluster.await_leader().await;
    let behind = cluster.other_nodes(leader)[0];
    cluster.nodes[behind].kill();
    let key = |writer, n| format!("{writer} {}", n % 7);
    cluster.put_concurrently(leader, 8, 400, key).await;
    cluster.nodes[behind].start();
    let converged = cluster.wait_until_converged().await;
    assert_eq!(converged["kv"].as_object().unwrap().len(), 56);
    let log = cluster.nodes[behind].log();
    assert!(log.contains("installing the leader's snapshot"));
    // Kill the node right away: it must recover from the installed snapshot.
    cluster.nodes[behind].kill();
    cluster.nodes[behind].start();
    assert_eq!(
        without_applied_index(&cluster.wait_until_converged().await),
        without_applied_index(&converged)
    );
    let log = std::fs::metadata(cluster.data_dir(leader).join("log"))
        .unwrap()
        .len();
    assert!(log < 1 << 20, "the log has grown to {log} bytes");
}

/// A dump without its applied index, which a leader change advances.
fn without_applied_index(dump: &Value) -> Value {
    let mut dump = dump.clone();
    dump["applied"] = Value::Null;
    dump
}
