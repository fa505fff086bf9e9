//! Writes `system.toml` and `suite.toml`. Text from the Compose file is escaped for the shell, for
//! the template engine and for TOML, in that order.

use std::collections::{BTreeMap, BTreeSet};

use regex::Captures;
use systems::init::{self, Files, LANGUAGES, Language};
use toml::{Table, Value};

use super::hosts::WORD;
use super::product::Product;
use super::service::Service;
use super::variables::SECRET_MARK;
use super::{Conversion, Omissions};

/// The script writes to absolute paths, which on other backends are the host's.
const CONTAINER_GUARD: &str = "command -v entrypoint >/dev/null || { echo 'this system needs its image: use the docker or podman backend' >&2; exit 1; }\n";

pub(super) fn render(
    services: &[Service],
    product: Option<Product>,
    language: Option<&Language>,
    mut omissions: Omissions,
) -> Conversion {
    let (mut keys, mut files) = client(product, language, &mut omissions);
    let first = &services[0];
    keys.extend(
        first
            .port
            .map(|port| ("port".to_owned(), i64::from(port).into())),
    );
    if first.port.is_none() {
        omissions.add(
            &first.name,
            "no client port is declared: set `port` in system.toml",
        );
    }
    for service in services
        .iter()
        .filter(|service| service.port.is_some() && service.port != first.port)
    {
        omissions.add(
            &service.name,
            "its client port differs from n1's: make all nodes listen on `port`",
        );
    }
    let mut script = Script {
        services,
        files: BTreeMap::new(),
        secrets: BTreeSet::new(),
    };
    let mut system = format!("{keys}start = {}\n", multiline(&script.start()));
    if let Some(ms) = product.and_then(|product| product.election_timeout_ms(first)) {
        system += &format!(
            "\n[params]\nelection-timeout = \"{ms}ms\"  # sets fault durations only: keep it equal to the servers' setting\n"
        );
    }
    if !script.secrets.is_empty() {
        system += "\n[secrets]\n";
    }
    for name in &script.secrets {
        system += &format!("{} = \"printenv {name}\"\n", name.to_lowercase());
        omissions.add(
            name,
            "the value is a secret: export it before running schism",
        );
    }
    if !script.files.is_empty() {
        system += "\n[files]\n";
    }
    for (name, text) in &script.files {
        system += &format!("\"{name}\" = {}\n", multiline(text));
    }
    let summary = summary(services, &omissions);
    let comment: String = summary
        .lines()
        .flat_map(|line| ["# ", line, "\n"])
        .collect();
    files.push((
        "system.toml".to_owned(),
        format!("# Converted from a Compose file.\n#\n{comment}\n{system}"),
    ));
    files.push((
        "suite.toml".to_owned(),
        suite(services, product.filter(|_| language.is_none())),
    ));
    Conversion {
        product: product.map(Product::name),
        files,
        summary,
    }
}

/// The keys and files of the built-in client, or of a scaffold.
fn client(
    product: Option<Product>,
    language: Option<&Language>,
    omissions: &mut Omissions,
) -> (Table, Files) {
    let Some(system) = product
        .filter(|_| language.is_none())
        .and_then(|product| systems::find(product.name()))
    else {
        omissions.add(
            "client",
            "it is a scaffold: adapt it to your system's API (see `schism docs systems`)",
        );
        let language = language.unwrap_or(&LANGUAGES[0]);
        return (
            Table::from_iter([("client".to_owned(), language.command().into())]),
            language.files(),
        );
    };
    let mut keys: Table = system
        .folder()
        .text("system.toml")
        .and_then(|text| text.parse().ok())
        .unwrap_or_default();
    keys.retain(|key, _| matches!(key, "client" | "bad-log"));
    let packages: Vec<_> = system
        .packages()
        .iter()
        .filter(|name| name.starts_with("python3"))
        .cloned()
        .collect();
    if !packages.is_empty() {
        keys.insert("packages".to_owned(), packages.into());
    }
    let mut files = init::files_of(&system);
    files.retain(|(name, _)| !name.ends_with(".toml"));
    (keys, files)
}

fn summary(services: &[Service], omissions: &Omissions) -> String {
    let nodes: Vec<_> = (1..)
        .zip(services)
        .map(|(number, service)| format!("n{number} = {}", service.name))
        .collect();
    let mut lines = vec![format!("Nodes: {}", nodes.join(", "))];
    if !omissions.0.is_empty() {
        lines.push("Not carried over, or to be reviewed:".to_owned());
    }
    lines.extend(
        omissions
            .0
            .iter()
            .map(|(what, places)| format!("  - {}: {what}", places.join(", "))),
    );
    lines
        .iter()
        .map(|line| line.replace(char::is_control, " ") + "\n")
        .collect()
}

/// The start script, and the files and secrets that it uses.
struct Script<'a> {
    services: &'a [Service],
    files: BTreeMap<String, String>,
    secrets: BTreeSet<String>,
}

