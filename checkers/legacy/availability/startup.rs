//! The time that a system needs to start again, which an election timeout says nothing about.

use history::{EventRef, History};

use crate::faults::Fault;
use crate::groups::Period;
use analysis::error_codes::{error_code, is_client_side_error};
use analysis::leaders::views;
use analysis::spans::{Spans, join};

pub(super) const RECOVERY_TIME: &str = "recovery_time_ms";

/// The periods after faults, up to the next served write, in which a majority needed servers that
/// were still starting, or the declared recovery time had not passed.
pub(super) fn starting_periods(
    history: &History,
    faults: &[Fault<'_>],
    periods: &[Period<'_>],
    served: &[EventRef<'_>],
) -> Spans {
    let declared = history.header.param_ms(RECOVERY_TIME).unwrap_or(0);
    let healed = faults
        .iter()
        .filter(|it| it.affects_servers() && it.end_time() < history.end());
    let mut spans = Spans::from_iter(
        healed
            .clone()
            .map(|it| (it.end_time(), it.end_time().saturating_add(declared))),
    );
    let mut starts = Vec::new();
    for server in analysis::membership::servers(history) {
        let mut kills = healed
            .clone()
            .filter(|fault| fault.may_kill(server))
            .peekable();
        if kills.peek().is_some() {
            let attempts = contact_attempts(history, server);
            starts.extend(kills.map(Fault::end_time).map(|from| {
                let later = &attempts[attempts.partition_point(|&(at, _)| at < from)..];
                let failures = later.iter().map_while(|&(_, failed_at)| failed_at);
                (server, from, failures.max().unwrap_or(from))
            }));
        }
    }
    let changes = starts.iter().flat_map(|&(_, from, to)| [from, to]);
    let mut changes = Vec::from_iter(changes.chain(periods.iter().map(|period| period.from)));
    changes.sort_unstable();
    for pair in changes.windows(2) {
        let (at, topology) = (pair[0], &Period::at(periods, pair[0]).topology);
        let is_starting = |node: &str| {
            starts
                .iter()
                .any(|it| it.0 == node && (it.1..it.2).contains(&at))
        };
        let members = || topology.members.iter();
        let up = members().filter(|node| topology.is_up(node) && !is_starting(node));
        if members().any(|node| is_starting(node)) && up.count() * 2 <= members().count() {
            spans.push((at, pair[1]));
        }
    }
    for (from, to) in &mut spans {
        let next = served.get(served.partition_point(|write| write.time() <= *from));
        *to = next.map_or(history.end(), |write| write.time()).min(*to);
    }
    spans.retain(|(from, to)| from < to);
    join(spans)
}

/// When each request was sent to a server and, if it did not find the server running, when it ended.
/// These are the requests for `status`, or the clients' in a system without one.
fn contact_attempts(history: &History, server: &str) -> Vec<(u64, Option<u64>)> {
    if views(history).next().is_some() {
        let own = views(history).filter(|view| view.node() == server);
        return own
            .map(|view| (view.asked, view.is_silent().then(|| view.event.time())))
            .collect();
    }
    let own = history
        .ops()
        .filter(|op| op.node().is_none_or(|node| node == server) && !is_client_side_error(op));
    own.map(|op| {
        let failure = op
            .completion
            .filter(|_| error_code(&op) == Some("unreachable"));
        (op.start(), failure.map(EventRef::time))
    })
    .collect()
}
