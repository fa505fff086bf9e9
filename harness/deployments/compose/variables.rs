//! Compose's variable interpolation and environment files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};

use super::references::VariableReferences;
use super::text::read_text;
use crate::text::{NOT_UTF_8, UNDECODED};

const NESTING_MAX: usize = 32;
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Variables that are substituted at conversion time, because a later run would see other values.
const LITERAL: &[&str] = &["COMPOSE_PROJECT_NAME", "PWD", "HOME"];

/// The variables for interpolation. The process environment overrides environment files.
#[derive(Default)]
pub struct Variables {
    from_files: BTreeMap<String, String>,
    /// The project's `.env`, if it has one.
    project_file: Option<PathBuf>,
    /// Whether variables expand to references instead of values.
    is_referring: bool,
    pub(super) references: VariableReferences,
    /// Variables that were used without a value or a default.
    pub unset: BTreeSet<String>,
}

/// The value that the last of these environment files gives a variable. It may refer to earlier ones.
///
/// # Errors
/// If a file cannot be read, or the last one does not set the variable.
pub fn value_in_env_files(name: &str, files: &[PathBuf]) -> anyhow::Result<String> {
    let mut variables = Variables::default();
    let mut value = None;
    for file in files {
        let entries = variables.read_env_file(file)?;
        value = entries
            .iter()
            .rfind(|(other, _)| other == name)
            .map(|(_, value)| value.clone());
        variables.from_files.extend(entries);
    }
    let last = files.last().map(|file| file.display().to_string());
    value.with_context(|| format!("{} does not set {name}", last.unwrap_or_default()))
}

/// The command that prints a variable of environment files.
fn command_that_prints_variable<'a>(name: &str, files: impl Iterator<Item = &'a Path>) -> String {
    let files = files.map(|file| systems::quote(&file.to_string_lossy()));
    let words: Vec<String> = std::iter::once(systems::quote(name)).chain(files).collect();
    format!(r#""$SCHISM" env-file {}"#, words.join(" "))
}

pub fn is_shell_variable_name(name: &str) -> bool {
    !name.is_empty() && split_variable_name(name).1.is_empty()
}

fn split_variable_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        ("", text)
    } else {
        text.split_at(
            text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                .unwrap_or(text.len()),
        )
    }
}

/// Splits the text after an opening brace at its closing one.
fn split_at_closing_brace(text: &str) -> anyhow::Result<(&str, &str)> {
    let mut depth = 1;
    for (at, c) in text.char_indices() {
        depth = depth + usize::from(c == '{') - usize::from(c == '}');
        match depth {
            0 => return Ok((&text[..at], &text[at + 1..])),
            NESTING_MAX => bail!("variables are nested too deeply"),
            _ => {}
        }
    }
    // A default may contain an opening brace of its own.
    text.rsplit_once('}')
        .context("`${` has no closing brace; write `$$` for a literal `$`")
}

impl Variables {
    /// Reads the `.env` of a directory, if it has one.
    pub(super) fn of_project(dir: &Path, name: &str) -> anyhow::Result<Variables> {
        let mut variables = Variables::default();
        let path = dir.join(".env");
        variables
            .from_files
            .insert("COMPOSE_PROJECT_NAME".to_owned(), name.to_owned());
        if path.is_file() {
            let entries = variables.read_env_file(&path)?;
            variables.from_files.extend(entries);
            variables.project_file = Some(path);
        }
        variables.is_referring = true;
        Ok(variables)
    }

    /// Like [`Variables::of_project`], but a variable expands to its value.
    pub fn with_values(dir: &Path, name: &str) -> anyhow::Result<Variables> {
        Ok(Variables {
            is_referring: false,
            ..Variables::of_project(dir, name)?
        })
    }

    pub fn value_or_placeholder(&mut self, name: &str) -> Option<String> {
        let in_file = self.from_files.get(name);
        let value = std::env::var(name).ok().or(in_file.cloned())?;
        if !self.is_referring || LITERAL.contains(&name) {
            return Some(value);
        }
        let mut command = format!("printenv {}", systems::quote(name));
        if in_file.is_some() {
            command += &format!(
                " || {}",
                command_that_prints_variable(name, self.project_file.as_deref().into_iter())
            );
        }
        Some(self.references.add_placeholder(name, value, command))
    }

    /// The entries of a service's `env_file`, as references.
    pub(super) fn env_file_references(
        &mut self,
        path: &Path,
    ) -> anyhow::Result<Vec<(String, String)>> {
        self.is_referring = false;
        let entries = self.read_env_file(path);
        self.is_referring = true;
        let project_file = self.project_file.as_deref().filter(|file| *file != path);
        let refer = |(variable, value): (String, String)| {
            let command =
                command_that_prints_variable(&variable, project_file.into_iter().chain([path]));
            let placeholder = self.references.add_placeholder(&variable, value, command);
            (variable, placeholder)
        };
        Ok(entries?.into_iter().map(refer).collect())
    }

