//! The advice of an assessment that schism 0.5.0 stored: a change for each event, confirmed by the rule
//! of that release. `verify` renders its pages again, so nothing here may change.

use std::collections::BTreeSet;

use report::plural;
use report::published::document::{Block, Fact, file_link};

use super::record::{Assessment, EventResult, Targets, TriedChange};
use super::risks::{RUNS, Status, fingerprint};
use super::sample::Sample;
use super::wording::{describe_risks, evidence, fact};
use crate::definitions::configuration::Risk;

impl Targets {
    /// The risks of an event that no run with a change shows. There are none if the change brings a
    /// risk of its own, or more than one run has no verdict. Such a run counts neither for nor against it.
    fn removed_by(self, result: &EventResult, changed: &[Sample]) -> BTreeSet<Risk> {
        let Status::AtRisk(mut risks) = self.status(&result.event, &result.runs) else {
            return BTreeSet::new();
        };
        let left = BTreeSet::from_iter(
            changed
                .iter()
                .flat_map(|it| self.signs(&result.event, it).into_keys()),
        );
        let is_sound = left.is_subset(&risks)
            && self.count_measured(&result.event, changed) + 1 >= changed.len();
        risks.retain(|it| is_sound && !left.contains(it));
        risks
    }

    /// How many runs with a change confirm it: so many that the risk would have shown about three times.
    /// `None` unless it has shown twice without the change.
    fn runs_to_confirm(self, result: &EventResult, risk: Risk) -> Option<usize> {
        let hits = result
            .runs
            .iter()
            .filter(|it| self.shows(&result.event, it, risk))
            .count();
        (hits > 1).then(|| (RUNS * result.runs.len()).div_ceil(hits))
    }

    /// The risks whose removal by a change is confirmed.
    pub(super) fn confirmed(self, result: &EventResult, change: &TriedChange) -> BTreeSet<Risk> {
        let mut risks = self.removed_by(result, &change.runs);
        risks.retain(|&it| {
            self.runs_to_confirm(result, it)
                .is_some_and(|runs| self.count_measured(&result.event, &change.runs) >= runs)
        });
        risks
    }
}

/// The confirmed changes that no other surpasses, or else the last one that helped in its runs.
fn advised<'a>(all: &Assessment, result: &'a EventResult) -> Vec<&'a TriedChange> {
    let tried = || result.changes.iter().flatten();
    let is_best = |change: &&TriedChange| {
        let own = all.targets.confirmed(result, change);
        let mut others = tried().map(|it| all.targets.confirmed(result, it));
        !own.is_empty() && !others.any(|it| it != own && it.is_superset(&own))
    };
    let confirmed = Vec::from_iter(tried().filter(is_best));
    let last = tried()
        .next_back()
        .filter(|it| confirmed.is_empty() && !all.targets.removed_by(result, &it.runs).is_empty());
    confirmed.into_iter().chain(last).collect()
}

fn describe_change(all: &Assessment, result: &EventResult, change: &TriedChange) -> String {
    let is_confirmed = !all.targets.confirmed(result, change).is_empty();
    format!(
        "{} ({}confirmed)",
        change.advice.about,
        if is_confirmed { "" } else { "not " }
    )
}

/// The column `change` of an event that is at risk.
pub fn change_of(all: &Assessment, result: &EventResult) -> String {
    let advised = advised(all, result);
    if advised.is_empty() && result.changes.is_some() {
        return "no setting was found".to_owned();
    }
    let texts = advised.iter().map(|it| describe_change(all, result, it));
    Vec::from_iter(texts).join("; ")
}

/// The diff of each change, and a link to one of its runs.
pub fn blocks_of_changes(all: &Assessment, result: &EventResult) -> Vec<Block> {
    let advised = advised(all, result);
    let mut blocks = Vec::new();
    for change in advised.iter().filter(|it| !it.advice.diff.is_empty()) {
        blocks.push(Block::Code(change.advice.diff.clone()));
    }
    for change in advised.iter().filter(|_| !all.is_published) {
        if let Some(run) = change.runs.last() {
            let link = file_link("A run with the change", &format!("{}/report.html", run.dir));
            blocks.push(Block::Text(vec![link]));
        }
    }
    blocks
}

pub fn facts_of_risk(all: &Assessment, result: &EventResult) -> Vec<Fact> {
    let mut facts = Vec::new();
    for risk in all.risks(result) {
        let hits = result
            .runs
            .iter()
            .filter(|it| all.targets.shows(&result.event, it, risk))
            .count();
        let runs = plural(result.runs.len() as u64, "run");
        facts.push(fact(
            "seen",
            format!("{} in {hits} of {runs}", fingerprint(&result.event, risk)),
        ));
    }
    facts.extend(
        evidence(all, result)
            .filter(|it| it.outcome != policy::Outcome::Passed)
            .map(|it| it.failed_start.as_ref().unwrap_or(&it.sentence))
            .map(|it| fact("run", it.lines().next().unwrap_or_default())),
    );
    facts.extend(all.known_entry(result).map(|it| fact("known", &it.issue)));
    let advised = advised(all, result);
    for change in &advised {
        let left = &all.risks(result) - &all.targets.removed_by(result, &change.runs);
        let runs = plural(
            all.targets.count_measured(&result.event, &change.runs) as u64,
            "run",
        );
        facts.push(fact("change", describe_change(all, result, change)));
        facts.extend(change.advice.places.iter().map(|it| fact("where", it)));
        facts.push(fact(
            "with it",
            if left.is_empty() {
                format!("no risk in {runs}")
            } else {
                format!(
                    "in {runs}, only this remains: {}",
                    describe_risks(all, &left)
                )
            },
        ));
        facts.push(fact("cost", &change.advice.cost));
    }
    if advised.is_empty() {
        facts.extend(
            result
                .changes
                .iter()
                .flatten()
                .map(|it| fact("tried", &it.advice.about)),
        );
        if result.changes.is_some() && all.risks(result).contains(&Risk::Violation) {
            facts.push(fact(
                "next",
                "this may be a bug of the server: try a newer one with `--server-version`",
            ));
        }
    }
    facts
}
