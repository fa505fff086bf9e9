//! The ordinary failures of `nemeses/events.toml`, fitted to a cluster.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use systems::System;
use toml::{Table, Value};

use super::functions::missing_required_functions;
use super::services::STATUS;

const CATALOGUE: &str = include_str!("../../nemeses/events.toml");
/// Those that can count lost writes come first.
const WORKLOADS: [&str; 5] = ["set", "queue", "message-log", "register", "lock"];
/// A cluster whose election may take this long gets fewer requests, so that more of its runs fit on a host.
pub const SLOW_ELECTION_NS: u64 = 8 * params::SECOND;
const SLOW_RATE: i64 = 20;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Event {
    pub id: String,
    pub title: String,
    pub writes: Writes,
    pub each: Option<Each>,
    /// The fewest servers.
    pub servers: usize,
    pub faults: Vec<Table>,
}

/// What writes are expected to do during an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Writes {
    Resume,
    #[default]
    MeetTarget,
    Stop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Each {
    Server,
    Zone,
    Role,
    Upgrade,
}

/// What events are repeated for, besides a system's roles.
#[derive(Default)]
pub struct Topology {
    /// What the user calls `n1`, `n2` and so on.
    pub members: Vec<String>,
    pub zones: Vec<String>,
    /// `SYSTEM@VERSION`.
    pub upgrade: Option<String>,
}

pub fn server_names(count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("n{number}")).collect()
}

pub fn events(system: &System, topology: &Topology) -> Vec<Event> {
    #[derive(Deserialize)]
    struct Catalogue {
        event: Vec<Event>,
    }
    let catalogue: Catalogue = toml::from_str(CATALOGUE).expect("a test parses it");
    let mut all = Vec::new();
    for event in catalogue.event {
        let names = match event.each {
            None => vec![String::new()],
            Some(Each::Server) => server_names(topology.members.len()),
            Some(Each::Zone) => topology.zones.clone(),
            Some(Each::Role) => system.roles().iter().map(|it| it.name.clone()).collect(),
            Some(Each::Upgrade) => Vec::from_iter(topology.upgrade.clone()),
        };
        let labels = match event.each {
            Some(Each::Server) => &topology.members,
            _ => &names,
        };
        for (name, label) in names.iter().zip(labels) {
            let mut event = event.clone();
            event.id = event.id.replace("{}", name);
            event.title = event
                .title
                .replace("{}", label.strip_prefix("server.").unwrap_or(label));
            event.faults.iter_mut().for_each(|it| fill_in(it, name));
            all.push(event);
        }
    }
    all
}

fn fill_in(table: &mut Table, name: &str) {
    for (_, value) in table {
        match value {
            Value::String(text) => *text = text.replace("{}", name),
            Value::Table(inner) => fill_in(inner, name),
            _ => {}
        }
    }
}

impl Event {
    pub fn needs_leader(&self) -> bool {
        let mut targets = self
            .faults
            .iter()
            .filter_map(|it| it.get("target")?.as_str());
        targets.any(|it| ["leader", "follower", "partial"].contains(&it))
    }
}

/// The keys of a cell that measure the cost of an event best with such a client.
pub fn measuring_settings(system: &System, functions: &[String]) -> Table {
    let all = WORKLOADS
        .into_iter()
        .filter_map(workloads::find)
        .chain(workloads::driven());
    let mut usable = all.filter(|it| {
        !system
            .skipped_workloads()
            .iter()
            .any(|name| name == it.name())
    });
    let mut table = Table::new();
    // A cluster with long timeouts also starts slowly, as Patroni does while it clones its standbys.
    let election_timeout = system.timing(system.defaults()).election_timeout;
    let start_s =
        (6 * Duration::from_nanos(election_timeout.unwrap_or_default()).as_secs()).min(3600);
    if start_s > 60 {
        table.insert("start-within".to_owned(), format!("{start_s}s").into());
    }
    if let Some(workload) = usable.find(|it| missing_required_functions(functions, *it).is_empty())
    {
        table.insert("workload".to_owned(), workload.name().into());
        table.insert("probe".to_owned(), system.probe_function().is_some().into());
        if workload.name() == WORKLOADS[0] && election_timeout >= Some(SLOW_ELECTION_NS) {
            let rate = Table::from_iter([("rate".to_owned(), SLOW_RATE.into())]);
            table.insert("workload-params".to_owned(), rate.into());
        }
    }
    table
}

/// A suite of the events for the system that `key` names; `None` unless it is a store with a leader.
pub fn suite_text(system: &System, key: &str) -> Option<String> {
    let functions = system
        .functions()
        .filter(|all| all.iter().any(|it| it == STATUS))?;
    system.probe_function()?;
    system.timing(system.defaults()).election_timeout?;
    let topology = Topology {
        members: server_names(system.default_nodes().unwrap_or(3)),
        ..Topology::default()
    };
    let mut defaults = measuring_settings(system, &functions);
    defaults.insert("system".to_owned(), key.into());
    let name = Value::from(system.name());
    let defaults = Table::from_iter([("defaults".to_owned(), defaults.into())]);
    let mut text = format!("name = {name}\nabout = \"ordinary failures\"\njobs = 2\n\n{defaults}");
    let is_supported = |fault: &Table| {
        let fault = fault["fault"].as_str().and_then(nemeses::find);
        fault.is_some_and(|it| super::suite::unmet_requirement(it, system).is_none())
    };
    for event in events(system, &topology) {
        if event.servers <= topology.members.len() && event.faults.iter().all(is_supported) {
            let id = Value::from(event.id);
            let faults = Value::from(event.faults);
            text += &format!(
                "\n[[cell]]    # {}\nid = {id}\nfaults = {faults}\n",
                event.title
            );
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_events_are_a_valid_suite_for_every_store_and_expect_no_violation() {
        let mut count = 0;
        for name in systems::names() {
            let Some(text) = suite_text(&systems::find(name).unwrap(), name) else {
                continue;
            };
            let cells = crate::definitions::suite::parse(name, &text).unwrap().cells;
            assert!(cells.iter().any(|it| it.id == "server-n3"), "{name}");
            assert!(cells.iter().all(|it| it.checks.expect.is_none()));
            count += 1;
        }
        assert!(count >= 5);
    }
}
