//! The members of an ensemble, and the settings that each of them has in the copy's network.
//!
//! Each id is one node. A member whose file was not given gets the first file, with the parts
//! adapted that describe that file's own server.

use std::collections::BTreeMap;

use params::SpecError;

use super::server::{Listener, Peer, Server};
use super::{files, properties};
use crate::configuration::member::Configured;
use crate::configuration::{Change, Setting, hosts, limits, setting, template};

const TICK_MS_DEFAULT: u32 = 3000;
/// In the order of [`Server::clients`].
const CLIENT_PORTS: [&str; 2] = ["clientPort", "secureClientPort"];

/// Whether the key belongs in the dynamic file, if there is one.
pub fn is_membership(key: &str) -> bool {
    ["server.", "group", "weight"]
        .iter()
        .any(|start| key.starts_with(start))
}

pub fn is_local(host: &str) -> bool {
    hosts::is_wildcard(host) || hosts::is_loopback(host)
}

/// What one `zoo.cfg` says.
pub struct View {
    pub settings: Vec<Setting>,
    pub servers: Vec<Server>,
    /// The id of the server that has this file.
    pub owner: Option<u64>,
    pub is_owner_assumed: bool,
    pub tick_ms: u64,
    /// The limits count ticks, and are 0 if they are not set.
    pub init_limit: u64,
    pub sync_limit: u64,
}

impl View {
    fn new(member: &Configured) -> Result<View, SpecError> {
        let settings = files::effective(&member.settings);
        let mut servers: Vec<Server> = settings
            .iter()
            .filter_map(Server::parse)
            .collect::<Result<_, _>>()?;
        limits::check_members(servers.len(), &settings)?;
        servers.sort_by_key(|server| server.id);
        let myid = properties::number(&settings, "myid")?.filter(|_| !servers.is_empty());
        if let Some((id, setting)) = myid.zip(setting::last(&settings, "myid"))
            && servers.iter().all(|server| server.id != id)
        {
            return Err(setting
                .error(format!(
                    "there is no `server.{id}`, so this server would not start"
                ))
                .help("correct myid, or add the server to the list"));
        }
        let only = |is_own: &dyn Fn(&str) -> bool| {
            let mut own = servers.iter().filter(|server| is_own(server.host()));
            own.next()
                .filter(|_| own.next().is_none())
                .map(|server| server.id)
        };
        let owner = myid
            .or_else(|| only(&|host| member.host.has_name(host)))
            .or_else(|| only(&is_local))
            .or_else(|| only(&|host| setting::value(&settings, "clientPortAddress") == Some(host)));
        let number = |key, default: u32| {
            properties::number(&settings, key).map(|it| u64::from(it.unwrap_or(default)))
        };
        Ok(View {
            tick_ms: number("tickTime", TICK_MS_DEFAULT)?.max(1),
            init_limit: number("initLimit", 0)?,
            sync_limit: number("syncLimit", 0)?,
            is_owner_assumed: false,
            owner,
            servers,
            settings,
        })
    }

    pub fn server(&self, id: u64) -> Option<&Server> {
        self.servers.iter().find(|server| server.id == id)
    }

    pub fn votes(&self, server: &Server) -> bool {
        !server.is_observer()
            && setting::value(&self.settings, &format!("weight.{}", server.id)) != Some("0")
    }

    /// The settings of a hierarchical quorum.
    pub fn hierarchy(&self) -> impl Iterator<Item = &Setting> {
        self.settings
            .iter()
            .filter(|it| is_membership(&it.key) && !it.key.starts_with("server."))
    }
}

/// One server of the copy.
pub struct Node {
    pub id: u64,
    pub settings: Vec<Setting>,
    pub plain: Option<Listener>,
    pub secure: Option<Listener>,
}

pub struct Ensemble {
    /// At least one.
    pub views: Vec<View>,
    /// Every server that some file lists, by id. It is empty for a standalone server.
    pub members: Vec<Server>,
}

impl Ensemble {
    pub fn new(given: &[Configured]) -> Result<Ensemble, SpecError> {
        let mut views: Vec<View> = given.iter().map(View::new).collect::<Result<_, _>>()?;
        let mut members = Vec::from_iter(views.iter().flat_map(|view| &view.servers).cloned());
        members.sort_by_key(|server| (server.id, is_local(server.host())));
        members.dedup_by_key(|server| server.id);
        if views.len() > 1 {
            assign_owners(&mut views)?;
        }
        Ok(Ensemble { views, members })
    }

    /// The file that a member has.
    pub fn view_of(&self, id: u64) -> &View {
        let own = self.views.iter().find(|view| view.owner == Some(id));
        own.or_else(|| self.views.iter().find(|view| view.server(id).is_some()))
            .unwrap_or(&self.views[0])
    }

    pub fn votes(&self, member: &Server) -> bool {
        self.view_of(member.id).votes(member)
    }

