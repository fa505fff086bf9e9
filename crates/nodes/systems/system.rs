//! A system definition: a directory with `system.toml`, and usually a client
//! in any language. `guide.md` documents the keys.

mod documented;
mod embedded;
mod extension;
mod functions;
pub mod hooks;
mod instance;
mod layout;
mod load;
pub mod logs;
pub(crate) mod parameters;
pub(crate) mod ranges;
pub mod roles;
mod schema;
pub mod services;
mod shorthand;
pub mod software;
mod time_zone;

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use params::{Params, SpecError};
use tokio::sync::OnceCell;
use toml::Spanned;

use crate::encryption;
use crate::folder::Folder;
use crate::host_names;
use crate::scratch::Scratch;
use crate::secrets::{SecretError, Secrets};
use crate::server::{Server, Service};
use crate::template::{self, TemplateContext};
use schema::{CustomFault, EventSource, Membership, RawSoftware, ServiceDefinition, Setup};

/// Patterns for the panic and crash messages of common language runtimes.
const CRASH_PATTERNS: &[&str] = &[
    // Rust.
    r"\bpanicked at ",
    // Go.
    r"^(panic|fatal error): ",
    r"^SIG(ABRT|BUS|FPE|ILL|SEGV|SYS|TRAP): ",
    // Java.
    r#"^Exception in thread "main""#,
    r"^# A fatal error has been detected by the Java Runtime",
    r"\bjava\.lang\.OutOfMemoryError\b",
    // C.
    r"^\*\*\* (stack smashing|buffer overflow) detected",
    r"^[^ ]+: .*: Assertion .* failed\.$",
];

static NO_SECRETS: Secrets = Secrets::none();

/// A loaded and validated system definition.
#[derive(Debug, Clone)]
pub struct System {
    name: String,
    is_built_in: bool,
    folder: Folder,
    /// The path of `system.toml` as given, and its text.
    path: String,
    source: String,
    /// The written text, if `source` was merged from it and its base.
    extension: Option<extension::Extension>,
    client: Spanned<String>,
    /// The program that runs on each server instead of the client.
    status: Option<Spanned<String>>,
    functions: Option<Spanned<Vec<String>>>,
    probe: Option<schema::ProbeFunction>,
    software: Option<Spanned<RawSoftware>>,
    /// The patches that the parameter `patch` can select.
    patches: Vec<software::patches::Patch>,
    documented: Vec<schema::Documented>,
    logs: Option<Vec<glob::Pattern>>,
    services: Vec<(String, ServiceDefinition)>,
    roles: Vec<Role>,
    setup: Option<Setup>,
    diagnose: Option<schema::Hook>,
    settings: Option<schema::Hook>,
    account: Option<schema::Hook>,
    events: Option<Spanned<EventSource>>,
    deployment: OnceLock<instance::Deployment>,
    /// All secrets, including those that the `setup` hook generates; set once that hook has run.
    generated: OnceLock<Secrets>,
    zones: OnceLock<BTreeMap<String, String>>,
    files: BTreeMap<String, Spanned<String>>,
    layout: layout::Layout,
    is_confined: bool,
    has_assertions: bool,
    stops_children: bool,
    records_payloads: bool,
    extra_ports: Vec<NonZeroU16>,
    defaults: Params,
    ranges: ranges::Ranges,
    packages: Vec<String>,
    from: Option<String>,
    version: Option<Spanned<String>>,
    bad_log: Vec<String>,
    stuck_log: Vec<String>,
    cause_log: Vec<String>,
    milestones: BTreeMap<String, String>,
    secret_lines: BTreeMap<String, String>,
    environment_lines: BTreeMap<String, String>,
    withheld_line: Option<String>,
    connection: Option<Spanned<String>>,
    secrets: Arc<OnceCell<Secrets>>,
    data: Option<Spanned<String>>,
    faults: BTreeMap<Spanned<String>, CustomFault>,
    membership: Option<Membership>,
}

/// A group of nodes other than the servers.
#[derive(Debug, Clone)]
pub struct Role {
    /// The role's name.
    pub name: String,
    /// The role's nodes: `db` alone, or `db1`, `db2`, ...
    pub nodes: Vec<String>,
    /// The number of the role's nodes that the system needs in order to be available.
    pub quorum: usize,
    /// The TCP ports that the nodes listen on.
    pub ports: Vec<u16>,
    /// The container image of the role's nodes, if it differs from the test's default.
    pub image: Option<String>,
    /// The system that its nodes run, in place of services of this one.
    pub embedded: Option<Embedded>,
}

