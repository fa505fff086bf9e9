//! Places the copy's DCS where the deployment has it: on the members' hosts, or in a role.

use params::SpecError;

use super::super::definition::Definition;
use super::super::store::Store;
use super::super::{Layout, NoteKind, Setting, hosts, setting, template};
use super::members::{Member, addresses, is_specific};
use super::stand_in::{Program, StandIn};
use super::{is_on, items, section, string};
use crate::configuration::SupportingService;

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

pub fn kind(settings: &[Setting]) -> Option<&'static str> {
    SECTIONS
        .iter()
        .copied()
        .find(|name| settings.iter().any(|it| it.is_under(name)))
}

fn settings_of(member: &Member) -> Vec<Setting> {
    kind(&member.settings)
        .map(|name| section(&member.settings, name))
        .unwrap_or_default()
}

/// The DCS servers that a member's file lists. An agent or a proxy tells nothing about them.
pub fn listed_hosts(member: &Member) -> Result<Vec<String>, SpecError> {
    let settings = settings_of(member);
    let mut found = Vec::new();
    if kind(&member.settings) != Some("consul") && !is_on(&settings, "use_proxies") {
        let mut listed = Vec::new();
        for item in ADDRESS_KEYS.iter().flat_map(|key| items(&settings, key)) {
            for address in addresses(&item)? {
                if listed.contains(&address) && item.key.starts_with("hosts") {
                    return Err(item
                        .error("`hosts` has one address several times, as a template does")
                        .help("pass the rendered file from one of the servers"));
                }
                found.push(hosts::canonical(&address.host));
                listed.push(address);
            }
        }
    }
    Ok(found)
}

/// The host of a server of the DCS: a member's node or one of the role, each counted from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Server {
    Shared(usize),
    Separate(usize),
}

impl Server {
    /// Its node in a template.
    fn expression(self, role: &str) -> String {
        match self {
            Server::Shared(node) => format!("nodes[{node}]"),
            Server::Separate(node) => format!("roles.{role}[{node}]"),
        }
    }
}

pub struct Dcs {
    kind: Option<&'static str>,
    servers: Vec<Server>,
    /// The servers that each member lists.
    endpoints: Vec<Vec<Server>>,
    /// The first member's section.
    settings: Vec<Setting>,
    /// What the files of the DCS itself say, if they were given.
    store: Option<Store>,
}

impl Dcs {
    pub fn of(members: &[Member], store: Option<Store>) -> Result<Dcs, SpecError> {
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
        // Patroni's files may list only some servers, or a proxy.
        let hosts = store.as_ref().map_or(&[][..], |store| &store.hosts);
        for (node, member) in members.iter().enumerate() {
            let is_listed = hosts
                .iter()
                .any(|host| is_specific(host) && member.has_host(host));
            if is_listed && servers.len() < hosts.len() && !servers.contains(&Server::Shared(node))
            {
                servers.push(Server::Shared(node));
            }
        }
        let missing = hosts.len().saturating_sub(servers.len());
        let unused = (0..)
            .map(Server::Separate)
            .filter(|server| !servers.contains(server));
        servers.extend(Vec::from_iter(unused.take(missing)));
        servers.sort();
        if servers.is_empty() {
            servers.extend((0..DEFAULT_COUNT).map(Server::Separate));
        }
        for list in endpoints.iter_mut().filter(|list| list.is_empty()) {
            list.clone_from(&servers);
        }
        Ok(Dcs {
            kind: kind(&members[0].settings),
            servers,
            endpoints,
            settings: settings_of(&members[0]),
            store,
        })
    }

    /// Whether this member's host also runs a server of the DCS.
    pub fn runs_on(&self, member: usize) -> bool {
        self.servers.contains(&Server::Shared(member))
    }

    fn is_etcd(&self) -> bool {
        matches!(self.kind, Some("etcd" | "etcd3"))
    }

