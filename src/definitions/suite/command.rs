//! Resolves the `command` of a cell (`docs/guides/own-tests.md`).

mod table;

use std::path::Path;

use params::{SpecError, parse_duration};

pub use self::table::UserCommand;
use super::Cell;
use super::context::SuiteResolver;
use super::raw::RawCell;
use privacy::arguments::Arguments;

impl SuiteResolver<'_> {
    pub(super) fn resolve_command(
        &self,
        raw: &RawCell,
        cell: &Cell,
    ) -> Result<Option<UserCommand>, SpecError> {
        let is_workload = cell.workload.name() == workloads::COMMAND;
        let Some(written) = &raw.command else {
            let span = raw.workload.as_ref().map_or(0..0, toml::Spanned::span);
            let error = self.error_at(span, "the workload `command` needs a command");
            let help = "set `command = \"pytest tests/\"`, or put it after `--`";
            return (!is_workload).then_some(None).ok_or(error.help(help));
        };
        let error = |message: &str| self.error_at(written.span(), message);
        if !is_workload {
            let message = "a command is the cell's workload, so it cannot have another";
            return Err(error(message).help("remove one, or use two cells"));
        }
        let mut command = match written.get_ref().clone() {
            toml::Value::String(run) => UserCommand {
                run,
                ..UserCommand::default()
            },
            table => table.try_into().map_err(|error: toml::de::Error| {
                SpecError::grammar(
                    self.path,
                    self.source,
                    Some(written.span()),
                    error.message(),
                )
            })?,
        };
        if command.run.trim().is_empty() {
            return Err(error("the command is empty"));
        }
        match command.timeout.as_deref().map(parse_duration) {
            Some(Ok(0)) => return Err(error("`timeout` must be above zero")),
            Some(Err(why)) => return Err(error(&format!("`timeout`: {why}"))),
            _ => {}
        }
        let here = Path::new(self.path).parent().unwrap_or(Path::new(""));
        let dir = Path::new(".").join(here).join(&command.dir).canonicalize();
        command.dir = dir.ok().filter(|dir| dir.is_dir()).ok_or_else(|| {
            error(&format!("no such directory `{}`", command.dir.display()))
                .help("`dir` is relative to this file")
        })?;
        let encrypted = Arguments::in_dir(&command.dir).encrypt_command(&command.run);
        command.run = encrypted.map_err(|why| error(&why.to_string()))?;
        Ok(Some(command))
    }
}
