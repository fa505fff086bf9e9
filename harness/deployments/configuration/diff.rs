//! Shows changes to settings, with only their harmless parts.

use std::fmt;

use params::encrypted::MASK;
use serde::{Deserialize, Serialize};

use super::edit::{self, Edit, EditedFile};
use super::input::all_settings;
use super::{Change, Configuration, Setting, nested, passwords};
use privacy::vocabulary::{PRIVATE_BYTES_MIN, Vocabulary};

/// A change to one setting in one file. A value that may be a secret is masked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownChange {
    pub file: String,
    /// For a new setting, the line of the most closely related one.
    pub line: usize,
    pub key: String,
    /// `None` if the setting is new.
    pub old: Option<String>,
    /// `None` if the setting is removed.
    pub new: Option<String>,
}

impl fmt::Display for ShownChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ShownChange {
            file, line, key, ..
        } = self;
        let near = if self.old.is_none() { "near " } else { "" };
        let [old, new] = [&self.old, &self.new].map(|value| match value.as_deref() {
            None => "(not set)",
            Some("") => "(empty)",
            Some(value) => value,
        });
        write!(f, "{file}, {near}line {line}: {key}: {old} → {new}")
    }
}

impl Configuration {
    /// Each setting that these changes edit.
    pub fn describe(&self, changes: &[Change]) -> Vec<ShownChange> {
        let edits = self.shown_edits(changes).into_iter();
        edits.map(|(_, shown)| shown).collect()
    }

    /// The same, each after the key of its setting.
    fn shown_edits(&self, changes: &[Change]) -> Vec<(String, ShownChange)> {
        let after = self.changed(changes);
        let vocabulary = self.vocabulary_of(&after);
        let mut all = Vec::new();
        for (anchor, edit) in edit::between(self.product, &self.members, &after) {
            let (old, new) = match edit {
                Edit::Remove => (Some(anchor), None),
                Edit::Replace(new) => (Some(anchor), Some(new)),
                Edit::Insert(new) => (None, Some(new)),
            };
            let setting = new.unwrap_or(anchor);
            // The settings inside a new block say all that there is to say.
            let is_new_block = old.is_none() && (setting.value == "{}" || setting.value == "[]");
            let Some(place) = anchor.place.as_ref().filter(|_| !is_new_block) else {
                continue;
            };
            let shown = ShownChange {
                file: place.file.display().to_string(),
                line: place.line,
                key: self.product.shown_key(&setting.key),
                old: old.map(|old| self.shown_value(old, &vocabulary)),
                new: new.map(|new| self.shown_value(new, &vocabulary)),
            };
            if all.iter().all(|(_, other)| *other != shown) {
                all.push((setting.key.clone(), shown));
            }
        }
        all
    }

    /// The commands that make these changes in a running cluster. Empty unless each has one.
    pub fn commands(&self, changes: &[Change]) -> Vec<String> {
        let mut commands = Vec::new();
        for (key, change) in self.shown_edits(changes) {
            let value = change.new.as_deref();
            let command = self.product.command_that_sets(&key, value);
            let Some(command) = command.filter(|_| !value.is_some_and(|it| it.contains(MASK)))
            else {
                return Vec::new();
            };
            if !commands.contains(&command) {
                commands.push(command);
            }
        }
        commands
    }

    /// What these changes set on servers that have no line in the files, such as a container without a command.
    pub fn describe_unplaced(&self, changes: &[Change]) -> Vec<String> {
        let mut all = Vec::new();
        for (old, new) in self.members.iter().zip(self.changed(changes)) {
            if old.settings.iter().any(|setting| setting.place.is_some()) {
                continue;
            }
            for setting in new.settings.iter().filter(|it| !old.settings.contains(it)) {
                let key = self.product.shown_key(&setting.key);
                all.push(format!(
                    "{} has no settings yet: set {key} there by hand",
                    old.name
                ));
            }
        }
        all
    }

