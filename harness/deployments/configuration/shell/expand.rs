//! Expands words.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::scanner::name_at;
use super::state::{OPEN_LINE, Shell, Status};
use super::tree::{Part, Word};
use crate::configuration::setting::{Place, Setting};
use crate::configuration::unknown;

/// Separates the elements of an array. No source contains it.
pub const ELEMENT: char = '\0';

/// The characters that quotes make literal in a pattern.
pub const GLOB_CHARACTERS: &str = r"*?[\";
/// The shell or the container's runtime sets these by itself.
const SET_BY_SHELL: &[&str] = &[
    "BASHPID",
    "BASH_SOURCE",
    "BASH_VERSION",
    "EPOCHSECONDS",
    "EUID",
    "FUNCNAME",
    "HOME",
    "HOSTTYPE",
    "IFS",
    "LINENO",
    "OLDPWD",
    "OSTYPE",
    "PATH",
    "PIPESTATUS",
    "PPID",
    "RANDOM",
    "SECONDS",
    "SHLVL",
    "UID",
];

/// The fields of one word.
struct Fields {
    done: Vec<Setting>,
    current: Option<String>,
    place: Place,
    splits: bool,
    /// The text that was in quotes, and the text that was not.
    quoted: String,
    unquoted: String,
}

impl Fields {
    fn new(place: Place, splits: bool) -> Fields {
        Fields {
            done: Vec::new(),
            current: None,
            place,
            splits,
            quoted: String::new(),
            unquoted: String::new(),
        }
    }

    fn note(&mut self, text: &str, is_quoted: bool) {
        if is_quoted {
            self.quoted += text;
        } else {
            self.unquoted += text;
        }
    }

    fn push(&mut self, text: &str) {
        self.current.get_or_insert_default().push_str(text);
    }

    fn end_field(&mut self) {
        if let Some(text) = self.current.take() {
            self.done
                .push(Setting::new("", text).at(self.place.clone()));
        }
    }

    fn push_value(&mut self, value: &str, is_quoted: bool) {
        self.note(value, is_quoted);
        for c in value.chars() {
            if self.splits && c == ELEMENT && is_quoted {
                self.push("");
                self.end_field();
                self.push("");
            } else if self.splits && !is_quoted && (c == ELEMENT || c.is_ascii_whitespace()) {
                self.end_field();
            } else {
                self.current
                    .get_or_insert_default()
                    .push(if c == ELEMENT { ' ' } else { c });
            }
        }
    }
}

fn make_unknown(field: &mut Setting) {
    field.value = unknown::mark("$(...)").into();
}

/// Named classes, extended patterns and escapes are not modelled.
pub fn matches_pattern(pattern: &str, text: &str) -> Status {
    let is_modelled = !["[:", "[^", "(", ")", "\\"]
        .iter()
        .any(|it| pattern.contains(it));
    if pattern == "*" {
        return Some(true);
    } else if !is_modelled || unknown::is_in(pattern) || unknown::is_in(text) {
        return None;
    }
    Some(
        glob::Pattern::new(&pattern.replace("**", "*"))
            .ok()?
            .matches(text),
    )
}

/// Whether a word has braces that the shell turns into several words, or begins with a home directory.
pub fn has_other_expansion(word: &Word, splits: bool) -> bool {
    static BRACES: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\{.*(,|\.\.).*\}").expect("a valid pattern"));
    let plain = word.parts.iter().map(|part| match part {
        Part::Plain(text) => text.as_str(),
        _ => "x",
    });
    let plain = String::from_iter(plain);
    splits && BRACES.is_match(&plain) || plain == "~" || plain.starts_with("~/")
}

/// `${NAME#PATTERN}` and its relatives.
fn without_affix(value: &str, operator: &str, pattern: &str) -> Option<String> {
    let mut cuts = Vec::from_iter((0..=value.len()).filter(|&at| value.is_char_boundary(at)));
    if matches!(operator, "##" | "%") {
        cuts.reverse();
    }
    for (start, end) in cuts.into_iter().map(|at| value.split_at(at)) {
        let (affix, kept) = if operator.starts_with('#') {
            (start, end)
        } else {
            (end, start)
        };
        if matches_pattern(pattern, affix)? {
            return Some(kept.to_owned());
        }
    }
    Some(value.to_owned())
}

