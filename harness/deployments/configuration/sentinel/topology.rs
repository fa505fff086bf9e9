//! Works out which hosts exist, which programs they run, and which file each of those reads.
//!
//! An input that lists its hosts is left to [`listed`](super::listed). Collected files rarely list the members. The evidence is the monitored address, the peers in a file
//! that Sentinel rewrote, and the files' own addresses. What remains is assumed, with a note.

use params::SpecError;

use super::super::{Condition, Layout, Note, NoteKind, hosts, setting};
use super::directive::{Directive, File, Program};

const PROGRAMS: [Program; 2] = [Program::Redis, Program::Sentinel];

/// One Redis or sentinel.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    pub file: &'a File,
    /// False if the file is that of another server.
    pub owns_file: bool,
    /// The port by which the files know the server.
    known_port: u16,
    /// A sentinel's id, unless it generates one.
    pub id: Option<&'a str>,
}

impl Server<'_> {
    /// The port on which it listens in the copy.
    pub fn port(&self) -> u16 {
        if self.owns_file {
            self.file.port()
        } else {
            self.known_port
        }
    }
}

#[derive(Default)]
pub struct Node<'a> {
    pub hosts: Vec<String>,
    /// Further addresses of its servers, such as a published port.
    pub(super) aliases: Vec<(Program, (String, u16))>,
    servers: [Option<Server<'a>>; 2],
}

impl<'a> Node<'a> {
    pub fn server(&self, program: Program) -> Option<Server<'a>> {
        self.servers[program as usize]
    }

    fn runs_both(&self) -> bool {
        self.servers.iter().all(Option::is_some)
    }
}

pub struct Topology<'a> {
    /// The `sentinel monitor` line of the group that is copied.
    pub monitor: &'a Directive,
    /// The first is the primary's.
    pub nodes: Vec<Node<'a>>,
    /// Whether the deployment runs on one machine, whose servers meet at a loopback address.
    pub is_on_loopback: bool,
    pub notes: Vec<Note>,
    pub(super) files: Vec<&'a File>,
}

/// How well a Redis file fits a monitored group.
fn affinity(redis: &File, sentinel: &File, monitor: &Directive) -> [bool; 4] {
    let group = monitor.arg(0);
    let members = sentinel
        .about("sentinel known-replica", group)
        .into_iter()
        .chain([monitor]);
    let members = Vec::from_iter(members.filter_map(Directive::address));
    [
        redis
            .replica_of()
            .is_some_and(|primary| members.contains(&primary)),
        members
            .iter()
            .any(|(host, _)| redis.own_hosts().contains(host)),
        members
            .iter()
            .any(|(_, port)| *port == redis.announced_port()),
        sentinel
            .value_for("sentinel auth-pass", group)
            .unwrap_or_default()
            == redis.value("requirepass"),
    ]
}

/// The groups that fit a Redis file best.
fn groups_of<'a>(redis: &File, files: &'a [File]) -> Vec<&'a Directive> {
    let mut scored = Vec::new();
    for file in files {
        scored.extend(
            file.named("sentinel monitor")
                .into_iter()
                .map(|monitor| (affinity(redis, file, monitor), monitor)),
        );
    }
    let best = scored.iter().map(|(score, _)| *score).max();
    scored
        .into_iter()
        .filter(|(score, _)| Some(*score) == best)
        .map(|(_, monitor)| monitor)
        .collect()
}

