//! The probe writes of a run: fresh writes to every server at a steady rate, with keys of their own.
//!
//! They are observer events, so a checker of safety sees them only as the events of a watch.

use std::collections::BTreeMap;

use analysis::spans::{Spans, difference, join};
use history::{Event, EventRef, History, Kind, Process, ValueRef};
use serde_json::json;

use crate::cluster::Cluster;
use crate::params::SECOND;
use crate::requests::{Reply, Request};
use crate::units::{Scope, Unit};

const FUNCTION: &str = "probe";
/// The time between two probe writes to one server.
pub const INTERVAL_NS: u64 = 50_000_000;
/// The first key lies beyond those of all workloads, and the keys fit in 32 bits.
pub const FIRST_KEY: u64 = 2_100_000_000;
/// Several keys reach several shards.
pub const KEYS: u64 = 16;
/// Probes that are further apart have been interrupted.
const SERIES_GAP_MAX: u64 = 4 * INTERVAL_NS;

/// The time between two probes in this run, which is longer for a slow cluster.
pub(crate) fn interval_ns(history: &History) -> u64 {
    let stated = history.header.param_ms("probe_interval_ms");
    stated.unwrap_or(INTERVAL_NS)
}

/// [`SERIES_GAP_MAX`] for a run whose header may have a longer interval.
fn series_gap_max(history: &History) -> u64 {
    let interval_ns = interval_ns(history);
    SERIES_GAP_MAX.max(interval_ns.saturating_add(interval_ns / 2))
}

/// Whether probes write this key, which a client may report as a number or as text.
pub fn is_probe_key(key: ValueRef<'_>) -> bool {
    let number = key.as_u64().or_else(|| key.as_str()?.parse().ok());
    number.is_some_and(|number| (FIRST_KEY..FIRST_KEY + KEYS).contains(&number))
}

/// One probe write that has ended.
#[derive(Debug, Clone, Copy)]
pub struct Probe<'h> {
    pub start: u64,
    pub end: u64,
    pub server: &'h str,
    pub group: Option<&'h str>,
    /// `None` if the write was acknowledged.
    pub error: Option<&'h str>,
}

impl<'h> Probe<'h> {
    /// The observer event, whose time the recorder sets.
    pub fn to_event(self) -> Event {
        let value = json!({ "asked_ns": self.start });
        let event = Event::new(self.end, Process::observer(), Kind::Info, FUNCTION, value);
        let mut event = event.with_node(self.server);
        event.key = self.group.map(Into::into);
        event.error = self.error.map(str::to_owned);
        event
    }

    fn of(event: EventRef<'h>) -> Option<Probe<'h>> {
        let value = (event.f() == FUNCTION && event.is_observer()).then(|| event.value())?;
        Some(Probe {
            start: value.get("asked_ns")?.as_u64()?.min(event.time()),
            end: event.time(),
            server: event.node()?,
            group: event.key().and_then(|key| key.as_str()),
            error: event.error(),
        })
    }

    /// The probes within a scope, in order of their start.
    pub(crate) fn all(history: &'h History, scope: Scope<'_>) -> Vec<Probe<'h>> {
        let mut all = Vec::from_iter(history.harness_events().filter_map(Probe::of));
        all.retain(|probe| match scope {
            Scope::Group(name) => probe.group == Some(name),
            Scope::Server(name) => probe.server == name,
            _ => true,
        });
        all.sort_by_key(|it| it.start);
        all
    }

    /// Whether a write of the workload shows that this success did not hold for it.
    fn is_contradicted_by(&self, write: &Request<'_>) -> bool {
        match (write.reply, write.op.invoke.node()) {
            (Reply::Refused, None) => true,
            (Reply::Refused | Reply::TimedOut, Some(server)) => server == self.server,
            (Reply::Served, Some(server)) => {
                server == self.server && write.end - write.start > SECOND
            }
            _ => false,
        }
    }
}

/// When a write of a unit or a probe was served, and by which server, in order.
///
/// Probes must not hide that the workload's own writes fail, as they would if their keys had another leader.
/// One therefore counts only if no write in its gap fails that was sent while its server was serving probes.
pub(crate) fn services<'h>(
    unit: &Unit<'_, 'h>,
    probes: &[Probe<'h>],
) -> Vec<(u64, Option<&'h str>)> {
    let served = unit.requests.iter().filter(|it| unit.is_served_by(it));
    let mut all = Vec::from_iter(served.map(|it| (it.end, it.op.node())));
    all.sort_by_key(|it| it.0);
    // The first and the last end of each server's current series of successes.
    let mut series: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    let history = unit.requests.first().map(|it| it.op.invoke.history());
    let gap_max = history.map_or(SERIES_GAP_MAX, series_gap_max);
    let successes = probes.iter().filter(|it| it.error.is_none());
    let counted = successes.filter(|probe| {
        let (since, last) = series.entry(probe.server).or_insert((probe.end, probe.end));
        if probe.end.saturating_sub(*last) > gap_max {
            *since = probe.end;
        }
        *last = probe.end;
        let (before, after) = all.split_at(all.partition_point(|it| it.0 <= probe.end));
        let gap_start = before.last().map_or(0, |it| it.0.saturating_sub(gap_max));
        let gap_end = after.first().map_or(u64::MAX, |it| it.0);
        let first = (unit.requests).partition_point(|it| it.op.start() <= gap_start.max(*since));
        let mut sent = unit.requests[first..]
            .iter()
            .take_while(|it| it.op.start() < gap_end);
        // A timeout at an unknown server shows nothing, unless the workload is never served again.
        !sent.any(|it| probe.is_contradicted_by(it) || after.is_empty() && it.gave_up)
    });
    let counted = Vec::from_iter(counted.map(|it| (it.end, Some(it.server))));
    all.extend(counted);
    all.sort_by_key(|it| it.0);
    all
}

/// When probes were being sent, and no fault was on a client node or its links.
pub(crate) fn clear_time(cluster: &Cluster<'_>, probes: &[Probe<'_>]) -> Spans {
    let sent = probes.iter().map(|it| it.start);
    let gap_max = series_gap_max(cluster.history);
    let sent = sent.map(|at| (at, at.saturating_add(gap_max)));
    let on_clients = (cluster.episodes.iter())
        .filter(|it| cluster.clients.iter().any(|node| it.effect.involves(node)));
    let on_clients = join(on_clients.map(|it| (it.from, it.to)).collect());
    difference(&join(sent.collect()), &on_clients)
}
