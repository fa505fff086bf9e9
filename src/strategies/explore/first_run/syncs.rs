//! Fits the disk faults to a system that does not sync. By default they affect only syncs.

use nemeses::Fault;

use super::short_cell::{SECOND, short_cell};
use crate::definitions::suite::FaultEntry;
use crate::definitions::suite::{affects_only_syncs, default_params};
use crate::strategies::explore::observation::Observer;
use crate::strategies::explore::space::Space;

/// Whether the servers make none of these calls while they serve writes. A short delay counts them.
async fn makes_no_calls(space: &Space, observer: Observer<'_>, operations: &str) -> bool {
    let delay = [FaultEntry::new("disk-slow", "all")
        .starting_at("0s")
        .lasting("2s")
        .with_param("delay", "1ms")
        .with_param("operations", operations)];
    // Leases are often kept in memory, also by a system that syncs its data.
    let choice = space.workloads.iter().min_by_key(|it| it.has_leases());
    let Some(Ok(mut cell)) = choice.map(|it| short_cell(space, it, &delay)) else {
        return false;
    };
    cell.schedule.startup_ns = space.startup_ns;
    cell.times.time_limit = 3 * SECOND;
    let run = observer.run(&cell).await;
    run.is_ok_and(|run| run.has_success && run.has_misplaced_fault && !observer.is_cancelled())
}

/// Makes the faults on syncs affect all calls if there are no syncs. If there are no calls either, it
/// removes those that are not `named`. Returns what the search leaves out.
pub(super) async fn fit_disk_faults(
    space: &mut Space,
    observer: Observer<'_>,
    named: &[String],
) -> Vec<String> {
    let needs_syncs = |fault: &Fault| affects_only_syncs(fault, &default_params(fault));
    if !space.faults.iter().any(|&it| needs_syncs(it))
        || !makes_no_calls(space, observer, "sync").await
    {
        return Vec::new();
    }
    space.lacks_syncs = true;
    let mut left_out = vec![
        "faults on syncs alone: no server synced its data directory in 2 s under load, so a power loss may lose acknowledged writes".to_owned(),
    ];
    let is_removable =
        |fault: &Fault| needs_syncs(fault) && named.iter().all(|it| it != fault.name());
    if space.faults.iter().any(|&it| is_removable(it))
        && makes_no_calls(space, observer, "all").await
    {
        let removed = space.faults.extract_if(.., |it| is_removable(it));
        left_out.push(format!(
            "the faults {}: no server made a read or write call in its data directory either; `--fault` adds them anyway",
            Vec::from_iter(removed.map(Fault::name)).join(", ")
        ));
    }
    left_out
}
