//! Reads the containers of Compose files.

#[cfg(test)]
mod comparison;
pub mod stack;
pub mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use params::SpecError;

use super::container::Container;
use super::dockerfile;
use crate::compose::model::{self, Command, Item, Service, Variable, VolumeSource};
use crate::compose::variables::Variables;
use crate::compose::yaml;
use crate::configuration::hosts::invented_address;
use crate::configuration::limits::MEMBERS_MAX;
use crate::configuration::member::{Host, Member, Temporary};
use crate::configuration::nested;
use crate::configuration::nested::Document;
use crate::configuration::program::Program;
use crate::configuration::setting::Setting;
use crate::configuration::source::{Source, path_error};
use crate::configuration::sources::{Sources, directory_of};
use crate::configuration::system_copy::{Note, NoteKind};
use params::error_text;

const USUAL_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];
const FLATTEN: &str = "pass the output of `docker compose config` instead";
const TMPFS: Temporary = Temporary {
    what: "a tmpfs, which a restart of the container empties",
    on_restart: true,
};

pub fn is_compose_file(file: &Source) -> bool {
    let is_services = |line: &str| {
        line.strip_prefix("services")
            .is_some_and(|rest| rest.trim_start().starts_with(':'))
    };
    let has_containers =
        file.text.contains("image") || file.text.contains("build") || file.text.contains("extends");
    let is_json = || {
        serde_json::from_str::<serde_json::Value>(file.text.expose())
            .is_ok_and(|json| json["services"].is_object())
    };
    let is_usual = file.name().contains("compose") && file.has_ending(&[".yml", ".yaml"]);
    is_usual || (has_containers && (file.text.expose().lines().any(is_services) || is_json()))
}

/// `docker compose up` reads the override beside a file with a usual name, but `docker compose -f` does not.
fn note_on_override(project: &[&Source]) -> Option<Note> {
    let [only] = project else {
        return None;
    };
    let mut beside = ["override.yml", "override.yaml"]
        .into_iter()
        .map(|ending| only.path.with_extension(ending));
    let is_usual = only.named && USUAL_NAMES.contains(&only.name());
    let path = beside.find(|path| is_usual && path.is_file())?;
    let text = format!(
        "{} was not read. If you start the cluster without `-f`, it applies: name it too.",
        path.display()
    );
    Some(Note::new(NoteKind::Unresolved, text))
}

/// The files that `COMPOSE_FILE` selects in place of the usual ones in this directory, if it is set.
fn selected_files(dir: &Path, sources: &Sources) -> Result<Option<Vec<Source>>, SpecError> {
    let variables = Variables::with_values(dir, "");
    let mut variables = variables.map_err(|why| path_error(dir, error_text(why)))?;
    let Some(list) = variables.value_or_placeholder("COMPOSE_FILE") else {
        return Ok(None);
    };
    let separator = variables.value_or_placeholder("COMPOSE_PATH_SEPARATOR");
    let names = list.split(separator.as_deref().unwrap_or(":"));
    names
        .map(|name| sources.read_file(&dir.join(name)))
        .collect::<Result<_, _>>()
        .map(Some)
}

/// The files of each project, in the order in which they override each other.
fn projects(files: &[Source], sources: &Sources) -> Result<Vec<Vec<Source>>, SpecError> {
    let all = Vec::from_iter(files.iter().filter(|file| is_compose_file(file)));
    let mut chosen = Vec::from_iter(all.iter().copied().filter(|file| file.named));
    if chosen.is_empty() {
        let depth = |file: &Source| file.path.components().count();
        let top = all.iter().map(|file| depth(file)).min();
        chosen.extend(all.iter().filter(|file| Some(depth(file)) == top));
        if let Some(first) = chosen.first()
            && let Some(selected) = selected_files(&directory_of(&first.path), sources)?
        {
            return Ok(vec![selected]);
        }
        let is_usual =
            |file: &&Source| USUAL_NAMES.contains(&&*file.name().replace(".override", ""));
        if chosen.iter().any(is_usual) {
            chosen.retain(is_usual);
            chosen.sort_by_key(|file| (file.path.parent(), file.name().contains(".override")));
        } else if let [first, second, ..] = chosen[..] {
            let message = format!(
                "both {} and {} are Compose files",
                first.name(),
                second.name()
            );
            return Err(second.error(0, message).help("name the one that you start"));
        }
    }
    // A project in each of several directories is usually one for each host.
    let projects = chosen.chunk_by(|one, next| one.path.parent() == next.path.parent());
    Ok(projects
        .map(|files| files.iter().copied().cloned().collect())
        .collect())
}

