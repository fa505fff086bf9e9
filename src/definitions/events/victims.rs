//! Chooses the servers and zones that an event hits.
//!
//! Who wins the first election is chance, and losing the leader costs far more than losing a follower.
//! If all servers have the same settings, any of them may lead, so each stands for the leader and for
//! a follower. Otherwise they are hit by name, and one more event hits whichever leads. Servers that share
//! a host are hit together.

use super::topology::{Topology, server_names};

const LEADER: &str = "leader";
const FOLLOWER: &str = "follower";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Victim {
    /// For the event's id.
    pub name: String,
    /// For its title.
    pub label: String,
    pub target: String,
    pub second_target: Option<String>,
}

impl Victim {
    pub fn named(name: &str) -> Victim {
        Victim {
            name: name.to_owned(),
            label: name.to_owned(),
            target: name.to_owned(),
            second_target: None,
        }
    }
}

/// A server or a zone.
struct Place {
    name: String,
    /// What the user calls it.
    shown_name: String,
    /// The same for a title.
    label: String,
    target: String,
    /// The sorted kinds of its servers; `None` if it is like no other place.
    kinds: Option<Vec<usize>>,
}

impl Place {
    fn is_like(&self, other: &Place) -> bool {
        self.kinds.is_some() && self.kinds == other.kinds
    }
}

pub(super) fn servers(topology: &Topology) -> Vec<Victim> {
    let nodes = server_names(topology.members.len());
    let host_of = |index: usize| topology.hosts.get(index).copied().unwrap_or(index);
    let mut places = Vec::new();
    for (index, name) in nodes.iter().enumerate() {
        let on_host = Vec::from_iter((0..nodes.len()).filter(|&it| host_of(it) == host_of(index)));
        if on_host[0] != index && topology.shares_events {
            continue;
        }
        let shown = on_host.iter().map(|&it| {
            let member = &topology.members[it];
            member.strip_prefix("server.").unwrap_or(member)
        });
        let shown = Vec::from_iter(shown).join(" and ");
        let is_shared = on_host.len() > 1;
        places.push(Place {
            name: name.clone(),
            label: if is_shared {
                format!("the host of {shown}")
            } else {
                format!("server {shown}")
            },
            shown_name: shown,
            target: Vec::from_iter(on_host.iter().map(|&it| nodes[it].as_str())).join(","),
            kinds: (topology.kinds.get(index).map(|&kind| vec![kind])).filter(|_| !is_shared),
        });
    }
    victims(topology, &places, "server", LEADER)
}

pub(super) fn zones(topology: &Topology) -> Vec<Victim> {
    let servers = server_names(topology.members.len());
    let kind_of = |node: &String| {
        let index = servers.iter().position(|server| server == node)?;
        topology.kinds.get(index).copied()
    };
    let mut places = Vec::new();
    for (name, nodes) in &topology.zones {
        let mut kinds: Option<Vec<usize>> = nodes.iter().map(kind_of).collect();
        if let Some(kinds) = &mut kinds {
            kinds.sort_unstable();
        }
        places.push(Place {
            name: name.clone(),
            shown_name: name.clone(),
            label: format!("zone {name}"),
            target: format!("zone {name}"),
            kinds,
        });
    }
    victims(topology, &places, "zone", "leader's zone")
}

fn victims(topology: &Topology, places: &[Place], noun: &str, of_leader: &str) -> Vec<Victim> {
    let are_all_equal = places.len() > 1 && places.iter().all(|place| place.is_like(&places[0]));
    let mut victims = Vec::new();
    for (index, place) in places.iter().enumerate() {
        let mut victim = Victim {
            name: place.name.clone(),
            label: place.label.clone(),
            target: place.target.clone(),
            second_target: None,
        };
        if are_all_equal {
            // No target selects a whole zone of followers, so a larger zone is hit by name.
            let has_one_server = place.kinds.as_ref().is_some_and(|kinds| kinds.len() == 1);
            let second_target = if has_one_server {
                FOLLOWER
            } else {
                &place.target
            };
            victim.second_target = Some(second_target.to_owned());
            of_leader.clone_into(&mut victim.target);
        }
        if topology.shares_events {
            if places[..index].iter().any(|earlier| earlier.is_like(place)) {
                continue;
            } else if are_all_equal {
                victim.label = format!("a {noun}");
            } else if places[index + 1..].iter().any(|later| later.is_like(place)) {
                victim.label = format!("a {noun} like {}", place.shown_name);
            }
        }
        victims.push(victim);
    }
    if places.len() > 1 && !are_all_equal && places.iter().all(|place| place.name != LEADER) {
        victims.push(Victim {
            name: LEADER.to_owned(),
            label: format!("the leader's {noun}"),
            target: of_leader.to_owned(),
            second_target: None,
        });
    }
    victims
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology(kinds: &[usize], zones: &[&str]) -> Topology {
        let nodes = |list: &&str| list.split(',').map(str::to_owned).collect();
        let names = ('a'..).map(String::from);
        Topology {
            members: server_names(kinds.len()),
            kinds: kinds.to_vec(),
            zones: names.zip(zones.iter().map(nodes)).collect(),
            shares_events: true,
            ..Topology::default()
        }
    }

    fn described(victims: Vec<Victim>) -> Vec<String> {
        let describe = |victim: Victim| {
            let targets = Vec::from_iter([victim.target].into_iter().chain(victim.second_target));
            format!(
                "{}: {} = {}",
                victim.name,
                victim.label,
                targets.join(" + ")
            )
        };
        victims.into_iter().map(describe).collect()
    }

    #[test]
    fn equal_servers_share_one_event_as_leader_and_as_follower() {
        let mut equal = topology(&[0, 0, 0], &["n1", "n2", "n3"]);
        assert_eq!(
            described(servers(&equal)),
            ["n1: a server = leader + follower"]
        );
        assert_eq!(
            described(zones(&equal)),
            ["a: a zone = leader's zone + follower"]
        );
        equal.shares_events = false;
        assert_eq!(
            described(servers(&equal))[2],
            "n3: server n3 = leader + follower"
        );
    }

    #[test]
    fn different_servers_are_hit_by_name_and_the_leader_by_role() {
        let mixed = topology(&[0, 0, 2], &["n1,n2", "n3"]);
        assert_eq!(
            described(servers(&mixed)),
            [
                "n1: a server like n1 = n1",
                "n3: server n3 = n3",
                "leader: the leader's server = leader"
            ]
        );
        assert_eq!(
            described(zones(&mixed)),
            [
                "a: zone a = zone a",
                "b: zone b = zone b",
                "leader: the leader's zone = leader's zone"
            ]
        );
    }

    #[test]
    fn servers_on_one_host_are_lost_together() {
        let mut shared = topology(&[0, 0, 0], &[]);
        shared.hosts = vec![0, 0, 2];
        assert_eq!(
            described(servers(&shared))[..2],
            ["n1: the host of n1 and n2 = n1,n2", "n3: server n3 = n3"]
        );
        shared.shares_events = false;
        assert_eq!(
            described(servers(&shared))[1],
            "n2: the host of n1 and n2 = n1,n2"
        );
    }

    #[test]
    fn servers_whose_settings_are_not_known_share_no_event() {
        let mut unknown = topology(&[0, 0, 0], &[]);
        unknown.kinds.clear();
        assert_eq!(servers(&unknown).len(), 4);
        assert_eq!(
            described(servers(&topology(&[0], &[]))),
            ["n1: server n1 = n1"]
        );
    }
}
