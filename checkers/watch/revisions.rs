//! Checks that no two acknowledged writes share a revision, even if they were concurrent.

use history::History;
use rustc_hash::FxHashMap;

use super::writes::WRITES;
use crate::ident::integer_at;
use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};

pub(super) const REUSED_REVISION: ViolationKind =
    ViolationKind::new("reused-revision", "Reused revision");

/// The first two writes that were acknowledged with the same revision.
pub(super) fn find_shared_revision(history: &History) -> Option<Violation> {
    let mut by_revision = FxHashMap::default();
    history.ops_of(WRITES).find_map(|write| {
        let (revision, event) = (integer_at(write.output()?, "revision")?, write.completion?);
        let other = by_revision.insert(revision, event)?;
        let mut story = Story::default();
        for event in [other, event] {
            let who = words::who(event);
            story.add(
                event,
                format!("the write of {who} gets revision {revision}"),
            );
        }
        story.add_faults_within(history);
        let summary = format!("{REUSED_REVISION}: two writes got revision {revision}");
        Some(story.violation(REUSED_REVISION, Subject::System, summary))
    })
}
