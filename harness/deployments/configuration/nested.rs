//! Converts between YAML or JSON and flat settings.
//!
//! A key is a path such as `postgresql.pg_hba[0]`. Within a name, a backslash escapes `.`, `[` and
//! itself, as in `parameters.auto_explain\.log_analyze`. Scalars stay as they are written, so `on`
//! and `"on"` differ in [`Setting::quoted`]. Null is an empty value that is not quoted, and empty
//! collections are `[]` and `{}`.

use std::path::PathBuf;

use params::SpecError;

use super::setting::{Place, Setting};
use super::source::Source;
use crate::compose::error::ComposeError;
use crate::compose::yaml;
use crate::compose::yaml::{Node, Value};

/// One step of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Name(String),
    Index(usize),
}

/// A YAML document as a tree, for a file that only leads to settings.
pub struct Document {
    path: PathBuf,
    pub root: Node,
}

impl Document {
    pub fn new(source: &Source, root: Node) -> Document {
        let path = source.path.clone();
        Document { path, root }
    }

    pub fn all_in(source: &Source) -> Result<Vec<Document>, SpecError> {
        let roots =
            yaml::parse_documents(source.text.expose()).map_err(|error| error_in(source, error))?;
        Ok(roots
            .into_iter()
            .map(|root| Document::new(source, root))
            .collect())
    }

    pub fn with_root(&self, root: Node) -> Document {
        let path = self.path.clone();
        Document { path, root }
    }

    /// The text of a node, at its place. That of a collection is empty.
    pub fn word(&self, node: &Node) -> Setting {
        Setting::new("", node.text().unwrap_or_default()).at(Place {
            file: self.path.clone(),
            line: node.line,
            last_line: node.last_line.max(node.line),
            is_derived: true,
        })
    }

    pub fn words(&self, list: &Node) -> Vec<Setting> {
        list.items().iter().map(|item| self.word(item)).collect()
    }
}

pub fn error_in(source: &Source, error: ComposeError) -> SpecError {
    source
        .error(error.line, error.message)
        .help("pass the file as its program reads it")
}

/// The settings of a file that has one document.
pub fn parse(source: &Source) -> Result<Vec<Setting>, SpecError> {
    let mut documents = documents(source)?.into_iter();
    let first = documents.next().unwrap_or_default();
    match documents.flatten().next() {
        Some(second) => Err(second
            .error("expected one YAML document")
            .help("keep only the server's configuration in this file")),
        None => Ok(first),
    }
}

/// The settings of each document that is not empty.
fn documents(source: &Source) -> Result<Vec<Vec<Setting>>, SpecError> {
    let roots =
        yaml::parse_documents(source.text.expose()).map_err(|error| error_in(source, error))?;
    let documents = roots.iter().map(|root| {
        let mut settings = Vec::new();
        flatten(source, "", root, &mut settings);
        settings
    });
    Ok(documents.filter(|settings| !settings.is_empty()).collect())
}

fn flatten(source: &Source, key: &str, node: &Node, settings: &mut Vec<Setting>) {
    let (value, last_line) = match &node.value {
        Value::Map(entries) if !entries.is_empty() => {
            return entries
                .iter()
                .for_each(|(name, child)| flatten(source, &join(key, name), child, settings));
        }
        Value::List(items) if !items.is_empty() => {
            return items.iter().enumerate().for_each(|(index, item)| {
                flatten(source, &format!("{key}[{index}]"), item, settings)
            });
        }
        _ if key.is_empty() => return,
        Value::Map(_) => ("{}", node.line),
        Value::List(_) => ("[]", node.line),
        Value::Null => ("", node.line),
        Value::Text(text) => (text.as_str(), node.last_line.max(node.line)),
    };
    settings.push(Setting {
        quoted: node.quoted,
        ..Setting::new(key, value).at(source.place(node.line, last_line))
    });
}

/// The key of the entry `name` in the mapping `parent`, which is empty for the document.
pub fn join(parent: &str, name: &str) -> String {
    let name = name
        .replace('\\', r"\\")
        .replace('.', r"\.")
        .replace('[', r"\[");
    if parent.is_empty() {
        name
    } else {
        format!("{parent}.{name}")
    }
}

