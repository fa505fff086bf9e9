//! The ordinary failures of `nemeses/events.toml`, fitted to a cluster.

mod aims;
mod application;
mod effects;
mod services;
mod topology;
mod victims;
mod writes;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use systems::System;
use toml::{Table, Value};

pub use self::application::{cluster_target, further_stores, replicas};
pub use self::effects::Fitted;
pub use self::topology::{SupportingService, Topology, server_names};
use self::victims::Victim;
pub use self::writes::{Aim, Hold, Schedule, UNUSED_HARMLESS, WORK, WRITES, WriteKind};
use super::services::STATUS;
use super::suite::{CellSpec, FaultEntry, set_param};
use deployments::functions::missing_required_functions;

const CATALOGUE: &str = include_str!("../../nemeses/events.toml");
/// Those that can count lost writes come first.
const WORKLOADS: [&str; 5] = ["set", "queue", "message-log", "register", "lock"];
/// A cluster whose election may take this long gets fewer requests, so that more of its runs fit on a host.
const SLOW_ELECTION_NS: u64 = 8 * params::SECOND;
/// From this length of an election on, a tenth of a second is lost in the spread between two runs.
const SLOWEST_ELECTION_NS: u64 = 40 * params::SECOND;
const SLOW_RATE: i64 = 20;
/// An application may start slowly, and then run a job every five minutes.
const FIRST_WORK_WITHIN_S: u64 = 7 * 60;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Event {
    pub id: String,
    pub title: String,
    pub writes: Writes,
    pub each: Option<Each>,
    /// Whether the fault may end before a failover could.
    #[serde(rename = "brief", skip_serializing_if = "std::ops::Not::not")]
    pub is_brief: bool,
    /// The faults that can bring the event about, the best first.
    #[serde(rename = "any-of", skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<String>,
    #[serde(rename = "in-turn", skip_serializing_if = "Option::is_none")]
    pub in_turn: Option<InTurn>,
    /// The systems in which a race decides the result. [`events`] keeps only the tested one.
    #[serde(rename = "varies-in", skip_serializing_if = "Vec::is_empty")]
    pub varies_in: Vec<String>,
    /// The runs that an assessment gives it whatever they show, for `--repeat` or to tell a regression from chance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs_min: Option<usize>,
    #[serde(rename = "needs-data", skip_serializing_if = "std::ops::Not::not")]
    pub needs_data: bool,
    /// Whether only an assessment of an application has it.
    #[serde(rename = "of-application", skip_serializing_if = "std::ops::Not::not")]
    pub of_application: bool,
    /// Whether it is repeated for each of the application's stores.
    #[serde(rename = "of-store", skip_serializing_if = "std::ops::Not::not")]
    pub of_store: bool,
    /// The name of the system whose servers it hits, in an assessment of an application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// The title of a cluster's event in such an assessment, which leaves out the events that have none.
    #[serde(rename = "beside-application", skip_serializing)]
    pub title_beside_application: Option<String>,
    #[serde(rename = "measures-lease", skip_serializing_if = "std::ops::Not::not")]
    pub measures_lease: bool,
    /// What usually keeps an application from having two leaders in this event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The fewest servers.
    pub servers: usize,
    pub faults: Vec<FaultEntry>,
    /// Another target of the first fault, with which the event is tried too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub second_target: Option<String>,
    /// The schedules with which it is aimed at each write of an application.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<Schedule>,
    /// Its targets, once runs have shown those writes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aims: Vec<Aim>,
    /// The write that one run of it holds.
    #[serde(skip)]
    pub hold: Option<Hold>,
    /// The event of which it is an aimed form, and with which `--event` selects it.
    #[serde(skip_serializing)]
    pub refines: Option<String>,
}

/// What writes are expected to do during an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Writes {
    Resume,
    /// They stop while a majority is down, for which no target applies, and resume once it runs again.
    ResumeWithMajority,
    #[default]
    MeetTarget,
    Stop,
}

impl Writes {
    /// Whether they must resume before the last repair.
    pub fn must_resume(self) -> bool {
        matches!(self, Writes::Resume | Writes::ResumeWithMajority)
    }

