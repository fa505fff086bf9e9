//! Decides `test`, `[` and `[[`.

use params::SpecError;
use regex::Regex;

use super::expand::{ELEMENT, GLOB_CHARACTERS, matches_pattern};
use super::state::{Shell, Status};
use super::tree::Word;
use crate::configuration::setting::Setting;
use crate::configuration::unknown;

pub fn both(first: Status, second: Status) -> Status {
    match (first, second) {
        (Some(false), _) | (_, Some(false)) => Some(false),
        _ => first.and(second),
    }
}

pub fn either(first: Status, second: Status) -> Status {
    not(both(not(first), not(second)))
}

pub fn not(status: Status) -> Status {
    status.map(|succeeds| !succeeds)
}

/// The variable with the groups of the latest regular expression.
const MATCHES: &str = "BASH_REMATCH";
/// The characters that quotes make literal in a regular expression.
const EXPRESSION_CHARACTERS: &str = r"\.*?+[]()|{}^$";

fn compare(left: &str, operator: &str, right: &str) -> Status {
    // `[[` takes such a number for an octal one, and `[` does not.
    if [left, right]
        .iter()
        .any(|text| text.len() > 1 && text.starts_with('0'))
    {
        return None;
    }
    let [left, right]: [i64; 2] = [left.trim().parse().ok()?, right.trim().parse().ok()?];
    Some(match operator {
        "-eq" => left == right,
        "-ne" => left != right,
        "-lt" => left < right,
        "-le" => left <= right,
        "-gt" => left > right,
        "-ge" => left >= right,
        _ => return None,
    })
}

impl Shell<'_> {
    /// `[[ ... ]]`.
    pub(super) fn test_with_patterns(&mut self, words: &[Word]) -> Result<Status, SpecError> {
        let mut expanded = Vec::new();
        let mut operator = None;
        for word in words {
            expanded.push(match operator {
                Some("=" | "==" | "!=") => self.expand_pattern(word, GLOB_CHARACTERS)?,
                Some("=~") => self.expand_pattern(word, EXPRESSION_CHARACTERS)?,
                _ => self.expand_word(word)?,
            });
            operator = word.plain();
        }
        if words.iter().any(|word| word.plain() == Some("(")) {
            return Ok(None);
        }
        self.test(&expanded, true)
    }

    /// In `[[`, the right side of `=` `is_pattern`.
    pub(super) fn test(
        &mut self,
        words: &[Setting],
        is_pattern: bool,
    ) -> Result<Status, SpecError> {
        if words.len() <= 3 {
            return self.simple_test(words, is_pattern);
        }
        let mut any = Some(false);
        for alternative in words.split(|word| word.value == "||" || word.value == "-o") {
            let mut all = Some(true);
            for part in alternative.split(|word| word.value == "&&" || word.value == "-a") {
                all = both(all, self.simple_test(part, is_pattern)?);
            }
            any = either(any, all);
        }
        Ok(any)
    }

    fn simple_test(&mut self, words: &[Setting], is_pattern: bool) -> Result<Status, SpecError> {
        let texts = Vec::from_iter(words.iter().map(|word| word.value.expose()));
        if texts.contains(&"=~") {
            self.assign(Setting::new(MATCHES, unknown::mark("$(...)")));
        }
        if texts.iter().any(|text| unknown::is_in(text)) || texts.len() > 4 {
            return Ok(None);
        }
        let is_equal = |left: &str, right: &str| {
            if is_pattern {
                matches_pattern(right, left)
            } else {
                Some(left == right)
            }
        };
        Ok(match texts[..] {
            [] => Some(false),
            [text] | ["-n", text] => Some(!text.is_empty()),
            ["-z", text] => Some(text.is_empty()),
            [left, "=" | "==", right] => is_equal(left, right),
            [left, "!=", right] => not(is_equal(left, right)),
            [text, "=~", pattern] => self.match_expression(text, pattern, &words[0]),
            ["!", ..] => not(self.simple_test(&words[1..], is_pattern)?),
            [left, operator, right] => compare(left, operator, right),
            [operator @ ("-f" | "-e" | "-r" | "-s"), _] => match self.read_file(&words[1])? {
                Some(file) => Some(operator != "-s" || !file.text.is_empty()),
                // A container starts with only what is mounted, but it has directories.
                None => (self.files.are_complete() && (operator != "-e" || texts[1].contains('.')))
                    .then_some(false),
            },
            _ => None,
        })
    }

    fn match_expression(&mut self, text: &str, pattern: &str, word: &Setting) -> Status {
        let Some(found) = Regex::new(pattern).ok()?.captures(text) else {
            return Some(false);
        };
        let groups = Vec::from_iter(
            found
                .iter()
                .map(|group| group.map_or("", |group| group.as_str())),
        );
        self.assign(Setting {
            key: MATCHES.to_owned(),
            ..word.with_value(groups.join(&ELEMENT.to_string()))
        });
        Some(true)
    }
}
