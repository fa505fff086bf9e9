//! What the terminal and the pages say about a sweep, as plain text.

use std::collections::{BTreeMap, BTreeSet};

use records::result::Exit;
use report::plural;
use report::published::document::Fact;

use crate::runner::progress::format_minutes;
use crate::strategies::sweep::findings::{Control, Finding};
use crate::strategies::sweep::record::{Case, Status, Sweep};
use crate::strategies::sweep::table::describe_case;

/// This many undecided cases are listed with their reasons.
const UNDECIDED_SHOWN: usize = 5;

pub fn count(number: usize, noun: &str) -> String {
    plural(number as u64, noun)
}

pub fn headline(exit: Exit) -> &'static str {
    match exit {
        Exit::Violation => "VIOLATION",
        Exit::Passed => "passed",
        Exit::Harness => "incomplete",
        _ => "inconclusive",
    }
}

/// The numbers of findings and cells, and whether they are those of one shard.
pub fn totals(sweep: &Sweep) -> String {
    let word = |cell: &Case| match cell.entry().map(|it| &it.status) {
        Some(Status::Passed | Status::LeaseLimit) => (0, "passed"),
        Some(Status::Violated(it)) if it.documented.is_none() => (1, "violated"),
        Some(Status::Violated(_)) => (2, "documented"),
        Some(Status::NotReached) => (3, "not reached"),
        Some(Status::Undecided(_)) => (4, "undecided"),
        None => (5, "not run"),
    };
    let mut ranked = Vec::from_iter(sweep.cases.iter().map(word));
    ranked.sort_unstable();
    let mut cells = count(sweep.cases.len(), "cell");
    for same in ranked.chunk_by(PartialEq::eq) {
        cells += &format!(", {} {}", same.len(), same[0].1);
    }
    let all = sweep.findings();
    let new = all.iter().filter(|it| it.known.is_none()).count();
    let findings = match all.len() - new {
        0 => count(new, "finding"),
        known => format!("{} and {known} known", count(new, "new finding")),
    };
    let time = format_minutes(sweep.duration_ms);
    let shard = sweep.shard.filter(|it| it.count() > 1);
    let shard = shard.map(|it| format!(" This is only shard {it}; `schism merge` decides."));
    format!("{findings} in {time}; {cells}.") + &shard.unwrap_or_default()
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
    let shown = format!("in {}, and {repeated}", count(cases.len(), "cell"));
    let mut facts = vec![("cell", describe_case(cases[0])), ("shown", shown)];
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
    let passed = format!("{passed} of {} passed", count(controls.len(), "cell"));
    facts.extend(control(sweep, finding).map(|it| ("control", format!("{it}; {passed}"))));
    facts
}

/// What was set aside, left out or undecided, as pairs of label and text.
pub fn remarks(sweep: &Sweep) -> Vec<Fact> {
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
    let mut remarks = Vec::new();
    for ((fingerprint, about), cells) in documented {
        let cells = count(cells.len(), "cell");
        let remark = format!("{fingerprint} in {cells} is documented: {about}");
        remarks.push(("set aside", remark));
    }
    let limits = sweep.count_entries(|it| *it == Status::LeaseLimit);
    if limits > 0 {
        let cells = count(limits, "cell");
        let remark = format!("{cells} passed with an overlap of holders that every lease allows");
        remarks.push(("set aside", remark));
    }
    remarks.extend(sweep.left_out.iter().map(|it| ("left out", it.clone())));
    let undecided = sweep.cases.iter().filter_map(|case| {
        let run = case.entry()?;
        let Status::Undecided(why) = &run.status else {
            return None;
        };
        Some(format!("{} ({}): {why}", describe_case(case), run.dir))
    });
    remarks.extend(undecided.take(UNDECIDED_SHOWN).map(|it| ("undecided", it)));
    Vec::from_iter(
        remarks
            .into_iter()
            .map(|(title, text)| (title.to_owned(), text)),
    )
}
