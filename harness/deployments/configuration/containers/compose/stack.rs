//! The stack around an application in a Compose file: its single stores, and its own variables.
//!
//! A cluster in the file is copied by its product's reader. The values here are the user's text, so none
//! of these types can be printed or serialized, and a caller must encrypt what it stores.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::store::{ComposeStore, StoreKind};
use super::{Project, host_of, note_on_override, projects, services, word, words};
use crate::compose::model::{Service, VolumeSource};
use crate::compose::variables::is_shell_variable_name;
use crate::configuration::containers::container::Container;
use crate::configuration::nested::Document;
use crate::configuration::sources::Sources;
use crate::configuration::system_copy::{Note, NoteKind};

/// The images that use a store, but do none of an application's work.
static TOOL: LazyLock<Regex> = LazyLock::new(|| {
    let names = "adminer|backup|caddy|commander|exporter|flower|grafana|haproxy|insight|nginx|pgadmin|\
        pgbouncer|pgweb|phpmyadmin|prometheus|traefik";
    Regex::new(names).expect("a valid pattern")
});
/// The names of the images and services of a cluster.
static CLUSTER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("etcd|zookeeper|nats|patroni|spilo|sentinel").expect("a valid pattern")
});
/// These describe the image, and would be wrong on this host.
const OF_IMAGE: [&str; 4] = ["PATH", "HOME", "USER", "HOSTNAME"];

/// What Compose files say about an application and its stores.
#[derive(Default)]
pub struct ComposeStack {
    /// The stores that are single servers.
    pub stores: Vec<ComposeStore>,
    /// The host names of each service that may be a server of a cluster.
    pub cluster_hosts: Vec<Vec<String>>,
    /// The application's service, unless the files have only servers.
    pub service: Option<String>,
    /// Its number of replicas, if the files give one.
    pub replicas: Option<usize>,
    /// Its variables.
    pub variables: BTreeMap<String, String>,
    pub notes: Vec<Note>,
}

/// A service with its variables resolved.
pub(super) struct Resolved {
    pub name: String,
    /// The image, or that on which its Dockerfile builds.
    pub image: String,
    pub hosts: Vec<String>,
    pub variables: BTreeMap<String, String>,
    pub command: Vec<String>,
    /// The files and directories of the host that it mounts, each with its path in the container.
    pub mounts: Vec<(PathBuf, String)>,
    depends_on: Vec<String>,
    replicas: Option<usize>,
    is_built: bool,
}

impl Resolved {
    /// The last part of the image's name, without its tag.
    pub fn image_name(&self) -> &str {
        let name = self.image.split('@').next().unwrap_or_default();
        let name = name.rsplit('/').next().unwrap_or_default();
        name.split(':').next().unwrap_or_default()
    }

    fn is_of_cluster(&self) -> bool {
        let mut names = self.variables.keys();
        CLUSTER.is_match(self.image_name())
            || names.any(|name| name.starts_with("PATRONI_"))
            || self.command.iter().any(|word| word.ends_with("sentinel"))
    }

    fn refers_to(&self, other: &Resolved) -> bool {
        let texts = self.variables.values().chain(&self.command);
        let is_separator = |c: char| !c.is_alphanumeric() && !"_.-".contains(c);
        let mut words = texts.flat_map(|text| text.split(is_separator));
        self.depends_on.contains(&other.name)
            || words.any(|word| other.hosts.iter().any(|host| host == word))
    }
}

