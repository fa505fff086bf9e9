//! Finds the periods in which writes sent to one consensus group kept failing.
//!
//! Clients of a sharded system route by key and may have stale routes. A failure therefore counts
//! only if the group had no working leader, or that leader is known to have failed it.

use history::{EventRef, History, Op, ValueRef};

use crate::groups::{Period, Quorums};
use analysis::error_codes::{error_code, has_definite_result, is_client_side_error};
use analysis::leaders::{claims, sampling};
use analysis::spans::{Spans, join};
use verdict::actors;

/// Failures that are at most this far apart belong to one outage, in nanoseconds.
const FAILURE_DISTANCE_MAX: u64 = 1_000_000_000;

/// The periods in which a node claimed to lead the group and reached its quorum, with that node.
fn quorate_leaderships<'h>(
    history: &'h History,
    group: &str,
    periods: &[Period<'h>],
) -> Vec<(u64, u64, &'h str)> {
    let (_, interval) = sampling(history);
    let mut leaders = Vec::new();
    for claim in claims(history) {
        let name = claim.first.key().and_then(ValueRef::as_str);
        let Some(node) = claim.first.node().filter(|_| name == Some(group)) else {
            continue;
        };
        let from = claim.first.time().saturating_sub(interval);
        let to = claim.last.time().saturating_add(interval);
        for period in periods.iter().filter(|p| p.from < to && from < p.to) {
            let voters = period.groups.voter_topology(group, &period.topology);
            if voters.is_up(node) && voters.reaches_quorum(node) {
                leaders.push((from.max(period.from), to.min(period.to), node));
            }
        }
    }
    leaders
}

/// The failed writes that a running client sent over clear links to a working server.
fn server_caused_failures<'a, 'h>(
    writes: impl Iterator<Item = Op<'h>> + 'a,
    periods: &'a [Period<'h>],
) -> impl Iterator<Item = (Op<'h>, &'a Period<'h>)> {
    let failed = writes.filter(|op| !has_definite_result(op) && !is_client_side_error(op));
    let timed = failed.map(|op| (op, Period::at(periods, op.start())));
    timed.filter(|(op, period)| {
        let (topology, history) = (&period.topology, op.invoke.history());
        let client = actors::node(history, op.invoke.process()).map(|(node, _)| node);
        let reaches_all_servers = |client| {
            let mut servers = history.header.nodes.iter();
            topology.is_up(client) && servers.all(|server| topology.is_link_healthy(client, server))
        };
        let works = |server| topology.is_responsive(server) && topology.reaches_quorum(server);
        client.is_none_or(reaches_all_servers) && op.invoke.node().is_none_or(works)
    })
}

pub(super) fn group_demand<'h>(
    history: &'h History,
    group: &str,
    writes: &[Op<'h>],
    periods: &[Period<'h>],
) -> Spans {
    let leaders = quorate_leaderships(history, group, periods);
    let span = |(op, period): (Op<'h>, &Period<'h>)| {
        let start = op.start();
        let end = op.completion.map_or(history.end(), EventRef::time);
        let current = leaders
            .iter()
            .find(|leadership| (leadership.0..leadership.1).contains(&start));
        let until = match (current, op.node()) {
            (Some(leadership), Some(node)) => (leadership.2 == node).then_some(leadership.1)?,
            (Some(leadership), None) => period.topology.is_intact().then_some(leadership.1)?,
            (None, _) => {
                let starts = leaders.iter().map(|leadership| leadership.0);
                starts.filter(|&from| from > start).min().unwrap_or(end)
            }
        };
        Some((start, end.min(until).min(period.to).max(start)))
    };
    merge_nearby_spans(
        server_caused_failures(writes.iter().copied(), periods)
            .filter_map(span)
            .collect(),
    )
}

/// The periods in which some of these writes kept failing, even if others succeeded.
pub(super) fn failing_write_periods<'h>(writes: &[Op<'h>], periods: &[Period<'h>]) -> Spans {
    let failed = server_caused_failures(writes.iter().copied(), periods);
    let refused = failed.filter(|(op, _)| error_code(op) != Some("not-leader"));
    let span = |(op, period): (Op<'h>, &Period<'h>)| {
        let end = op.completion.map_or(u64::MAX, EventRef::time);
        (
            op.start(),
            end.min(period.to).min(op.invoke.history().end()),
        )
    };
    merge_nearby_spans(refused.map(span).collect())
}

fn merge_nearby_spans(spans: Spans) -> Spans {
    let extended = spans
        .into_iter()
        .map(|(from, to)| (from, to + FAILURE_DISTANCE_MAX));
    let joined = join(extended.collect()).into_iter();
    joined
        .map(|(from, to)| (from, to - FAILURE_DISTANCE_MAX))
        .collect()
}
