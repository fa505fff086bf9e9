//! The remedies that depend on the ensemble's members and timeouts. `remedies.toml` has the others.

use super::ensemble::{Ensemble, View};
use super::properties;
use super::server::Server;
use crate::configuration::member::Configured;
use crate::configuration::product::Product;
use crate::configuration::{Change, Layout, Remedy, Risk, Setting, remedy};

const NETTY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";

pub fn list(members: &[Configured], layout: &Layout) -> Vec<Remedy> {
    let Ok(ensemble) = Ensemble::new(members) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for view in &ensemble.views {
        found.extend(force_sync(view));
        found.extend(netty(view));
        found.extend(remedy::listed(
            include_str!("remedies.toml"),
            &view.settings,
        ));
    }
    if ensemble.members.len() > 1 {
        found.extend(same_members(&ensemble));
        found.extend(plain_majority(&ensemble.views[0]));
        found.extend(more_voters(&ensemble));
        found.extend(
            ensemble
                .views
                .iter()
                .flat_map(|view| timeouts(view, layout)),
        );
    }
    let mut remedies = Vec::new();
    for remedy in found {
        if !remedies.contains(&remedy) {
            remedies.push(remedy);
        }
    }
    remedies
}

fn new(risks: &[Risk], about: impl Into<String>, cost: &str, changes: Vec<Change>) -> Remedy {
    Remedy {
        risks: risks.to_vec(),
        about: about.into(),
        cost: cost.to_owned(),
        changes,
        weakens: None,
    }
}

/// It may be set both in the file and for the JVM, and then has to go from both.
fn force_sync(view: &View) -> Option<Remedy> {
    let places = view
        .settings
        .iter()
        .filter(|it| super::ZooKeeper.name_in_table(&it.key) == "forceSync");
    let keys = Vec::from_iter(
        places
            .filter(|it| it.value == "no")
            .map(|it| it.key.as_str()),
    );
    (properties::effective(&view.settings, "forceSync") == Some("no")).then(|| new(
        &[Risk::LostWrites, Risk::NoRecovery, Risk::Violation],
        format!("remove {}=no", keys.join("=no and ")),
        "Every write waits for the disks of a quorum. A separate disk for dataLogDir keeps that short.",
        keys.into_iter().map(Change::remove).collect(),
    ))
}

fn netty(view: &View) -> Option<Remedy> {
    properties::effective(&view.settings, "secureClientPort")?;
    (properties::effective(&view.settings, "serverCnxnFactory") != Some(NETTY)).then(|| {
        new(
            &[Risk::NoStart],
            format!("set serverCnxnFactory={NETTY}"),
            "All client connections go through Netty, which alone supports TLS.",
            vec![Change::set("serverCnxnFactory", NETTY)],
        )
    })
}

fn same_members(ensemble: &Ensemble) -> Option<Remedy> {
    let differs = |member: &&Server| {
        ensemble.views.iter().any(|view| {
            view.server(member.id)
                .is_none_or(|it| it.is_observer() != member.is_observer())
        })
    };
    let members = Vec::from_iter(ensemble.members.iter().filter(differs));
    (!members.is_empty()).then(|| {
        new(
            &[
                Risk::NoStart,
                Risk::NoService,
                Risk::NoRecovery,
                Risk::TwoLeaders,
                Risk::LostWrites,
            ],
            format!("give every file the same {}", names(&members)),
            "The servers whose file changes must restart, one at a time.",
            members
                .iter()
                .map(|it| Change::set(it.key(), it.to_string()))
                .collect(),
        )
    })
}

fn names(servers: &[&Server]) -> String {
    Vec::from_iter(servers.iter().map(|it| it.key())).join(" and ")
}

fn plain_majority(view: &View) -> Vec<Remedy> {
    let (groups, weights): (Vec<_>, Vec<_>) =
        view.hierarchy().partition(|it| it.key.starts_with("group"));
    let remove = |about, cost, settings: &[&Setting]| {
        new(
            &[Risk::NoService, Risk::NoStart],
            about,
            cost,
            settings.iter().map(|it| Change::remove(&it.key)).collect(),
        )
    };
    let mut remedies = Vec::new();
    if weights.iter().any(|it| it.value != "1") || (groups.is_empty() && !weights.is_empty()) {
        remedies.push(remove(
            "remove the weights",
            "Every participant counts the same, so a write may wait for a distant one.",
            &weights,
        ));
    }
    if !groups.is_empty() {
        remedies.push(remove(
            "remove the groups and weights",
            "A write waits for a majority of all participants, wherever they are.",
            &[groups, weights].concat(),
        ));
    }
    remedies
}

