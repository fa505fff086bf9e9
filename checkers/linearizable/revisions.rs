//! Checks a versioned register by the order of its observed revisions.
//!
//! Every acknowledged operation reports its revision. A revision's write comes first, then its
//! reads, then the next observed revision: these are the stages of one block ([`order`]). A *gap*
//! is a change that no acknowledged operation explains: a revision that only reads observed, or a
//! cas whose expectation differs from the previous observed state. [`gaps`](super::gaps) fills gaps with
//! indeterminate operations. O(n) if there are about as many revisions as operations; otherwise
//! they are sorted.
//!
//! [`order`]: super::order

use verdict::numbers::NULL;

use super::gaps::{FillOutcome, IndeterminateOps, RevisionGap};
use super::order::{Stages, explain_order_conflict};
use crate::model::{NEVER, Shortcut, Timed};
use crate::versioned::{Expected, Revision, State, VersionedOp};

/// The observed value of one revision.
#[derive(Debug, Clone, Copy)]
struct Version {
    value: u32,
    /// The index of an operation that reported this revision, preferably its write; [`NEVER`] if
    /// none did.
    seen: u32,
    written: bool,
}

const UNSEEN: Version = Version {
    value: NULL,
    seen: NEVER,
    written: false,
};

/// Checks linearizability by revision order.
pub(crate) fn check_by_revision_order(ops: &[Timed<VersionedOp>]) -> Shortcut {
    let slots = RevisionSlots::of(ops);
    let mut versions = vec![UNSEEN; slots.count()];
    let mut stages = Stages::new(ops, 2 * slots.count());
    for (index, timed) in (0u32..).zip(ops) {
        let Some((revision, value, written)) = reported_revision_and_value(&timed.op) else {
            continue;
        };
        if revision == 0 && (written || value != NULL) {
            return Shortcut::not_linearizable(vec![index as usize], |ops_text| {
                format!(
                    "{} reports revision 0, which precedes all writes",
                    ops_text[0]
                )
            });
        }
        let slot = slots.slot_of(revision);
        let version = &mut versions[slot as usize];
        if version.seen != NEVER && (version.value != value || version.written && written) {
            return Shortcut::not_linearizable(
                vec![version.seen as usize, index as usize],
                |ops_text| {
                    format!(
                        "{} and {} report conflicting results for the same revision",
                        ops_text[0], ops_text[1]
                    )
                },
            );
        }
        if version.seen == NEVER || written {
            *version = Version {
                value,
                seen: index,
                written,
            };
        }
        stages.add_op(2 * slot + u32::from(!written), index);
    }
    if let Some(conflict) = stages.find_real_time_conflict() {
        return explain_order_conflict(conflict, None);
    }
    let gaps = find_gaps(ops, &slots, &versions, &stages);
    fill_gaps(ops, &gaps)
}

/// The revision and value that an operation reports, and whether it wrote them.
fn reported_revision_and_value(op: &VersionedOp) -> Option<(u64, u32, bool)> {
    match *op {
        VersionedOp::Read(value, revision) => Some((revision, value, false)),
        VersionedOp::Write(value, revision) | VersionedOp::Cas(_, value, revision) => {
            revision.map(|revision| (revision, value, true))
        }
    }
}

/// Finds the changes that no completed operation explains, in revision order.
fn find_gaps(
    ops: &[Timed<VersionedOp>],
    slots: &RevisionSlots,
    versions: &[Version],
    stages: &Stages<'_, VersionedOp>,
) -> Vec<RevisionGap> {
    let mut gaps: Vec<(u32, RevisionGap)> = Vec::new();
    let mut before: State = (NULL, Revision::Is(0));
    let mut before_seen = None;
    for (slot, version) in (0u32..).zip(versions) {
        let revision = slots.revision(slot);
        if version.seen == NEVER || revision == 0 {
            continue;
        }
        let seen = version.seen as usize;
        let is_gap = match ops[seen].op {
            VersionedOp::Read(..) => true,
            VersionedOp::Write(..) => false,
            until @ VersionedOp::Cas(..) => until.next_state(before).is_none(),
        };
        if is_gap {
            let gap = RevisionGap {
                before,
                before_seen,
                until: ops[seen].op,
                seen,
                deadline: NEVER,
            };
            gaps.push((2 * slot, gap));
        }
        before = (version.value, Revision::Is(revision));
        before_seen = Some(seen);
    }
    if !gaps.is_empty() {
        let deadlines = stages.completion_deadlines();
        for (stage, gap) in &mut gaps {
            gap.deadline = deadlines[*stage as usize];
        }
    }
    gaps.into_iter().map(|(_, gap)| gap).collect()
}

