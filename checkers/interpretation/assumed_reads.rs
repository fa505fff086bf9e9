//! The further reads of a user's register workload, such as `peek`. They are checked like `read`,
//! although they may be meant to return something else, or to be stale.

use history::{History, Op, Outcome};
use rustc_hash::FxHashSet;
use verdict::params::READS;

use crate::CheckResult;
use crate::ident::Ident;
use analysis::fields::param_names;

/// The header parameter that lists those of `reads` which the user did not name.
pub const ASSUMED_READS: &str = "assumed_reads";

/// Makes a violation `unknown` if it rests on an assumed read, unless that function returned written
/// values until the first fault and invented one later. `check` is the checker that found it.
pub(crate) fn recheck(
    history: &History,
    found: CheckResult,
    check: impl Fn(&History) -> CheckResult,
) -> CheckResult {
    let assumed = param_names(&history.header, ASSUMED_READS);
    if assumed.is_empty() || assumed.iter().any(|f| invents_values(history, f)) {
        return found;
    }
    let mut without = history.clone();
    without.header.params.remove(READS.name);
    let rest = check(&without);
    if rest.counterexample.is_some() {
        return rest;
    }
    found.open(format!(
        "the history is linearizable without `{}`: list the functions that must return the current \
         value in `checker-params`, as in `reads = {assumed:?}` or `reads = []`",
        assumed.join("` and `")
    ))
}

fn invents_values(history: &History, f: &str) -> bool {
    let writes = history.ops_of(&["write", "cas"]);
    let written = writes
        .filter(|op| op.outcome() != Outcome::Fail)
        .filter_map(|op| {
            let value = match op.f() {
                "cas" => op.input().as_list()?.nth(1)?,
                _ => op.input(),
            };
            Some((op.key_id(), Ident::of(value)))
        });
    let written: FxHashSet<_> = written.collect();
    let is_written = |op: &Op<'_>| {
        op.output()
            .is_some_and(|it| written.contains(&(op.key_id(), Ident::of(it))))
    };
    let fault_ns = history
        .faults()
        .first()
        .map_or(0, |fault| fault.begin_time());
    let reads = history
        .ops()
        .filter(|op| op.f() == f && op.output().is_some_and(|it| !it.is_null()));
    let (before, after): (Vec<_>, Vec<_>) = reads.partition(|op| op.end() < Some(fault_ns));
    !before.is_empty() && before.iter().all(is_written) && !after.iter().all(is_written)
}
