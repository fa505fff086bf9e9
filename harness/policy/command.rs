//! Checks that a cell's command met the cluster during the faults, and ran all its tests after them.

use std::collections::BTreeMap;

use checkers::{EXECUTE, Execution};
use history::{History, Op, Outcome, RecordedFault};

use crate::evidence::Evidence;

/// The longest pause between two executions, in which a brief fault may fall.
const PAUSE_NS: u64 = 200_000_000;
const NAMED_MAX: usize = 3;
const REMEDY: &str = "connect to `$SCHISM_ENDPOINTS`, and turn off any cache of test results";

pub(crate) fn unmet_obligations(evidence: &Evidence<'_>) -> Vec<String> {
    let all = executions(evidence.history);
    let Some((_, last)) = all.last() else {
        return Vec::new();
    };
    let mut unmet = Vec::new();
    let missing = never_run(all.iter().map(|it| &it.1).filter(|it| it.is_final));
    unmet.extend(missing.map(|names| {
        format!("tests that passed without faults were skipped after recovery ({names}): see artifacts/final")
    }));
    let is_silent = |it: &(Op<'_>, Execution)| it.1.packets == Some(0);
    let untested = evidence.obligations.faults.iter().find(|fault| {
        let held = evidence.occurrences(fault).filter(|it| it.held());
        let mut during = held.flat_map(|it| during(&all, it)).peekable();
        !evidence.optional.contains(&fault.id) && during.peek().is_some() && during.all(is_silent)
    });
    let when = match untested {
        _ if all.iter().all(is_silent) => Some(String::new()),
        Some(fault) => Some(format!(" during fault {} ({})", fault.id, fault.label)),
        None => (last.packets == Some(0)).then(|| " after recovery".to_owned()),
    };
    unmet.extend(
        when.map(|when| format!("the command sent nothing to the cluster{when}: {REMEDY}")),
    );
    let reports = last.unmatched.iter().filter(|it| is_report(it));
    unmet.extend(reports.map(|it| format!("{}: correct or remove it", describe_unmatched(it))));
    // The checker reports this itself, unless another execution failed.
    let with = |outcome| all.iter().find(|it| it.0.outcome() == outcome);
    unmet.extend(
        with(Outcome::Fail)
            .and(with(Outcome::Info))
            .map(|(op, it)| {
                format!(
                    "execution {} has no result: {}",
                    it.number,
                    op.error().unwrap_or_default()
                )
            }),
    );
    unmet
}

pub(crate) fn blind_spots(evidence: &Evidence<'_>) -> Vec<String> {
    let all = executions(evidence.history);
    let Some((_, last)) = all.last() else {
        return Vec::new();
    };
    let others = last.unmatched.iter().filter(|it| !is_report(it));
    let mut spots = Vec::from_iter(others.map(|it| describe_unmatched(it)));
    let faulty = evidence.faults.iter().flat_map(|fault| during(&all, fault));
    let skipped = never_run(faulty.map(|it| &it.1));
    spots.extend(
        skipped.map(|names| format!("some tests were skipped during every fault ({names})")),
    );
    if last.packets.is_none() {
        spots.push("this backend cannot tell whether the command reached the cluster".to_owned());
    }
    spots
}

fn executions(history: &History) -> Vec<(Op<'_>, Execution)> {
    let ops = BTreeMap::from_iter(
        history
            .ops_of(&[EXECUTE])
            .map(|op| (op.input().as_u64(), op)),
    );
    let all = Execution::all(history).into_iter();
    all.filter_map(|it| Some((*ops.get(&Some(it.number))?, it)))
        .collect()
}

/// The executions that lay wholly within a fault, or else those that overlapped it.
fn during<'a, 'h>(
    all: &'a [(Op<'h>, Execution)],
    fault: &RecordedFault<'_>,
) -> Vec<&'a (Op<'h>, Execution)> {
    let (from, to) = (fault.begin_time(), fault.end_time());
    let end = |op: Op<'_>| op.completion.map_or(u64::MAX, |event| event.time());
    let overlaps = |op: Op<'_>| op.start() <= to.saturating_add(PAUSE_NS) && end(op) >= from;
    let (within, others): (Vec<_>, _) = (all.iter().filter(|it| overlaps(it.0)))
        .partition(|it| from <= it.0.start() && end(it.0) <= to);
    if within.is_empty() { others } else { within }
}

/// Names the tests that are missing from every one of these executions.
fn never_run<'a>(mut executions: impl Iterator<Item = &'a Execution>) -> Option<String> {
    let mut names = executions.next()?.missing.clone();
    executions.for_each(|it| names.retain(|name| it.missing.contains(name)));
    if names.len() > NAMED_MAX {
        let more = names.split_off(NAMED_MAX).len();
        names.push(format!("{more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

fn is_report(pattern: &str) -> bool {
    pattern.ends_with(".xml")
}

fn describe_unmatched(pattern: &str) -> String {
    format!("no execution wrote a file that matches the artifact pattern `{pattern}`")
}