impl Project {
    fn resolve(
        &mut self,
        documents: &[Document],
        service: &Service<'_>,
        sources: &mut Sources,
    ) -> Result<Option<Resolved>, SpecError> {
        let Some(origin) = service.image.or(service.build.as_ref().map(|it| it.item)) else {
            return Ok(None);
        };
        let host = host_of(service, &self.name, None);
        // The Dockerfile matters only if it builds on a store, so one that cannot be read is no error.
        let built = self
            .built(documents, service, &host, sources)
            .ok()
            .flatten();
        let mut container = Container::new(host, word(documents, origin));
        self.add_environment(documents, service, &mut container, sources)?;
        let variables = container.environment.iter();
        let variables = variables.map(|it| (it.key.clone(), it.value.expose().to_owned()));
        let commands = service.entrypoint.iter().chain(&service.command);
        let command = commands.flat_map(|command| words(documents, command));
        let mut mounts = Vec::new();
        for volume in &service.volumes {
            if let VolumeSource::Bind(source) = volume.source {
                mounts.push((self.dir.join(source), volume.target.to_owned()));
            }
        }
        let image = match (&built, service.image) {
            (Some(built), _) => built.image.value.expose(),
            (None, Some(_)) => container.image.value.expose(),
            (None, None) => "",
        };
        Ok(Some(Resolved {
            name: service.name.to_owned(),
            image: image.to_lowercase(),
            variables: variables.collect(),
            hosts: container.host.names.clone(),
            command: command.map(|word| word.value.expose().to_owned()).collect(),
            mounts,
            depends_on: service.depends_on.iter().map(|&it| it.into()).collect(),
            replicas: service.replicas.map(|(count, _)| count),
            is_built: service.build.is_some(),
        }))
    }
}

impl ComposeStack {
    /// Returns `None` unless the paths have one Compose project. `wanted` names the application's service.
    ///
    /// # Errors
    /// A file is invalid, or it is not clear which service is the application.
    pub fn read(
        paths: &[PathBuf],
        wanted: Option<&str>,
    ) -> Result<Option<ComposeStack>, SpecError> {
        let mut sources = Sources::read(paths)?;
        let given = sources.given().to_vec();
        let [files] = &projects(&given, &sources)?[..] else {
            return Ok(None);
        };
        let mut project = Project::read(&Vec::from_iter(files), &mut sources)?;
        let documents = std::mem::take(&mut project.documents);
        let mut all = Vec::new();
        for service in services(&documents, &project.variables.profiles())? {
            all.extend(project.resolve(&documents, &service, &mut sources)?);
        }
        let cluster = Vec::from_iter(all.iter().filter(|it| it.is_of_cluster()));
        let has_sentinels = cluster.iter().any(|it| {
            it.image.contains("sentinel")
                || it.command.iter().any(|word| word.ends_with("sentinel"))
        });
        let mut stack = ComposeStack::default();
        let (mut servers, mut others) = (Vec::new(), Vec::new());
        for service in &all {
            let kind = StoreKind::of(service);
            if service.is_of_cluster() || has_sentinels && kind == Some(StoreKind::Redis) {
                stack.cluster_hosts.push(service.hosts.clone());
                servers.push(service);
            } else if let Some(kind) = kind.filter(|_| wanted != Some(&service.name)) {
                stack.stores.push(ComposeStore::read(kind, service));
                servers.push(service);
            } else {
                others.push(service);
            }
        }
        if stack.cluster_hosts.is_empty() {
            stack.notes.extend(note_on_override(&Vec::from_iter(files)));
        }
        let chosen = choose(&others, &servers, wanted, !stack.stores.is_empty());
        let chosen = chosen.map_err(|(message, help)| files[0].error(0, message).help(help))?;
        if let Some(application) = chosen {
            stack.add_application(application, &others, &project);
        }
        Ok(Some(stack))
    }

    fn add_application(&mut self, application: &Resolved, others: &[&Resolved], project: &Project) {
        let name = &application.name;
        self.service = Some(name.clone());
        self.replicas = application.replicas.filter(|&count| count > 0);
        self.variables = application.variables.clone();
        self.variables
            .retain(|name, _| is_shell_variable_name(name) && !OF_IMAGE.contains(&name.as_str()));
        let needed = others
            .iter()
            .filter(|other| other.name != *name && application.refers_to(other));
        let needed = Vec::from_iter(needed.map(|other| other.name.as_str()));
        if !needed.is_empty() {
            let text = format!(
                "{name} refers to these services, which do not run: {}. Use --setup for a migration, and --mock for an HTTP API.",
                needed.join(", ")
            );
            self.notes.push(Note::new(NoteKind::Warning, text));
        }
        if let Some(unset) = project.unset.get(name).filter(|unset| !unset.is_empty()) {
            let names = Vec::from_iter(unset.iter().map(String::as_str)).join(", ");
            let text = format!(
                "Neither the environment nor .env sets {names}, so {name} gets empty values, as from Compose."
            );
            self.notes.push(Note::new(NoteKind::Warning, text));
        }
    }
}