fn fill_gaps(ops: &[Timed<VersionedOp>], gaps: &[RevisionGap]) -> Shortcut {
    if gaps.is_empty() {
        return Shortcut::Linearizable;
    }
    let indeterminate = IndeterminateOps::of(ops);
    if let Some(gap) = indeterminate.first_unfillable_gap(gaps) {
        return report_unfillable_gap(gap);
    }
    match indeterminate.fill_gaps(gaps) {
        FillOutcome::All => Shortcut::Linearizable,
        FillOutcome::Undecided => Shortcut::None,
        FillOutcome::Not => {
            let completed = (0..ops.len()).filter(|&index| ops[index].ret != NEVER);
            let last = completed.max_by_key(|&index| ops[index].ret);
            last.map_or(Shortcut::None, Shortcut::At)
        }
    }
}

/// Reports an observed change that no indeterminate operation can explain.
fn report_unfillable_gap(gap: &RevisionGap) -> Shortcut {
    match gap.until {
        VersionedOp::Cas(Expected::Value(_) | Expected::Revision(_), ..) => {
            let mut indices = vec![gap.seen];
            indices.extend(gap.before_seen);
            Shortcut::not_linearizable(indices, |ops_text| {
                format!(
                    "{} succeeded although its expected value or revision was not current",
                    ops_text[0]
                )
            })
        }
        VersionedOp::Read(..) | VersionedOp::Write(..) => {
            Shortcut::not_linearizable(vec![gap.seen], |ops_text| {
                format!(
                    "{} observed a value and revision that no operation can have written",
                    ops_text[0]
                )
            })
        }
    }
}

/// Maps revisions to small indices, preserving their order.
enum RevisionSlots {
    /// Dense revisions: the lowest revision and the size of the range.
    From(u64, usize),
    /// Sparse revisions: the sorted list of observed ones.
    Of(Vec<u64>),
}

impl RevisionSlots {
    fn of(ops: &[Timed<VersionedOp>]) -> RevisionSlots {
        let seen = ops
            .iter()
            .filter_map(|timed| reported_revision_and_value(&timed.op));
        let revisions = seen.map(|(revision, ..)| revision);
        let Some((least, most)) = revisions.clone().min().zip(revisions.clone().max()) else {
            return RevisionSlots::Of(Vec::new());
        };
        match usize::try_from(most - least) {
            Ok(range) if range <= ops.len() => RevisionSlots::From(least, range + 1),
            _ => {
                let mut revisions: Vec<u64> = revisions.collect();
                revisions.sort_unstable();
                revisions.dedup();
                RevisionSlots::Of(revisions)
            }
        }
    }

    fn count(&self) -> usize {
        match self {
            RevisionSlots::From(_, count) => *count,
            RevisionSlots::Of(revisions) => revisions.len(),
        }
    }

    fn revision(&self, slot: u32) -> u64 {
        match self {
            RevisionSlots::From(least, _) => least + u64::from(slot),
            RevisionSlots::Of(revisions) => revisions[slot as usize],
        }
    }

    fn slot_of(&self, revision: u64) -> u32 {
        let slot = match self {
            RevisionSlots::From(least, _) => (revision - least) as usize,
            RevisionSlots::Of(revisions) => revisions.partition_point(|&other| other < revision),
        };
        u32::try_from(slot).unwrap_or(NEVER)
    }
}
