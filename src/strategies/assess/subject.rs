//! The cluster that is assessed: makes the cell of an event, with or without a change.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use params::{SECOND, exact_ns};
use records::results::digest_of;
use systems::System;
use systems::init::{self, Files};
use systems::scratch::Scratch;
use systems::software::VERSION;
use toml::Table;

use super::record::Targets;
use super::rhythm::Rhythm;
use crate::definitions::events::{Event, Writes, server_names};
use crate::definitions::suite::{Cell, CellSpec};
use crate::strategies::placement::Hosts;
use deployments::configuration::{Change, Configuration, ExpectedSettings, Layout, SystemCopy};
use privacy::withheld::Withheld;

/// The workload outlasts the last fault by this, or up to twice this if elections are slow. A run goes on by itself
/// while the cluster has not recovered.
const TAIL_NS: u64 = 5 * SECOND;
/// After an outage of its store, an application may be waiting for a retransmission or a long backoff.
const STORE_TAIL_NS: u64 = 20 * SECOND;
/// The first run of an application watches its writes for this long, because only those that it sees twice are held.
const LEARNING_NS: u64 = 8 * SECOND;
const WORK_INTERVAL: &str = "work-interval";
const SHARED_WORK: &str = "shared-work";
/// Linux writes back what has been unsynced for this long.
const UNSYNCED_MS_MAX: u64 = 30_000;
/// The name of the suite in the plans of the runs.
pub const SUITE: &str = "assess";

pub struct Subject {
    /// The cell without faults, on its backend.
    pub base: Cell,
    /// The keys that all cells share.
    pub settings: CellSpec,
    pub configuration: Option<Configuration>,
    pub expected: ExpectedSettings,
    pub layout: Layout,
    /// The number of servers in each zone.
    pub zones: Vec<usize>,
    pub hosts: Hosts,
    pub targets: Targets,
    /// What the servers report as their version.
    pub version: String,
    /// Holds the generated system directories. Each run keeps a copy of its own.
    pub scratch: Scratch,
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
    /// The measured times of an application.
    pub rhythm: Rhythm,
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
    let mut zones = Table::new();
    for (name, &size) in ('a'..='z').zip(sizes) {
        let members = Vec::from_iter(servers.by_ref().take(size));
        zones.insert(name.to_string(), members.into());
    }
    if !round_trip.is_zero() {
        let one_way = exact_ns(round_trip.as_nanos() as u64 / 2);
        zones.insert("latency".to_owned(), one_way.into());
    }
    zones
}

/// The sizes of the zones of this many servers. Each server beyond `sizes` gets a zone of its own.
pub fn fit_zones(sizes: &[usize], mut servers: usize) -> Vec<usize> {
    let mut fitted = Vec::new();
    while servers > 0 {
        let size = sizes.get(fitted.len()).copied().unwrap_or(1).min(servers);
        fitted.push(size);
        servers -= size;
    }
    fitted
}

