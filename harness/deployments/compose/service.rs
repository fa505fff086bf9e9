//! Reads one Compose service, and lists the keys that have no equivalent.

use std::collections::BTreeMap;

use super::error::{ComposeError, FLATTEN};
use super::mounts::{TMPFS, Usage};
use super::project::Project;
use super::references::{REFERENCE_MARK, SPLIT};
use super::text::WORD;
use super::variables::is_shell_variable_name;
use super::yaml::{Node, Value};
use params::error_text;

const REPLICAS_MAX: usize = 25;

/// A service that becomes a node.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) name: String,
    /// The name of the service's node, once that is assigned.
    pub(super) node: String,
    pub(super) image: String,
    /// The repository or build context of the image. Services with the same origin can share an
    /// image.
    pub(super) origin: String,
    pub(super) depends_on: Vec<String>,
    /// The aliases with each network name appended.
    pub(super) qualified_names: Vec<String>,
    /// The host names by which other services reach it.
    pub(super) aliases: Vec<String>,
    pub(super) addresses: Vec<String>,
    pub(super) environment: BTreeMap<String, String>,
    /// The full command line. The word `entrypoint` denotes the image's ENTRYPOINT.
    pub(super) argv: Vec<String>,
    /// `argv` with references resolved. It may contain secrets, and must not be written anywhere.
    pub(super) plain_argv: Vec<String>,
    /// The command, variables and files as one searchable text. It may contain secrets too.
    pub(super) settings: String,
    pub(super) working_dir: Option<String>,
    /// The texts of mounted files, by their paths in the container.
    pub(super) files: BTreeMap<String, String>,
    /// The first container port that is published or exposed.
    pub(super) port: Option<u16>,
}

impl Service {
    /// Whether the service depends on or mentions a host.
    pub(super) fn refers_to_host(&self, host: &str) -> bool {
        self.depends_on.iter().any(|name| name == host)
            || WORD
                .find_iter(&self.settings)
                .any(|word| word.as_str() == host)
    }

