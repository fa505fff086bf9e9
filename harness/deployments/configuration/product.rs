//! What each product implements so that its configuration can be copied.

use std::collections::BTreeMap;

use params::SpecError;

use super::key_table::{KeyTable, Kind};
use super::member::{Configured, Member, Membership};
use super::passwords;
use super::private::Private;
use super::program::Program;
use super::reader::Reader;
use super::remedy::Remedy;
use super::setting::{Change, Setting};
use super::source::Source;
use super::sources::Sources;
use super::system_copy::{Layout, Note, SystemCopy};
use privacy::vocabulary::Vocabulary;

/// Files that the user collected from servers. Nothing says which of them a server reads.
pub struct Collected<'a> {
    /// They include unrelated ones. Templates have been refused already.
    pub files: &'a [Source],
    pub sources: &'a mut Sources,
    pub notes: &'a mut Vec<Note>,
}

pub trait Product: Sync {
    /// The built-in system that a copy extends.
    fn name(&self) -> &'static str;

    /// Whether this is one of the product's files. It must also be true of an unrendered template
    /// and of a file with a syntax error, so that they get a precise error. Compose files and
    /// manifests of pods are never offered.
    fn recognizes(&self, source: &Source) -> bool;

    /// Finds out how the servers that have these files are started.
    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError>;

    /// The settings of one member, from its command line, its environment and the files that those lead to.
    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError>;

    /// What a member's settings say of its cluster. A running server may report more.
    fn membership(&self, _member: &Configured) -> Membership {
        Membership::default()
    }

    /// The server through which these members coordinate, if its own settings matter to their copy.
    fn store(&self, _members: &[Configured]) -> Option<Program> {
        None
    }

    /// Builds the copy, usually with [`Definition`](super::definition::Definition). The members of a
    /// [`Product::store`] follow the product's own.
    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError>;

    /// The text of its `words.txt`: the values that are no secret, because the product defines them.
    fn known_words(&self) -> &'static str;

    /// The names of hosts and members in a member's settings, which results may show.
    fn names(&self, member: &Configured) -> Vec<String>;

    /// The key as the user knows it, without any value that is a part of it.
    fn shown_key(&self, key: &str) -> String {
        key.to_owned()
    }

    /// The directory of a member's data, if its settings name one.
    fn data_dir(&self, member: &Configured) -> Option<Private>;

    /// The directory of its log of transactions, if that has one of its own.
    fn log_dir(&self, _member: &Configured) -> Option<Private> {
        None
    }

    /// The command that gives a running cluster this setting, or removes it, if one does.
    fn command_that_sets(&self, _key: &str, _value: Option<&str>) -> Option<String> {
        None
    }

    /// The remedies, the likeliest first. The caller drops those that change nothing.
    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy>;

    /// Its `keys.toml`.
    fn keys(&self) -> &'static KeyTable;

    /// The name under which [`Product::keys`] lists a key, whichever way it is spelled.
    fn name_in_table(&self, key: &str) -> String {
        key.to_owned()
    }

    /// The name under which [`Product::keys`] says whether a setting has a default. `None` if the
    /// setting is only a part of another.
    fn name_of_whole_setting(&self, setting: &Setting) -> Option<String> {
        Some(self.name_in_table(&setting.key))
    }

    /// Whether the setting has a default, and is no address, path, name or credential.
    fn is_resettable(&self, setting: &Setting) -> bool {
        let value = setting.value.expose();
        let name = self.name_of_whole_setting(setting);
        name.is_some_and(|name| *self.keys().kind(&name, value) == Kind::Tunable)
            && !passwords::is_secret(&setting.key, value)
    }

    /// Whether the setting bears on durability, authentication or fencing.
    fn is_safeguard(&self, setting: &Setting) -> bool {
        let name = self.name_of_whole_setting(setting);
        name.is_some_and(|name| self.keys().is_safeguard(&name))
    }

    /// The values of the resettable settings, by which two members differ in more than their address.
    fn tuning(&self, settings: &[Setting]) -> BTreeMap<String, Private> {
        let mut values = BTreeMap::new();
        for setting in settings.iter().filter(|it| self.is_resettable(it)) {
            values.insert(self.shown_key(&setting.key), setting.value.clone());
        }
        values
    }

    /// How `source` would write the setting, without indentation. Only diffs use it.
    fn line(&self, setting: &Setting, source: &Source) -> String;

    /// The setting's dotted key within its file, if that is YAML or JSON in which the setting is a
    /// key. A diff then edits the document, and does not call [`Product::line`].
    fn nested_key(&self, _setting: &Setting) -> Option<String> {
        None
    }

    /// The setting of a member after which a diff inserts a new one. By default its key is the most similar.
    fn neighbour<'a>(&self, settings: &'a [Setting], new: &Setting) -> Option<&'a Setting> {
        let shared = |old: &&Setting| {
            old.key
                .bytes()
                .zip(new.key.bytes())
                .take_while(|(a, b)| a == b)
                .count()
        };
        settings
            .iter()
            .filter(|old| old.place.is_some())
            .max_by_key(shared)
    }

    /// What each line of the changed files becomes, with its line feeds, if the product edits its
    /// own syntax for a diff.
    fn edited_lines<'a>(
        &self,
        _sources: &'a Sources,
        _before: &[Configured],
        _after: &[Configured],
    ) -> Option<Vec<(&'a Source, Vec<String>)>> {
        None
    }

    /// Whether the setting has a password although its key does not say so in the usual way.
    fn has_password(&self, _setting: &Setting) -> bool {
        false
    }

    /// Whether a change that names no member applies to this one of `all`.
    fn concerns(&self, _change: &Change, _member: &Configured, _all: &[Configured]) -> bool {
        true
    }

    /// Edits a member's settings. An edited setting keeps its key and place, and a new one has no place.
    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        change.apply(settings);
    }
}