    /// Whether `--max-outage` applies.
    pub fn has_target(self) -> bool {
        matches!(self, Writes::Resume | Writes::MeetTarget)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Each {
    Server,
    Zone,
    Role,
    Upgrade,
}

/// The parts of a supporting service that an event hits one after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InTurn {
    Node,
    Link,
}

/// The interval of probes or polls in a cluster whose failover takes several seconds. It needs less precision,
/// and they would otherwise cost more CPU time than the servers. `None` for a faster cluster.
pub fn slow_interval(election_ns: Option<u64>, interval: Duration) -> Option<Duration> {
    match election_ns? {
        SLOWEST_ELECTION_NS.. => Some(2 * interval),
        SLOW_ELECTION_NS.. => Some(interval),
        _ => None,
    }
}

pub fn events(system: &System, topology: &Topology) -> Vec<Event> {
    #[derive(Deserialize)]
    struct Catalogue {
        event: Vec<Event>,
    }
    let catalogue: Catalogue = toml::from_str(CATALOGUE).expect("a test parses it");
    let mut all = Vec::new();
    let transfer = match topology.transfer_ns {
        0 => String::new(),
        ns => format!(" + {}", params::exact_ns(ns)),
    };
    for mut event in catalogue.event {
        if event.needs_data && topology.transfer_ns == 0 {
            continue;
        }
        if system.events().is_some() && event.of_store {
            all.extend(application::for_each_store(&event, system, topology));
            continue;
        } else if system.events().is_some() {
            match application::fit(event, system, topology) {
                Some(fitted) => event = fitted,
                None => continue,
            }
        } else if event.of_application {
            continue;
        }
        event.title_beside_application = None;
        event.varies_in.retain(|name| name == system.name());
        for fault in &mut event.faults {
            fill_in(fault, " + {transfer}", &transfer);
        }
        let victims = match event.each {
            None => vec![
                event
                    .best_fault(system)
                    .map(Victim::named)
                    .unwrap_or_default(),
            ],
            Some(Each::Server) => victims::servers(topology),
            Some(Each::Zone) => victims::zones(topology),
            Some(Each::Upgrade) => Vec::from_iter(topology.upgrade.as_deref().map(Victim::named)),
            Some(Each::Role) => {
                for service in services::all(system, topology.colocated.as_ref(), event.in_turn) {
                    if let Some(faults) = services::aim(&service, &event.faults, event.in_turn) {
                        let named = event.with_victim(Victim::named(&service.name));
                        all.push(Event { faults, ..named });
                    }
                }
                continue;
            }
        };
        all.extend(victims.into_iter().map(|victim| event.with_victim(victim)));
    }
    all
}

/// Replaces a placeholder wherever the catalogue may have one in a fault.
fn fill_in(entry: &mut FaultEntry, placeholder: &str, filling: &str) {
    let fill = |text: &mut String| *text = text.replace(placeholder, filling);
    fill(&mut entry.fault);
    let optional = [
        &mut entry.target,
        &mut entry.at,
        &mut entry.delay,
        &mut entry.duration,
    ];
    optional.into_iter().flatten().for_each(fill);
    for (_, value) in &mut entry.params {
        if let Value::String(text) = value {
            fill(text);
        }
    }
}

/// Whether the system defines this fault, or has what a built-in one needs.
fn is_supported(system: &System, fault: &str) -> bool {
    system.fault(fault).is_some()
        || nemeses::find(fault)
            .is_some_and(|fault| super::suite::unmet_requirement(fault, system).is_none())
}

impl Event {
    /// Makes a power loss empty the data directories, as it does if they are in memory.
    pub fn empty_data_in_power_loss(&mut self) {
        for fault in self.faults.iter_mut().filter(|it| it.fault == "power-loss") {
            "wipe".clone_into(&mut fault.fault);
            // A server that exits on its empty directory within this time gets its data back.
            fault.duration = Some("5s".to_owned());
        }
    }

    fn with_victim(&self, victim: Victim) -> Event {
        let mut event = self.clone();
        event.id = event.id.replace("{}", &victim.name);
        event.title = event.title.replace("{}", &victim.label);
        for fault in &mut event.faults {
            fill_in(fault, "{}", &victim.target);
        }
        event.second_target = victim.second_target;
        event
    }

    pub fn varies(&self) -> bool {
        !self.varies_in.is_empty()
    }

    /// The first of `any_of` that the system supports.
    pub fn best_fault(&self, system: &System) -> Option<&str> {
        let mut names = self.any_of.iter().map(String::as_str);
        names.find(|name| is_supported(system, name))
    }

    pub fn needs_leader(&self) -> bool {
        let mut targets = self
            .faults
            .iter()
            .filter_map(|fault| fault.target.as_deref());
        targets.any(|target| {
            let first_word = target.split(['-', '\'']).next().unwrap_or_default();
            ["leader", "follower", "partial"].contains(&first_word)
        })
    }

