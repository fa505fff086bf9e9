//! The built-in systems, [`SYSTEMS`]. Each is a directory in `systems/` with an entry in `DEFINITIONS`, or in
//! `systems/libraries/` with one in `LIBRARIES`.

use std::sync::{Arc, LazyLock, OnceLock};

use crate::client::Program;
use crate::system::System;

/// Embeds the files of a directory in `systems/`.
macro_rules! definition {
    ($name:literal: $($file:literal),+) => {
        definition!("", $name: $($file),+)
    };
    ($group:literal, $name:literal: $($file:literal),+) => {
        (
            $name,
            &[$(($file, include_str!(concat!("../../../systems/", $group, $name, "/", $file)))),+],
        )
    };
}

/// A system's name, and the name and text of each of its files.
type BuiltIn = (&'static str, &'static [(&'static str, &'static str)]);

const DEFINITIONS: &[BuiltIn] = &[
    definition!("conclave": "system.toml", "claims.toml"),
    definition!("etcd": "system.toml", "claims.toml", "account.py"),
    definition!("redis": "system.toml", "claims.toml", "account.py", "client.py", "recipes.py", "streams.py"),
    definition!("redis-sentinel": "system.toml", "claims.toml", "account.py", "client.py", "connection.py"),
    definition!("redis-cluster": "system.toml", "client.py"),
    definition!("zookeeper": "system.toml", "claims.toml", "account.py", "client.py", "recipes.py"),
    definition!("nats": "system.toml", "claims.toml", "admin.py", "client.py", "jetstream.py", "watches.py"),
    definition!("postgres": "system.toml", "account.py", "client.py"),
    definition!("postgres-lease": "system.toml", "claims.toml", "client.py"),
    definition!("mysql": "system.toml", "account.py", "client.py"),
    definition!("kubernetes-lease": "system.toml", "claims.toml", "account.py", "api.py", "events.py"),
    definition!("locked-job": "system.toml", "job.sh", "report.sh"),
    definition!("patroni": "system.toml", "claims.toml", "account.py", "client.py"),
    definition!("keepalived": "system.toml", "client.py", "server.py"),
    definition!("consul": "system.toml", "claims.toml", "client.py", "recipes.py"),
    definition!("hashicorp-vault": "system.toml", "client.py"),
    definition!("mongodb": "system.toml", "client.py", "initiate.py"),
    definition!("nats-streams": "system.toml", "client.py"),
    definition!("id-service": "system.toml", "client.py", "replica.py"),
    definition!("kafka": "system.toml", "claims.toml", "Client.java", "Logs.java", "Member.java", "Server.java", "broker.py", "java.sh", "status.py"),
];

/// Lock libraries, most of which extend a server.
const LIBRARIES: &[BuiltIn] = &[
    definition!("libraries/", "client-go": "system.toml", "client.go", "patches/late-cancellation.patch", "patches/release-of-successor.patch"),
    definition!("libraries/", "curator": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "curator-latch": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "etcd-concurrency": "system.toml", "build.sh", "claims.toml", "client.go"),
    definition!("libraries/", "etcd-election": "system.toml", "client.go", "patches/campaign-beside-leader.patch", "patches/late-session-done.patch", "patches/lost-resign.patch", "patches/orphaned-key.patch"),
    definition!("libraries/", "etcd-mutex": "system.toml", "client.go", "patches/late-session-done.patch", "patches/orphaned-key.patch"),
    definition!("libraries/", "etcd3": "system.toml", "claims.toml", "client.js"),
    definition!("libraries/", "fabric8": "system.toml", "Client.java"),
    definition!("libraries/", "go-zookeeper": "system.toml", "client.go", "patches/lock-without-node.patch", "patches/orphaned-node.patch"),
    definition!("libraries/", "hazelcast-fenced": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "hazelcast-map": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "kazoo": "system.toml", "claims.toml", "client.py", "patches/lost-delete.patch"),
    definition!("libraries/", "node-redlock": "system.toml", "claims.toml", "client.js", "patches/late-signal.patch", "patches/lease-from-first-attempt.patch"),
    definition!("libraries/", "pglock": "system.toml", "client.go", "patches/close-refused-lock.patch", "patches/late-cancellation.patch"),
    definition!("libraries/", "portalocker": "system.toml", "claims.toml", "client.py"),
    definition!("libraries/", "postgres-advisory": "system.toml", "claims.toml", "client.py"),
    definition!("libraries/", "pottery": "system.toml", "claims.toml", "client.py"),
    definition!("libraries/", "redis-py": "system.toml", "claims.toml", "client.py"),
    definition!("libraries/", "redis-semaphore": "system.toml", "claims.toml", "client.js", "patches/late-signal.patch"),
    definition!("libraries/", "redislock": "system.toml", "client.go"),
    definition!("libraries/", "redisson": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "redisson-single": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "redsync": "system.toml", "claims.toml", "client.go"),
    definition!("libraries/", "rueidislock": "system.toml", "client.go", "patches/late-cancellation.patch", "patches/lost-gate.patch", "patches/sleeping-waiter.patch"),
    definition!("libraries/", "sesamecare-redlock": "system.toml", "claims.toml", "client.js", "patches/late-signal.patch", "patches/tied-vote.patch"),
    definition!("libraries/", "shedlock-jdbc": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "shedlock-redis": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "spring-jdbc": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "spring-redis": "system.toml", "Client.java", "claims.toml"),
    definition!("libraries/", "tooz": "system.toml", "claims.toml", "client.py", "patches/refused-acquire-stops-renewal.patch", "patches/timeout-becomes-lease.patch"),
];