impl Subject {
    /// # Errors
    /// Why the event cannot be tried on this cluster.
    pub fn cell(&self, event: &Event, change: &Modification) -> anyhow::Result<Cell> {
        let (system, servers) = self.modified_system(change)?;
        if servers < event.servers {
            bail!("it needs {} servers", event.servers);
        }
        if let [name, ..] = &event.any_of[..]
            && event.best_fault(&self.base.system).is_none()
        {
            bail!("the system defines no fault `{name}`");
        }
        let mut spec = self.modified_settings(change, servers);
        spec.faults = change.rhythm.time(event).faults;
        if let Some(hold) = event.hold {
            (spec.system_params).insert("hold".to_owned(), hold.to_string().into());
        }
        // A loss of all data must be older than its target, or than what Linux keeps unsynced.
        if let (Some(target_ms), [fault]) = (self.targets.lost_ms_max, &mut spec.faults[..])
            && fault.fault == "power-loss"
        {
            fault.at = Some(exact_ns(
                target_ms.min(UNSYNCED_MS_MAX) * params::MS + 4 * SECOND,
            ));
        }
        let mut cell = spec.resolve(SUITE, &event.id, &system)?;
        // An outage until the repair must be able to exceed its target.
        if let (Some(target_ms), [fault]) = (self.targets.outage_ms_max, &cell.nemesis.faults[..])
            && event.writes == Writes::MeetTarget
            && !event.is_brief
            && let Some(for_ns) = fault.for_ns.filter(|&ns| ns > SECOND)
        {
            let longer_ns = for_ns.max(target_ms * params::MS + 3 * SECOND);
            spec.faults[0].duration = Some(exact_ns(longer_ns));
            cell = spec.resolve(SUITE, &event.id, &system)?;
        }
        if cell.is_observed() {
            // An application may notice only at its next renewal that it has lost its lease.
            let lease_ns = change.rhythm.lease_ms.unwrap_or(0) * params::MS;
            let least_ns = if event.of_store {
                STORE_TAIL_NS
            } else if cell.system.reads_accounts() && change.rhythm.interval_ms.is_none() {
                LEARNING_NS
            } else {
                0
            };
            cell.schedule.tail_ns = Some(least_ns.max(lease_ns + 2 * SECOND));
        } else if cell.timing().ttl_ns.is_none() {
            // A lease needs the derived time limit, which leaves time for a handover after the faults.
            let election_ns = cell.timing().election_timeout_ns.unwrap_or(0);
            cell.schedule.tail_ns = Some(TAIL_NS + TAIL_NS.min(election_ns / 4));
        }
        self.hosts.place(&mut cell, &self.base)?;
        Ok(cell)
    }

    /// Whether the system takes what one run has learned about its application's rhythm.
    pub fn can_learn_rhythm(&self) -> bool {
        self.base.system.learns_work_interval()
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

    /// The system with the change, and its number of servers. Only a change of the user's files needs another copy.
    fn modified_system(&self, change: &Modification) -> anyhow::Result<(Arc<System>, usize)> {
        let changes_files =
            !change.settings.is_empty() || change.servers.is_some() || change.version.is_some();
        let Some(configuration) = self.configuration.as_ref().filter(|_| changes_files) else {
            let servers = change.servers.unwrap_or(self.base.cluster.nodes);
            return Ok((self.base.system.clone(), servers));
        };
        let copy = self.modified_copy(configuration, change)?;
        let product = configuration.product();
        let dir = write_system(self.scratch.path(), product, &copy.files, &copy.withheld)?;
        let system = System::load(Path::new(&dir)).map_err(|error| anyhow!(error.message))?;
        Ok((system, copy.members.len()))
    }

    fn modified_settings(&self, change: &Modification, servers: usize) -> CellSpec {
        let mut spec = self.settings.clone();
        spec.nodes = Some(servers);
        let params = &mut spec.system_params;
        params.extend(change.params.clone());
        // A copy of files has the version in its definition.
        if let Some(version) = &change.version
            && self.configuration.is_none()
        {
            params.insert(VERSION.to_owned(), version.as_str().into());
        }
        // If a template reads the parameter, it sets the application's lease, and must stay as it is.
        let (only_declared, _) = self.base.system.declared_and_unused_parameters(false);
        if let Some(ms) = change.rhythm.lease_ms
            && only_declared.contains(&"lease")
        {
            params.insert("lease".to_owned(), exact_ns(ms * params::MS).into());
        }
        if let Some(ms) = change.rhythm.interval_ms
            && self.can_learn_rhythm()
        {
            let interval = exact_ns(ms.max(1) * params::MS);
            params.entry(WORK_INTERVAL).or_insert(interval.into());
        }
        if change.rhythm.shares_work && only_declared.contains(&SHARED_WORK) {
            params.insert(SHARED_WORK.to_owned(), true.into());
        }
        if spec.zones.is_some() {
            let sizes = if change.zones.is_empty() {
                &self.zones
            } else {
                &change.zones
            };
            spec.zones = Some(zones_table(
                &fit_zones(sizes, servers),
                self.layout.round_trip,
            ));
        }
        spec
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_follow_a_remedy_that_adds_or_removes_a_server() {
        assert_eq!(fit_zones(&[2, 2], 5), [2, 2, 1]);
        assert_eq!(fit_zones(&[2, 2], 3), [2, 1]);
        assert_eq!(fit_zones(&[], 3), [1, 1, 1]);
    }
}
