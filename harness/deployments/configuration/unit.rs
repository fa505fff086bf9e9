//! Reads the environment and the command of a systemd service.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::{Captures, Regex};

use super::files::Files;
use super::limits::VALUE_BYTES_MAX;
use super::setting::{self, Setting};
use super::shell::{self, Invocation, Shell};
use super::source::Source;
use super::sources::Sources;
use super::system_copy::{Note, NoteKind};
use super::unknown;

/// Whether the file is a service's unit, or a drop-in for one.
pub fn is_unit(source: &Source) -> bool {
    !source.is_script() && source.lines().any(|(_, line)| line == "[Service]")
}

/// A service's unit and its drop-ins, in the order in which systemd reads them. Either may be missing.
#[derive(Clone)]
pub struct Unit {
    pub parts: Vec<Source>,
}

/// What a unit starts.
#[derive(Default)]
pub struct Start {
    pub environment: Vec<Setting>,
    /// The commands that `ExecStart` leads to, through any script.
    pub invocations: Vec<Invocation>,
    pub notes: Vec<Note>,
}

/// The name of the unit whose directory of drop-ins has this file.
fn owner_of(drop_in: &Source) -> Option<&str> {
    let dir = drop_in.seen_as.as_ref().unwrap_or(&drop_in.path).parent()?;
    let name = dir.file_name()?.to_str()?.strip_suffix(".d")?;
    name.ends_with(".service").then_some(name)
}

pub fn is_beside_or_below(file: &Source, other: &Source) -> bool {
    file.path
        .starts_with(other.path.parent().unwrap_or(Path::new("")))
}

/// The units among these files that belong to a product. `is_own` decides that for one file.
pub fn find(files: &[Source], is_own: impl Fn(&Source) -> bool) -> Vec<Unit> {
    let units = files.iter().filter(|file| is_unit(file));
    let (mut drop_ins, services): (Vec<_>, Vec<_>) =
        units.partition(|unit| unit.has_ending(&[".conf"]));
    drop_ins.sort_by_key(|drop_in| drop_in.name());
    let own = Vec::from_iter(services.into_iter().filter(|service| is_own(service)));
    let mut found = Vec::new();
    for service in &own {
        let namesakes = own
            .iter()
            .filter(|other| other.name() == service.name())
            .count();
        let applies = |drop_in: &&&Source| match owner_of(drop_in) {
            Some(owner) => {
                owner == service.name() && (namesakes == 1 || is_beside_or_below(drop_in, service))
            }
            None => own.len() == 1 || is_beside_or_below(drop_in, service),
        };
        let parts = [service].into_iter().chain(drop_ins.iter().filter(applies));
        found.push(Unit {
            parts: parts.map(|part| (*part).clone()).collect(),
        });
    }
    if own.is_empty() {
        // The unit itself is usually that of a package, which nobody thinks of passing.
        drop_ins.sort_by_key(|drop_in| drop_in.path.parent());
        for group in drop_ins.chunk_by(|one, next| one.path.parent() == next.path.parent()) {
            if group.iter().any(|drop_in| is_own(drop_in)) {
                found.push(Unit {
                    parts: group.iter().map(|part| (*part).clone()).collect(),
                });
            }
        }
    }
    found
}

impl Unit {
    /// The words of a directive's last value, or of all that it accumulates.
    fn words_of(&self, wanted: &str) -> Result<Vec<Setting>, SpecError> {
        let mut all = Vec::new();
        for part in &self.parts {
            for (_, words) in directives(part)?
                .into_iter()
                .filter(|(name, _)| *name == wanted)
            {
                if words.is_empty() || wanted == "ExecStart" {
                    all.clear();
                }
                all.extend(words);
            }
        }
        Ok(all)
    }

    /// The path of each `EnvironmentFile`. That of an optional one begins with `-`.
    pub fn environment_files(&self) -> Result<Vec<Setting>, SpecError> {
        self.words_of("EnvironmentFile")
    }

