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
use crate::configuration::source::{Source, Unfollowed};
use crate::configuration::sources::Sources;
use crate::configuration::unknown;

/// Whether a command succeeds. `None` if only the operator's host knows.
pub type Status = Option<bool>;

/// The key of a line of output that no line feed ends.
pub(super) const OPEN_LINE: &str = "open";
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

/// Why the following commands are skipped. A later one skips more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Jump {
    Continue,
    Break,
    Return,
    Exit,
}

/// The outer value of each of some variables, and whether that is exported.
pub type Hidden = BTreeMap<String, (Option<Setting>, bool)>;

/// What a process of the shell has, and a subshell cannot change for its parent.
#[derive(Clone, Default)]
pub struct Scope {
    pub variables: BTreeMap<String, Setting>,
    pub exported: BTreeSet<String>,
    pub exports_all: bool,
    pub arguments: Vec<Setting>,
    pub functions: BTreeMap<String, (Rc<Stage>, Rc<Source>)>,
    /// Within a function, what its local variables hide.
    pub hidden: Option<Hidden>,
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
    /// The jump that may have been taken under such a condition, so that what it would skip is in doubt too.
    pub(super) possible_jump: Option<Jump>,
    /// The first thing whose effect is not modelled. All that follows may differ from the real shell.
    pub(super) unfollowed: Option<Unfollowed>,
    /// The place of the current command.
    pub(super) place: Place,
    /// Whether the current command is within a command substitution.
    pub(super) is_capturing: bool,
    /// That of the latest command substitution.
    pub(super) substituted_status: Status,
    /// The files whose last line has no line feed.
    open_ended: BTreeSet<String>,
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
            possible_jump: None,
            unfollowed: None,
            place: Place::default(),
            is_capturing: false,
            substituted_status: Some(true),
            open_ended: BTreeSet::new(),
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

    pub(super) fn is_in_doubt(&self) -> bool {
        self.doubts > 0 || self.possible_jump.is_some()
    }

    /// Notes something whose effect is not modelled. The stand-ins for images use only what works as they mean it.
    pub(super) fn decline(&mut self, what: impl Into<String>) {
        if !self.source.is_stand_in && self.unfollowed.is_none() {
            self.unfollowed = Some(Unfollowed {
                place: self.place.clone(),
                what: what.into(),
            });
        }
    }

    /// Says that a server depends on the script so far.
    pub(super) fn report_unfollowed(&mut self) {
        self.sources.unfollowed.extend(self.unfollowed.clone());
    }

    /// Ends the jumps that go no further than this one. Returns whether there was or may have been one.
    pub(super) fn end_jumps(&mut self, furthest: Jump) -> bool {
        let possible = self.possible_jump.take_if(|jump| *jump <= furthest);
        self.jump
            .take_if(|jump| *jump <= furthest)
            .or(possible)
            .is_some()
    }

    pub(super) fn assign(&mut self, mut variable: Setting) {
        if self.is_in_doubt() {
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
        let found = self.files.find(&pattern, from, self.sources)?;
        if found.len() > 1 && pattern.contains(['*', '?']) {
            self.decline("a pattern that matches several files");
        }
        let found = found.into_iter().next();
        if let Some(file) = &found {
            self.unfollowed = self.unfollowed.take().or(file.unfollowed.clone());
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
        let is_open_ended = lines.last().is_some_and(|line| line.key == OPEN_LINE);
        let mut inner = lines.iter().rev().skip(1);
        if inner.any(|line| line.key == OPEN_LINE)
            || self.open_ended.remove(path.value.expose()) && appends
        {
            self.decline("a line that is written in several parts");
        }
        if is_open_ended {
            self.open_ended.insert(path.value.expose().to_owned());
        }
        if self.is_in_doubt() {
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
        let mut file = Source::from_lines(&lines);
        file.unfollowed.clone_from(&self.unfollowed);
        self.files.write(path.value.expose(), file);
        Ok(())
    }
}

/// A line that stands for what the command with this word prints.
pub(super) fn unknown_output(word: &Setting) -> Setting {
    word.with_value(unknown::mark("$(...)"))
}
