//! Reads the containers of Compose files.

use std::path::{Path, PathBuf};

use params::SpecError;

use super::container::Container;
use super::dockerfile;
use crate::compose::variables::Variables;
use crate::compose::yaml;
use crate::compose::yaml::Node;
use crate::configuration::hosts::invented_address;
use crate::configuration::limits::MEMBERS_MAX;
use crate::configuration::member::{Host, Member};
use crate::configuration::nested;
use crate::configuration::nested::Document;
use crate::configuration::program::Program;
use crate::configuration::setting::Setting;
use crate::configuration::source::Source;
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
const TMPFS: &str = "a tmpfs, which a restart of the container empties";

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
    let path = beside.find(|path| USUAL_NAMES.contains(&only.name()) && path.is_file())?;
    let text = format!(
        "{} was not read. If you start the cluster without `-f`, it applies: name it too.",
        path.display()
    );
    Some(Note::new(NoteKind::Warning, text))
}

/// The files of each project, in the order in which they override each other.
fn projects(files: &[Source]) -> Result<Vec<Vec<&Source>>, SpecError> {
    let all = Vec::from_iter(files.iter().filter(|file| is_compose_file(file)));
    let mut chosen = Vec::from_iter(all.iter().copied().filter(|file| file.named));
    if chosen.is_empty() {
        let depth = |file: &Source| file.path.components().count();
        let top = all.iter().map(|file| depth(file)).min();
        chosen.extend(all.iter().filter(|file| Some(depth(file)) == top));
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
    Ok(projects.map(<[_]>::to_vec).collect())
}

/// The servers of the Compose files among these, if there are any.
pub fn members(
    files: &[Source],
    sources: &mut Sources,
    notes: &mut Vec<Note>,
) -> Result<Vec<Member>, SpecError> {
    let mut containers = Vec::new();
    for project in projects(files)? {
        notes.extend(note_on_override(&project));
        containers.extend(Project::read(&project, sources)?.containers(sources, notes)?);
    }
    for (index, container) in containers.iter_mut().enumerate() {
        if container.host.address().is_none() {
            container.host.names.push(invented_address(index));
        }
    }
    let hosts = Vec::from_iter(containers.iter().map(|container| container.host.clone()));
    let mut members = Vec::new();
    let mut others = Vec::new();
    for container in &containers {
        let started = container.start(&hosts, sources, notes)?.members;
        if started.is_empty() {
            others.push(container.host.names[0].as_str());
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
}

/// The definitions of one service, the overriding one last.
struct Service<'a> {
    name: &'a str,
    parts: Vec<(&'a Document, &'a Node)>,
}

impl<'a> Service<'a> {
    /// The last value of a key.
    fn get(&self, key: &str) -> Option<(&'a Document, &'a Node)> {
        self.parts
            .iter()
            .rev()
            .find_map(|(document, node)| Some((*document, node.get(key)?)))
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        self.get(key)?.1.text().ok()
    }

    /// The items of a list, in all definitions.
    fn items(&self, key: &str) -> Vec<(&'a Document, &'a Node)> {
        let mut items = Vec::new();
        for (document, node) in &self.parts {
            items.extend(node.items_of(key).iter().map(|item| (*document, item)));
        }
        items
    }

    fn replicas(&self) -> usize {
        let deployed = self
            .get("deploy")
            .and_then(|(_, deploy)| deploy.text_of("replicas"));
        let count = self
            .text("scale")
            .or(deployed)
            .and_then(|count| count.parse().ok());
        count.unwrap_or(1).min(MEMBERS_MAX + 1)
    }

    /// The words of a command, which is a list or one string.
    fn command(&self, key: &str) -> Result<Option<Vec<Setting>>, SpecError> {
        let Some((document, node)) = self.get(key) else {
            return Ok(None);
        };
        let Ok(line) = node.text() else {
            return Ok(Some(document.words(node)));
        };
        let whole = document.word(node);
        // In Compose, `#` does not begin a comment.
        let words = shell_words::split(&line.replace('#', "\0"));
        let words = words.map_err(|_| {
            whole
                .error("a closing quote is missing")
                .help("check that the file is complete")
        })?;
        Ok(Some(
            words
                .iter()
                .map(|word| whole.with_value(word.replace('\0', "#")))
                .collect(),
        ))
    }

    fn host(&self, project: &str, replica: Option<usize>) -> Host {
        let mut names =
            Vec::from_iter(replica.map(|number| format!("{project}-{}-{number}", self.name)));
        names.extend(
            [
                self.text("hostname"),
                Some(self.name),
                self.text("container_name"),
            ]
            .into_iter()
            .flatten()
            .map(str::to_owned),
        );
        for (_, node) in &self.parts {
            for (_, network) in node.entries_of("networks") {
                let aliases = network
                    .items_of("aliases")
                    .iter()
                    .chain(network.get("ipv4_address"));
                names.extend(
                    aliases
                        .filter_map(|alias| alias.text().ok())
                        .map(str::to_owned),
                );
            }
        }
        let shares_network = self.text("network_mode") == Some("host");
        if shares_network {
            names.extend(["localhost".to_owned(), "127.0.0.1".to_owned()]);
        }
        let published = self.items("ports").into_iter().filter_map(|(_, port)| {
            let text = port
                .text_of("published")
                .or_else(|| port.text().ok()?.rsplit(':').nth(1))?;
            text.parse().ok()
        });
        Host {
            names,
            published: published.collect(),
            shares_network,
            zone: None,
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
        for file in files {
            let root = yaml::parse(file.text.expose(), &mut |text| variables.expand(text));
            let root = root.or_else(|error| {
                file.check_rendered()
                    .and(Err(nested::error_in(file, error)))
            })?;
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
        })
    }

    fn containers(
        mut self,
        sources: &mut Sources,
        notes: &mut Vec<Note>,
    ) -> Result<Vec<Container>, SpecError> {
        let documents = std::mem::take(&mut self.documents);
        let mut services: Vec<Service<'_>> = Vec::new();
        for document in &documents {
            for (name, node) in document.root.entries_of("services") {
                match services.iter_mut().find(|service| service.name == name) {
                    Some(service) => service.parts.push((document, node)),
                    None => services.push(Service {
                        name,
                        parts: vec![(document, node)],
                    }),
                }
            }
        }
        // Compose starts a service with a profile only on request.
        if services
            .iter()
            .any(|service| service.get("profiles").is_none())
        {
            services.retain(|service| service.get("profiles").is_none());
        }
        let mut containers = Vec::new();
        for service in &services {
            let count = service.replicas();
            for number in 1..=count {
                let host = service.host(&self.name, (count > 1).then_some(number));
                containers.extend(self.container(service, host, sources)?);
            }
        }
        if !self.variables.unset.is_empty() {
            let names = Vec::from_iter(self.variables.unset.iter().map(String::as_str)).join(", ");
            notes.push(Note::new(NoteKind::Warning, format!("Neither the environment nor .env sets {names}, so the copy has empty values, as Compose would. Set them as you do for your servers.")));
        }
        Ok(containers)
    }

    /// Returns `None` for a service whose image is built from files that are not here.
    fn container(
        &mut self,
        service: &Service<'_>,
        host: Host,
        sources: &mut Sources,
    ) -> Result<Option<Container>, SpecError> {
        let mut container = match (self.built(service, &host, sources)?, service.get("image")) {
            (Some(container), _) => container,
            (None, Some((document, image))) => Container::new(host, document.word(image)),
            (None, None) => {
                let Some((document, build)) = service.get("build") else {
                    return Ok(None);
                };
                Container::new(host, document.word(build).with_value(service.name))
            }
        };
        if let Some(entrypoint) = service.command("entrypoint")? {
            container.entrypoint = Some(entrypoint);
            container.command = None;
        }
        container.command = service.command("command")?.or(container.command);
        if let Some(dir) = service.text("working_dir") {
            container.files.dir = container.files.absolute(dir);
        }
        self.add_environment(service, &mut container, sources)?;
        self.add_volumes(service, &mut container);
        self.add_configs(service, &mut container);
        Ok(Some(container))
    }

    fn built(
        &mut self,
        service: &Service<'_>,
        host: &Host,
        sources: &mut Sources,
    ) -> Result<Option<Container>, SpecError> {
        let Some((document, build)) = service.get("build") else {
            return Ok(None);
        };
        let context = self.dir.join(
            build
                .text()
                .ok()
                .or(build.text_of("context"))
                .unwrap_or("."),
        );
        let Ok(file) =
            sources.read_file(&context.join(build.text_of("dockerfile").unwrap_or("Dockerfile")))
        else {
            return Ok(None);
        };
        let arguments = build
            .get("args")
            .map_or(Vec::new(), |node| self.assignments(document, node));
        dockerfile::container(host.clone(), &file, &context, arguments, sources).map(Some)
    }

    /// The variables of a mapping or a list. One without a value is inherited.
    fn assignments(&mut self, document: &Document, node: &Node) -> Vec<Setting> {
        let mut words = Vec::new();
        for (name, value) in node.entries() {
            let text = value
                .text()
                .map_or(name.clone(), |text| format!("{name}={text}"));
            words.push(document.word(value).with_value(text));
        }
        if node.entries().is_empty() {
            words = document.words(node);
        }
        let mut variables = Vec::new();
        for word in words {
            let name = word.value.expose();
            match word.as_assignment() {
                Some(variable) => variables.push(variable),
                None => variables.extend(self.variables.value_or_placeholder(name).map(|value| {
                    Setting {
                        key: name.to_owned(),
                        ..word.with_value(value)
                    }
                })),
            }
        }
        variables
    }

    fn add_environment(
        &mut self,
        service: &Service<'_>,
        container: &mut Container,
        sources: &mut Sources,
    ) -> Result<(), SpecError> {
        for (document, item) in service.items("env_file") {
            let word = document.word(item.get("path").unwrap_or(item));
            let path = self.dir.join(word.value.expose());
            if !path.exists() && item.text_of("required") == Some("false") {
                continue;
            }
            let file = sources.read_file(&path).map_err(|error| {
                word.error(format!("{}: {}", path.display(), error.message))
                    .help("create that file, as Compose needs it too")
            })?;
            sources.record(&file);
            for (name, value) in self
                .variables
                .read_env_file(&path)
                .map_err(|why| word.error(error_text(why)))?
            {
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
        for (document, node) in service.items("environment") {
            container
                .environment
                .extend(self.assignments(document, node));
        }
        Ok(())
    }

    fn add_volumes(&self, service: &Service<'_>, container: &mut Container) {
        for (_, volume) in service.items("volumes") {
            let (source, target) = match volume.text() {
                Ok(text) => {
                    let mut parts = text.split(':');
                    (parts.next(), parts.next())
                }
                Err(_) => (volume.text_of("source"), volume.text_of("target")),
            };
            let Some(target) = target else {
                continue;
            };
            if volume.text_of("type") == Some("tmpfs") {
                container.temporary_dirs.push((target.into(), TMPFS));
            } else if let Some(source) = source.filter(|source| source.starts_with(['.', '/'])) {
                container.files.mount(target, self.on_host(source));
            }
        }
        for (_, dir) in service.items("tmpfs") {
            let target = dir
                .text()
                .unwrap_or_default()
                .split(':')
                .next()
                .unwrap_or_default();
            container.temporary_dirs.push((target.into(), TMPFS));
        }
    }

    fn add_configs(&self, service: &Service<'_>, container: &mut Container) {
        for (kind, dir) in [("configs", "/"), ("secrets", "/run/secrets")] {
            for (document, item) in service.items(kind) {
                let name = item
                    .text()
                    .ok()
                    .or(item.text_of("source"))
                    .unwrap_or_default();
                let target = Path::new(dir).join(item.text_of("target").unwrap_or(name));
                let Some(definition) = document.root.get(kind).and_then(|all| all.get(name)) else {
                    continue;
                };
                if let Some(content) = definition.get("content") {
                    container
                        .files
                        .write(target, Source::within(&document.word(content)));
                } else if let Some(file) = definition.text_of("file") {
                    container
                        .files
                        .mount(&target.to_string_lossy(), self.on_host(file));
                }
            }
        }
    }

    /// A path of the Compose file, without the `.` that a glob would drop.
    fn on_host(&self, path: &str) -> PathBuf {
        std::path::absolute(self.dir.join(path)).unwrap_or_default()
    }
}
