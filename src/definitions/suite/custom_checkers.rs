//! Resolves the `checkers` of a cell, and reads the files that they need.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use params::SpecError;
use serde::Deserialize;
use systems::System;
use systems::scratch::Scratch;

use super::Cell;
use super::context::{SuiteResolver, is_valid_name};
use super::raw::RawParams;
use super::user_workloads::find_user_workload;
use privacy::arguments::Arguments;
use support::check::Limits;
use support::check::custom::{CustomChecker, CustomCheckers, stays_inside_base_dir};
use support::error::error_text;
use support::sharing::kind::is_hidden;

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
    #[serde(default)]
    model: bool,
}

/// The checker that runs the model program of a system's workload, if it has one.
pub fn model_checker(
    system: &System,
    workload: &str,
    limits: Limits,
) -> Result<Option<CustomChecker>, SpecError> {
    let own = find_user_workload(system, workload);
    let Some((command, files)) = own.and_then(|own| own.model.as_ref()) else {
        return Ok(None);
    };
    let raw = RawChecker {
        command: command.get_ref().clone(),
        files: files.clone(),
        model: true,
        ..RawChecker::default()
    };
    let (path, source) = system.definition_text();
    let resolve = || {
        if system.base().is_none() {
            return raw.resolve(Path::new(path).parent().unwrap_or(Path::new("")), limits);
        }
        // The model's files may be inherited.
        let copy = Scratch::new()?;
        system.folder().write_to(copy.path())?;
        raw.resolve(copy.path(), limits)
    };
    resolve().map(Some).map_err(|why| {
        system.locate_error(SpecError::at(path, source, command.span(), error_text(why)))
    })
}

impl Cell {
    /// Adds the model of each workload as a checker of the same name, unless the cell has one, as a
    /// stored plan does.
    pub(super) fn add_model_checkers(&mut self) -> Result<(), SpecError> {
        for name in self.workload_names() {
            if !self.checks.custom_checkers.contains_key(name) {
                let model = model_checker(&self.system, name, self.checks.limits)?;
                self.checks
                    .custom_checkers
                    .extend(model.map(|it| (name.to_owned(), it)));
            }
        }
        Ok(())
    }
}

impl SuiteResolver<'_> {
    pub(super) fn custom_checkers(
        &self,
        raw: &RawParams,
        limits: Limits,
    ) -> Result<CustomCheckers, SpecError> {
        let dir = Path::new(self.path).parent().unwrap_or(Path::new(""));
        let mut custom = CustomCheckers::new();
        for (key, value) in raw {
            let name = key.get_ref();
            if !is_valid_name(name) {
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
                raw.resolve(dir, limits)
                    .map_err(|why| self.error_at(value.span(), error_text(why)))?,
            );
        }
        Ok(custom)
    }
}

impl RawChecker {
    fn resolve(mut self, dir: &Path, limits: Limits) -> anyhow::Result<CustomChecker> {
        if self.command.trim().is_empty() {
            bail!("the command is empty");
        }
        let timeout = self
            .timeout
            .unwrap_or_else(|| format!("{}s", limits.time.as_secs()));
        if params::parse_duration(&timeout).context("`timeout`")? == 0 {
            bail!("`timeout` must be above zero");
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
            bail!(
                "`{name}` is outside this file's directory: move it there, or use its absolute path in the command"
            );
        }
        for name in self.files {
            if is_hidden(Path::new(name.trim_start_matches("./"))) {
                bail!(
                    "`{name}` is hidden, and results would store it: use its absolute path in the command"
                );
            }
            let text = read_source(&dir.join(&name))
                .with_context(|| format!("cannot store `{name}` with the results"))?;
            sources.insert(name, text);
        }
        let texts = sources
            .iter()
            .flat_map(|(name, text)| [name.as_bytes(), text.as_bytes()]);
        Ok(CustomChecker {
            command: Arguments::in_dir(dir)
                .with_public(texts)
                .encrypt_command(&self.command)?,
            timeout,
            sources,
            model: self.model,
            dir: None,
        })
    }
}

fn read_source(path: &Path) -> anyhow::Result<String> {
    const REMEDY: &str = "use its absolute path in the command";
    let unreadable = |error| anyhow!(SpecError::unreadable(path, &error).message);
    if path.metadata().map_err(unreadable)?.len() > FILE_BYTES_MAX {
        bail!("it exceeds {} KiB; {REMEDY}", FILE_BYTES_MAX >> 10);
    }
    let bytes = std::fs::read(path).map_err(unreadable)?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        bail!("it is not UTF-8 text; {REMEDY}");
    }
    if text.contains("PRIVATE KEY-----") {
        bail!("it contains a private key");
    }
    Ok(text.replace("\r\n", "\n"))
}
