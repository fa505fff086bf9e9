//! Custom checkers: commands that read a history and print a verdict (`docs/guides/custom-checkers.md`).
//!
//! A definition includes its script files, so a plan or a history header is enough to run it
//! again. Stored definitions may come from anyone, and run only with [`Permission::Run`].

use std::collections::BTreeMap;
use std::io::{self, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use checkers::{CheckResult, Reason, Row, Verdict, Violation};
use history::clock::Clock;
use history::{Header, History, HistoryWriter};
use params::encrypted::masked;
use policy::Property;
use serde::{Deserialize, Serialize};
use systems::encryption;
use systems::scratch::Scratch;

use super::process;
use super::{Limits, model};
use crate::error::error_text;

/// The header field with the definitions.
const HEADER_FIELD: &str = "custom_checkers";

pub type CustomCheckers = BTreeMap<String, CustomChecker>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CustomChecker {
    /// A shell command, whose private parts are encrypted.
    pub command: String,
    /// The time limit, such as `60s`.
    pub timeout: String,
    /// The files of the working directory, by relative path.
    pub sources: BTreeMap<String, String>,
    /// Whether the command is a model, whose steps schism searches for a linearization.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub model: bool,
    /// An existing working directory, used instead of a temporary one with `sources`.
    #[serde(skip)]
    pub dir: Option<PathBuf>,
}

/// Whether the user opted in to running custom checkers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    Run,
    /// Do not execute custom checkers, and report their verdicts as unknown.
    Skip,
}

/// The JSON object that a checker prints.
#[derive(Deserialize)]
#[serde(tag = "verdict", rename_all = "lowercase", deny_unknown_fields)]
enum CheckerOutput {
    Valid {
        checked: u64,
        message: Option<String>,
    },
    Invalid {
        checked: Option<u64>,
        message: String,
        #[serde(default)]
        events: Vec<usize>,
    },
    Unknown {
        checked: Option<u64>,
        message: String,
    },
}

impl CheckerOutput {
    /// A message may quote the checker's own arguments.
    fn masked(mut self) -> CheckerOutput {
        if let CheckerOutput::Valid {
            message: Some(message),
            ..
        }
        | CheckerOutput::Invalid { message, .. }
        | CheckerOutput::Unknown { message, .. } = &mut self
        {
            *message = systems::secrets::excerpt(message, usize::MAX);
        }
        self
    }
}