/// `${NAME/PATTERN/NEW}`, for a pattern that is a text or one class of characters.
fn replaced(value: &str, argument: &str, count: usize) -> Option<String> {
    let (pattern, new) = argument.split_once('/').unwrap_or((argument, ""));
    if let Some(class) = pattern
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        let is_list =
            !class.contains(['!', '^', ':', ']']) && !class.trim_matches('-').contains('-');
        return is_list.then(|| value.replacen(|c| class.contains(c), new, count));
    }
    (!pattern.contains(['*', '?', '[', '\\']) && !pattern.is_empty() && !new.contains('&'))
        .then(|| value.replacen(pattern, new, count))
}

/// The result of an operation that needs the value of its variable.
fn transformed(value: &str, operation: &str) -> Option<String> {
    for operator in ["##", "#", "%%", "%"] {
        if let Some(pattern) = operation.strip_prefix(operator) {
            return without_affix(value, operator, pattern);
        }
    }
    if let Some(argument) = operation.strip_prefix("//") {
        return replaced(value, argument, usize::MAX);
    }
    match operation.split_at_checked(1)? {
        ("/", argument) => replaced(value, argument, 1),
        ("[", "@]") => Some(value.to_owned()),
        ("[", "*]") => Some(value.replace(ELEMENT, " ")),
        ("[", index) => {
            let index = index.strip_suffix(']')?.parse().ok()?;
            Some(
                value
                    .split(ELEMENT)
                    .nth(index)
                    .unwrap_or_default()
                    .to_owned(),
            )
        }
        (",", ",") => Some(value.to_lowercase()),
        _ => None,
    }
}