/// The built-in servers and applications, in listing order. [`names`] has the libraries too.
pub static SYSTEMS: LazyLock<Vec<Arc<System>>> = LazyLock::new(|| {
    DEFINITIONS
        .iter()
        .filter_map(|(name, _)| find(name))
        .collect()
});

/// The default protected resource for lock workloads.
pub static VAULT: LazyLock<Arc<System>> = LazyLock::new(|| {
    let (name, files) = definition!("vault": "system.toml");
    Arc::new(System::built_in(name, files))
});

/// The client programs in Rust.
pub static PROGRAMS: &[&Program] = &[
    &crate::conclave::PROGRAM,
    &crate::etcd::PROGRAM,
    &crate::vault::PROGRAM,
    &crate::client::NONE,
];

/// The system with this name.
pub fn find(name: &str) -> Option<Arc<System>> {
    static LOADED: [OnceLock<Arc<System>>; DEFINITIONS.len() + LIBRARIES.len()] =
        [const { OnceLock::new() }; _];
    let mut all = DEFINITIONS.iter().chain(LIBRARIES).zip(&LOADED);
    let ((_, files), loaded) = all.find(|((other, _), _)| *other == name)?;
    Some(
        loaded
            .get_or_init(|| Arc::new(System::built_in(name, files)))
            .clone(),
    )
}

/// The names of all built-in systems, libraries last.
pub fn names<'a>() -> impl Iterator<Item = &'a str> + Clone {
    DEFINITIONS.iter().chain(LIBRARIES).map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// Also fails if `systems/` contains an unregistered entry or a Rust file.
    #[test]
    fn the_registry_matches_the_systems_directory() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../systems");
        let entries = |dir: &Path| -> BTreeSet<String> {
            let entries = std::fs::read_dir(dir).unwrap();
            entries
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .filter(|name| name != "suite.toml" && name != "__pycache__")
                .collect()
        };
        let listed = SYSTEMS.iter().map(|system| system.name());
        let listed = listed.chain(["vault", "libraries"]).map(str::to_owned);
        assert_eq!(entries(&root), listed.collect());
        for name in entries(&root) {
            let mut files = entries(&root.join(&name)).into_iter();
            assert_eq!(files.find(|file| file.ends_with(".rs")), None, "{name}");
        }
        assert_eq!(entries(&root.join("libraries")).len(), LIBRARIES.len());
        for (group, definitions) in [("", DEFINITIONS), ("libraries", LIBRARIES)] {
            for (name, files) in definitions {
                let listed = files.iter().map(|(file, _)| (*file).to_owned()).collect();
                let dir = root.join(group).join(name);
                let mut found = entries(&dir);
                if found.remove("patches") {
                    found.extend(
                        entries(&dir.join("patches"))
                            .iter()
                            .map(|it| format!("patches/{it}")),
                    );
                }
                assert_eq!(found, listed, "{name}");
            }
        }
    }

    /// A failed election lasts `initLimit` ticks, which must fit into the bounds that the timeout sets.
    #[test]
    fn zookeeper_shortens_its_init_limit_with_the_election_timeout() {
        let zookeeper = find("zookeeper").unwrap();
        let node = [crate::Server::placeholder(1)];
        for (timeout, ticks) in [("1s", 6), ("1500ms", 10), ("3s", 20), ("10s", 20)] {
            let params = zookeeper.params([("election-timeout".to_owned(), timeout.into())]);
            let services = zookeeper.services(&node[0], &node, &params.unwrap(), "s");
            let mut files = services.unwrap().into_iter().flat_map(|it| it.files);
            let config = String::from_utf8(files.find(|it| it.0 == "zoo.cfg").unwrap().1).unwrap();
            assert!(config.contains(&format!("initLimit={ticks}\n")), "{config}");
        }
    }

    #[test]
    fn every_bug_flag_of_conclave_is_a_parameter() {
        let conclave = find("conclave").unwrap();
        let declared = conclave.defaults().iter();
        let declared = declared.filter(|(_, value)| value.is_boolean());
        let switches = ::conclave::faults::SWITCHES.iter();
        let switches = switches.filter(|switch| !switch.vault);
        assert_eq!(
            declared.map(|(name, _)| name).collect::<BTreeSet<_>>(),
            switches.map(|switch| switch.flag).collect()
        );
    }
}
