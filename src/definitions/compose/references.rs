//! References to variables of the environment and of environment files. `system.toml` is copied
//! into results and reports, so it stores commands that print the values, never the values.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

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

/// Whether a variable or option looks like a credential, by its name or its value.
pub(super) fn is_credential(name: &str, value: &str) -> bool {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?i)(passwords?|passwd|pass|pwd|secret|token|key|auth|credentials?|dsn|salt|cookie)($|[_-])";
        Regex::new(pattern).expect("a valid pattern")
    });
    static OTHER_NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)(cluster.token|file|path|dir|method|mode|enabled?|converter|serializer)$")
            .expect("a valid pattern")
    });
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)://[^/@\s]*:[^/@\s]+@|password=[^\s;&]").expect("a valid pattern")
    });
    let is_switch = ["", "yes", "no", "true", "false"].contains(&value.to_lowercase().as_str());
    let is_random = value.len() >= 20
        && value
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+=_-".contains(c))
        && value.chars().filter(char::is_ascii_digit).count() > 1;
    !value.contains(REFERENCE_MARK)
        && !OTHER_NAME.is_match(name)
        && (NAME.is_match(name) && !is_switch || VALUE.is_match(value) || is_random)
}

#[cfg(test)]
mod tests {
    use super::is_credential;

    #[test]
    fn credentials_are_recognized_by_name_or_value() {
        for name in [
            "DB_PWD",
            "REDIS_AUTH",
            "APIKEY",
            "SECRET_KEY_BASE",
            "--requirepass",
        ] {
            assert!(is_credential(name, "hunter22"), "{name}");
        }
        assert!(is_credential("DATABASE_URL", "postgres://app:x@db/app"));
        for (name, value) in [
            ("URL", "http://db:80/a"),
            ("ALLOW_EMPTY_PASSWORD", "yes"),
            ("KEY_FILE", "/k"),
        ] {
            assert!(!is_credential(name, value), "{name}");
        }
    }
}
