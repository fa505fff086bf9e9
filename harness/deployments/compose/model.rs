//! What a Compose file says about a service, whichever of its syntaxes it uses.
//!
//! The copy of a deployment and the system of its images are both made from this model. It reads no other
//! file, and keeps the place of each value that an error may have to name.

use super::yaml::{Node, Value};

/// A value, with the index of its file among those of the project.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    pub file: usize,
    pub node: &'a Node,
}

/// A value that Compose would refuse too.
pub struct Invalid<'a> {
    pub item: Item<'a>,
    pub message: &'static str,
}

pub struct Service<'a> {
    pub name: &'a str,
    pub image: Option<Item<'a>>,
    pub build: Option<Build<'a>>,
    pub entrypoint: Option<Command<'a>>,
    pub command: Option<Command<'a>>,
    pub working_dir: Option<&'a str>,
    pub hostname: Option<&'a str>,
    pub container_name: Option<&'a str>,
    pub network: Network<'a>,
    pub depends_on: Vec<&'a str>,
    /// The number of replicas, if the file gives one.
    pub replicas: Option<(usize, Item<'a>)>,
    pub env_files: Vec<EnvFile<'a>>,
    /// They override those of `env_files`, and a later one an earlier one.
    pub environment: Vec<Variable<'a>>,
    pub volumes: Vec<Volume<'a>>,
    /// The directories of the key `tmpfs`.
    pub temporary_dirs: Vec<&'a str>,
    pub configs: Vec<Config<'a>>,
}

pub struct Build<'a> {
    pub item: Item<'a>,
    pub context: &'a str,
    pub dockerfile: &'a str,
    pub arguments: Vec<Variable<'a>>,
}

pub enum Command<'a> {
    Words(Vec<(&'a str, Item<'a>)>),
    /// One string, for [`split_words`]. Compose drops what follows a shell operator outside quotes.
    Line {
        text: &'a str,
        item: Item<'a>,
        is_cut: bool,
    },
}

#[derive(Default)]
pub struct Network<'a> {
    pub names: Vec<&'a str>,
    pub aliases: Vec<&'a str>,
    pub addresses: Vec<&'a str>,
    pub is_of_host: bool,
    /// The ports of the host that lead to the container.
    pub published_ports: Vec<u16>,
    /// The ports of the container that are published or exposed.
    pub ports: Vec<u16>,
}

pub struct EnvFile<'a> {
    pub item: Item<'a>,
    pub path: &'a str,
    pub is_required: bool,
    pub has_own_format: bool,
}

pub struct Variable<'a> {
    pub item: Item<'a>,
    pub name: &'a str,
    /// `None` if it is inherited from the shell that runs Compose.
    pub value: Option<&'a str>,
}

pub struct Volume<'a> {
    pub source: VolumeSource<'a>,
    pub target: &'a str,
}

pub enum VolumeSource<'a> {
    /// A path of the host, relative to the project's directory.
    Bind(&'a str),
    Tmpfs,
    /// A named or anonymous volume of the engine.
    Engine,
}

/// An entry of `configs` or `secrets`, which the top level of its file defines under the same key.
pub struct Config<'a> {
    pub item: Item<'a>,
    pub key: &'static str,
    pub name: &'a str,
    pub target: std::path::PathBuf,
}

impl<'a> Item<'a> {
    fn with(self, node: &'a Node) -> Item<'a> {
        Item { node, ..self }
    }

    fn get(self, key: &str) -> Option<Item<'a>> {
        self.node.get(key).map(|node| self.with(node))
    }

    fn items(self) -> impl Iterator<Item = Item<'a>> {
        self.node.items().iter().map(move |node| self.with(node))
    }

    fn invalid(self, message: &'static str) -> Invalid<'a> {
        Invalid {
            item: self,
            message,
        }
    }

    fn text(self) -> Result<&'a str, Invalid<'a>> {
        let text = self.node.text();
        text.map_err(|_| self.invalid("expected a string; quote it if it contains `: `"))
    }

    /// The keys of a mapping, or the items of a list.
    fn names(self) -> impl Iterator<Item = &'a str> {
        let keys = self.node.entries().iter().map(|(key, _)| key.as_str());
        keys.chain(self.items().filter_map(|item| item.text().ok()))
    }
}

/// The definitions of one service in the files of a project, the overriding one last.
struct Parts<'p, 'a>(&'p [Item<'a>]);

