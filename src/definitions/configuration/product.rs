//! What each product implements so that its configuration can be copied.

use std::collections::BTreeMap;

use params::SpecError;

use super::vocabulary::Vocabulary;
use super::{Change, Layout, Note, Private, Remedy, Setting, Source, Sources, SystemCopy};

/// The content of a deployment's files.
#[derive(Debug, Clone, Default)]
pub struct Parsed {
    pub settings: Vec<Setting>,
    /// Notes that hold for every copy.
    pub notes: Vec<Note>,
}

pub trait Product: Sync {
    /// The built-in system that a copy extends.
    fn name(&self) -> &'static str;

    /// Whether this is one of the product's files. It must also be true of an unrendered template
    /// and of a file with a syntax error, so that they get a precise error. Compose files are never
    /// offered.
    fn recognizes(&self, source: &Source) -> bool;

    /// Parses the files, among which may be unrelated ones. Templates have been refused already.
    fn parse(&self, sources: &mut Sources) -> Result<Parsed, SpecError>;

    /// Builds the copy, usually with [`Definition`](super::definition::Definition).
    fn copy(
        &self,
        settings: &[Setting],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError>;

    /// The text of its `words.txt`: the values that are no secret, because the product defines them.
    fn known_words(&self) -> &'static str;

    /// The names of hosts and members in these settings, which results may show.
    fn names(&self, settings: &[Setting]) -> Vec<String>;

    /// The key as the user knows it, without any value that is a part of it.
    fn shown_key(&self, key: &str) -> String;

    /// The remedies, the likeliest first. The caller drops those that change nothing.
    fn remedies(&self, settings: &[Setting], layout: &Layout) -> Vec<Remedy>;

    /// Whether the setting has a default, and is no address, path, name or credential.
    fn is_resettable(&self, setting: &Setting) -> bool;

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

    /// The setting's dotted key within `source`, if that is YAML or JSON in which the setting is a
    /// key. A diff then edits the document, and does not call [`Product::line`].
    fn nested_key(&self, _setting: &Setting, _source: &Source) -> Option<String> {
        None
    }

    /// The setting after which a diff inserts a new one. By default its key is the most similar.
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

    /// Like [`Product::neighbour`], with one for each file that needs the new setting.
    fn neighbours<'a>(&self, settings: &'a [Setting], new: &Setting) -> Vec<&'a Setting> {
        Vec::from_iter(self.neighbour(settings, new))
    }

    /// What each line of the changed files becomes, with its line feeds, if the product edits its
    /// own syntax for a diff.
    fn edited_lines<'a>(
        &self,
        _sources: &'a Sources,
        _before: &[Setting],
        _after: &[Setting],
    ) -> Option<Vec<(&'a Source, Vec<String>)>> {
        None
    }

    /// Whether the setting has a password although its key does not say so in the usual way.
    fn has_password(&self, _setting: &Setting) -> bool {
        false
    }

    /// Edits the list. An edited setting keeps its key and place, and a new one has no place.
    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        change.apply(settings);
    }
}
