//! Reads a running Redis or sentinel. Its command line is gone, so the server itself must name its file, and
//! `CONFIG GET` shows what flags and `CONFIG SET` have changed.

use std::collections::{BTreeMap, BTreeSet};

use params::SpecError;

use super::super::fork::VALKEY;
use super::super::program::Program;
use super::super::reader::Reader;
use super::super::running::Running;
use super::super::{Change, NoteKind, Setting, Source};
use super::connection::{Connection, Fields, as_file};
use super::directive::{Directive, File};
use super::{parse, users, words};

/// What `CONFIG GET` reports for a Redis 7.0 without settings.
const DEFAULTS: &str = include_str!("defaults.txt");
/// Where Redis 7.2, 7.4 and 8.8, and Valkey 9.1, report something else.
const LATER_DEFAULTS: &str = include_str!("later_defaults.txt");
/// `CONFIG GET` also reports these under another name.
const ALIASES: [&str; 3] = ["lua-time-limit", "primaryauth", "primaryuser"];
/// The values of these are several words.
const LISTS: [&str; 7] = [
    "bind",
    "save",
    "replicaof",
    "client-output-buffer-limit",
    "oom-score-adj-values",
    "latency-tracking-info-percentiles",
    "shutdown-on-sigterm",
];

/// A sentinel reports these for each group, under the names of their directives.
const OF_GROUP: [&str; 3] = [
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
];

/// A sentinel reports these about itself. Each has its default.
const OF_SENTINEL: [(&str, &str); 6] = [
    ("resolve-hostnames", "no"),
    ("announce-hostnames", "no"),
    ("announce-ip", ""),
    ("announce-port", "0"),
    ("sentinel-user", ""),
    ("sentinel-pass", ""),
];

/// Replication and a failover need these.
const NEEDED_COMMANDS: [&str; 14] = [
    "client",
    "config",
    "exec",
    "info",
    "multi",
    "ping",
    "psync",
    "publish",
    "replconf",
    "replicaof",
    "script",
    "slaveof",
    "subscribe",
    "sync",
];

pub fn settings(server: &dyn Running, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let member = reader.member;
    let Some((connection, info)) = Connection::open(server, reader)? else {
        reader.is_left_out = true;
        return Ok(Vec::new());
    };
    let valkey_version = info.get("valkey_version");
    reader.fork = valkey_version.map(|_| &VALKEY);
    reader.version = valkey_version.or(info.get("redis_version")).cloned();
    // The server rewrites its file, so only its answers can show an edit.
    reader.loaded_s = None;
    let membership = &mut reader.reported.membership;
    membership.listen_on(&member.host, connection.port());
    let ids = ["run_id", "master_replid"].map(|key| info.get(key).cloned());
    membership.ties.extend(ids.into_iter().flatten());
    let mut settings = Vec::new();
    if let Some(path) = info.get("config_file").filter(|path| !path.is_empty()) {
        let file = reader.open(&member.arguments[0].with_value(path))?;
        settings = parse::read(reader, &file)?;
    }
    if member.program == Program::Sentinel {
        update_groups(&mut settings, &connection, reader)?;
        update_sentinel(&mut settings, &connection, reader)?;
        return Ok(settings);
    }
    if let Some((host, port)) = address_in(&info, "master_host", "master_port") {
        (reader.reported.membership).tie_to_address(&member.host, host, port);
    }
    let file = as_file(reader, settings.clone());
    let renamed = file.value_for("rename-command", "CONFIG");
    let reported = connection.ask(&[renamed.unwrap_or("CONFIG"), "GET", "*"]);
    update(&mut settings, &reported, reader)?;
    compare_commands(&file, &connection, reader);
    let acl = file.value_for("rename-command", "ACL").unwrap_or("ACL");
    let users = connection.ask(&[acl, "LIST"]);
    // Only a server that has users has this setting, and nobody can change them if the command is disabled.
    if users.is_empty() && !acl.is_empty() && reported.iter().any(|name| name == "aclfile") {
        reader.note(NoteKind::Unresolved, "A server does not list its users, which may have changed since it started. Let the user that schism logs in as run ACL LIST.");
    } else if !users.is_empty() {
        let password = reported
            .as_chunks()
            .0
            .iter()
            .find(|[name, _]| name == "requirepass");
        users::compare(
            &file,
            password.map_or("", |[_, value]| value),
            &users,
            reader,
        );
    }
    Ok(settings)
}

