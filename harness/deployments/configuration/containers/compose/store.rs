//! A single server of Redis, PostgreSQL or MySQL in a Compose file, as parameters of a built-in store.
//!
//! That store is not isolated, so it gets only settings whose values are plain words. Any other is listed
//! as unknown, because it may name a file or a command.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::stack::Resolved;
use crate::compose::model::split_words;
use crate::configuration::containers::version_in_tag;

const SCRIPT_DIR: &str = "/docker-entrypoint-initdb.d";

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// Settings about the container, or about logins and logs, which no failure depends on.
static IGNORED: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        "^(bind(.address)?|listen.addresses|dir|datadir|daemonize|supervised|pidfile|protected.mode|unixsocket.*|\
         dbfilename|append(file|dir)name|log.*|locale.collate|proc.title.*|user|\
         default.authentication.plugin|mysql.native.password|skip.name.resolve|skip.host.cache|host.cache.size)$",
    )
});
/// Settings that read or write files, run programs, or join other servers, even with a plain value.
static UNSAFE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        "command|librar|plugin|module|include|(^|[_-])(file|dir|directory|path)$|aclfile|^(ssl|tls|cluster|\
         replicaof|slaveof|primary|init|wsrep|socket|tmpdir|chroot|basedir)",
    )
});
static PLAIN: LazyLock<Regex> = LazyLock::new(|| pattern(r"^([\w+:,-]|\b\.\b)*$"));
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$\{?(\w+)\}?"));

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreKind {
    Redis,
    Postgres,
    Mysql,
}

/// A store of a Compose file.
pub struct ComposeStore {
    /// The name of its service.
    pub name: String,
    /// The built-in store that stands in for it.
    pub system: &'static str,
    /// The product of its image, if that is not the one which the built-in store runs.
    pub other_product: Option<String>,
    /// The version in the tag of its image.
    pub version: Option<String>,
    /// The names by which the application reaches it.
    pub hosts: Vec<String>,
    /// Its port, unless that is the usual one.
    pub port: Option<u16>,
    /// The parameters of the built-in store.
    pub params: BTreeMap<&'static str, String>,
    /// The SQL files that its image runs at the first start.
    pub scripts: Vec<PathBuf>,
    /// The names of the settings and files that the built-in store does not get.
    pub unknown: Vec<String>,
}

impl StoreKind {
    pub fn of(service: &Resolved) -> Option<StoreKind> {
        // Such a service is a client, which waits for the server or fills it.
        let is_client = |word: &String| {
            let clients = ["redis-cli", "valkey-cli", "psql", "pg_dump", "mysqldump"];
            clients.iter().any(|client| word.contains(client))
        };
        if service.command.iter().any(is_client) {
            return None;
        }
        match service.image_name() {
            "redis" | "redis-stack" | "redis-stack-server" | "valkey" | "keydb" => {
                Some(StoreKind::Redis)
            }
            "postgres" | "postgresql" | "postgis" | "pgvector" | "timescaledb" => {
                Some(StoreKind::Postgres)
            }
            "mysql" | "mysql-server" | "mariadb" | "percona" | "percona-server" => {
                Some(StoreKind::Mysql)
            }
            _ => None,
        }
    }
}

/// The words of the server's command. Of a shell's script, it reads only a single command.
fn server_words(service: &Resolved) -> Option<Vec<String>> {
    let [shell, option, script] = &service.command[..] else {
        return Some(service.command.clone());
    };
    if !shell.ends_with("sh") || !option.starts_with('-') {
        return Some(service.command.clone());
    }
    if script.trim().contains([';', '&', '|', '\n', '`', '(']) || script.contains(":-") {
        return None;
    }
    let expand = |word: &String| {
        let value_of = |found: &Captures<'_>| service.variables.get(&found[1]).cloned();
        let expanded = REFERENCE.replace_all(word, |found: &Captures<'_>| {
            value_of(found).unwrap_or_default()
        });
        expanded.into_owned()
    };
    Some(split_words(script)?.iter().map(expand).collect())
}

