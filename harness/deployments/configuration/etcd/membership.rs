//! Gives each member a node, and rewrites names and URLs for it. A name or an address that is wrong
//! in a given file stays wrong, so that the server refuses it as it would in the deployment.

use std::net::IpAddr;

use params::SpecError;

use super::super::definition::Definition;
use super::super::hosts::{self, Address, Hosts};
use super::super::{Condition, NoteKind, limits, template, unknown};
use super::member::{Member, flag_name, parse_url};

const CLUSTER: &str = "initial-cluster";
const STATE: &str = "initial-cluster-state";
const ADVERTISED: &str = "initial-advertise-peer-urls";

/// The settings whose URLs are the member's own.
const OWN_URLS: &[&str] = &[
    ADVERTISED,
    "advertise-client-urls",
    "listen-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
];

/// A member as `initial-cluster` lists it. It has at least one URL.
#[derive(Clone, PartialEq)]
struct Peer {
    name: String,
    urls: Vec<Address>,
}

impl Peer {
    fn has_host(&self, host: &str) -> bool {
        self.urls
            .iter()
            .any(|own| hosts::canonical(&own.host) == hosts::canonical(host))
    }

    fn has_url(&self, url: &Address) -> bool {
        self.has_host(&url.host) && self.urls.iter().any(|own| own.port == url.port)
    }
}

pub struct Membership<'a> {
    /// The member on each node.
    peers: Vec<Peer>,
    /// The members whose files were given, each with its node and the peers that it starts with.
    given: Vec<(&'a Member, usize, Vec<Peer>)>,
}

fn known_name(member: &Member) -> Option<&str> {
    // A file that is deployed with `sed` has a placeholder, such as `%name%`.
    let is_placeholder = |name: &str| name.starts_with(['%', '<', '@']) || name.starts_with("__");
    member
        .value("name")
        .filter(|name| !unknown::is_in(name) && !is_placeholder(name))
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

fn local_url(port: u16) -> Address {
    Address {
        scheme: Some("http".to_owned()),
        credentials: None,
        host: "localhost".to_owned(),
        port: Some(port),
        path: String::new(),
    }
}

fn discovery(member: &Member) -> Option<&'static str> {
    ["discovery", "discovery-srv", "discovery-token"]
        .into_iter()
        .find(|name| member.get(name).is_some())
}

/// The peers that a member lists. Without a list, it knows only itself.
fn listed_peers(member: &Member) -> Result<Vec<Peer>, SpecError> {
    let Some(setting) = member.get(CLUSTER) else {
        let mut urls = member.urls(ADVERTISED)?;
        if urls.is_empty() {
            urls.push(local_url(2380));
        }
        return Ok(vec![Peer {
            name: known_name(member).unwrap_or("default").to_owned(),
            urls,
        }]);
    };
    let mut peers = Vec::<Peer>::new();
    for entry in setting
        .value
        .expose()
        .split(',')
        .filter(|entry| !entry.trim().is_empty())
    {
        // An unknown part of a host, such as a namespace, does not matter, because hosts are replaced.
        let Some((name, url)) = entry
            .split_once('=')
            .filter(|(name, _)| unknown::first(name).is_none())
        else {
            unknown::refuse(setting)?;
            return Err(setting
                .error("a member has no name")
                .help("write each like `infra1=https://10.0.0.1:2380`"));
        };
        let url =
            parse_url(url, setting).or_else(|error| unknown::refuse(setting).and(Err(error)))?;
        match peers.iter_mut().find(|peer| peer.name == name.trim()) {
            Some(peer) => peer.urls.push(url),
            None => peers.push(Peer {
                name: name.trim().to_owned(),
                urls: vec![url],
            }),
        }
    }
    limits::check_members(peers.len(), std::slice::from_ref(setting))?;
    if peers.is_empty() {
        return Err(setting
            .error("the list has no member")
            .help("pass the file as the server reads it"));
    }
    Ok(peers)
}