/// Reaches the next odd number of voters, since an even one tolerates no more failures.
fn more_voters(ensemble: &Ensemble) -> Vec<Remedy> {
    const COST: &str =
        "Votes on each write reach more servers. The change takes `reconfig` or a rolling restart.";
    if ensemble.views[0].hierarchy().next().is_some() {
        return Vec::new();
    }
    let (observers, voters): (Vec<_>, Vec<_>) =
        ensemble.members.iter().partition(|it| it.is_observer());
    if let ([], [_, last]) = (&observers[..], &voters[..]) {
        let mut third = (*last).clone();
        third.id = last.id.saturating_add(1);
        third.peers.truncate(1);
        "NEW-HOST".clone_into(&mut third.peers[0].host);
        third
            .clients
            .iter_mut()
            .flatten()
            .for_each(|it| it.host = None);
        let change = Change::set(third.key(), third.to_string());
        return vec![new(
            &[Risk::NoService],
            "add a third server",
            "It needs another host, and `reconfig` or a rolling restart.",
            vec![change],
        )];
    }
    let promote = |chosen: &[&Server]| {
        let mut changes = Vec::new();
        // Each file keeps its own spelling of the address.
        for (file, view) in ensemble.views.iter().enumerate() {
            for mut server in chosen.iter().filter_map(|it| view.server(it.id)).cloned() {
                for role in server.peers.iter_mut().flat_map(|peer| &mut peer.role) {
                    "participant".clone_into(role);
                }
                changes.push(Change::set(server.key(), server.to_string()).of_member(file));
            }
        }
        let role = if chosen.len() == 1 {
            "a participant"
        } else {
            "participants"
        };
        new(
            &[Risk::NoService],
            format!("make {} {role}", names(chosen)),
            COST,
            changes,
        )
    };
    // Only an observer in the right zone helps against the loss of a zone, so each gets a turn.
    observers
        .windows(1 + voters.len() % 2)
        .map(promote)
        .collect()
}

fn timeouts(view: &View, layout: &Layout) -> Vec<Remedy> {
    let round_trip_ms = layout.round_trip.as_millis() as u64;
    let set = |risks: &[Risk], cost: &str, values: &[(&str, u64)]| {
        let pairs = Vec::from_iter(values.iter().map(|(key, value)| format!("{key}={value}")));
        let changes = values
            .iter()
            .map(|(key, value)| Change::set(*key, value.to_string()));
        new(
            risks,
            format!("set {}", pairs.join(", ")),
            cost,
            changes.collect(),
        )
    };
    let ticks = |ms: u64| ms.div_ceil(view.tick_ms).max(2);
    let shortest_ms = (10 * round_trip_ms).max(1000);
    let mut remedies = Vec::new();

    let limits = [
        ("syncLimit", view.sync_limit, 4),
        ("initLimit", view.init_limit, 10),
    ];
    let short = limits
        .into_iter()
        .filter(|(_, limit, factor)| *limit < ticks(shortest_ms * factor / 2));
    let raised = Vec::from_iter(short.map(|(key, _, factor)| (key, ticks(shortest_ms * factor))));
    if !raised.is_empty() {
        remedies.push(set(
            &[
                Risk::NoStart,
                Risk::NoRecovery,
                Risk::NoService,
                Risk::LongOutage,
            ],
            "The servers wait longer before they give up on a silent one.",
            &raised,
        ));
    }

    let transfer_ms = layout.volume.transfer_ns() / params::MS;
    if transfer_ms > view.init_limit * view.tick_ms {
        remedies.push(set(
            &[Risk::NoRecovery, Risk::NoService],
            "A failed election stops writes for that much longer.",
            &[("initLimit", ticks(transfer_ms))],
        ));
    }

    let pause = |ms: u64| {
        format!(
            "A pause of {} s, as for garbage collection, then causes an election.",
            ms as f64 / 1000.0
        )
    };
    let limit = ticks(shortest_ms.max(4000));
    if limit < view.sync_limit {
        remedies.push(set(
            &[Risk::LongOutage],
            &pause(limit * view.tick_ms),
            &[("syncLimit", limit)],
        ));
    }
    let tick_ms = shortest_ms / 4;
    if shortest_ms < view.sync_limit * view.tick_ms {
        // The other limits count ticks too, and keep their lengths.
        let mut values = vec![
            ("tickTime", tick_ms),
            ("syncLimit", 4),
            (
                "initLimit",
                (view.init_limit * view.tick_ms).div_ceil(tick_ms),
            ),
        ];
        if properties::effective(&view.settings, "maxSessionTimeout").is_none_or(|it| it == "-1") {
            values.push(("maxSessionTimeout", 20 * view.tick_ms));
        }
        remedies.push(set(&[Risk::LongOutage], &pause(shortest_ms), &values));
    }
    let limit = ticks(transfer_ms.max(10 * shortest_ms));
    if 2 * limit < view.init_limit {
        remedies.push(set(
            &[Risk::LongOutage, Risk::NoService],
            "A follower has less time to fetch a snapshot, which may not suffice for a large one.",
            &[("initLimit", limit)],
        ));
    }
    remedies
}