    /// The command, variables and files as one text, without comment lines.
    fn settings_as_text(&self) -> String {
        let variables = self
            .environment
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let files = self
            .files
            .values()
            .flat_map(|text| text.lines())
            .filter(|line| !line.trim_start().starts_with('#'));
        let lines = [self.argv.join(" ")]
            .into_iter()
            .chain(variables)
            .chain(files.map(str::to_owned));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// Why a service key is not converted; `None` if it is converted, or if its entries are reported
/// individually.
fn omission_reason(key: &str, service: &Node) -> Option<&'static str> {
    let has = |key| service.get(key).is_some();
    Some(match key {
        "image" | "command" | "environment" | "env_file" | "volumes" | "hostname"
        | "container_name" | "scale" | "depends_on" => return None,
        "entrypoint" | "working_dir" if has("entrypoint") && has("working_dir") => return None,
        _ if key.starts_with("x-") || !has(key) => return None,
        "entrypoint" => "it runs in the node's directory instead of the image's WORKDIR",
        "working_dir" => "the image's WORKDIR applies",
        "build" => "build the image first, with `docker compose build`",
        "ports" | "expose" => "no port is published on the host; use `schism exec`",
        "networks" | "network_mode" | "links" => "all nodes share one emulated network",
        "healthcheck" => "the client's `status` decides when a node is ready",
        "restart" => "an exit that no fault caused counts as a crash",
        "tmpfs" => TMPFS,
        "user" => "the image's USER applies",
        "deploy" => "only `replicas` applies",
        "secrets" | "configs" => "add them under `[secrets]` or `[files]`",
        _ => "no equivalent",
    })
}

impl Project<'_> {
    /// Reads a Compose service, and returns one copy for each replica.
    pub(super) fn read_service(
        &mut self,
        name: &str,
        node: &Node,
    ) -> Result<Vec<Service>, ComposeError> {
        for (key, _) in node.entries() {
            if let Some(why) = omission_reason(key, node) {
                self.omissions.add(name, format!("`{key}`: {why}"));
            }
        }
        let networks = || node.entries_of("networks").iter().map(|entry| &entry.1);
        let aliases = networks()
            .flat_map(|network| network.items_of("aliases"))
            .map(|alias| alias.text().ok());
        let aliases = [
            Some(name),
            node.text_of("hostname"),
            node.text_of("container_name"),
        ]
        .into_iter()
        .chain(aliases);
        let mut argv = match node.get("entrypoint") {
            Some(entrypoint) => self.split_command(name, entrypoint)?,
            None => vec!["entrypoint".to_owned()],
        };
        if let Some(command) = node.get("command") {
            argv.extend(self.split_command(name, command)?);
        }
        let aliases: Vec<String> = aliases.flatten().map(str::to_owned).collect();
        if argv.is_empty() {
            return Err(node.error("an empty `entrypoint` needs a `command`"));
        }
        let mut service = Service {
            name: name.to_owned(),
            node: String::new(),
            origin: repository_or_build_context(node).unwrap_or_default(),
            depends_on: map_keys_or_list_items(node, "depends_on"),
            qualified_names: self.qualified_names(&aliases, node),
            plain_argv: argv
                .iter()
                .map(|word| self.variables.references.substitute_values(word))
                .collect(),
            settings: String::new(),
            image: node
                .text_of("image")
                .map_or_else(|| format!("{}-{name}", self.name), str::to_owned),
            aliases,
            addresses: networks()
                .filter_map(|network| network.text_of("ipv4_address"))
                .map(str::to_owned)
                .collect(),
            environment: self.read_environment(name, node)?,
            argv,
            working_dir: node
                .get("entrypoint")
                .and(node.text_of("working_dir"))
                .map(str::to_owned),
            files: BTreeMap::new(),
            port: node
                .items_of("ports")
                .iter()
                .chain(node.items_of("expose"))
                .find_map(container_port),
        };
        let usage = Usage {
            text: self
                .variables
                .references
                .substitute_values(&service.settings_as_text()),
            dir: node.text_of("working_dir").unwrap_or("/").into(),
        };
        service.files = self.mounted_files(name, node, usage)?;
        service.settings = self
            .variables
            .references
            .substitute_values(&service.settings_as_text());
        Ok(vec![service; replica_count(node)?])
    }

    /// The network-qualified host names `ALIAS.NETWORK`, with and without the project's prefix.
    fn qualified_names(&self, aliases: &[String], node: &Node) -> Vec<String> {
        let networks = map_keys_or_list_items(node, "networks")
            .into_iter()
            .chain(["default".to_owned()]);
        let networks = networks.flat_map(|network| [format!("{}_{network}", self.name), network]);
        networks
            .flat_map(|network| {
                aliases
                    .iter()
                    .map(move |alias| format!("{alias}.{network}"))
            })
            .collect()
    }

    /// The words of a command, which is a list or one string.
    fn split_command(&mut self, service: &str, node: &Node) -> Result<Vec<String>, ComposeError> {
        let Value::Text(line) = &node.value else {
            return node
                .items()
                .iter()
                .map(|item| item.text().map(str::to_owned))
                .collect();
        };
        // In Compose, `#` does not begin a comment.
        let split = |line: &str| {
            let words = shell_words::split(&line.replace('#', "\0"))
                .map_err(|error| node.error(error.to_string()))?;
            Ok(words
                .iter()
                .map(|word| word.replace('\0', "#"))
                .collect::<Vec<_>>())
        };
        let end = find_shell_operator(line).inspect(|_| {
            self.omissions.add(service, "the command from its first unquoted `;`, `&`, `|`, `<` or `>`, which Compose drops too");
        });
        let line = &line[..end.unwrap_or(line.len())];
        // Compose substitutes before it splits, so an unquoted variable may be several words.
        let mark = REFERENCE_MARK.to_string();
        let mut parts: Vec<_> = line.split(&mark).map(str::to_owned).collect();
        let count = split(line)?.len();
        for at in (1..parts.len()).step_by(2) {
            let reference = format!("{mark}{}{mark}", parts[at]);
            let value = self.variables.references.substitute_values(&reference);
            let spaced = value.replace(|c: char| !c.is_whitespace(), "x");
            let before = parts[..at].join(&mark);
            let after = parts[at + 1..].join(&mark);
            if split(&(before + &spaced + &after))?.len() > count {
                parts[at].insert(0, SPLIT);
            }
        }
        split(&parts.join(&mark))
    }