    /// For each `group.N`, the weights of its voters by the names of their nodes. ZooKeeper ignores a group without weight.
    pub fn weights(&self) -> Vec<BTreeMap<String, u64>> {
        let view = &self.views[0];
        let mut groups = BTreeMap::new();
        for group in view.hierarchy().filter(|it| it.key.starts_with("group.")) {
            let ids = Vec::from_iter(group.value.expose().split(':').map(str::trim));
            let mut weights = BTreeMap::new();
            for (number, member) in (1..).zip(&self.members) {
                if ids.contains(&&*member.id.to_string()) && self.votes(member) {
                    let weight = setting::value(&view.settings, &format!("weight.{}", member.id));
                    let weight = weight.and_then(|text| text.parse().ok());
                    weights.insert(format!("n{number}"), weight.unwrap_or(1));
                }
            }
            groups.insert(&group.key, weights);
        }
        groups.into_values().filter(|it| !it.is_empty()).collect()
    }

    pub fn nodes(&self) -> Result<Vec<Node>, SpecError> {
        if self.members.is_empty() {
            Ok(vec![self.node(1)?])
        } else {
            self.members
                .iter()
                .map(|member| self.node(member.id))
                .collect()
        }
    }

    fn node(&self, id: u64) -> Result<Node, SpecError> {
        let view = self.view_of(id);
        let mut settings = view.settings.clone();
        let mut listeners = Vec::new();
        for setting in &mut settings {
            if let Some(server) = Server::parse(setting).transpose()? {
                let server = self.moved(server, view, id);
                setting.value = server.to_string().into();
                if server.id == id {
                    listeners = server.clients;
                }
            } else if CLIENT_PORTS
                .iter()
                .any(|port| setting.key.strip_prefix(port) == Some("Address"))
            {
                setting.value =
                    listening_host(setting.value.expose(), template::variable("ip")).into();
            }
        }
        listeners.resize(CLIENT_PORTS.len(), None);
        let is_borrowed = view.owner != Some(id);
        for (key, listener) in CLIENT_PORTS.into_iter().zip(&mut listeners) {
            match (&listener, properties::number(&settings, key)?) {
                (Some(own), Some(_)) if is_borrowed => {
                    Change::set(key, own.port.to_string()).apply(&mut settings)
                }
                (None, Some(port)) => {
                    let host =
                        setting::value(&settings, &format!("{key}Address")).map(str::to_owned);
                    *listener = Some(Listener { host, port });
                }
                _ => {}
            }
        }
        if is_borrowed {
            // The list of servers decides the role in any case.
            Change::remove("peerType").apply(&mut settings);
        }
        Change::remove("myid").apply(&mut settings);
        Ok(Node {
            id,
            settings,
            plain: listeners[0].take(),
            secure: listeners[1].take(),
        })
    }

    /// A line of `view` with the copy's addresses, as the member `reader` has it.
    fn moved(&self, mut server: Server, view: &View, reader: u64) -> Server {
        let node = self
            .members
            .iter()
            .take_while(|it| it.id != server.id)
            .count();
        let is_one_host = view.servers.iter().all(|it| is_local(it.host()));
        let own_host = view.owner.and_then(|id| view.server(id)).map(Server::host);
        for peer in &mut server.peers {
            // A file that writes its own server as 0.0.0.0 does so on every server.
            let host = match own_host {
                Some(own) if server.id == reader => Some(own),
                _ => (view.owner != Some(server.id)).then_some(peer.host.as_str()),
            };
            peer.host = match host.filter(|host| is_local(host) && !is_one_host) {
                Some(local) => listening_host(local, String::new()),
                None if is_local(&peer.host) && !is_one_host => hosts::node_ip(node),
                None => hosts::node_ip(self.node_at(peer).unwrap_or(node)),
            };
        }
        for host in server
            .clients
            .iter_mut()
            .flatten()
            .flat_map(|it| &mut it.host)
        {
            *host = listening_host(host, hosts::node_ip(node));
        }
        server
    }

    /// The first member with this address. Two ids with one address thus collide in the copy too.
    fn node_at(&self, peer: &Peer) -> Option<usize> {
        let is_same = |other: &Peer| {
            hosts::canonical(&other.host) == hosts::canonical(&peer.host)
                && other.ports.iter().any(|port| peer.ports.contains(port))
        };
        self.members
            .iter()
            .position(|member| member.peers.iter().any(is_same))
    }
}

fn listening_host(host: &str, own: String) -> String {
    match host {
        _ if hosts::is_wildcard(host) => "0.0.0.0".to_owned(),
        _ if hosts::is_loopback(host) => "127.0.0.1".to_owned(),
        _ => own,
    }
}

/// Gives each of several files to a different server, in order where the file does not say.
fn assign_owners(views: &mut [View]) -> Result<(), SpecError> {
    for index in 0..views.len() {
        let view = &views[index];
        let is_free = |id: &u64| {
            views
                .iter()
                .enumerate()
                .all(|(other, it)| other == index || it.owner != Some(*id))
        };
        let owner = view
            .owner
            .or_else(|| view.servers.iter().map(|it| it.id).find(is_free))
            .filter(is_free);
        let is_related = view.servers.iter().any(|server| {
            views[0]
                .servers
                .iter()
                .any(|other| hosts::canonical(other.host()) == hosts::canonical(server.host()))
        });
        if owner.is_none() || !is_related {
            return Err(setting::file_error(&view.settings, "these are not different servers of one ensemble")
                .help("give each server its own id, and the list of all. Of collected files, pass one zoo.cfg, or a directory for each server with its zoo.cfg and its myid"));
        }
        views[index].is_owner_assumed = view.owner.is_none();
        views[index].owner = owner;
    }
    Ok(())
}
