//! Chooses the effects without a unit that a history keeps.
//!
//! A job framework makes dozens of changes for each job. One that no other replica's touches can be neither a
//! stale write nor its victim, so most of them would only make the history large.

use std::collections::BTreeSet;
use std::ops::Range;

use super::ledger::Effect;
use super::profile::{Profile, RowId};

/// All effects this close to the beginning or end of a fault are kept, because they explain what it did.
const NEAR_FAULT_NS: i64 = 1_500_000_000;

pub(super) struct Selection<'a> {
    work: Option<String>,
    faults: &'a [Range<i64>],
    shared_rows: BTreeSet<RowId<'a>>,
    labels: BTreeSet<String>,
}

impl<'a> Selection<'a> {
    pub fn new(
        profile: &Profile<'a>,
        work: Option<&str>,
        faults: &'a [Range<i64>],
    ) -> Selection<'a> {
        let rows = profile.rows.iter();
        let shared = rows.filter(|(_, all)| all.iter().any(|effect| effect.by != all[0].by));
        Selection {
            work: work.map(str::to_owned),
            faults,
            shared_rows: shared.map(|(&row, _)| row).collect(),
            labels: BTreeSet::new(),
        }
    }

    /// It must be asked in the order of the effects, because the first with each label is kept.
    pub fn includes(&mut self, effect: &'a Effect) -> bool {
        let label = effect.label();
        let is_work = self.work.as_ref() == Some(&label);
        let is_first = self.labels.insert(label);
        let row = effect.row.as_deref().map(|row| (&*effect.object, row));
        let mut bounds = self.faults.iter().flat_map(|it| [it.start, it.end]);
        is_work
            || is_first
            || row.is_some_and(|row| self.shared_rows.contains(&row))
            || bounds.any(|ns| ns.abs_diff(effect.made_ns) < NEAR_FAULT_NS.unsigned_abs())
    }
}
