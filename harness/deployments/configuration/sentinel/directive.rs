//! Views a member's settings as the directives of its file.

use super::super::member::{Configured, Host};
use super::super::{Change, Setting, hosts, passwords, program};
use super::words;

/// The prefix of the keys that come from an ACL file.
pub const IN_ACL_FILE: &str = "aclfile.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    Redis,
    Sentinel,
}

/// A setting's key: `[aclfile.]WORDS`, such as `appendonly` or `sentinel auth-pass GROUP`.
#[derive(Clone, Copy)]
pub struct Key<'a> {
    pub in_acl_file: bool,
    /// The start of the line, up to its value.
    pub words: &'a str,
}

impl Key<'_> {
    pub fn parse(key: &str) -> Key<'_> {
        Key {
            in_acl_file: key.starts_with(IN_ACL_FILE),
            words: key.strip_prefix(IN_ACL_FILE).unwrap_or(key),
        }
    }
}

pub struct Directive {
    /// Such as `port` or `sentinel monitor`.
    pub name: String,
    pub args: Vec<String>,
    pub setting: Setting,
}

impl Directive {
    pub fn new(setting: &Setting) -> Directive {
        let line = format!(
            "{} {}",
            Key::parse(&setting.key).words,
            setting.value.expose()
        );
        let mut args = Vec::from_iter(
            words::split(&line)
                .into_iter()
                .flatten()
                .map(|(word, _)| word),
        );
        let length = args
            .len()
            .min(1 + usize::from(line.starts_with("sentinel ")));
        let name = Vec::from_iter(args.drain(..length)).join(" ");
        Directive {
            name,
            args,
            setting: setting.clone(),
        }
    }

    /// An argument, or "" if there are too few.
    pub fn arg(&self, index: usize) -> &str {
        self.args.get(index).map_or("", String::as_str)
    }

    /// The monitored group that the directive concerns. Sentinel's global ones have one argument.
    pub fn group(&self) -> Option<&str> {
        (self.name.starts_with("sentinel ") && self.args.len() > 1).then(|| self.arg(0))
    }

    /// The host and port of another server.
    pub fn address(&self) -> Option<(String, u16)> {
        let at = self.address_index()?;
        Some((
            hosts::canonical(self.arg(at)),
            self.arg(at + 1).parse().ok()?,
        ))
    }

    pub fn address_index(&self) -> Option<usize> {
        match &*self.name {
            "replicaof" if !self.arg(1).eq_ignore_ascii_case("one") => Some(0),
            "sentinel monitor" | "sentinel known-replica" | "sentinel known-sentinel" => Some(1),
            _ => None,
        }
    }

    /// Whether an argument is a secret. The new name of a command is one, because it guards the
    /// command.
    pub fn is_secret(&self, index: usize) -> bool {
        let arg = self.arg(index);
        !arg.is_empty()
            && match &*self.name {
                "requirepass" | "masterauth" | "sentinel sentinel-pass" => true,
                "sentinel auth-pass" => index > 0 || self.args.len() == 1,
                "user" => index > 0 && arg.starts_with(['>', '<', '#', '!']),
                "rename-command" => index > 0 && !arg.eq_ignore_ascii_case(self.arg(0)),
                "sentinel rename-command" => {
                    index > 1 && ![self.arg(1), "REPLICAOF"].contains(&&*arg.to_uppercase())
                }
                name => passwords::is_secret(name, arg),
            }
    }

    /// The id that Sentinel drew at random, for itself or for a peer.
    pub fn sentinel_id(&self) -> Option<&str> {
        let id = match &*self.name {
            "sentinel myid" => self.arg(0),
            "sentinel known-sentinel" => self.arg(3),
            _ => return None,
        };
        id.chars().all(|c| c.is_ascii_hexdigit()).then_some(id)
    }
}

/// The configuration of one server, with its includes.
pub struct File {
    pub program: Program,
    /// The index of its member.
    pub number: usize,
    pub host: Host,
    name: String,
    /// Whether its version is older than 6.2, and so resolves host names without being told to.
    pub resolves_names: bool,
    pub directives: Vec<Directive>,
}

