//! Parses the part of the shell's language that start scripts use.
//!
//! A file without `#!` may be meant for systemd or Docker, so it is read leniently: `A = b` and `A=-x -y` assign
//! the rest of the line, and `;` may begin a comment.

use std::rc::Rc;

use params::SpecError;

use super::scanner::{Scanner, name_at};
use super::tree::{AndOr, Assignment, Command, Part, Pipeline, Redirection, Stage, Word};
use crate::configuration::source::Source;

/// The words that end a list of commands.
const CLOSERS: &[&str] = &["then", "elif", "else", "fi", "do", "done", "esac", "}"];

pub fn parse(source: &Source, is_lenient: bool) -> Result<Vec<AndOr>, SpecError> {
    let mut scanner = Scanner::new(source, is_lenient);
    let list = scanner.list()?;
    if !scanner.rest.is_empty() {
        return Err(scanner.unexpected());
    }
    Ok(list)
}

/// The name that the text begins by assigning to.
fn assigned_name(text: &str, is_lenient: bool) -> Option<&str> {
    let name = name_at(text);
    let mut rest = &text[name.len()..];
    if is_lenient {
        rest = rest.trim_start_matches([' ', '\t']);
    }
    (!name.is_empty() && (rest.starts_with('=') || rest.starts_with("+="))).then_some(name)
}

