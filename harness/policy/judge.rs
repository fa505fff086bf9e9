//! Combines checker results, obligations, harness failures and `expect` into one outcome.

use checkers::{BlindSpot, CheckResult, Reason, Verdict};
use chrono::NaiveDate;
use history::{History, WorkloadPart};

use crate::evidence::Evidence;
use crate::workloads::{describe_each, describe_low_coverage, describe_unread_keys};
use crate::{
    Expect, Known, Outcome, Property, Stage, command, faults, member_reads, progress, recovery,
    scenario,
};

/// The header parameter that is `true` when the cell lists no `asserts` of its own.
pub const ASSERTS_ALL: &str = "asserts_all";

/// The inputs to a run's verdict, other than the history and the checker results.
#[derive(Debug, Clone, Copy, Default)]
pub struct RunStatus<'a> {
    /// The result of each harness stage, such as setup and teardown.
    pub harness: &'a [Stage],
    /// Whether a signal or the suite's deadline ended the run.
    pub interrupted: bool,
    /// The expected verdict, from the cell's `expect` key.
    pub expect: Option<&'a Expect>,
    /// The tolerated violations, from the cell's `known` key.
    pub known: &'a [Known],
    /// The date of the run, which determines whether a known violation has expired.
    pub day: NaiveDate,
}

/// The verdict on a run.
#[derive(Debug, Clone)]
pub struct Judgement {
    /// The results of all checkers except `coverage`, with known violations marked.
    pub properties: Vec<Property>,
    /// The result of `coverage`; unknown, with the reasons, if an obligation is unmet.
    pub coverage: CheckResult,
    /// The stages of the harness, including any harness failure that the history shows.
    pub harness: Vec<Stage>,
    /// The overall outcome of the run.
    pub outcome: Outcome,
    /// Whether `expect` was met; `None` without `expect`, or if that is undecided.
    pub as_expected: Option<bool>,
}

/// Judges a run. Without a `history`, only the given properties count and no obligation applies.
pub fn judge(
    history: Option<&History>,
    mut properties: Vec<Property>,
    run: &RunStatus<'_>,
) -> Judgement {
    Known::mark(&mut properties, run.known, run.day);
    let at = properties
        .iter()
        .position(|property| property.name == "coverage");
    let coverage_property = at.map(|at| properties.remove(at));
    let coverage = coverage_property
        .as_ref()
        .map(|property| property.checked.clone());
    let mut coverage = coverage.unwrap_or_else(CheckResult::valid);
    coverage
        .warnings
        .extend(properties.iter().filter_map(coarse_fingerprint_warning));
    let expired = run.known.iter().filter(|known| known.expires < run.day);
    let is_due = |known: &&Known| properties.iter().any(|p| p.is_red() && known.covers(p));
    coverage
        .warnings
        .extend(expired.filter(is_due).map(|known| {
            format!(
                "the known violation {} expired on {}",
                known.fingerprint, known.expires
            )
        }));
    let mut harness = run.harness.to_vec();
    if let Some(history) = history {
        let evidence = Evidence::read(history).unwrap_or_else(|error| {
            let reason = format!("the recorded obligations are malformed: {error}");
            mark_coverage_insufficient(&mut coverage, vec![reason]);
            None
        });
        waive_inapplicable_assertions(history, evidence.as_ref(), &mut properties, &mut coverage);
        if let Some(evidence) = &evidence {
            coverage
                .notes
                .extend(faults::notes_on_short_faults(evidence));
            coverage.blind_spots.extend(faults::blind_spots(evidence));
            let blind_spots = describe_each(history, |own| {
                [
                    member_reads::blind_spots(own.history),
                    progress::describe_faults_without_requests(own),
                ]
                .concat()
            });
            let blind_spots = blind_spots
                .into_iter()
                .chain(command::blind_spots(evidence))
                .chain(crate::observed::blind_spot(evidence));
            coverage = blind_spots.fold(coverage, CheckResult::blind_spot);
            let mut unmet = unmet_obligations(evidence, &properties);
            if unmet.is_empty()
                && coverage.verdict == Verdict::Valid
                && !properties.iter().any(Property::is_red)
            {
                unmet = unmet_by_one_workload(history);
            }
            mark_coverage_insufficient(&mut coverage, unmet);
        }
        if !properties.iter().any(Property::is_red) {
            mark_coverage_insufficient(&mut coverage, unenforced_bounds(history, &properties));
        }
        if harness.iter().all(|stage| stage.error.is_none()) {
            harness.extend(client_crashes_as_harness_failure(history, &properties));
        }
    }
    // A check of `coverage` alone may pass.
    let judged = if properties.is_empty() {
        coverage_property.as_slice()
    } else {
        &properties
    };
    let status = RunStatus {
        harness: &harness,
        ..*run
    };
    let (outcome, as_expected) = decide_outcome(judged, &coverage, &status);
    Judgement {
        properties,
        coverage,
        harness,
        outcome,
        as_expected,
    }
}