    /// A unified diff without context. It has only the lines that are harmless as a whole.
    pub fn diff(&self, changes: &[Change]) -> String {
        let before = &self.members;
        let after = self.changed(changes);
        let mut writer = DiffWriter {
            vocabulary: self.vocabulary_of(&after),
            passwords: all_settings(before).chain(all_settings(&after)).collect(),
            withheld: Vec::new(),
        };
        writer.passwords.retain(|setting| self.is_password(setting));
        for setting in all_settings(before) {
            if !self.has_harmless_value(setting, &writer.vocabulary) {
                writer.withheld.push(setting);
            }
        }
        let files = edit::apply(self.product, &self.sources, before, &after);
        files.iter().map(|file| writer.write(file)).collect()
    }

    /// Whether the setting's key says that it has a secret, however harmless that looks.
    fn is_password(&self, setting: &Setting) -> bool {
        passwords::is_secret(&setting.key, setting.value.expose())
            || self.product.has_password(setting)
    }

    fn has_harmless_value(&self, setting: &Setting, vocabulary: &Vocabulary) -> bool {
        // A shown key no longer tells a dot within a name from one between names.
        let key = if setting.key.contains(r"\.") {
            setting.key.clone()
        } else {
            self.product.shown_key(&setting.key)
        };
        vocabulary.is_harmless(&key, setting.value.expose())
    }

    fn shown_value(&self, setting: &Setting, vocabulary: &Vocabulary) -> String {
        if self.is_password(setting) || !self.has_harmless_value(setting, vocabulary) {
            return MASK.to_owned();
        }
        setting.value.expose().to_owned()
    }
}

struct DiffWriter<'a> {
    vocabulary: Vocabulary,
    /// The settings that have a password, before and after the change.
    passwords: Vec<&'a Setting>,
    /// The settings whose values results must not have.
    withheld: Vec<&'a Setting>,
}

impl DiffWriter<'_> {
    fn write(&self, file: &EditedFile<'_>) -> String {
        let mut hunks = String::new();
        let mut written = 0;
        let old_lines = file.source.text.expose().lines();
        for (index, (old, new)) in old_lines.zip(&file.lines).enumerate() {
            let new = Vec::from_iter(new.lines());
            match new.iter().position(|line| *line == old) {
                Some(kept) => {
                    hunks += &self.hunk(index, written, &[], &new[..kept]);
                    hunks += &self.hunk(index + 1, written + kept + 1, &[], &new[kept + 1..]);
                }
                None => hunks += &self.hunk(index, written, &[old], &new),
            }
            written += new.len();
        }
        // Without context, `git apply` puts a new line at the end of the file. It refuses a diff with this comment.
        let mut headers = hunks.lines().filter(|line| line.starts_with("@@"));
        if headers.any(|header| header.contains(",0 +")) {
            hunks.insert_str(
                0,
                "# This diff has no context. For git apply, use --patch.\n",
            );
        }
        hunks += &file.remarks;
        if hunks.is_empty() {
            return hunks;
        }
        let path = file.source.path.display();
        format!("--- {path}\n+++ {path}\n{hunks}")
    }

    /// The starts are the numbers of old and new lines before the hunk.
    fn hunk(&self, old_start: usize, new_start: usize, removed: &[&str], added: &[&str]) -> String {
        if removed.is_empty() && added.is_empty() {
            return String::new();
        }
        if !removed
            .iter()
            .chain(added)
            .all(|line| self.is_harmless(line))
        {
            let line = old_start + 1;
            return format!("# line {line} may hold a secret, and is not shown\n");
        }
        let span = |start: usize, count: usize| format!("{},{count}", start + count.min(1));
        let old_span = span(old_start, removed.len());
        let new_span = span(new_start, added.len());
        let mut hunk = format!("@@ -{old_span} +{new_span} @@\n");
        for line in removed {
            hunk += &format!("-{line}\n");
        }
        for line in added {
            hunk += &format!("+{line}\n");
        }
        hunk
    }

    fn is_harmless(&self, line: &str) -> bool {
        let has_password = |setting: &&Setting| line.contains(setting.value.expose());
        // A short value may be as common as `1`, so the line must also have its key.
        let has_withheld = |setting: &&Setting| {
            let name = nested::names(&setting.key).pop().unwrap_or_default();
            let is_long = setting.value.expose().len() >= PRIVATE_BYTES_MIN;
            has_password(setting) && (is_long || line.to_lowercase().contains(&name.to_lowercase()))
        };
        self.vocabulary.knows(line)
            && !self.passwords.iter().any(has_password)
            && !self.withheld.iter().any(has_withheld)
    }
}
