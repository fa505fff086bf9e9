//! The cluster that is assessed: makes the cell of an event, with or without a change.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use cluster::{Backend, Machine};
use params::{SECOND, exact_ns};
use report::results::digest_of;
use systems::init::{self, Files};
use tempfile::TempDir;
use toml::Table;

use super::record::Targets;
use crate::definitions::configuration::withheld::Withheld;
use crate::definitions::configuration::{Change, Configuration, ExpectedSettings, Layout};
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

fn end_of_faults_ns(cell: &Cell) -> u64 {
    let faults = cell.nemesis.faults.iter();
    let ends = faults.map(|fault| fault.at_ns + fault.for_ns.unwrap_or(0));
    ends.max().unwrap_or(0)
}

pub fn resolve(table: &Table) -> anyhow::Result<Cell> {
    suite::resolve_one_cell("assess", table)
}

impl Subject {
    /// # Errors
    /// Why the event cannot be tried on this cluster.
    pub fn cell(&self, event: &Event, change: &Modification) -> anyhow::Result<Cell> {
        if self.base.cluster.nodes < event.servers {
            bail!("it needs {} servers", event.servers);
        }
        if let [name, ..] = &event.any_of[..]
            && event.best_fault(&self.base.system).is_none()
        {
            bail!("the system defines no fault `{name}`");
        }
        let mut table = self.modified_settings(change)?;
        table.insert("id".to_owned(), event.id.as_str().into());
        table.insert("faults".to_owned(), event.faults.clone().into());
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
        // Other cells keep the derived time limit, which follows the actual end of their faults.
        let mut faults = cell.nemesis.faults.iter();
        if cell.timing().ttl_ns.is_none()
            && !cell.is_observed()
            && faults.all(|it| it.trigger.is_none() && it.overhead_ns() <= SECOND)
        {
            let election_ns = cell.timing().election_timeout_ns.unwrap_or(0);
            table.insert(
                "time-limit".to_owned(),
                exact_ns(end_of_faults_ns(&cell) + TAIL_NS + TAIL_NS.min(election_ns / 4)).into(),
            );
            cell = resolve(&table)?;
        }
        if change.settings.is_empty() {
            cell.system = self.base.system.clone();
        }
        self.place(cell)
    }

    fn modified_settings(&self, change: &Modification) -> anyhow::Result<Table> {
        let mut table = self.settings.clone();
        if let Some(configuration) = self
            .configuration
            .as_ref()
            .filter(|_| !change.settings.is_empty())
        {
            let copy = configuration.copy(&self.layout, &change.settings)?;
            table["system"] = write_system(
                self.scratch.path(),
                configuration.product(),
                &copy.files,
                &copy.withheld,
            )?
            .into();
            table["nodes"] = (copy.members.len() as i64).into();
            if let Some(zones) = table.get_mut("zones") {
                *zones = zones_table(
                    &fit_zones(&self.zones, copy.members.len()),
                    self.layout.round_trip,
                )
                .into();
            }
        }
        if !change.zones.is_empty() {
            table["zones"] = zones_table(&change.zones, self.layout.round_trip).into();
        }
        if let Some(params) = table["system-params"].as_table_mut() {
            params.extend(change.params.clone());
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
    fn zones_follow_a_remedy_that_adds_or_removes_a_server() {
        assert_eq!(fit_zones(&[2, 2], 5), [2, 2, 1]);
        assert_eq!(fit_zones(&[2, 2], 3), [2, 1]);
        assert_eq!(fit_zones(&[], 3), [1, 1, 1]);
    }
}
