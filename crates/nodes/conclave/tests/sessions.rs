//! Tests sessions, locks and fencing tokens: session lifetime, and lock ownership across leader
//! changes.

use crate::support::{Cluster, poll_until};
use nix::sys::signal::Signal;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An upper bound on an election plus scheduling delays under load.
const SLACK: Duration = Duration::from_secs(5);

#[tokio::test]
async fn a_session_expires_soon_after_its_ttl() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.await_leader().await;
    let ttl = Duration::from_millis(1000);
    let requested = Instant::now();
    let first = cluster.open_session(1000).await;
    let token = cluster.acquire("L", first).await;
    let token = token.int_field("token");
    let renewed = Instant::now();
    cluster
        .send_session_request("/session/renew", first)
        .await
        .ok();
    assert!(
        requested.elapsed() < ttl,
        "this machine is too slow for the test"
    );
    let second = cluster.open_session(60_000).await;
    let granted = poll_until("the session is over", async || {
        let reply = cluster.acquire("L", second).await;
        match reply.error() {
            "held" => {
                assert_eq!(reply.body["holder"]["session"], first);
                assert_eq!(reply.body["holder"]["token"], token);
                None
            }
            _ => Some(reply.int_field("token")),
        }
    })
    .await;
    let lived = renewed.elapsed();
    assert!(lived >= ttl, "it lived for {lived:?} only");
    assert!(lived < ttl + SLACK, "it lived for {lived:?}");
    assert!(granted > token);
    let late = cluster.send_session_request("/session/renew", first).await;
    assert_eq!((late.status, late.error()), (404, "no-session"));
    let release = json!({"key": "L", "session": first, "token": token});
    let release = cluster.call_leader("/lock/release", release).await;
    assert_eq!((release.status, release.error()), (409, "not-holder"));
}

#[tokio::test]
async fn tokens_increase_and_sessions_survive_across_leader_changes() {
    let mut cluster = Cluster::start(3, &[]).await;
    let keeper = cluster.open_session(10_000).await;
    let held = cluster.acquire("kept", keeper).await;
    let held = held.int_field("token");
    let mut last = held;
    for round in 0..3 {
        let session = cluster.open_session(60_000).await;
        let token = cluster.acquire("L", session).await.int_field("token");
        assert!(token > last, "token {token} after {last}");
        last = token;
        // The session that holds the lock gets the same token again.
        assert_eq!(
            cluster.acquire("L", session).await.int_field("token"),
            token
        );
        let leader = cluster.await_leader().await;
        cluster.fail_over(leader).await;
        cluster
            .send_session_request("/session/renew", keeper)
            .await
            .ok();
        let release = match round % 2 {
            0 => {
                cluster
                    .send_session_request("/session/close", session)
                    .await
            }
            _ => {
                let release = json!({"key": "L", "session": session, "token": token});
                cluster.call_leader("/lock/release", release).await
            }
        };
        release.ok();
    }
    let holder = cluster
        .call_leader("/lock/holder", json!({"key": "kept"}))
        .await;
    assert_eq!(
        holder.ok()["holder"],
        json!({"session": keeper, "token": held, "value": null})
    );
}

#[tokio::test]
async fn election_observers_see_the_winners_value() {
    let cluster = Cluster::start(1, &[]).await;
    let (first, second) = (
        cluster.open_session(60_000).await,
        cluster.open_session(60_000).await,
    );
    let campaign = |session, name| json!({"key": "E", "session": session, "value": name});
    let won = cluster
        .call_leader("/leader/campaign", campaign(first, "a"))
        .await;
    let token = won.int_field("token");
    let lost = cluster
        .call_leader("/leader/campaign", campaign(second, "b"))
        .await;
    assert_eq!((lost.status, lost.error()), (409, "held"));
    let observed = cluster
        .call_leader("/leader/observe", json!({"key": "E"}))
        .await;
    let expected = json!({"session": first, "token": token, "value": "a"});
    assert_eq!(observed.ok()["holder"], expected);
    let resign = json!({"key": "E", "session": first, "token": token});
    cluster.call_leader("/leader/resign", resign).await.ok();
    assert!(
        cluster
            .call_leader("/leader/campaign", campaign(second, "b"))
            .await
            .is_ok()
    );
}

#[tokio::test]
async fn a_resumed_leader_processes_renewals_before_expiring_sessions() {
    let cluster = Cluster::start(1, &["--election-timeout-ms", "4000"]).await;
    let session = cluster.open_session(1500).await;
    cluster.nodes[0].signal(Signal::SIGSTOP);
    let renewed = cluster.spawn_call(0, "/session/renew", json!({"session": session}));
    // A real sleep is needed here: the TTL must elapse.
    sleep(Duration::from_millis(2000)).await;
    cluster.nodes[0].signal(Signal::SIGCONT);
    renewed.await.unwrap().ok();
}

#[tokio::test]
async fn a_stale_leader_expires_no_renewed_session() {
    let cluster = Cluster::start(3, &[]).await;
    let mut sessions = Vec::new();
    for _ in 0..20 {
        sessions.push(cluster.open_session(1500).await);
    }
    let old = cluster.await_leader().await;
    cluster.nodes[old].signal(Signal::SIGSTOP);
    let stopped = Instant::now();
    let new = cluster.await_leader_among(&cluster.other_nodes(old)).await;
    let renew = async || {
        for session in &sessions {
            let body = json!({"session": session});
            let reply = cluster.try_call(new, "/session/renew", body).await;
            reply.expect("the new leader answers").ok();
        }
    };
    // Renew until every deadline in the old leader's table has passed.
    while stopped.elapsed() < Duration::from_millis(2000) {
        renew().await;
    }
    cluster.nodes[old].signal(Signal::SIGCONT);
    let resumed = Instant::now();
    while resumed.elapsed() < Duration::from_millis(500) {
        renew().await;
    }
}
