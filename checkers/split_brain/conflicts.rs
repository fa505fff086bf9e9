//! Observations that suggest two leaders without proving a violation. They prevent a pass.

use history::{EventRef, History};
use rustc_hash::FxHashMap;

use crate::ident::Ident;
use analysis::damaged_nodes::DamagedNodes;
use analysis::leaders::views;

/// Describes a term for which nodes named two leaders, if neither name can be a follower's stale
/// report from another term.
pub(super) fn describe_conflicting_reports(history: &History) -> Option<String> {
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
        (named != leader && !damaged.lost_data_between(*event, view.event)).then(|| {
            let node = event.node().unwrap_or_default();
            format!(
                "{node} and {} named different leaders for term {term}, but those did not both \
                 claim it; check the client's `status` function",
                view.node()
            )
        })
    })
}
