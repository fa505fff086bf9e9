//! References to variables of the environment and of environment files. `system.toml` is copied
//! into results and reports, so it stores commands that print the values, never the values.

use std::collections::BTreeMap;

/// The delimiter around a variable reference's name in a text. It is a Unicode noncharacter.
pub(super) const REFERENCE_MARK: char = '\u{fdd0}';
/// Marks a variable reference whose value the shell must split into words.
pub(super) const SPLIT: char = '*';
/// The prefix of the shell variables that hold references, which avoids clashes with variables that
/// services read.
const PREFIX: &str = "REF_";

/// A value that is read when a run starts.
pub(super) struct Reference {
    /// The variable of the Compose project.
    pub(super) variable: String,
    pub(super) value: String,
    /// A shell command that prints the value.
    pub(super) command: String,
}

/// The references by the names of their shell variables.
#[derive(Default)]
pub(super) struct VariableReferences(pub(super) BTreeMap<String, Reference>);

impl VariableReferences {
    /// Registers a reference, and returns its placeholder; an empty value needs none.
    pub(super) fn add_placeholder(
        &mut self,
        variable: &str,
        value: String,
        command: String,
    ) -> String {
        if value.is_empty() {
            return String::new();
        }
        let plain = variable
            .to_ascii_uppercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let mut names = (1..=self.0.len() + 1).map(|number| match number {
            1 => format!("{PREFIX}{plain}"),
            _ => format!("{PREFIX}{plain}_{number}"),
        });
        let is_free = |name: &String| {
            self.0
                .get(name)
                .is_none_or(|other| other.command == command)
        };
        let name = names
            .find(is_free)
            .expect("there are more names than references");
        let variable = variable.to_owned();
        self.0.insert(
            name.clone(),
            Reference {
                variable,
                value,
                command,
            },
        );
        format!("{REFERENCE_MARK}{name}{REFERENCE_MARK}")
    }

    /// Replaces the references in a text with their values.
    pub(super) fn substitute_values(&self, text: &str) -> String {
        let parts = text.split(REFERENCE_MARK).enumerate();
        let resolved = parts.map(
            |(at, part)| match self.0.get(part.trim_start_matches(SPLIT)) {
                Some(reference) if at % 2 == 1 => &reference.value,
                _ => part,
            },
        );
        resolved.collect()
    }
}