impl<'a> Topology<'a> {
    pub fn new(files: &'a [File], layout: &Layout) -> Result<Topology<'a>, SpecError> {
        let mut topology = Topology::for_group(files)?;
        if files.iter().all(|file| file.host.is_known()) {
            topology.place_listed()?;
        } else {
            topology.add_known_servers();
            for file in topology.files.clone() {
                topology.place(file);
            }
            topology.complete(layout)?;
        }
        topology.note_replication();
        Ok(topology)
    }

    fn for_group(files: &'a [File]) -> Result<Topology<'a>, SpecError> {
        let missing = |message: &str| {
            let settings = Vec::from_iter(
                files
                    .iter()
                    .flat_map(|file| &file.directives)
                    .map(|line| line.setting.clone()),
            );
            setting::file_error(&settings, message)
                .help("pass both redis.conf and sentinel.conf, or their directory")
        };
        let redis = files
            .iter()
            .find(|file| file.program == Program::Redis)
            .ok_or_else(|| missing("the configuration of the Redis servers is missing"))?;
        let candidates = groups_of(redis, files);
        let monitor = *candidates
            .first()
            .ok_or_else(|| missing("no file has a `sentinel monitor` line"))?;
        let group = monitor.arg(0);
        let mut topology = Topology {
            monitor,
            nodes: Vec::new(),
            is_on_loopback: false,
            notes: Vec::new(),
            files: Vec::new(),
        };
        if candidates.iter().any(|other| other.arg(0) != group) {
            topology.note(NoteKind::Assumed, format!("{} fits several groups, and is taken for {group}. A replica's file names its primary, which would decide.", redis.name()));
        }
        for file in files {
            let monitors = match file.program {
                Program::Redis => groups_of(file, files),
                Program::Sentinel => file.named("sentinel monitor"),
            };
            // A sentinel that knows the primary by another name is a mistake that the copy must show.
            if monitors
                .iter()
                .any(|other| other.arg(0) == group || other.address() == monitor.address())
            {
                topology.files.push(file);
            } else {
                topology.note(
                    NoteKind::LeftOut,
                    format!("{} does not belong to the group {group}.", file.name()),
                );
            }
        }
        // Files that name their host choose their node first.
        topology.files.sort_by_key(|file| {
            (
                file.program == Program::Sentinel,
                file.own_hosts().is_empty(),
            )
        });
        Ok(topology)
    }

    pub fn group(&self) -> &'a str {
        self.monitor.arg(0)
    }

    pub fn quorum(&self) -> usize {
        self.monitor.arg(3).parse().unwrap_or_default()
    }

    pub fn files(&self, program: Program) -> Vec<&'a File> {
        self.files
            .iter()
            .copied()
            .filter(|file| file.program == program)
            .collect()
    }

