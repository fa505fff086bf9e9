//! Tells Patroni's files apart and parses them.

use params::SpecError;
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::super::files::Files;
use super::super::member::{self, Member};
use super::super::product::Collected;
use super::super::program::Program;
use super::super::reader::{COPY_RUNNING, Reader};
use super::super::shell::Shell;
use super::super::{NoteKind, Setting, Source, nested, passwords, setting, unit};
use super::{
    AUTO_FILE, BASE_FILE, HBA_FILE, STORED, dcs, environment, names, nest, postgresql_files,
};

/// The file in the data directory in which every member keeps the dynamic configuration.
pub const DYNAMIC_FILE: &str = "patroni.dynamic.json";
/// Keys that have an effect only at the top of the dynamic configuration.
pub const DYNAMIC_KEYS: &[&str] = &[
    "ttl",
    "loop_wait",
    "retry_timeout",
    "maximum_lag_on_failover",
    "synchronous_mode",
    "synchronous_mode_strict",
    "synchronous_node_count",
    "failsafe_mode",
];
const LOCAL_KEYS: &[&str] = &["scope", "restapi", "bootstrap"];

/// The top-level keys, also of a file that is not valid YAML.
fn top_keys(source: &Source) -> Vec<String> {
    match nested::parse(source) {
        Ok(settings) => settings
            .iter()
            .filter_map(|it| names(&it.key).into_iter().next())
            .collect(),
        Err(_) => source
            .text
            .expose()
            .lines()
            .filter_map(|line| Some(line.split_once(':')?.0.trim_end().to_owned()))
            .collect(),
    }
}

fn count(keys: &[String], wanted: &[&str]) -> usize {
    wanted
        .iter()
        .filter(|name| keys.iter().any(|key| key == *name))
        .count()
}

pub fn is_local(source: &Source) -> bool {
    let keys = top_keys(source);
    // The variables `PATRONI_*` may supply everything but the first dynamic configuration.
    let has_initial = count(&keys, &["bootstrap"]) == 1 && source.text.contains("dcs:");
    !source.is_script()
        && (has_initial || count(&keys, LOCAL_KEYS) + count(&keys, &["postgresql"]) >= 2)
}

pub fn is_dynamic(source: &Source) -> bool {
    let keys = top_keys(source);
    source.name() == DYNAMIC_FILE
        || (count(&keys, LOCAL_KEYS) == 0
            && count(&keys, DYNAMIC_KEYS) + count(&keys, &["postgresql"]) >= 2)
}

/// Whether the file is a part of a configuration directory, whose files Patroni merges.
fn is_fragment(source: &Source) -> bool {
    let others = [
        "name",
        "namespace",
        "postgresql",
        "tags",
        "watchdog",
        "log",
        "ctl",
    ];
    let known = [LOCAL_KEYS, dcs::SECTIONS, &others].concat();
    source.has_ending(&[".yml", ".yaml"])
        && top_keys(source)
            .iter()
            .all(|key| known.contains(&key.as_str()))
}

/// The first of `settings` that `others` do not have with the same value.
pub fn difference<'a>(settings: &'a [Setting], others: &[Setting]) -> Option<&'a Setting> {
    settings
        .iter()
        .find(|it| setting::value(others, &it.key) != Some(it.value.expose()))
}

/// The dynamic configuration among the collected files. All that have one must agree.
fn collected_dynamic<'a>(collected: &mut Collected<'a>) -> Result<Option<&'a Source>, SpecError> {
    let mut stored: Option<(&Source, Vec<Setting>)> = None;
    for file in collected.files.iter().filter(|file| is_dynamic(file)) {
        collected.sources.record(file);
        let own = nested::parse(file)?;
        let (first, known) = stored.get_or_insert((file, own.clone()));
        if let Some(it) = difference(&own, known).or(difference(known, &own)) {
            let message = format!(
                "{} and {} are different dynamic configurations",
                first.path.display(),
                file.path.display()
            );
            return Err(it
                .error(message)
                .help("pass only the current output of `patronictl show-config`"));
        }
    }
    Ok(stored.map(|(file, _)| file))
}

