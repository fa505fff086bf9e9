//! The cluster that is assessed: makes the cell of an event, with or without a change.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use cluster::{Backend, Machine};
use params::{SECOND, exact_ns};
use report::results::digest_of;
use systems::init::{self, Files};
use systems::software::VERSION;
use tempfile::TempDir;
use toml::{Table, Value};

use super::application::ASSUMED_LEASE_MS;
use super::record::Targets;
use crate::definitions::configuration::withheld::Withheld;
use crate::definitions::configuration::{
    Change, Configuration, ExpectedSettings, Layout, SystemCopy,
};
use crate::definitions::events::{Event, Writes, server_names};
use crate::definitions::machines;
use crate::definitions::suite::{self, Cell};
use crate::run::attach::Attacher;

/// The workload outlasts the last fault by this, or up to twice this if elections are slow. A run goes on by itself
/// while the cluster has not recovered.
const TAIL_NS: u64 = 5 * SECOND;

pub struct Subject {
    /// The cell without faults, on its backend.
    pub base: Cell,
    /// The keys that all cells share.
    pub settings: Table,
    pub configuration: Option<Configuration>,
    pub expected: ExpectedSettings,
    pub layout: Layout,
    /// The number of servers in each zone.
    pub zones: Vec<usize>,
    pub attacher: Option<Attacher>,
    pub machines: Vec<Machine>,
    pub targets: Targets,
    /// What the servers report as their version.
    pub version: String,
    /// Holds the generated system directories. Each run keeps a copy of its own.
    pub scratch: TempDir,
}

/// A difference from the user's cluster.
#[derive(Debug, Clone, Default)]
pub struct Modification {
    pub settings: Vec<Change>,
    pub params: Table,
    /// The number of servers in each zone, unless it is empty.
    pub zones: Vec<usize>,
    pub servers: Option<usize>,
    pub version: Option<String>,
    /// The measured lease of an application.
    pub lease_ms: Option<u64>,
}

impl Modification {
    pub fn needs_hosts(&self) -> bool {
        self.servers.is_some() || !self.zones.is_empty()
    }

    /// Adds another, which wins wherever both change the same thing.
    pub fn add(&mut self, other: &Modification) {
        self.settings
            .retain(|own| !other.settings.iter().any(|new| new.overlaps(own)));
        self.settings.extend(other.settings.iter().cloned());
        self.params.extend(other.params.clone());
        if !other.zones.is_empty() {
            self.zones.clone_from(&other.zones);
        }
        self.servers = other.servers.or(self.servers);
        self.version = other.version.clone().or(self.version.take());
    }

    /// Whether the other gives one of its settings another value.
    pub fn contradicts(&self, other: &Modification) -> bool {
        let has_other_value = |own: &Change| {
            let mut settings = other.settings.iter();
            settings.any(|new| new.overlaps(own) && new.value != own.value)
        };
        let has_other_param =
            |(name, value)| other.params.get(name).is_some_and(|new| new != value);
        self.settings.iter().any(has_other_value) || self.params.iter().any(has_other_param)
    }

    /// Whether nothing would remain of it after the other.
    pub fn is_replaced_by(&self, other: &Modification) -> bool {
        let is_set_again = |own: &Change| other.settings.iter().any(|new| new.overlaps(own));
        self.settings.iter().all(is_set_again)
            && self
                .params
                .keys()
                .all(|name| other.params.contains_key(name))
            && (self.zones.is_empty() || !other.zones.is_empty())
            && (self.servers.is_none() || other.servers.is_some())
            && (self.version.is_none() || other.version.is_some())
    }
}

/// Writes a system's directory below `scratch`, and returns its path.
pub fn write_system(
    scratch: &Path,
    name: &str,
    files: &Files,
    withheld: &Withheld,
) -> anyhow::Result<String> {
    // Two copies may differ only in a value that they withhold.
    let content = format!("{files:?}{}", withheld.salted_digest());
    let dir = scratch
        .join(&digest_of(content.as_bytes())[..12])
        .join(name);
    if !dir.exists() {
        init::write_files(&dir, files)
            .map_err(|(path, error)| anyhow!("{}: {error}", path.display()))?;
        withheld.write_script(&dir)?;
    }
    Ok(dir.display().to_string())
}

