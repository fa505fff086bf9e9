//! The stores of a user's program, each as a system of its own.

use std::path::Path;
use std::sync::Arc;

use anyhow::anyhow;
use deployments::configuration::ComposeStore;
use params::Params;
use privacy::arguments::encrypt_parameters;
use systems::System;
use systems::init::{self, Files};
use systems::software::split_version;
use toml_edit::{DocumentMut, value};

/// A built-in system is tuned for its workloads, with short timeouts and tables of its own. These
/// definitions extend it with its product's defaults, because those are what a service meets.
const DEFAULT_SETTINGS: [(&str, &str); 6] = [
    ("consul", include_str!("stores/consul.toml")),
    ("patroni", include_str!("stores/patroni.toml")),
    ("postgres", include_str!("stores/postgres.toml")),
    ("redis", include_str!("stores/redis.toml")),
    ("redis-sentinel", include_str!("stores/redis-sentinel.toml")),
    ("zookeeper", include_str!("stores/zookeeper.toml")),
];

/// A store that the user has named.
#[derive(Clone)]
pub struct Store {
    /// The system that it is, or extends.
    pub system: Arc<System>,
    /// How a definition names that system, with any version.
    extends: String,
    /// The name of its service in a Compose file.
    pub service: Option<String>,
    /// Its number of servers, if the user's files give one.
    pub servers: Option<usize>,
    /// The values of parameters, which may be private.
    pub params: Params,
    port: Option<u16>,
    /// The host names of its servers, each with the server's index.
    pub hosts: Vec<(String, usize)>,
    /// The shell commands that fill it before the program's own setup.
    pub setup: Vec<String>,
}

impl Store {
    /// `extends` names `system`.
    pub fn new(system: Arc<System>, extends: String) -> Store {
        Store {
            system,
            extends,
            service: None,
            servers: None,
            params: Params::default(),
            port: None,
            hosts: Vec::new(),
            setup: Vec::new(),
        }
    }

    /// The built-in store of this name, with any version.
    pub fn built_in(argument: &str) -> Option<Store> {
        // Without its table of leases, it is the same server.
        let argument = argument.replace("postgres-lease", "postgres");
        let system = systems::find(split_version(&argument).0)?;
        Some(Store::new(system, argument))
    }

    pub fn of_compose(read: &ComposeStore) -> Store {
        let mut store = Store::built_in(read.system).expect("the reader names built-in systems");
        let params = read.params.iter();
        store.params = (params.map(|(&name, text)| (name.into(), text.as_str().into()))).collect();
        store.service = Some(read.name.clone());
        store.port = read.port;
        let wanted = read
            .version
            .as_deref()
            .filter(|_| read.other_product.is_none());
        if let Some(version) = wanted.and_then(|wanted| store.installed_version_like(wanted)) {
            store.select_version(&version);
        }
        store.hosts = read.hosts.iter().map(|host| (host.clone(), 0)).collect();
        for script in &read.scripts {
            let path = std::path::absolute(script).unwrap_or_default();
            let path = params::shell::quote(&path.to_string_lossy());
            store.setup.push(if read.system == "mysql" {
                format!(r#"mariadb --no-defaults -u "$MYSQL_USER" "$MYSQL_DATABASE" <{path}"#)
            } else {
                format!("psql -Xq -v ON_ERROR_STOP=1 -f {path}")
            });
        }
        store
    }

    /// A version of `schism install` with the same major number, and the very same if there is one.
    fn installed_version_like(&self, wanted: &str) -> Option<String> {
        let labels = self.system.installations().into_iter().map(|it| it.label);
        let versions = labels.filter_map(|label| Some(split_version(&label).1?.to_owned()));
        let alike =
            versions.filter(|version| version.split('.').next() == wanted.split('.').next());
        alike.max_by_key(|version| version == wanted)
    }

    pub fn select_version(&mut self, version: &str) {
        self.extends += &format!("@{version}");
    }

    pub fn name(&self) -> &str {
        self.system.name()
    }

    /// Its number of servers, unless `--servers` says otherwise.
    pub fn server_count(&self) -> usize {
        match self.system.node_counts()[..] {
            [only] => self.servers.unwrap_or(only),
            _ => self.servers.unwrap_or(3),
        }
    }

    fn default_settings(&self) -> Option<&'static str> {
        let mut all = DEFAULT_SETTINGS.iter();
        let found = all.find(|(name, _)| self.system.is_built_in() && *name == self.name());
        found.map(|(_, text)| *text)
    }

    /// Whether it has a parameter, which may come with its default settings.
    pub fn has_parameter(&self, name: &str) -> bool {
        let own: toml::Table = (self.default_settings().unwrap_or_default().parse())
            .expect("a test loads each of them");
        own.get("params").is_some_and(|all| all.get(name).is_some())
            || self
                .system
                .defaults()
                .iter()
                .any(|(other, _)| other == name)
    }

    /// How a definition names it, if it needs none of its own.
    pub(super) fn as_plain_base(&self) -> Option<&str> {
        let is_plain = self.default_settings().is_none()
            && self.params.iter().next().is_none()
            && self.port.is_none();
        is_plain.then_some(&self.extends)
    }

    /// The text of its `system.toml`.
    pub(super) fn definition(&self) -> anyhow::Result<DocumentMut> {
        let mut text: DocumentMut = self.default_settings().unwrap_or_default().parse()?;
        text["extends"] = value(&self.extends);
        if let Some(port) = self.port {
            text["port"] = value(i64::from(port));
        }
        for (name, given) in encrypt_parameters(&self.system, &self.params)?.iter() {
            let given: toml_edit::Value = given.to_string().parse()?;
            text["params"][name] = value(given);
        }
        Ok(text)
    }
}

/// Writes a definition into a subdirectory of `root`, adds it to `files`, and loads it.
pub(super) fn write_and_load(
    root: &Path,
    dir: &str,
    definition: &DocumentMut,
    files: &mut Files,
) -> anyhow::Result<Arc<System>> {
    let file = (format!("{dir}/system.toml"), definition.to_string());
    // The same file is written again once it has its connection.
    if files.pop_if(|(name, _)| *name == file.0).is_some() {
        std::fs::remove_file(root.join(&file.0))?;
    }
    init::write_files(root, &vec![file.clone()])
        .map_err(|(path, error)| anyhow!("{}: {error}", path.display()))?;
    files.push(file);
    System::load(&root.join(dir)).map_err(|error| anyhow!("{dir}: {}", error.message))
}