    pub fn servers(&self, program: Program) -> Vec<Server<'a>> {
        self.nodes
            .iter()
            .filter_map(|node| node.server(program))
            .collect()
    }

    /// The lines of all sentinels that list the group's replicas or sentinels.
    pub fn known(&self, program: Program) -> Vec<&'a Directive> {
        let name = match program {
            Program::Redis => "sentinel known-replica",
            Program::Sentinel => "sentinel known-sentinel",
        };
        self.files
            .iter()
            .flat_map(|file| file.about(name, self.group()))
            .collect()
    }

    /// The node whose server has this address in the files.
    pub fn find(&self, program: Program, (host, port): &(String, u16)) -> Option<usize> {
        self.nodes.iter().position(|node| {
            node.aliases.contains(&(program, (host.clone(), *port)))
                || node.hosts.contains(host)
                    && node
                        .server(program)
                        .is_some_and(|server| server.known_port == *port)
        })
    }

    pub fn down_after_ms(&self) -> u64 {
        self.longest_ms("sentinel down-after-milliseconds", 30_000)
    }

    pub fn failover_timeout_ms(&self) -> u64 {
        self.longest_ms("sentinel failover-timeout", 180_000)
    }

    fn longest_ms(&self, name: &str, default: u32) -> u64 {
        let value = |file: &File| {
            file.value_for(name, self.group())
                .and_then(|ms| ms.parse().ok())
                .unwrap_or(default)
        };
        self.files(Program::Sentinel)
            .into_iter()
            .map(value)
            .fold(1, u32::max)
            .into()
    }

    /// The user's name of each node.
    pub fn members(&self) -> Vec<String> {
        let name = |(number, node): (usize, &Node<'_>)| {
            let Some(host) = node.hosts.first() else {
                return format!("n{number}");
            };
            let is_shared = self
                .nodes
                .iter()
                .filter(|other| other.hosts.contains(host))
                .count()
                > 1;
            match node.servers.iter().flatten().next() {
                Some(server) if is_shared => format!("{host}:{}", server.known_port),
                _ => host.clone(),
            }
        };
        (1..).zip(&self.nodes).map(name).collect()
    }

    /// For each node, the index of the first one on its host.
    pub fn hosts(&self) -> Vec<Option<usize>> {
        let first_on_host = |node: &Node<'_>| {
            self.nodes.iter().position(|other| {
                self.is_on_loopback || other.hosts.iter().any(|host| node.hosts.contains(host))
            })
        };
        self.nodes.iter().map(first_on_host).collect()
    }

    pub(super) fn note(&mut self, kind: NoteKind, text: String) {
        self.notes.push(Note::new(kind, text));
    }

    /// A server for which no file was given. A replica that is never promoted is usually special.
    fn typical(&self, program: Program) -> Server<'a> {
        let files = self.files(program).into_iter();
        let file = files
            .min_by_key(|file| {
                (
                    file.replica_of().is_none(),
                    file.value("replica-priority") == "0",
                )
            })
            .expect("the group has a file of each program");
        let id =
            Some(file.value("sentinel myid")).filter(|id| !id.is_empty() && !file.is_of_one_host());
        Server {
            file,
            owns_file: false,
            known_port: file.port(),
            id,
        }
    }

    pub(super) fn add_node(&mut self) -> usize {
        self.nodes.push(Node::default());
        self.nodes.len() - 1
    }

    fn add_known_servers(&mut self) {
        for program in PROGRAMS {
            let primary = (program == Program::Redis).then_some(self.monitor);
            for line in primary.into_iter().chain(self.known(program)) {
                let is_new = |address: &(String, u16)| {
                    self.nodes.is_empty()
                        || (address.1 != 0 && self.find(program, address).is_none())
                };
                let Some((host, known_port)) = line.address().filter(is_new) else {
                    continue;
                };
                let free = self
                    .nodes
                    .iter()
                    .position(|node| node.hosts.contains(&host) && node.server(program).is_none());
                let node = free.unwrap_or_else(|| self.add_node());
                let id = line
                    .args
                    .get(3)
                    .map(String::as_str)
                    .filter(|_| program == Program::Sentinel);
                self.nodes[node].hosts.push(host);
                self.nodes[node].servers[program as usize] = Some(Server {
                    known_port,
                    id,
                    ..self.typical(program)
                });
            }
        }
    }

    /// The node that a file is from, unless that is a new one.
    fn node_of(&self, file: &File) -> Option<usize> {
        let own = file.own_hosts();
        let is_replica = file.replica_of().is_some();
        let server = |node: &Node<'a>| node.server(file.program);
        let first = |fits: &dyn Fn(&Node<'a>) -> bool| {
            (usize::from(is_replica)..self.nodes.len()).find(|at| {
                fits(&self.nodes[*at])
                    && server(&self.nodes[*at]).is_none_or(|server| !server.owns_file)
            })
        };
        let has_host = |node: &Node<'a>| own.iter().any(|host| node.hosts.contains(host));
        let has_port = |node: &Node<'a>| {
            server(node).is_none_or(|server| server.known_port == file.announced_port())
        };
        let by_address = first(&|node| has_host(node) && has_port(node));
        if file.program == Program::Redis {
            return by_address
                .or_else(|| first(&|node| server(node).is_some() && has_port(node)))
                .or_else(|| first(&|node| server(node).is_some()));
        }
        let are_apart = self.have_same_port()
            || (!self.known(Program::Sentinel).is_empty()
                && !self.nodes.iter().any(Node::runs_both));
        // A name and an address may mean the same host, but two addresses or two names do not.
        let is_ip = |host: &String| host.parse::<std::net::IpAddr>().is_ok();
        let may_be = |node: &Node<'a>| {
            own.iter()
                .all(|host| node.hosts.iter().all(|other| is_ip(other) != is_ip(host)))
        };
        by_address
            .or_else(|| {
                first(&|node| {
                    server(node)
                        .is_some_and(|server| server.id == Some(file.value("sentinel myid")))
                })
            })
            .or_else(|| first(&|node| server(node).is_none() && !are_apart && may_be(node)))
    }

    fn place(&mut self, file: &'a File) {
        let node = self.node_of(file).unwrap_or_else(|| self.add_node());
        for host in file.own_hosts() {
            // An address that was copied from another server's file still means that server.
            if self
                .find(file.program, &(host.clone(), file.announced_port()))
                .is_none()
            {
                self.nodes[node].hosts.push(host);
            }
        }
        self.put(node, file);
    }

    pub(super) fn put(&mut self, node: usize, file: &'a File) {
        let id = Some(file.value("sentinel myid")).filter(|id| !id.is_empty());
        self.nodes[node].servers[file.program as usize] = Some(Server {
            file,
            owns_file: true,
            known_port: file.announced_port(),
            id,
        });
    }

    /// Whether the files list all servers of a program. Two Redis files without addresses are rather
    /// those of the primary and of every replica.
    fn is_listed(&self, program: Program) -> bool {
        let files = self.files(program);
        let are_individual = program == Program::Sentinel
            || files.len() > 2
            || (self.is_listed(Program::Sentinel)
                && files.iter().all(|file| !file.own_hosts().is_empty()));
        !self.known(program).is_empty() || (files.len() > 1 && are_individual)
    }

    /// Whether Redis and Sentinel listen on one port, which means that they have different hosts.
    fn have_same_port(&self) -> bool {
        let [redis, sentinel] = PROGRAMS.map(|program| self.typical(program).port());
        redis == sentinel
    }

    /// Gives each server that the files do not list a host of its own.
    fn complete_apart(&mut self, layout: &Layout) {
        let usual = (2 * self.quorum()).clamp(4, 10) - 1;
        let of_redis = layout
            .servers
            .map_or(usual, |count| count.saturating_sub(usual));
        for (program, count) in [(Program::Redis, of_redis), (Program::Sentinel, usual)] {
            let typical = self.typical(program);
            while !self.is_listed(program) && self.servers(program).len() < count {
                let node = self.add_node();
                self.nodes[node].servers[program as usize] = Some(typical);
            }
        }
        let [redis, sentinels] = PROGRAMS.map(|program| self.servers(program).len());
        let kind = if layout.servers.is_some() || PROGRAMS.iter().all(|it| self.is_listed(*it)) {
            NoteKind::Assumed
        } else {
            NoteKind::Unmet(Condition::Members)
        };
        self.note(kind, format!("Redis and Sentinel use the same port, so they have different hosts: {redis} for Redis and {sentinels} for Sentinel. `--servers` sets their sum."));
    }

    /// Adds the hosts and servers about which the files say nothing.
    fn complete(&mut self, layout: &Layout) -> Result<(), SpecError> {
        if self.have_same_port() {
            self.complete_apart(layout);
            return Ok(());
        }
        let (sentinels, quorum) = (self.servers(Program::Sentinel).len(), self.quorum());
        let is_only_remembered = |node: &Node<'_>| {
            node.server(Program::Redis).is_none()
                && node
                    .server(Program::Sentinel)
                    .is_some_and(|it| !it.owns_file)
        };
        // A third sentinel on a host of its own is the usual witness beside two servers.
        let has_lone_sentinel = sentinels > 3
            && self.nodes.iter().any(Node::runs_both)
            && self.nodes.iter().any(is_only_remembered);
        if !self.known(Program::Sentinel).is_empty()
            && (sentinels > 3.max(2 * quorum) || has_lone_sentinel)
        {
            let kind = match layout.servers {
                Some(_) => NoteKind::Warning,
                None => NoteKind::Unmet(Condition::Members),
            };
            self.note(kind, format!("The sentinels remember {sentinels} of their kind, with a quorum of {quorum}. Some may be gone, and still count towards the majority until you run SENTINEL RESET. The copy starts them all, unless `--servers N` says how many hosts exist."));
        }
        let named = self.nodes.len();
        let count = layout
            .servers
            .unwrap_or(if self.is_listed(Program::Sentinel) {
                named
            } else {
                named.max((2 * self.quorum()).clamp(4, 10) - 1)
            });
        if count < named {
            self.retire_hosts(count)?;
        } else if count > named && layout.servers.is_none() {
            self.note(NoteKind::Unmet(Condition::Members), format!("The files do not list the hosts. The copy has {count}, to fit the quorum of {}. Pass `--servers N`.", self.quorum()));
        }
        self.nodes
            .resize_with(count.max(self.nodes.len()), Node::default);
        for program in PROGRAMS {
            let is_listed = self.is_listed(program);
            let typical = self.typical(program);
            for (at, node) in self.nodes.iter_mut().enumerate() {
                if !is_listed || (at >= named && layout.servers.is_some()) {
                    node.servers[program as usize].get_or_insert(typical);
                }
            }
            let running = (1..)
                .zip(&self.nodes)
                .filter(|(_, node)| node.server(program).is_some());
            let names = Vec::from_iter(running.map(|(number, _)| format!("n{number}"))).join(", ");
            let mut text = format!("{program:?} runs on {names}.");
            if self.servers(program).iter().any(|server| !server.owns_file) {
                text += &format!(
                    " Hosts without a file have the settings of {}, with their own addresses.",
                    typical.file.name()
                );
            }
            self.note(NoteKind::Assumed, text);
        }
        Ok(())
    }

    /// Sentinel never forgets a peer, so its file may list more hosts than the user has.
    fn retire_hosts(&mut self, count: usize) -> Result<(), SpecError> {
        let is_needed = |(at, node): (usize, &Node<'_>)| {
            at == 0
                || node.runs_both()
                || node.servers.iter().flatten().any(|server| server.owns_file)
        };
        let needed = Vec::from_iter(self.nodes.iter().enumerate().map(is_needed));
        let complete = self.nodes.iter().filter(|node| node.runs_both()).count();
        if count > 2 && count == complete && count == needed.iter().filter(|is| **is).count() {
            for (at, name) in self
                .members()
                .iter()
                .enumerate()
                .rev()
                .filter(|(at, _)| !needed[*at])
            {
                self.nodes.remove(at);
                self.note(NoteKind::Assumed, format!("With {count} servers, {name} no longer exists, but the sentinels remember it."));
            }
        } else if PROGRAMS
            .iter()
            .all(|program| self.servers(*program).len() != count)
        {
            return Err(self.monitor.setting
                .error(format!("the files describe {} hosts, but `--servers` is {count}", self.nodes.len()))
                .help("leave out `--servers`, or remove the lines and files of hosts that no longer exist"));
        }
        Ok(())
    }

    /// Whether the file of the server with this address makes it a replica.
    fn is_replica_at(&self, address: &(String, u16)) -> bool {
        let node = self.find(Program::Redis, address).filter(|&node| node > 0);
        let server = node.and_then(|node| self.nodes[node].server(Program::Redis));
        server.is_some_and(|server| server.owns_file && server.file.replica_of().is_some())
    }

    fn note_replication(&mut self) {
        let servers = self.servers(Program::Redis);
        self.is_on_loopback = hosts::is_loopback(self.monitor.arg(1))
            && servers
                .iter()
                .any(|server| server.port() != servers[0].port());
        for server in servers.iter().skip(1).filter(|server| server.owns_file) {
            let upstream = server.file.replica_of();
            if upstream.as_ref().is_some_and(|it| self.is_replica_at(it)) {
                self.note(NoteKind::Unresolved, format!("{} replicates another replica, which hides it from the sentinels, but in the copy it replicates the primary. Leave it out, or point its `replicaof` at the primary.", server.file.name()));
            } else if upstream.is_none_or(|(host, _)| !self.nodes[0].hosts.contains(&host)) {
                self.note(NoteKind::Warning, format!("{} has no `replicaof` with the monitored host, {}. The copy assumes that it replicates that host.", server.file.name(), self.monitor.arg(1)));
            }
        }
    }
}
