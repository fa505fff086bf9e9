//! Logs in to a running Redis or sentinel, and sends it commands that only read.

use std::collections::BTreeMap;
use std::path::Path;

use params::SpecError;

use super::super::hosts::Address;
use super::super::member::Configured;
use super::super::program::Program;
use super::super::reader::Reader;
use super::super::running::{Endpoint, Running};
use super::super::{NoteKind, Setting};
use super::directive::File;
use super::parse;

pub type Fields = BTreeMap<String, String>;

/// Where the file with the password may be, besides the server's own directory.
const USUAL_FILES: [&str; 7] = [
    "*.conf",
    "/etc/redis*/*.conf",
    "/etc/redis*.conf",
    "/etc/valkey/*.conf",
    "/usr/local/etc/redis/*.conf",
    "/usr/local/etc/valkey/*.conf",
    "/opt/bitnami/*/etc/*.conf",
];
/// Each login that fails is an entry in the server's log of ACLs.
const USERS_MAX: usize = 3;

pub struct Connection<'a> {
    server: &'a dyn Running,
    endpoint: Endpoint,
    /// The arguments of `AUTH`, if it is needed.
    login: Vec<String>,
}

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

pub fn as_file(reader: &Reader<'_>, settings: Vec<Setting>) -> File {
    let member = Configured::of(reader.member, settings);
    File::all(&[member]).remove(0)
}

/// The file of a server that answers nothing without a password or TLS: the first usual one with its port.
fn likely_file(reader: &mut Reader<'_>, port: u16) -> Option<File> {
    for pattern in USUAL_FILES {
        let found = (reader.member.files).find(pattern, Path::new(""), reader.sources);
        for source in found.unwrap_or_default() {
            let settings = parse::read(reader, &source).unwrap_or_default();
            let file = as_file(reader, settings);
            let is_sentinel = !file.named("sentinel monitor").is_empty();
            let has_port = file.port() == port || file.value("port").parse() == Ok(port);
            if has_port
                && is_sentinel == (reader.member.program == Program::Sentinel)
                && parse::recognizes(&source)
            {
                return Some(file);
            }
        }
    }
    None
}

/// The password of the server's own file, and then those of its users that may run every command.
fn logins_in(file: &File) -> Vec<Vec<String>> {
    let own = Some(file.value("requirepass")).filter(|password| !password.is_empty());
    let mut logins = Vec::from_iter(own.map(|password| vec![password.to_owned()]));
    for user in file.named("user") {
        let has = |wanted: &[&str]| user.args.iter().any(|word| wanted.contains(&word.as_str()));
        let password = user.args.iter().find_map(|word| word.strip_prefix('>'));
        if let Some(password) = password.filter(|_| has(&["on"]) && has(&["+@all", "allcommands"]))
        {
            logins.push(vec![user.arg(0).to_owned(), password.to_owned()]);
        }
    }
    logins.truncate(USERS_MAX);
    logins
}

fn login_in_environment() -> Option<Vec<String>> {
    let password = std::env::var("REDISCLI_AUTH").ok()?;
    Some(Vec::from_iter(
        std::env::var("REDISCLI_USER").into_iter().chain([password]),
    ))
}

impl<'a> Connection<'a> {
    /// Also returns the server's `INFO`. `None` for a Redis that refuses, and that no sentinel watches.
    pub fn open(
        server: &'a dyn Running,
        reader: &mut Reader<'_>,
    ) -> Result<Option<(Connection<'a>, Fields)>, SpecError> {
        let member = reader.member;
        let title = member
            .arguments
            .get(1)
            .and_then(|word| Address::parse(word.value.expose()));
        let Some(Address {
            host,
            port: Some(port),
            ..
        }) = title
        else {
            return Err(member.arguments[0]
                .error("the title of this process does not name its port")
                .help("pass the servers' files instead"));
        };
        let mut connection = Connection {
            server,
            endpoint: Endpoint::new(&host, port),
            login: Vec::new(),
        };
        if let Some(info) = connection.info() {
            return Ok(Some((connection, info)));
        }
        let mut is_member = member.program == Program::Sentinel;
        let mut of_sentinels = None;
        for ((watched_host, watched_port), login) in &reader.watched {
            if *watched_port == port || member.host.published.contains(watched_port) {
                is_member = true;
                // A cache may have the same port on another host, and must not get the sentinels' password.
                if member.host.has_name(watched_host) {
                    of_sentinels = Some(login.clone());
                }
            }
        }
        let mut logins = Vec::new();
        if let Some(file) = likely_file(reader, port) {
            if file.value("port") == "0" {
                let path = |name| Some(file.value(name)).filter(|path| !path.is_empty());
                let (certificate, key) = (path("tls-cert-file"), path("tls-key-file"));
                connection.endpoint = connection.endpoint.with_tls(certificate, key);
                logins.push(Vec::new());
            }
            logins.extend(logins_in(&file));
        }
        // The cluster's password is not for any other server on its hosts.
        logins.extend(login_in_environment().filter(|_| is_member));
        logins.extend(of_sentinels.filter(|_| member.program == Program::Redis));
        for login in logins {
            connection.login = login;
            if let Some(info) = connection.info() {
                return Ok(Some((connection, info)));
            }
        }
        if !is_member {
            reader.note(
                NoteKind::LeftOut,
                format!("A Redis on port {port}, which no sentinel watches."),
            );
            return Ok(None);
        }
        let help = if reader.is_paused() {
            "its process is paused: resume it"
        } else {
            "set REDISCLI_AUTH to a password, and REDISCLI_USER to its user unless that is `default`. Or pass the servers' files instead"
        };
        let message = format!("the server on port {port} does not answer INFO");
        Err(member.arguments[0].error(message).help(help))
    }

    pub fn port(&self) -> u16 {
        self.endpoint.port
    }

    pub fn ask(&self, words: &[&str]) -> Vec<String> {
        let mut request = String::new();
        if !self.login.is_empty() {
            let arguments = self.login.iter().map(String::as_str);
            request = command(&Vec::from_iter(["AUTH"].into_iter().chain(arguments)));
        }
        // A sentinel knows no `QUIT`, but every server hangs up after an invalid length.
        request += &(command(words) + "*1\r\n$-\r\n");
        strings(
            &self
                .server
                .ask(&self.endpoint, &request)
                .unwrap_or_default(),
        )
    }

    /// The servers that a sentinel lists, each of which begins with its field `name`.
    pub fn ask_for_list(&self, words: &[&str]) -> Vec<Fields> {
        let mut servers: Vec<Fields> = Vec::new();
        for [key, value] in self.ask(words).as_chunks().0 {
            if key == "name" {
                servers.push(Fields::new());
            }
            if let Some(server) = servers.last_mut() {
                server.insert(key.clone(), value.clone());
            }
        }
        servers
    }

    fn info(&self) -> Option<Fields> {
        let text = self.ask(&["INFO"]).pop()?;
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        Some(
            pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        )
    }
}
