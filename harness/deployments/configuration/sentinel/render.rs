//! Rewrites a server's file for its node: addresses, paths and secrets change, and the rest stays.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use sha2::{Digest, Sha256};

use super::super::definition::Definition;
use super::super::hosts::{self, Hosts};
use super::super::key_table::Kind;
use super::super::rewriter::Rewriter;
use super::super::{NoteKind, template};
use super::directive::{Directive, File, Key, Program};
use super::topology::{Server, Topology};
use super::words;

/// The client's user and password in a deployment with ACLs, whose own users may reach only the keys
/// of their applications.
const CLIENT_USER: &str = "schism-client";
/// If one of these is disabled, it gets a name that only the client knows.
const CLIENT_COMMANDS: [&str; 5] = ["EVAL", "INFO", "SADD", "SCAN", "SMEMBERS"];

/// A node keeps its IP address, so the sentinel of a replaced host gets a new address by a port that is this much higher.
pub const MOVED_BY: u16 = 1000;

/// What the copy stores for an argument. A rule of an ACL keeps its sign, so that it is valid with a
/// placeholder too.
fn admit(definition: &mut Definition, name: &str, arg: &str) -> String {
    match arg.split_at_checked(1) {
        // The digest is that of a generated password.
        Some(("#" | "!" | "<", _)) if name == "user" => arg.to_owned(),
        Some((sign @ ("~" | "&"), pattern)) if name == "user" && words::quote(arg) == arg => {
            sign.to_owned() + &definition.admit(name, pattern, str::to_owned)
        }
        _ => definition.admit(name, arg, words::quote),
    }
}

pub fn sha256(text: &str) -> String {
    Vec::from_iter(
        Sha256::digest(text)
            .iter()
            .map(|byte| format!("{byte:02x}")),
    )
    .concat()
}

pub fn is_host_name(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_err()
}

/// How the client reaches a server: an entry of its variable `REDIS_SERVERS`.
#[derive(Default, Serialize)]
pub struct Access {
    port: u16,
    tls: bool,
    username: Option<&'static str>,
    password: Option<String>,
    commands: BTreeMap<String, String>,
    /// The port of a sentinel after its host was replaced, and 0 for Redis.
    moved_port: u16,
}

impl Access {
    /// The template of a command line that sends `SENTINEL` to this sentinel, without its arguments.
    pub fn sentinel_command(&self, host: &str) -> String {
        self.command("sentinel", host, "SENTINEL")
    }

    /// The same for any command and service.
    pub fn command(&self, service: &str, host: &str, command: &str) -> String {
        let mut line = format!("redis-cli -h {host} -p {}", self.port);
        if self.tls {
            let dir = format!("{service}-tls");
            line +=
                &format!(" --tls --cacert {dir}/ca.pem --cert {dir}/cert.pem --key {dir}/key.pem");
        }
        if let Some(username) = self.username {
            line += &format!(" --user {username}");
        }
        if let Some(password) = &self.password {
            line += &format!(" --no-auth-warning --pass {}", template::word(password));
        }
        let name = self.commands.get(command).map_or(command, String::as_str);
        format!("{line} {}", template::word(name))
    }
}

#[derive(Default)]
pub struct Rendered {
    pub configuration: String,
    pub acl: String,
    pub access: Access,
}

pub struct Renderer<'a> {
    topology: &'a Topology<'a>,
    pub rewriter: Rewriter,
    absent: Hosts,
    /// The names to which each note applies.
    pub notes: BTreeMap<(NoteKind, &'static str), BTreeSet<String>>,
}