impl<'a> Parts<'_, 'a> {
    fn all(&self, key: &str) -> impl DoubleEndedIterator<Item = Item<'a>> {
        let replaces = |part: &Item<'_>| {
            let mut entries = part.node.entries().iter();
            entries.any(|(name, node)| name == key && node.replaces)
        };
        let first = self.0.iter().rposition(replaces).unwrap_or(0);
        self.0[first..].iter().filter_map(move |part| part.get(key))
    }

    fn last(&self, key: &str) -> Option<Item<'a>> {
        self.all(key).next_back()
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        self.last(key)?.text().ok()
    }

    /// The items of a list, to which each file adds.
    fn items(&self, key: &str) -> impl Iterator<Item = Item<'a>> {
        self.all(key).flat_map(Item::items)
    }
}

impl<'a> Service<'a> {
    /// `parts` are its definitions in the files of a project, the overriding one last.
    pub fn read(name: &'a str, parts: &[Item<'a>]) -> Result<Service<'a>, Invalid<'a>> {
        for part in parts {
            let mut entries = part.node.entries().iter();
            if let Some((_, node)) = entries.find(|(key, _)| !is_key_of_service(key)) {
                return Err(part
                    .with(node)
                    .invalid("a service has no such key; check its spelling"));
            }
        }
        let parts = Parts(parts);
        let mut environment = Vec::new();
        for item in parts.all("environment") {
            for variable in variables(item)? {
                let node = variable.item.node;
                environment.retain(|earlier: &Variable<'_>| earlier.name != variable.name);
                if !(node.replaces && matches!(node.value, Value::Null)) {
                    environment.push(variable);
                }
            }
        }
        // A file that is named again keeps its first place.
        let mut env_files: Vec<EnvFile<'_>> = Vec::new();
        for file in parts.items("env_file").map(env_file) {
            let file = file?;
            match env_files
                .iter_mut()
                .find(|earlier| earlier.path == file.path)
            {
                Some(earlier) => *earlier = file,
                None => env_files.push(file),
            }
        }
        let temporary_dirs = parts.items("tmpfs").filter_map(|dir| dir.text().ok());
        Ok(Service {
            name,
            image: parts.last("image"),
            build: parts.last("build").map(build).transpose()?,
            entrypoint: parts.last("entrypoint").map(command).transpose()?,
            command: parts.last("command").map(command).transpose()?,
            working_dir: parts.text("working_dir"),
            hostname: parts.text("hostname"),
            container_name: parts.text("container_name"),
            network: network(&parts),
            depends_on: parts.all("depends_on").flat_map(Item::names).collect(),
            replicas: replicas(&parts)?,
            env_files,
            environment,
            volumes: parts
                .items("volumes")
                .map(volume)
                .collect::<Result<_, _>>()?,
            temporary_dirs: temporary_dirs
                .filter_map(|dir| dir.split(':').next())
                .collect(),
            configs: configs(&parts),
        })
    }
}

/// Compose refuses any other key, so one that is misspelt must not be skipped. The last few are of its first version.
fn is_key_of_service(key: &str) -> bool {
    const KEYS: &str = "annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs \
        container_name cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset \
        credential_spec depends_on deploy develop device_cgroup_rules devices dns dns_opt dns_search domainname \
        entrypoint env_file environment expose extends external_links extra_hosts gpus group_add healthcheck hostname \
        image init ipc isolation label_file labels links logging mac_address mem_limit mem_reservation mem_swappiness \
        memswap_limit models network_mode networks oom_kill_disable oom_score_adj pid pids_limit platform ports \
        post_start pre_start pre_stop privileged profiles provider pull_policy pull_refresh_after read_only restart runtime scale \
        secrets security_opt shm_size stdin_open stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits \
        use_api_socket user userns_mode uts volumes volumes_from working_dir \
        dockerfile log_driver log_opt net volume_driver";
    key.starts_with("x-") || KEYS.split(' ').any(|known| known == key)
}

