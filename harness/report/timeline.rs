//! Computes the timeline of a run: lanes, fault bands, elections and gaps in leadership and service.
//!
//! Each part takes one pass over the history. An interval without observations has its own state
//! ([`State::Unseen`]) and never inherits the previous one. Charts are drawn in `plot/`, and only
//! checkers decide what is a violation.

mod accounts;
mod bands;
mod holders;
mod lane;
mod leaders;

use std::collections::HashSet;

use history::{History, Meaning};

use records::result::RunResult;

pub use accounts::ServiceGaps;
pub use bands::FaultBand;
pub use lane::{Lane, Segment, State};
pub use leaders::{LeaderGap, Leadership, describe_gaps};

/// The faults, leaders and lock holders of a run over time.
pub struct Timeline {
    /// The end of the time axis, ns since the run began.
    pub end: u64,
    /// The injected faults, sorted by start time.
    pub bands: Vec<FaultBand>,
    /// One lane for each server that was observed, in the order of the nodes.
    pub servers: Vec<Lane>,
    /// One lane for each client and lock that was held.
    pub holders: Vec<Lane>,
    /// The number of lock holder lanes omitted from the chart.
    pub holders_left_out: usize,
    /// The gaps in service, if `availability` accounted for them.
    pub service: ServiceGaps,
    /// The observed leaderships, in time order.
    pub leaderships: Vec<Leadership>,
    /// The gaps between leaderships.
    pub gaps: Vec<LeaderGap>,
    /// The typical interval between two polls of a node, in ns; 0 if no node was polled.
    pub sampling: u64,
    views: Vec<leaders::ReportedLeaders>,
}

impl Timeline {
    /// Computes the timeline from a run and its history.
    pub fn of(run: &RunResult, history: &History) -> Timeline {
        let bands = bands::fault_bands(run, history);
        let faults_end = bands
            .iter()
            .map(FaultBand::end_or_begin_ns)
            .max()
            .unwrap_or(0);
        let end = history.end().max(faults_end).max(1);
        // The meaning of each function, by id.
        let meanings: Vec<Meaning> = history
            .functions()
            .map(|name| history.header.meaning(name))
            .collect();
        let servers = server_names(run, history);
        let seen = leaders::leader_timeline(&servers, history, &meanings, &bands, end);
        let keys = keys_of_violations(run, history);
        let holders = holders::holder_lanes(history, &meanings, &bands, end, &keys);
        Timeline {
            end,
            servers: Vec::from_iter(seen.lanes.into_iter().filter(Lane::has_observations)),
            leaderships: seen.leaderships,
            gaps: seen.gaps,
            sampling: seen.sampling,
            views: seen.views,
            holders: Vec::from_iter(holders.lanes.into_iter().filter(Lane::has_observations)),
            holders_left_out: holders.left_out,
            service: match run.availability().next() {
                Some(_) => ServiceGaps::of(history),
                None => ServiceGaps::default(),
            },
            bands,
        }
    }

    /// How often the observed leader changed; `None` if no leader was observed. A re-election of
    /// the same node does not count.
    pub fn leader_changes(&self) -> Option<u64> {
        if self.leaderships.is_empty() {
            return None;
        }
        let pairs = self.leaderships.windows(2);
        let changes = pairs.filter(|pair| pair[0].leader != pair[1].leader);
        Some(changes.count() as u64)
    }

    /// The leader that a node last reported before this time or, without a node, the latest leader:
    /// `n1 / term 4`.
    pub fn leader_seen_by_node(&self, node: Option<&str>, time: u64) -> Option<String> {
        let by_node = node.and_then(|node| self.views.iter().find(|views| views.node == node));
        if let Some(views) = by_node {
            return views.leader_at(time);
        }
        let mut leaderships = self.leaderships.iter();
        let latest = leaderships.rfind(|leadership| leadership.first <= time);
        latest.map(Leadership::name)
    }

    /// The faults that were active at a time, or had just been healed: `#1 freeze c2`.
    pub fn describe_faults_at(&self, time: u64) -> String {
        let parts: Vec<String> = self
            .bands
            .iter()
            .filter_map(|band| {
                if band.end.is_none_or(|end| end > time) && band.overlaps(time, time) {
                    return Some(band.name());
                }
                band.describe_if_recently_healed(time)
            })
            .collect();
        parts.join("; ")
    }
}

/// The keys in counterexamples, which the chart must show.
fn keys_of_violations(run: &RunResult, history: &History) -> HashSet<u32> {
    let counterexamples = run.properties.iter();
    let counterexamples =
        counterexamples.filter_map(|property| property.checked.counterexample.as_ref());
    let events = counterexamples
        .flat_map(|counterexamples| &counterexamples.rows)
        .map(|row| row.event);
    let events = events.filter(|&event| event < history.len());
    events
        .filter_map(|event| history.event(event).key_id())
        .collect()
}

/// The servers and the spares that joined, from the result or else from the history.
fn server_names(run: &RunResult, history: &History) -> Vec<String> {
    let members = checkers::servers(history);
    let named: Vec<String> = run
        .nodes
        .iter()
        .filter(|node| {
            node.role == "server" || node.role == "spare" && members.contains(&node.name.as_str())
        })
        .map(|node| node.name.clone())
        .collect();
    if named.is_empty() {
        return members.into_iter().map(str::to_owned).collect();
    }
    named
}