fn coarse_fingerprint_warning(property: &Property) -> Option<String> {
    let written = &property.known.as_ref()?.fingerprint;
    let precise = property.fingerprint.as_ref()?;
    (written != precise)
        .then(|| format!("the known fingerprint {written} also matches other bugs; use {precise}"))
}

fn has_default_asserts(history: &History) -> bool {
    history.header.params.get(ASSERTS_ALL) == Some(&true.into())
}

/// Stops asserting the optional properties that do not apply to the system, and records each as a
/// blind spot.
fn waive_inapplicable_assertions(
    history: &History,
    evidence: Option<&Evidence<'_>>,
    properties: &mut [Property],
    coverage: &mut CheckResult,
) {
    for property in properties.iter_mut().filter(|property| property.asserted) {
        let is_optional = match evidence {
            Some(evidence) => evidence.obligations.optional.contains(&property.name),
            None => has_default_asserts(history),
        };
        if is_optional && let Some(why) = property.not_applicable() {
            let what = BlindSpot::unchecked_property(&property.name, why);
            *coverage = coverage.clone().blind_spot(what);
            property.asserted = false;
        }
    }
}

/// Describes the bounds that the user set, that may not have held, and whose property decides nothing.
fn unenforced_bounds(history: &History, properties: &[Property]) -> Vec<String> {
    let describe = |(bound, name): (String, &str)| {
        let Some(property) = properties.iter().find(|it| it.name == name) else {
            return Some(format!(
                "`{bound}` was not checked: add `{name}` to the checkers"
            ));
        };
        // A checker that runs only with a limit may be given one just for its counts.
        let is_for_counts = checkers::declaration(name).is_some_and(|it| !it.limits.is_empty());
        match &property.checked.verdict {
            _ if property.asserted => None,
            Verdict::Unknown(why) => Some(format!(
                "`{bound}` is set, but `{name}` is undecided: {why}"
            )),
            Verdict::Invalid if !is_for_counts => Some(format!(
                "`{bound}` is set, and `{name}` is violated: add it to `asserts`, or remove the bound"
            )),
            _ => None,
        }
    };
    checkers::bounds::set_in(&history.header)
        .filter_map(describe)
        .collect()
}