/// The system that a role runs.
#[derive(Debug, Clone)]
pub struct Embedded {
    /// Its definition.
    pub system: Arc<System>,
    /// How many of the role's nodes are its servers. The nodes of its own roles follow them.
    pub servers: usize,
    /// Its subdirectory of the host system's directory.
    dir: PathBuf,
}

impl System {
    /// The system's name, which is that of its directory.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the system is embedded in schism, so that its name identifies it.
    pub fn is_built_in(&self) -> bool {
        self.is_built_in
    }

    /// The path of `system.toml` as it was given, and its text.
    pub fn definition_text(&self) -> (&str, &str) {
        (&self.path, &self.source)
    }

    /// The system's files.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The absolute path of the system's directory; `None` for a built-in system.
    pub fn directory(&self) -> Option<std::path::PathBuf> {
        let description = std::path::absolute(&self.path)
            .ok()
            .filter(|_| !self.is_built_in)?;
        description.parent()?.canonicalize().ok()
    }

    /// The first paragraph of the comment at the top of `system.toml`.
    pub fn about(&self) -> String {
        let comment = self.source.lines().map_while(|line| line.strip_prefix('#'));
        let words: Vec<&str> = comment
            .map(str::trim)
            .take_while(|line| !line.is_empty())
            .collect();
        words.join(" ")
    }

    /// The Debian packages that the system and its client need.
    pub fn packages(&self) -> &[String] {
        &self.packages
    }

    /// One line of installation instructions; empty if the definition has none.
    pub fn install(&self) -> String {
        let packages = self.packages.join(" ");
        let apt = (!packages.is_empty()).then(|| format!("apt install {packages}"));
        let lines = self.from.iter().cloned().chain(apt);
        lines.collect::<Vec<_>>().join("; ")
    }

    /// The client port of the first server; see [`System::port_of`].
    pub fn port(&self) -> u16 {
        self.port_of("n1")
    }

    /// Whether the system can run under the container engine's default security restrictions.
    pub fn is_confined(&self) -> bool {
        self.is_confined
    }

    /// Whether any of the system's files contains one of these words, such as a program's name.
    /// Lines that are comments do not count, because a mention can grant privileges.
    pub fn mentions(&self, words: &[&str]) -> bool {
        let is_comment = |line: &[u8]| {
            line.starts_with(b"//") || line.starts_with(b"#") && !line.starts_with(b"#!")
        };
        let mut all = self
            .folder
            .files()
            .flat_map(|(_, content)| content.split(|&byte| byte == b'\n'))
            .filter(|line| !is_comment(line.trim_ascii_start()))
            .flat_map(|line| line.split(|byte| !byte.is_ascii_alphanumeric()));
        all.any(|word| words.iter().any(|other| other.as_bytes() == word))
    }

