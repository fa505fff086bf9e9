//! Imitates the commands `s` and `d` of sed.

use regex::Regex;

use crate::configuration::limits::VALUE_BYTES_MAX;
use crate::configuration::setting::Setting;
use crate::configuration::unknown;

enum Edit {
    /// `count` is 0 for all matches.
    Replace {
        pattern: Regex,
        new: String,
        count: usize,
    },
    Delete(Regex),
}

pub struct Command {
    edits: Vec<Edit>,
    pub paths: Vec<Setting>,
    pub is_in_place: bool,
}

/// A POSIX regular expression. In a basic one, an operator needs a backslash.
pub fn expression(pattern: &str, is_extended: bool) -> Option<Regex> {
    const OPERATORS: &str = "(){}+?|";
    let mut converted = String::new();
    let mut chars = pattern.chars().peekable();
    while let Some(c) = chars.next() {
        let is_escaped = c == '\\';
        let c = if is_escaped { chars.next()? } else { c };
        let is_literal = match c {
            _ if OPERATORS.contains(c) => is_escaped == is_extended,
            // A `$` within a pattern is the start of a placeholder.
            '$' => is_escaped || (!is_extended && chars.peek().is_some()),
            's' | 'S' | 'w' | 'b' | 't' if is_escaped => {
                converted.push('\\');
                false
            }
            _ => is_escaped,
        };
        if is_literal {
            converted += &regex::escape(&c.to_string());
        } else {
            converted.push(c);
        }
    }
    Regex::new(&converted).ok()
}

/// The replacement as the crate `regex` takes it.
fn replacement(text: &str) -> String {
    let mut converted = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c == '\\', if c == '\\' { chars.next() } else { Some(c) }) {
            (false, Some('&')) => converted += "${0}",
            (true, Some(digit @ '0'..='9')) => converted += &format!("${{{digit}}}"),
            (true, Some('n')) => converted.push('\n'),
            (_, Some('$')) => converted += "$$",
            (_, other) => converted.extend(other),
        }
    }
    converted
}

/// Splits off the text up to a delimiter that no backslash precedes.
fn until(text: &str, delimiter: char) -> Option<(&str, &str)> {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if c == '\\' {
            chars.next();
        } else if c == delimiter {
            return Some((&text[..at], &text[at + c.len_utf8()..]));
        }
    }
    None
}

fn parse_script(mut script: &str, is_extended: bool, edits: &mut Vec<Edit>) -> Option<()> {
    loop {
        script = script.trim_start_matches([' ', ';', '\n']);
        if script.is_empty() {
            return Some(());
        }
        if let Some(rest) = script.strip_prefix('/') {
            let (pattern, rest) = until(rest, '/')?;
            script = rest.strip_prefix('d')?;
            edits.push(Edit::Delete(expression(pattern, is_extended)?));
            continue;
        }
        let mut chars = script.strip_prefix('s')?.chars();
        let delimiter = chars.next()?;
        let (pattern, rest) = until(chars.as_str(), delimiter)?;
        let (new, rest) = until(rest, delimiter)?;
        script = rest.strip_prefix('g').unwrap_or(rest);
        edits.push(Edit::Replace {
            pattern: expression(pattern, is_extended).filter(|_| !unknown::is_in(pattern))?,
            new: replacement(new),
            count: usize::from(script.len() == rest.len()),
        });
    }
}

impl Command {
    /// Returns `None` for any other use of sed.
    pub fn parse(arguments: &[Setting]) -> Option<Command> {
        let mut scripts = Vec::new();
        let mut paths = Vec::new();
        let mut flags = String::new();
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match word.value.expose().strip_prefix('-') {
                Some("e") => scripts.push(words.next()?.clone()),
                Some(own) if own.starts_with('i') => flags.push('i'),
                Some(own) if own.chars().all(|flag| "Eri".contains(flag)) => flags += own,
                Some(_) => return None,
                None => paths.push(word.clone()),
            }
        }
        if scripts.is_empty() && !paths.is_empty() {
            scripts.push(paths.remove(0));
        }
        let mut edits = Vec::new();
        for script in &scripts {
            parse_script(
                script.value.expose(),
                flags.contains(['E', 'r']),
                &mut edits,
            )?;
        }
        Some(Command {
            edits,
            paths,
            is_in_place: flags.contains('i'),
        })
    }

    pub fn apply(&self, mut lines: Vec<Setting>) -> Vec<Setting> {
        for edit in &self.edits {
            match edit {
                Edit::Delete(pattern) => {
                    lines.retain(|line| !pattern.is_match(line.value.expose()))
                }
                Edit::Replace {
                    pattern,
                    new,
                    count,
                } => {
                    for line in &mut lines {
                        let text = line.value.expose();
                        let added_bytes = pattern.find_iter(text).count() * new.len();
                        line.value = if text.len() + added_bytes > VALUE_BYTES_MAX {
                            unknown::mark("$(...)").into()
                        } else {
                            pattern.replacen(text, *count, new).into()
                        };
                    }
                }
            }
        }
        lines.iter().flat_map(Setting::lines).collect()
    }
}