/// The application among the services that are no servers. An error comes with its remedy.
fn choose<'a>(
    others: &[&'a Resolved],
    servers: &[&Resolved],
    wanted: Option<&str>,
    has_stores: bool,
) -> Result<Option<&'a Resolved>, (String, String)> {
    let list = |all: &[&Resolved]| Vec::from_iter(all.iter().map(|it| it.name.as_str())).join(", ");
    if let Some(name) = wanted {
        let found = others.iter().find(|service| service.name == name);
        return found.copied().map(Some).ok_or_else(|| {
            let message = format!("--service: no application is called `{name}`");
            (message, format!("choose from {}", list(others)))
        });
    }
    let mut candidates = others.to_vec();
    candidates.retain(|service| {
        let uses_server = servers.iter().any(|server| service.refers_to(server));
        !TOOL.is_match(service.image_name()) && (uses_server || service.is_built)
    });
    match candidates[..] {
        [only] => Ok(Some(only)),
        // A cluster gives a program all that it needs, whatever else its file has.
        [_, _, ..] if has_stores => Err((
            format!(
                "several services could be your application: {}",
                list(&candidates)
            ),
            "name the one that does the work, as in `--service NAME`".to_owned(),
        )),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
services:
  db:
    image: postgres:16-alpine
    command: postgres -c idle_in_transaction_session_timeout=5s -c archive_command=reboot
    environment: {POSTGRES_USER: shop}
    volumes: [./schema.sql:/docker-entrypoint-initdb.d/1.sql, ./pg:/var/lib/postgresql/data]
  cache:
    image: redis:7
    command: sh -c 'redis-server --appendonly yes --port 6380 --requirepass "$$SECRET"'
    environment: {SECRET: hunter22}
  admin: {image: adminer, depends_on: [db]}
  search: {image: elasticsearch:9}
  worker:
    image: shop
    deploy: {replicas: 3}
    environment: {DATABASE_URL: "postgres://shop@db/shop", SEARCH: "http://search:9200", PATH: /app}
"#;

    fn read(text: &str, wanted: Option<&str>) -> Result<ComposeStack, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("schema.sql"), "").unwrap();
        let path = dir.path().join("compose.yml");
        std::fs::write(&path, text).unwrap();
        let read = ComposeStack::read(&[path], wanted);
        read.map(Option::unwrap)
            .map_err(|error| format!("{error:?}"))
    }

    #[test]
    fn stores_keep_their_logins_and_settings_but_never_a_command() {
        let stack = read(FILE, None).unwrap();
        let [db, cache] = &stack.stores[..] else {
            panic!("expected two stores");
        };
        assert_eq!((db.system, db.version.as_deref()), ("postgres", Some("16")));
        assert_eq!([&db.params["user"], &db.params["database"]], ["shop"; 2]);
        assert_eq!(
            db.params["flags"],
            "--idle_in_transaction_session_timeout=5s"
        );
        assert_eq!(db.unknown, ["archive_command"]);
        assert!(db.scripts.len() == 1 && db.scripts[0].ends_with("schema.sql"));
        assert_eq!(cache.params["requirepass"], "hunter22");
        assert_eq!(cache.params["appendonly"], "yes");
        assert_eq!((cache.port, cache.unknown.len()), (Some(6380), 0));
    }

    #[test]
    fn the_application_is_the_only_service_that_works_on_a_store() {
        let stack = read(FILE, None).unwrap();
        assert_eq!(stack.service.as_deref(), Some("worker"));
        assert_eq!(stack.replicas, Some(3));
        assert_eq!(
            Vec::from_iter(stack.variables.keys()),
            ["DATABASE_URL", "SEARCH"]
        );
        assert!(stack.notes[0].text.contains("do not run: search."));
    }

    #[test]
    fn several_candidates_need_a_choice() {
        let file = format!("{FILE}  web: {{image: shop, depends_on: [db]}}\n");
        let error = read(&file, None).err().unwrap();
        assert!(
            error.contains("worker, web") && error.contains("--service"),
            "{error}"
        );
        assert!(read(&file, Some("web")).unwrap().variables.is_empty());
        let error = read(&file, Some("wroker")).err().unwrap();
        assert!(error.contains("choose from"), "{error}");
    }
}
