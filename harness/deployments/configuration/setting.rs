//! Settings, their places in the user's files, and changes to them.

use std::fmt;
use std::path::PathBuf;

use params::SpecError;

use super::private::Private;

/// One key with its value. A list of settings keeps the order and the repeats of the files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Setting {
    /// Nested keys are dotted; see `nested.rs`.
    pub key: String,
    pub value: Private,
    /// `None` if no file has the setting.
    pub place: Option<Place>,
    /// Whether the value is a string even if it looks like a number or a boolean.
    pub quoted: bool,
}

/// A range of lines, which count from 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Place {
    /// The `Source::path`.
    pub file: PathBuf,
    pub line: usize,
    pub last_line: usize,
    /// Whether the lines only lead to the setting, and do not have it in the syntax of the server's own files.
    pub is_derived: bool,
}

/// An edit of the members' settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub key: String,
    /// `None` removes the setting.
    pub value: Option<Private>,
    /// The index of the only member that changes.
    pub member: Option<usize>,
}

/// The last setting with this key, which is the one that counts in most formats.
pub fn last<'a>(settings: &'a [Setting], key: &str) -> Option<&'a Setting> {
    settings.iter().rfind(|setting| setting.key == key)
}

/// The value of the [`last`] setting with this key.
pub fn value<'a>(settings: &'a [Setting], key: &str) -> Option<&'a str> {
    last(settings, key).map(|setting| setting.value.expose())
}

/// An error that concerns no single line, such as a missing setting. It names the first file.
pub fn file_error(settings: &[Setting], message: impl Into<String>) -> SpecError {
    let place = settings.iter().find_map(|setting| setting.place.as_ref());
    let path = place.map_or("the configuration".into(), |place| {
        place.file.to_string_lossy()
    });
    SpecError::at(&path, "", 0..0, message)
}

impl Setting {
    pub fn new(key: impl Into<String>, value: impl Into<Private>) -> Setting {
        Setting {
            key: key.into(),
            value: value.into(),
            ..Setting::default()
        }
    }

    pub fn at(self, place: Place) -> Setting {
        Setting {
            place: Some(place),
            ..self
        }
    }

    /// A word with this text, at the same place.
    pub fn with_value(&self, value: impl Into<Private>) -> Setting {
        Setting {
            place: self.place.clone(),
            ..Setting::new("", value)
        }
    }

    /// A word for each line of the value.
    pub(super) fn lines(&self) -> Vec<Setting> {
        let lines = self.value.expose().split('\n');
        lines.map(|line| self.with_value(line)).collect()
    }

    /// The variable that a word `NAME=VALUE` sets.
    pub(super) fn as_assignment(&self) -> Option<Setting> {
        let (name, value) = self.value.expose().split_once('=')?;
        let is_name = !name.is_empty() && !name.starts_with('-') && !name.contains([' ', '/']);
        is_name.then(|| Setting {
            key: name.to_owned(),
            ..self.with_value(value)
        })
    }

    /// The last part of a value that is a path.
    pub(super) fn file_name(&self) -> &str {
        self.value.expose().rsplit('/').next().unwrap_or_default()
    }

    /// Whether the key is `key`, or is nested in it.
    pub fn is_under(&self, key: &str) -> bool {
        self.key
            .strip_prefix(key)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    }

    /// An error on the setting's line. Its snippet leaves out the value, which may be a secret.
    pub fn error(&self, message: impl Into<String>) -> SpecError {
        match &self.place {
            Some(place) => place.error(&self.key, message),
            None => file_error(&[], message),
        }
    }
}

impl Place {
    pub fn derived(self) -> Place {
        Place {
            is_derived: true,
            ..self
        }
    }

    /// An error whose snippet shows only `start` of the line.
    pub fn error(&self, start: &str, message: impl Into<String>) -> SpecError {
        let before = "\n".repeat(self.line.saturating_sub(1));
        let text = format!("{before}{}", format!("{start} ...").trim_start());
        SpecError::at(
            &self.file.to_string_lossy(),
            &text,
            before.len()..text.len(),
            message,
        )
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.file.file_name().unwrap_or_default();
        write!(f, "{}, line {}", name.display(), self.line)
    }
}

impl Change {
    pub fn set(key: impl Into<String>, value: impl Into<Private>) -> Change {
        Change {
            key: key.into(),
            value: Some(value.into()),
            member: None,
        }
    }

    pub fn remove(key: impl Into<String>) -> Change {
        Change {
            key: key.into(),
            value: None,
            member: None,
        }
    }

    pub fn of_member(self, index: usize) -> Change {
        Change {
            member: Some(index),
            ..self
        }
    }

    /// Whether both edit one setting of the same member.
    pub fn overlaps(&self, other: &Change) -> bool {
        self.key == other.key
            && self
                .member
                .zip(other.member)
                .is_none_or(|(own, other)| own == other)
    }

    /// Sets the last setting with the key, or appends one. A removal removes every repeat.
    pub fn apply(&self, settings: &mut Vec<Setting>) {
        let Some(value) = &self.value else {
            return settings.retain(|setting| setting.key != self.key);
        };
        match settings.iter_mut().rfind(|setting| setting.key == self.key) {
            Some(setting) => setting.value.clone_from(value),
            None => settings.push(Setting::new(&self.key, value.clone())),
        }
    }
}