    fn read_environment(
        &mut self,
        service: &str,
        node: &Node,
    ) -> Result<BTreeMap<String, String>, ComposeError> {
        let mut environment = BTreeMap::new();
        for file in node.items_of("env_file") {
            if let Some(format) = file.get("format") {
                return Err(format.error(format!("`format` is not supported: {FLATTEN}")));
            }
            let path = self.dir.join(file.get("path").unwrap_or(file).text()?);
            if path.exists() || file.text_of("required") != Some("false") {
                environment.extend(
                    self.variables
                        .env_file_references(&path)
                        .map_err(|why| file.error(error_text(why)))?,
                );
            }
        }
        let assignments = node.get("environment").map(parse_environment).transpose()?;
        for (name, value) in assignments.unwrap_or_default() {
            let value = value.map(str::to_owned);
            if let Some(value) = value.or_else(|| self.variables.value_or_placeholder(name)) {
                environment.insert(name.to_owned(), value);
            } else {
                environment.remove(name);
                self.variables.unset.insert(name.to_owned());
            }
        }
        environment.retain(|name, _| {
            if !is_shell_variable_name(name) {
                self.omissions.add(service, format!("variable `{name}`: a shell cannot export this name; set it with ENV in the image"));
            }
            is_shell_variable_name(name)
        });
        Ok(environment)
    }
}

/// Parses `environment` in mapping or list syntax. A variable without a value is inherited.
fn parse_environment(node: &Node) -> Result<Vec<(&str, Option<&str>)>, ComposeError> {
    match &node.value {
        Value::Map(entries) => entries
            .iter()
            .map(|(name, _)| Ok((name.as_str(), node.get(name).map(Node::text).transpose()?)))
            .collect(),
        Value::List(items) => items
            .iter()
            .map(|item| {
                let text = item.text()?;
                Ok(text
                    .split_once('=')
                    .map_or((text, None), |(name, value)| (name, Some(value))))
            })
            .collect(),
        _ => Err(node.error("`environment` must be a mapping or a list")),
    }
}

/// The keys of a mapping, or the items of a list.
fn map_keys_or_list_items(service: &Node, key: &str) -> Vec<String> {
    let keys = service.entries_of(key).iter().map(|entry| entry.0.as_str());
    let items = service
        .items_of(key)
        .iter()
        .filter_map(|item| item.text().ok());
    keys.chain(items).map(str::to_owned).collect()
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

fn container_port(port: &Node) -> Option<u16> {
    let text = port.get("target").unwrap_or(port).text().ok()?;
    text.rsplit(':')
        .next()?
        .trim_end_matches("/tcp")
        .parse()
        .ok()
}

fn replica_count(service: &Node) -> Result<usize, ComposeError> {
    let Some(count) = service
        .get("scale")
        .or_else(|| service.get("deploy")?.get("replicas"))
    else {
        return Ok(1);
    };
    let number = count
        .text()?
        .parse()
        .ok()
        .filter(|number| (1..=REPLICAS_MAX).contains(number));
    number.ok_or_else(|| count.error(format!("expected 1 to {REPLICAS_MAX} replicas")))
}

/// The image's repository, or the build context with its Dockerfile.
pub(super) fn repository_or_build_context(service: &Node) -> Option<String> {
    let built = || {
        let build = service.get("build")?;
        let context = build
            .text()
            .ok()
            .or(build.text_of("context"))
            .unwrap_or(".");
        let variant = ["dockerfile", "target"].map(|key| build.text_of(key).unwrap_or_default());
        Some(format!("{context} {}", variant.join(" ")))
    };
    let image = service.text_of("image").filter(|image| !image.is_empty());
    image
        .map(|image| image_repository(image).to_owned())
        .or_else(built)
}

/// An image's name without its tag and digest.
pub(super) fn image_repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .map_or(name, |(name, _)| name)
}
