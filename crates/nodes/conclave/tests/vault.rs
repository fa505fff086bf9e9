//! Tests the protected resource's token checks, operation order and durability.

use crate::support::VaultServer;
use serde_json::json;

#[tokio::test]
async fn stale_tokens_are_rejected_even_after_a_crash() {
    let mut vault = VaultServer::start(&[]).await;
    let put = |v, token| json!({"key": "a", "v": v, "token": token});
    for (v, seq) in [("one", 1), ("two", 2)] {
        let ack = vault.call("/put", put(v, 33)).await;
        assert_eq!(ack.ok(), &json!({"seq": seq}));
    }
    let fence = json!({"key": "a", "token": 34});
    assert_eq!(vault.call("/fence", fence).await.ok()["seq"], 3);
    for _ in 0..2 {
        let stale = vault.call("/put", put("three", 33)).await;
        assert_eq!((stale.status, stale.error()), (409, "stale-token"));
        assert_eq!(stale.body["definite"], true);
        assert_eq!(stale.body["max"], 34);
        vault.program.kill();
        vault.program.start();
        vault.wait_until_ready().await;
    }
    let get = vault.call("/get", json!({"key": "a"})).await;
    assert_eq!(get.ok(), &json!({"v": "two", "token": 34, "seq": 3}));
    let stale = vault.call("/delete", json!({"key": "a", "token": 1})).await;
    assert_eq!(stale.error(), "stale-token");
    vault
        .call("/delete", json!({"key": "a", "token": 35}))
        .await
        .ok();
    let get = vault.call("/get", json!({"key": "a"})).await;
    assert_eq!(get.ok(), &json!({"v": null, "token": 35, "seq": 4}));
    // Tokens are per key, but sequence numbers span all keys.
    let other = json!({"key": "b", "v": 1, "token": 2});
    assert_eq!(vault.call("/put", other).await.ok()["seq"], 5);
}

#[tokio::test]
async fn without_fencing_stale_tokens_are_accepted() {
    let vault = VaultServer::start(&["--no-fencing"]).await;
    for (seq, token) in [(1, 34), (2, 33)] {
        let put = json!({"key": "a", "v": token, "token": token});
        assert_eq!(vault.call("/put", put).await.ok()["seq"], seq);
    }
    assert_eq!(vault.call("/get", json!({"key": "a"})).await.ok()["v"], 33);
}

#[tokio::test]
async fn an_insert_never_replaces_a_value() {
    let vault = VaultServer::start(&[]).await;
    let row = |v| json!({"key": "a", "v": v, "token": 1});
    assert_eq!(vault.call("/insert", row(0)).await.ok()["seq"], 1);
    assert_eq!(vault.call("/insert", row(1)).await.error(), "duplicate");
    assert_eq!(vault.call("/get", json!({"key": "a"})).await.ok()["v"], 0);
}