/// Whether Compose starts the service with these definitions, if these profiles are enabled.
pub fn is_enabled(parts: &[Item<'_>], profiles: &[String]) -> bool {
    let parts = Parts(parts);
    let own = Vec::from_iter(parts.items("profiles").filter_map(|item| item.text().ok()));
    own.is_empty()
        || profiles
            .iter()
            .any(|name| name == "*" || own.contains(&name.as_str()))
}

/// The directory of the context, and the Dockerfile in it, for a value of `build`.
pub fn context_and_dockerfile(build: &Node) -> (&str, &str) {
    let context = build.text().ok().or(build.text_of("context"));
    (
        context.unwrap_or("."),
        build.text_of("dockerfile").unwrap_or("Dockerfile"),
    )
}

fn build(item: Item<'_>) -> Result<Build<'_>, Invalid<'_>> {
    let (context, dockerfile) = context_and_dockerfile(item.node);
    Ok(Build {
        item,
        context,
        dockerfile,
        arguments: item.get("args").map_or(Ok(Vec::new()), variables)?,
    })
}

fn command(item: Item<'_>) -> Result<Command<'_>, Invalid<'_>> {
    let Value::Text(line) = &item.node.value else {
        let words = item.items().map(|word| Ok((word.text()?, word)));
        return words.collect::<Result<_, _>>().map(Command::Words);
    };
    let end = find_shell_operator(line);
    let text = &line[..end.unwrap_or(line.len())];
    if split_words(text).is_none() {
        return Err(item.invalid("a closing quote is missing"));
    }
    let is_cut = end.is_some();
    Ok(Command::Line { text, item, is_cut })
}

/// The words of a command; `None` if a closing quote is missing. In Compose, `#` does not begin a comment.
pub fn split_words(line: &str) -> Option<Vec<String>> {
    let words = shell_words::split(&line.replace('#', "\0")).ok()?;
    Some(words.iter().map(|word| word.replace('\0', "#")).collect())
}

/// The position of the first shell operator outside quotes.
fn find_shell_operator(line: &str) -> Option<usize> {
    let mut quote = None;
    let mut chars = line.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (None | Some('"'), '\\') => drop(chars.next()),
            (None, '"' | '\'') => quote = Some(c),
            (None, ';' | '&' | '|' | '<' | '>') => return Some(at),
            _ if quote == Some(c) => quote = None,
            _ => {}
        }
    }
    None
}

fn variables(item: Item<'_>) -> Result<Vec<Variable<'_>>, Invalid<'_>> {
    let mut variables = Vec::new();
    match &item.node.value {
        Value::Map(entries) => {
            for (name, node) in entries {
                let value = item.get(name).map(Item::text).transpose()?;
                let item = item.with(node);
                variables.push(Variable { item, name, value });
            }
        }
        Value::List(_) => {
            for item in item.items() {
                let text = item.text()?;
                let (name, value) = match text.split_once('=') {
                    Some((name, value)) => (name, Some(value)),
                    None => (text, None),
                };
                // Which of the two counts depends on the version of Compose.
                if value.is_none() && variables.iter().any(|it: &Variable<'_>| it.name == name) {
                    return Err(item.invalid("this list has the variable twice"));
                }
                variables.push(Variable { item, name, value });
            }
        }
        _ => return Err(item.invalid("variables must be a mapping or a list")),
    }
    Ok(variables)
}

fn env_file(item: Item<'_>) -> Result<EnvFile<'_>, Invalid<'_>> {
    let path = item.get("path").unwrap_or(item);
    Ok(EnvFile {
        item: path,
        path: path.text()?,
        is_required: item.node.text_of("required") != Some("false"),
        has_own_format: item.get("format").is_some(),
    })
}

fn volume(item: Item<'_>) -> Result<Volume<'_>, Invalid<'_>> {
    let (source, target) = match item.get("target") {
        Some(target) => (
            item.node.text_of("source").unwrap_or_default(),
            target.text()?,
        ),
        None => {
            let text = item.text()?;
            let (source, rest) = text.split_once(':').unwrap_or(("", text));
            (source, rest.split(':').next().unwrap_or(rest))
        }
    };
    let source = match item.node.text_of("type") {
        Some("tmpfs") => VolumeSource::Tmpfs,
        Some("bind") => VolumeSource::Bind(source),
        _ if source.starts_with(['.', '/', '~']) => VolumeSource::Bind(source),
        _ => VolumeSource::Engine,
    };
    Ok(Volume { source, target })
}