impl Shell<'_> {
    pub(super) fn expand_words(&mut self, words: &[Word]) -> Result<Vec<Setting>, SpecError> {
        let mut all = Vec::new();
        for word in words {
            all.extend(self.fields_of(word, true)?.done);
        }
        Ok(all)
    }

    /// Expands a word without splitting it.
    pub(super) fn expand_word(&mut self, word: &Word) -> Result<Setting, SpecError> {
        let empty = || Setting::new("", "");
        let field = self.fields_of(word, false)?.done.pop();
        Ok(field.unwrap_or_else(|| empty().at(self.source.place(word.line, word.last_line))))
    }

    /// Expands the words of a loop or an array. Which files a pattern among them matches is unknown.
    pub(super) fn expand_list(&mut self, words: &[Word]) -> Result<Vec<Setting>, SpecError> {
        let mut all = Vec::new();
        for word in words {
            let mut fields = self.fields_of(word, true)?;
            if fields.unquoted.contains(['*', '?', '[']) {
                fields.done.iter_mut().for_each(make_unknown);
            }
            all.extend(fields.done);
        }
        Ok(all)
    }

    /// Expands a pattern. It is unknown if quotes make one of the `special` characters literal.
    pub(super) fn expand_pattern(
        &mut self,
        word: &Word,
        special: &str,
    ) -> Result<Setting, SpecError> {
        let mut fields = self.fields_of(word, false)?;
        let mut pattern = fields.done.pop().unwrap_or_default();
        if fields.quoted.contains(|c| special.contains(c)) {
            make_unknown(&mut pattern);
        }
        Ok(pattern)
    }

    fn fields_of(&mut self, word: &Word, splits: bool) -> Result<Fields, SpecError> {
        let mut fields = Fields::new(self.source.place(word.line, word.last_line), splits);
        self.expand_into(&word.parts, false, &mut fields)?;
        fields.end_field();
        if has_other_expansion(word, splits) {
            fields.done.iter_mut().for_each(make_unknown);
        }
        Ok(fields)
    }

    fn unsplit(&mut self, parts: &[Part], place: &Place) -> Result<Fields, SpecError> {
        let mut fields = Fields::new(place.clone(), false);
        self.expand_into(parts, false, &mut fields)?;
        Ok(fields)
    }

    pub(super) fn text_of(&mut self, parts: &[Part], place: &Place) -> Result<String, SpecError> {
        Ok(self.unsplit(parts, place)?.current.unwrap_or_default())
    }

    /// Adds the result of an expansion, which is split at blanks unless it is quoted.
    fn push_value(&mut self, value: &str, is_quoted: bool, fields: &mut Fields) {
        let separators = self.scope.variables.get("IFS");
        if separators.is_some() && fields.splits && !is_quoted && !value.is_empty() {
            self.decline("`IFS` to split a value");
        }
        fields.push_value(value, is_quoted);
    }

    fn expand_into(
        &mut self,
        parts: &[Part],
        is_quoted: bool,
        fields: &mut Fields,
    ) -> Result<(), SpecError> {
        for part in parts {
            match part {
                Part::Plain(text) | Part::Quoted(text) => {
                    fields.note(text, is_quoted || matches!(part, Part::Quoted(_)));
                    fields.push(text);
                }
                Part::DoubleQuoted(inner) => {
                    // An empty list in quotes gives no field.
                    let is_list = matches!(&inner[..], [Part::Variable { name, operation }]
                        if name == "@" || matches!(&operation[..], [Part::Plain(index)] if index == "[@]"));
                    if !is_list {
                        fields.push("");
                    }
                    self.expand_into(inner, true, fields)?;
                }
                Part::Variable { name, operation }
                    if name == "@" && operation.is_empty() && fields.splits && is_quoted =>
                {
                    if parts.len() > 1 || fields.current.is_some() {
                        self.decline("`$@` within a longer word");
                    }
                    fields.end_field();
                    fields.done.extend(self.scope.arguments.iter().cloned());
                }
                Part::Variable { name, operation } => {
                    let is_split = fields.splits && !is_quoted;
                    let value = self.variable(name, operation, is_split, &mut fields.place)?;
                    self.push_value(&value, is_quoted, fields);
                }
                Part::Substitution(list) => {
                    let earlier = self.invocations.len();
                    let lines = self.capture(list)?;
                    for invocation in &mut self.invocations[earlier..] {
                        invocation.is_substituted = true;
                    }
                    let mut text = String::new();
                    for line in &lines {
                        text += line.value.expose();
                        text += if line.key == OPEN_LINE { "" } else { "\n" };
                    }
                    self.push_value(text.trim_end_matches('\n'), is_quoted, fields);
                }
                Part::Arithmetic(inner) => {
                    let text = self.text_of(inner, &fields.place)?;
                    let number = self.calculate(&text, &fields.place);
                    fields
                        .push(&number.map_or(unknown::mark("$(...)"), |number| number.to_string()));
                }
            }
            self.spend(
                fields.current.as_ref().map_or(0, String::len),
                &fields.place,
            )?;
        }
        Ok(())
    }

    fn lookup(&mut self, name: &str) -> Option<Setting> {
        let arguments = &self.scope.arguments;
        let unknown = || Some(Setting::new("", unknown::mark("$(...)")));
        // An unknown word may be any number of arguments.
        let known = arguments
            .iter()
            .take_while(|word| !unknown::is_in(word.value.expose()));
        let known = known.count();
        let values = Vec::from_iter(arguments.iter().map(|word| word.value.expose()));
        let joined = |separator: &str| Some(Setting::new("", values.join(separator)));
        match (name, name.parse::<usize>()) {
            ("#", _) if known < arguments.len() => unknown(),
            ("#", _) => Some(Setting::new("", arguments.len().to_string())),
            ("@", _) => joined(&ELEMENT.to_string()),
            ("*", _) if self.scope.variables.contains_key("IFS") => unknown(),
            ("*", _) => joined(" "),
            ("0" | "?" | "$" | "!" | "", _) => unknown(),
            (_, Ok(number)) if known < arguments.len() && number > known + 1 => unknown(),
            (_, Ok(number)) => arguments.get(number.saturating_sub(1)).cloned(),
            _ => {
                self.consulted.insert(name.to_owned());
                match self.scope.variables.get(name) {
                    Some(variable) => Some(variable.clone()),
                    None if !self.knows_environment => None,
                    None if name == "PWD" => {
                        Some(Setting::new("", self.files.dir.to_string_lossy()))
                    }
                    None if SET_BY_SHELL.contains(&name) => unknown(),
                    None => None,
                }
            }
        }
    }

    /// The text of what follows a variable's name. It is unknown where quotes or variables in it change its meaning.
    fn operation(
        &mut self,
        parts: &[Part],
        is_split: bool,
        place: &Place,
    ) -> Result<Option<String>, SpecError> {
        let (assignments, invocations) = (self.assignments.len(), self.invocations.len());
        let fields = self.unsplit(parts, place)?;
        // The shell expands a default only if it needs it.
        if self.assignments.len() > assignments {
            self.decline("an assignment within a default value");
        }
        self.invocations.truncate(invocations);
        let text = fields.current.unwrap_or_default();
        let written = match parts.first() {
            Some(Part::Plain(text)) => text.as_str(),
            _ => "",
        };
        let is_exact = match written.chars().next() {
            Some('#' | '%') => !fields.quoted.contains(|c| GLOB_CHARACTERS.contains(c)),
            Some('/') => {
                let slashes = |text: &str| text.matches('/').count();
                let own = parts.iter().map(|part| {
                    if let Part::Plain(text) = part {
                        slashes(text)
                    } else {
                        0
                    }
                });
                let pattern = written.trim_start_matches('/');
                !pattern.starts_with(['#', '%'])
                    && (pattern.contains('/') || own.sum::<usize>() == slashes(&text))
            }
            _ => !(is_split && fields.quoted.contains(char::is_whitespace)),
        };
        Ok(is_exact.then_some(text))
    }

    fn variable(
        &mut self,
        name: &str,
        operation: &[Part],
        is_split: bool,
        place: &mut Place,
    ) -> Result<String, SpecError> {
        let unknown = || unknown::mark(&format!("${name}"));
        if let ("!", [Part::Plain(_), ..]) = (name, operation) {
            let pointer = self.text_of(operation, place)?;
            let target = self.lookup(&pointer).unwrap_or_default().value;
            if name_at(&pointer) != pointer || name_at(target.expose()) != target.expose() {
                return Ok(unknown());
            }
            return self.variable(target.expose(), &[], is_split, place);
        }
        let found = self.lookup(name);
        // The user cannot edit a line of a stand-in, but the variable that fills it in.
        if let Some(own) = found.as_ref().and_then(|variable| variable.place.clone())
            && self.source.is_stand_in
        {
            *place = own.derived();
        }
        let Some(operation) = self.operation(operation, is_split, place)? else {
            return Ok(unknown());
        };
        let mut value = found.map(|variable| variable.value.expose().to_owned());
        if let Some(list) = value.as_mut().filter(|value| value.contains(ELEMENT)) {
            if name == "@" && !operation.is_empty() {
                return Ok(unknown());
            } else if name != "@" && !operation.starts_with('[') {
                list.truncate(list.find(ELEMENT).unwrap_or_default());
            }
        }
        let value_if_set = value
            .clone()
            .filter(|value| !value.is_empty() || !operation.starts_with(':'));
        let default = operation.strip_prefix(':').unwrap_or(&operation);
        Ok(
            match (
                default.split_at_checked(1).unwrap_or((default, "")),
                value_if_set,
            ) {
                (("" | "-" | "=" | "?", _), Some(value)) => value,
                (("=", word), None) => {
                    self.assign(Setting::new(name, word).at(place.clone()));
                    word.to_owned()
                }
                (("+", _), Some(value)) if unknown::is_in(&value) => unknown(),
                (("-", word), None) | (("+", word), Some(_)) => word.to_owned(),
                (("+", _), None) => String::new(),
                // A variable that extends itself, as in `A="$A b"`, starts empty.
                (("", _), None) if self.knows_environment || name == self.assigning => {
                    String::new()
                }
                _ => match value.or_else(|| self.knows_environment.then(String::new)) {
                    Some(value) if !unknown::is_in(&value) && !unknown::is_in(&operation) => {
                        transformed(&value, &operation).unwrap_or_else(unknown)
                    }
                    _ => unknown(),
                },
            },
        )
    }
}
