//! Follows the control flow of a script. Where a condition is unknown, every branch is followed, and what a branch
//! assigns or writes becomes unknown.

use std::rc::Rc;

use params::SpecError;

use super::conditions::{both, either, not};
use super::expand::{ELEMENT, matches_pattern};
use super::state::{Jump, Shell, Status};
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
        self.jump.take_if(|jump| *jump == Jump::Return);
        Ok(status)
    }

    /// What the commands print, in a subshell.
    pub(super) fn capture(&mut self, list: &[AndOr]) -> Result<Vec<Setting>, SpecError> {
        let scope = self.scope.clone();
        let outer = std::mem::take(&mut self.output);
        self.list(list)?;
        self.scope = scope;
        self.jump = None;
        Ok(std::mem::replace(&mut self.output, outer))
    }

    fn list(&mut self, list: &[AndOr]) -> Result<Status, SpecError> {
        let mut status = Some(true);
        for commands in list {
            if self.jump.is_none() {
                status = self.and_or(commands)?;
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
                let status = follow(self)?;
                self.doubts -= 1;
                // An uncertain `exit` is usually for an error. The commands after it must be followed in any case.
                self.jump = None;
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
            if index + 1 == pipeline.stages.len() {
                status = self.stage(stage)?;
            } else {
                let outer = std::mem::take(&mut self.output);
                self.stage(stage)?;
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
                for mut value in self.expand_words(words)? {
                    let is_known = !unknown::is_in(value.value.expose());
                    value.key.clone_from(name);
                    self.assign(value);
                    if !self.round(is_known.then_some(true), body)? {
                        break;
                    }
                }
                Ok(Some(true))
            }
            Command::Count { header, body } => self.count(header, body),
            Command::While {
                runs_on_success,
                condition,
                body,
            } => {
                let started = self.invocations.len();
                for _ in 0..ROUNDS_MAX {
                    let status = self.list(condition)?;
                    let holds = if *runs_on_success {
                        status
                    } else {
                        not(status)
                    };
                    if !self.round(holds, body)?
                        || holds.is_none()
                        || self.invocations.len() > started
                    {
                        break;
                    }
                }
                Ok(Some(true))
            }
            Command::Test(words) => {
                let words: Result<Vec<_>, _> =
                    words.iter().map(|word| self.expand_word(word)).collect();
                self.test(&words?, true)
            }
            Command::Arithmetic(parts) => {
                let place = self.source.place(1, 1);
                let text = self.text_of(parts, &place)?;
                Ok(self.calculate(&text, &place).map(|value| value != 0))
            }
            Command::Function { name, body } => {
                self.scope
                    .functions
                    .insert(name.clone(), (body.clone(), self.source.clone()));
                Ok(Some(true))
            }
        }
    }

    /// Follows one round of a loop, and returns whether another may follow.
    fn round(&mut self, condition: Status, body: &[AndOr]) -> Result<bool, SpecError> {
        self.list_if(condition, body)?;
        self.jump.take_if(|jump| *jump == Jump::Continue);
        let is_left = self.jump.take_if(|jump| *jump == Jump::Break).is_some();
        Ok(condition != Some(false) && !is_left && self.jump.is_none())
    }

    fn count(&mut self, header: &[Part], body: &[AndOr]) -> Result<Status, SpecError> {
        let place = self.source.place(1, 1);
        let header = self.text_of(header, &place)?;
        let [start, condition, step] = Vec::from_iter(header.split(';'))[..] else {
            return self.list_if(None, body);
        };
        self.calculate(start, &place);
        for _ in 0..ROUNDS_MAX {
            let holds = self.calculate(condition, &place).map(|value| value != 0);
            if !self.round(holds, body)? || holds.is_none() {
                break;
            }
            self.calculate(step, &place);
        }
        Ok(Some(true))
    }

    fn case(
        &mut self,
        subject: &Word,
        arms: &[(Vec<Word>, Vec<AndOr>)],
    ) -> Result<Status, SpecError> {
        let subject = self.expand_word(subject)?.value;
        for (patterns, body) in arms {
            if unknown::is_in(subject.expose()) {
                self.list_if(None, body)?;
                continue;
            }
            for pattern in patterns {
                if matches_pattern(self.expand_word(pattern)?.value.expose(), subject.expose()) {
                    return self.list(body);
                }
            }
        }
        Ok((!unknown::is_in(subject.expose())).then_some(true))
    }

    fn simple(&mut self, assignments: &[Assignment], words: &[Word]) -> Result<Status, SpecError> {
        let is_lasting = words.first().is_none_or(Word::is_declaration);
        let words = self.expand_words(words)?;
        let mut own = Vec::new();
        for assignment in assignments {
            let variable = self.value_of(assignment)?;
            if is_lasting {
                self.assign(variable.clone());
            }
            own.push(variable);
        }
        if !is_lasting {
            return self.invoke_with(&own, &words);
        }
        if words.first().is_some_and(|word| word.value == "export")
            || words.iter().any(|word| word.value == "-x")
        {
            self.scope
                .exported
                .extend(own.into_iter().map(|variable| variable.key));
            for word in &words[1..] {
                let name = word.value.expose().split('=').next().unwrap_or_default();
                self.scope.exported.insert(name.to_owned());
                if let Some(variable) = word.as_assignment() {
                    self.assign(variable);
                }
            }
        }
        Ok(Some(true))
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
        self.assigning.clone_from(&assignment.name);
        let values = if assignment.is_array {
            self.expand_words(&assignment.values)?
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
