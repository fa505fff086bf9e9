//! Tests that each seeded bug is exposed by the faults listed for it. The other test files show
//! that the same faults are harmless without the flag.
//!
//! Tested elsewhere: `--no-fencing` (vault tests), `--wall-clock-leases` and `--wall-clock-pauses`
//! (the mutation suite, because tests must not set the host clock) and `--no-fsync` (a storage unit
//! test).

use crate::support::{Cluster, poll_until};
use crate::watches::Watch;
use conclave::api::WatchLine;
use nix::sys::signal::Signal;
use serde_json::json;
use std::collections::BTreeMap;

#[tokio::test]
async fn with_stale_reads_an_isolated_leader_returns_an_old_value() {
    let cluster = Cluster::start(3, &["--stale-reads", "--no-check-quorum"]).await;
    cluster.put("a", "old").await;
    let old = cluster.await_leader().await;
    cluster.isolate(old, true);
    let new = cluster.await_leader_among(&cluster.other_nodes(old)).await;
    cluster.put_on_node(new, "a", "new").await;
    let read = cluster.call(old, "/kv/get", json!({"key": "a"})).await;
    assert_eq!(read.ok()["value"], "old");
    // Without check-quorum the old leader never steps down.
    assert_eq!(cluster.status(old).await.unwrap()["role"], "leader");
}

#[tokio::test]
async fn writes_acknowledged_before_commit_are_lost_on_failover() {
    let cluster = Cluster::start(3, &["--ack-before-commit"]).await;
    let old = cluster.await_leader().await;
    cluster.put_on_node(old, "a", "kept").await;
    // Without faults a read sees what was acknowledged.
    assert_eq!(cluster.get("a").await, "kept");
    cluster.isolate(old, true);
    cluster.put_on_node(old, "a", "lost").await;
    cluster.await_leader_among(&cluster.other_nodes(old)).await;
    cluster.isolate(old, false);
    assert_eq!(
        cluster.wait_until_converged().await["kv"]["a"]["value"],
        "kept"
    );
}

#[tokio::test]
async fn an_unpersisted_vote_allows_two_leaders_in_one_term() {
    let mut cluster = Cluster::start(3, &["--forget-vote"]).await;
    let mut leaders: BTreeMap<u64, usize> = BTreeMap::new();
    let twice = loop {
        let leader = cluster.await_leader().await;
        let term = cluster.term(leader).await;
        if leaders
            .insert(term, leader)
            .is_some_and(|before| before != leader)
        {
            break term;
        }
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.nodes.iter_mut().for_each(|node| node.start());
    };
    eprintln!("term {twice} had two leaders");
}

#[tokio::test]
async fn unreplicated_tokens_and_ids_restart_with_each_leader() {
    let mut cluster = Cluster::start(3, &["--token-from-stale-state", "--dup-ids"]).await;
    let (mut tokens, mut ids) = (Vec::new(), Vec::new());
    for key in ["a", "b"] {
        let leader = cluster.await_leader().await;
        let session = cluster.open_session(60_000).await;
        for n in 0..3 {
            let granted = cluster.acquire(&format!("{key}{n}"), session).await;
            tokens.push(granted.int_field("token"));
            let generated = cluster.call_leader("/ids/generate", json!({})).await;
            ids.push(generated.int_field("id"));
        }
        cluster.fail_over(leader).await;
    }
    assert_eq!(tokens, [1, 2, 3, 1, 2, 3]);
    assert_eq!(ids, [1, 2, 3, 1, 2, 3]);
}

#[tokio::test]
async fn with_watch_gap_a_resumed_watch_skips_events() {
    let cluster = Cluster::start(1, &["--watch-gap"]).await;
    cluster.put("a", "missed").await;
    let mut watch = Watch::open(cluster.address(0), Some(1)).await;
    assert!(matches!(
        watch.next().await,
        Some(WatchLine::Progress { .. })
    ));
    cluster.put("a", "seen").await;
    loop {
        if let Some(WatchLine::Event(event)) = watch.next().await {
            break assert_eq!(event.value, "seen");
        }
    }
}

#[tokio::test]
async fn without_pre_vote_a_rejoining_node_deposes_the_leader() {
    let cluster = Cluster::start(3, &["--no-prevote"]).await;
    let leader = cluster.await_leader().await;
    let term = cluster.term(leader).await;
    let partitioned = cluster.other_nodes(leader)[0];
    cluster.isolate(partitioned, true);
    poll_until("the isolated node's term increases", async || {
        (cluster.status(partitioned).await?["term"].as_u64()? > term + 1).then_some(())
    })
    .await;
    cluster.isolate(partitioned, false);
    poll_until("the old leader adopts that term", async || {
        (cluster.status(leader).await?["term"].as_u64()? > term + 1).then_some(())
    })
    .await;
    cluster.await_leader().await;
}

#[tokio::test]
async fn with_stale_reads_a_resumed_leader_returns_an_old_value() {
    let cluster = Cluster::start(3, &["--stale-reads"]).await;
    cluster.put("a", 0).await;
    // In the old leader, the read races with the new leader's messages; retry until the read wins.
    let mut round = 0;
    poll_until("an old value is read", async || {
        round += 1;
        let old = cluster.await_leader().await;
        cluster.nodes[old].signal(Signal::SIGSTOP);
        let read = cluster.spawn_call(old, "/kv/get", json!({"key": "a"}));
        let new = cluster.await_leader_among(&cluster.other_nodes(old)).await;
        let put = json!({"key": "a", "value": round});
        let acknowledged = cluster
            .try_call(new, "/kv/put", put)
            .await
            .is_some_and(|r| r.is_ok());
        cluster.nodes[old].signal(Signal::SIGCONT);
        let read = read.await.unwrap();
        (acknowledged && read.is_ok() && read.body["value"] != round).then_some(())
    })
    .await;
}
