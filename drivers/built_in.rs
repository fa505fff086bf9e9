//! The built-in systems, [`SYSTEMS`]. Each is a directory in `systems/` with an entry in `FOLDERS`.

use std::sync::{Arc, LazyLock};

use crate::client::Program;
use crate::system::System;

/// Embeds the files of a directory in `systems/`.
macro_rules! folder {
    ($name:literal: $($file:literal),+) => {
        (
            $name,
            &[$(($file, include_str!(concat!("../systems/", $name, "/", $file)))),+],
        )
    };
}

/// A folder by its name: each file with its text.
type BuiltIn = (&'static str, &'static [(&'static str, &'static str)]);

static FOLDERS: &[BuiltIn] = &[
    folder!("conclave": "system.toml", "claims.toml"),
    folder!("etcd": "system.toml", "claims.toml"),
    folder!("redis": "system.toml", "claims.toml", "client.py", "streams.py"),
    folder!("redis-sentinel": "system.toml", "claims.toml", "client.py"),
    folder!("redis-cluster": "system.toml", "client.py"),
    folder!("zookeeper": "system.toml", "claims.toml", "client.py"),
    folder!("nats": "system.toml", "claims.toml", "client.py", "jetstream.py"),
    folder!("postgres": "system.toml", "client.py"),
    folder!("postgres-lease": "system.toml", "claims.toml", "client.py"),
    folder!("kubernetes-lease": "system.toml", "claims.toml", "api.py", "events.py"),
    folder!("locked-job": "system.toml", "job.sh", "report.sh"),
    folder!("patroni": "system.toml", "claims.toml", "client.py"),
    folder!("keepalived": "system.toml", "client.py", "server.py"),
    folder!("consul": "system.toml", "claims.toml", "client.py"),
    folder!("hashicorp-vault": "system.toml", "client.py"),
    folder!("mongodb": "system.toml", "client.py", "initiate.py"),
    folder!("nats-streams": "system.toml", "client.py"),
    folder!("id-service": "system.toml", "client.py", "replica.py"),
    folder!("kafka": "system.toml", "client.py"),
];

/// All systems that have a name of their own, in the order in which they are listed.
pub static SYSTEMS: LazyLock<Vec<Arc<System>>> = LazyLock::new(|| {
    let folders = FOLDERS.iter();
    folders
        .map(|(name, files)| Arc::new(System::built_in(name, files)))
        .collect()
});

/// The resource that the locks of a test protect, if its suite names no other.
pub static VAULT: LazyLock<Arc<System>> = LazyLock::new(|| {
    let (name, files) = folder!("vault": "system.toml");
    Arc::new(System::built_in(name, files))
});

/// The client programs in Rust.
pub static PROGRAMS: &[&Program] = &[
    &crate::conclave::PROGRAM,
    &crate::etcd::PROGRAM,
    &crate::vault::PROGRAM,
    &crate::client::NONE,
];

/// Whether a built-in definition was written from documentation and has never been run.
pub fn is_untested(name: &str) -> bool {
    name == "kafka"
}

/// The system with this name.
pub fn find(name: &str) -> Option<Arc<System>> {
    SYSTEMS.iter().find(|system| system.name() == name).cloned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// Also fails for anything else in `systems/`, such as a Rust file.
    #[test]
    fn the_registry_matches_the_systems_directory() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../systems");
        let entries = |dir: &Path| -> BTreeSet<String> {
            let entries = std::fs::read_dir(dir).unwrap();
            entries
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .filter(|name| name != "suite.toml" && name != "__pycache__")
                .collect()
        };
        // `init` holds the templates of `schism init`.
        let listed = SYSTEMS.iter().map(|system| system.name());
        let listed = listed.chain(["vault", "init"]).map(str::to_owned);
        assert_eq!(entries(&root), listed.collect());
        for name in entries(&root) {
            let mut files = entries(&root.join(&name)).into_iter();
            assert_eq!(files.find(|file| file.ends_with(".rs")), None, "{name}");
        }
        for (name, files) in FOLDERS {
            let listed = files.iter().map(|(file, _)| (*file).to_owned()).collect();
            assert_eq!(entries(&root.join(name)), listed, "{name}");
        }
    }

    #[test]
    fn every_mistake_of_conclave_is_a_parameter() {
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
