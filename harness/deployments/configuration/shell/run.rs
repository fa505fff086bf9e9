//! Follows the control flow of a script. Where a condition is unknown, every branch is followed, and what a branch
//! assigns or writes becomes unknown. So does what follows a `break` or `return` in such a branch.

use std::rc::Rc;

use params::SpecError;

use super::conditions::{both, either, not};
use super::expand::{ELEMENT, GLOB_CHARACTERS, has_other_expansion, matches_pattern};
use super::scanner::name_at;
use super::state::{Jump, Shell, Status, unknown_output};
use super::syntax;
use super::tree::{AndOr, Assignment, Command, Part, Pipeline, Redirection, Stage, Word};
use crate::configuration::limits::DEPTH_MAX;
use crate::configuration::program::Program;
use crate::configuration::setting::Setting;
use crate::configuration::source::Source;
use crate::configuration::unknown;

/// A loop that is still running after this many rounds waits for something, and is left.
const ROUNDS_MAX: usize = 64;

/// Whether a list such as `wait-for db && exec server` ends by starting the server, so that its other commands succeed.
fn ends_with_server(list: &AndOr) -> bool {
    let last = list
        .pipelines
        .last()
        .and_then(|pipeline| pipeline.stages.first());
    let Some(Command::Simple { words, .. }) = last.map(|stage| &stage.command) else {
        return false;
    };
    let mut names = words
        .iter()
        .filter_map(|word| word.plain()?.rsplit('/').next());
    list.pipelines.iter().all(|pipeline| pipeline.needs_success)
        && names.any(|name| name == "exec" || Program::named(name).is_some())
}