    /// With how many different targets the event is tried.
    pub fn target_count(&self) -> usize {
        self.aims
            .len()
            .max(1 + usize::from(self.second_target.is_some()))
    }

    /// The event with one of those targets.
    pub fn with_target(&self, index: usize) -> Event {
        let mut event = self.clone();
        if let Some(target) = self.second_target.as_deref().filter(|_| index > 0) {
            event.faults[0].target = Some(target.to_owned());
        }
        if let Some(aim) = self.aims.get(index) {
            event.select_aim(aim.clone());
        }
        event
    }

    /// Makes this aim the event's only one.
    fn select_aim(&mut self, aim: Aim) {
        self.hold = Some(Hold {
            schedule: aim.schedule,
            form: aim.write.form,
        });
        if aim.write.at_takeover {
            // The first pause lasts only until the successor's write is held.
            let name = "takeover".to_owned();
            let mut second = self.faults[0].clone();
            second.on =
                Some(toml::Table::from_iter([("end".to_owned(), name.as_str().into())]).into());
            self.faults[0].name = Some(name);
            self.faults.push(second);
        }
        self.aims = vec![aim];
    }

    /// Makes each lost host a killed process, and returns whether the event had one.
    pub fn remove_silence(&mut self) -> bool {
        let mut was_silent = false;
        for fault in &mut self.faults {
            was_silent |= fault.params.remove("silent").is_some();
        }
        was_silent
    }
}

/// The keys of a cell that measure the cost of an event best with such a client.
pub fn measuring_settings(system: &System, functions: &[String]) -> CellSpec {
    let mut spec = CellSpec::default();
    // A cluster with long timeouts also starts slowly, as Patroni does while it clones its standbys.
    let election_ns = system.timing(system.defaults()).election_timeout;
    let start_s = (6 * (election_ns.unwrap_or(0) / params::SECOND)).min(3600);
    if start_s > 60 {
        spec.start_within_ns = Some(start_s * params::SECOND);
    }
    if system.matched_log().is_some() {
        spec.start_within_ns = Some(start_s.max(FIRST_WORK_WITHIN_S) * params::SECOND);
    }
    if system.events().is_some() {
        return spec;
    }
    let is_usable = |workload: &&'static dyn workloads::Workload| {
        let mut skipped = system.skipped_workloads().iter();
        !skipped.any(|name| name == workload.name())
            && missing_required_functions(functions, *workload).is_empty()
    };
    let preferred = WORKLOADS.into_iter().filter_map(workloads::find);
    if let Some(workload) = preferred.chain(workloads::driven()).find(is_usable) {
        spec.workloads = vec![workload.name().to_owned()];
        spec.probe = Some(system.probe_function().is_some());
        if workload.name() == WORKLOADS[0] && election_ns >= Some(SLOW_ELECTION_NS) {
            set_param(&mut spec.workload_params, "rate", SLOW_RATE);
        }
    }
    spec
}

/// A suite of the events for the system that `key` names; `None` unless it is a store with a leader.
pub fn suite_text(system: &System, key: &str) -> Option<String> {
    let functions = system
        .functions()
        .filter(|_| system.events().is_none())
        .filter(|all| all.iter().any(|it| it == STATUS))?;
    system.probe_function()?;
    system.timing(system.defaults()).election_timeout?;
    let topology = Topology {
        members: server_names(system.default_nodes().unwrap_or(3)),
        ..Topology::default()
    };
    let settings = measuring_settings(system, &functions);
    let mut defaults = Table::try_from(&settings).ok()?;
    defaults.insert("system".to_owned(), key.into());
    if let Some(probe) = settings.probe {
        defaults.insert("probe".to_owned(), probe.into());
    }
    if let Some(ns) = settings.start_within_ns {
        defaults.insert("start-within".to_owned(), params::exact_ns(ns).into());
    }
    let name = Value::from(system.name());
    let defaults = Table::from_iter([("defaults".to_owned(), defaults.into())]);
    let mut text = format!("name = {name}\nabout = \"ordinary failures\"\njobs = 2\n\n{defaults}");
    let can_inject = |entry: &FaultEntry| is_supported(system, &entry.fault);
    for event in events(system, &topology) {
        if event.servers <= topology.members.len() && event.faults.iter().all(can_inject) {
            let id = Value::from(event.id);
            let faults = Value::try_from(event.faults).ok()?;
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