impl ComposeStore {
    pub(super) fn read(kind: StoreKind, service: &Resolved) -> ComposeStore {
        let (system, products): (_, &[&str]) = match kind {
            StoreKind::Redis => ("redis", &["redis"]),
            StoreKind::Postgres => ("postgres", &["postgres", "postgresql"]),
            StoreKind::Mysql => ("mysql", &["mariadb"]),
        };
        let product = service.image_name();
        let mut store = ComposeStore {
            name: service.name.clone(),
            system,
            other_product: (!products.contains(&product)).then(|| product.to_owned()),
            version: version_in_tag(&service.image),
            hosts: service.hosts.clone(),
            port: None,
            params: BTreeMap::new(),
            scripts: Vec::new(),
            unknown: Vec::new(),
        };
        store.read_variables(kind, service);
        let mut words = server_words(service).unwrap_or_else(|| {
            store.unknown.push("its start script".to_owned());
            Vec::new()
        });
        for (source, target) in &service.mounts {
            let init_file = format!("--init-file={target}");
            if kind == StoreKind::Redis && words.contains(target) {
                store.read_redis_file(source);
            } else if let Some(at) = words.iter().position(|word| *word == init_file) {
                words.remove(at);
                store.scripts.push(source.clone());
            } else if let Some(at) = words.windows(2).position(|it| it.join("=") == init_file) {
                words.drain(at..at + 2);
                store.scripts.push(source.clone());
            } else {
                store.read_mount(source, target);
            }
        }
        let is_mounted = |word: &&String| service.mounts.iter().any(|(_, target)| target == *word);
        let files = words.iter().filter(|word| word.ends_with(".conf"));
        store
            .unknown
            .extend(files.filter(|file| !is_mounted(file)).cloned());
        store.read_flags(kind, &words);
        store
    }

    fn read_variables(&mut self, kind: StoreKind, service: &Resolved) {
        let get = |names: &[&str]| {
            let mut values = names.iter().filter_map(|name| service.variables.get(*name));
            values.find(|value| !value.is_empty()).cloned()
        };
        let is_bitnami = service.image.contains("bitnami");
        let params = match kind {
            StoreKind::Postgres => {
                let user = get(&["POSTGRES_USER", "POSTGRESQL_USERNAME"]);
                let database = get(&["POSTGRES_DB", "POSTGRESQL_DATABASE"]);
                self.port = get(&["PGPORT"]).and_then(|port| port.parse().ok());
                vec![("database", database.or(user.clone())), ("user", user)]
            }
            StoreKind::Mysql => {
                let of = |name: &str| get(&[&format!("MARIADB_{name}"), &format!("MYSQL_{name}")]);
                let password = of("USER").map_or(of("ROOT_PASSWORD"), |_| of("PASSWORD"));
                self.port = get(&["MYSQL_TCP_PORT"]).and_then(|port| port.parse().ok());
                vec![
                    ("user", of("USER").or(Some("root".to_owned()))),
                    ("password", password),
                    ("root-password", of("ROOT_PASSWORD")),
                    ("database", of("DATABASE")),
                ]
            }
            StoreKind::Redis if is_bitnami => {
                let appends = get(&["REDIS_AOF_ENABLED", "VALKEY_AOF_ENABLED"]);
                vec![
                    ("requirepass", get(&["REDIS_PASSWORD", "VALKEY_PASSWORD"])),
                    ("appendonly", appends.or(Some("yes".to_owned()))),
                ]
            }
            StoreKind::Redis => Vec::new(),
        };
        for (name, value) in params {
            self.params.extend(value.map(|value| (name, value)));
        }
        let adds_settings = |name: &&String| {
            let is_own = name.starts_with(&self.system.to_uppercase());
            let endings = ["_EXTRA_FLAGS", "REDIS_ARGS", "_FILE", "_REPLICATION_MODE"];
            // PostgreSQL accepts any password here.
            is_own
                && *name != "POSTGRES_PASSWORD_FILE"
                && endings.iter().any(|ending| name.ends_with(ending))
        };
        let unknown = Vec::from_iter(service.variables.keys().filter(adds_settings).cloned());
        self.unknown.extend(unknown);
    }