    /// Every TCP port that the system's nodes are declared to listen on.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        let client_ports = self
            .layout
            .ports
            .iter()
            .copied()
            .filter_map(NonZeroU16::new);
        client_ports
            .chain(self.extra_ports.iter().copied())
            .map(NonZeroU16::get)
    }

    /// The subset of [`System::ports`] that one server listens on.
    pub fn ports_of(&self, node: &str) -> impl Iterator<Item = u16> + use<'_> {
        let client_port = NonZeroU16::new(self.port_of(node)).into_iter();
        client_port
            .chain(self.extra_ports.iter().copied())
            .map(NonZeroU16::get)
    }

    /// The system's parameters with their default values.
    pub fn defaults(&self) -> &Params {
        &self.defaults
    }

    /// The values that a search may give to each parameter that has a range.
    pub fn ranges(&self) -> &BTreeMap<String, ranges::ValueRange> {
        &self.ranges.params
    }

    /// The pattern of the log lines that mark each milestone, such as a snapshot, by its name.
    pub fn milestones(&self) -> &BTreeMap<String, String> {
        &self.milestones
    }

    /// Whether a history keeps the payloads of its clients' messages, which may have credentials.
    pub fn records_payloads(&self) -> bool {
        self.records_payloads
    }

    /// Whether the services emit assertions through an Antithesis SDK.
    pub fn has_assertions(&self) -> bool {
        self.has_assertions
    }

    /// Whether the main process of each service stops the others in a graceful shutdown.
    pub fn stops_children(&self) -> bool {
        self.stops_children
    }

    /// The workloads that a search leaves out unless it is asked for them.
    pub fn skipped_workloads(&self) -> &[String] {
        &self.ranges.skipped_workloads
    }

    /// The system's parameters, with `given` overriding the defaults.
    ///
    /// # Errors
    /// The same as for [`Params::like`].
    pub fn params(
        &self,
        given: impl IntoIterator<Item = (String, serde_json::Value)>,
    ) -> Result<Params, params::Error> {
        Params::like(&self.defaults, given)
    }

    /// A node's parameters with its join count incremented, for joining the running cluster.
    pub fn params_after_join(params: &Params) -> Params {
        let joins = template::node_join_count(params) + 1;
        params.merged(&Params::from_iter([(
            template::JOINS.to_owned(),
            joins.into(),
        )]))
    }

    /// Regular expressions that no line of a server's log may match.
    pub fn bad_log(&self) -> &[String] {
        &self.bad_log
    }

    /// The patterns of [`System::bad_log`] that the definition lists, without the crash messages of
    /// language runtimes.
    pub fn own_bad_log(&self) -> &[String] {
        self.bad_log.get(CRASH_PATTERNS.len()..).unwrap_or_default()
    }

    /// Regular expressions for the lines with which a server says that it cannot rejoin by itself.
    pub fn stuck_log(&self) -> &[String] {
        &self.stuck_log
    }

    /// Regular expressions for the lines that explain a failure, the most telling first.
    pub fn cause_log(&self) -> &[String] {
        &self.cause_log
    }

    /// Whether this is a copy of configuration files whose servers get placeholders in place of its
    /// private values. It is known once the secrets are fetched.
    pub fn lacks_withheld_values(&self) -> bool {
        self.withheld_line.is_some() && !self.secrets().has_withheld_values()
    }

    /// Whether the files of a run may hold private text, or links to it, until the run has masked them.
    pub fn has_private_text(&self) -> bool {
        !self.secret_lines.is_empty()
            || self.generated_secret_names().next().is_some()
            || self.withheld_line.is_some()
            || self.source.contains(params::encrypted::PREFIX)
            || self
                .embedded_systems()
                .any(|other| other.has_private_text())
            || self.folder.hidden_entries().next().is_some()
            || !self.secrets().is_empty()
    }

    /// Fetches the system's secrets on the first call, and returns them.
    ///
    /// # Errors
    /// [`SecretError`].
    pub async fn ask_secrets(&self) -> Result<&Secrets, SecretError> {
        let fetch = async || {
            encryption::decrypt(&self.source)?;
            let dir = Path::new(&self.path).parent();
            let dir = dir.filter(|dir| !dir.as_os_str().is_empty() && !self.is_built_in);
            // A stored copy lacks the hidden files that the commands may read.
            let copy = self.folder.temporary_copy_if_stored();
            let dir = (copy.as_ref().map(Scratch::path).or(dir)).unwrap_or(Path::new("."));
            let mut secrets =
                Secrets::fetch(&self.secret_lines, &self.environment_lines, dir).await?;
            if let Some(line) = &self.withheld_line {
                secrets.fetch_withheld(line, &self.source, dir).await?;
            }
            for (file, content) in self.folder.files() {
                secrets.check_no_secret_in_file(&file.display().to_string(), content)?;
            }
            for embedded in self.embedded_systems() {
                secrets = secrets.with_those_of(Box::pin(embedded.ask_secrets()).await?);
            }
            // A client may read a generated secret as it loads, also when it is only probed.
            Ok(secrets.with_variables(
                self.generated_secret_names()
                    .map(|name| (name, String::new())),
            ))
        };
        self.secrets.get_or_try_init(fetch).await
    }

    /// The system's secrets with empty values, for a client that is started only for its handshake.
    pub(crate) fn secrets_with_empty_values(&self) -> Secrets {
        let names = self
            .secret_lines
            .keys()
            .chain(self.environment_lines.keys());
        let variables = names.map(|name| crate::secrets::env_name(name));
        let variables = variables.chain(self.generated_secret_names());
        Secrets::none().with_variables(variables.map(|name| (name, String::new())))
    }

    /// The secrets that have been fetched or generated so far.
    pub fn secrets(&self) -> &Secrets {
        self.generated
            .get()
            .or(self.secrets.get())
            .unwrap_or(&NO_SECRETS)
    }

    /// Renders the services that a node's role runs. `schism` is the executable's path on the node.
    ///
    /// # Errors
    /// A template cannot be rendered.
    pub fn services(
        &self,
        server: &Server,
        cluster: &[Server],
        params: &Params,
        schism: &str,
    ) -> Result<Vec<Service>, SpecError> {
        // An embedded system renders its own templates.
        if self.embedded_on(&server.name).is_some() {
            return Ok(Vec::new());
        }
        let context = TemplateContext {
            member: None,
            server: Some(server),
            cluster,
            ports: &self.layout.ports,
            schism,
        };
        let mut files = Vec::new();
        for (path, text) in &self.files {
            let content = self.render_template(text, context, params)?;
            files.push((path.clone(), content.into_bytes()));
        }
        let services = self.services_on(&server.name).map(|(name, service)| {
            Ok(Service {
                name: name.to_owned(),
                script: self.with_software_on_server(
                    self.render_template(&service.start, context, params)?,
                    params,
                )?,
                // All files must exist before the first service starts.
                files: std::mem::take(&mut files),
            })
        });
        services.collect()
    }

    /// The client's shell command, to be run in a copy of the system's directory.
    ///
    /// # Errors
    /// The template cannot be rendered.
    pub fn client_line(&self, params: &Params, schism: &str) -> Result<String, SpecError> {
        self.render_command(&self.client, params, schism)
    }

    /// The shell command of the program that reports a server's status, if that is not the client.
    ///
    /// # Errors
    /// The same as for [`System::client_line`].
    pub fn status_line(&self, params: &Params, schism: &str) -> Result<Option<String>, SpecError> {
        let line = self.status.as_ref();
        line.map(|line| self.render_command(line, params, schism))
            .transpose()
    }

    /// The shell command that prints the system's version, if there is one.
    ///
    /// # Errors
    /// The same as for [`System::client_line`].
    pub fn version_line(&self, params: &Params, schism: &str) -> Result<Option<String>, SpecError> {
        let line = self.version.as_ref();
        line.map(|line| self.render_command(line, params, schism))
            .transpose()
    }

    /// Renders a command that has no access to node variables.
    fn render_command(
        &self,
        line: &Spanned<String>,
        params: &Params,
        schism: &str,
    ) -> Result<String, SpecError> {
        let context = TemplateContext {
            member: None,
            server: None,
            cluster: &[],
            ports: &self.layout.ports,
            schism,
        };
        self.with_software(self.render_template(line, context, params)?, params)
    }

    fn render_template(
        &self,
        text: &Spanned<String>,
        context: TemplateContext<'_>,
        params: &Params,
    ) -> Result<String, SpecError> {
        let mut names = self.deployment_variables(
            context.server,
            host_names::is_set(params, host_names::BY_NAME),
        );
        if self.embedded_systems().next().is_some() {
            let connections = self.embedded_connections(context.schism)?;
            names.insert("connections".to_owned(), connections.into());
        }
        let filled = self.secrets().fill(text.get_ref());
        let filled = encryption::decrypt_if_possible(&filled);
        template::render(&filled, context, params, names).map_err(|error| {
            let span = span_of_line(&self.source, &text.span(), error.line);
            self.error_at(span, error.message)
        })
    }

    /// Creates an error for a byte range of `system.toml`.
    fn error_at(&self, span: Range<usize>, message: impl Into<String>) -> SpecError {
        self.locate_error(SpecError::at(&self.path, &self.source, span, message))
    }

    /// The place of an entry's name in a table such as `[roles]`; `0..0` if it has no such entry.
    fn span_of_entry(&self, table: &str, name: &str) -> Range<usize> {
        let find = || {
            let definition = toml::de::DeTable::parse(&self.source).ok()?;
            let entries = definition.get_ref().get(table)?.get_ref().as_table()?;
            let (key, _) = entries.iter().find(|(key, _)| key.get_ref() == name)?;
            Some(key.span())
        };
        find().unwrap_or(0..0)
    }

    /// Moves an error in [`System::definition_text`] to its place in the file. The two differ for a
    /// system that extends another.
    pub fn locate_error(&self, error: SpecError) -> SpecError {
        match &self.extension {
            Some(extension) => extension.locate(error),
            None => error,
        }
    }

    /// The text of `system.toml` as it was written, without what it inherits.
    pub fn written_text(&self) -> &str {
        self.extension
            .as_ref()
            .map_or(&self.source, |it| &it.source)
    }

    /// The system that this one extends, as it is written.
    pub fn base(&self) -> Option<&str> {
        Some(self.extension.as_ref()?.base.get_ref())
    }
}

