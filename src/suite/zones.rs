//! Resolves `zones`, of a cell or of its system: groups of nodes, and the latency between them.

use std::collections::BTreeMap;
use std::time::Duration;

use params::{SpecError, format_ns, parse_duration};
use serde::Deserialize;
use systems::System;
use toml::{Spanned, Table, Value};

use super::Cell;
use super::context::SuiteResolver;
use super::custom_checkers::is_valid_name;
use super::raw::RawCell;

const LATENCY: &str = "latency";
/// Fault probes wait longer than this for an undisturbed link.
const LATENCY_MAX_NS: u64 = 500_000_000;

/// The zones of a cell; empty if it has none.
#[derive(Debug, Clone, Default)]
pub struct Zones {
    pub nodes: nemeses::Zones,
    /// The one-way latency between two zones, in nanoseconds, for both orders.
    latencies_ns: BTreeMap<(String, String), u64>,
    /// The table as it was written.
    pub(super) written: Table,
}

#[derive(Deserialize)]
struct RawTables {
    zones: Option<Spanned<Table>>,
}

impl Zones {
    fn parse(written: &Table) -> Result<Zones, String> {
        let mut zones = Zones {
            written: written.clone(),
            ..Zones::default()
        };
        for (name, nodes) in written.iter().filter(|(name, _)| *name != LATENCY) {
            if !is_valid_name(name) {
                return Err("a zone name may contain only letters, digits, - and _".to_owned());
            }
            let nodes: Vec<String> = nodes.clone().try_into().unwrap_or_default();
            if nodes.is_empty() {
                return Err(format!(
                    "`{name}` must list nodes, such as [\"n1\", \"n2\"]"
                ));
            }
            for node in nodes {
                if let Some(other) = zones.zone_of(&node) {
                    return Err(format!("{node} is already in the zone `{other}`"));
                }
                zones.nodes.entry(name.clone()).or_default().push(node);
            }
        }
        if zones.nodes.len() < 2 && !written.is_empty() {
            return Err("expected at least two zones".to_owned());
        }
        zones.parse_latencies(written.get(LATENCY))?;
        Ok(zones)
    }

    fn parse_latencies(&mut self, written: Option<&Value>) -> Result<(), String> {
        let names = || self.nodes.keys();
        let pairs = names().flat_map(|a| names().map(move |b| (a, b)));
        let pairs = Vec::from_iter(pairs.filter(|(a, b)| a != b));
        let entries = match written {
            None => Vec::new(),
            Some(Value::Table(table)) => table.iter().map(|(k, v)| (Some(k), v)).collect(),
            Some(all) => vec![(None, all)],
        };
        for (key, value) in entries {
            let ns = value.as_str().and_then(|text| parse_duration(text).ok());
            let ns = ns.filter(|&ns| ns <= LATENCY_MAX_NS);
            let ns = ns.ok_or(format!("`latency`: expected 0ms to 500ms, found {value}"))?;
            let selects = |(a, b): &&(&String, &String)| {
                key.is_none_or(|key| [format!("{a}-{b}"), format!("{b}-{a}")].contains(key))
            };
            let selected = Vec::from_iter(pairs.iter().filter(selects));
            if let (Some(key), []) = (key, &selected[..]) {
                let (a, b) = pairs[0];
                return Err(format!(
                    "`latency`: `{key}` is not a pair of zones, such as `{a}-{b}`"
                ));
            }
            for &(a, b) in selected {
                self.latencies_ns.insert((a.clone(), b.clone()), ns);
            }
        }
        Ok(())
    }

    pub fn zone_of(&self, node: &str) -> Option<&str> {
        let mut all = self.nodes.iter();
        let (zone, _) = all.find(|(_, nodes)| nodes.iter().any(|other| other == node))?;
        Some(zone)
    }

    /// Each directed link that has a latency, by its nodes.
    pub fn delayed_links(&self) -> impl Iterator<Item = (&str, &str, Duration)> {
        let delayed = self.latencies_ns.iter().filter(|(_, ns)| **ns > 0);
        delayed.flat_map(move |((from, to), &ns)| {
            self.nodes[from].iter().flat_map(move |from| {
                let to = self.nodes[to].iter();
                to.map(move |to| (from.as_str(), to.as_str(), Duration::from_nanos(ns)))
            })
        })
    }

    /// The highest number of a server in a zone.
    pub(super) fn server_count(&self) -> Option<usize> {
        let nodes = self.nodes.values().flatten();
        let numbers = nodes.filter_map(|node| node.strip_prefix('n')?.parse().ok());
        numbers.max().filter(|count| (1..=100).contains(count))
    }
}

/// A cell's zones, with a function that locates an error in their table.
pub(super) struct WrittenZones {
    pub(super) zones: Zones,
    place: Option<SpecError>,
}

impl WrittenZones {
    /// Checks that the zones fit the cell's nodes.
    pub(super) fn check(&self, cell: &Cell) -> Result<(), SpecError> {
        match (&self.place, cell.check_zones()) {
            (Some(place), Err(message)) => Err(SpecError {
                message,
                ..place.clone()
            }),
            _ => Ok(()),
        }
    }
}

impl SuiteResolver<'_> {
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
                let grammar = |error: toml::de::Error| {
                    SpecError::grammar(path, source, error.span(), error.message())
                };
                let has_zones = source.contains("zones");
                let tables = has_zones.then(|| toml::from_str::<RawTables>(source));
                let Some(table) = tables.transpose().map_err(grammar)?.and_then(|it| it.zones)
                else {
                    return Ok(WrittenZones {
                        zones: Zones::default(),
                        place: None,
                    });
                };
                let place = SpecError::at(path, source, table.span(), "");
                (place, table.into_inner())
            }
        };
        match Zones::parse(&written) {
            Ok(zones) => Ok(WrittenZones {
                zones,
                place: Some(place),
            }),
            Err(message) => Err(SpecError { message, ..place }),
        }
    }
}

impl Cell {
    /// Checks that every node of a zone exists, and that every server is in a zone.
    pub fn check_zones(&self) -> Result<(), String> {
        let (zones, roster) = (&self.zones, self.roster());
        let mut listed = zones.nodes.values().flatten();
        if let Some(node) = listed.find(|node| !roster.names().any(|name| name == *node)) {
            let names = Vec::from_iter(roster.names()).join(", ");
            return Err(format!("there is no node `{node}`; the nodes are {names}"));
        }
        let outside = (roster.servers.iter()).find(|node| zones.zone_of(node).is_none());
        match outside.filter(|_| !zones.nodes.is_empty()) {
            Some(node) => Err(format!(
                "{node} is in no zone: add it to one, or lower `nodes`"
            )),
            None => Ok(()),
        }
    }

    /// A warning if the latency alone may prevent elections, which take two round trips.
    pub(super) fn zone_latency_warning(&self) -> Option<String> {
        let latency_ns = *self.zones.latencies_ns.values().max()?;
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
