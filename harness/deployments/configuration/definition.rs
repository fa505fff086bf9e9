//! Builds the directory of a copy: its `system.toml`, its other files and its notes.

use systems::System;
use systems::init::{self, Files};
use systems::scratch::Scratch;
use toml::{Table, Value};

use super::host_version;
use super::{
    Condition, ExpectedSettings, Note, NoteKind, Original, Setting, SystemCopy, nested, template,
};
use privacy::vocabulary::Vocabulary;
use privacy::withheld;
use privacy::withheld::Withheld;

const DEFINITION: &str = "system.toml";

/// A system that extends a built-in one. Its strings are templates, so the user's text must pass
/// through [`Definition::admit`], and then through [`template`].
pub struct Definition {
    base: &'static str,
    table: Table,
    /// The inherited `params` and `ranges` to remove, each with its table.
    removed: Vec<(String, String)>,
    files: Files,
    kinds: Vec<usize>,
    original: Original,
    notes: Vec<Note>,
    expected: ExpectedSettings,
    withheld: Withheld,
}

impl Definition {
    pub fn extending(
        base: &'static str,
        version: Option<&str>,
        vocabulary: &Vocabulary,
    ) -> Definition {
        // The host's own version needs no download.
        let version = version.filter(|version| host_version::of(base).as_deref() != Some(version));
        let extends = version.map_or(base.to_owned(), |version| format!("{base}@{version}"));
        let table = Table::from_iter([("extends".to_owned(), extends.into())]);
        Definition {
            base,
            table,
            removed: Vec::new(),
            files: Files::new(),
            kinds: Vec::new(),
            original: Original {
                product: base.to_owned(),
                ..Original::default()
            },
            notes: Vec::new(),
            expected: ExpectedSettings::default(),
            withheld: Withheld::new(vocabulary.clone()),
        }
    }

    /// Declares the name of a member to be harmless.
    pub fn allow(&mut self, name: &str) {
        self.withheld.vocabulary.allow_name(name);
    }

    /// What the copy stores for a value: the value if it is harmless, and otherwise a placeholder,
    /// which needs no quotes. A run replaces that with `spell(value)`.
    pub fn admit(&mut self, key: &str, value: &str, spell: impl Fn(&str) -> String) -> String {
        let placeholder = self
            .withheld
            .placeholder(key, value, template::literal(&spell(value)));
        placeholder.unwrap_or_else(|| value.to_owned())
    }

    /// The template of the shell word `KEY=VALUE`.
    pub fn assignment(&mut self, key: &str, value: &str) -> String {
        match self.withheld.placeholder(key, value, template::word(value)) {
            Some(placeholder) => template::word(&format!("{key}=")) + &placeholder,
            None => template::word(&format!("{key}={value}")),
        }
    }

    /// The template of a YAML file.
    pub fn yaml(&mut self, settings: &[Setting]) -> String {
        let mut admitted = settings.to_vec();
        for setting in &mut admitted {
            let value = self.admit(&setting.key, setting.value.expose(), nested::escape);
            if setting.value != value {
                setting.quoted = nested::needs_quotes(setting);
                setting.value = value.into();
            }
        }
        template::literal(&nested::to_yaml(&admitted))
    }

    /// Sets a key, such as `["files", "zoo.cfg"]`. The value `false` removes an inherited key.
    pub fn set(&mut self, path: &[&str], value: impl Into<Value>) {
        let nest = |value, key: &&str| Value::Table(Table::from_iter([((*key).to_owned(), value)]));
        if let Value::Table(table) = path.iter().rev().fold(value.into(), nest) {
            merge(&mut self.table, table);
        }
    }

    /// Sets all keys of a fixed part of the definition.
    pub fn merge(&mut self, toml: &'static str) {
        merge(
            &mut self.table,
            toml.parse().expect("a built-in definition is valid"),
        );
    }

    /// Appends to a list, such as `packages`.
    pub fn push(&mut self, key: &str, value: impl Into<Value>) {
        if let Value::Array(items) = self.table.entry(key).or_insert(Value::Array(Vec::new())) {
            items.push(value.into());
        }
    }

    /// Removes the inherited entries of a table, such as `params` or `faults`, except those in `kept`
    /// and those that are set.
    pub fn remove_inherited(&mut self, table: &str, kept: &[&str]) {
        let base = systems::find(self.base).expect("the base is a built-in system");
        let base: Table = base
            .definition_text()
            .1
            .parse()
            .expect("a built-in definition is valid");
        for name in base
            .get(table)
            .and_then(Value::as_table)
            .into_iter()
            .flat_map(Table::keys)
        {
            let is_set = self
                .table
                .get(table)
                .is_some_and(|own| own.get(name).is_some());
            if !is_set && !kept.contains(&name.as_str()) {
                match table {
                    "params" | "ranges" => self.removed.push((table.to_owned(), name.clone())),
                    _ => self.set(&[table, name], false),
                }
            }
        }
    }

    /// Gives services and clients an environment variable: `etcd-user` becomes `ETCD_USER`.
    pub fn environment(&mut self, name: &str, value: &str) {
        self.set(
            &["environment", name],
            format!("printf %s {}", params::shell::quote(value)),
        );
    }