impl Scanner<'_> {
    /// Reads commands up to a closing word or bracket.
    pub(super) fn list(&mut self) -> Result<Vec<AndOr>, SpecError> {
        self.enter()?;
        let mut list = Vec::new();
        loop {
            self.skip_lines();
            if self.is_lenient && self.rest.starts_with(';') && !self.rest.starts_with(";;") {
                self.skip_to_line_end();
                continue;
            }
            let is_closed = self.rest.starts_with(')') || self.rest.starts_with(";;");
            if self.rest.is_empty() || is_closed || CLOSERS.contains(&self.keyword()) {
                break;
            }
            let mut commands = self.and_or()?;
            if !self.rest.starts_with(";;") && !self.eat(";") && self.eat("&") {
                commands = AndOr::of(Command::Subshell(vec![commands]));
            }
            list.push(commands);
        }
        self.leave();
        Ok(list)
    }

    fn and_or(&mut self) -> Result<AndOr, SpecError> {
        let mut pipelines = vec![self.pipeline(true)?];
        loop {
            let needs_success = self.eat("&&");
            if !needs_success && !self.eat("||") {
                return Ok(AndOr { pipelines });
            }
            self.skip_lines();
            pipelines.push(self.pipeline(needs_success)?);
        }
    }

    fn pipeline(&mut self, needs_success: bool) -> Result<Pipeline, SpecError> {
        let is_negated = self.eat_keyword("!");
        let mut stages = vec![self.stage()?];
        while !self.rest.starts_with("||") && (self.eat("|&") || self.eat("|")) {
            self.skip_lines();
            stages.push(self.stage()?);
        }
        Ok(Pipeline {
            needs_success,
            is_negated,
            stages,
        })
    }

    fn stage(&mut self) -> Result<Stage, SpecError> {
        self.skip_blanks();
        let before = self.rest.len();
        let mut redirections = Vec::new();
        let command = match self.compound()? {
            Some(command) => command,
            None => self.simple(&mut redirections)?,
        };
        while self.redirection(&mut redirections)? {}
        if self.rest.len() == before {
            return Err(self.unexpected());
        }
        Ok(Stage {
            command,
            redirections,
        })
    }

    fn expect(&mut self, keyword: &str) -> Result<(), SpecError> {
        self.skip_lines();
        if self.eat_keyword(keyword) {
            return Ok(());
        }
        Err(self.unclosed(self.line, &format!("`{keyword}`")))
    }

    fn list_until(&mut self, keyword: &str) -> Result<Vec<AndOr>, SpecError> {
        let list = self.list()?;
        self.expect(keyword)?;
        Ok(list)
    }

    fn compound(&mut self) -> Result<Option<Command>, SpecError> {
        let command = if self.eat_keyword("if") {
            self.conditional()?
        } else if self.eat_keyword("for") {
            self.for_loop()?
        } else if let keyword @ ("while" | "until") = self.keyword() {
            let runs_on_success = keyword == "while";
            self.take("while".len());
            Command::While {
                runs_on_success,
                condition: self.list_until("do")?,
                body: self.list_until("done")?,
            }
        } else if self.eat_keyword("case") {
            self.case()?
        } else if self.eat_keyword("{") {
            Command::Group(self.list_until("}")?)
        } else if self.eat_keyword("[[") {
            Command::Test(self.test_words()?)
        } else if self.eat("((") {
            Command::Arithmetic(self.arithmetic()?)
        } else if self.eat("(") {
            let list = self.list()?;
            self.close(")")?;
            Command::Subshell(list)
        } else {
            return self.function();
        };
        Ok(Some(command))
    }

    fn conditional(&mut self) -> Result<Command, SpecError> {
        let condition = self.list_until("then")?;
        let then = self.list()?;
        let otherwise = if self.eat_keyword("elif") {
            self.enter()?;
            let next = self.conditional()?;
            self.leave();
            vec![AndOr::of(next)]
        } else if self.eat_keyword("else") {
            self.list_until("fi")?
        } else {
            self.expect("fi")?;
            Vec::new()
        };
        Ok(Command::If {
            condition,
            then,
            otherwise,
        })
    }

    fn for_loop(&mut self) -> Result<Command, SpecError> {
        if self.eat("((") {
            let header = self.arithmetic()?;
            let body = self.loop_body()?;
            return Ok(Command::Count { header, body });
        }
        let name = self.take(name_at(self.rest).len()).to_owned();
        self.skip_lines();
        let mut words = Vec::new();
        if self.eat_keyword("in") {
            while let Some(word) = self.word()? {
                words.push(word);
            }
        } else {
            words.push(Word::variable("@", self.line));
        }
        let body = self.loop_body()?;
        Ok(Command::For { name, words, body })
    }

    fn loop_body(&mut self) -> Result<Vec<AndOr>, SpecError> {
        self.skip_blanks();
        self.eat(";");
        self.expect("do")?;
        self.list_until("done")
    }

    fn case(&mut self) -> Result<Command, SpecError> {
        let subject = self.word()?.ok_or_else(|| self.unexpected())?;
        self.expect("in")?;
        let mut arms = Vec::new();
        loop {
            self.skip_lines();
            if self.eat_keyword("esac") {
                return Ok(Command::Case { subject, arms });
            }
            self.eat("(");
            let mut patterns = Vec::new();
            while let Some(pattern) = self.word()? {
                patterns.push(pattern);
                self.skip_blanks();
                self.eat("|");
            }
            self.close(")")?;
            arms.push((patterns, self.list()?));
            self.eat(";;");
        }
    }

    /// The words up to `]]`, in which no operator of the shell ends a word.
    fn test_words(&mut self) -> Result<Vec<Word>, SpecError> {
        let line = self.line;
        let mut words = Vec::new();
        loop {
            self.skip_lines();
            if self.eat("]]") {
                return Ok(words);
            }
            if self.rest.is_empty() {
                return Err(self.unclosed(line, "`]]`"));
            }
            words.push(self.word_until(&[' ', '\t', '\n'])?);
        }
    }

    fn function(&mut self) -> Result<Option<Command>, SpecError> {
        let has_keyword = self.eat_keyword("function");
        let length = self
            .rest
            .find(|c: char| !c.is_alphanumeric() && !"_-".contains(c));
        let (name, after) = self.rest.split_at(length.unwrap_or(self.rest.len()));
        let has_brackets = after.trim_start_matches(' ').starts_with("()");
        if name.is_empty() || !(has_keyword || has_brackets) {
            return Ok(None);
        }
        self.take(name.len());
        self.skip_blanks();
        self.eat("()");
        self.skip_lines();
        self.enter()?;
        let body = Rc::new(self.stage()?);
        self.leave();
        let name = name.to_owned();
        Ok(Some(Command::Function { name, body }))
    }

    fn simple(&mut self, redirections: &mut Vec<Redirection>) -> Result<Command, SpecError> {
        let mut assignments = Vec::new();
        let mut words: Vec<Word> = Vec::new();
        loop {
            self.skip_blanks();
            let declares = words.first().is_some_and(Word::is_declaration);
            if let Some(name) = assigned_name(self.rest, self.is_lenient)
                && (words.is_empty() || declares)
            {
                assignments.push(self.assignment(name)?);
            } else if !self.redirection(redirections)? {
                match self.word()? {
                    Some(word) => words.push(word),
                    None => return Ok(Command::Simple { assignments, words }),
                }
            }
        }
    }

    fn assignment(&mut self, name: &str) -> Result<Assignment, SpecError> {
        let line = self.line;
        self.take(name.len());
        self.skip_blanks();
        let appends = self.eat("+");
        self.eat("=");
        let mut values = Vec::new();
        let is_array = self.eat("(");
        if is_array {
            self.skip_lines();
            while let Some(word) = self.word()? {
                values.push(word);
                self.skip_lines();
            }
            self.close(")")?;
        } else if self.is_lenient {
            values.push(self.rest_of_assignment()?);
        } else {
            values.push(self.word_until(Scanner::WORD_ENDS)?);
        }
        Ok(Assignment {
            name: name.to_owned(),
            appends,
            is_array,
            values,
            line,
            last_line: self.line,
        })
    }

    /// A value that goes on after spaces, and after a semicolon within an address of ZooKeeper.
    fn rest_of_assignment(&mut self) -> Result<Word, SpecError> {
        const ENDS: &[char] = &[' ', '\t', '\n', ';'];
        let mut value = self.word_until(ENDS)?;
        loop {
            let next = self.rest.trim_start_matches([' ', '\t']);
            let has_port = self
                .rest
                .strip_prefix(';')
                .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            let ends = next.is_empty()
                || next.starts_with(['\n', ';', '#', '&', '|', '\\'])
                || assigned_name(next, true).is_some_and(|name| name == name.to_uppercase());
            if has_port {
                value.parts.push(Part::Quoted(self.take(1).to_owned()));
            } else if ends || !self.skip_blanks() {
                return Ok(value);
            } else if !value.parts.is_empty() {
                value.parts.push(Part::Quoted(" ".to_owned()));
            }
            value.parts.extend(self.word_until(ENDS)?.parts);
        }
    }

    /// Reads one redirection, if there is one. Only those of standard input and output are kept.
    fn redirection(&mut self, all: &mut Vec<Redirection>) -> Result<bool, SpecError> {
        self.skip_blanks();
        let operator = self.rest.trim_start_matches(|c: char| c.is_ascii_digit());
        let descriptor = &self.rest[..self.rest.len() - operator.len()];
        let operators = [
            "<<<", "<<-", "<<", "&>>", "&>", ">>", ">&", "<&", ">|", ">", "<",
        ];
        let Some(operator) = operators
            .into_iter()
            .find(|known| operator.starts_with(known))
        else {
            return Ok(false);
        };
        self.take(descriptor.len() + operator.len());
        self.skip_blanks();
        if self.rest.starts_with('(') || self.rest.starts_with("<(") || self.rest.starts_with(">(")
        {
            self.take(self.rest.find('(').unwrap_or_default() + 1);
            self.list()?;
            self.close(")")?;
            all.push(if operator == "<" {
                Redirection::FromProcess
            } else {
                Redirection::Elsewhere
            });
            return Ok(true);
        }
        let target = self.word()?.ok_or_else(|| self.unexpected())?;
        all.extend(match (descriptor, operator) {
            (_, "<<" | "<<-") => Some(Redirection::Text(
                self.here_document(&target, operator == "<<-")?,
            )),
            (_, "<<<") => Some(Redirection::Text(vec![target])),
            ("" | "0", "<") => Some(Redirection::Input(target)),
            ("" | "1", ">&") => Some(Redirection::Elsewhere),
            ("" | "1", ">" | ">|" | "&>" | ">>" | "&>>") => Some(Redirection::Output {
                path: target,
                appends: operator.ends_with(">>"),
            }),
            _ => None,
        });
        Ok(true)
    }
}