fn unmet_obligations(evidence: &Evidence<'_>, properties: &[Property]) -> Vec<String> {
    let history = evidence.history;
    // A step that was not completed explains why later faults were missed.
    let mut unmet_obligations = Vec::from_iter(crate::phases::unmet_obligation(evidence.history));
    unmet_obligations.extend(faults::describe_missed_faults(evidence));
    // A violation proves that the run exercised the system enough.
    if !properties.iter().any(Property::is_red) {
        unmet_obligations.extend(faults::describe_ineffective_faults(evidence));
        unmet_obligations.extend(scenario::unmet_obligations(evidence));
        unmet_obligations.extend(progress::unmet_request_obligation(evidence));
        unmet_obligations.extend(describe_each(history, member_reads::unmet_obligations));
        unmet_obligations.extend(checkers::account::failover::describe_missing(history));
        unmet_obligations.extend(command::unmet_obligations(evidence));
    }
    // A crashed process cannot recover. Neither that nor a stuck server is reported twice.
    let is_down =
        |one: &&Property| ["crash", "server-recovery"].contains(&&*one.name) && one.is_violated();
    let down = Vec::from_iter(properties.iter().filter(is_down));
    if down.is_empty() {
        unmet_obligations.extend(crate::healing::describe_refused_heals(evidence));
        unmet_obligations.extend(recovery::unmet_obligations(evidence));
    } else if !down.iter().any(|one| one.is_red()) {
        unmet_obligations.extend(recovery::unmet_beside_known_failure(evidence));
    } else {
        return unmet_obligations;
    }
    let stalls =
        |own: &Evidence<'_>| Vec::from_iter(progress::describe_workload_stalls(own, properties));
    unmet_obligations.extend(describe_each(history, stalls));
    unmet_obligations
}

/// The obligations that one workload misses, although the run as a whole meets them.
fn unmet_by_one_workload(history: &History) -> Vec<String> {
    let has_several = !WorkloadPart::all_of(&history.header).is_empty();
    describe_each(history, |own| {
        let mut unmet = Vec::from_iter(describe_unread_keys(own));
        if has_several {
            unmet.extend(scenario::describe_missed_isolated_read(own));
            unmet.extend(progress::unmet_request_obligation(own));
            unmet.extend(describe_low_coverage(own));
        }
        unmet
    })
}

fn has_crash_violation(properties: &[Property]) -> bool {
    properties
        .iter()
        .any(|property| property.name == "crash" && property.is_violated())
}

fn mark_coverage_insufficient(coverage: &mut CheckResult, mut reasons: Vec<String>) {
    if reasons.is_empty() {
        return;
    }
    if let Verdict::Unknown(reason) = &coverage.verdict {
        reasons.push(reason.to_string());
    }
    coverage.verdict = Verdict::Unknown(Reason::Coverage(reasons.join("; ")));
}

/// Reports crashed client programs as a harness failure, unless the cell explicitly asserts
/// `crash`.
fn client_crashes_as_harness_failure(history: &History, properties: &[Property]) -> Option<Stage> {
    if has_crash_violation(properties) && !has_default_asserts(history) {
        return None;
    }
    let crashes = checkers::client_crashes(history);
    (!crashes.is_empty()).then(|| Stage {
        name: "clients".to_owned(),
        took_ms: 0,
        error: Some(crashes.join("; ")),
    })
}

