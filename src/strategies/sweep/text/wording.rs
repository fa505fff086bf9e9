//! What the terminal and the pages say about a sweep, as plain text.

use std::collections::{BTreeMap, BTreeSet};

use report::plural;
use report::result::Exit;

use crate::runner::progress::format_minutes;
use crate::strategies::sweep::findings::{Control, Finding};
use crate::strategies::sweep::record::{Status, Sweep};
use crate::strategies::sweep::table::describe_case;

/// Ends every page, so that `schism verify` knows whether to expect its own wording.
pub const WRITTEN_BY: &str = concat!("Written by schism ", env!("CARGO_PKG_VERSION"), ".");

/// This many undecided cases are listed with their reasons.
const UNDECIDED_SHOWN: usize = 5;

pub fn count(number: usize, noun: &str) -> String {
    plural(number as u64, noun)
}

pub fn headline(exit: Exit) -> &'static str {
    match exit {
        Exit::Violation => "VIOLATION",
        Exit::Passed => "passed",
        _ => "inconclusive",
    }
}

/// The numbers of findings and cases in one sentence.
pub fn totals(sweep: &Sweep) -> String {
    let parts = [
        (sweep.count_entries(Status::is_pass), "passed"),
        (
            sweep.count_entries(|it| it.undocumented().is_some()),
            "violated",
        ),
        (
            sweep.count_entries(|it| matches!(it, Status::Violated(it) if it.documented.is_some())),
            "documented",
        ),
        (
            sweep.count_entries(|it| *it == Status::NotReached),
            "not reached",
        ),
        (
            sweep.count_entries(|it| matches!(it, Status::Undecided(_))),
            "undecided",
        ),
        (sweep.cases.len() - sweep.count_entries(|_| true), "not run"),
    ];
    let parts = parts
        .iter()
        .filter(|it| it.0 > 0)
        .map(|(number, what)| format!(", {number} {what}"));
    let findings = count(sweep.findings().len(), "finding");
    let cases = count(sweep.cases.len(), "case");
    format!(
        "{findings} in {}; {cases}{}.",
        format_minutes(sweep.duration_ms),
        String::from_iter(parts)
    )
}

pub fn settings(sweep: &Sweep) -> String {
    let command = format!("schism sweep {} {}", sweep.system, sweep.options.join(" "));
    let lease = params::format_ns(sweep.ttl_ms.saturating_mul(1_000_000));
    format!(
        "{}; lease {lease}, started {}.",
        command.trim_end(),
        sweep.started.format("%Y-%m-%d %H:%M UTC")
    )
}

/// What the control did to a finding; `None` if the sweep has no control.
pub fn control(sweep: &Sweep, finding: &Finding<'_>) -> Option<String> {
    let effect = match finding.control {
        _ if sweep.control.is_empty() => return None,
        None => "did not run".to_owned(),
        Some(Control::Removed) => "removes it".to_owned(),
        Some(Control::Kept) => "does not remove it".to_owned(),
        Some(Control::Other(fingerprint)) => format!("shows {fingerprint} instead"),
        Some(Control::Undecided) => "is undecided".to_owned(),
    };
    Some(format!("{} {effect}", sweep.control.join(" ")))
}

/// The facts about a finding, as pairs of label and text.
pub fn facts(sweep: &Sweep, finding: &Finding<'_>) -> Vec<(&'static str, String)> {
    let cases = Vec::from_iter(finding.cases.iter().map(|&it| &sweep.cases[it]));
    let repeated = match finding.repetitions {
        0 => "not repeated".to_owned(),
        all => format!("in {} of {}", finding.repeated, count(all, "repetition")),
    };
    let mut facts = vec![
        ("case", describe_case(cases[0])),
        (
            "shown",
            format!("in {}, and {repeated}", count(cases.len(), "case")),
        ),
    ];
    facts.extend(finding.known.map(|it| ("known", it.issue.clone())));
    let variants = BTreeSet::from_iter(cases.iter().map(|it| &*it.variant));
    if variants.len() > 1 {
        facts.push(("variants", Vec::from_iter(variants).join(", ")));
    }
    let others = finding
        .fingerprints
        .iter()
        .filter(|&&it| it != finding.violated.fingerprint);
    facts.extend(others.map(|&it| ("also shows", it.to_owned())));
    let controls = Vec::from_iter(cases.iter().filter_map(|it| it.control_entry()));
    let passed = controls.iter().filter(|it| it.status.is_pass()).count();
    facts.extend(control(sweep, finding).map(|it| {
        (
            "control",
            format!("{it}; {passed} of {} passed", count(controls.len(), "case")),
        )
    }));
    facts
}

/// What was set aside, left out or undecided, as pairs of label and text.
pub fn remarks(sweep: &Sweep) -> Vec<(&'static str, String)> {
    let mut documented: BTreeMap<_, BTreeSet<usize>> = BTreeMap::new();
    for (index, case) in sweep.cases.iter().enumerate() {
        for run in case.own_runs() {
            if let Status::Violated(violated) = &run.status
                && let Some(about) = &violated.documented
            {
                documented
                    .entry((&violated.fingerprint, about))
                    .or_default()
                    .insert(index);
            }
        }
    }
    let mut remarks = Vec::from_iter(documented.iter().map(|((fingerprint, about), cases)| {
        (
            "set aside",
            format!(
                "{fingerprint} in {} is documented: {about}",
                count(cases.len(), "case")
            ),
        )
    }));
    let limits = sweep.count_entries(|it| *it == Status::LeaseLimit);
    if limits > 0 {
        remarks.push((
            "set aside",
            format!(
                "{} passed with an overlap of holders that every lease allows",
                count(limits, "case")
            ),
        ));
    }
    remarks.extend(sweep.left_out.iter().map(|it| ("left out", it.clone())));
    let undecided = sweep.cases.iter().filter_map(|case| {
        let run = case.entry()?;
        let Status::Undecided(why) = &run.status else {
            return None;
        };
        Some((
            "undecided",
            format!("{} ({}): {why}", describe_case(case), run.dir),
        ))
    });
    remarks.extend(undecided.take(UNDECIDED_SHOWN));
    remarks
}
