//! The suites embedded in the executable. A file of the same name takes precedence.

use std::path::Path;

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../suites/", $name, ".toml")))),*]
    };
}

/// The name and text of each suite. The name is that of its file in `suites/`.
pub static SUITES: &[(&str, &str)] = embed![
    "first",
    "lessons",
    "consistency",
    "nats-streams",
    "conclave",
    "mutants",
    "random",
    "watch",
    "night",
    "durability",
    "power-loss",
    "etcd",
    "kubernetes-lease",
    "job",
    "tablets",
    "herd",
    "locked-job",
    "fenced",
    "canary",
    "systems",
    "consul",
    "hashicorp-vault",
    "kafka",
    "keepalived",
    "mongodb",
    "mysql",
    "nats",
    "nats-sessions",
    "postgres",
    "patroni",
    "postgres-lease",
    "transactions",
    "messaging",
    "recipes",
    "phases",
    "vm",
    "redis",
    "redis-cluster",
    "redis-sentinel",
    "zookeeper"
];

/// The text of a suite that is named as `first`, `first.toml` or `suites/first.toml`.
pub fn find(path: &Path) -> Option<&'static str> {
    let name = path.strip_prefix("suites").unwrap_or(path).to_str()?;
    let name = name.strip_suffix(".toml").unwrap_or(name);
    let found = SUITES.iter().find(|(known, _)| *known == name);
    found.map(|(_, text)| *text)
}

/// The text of the suite `NAME` for `NAME@VERSION`, with that version of the system of its name.
pub fn at_version(text: &str) -> Option<String> {
    let (name, Some(_)) = systems::software::split_version(text) else {
        return None;
    };
    let line = |system: &str| format!("system = {}", toml::Value::from(system));
    let suite = find(Path::new(name)).filter(|suite| suite.contains(&line(name)))?;
    Some(suite.replace(&line(name), &line(text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::suite;

    /// Suites that need directories next to them.
    const LEFT_OUT: &[&str] = &[
        "examples",
        "findings",
        "incidents",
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