/// The servers of the Compose files among these, if there are any.
pub fn members(
    files: &[Source],
    sources: &mut Sources,
    notes: &mut Vec<Note>,
) -> Result<Vec<Member>, SpecError> {
    let mut containers = Vec::new();
    for project in projects(files, sources)? {
        let project = Vec::from_iter(&project);
        notes.extend(note_on_override(&project));
        containers.extend(Project::read(&project, sources)?.containers(sources)?);
    }
    let (mut containers, unset): (Vec<_>, Vec<_>) = containers.into_iter().unzip();
    for (index, container) in containers.iter_mut().enumerate() {
        if container.host.address().is_none() {
            container.host.names.push(invented_address(index));
        }
    }
    let hosts = Vec::from_iter(containers.iter().map(|container| container.host.clone()));
    let mut members = Vec::new();
    let mut others = Vec::new();
    for (container, unset) in containers.iter().zip(unset) {
        let started = container.start(&hosts, sources, notes)?.members;
        if started.is_empty() {
            others.push(container.host.names[0].as_str());
        } else if !unset.is_empty() {
            let names = Vec::from_iter(unset).join(", ");
            notes.push(Note::new(NoteKind::Unresolved, format!("Neither the environment nor .env sets {names}, so the copy has empty values, as Compose would. Set them as you do for your servers.")));
        }
        members.extend(started);
    }
    if !others.is_empty() {
        notes.push(Note::new(
            NoteKind::LeftOut,
            format!(
                "The services that start no such server: {}.",
                others.join(", ")
            ),
        ));
    }
    let is_of_sentinel = |container: &&Container| {
        container.host.names[0].contains("sentinel") && others.contains(&&*container.host.names[0])
    };
    if let Some(container) = containers.iter().find(is_of_sentinel)
        && members
            .iter()
            .all(|member| member.program == Program::Redis)
        && !members.is_empty()
    {
        let message = format!(
            "cannot tell how {} starts a sentinel",
            container.host.names[0]
        );
        return Err(container
            .image
            .error(message)
            .help("start the project, and copy it with `schism assess docker://PROJECT`"));
    }
    Ok(members)
}

struct Project {
    dir: PathBuf,
    name: String,
    variables: Variables,
    /// The files, with their variables replaced.
    documents: Vec<Document>,
    /// The variables that each service's definition uses, and nothing sets.
    unset: BTreeMap<String, BTreeSet<String>>,
}

fn host_of(service: &Service<'_>, project: &str, replica: Option<usize>) -> Host {
    let network = &service.network;
    let mut names =
        Vec::from_iter(replica.map(|number| format!("{project}-{}-{number}", service.name)));
    let own = [service.hostname, Some(service.name), service.container_name];
    let in_networks = network.aliases.iter().chain(&network.addresses).copied();
    names.extend(
        own.into_iter()
            .flatten()
            .chain(in_networks)
            .map(str::to_owned),
    );
    if network.is_of_host {
        names.extend(["localhost".to_owned(), "127.0.0.1".to_owned()]);
    }
    Host {
        names,
        published: network.published_ports.clone(),
        shares_network: network.is_of_host,
        zone: None,
    }
}

/// The services that Compose starts.
fn services<'a>(
    documents: &'a [Document],
    profiles: &[String],
) -> Result<Vec<Service<'a>>, SpecError> {
    let mut definitions: Vec<(&str, Vec<Item<'_>>)> = Vec::new();
    for (file, document) in documents.iter().enumerate() {
        for (name, node) in document.root.entries_of("services") {
            match definitions.iter_mut().find(|(other, _)| other == name) {
                Some((_, parts)) if node.replaces => *parts = vec![Item { file, node }],
                Some((_, parts)) => parts.push(Item { file, node }),
                None => definitions.push((name, vec![Item { file, node }])),
            }
        }
    }
    // `!reset` removes a service.
    definitions.retain(|(_, parts)| parts.iter().any(|part| !part.node.entries().is_empty()));
    // If none starts without a profile, the user must mean those that have one.
    if definitions
        .iter()
        .any(|(_, parts)| model::is_enabled(parts, profiles))
    {
        definitions.retain(|(_, parts)| model::is_enabled(parts, profiles));
    }
    let services = definitions
        .iter()
        .map(|(name, parts)| Service::read(name, parts));
    services.collect::<Result<_, _>>().map_err(|invalid| {
        let error = word(documents, invalid.item).error(invalid.message);
        error.help("pass the whole file, as Compose reads it")
    })
}

