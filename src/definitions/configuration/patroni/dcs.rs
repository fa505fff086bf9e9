//! Places the copy's etcd where the deployment has its DCS: on the members' hosts, or in a role.

use params::SpecError;

use super::super::definition::Definition;
use super::super::{Layout, NoteKind, Setting, certificates, hosts, setting, template};
use super::members::{Member, addresses, is_specific};
use super::{is_on, items, section, string};

/// In the order in which Patroni looks for them.
pub const SECTIONS: &[&str] = &[
    "consul",
    "etcd",
    "etcd3",
    "exhibitor",
    "kubernetes",
    "raft",
    "zookeeper",
];
const ADDRESS_KEYS: [&str; 5] = ["url", "hosts", "host", "self_addr", "partner_addrs"];
const DEFAULT_COUNT: usize = 3;

fn kind(member: &Member) -> Option<&'static str> {
    SECTIONS
        .iter()
        .copied()
        .find(|name| member.settings.iter().any(|it| it.is_under(name)))
}

fn settings_of(member: &Member) -> Vec<Setting> {
    kind(member)
        .map(|name| section(&member.settings, name))
        .unwrap_or_default()
}

/// The DCS servers that a member's file lists. An agent or a proxy tells nothing about them.
pub fn listed_hosts(member: &Member) -> Result<Vec<String>, SpecError> {
    let settings = settings_of(member);
    let mut found = Vec::new();
    if kind(member) != Some("consul") && !is_on(&settings, "use_proxies") {
        for item in ADDRESS_KEYS.iter().flat_map(|key| items(&settings, key)) {
            found.extend(
                addresses(&item)?
                    .iter()
                    .map(|it| hosts::canonical(&it.host)),
            );
        }
    }
    Ok(found)
}

/// The host of an etcd server: a member's node or one of the role, each counted from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Server {
    Shared(usize),
    Separate(usize),
}

impl Server {
    fn variable(self, field: &str) -> String {
        template::variable(&match self {
            Server::Shared(node) => format!("nodes[{node}].{field}"),
            Server::Separate(node) => format!("roles.etcd[{node}].{field}"),
        })
    }
}

pub struct Dcs {
    kind: Option<&'static str>,
    servers: Vec<Server>,
    /// The servers that each member lists.
    endpoints: Vec<Vec<Server>>,
    /// The first member's section.
    settings: Vec<Setting>,
}

impl Dcs {
    pub fn of(members: &[Member]) -> Result<Dcs, SpecError> {
        let mut separate = hosts::Hosts::default();
        let mut endpoints = Vec::new();
        for (own, member) in members.iter().enumerate() {
            let listed = listed_hosts(member)?;
            let author = if member.is_assumed {
                &members[0]
            } else {
                member
            };
            let place = |host: &String| match members.iter().position(|it| it.has_host(host)) {
                _ if !is_specific(host) || (listed.len() == 1 && author.has_host(host)) => {
                    Server::Shared(own)
                }
                Some(node) => Server::Shared(node),
                None => Server::Separate(separate.add(host)),
            };
            endpoints.push(Vec::from_iter(listed.iter().map(place)));
        }
        let mut servers = endpoints.concat();
        servers.sort();
        servers.dedup();
        if servers.is_empty() {
            servers.extend((0..DEFAULT_COUNT).map(Server::Separate));
        }
        for list in endpoints.iter_mut().filter(|list| list.is_empty()) {
            list.clone_from(&servers);
        }
        Ok(Dcs {
            kind: kind(&members[0]),
            servers,
            endpoints,
            settings: settings_of(&members[0]),
        })
    }

    /// Whether this member's host also runs a server of the DCS.
    pub fn runs_on(&self, member: usize) -> bool {
        self.servers.contains(&Server::Shared(member))
    }

    fn is_etcd(&self) -> bool {
        matches!(self.kind, Some("etcd" | "etcd3"))
    }