/// The names of the members and of their hosts, as far as this member's files have them.
pub fn names_in(member: &Member) -> Vec<String> {
    let mut names = Vec::from_iter(known_name(member).map(str::to_owned));
    for peer in listed_peers(member).unwrap_or_default() {
        names.push(peer.name);
        names.extend(peer.urls.into_iter().map(|url| url.host));
    }
    names
}

/// The host of each member, from the longest list of them.
pub fn hosts_of(members: &[Member]) -> Result<Vec<String>, SpecError> {
    let lists: Result<Vec<_>, _> = members.iter().map(listed_peers).collect();
    let longest = lists?.into_iter().max_by_key(Vec::len).unwrap_or_default();
    Ok(longest
        .iter()
        .map(|peer| peer.urls[0].host.clone())
        .collect())
}

/// Which of the peers a member is. A file that leaves its identity to the host fits the first.
fn find(member: &Member, peers: &[Peer]) -> Option<usize> {
    let urls = member.urls(ADVERTISED).unwrap_or_default();
    let by_name = peers
        .iter()
        .position(|peer| Some(&*peer.name) == known_name(member));
    let has_url = |peer: &Peer| urls.iter().any(|url| peer.has_url(url));
    let by_both = by_name.filter(|node| has_url(&peers[*node]));
    by_both
        .or(peers.iter().position(has_url))
        .or(by_name)
        .or(known_name(member).is_none().then_some(0))
}