    fn read_mount(&mut self, source: &Path, target: &str) {
        if !target.starts_with(SCRIPT_DIR) {
            let is_settings = [".conf", ".cnf", "conf.d"].map(|end| target.ends_with(end));
            if is_settings.contains(&true) {
                self.unknown.push(target.to_owned());
            }
            return;
        }
        let mut files = match source.read_dir() {
            Ok(entries) => Vec::from_iter(entries.flatten().map(|entry| entry.path())),
            Err(_) => vec![source.to_owned()],
        };
        files.sort();
        for file in files.into_iter().filter(|file| file.is_file()) {
            match file.extension().and_then(|extension| extension.to_str()) {
                Some("sql") => self.scripts.push(file),
                Some("sh" | "gz" | "xz" | "zst") => self.unknown.push(file.display().to_string()),
                // The image ignores it too.
                _ => {}
            }
        }
    }

    fn read_redis_file(&mut self, path: &Path) {
        let Ok(bytes) = std::fs::read(path) else {
            return self.unknown.push(path.display().to_string());
        };
        let text = crate::text::decode(&bytes);
        for line in text.lines().filter(|line| !line.trim().starts_with('#')) {
            match split_words(line).as_deref() {
                Some([name, values @ ..]) => self.set(StoreKind::Redis, name, values),
                Some([]) => {}
                None => self.unknown.push(path.display().to_string()),
            }
        }
    }

    fn read_flags(&mut self, kind: StoreKind, words: &[String]) {
        let is_option = |word: &String| {
            word.starts_with("--") || kind != StoreKind::Redis && word.starts_with('-')
        };
        let first = words.iter().position(is_option).unwrap_or(words.len());
        for flag in words[first..].chunk_by(|_, next| !is_option(next)) {
            let (name, values) = match flag {
                [option, setting] if option == "-c" => (setting.as_str(), &[][..]),
                [option, values @ ..] if option == "-p" || option == "-P" => ("port", values),
                [option, values @ ..] if option == "-N" => ("max_connections", values),
                _ => (flag[0].trim_start_matches('-'), &flag[1..]),
            };
            match name.split_once('=') {
                Some((name, value)) => self.set(kind, name, &[value.to_owned()]),
                None => self.set(kind, name, values),
            }
        }
    }

    fn set(&mut self, kind: StoreKind, name: &str, values: &[String]) {
        let name = name.to_lowercase();
        let value = values.join(" ");
        let mut own = ["requirepass", "appendonly", "appendfsync"].into_iter();
        if name == "port" {
            self.port = value.parse().ok();
        } else if let Some(param) = own.find(|param| kind == StoreKind::Redis && *param == name) {
            self.params.insert(param, value);
        } else if IGNORED.is_match(&name) && (name != "user" || kind == StoreKind::Mysql) {
        } else if name.len() < 2
            || name == "user"
            || UNSAFE.is_match(&name)
            || !values
                .iter()
                .chain([&name])
                .all(|word| PLAIN.is_match(word))
        {
            // A word that is no plain name may be a value, and so a secret.
            let is_name = PLAIN.is_match(&name);
            self.unknown
                .push(if is_name { name } else { "a flag".to_owned() });
        } else {
            let flag = match kind {
                // Only `save` takes an empty value as a flag, and it is the default of the others.
                StoreKind::Redis if value.is_empty() && name != "save" => return,
                StoreKind::Redis => format!("--{name} {value}"),
                StoreKind::Postgres => format!("--{name}={value}"),
                StoreKind::Mysql if value.is_empty() => format!("--loose-{name}"),
                StoreKind::Mysql => format!("--loose-{name}={value}"),
            };
            let flags = self.params.entry("flags").or_default();
            *flags = format!("{flags} {flag}").trim().to_owned();
        }
    }
}
