//! How a sweep's record must agree with its runs.

mod copy;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::path::Path;

use records::result::RunResult;
use report::published::PublishedRun;
use systems::System;

use self::plan::{Plan, system_copy};
use super::evidence::Evidence;
use super::recheck::{Rechecked, mismatch, unconfirmed};
use super::verifier::{Verifiable, Verifier};
use crate::strategies::pages::PAGES;
use crate::strategies::sweep::record::{Case, CaseRun, Status, Sweep};
use crate::strategies::sweep::status::known_entry;
use crate::strategies::sweep::store::{self, SWEEP};
use crate::strategies::sweep::table::describe_case;
use crate::strategies::sweep::text::runs::Runs;
use support::error::{Failure, error_text};

impl Verifiable for Sweep {
    const IS_ARCHIVED: bool = true;

    fn runs(&self) -> Vec<String> {
        let runs = self.cases.iter().flat_map(|it| &it.runs);
        runs.map(|it| it.dir.clone()).collect()
    }

    /// An interrupted sweep may leave some runs, but none with a violation.
    fn may_omit(&self, _: &str, result: &RunResult) -> bool {
        self.unfinished.is_some() && result.violated().next().is_none()
    }

    fn comparison(&self, root: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        let cases = self.cases.iter();
        let listed = Vec::from_iter(cases.flat_map(|it| it.runs.iter().map(move |run| (it, run))));
        // Only a control may change the system's parameters.
        let mut settings = BTreeMap::new();
        move |index, run| {
            let (case, entry) = listed[index];
            let plan = Plan::read(&run.dir).map_err(|error| mismatch(error_text(error)))?;
            check_identity(self, case, entry, &plan, run)?;
            compare_status(&entry.status, run)?;
            check_excuse(self, &entry.status, root, &plan.system, run)?;
            let own = (plan.system, plan.system_params);
            let first = settings.entry(entry.is_control);
            match first.or_insert((&entry.dir, own.clone())) {
                (_, first) if *first == own => Ok(()),
                (first, _) => Err(mismatch(format!(
                    "its system has other settings than in {first}"
                ))),
            }
        }
    }

    fn check_pages(&self, evidence: &Evidence, _: Vec<PublishedRun>, verifier: &mut Verifier) {
        let dir = &evidence.dir;
        let has_pages = PAGES.iter().any(|it| dir.join(it).exists());
        let runs = match &evidence.unpacked {
            Some(_) if is_partial(self) => return verifier.report(SWEEP, mismatch(LONE_SHARD)),
            Some(root) => Runs::Archived(root.path()),
            // It was killed before it wrote any.
            None if self.unfinished.is_some() && !has_pages => return,
            None => Runs::Beside(dir),
        };
        let pages = store::pages(self, runs);
        // A sweep in progress saves its record more often than its pages.
        let may_lag = evidence.unpacked.is_none() && !self.agenda.runs.is_empty();
        if may_lag && pages != PAGES.map(|it| evidence.page(it)) {
            let why = "the sweep has not ended, and its pages may be older than its record: `--resume` and `schism publish` write current ones";
            return verifier.report(SWEEP, unconfirmed(why));
        }
        verifier.compare_pages(dir, pages);
    }
}

const LONE_SHARD: &str =
    "it is only one shard of a sweep: combine the shards with `schism merge`, and publish that";

/// A shard passes without the coverage that a whole sweep needs.
fn is_partial(sweep: &Sweep) -> bool {
    sweep.shard.is_some_and(|it| it.count() > 1)
}

/// Checks that a run is one of this cell and system.
fn check_identity(
    sweep: &Sweep,
    case: &Case,
    entry: &CaseRun,
    plan: &Plan,
    run: &Rechecked,
) -> Result<(), Failure> {
    if !plan.is_of(case, sweep) {
        let cell = describe_case(case);
        return Err(mismatch(format!("its plan is not that of {cell}")));
    }
    let system = &run.stored.system;
    // A run that failed early may have neither a version nor a history.
    let is_undecided = matches!(entry.status, Status::Undecided(_));
    let is_of_sweep = if entry.is_control {
        !sweep.control.is_empty()
    } else {
        system.name == sweep.system && (is_undecided || system.version == sweep.version)
    };
    if !is_of_sweep {
        return Err(mismatch(
            "its system is not that of the sweep or of its control",
        ));
    }
    let history = match &run.history {
        Ok(history) => history,
        Err(_) if is_undecided => return Ok(()),
        Err(missing) => return Err(unconfirmed(&missing.error)),
    };
    let has_fault = history.faults().len() > usize::from(case.kills_holder());
    if history.header.param_str("holder_key") != Some(&plan.workload_params.key)
        || entry.status.is_pass() && has_fault != case.aim.is_some()
    {
        return Err(mismatch(
            "its history does not have the key and the fault of its plan",
        ));
    }
    Ok(())
}

fn compare_status(recorded: &Status, run: &Rechecked) -> Result<(), Failure> {
    let label = recorded.label();
    // Of several violations, this selects the recorded one.
    let others = |fingerprint: &str| (fingerprint != label).then(String::new);
    let stored = Status::of(&run.stored, others);
    let now = Status::of(&run.now.run, others);
    for (status, origin) in [(&now, "rechecking gives"), (&stored, "its result says")] {
        if status.label() != label || discriminant(status) != discriminant(recorded) {
            let why = format!("it is recorded as {label}, but {origin} {}", status.label());
            return Err(mismatch(why));
        }
    }
    // A later release may word the recomputed summary differently.
    match (recorded, stored) {
        (Status::Violated(a), Status::Violated(b)) if a.summary != b.summary => {
            Err(mismatch("its summary differs from that of its result"))
        }
        _ => Ok(()),
    }
}

/// A run counts as documented only if the system's definition documents all its violations, and as
/// known only if each of them is known or documented.
fn check_excuse(
    sweep: &Sweep,
    recorded: &Status,
    root: &Path,
    system: &str,
    run: &Rechecked,
) -> Result<(), Failure> {
    let known = match recorded {
        Status::Violated(it) if it.documented.is_some() => &[],
        Status::Violated(it) if known_entry(&sweep.known, &it.fingerprint).is_some() => {
            &sweep.known[..]
        }
        _ => return Ok(()),
    };
    let own = || System::load(&system_copy(root, &run.dir, system)?).ok();
    let definition = systems::find(system).or_else(own);
    let result = &run.now.run;
    let faults = Vec::from_iter(result.faults.iter().map(|it| &*it.fault));
    let status = Status::beside_known(known, result, |it| {
        definition
            .as_ref()?
            .documented_behaviour(it, &faults, &result.system.params)
    });
    let worst = status.undocumented().map(|it| &it.fingerprint);
    match worst.filter(|it| known_entry(known, it).is_none()) {
        None => Ok(()),
        Some(it) if definition.is_none() => Err(unconfirmed(format!(
            "{it} is set aside, but the system {system}, which must document it, cannot be loaded"
        ))),
        Some(it) => Err(mismatch(format!(
            "{it} is set aside, but the system does not document it"
        ))),
    }
}