    /// etcd stands in for any DCS but ZooKeeper.
    fn program(&self) -> Program {
        if self.kind == Some("zookeeper") {
            Program::ZooKeeper
        } else {
            Program::Etcd
        }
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
        let program = self.program();
        let address = |server: &Server| {
            let ip = template::variable(&(server.expression(program.name()) + ".ip"));
            format!("{ip}:{}", program.ports()[0])
        };
        let hosts = Vec::from_iter(self.endpoints[own].iter().map(address));
        settings.push(string("hosts", hosts.join(",")));
        if program == Program::ZooKeeper {
            return super::nest(settings, program.name()).collect();
        }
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

    fn separate_count(&self) -> usize {
        let is_separate = |server: &&Server| matches!(server, Server::Separate(_));
        self.servers.iter().filter(is_separate).count()
    }

    /// The service, if some of its servers run on the members' hosts.
    pub fn colocated(&self) -> Option<SupportingService> {
        let name = self.program().name();
        let separate = self.separate_count();
        let node_of = |server: &Server| match server {
            Server::Shared(node) => format!("n{}", node + 1),
            Server::Separate(_) if separate == 1 => name.to_owned(),
            Server::Separate(node) => format!("{name}{}", node + 1),
        };
        (separate < self.servers.len()).then(|| SupportingService {
            name: name.to_owned(),
            nodes: self.servers.iter().map(node_of).collect(),
            shared_ports: self.program().ports().to_vec(),
        })
    }

    /// Adds the service and its role.
    pub fn define(&self, definition: &mut Definition, layout: &Layout) {
        let program = self.program();
        let name = program.name();
        let total = self.servers.len();
        let separate = self.separate_count();
        let shared = total - separate;
        let mut roles = Vec::from_iter((shared > 0).then_some("servers"));
        if separate > 0 {
            roles.push(name);
            definition.set(&["roles", name, "nodes"], separate as i64);
            // A server of ZooKeeper listens on its last port only while it leads.
            let ports = program.ports()[..2].iter().map(|&port| i64::from(port));
            definition.set(&["roles", name, "ports"], Vec::from_iter(ports));
            definition.set(
                &["roles", name, "quorum"],
                (total / 2 + 1).saturating_sub(shared) as i64,
            );
        }
        if shared == 0 {
            definition.set(&["start-order"], vec![name]);
        }
        let stand_in = StandIn {
            program,
            servers: Vec::from_iter(self.servers.iter().map(|server| server.expression(name))),
            tuning: self.store.as_ref().map(|store| &store.tuning[..]),
            uses_tls: self.protocol() == "https",
            checks_certificates: !items(&self.settings, "cert").is_empty(),
            is_colocated: shared > 0,
            round_trip: layout.round_trip,
        };
        let start = self.idling_script() + &stand_in.define(definition);
        definition.set(&["services", name, "on"], roles);
        definition.set(&["services", name, "start"], start);
        self.describe(definition, shared);
    }

    /// A service runs on all nodes of a role, so it idles on a member without a server of the DCS.
    fn idling_script(&self) -> String {
        let mut script = String::new();
        if matches!(self.servers[0], Server::Shared(_)) {
            for node in (0..self.endpoints.len()).filter(|&node| !self.runs_on(node)) {
                script += &format!("[ {{{{name}}}} != n{} ] || exec sleep infinity\n", node + 1);
            }
        }
        script
    }

    fn describe(&self, definition: &mut Definition, shared: usize) {
        let name = self.program().name();
        let total = self.servers.len();
        if let Some(kind) = self
            .kind
            .filter(|_| !self.is_etcd() && self.program() == Program::Etcd)
        {
            definition.note(NoteKind::Limit, format!("etcd stands in for the DCS {kind}, whose own failures and timing are not tested."));
        }
        let placement = if shared == 0 {
            "apart from the members".to_owned()
        } else if shared == total {
            "on the members' hosts".to_owned()
        } else {
            format!("with {shared} on the members' hosts")
        };
        let settings = match &self.store {
            None => "It has sound settings and checks no password. If the DCS is etcd or ZooKeeper, pass its files too.".to_owned(),
            Some(store) => {
                let keys = Vec::from_iter(store.tuning.iter().map(|setting| setting.key.as_str()));
                let tuning = if keys.is_empty() {
                    "Its files have no tuning to take over.".to_owned()
                } else {
                    format!("All its servers take {} from the first one's files.", keys.join(", "))
                };
                format!("It is the installed version, and checks no password. {tuning} Assess those files alone for the safety of its data.")
            }
        };
        definition.note(
            NoteKind::Assumed,
            format!("{name} is a cluster of {total}, {placement}. {settings}"),
        );
        if total < DEFAULT_COUNT {
            definition.note(NoteKind::Warning, format!("These files imply a DCS cluster of {total}, {placement}. It survives the loss of no server, which may be the cause of a risk. If it has more servers, list them all in `hosts`."));
        }
    }
}
