//! The state of a script that is followed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

use params::SpecError;

use super::tree::Stage;
use crate::configuration::files::Files;
use crate::configuration::limits::{EXPANDED_BYTES_MAX, VALUE_BYTES_MAX};
use crate::configuration::member::Host;
use crate::configuration::setting::{Place, Setting};
use crate::configuration::source::Source;
use crate::configuration::sources::Sources;
use crate::configuration::unknown;

/// Whether a command succeeds. `None` if only the operator's host knows.
pub type Status = Option<bool>;

/// What each command costs of the budget of bytes, which thereby also ends a loop.
const COMMAND_BYTES: usize = 200;

/// A program that the script starts, and that is not imitated.
#[derive(Clone)]
pub struct Invocation {
    /// A word is a setting with an empty key.
    pub words: Vec<Setting>,
    pub environment: Vec<Setting>,
    pub dir: std::path::PathBuf,
    /// False if it depends on a condition that only the operator's host knows.
    pub is_certain: bool,
    /// Whether only its output is used, as in `$(nproc)`.
    pub is_substituted: bool,
}

/// Why the following commands are skipped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Jump {
    Break,
    Continue,
    Return,
    Exit,
}

/// What a process of the shell has, and a subshell cannot change for its parent.
#[derive(Clone, Default)]
pub struct Scope {
    pub variables: BTreeMap<String, Setting>,
    pub exported: BTreeSet<String>,
    pub exports_all: bool,
    pub arguments: Vec<Setting>,
    pub functions: BTreeMap<String, (Rc<Stage>, Rc<Source>)>,
}

pub struct Shell<'a> {
    pub files: Files,
    pub sources: &'a mut Sources,
    /// The host on which the script runs, and then those whose names it can resolve.
    pub hosts: Vec<Host>,
    /// Whether a variable that nothing has set is empty, and not unknown.
    pub knows_environment: bool,
    /// Whether a program that is not imitated succeeds, as every step of a build has.
    pub presumes_success: bool,
    /// Every assignment, in order.
    pub assignments: Vec<Setting>,
    pub invocations: Vec<Invocation>,
    /// The paths of the scripts that were not found.
    pub missing_scripts: Vec<Setting>,
    /// The variables that were expanded.
    pub consulted: BTreeSet<String>,
    pub(super) scope: Scope,
    /// The script of the current command.
    pub(super) source: Rc<Source>,
    pub(super) input: Vec<Setting>,
    pub(super) output: Vec<Setting>,
    pub(super) jump: Option<Jump>,
    /// The number of open conditions whose result is unknown.
    pub(super) doubts: usize,
    pub(super) depth: usize,
    /// The variable whose value is being expanded, if any.
    pub(super) assigning: String,
    spent_bytes: usize,
}

impl<'a> Shell<'a> {
    pub fn new(files: Files, sources: &'a mut Sources) -> Shell<'a> {
        Shell {
            files,
            sources,
            hosts: Vec::new(),
            knows_environment: false,
            presumes_success: false,
            assignments: Vec::new(),
            invocations: Vec::new(),
            missing_scripts: Vec::new(),
            consulted: BTreeSet::new(),
            scope: Scope::default(),
            source: Rc::default(),
            input: Vec::new(),
            output: Vec::new(),
            jump: None,
            doubts: 0,
            depth: 0,
            assigning: String::new(),
            spent_bytes: 0,
        }
    }

    pub fn export(&mut self, variables: &[Setting]) {
        for variable in variables {
            self.scope.exported.insert(variable.key.clone());
            self.scope
                .variables
                .insert(variable.key.clone(), variable.clone());
        }
    }

    /// The exported variables, in the order of their places.
    pub fn environment(&self) -> Vec<Setting> {
        let exported = self.scope.exported.iter();
        let mut all = Vec::from_iter(
            exported
                .filter_map(|name| self.scope.variables.get(name))
                .cloned(),
        );
        all.sort_by_key(|variable| variable.place.clone().map(|place| (place.file, place.line)));
        all
    }

    pub(super) fn assign(&mut self, mut variable: Setting) {
        if self.doubts > 0 {
            variable.value = unknown::mark(unknown::CONDITIONAL).into();
        }
        if self.scope.exports_all {
            self.scope.exported.insert(variable.key.clone());
        }
        self.scope
            .variables
            .insert(variable.key.clone(), variable.clone());
        self.assignments.push(variable);
    }

    pub(super) fn spend(&mut self, bytes: usize, place: &Place) -> Result<(), SpecError> {
        self.spent_bytes += bytes.max(COMMAND_BYTES);
        let message = if bytes > VALUE_BYTES_MAX {
            "the value is longer than 64 KiB"
        } else if self.spent_bytes > EXPANDED_BYTES_MAX {
            "the script expands to too much text"
        } else {
            return Ok(());
        };
        Err(place
            .error("", message)
            .help("check its quotes, variables and loops"))
    }

    pub(super) fn read_file(&mut self, path: &Setting) -> Result<Option<Source>, SpecError> {
        let from = path
            .place
            .as_ref()
            .map_or(Path::new(""), |place| &place.file);
        let pattern = unknown::replace(path.value.expose(), "%");
        let found = self
            .files
            .find(&pattern, from, self.sources)?
            .into_iter()
            .next();
        if let Some(file) = &found {
            self.sources.record(file);
        }
        Ok(found)
    }

    /// The lines of a file, or an unknown one.
    pub(super) fn lines_of(&mut self, path: &Setting) -> Result<Vec<Setting>, SpecError> {
        Ok(match self.read_file(path)? {
            Some(file) => file.placed_lines(),
            None => vec![unknown_output(path)],
        })
    }

    pub(super) fn write_file(
        &mut self,
        path: &Setting,
        mut lines: Vec<Setting>,
        appends: bool,
    ) -> Result<(), SpecError> {
        if path.value.starts_with("/dev/") {
            return Ok(());
        }
        if self.doubts > 0 {
            lines.push(path.with_value(unknown::mark(unknown::CONDITIONAL)));
        }
        if appends {
            match self.read_file(path)? {
                Some(old) => drop(lines.splice(0..0, old.placed_lines())),
                None if self.files.are_complete() => {}
                None => lines.insert(0, unknown_output(path)),
            }
        }
        self.spent_bytes += lines
            .iter()
            .map(|line| line.value.expose().len())
            .sum::<usize>()
            / 16;
        self.files
            .write(path.value.expose(), Source::from_lines(&lines));
        Ok(())
    }
}

/// A line that stands for what the command with this word prints.
pub(super) fn unknown_output(word: &Setting) -> Setting {
    word.with_value(unknown::mark("$(...)"))
}
