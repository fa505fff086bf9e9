//! Summarizes the outcome of a run in one sentence.

use checkers::{CheckResult, Verdict};

use crate::counts;
use crate::text;
use records::result::{FaultOutcome, Outcome, Property, RunResult, Stage};

/// Summarizes a run's outcome in one sentence. Counts that `coverage` lacks are omitted.
pub fn sentence(run: &RunResult) -> String {
    let properties = crate::most_basic_first(&run.properties);
    match run.outcome {
        Outcome::Violation => describe_violation(properties),
        Outcome::KnownViolation => {
            let violation = describe_violation(properties);
            format!("{violation} {}", describe_known_violations(&run.properties))
        }
        Outcome::Passed => describe_pass(run),
        Outcome::Inconclusive => {
            let reasons = describe_inconclusive(&run.properties, &run.coverage);
            // Any other new violation would have decided the run.
            let expected = properties.iter().filter(|property| property.is_red());
            match distinct(expected.map(|property| property.name.as_str())).as_slice() {
                [] => reasons,
                names => format!("{reasons} Violated as expected: {}.", names.join(", ")),
            }
        }
        Outcome::HarnessFailed => describe_harness_failure(&run.harness),
        Outcome::Interrupted => format!(
            "The run was interrupted after {}; it has no verdict.",
            describe_evidence(run)
        ),
    }
}

/// Summarizes a run's evidence: `48,210 ok operations, 3 of 3 faults verified, 5 leader changes`.
pub fn describe_evidence(run: &RunResult) -> String {
    let ok = counts::successful_operations(&run.coverage).map_or_else(
        || "an unknown number of ok operations".to_owned(),
        |ok| text::plural(ok, "ok operation"),
    );
    let mut parts = vec![ok, describe_verified_faults(&run.faults)];
    if let Some(changes) = counts::run_leader_changes(run) {
        parts.push(text::plural(changes, "leader change"));
    }
    parts.join(", ")
}

/// A short form of [`describe_evidence`]: `48,210 ok, 3/3 faults, 5 leader changes`.
pub fn describe_evidence_briefly(run: &RunResult) -> String {
    let ok = counts::successful_operations(&run.coverage)
        .map_or_else(|| "?".to_owned(), text::format_thousands);
    let landed = run.faults.iter().filter(|fault| fault.landed).count();
    let mut evidence = format!("{ok} ok, {landed}/{} faults", run.faults.len());
    if let Some(changes) = counts::run_leader_changes(run) {
        evidence.push_str(&format!(", {}", text::plural(changes, "leader change")));
    }
    evidence
}

/// Summarizes fault verification: `3 of 3 faults verified`, or `no fault was planned`.
pub fn describe_verified_faults(faults: &[FaultOutcome]) -> String {
    if faults.is_empty() {
        return "no fault was planned".to_owned();
    }
    let landed = faults.iter().filter(|fault| fault.landed).count();
    let noun = if faults.len() == 1 { "fault" } else { "faults" };
    format!("{landed} of {} {noun} verified", faults.len())
}

fn describe_violation(mut violated: Vec<&Property>) -> String {
    violated.retain(|property| property.is_violated());
    // New violations come before known ones.
    violated.sort_by_key(|property| !property.is_red());
    let Some(first) = violated.first() else {
        return "A property was violated, but the result does not name it.".to_owned();
    };
    let told = match &first.checked.counterexample {
        Some(told) => with_full_stop(&text::capitalised(&told.summary)),
        None => format!(
            "{} was violated; the checker gave no counterexample.",
            first.name
        ),
    };
    let others = distinct(
        violated[1..]
            .iter()
            .map(|property| match &property.fingerprint {
                Some(kind) if property.name == first.name => kind.as_str(),
                _ => property.name.as_str(),
            }),
    );
    if others.is_empty() {
        return told;
    }
    format!("{told} Also violated: {}.", others.join(", "))
}

/// Describes the known violations: `Known until 2026-12-31: https://example.org/issues/7 (storage
/// team).`
fn describe_known_violations(properties: &[Property]) -> String {
    let known = properties.iter().filter(|property| property.is_violated());
    let known = known.filter_map(|property| property.known.as_ref());
    let each = known.map(|known| {
        let (issue, owner, expires) = (&known.issue, &known.owner, known.expires);
        format!("Known until {expires}: {issue} ({owner}).")
    });
    let mut each: Vec<String> = each.collect();
    each.dedup();
    each.join(" ")
}

fn describe_pass(run: &RunResult) -> String {
    let found = format!("No violation found in {}.", describe_evidence(run));
    match describe_unasserted_violations(run) {
        Some(others) => format!("{found} {others}"),
        None => found,
    }
}