/// The key `zones` of a cell, with the servers in their order.
pub fn zones_table(sizes: &[usize], round_trip: Duration) -> Table {
    let mut servers = server_names(sizes.iter().sum()).into_iter();
    let zones = ('a'..='z').zip(sizes).map(|(name, &size)| {
        (
            name.to_string(),
            Vec::from_iter(servers.by_ref().take(size)).into(),
        )
    });
    let latency = (
        "latency".to_owned(),
        exact_ns(round_trip.as_nanos() as u64 / 2).into(),
    );
    zones
        .chain((!round_trip.is_zero()).then_some(latency))
        .collect()
}

/// The sizes of the zones of this many servers. Each server beyond `sizes` gets a zone of its own.
pub fn fit_zones(sizes: &[usize], mut servers: usize) -> Vec<usize> {
    let sizes = sizes.iter().copied().chain(std::iter::repeat(1));
    let fitted = sizes.map(|size| {
        let taken = size.min(servers);
        servers -= taken;
        taken
    });
    fitted.take_while(|&it| it > 0).collect()
}

/// The event with its faults timed as if a `unit`, such as an election, took this long.
pub fn timed_by(event: &Event, unit: &str, unit_ms: u64) -> Event {
    let mut event = event.clone();
    for fault in &mut event.faults {
        for key in ["at", "delay", "for"] {
            if let Some(Value::String(text)) = fault.get_mut(key)
                && let Some(fixed) = suite::with_fixed_unit(text, unit, unit_ms * params::MS)
            {
                *text = fixed;
            }
        }
    }
    event
}

pub fn resolve(table: &Table) -> anyhow::Result<Cell> {
    suite::resolve_one_cell("assess", table)
}

impl Subject {
    /// # Errors
    /// Why the event cannot be tried on this cluster.
    pub fn cell(&self, event: &Event, change: &Modification) -> anyhow::Result<Cell> {
        let mut table = self.modified_settings(change)?;
        if table["nodes"].as_integer() < Some(event.servers as i64) {
            bail!("it needs {} servers", event.servers);
        }
        if let [name, ..] = &event.any_of[..]
            && event.best_fault(&self.base.system).is_none()
        {
            bail!("the system defines no fault `{name}`");
        }
        table.insert("id".to_owned(), event.id.as_str().into());
        let lease_ms = change.lease_ms.unwrap_or(ASSUMED_LEASE_MS);
        table.insert(
            "faults".to_owned(),
            timed_by(event, "lease", lease_ms).faults.into(),
        );
        let mut cell = resolve(&table)?;
        // An outage until the repair must be able to exceed its target.
        if let (Some(target_ms), [fault]) = (self.targets.outage_ms_max, &cell.nemesis.faults[..])
            && event.writes == Writes::MeetTarget
            && !event.is_brief
            && let Some(for_ns) = fault.for_ns.filter(|&ns| ns > SECOND)
        {
            table["faults"][0]["for"] =
                exact_ns(for_ns.max(target_ms * params::MS + 3 * SECOND)).into();
            cell = resolve(&table)?;
        }
        if cell.is_observed() {
            // An application may notice only at its next renewal that it has lost its lease.
            cell.schedule.tail_ns = Some(change.lease_ms.unwrap_or(0) * params::MS + 2 * SECOND);
        } else if cell.timing().ttl_ns.is_none() {
            // A lease needs the derived time limit, which leaves time for a handover after the faults.
            let election_ns = cell.timing().election_timeout_ns.unwrap_or(0);
            cell.schedule.tail_ns = Some(TAIL_NS + TAIL_NS.min(election_ns / 4));
        }
        if !self.needs_own_copy(change) {
            cell.system = self.base.system.clone();
        }
        self.place(cell)
    }

    fn needs_own_copy(&self, change: &Modification) -> bool {
        self.configuration.is_some()
            && (!change.settings.is_empty() || change.servers.is_some() || change.version.is_some())
    }

