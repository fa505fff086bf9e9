//! Resolves `zones`, of a cell or of its system: groups of nodes, and the latency between them.

mod table;

use std::sync::PoisonError;

use anyhow::{anyhow, bail};
use params::{SpecError, format_ns};
use serde::Deserialize;
use systems::System;
use toml::{Spanned, Table};

pub use self::table::Zones;
use super::Cell;
use super::context::{SuiteResolver, system_tables};
use super::raw::RawCell;
use support::error::error_text;

#[derive(Deserialize)]
struct RawTables {
    zones: Option<Spanned<Table>>,
}

/// A cell's zones, with a function that locates an error in their table.
pub(super) struct WrittenZones {
    pub(super) zones: Zones,
    place: Option<SpecError>,
}

impl WrittenZones {
    /// Checks that the zones fit the cell's nodes.
    pub(super) fn check(&self, cell: &Cell) -> Result<(), SpecError> {
        let Some(place) = &self.place else {
            return Ok(());
        };
        cell.check_zones().map_err(|error| SpecError {
            message: error_text(error),
            ..place.clone()
        })
    }
}

impl SuiteResolver<'_> {
    fn zones_of_system(&self, system: &System) -> Result<Option<Spanned<Table>>, SpecError> {
        let mut cache = self
            .system_zones
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let key = std::ptr::from_ref(system).addr();
        if !cache.contains_key(&key) && system.definition_text().1.contains("zones") {
            cache.insert(key, system_tables::<RawTables>(system)?.zones);
        }
        Ok(cache.entry(key).or_default().clone())
    }

    /// The cell's `zones`, or else those of its system.
    pub(super) fn resolve_zones(
        &self,
        raw: &RawCell,
        system: &System,
    ) -> Result<WrittenZones, SpecError> {
        let (path, source) = system.definition_text();
        let (place, written) = match &raw.zones {
            Some(own) => (self.error_at(own.span(), ""), own.get_ref().clone()),
            None => {
                let Some(table) = self.zones_of_system(system)? else {
                    return Ok(WrittenZones {
                        zones: Zones::default(),
                        place: None,
                    });
                };
                let place = system.locate_error(SpecError::at(path, source, table.span(), ""));
                (place, table.into_inner())
            }
        };
        match Zones::parse(&written) {
            Ok(zones) => Ok(WrittenZones {
                zones,
                place: Some(place),
            }),
            Err(error) => Err(SpecError {
                message: error_text(error),
                ..place
            }),
        }
    }
}

impl Cell {
    /// Checks that every node of a zone exists, and that every server is in a zone.
    pub fn check_zones(&self) -> anyhow::Result<()> {
        let zones = &self.cluster.zones;
        let roster = self.roster();
        let mut listed = zones.nodes.values().flatten();
        if let Some(node) = listed.find(|node| !roster.names().any(|name| name == *node)) {
            let names = Vec::from_iter(roster.names()).join(", ");
            bail!("there is no node `{node}`; the nodes are {names}");
        }
        let outside = (roster.servers.iter()).find(|node| zones.zone_of(node).is_none());
        match outside.filter(|_| !zones.nodes.is_empty()) {
            Some(node) => Err(anyhow!(
                "{node} is in no zone: add it to one, or lower `nodes`"
            )),
            None => Ok(()),
        }
    }

    /// A warning if the latency alone may prevent elections, which take two round trips.
    pub(super) fn zone_latency_warning(&self) -> Option<String> {
        let latency_ns = *self.cluster.zones.latencies_ns.values().max()?;
        let timeout_ns = self.timing().election_timeout_ns_min?;
        (4 * latency_ns > timeout_ns).then(|| {
            format!(
                "two round trips between zones take {}, longer than the election timeout of {}",
                format_ns(4 * latency_ns),
                format_ns(timeout_ns)
            )
        })
    }
}