    fn protocol(&self) -> &'static str {
        let is_https =
            |key| setting::value(&self.settings, key).is_some_and(|it| it.starts_with("https"));
        if self.is_etcd() && ["protocol", "url", "proxy"].into_iter().any(is_https) {
            "https"
        } else {
            "http"
        }
    }

    /// The section of a member's file, in which passwords and certificates are still the user's.
    pub fn section_of(&self, member: &Member, own: usize) -> Vec<Setting> {
        let mut settings = settings_of(member);
        let locators = [
            "port",
            "proxy",
            "use_proxies",
            "srv",
            "srv_suffix",
            "srv_domain",
            "discovery_srv",
        ];
        settings.retain(|it| {
            self.is_etcd()
                && !ADDRESS_KEYS
                    .iter()
                    .chain(&locators)
                    .any(|key| it.is_under(key))
        });
        let hosts = Vec::from_iter(
            self.endpoints[own]
                .iter()
                .map(|it| it.variable("ip") + ":2379"),
        );
        settings.push(string("hosts", hosts.join(",")));
        settings.push(string("protocol", self.protocol()));
        if self.protocol() == "https" {
            settings.push(string("cacert", "ca.pem"));
        }
        // A stand-in uses the v2 API, for the reason that the built-in system gives.
        super::nest(
            settings,
            if self.kind == Some("etcd3") {
                "etcd3"
            } else {
                "etcd"
            },
        )
        .collect()
    }

    /// Adds the service and its role.
    pub fn define(&self, definition: &mut Definition, layout: &Layout) {
        let total = self.servers.len();
        let separate = self
            .servers
            .iter()
            .filter(|it| matches!(it, Server::Separate(_)))
            .count();
        let shared = total - separate;
        let mut roles = Vec::from_iter((shared > 0).then_some("servers"));
        if separate > 0 {
            roles.push("etcd");
            definition.set(&["roles", "etcd", "nodes"], separate as i64);
            definition.set(&["roles", "etcd", "ports"], vec![2379, 2380]);
            definition.set(
                &["roles", "etcd", "quorum"],
                (total / 2 + 1).saturating_sub(shared) as i64,
            );
        }
        if shared == 0 {
            definition.set(&["start-order"], vec!["etcd"]);
        }
        definition.set(&["services", "etcd", "on"], roles);
        definition.set(&["services", "etcd", "start"], self.start_script(layout));
        if let Some(kind) = self.kind.filter(|_| !self.is_etcd()) {
            definition.note(NoteKind::Replaced, format!("etcd stands in for the DCS {kind}, whose own failures and timing are not tested."));
        }
        let placement = match (shared, separate) {
            (0, _) => "apart from the members".to_owned(),
            (_, 0) => "on the members' hosts".to_owned(),
            _ => format!("with {shared} on the members' hosts"),
        };
        definition.note(NoteKind::Assumed, format!("etcd is a cluster of {total}, {placement}. It has sound settings and checks no password; assess its own files separately."));
        if total < DEFAULT_COUNT {
            definition.note(NoteKind::Warning, format!("A DCS cluster of {total} survives the loss of no server. If it has more servers, list them all in `hosts`."));
        }
    }

    fn start_script(&self, layout: &Layout) -> String {
        let mut script = String::new();
        if matches!(self.servers[0], Server::Shared(_)) {
            // A service runs on all nodes of a role, so it idles on a member without etcd.
            for node in (0..self.endpoints.len())
                .filter(|node| !self.servers.contains(&Server::Shared(*node)))
            {
                script += &format!("[ {{{{name}}}} != n{} ] || exec sleep infinity\n", node + 1);
            }
        }
        let peers = Vec::from_iter(
            self.servers
                .iter()
                .map(|it| format!("{}=http://{}:2380", it.variable("name"), it.variable("ip"))),
        );
        let election_ms = (layout.round_trip.as_millis() * 10).clamp(1000, 50_000);
        let url = format!("{}://{{{{ip}}}}:2379", self.protocol());
        let mut flags = vec![
            "--name {{name}} --data-dir data/etcd".to_owned(),
            "--listen-peer-urls http://{{ip}}:2380 --initial-advertise-peer-urls http://{{ip}}:2380".to_owned(),
            format!("--listen-client-urls {url} --advertise-client-urls {url}"),
            format!("--initial-cluster {}", template::literal(&peers.join(","))),
            format!("--pre-vote=true --election-timeout {election_ms}"),
        ];
        if self.protocol() == "https" {
            script += &certificates::write("tls-etcd", &[]);
            flags.push("--cert-file tls-etcd/cert.pem --key-file tls-etcd/key.pem".to_owned());
            if !items(&self.settings, "cert").is_empty() {
                flags.push("--client-cert-auth --trusted-ca-file tls-etcd/ca.pem".to_owned());
            }
        }
        script
            + "exec {{schism}} isolate -- env ETCD_ENABLE_V2=true etcd "
            + &flags.join(" \\\n    ")
            + "\n"
    }
}