/// The variables that the units and environment files `nearby` give a member.
fn collected_environment(
    nearby: &[Source],
    collected: &mut Collected<'_>,
) -> Result<Vec<Setting>, SpecError> {
    let mut variables = Vec::new();
    for unit in unit::find(nearby, |file| {
        file.text.contains("bin/patroni") || file.text.contains("PATRONI_")
    }) {
        let start = unit.start(&Files::given(Vec::new()), &[], collected.sources)?;
        variables.extend(start.environment);
        collected.notes.extend(start.notes);
    }
    let is_for_patroni =
        |file: &&Source| file.has_ending(&["env"]) && file.text.contains("PATRONI_");
    for file in nearby.iter().filter(is_for_patroni) {
        if variables
            .iter()
            .flat_map(|it| &it.place)
            .all(|place| place.file != file.path)
        {
            let mut shell = Shell::new(Files::given(Vec::new()), collected.sources);
            shell.read(file)?;
            variables.extend(shell.assignments);
        }
    }
    Ok(variables)
}

/// One member for each file with a name. A file without one adds to the members that are closest to it.
pub fn members(collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
    let dynamic = collected_dynamic(collected)?;
    let is_part = |file: &&Source| !is_dynamic(file) && (is_local(file) || is_fragment(file));
    let parts = Vec::from_iter(collected.files.iter().filter(is_part).cloned());
    if let (Some(file), []) = (dynamic, &parts[..]) {
        return Err(file
            .error(0, "this is only the dynamic configuration")
            .help("also pass the patroni.yml of one member, or of all"));
    }
    let mut mains = Vec::new();
    for key in ["name", "postgresql.connect_address"] {
        for file in parts
            .iter()
            .filter(|_| mains.is_empty())
            .collect::<Vec<_>>()
        {
            if setting::last(&nested::parse(file)?, key).is_some() {
                mains.push(file);
            }
        }
    }
    if mains.is_empty() {
        mains.extend(parts.first());
    }
    let mut members = Vec::new();
    for main in &mains {
        let mut own = member::closest_to(main, &mains, &parts);
        own.retain(|file| is_same(file, main) || !mains.iter().any(|other| is_same(file, other)));
        let mut arguments = vec![Setting::new("", "patroni")];
        arguments.extend(own.iter().map(member::word_for));
        let nearby = member::closest_to(main, &mains, collected.files);
        own.extend(
            nearby
                .iter()
                .filter(|file| postgresql_files::NAMES.contains(&file.name()))
                .cloned(),
        );
        own.extend(dynamic.map(|file| file.clone().at(DYNAMIC_FILE)));
        members.push(Member {
            environment: collected_environment(&nearby, collected)?,
            ..Member::new(Program::Patroni, arguments, Files::given(own))
        });
    }
    Ok(members)
}

fn is_same(one: &Source, other: &Source) -> bool {
    (&one.path, &one.seen_as) == (&other.path, &other.seen_as)
}

/// Adds a later file as Patroni does: null removes a key, and a list replaces a list.
fn merge(settings: &mut Vec<Setting>, later: Vec<Setting>) {
    let is_null = |setting: &Setting| setting.value.is_empty() && !setting.quoted;
    let earlier_count = settings.len();
    for new in &later {
        let list = new.key.split_once('[').map(|(list, _)| list);
        let replaced = list.or((is_null(new) || new.value == "[]").then_some(&new.key));
        settings.retain(|old| match replaced {
            Some(key) => !old.is_under(key),
            None => !old
                .key
                .strip_prefix(&new.key)
                .is_some_and(|rest| rest.starts_with('[')),
        });
    }
    settings.extend(
        later
            .into_iter()
            .filter(|new| earlier_count == 0 || !is_null(new)),
    );
}

/// The member's file, or the files of its directory in their order.
fn local_settings(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let member = reader.member;
    let mut files = Vec::new();
    for path in member.arguments[1..]
        .iter()
        .filter(|word| !word.value.starts_with("-"))
    {
        let mut found = reader.open_all(path, path.value.expose())?;
        if found.is_empty() {
            found = reader.open_all(path, &format!("{}/*.y*ml", path.value.expose()))?;
        }
        if found.is_empty() {
            found.push(reader.open(path)?);
        }
        files.extend(found);
    }
    if files.is_empty() {
        files.extend(
            setting::last(&member.environment, "PATRONI_CONFIGURATION").map(Source::within),
        );
    }
    let mut settings = Vec::new();
    for file in &files {
        merge(&mut settings, nested::parse(file)?);
    }
    merge(&mut settings, environment::settings(&member.environment));
    if settings.is_empty() {
        return Err(member.arguments[0]
            .error(
                "this Patroni has neither a file nor variables of its own, so its image makes them",
            )
            .help(COPY_RUNNING));
    }
    Ok(settings)
}

