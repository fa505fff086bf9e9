//! Reads the options of the JVM from `java.env`, other environment files and systemd units.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::files;
use crate::definitions::configuration::product::Parsed;
use crate::definitions::configuration::{Note, NoteKind, Setting, Source, Sources, shell, unit};

/// The variables that the start scripts of Apache, Debian and Kafka pass on. A later one wins.
const VARIABLES: &[&str] = &[
    "JAVA_TOOL_OPTIONS",
    "JAVA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];

pub fn is_option(key: &str) -> bool {
    key.starts_with('-')
}

pub fn word(key: &str, value: &str) -> String {
    match value {
        "" => key.to_owned(),
        _ => format!("{key}={value}"),
    }
}

/// The name of an option. The rest of its key, such as the path in `-javaagent:PATH`, is a value.
pub fn shown_option(key: &str) -> String {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(-D[\w.-]+|-XX:[+-]?\w+|-X(m[snx]|ss)[0-9]+[kmgKMG]?$|-X[a-z]+|--[a-z-]+|-(javaagent|agentlib|agentpath|server|verbose|cp|classpath|ea)\b)").expect("a valid pattern")
    });
    match NAME.find(key) {
        Some(name) if name.end() == key.len() => key.to_owned(),
        Some(name) => format!("{}...", name.as_str()),
        None => "-...".to_owned(),
    }
}

/// Splits a list of options at its spaces, except within quotes. A word of a quoted command, such as
/// `-uadmin:password`, is a value and must not pass for the name of an option.
fn split_options(list: &str) -> impl Iterator<Item = &str> {
    static OPTION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"(?:'[^']*'|"[^"]*"|\S)+"#).expect("a valid pattern"));
    OPTION.find_iter(list).map(|option| option.as_str())
}

fn is_environment(file: &Source) -> bool {
    // ZooKeeper's own scripts, such as zkServer.sh, only pass the variables on.
    let is_stock = file.name().starts_with("zk") && file.text.contains("ZOOBIN");
    let is_document = [".yml", ".yaml", ".xml", ".cmd", ".txt"]
        .iter()
        .any(|end| file.name().ends_with(end));
    (file.named || !is_stock)
        && !is_document
        && !files::is_main(file)
        && VARIABLES.iter().any(|name| file.text.contains(name))
}

pub fn read(sources: &mut Sources, parsed: &mut Parsed) -> Result<(), SpecError> {
    let (mut units, others): (Vec<_>, Vec<_>) =
        sources.files().into_iter().partition(unit::is_unit);
    // The unit of a Kafka broker sets the same variables.
    units.retain(|it| {
        let mut commands = it
            .lines()
            .filter(|(_, line)| line.starts_with("ExecStart="));
        commands.all(|(_, line)| !line.contains("kafka-server-start"))
    });
    let mut script = unit::parse(&units, sources)?;
    let mut lists = script.commands.concat();
    lists.retain(|word| {
        ["-D", "-X", "-javaagent"]
            .iter()
            .any(|start| word.value.starts_with(start))
    });
    for file in others.iter().filter(|it| is_environment(it)) {
        if script
            .variables
            .iter()
            .flat_map(|it| &it.place)
            .all(|place| place.file != file.path)
        {
            script
                .variables
                .extend(shell::parse(file, &script.variables)?.variables);
        }
    }
    for name in VARIABLES {
        let assignments = Vec::from_iter(script.variables.iter().filter(|it| it.key == *name));
        // An unknown part may stand for the previous value, whose options must not get lost.
        let known = assignments
            .iter()
            .rposition(|it| shell::first_unknown(it.value.expose()).is_none());
        lists.extend(assignments[known.unwrap_or(0)..].iter().copied().cloned());
    }
    for list in &lists {
        for word in split_options(list.value.expose()) {
            if is_option(word) {
                let option = locate(word, list, &script.variables, sources);
                parsed.settings.retain(|other| *other != option);
                parsed.settings.push(option);
            } else if let (Some(_), Some(place)) = (shell::first_unknown(word), &list.place) {
                parsed.notes.push(Note::new(NoteKind::Warning, format!(
                    "The copy lacks the options in {} ({place}) that depend on a condition, a command or a variable of the server's host.", list.key
                )));
            }
        }
    }
    Ok(())
}

/// The setting for a word of `list`, on the line that spells it out.
fn locate(word: &str, list: &Setting, variables: &[Setting], sources: &Sources) -> Setting {
    let (key, value) = word.split_once('=').unwrap_or((word, ""));
    let origins = [list]
        .into_iter()
        .chain(variables.iter().rev())
        .filter(|it| it.value.contains(word));
    let place = origins.flat_map(|it| &it.place).find_map(|place| {
        let source = sources.get(&place.file)?;
        let (line, _) = source.lines().find(|(line, text)| {
            (place.line..=place.last_line).contains(line) && text.contains(key)
        })?;
        Some(source.place(line, line))
    });
    Setting {
        place: place.or_else(|| list.place.clone()),
        ..Setting::new(key, value)
    }
}