/// The text of a value, with its place.
fn word(documents: &[Document], item: Item<'_>) -> Setting {
    documents[item.file].word(item.node)
}

fn words(documents: &[Document], command: &Command<'_>) -> Vec<Setting> {
    match *command {
        Command::Words(ref words) => words
            .iter()
            .map(|&(_, item)| word(documents, item))
            .collect(),
        Command::Line { text, item, .. } => {
            let whole = word(documents, item);
            let words = model::split_words(text).unwrap_or_default();
            words
                .into_iter()
                .map(|text| whole.with_value(text))
                .collect()
        }
    }
}

impl Project {
    fn read(files: &[&Source], sources: &mut Sources) -> Result<Project, SpecError> {
        let dir = directory_of(&files[0].path);
        let absolute = std::path::absolute(&dir).unwrap_or_default();
        let name = absolute
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let mut variables = Variables::with_values(&dir, &name)
            .map_err(|why| files[0].error(0, error_text(why)))?;
        if let Ok(file) = sources.read_file(&dir.join(".env")) {
            sources.record(&file);
        }
        let mut documents = Vec::new();
        let mut unset = BTreeMap::<String, BTreeSet<String>>::new();
        for file in files {
            let root = yaml::parse(file.text.expose(), &mut |text| variables.expand(text));
            let root = root.or_else(|error| {
                file.check_rendered()
                    .and(Err(nested::error_in(file, error)))
            })?;
            let written = yaml::parse(file.text.expose(), &mut |text| Ok(text.to_owned()));
            for (name, service) in written.iter().flat_map(|root| root.entries_of("services")) {
                variables.unset.clear();
                yaml::expand_values(&mut service.clone(), &mut |text| variables.expand(text))
                    .map_err(|error| nested::error_in(file, error))?;
                unset
                    .entry(name.clone())
                    .or_default()
                    .append(&mut variables.unset);
            }
            let document = Document::new(file, root);
            let services = document.root.entries_of("services");
            if let Some(node) = document.root.get("include").or(services
                .iter()
                .find_map(|(_, service)| service.get("extends")))
            {
                return Err(document
                    .word(node)
                    .error("`include` and `extends` are not supported")
                    .help(FLATTEN));
            }
            sources.record(file);
            documents.push(document);
        }
        Ok(Project {
            name: documents[0]
                .root
                .text_of("name")
                .map_or(name, str::to_owned),
            dir,
            variables,
            documents,
            unset,
        })
    }

    /// Each container, with the variables that its service uses and nothing sets.
    fn containers(
        mut self,
        sources: &mut Sources,
    ) -> Result<Vec<(Container, BTreeSet<String>)>, SpecError> {
        let documents = std::mem::take(&mut self.documents);
        let mut containers = Vec::new();
        for service in services(&documents, &self.variables.profiles())? {
            let count = service
                .replicas
                .map_or(1, |(count, _)| count.min(MEMBERS_MAX + 1));
            for number in 1..=count {
                let host = host_of(&service, &self.name, (count > 1).then_some(number));
                self.variables.unset.clear();
                if let Some(container) = self.container(&documents, &service, host, sources)? {
                    let mut unset = self.variables.unset.clone();
                    unset.extend(self.unset.get(service.name).into_iter().flatten().cloned());
                    containers.push((container, unset));
                }
            }
        }
        Ok(containers)
    }

    /// Returns `None` for a service that has neither an image nor a build.
    fn container(
        &mut self,
        documents: &[Document],
        service: &Service<'_>,
        host: Host,
        sources: &mut Sources,
    ) -> Result<Option<Container>, SpecError> {
        let built = self.built(documents, service, &host, sources)?;
        let mut container = match (built, service.image, &service.build) {
            (Some(container), ..) => container,
            (None, Some(image), _) => Container::new(host, word(documents, image)),
            (None, None, Some(build)) => {
                Container::new(host, word(documents, build.item).with_value(service.name))
            }
            (None, None, None) => return Ok(None),
        };
        if let Some(entrypoint) = &service.entrypoint {
            container.entrypoint = Some(words(documents, entrypoint));
            container.command = None;
        }
        if let Some(command) = &service.command {
            container.command = Some(words(documents, command));
        }
        if let Some(dir) = service.working_dir {
            container.files.dir = container.files.absolute(dir);
        }
        self.add_environment(documents, service, &mut container, sources)?;
        self.add_volumes(service, &mut container);
        self.add_configs(documents, service, &mut container);
        Ok(Some(container))
    }