fn network<'a>(parts: &Parts<'_, 'a>) -> Network<'a> {
    let mut network = Network {
        is_of_host: parts.text("network_mode") == Some("host"),
        ..Network::default()
    };
    for item in parts.all("networks") {
        network.names.extend(item.names());
        for (_, settings) in item.node.entries() {
            let aliases = settings.items_of("aliases").iter();
            network
                .aliases
                .extend(aliases.filter_map(|alias| alias.text().ok()));
            network.addresses.extend(settings.text_of("ipv4_address"));
        }
    }
    let number = |text: Option<&str>| text?.trim_end_matches("/tcp").parse::<u16>().ok();
    for port in parts.items("ports").chain(parts.items("expose")) {
        // The short form is `[[ADDRESS:]PUBLISHED:]TARGET`.
        let mut short = port.text().unwrap_or_default().rsplit(':');
        let (target, published) = (short.next(), short.next());
        network
            .ports
            .extend(number(port.node.text_of("target").or(target)));
        network
            .published_ports
            .extend(number(port.node.text_of("published").or(published)));
    }
    network
}

fn replicas<'a>(parts: &Parts<'_, 'a>) -> Result<Option<(usize, Item<'a>)>, Invalid<'a>> {
    let deployed = parts
        .all("deploy")
        .rev()
        .find_map(|deploy| deploy.get("replicas"));
    let Some(item) = parts.last("scale").or(deployed) else {
        return Ok(None);
    };
    match item.text()?.parse() {
        Ok(count) => Ok(Some((count, item))),
        Err(_) => Err(item.invalid("expected a number of replicas")),
    }
}

fn configs<'a>(parts: &Parts<'_, 'a>) -> Vec<Config<'a>> {
    let mut configs = Vec::new();
    for (key, dir) in [("configs", "/"), ("secrets", "/run/secrets")] {
        for item in parts.items(key) {
            let name = item
                .text()
                .ok()
                .or(item.node.text_of("source"))
                .unwrap_or_default();
            let target =
                std::path::Path::new(dir).join(item.node.text_of("target").unwrap_or(name));
            configs.push(Config {
                item,
                key,
                name,
                target,
            });
        }
    }
    configs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::yaml;

    fn describe(files: &[&str]) -> String {
        let parse = |text| {
            yaml::parse(text, &mut |text| Ok(text.to_owned()))
                .ok()
                .unwrap()
        };
        let roots = Vec::from_iter(files.iter().copied().map(parse));
        let parts = roots
            .iter()
            .enumerate()
            .map(|(file, node)| Item { file, node });
        let service = Service::read("db", &Vec::from_iter(parts)).ok().unwrap();
        let variables = service
            .environment
            .iter()
            .map(|variable| (variable.name, variable.value));
        let binds = service
            .volumes
            .iter()
            .filter_map(|volume| match volume.source {
                VolumeSource::Bind(path) => Some((path, volume.target)),
                _ => None,
            });
        let words = match service.command.unwrap() {
            Command::Words(words) => words.iter().map(|(word, _)| (*word).to_owned()).collect(),
            Command::Line { text, .. } => split_words(text).unwrap(),
        };
        format!(
            "{:?} {:?} {:?} {:?} {words:?} {}",
            Vec::from_iter(variables),
            Vec::from_iter(binds),
            service.network.published_ports,
            service.network.ports,
            service.replicas.unwrap().0,
        )
    }

    #[test]
    fn short_long_and_overridden_forms_give_one_model() {
        let expected = r##"[("A", Some("1")), ("B", None)] [("./a", "/a")] [80] [8080] ["db", "#1", "a;b"] 2"##;
        let short = r#"
            environment: [A=1, B]
            volumes: ['./a:/a:ro', 'data:/data']
            ports: ['127.0.0.1:80:8080/tcp']
            command: "db #1 'a;b' && other"
            scale: 2"#;
        let base = "
            environment: {A: 1}
            volumes: [{type: bind, source: ./a, target: /a}]
            command: old
            deploy: {replicas: 2}";
        let overriding = "
            environment: {B: null}
            ports: [{published: 80, target: 8080}]
            command: [db, '#1', a;b]
            deploy: {mode: replicated}";
        assert_eq!(describe(&[short]), expected);
        assert_eq!(describe(&[base, overriding]), expected);
        let wrong = "{environment: {C: 3}, volumes: ['./b:/b'], ports: ['1:2'], scale: 5}";
        let correcting = "
            environment: {C: !reset null}
            volumes: !reset []
            ports: !override []
            scale: !reset null";
        assert_eq!(describe(&[wrong, correcting, base, overriding]), expected);
    }
}
