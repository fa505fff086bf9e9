//! Resolves includes and variables into the settings of a server.

use params::SpecError;

use super::server::Server;
use super::syntax::{self, Entry, Value};
use super::{flags, keys};
use crate::configuration::limits::{DEPTH_MAX, EXPANDED_BYTES_MAX};
use crate::configuration::reader::Reader;
use crate::configuration::{NoteKind, Place, Setting, Source, unknown};

/// Marks a value that no file gives.
pub const UNKNOWN: &str = "unset-";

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

pub fn settings(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let arguments = &reader.member.arguments;
    let mut server = Server::default();
    match flags::configuration_path(arguments) {
        Some(path) => {
            let main = reader.open(&path)?;
            if main.lines().next().is_none() && !reader.member.files.are_complete() {
                reader.note(
                    NoteKind::Warning,
                    format!(
                        "{} is empty, so the copy has the server's defaults.",
                        main.name()
                    ),
                );
            }
            let mut loader = Loader {
                reader,
                main: &main,
                resolving: Vec::new(),
                bytes: 0,
            };
            let root = loader.resolve(&main, &syntax::parse(&main)?, &mut Vec::new())?;
            loader.flatten(root, String::new(), &mut server.settings)?;
        }
        None => server.settings.push(arguments[0].with_value("{}")),
    }
    flags::apply(reader, &mut server)?;
    if let Some(running) = &reader.member.running {
        super::running::ask(&server, &**running, reader);
    }
    Ok(server.settings)
}

struct Loader<'a, 'r> {
    reader: &'a mut Reader<'r>,
    main: &'a Source,
    /// The environment variables whose values are being resolved. None may refer to itself.
    resolving: Vec<String>,
    bytes: usize,
}

impl Loader<'_, '_> {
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
                if self.bytes > EXPANDED_BYTES_MAX || node.depth() > DEPTH_MAX {
                    return Err(source
                        .error(entry.line, "the variables expand to too many settings")
                        .help("remove variables that only repeat others"));
                }
            }
            Value::Include(path) => {
                for file in self.reader.include(source, entry.line, path)? {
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
                self.reader.note(NoteKind::Warning, text);
            }
        }
        block.push(new);
    }

    fn environment_value(&mut self, name: &str, place: &Place) -> Result<Node, SpecError> {
        if self.resolving.len() == DEPTH_MAX {
            return Err(place
                .error("", "the variables refer to each other too deeply")
                .help("write the value itself"));
        }
        let environment = self.reader.member.environment.iter();
        let is_visible = !self.resolving.iter().any(|outer| outer == name);
        let found =
            Vec::from_iter(environment.filter(|variable| is_visible && variable.key == name));
        if let Some(other) = found.iter().find(|other| other.value != found[0].value) {
            return Err(other
                .error(format!("another file gives `{name}` a different value"))
                .help("name the configuration and the environment file of one server"));
        }
        self.resolving.push(name.to_owned());
        let text = |value: &str| Node {
            setting: Setting {
                quoted: true,
                ..Setting::new("", value)
            },
            ..Node::default()
        };
        let node = match found
            .first()
            .filter(|variable| unknown::first(variable.value.expose()).is_none())
        {
            None => Node {
                is_unknown: true,
                ..text(name)
            },
            Some(variable) => {
                self.reader
                    .sources
                    .record_places(std::slice::from_ref(variable));
                // The server parses the value, so it may be a number or a list.
                let place = variable.place.as_ref().unwrap_or(place);
                let line = Setting::new("", format!("value = {}", variable.value.expose()))
                    .at(place.clone());
                let source = Source::from_lines(&line.lines());
                match syntax::parse(&source).map(|root| root.value) {
                    Ok(Value::Map(entries)) if entries.len() == 1 => {
                        self.resolve(&source, &entries[0], &mut Vec::new())?
                    }
                    _ => text(variable.value.expose()),
                }
            }
        };
        self.resolving.pop();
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
                let reference = unknown::shown(&key, &reference);
                return Err(setting
                    .error(format!("no file sets the variable `{reference}`"))
                    .help(format!(
                        "set it for the container, or add the line `{}=VALUE` to a file nats.env beside {}",
                        &reference[1..],
                        self.main.name()
                    )));
            }
            let text = format!(
                "No file sets the variable in `{key}`, so the copy has a value of its own."
            );
            self.reader.note(NoteKind::Assumed, text);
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
}
