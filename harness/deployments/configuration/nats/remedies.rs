//! The remedies that depend on the version or on the members. The others are in `remedies.toml`.

use params::SpecError;

use super::members::{self, Members};
use super::server::Server;
use super::{access, can_sync};
use crate::configuration::hosts;
use crate::configuration::hosts::Address;
use crate::configuration::{Change, Layout, Remedy, Risk};

const DISCONNECTED: &[Risk] = &[
    Risk::NoStart,
    Risk::NoService,
    Risk::NoRecovery,
    Risk::LongOutage,
];
const RESTART: &str = "The servers need a restart.";

pub fn computed(files: &[Server], layout: &Layout) -> Result<Vec<Remedy>, SpecError> {
    let members = Members::of(files, layout)?;
    let mut remedies = Vec::new();
    let mut add = |risks: &[Risk], about: &str, cost: &str, changes: Vec<Change>| {
        remedies.push(Remedy {
            risks: risks.to_vec(),
            about: about.to_owned(),
            cost: cost.to_owned(),
            changes,
            weakens: None,
        });
    };
    if can_sync(layout) {
        let change = Change::set("jetstream.sync_interval", "always");
        let storing =
            Vec::from_iter((0..files.len()).filter(|index| files[*index].has_jetstream()));
        let changes = if storing.is_empty() || storing.len() == files.len() {
            vec![change]
        } else {
            storing
                .into_iter()
                .map(|index| change.clone().of_member(index))
                .collect()
        };
        add(
            &[Risk::LostWrites, Risk::NoRecovery, Risk::Violation],
            "set sync_interval: always in the block jetstream",
            "Every write waits for the disk, which lowers throughput.",
            changes,
        );
    }
    if members.list.len() == 1 {
        return Ok(remedies);
    }
    for (key, default) in [("cluster.name", Some("nats")), ("jetstream.domain", None)] {
        let values = Vec::from_iter(files.iter().filter_map(|file| file.value(key)));
        let commonest = values
            .iter()
            .copied()
            .max_by_key(|value| values.iter().filter(|other| *other == value).count());
        let value = default
            .and(files[0].value("gateway.name"))
            .or(commonest)
            .or(default);
        add(
            &[Risk::NoStart],
            &format!("give every server the same {key}"),
            RESTART,
            Vec::from_iter(value.map(|value| Change::set(key, value))),
        );
    }
    add(
        DISCONNECTED,
        "give every server its own server_name",
        "A renamed server joins as a new peer, and copies its streams again.",
        distinct_names(files),
    );
    add(
        DISCONNECTED,
        "let routes connect from other hosts, not only from the loopback address",
        "The cluster's port needs a firewall or authorization.",
        open_listeners(files, &members)?,
    );
    add(
        DISCONNECTED,
        "give every route the cluster port of its server, and the login of cluster.authorization",
        RESTART,
        repaired_routes(files, &members)?,
    );
    add(
        DISCONNECTED,
        "list every server in cluster.routes",
        "The list must be kept up to date.",
        complete_routes(files, &members, &[])?,
    );
    if members.list.len().is_multiple_of(2)
        && layout.servers.is_none()
        && !members.share_host
        && !members.are_listed()
    {
        add(
            &[Risk::NoService],
            "add a server, so that their number is odd",
            "It needs another host.",
            complete_routes(files, &members, &["new-server"])?,
        );
    }
    Ok(remedies)
}

fn distinct_names(files: &[Server]) -> Vec<Change> {
    let key = "server_name";
    let renamed = |(index, file): (usize, &Server)| {
        let name = file.value(key)?;
        files[..index]
            .iter()
            .any(|other| other.value(key) == Some(name))
            .then(|| Change::set(key, format!("{name}-{}", index + 1)).of_member(index))
    };
    files.iter().enumerate().filter_map(renamed).collect()
}

fn open_listeners(files: &[Server], members: &Members) -> Result<Vec<Change>, SpecError> {
    let mut changes = Vec::new();
    for (index, file) in files.iter().enumerate() {
        if let (host, Some(port)) = file.listener("cluster.")?
            && hosts::is_loopback(&host)
            && !members.share_host
        {
            let change = if file.has("cluster.host") {
                Change::set("cluster.host", "0.0.0.0")
            } else {
                Change::set("cluster.listen", format!("0.0.0.0:{port}"))
            };
            changes.push(change.of_member(index));
        }
    }
    Ok(changes)
}

/// The route without its login, which a change must not contain. It gets that of the server when the change is applied.
fn route_change(file: usize, position: usize, route: Address) -> Change {
    Change::set(
        format!("cluster.routes[{position}]"),
        Address {
            credentials: None,
            ..route
        }
        .to_string(),
    )
    .of_member(file)
}

fn repaired_routes(files: &[Server], members: &Members) -> Result<Vec<Change>, SpecError> {
    let mut changes = Vec::new();
    for (index, file) in files.iter().enumerate() {
        let expected = access::expected_route_login(file);
        for (position, (route, login)) in file
            .routes()?
            .into_iter()
            .zip(access::route_logins(file))
            .enumerate()
        {
            let target = members
                .node(&route)
                .and_then(|node| members.list[node].file);
            let port = if members.share_host {
                route.port
            } else {
                files[target.unwrap_or(0)].listener("cluster.")?.1
            };
            if port != route.port || (expected.is_some() && login != expected) {
                changes.push(route_change(index, position, Address { port, ..route }));
            }
        }
    }
    Ok(changes)
}

/// Adds a route to each server that a file does not list, and to the hosts `added`.
fn complete_routes(
    files: &[Server],
    members: &Members,
    added: &[&str],
) -> Result<Vec<Change>, SpecError> {
    let Some(model) = members
        .list
        .iter()
        .find_map(|member| member.address.as_ref())
    else {
        return Ok(Vec::new());
    };
    let mut addresses = Vec::new();
    for (offset, member) in (1..).zip(&members.list) {
        let mut address = model.clone();
        let file = member.file.map(|file| &files[file]);
        if let Some(file) = file {
            address.port = file.listener("cluster.")?.1;
        } else if members.share_host {
            address.port = model.port.map(|port| port.wrapping_add(100 + offset));
        }
        if !members.share_host {
            let own = file
                .map(members::own_hosts)
                .transpose()?
                .unwrap_or_default();
            address.host.clone_from(own.first().unwrap_or(&member.name));
        }
        addresses.push(member.address.clone().unwrap_or(address));
    }
    addresses.extend(added.iter().map(|host| Address {
        host: (*host).to_owned(),
        ..model.clone()
    }));
    let mut changes = Vec::new();
    for (node, member) in members.list.iter().enumerate() {
        let Some(index) = member.file else { continue };
        let routes = members.routes(node, &files[index])?;
        let missing = Vec::from_iter(
            (0..addresses.len()).filter(|other| routes.iter().all(|(target, _)| target != other)),
        );
        if missing != [node] {
            changes.extend(
                (routes.len()..).zip(missing).map(|(position, other)| {
                    route_change(index, position, addresses[other].clone())
                }),
            );
        }
    }
    Ok(changes)
}
