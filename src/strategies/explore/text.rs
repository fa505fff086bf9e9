//! A search's results as text: for the terminal, and as a suite of its findings.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use report::published::document::FindingCard;
use report::{plural, printable};

use super::record::{Finding, Search, Stage};
use crate::runner::progress::display_path;
use crate::runner::repetition::Rate;

/// The terminal shows this many reasons for trials without a verdict.
const REASONS_SHOWN: usize = 3;

/// Describes a rate: `shown in 4 of 5 runs`.
pub(super) fn describe_rate(rate: Rate) -> String {
    let shown = format!(
        "shown in {} of {}",
        rate.hits,
        plural(rate.runs.into(), "run")
    );
    match (rate.runs, rate.undecided) {
        (0, 0) => "not measured".to_owned(),
        (0, undecided) => format!("no verdict in {}", plural(undecided.into(), "run")),
        (_, 0) => shown,
        (_, undecided) => format!("{shown}, and {undecided} more had no verdict"),
    }
}

/// Describes a related finding in one line.
pub(super) fn describe_related(related: &Finding) -> String {
    let needs = if related.is_minimized() {
        format!("needs {}", describe_needs(related))
    } else {
        "not minimized".to_owned()
    };
    let runs = plural(related.trials.len() as u64, "run");
    let name = &related.anomaly.fingerprint;
    format!("finding {}: {name} in {runs}; {needs}", related.number)
}

fn describe_needs(finding: &Finding) -> String {
    match Vec::from_iter(finding.evidence.features.iter().cloned()).join(", ") {
        none if none.is_empty() => "no fault and no varied setting".to_owned(),
        features => features,
    }
}

/// The facts about a finding, as pairs of label and text.
fn finding_facts<'f>(search: &Search, finding: &'f Finding) -> Vec<(&'f str, String)> {
    let evidence = &finding.evidence;
    let workloads = Vec::from_iter(finding.workloads.iter().cloned()).join(", ");
    let trials = plural(finding.trials.len() as u64, "run");
    let mut facts = vec![("found", format!("in {trials} of {workloads}"))];
    if let Some(of_sweep) = &finding.sweep_facts {
        facts = vec![("found", "by the sweep".to_owned())];
        facts.extend(
            of_sweep
                .iter()
                .map(|(label, fact)| (label.as_str(), fact.clone())),
        );
    }
    facts.extend(finding.known.clone().map(|issue| ("known", issue)));
    facts.extend(finding.set_aside.clone().map(|why| ("set aside", why)));
    if finding.stands_alone() {
        return facts;
    }
    let stage = match finding.stage {
        Stage::Found => "not fully minimized: to continue, use `--resume` and a longer `--within`",
        Stage::NotReproduced => "not minimized, because it did not reproduce",
        Stage::PartlyMinimized => "minimized until the time for one finding was up",
        Stage::Minimized => "minimized",
    };
    let plan = [evidence.size.as_str(), stage].join("; ");
    facts.push(("plan", plan.trim_start_matches("; ").to_owned()));
    if finding.is_minimized() {
        facts.push(("needs", describe_needs(finding)));
    }
    let trials = finding
        .trials
        .iter()
        .filter_map(|&number| search.trial(number));
    let scenarios = BTreeSet::from_iter(trials.flat_map(|trial| trial.scenarios.iter().cloned()));
    facts.extend(
        (!scenarios.is_empty()).then(|| ("scenarios", Vec::from_iter(scenarios).join(", "))),
    );
    let others = evidence
        .anomalies
        .iter()
        .map(|one| one.fingerprint.as_str());
    let others = others.filter(|other| *other != finding.anomaly.fingerprint);
    let others = Vec::from_iter(BTreeSet::from_iter(others)).join(", ");
    if !others.is_empty() {
        facts.push(("also shows", others));
    }
    facts.push(("repeated", describe_rate(evidence.rate)));
    if evidence.without_faults != Rate::default() {
        facts.push(("without faults", describe_rate(evidence.without_faults)));
    }
    if !search.control.is_empty() {
        let control = search.control.join(" ");
        let rate = describe_rate(evidence.control);
        facts.push(("control", format!("with {control}: {rate}")));
    }
    facts
}

