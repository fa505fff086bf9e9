//! Groups the violations of a sweep into findings, as a pure function of its record.

pub mod outcome;
#[cfg(test)]
pub mod tests;

use std::collections::{BTreeMap, BTreeSet};

use records::result::Known;

use super::record::{Case, CaseRun, Status, Sweep, Violated};
use super::status::{known_entry, precedence};

const ORPHANED_LOCK: &str = "lease-stuck:orphaned-lock";
/// A lock that a healthy holder loses has two holders as soon as a rival takes it.
const ONE_CAUSE: [&str; 2] = ["mutual-exclusion:two-holders", "lease-early:healthy-holder"];

/// The violations that probably have one cause.
#[derive(Debug)]
pub struct Finding<'a> {
    pub number: usize,
    pub violated: &'a Violated,
    /// The best evidence: the last run of the first case that showed it.
    pub run: &'a CaseRun,
    /// Indices into [`Sweep::cases`], best first.
    pub cases: Vec<usize>,
    pub fingerprints: BTreeSet<&'a str>,
    /// The runs of its cases after the one that first showed it.
    pub repetitions: usize,
    /// How many of those showed it too.
    pub repeated: usize,
    /// `None` if none of its cases ran with the control.
    pub control: Option<Control<'a>>,
    /// Its entry of `--known`, if all its fingerprints have one.
    pub known: Option<&'a Known>,
}

/// What the control did to a finding. Of several cases, the first variant here outranks the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Control<'a> {
    Kept,
    /// It shows the violation with this fingerprint instead.
    Other(&'a str),
    Undecided,
    Removed,
}

/// One run with an undocumented violation.
#[derive(Clone, Copy)]
struct Hit<'a> {
    index: usize,
    case: &'a Case,
    /// The position among the case's own runs.
    position: usize,
    run: &'a CaseRun,
    violated: &'a Violated,
}

impl<'a> Hit<'a> {
    /// The fingerprint, and whether a lock was orphaned while the client let go of it. Libraries
    /// take a lock and let go of it in different code.
    fn symptom(&self) -> (&'a str, bool) {
        let is_letting_go = self.case.script == "gives-up"
            || self
                .case
                .aim
                .as_ref()
                .is_some_and(|it| it.step.step == "release");
        let fingerprint = &self.violated.fingerprint;
        (fingerprint, fingerprint == ORPHANED_LOCK && is_letting_go)
    }

    fn shares_cause(&self, other: &Hit<'a>) -> bool {
        let place = |hit: &Hit<'a>| (&hit.case.variant, hit.case.aim.as_ref().map(|it| &it.step));
        [self, other]
            .iter()
            .all(|it| ONE_CAUSE.contains(&it.symptom().0))
            && place(self) == place(other)
    }
}

impl Sweep {
    /// The findings, with the gravest first. Controls and documented violations cause none.
    pub fn findings(&self) -> Vec<Finding<'_>> {
        let mut hits = Vec::new();
        for (index, case) in self.cases.iter().enumerate() {
            for (position, run) in case.own_runs().enumerate() {
                hits.extend(run.status.undocumented().map(|violated| Hit {
                    index,
                    case,
                    position,
                    run,
                    violated,
                }));
            }
        }
        let of_default = hits.iter().filter(|it| self.is_default(it.case));
        let of_default = BTreeSet::from_iter(of_default.map(Hit::symptom));
        let mut by_symptom: BTreeMap<_, Vec<Hit<'_>>> = BTreeMap::new();
        for hit in hits {
            let variant = (!of_default.contains(&hit.symptom())).then_some(&hit.case.variant);
            by_symptom
                .entry((variant, hit.symptom()))
                .or_default()
                .push(hit);
        }
        let mut groups: Vec<Vec<Hit<'_>>> = Vec::new();
        for mut group in by_symptom.into_values() {
            let related = groups.extract_if(.., |other| {
                other
                    .iter()
                    .any(|a| group.iter().any(|b| a.shares_cause(b)))
            });
            let related = Vec::from_iter(related.flatten());
            group.extend(related);
            groups.push(group);
        }
        let mut findings = Vec::from_iter(groups.into_iter().map(|it| self.finding_of(it)));
        findings.sort_by_key(|it| precedence(&it.violated.fingerprint));
        for (number, finding) in (1..).zip(&mut findings) {
            finding.number = number;
        }
        findings
    }

    fn is_default(&self, case: &Case) -> bool {
        case.variant.is_empty() || self.variants.first() == Some(&case.variant)
    }

    fn finding_of<'a>(&'a self, mut hits: Vec<Hit<'a>>) -> Finding<'a> {
        hits.sort_by_key(|it| (it.index, it.position));
        let repetitions = |own: &[Hit<'_>]| own[0].case.own_runs().count() - own[0].position - 1;
        let mut cases = Vec::from_iter(hits.chunk_by(|a, b| a.index == b.index));
        cases.sort_by_key(|own| {
            let last = own[own.len() - 1];
            let misses = repetitions(own) + 1 - own.len();
            let gravity = precedence(&last.violated.fingerprint);
            (
                own.len() == 1,
                misses,
                !self.is_default(last.case),
                gravity,
                last.case.aim.is_some(),
            )
        });
        let fingerprints = BTreeSet::from_iter(hits.iter().map(|it| it.symptom().0));
        let best = cases[0][cases[0].len() - 1];
        let is_known = fingerprints
            .iter()
            .all(|it| known_entry(&self.known, it).is_some());
        Finding {
            known: known_entry(&self.known, &best.violated.fingerprint).filter(|_| is_known),
            number: 0,
            violated: best.violated,
            run: best.run,
            cases: cases.iter().map(|own| own[0].index).collect(),
            repetitions: cases.iter().map(|own| repetitions(own)).sum(),
            repeated: hits.len() - cases.len(),
            control: cases
                .iter()
                .filter_map(|own| control_of(own[0].case, &fingerprints))
                .min(),
            fingerprints,
        }
    }
}

fn control_of<'a>(case: &'a Case, fingerprints: &BTreeSet<&str>) -> Option<Control<'a>> {
    let is_kept = case
        .runs
        .iter()
        .any(|it| it.is_control && fingerprints.contains(it.status.label()));
    Some(match &case.control_entry()?.status {
        _ if is_kept => Control::Kept,
        Status::Violated(other) => Control::Other(&other.fingerprint),
        Status::NotReached | Status::Undecided(_) => Control::Undecided,
        Status::Passed | Status::LeaseLimit => Control::Removed,
    })
}