/// Whether a path stays inside the directory that it is relative to.
pub fn stays_inside_base_dir(path: &str) -> bool {
    Path::new(path)
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

/// Adds custom checker definitions to a history header. Their names are also added to its
/// `checkers`, so that a tool that cannot run them rejects the history instead of passing it.
pub fn add_to_header(header: &mut Header, custom: &CustomCheckers) {
    if !custom.is_empty() {
        header.checkers.extend(custom.keys().cloned());
        header
            .extra
            .insert(HEADER_FIELD.to_owned(), serde_json::json!(custom));
    }
}

/// The custom checkers defined in a history header. Empty if the definitions are malformed, so that
/// their names are reported as unknown checkers.
pub fn checkers_from_header(header: &Header) -> CustomCheckers {
    let field = header.extra.get(HEADER_FIELD);
    let mut custom = field
        .and_then(|field| CustomCheckers::deserialize(field).ok())
        .unwrap_or_default();
    custom.retain(|name, _| checkers::find(name).is_none() && !name.contains(char::is_control));
    custom
}

/// Runs the checkers one after another, and returns a result for each.
pub async fn run_checkers(
    history: &Arc<History>,
    custom: &CustomCheckers,
    asserts: &[String],
    permission: Permission,
) -> Vec<Property> {
    let mut properties = Vec::new();
    for (name, checker) in custom {
        let clock = Clock::start();
        let checked = match permission {
            Permission::Run => checker.check(name, history).await,
            Permission::Skip => vec![CheckResult::unknown(Reason::Coverage(format!(
                "not run: pass --run-custom-checkers to execute `{}`",
                masked(&checker.command)
            )))],
        };
        properties.extend(checked.into_iter().map(|checked| {
            super::to_property_result(name, asserts.contains(name), checked, clock.now(), history)
        }));
    }
    properties
}

impl CustomChecker {
    async fn check(&self, name: &str, history: &Arc<History>) -> Vec<CheckResult> {
        let all = self
            .run_in_temp_dir(name, history)
            .await
            .unwrap_or_else(|error| {
                vec![CheckResult::unknown(match error.kind() {
                    io::ErrorKind::TimedOut => {
                        Reason::Budget(format!("the command timed out after {}", self.timeout))
                    }
                    _ => Reason::Host(format!("the command failed: {error}")),
                })]
            });
        all.into_iter()
            .map(|checked| self.qualify(name, checked, history))
            .collect()
    }

    fn qualify(&self, name: &str, checked: CheckResult, history: &History) -> CheckResult {
        let checked = match (history.damage(), &checked.verdict) {
            (Some(damage), Verdict::Valid | Verdict::Invalid) => checked.open(format!(
                "{damage}; a custom checker needs the whole history"
            )),
            (_, Verdict::Invalid) if !self.model && history.header.has_known_violation(name) => {
                checked.blind_spot(format!("`{name}` reports one violation, so a known one may hide others: make it report that one last"))
            }
            _ => checked,
        };
        let kind = if self.model {
            "model"
        } else {
            "custom checker"
        };
        checked.note(format!("{kind}: {}", masked(&self.command)))
    }

    async fn run_in_temp_dir(
        &self,
        name: &str,
        history: &Arc<History>,
    ) -> io::Result<Vec<CheckResult>> {
        let timeout = params::parse_duration(&self.timeout).map_err(io::Error::other)?;
        let time = Duration::from_nanos(timeout);
        let command = encryption::decrypt(&self.command).map_err(io::Error::other)?;
        let dir = Scratch::new()?;
        for (name, text) in &self.sources {
            if !stays_inside_base_dir(name) {
                return Err(io::Error::other(format!(
                    "`{name}` is outside its directory"
                )));
            }
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap_or(dir.path()))?;
            std::fs::write(&path, text)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
        }
        let working_dir = self.dir.as_deref().unwrap_or(dir.path());
        if self.model {
            let (module, text) = systems::PYTHON_MODULE;
            if !self.sources.contains_key(module) {
                std::fs::write(dir.path().join(module), text)?;
            }
            let bytes = Limits::of(&history.header).bytes;
            // The module must be importable from any directory.
            let module_dir = systems::quote(&dir.path().to_string_lossy());
            let command =
                format!("export PYTHONPATH={module_dir}${{PYTHONPATH:+:$PYTHONPATH}}\n{command}");
            return model::check(name, &command, working_dir, history, Limits { time, bytes })
                .await;
        }
        let mut writer = HistoryWriter::new(tempfile::tempfile()?, &history.header)?;
        for event in history.events() {
            writer.append(&event.to_event())?;
        }
        let mut input = writer.into_inner()?;
        input.rewind()?;
        let output = process::run_script(&command, working_dir, input);
        let output = tokio::time::timeout(time, output).await??;
        let checked = interpret_output(&output, history);
        Ok(vec![checked.unwrap_or_else(|why| {
            CheckResult::unknown(Reason::Bug(error_text(why)))
        })])
    }
}

/// The verdict in a checker's output, or why there is none.
fn interpret_output(output: &process::Output, history: &History) -> anyhow::Result<CheckResult> {
    // Serde alone would also accept the fields as an array.
    let parsed = if output.stdout.trim_start().starts_with('{') {
        serde_json::from_str(&output.stdout).map_err(anyhow::Error::new)
    } else {
        Err(anyhow!("expected one JSON object"))
    };
    if !matches!(
        (output.status.code(), &parsed),
        (Some(0), _) | (Some(1), Ok(CheckerOutput::Invalid { .. }))
    ) {
        let last_line = process::last_error_line(&output.stderr);
        bail!("{} ({last_line})", output.status);
    }
    let parsed = parsed.map_err(|why| {
        let printed = process::quote(&output.stdout);
        anyhow!(
            "malformed output: {}; it printed {printed}",
            error_text(why)
        )
    })?;
    let (result, count) = match parsed.masked() {
        CheckerOutput::Valid { checked: 0, .. } => (
            CheckResult::unknown(Reason::Coverage("the command checked nothing".to_owned())),
            Some(0),
        ),
        CheckerOutput::Valid { checked, message } => (
            message
                .into_iter()
                .fold(CheckResult::valid(), CheckResult::note),
            Some(checked),
        ),
        CheckerOutput::Unknown { checked, message } => {
            (CheckResult::unknown(Reason::Coverage(message)), checked)
        }
        CheckerOutput::Invalid {
            checked,
            message,
            mut events,
        } => {
            events.sort_unstable();
            events.dedup();
            if let Some(last) = events.last().filter(|&&last| last >= history.len()) {
                bail!(
                    "it cites event {last}, but the history has {} events: {message}",
                    history.len()
                );
            }
            let rows = events
                .into_iter()
                .map(|event| Row {
                    event,
                    note: String::new(),
                    is_context: false,
                    transaction: None,
                })
                .collect();
            (
                CheckResult::invalid(Violation {
                    summary: message,
                    rows,
                    ..Violation::default()
                }),
                checked,
            )
        }
    };
    Ok(match count {
        Some(count) => result.count("checked", count),
        None => result,
    })
}
