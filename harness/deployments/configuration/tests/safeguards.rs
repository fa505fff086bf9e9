//! What advice may change, and what it must leave alone.

use super::super::{Configuration, Layout, Safeguard};

const PATRONI: &str = include_str!("../../../../examples/defaults/patroni/patroni.yml");
const SENTINEL: &str =
    "sentinel monitor it a.test 6379 2\nsentinel down-after-milliseconds it 4000\n";

/// What the remedy with these words weakens.
fn weakened_by(configuration: &Configuration, words: &str) -> Option<Safeguard> {
    let mut remedies = configuration.remedies(&Layout::default()).into_iter();
    let remedy = remedies.find(|remedy| remedy.about.contains(words));
    remedy
        .unwrap_or_else(|| panic!("no remedy has `{words}`"))
        .weakens
}

fn reset_keys(configuration: &Configuration) -> Vec<String> {
    let resets = configuration.resets();
    resets
        .iter()
        .map(|reset| configuration.shown_key(reset))
        .collect()
}

#[test]
fn patroni_keeps_its_synchronous_commits() {
    let with = |dynamic| {
        Configuration::from_texts(&[("patroni.yml", PATRONI), ("patroni.dynamic.json", dynamic)])
    };
    let strict = with(r#"{"ttl": 40, "synchronous_mode": true, "synchronous_mode_strict": true}"#);
    let strict = strict.unwrap();
    let durability = Some(Safeguard::Durability);
    assert_eq!(weakened_by(&strict, "strict to false"), durability);
    assert_eq!(weakened_by(&strict, "primary_start_timeout"), None);
    let resets = reset_keys(&strict);
    assert!(resets.iter().any(|key| key.ends_with("ttl")), "{resets:?}");
    assert!(resets.iter().all(|key| !key.contains("synchronous")));
    let asynchronous = with(r#"{"ttl": 30, "postgresql": {"use_pg_rewind": true}}"#).unwrap();
    let resets = reset_keys(&asynchronous);
    assert!(resets.iter().all(|key| !key.contains("rewind")));
    assert_eq!(
        weakened_by(&asynchronous, "primary_start_timeout"),
        durability
    );
}

#[test]
fn redis_keeps_its_log_its_protection_and_its_fence() {
    let redis = "port 6379\nappendonly yes\nappendfsync always\nmaxmemory 1gb\n\
        min-replicas-to-write 1\nmin-replicas-max-lag 2\nrename-command CONFIG \"\"\n";
    let files = [("redis.conf", redis), ("sentinel.conf", SENTINEL)];
    let configuration = Configuration::from_texts(&files).unwrap();
    for (words, weakened) in [
        ("protected-mode no", Safeguard::Authentication),
        ("remove rename-command", Safeguard::Authentication),
        ("down-after-milliseconds it 2000", Safeguard::Fencing),
    ] {
        assert_eq!(weakened_by(&configuration, words), Some(weakened));
    }
    let mut resets = reset_keys(&configuration);
    resets.sort();
    assert_eq!(resets, ["maxmemory", "sentinel down-after-milliseconds"]);
}

#[test]
fn the_remedies_of_a_changed_deployment_build_on_the_change() {
    let etcd = "ETCD_NAME=a\nETCD_INITIAL_CLUSTER=a=https://a.test:2380,b=https://b.test:2380\n";
    let two = Configuration::from_texts(&[("etcd.env", etcd)]).unwrap();
    let additions = |configuration: &Configuration| {
        let mut remedies = configuration.remedies(&Layout::default());
        remedies.retain(|remedy| remedy.about.starts_with("add a member"));
        remedies
    };
    let changes = additions(&two).remove(0).changes;
    let copy = two.copy(&Layout::default(), &changes).unwrap();
    assert_eq!(copy.members, ["a", "b", "new-member"]);
    assert!(additions(&two.with_changes(&changes)).is_empty());
}
