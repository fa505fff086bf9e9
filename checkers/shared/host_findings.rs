//! Applies the downgrades of [`host`] to findings, and keeps the kind of a violation that stands.

use std::cell::OnceCell;

use history::History;

use crate::shared::host::{self, Host};
use crate::shared::suspicions::final_reads;
use crate::{Checked, Findings, Violation};

pub(crate) fn check_time_bounds(history: &History, check: impl Fn(&Host) -> Findings) -> Findings {
    // Only a violation of the first, most lenient check can stand.
    let first = OnceCell::new();
    let checked = host::check_time_bounds(history, |host| {
        let found = check(host);
        first.get_or_init(|| found.counterexample.clone());
        found.convert()
    });
    restore(checked, first.into_inner().flatten())
}

pub(crate) fn downgrade_if_disk_full(history: &History, found: Findings) -> Findings {
    let violation = found.counterexample.clone();
    restore(
        host::downgrade_if_disk_full(history, found.convert()),
        violation,
    )
}

pub(crate) fn downgrade_if_nodes_lagged(history: &History, found: Findings) -> Findings {
    let violation = found.counterexample.clone();
    restore(
        host::downgrade_if_nodes_lagged(history, found.convert()),
        violation,
    )
}

pub(crate) fn require_confirmation(history: &History, found: Findings) -> Findings {
    let violation = found.counterexample.clone();
    restore(
        final_reads::require_confirmation(history, found.convert()),
        violation,
    )
}

fn restore(checked: Checked, violation: Option<Violation>) -> Findings {
    let mut found: Findings = checked.convert();
    found.counterexample = found.counterexample.and(violation);
    found
}