impl<'a> Renderer<'a> {
    pub fn new(topology: &'a Topology<'a>, rewriter: Rewriter) -> Renderer<'a> {
        Renderer {
            topology,
            rewriter,
            absent: Hosts::default(),
            notes: BTreeMap::new(),
        }
    }

    /// The files of a server that works in `data/SERVICE`.
    pub fn render(
        &mut self,
        node: usize,
        server: Server<'_>,
        service: &str,
        definition: &mut Definition,
    ) -> Rendered {
        let file = server.file;
        let mut rendered = Rendered {
            configuration: format!("dir data/{service}\n"),
            acl: String::new(),
            access: self.access(server),
        };
        for directive in &file.directives {
            if self.is_left_out(file, directive) {
                continue;
            }
            if let Some(args) = self.arguments(node, server, service, directive) {
                let text = if Key::parse(&directive.setting.key).in_acl_file {
                    &mut rendered.acl
                } else {
                    &mut rendered.configuration
                };
                let name = directive
                    .name
                    .replace("tls-ca-cert-dir", "tls-ca-cert-file");
                let args = Vec::from_iter(args.iter().map(|arg| admit(definition, &name, arg)));
                *text += &format!("{name} {}\n", words::join(&args));
            }
        }
        let text = &mut rendered.configuration;
        if server.port() != file.port() {
            *text += &format!("{} {}\n", file.port_name(), server.port());
        }
        if let Some(id) = server.id {
            let id = admit(definition, "sentinel myid", id);
            *text += &format!("sentinel myid {}\n", words::quote(&id));
        }
        if file.program == Program::Redis && node > 0 {
            *text += &format!(
                "replicaof {} {}\n",
                hosts::node_ip(0),
                self.primary_port(file)
            );
        }
        if self.topology.is_on_loopback && file.is_on("protected-mode") {
            *text += "protected-mode no\n";
            self.note(
                NoteKind::Replaced,
                "Protected mode is off, because the servers no longer meet on loopback",
                file.name(),
            );
        } else if file.program == Program::Redis
            && file.admits_anonymous_clients()
            && file.value("protected-mode").is_empty()
        {
            *text += "protected-mode no\n";
            self.note(NoteKind::Assumed, "Protected mode is off, as in Redis's container image; other builds of Redis 7 refuse remote clients without a password", file.name());
        }
        if rendered.access.username.is_some() {
            let text = if file.value("aclfile").is_empty() {
                text
            } else {
                &mut rendered.acl
            };
            *text += &format!("user {CLIENT_USER} on >{CLIENT_USER} ~* +@all\n");
            self.note(
                NoteKind::Assumed,
                "The clients have an additional user with all permissions",
                CLIENT_USER,
            );
        }
        rendered
    }

    fn note(&mut self, kind: NoteKind, text: &'static str, name: &str) {
        self.notes
            .entry((kind, text))
            .or_default()
            .insert(name.to_owned());
    }

    fn access(&mut self, server: Server<'_>) -> Access {
        let file = server.file;
        let has_acl = !file.named("user").is_empty() || !file.value("aclfile").is_empty();
        let password = match file.value("requirepass") {
            _ if has_acl => Some(CLIENT_USER.to_owned()),
            "" => None,
            password => Some(self.password(password)),
        };
        let renames = file
            .named("rename-command")
            .into_iter()
            .map(|line| (line.arg(0).to_owned(), self.argument(line, 1)));
        Access {
            port: server.port(),
            tls: file.uses_tls(),
            username: has_acl.then_some(CLIENT_USER),
            password,
            commands: renames.filter(|(_, name)| !name.is_empty()).collect(),
            moved_port: match file.program {
                Program::Sentinel => server.port().wrapping_add(MOVED_BY),
                Program::Redis => 0,
            },
        }
    }

    fn is_left_out(&mut self, file: &File, directive: &Directive) -> bool {
        let own = self.topology.monitor;
        let is_other = |monitor: &&Directive| {
            monitor.arg(0) != own.arg(0) && monitor.address() != own.address()
        };
        if let Some(group) = directive.group()
            && file.about("sentinel monitor", group).iter().any(is_other)
        {
            self.note(NoteKind::LeftOut, "Other monitored groups", group);
            return true;
        }
        let Kind::LeftOut(reason) = self.rewriter.kind(&directive.setting) else {
            return false;
        };
        self.rewriter.leave_out(&directive.name, reason);
        true
    }

    /// Returns `None` for a line that [`Renderer::render`] writes itself, or that is not needed.
    fn arguments(
        &mut self,
        node: usize,
        server: Server<'_>,
        service: &str,
        directive: &Directive,
    ) -> Option<Vec<String>> {
        const ADDRESSES: &str = "Addresses and host names, by the nodes' addresses";
        const PATHS: &str = "Paths, by paths in the node's directory";
        let kind = self.rewriter.kind(&directive.setting);
        let (note, args) = match &*directive.name {
            "include" | "sentinel myid" => return None,
            _ if directive.args == [""] => return Some(directive.args.clone()),
            "dir" => (PATHS, None),
            "aclfile" => (PATHS, Some(vec![format!("../../{service}.acl")])),
            "replicaof" => (ADDRESSES, None),
            "bind" | "bind-source-addr" => (ADDRESSES, Some(self.listeners(directive))),
            "replica-announce-ip" | "sentinel announce-ip" => (
                ADDRESSES,
                Some(vec![self.announced(server, directive.arg(0))]),
            ),
            _ if directive.address().is_some() => (ADDRESSES, self.peer(node, server, directive)),
            _ => {
                let Kind::Certificate(file) = kind else {
                    let indices = 0..directive.args.len();
                    return Some(indices.map(|at| self.argument(directive, at)).collect());
                };
                let path = format!("../../{service}-tls/{file}");
                ("Certificates, by generated ones", Some(vec![path]))
            }
        };
        self.note(NoteKind::Replaced, note, &directive.name);
        args
    }

    /// Passwords are told apart by their digests, because an ACL may have only the digest.
    fn password(&mut self, password: &str) -> String {
        self.rewriter.passwords.replace(&sha256(password))
    }

    fn argument(&mut self, directive: &Directive, index: usize) -> String {
        let arg = directive.arg(index);
        if directive.name == "rename-command"
            && arg.is_empty()
            && CLIENT_COMMANDS.contains(&directive.arg(0))
        {
            self.note(
                NoteKind::Replaced,
                "Disabled commands, by names that only the clients know",
                directive.arg(0),
            );
            return format!("schism-{}", directive.arg(0));
        }
        if !directive.is_secret(index) {
            return arg.to_owned();
        }
        match &*directive.name {
            "user" => match arg.split_at(1) {
                (sign @ (">" | "<"), password) => format!("{sign}{}", self.password(password)),
                (sign, digest) => {
                    format!("{sign}{}", sha256(&self.rewriter.passwords.replace(digest)))
                }
            },
            "rename-command" | "sentinel rename-command" => self.password(&arg.to_lowercase()),
            _ => self.password(arg),
        }
    }

    fn own_address(&self, host: &str) -> String {
        match host.trim_start_matches('-') {
            host if hosts::is_wildcard(host) => "0.0.0.0".to_owned(),
            host if hosts::is_loopback(host) && !self.topology.is_on_loopback => {
                "127.0.0.1".to_owned()
            }
            _ => template::variable("ip"),
        }
    }

    fn listeners(&self, directive: &Directive) -> Vec<String> {
        let mut listeners = Vec::new();
        for address in directive.args.iter().map(|host| self.own_address(host)) {
            if hosts::is_wildcard(&address) {
                return vec![address];
            }
            if !listeners.contains(&address) {
                listeners.push(address);
            }
        }
        listeners
    }

    fn announced(&self, server: Server<'_>, host: &str) -> String {
        let address = (hosts::canonical(host), server.file.announced_port());
        let node = self
            .topology
            .find(server.file.program, &address)
            .filter(|_| server.owns_file);
        node.map_or_else(|| self.own_address(host), hosts::node_ip)
    }

    /// The port from which a replica replicates. A wrong one stays wrong.
    fn primary_port(&self, file: &File) -> u16 {
        let topology = self.topology;
        let is_wrong = |address: &(String, u16)| {
            topology.nodes[0].hosts.contains(&address.0)
                && topology.find(Program::Redis, address).is_none()
        };
        file.replica_of()
            .filter(is_wrong)
            .map_or(topology.servers(Program::Redis)[0].port(), |(_, port)| port)
    }

    /// The arguments of `monitor`, `known-replica` or `known-sentinel`.
    fn peer(
        &mut self,
        node: usize,
        server: Server<'_>,
        directive: &Directive,
    ) -> Option<Vec<String>> {
        let nodes = &self.topology.nodes;
        let address = directive.address()?;
        let program = if directive.name == "sentinel known-sentinel" {
            Program::Sentinel
        } else {
            Program::Redis
        };
        let mut args = directive.args.clone();
        let mut peer = self.topology.find(program, &address);
        if program == Program::Sentinel && peer == Some(node) && !server.owns_file {
            // In a borrowed file, the lender takes the place of the borrower.
            let is_lender =
                |other: Server<'_>| other.owns_file && other.file.number == server.file.number;
            peer = nodes
                .iter()
                .position(|other| other.server(program).is_some_and(is_lender));
            nodes[peer?]
                .server(program)?
                .id?
                .clone_into(args.get_mut(3)?);
        }
        if let Some(peer) = peer {
            args[2] = nodes[peer].server(program)?.port().to_string();
        }
        let host = &address.0;
        args[1] = match peer.or_else(|| nodes.iter().position(|other| other.hosts.contains(host))) {
            _ if hosts::is_loopback(host) && !self.topology.is_on_loopback => {
                "127.0.0.1".to_owned()
            }
            // An address would hide that Sentinel refuses names by default.
            Some(peer)
                if is_host_name(host)
                    && !server.file.is_on("sentinel resolve-hostnames")
                    && !server.file.resolves_names =>
            {
                format!("n{}", peer + 1)
            }
            Some(peer) => hosts::node_ip(peer),
            None => self.absent.replace(host),
        };
        Some(args)
    }
}
