//! Turns the model of a Compose service into a node, and lists the keys that have no equivalent.

use std::collections::BTreeMap;

use super::error::{ComposeError, FLATTEN};
use super::model::{self, Command, Invalid, Item, split_words};
use super::mounts::{TMPFS, Usage};
use super::project::Project;
use super::references::{REFERENCE_MARK, SPLIT};
use super::text::WORD;
use super::variables::is_shell_variable_name;
use super::yaml::Node;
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
        let model = model::Service::read(name, &[Item { file: 0, node }]).map_err(error_of)?;
        let names = [Some(name), model.hostname, model.container_name]
            .into_iter()
            .flatten();
        let aliases = owned(&Vec::from_iter(
            names.chain(model.network.aliases.iter().copied()),
        ));
        let mut argv = match &model.entrypoint {
            Some(entrypoint) => self.words_of(name, entrypoint),
            None => vec!["entrypoint".to_owned()],
        };
        if let Some(command) = &model.command {
            argv.extend(self.words_of(name, command));
        }
        if argv.is_empty() {
            return Err(node.error("an empty `entrypoint` needs a `command`"));
        }
        let image = model.image.and_then(|image| image.node.text().ok());
        let mut service = Service {
            name: name.to_owned(),
            node: String::new(),
            origin: repository_or_build_context(node).unwrap_or_default(),
            depends_on: owned(&model.depends_on),
            qualified_names: self.qualified_names(&aliases, &model.network.names),
            plain_argv: argv
                .iter()
                .map(|word| self.variables.references.substitute_values(word))
                .collect(),
            settings: String::new(),
            image: image.map_or_else(|| format!("{}-{name}", self.name), str::to_owned),
            aliases,
            addresses: owned(&model.network.addresses),
            environment: self.read_environment(&model)?,
            argv,
            working_dir: model
                .entrypoint
                .as_ref()
                .and(model.working_dir)
                .map(str::to_owned),
            files: BTreeMap::new(),
            port: model.network.ports.first().copied(),
        };
        let usage = Usage {
            text: self
                .variables
                .references
                .substitute_values(&service.settings_as_text()),
            dir: model.working_dir.unwrap_or("/").into(),
        };
        service.files = self.mounted_files(name, &model.volumes, usage);
        service.settings = self
            .variables
            .references
            .substitute_values(&service.settings_as_text());
        Ok(vec![service; replica_count(&model)?])
    }

    /// The network-qualified host names `ALIAS.NETWORK`, with and without the project's prefix.
    fn qualified_names(&self, aliases: &[String], networks: &[&str]) -> Vec<String> {
        let networks = owned(networks).into_iter().chain(["default".to_owned()]);
        let networks = networks.flat_map(|network| [format!("{}_{network}", self.name), network]);
        networks
            .flat_map(|network| {
                aliases
                    .iter()
                    .map(move |alias| format!("{alias}.{network}"))
            })
            .collect()
    }

    fn words_of(&mut self, service: &str, command: &Command<'_>) -> Vec<String> {
        let line = match command {
            Command::Words(words) => {
                return words.iter().map(|(word, _)| (*word).to_owned()).collect();
            }
            Command::Line { text, is_cut, .. } => {
                if *is_cut {
                    self.omissions.add(service, "the command from its first unquoted `;`, `&`, `|`, `<` or `>`, which Compose drops too");
                }
                text
            }
        };
        // The model has checked the quotes, and no change below touches them.
        let split = |line: &str| split_words(line).unwrap_or_default();
        // Compose substitutes before it splits, so an unquoted variable may be several words.
        let mark = REFERENCE_MARK.to_string();
        let mut parts: Vec<_> = line.split(&mark).map(str::to_owned).collect();
        let count = split(line).len();
        for at in (1..parts.len()).step_by(2) {
            let reference = format!("{mark}{}{mark}", parts[at]);
            let value = self.variables.references.substitute_values(&reference);
            let spaced = value.replace(|c: char| !c.is_whitespace(), "x");
            let before = parts[..at].join(&mark);
            let after = parts[at + 1..].join(&mark);
            if split(&(before + &spaced + &after)).len() > count {
                parts[at].insert(0, SPLIT);
            }
        }
        split(&parts.join(&mark))
    }

    fn read_environment(
        &mut self,
        model: &model::Service<'_>,
    ) -> Result<BTreeMap<String, String>, ComposeError> {
        let service = model.name;
        let mut environment = BTreeMap::new();
        for file in &model.env_files {
            let node = file.item.node;
            if file.has_own_format {
                return Err(node.error(format!("`format` is not supported: {FLATTEN}")));
            }
            let path = self.dir.join(file.path);
            if path.exists() || file.is_required {
                let entries = self.variables.env_file_references(&path);
                environment.extend(entries.map_err(|why| node.error(error_text(why)))?);
            }
        }
        for &model::Variable { name, value, .. } in &model.environment {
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

fn error_of(invalid: Invalid<'_>) -> ComposeError {
    invalid.item.node.error(invalid.message)
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().copied().map(str::to_owned).collect()
}

fn replica_count(model: &model::Service<'_>) -> Result<usize, ComposeError> {
    match model.replicas {
        None => Ok(1),
        Some((count @ 1..=REPLICAS_MAX, _)) => Ok(count),
        Some((_, item)) => Err(item
            .node
            .error(format!("expected 1 to {REPLICAS_MAX} replicas"))),
    }
}

/// The image's repository, or the build context with its Dockerfile.
pub(super) fn repository_or_build_context(service: &Node) -> Option<String> {
    let built = || {
        let build = service.get("build")?;
        let (context, dockerfile) = model::context_and_dockerfile(build);
        Some(format!(
            "{context} {dockerfile} {}",
            build.text_of("target").unwrap_or_default()
        ))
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
