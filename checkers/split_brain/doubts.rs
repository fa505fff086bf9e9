//! Observations that suggest two leaders without proving a violation. They prevent a pass.

use std::collections::BTreeMap;

use history::{EventRef, History};
use rustc_hash::FxHashMap;

use super::LEADERS_BOUND;
use crate::availability::ELECTION_TIMEOUT;
use crate::damaged_nodes::DamagedNodes;
use crate::faults::{Spans, covered, faults, join};
use crate::host::{self, AFTERMATH};
use crate::ident::Ident;
use crate::leaders::{Claim, View, views};
use crate::words;

/// How long a deposed leader may take to step down if the election timeout is unknown, in ns.
const STEP_DOWN_DEFAULT: u64 = 1_000_000_000;

/// Two nodes that claimed to lead at once, with no terms to show that one had been deposed. A
/// short overlap after a fault or a host stall is an ordinary failover.
pub(super) fn unordered_claims(history: &History, claims: &[Claim<'_>]) -> Option<String> {
    let step_down = history
        .header
        .param_ms(ELECTION_TIMEOUT)
        .unwrap_or(STEP_DOWN_DEFAULT);
    let mut failovers: Spans = host::disturbed(history);
    for fault in faults(history)
        .iter()
        .filter(|fault| fault.affects_servers())
    {
        failovers.push((
            fault.begin_time(),
            fault.end_time().saturating_add(AFTERMATH),
        ));
    }
    let failovers = join(failovers);
    let mut latest: BTreeMap<Option<u32>, BTreeMap<&str, &Claim<'_>>> = BTreeMap::new();
    for claim in claims {
        let view = View::of(claim.last);
        let rivals = latest.entry(claim.first.key_id()).or_default();
        rivals.remove(view.node());
        for (node, rival) in rivals.iter() {
            let from = claim.first.time().max(rival.first.time());
            let to = claim.until.min(rival.until);
            let terms = view.known_term().zip(View::of(rival.last).known_term());
            if from >= to || terms.is_some_and(|(one, other)| one != other) {
                continue;
            }
            if to - from > step_down || covered(&failovers, from, to) == 0 {
                return Some(format!(
                    "{node} and {}{} both claimed to lead for {} from {}, and no term shows that one \
                     was deposed; report `term` in `status`, or set the checker parameter {LEADERS_BOUND}",
                    view.node(),
                    view.group_suffix(),
                    words::span(to - from),
                    words::at(from)
                ));
            }
        }
        rivals.insert(view.node(), claim);
    }
    None
}

/// A term for which nodes named two leaders, although neither name can be a follower's leftover
/// from another term.
pub(super) fn conflicting_reports(history: &History) -> Option<String> {
    // The only term in which each leader was named; `None` if there were several.
    let mut only_term: FxHashMap<(Option<u32>, Ident), Option<i128>> = FxHashMap::default();
    for view in views(history) {
        if let Some(leader) = view.leader {
            let term = only_term
                .entry((view.event.key_id(), leader))
                .or_insert(view.term);
            *term = term.filter(|_| *term == view.term);
        }
    }
    let mut first: FxHashMap<(Option<u32>, i128), (Ident, EventRef<'_>)> = FxHashMap::default();
    let damaged = DamagedNodes::of(history);
    views(history).find_map(|view| {
        let (leader, term) = (view.leader.as_ref()?, view.term?);
        if only_term[&(view.event.key_id(), leader.clone())].is_none() && !view.is_claim() {
            return None;
        }
        let entry = first.entry((view.event.key_id(), term));
        let (named, event) = entry.or_insert_with(|| (leader.clone(), view.event));
        (named != leader && !damaged.is_between(*event, view.event)).then(|| {
            let node = event.node().unwrap_or_default();
            format!(
                "{node} and {} named different leaders for term {term}, but those did not both \
                 claim it; check the client's `status` function",
                view.node()
            )
        })
    })
}