/// Names the violated properties that the cell does not assert, if there are any.
pub fn describe_unasserted_violations(run: &RunResult) -> Option<String> {
    let others = distinct(
        run.properties
            .iter()
            .filter(|property| !property.asserted && property.checked.verdict == Verdict::Invalid)
            .map(|property| property.name.as_str()),
    );
    (!others.is_empty()).then(|| {
        format!(
            "Violated, but not asserted in this cell: {}.",
            others.join(", ")
        )
    })
}

fn describe_inconclusive(properties: &[Property], coverage: &CheckResult) -> String {
    let mut reasons: Vec<String> = Vec::new();
    match &coverage.verdict {
        Verdict::Unknown(reason) => {
            reasons.push(format!("coverage insufficient: {reason}"));
        }
        Verdict::Invalid => reasons.push(match &coverage.counterexample {
            Some(told) => format!("coverage insufficient: {}", told.summary),
            None => "coverage insufficient".to_owned(),
        }),
        Verdict::Valid => {}
    }
    for property in properties.iter().filter(|property| property.asserted) {
        if let Verdict::Unknown(reason) = &property.checked.verdict {
            reasons.push(format!("{} could not be decided: {reason}", property.name));
        }
    }
    match reasons.as_slice() {
        [] => "No property is asserted, so nothing was decided.".to_owned(),
        reasons => with_full_stop(&text::capitalised(&text::truncate_long(
            &reasons.join("; "),
        ))),
    }
}

fn describe_harness_failure(harness: &[Stage]) -> String {
    let failed = harness
        .iter()
        .find_map(|stage| Some((stage, stage.error.as_ref()?)));
    match failed {
        Some((stage, error)) if stage.name == records::result::BASELINE => {
            let error = text::truncate_long(error);
            with_full_stop(&format!(
                "The command did not succeed without faults: {error}"
            ))
        }
        Some((stage, error)) => with_full_stop(&format!(
            "The harness failed in stage {}: {}",
            stage.name,
            text::truncate_long(error.trim().lines().next().unwrap_or("no reason given"))
        )),
        None => "The harness failed, but no stage recorded an error.".to_owned(),
    }
}

/// Each name once. A property has an entry for each of its violations.
fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen = std::collections::BTreeSet::new();
    names.filter(|name| seen.insert(*name)).collect()
}

fn with_full_stop(text: &str) -> String {
    let text = text.trim_end();
    if text.ends_with(['.', '!', '?']) {
        text.to_owned()
    } else {
        format!("{text}.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn a_violation_is_summarized_by_its_first_asserted_counterexample() {
        let (run, _) = fixtures::stale_write_run();
        let checked = &run.properties[0].checked;
        let told = checked.counterexample.as_ref().expect("a violation");
        assert_eq!(
            run.sentence,
            format!("{}.", text::capitalised(&told.summary))
        );
    }

    #[test]
    fn a_pass_is_summarized_with_its_evidence() {
        let (mut run, _) = fixtures::passing_register_run();
        let ok = text::plural(run.coverage.counted("ok").expect("a count"), "ok operation");
        let evidence = format!("{ok}, 3 of 3 faults verified, 2 leader changes.");
        assert_eq!(run.sentence, format!("No violation found in {evidence}"));
        run.properties[1] = fixtures::stale_write_run().0.properties[0].clone();
        run.properties[1].asserted = false;
        let more = "Violated, but not asserted in this cell: stale-writes.";
        assert!(sentence(&run).ends_with(more), "{}", sentence(&run));
    }

    #[test]
    fn a_run_without_a_verdict_is_summarized_with_the_reason() {
        let (run, _) = fixtures::inconclusive_run();
        let expected = "mutual-exclusion could not be decided: not applicable: ";
        assert!(run.sentence.contains(expected), "{}", run.sentence);
        let (mut run, _) = fixtures::harness_failure_run();
        assert!(
            run.sentence
                .starts_with("The harness failed in stage system: n2")
        );
        run.outcome = Outcome::Interrupted;
        assert!(sentence(&run).contains("it has no verdict"));
    }

    #[test]
    fn a_property_with_several_violations_is_named_once() {
        let first = fixtures::stale_write_run().0.properties.remove(0);
        let mut other = first.clone();
        other.name = "linearizable".to_owned();
        let told = describe_violation(vec![&first, &other, &other]);
        assert!(told.ends_with("Also violated: linearizable."), "{told}");
    }

    #[test]
    fn an_inconclusive_run_names_its_expected_violation() {
        let (mut run, _) = fixtures::inconclusive_run();
        run.properties
            .push(fixtures::stale_write_run().0.properties.remove(0));
        let expected = format!("{} Violated as expected: stale-writes.", run.sentence);
        assert_eq!(sentence(&run), expected);
    }
}