/// The byte range of one line of a multi-line TOML string; the whole span for other strings.
fn span_of_line(source: &str, span: &Range<usize>, line: Option<usize>) -> Range<usize> {
    let literal = source.get(span.clone()).unwrap_or_default();
    let quotes = ["'''", "\"\"\""]
        .iter()
        .find(|&&quotes| literal.starts_with(quotes));
    let (Some(quotes), Some(line)) = (quotes, line) else {
        return span.clone();
    };
    let mut begin = span.start + quotes.len();
    // The first line feed is not part of the text.
    if source[begin..].starts_with('\n') {
        begin += 1;
    }
    let text = &source[begin..span.end];
    let mut lines = text.split_inclusive('\n');
    let before: usize = lines.by_ref().take(line - 1).map(str::len).sum();
    let length = lines.next().map_or(0, |line| line.trim_end().len());
    begin + before..begin + before + length
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::DEFINITION_FILE;

    pub(super) fn parse_definition(text: &str) -> Result<System, SpecError> {
        System::new(
            "db",
            "db/system.toml",
            Folder::built_in(&[(DEFINITION_FILE, text)]),
            false,
            &[],
        )
    }

    const GOOD: &str = r#"# A small one.
# In two lines.

client = "python3 client.py --user {{user}}"
port = 7
start = '''
[ -d data ] || mkdir data
exec db --name {{name}} --peers {{nodes|length}}
'''

[params]
election-timeout = "1s"
user = "root"
"#;

    #[test]
    fn client_and_start_are_the_only_required_keys() {
        let system = parse_definition("client = \"c\"\nstart = \"exec db\"").unwrap();
        assert_eq!((system.port(), system.about()), (0, String::new()));
        let node = Server::placeholder(1);
        let services = system.services(&node, std::slice::from_ref(&node), system.defaults(), "s");
        let services = services.unwrap();
        assert_eq!(
            (services[0].name.as_str(), services[0].script.as_str()),
            ("db", "exec db")
        );
        assert_eq!(system.timing(system.defaults()).election_timeout, None);
    }

    #[test]
    fn templates_are_rendered_for_each_node() {
        let system = parse_definition(GOOD).unwrap();
        assert_eq!(system.about(), "A small one. In two lines.");
        let cluster: Vec<Server> = (1..=3).map(Server::placeholder).collect();
        let params = system.params([("user".to_owned(), "me".into())]).unwrap();
        let services = system
            .services(&cluster[1], &cluster, &params, "s")
            .unwrap();
        assert!(
            services[0]
                .script
                .ends_with("exec db --name n2 --peers 3\n")
        );
        assert_eq!(
            system.client_line(&params, "s").unwrap(),
            "python3 client.py --user me"
        );
        let timing = system.timing(&params);
        assert_eq!(timing.election_timeout, Some(2_000_000_000));
    }

    #[test]
    fn definition_errors_report_their_line() {
        for (from, to, line, expected) in [
            ("port = 7", "prot = 7", 5, "unknown field `prot`"),
            ("{{name}}", "{{nmae}}", 8, "unknown name"),
            ("port = 7", "port = 70000", 5, "u16"),
            ("port = 7", "extra-ports = [0]", 5, "nonzero"),
            (
                "start =",
                "services.version =",
                6,
                "cannot be a service name",
            ),
            ("start =", "services.'a/b' =", 6, "cannot be a service name"),
            ("start =", "begin =", 6, "unknown field `begin`"),
            ("\"root\"", "[1]", 13, "a parameter must be a string"),
            ("port = 7", "bad-log = [\"(\"]", 5, "unclosed group"),
            (
                "[params]",
                "[services]\nx = \"y\"\n[params]",
                6,
                "one service",
            ),
            ("{{name}}", "{{ refuse(\"no\") }}", 8, "no"),
        ] {
            let error = parse_definition(&GOOD.replace(from, to)).unwrap_err();
            assert_eq!(error.place().0, line, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
        assert!(
            parse_definition("client = \"c\"")
                .unwrap_err()
                .help
                .unwrap()
                .contains("`start`")
        );
        let none = System::load(Path::new("/nowhere")).unwrap_err();
        assert!(none.to_string().contains("/nowhere"), "{none}");
    }

    #[test]
    fn a_comment_mentions_nothing() {
        let system = parse_definition(&format!("  # sudo apt install db\n{GOOD}")).unwrap();
        assert!(system.mentions(&["mkdir"]));
        assert!(!system.mentions(&["sudo"]));
    }
}