    /// Follows the unit. The files `instead` take the place of those of its `EnvironmentFile` lines that are not found.
    pub fn start(
        &self,
        files: &Files,
        instead: &[Source],
        sources: &mut Sources,
    ) -> Result<Start, SpecError> {
        let mut start = Start::default();
        for part in &self.parts {
            sources.record(part);
        }
        start.environment.extend(
            self.words_of("Environment")?
                .iter()
                .filter_map(Setting::as_assignment),
        );
        let mut spare = instead.len();
        let mut all = Vec::new();
        for word in self.environment_files()? {
            let written = unknown::replace(word.value.expose(), "%");
            let path = written.trim_start_matches('-');
            let place = word.place.clone().unwrap_or_default();
            let mut found = files.find(path, &place.file, sources)?;
            let is_given = |file: &Source| instead.iter().any(|own| own.path == file.path);
            if found.is_empty() && spare > 0 || found.iter().any(is_given) {
                spare = spare.saturating_sub(1);
            } else if found.is_empty() && written.starts_with('-') {
                start.notes.push(Note::new(NoteKind::Unresolved, format!("The unit reads {path} if it exists ({place}), and that file was not given. Copy it from the server, or create it empty if the server has none.")));
            } else if found.is_empty() {
                return Err(word.error(format!("`{path}` is not among the given files")).help("copy it from the server into the directory of the unit, or remove the line"));
            }
            found.retain(|file| !is_given(file));
            all.extend(found);
        }
        for file in all.iter().chain(instead) {
            file.check_rendered()?;
            sources.record(file);
            start
                .environment
                .extend(environment_file(file, &mut start.notes));
        }
        let mut command = Vec::new();
        for word in self.words_of("ExecStart")? {
            command.extend(expand(&word, &start.environment)?);
        }
        if let Some(program) = command.first_mut() {
            program.value = program
                .value
                .expose()
                .trim_start_matches(['-', '+', '!', ':'])
                .into();
        }
        let mut shell = Shell::new(files.clone(), sources);
        shell.export(&start.environment);
        shell.execute(&command)?;
        start.invocations = shell.invocations;
        Ok(start)
    }
}

/// Reads an `EnvironmentFile`, which is no script: nothing is expanded, and a quote or a `#` within a value is text.
fn environment_file(file: &Source, notes: &mut Vec<Note>) -> Vec<Setting> {
    let mut variables = Vec::new();
    let mut rest = file.text.expose();
    let mut line = 1;
    while !rest.is_empty() {
        let first_line = rest.split('\n').next().unwrap_or_default();
        let assignment = first_line
            .split_once('=')
            .filter(|_| !first_line.trim_start().starts_with(['#', ';']));
        let Some((name, _)) = assignment else {
            rest = rest.get(first_line.len() + 1..).unwrap_or_default();
            line += 1;
            continue;
        };
        let (value, after) = environment_value(&rest[name.len() + 1..]);
        let last_line = line + rest[..rest.len() - after.len()].matches('\n').count();
        let name = name.trim();
        let place = file.place(line, last_line);
        if name == shell::name_at(name) {
            if value.contains(" #") {
                notes.push(Note::new(NoteKind::Warning, format!("For systemd, what looks like a comment after {name} ({place}) is a part of its value.")));
            }
            variables.push(Setting::new(name, value).at(place));
        } else if let Some(exported) = name.strip_prefix("export ") {
            let exported = shell::name_at(exported.trim());
            notes.push(Note::new(NoteKind::Warning, format!("systemd ignores `export {exported}` ({place}), and so does the copy. Remove the word `export`.")));
        }
        rest = after.get(1..).unwrap_or_default();
        line = last_line + 1;
    }
    variables
}

/// The value at the start of a text, and the rest from the line feed that ends it.
fn environment_value(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut quote = None;
    // Quotes count only at the start of the value, or after other quotes.
    let mut is_plain = false;
    let mut kept_bytes = 0;
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (None, '\n') => {
                value.truncate(kept_bytes);
                return (value, &text[at..]);
            }
            (Some(open), _) if open == c => quote = None,
            (None, '"' | '\'') if !is_plain => quote = Some(c),
            (None, ' ' | '\t') if !is_plain => {}
            (None | Some('"'), '\\') => match chars.next() {
                None | Some((_, '\n')) => {}
                Some((_, next)) if quote.is_none() || "\"\\$`".contains(next) => value.push(next),
                Some((_, next)) => value.extend(['\\', next]),
            },
            _ => {
                is_plain |= quote.is_none();
                value.push(c);
            }
        }
        if quote.is_some() || !c.is_whitespace() {
            kept_bytes = value.len();
        }
    }
    value.truncate(kept_bytes);
    (value, "")
}