    /// Adds a file beside `system.toml`. It is not a template.
    pub fn add_file(&mut self, name: &str, text: &str) {
        self.files.retain(|(other, _)| other != name);
        self.files.push((name.to_owned(), text.to_owned()));
    }

    pub fn note(&mut self, kind: NoteKind, text: impl Into<String>) {
        self.notes.push(Note::new(kind, text));
    }

    /// Adds a note about these settings, whose values in the copy are not the user's.
    pub fn note_about(&mut self, kind: NoteKind, keys: Vec<String>, text: String) {
        self.notes.push(Note {
            keys,
            ..Note::new(kind, text)
        });
    }

    /// Records which members are interchangeable, given what matters about each besides its address.
    pub fn compare_members<T: PartialEq>(&mut self, members: &[T]) {
        let first_equal = |member| members.iter().take_while(|other| *other != member).count();
        self.kinds = members.iter().map(first_equal).collect();
    }

    /// Records which members share a host, given the host of each if that is known.
    pub fn compare_hosts<T: PartialEq>(&mut self, hosts: &[Option<T>]) {
        let mut firsts = Vec::new();
        for (index, host) in hosts.iter().enumerate() {
            let first = hosts
                .iter()
                .position(|other| other.is_some() && other == host);
            firsts.push(first.unwrap_or(index));
        }
        if firsts
            .iter()
            .enumerate()
            .any(|(index, &first)| first != index)
        {
            self.original.hosts = firsts;
        }
    }

    pub fn limit_client_timeout(&mut self, ms: u64) {
        self.original.client_timeout_ms_max = Some(ms);
    }

    fn note_shared_hosts(&mut self, members: &[String]) {
        let hosts = self.original.hosts.clone();
        for first in 0..hosts.len() {
            let on_host = members
                .iter()
                .zip(&hosts)
                .filter(|(_, host)| **host == first);
            let names = Vec::from_iter(on_host.map(|(name, _)| name.as_str()));
            if names.len() > 1 {
                let text = format!(
                    "{} share a host. They fail together when that host is lost, but an event that picks one server by its role spares the others. Give each a host of its own.",
                    names.join(" and ")
                );
                self.note(NoteKind::Unmet(Condition::SharedHost), text);
            }
        }
    }

    /// Records the user's settings of the next node, before they are rewritten, and the template of a script
    /// that prints the effective ones as lines `KEY VALUE`.
    pub fn expect_settings(&mut self, script: &str, settings: Vec<Setting>) {
        self.expected.add_node(script, settings);
    }

    /// Completes the copy, with one server for each of the user's member names.
    pub fn finish(mut self, members: Vec<String>) -> SystemCopy {
        self.set(&["nodes"], members.len() as i64);
        self.note_shared_hosts(&members);
        if let Some(description) = self.withheld.description() {
            self.note_about(NoteKind::Replaced, self.withheld.keys(), description);
            self.set(&["withheld"], withheld::COMMAND);
        }
        self.expected.except(&self.notes);
        if let Some(hook) = self.expected.hook() {
            self.set(&["settings"], hook);
        }
        // A `client` of its own drops the inherited list, which the generated suite needs.
        if let Some(functions) = systems::find(self.base).and_then(|base| base.functions()) {
            self.table.entry("functions").or_insert(functions.into());
        }
        self.files
            .insert(0, (DEFINITION.to_owned(), self.table.to_string()));
        // If the definition is invalid, the caller reports that when it loads the copy.
        let mut files = self.merged_with_base().unwrap_or(self.files);
        files[0].1.insert_str(
            0,
            &withheld::heading(&format!("A copy of a deployment of {}.", self.base)),
        );
        SystemCopy {
            files,
            members,
            kinds: self.kinds,
            original: self.original,
            colocated: None,
            notes: self.notes,
            expected: self.expected,
            withheld: self.withheld,
        }
    }

    /// An extension cannot remove a parameter or a range, because `false` is a value there. A copy
    /// that removes one is therefore written with everything that it inherits.
    fn merged_with_base(&self) -> Option<Files> {
        self.removed.first()?;
        let scratch = Scratch::new().ok()?;
        let dir = scratch.path().join(self.base);
        init::write_files(&dir, &self.files).ok()?;
        let system = System::load(&dir).ok()?;
        let mut merged: Table = system.definition_text().1.parse().ok()?;
        for (table, name) in &self.removed {
            if self
                .table
                .get(table)
                .is_none_or(|own| own.get(name).is_none())
            {
                merged.get_mut(table)?.as_table_mut()?.remove(name);
            }
        }
        merged.retain(|_, value| !value.as_table().is_some_and(Table::is_empty));
        let mut files = init::files_of(&system);
        files.retain(|(name, _)| name != DEFINITION);
        files.insert(0, (DEFINITION.to_owned(), merged.to_string()));
        Some(files)
    }
}

fn merge(table: &mut Table, other: Table) {
    for (key, value) in other {
        match (table.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (_, value) => drop(table.insert(key, value)),
        }
    }
}