fn decide_outcome(
    properties: &[Property],
    coverage: &CheckResult,
    run: &RunStatus<'_>,
) -> (Outcome, Option<bool>) {
    let mut outcome = Outcome::of(properties, coverage, run.harness);
    let mut as_expected = run
        .expect
        .and_then(|expect| expect.met(properties, coverage));
    // An expected violation does not mask a harness failure or an undecided result.
    if run
        .expect
        .is_some_and(|expect| !expect.has_unexpected_violation(properties))
    {
        if run.interrupted || run.harness.iter().any(|stage| stage.error.is_some()) {
            as_expected = None;
        }
        if as_expected.is_none() {
            outcome = Outcome::without_violation(properties, coverage, run.harness);
        }
    }
    if run.interrupted && outcome != Outcome::Violation {
        outcome = Outcome::Interrupted;
    }
    (outcome, as_expected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{property, violated_property};

    fn status_with_expectation(expect: &Expect) -> RunStatus<'_> {
        RunStatus {
            expect: Some(expect),
            ..RunStatus::default()
        }
    }

    fn decide_outcome_from_verdicts(
        expect: &str,
        verdicts: [Verdict; 2],
        coverage: Verdict,
    ) -> (Outcome, Option<bool>) {
        let checked = |verdict| CheckResult {
            verdict,
            ..CheckResult::valid()
        };
        let property = |(name, verdict): (&str, _)| property(name, checked(verdict));
        let names = ["stale-writes", "linearizable"];
        let properties: Vec<Property> = names.into_iter().zip(verdicts).map(property).collect();
        let expect = Expect::parse(expect, [].iter()).expect("an expectation");
        decide_outcome(
            &properties,
            &checked(coverage),
            &status_with_expectation(&expect),
        )
    }

    #[test]
    fn an_unknown_verdict_neither_meets_nor_contradicts_the_expectation() {
        use Outcome::{Inconclusive, Passed, Violation};
        use Verdict::{Invalid, Valid};
        let unknown = || Verdict::Unknown(Reason::Budget(String::new()));
        let control = "invalid:stale-writes";
        for (expect, verdicts, coverage, wanted) in [
            ("valid", [Valid, Valid], Valid, (Passed, Some(true))),
            ("valid", [Valid, unknown()], Valid, (Inconclusive, None)),
            ("valid", [Valid, Valid], unknown(), (Inconclusive, None)),
            (
                "valid",
                [Invalid, unknown()],
                unknown(),
                (Violation, Some(false)),
            ),
            (control, [Invalid, Valid], Valid, (Violation, Some(true))),
            (control, [Invalid, unknown()], Valid, (Inconclusive, None)),
            (control, [Invalid, Valid], unknown(), (Inconclusive, None)),
            (control, [unknown(), Valid], Valid, (Inconclusive, None)),
            (control, [Valid, Valid], unknown(), (Inconclusive, None)),
            (control, [Valid, Valid], Valid, (Passed, Some(false))),
            (
                control,
                [Valid, unknown()],
                Valid,
                (Inconclusive, Some(false)),
            ),
            (
                control,
                [Invalid, Invalid],
                unknown(),
                (Violation, Some(false)),
            ),
        ] {
            let case = format!("{expect}: {verdicts:?}, coverage {coverage:?}");
            assert_eq!(
                decide_outcome_from_verdicts(expect, verdicts, coverage),
                wanted,
                "{case}"
            );
        }
        // Nothing was asserted.
        let nothing = decide_outcome(
            &[],
            &CheckResult::valid(),
            &status_with_expectation(&Expect::Valid),
        );
        assert_eq!(nothing, (Inconclusive, None));
    }

    #[test]
    fn a_bound_prevents_a_pass_unless_its_property_held() {
        let mut header = history::Header::new("register", &[]);
        checkers::bounds::record(&mut header, [&"outage_bound_ms".to_owned()]);
        let history = history::HistoryBuilder::new(header).finish();
        let outcome = |checked: Option<CheckResult>| {
            let mut properties = vec![property("crash", CheckResult::valid())];
            properties.extend(checked.map(|it| Property {
                asserted: false,
                ..property("availability", it)
            }));
            judge(Some(&history), properties, &RunStatus::default()).outcome
        };
        assert_eq!(outcome(Some(CheckResult::valid())), Outcome::Passed);
        let undecided = CheckResult::unknown(Reason::NotApplicable(String::new()));
        for checked in [
            None,
            Some(undecided),
            Some(violated_property("availability").checked),
        ] {
            assert_eq!(outcome(checked), Outcome::Inconclusive);
        }
    }

    #[test]
    fn an_expired_known_violation_produces_a_warning() {
        let day = |day| NaiveDate::from_ymd_opt(2026, 1, day).expect("a date");
        let known = [Known {
            fingerprint: "watch:missing-event".to_owned(),
            issue: String::new(),
            owner: String::new(),
            expires: day(2),
        }];
        let notes = |day| {
            let mut property = violated_property("watch");
            property.fingerprint = Some(known[0].fingerprint.clone());
            let status = RunStatus {
                known: &known,
                day,
                ..RunStatus::default()
            };
            judge(None, vec![property], &status).coverage.warnings
        };
        assert!(notes(day(2)).is_empty());
        assert_eq!(
            notes(day(3)),
            ["the known violation watch:missing-event expired on 2026-01-02"]
        );
    }
}