/// A flag, or a file that a flag includes, may rename a command, and `CONFIG GET` does not show that.
fn compare_commands(file: &File, connection: &Connection<'_>, reader: &mut Reader<'_>) {
    let command = file.value_for("rename-command", "COMMAND");
    let question = [
        &[command.unwrap_or("COMMAND"), "INFO"][..],
        &NEEDED_COMMANDS,
    ]
    .concat();
    let known = connection.ask(&question);
    if known.is_empty() && reader.main_file.is_some() {
        return;
    }
    let mut missing = NEEDED_COMMANDS.map(str::to_uppercase).to_vec();
    missing.retain(|name| {
        let is_known = known.iter().any(|it| it.eq_ignore_ascii_case(name));
        !is_known && file.value_for("rename-command", name).is_none()
    });
    if !missing.is_empty() {
        reader.note(NoteKind::Unresolved, format!("A server does not list {}, which its flags may rename. Pass the servers' files instead.", missing.join(", ")));
    }
}

fn address_in<'a>(fields: &'a Fields, host: &str, port: &str) -> Option<(&'a str, u16)> {
    Some((fields.get(host)?, fields.get(port)?.parse().ok()?))
}

/// The settings of these lines, at the place of the server's command line.
fn parse_lines(lines: Vec<String>, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let program = &reader.member.arguments[0];
    let lines = Vec::from_iter(lines.into_iter().map(|line| program.with_value(line)));
    parse::read(reader, &Source::from_lines(&lines))
}

/// Gives each group the values that the sentinel reports, and notes the servers that it knows.
fn update_groups(
    settings: &mut Vec<Setting>,
    connection: &Connection<'_>,
    reader: &mut Reader<'_>,
) -> Result<(), SpecError> {
    let groups = connection.ask_for_list(&["SENTINEL", "MASTERS"]);
    let file = as_file(reader, settings.clone());
    let monitored = file.named("sentinel monitor");
    let written = BTreeSet::from_iter(monitored.iter().map(|line| line.arg(0)));
    if written != BTreeSet::from_iter(groups.iter().map(|group| group["name"].as_str())) {
        reader.note(NoteKind::Unresolved, "A sentinel does not report the groups that its file has. Restart it, or let its user run SENTINEL MASTERS.");
    }
    let mut servers = BTreeSet::new();
    for group in &groups {
        let name = group["name"].as_str();
        let mut known = vec![group.clone()];
        for kind in ["SLAVES", "SENTINELS"] {
            known.extend(connection.ask_for_list(&["SENTINEL", kind, name]));
        }
        let login =
            ["sentinel auth-user", "sentinel auth-pass"].map(|key| file.value_for(key, name));
        let login = Vec::from_iter(login.into_iter().flatten().map(str::to_owned));
        for server in &known {
            let membership = &mut reader.reported.membership;
            membership.labels.insert(name.to_owned());
            membership
                .ties
                .extend(server.get("runid").filter(|id| !id.is_empty()).cloned());
            if let Some((host, port)) = address_in(server, "ip", "port") {
                membership.tie_to_address(&reader.member.host, host, port);
                reader
                    .watched
                    .insert((host.to_owned(), port), login.clone());
                servers.insert(
                    server
                        .get("runid")
                        .filter(|id| !id.is_empty())
                        .cloned()
                        .unwrap_or(format!("{host}:{port}")),
                );
            }
        }
        let mut lines = Vec::new();
        for (key, default) in OF_GROUP.into_iter().zip(["30000", "180000", "1"]) {
            let written = file.value_for(&format!("sentinel {key}"), name);
            let reported = group
                .get(key)
                .filter(|it| *it != written.unwrap_or(default));
            lines.extend(
                reported.map(|value| format!("sentinel {key} {} {value}", words::quote(name))),
            );
        }
        if let Some(line) = monitored.iter().find(|line| line.arg(0) == name)
            && let Some(quorum) = group.get("quorum").filter(|it| *it != line.arg(3))
        {
            let arguments = [name, line.arg(1), line.arg(2), quorum].map(words::quote);
            lines.push(format!("sentinel monitor {}", arguments.join(" ")));
        }
        for running in parse_lines(lines, reader)? {
            reader.note_changed(&Directive::new(&running).name);
            Change::set(&running.key, running.value.expose()).apply(settings);
        }
    }
    reader.reported.members = Some(servers.len() + 1);
    Ok(())
}