/// `$NAME` as a whole word gives any number of words, and `${NAME}` is replaced within its word.
fn expand(word: &Setting, variables: &[Setting]) -> Result<Vec<Setting>, SpecError> {
    static VARIABLE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$\$|\$\{([A-Za-z0-9_]+)\}").expect("a valid pattern"));
    let text = word.value.expose();
    if let Some(name) = text
        .strip_prefix('$')
        .filter(|name| shell::name_at(name) == *name)
    {
        let Some(variable) = setting::last(variables, name) else {
            return Ok(Vec::new());
        };
        let value = variable.value.expose();
        let fields = shell_words::split(value).unwrap_or_else(|_| vec![value.to_owned()]);
        let as_word = |field| Setting {
            key: String::new(),
            ..variable.with_value(field)
        };
        return Ok(fields.into_iter().map(as_word).collect());
    }
    let mut bytes = 0;
    let value = VARIABLE.replace_all(text, |found: &Captures<'_>| {
        let Some(name) = found.get(1).map(|name| name.as_str()) else {
            return "$".to_owned();
        };
        match setting::value(variables, name) {
            _ if bytes > VALUE_BYTES_MAX => String::new(),
            Some(value) => {
                bytes += value.len();
                value.to_owned()
            }
            None => unknown::mark(&format!("${name}")),
        }
    });
    if bytes > VALUE_BYTES_MAX {
        return Err(word
            .error("the value is longer than 64 KiB")
            .help("check its variables"));
    }
    Ok(vec![word.with_value(value)])
}

/// The directives that configure the server, with their words.
fn directives(unit: &Source) -> Result<Vec<(&str, Vec<Setting>)>, SpecError> {
    let mut directives = Vec::new();
    let mut lines = unit.lines().filter(|(_, line)| !line.starts_with(';'));
    let mut section = "";
    while let Some((number, line)) = lines.next() {
        if line.starts_with('[') {
            section = line;
        }
        let (name, value) = line.split_once('=').unwrap_or_default();
        let mut parts = vec![(number, value)];
        while let Some((_, last)) = parts.last_mut()
            && let Some(text) = last.strip_suffix('\\')
        {
            *last = text.trim_end_matches('\\');
            parts.extend(lines.next());
        }
        let name = name.trim();
        if section == "[Service]" && matches!(name, "Environment" | "EnvironmentFile" | "ExecStart")
        {
            directives.push((name, words(unit, &parts)?));
        }
    }
    Ok(directives)
}

/// A specifier such as `%H` is an unknown part.
fn words(unit: &Source, lines: &[(usize, &str)]) -> Result<Vec<Setting>, SpecError> {
    let service = owner_of(unit)
        .unwrap_or(unit.name())
        .strip_suffix(".service");
    let mut words = Vec::new();
    let mut word: Option<(usize, String)> = None;
    let mut quote = None;
    for (number, line) in lines {
        let mut chars = line.chars().chain([' ']).peekable();
        while let Some(c) = chars.next() {
            if c.is_whitespace() && quote.is_none() {
                words
                    .extend(word.take().map(|(first, text)| {
                        Setting::new("", text).at(unit.place(first, *number))
                    }));
                continue;
            }
            let (_, text) = word.get_or_insert((*number, String::new()));
            match c {
                _ if quote == Some(c) => quote = None,
                '"' | '\'' if quote.is_none() => quote = Some(c),
                '\\' => text.extend(chars.next()),
                '%' => match (
                    chars.next_if(|c| c.is_ascii_alphabetic() || *c == '%'),
                    service,
                ) {
                    (None | Some('%'), _) => text.push('%'),
                    (Some('p' | 'N'), Some(service)) => *text += service.trim_end_matches('@'),
                    (Some(specifier), _) => *text += &unknown::mark(&format!("%{specifier}")),
                },
                _ => text.push(c),
            }
        }
    }
    match word {
        Some((line, _)) => Err(unit
            .error(line, "the closing quote is missing")
            .help("check that the file is complete")),
        None => Ok(words),
    }
}
