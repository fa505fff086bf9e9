//! Reads the options of the JVM from `java.env`, other environment files and systemd units.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::files;
use crate::configuration::files::Files;
use crate::configuration::product::Collected;
use crate::configuration::reader::Reader;
use crate::configuration::shell::Shell;
use crate::configuration::{NoteKind, Setting, Source, Sources, unit, unknown};

/// The variables that the JVM itself reads.
const OWN_VARIABLES: &[&str] = &["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];
/// The variables that the start scripts of Apache, Debian and Kafka pass on. A later one wins.
const SCRIPTS_VARIABLES: &[&str] = &[
    "JAVA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];
/// The files beside `zoo.cfg` that `zkServer.sh` reads, in its order.
pub const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];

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
        && !unit::is_unit(file)
        && !SCRIPTS.contains(&file.name())
        && OWN_VARIABLES
            .iter()
            .chain(SCRIPTS_VARIABLES)
            .any(|name| file.text.contains(name))
}

fn is_for_jvm(word: &Setting) -> bool {
    ["-D", "-X", "-javaagent"]
        .iter()
        .any(|start| word.value.starts_with(start))
}

/// The options in the command of a server's unit, and the variables of that unit and of the other files `nearby`.
pub fn collected(
    nearby: &[Source],
    collected: &mut Collected<'_>,
) -> Result<(Vec<Setting>, Vec<Setting>), SpecError> {
    static COMMAND: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(
            r"(?i)zkServer|zookeeper-server-start|QuorumPeerMain|ZOOMAIN|(start|run)[\w-]*z(oo)?k",
        )
        .expect("a valid pattern")
    });
    // The units of a Kafka broker and of an exporter have the same variables.
    let is_own = |file: &Source| {
        let has_command = file.lines().any(|(_, line)| line.starts_with("ExecStart="));
        !has_command || COMMAND.is_match(file.text.expose())
    };
    let mut options = Vec::new();
    let mut variables = Vec::new();
    for unit in unit::find(nearby, is_own) {
        let start = unit.start(&Files::given(Vec::new()), &[], collected.sources)?;
        options.extend(
            start
                .invocations
                .into_iter()
                .flat_map(|invocation| invocation.words)
                .filter(is_for_jvm),
        );
        variables.extend(start.environment);
        collected.notes.extend(start.notes);
    }
    for file in nearby.iter().filter(|file| is_environment(file)) {
        if variables
            .iter()
            .flat_map(|it| &it.place)
            .all(|place| place.file != file.path)
        {
            collected.sources.record(file);
            let mut shell = Shell::new(Files::given(Vec::new()), collected.sources);
            shell.export(&variables);
            shell.read(file)?;
            variables.extend(shell.assignments);
        }
    }
    Ok((options, variables))
}

/// The options of a member's JVM. `dir` is that of its `zoo.cfg`.
pub fn read(reader: &mut Reader<'_>, dir: &str) -> Result<Vec<Setting>, SpecError> {
    let member = reader.member;
    let mut variables = member.environment.clone();
    for name in SCRIPTS
        .into_iter()
        .filter(|_| member.launcher() == "zkServer.sh")
    {
        if let Some(file) = reader.open_in(dir, name)? {
            let mut shell = Shell::new(member.files.clone(), reader.sources);
            shell.export(&variables);
            shell.read(&file)?;
            variables.extend(shell.assignments);
        }
    }
    let values_of = |name: &&str| {
        let assignments = Vec::from_iter(variables.iter().filter(|it| it.key == *name).cloned());
        // An unknown part may stand for the previous value, whose options must not get lost.
        let known = assignments
            .iter()
            .rposition(|it| !unknown::is_in(it.value.expose()));
        assignments[known.unwrap_or(0)..].to_vec()
    };
    let mut lists = Vec::from_iter(OWN_VARIABLES.iter().flat_map(values_of));
    lists.extend(
        member
            .arguments
            .iter()
            .filter(|word| is_for_jvm(word))
            .cloned(),
    );
    if member.launcher() != "java" {
        lists.extend(SCRIPTS_VARIABLES.iter().flat_map(values_of));
    }
    let mut options = Vec::new();
    for list in &lists {
        // An argument is one option, even if it has spaces.
        let words = if list.key.is_empty() {
            vec![list.value.expose()]
        } else {
            split_options(list.value.expose()).collect()
        };
        for word in words {
            if is_option(word) {
                let option = locate(word, list, &variables, reader.sources);
                options.retain(|other| *other != option);
                options.push(option);
            } else if let (true, Some(place)) = (unknown::is_in(word), &list.place) {
                reader.note(NoteKind::Unresolved, format!(
                    "The copy lacks the options in {} ({place}) that depend on a condition, a command or a variable of the server's host. Write them out, or copy the running cluster.", list.key
                ));
            }
        }
    }
    Ok(options)
}

/// The setting for a word of `list`, on the line that spells it out.
fn locate(word: &str, list: &Setting, variables: &[Setting], sources: &Sources) -> Setting {
    let (key, value) = word.split_once('=').unwrap_or((word, ""));
    let origins = [list]
        .into_iter()
        .chain(variables.iter().rev())
        .filter(|it| it.value.contains(word));
    let place = origins
        .flat_map(|it| &it.place)
        .filter(|place| !place.is_derived)
        .find_map(|place| {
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
