//! Finds the servers of a cluster.
//!
//! NATS has no list of members. A file's routes may name all servers, all others, or only a seed,
//! and nothing needs to say which of them the file belongs to.

use std::net::IpAddr;

use params::SpecError;

use super::load::UNKNOWN;
use super::server::{self, Server};
use crate::configuration::hosts;
use crate::configuration::hosts::Address;
use crate::configuration::member::Host;
use crate::configuration::{Layout, limits};

#[derive(Default)]
pub struct Member {
    pub name: String,
    /// Where routes reach the server, if any names it.
    pub address: Option<Address>,
    /// The index of its own file. A server without one gets a copy of the first.
    pub file: Option<usize>,
    /// Its host, if the input lists those.
    host: Host,
}

pub struct Members {
    pub list: Vec<Member>,
    /// Whether servers share a host, so that their ports tell them apart.
    pub share_host: bool,
    /// Whether the only route is a name for all servers, such as a Kubernetes service.
    pub has_service: bool,
    pub is_count_guessed: bool,
    /// The hosts of routes that lead to none of the listed servers.
    pub unknown_hosts: Vec<String>,
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

fn short_name(host: &str) -> &str {
    if is_ip(host) {
        host
    } else {
        host.split('.').next().unwrap_or(host)
    }
}

/// A name without its domain is the same host.
fn is_same_host(one: &str, other: &str) -> bool {
    let is_local = |host| hosts::is_loopback(host) || hosts::is_wildcard(host);
    let [first, second] = [one, other].map(|host| hosts::canonical(host) + ".");
    first.starts_with(&second)
        || second.starts_with(&first)
        || (is_local(one)
            && is_local(other)
            && !(one.starts_with("127.") && other.starts_with("127.")))
}

/// What a file calls its own server, the most reliable first.
pub fn own_hosts(file: &Server) -> Result<Vec<String>, SpecError> {
    let advertised = file
        .get("cluster.advertise")
        .map(server::address)
        .transpose()?;
    let mut own = vec![file.listener("cluster.")?.0];
    own.extend(advertised.map(|address| address.host));
    own.push(file.listener("")?.0);
    own.extend(file.value("server_name").map(str::to_owned));
    own.retain(|host| {
        !hosts::is_wildcard(host) && !hosts::is_loopback(host) && !host.contains(UNKNOWN)
    });
    Ok(own)
}

fn check_one_cluster(files: &[Server]) -> Result<(), SpecError> {
    let is_linked = files
        .iter()
        .any(|file| file.has("gateway") || file.has("leafnodes.remotes"));
    let is_apart = |file: &&Server| {
        !file.has("cluster")
            || (is_linked
                && ["cluster.name", "gateway.name"]
                    .iter()
                    .any(|key| file.value(key) != files[0].value(key)))
    };
    match files.iter().find(is_apart) {
        Some(file) if files.len() > 1 => Err(file.settings[0]
            .error("this server is not in one cluster with those of the other files")
            .help("name the files of one cluster")),
        _ => Ok(()),
    }
}

impl Members {
    pub fn of(files: &[Server], layout: &Layout) -> Result<Members, SpecError> {
        check_one_cluster(files)?;
        let routes = files
            .iter()
            .map(Server::routes)
            .collect::<Result<Vec<_>, _>>()?;
        let all = routes.concat();
        limits::check_members(
            routes.iter().map(Vec::len).max().unwrap_or(0),
            &files[0].settings,
        )?;
        if files
            .iter()
            .all(|file| file.host.is_known() && !file.host.shares_network)
        {
            return Members::listed(files, &all);
        }
        let share_host = all
            .iter()
            .all(|route| is_same_host(&route.host, &all[0].host))
            && all
                .iter()
                .any(|route| route.port != all[0].port || is_same_host(&route.host, "localhost"));
        let mut members = Members {
            list: Vec::new(),
            share_host,
            has_service: false,
            is_count_guessed: false,
            unknown_hosts: Vec::new(),
        };
        for route in &all {
            if members.node(route).is_none() {
                members.list.push(Member {
                    address: Some(route.clone()),
                    ..Member::default()
                });
            }
        }
        let listed = members.list.len();
        members.assign(files, &routes, layout)?;
        if let [route] = &all[..] {
            members.has_service = !share_host
                && !is_ip(&route.host)
                && !route.host.contains("seed")
                && !short_name(&route.host).contains(|c: char| c.is_ascii_digit())
                && files[0].value("server_name").is_none_or(|name| {
                    name.contains(UNKNOWN)
                        || name.starts_with(&format!("{}-", short_name(&route.host)))
                });
        }
        let known = members.list.len();
        let is_open = files.len() == 1 && listed < 2 && files[0].has("cluster");
        let count = layout.servers.unwrap_or(if is_open { 3 } else { known });
        members.is_count_guessed = is_open && layout.servers.is_none();
        let root = &files[0].settings[0];
        if count < known {
            return Err(files[0]
                .get("cluster.routes")
                .unwrap_or(root)
                .error(format!("the files name {known} servers, not {count}"))
                .help("leave out `--servers`, or remove the routes to servers that are gone"));
        }
        if count > 1 && listed == 0 {
            return Err(files[0]
                .get("cluster")
                .unwrap_or(root)
                .error("no route leads to another server")
                .help("add `cluster.routes`, or pass the systemd unit that has `--routes`"));
        }
        members.list.resize_with(count, Member::default);
        members.name(files);
        Ok(members)
    }

