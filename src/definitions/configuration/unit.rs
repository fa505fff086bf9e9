//! Reads the environment and the command of a systemd service.

use std::sync::LazyLock;

use params::SpecError;
use regex::{Captures, Regex};

use super::shell::{self, Script};
use super::{Setting, Source, Sources, setting};

/// Whether the file is a service's unit, or a drop-in for one.
pub fn is_unit(source: &Source) -> bool {
    source.lines().any(|(_, line)| line == "[Service]")
}

/// Parses a unit and its drop-ins, in any order. The variables are those of `Environment`, then
/// those of each `EnvironmentFile`. The only command is `ExecStart`, without any `sh -c` around it.
/// A specifier such as `%H` is an unknown part; see [`shell`].
pub fn parse(units: &[Source], sources: &mut Sources) -> Result<Script, SpecError> {
    let mut units = Vec::from_iter(units);
    units.sort_by_key(|unit| (unit.name().ends_with(".conf"), unit.name()));
    let mut environment = Vec::new();
    let mut files = Vec::new();
    let mut start = Vec::new();
    for unit in units {
        for (name, words) in directives(unit)? {
            let list = match name {
                "Environment" => &mut environment,
                "EnvironmentFile" => &mut files,
                _ => &mut start,
            };
            if words.is_empty() || name == "ExecStart" {
                list.clear();
            }
            list.extend(words.into_iter().map(|word| (unit, word)));
        }
    }
    let mut variables = Vec::new();
    for (_, word) in environment {
        if let Some((key, value)) = word.value.expose().split_once('=') {
            variables.push(Setting {
                place: word.place,
                ..Setting::new(key, value)
            });
        }
    }
    for (unit, word) in files {
        let path = shell::replace_unknown(word.value.expose(), "%");
        let found = match path.strip_prefix('-') {
            Some(path) => sources.include_if_present(unit, line_of(&word), path)?,
            None => sources.include(unit, line_of(&word), &path)?,
        };
        for file in found {
            variables.extend(shell::parse(&file, &variables)?.variables);
        }
    }
    if let [(_, program), (_, flag), (unit, script), ..] = &start[..]
        && program.value.ends_with("sh")
        && flag.value.ends_with("c")
    {
        // The padding keeps the script on its lines of the unit.
        let text = format!(
            "#!{}{}",
            "\n".repeat(line_of(script) - 1),
            script
                .value
                .expose()
                .replace("$$", "$")
                .replace('\n', " \\\n")
        );
        let mut inner = shell::parse(&Source::new(&unit.path, &text), &variables)?;
        variables.append(&mut inner.variables);
        return Ok(Script {
            variables,
            commands: Vec::from_iter(inner.commands.pop()),
        });
    }
    for variable in &mut variables {
        variable.value = variable.value.expose().replace('\n', " ").into();
    }
    let command = Vec::from_iter(start.iter().flat_map(|(_, word)| expand(word, &variables)));
    Ok(Script {
        variables,
        commands: Vec::from_iter((!command.is_empty()).then_some(command)),
    })
}

fn line_of(word: &Setting) -> usize {
    word.place.as_ref().map_or(1, |place| place.line)
}

/// `$NAME` as a whole word gives any number of words, and `${NAME}` is replaced within its word.
fn expand(word: &Setting, variables: &[Setting]) -> Vec<Setting> {
    static VARIABLE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$\$|\$\{([A-Za-z0-9_]+)\}").expect("a valid pattern"));
    if let Some(name) = word
        .value
        .expose()
        .strip_prefix('$')
        .filter(|name| shell::name_at(name) == *name)
    {
        let Some(variable) = setting::last(variables, name) else {
            return Vec::new();
        };
        let fields = shell_words::split(variable.value.expose())
            .unwrap_or_else(|_| vec![variable.value.expose().to_owned()]);
        return fields
            .into_iter()
            .map(|field| Setting {
                place: variable.place.clone(),
                ..Setting::new("", field)
            })
            .collect();
    }
    let value = VARIABLE.replace_all(word.value.expose(), |found: &Captures<'_>| {
        match found.get(1) {
            Some(name) => setting::value(variables, name.as_str()).map_or_else(
                || shell::unknown(&format!("${}", name.as_str())),
                str::to_owned,
            ),
            None => "$".to_owned(),
        }
    });
    vec![Setting {
        value: value.replace('\n', " ").into(),
        ..word.clone()
    }]
}

/// The directives that configure the server, with their words. A line feed in a word marks a line
/// that was continued within quotes.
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

fn words(unit: &Source, lines: &[(usize, &str)]) -> Result<Vec<Setting>, SpecError> {
    let service = unit.name().strip_suffix(".service");
    let mut words = Vec::new();
    let mut word: Option<(usize, String)> = None;
    let mut quote = None;
    for (number, line) in lines {
        let mut chars = line.chars().chain(['\n']).peekable();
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
                    (Some(specifier), _) => *text += &shell::unknown(&format!("%{specifier}")),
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
