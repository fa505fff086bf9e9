//! The keys that products define. Under any other key, even a number may be a secret.
//!
//! A key that the lists in `keys/` lack still reaches the servers. Only its value is withheld.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use regex::Regex;

/// Each list, with the built-in systems whose names begin with one of these words.
const LISTS: [(&[&str], &str); 5] = [
    (&["etcd"], include_str!("keys/etcd.txt")),
    (&["nats"], include_str!("keys/nats.txt")),
    (&["patroni", "postgres"], include_str!("keys/patroni.txt")),
    (&["redis"], include_str!("keys/redis.txt")),
    (&["zookeeper"], include_str!("keys/zookeeper.txt")),
];

#[derive(Clone, Default)]
pub struct DefinedKeys(Arc<BTreeSet<String>>);

/// One setting has several spellings, such as `ZOO_TICK_TIME` and `tickTime`.
fn without_spelling(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|c| c.to_ascii_lowercase()).collect()
}

impl DefinedKeys {
    /// The keys of these built-in systems together.
    pub fn of(products: &[&str]) -> DefinedKeys {
        let is_wanted = |start: &&str| products.iter().any(|name| name.starts_with(start));
        let lists = LISTS
            .iter()
            .filter(|(starts, _)| starts.iter().any(is_wanted));
        DefinedKeys::parse(lists.map(|(_, list)| *list))
    }

    pub(super) fn parse<'a>(lists: impl Iterator<Item = &'a str>) -> DefinedKeys {
        let names = lists
            .flat_map(str::lines)
            .filter(|line| !line.starts_with('#'))
            .flat_map(str::split_whitespace);
        DefinedKeys(Arc::new(names.map(without_spelling).collect()))
    }

    /// `key` is a flag, a variable, a directive, or a dotted path in which a literal dot has a backslash.
    pub fn contains(&self, key: &str) -> bool {
        static PREFIX: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"^(-Dzookeeper\.|-D|(ETCD|ZOO|ZOOKEEPER|REDIS|VALKEY)_|sentinel )")
                .expect("a valid pattern")
        });
        static NAME: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"(\\.|[^.\[\]\\])+").expect("a valid pattern"));
        let key = PREFIX.replace(key, "");
        let is_defined = |name: &str| self.0.contains(&without_spelling(name));
        let mut names = Vec::from_iter(NAME.find_iter(&key).map(|name| name.as_str()));
        names.retain(|name| name.parse::<u64>().is_err());
        // The names between the first and the last are often the operator's, such as that of an account.
        match names[..] {
            _ if is_defined(&key) => true,
            [only] => is_defined(only),
            [first, .., last] => is_defined(first) && is_defined(last),
            [] => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_defined_in_each_spelling_and_only_for_its_product() {
        for (product, defined, unknown) in [
            ("etcd", "ETCD_ELECTION_TIMEOUT", "ETCD_HSM_PIN"),
            ("etcd", "--snapshot-count", "--maxmemory"),
            ("etcd", "peer-transport-security.auto-tls", "hsm.name"),
            ("zookeeper", "-Dzookeeper.snapCount", "-Dhsm.pin"),
            ("zookeeper", "server.12", "hsm.tickTime"),
            ("redis-sentinel", "sentinel down-after-milliseconds", "pin"),
            ("nats", "accounts.BILLING.jetstream.max_mem", "PIN"),
            ("nats", "cluster.routes[0]", "cluster.pin"),
            ("patroni", "bootstrap.dcs.ttl", "tags.pin"),
            (
                "patroni",
                r"postgresql.parameters.pg_stat_statements\.max",
                r"postgresql.parameters.hsm\.port",
            ),
        ] {
            let keys = DefinedKeys::of(&[product]);
            assert!(keys.contains(defined), "{defined}");
            assert!(!keys.contains(unknown), "{unknown}");
        }
    }
}