    /// The servers of an input that lists its hosts. Nothing is assumed here.
    fn listed(files: &[Server], routes: &[Address]) -> Result<Members, SpecError> {
        let mut list = Vec::new();
        for (index, file) in files.iter().enumerate() {
            let mut host = file.host.clone();
            host.names.extend(
                own_hosts(file)?
                    .into_iter()
                    .filter(|own| Some(&**own) != file.value("server_name")),
            );
            let address = routes.first().map(|route| Address {
                host: host.names[0].clone(),
                ..route.clone()
            });
            list.push(Member {
                name: String::new(),
                address,
                file: Some(index),
                host,
            });
        }
        let mut members = Members {
            list,
            share_host: false,
            has_service: false,
            is_count_guessed: false,
            unknown_hosts: Vec::new(),
        };
        let unknown = routes.iter().filter(|route| members.node(route).is_none());
        members.unknown_hosts = unknown.map(|route| route.host.clone()).collect();
        members.name(files);
        Ok(members)
    }

    pub fn are_listed(&self) -> bool {
        self.list.iter().any(|member| member.host.is_known())
    }

    /// The server that a route leads to.
    pub fn node(&self, route: &Address) -> Option<usize> {
        self.list.iter().position(|member| {
            member.host.has_name(&route.host)
                || member.address.as_ref().is_some_and(|own| {
                    is_same_host(&own.host, &route.host)
                        && (!self.share_host || own.port == route.port)
                })
        })
    }

    fn without_file(&self) -> impl Iterator<Item = (usize, &Address)> {
        self.list
            .iter()
            .enumerate()
            .filter(|(_, member)| member.file.is_none())
            .filter_map(|(node, member)| Some((node, member.address.as_ref()?)))
    }

