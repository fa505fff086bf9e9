//! The suites embedded in the executable. A file of the same name takes precedence.

use std::path::Path;

/// The name and text of each suite. The name is that of its file in `suites/`.
pub static SUITES: &[(&str, &str)] = &[
    ("first", include_str!("../../suites/first.toml")),
    ("lessons", include_str!("../../suites/lessons.toml")),
    ("consistency", include_str!("../../suites/consistency.toml")),
    (
        "nats-streams",
        include_str!("../../suites/nats-streams.toml"),
    ),
    ("conclave", include_str!("../../suites/conclave.toml")),
    ("mutants", include_str!("../../suites/mutants.toml")),
    ("random", include_str!("../../suites/random.toml")),
    ("watch", include_str!("../../suites/watch.toml")),
    ("night", include_str!("../../suites/night.toml")),
    ("durability", include_str!("../../suites/durability.toml")),
    ("power-loss", include_str!("../../suites/power-loss.toml")),
    ("etcd", include_str!("../../suites/etcd.toml")),
    (
        "kubernetes-lease",
        include_str!("../../suites/kubernetes-lease.toml"),
    ),
    ("job", include_str!("../../suites/job.toml")),
    ("tablets", include_str!("../../suites/tablets.toml")),
    ("herd", include_str!("../../suites/herd.toml")),
    ("locked-job", include_str!("../../suites/locked-job.toml")),
    ("fenced", include_str!("../../suites/fenced.toml")),
    ("canary", include_str!("../../suites/canary.toml")),
    ("systems", include_str!("../../suites/systems.toml")),
    ("consul", include_str!("../../suites/consul.toml")),
    (
        "hashicorp-vault",
        include_str!("../../suites/hashicorp-vault.toml"),
    ),
    ("keepalived", include_str!("../../suites/keepalived.toml")),
    ("mongodb", include_str!("../../suites/mongodb.toml")),
    ("nats", include_str!("../../suites/nats.toml")),
    (
        "nats-sessions",
        include_str!("../../suites/nats-sessions.toml"),
    ),
    ("postgres", include_str!("../../suites/postgres.toml")),
    ("patroni", include_str!("../../suites/patroni.toml")),
    (
        "postgres-lease",
        include_str!("../../suites/postgres-lease.toml"),
    ),
    (
        "transactions",
        include_str!("../../suites/transactions.toml"),
    ),
    ("messaging", include_str!("../../suites/messaging.toml")),
    ("vm", include_str!("../../suites/vm.toml")),
    ("redis", include_str!("../../suites/redis.toml")),
    (
        "redis-cluster",
        include_str!("../../suites/redis-cluster.toml"),
    ),
    (
        "redis-sentinel",
        include_str!("../../suites/redis-sentinel.toml"),
    ),
    ("zookeeper", include_str!("../../suites/zookeeper.toml")),
];

/// The text of a suite that is named as `first`, `first.toml` or `suites/first.toml`.
pub fn find(path: &Path) -> Option<&'static str> {
    let name = path.strip_prefix("suites").unwrap_or(path).to_str()?;
    let name = name.strip_suffix(".toml").unwrap_or(name);
    let found = SUITES.iter().find(|(known, _)| *known == name);
    found.map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite;

    /// Suites that need directories next to them, or have never been run.
    const LEFT_OUT: &[&str] = &[
        "examples",
        "incidents",
        "kafka",
        "soak",
        "tls",
        "track-record",
    ];

    #[test]
    fn built_in_suites_match_their_directory_and_load_by_name() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/suites");
        let files = std::fs::read_dir(dir).unwrap().flatten();
        let mut names: Vec<String> = files
            .filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".toml")?.to_owned()))
            .filter(|name| !LEFT_OUT.contains(&name.as_str()))
            .collect();
        names.sort();
        let mut known: Vec<&str> = SUITES.iter().map(|(name, _)| *name).collect();
        known.sort_unstable();
        assert_eq!(names, known);
        for name in known {
            let suite = suite::load(Path::new(name)).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(suite.name, name);
        }
    }
}