/// Gives the settings of the sentinel as a whole the values that it reports, as it does since Redis 6.2.
fn update_sentinel(
    settings: &mut Vec<Setting>,
    connection: &Connection<'_>,
    reader: &mut Reader<'_>,
) -> Result<(), SpecError> {
    let reported = connection.ask(&["SENTINEL", "CONFIG", "GET", "*"]);
    let file = as_file(reader, settings.clone());
    for [name, value] in reported.as_chunks().0 {
        let Some((_, default)) = OF_SENTINEL.iter().find(|(known, _)| known == name) else {
            continue;
        };
        let key = format!("sentinel {name}");
        let written = Some(file.value(&key)).filter(|value| !value.is_empty());
        if written.unwrap_or(default).eq_ignore_ascii_case(value) {
            continue;
        }
        reader.note_changed(&key);
        settings.retain(|setting| Directive::new(setting).name != key);
        if value != default {
            let line = format!("{key} {}", words::quote(value));
            settings.extend(parse_lines(vec![line], reader)?);
        }
    }
    Ok(())
}

/// The directives for a value that `CONFIG GET` reports.
fn lines_of(name: &str, value: &str) -> Vec<String> {
    let parts = Vec::from_iter(value.split(' '));
    match name {
        "client-output-buffer-limit" => parts
            .chunks(4)
            .map(|class| format!("{name} {}", class.join(" ")))
            .collect(),
        _ if LISTS.contains(&name) && !value.is_empty() => vec![format!("{name} {value}")],
        _ => vec![format!("{name} {}", words::quote(value))],
    }
}

/// Whether the directives of a file come to the value that the server reports.
fn amount_to(written: &[&Directive], name: &str, reported: &str) -> bool {
    let plain = |word: &str| {
        words::bytes(word).map_or(word.to_lowercase().replace("slave", "replica"), |bytes| {
            bytes.to_string()
        })
    };
    let adds_up = matches!(name, "save" | "client-output-buffer-limit");
    let counted = &written[if adds_up { 0 } else { written.len() - 1 }..];
    let written = counted
        .iter()
        .flat_map(|line| &line.args)
        .flat_map(|arg| arg.split_whitespace());
    written
        .map(plain)
        .eq(reported.split_whitespace().map(plain))
}

/// The defaults that a setting has had in the releases of Redis, or of Valkey.
fn defaults_of(name: &str, is_valkey: bool) -> Vec<&'static str> {
    let values_in = |table: &'static str| {
        let lines = table
            .lines()
            .map(|line| line.split_once(' ').unwrap_or((line, "")));
        Vec::from_iter(
            lines
                .filter(|(key, _)| *key == name)
                .map(|(_, value)| value),
        )
    };
    let mut defaults = values_in(DEFAULTS);
    // Redis has kept the defaults of 7.0.
    if is_valkey || defaults.is_empty() {
        defaults.extend(values_in(LATER_DEFAULTS));
    }
    defaults
}

fn update(
    settings: &mut Vec<Setting>,
    reported: &[String],
    reader: &mut Reader<'_>,
) -> Result<(), SpecError> {
    if reported.is_empty() {
        reader.note_unanswered("its settings");
    }
    let directives = Vec::from_iter(settings.iter().map(Directive::new));
    let values = BTreeMap::from_iter(
        reported
            .as_chunks()
            .0
            .iter()
            .map(|[name, value]| (name.replace("slave", "replica"), value)),
    );
    let mut unknown = Vec::new();
    for (name, value) in values
        .iter()
        .filter(|(name, _)| !name.contains("ziplist") && !ALIASES.contains(&name.as_str()))
    {
        let written = Vec::from_iter(directives.iter().filter(|line| line.name == *name));
        let defaults = defaults_of(name, reader.fork.is_some());
        let is_a_default = written.is_empty() && defaults.contains(&value.as_str());
        // Where releases have different defaults, the copy states the value.
        if is_a_default && defaults.len() == 1
            || !written.is_empty() && amount_to(&written, name, value)
        {
            continue;
        } else if written.is_empty() && defaults.is_empty() {
            unknown.push(name.as_str());
            continue;
        }
        settings.retain(|setting| Directive::new(setting).name != *name);
        if !(name == "replicaof" && value.is_empty()) {
            settings.extend(parse_lines(lines_of(name, value), reader)?);
        }
        if !is_a_default
            && !["dir", "replicaof", "bind", "client-output-buffer-limit"].contains(&name.as_str())
        {
            reader.note_changed(name);
        }
    }
    if !unknown.is_empty() {
        reader.note(
            NoteKind::Unresolved,
            format!(
                "A server reports settings whose defaults schism does not know, so a flag may have changed them: {}. Write them in its file.",
                unknown.join(", ")
            ),
        );
    }
    Ok(())
}