    /// Gives each file its server: by its own address or name, or else by elimination.
    fn assign(
        &mut self,
        files: &[Server],
        routes: &[Vec<Address>],
        layout: &Layout,
    ) -> Result<(), SpecError> {
        let listed = self.list.len();
        let mut unmatched = Vec::new();
        for (index, file) in files.iter().enumerate() {
            let own = own_hosts(file)?;
            let port = file.listener("cluster.")?.1;
            let found = if self.share_host {
                self.without_file()
                    .find(|(_, address)| address.port == port)
            } else {
                own.iter().find_map(|host| {
                    self.without_file()
                        .find(|(_, address)| is_same_host(host, &address.host))
                })
            };
            match found {
                Some((node, _)) => self.list[node].file = Some(index),
                None => unmatched.push((index, own)),
            }
        }
        for (index, own) in unmatched {
            // `mq-3` is none of `mq-1` and `mq-2`, but it may be any IP address.
            let stem = |host: &str| short_name(host).replace(|c: char| c.is_ascii_digit(), "");
            let network = |host: &str| {
                host.split('.')
                    .next()
                    .filter(|_| is_ip(host))
                    .map(str::to_owned)
            };
            let is_other = |address: &Address| {
                self.share_host
                    || own.iter().any(|host| {
                        stem(host) == stem(&address.host) && network(host) == network(&address.host)
                    })
            };
            let is_listed = files.len() > 1
                || listed == 1
                || layout
                    .servers
                    .map_or(listed % 2 == 1, |count| count != listed + 1);
            let candidates = self.without_file().filter(|(_, address)| {
                layout.servers == Some(listed) || (is_listed && !is_other(address))
            });
            match candidates.map(|(node, _)| node).min_by_key(|node| {
                routes[index]
                    .iter()
                    .any(|route| self.node(route) == Some(*node))
            }) {
                Some(node) => self.list[node].file = Some(index),
                None => self.list.push(Member {
                    file: Some(index),
                    ..Member::default()
                }),
            }
        }
        // The servers are in the order of their files if each has one, and otherwise in that of the routes.
        let all_have_files = self.list.len() == files.len();
        self.list.sort_by_key(|member| {
            (
                member.file.filter(|_| all_have_files),
                member.address.is_some(),
            )
        });
        Ok(())
    }

    fn name(&mut self, files: &[Server]) {
        for member in &mut self.list {
            let own = member
                .file
                .and_then(|file| files[file].value("server_name"));
            member.name = own
                .filter(|name| !name.contains(UNKNOWN))
                .unwrap_or_default()
                .to_owned();
        }
        for node in 0..self.list.len() {
            let host = self.list[node]
                .address
                .as_ref()
                .filter(|_| !self.share_host && !self.has_service);
            let mut names = host
                .map(|address| short_name(&address.host).to_owned())
                .into_iter()
                .chain((node + 1..).map(|number| format!("server-{number}")));
            if self.list[node].name.is_empty()
                && let Some(name) =
                    names.find(|name| self.list.iter().all(|other| other.name != *name))
            {
                self.list[node].name = name;
            }
        }
    }

    /// The routes of a server, each with the server that it leads to.
    pub fn routes(&self, node: usize, file: &Server) -> Result<Vec<(usize, Address)>, SpecError> {
        if self.are_listed() {
            // The name of a service leads to each of its pods.
            let mut routes = Vec::new();
            for route in file.routes()? {
                let targets = (0..self.list.len())
                    .filter(|&target| self.list[target].host.has_name(&route.host));
                routes.extend(targets.map(|target| (target, route.clone())));
            }
            return Ok(routes);
        }
        let mut routes = Vec::from_iter(
            file.routes()?
                .into_iter()
                .filter_map(|route| Some((self.node(&route)?, route))),
        );
        if self.has_service
            && let [(_, route)] = &routes[..]
        {
            return Ok((0..self.list.len())
                .map(|target| (target, route.clone()))
                .collect());
        }
        // If the first file lists all other servers, so does each copy of it.
        let missing = Vec::from_iter(
            (0..self.list.len()).filter(|other| routes.iter().all(|(target, _)| target != other)),
        );
        if let [owner] = missing[..]
            && self.list[owner].file == Some(0)
            && self.list[node].file.is_none()
        {
            for (target, route) in routes.iter_mut().filter(|(target, _)| *target == node) {
                *target = owner;
                if self.share_host {
                    route.port = file.listener("cluster.")?.1;
                }
            }
        }
        Ok(routes)
    }
}
