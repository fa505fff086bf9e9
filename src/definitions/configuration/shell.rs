//! Reads environment files and simple start scripts as a shell would, but executes nothing.
//!
//! What only the operator's host knows, such as `$(hostname)` or a variable that no file sets,
//! stays in the value as an *unknown* part. The product decides whether it needs that value.

use params::SpecError;

use super::{Setting, Source, setting};

/// These private-use characters surround an unknown part, which is `$NAME` or `$(...)`.
const UNKNOWN: [char; 2] = ['\u{f8f1}', '\u{f8f2}'];
const VALUE_BYTES_MAX: usize = 1 << 16;
const DEPTH_MAX: usize = 32;

/// The content of an environment file, a script or a systemd unit.
#[derive(Debug, Clone, Default)]
pub struct Script {
    /// Every assignment, expanded.
    pub variables: Vec<Setting>,
    /// The expanded words of each command. A word is a setting with an empty key.
    pub commands: Vec<Vec<Setting>>,
}

pub(super) fn unknown(what: &str) -> String {
    format!("{}{what}{}", UNKNOWN[0], UNKNOWN[1])
}

/// The first unknown part of a value, such as `$HOSTNAME`.
pub fn first_unknown(value: &str) -> Option<&str> {
    value.split(UNKNOWN).nth(1)
}

/// The value with each unknown part replaced.
pub fn replace_unknown(value: &str, replacement: &str) -> String {
    Vec::from_iter(value.split(UNKNOWN).step_by(2)).join(replacement)
}

/// A reference to a variable in the value of `key`, for a message. What looks like one may be a part
/// of a password, so only a name in the usual capitals is shown.
pub fn shown_variable<'a>(key: &str, reference: &'a str) -> &'a str {
    let is_usual = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || "$_(.)".contains(c);
    let is_name = reference.chars().all(is_usual) || reference.len() <= "%i".len();
    if is_name && !super::passwords::is_secret_key(key) {
        reference
    } else {
        "$..."
    }
}

/// Refuses a setting whose value has an unknown part.
pub fn check_known(setting: &Setting) -> Result<(), SpecError> {
    match first_unknown(setting.value.expose()) {
        Some(part) => {
            let part = shown_variable(&setting.key, part);
            Err(setting
                .error(format!("the value depends on `{part}`, which only the server's host knows"))
                .help("write the value itself; schism executes nothing in the file, and does not use its own environment"))
        }
        None => Ok(()),
    }
}

/// Parses a file, in which the variables `known` are already set. A variable that extends itself,
/// as in `A="$A b"`, starts empty. One that is assigned under a condition is unknown.
///
/// `A = b` and `A=-x -y` are assignments of the whole line, as for systemd.
pub fn parse(source: &Source, known: &[Setting]) -> Result<Script, SpecError> {
    let mut parser = Parser {
        source,
        known,
        rest: source.text.expose(),
        line: 1,
        script: Script::default(),
        assigning: "",
        blocks: 0,
        depth: 0,
    };
    while !parser.rest.is_empty() {
        parser.statement()?;
    }
    Ok(parser.script)
}

pub(super) fn name_at(text: &str) -> &str {
    &text[..text
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .unwrap_or(text.len())]
}

/// The name that the text begins by assigning to.
fn assigned_name(text: &str) -> Option<&str> {
    let name = name_at(text);
    let rest = text[name.len()..].trim_start_matches([' ', '\t']);
    (!name.is_empty() && (rest.starts_with('=') || rest.starts_with("+="))).then_some(name)
}

/// Separates the fields of an unquoted expansion. No source contains it.
const FIELD: char = '\0';

struct Parser<'a> {
    source: &'a Source,
    known: &'a [Setting],
    rest: &'a str,
    line: usize,
    script: Script,
    /// The variable whose value is being read, if any.
    assigning: &'a str,
    /// The number of open conditions and loops.
    blocks: usize,
    /// The number of open expansions.
    depth: usize,
}

