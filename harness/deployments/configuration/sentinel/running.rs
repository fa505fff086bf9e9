//! Reads a running Redis or sentinel. Its command line is gone, so the server itself must name its file, and
//! `CONFIG GET` shows what flags and `CONFIG SET` have changed.

use std::collections::BTreeMap;
use std::path::Path;

use params::SpecError;

use super::super::fork::VALKEY;
use super::super::hosts::Address;
use super::super::member::Configured;
use super::super::program::Program;
use super::super::reader::Reader;
use super::super::running::{Endpoint, Running};
use super::super::{NoteKind, Setting, Source};
use super::directive::{Directive, File};
use super::{parse, words};

/// What `CONFIG GET` reports for a Redis 7.0 without settings.
const DEFAULTS: &str = include_str!("defaults.txt");
/// Where the file with the password may be, besides the server's own directory.
const USUAL_FILES: [&str; 5] = [
    "*.conf",
    "/etc/redis*/*.conf",
    "/etc/redis*.conf",
    "/usr/local/etc/redis/*.conf",
    "/opt/bitnami/*/etc/*.conf",
];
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

fn command(words: &[&str]) -> String {
    let parts = words
        .iter()
        .map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), String::from_iter(parts))
}

/// The bulk strings among the replies to some commands.
fn strings(mut reply: &[u8]) -> Vec<String> {
    let mut all = Vec::new();
    while let Some(end) = reply.windows(2).position(|pair| pair == b"\r\n") {
        let length = reply[..end]
            .strip_prefix(b"$")
            .and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
        reply = &reply[end + 2..];
        if let Some((text, rest)) = length.and_then(|length| reply.split_at_checked(length)) {
            all.push(String::from_utf8_lossy(text).into_owned());
            reply = rest.get(2..).unwrap_or_default();
        }
    }
    all
}

struct Connection<'a> {
    server: &'a dyn Running,
    endpoint: Endpoint,
    password: Option<String>,
}

impl Connection<'_> {
    fn ask(&self, words: &[&str]) -> Vec<String> {
        let login = self
            .password
            .as_deref()
            .map(|password| command(&["AUTH", password]));
        // A sentinel knows no `QUIT`, but every server hangs up after an invalid length.
        let request = login.unwrap_or_default() + &command(words) + "*1\r\n$-\r\n";
        strings(
            &self
                .server
                .ask(&self.endpoint, &request)
                .unwrap_or_default(),
        )
    }

    fn info(&self) -> Option<BTreeMap<String, String>> {
        let text = self.ask(&["INFO", "server"]).pop()?;
        Some(
            text.lines()
                .filter_map(|line| line.split_once(':'))
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        )
    }
}

fn as_file(reader: &Reader<'_>, settings: Vec<Setting>) -> File {
    let member = Configured::of(reader.member, settings);
    File::all(&[member]).remove(0)
}

/// The file of a server that answers nothing without a password or TLS: the only usual one with its port.
fn likely_file(reader: &mut Reader<'_>, port: u16) -> Option<File> {
    let mut found = Vec::new();
    for pattern in USUAL_FILES {
        for source in reader
            .member
            .files
            .find(pattern, Path::new(""), reader.sources)
            .unwrap_or_default()
        {
            let settings = parse::read(reader, &source).unwrap_or_default();
            let file = as_file(reader, settings);
            let is_sentinel = !file.named("sentinel monitor").is_empty();
            let has_port = file.port() == port || file.value("port").parse() == Ok(port);
            if has_port
                && is_sentinel == (reader.member.program == Program::Sentinel)
                && parse::recognizes(&source)
            {
                found.push(file);
            }
        }
    }
    found.into_iter().next()
}

pub fn settings(server: &dyn Running, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let member = reader.member;
    let Some(title) = member
        .arguments
        .get(1)
        .and_then(|word| Address::parse(word.value.expose()))
        .filter(|address| address.port.is_some())
    else {
        return Err(member.arguments[0]
            .error("the title of this process does not name its port")
            .help("pass the servers' files instead"));
    };
    let mut connection = Connection {
        server,
        endpoint: Endpoint::new(&title.host, title.port.unwrap_or_default()),
        password: None,
    };
    let mut info = connection.info();
    if info.is_none() {
        let file = likely_file(reader, connection.endpoint.port);
        let value = |name| {
            file.as_ref()
                .map(|file| file.value(name))
                .filter(|value| !value.is_empty())
        };
        connection.password = std::env::var("REDISCLI_AUTH")
            .ok()
            .or(value("requirepass").map(str::to_owned));
        if value("port") == Some("0") {
            connection.endpoint = connection
                .endpoint
                .with_tls(value("tls-cert-file"), value("tls-key-file"));
        }
        info = connection.info();
    }
    let Some(info) = info else {
        return Err(member.arguments[0]
            .error(format!("the server on port {} does not answer INFO", connection.endpoint.port))
            .help("set REDISCLI_AUTH to the password of its user `default`, or pass the servers' files instead"));
    };
    let valkey_version = info.get("valkey_version");
    reader.fork = valkey_version.map(|_| &VALKEY);
    reader.version = valkey_version.or(info.get("redis_version")).cloned();
    let mut settings = Vec::new();
    if let Some(path) = info.get("config_file").filter(|path| !path.is_empty()) {
        let file = reader.open(&member.arguments[0].with_value(path))?;
        settings = parse::read(reader, &file)?;
    }
    if member.program == Program::Redis {
        let renamed = as_file(reader, settings.clone())
            .value_for("rename-command", "CONFIG")
            .map(str::to_owned);
        let reported = connection.ask(&[renamed.as_deref().unwrap_or("CONFIG"), "GET", "*"]);
        update(&mut settings, &reported, reader)?;
    }
    Ok(settings)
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
fn amount_to(written: &[Directive], name: &str, reported: &str) -> bool {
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

fn update(
    settings: &mut Vec<Setting>,
    reported: &[String],
    reader: &mut Reader<'_>,
) -> Result<(), SpecError> {
    if reported.is_empty() {
        reader.note_unanswered("its settings");
    }
    let defaults = BTreeMap::from_iter(
        DEFAULTS
            .lines()
            .map(|line| line.split_once(' ').unwrap_or((line, ""))),
    );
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
        .filter(|(name, _)| !name.contains("ziplist") && *name != "lua-time-limit")
    {
        let written = Vec::from_iter(
            settings
                .iter()
                .map(Directive::new)
                .filter(|line| line.name == *name),
        );
        match defaults.get(name.as_str()) {
            _ if !written.is_empty() && amount_to(&written, name, value) => continue,
            Some(default) if written.is_empty() && default == value => continue,
            None if written.is_empty() => {
                unknown.push(name.as_str());
                continue;
            }
            _ => {}
        }
        settings.retain(|setting| Directive::new(setting).name != *name);
        if !(name == "replicaof" && value.is_empty()) {
            let lines = lines_of(name, value)
                .into_iter()
                .map(|line| reader.member.arguments[0].with_value(line));
            settings.extend(parse::read(
                reader,
                &Source::from_lines(&Vec::from_iter(lines)),
            )?);
        }
        if !["dir", "replicaof", "bind", "client-output-buffer-limit"].contains(&name.as_str()) {
            reader.note_changed(name);
        }
    }
    if !unknown.is_empty() {
        reader.note(
            NoteKind::Assumed,
            format!(
                "These settings, which Redis 7.0 lacks and no file sets, have their defaults: {}.",
                unknown.join(", ")
            ),
        );
    }
    Ok(())
}