/// `dir` is the search's directory as the reader would name it.
pub(super) fn finding_card(search: &Search, finding: &Finding, dir: &Path) -> FindingCard {
    let facts = finding_facts(search, finding).into_iter();
    let known = finding.known.as_ref().map(|_| "known");
    let run = finding.evidence.run.as_ref();
    FindingCard {
        number: finding.number,
        fingerprint: finding.anomaly.fingerprint.clone(),
        excuse: finding.set_aside.as_ref().map(|_| "set aside").or(known),
        summary: finding.evidence.summary.clone(),
        facts: facts
            .map(|(title, text)| (title.to_owned(), text))
            .collect(),
        report: run.map(|it| display_path(&dir.join(it).join("report.html"))),
        command: None,
        details: Vec::new(),
    }
}

/// The results for the terminal: the findings, what qualifies the verdict, and the verdict.
pub fn for_terminal(search: &Search, dir: &Path) -> String {
    let mut text = String::new();
    for finding in &search.causes() {
        let _ = write!(text, "\n{}", finding_card(search, finding, dir).as_text());
        for related in &finding.variants {
            let _ = writeln!(text, "  related {}", describe_related(related));
        }
        if finding.is_minimized() {
            text.push('\n');
            for line in finding.evidence.cell.lines() {
                let _ = writeln!(text, "    {line}");
            }
        }
    }
    text.push('\n');
    if !search.scenarios.is_empty() {
        let _ = writeln!(text, "{}", search.table_as_text());
    }
    if search
        .findings
        .iter()
        .any(|one| !one.evidence.cell.is_empty())
    {
        let suite = display_path(&dir.join("findings.toml"));
        let _ = writeln!(text, "To repeat the findings: schism run {suite}");
    }
    for figure in search.figures() {
        let _ = writeln!(text, "{figure}");
    }
    for group in search.undecided_reasons().iter().take(REASONS_SHOWN) {
        let trials = plural(group.count, "run");
        let _ = writeln!(text, "no verdict in {trials}, such as: {}", group.example);
    }
    for spot in search.blind_spots() {
        let _ = writeln!(text, "blind spot: {spot}");
    }
    let _ = writeln!(text, "{}", search.verdict().1);
    let _ = writeln!(text, "{}", display_path(&dir.join("index.html")));
    Vec::from_iter(text.lines().map(printable)).join("\n")
}

/// A suite with a cell for each finding; `None` if there is none.
pub(super) fn as_suite(search: &Search) -> Option<String> {
    let mut cells = String::new();
    let causes = search.causes();
    for finding in causes
        .iter()
        .flat_map(|it| [it].into_iter().chain(&it.variants))
    {
        let evidence = &finding.evidence;
        if evidence.cell.is_empty() {
            continue;
        }
        for line in evidence.summary.lines() {
            let _ = write!(cells, "\n# {}", printable(line));
        }
        // A relative path would be resolved from this file.
        let moved =
            (search.system_dir.as_deref()).and_then(|dir| with_system_dir(&evidence.cell, dir));
        let _ = writeln!(
            cells,
            "\n{}",
            moved.as_ref().unwrap_or(&evidence.cell).trim_end()
        );
    }
    let name = toml::Value::from(format!("{}-findings", search.settings.system));
    (!cells.is_empty()).then(|| format!("name = {name}\n{cells}"))
}

/// The text of a cell with another directory for its system, and the same version.
fn with_system_dir(cell: &str, dir: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Suite {
        cell: [Cell; 1],
    }
    #[derive(serde::Deserialize)]
    struct Cell {
        system: toml::Spanned<String>,
    }
    let [Cell { system }] = toml::from_str::<Suite>(cell).ok()?.cell;
    let moved = match systems::software::split_version(system.get_ref()) {
        (_, Some(version)) if !dir.ends_with(&format!("@{version}")) => format!("{dir}@{version}"),
        _ => dir.to_owned(),
    };
    let mut cell = cell.to_owned();
    cell.replace_range(system.span(), &toml::Value::from(moved).to_string());
    Some(cell)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_directory_of_a_system_is_replaced() {
        let cell = |system: &str| {
            format!("[[cell]]\nabout = '''\nsystem = 1\n'''\nsystem = \"{system}\"\n")
        };
        for (from, to) in [("./db@2.1", "/a/db@2.1"), (".", "/a/db")] {
            assert_eq!(super::with_system_dir(&cell(from), "/a/db"), Some(cell(to)));
        }
    }
}
