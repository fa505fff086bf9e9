//! Parses a table of zones.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail};
use params::parse_duration;
use toml::{Table, Value};

use crate::definitions::suite::context::is_valid_name;

const LATENCY: &str = "latency";
/// Fault probes wait longer than this for an undisturbed link.
const LATENCY_MAX_NS: u64 = 500_000_000;

/// The zones of a cell; empty if it has none.
#[derive(Debug, Clone, Default)]
pub struct Zones {
    pub nodes: nemeses::Zones,
    /// The one-way latency between two zones, in nanoseconds, for both orders.
    pub(super) latencies_ns: BTreeMap<(String, String), u64>,
    /// The table as it was written.
    pub(in crate::definitions::suite) written: Table,
}

impl Zones {
    pub(super) fn parse(written: &Table) -> anyhow::Result<Zones> {
        let mut zones = Zones {
            written: written.clone(),
            ..Zones::default()
        };
        for (name, nodes) in written.iter().filter(|(name, _)| *name != LATENCY) {
            if !is_valid_name(name) {
                bail!("a zone name may contain only letters, digits, - and _");
            }
            let nodes: Vec<String> = nodes.clone().try_into().unwrap_or_default();
            if nodes.is_empty() {
                bail!("`{name}` must list nodes, such as [\"n1\", \"n2\"]");
            }
            for node in nodes {
                if let Some(other) = zones.zone_of(&node) {
                    bail!("{node} is already in the zone `{other}`");
                }
                zones.nodes.entry(name.clone()).or_default().push(node);
            }
        }
        if zones.nodes.len() < 2 && !written.is_empty() {
            bail!("expected at least two zones");
        }
        zones.parse_latencies(written.get(LATENCY))?;
        Ok(zones)
    }

    fn parse_latencies(&mut self, written: Option<&Value>) -> anyhow::Result<()> {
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
            let ns =
                ns.with_context(|| format!("`latency`: expected 0ms to 500ms, found {value}"))?;
            let selects = |(a, b): &&(&String, &String)| {
                key.is_none_or(|key| [format!("{a}-{b}"), format!("{b}-{a}")].contains(key))
            };
            let selected = Vec::from_iter(pairs.iter().filter(selects));
            if let (Some(key), []) = (key, &selected[..]) {
                let (a, b) = pairs[0];
                bail!("`latency`: `{key}` is not a pair of zones, such as `{a}-{b}`");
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
    pub(in crate::definitions::suite) fn server_count(&self) -> Option<usize> {
        let nodes = self.nodes.values().flatten();
        let numbers = nodes.filter_map(|node| node.strip_prefix('n')?.parse().ok());
        numbers.max().filter(|count| (1..=100).contains(count))
    }
}