impl Script<'_> {
    fn start(&mut self) -> String {
        let (services, mut script) = (self.services, CONTAINER_GUARD.to_owned());
        let is_shared = |(name, value): &(&String, &String)| {
            services
                .iter()
                .all(|service| service.environment.get(*name) == Some(*value))
        };
        script += &self.exports(services[0].environment.iter().filter(is_shared));
        for (number, service) in (1..).zip(services) {
            script += &format!(
                "{{% {} index == {number} %}}\n",
                if number == 1 { "if" } else { "elif" }
            );
            script += &self.exports(service.environment.iter().filter(|entry| !is_shared(entry)));
            script += &self.command(service);
        }
        script
            + "{% else %}\necho 'the Compose file has no service for {{name}}: lower `nodes`' >&2; exit 1\n{% endif %}\n"
    }

    fn exports<'a>(&mut self, variables: impl Iterator<Item = (&'a String, &'a String)>) -> String {
        variables
            .map(|(name, value)| format!("export {name}=") + &self.word(value) + "\n")
            .collect()
    }

    fn command(&mut self, service: &Service) -> String {
        let mut script = String::new();
        let mut words: Vec<_> = service.argv.iter().map(|word| self.word(word)).collect();
        for (target, text) in &service.files {
            let (file, path) = (self.file(target, text), self.word(target));
            let is_script = text.starts_with("#!");
            // An argument can point into the node's directory, which any USER may read.
            if let Some(word) = words.iter_mut().find(|word| **word == path && !is_script) {
                *word = format!("{{{{dir | quote}}}}/{file}");
                continue;
            }
            // Only at the first start: the service may rewrite the file.
            let chmod = if is_script {
                format!(" && chmod +x {path}")
            } else {
                String::new()
            };
            script += &format!(
                "[ -e mounted ] || {{ mkdir -p \"$(dirname {path})\" && cp {file} {path}{chmod}; }} || exit\n"
            );
        }
        if !script.is_empty() {
            script += ": >mounted\n";
        }
        if let Some(dir) = &service.working_dir {
            script += &format!("mkdir -p {0} && cd {0} || exit\n", self.word(dir));
        }
        script += "exec";
        for (word, original) in words.iter().zip(&service.argv) {
            script += if original.starts_with("--") {
                " \\\n    "
            } else {
                " "
            };
            script += word;
        }
        script + "\n"
    }

    /// Adds an entry to `[files]`, and returns its name.
    fn file(&mut self, target: &str, text: &str) -> String {
        let text = self.template(text);
        let base = target
            .rsplit('/')
            .next()
            .unwrap_or(target)
            .replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let mut names = (1..=self.files.len() + 1).map(|number| format!("mount{number}-{base}"));
        let name = names
            .find(|name| self.files.get(name).is_none_or(|other| *other == text))
            .expect("there are more names than files");
        self.files.insert(name.clone(), text);
        name
    }

    /// A template for one shell word.
    fn word(&mut self, text: &str) -> String {
        let mut word = String::new();
        for (index, part) in text.split(SECRET_MARK).enumerate() {
            if index % 2 == 1 && super::variables::is_shell_name(part) {
                self.secrets.insert(part.to_owned());
                word += &format!("\"${part}\"");
            } else if !text.is_empty()
                && part
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "_-./:,=".contains(c))
            {
                word += part;
            } else {
                word += &format!("'{}'", part.replace('\'', r#"'"'"'"#));
            }
        }
        self.template(&word)
    }

    /// A template that gives this text, with the nodes' addresses in place of static ones.
    fn template(&self, text: &str) -> String {
        let mut parts = text.split('{');
        let mut escaped = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let may_open_tag = part.is_empty()
                || part.starts_with(|c: char| "%#".contains(c) || c.is_ascii_digit());
            escaped += if may_open_tag { r#"{{ "{" }}"# } else { "{" };
            escaped += part;
        }
        let replaced = WORD.replace_all(&escaped, |word: &Captures<'_>| {
            match self
                .services
                .iter()
                .position(|service| service.addresses.iter().any(|address| *address == word[0]))
            {
                // A definition must render with any number of nodes.
                Some(at) => format!("{{{{nodes[{at}].ip if nodes[{at}] is defined}}}}"),
                None => word[0].to_owned(),
            }
        });
        replaced.into_owned()
    }
}

/// A TOML string, as a literal block if possible.
fn multiline(text: &str) -> String {
    match text.contains("'''") || text.contains(|c: char| c.is_control() && !"\n\t".contains(c)) {
        true => Value::from(text).to_string(),
        false => format!("'''\n{text}'''"),
    }
}

/// It asserts safety properties only, because the real timeouts may be set inside the image.
fn suite(services: &[Service], product: Option<Product>) -> String {
    let (image, nodes) = (Value::from(services[0].image.as_str()), services.len());
    let mut suite = format!(
        r#"name = ""
jobs = 1

[defaults]
system = "."
backend = "docker"
image = {image}
nodes = {nodes}
workload = "register"
asserts = ["crash", "log-pattern", "linearizable"]
"#
    );
    if product.is_none() {
        suite += "workload-params = { cas-ratio = 0.0 }\n";
    }
    let mut cell = |id: &str, fault: &str| {
        suite += &format!("\n[[cell]]\nid = \"{id}\"\nfaults = [{{ {fault} }}]\n")
    };
    cell("killed", r#"fault = "kill", target = "all""#);
    match product {
        Some(Product::Etcd) | None if nodes > 2 => {
            cell("isolated-leader", r#"fault = "cut", target = "isolate""#)
        }
        // Stale reads at a deposed leader are a documented limit of ZooKeeper.
        Some(Product::ZooKeeper) if nodes > 2 => {
            cell("killed-leader", r#"fault = "kill", target = "leader""#)
        }
        _ => cell("paused", r#"fault = "freeze", target = "n1""#),
    }
    suite
}