impl Shell<'_> {
    /// Follows a file in this shell, as `source` does.
    pub(super) fn follow(&mut self, source: Source, is_lenient: bool) -> Result<Status, SpecError> {
        let list = syntax::parse(&source, is_lenient)?;
        let outer = std::mem::replace(&mut self.source, Rc::new(source));
        let status = self.list(&list)?;
        self.source = outer;
        Ok(self.status_after_return(status))
    }

    /// Ends a function or a file.
    pub(super) fn status_after_return(&mut self, status: Status) -> Status {
        let is_certain = self.possible_jump.is_none();
        self.end_jumps(Jump::Return);
        status.filter(|_| is_certain)
    }

    /// Follows commands whose variables, directory and jumps do not outlast them.
    pub(super) fn in_subshell(
        &mut self,
        follow: impl FnOnce(&mut Self) -> Result<Status, SpecError>,
    ) -> Result<Status, SpecError> {
        let (scope, dir) = (self.scope.clone(), self.files.dir.clone());
        let (assignments, outer_jump) = (self.assignments.len(), self.possible_jump);
        let status = follow(self)?.filter(|_| self.possible_jump == outer_jump);
        (self.scope, self.files.dir) = (scope, dir);
        (self.jump, self.possible_jump) = (None, outer_jump);
        self.assignments.truncate(assignments);
        Ok(status)
    }

    /// What the commands print, in a subshell.
    pub(super) fn capture(&mut self, list: &[AndOr]) -> Result<Vec<Setting>, SpecError> {
        let outer = std::mem::take(&mut self.output);
        let was_capturing = std::mem::replace(&mut self.is_capturing, true);
        self.substituted_status = self.in_subshell(|shell| shell.list(list))?;
        self.is_capturing = was_capturing;
        Ok(std::mem::replace(&mut self.output, outer))
    }

    fn list(&mut self, list: &[AndOr]) -> Result<Status, SpecError> {
        let mut status = Some(true);
        for commands in list {
            if self.jump.is_none() {
                let is_sure = self.possible_jump.is_none();
                status = self.only_if(is_sure.then_some(true), |shell| shell.and_or(commands))?;
            }
        }
        Ok(status)
    }

    /// Follows commands that run if `condition` holds.
    fn list_if(&mut self, condition: Status, list: &[AndOr]) -> Result<Status, SpecError> {
        self.only_if(condition, |shell| shell.list(list))
    }

    fn only_if(
        &mut self,
        condition: Status,
        follow: impl FnOnce(&mut Self) -> Result<Status, SpecError>,
    ) -> Result<Status, SpecError> {
        match condition {
            _ if self.jump.is_some() => Ok(None),
            Some(true) => follow(self),
            Some(false) => Ok(None),
            None => {
                self.doubts += 1;
                let printed = self.output.len();
                let status = follow(self)?;
                self.doubts -= 1;
                for line in self.output.iter_mut().skip(printed) {
                    line.value = unknown::mark(unknown::CONDITIONAL).into();
                }
                // After an `exit` or `exec`, no later command starts a server, so those need no doubt.
                let jump = self
                    .jump
                    .take()
                    .filter(|jump| *jump != Jump::Exit || self.is_capturing);
                self.possible_jump = self.possible_jump.max(jump);
                Ok(status)
            }
        }
    }

    fn and_or(&mut self, list: &AndOr) -> Result<Status, SpecError> {
        let must_succeed = ends_with_server(list);
        let mut status = Some(true);
        for pipeline in &list.pipelines {
            if must_succeed {
                status = status.or(Some(true));
            }
            status = if pipeline.needs_success {
                both(
                    status,
                    self.only_if(status, |shell| shell.pipeline(pipeline))?,
                )
            } else {
                either(
                    status,
                    self.only_if(not(status), |shell| shell.pipeline(pipeline))?,
                )
            };
        }
        Ok(status)
    }

    fn pipeline(&mut self, pipeline: &Pipeline) -> Result<Status, SpecError> {
        let mut status = None;
        for (index, stage) in pipeline.stages.iter().enumerate() {
            if pipeline.stages.len() == 1 {
                status = self.stage(stage)?;
            } else if index + 1 == pipeline.stages.len() {
                status = self.in_subshell(|shell| shell.stage(stage))?;
            } else {
                let outer = std::mem::take(&mut self.output);
                self.in_subshell(|shell| shell.stage(stage))?;
                self.input = std::mem::replace(&mut self.output, outer);
            }
        }
        self.input.clear();
        Ok(if pipeline.is_negated {
            not(status)
        } else {
            status
        })
    }

    pub(super) fn stage(&mut self, stage: &Stage) -> Result<Status, SpecError> {
        self.depth += 1;
        if self.depth > 2 * DEPTH_MAX {
            return Err(self
                .source
                .error(0, "the script calls itself, or is nested too deeply")
                .help("pass the files that the server reads"));
        }
        let mut destination = None;
        for redirection in &stage.redirections {
            match redirection {
                Redirection::Input(path) => {
                    let path = self.expand_word(path)?;
                    self.input = self.lines_of(&path)?;
                }
                Redirection::Text(lines) => {
                    let lines: Result<Vec<_>, _> =
                        lines.iter().map(|line| self.expand_word(line)).collect();
                    self.input = lines?.iter().flat_map(Setting::lines).collect();
                }
                Redirection::FromProcess => {
                    self.input = vec![unknown_output(&Setting::new("", ""))]
                }
                Redirection::Output { .. } | Redirection::Elsewhere => {
                    destination = Some(redirection)
                }
            }
        }
        let start = self.output.len();
        let status = self.command(&stage.command)?;
        if destination.is_some() {
            let lines = self.output.split_off(start.min(self.output.len()));
            if let Some(Redirection::Output { path, appends }) = destination {
                let path = self.expand_word(path)?;
                if matches!(&stage.command, Command::Simple { words, .. } if words.len() == 1 && words[0].plain() == Some("exec"))
                {
                    self.decline("`exec` to redirect its output");
                }
                self.write_file(&path, lines, *appends)?;
            }
        }
        self.depth -= 1;
        Ok(status)
    }

    fn command(&mut self, command: &Command) -> Result<Status, SpecError> {
        match command {
            Command::Simple { assignments, words } => self.simple(assignments, words),
            Command::Group(list) => self.list(list),
            Command::Subshell(list) => self.in_subshell(|shell| shell.list(list)),
            Command::If {
                condition,
                then,
                otherwise,
            } => {
                let holds = self.list(condition)?;
                let taken = self.list_if(holds, then)?;
                let other = self.list_if(not(holds), otherwise)?;
                Ok(holds.and_then(|holds| if holds { taken } else { other }))
            }
            Command::Case { subject, arms } => self.case(subject, arms),
            Command::For { name, words, body } => {
                self.in_loop(|shell| shell.for_each(name, words, body))
            }
            Command::Count { header, body } => self.in_loop(|shell| shell.count(header, body)),
            Command::While {
                runs_on_success,
                condition,
                body,
            } => self.in_loop(|shell| shell.repeat(*runs_on_success, condition, body)),
            Command::Test(words) => self.test_with_patterns(words),
            Command::Arithmetic(parts) => {
                let place = self.source.place(1, 1);
                let text = self.text_of(parts, &place)?;
                Ok(self.calculate(&text, &place).map(|value| value != 0))
            }
            Command::Function { name, body } => {
                if self.is_in_doubt() {
                    self.decline("a function that is defined under a condition");
                }
                self.scope
                    .functions
                    .insert(name.clone(), (body.clone(), self.source.clone()));
                Ok(Some(true))
            }
        }
    }

    /// Follows a loop. A jump that may have been taken before it stays in doubt after it.
    fn in_loop(
        &mut self,
        follow: impl FnOnce(&mut Self) -> Result<(), SpecError>,
    ) -> Result<Status, SpecError> {
        follow(self)?;
        self.end_jumps(Jump::Break);
        // It is that of the last command, which a start script does not ask for.
        Ok(None)
    }

    /// Follows one round of a loop, and returns whether another may follow.
    fn round(&mut self, condition: Status, body: &[AndOr]) -> Result<bool, SpecError> {
        self.list_if(condition, body)?;
        self.end_jumps(Jump::Continue);
        Ok(condition != Some(false) && self.jump.is_none())
    }

    fn for_each(&mut self, name: &str, words: &[Word], body: &[AndOr]) -> Result<(), SpecError> {
        for mut value in self.expand_list(words)? {
            let is_known = !unknown::is_in(value.value.expose());
            name.clone_into(&mut value.key);
            self.assign(value);
            if !self.round(is_known.then_some(true), body)? {
                break;
            }
        }
        Ok(())
    }

    fn repeat(
        &mut self,
        runs_on_success: bool,
        condition: &[AndOr],
        body: &[AndOr],
    ) -> Result<(), SpecError> {
        let started = self.invocations.len();
        for number in 0..=ROUNDS_MAX {
            let status = self.list(condition)?;
            let holds = if runs_on_success { status } else { not(status) };
            // One round in doubt stands for any number of them.
            let is_last = number == ROUNDS_MAX || self.possible_jump.is_some();
            let holds = holds.filter(|holds| !(*holds && is_last));
            let mut commands = self.invocations[started..].iter();
            let has_server = commands.any(|command| Program::of(&command.words).is_some());
            if has_server || !self.round(holds, body)? || holds.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn count(&mut self, header: &[Part], body: &[AndOr]) -> Result<(), SpecError> {
        let place = self.source.place(1, 1);
        let header = self.text_of(header, &place)?;
        let [start, condition, step] = Vec::from_iter(header.split(';'))[..] else {
            return self.list_if(None, body).map(drop);
        };
        self.calculate(start, &place);
        for number in 0..=ROUNDS_MAX {
            let holds = self.calculate(condition, &place).map(|value| value != 0);
            let holds = holds.filter(|holds| !(*holds && number == ROUNDS_MAX));
            if !self.round(holds, body)? {
                break;
            }
            self.only_if(holds, |shell| {
                Ok(shell.calculate(step, &place).map(|_| true))
            })?;
            if holds.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn case(
        &mut self,
        subject: &Word,
        arms: &[(Vec<Word>, Vec<AndOr>)],
    ) -> Result<Status, SpecError> {
        let subject = self.expand_word(subject)?.value;
        let mut is_open = Some(true);
        for (patterns, body) in arms {
            let mut matches = Some(false);
            for pattern in patterns {
                let pattern = self.expand_pattern(pattern, GLOB_CHARACTERS)?;
                matches = either(
                    matches,
                    matches_pattern(pattern.value.expose(), subject.expose()),
                );
            }
            if both(is_open, matches) == Some(true) {
                return self.list(body);
            }
            self.list_if(both(is_open, matches), body)?;
            is_open = both(is_open, not(matches));
        }
        Ok(is_open.filter(|is_open| *is_open))
    }

    fn simple(&mut self, assignments: &[Assignment], words: &[Word]) -> Result<Status, SpecError> {
        if let Some(line) =
            (assignments.first().map(|it| it.line)).or(words.first().map(|it| it.line))
        {
            self.place = self.source.place(line, line);
        }
        let is_declaration = words.first().is_some_and(Word::is_declaration);
        let words = self.expand_words(words)?;
        self.substituted_status = Some(true);
        // Each assignment sees those before it, unless they are the arguments of a command.
        let outer = (!is_declaration && !words.is_empty() && assignments.len() > 1)
            .then(|| self.scope.clone());
        let mut own = Vec::new();
        for assignment in assignments {
            if is_declaration
                && !assignment.is_array
                && has_other_expansion(&assignment.values[0], true)
                && !self.scope.exports_all
            {
                self.decline("braces that expand to several assignments");
            }
            let variable = self.value_of(assignment)?;
            if words.is_empty() {
                self.assign(variable.clone());
            } else if outer.is_some() {
                self.export(std::slice::from_ref(&variable));
            }
            own.push(variable);
        }
        if let Some(outer) = outer {
            self.scope = outer;
        }
        if is_declaration {
            self.declare(&words, own);
            return Ok(Some(true));
        } else if words.is_empty() {
            return Ok(self.substituted_status);
        }
        self.invoke_with(&own, &words)
    }

    /// `export`, `local` and their like. `variables` are the assignments that were written as such.
    fn declare(&mut self, words: &[Setting], mut variables: Vec<Setting>) {
        let command = words[0].value.expose();
        let mut exports = command == "export";
        let mut names = Vec::new();
        for word in &words[1..] {
            let text = word.value.expose();
            match word.as_assignment() {
                Some(variable) => variables.push(variable),
                None if name_at(text) == text => names.push(text.to_owned()),
                None if matches!(text, "-x" | "-r" | "-a" | "-rx" | "-xr") => {
                    exports |= text.contains('x')
                }
                None => self.decline(format!("`{command}` with an option or a computed name")),
            }
        }
        if self.is_in_doubt() && !names.is_empty() {
            self.decline(format!("`{command}` under a condition"));
        }
        names.extend(variables.iter().map(|variable| variable.key.clone()));
        for name in names {
            let scope = &mut self.scope;
            if let Some(hidden) = &mut scope.hidden
                && !matches!(command, "export" | "readonly")
                && !hidden.contains_key(&name)
            {
                let outer = (
                    scope.variables.remove(&name),
                    scope.exported.contains(&name),
                );
                hidden.insert(name.clone(), outer);
            }
            if exports {
                scope.exported.insert(name);
            }
        }
        variables
            .into_iter()
            .for_each(|variable| self.assign(variable));
    }

    fn value_of(&mut self, assignment: &Assignment) -> Result<Setting, SpecError> {
        let mut place = self.source.place(assignment.line, assignment.last_line);
        let mut parts = Vec::new();
        if let Some(old) = self
            .scope
            .variables
            .get(&assignment.name)
            .filter(|old| assignment.appends && !old.value.is_empty())
        {
            parts.push(old.value.expose().to_owned());
        }
        let old = self.scope.variables.get(&assignment.name);
        if !assignment.is_array && old.is_some_and(|old| old.value.expose().contains(ELEMENT)) {
            self.decline("an assignment to the first element of an array");
        }
        self.assigning.clone_from(&assignment.name);
        let values = if assignment.is_array {
            self.expand_list(&assignment.values)?
        } else {
            vec![self.expand_word(&assignment.values[0])?]
        };
        self.assigning.clear();
        if self.source.is_stand_in
            && let Some(own) = values.last().and_then(|value| value.place.clone())
        {
            place = own;
        }
        parts.extend(values.iter().map(|value| value.value.expose().to_owned()));
        let separator = if assignment.is_array {
            ELEMENT.to_string()
        } else {
            String::new()
        };
        let value = parts.join(&separator);
        self.spend(value.len(), &place)?;
        Ok(Setting::new(&assignment.name, value).at(place))
    }
}