impl<'a> Parser<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.starts_with(prefix) && !self.take(prefix.len()).is_empty()
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.take(c.len_utf8());
        Some(c)
    }

    /// Skips a backslash that ends its line. Spaces after it come from pasting, and are ignored.
    fn eat_continuation(&mut self) -> bool {
        let next = self
            .rest
            .strip_prefix('\\')
            .and_then(|rest| rest.trim_start_matches([' ', '\t']).strip_prefix('\n'));
        next.map(|next| self.take(self.rest.len() - next.len()))
            .is_some()
    }

    fn skip_blanks(&mut self) -> bool {
        let before = self.rest.len();
        while self.eat(" ") || self.eat("\t") || self.eat_continuation() {}
        self.rest.len() < before
    }

    fn unclosed(&self, line: usize, what: char) -> SpecError {
        self.source
            .error(line, format!("the closing {what} is missing"))
            .help("check that the file is complete")
    }

    fn take_until(&mut self, close: char) -> Result<&'a str, SpecError> {
        let end = self
            .rest
            .find(close)
            .ok_or_else(|| self.unclosed(self.line, close))?;
        Ok(&self.take(end + 1)[..end])
    }

    fn lookup(&self, name: &str) -> Option<&str> {
        setting::value(&self.script.variables, name).or_else(|| setting::value(self.known, name))
    }

    fn statement(&mut self) -> Result<(), SpecError> {
        self.skip_blanks();
        // systemd also begins a comment with a semicolon.
        if self.rest.starts_with(['#', ';']) {
            self.take(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
        let is_conditional = self.eat("&&") || self.eat("||");
        let mut words = Vec::new();
        let mut declares = false;
        loop {
            self.skip_blanks();
            let ends = ["#", "&&", "||"]
                .iter()
                .any(|end| self.rest.starts_with(end));
            if ends || self.rest.is_empty() || self.eat("\n") || self.eat(";;") || self.eat(";") {
                break;
            }
            let line = self.line;
            if let Some(name) = assigned_name(self.rest).filter(|_| words.is_empty()) {
                let mut value = self.assignment(name)?;
                if is_conditional || self.blocks > 0 {
                    value = unknown("if");
                }
                self.script
                    .variables
                    .push(Setting::new(name, value).at(self.source.place(line, self.line)));
                continue;
            }
            let word = self.text(&[' ', '\t', '\n', ';'])?;
            match (words.is_empty(), word.as_str()) {
                (true, "export" | "readonly" | "declare" | "local") => declares = true,
                (true, "if" | "case" | "for" | "while" | "until") => {
                    self.blocks += 1;
                    declares = true;
                }
                (true, "fi" | "esac" | "done") => self.blocks = self.blocks.saturating_sub(1),
                (true, "then" | "else" | "do" | "exec" | "env") => {}
                (true, pattern) if declares || pattern.ends_with(')') => {}
                _ => {
                    let fields = word
                        .split(FIELD)
                        .filter(|field| !field.is_empty() || word.is_empty());
                    words.extend(fields.map(|field| {
                        Setting::new("", field).at(self.source.place(line, self.line))
                    }));
                }
            }
        }
        match words.split_first() {
            Some((first, names))
                if first.value == "unset" && !is_conditional && self.blocks == 0 =>
            {
                self.script
                    .variables
                    .retain(|variable| names.iter().all(|name| name.value != variable.key));
            }
            Some(_) => self.script.commands.push(words),
            None => {}
        }
        Ok(())
    }

    fn assignment(&mut self, name: &'a str) -> Result<String, SpecError> {
        self.take(name.len());
        self.skip_blanks();
        let mut value = String::new();
        if self.eat("+") {
            value += self.lookup(name).unwrap_or_default();
        }
        self.eat("=");
        self.assigning = name;
        let is_script = self.source.text.starts_with("#!");
        loop {
            value += &self.text(&[' ', '\t', '\n', ';'])?;
            let is_semicolon_text = !is_script
                && self
                    .rest
                    .strip_prefix(';')
                    .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            if is_semicolon_text {
                value += self.take(1);
                continue;
            }
            let next = self.rest.trim_start_matches([' ', '\t']);
            let ends = next.is_empty()
                || next.starts_with(['\n', ';', '#', '&', '|', '\\'])
                || assigned_name(next).is_some_and(|name| name == name.to_uppercase());
            if ends || (is_script && !value.is_empty()) || !self.skip_blanks() {
                break;
            }
            if !value.is_empty() {
                value.push(' ');
            }
        }
        self.assigning = "";
        Ok(value)
    }

    /// Reads and expands text, up to one of `ends` outside quotes.
    fn text(&mut self, ends: &[char]) -> Result<String, SpecError> {
        let line = self.line;
        let mut text = String::new();
        let mut in_quotes = false;
        while in_quotes || !self.rest.starts_with(ends) {
            if self.eat_continuation() {
                continue;
            }
            match self.next_char() {
                None if in_quotes => return Err(self.unclosed(line, '"')),
                None => break,
                Some('"') => in_quotes = !in_quotes,
                Some('\'') if !in_quotes => text += self.take_until('\'')?,
                Some('\\') if !in_quotes || self.rest.starts_with(['"', '\\', '$', '`']) => {
                    text.extend(self.next_char())
                }
                Some('`') => {
                    self.take_until('`')?;
                    text += &unknown("$(...)");
                }
                Some('$') => {
                    let value = self.expansion()?;
                    if in_quotes || !self.assigning.is_empty() || self.depth > 0 {
                        text += &value;
                    } else if value.is_empty() && text.is_empty() {
                        text.push(FIELD);
                    } else {
                        text.extend(
                            value
                                .chars()
                                .map(|c| if c.is_whitespace() { FIELD } else { c }),
                        );
                    }
                }
                Some(c) => text.push(c),
            }
            if text.len() > VALUE_BYTES_MAX {
                return Err(self
                    .source
                    .error(line, "the value is longer than 64 KiB")
                    .help("check its quotes and variables"));
            }
        }
        Ok(text)
    }

    /// Reads up to and including the bracket that closes an expansion.
    fn enclosed(&mut self, open: char, close: char) -> Result<String, SpecError> {
        let line = self.line;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self
                .source
                .error(line, "the value is nested too deeply")
                .help("write the value itself"));
        }
        let mut text = String::new();
        loop {
            text += &self.text(&[open, close])?;
            match self.next_char() {
                None => return Err(self.unclosed(line, close)),
                Some(c) if c == close => break,
                Some(_) => text += &format!("{open}{}{close}", self.enclosed(open, close)?),
            }
        }
        self.depth -= 1;
        Ok(text)
    }

    /// Expands what follows a `$`.
    fn expansion(&mut self) -> Result<String, SpecError> {
        if self.eat("(") {
            let inner = self.enclosed('(', ')')?;
            let mut rest = inner.as_str();
            let number = inner
                .starts_with('(')
                .then(|| self.arithmetic(&mut rest, 0))
                .flatten();
            return Ok(number
                .filter(|_| rest.is_empty())
                .map_or(unknown("$(...)"), |number| number.to_string()));
        }
        let is_braced = self.eat("{");
        let name = self.take(name_at(self.rest).len());
        let operation = match is_braced {
            true => self.enclosed('{', '}')?,
            false if name.is_empty() => return Ok("$".to_owned()),
            false => String::new(),
        };
        let value = self
            .lookup(name)
            .filter(|value| !value.is_empty() || !operation.starts_with(':'))
            .map(str::to_owned);
        let operation = operation.strip_prefix(':').unwrap_or(&operation);
        Ok(
            match (
                operation.split_at_checked(1).unwrap_or((operation, "")),
                value,
            ) {
                (("" | "-" | "=" | "?", _), Some(value)) => value,
                (("=", word), None) => {
                    self.script
                        .variables
                        .push(Setting::new(name, word).at(self.source.place(self.line, self.line)));
                    word.to_owned()
                }
                (("-", word), None) | (("+", word), Some(_)) => word.to_owned(),
                (("+", _), None) => String::new(),
                (("", _), None) if name == self.assigning => String::new(),
                _ => unknown(&format!("${name}")),
            },
        )
    }

    /// Evaluates the integer expression at the start of `rest`. The levels take turns: a sum, a
    /// product, an operand, then a sum in parentheses.
    fn arithmetic(&self, rest: &mut &str, level: usize) -> Option<i64> {
        let Some(operators) = ["+-", "*/%"].get(level % 3) else {
            *rest = rest.trim_start();
            if let Some(inner) = rest.strip_prefix('(').filter(|_| level < 3 * DEPTH_MAX) {
                *rest = inner;
                let value = self.arithmetic(rest, level + 1)?;
                *rest = rest.strip_prefix(')')?;
                return Some(value);
            }
            let name = name_at(rest);
            *rest = &rest[name.len()..];
            let digits = self.lookup(name).unwrap_or(name);
            return i64::from_str_radix(digits, if digits.starts_with('0') { 8 } else { 10 }).ok();
        };
        let mut value = self.arithmetic(rest, level + 1)?;
        loop {
            *rest = rest.trim_start();
            let Some(operator) = rest.chars().next().filter(|c| operators.contains(*c)) else {
                return Some(value);
            };
            *rest = &rest[1..];
            let operand = self.arithmetic(rest, level + 1)?;
            value = match operator {
                '+' => value.checked_add(operand),
                '-' => value.checked_sub(operand),
                '*' => value.checked_mul(operand),
                '/' => value.checked_div(operand),
                _ => value.checked_rem(operand),
            }?;
        }
    }
}