impl<'a> Membership<'a> {
    pub fn of(
        members: &'a [Member],
        servers: Option<usize>,
        definition: &mut Definition,
    ) -> Result<Membership<'a>, SpecError> {
        let first = &members[0];
        let mut lists = members
            .iter()
            .map(listed_peers)
            .collect::<Result<Vec<_>, _>>()?;
        let has_joined = members
            .iter()
            .any(|member| member.value(STATE) == Some("existing"));
        if has_joined {
            definition.note(
                NoteKind::Replaced,
                format!(
                    "{} is new, because the copy starts without data.",
                    first.key(STATE)
                ),
            );
            let complete = lists
                .iter()
                .filter(|list| members.iter().all(|member| find(member, list).is_some()));
            if let Some(latest) = complete.max_by_key(|list| list.len()).cloned()
                && lists.iter().any(|list| *list != latest)
            {
                lists.fill(latest);
                definition.note(NoteKind::Assumed, "The members joined one by one, and the longest list that has them all is current.");
            }
        }
        let mut peers = Vec::<Peer>::new();
        for list in &lists {
            let is_new = |peer: &&Peer| {
                !peers
                    .iter()
                    .any(|old| old.name == peer.name || old.has_url(&peer.urls[0]))
            };
            let new = Vec::from_iter(list.iter().filter(is_new).cloned());
            peers.extend(new);
        }
        let discovery = discovery(first).filter(|_| first.get(CLUSTER).is_none());
        if let (Some(name), None, 1) = (discovery, servers, members.len()) {
            return Err(first
                .error(
                    name,
                    "the members find each other by discovery, so their number is unknown",
                )
                .help("pass `--servers N`, or the files of all members"));
        }
        let listed = peers.len();
        let is_stated = servers.is_some() || first.has_known_host;
        let servers = servers.unwrap_or(listed);
        let is_founder = listed == 1 && !hosts::is_loopback(&peers[0].urls[0].host);
        if servers < listed
            || (servers > listed && !(has_joined || is_founder || discovery.is_some()))
        {
            return Err(first
                .error(CLUSTER, format!("the size of this cluster is {listed}, not {servers}"))
                .help("correct `--servers` or `--zones`, or pass the file of the member that joined last"));
        }
        if is_founder && !is_stated {
            definition.note(NoteKind::Unmet(Condition::Members), "The files name one member, but others may have joined later. Pass `--servers N`, or the files of all members.");
        }
        for number in listed + 1..=servers {
            let name = format!("unlisted-{number}");
            let urls = vec![Address {
                host: name.clone(),
                ..peers[0].urls[0].clone()
            }];
            peers.push(Peer { name, urls });
        }
        if servers > listed || discovery.is_some() {
            lists.fill(peers.clone());
            definition.note(NoteKind::Assumed, format!("All {servers} servers vote in one cluster, although no file lists them all; `etcdctl member list` shows whether they do."));
        }
        let mut given = Vec::<(&Member, usize, Vec<Peer>)>::new();
        for (member, list) in members.iter().zip(lists) {
            let node = find(member, &peers).ok_or_else(|| {
                member
                    .error(
                        "name",
                        format!(
                            "{} has neither this name nor this member's URL",
                            member.key(CLUSTER)
                        ),
                    )
                    .help("add the member to that list, or correct its name")
            })?;
            if let Some((other, ..)) = given.iter().find(|(_, taken, _)| *taken == node) {
                let file = other
                    .settings
                    .iter()
                    .rev()
                    .find_map(|setting| setting.place.as_ref())
                    .map(|place| place.file.clone());
                return Err(member
                    .error("name", format!("{} also configures the member `{}`", file.unwrap_or_default().display(), peers[node].name))
                    .help("pass only the files that the servers read, and give each member its own name and URL"));
            }
            given.push((member, node, list));
        }
        let membership = Membership { peers, given };
        membership.describe(definition);
        Ok(membership)
    }

    fn describe(&self, definition: &mut Definition) {
        let pairs = Vec::from_iter(
            (1..)
                .zip(&self.peers)
                .map(|(number, peer)| format!("{} is n{number}", peer.name)),
        );
        definition.note(
            NoteKind::Replaced,
            format!(
                "Addresses are those of the test's nodes: {}.",
                pairs.join(", ")
            ),
        );
        for (member, node, _) in &self.given {
            let own = &self.peers[*node].name;
            if let Some(name) = known_name(member).filter(|name| name != own) {
                definition.note(NoteKind::Warning, format!("The member named {name} has the address that the list of members gives to {own}, so etcd refuses to start it."));
            }
        }
        let (first, node, list) = &self.given[0];
        if self.given.len() < self.peers.len() && first.has_known_host {
            definition.note(NoteKind::Unresolved, format!("The cluster has {} members, but only {} were found. The copy configures the others like {}. Name the hosts of all members.", self.peers.len(), self.given.len(), self.peers[*node].name));
        } else if self.given.len() < self.peers.len() {
            definition.note(
                NoteKind::Assumed,
                format!(
                    "The members without a file are configured like {}.",
                    self.peers[*node].name
                ),
            );
        }
        if self.given.iter().any(|(_, _, other)| {
            other.len() != list.len() || other.iter().any(|peer| !list.contains(peer))
        }) {
            definition.note(
                NoteKind::Warning,
                "The files list different members, so they do not form one cluster.",
            );
        }
        let hosts = self
            .peers
            .iter()
            .map(|peer| Some(hosts::canonical(&peer.urls[0].host)));
        definition.compare_hosts(&Vec::from_iter(hosts));
        let count = self.peers.len();
        if count.is_multiple_of(2) {
            definition.note(NoteKind::Warning, format!("{count} members need a larger majority than a cluster of {}, so they tolerate no further failure. Use an odd number.", count - 1));
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.peers.iter().map(|peer| peer.name.clone()).collect()
    }

    /// The settings of a node, from its member's files or else from the first member's.
    pub fn settings_of(
        &self,
        node: usize,
        definition: &mut Definition,
    ) -> Result<Member, SpecError> {
        let (original, origin, list) = self
            .given
            .iter()
            .find(|(_, own, _)| *own == node)
            .unwrap_or(&self.given[0]);
        let mut member = (*original).clone();
        let peer = &self.peers[node];
        member.replace(
            "name",
            known_name(original)
                .filter(|_| *origin == node)
                .unwrap_or(&peer.name),
        );
        if member.value(STATE) == Some("existing") {
            member.replace(STATE, "new");
        }
        if let Some(name) = discovery(original) {
            definition.note(
                NoteKind::Replaced,
                format!(
                    "A fixed list of members takes the place of {}.",
                    member.key(name)
                ),
            );
        }
        member
            .settings
            .retain(|setting| !flag_name(&setting.key).starts_with("discovery"));
        member.replace(CLUSTER, &self.initial_cluster(list));
        for &name in OWN_URLS {
            if member
                .value(name)
                .is_some_and(|urls| urls.contains("unix://") || urls.contains("unixs://"))
            {
                definition.note(
                    NoteKind::LeftOut,
                    format!("The Unix sockets of {}.", member.key(name)),
                );
            }
            let mut urls = original.urls(name).or_else(|error| {
                original
                    .get(name)
                    .map_or(Ok(()), unknown::refuse)
                    .and(Err(error))
            })?;
            match name {
                ADVERTISED if *origin != node => urls.clone_from(&peer.urls),
                ADVERTISED | "listen-peer-urls" if urls.is_empty() => urls.push(local_url(2380)),
                "listen-client-urls" | "advertise-client-urls" if urls.is_empty() => {
                    urls.push(local_url(2379))
                }
                _ => {}
            }
            for url in &mut urls {
                if name == "listen-peer-urls"
                    && *origin != node
                    && url.port == self.peers[*origin].urls[0].port
                {
                    *url = Address {
                        host: url.host.clone(),
                        ..peer.urls[0].clone()
                    };
                }
                url.host = self.own_host(name, &url.host, node, *origin == node);
            }
            if name.starts_with("listen-client")
                && !urls.is_empty()
                && urls.iter().all(|url| hosts::is_loopback(&url.host))
            {
                urls.push(Address {
                    host: template::variable("ip"),
                    ..urls[0].clone()
                });
                definition.note(
                    NoteKind::Replaced,
                    format!(
                        "{} also has the node's address, because the test's clients are not local.",
                        member.key(name)
                    ),
                );
            }
            if urls.is_empty() {
                member
                    .settings
                    .retain(|setting| flag_name(&setting.key) != name);
            } else {
                member.replace(name, &join_distinct(urls.iter().map(Address::to_string)));
            }
        }
        Ok(member)
    }

    fn initial_cluster(&self, list: &[Peer]) -> String {
        let mut outside = Hosts::default();
        let entries = list
            .iter()
            .flat_map(|peer| peer.urls.iter().map(move |url| (peer, url)));
        join_distinct(entries.map(|(peer, url)| {
            let node = self
                .peers
                .iter()
                .position(|other| other.has_url(url))
                .or_else(|| self.node_of(&url.host));
            let host = node.map_or_else(|| outside.replace(&url.host), hosts::node_ip);
            format!(
                "{}={}",
                peer.name,
                Address {
                    host,
                    ..url.clone()
                }
            )
        }))
    }

    fn node_of(&self, host: &str) -> Option<usize> {
        self.peers.iter().position(|peer| peer.has_host(host))
    }

    /// The replacement of a host in one of a node's [`OWN_URLS`].
    fn own_host(&self, name: &str, host: &str, node: usize, is_given: bool) -> String {
        let own = template::variable("ip");
        let peer = &self.peers[node];
        if hosts::is_loopback(host) && hosts::is_loopback(&peer.urls[0].host) {
            return own;
        }
        if (hosts::is_loopback(host) || hosts::is_wildcard(host))
            && !(name == ADVERTISED && peer.has_host(host))
        {
            return Hosts::default().replace(host);
        }
        if !is_given || unknown::first(host).is_some() {
            return own;
        }
        match self.node_of(host) {
            // etcd refuses to listen on a host name.
            _ if name.starts_with("listen") && !is_ip(host) => format!("n{}", node + 1),
            _ if peer.has_host(host) => own,
            Some(other) => hosts::node_ip(other),
            None if name == ADVERTISED
                && is_ip(host)
                && peer.urls.iter().all(|url| is_ip(&url.host)) =>
            {
                Hosts::default().replace(host)
            }
            None => own,
        }
    }
}

/// Several addresses of one host become the same address, which a server can bind only once.
fn join_distinct(items: impl Iterator<Item = String>) -> String {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct.join(",")
}
