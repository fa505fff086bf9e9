//! Groups the faults that share one impact.

use analysis::faults::{Fault, faults};
use history::History;

/// Faults that overlap. Whatever happens until the next such set begins is attributed to them.
pub(super) struct FaultSet<'h> {
    pub(super) faults: Vec<Fault<'h>>,
    pub(super) from: u64,
    pub(super) healed: u64,
    pub(super) until: u64,
}

pub(super) fn fault_sets(history: &History) -> Vec<FaultSet<'_>> {
    let mut all = faults(history);
    all.retain(Fault::was_attempted);
    all.sort_by_key(|it| it.begin_time());
    let mut sets: Vec<FaultSet<'_>> = Vec::new();
    for fault in all {
        if let Some(last) = sets.last_mut() {
            if fault.begin_time() <= last.healed {
                last.healed = last.healed.max(fault.end_time());
                last.faults.push(fault);
                continue;
            }
            last.until = fault.begin_time();
        }
        sets.push(FaultSet {
            faults: vec![fault],
            from: fault.begin_time(),
            healed: fault.end_time().max(fault.begin_time()),
            until: u64::MAX,
        });
    }
    sets
}