    /// Returns `None` unless the service has a Dockerfile that is here.
    fn built(
        &mut self,
        documents: &[Document],
        service: &Service<'_>,
        host: &Host,
        sources: &mut Sources,
    ) -> Result<Option<Container>, SpecError> {
        let Some(build) = &service.build else {
            return Ok(None);
        };
        let context = self.dir.join(build.context);
        let Ok(file) = sources.read_file(&context.join(build.dockerfile)) else {
            return Ok(None);
        };
        let arguments = self.settings(documents, &build.arguments);
        dockerfile::container(host.clone(), &file, &context, arguments, sources).map(Some)
    }

    /// The variables that have a value, or inherit one.
    fn settings(&mut self, documents: &[Document], variables: &[Variable<'_>]) -> Vec<Setting> {
        let mut settings = Vec::new();
        for &Variable { item, name, value } in variables {
            let value = value.map(str::to_owned);
            if let Some(value) = value.or_else(|| self.variables.value_or_placeholder(name)) {
                settings.push(Setting {
                    key: name.to_owned(),
                    ..word(documents, item).with_value(value)
                });
            }
        }
        settings
    }

    fn add_environment(
        &mut self,
        documents: &[Document],
        service: &Service<'_>,
        container: &mut Container,
        sources: &mut Sources,
    ) -> Result<(), SpecError> {
        let mut earlier = Vec::new();
        let own = self.settings(documents, &service.environment).into_iter();
        let itself = Vec::from_iter(own.map(|it| (it.key, it.value.expose().to_owned())));
        for env_file in &service.env_files {
            let word = word(documents, env_file.item);
            if env_file.has_own_format {
                return Err(word.error("`format` is not supported").help(FLATTEN));
            }
            let path = self.dir.join(env_file.path);
            if !path.exists() && !env_file.is_required {
                continue;
            }
            let file = sources.read_file(&path).map_err(|error| {
                word.error(format!("{}: {}", path.display(), error.message))
                    .help("create that file, as Compose needs it too")
            })?;
            sources.record(&file);
            let entries = self
                .variables
                .read_env_file_of_service(&path, &itself, &earlier);
            let entries = entries.map_err(|why| word.error(error_text(why)))?;
            earlier.extend(entries.clone());
            for (name, value) in entries {
                let is_assignment = |(_, line): &(usize, &str)| {
                    line.trim_start_matches("export ").split(['=', ':']).next() == Some(&name)
                };
                let line = file
                    .lines()
                    .filter(is_assignment)
                    .last()
                    .map_or(1, |(number, _)| number);
                container
                    .environment
                    .push(Setting::new(name, value).at(file.place(line, line).derived()));
            }
        }
        // A name without a value unsets what a file or the image has set.
        for variable in &service.environment {
            container
                .environment
                .retain(|earlier| earlier.key != variable.name);
            let own = self.settings(documents, std::slice::from_ref(variable));
            container.environment.extend(own);
        }
        Ok(())
    }

    fn add_volumes(&self, service: &Service<'_>, container: &mut Container) {
        for volume in &service.volumes {
            match volume.source {
                VolumeSource::Tmpfs => container.temporary_dirs.push((volume.target.into(), TMPFS)),
                // The home directory is that of the host which runs Compose.
                VolumeSource::Bind(source) if !source.starts_with('~') => {
                    container.files.mount(volume.target, self.on_host(source))
                }
                VolumeSource::Bind(_) | VolumeSource::Engine => {}
            }
        }
        for &dir in &service.temporary_dirs {
            container.temporary_dirs.push((dir.into(), TMPFS));
        }
    }

    fn add_configs(
        &self,
        documents: &[Document],
        service: &Service<'_>,
        container: &mut Container,
    ) {
        for config in &service.configs {
            let document = &documents[config.item.file];
            let Some(definition) = document
                .root
                .get(config.key)
                .and_then(|all| all.get(config.name))
            else {
                continue;
            };
            if let Some(content) = definition.get("content") {
                container.files.write(
                    config.target.clone(),
                    Source::within(&document.word(content)),
                );
            } else if let Some(file) = definition.text_of("file") {
                container
                    .files
                    .mount(&config.target.to_string_lossy(), self.on_host(file));
            }
        }
    }

    /// A path of the Compose file, without the `.` that a glob would drop.
    fn on_host(&self, path: &str) -> PathBuf {
        std::path::absolute(self.dir.join(path)).unwrap_or_default()
    }
}
