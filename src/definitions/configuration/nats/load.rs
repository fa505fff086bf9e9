//! Resolves includes, variables and a unit's flags into the settings of each server.

use std::path::PathBuf;

use params::SpecError;

use super::server::Server;
use super::syntax::{self, Entry, Value};
use super::{is_configuration, keys};
use crate::definitions::configuration::product::Parsed;
use crate::definitions::configuration::{
    Note, NoteKind, Place, Setting, Source, Sources, setting, shell, unit,
};

/// Variables that refer to each other can multiply a small file.
const EXPANDED_BYTES_MAX: usize = 8 << 20;

/// Marks a value that no file gives.
pub const UNKNOWN: &str = "unset-";

/// The flags of `nats-server` that take a value, by the key that they override.
const FLAGS: &[(&str, &str)] = &[
    ("host", "a addr net"),
    ("port", "p port"),
    ("server_name", "n name server_name"),
    ("jetstream.store_dir", "sd store_dir"),
    ("cluster.name", "cluster_name"),
    ("cluster.listen", "cluster cluster_listen"),
    ("cluster.advertise", "cluster_advertise"),
    ("cluster.connect_retries", "connect_retries"),
    ("cluster.routes", "routes"),
    ("authorization.user", "user"),
    ("authorization.password", "pass"),
    ("authorization.token", "auth"),
];

/// A resolved entry. The key of its setting is only its own name.
#[derive(Clone, Default)]
struct Node {
    setting: Setting,
    children: Vec<Node>,
    is_variable: bool,
    /// Whether the value is the name of a variable that no file sets.
    is_unknown: bool,
}

impl Node {
    fn bytes(&self) -> usize {
        size_of::<Node>()
            + self.setting.key.len()
            + self.setting.value.expose().len()
            + self.children.iter().map(Node::bytes).sum::<usize>()
    }

    fn depth(&self) -> usize {
        1 + self.children.iter().map(Node::depth).max().unwrap_or(0)
    }
}

pub fn parse(sources: &mut Sources) -> Result<Parsed, SpecError> {
    let mut included = Vec::new();
    let mut loaded = Vec::new();
    let files = sources.files();
    let typical = Vec::from_iter(
        files
            .iter()
            .filter(|file| is_configuration(file))
            .map(Source::name),
    );
    // A main file may leave everything that is typical of NATS to the files that it includes.
    let includes_typical = |(_, line): (usize, &str)| {
        line.starts_with("include") && typical.iter().any(|name| line.contains(name))
    };
    for main in files
        .iter()
        .filter(|file| is_configuration(file) || file.lines().any(includes_typical))
    {
        let loader = Loader {
            sources,
            main,
            included: &mut included,
            environment: None,
            bytes: 0,
            parsed: Parsed::default(),
        };
        let result = loader.load();
        loaded.push((main.path.clone(), result));
    }
    // If every file is included, they form a cycle, whose error must be shown.
    if loaded.iter().any(|(path, _)| !included.contains(path)) {
        loaded.retain(|(path, _)| !included.contains(path));
    }
    let mut all = Parsed::default();
    for (_, result) in loaded {
        let (server, parsed) = result?;
        all.settings.splice(0..0, parsed.settings);
        all.settings.extend(server.settings);
        all.notes.extend(parsed.notes);
    }
    Ok(all)
}

struct Loader<'a> {
    sources: &'a mut Sources,
    main: &'a Source,
    included: &'a mut Vec<PathBuf>,
    /// Environment files are read only if a variable needs them.
    environment: Option<Vec<Setting>>,
    bytes: usize,
    /// The notes, and a setting without a value for each environment variable that was used.
    parsed: Parsed,
}