impl File {
    pub fn all(members: &[Configured]) -> Vec<File> {
        let file = |(number, member): (usize, &Configured)| {
            let version = member.version.iter().flat_map(|version| version.split('.'));
            let version = Vec::from_iter(version.flat_map(str::parse::<u32>));
            File {
                program: if member.program == program::Program::Sentinel {
                    Program::Sentinel
                } else {
                    Program::Redis
                },
                number,
                host: member.host.clone(),
                name: member.name.clone(),
                resolves_names: matches!(version[..], [..6, ..] | [6, 0, ..]),
                directives: member.settings.iter().map(Directive::new).collect(),
            }
        };
        members.iter().enumerate().map(file).collect()
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn named(&self, name: &str) -> Vec<&Directive> {
        self.directives
            .iter()
            .filter(|directive| directive.name == name)
            .collect()
    }

    /// The directives whose first argument, a group or a command, is `subject`.
    pub fn about(&self, name: &str, subject: &str) -> Vec<&Directive> {
        self.named(name)
            .into_iter()
            .filter(|directive| directive.arg(0) == subject)
            .collect()
    }

    /// The value that counts, or "" if there is none.
    pub fn value(&self, name: &str) -> &str {
        self.named(name)
            .pop()
            .map_or("", |directive| directive.arg(0))
    }

    pub fn value_for(&self, name: &str, subject: &str) -> Option<&str> {
        self.about(name, subject)
            .pop()
            .map(|directive| directive.arg(1))
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.value(name).eq_ignore_ascii_case("yes")
    }

    /// A change to this file alone.
    pub fn change(&self, key: &str, value: &str) -> Change {
        Change::set(key, value).of_member(self.number)
    }

    /// Whether the user `default` needs no password. Other users do not change that.
    pub fn admits_anonymous_clients(&self) -> bool {
        match self.about("user", "default").pop() {
            Some(user) => user.args.iter().any(|rule| rule == "nopass"),
            None => self.value("requirepass").is_empty(),
        }
    }

    pub fn has_tls_port(&self) -> bool {
        !matches!(self.value("tls-port"), "" | "0")
    }

    /// Whether the other servers connect to the TLS port.
    pub fn uses_tls(&self) -> bool {
        self.has_tls_port() && (self.is_on("tls-replication") || self.value("port") == "0")
    }

    pub fn port_name(&self) -> &'static str {
        if self.uses_tls() { "tls-port" } else { "port" }
    }

    pub fn port(&self) -> u16 {
        self.value(self.port_name())
            .parse()
            .unwrap_or(match self.program {
                Program::Redis => 6379,
                Program::Sentinel => 26379,
            })
    }

    /// The port by which others know the server, which differs behind address translation.
    pub fn announced_port(&self) -> u16 {
        let ports =
            ["replica-announce-port", "sentinel announce-port"].map(|name| self.value(name));
        ports
            .iter()
            .flat_map(|port| port.parse())
            .find(|port| *port != 0)
            .unwrap_or(self.port())
    }

    /// The addresses that tell which host the file is from.
    pub fn own_hosts(&self) -> Vec<String> {
        let names = ["replica-announce-ip", "sentinel announce-ip", "bind"];
        names
            .iter()
            .filter_map(|name| self.named(name).pop())
            // Redis has no comments at the end of a line, but its users write them.
            .flat_map(|directive| {
                directive
                    .args
                    .iter()
                    .take_while(|arg| !arg.starts_with('#'))
            })
            .map(|host| hosts::canonical(host.trim_start_matches('-')))
            .filter(|host| !hosts::is_wildcard(host) && !hosts::is_loopback(host))
            .collect()
    }

    pub fn replica_of(&self) -> Option<(String, u16)> {
        self.named("replicaof").pop()?.address()
    }

    /// Whether a sentinel's file cannot be the one of all hosts: it names its host, or Sentinel has
    /// rewritten it, which always adds the epoch.
    pub fn is_of_one_host(&self) -> bool {
        !self.value("sentinel current-epoch").is_empty()
            || !self.named("sentinel known-sentinel").is_empty()
            || !self.own_hosts().is_empty()
    }
}
