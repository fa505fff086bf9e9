//! Finds the time during which one consensus group failed to serve the writes that clients sent it.
//!
//! Clients of a sharded system route by key and may have stale routes. A failure therefore counts
//! only if the group had no working leader, or that leader is known to have failed it.

use history::{EventRef, History, Op, ValueRef};

use crate::actors;
use crate::shared::error_codes::{arises_in_client, error_code, is_decided};
use crate::shared::groups::Period;
use crate::shared::leaders::{claims, sampling};
use crate::shared::spans::{Spans, join};

/// Failures that are at most this far apart belong to one outage, in nanoseconds.
const FAILURE_DISTANCE_MAX: u64 = 1_000_000_000;

/// The periods in which a node claimed to lead the group and reached its quorum, with that node.
fn working_leaders<'h>(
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
            let voters = period.groups.electorate(group, &period.topology);
            if voters.is_up(node) && voters.reaches_quorum(node) {
                leaders.push((from.max(period.from), to.min(period.to), node));
            }
        }
    }
    leaders
}

/// The failed writes that a running client sent over clear links to a working server.
fn counted_failures<'a, 'h>(
    writes: impl Iterator<Item = Op<'h>> + 'a,
    periods: &'a [Period<'h>],
) -> impl Iterator<Item = (Op<'h>, &'a Period<'h>)> {
    let failed = writes.filter(|op| !is_decided(op) && !arises_in_client(op));
    let timed = failed.map(|op| (op, Period::at(periods, op.start())));
    timed.filter(|(op, period)| {
        let (topology, history) = (&period.topology, op.invoke.history());
        let client = actors::node(history, op.invoke.process()).map(|(node, _)| node);
        let reaches_all = |client| {
            let mut servers = history.header.nodes.iter();
            topology.is_up(client) && servers.all(|server| topology.is_clear(client, server))
        };
        let works = |server| topology.is_responsive(server) && topology.reaches_quorum(server);
        client.is_none_or(reaches_all) && op.invoke.node().is_none_or(works)
    })
}

pub(super) fn demand_of_group<'h>(
    history: &'h History,
    group: &str,
    writes: &[Op<'h>],
    periods: &[Period<'h>],
) -> Spans {
    let leaders = working_leaders(history, group, periods);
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
    merge_nearby(
        counted_failures(writes.iter().copied(), periods)
            .filter_map(span)
            .collect(),
    )
}

/// The periods in which some of these writes kept failing, even if others succeeded.
pub(super) fn demand_of_unknown_groups<'h>(writes: &[Op<'h>], periods: &[Period<'h>]) -> Spans {
    let failed = counted_failures(writes.iter().copied(), periods);
    let refused = failed.filter(|(op, _)| error_code(op) != Some("not-leader"));
    let span = |(op, period): (Op<'h>, &Period<'h>)| {
        let end = op.completion.map_or(u64::MAX, EventRef::time);
        (
            op.start(),
            end.min(period.to).min(op.invoke.history().end()),
        )
    };
    merge_nearby(refused.map(span).collect())
}

fn merge_nearby(spans: Spans) -> Spans {
    let extended = spans
        .into_iter()
        .map(|(from, to)| (from, to + FAILURE_DISTANCE_MAX));
    let joined = join(extended.collect()).into_iter();
    joined
        .map(|(from, to)| (from, to - FAILURE_DISTANCE_MAX))
        .collect()
}