/// Splits a key, and unescapes its names.
pub fn steps(key: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    if !key.starts_with('[') {
        steps.push(Step::Name(String::new()));
    }
    let mut chars = key.chars();
    while let Some(c) = chars.next() {
        match (c, steps.last_mut()) {
            ('.', _) => steps.push(Step::Name(String::new())),
            ('[', _) => {
                let digits = String::from_iter(chars.by_ref().take_while(|c| *c != ']'));
                steps.push(Step::Index(digits.parse().unwrap_or(usize::MAX)));
            }
            ('\\', Some(Step::Name(name))) => name.extend(chars.next()),
            (_, Some(Step::Name(name))) => name.push(c),
            _ => {}
        }
    }
    steps
}

/// The names in a key, without its indexes.
pub fn names(key: &str) -> Vec<String> {
    let name = |step| match step {
        Step::Name(name) => Some(name),
        Step::Index(_) => None,
    };
    steps(key).into_iter().filter_map(name).collect()
}

#[derive(Default)]
struct Tree<'a> {
    leaf: Option<&'a Setting>,
    children: Vec<(Step, Tree<'a>)>,
}

impl<'a> Tree<'a> {
    fn of(settings: &'a [Setting]) -> Tree<'a> {
        let mut root = Tree::default();
        for setting in settings {
            let mut tree = &mut root;
            for step in steps(&setting.key) {
                tree.leaf = None;
                let known = tree.children.iter().position(|(other, _)| *other == step);
                let index = known.unwrap_or(tree.children.len());
                if known.is_none() {
                    tree.children.push((step, Tree::default()));
                }
                tree = &mut tree.children[index].1;
            }
            *tree = Tree {
                leaf: Some(setting),
                children: Vec::new(),
            };
        }
        root
    }

    fn write_yaml(&self, indent: &str, text: &mut String) {
        for (step, child) in &self.children {
            let head = match step {
                Step::Name(name) if is_plain(name) => format!("{indent}{name}:"),
                Step::Name(name) => format!("{indent}{}:", quote(name)),
                Step::Index(_) => format!("{indent}-"),
            };
            *text +=
                format!("{head} {}", child.leaf.map(yaml_scalar).unwrap_or_default()).trim_end();
            text.push('\n');
            child.write_yaml(&format!("{indent}  "), text);
        }
    }

    fn json(&self) -> String {
        let entries = Vec::from_iter(self.children.iter().map(|(step, child)| match step {
            Step::Name(name) => format!("{}: {}", quote(name), child.json()),
            Step::Index(_) => child.json(),
        }));
        match (self.leaf, self.children.first()) {
            (Some(leaf), _) => json_scalar(leaf),
            (None, Some((Step::Index(_), _))) => format!("[{}]", entries.join(", ")),
            (None, _) => format!("{{{}}}", entries.join(", ")),
        }
    }
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Whether YAML reads the text as one scalar without quotes. That covers all numbers and booleans.
fn is_plain(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_-+./".contains(c))
}

/// The text as it stands between double quotes.
pub fn escape(text: &str) -> String {
    let quoted = quote(text);
    quoted[1..quoted.len() - 1].to_owned()
}

pub fn needs_quotes(setting: &Setting) -> bool {
    let value = setting.value.expose();
    setting.quoted || !(is_plain(value) || matches!(value, "" | "[]" | "{}"))
}

pub fn yaml_scalar(setting: &Setting) -> String {
    if needs_quotes(setting) {
        quote(setting.value.expose())
    } else {
        setting.value.expose().to_owned()
    }
}

pub fn json_scalar(setting: &Setting) -> String {
    match setting.value.expose() {
        value if setting.quoted => quote(value),
        "" => "null".to_owned(),
        value @ ("true" | "false" | "[]" | "{}") => value.to_owned(),
        value if value.parse::<serde_json::Number>().is_ok() => value.to_owned(),
        value => quote(value),
    }
}

/// Writes a document. The last of two equal keys counts. Items appear in the order of the settings,
/// so their indexes only need to differ.
pub fn to_yaml(settings: &[Setting]) -> String {
    let mut text = String::new();
    Tree::of(settings).write_yaml("", &mut text);
    text
}

/// Like [`to_yaml`], on one line. YAML's other booleans, such as `on`, become strings.
pub fn to_json(settings: &[Setting]) -> String {
    Tree::of(settings).json()
}
