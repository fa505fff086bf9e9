//! Reads a member's variables, flags and file with etcd's own precedence.

use std::collections::BTreeSet;

use params::SpecError;

use super::super::reader::Reader;
use super::super::{NoteKind, Place, Setting, nested, unknown};
use super::member::{Member, Syntax};

const RUNTIME_VARIABLES: &[&str] = &["GOMAXPROCS", "GOGC", "GOMEMLIMIT", "GODEBUG"];

pub fn settings(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let mut member = Member {
        settings: as_started(reader)?,
        ..Member::default()
    };
    if let Some(server) = &reader.member.running {
        super::running::update(&mut member, &**server, reader);
    }
    Ok(member.settings)
}

fn as_started(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let mut member = Member {
        settings: variables(reader),
        ..Member::default()
    };
    member
        .settings
        .extend(flags(&reader.member.arguments[1..])?);
    let Some(path) = member.get("config-file") else {
        return Ok(member.settings);
    };
    let keys = member.settings.iter().map(|setting| setting.key.as_str());
    let ignored = Vec::from_iter(
        keys.filter(|key| super::flag_name(key) != "config-file" && !key.starts_with("GO")),
    );
    if !ignored.is_empty() {
        reader.note(
            NoteKind::Warning,
            format!(
                "Because of {}, etcd ignores {}.",
                path.key,
                ignored.join(", ")
            ),
        );
    }
    nested::parse(&reader.open(path)?)
}

fn variables(reader: &mut Reader<'_>) -> Vec<Setting> {
    let is_setting = |variable: &Setting| {
        if RUNTIME_VARIABLES.contains(&&*variable.key) {
            return !unknown::is_in(variable.value.expose());
        }
        // An installer has `ETCD_VERSION`, which the server would take for its flag `--version`.
        Syntax::of(&variable.key) == Syntax::Variable
            && !variable.key.starts_with("GO")
            && variable.key != "ETCD_VERSION"
            && !variable.value.expose().trim_start().starts_with("--")
    };
    let (settings, others): (Vec<_>, Vec<_>) = reader
        .member
        .environment
        .iter()
        .cloned()
        .partition(is_setting);
    let names = Vec::from_iter(BTreeSet::from_iter(
        others.into_iter().map(|variable| variable.key),
    ));
    // A container or a running process has many variables that the user never wrote.
    if !names.is_empty() && !reader.member.files.are_complete() {
        reader.note(
            NoteKind::LeftOut,
            format!(
                "Variables that are not settings of the server: {}.",
                names.join(", ")
            ),
        );
    }
    settings
}

/// Pairs each flag with its value. A flag without one is a switch.
fn flags(words: &[Setting]) -> Result<Vec<Setting>, SpecError> {
    let mut words = words.iter().peekable();
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        if !word.value.starts_with("-") {
            unknown::refuse(word)?;
            return Err(word
                .error("expected a flag of etcd")
                .help("write `--name=value`, and quote a value that has spaces"));
        }
        let is_value =
            |next: &&Setting| !next.value.starts_with("-") || next.value.parse::<i64>().is_ok();
        let (key, value, last) = match word.value.expose().split_once('=') {
            Some((key, value)) => (key, value, word),
            None => match words.next_if(is_value) {
                Some(next) if next.value == "true" || next.value == "false" => {
                    let key = word.value.expose();
                    return Err(word
                        .error(format!(
                            "etcd does not start with a separate value after the switch {key}"
                        ))
                        .help(format!("write `{key}={}`", next.value.expose())));
                }
                Some(next) => (word.value.expose(), next.value.expose(), next),
                None => (word.value.expose(), "true", word),
            },
        };
        let place = match (word.place.clone(), &last.place) {
            (Some(first), Some(last)) if first.file == last.file => Some(Place {
                last_line: last.last_line.max(first.last_line),
                ..first
            }),
            (first, _) => first,
        };
        flags.push(Setting {
            place,
            ..Setting::new(key, value)
        });
    }
    Ok(flags)
}
