//! Resolves the `checkers` of a cell, and reads the files that they need.

use std::collections::BTreeMap;
use std::path::Path;

use params::SpecError;
use serde::Deserialize;

use super::context::SuiteResolver;
use super::raw::RawParams;
use crate::check::custom::{CustomChecker, CustomCheckers, stays_inside_base_dir};

/// The size limit of a checker's file. Every plan and history stores a copy.
const FILE_BYTES_MAX: u64 = 256 << 10;

#[derive(Default, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a command, or a table with `command`"
)]
struct RawChecker {
    command: String,
    timeout: Option<String>,
    #[serde(default)]
    files: Vec<String>,
    sources: Option<BTreeMap<String, String>>,
}

impl SuiteResolver<'_> {
    pub(super) fn custom_checkers(&self, raw: &RawParams) -> Result<CustomCheckers, SpecError> {
        let dir = Path::new(self.path).parent().unwrap_or(Path::new(""));
        let mut custom = CustomCheckers::new();
        for (key, value) in raw {
            let name = key.get_ref();
            if name.is_empty()
                || !name
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
            {
                return Err(self.error_at(
                    key.span(),
                    "a checker name may contain only letters, digits, - and _",
                ));
            }
            if checkers::find(name).is_some() {
                return Err(self.error_at(
                    key.span(),
                    format!("`{name}` is a built-in checker: choose another name"),
                ));
            }
            let raw = match value.get_ref().clone() {
                toml::Value::String(command) => RawChecker {
                    command,
                    ..RawChecker::default()
                },
                table => table.try_into().map_err(|error: toml::de::Error| {
                    SpecError::grammar(self.path, self.source, Some(value.span()), error.message())
                })?,
            };
            custom.insert(
                name.clone(),
                raw.resolve(dir)
                    .map_err(|why| self.error_at(value.span(), why))?,
            );
        }
        Ok(custom)
    }
}

impl RawChecker {
    fn resolve(mut self, dir: &Path) -> Result<CustomChecker, String> {
        if self.command.trim().is_empty() {
            return Err("the command is empty".to_owned());
        }
        let timeout = self.timeout.unwrap_or_else(|| "60s".to_owned());
        if params::parse_duration(&timeout).map_err(|error| format!("`timeout`: {error}"))? == 0 {
            return Err("`timeout` must be above zero".to_owned());
        }
        if self.sources.is_none() {
            let words = shell_words::split(&self.command)
                .unwrap_or_default()
                .into_iter();
            self.files.extend(
                words.filter(|word| Path::new(word).is_relative() && dir.join(word).is_file()),
            );
        }
        let mut sources = self.sources.unwrap_or_default();
        if let Some(name) = self
            .files
            .iter()
            .chain(sources.keys())
            .find(|name| !stays_inside_base_dir(name))
        {
            return Err(format!(
                "`{name}` is outside the suite's directory: move it there, or use its absolute path in the command"
            ));
        }
        for name in self.files {
            let text = read_source(&dir.join(&name))
                .map_err(|why| format!("cannot store `{name}` with the results: {why}"))?;
            sources.insert(name, text);
        }
        Ok(CustomChecker {
            command: self.command,
            timeout,
            sources,
            dir: None,
        })
    }
}

fn read_source(path: &Path) -> Result<String, String> {
    const REMEDY: &str = "use its absolute path in the command";
    let unreadable = |error| SpecError::unreadable(path, &error).message;
    if path.metadata().map_err(unreadable)?.len() > FILE_BYTES_MAX {
        return Err(format!("it exceeds {} KiB; {REMEDY}", FILE_BYTES_MAX >> 10));
    }
    let text = String::from_utf8(std::fs::read(path).map_err(unreadable)?)
        .map_err(|_| format!("it is not UTF-8 text; {REMEDY}"))?;
    if text.contains("PRIVATE KEY-----") {
        return Err("it contains a private key".to_owned());
    }
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}