    pub fn modified_layout(&self, change: &Modification) -> Layout {
        let mut layout = self.layout.clone();
        layout.servers = change.servers.or(layout.servers);
        layout.version = change.version.clone().or(layout.version);
        layout
    }

    fn modified_copy(
        &self,
        configuration: &Configuration,
        change: &Modification,
    ) -> anyhow::Result<SystemCopy> {
        let mut layout = self.modified_layout(change);
        let mut copy = configuration.copy(&layout, &change.settings);
        // The change may add a member to a list, which `--servers` then contradicts.
        if copy.is_err() && change.servers.is_none() && layout.servers.take().is_some() {
            copy = configuration.copy(&layout, &change.settings);
        }
        let copy = copy?;
        ensure!(
            change
                .servers
                .is_none_or(|count| count == copy.members.len()),
            "the deployment lists its servers"
        );
        Ok(copy)
    }

    fn modified_settings(&self, change: &Modification) -> anyhow::Result<Table> {
        let mut table = self.settings.clone();
        let mut servers = change.servers.unwrap_or(self.base.cluster.nodes);
        let mut params = change.params.clone();
        match &self.configuration {
            Some(configuration) if self.needs_own_copy(change) => {
                let copy = self.modified_copy(configuration, change)?;
                let (scratch, name) = (self.scratch.path(), configuration.product());
                table["system"] = write_system(scratch, name, &copy.files, &copy.withheld)?.into();
                servers = copy.members.len();
            }
            _ => {
                if let Some(version) = &change.version {
                    params.insert(VERSION.to_owned(), version.as_str().into());
                }
            }
        }
        // If a template reads the parameter, it sets the application's lease, and must stay as it is.
        let (only_declared, _) = self.base.system.declared_and_unused_parameters(false);
        if let Some(ms) = change.lease_ms.filter(|_| only_declared.contains(&"lease")) {
            params.insert("lease".to_owned(), exact_ns(ms * params::MS).into());
        }
        table["nodes"] = (servers as i64).into();
        if let Some(zones) = table.get_mut("zones") {
            let sizes = if change.zones.is_empty() {
                &self.zones
            } else {
                &change.zones
            };
            *zones = zones_table(&fit_zones(sizes, servers), self.layout.round_trip).into();
        }
        if let Some(own) = table["system-params"].as_table_mut() {
            own.extend(params);
        }
        Ok(table)
    }

    fn place(&self, mut cell: Cell) -> anyhow::Result<Cell> {
        cell.cluster.backend = self.base.cluster.backend.clone();
        cell.cluster.image.clone_from(&self.base.cluster.image);
        cell.cluster.attach.clone_from(&self.base.cluster.attach);
        if let Some(attacher) = &self.attacher {
            if let Some(refusal) = attacher.assign(&mut cell)?.into_iter().next() {
                bail!(refusal);
            }
        } else if matches!(cell.cluster.backend, Backend::Machines(_)) {
            cell.cluster.backend = Backend::Machines(machines::assign_to_nodes(
                &self.machines,
                &cell.roster_with_spares(),
            )?);
        }
        Ok(cell)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_can_be_timed_by_the_election_of_other_settings() {
        let fault = "at = '3200ms + 0.05 elections'\nfor = '1 election'\ntarget = 'leader'";
        let event = Event {
            faults: vec![fault.parse().unwrap()],
            ..Event::default()
        };
        let timed = &timed_by(&event, "election", 60_000).faults[0];
        let ns = |key: &str| params::parse_duration(timed[key].as_str().unwrap()).unwrap();
        assert_eq!([ns("at"), ns("for")], [6200 * params::MS, 60 * SECOND]);
    }

    #[test]
    fn zones_follow_a_remedy_that_adds_or_removes_a_server() {
        assert_eq!(fit_zones(&[2, 2], 5), [2, 2, 1]);
        assert_eq!(fit_zones(&[2, 2], 3), [2, 1]);
        assert_eq!(fit_zones(&[], 3), [1, 1, 1]);
    }
}