pub fn read(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let mut settings = local_settings(reader)?;
    // Patroni ignores these keys in a member's file.
    settings.retain(|it| {
        ![STORED, HBA_FILE, BASE_FILE, AUTO_FILE]
            .iter()
            .any(|key| it.is_under(key))
    });
    // A server that is known to read this very file takes such a value literally.
    if !reader.member.files.are_complete() {
        check_rendered(&settings)?;
    }
    let data_dir = setting::value(&settings, "postgresql.data_dir").unwrap_or_default();
    let member = reader.member;
    let mut dynamic = member
        .running
        .as_ref()
        .and_then(|server| super::running::ask(&settings, &**server, reader));
    if dynamic.is_none() {
        dynamic = reader.open_in(data_dir, DYNAMIC_FILE)?;
    }
    if dynamic.is_none() && member.running.is_some() {
        reader.note_unanswered("the dynamic configuration");
    }
    if let Some(file) = dynamic {
        let name = file.path.file_name().unwrap_or_default().display();
        if file.lines().next().is_none() {
            reader.note(NoteKind::Unresolved, format!("{name} is empty, so the dynamic configuration is unknown. Pass the output of `patronictl show-config` instead."));
        } else {
            reader.note(NoteKind::Replaced, format!("{name} takes the place of bootstrap.dcs, which Patroni reads only when it creates a cluster."));
            settings.push(Setting::new(STORED, "{}"));
            settings.extend(nest(nested::parse(&file)?, STORED));
        }
    }
    leave_out_unknown_sections(&mut settings, reader);
    settings.extend(postgresql_files::read(reader, &settings)?);
    Ok(settings)
}

/// A section of `postgresql` may override others, as `parameters_primary` does, and may have commands.
fn leave_out_unknown_sections(settings: &mut Vec<Setting>, reader: &mut Reader<'_>) {
    const KNOWN: &[&str] = &[
        "authentication",
        "basebackup",
        "bin_name",
        "callbacks",
        "create_replica_method",
        "create_replica_methods",
        "parameters",
        "pg_hba",
        "pg_ident",
        "pg_rewind",
        "recovery_conf",
        "replication",
        "rewind",
        "superuser",
    ];
    static SECTION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(?:dcs\.|bootstrap\.dcs\.)?postgresql\.([^.\[]+)[.\[]")
            .expect("a valid pattern")
    });
    let section_of = |setting: &Setting| Some(SECTION.captures(&setting.key)?[1].to_owned());
    let mut unknown = BTreeSet::from_iter(settings.iter().filter_map(section_of));
    // The section of a method that creates replicas is named by the user.
    unknown.retain(|name| {
        let is_its_command = |it: &Setting| it.key.ends_with(&format!("postgresql.{name}.command"));
        let names_it =
            |it: &Setting| it.key.contains("create_replica_method") && it.value == name.as_str();
        !KNOWN.contains(&name.as_str())
            && !settings.iter().any(|it| is_its_command(it) || names_it(it))
    });
    settings.retain(|setting| section_of(setting).is_none_or(|name| !unknown.contains(&name)));
    for name in unknown {
        reader.note(NoteKind::Unresolved, format!("The copy lacks postgresql.{name}, which schism does not know, and which may override other settings. To test those, move them to `parameters` or `pg_hba` in a copy of the file."));
    }
}

/// Refuses a template for `envsubst`. Commands and passwords may contain the same characters.
fn check_rendered(settings: &[Setting]) -> Result<(), SpecError> {
    let is_variable = |it: &&Setting| {
        it.value.starts_with("${")
            && !it.key.contains("command")
            && !passwords::is_secret_key(&it.key)
    };
    settings.iter().find(is_variable).map_or(Ok(()), |it| {
        Err(it
            .error("Patroni does not expand variables, so this is an unrendered template")
            .help("pass the rendered file from one of the servers"))
    })
}