    pub fn expand(&mut self, mut text: &str) -> anyhow::Result<String> {
        anyhow::ensure!(!text.contains(UNDECODED), NOT_UTF_8);
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            expanded += before;
            let (value, rest) = match (rest.strip_prefix('{'), split_variable_name(rest)) {
                (Some(rest), _) => {
                    let (expression, rest) = split_at_closing_brace(rest)?;
                    (self.evaluate_substitution(expression)?, rest)
                }
                (None, ("", rest)) => ("$".to_owned(), rest.strip_prefix('$').unwrap_or(rest)),
                (None, (name, rest)) => (self.evaluate_substitution(name)?, rest),
            };
            expanded += &value;
            text = rest;
            if expanded.len() > VALUE_BYTES_MAX {
                bail!("the variables expand to more than 1 MiB");
            }
        }
        Ok(expanded + text)
    }

    fn evaluate_substitution(&mut self, expression: &str) -> anyhow::Result<String> {
        let (name, rest) = split_variable_name(expression);
        let value = self
            .value_or_placeholder(name)
            .filter(|value| !(value.is_empty() && rest.starts_with(':')));
        let operation = rest
            .strip_prefix(':')
            .unwrap_or(rest)
            .split_at_checked(1)
            .filter(|_| !name.is_empty());
        match (operation, value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => self.expand(text),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", why)), None) => Err(anyhow!(
                "set the required variable {name} in the environment or in .env: {why}"
            )),
            (_, value) if is_shell_variable_name(expression) => Ok(value.unwrap_or_else(|| {
                self.unset.insert(name.to_owned());
                String::new()
            })),
            _ => Err(anyhow!(
                "invalid substitution `${{{expression}}}`; write `$$` for a literal `$`"
            )),
        }
    }

    /// The profiles that `COMPOSE_PROFILES` enables.
    pub fn profiles(&self) -> Vec<String> {
        const NAME: &str = "COMPOSE_PROFILES";
        let list = std::env::var(NAME)
            .ok()
            .or(self.from_files.get(NAME).cloned());
        let list = list.unwrap_or_default();
        list.split(',').map(|name| name.trim().to_owned()).collect()
    }

    /// The entries of a service's environment file. Its references mean the project's variables, else those that
    /// the service sets `itself`, else the latest entry of this or an `earlier` file.
    pub fn read_env_file_of_service(
        &mut self,
        path: &Path,
        itself: &[(String, String)],
        earlier: &[(String, String)],
    ) -> anyhow::Result<Vec<(String, String)>> {
        let project = self.from_files.clone();
        self.from_files = itself.iter().cloned().chain(project.clone()).collect();
        let entries = self.read_entries(path, earlier);
        self.from_files = project;
        entries
    }

    /// The entries of an environment file, which may refer to earlier ones.
    pub fn read_env_file(&mut self, path: &Path) -> anyhow::Result<Vec<(String, String)>> {
        self.read_entries(path, &[])
    }

    fn read_entries(
        &mut self,
        path: &Path,
        earlier: &[(String, String)],
    ) -> anyhow::Result<Vec<(String, String)>> {
        let text = read_text(path).map_err(|error| anyhow!(error.in_words()))?;
        let outer = self.from_files.clone();
        self.from_files = earlier.iter().cloned().chain(outer.clone()).collect();
        // Compose ignores a name without a value if no line feed follows it.
        let unfinished = (!text.ends_with('\n')).then(|| text.lines().count());
        let mut entries = Vec::new();
        let mut lines = (1..).zip(text.lines());
        while let Some((number, line)) = lines.next() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let line = line.strip_prefix("export ").unwrap_or(line);
            let Some((name, value)) = line.split_once(['=', ':']) else {
                let inherits = outer.contains_key(line) || std::env::var_os(line).is_some();
                if inherits && unfinished != Some(number) {
                    entries.extend(
                        self.value_or_placeholder(line)
                            .map(|value| (line.to_owned(), value)),
                    );
                }
                continue;
            };
            let value = self
                .parse_env_value(value, lines.by_ref().map(|(_, line)| line))
                .with_context(|| format!("{}:{number}", path.display()))?;
            let name = name.trim().to_owned();
            // The project's own variables come first.
            if !outer.contains_key(&name) || name == "COMPOSE_PROJECT_NAME" {
                self.from_files.insert(name.clone(), value.clone());
            }
            entries.push((name, value));
        }
        self.from_files = outer;
        Ok(entries)
    }

    /// A quoted value takes as many of the `following` lines as it needs.
    fn parse_env_value<'a>(
        &mut self,
        text: &str,
        following: impl Iterator<Item = &'a str>,
    ) -> anyhow::Result<String> {
        let mut chars = text.trim_start().chars();
        let Some(quote @ ('"' | '\'')) = chars.next() else {
            return self.expand(text.trim_start().split(" #").next().unwrap_or(text).trim());
        };
        let mut chars = chars.chain(following.flat_map(|line| "\n".chars().chain(line.chars())));
        let mut value = String::new();
        while let Some(c) = chars.next() {
            match c {
                UNDECODED => return Err(anyhow!(NOT_UTF_8)),
                '\'' if c == quote => return Ok(value),
                '"' if c == quote => return self.expand(&value),
                '\\' => match (quote, chars.next().unwrap_or_default()) {
                    ('"', 'n') => value.push('\n'),
                    ('"', 'r') => value.push('\r'),
                    ('"', 't') => value.push('\t'),
                    ('"', '$') => value.push_str("$$"),
                    ('"', c @ ('\\' | '"')) | ('\'', c @ '\'') => value.push(c),
                    (_, c) => value.extend(['\\', c]),
                },
                c => value.push(c),
            }
        }
        Err(anyhow!("the quote does not end: close it"))
    }
}
