//! Expands words.

use params::SpecError;

use super::state::Shell;
use super::tree::{Part, Word};
use crate::configuration::setting::{Place, Setting};
use crate::configuration::unknown;

/// Separates the elements of an array. No source contains it.
pub const ELEMENT: char = '\0';

/// The fields of one word.
struct Fields {
    done: Vec<Setting>,
    current: Option<String>,
    place: Place,
    splits: bool,
}

impl Fields {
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
        for c in value.chars() {
            let separates = c == ELEMENT || (c.is_whitespace() && !is_quoted);
            if separates && self.splits {
                self.end_field();
            } else {
                self.current
                    .get_or_insert_default()
                    .push(if c == ELEMENT { ' ' } else { c });
            }
        }
    }
}

pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    glob::Pattern::new(&pattern.replace("**", "*"))
        .map_or(pattern == text, |pattern| pattern.matches(text))
}

/// `${NAME#PATTERN}` and its relatives.
fn without_affix(value: &str, operator: &str, pattern: &str) -> String {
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
        if matches_pattern(pattern, affix) {
            return kept.to_owned();
        }
    }
    value.to_owned()
}

/// `${NAME/PATTERN/NEW}`, for a pattern that is a text or one class of characters.
fn replaced(value: &str, argument: &str, count: usize) -> Option<String> {
    let (pattern, new) = argument.split_once('/').unwrap_or((argument, ""));
    if let Some(class) = pattern
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        return Some(value.replacen(|c| class.contains(c), new, count));
    }
    (!pattern.contains(['*', '?', '[']) && !pattern.is_empty())
        .then(|| value.replacen(pattern, new, count))
}

/// The result of an operation that needs the value of its variable.
fn transformed(value: &str, operation: &str) -> Option<String> {
    for operator in ["##", "#", "%%", "%"] {
        if let Some(pattern) = operation.strip_prefix(operator) {
            return Some(without_affix(value, operator, pattern));
        }
    }
    if let Some(argument) = operation.strip_prefix("//") {
        return replaced(value, argument, usize::MAX);
    }
    match operation.split_at_checked(1)? {
        ("/", argument) => replaced(value, argument, 1),
        ("[", "@]" | "*]") => Some(value.to_owned()),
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
            all.extend(self.fields_of(word, true)?);
        }
        Ok(all)
    }

    /// Expands a word without splitting it.
    pub(super) fn expand_word(&mut self, word: &Word) -> Result<Setting, SpecError> {
        let empty = || Setting::new("", "");
        let field = self.fields_of(word, false)?.pop();
        Ok(field.unwrap_or_else(|| empty().at(self.source.place(word.line, word.last_line))))
    }

    fn fields_of(&mut self, word: &Word, splits: bool) -> Result<Vec<Setting>, SpecError> {
        let mut fields = Fields {
            done: Vec::new(),
            current: None,
            place: self.source.place(word.line, word.last_line),
            splits,
        };
        self.expand_into(&word.parts, false, &mut fields)?;
        fields.end_field();
        Ok(fields.done)
    }

    pub(super) fn text_of(&mut self, parts: &[Part], place: &Place) -> Result<String, SpecError> {
        let mut fields = Fields {
            done: Vec::new(),
            current: None,
            place: place.clone(),
            splits: false,
        };
        self.expand_into(parts, true, &mut fields)?;
        Ok(fields.current.unwrap_or_default())
    }

    fn expand_into(
        &mut self,
        parts: &[Part],
        is_quoted: bool,
        fields: &mut Fields,
    ) -> Result<(), SpecError> {
        for part in parts {
            match part {
                Part::Plain(text) | Part::Quoted(text) => fields.push(text),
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
                    if name == "@" && operation.is_empty() && fields.splits =>
                {
                    fields.end_field();
                    fields.done.extend(self.scope.arguments.iter().cloned());
                }
                Part::Variable { name, operation } => {
                    let value = self.variable(name, operation, &mut fields.place)?;
                    fields.push_value(&value, is_quoted);
                }
                Part::Substitution(list) => {
                    let earlier = self.invocations.len();
                    let lines = self.capture(list)?;
                    for invocation in &mut self.invocations[earlier..] {
                        invocation.is_substituted = true;
                    }
                    let lines = Vec::from_iter(lines.iter().map(|line| line.value.expose()));
                    fields.push_value(lines.join("\n").trim_end_matches('\n'), is_quoted);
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
        match (name, name.parse::<usize>()) {
            ("#", _) => Some(Setting::new("", arguments.len().to_string())),
            ("@" | "*", _) => {
                let values = Vec::from_iter(arguments.iter().map(|word| word.value.expose()));
                Some(Setting::new("", values.join(&ELEMENT.to_string())))
            }
            ("0" | "?" | "$" | "!", _) => Some(Setting::new("", unknown::mark("$(...)"))),
            (_, Ok(number)) => arguments.get(number.saturating_sub(1)).cloned(),
            _ => {
                self.consulted.insert(name.to_owned());
                self.scope.variables.get(name).cloned()
            }
        }
    }

    fn variable(
        &mut self,
        name: &str,
        operation: &[Part],
        place: &mut Place,
    ) -> Result<String, SpecError> {
        if let ("!", [Part::Plain(_), ..]) = (name, operation) {
            let pointer = self.text_of(operation, place)?;
            let target = self.lookup(&pointer).unwrap_or_default().value;
            return self.variable(&target.expose().replace('!', ""), &[], place);
        }
        let found = self.lookup(name);
        // The user cannot edit a line of a stand-in, but the variable that fills it in.
        if let Some(own) = found.as_ref().and_then(|variable| variable.place.clone())
            && self.source.is_stand_in
        {
            *place = own.derived();
        }
        let operation = self.text_of(operation, place)?;
        let value = found.map(|variable| variable.value.expose().to_owned());
        let unknown = || unknown::mark(&format!("${name}"));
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