impl Loader<'_> {
    fn load(mut self) -> Result<(Server, Parsed), SpecError> {
        let units = self.nearest(
            self.sources
                .files()
                .into_iter()
                .filter(|file| {
                    unit::is_unit(file)
                        && (file.text.contains("nats") || file.name().ends_with(".conf"))
                })
                .collect(),
        );
        let script = match units.is_empty() {
            true => shell::Script::default(),
            false => unit::parse(&units, self.sources)?,
        };
        let counts =
            |variable: &&Setting| setting::last(&script.variables, &variable.key) == Some(variable);
        self.environment = Some(Vec::from_iter(
            script.variables.iter().filter(counts).cloned(),
        ))
        .filter(|all| !all.is_empty());
        let root = self.resolve(self.main, &syntax::parse(self.main)?, &mut Vec::new())?;
        let mut server = Server {
            settings: Vec::new(),
        };
        self.flatten(root, String::new(), &mut server.settings)?;
        for command in &script.commands {
            self.apply_flags(command, &mut server)?;
        }
        Ok((server, self.parsed))
    }

    /// Of these files, those that are likeliest to belong to the server.
    fn nearest(&self, mut files: Vec<Source>) -> Vec<Source> {
        let main = &self.main.path;
        if files.iter().any(|file| file.path.parent() == main.parent()) {
            files.retain(|file| main.parent().is_none_or(|dir| file.path.starts_with(dir)));
        }
        let others =
            Vec::from_iter(self.sources.files().into_iter().filter(|file| {
                file.path.file_stem() != main.file_stem() && is_configuration(file)
            }));
        files.retain(|file| {
            others
                .iter()
                .all(|other| other.path.file_stem() != file.path.file_stem())
        });
        files
    }

    /// `scopes` has the entries so far of each enclosing block.
    fn resolve(
        &mut self,
        source: &Source,
        entry: &Entry,
        scopes: &mut Vec<Vec<Node>>,
    ) -> Result<Node, SpecError> {
        let place = source.place(entry.line, entry.line);
        let mut node = Node::default();
        match &entry.value {
            Value::Text(text) | Value::Literal(text) => {
                node.setting.value = text.into();
                node.setting.quoted = matches!(entry.value, Value::Text(_));
            }
            Value::Variable(name) => {
                node = match scopes
                    .iter_mut()
                    .flatten()
                    .rfind(|known| known.setting.key == *name)
                {
                    Some(known) => {
                        known.is_variable = true;
                        Node {
                            is_variable: false,
                            ..known.clone()
                        }
                    }
                    None => self.environment_value(name, &place)?,
                };
                self.bytes += node.bytes();
                if self.bytes > EXPANDED_BYTES_MAX || node.depth() > syntax::DEPTH_MAX {
                    return Err(source
                        .error(entry.line, "the variables expand to too many settings")
                        .help("remove variables that only repeat others"));
                }
            }
            Value::Include(path) => {
                for file in self.sources.include(source, entry.line, path)? {
                    self.included.push(file.path.clone());
                    // The server parses it on its own, without the variables of the including file.
                    node.children.extend(
                        self.resolve(&file, &syntax::parse(&file)?, &mut Vec::new())?
                            .children,
                    );
                }
            }
            Value::Map(entries) | Value::List(entries) => {
                node.setting.value = if matches!(entry.value, Value::Map(_)) {
                    "{}"
                } else {
                    "[]"
                }
                .into();
                let depth = scopes.len();
                scopes.push(Vec::new());
                for entry in entries {
                    let child = self.resolve(source, entry, scopes)?;
                    let added = if matches!(entry.value, Value::Include(_)) {
                        child.children
                    } else {
                        vec![child]
                    };
                    for child in added {
                        self.add(&mut scopes[depth], child);
                    }
                }
                node.children = scopes.remove(depth);
            }
        }
        node.setting.key.clone_from(&entry.name);
        node.setting.place = Some(place);
        Ok(node)
    }

    fn add(&mut self, block: &mut Vec<Node>, new: Node) {
        let name = &new.setting.key;
        if !name.is_empty()
            && let Some(index) = block.iter().position(|old| old.setting.key == *name)
        {
            let old = block.remove(index);
            if !old.children.is_empty()
                && let (Some(first), Some(second)) = (&old.setting.place, &new.setting.place)
            {
                let text = format!(
                    "The block `{name}` ({first}) has no effect, because NATS replaces it with the later one ({second})."
                );
                self.parsed.notes.push(Note::new(NoteKind::Warning, text));
            }
        }
        block.push(new);
    }

    fn read_environment(&mut self) -> Result<Vec<Setting>, SpecError> {
        let mut files = self.sources.files();
        files.retain(|file| {
            let is_named_so = file.name().ends_with("env")
                || matches!(file.name(), "environment" | "nats" | "nats-server");
            let assigns = || file.lines().all(|(_, line)| line.contains('='));
            (is_named_so || (file.named && assigns())) && !is_configuration(file)
        });
        if files.is_empty() {
            files = self.sources.include_if_present(self.main, 0, "*.env")?;
        }
        let mut all = Vec::new();
        for file in self.nearest(files) {
            let variables = shell::parse(&file, &all)?.variables;
            all.extend(
                variables
                    .iter()
                    .filter_map(|variable| setting::last(&variables, &variable.key))
                    .cloned(),
            );
        }
        Ok(all)
    }

    fn environment_value(&mut self, name: &str, place: &Place) -> Result<Node, SpecError> {
        let environment = self
            .environment
            .take()
            .map_or_else(|| self.read_environment(), Ok)?;
        let (found, others): (Vec<_>, Vec<_>) = environment
            .iter()
            .cloned()
            .partition(|variable| variable.key == name);
        if let Some(other) = found.iter().find(|other| other.value != found[0].value) {
            return Err(other
                .error(format!("another file gives `{name}` a different value"))
                .help("name the configuration and the environment file of one server"));
        }
        // While its value is resolved, the variable is hidden, so that it cannot refer to itself.
        self.environment = Some(others);
        let text = |value: &str| Node {
            setting: Setting {
                quoted: true,
                ..Setting::new("", value)
            },
            ..Node::default()
        };
        let node = match found
            .first()
            .filter(|variable| shell::first_unknown(variable.value.expose()).is_none())
        {
            None => Node {
                is_unknown: true,
                ..text(name)
            },
            Some(variable) => {
                let place = variable.place.as_ref().unwrap_or(place);
                self.parsed
                    .settings
                    .push(Setting::new(format!("${name}"), "").at(place.clone()));
                // The server parses the value, so it may be a number or a list.
                let source = Source::new(
                    &place.file,
                    &format!(
                        "{}value = {}",
                        "\n".repeat(place.line.saturating_sub(1)),
                        variable.value.expose()
                    ),
                );
                match syntax::parse(&source).map(|root| root.value) {
                    Ok(Value::Map(entries)) if entries.len() == 1 => {
                        self.resolve(&source, &entries[0], &mut Vec::new())?
                    }
                    _ => text(variable.value.expose()),
                }
            }
        };
        self.environment = Some(environment);
        Ok(node)
    }

    fn flatten(
        &mut self,
        node: Node,
        key: String,
        settings: &mut Vec<Setting>,
    ) -> Result<(), SpecError> {
        if node.is_variable && !keys::is_also_setting(&key) {
            return Ok(());
        }
        let setting = Setting {
            key: key.clone(),
            ..node.setting
        };
        if node.is_unknown {
            if !keys::is_replaced(&key) {
                let reference = format!("${}", setting.value.expose());
                let reference = shell::shown_variable(&key, &reference);
                return Err(setting
                    .error(format!("no file sets the variable `{reference}`"))
                    .help(format!(
                        "add the line `{}=VALUE` to a file nats.env beside {}",
                        &reference[1..],
                        self.main.name()
                    )));
            }
            let text = format!(
                "No file sets the variable in `{key}`, so the copy has a value of its own."
            );
            self.parsed.notes.push(Note::new(NoteKind::Assumed, text));
        }
        let is_list = setting.value == "[]";
        settings.push(Setting {
            value: if node.is_unknown {
                format!("{UNKNOWN}{}", setting.value.expose()).into()
            } else {
                setting.value
            },
            ..setting
        });
        for (index, child) in node.children.into_iter().enumerate() {
            let key = if is_list {
                format!("{key}[{index}]")
            } else {
                keys::join(&key, &child.setting.key)
            };
            self.flatten(child, key, settings)?;
        }
        Ok(())
    }

    fn apply_flags(&mut self, command: &[Setting], server: &mut Server) -> Result<(), SpecError> {
        let mut words = command
            .iter()
            .skip_while(|word| !word.value.ends_with("nats-server"));
        while let Some(word) = words.next() {
            let Some(flag) = word
                .value
                .expose()
                .strip_prefix('-')
                .map(|flag| flag.trim_start_matches('-'))
            else {
                continue;
            };
            let (flag, attached) = flag
                .split_once('=')
                .map_or((flag, None), |(flag, value)| (flag, Some(value)));
            let Some(&(key, _)) = FLAGS
                .iter()
                .find(|(_, names)| names.split(' ').any(|name| name == flag))
            else {
                match flag {
                    "c" | "config" => {}
                    "js" | "jetstream" => server
                        .set("jetstream.enabled", attached.unwrap_or("true"))
                        .place
                        .clone_from(&word.place),
                    _ => self.parsed.notes.push(Note::new(
                        NoteKind::LeftOut,
                        format!("The unit's flag `-{flag}`; write it as a setting to test it."),
                    )),
                }
                continue;
            };
            let value = attached
                .or_else(|| words.next().map(|next| next.value.expose()))
                .unwrap_or_default();
            if !keys::is_replaced(key) {
                shell::check_known(&Setting {
                    key: key.to_owned(),
                    value: value.into(),
                    ..word.clone()
                })?;
            }
            server.remove(key);
            if key == "cluster.listen" {
                server.remove("cluster.host");
                server.remove("cluster.port");
                let credentials = value
                    .split_once("://")
                    .and_then(|(_, rest)| rest.rsplit_once('@')?.0.split_once(':'));
                if let Some((user, password)) = credentials {
                    server.set("cluster.authorization.user", user);
                    server.set("cluster.authorization.password", password);
                }
            }
            if key == "cluster.routes" {
                for (index, route) in value.split(',').enumerate() {
                    server
                        .set(&format!("{key}[{index}]"), route)
                        .place
                        .clone_from(&word.place);
                }
            } else {
                server
                    .set(key, &shell::replace_unknown(value, UNKNOWN))
                    .place
                    .clone_from(&word.place);
            }
        }
        Ok(())
    }
}
