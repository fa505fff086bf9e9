use super::*;
use crate::fixtures;
use records::result::Outcome;

fn sample_finding(fingerprint: &str) -> Finding {
    let text = |text: &str| text.to_owned();
    Finding {
        fingerprints: vec![text(fingerprint)],
        cells: Vec::new(),
        title: text("a stale write"),
        impact: text("i"),
        cause: text("c"),
        upstream: text("u"),
        url: text("https://example.org/1"),
        fixed_in: Some(text("9.9")),
    }
}

/// A report with one violation, and a finding with the given fingerprint.
fn report_with_finding(finding_fingerprint: &str) -> Report {
    let (run, history) = fixtures::stale_write_run();
    let mut published = PublishedRun::new(run);
    published.run.properties[0].fingerprint = Some("stale-writes:x".to_owned());
    published.tell(&history);
    let claim = Claim {
        quote: "<nobody> writes".to_owned(),
        url: "https://example.org/docs".to_owned(),
        version: "1".to_owned(),
        property: Some("stale-writes".to_owned()),
        cells: Vec::new(),
        warns: false,
        note: String::new(),
    };
    let facts = Facts {
        claims: vec![claim],
        findings: vec![sample_finding(finding_fingerprint)],
        ..Facts::default()
    };
    Report {
        facts: [(published.run.system.name.clone(), facts)].into(),
        runs: vec![
            published,
            PublishedRun::new(fixtures::passing_register_run().0),
            PublishedRun::new(fixtures::inconclusive_run().0),
        ],
        ..Report::default()
    }
}

#[test]
fn a_violation_that_is_not_publicly_known_is_withheld() {
    let leaves_out = |report: &mut Report| {
        let left_out = report.withhold();
        left_out.iter().any(|(_, it)| it == "stale-writes:x")
    };
    let mut new = report_with_finding("stale-writes:y");
    assert!(leaves_out(&mut new));
    assert!(
        !new.markdown().contains("stale-writes:"),
        "{}",
        new.markdown()
    );
    let mut known = report_with_finding("stale-writes:x");
    assert!(!leaves_out(&mut known));
}

#[test]
fn a_report_shows_claims_findings_and_voided_runs() {
    let report = report_with_finding("stale-writes:x");
    let page = report.markdown();
    for part in [
        "“&lt;nobody&gt; writes”",
        "**✗ contradicted** in 1 of 1 run",
        "| [a stale write](<https://example.org/1>) |",
        "| 9.9 |",
        &report.runs[0].stories["stale-writes"][0],
        "### Runs that do not count",
        &report.runs[2].run.id,
    ] {
        assert!(page.contains(part), "{part} is not in\n{page}");
    }
    let html = report.html();
    assert!(html.contains("&lt;nobody&gt; writes") && !html.contains("<nobody>"));
}

#[test]
fn runs_are_pooled_only_if_their_plans_differ_in_timing_alone() {
    let run = |at: &str, fault: &str| {
        let mut run = fixtures::passing_register_run().0;
        run.plan = format!("[[cell]]\nfaults = [{{ at = '{at}', fault = '{fault}' }}]");
        PublishedRun::new(run)
    };
    let report = Report {
        runs: vec![run("1s", "kill"), run("2s", "kill"), run("1s", "cut")],
        ..Report::default()
    };
    let trials = report.group_runs_into_trials();
    assert!(trials.iter().map(|trial| trial.runs.len()).eq([2, 1]));
    assert!(report.markdown().contains("weak evidence"));
}

#[test]
fn a_run_that_was_extended_is_pooled_by_its_planned_time_limit() {
    let run = |limit: &str, planned: Option<&str>| {
        let mut run = fixtures::passing_register_run().0;
        run.plan = format!("[[cell]]\ntime-limit = \"{limit}\"");
        let key = records::result::PLANNED_TIME_LIMIT;
        run.environment
            .extend(planned.map(|planned| (key.to_owned(), planned.to_owned())));
        PublishedRun::new(run)
    };
    let report = Report {
        runs: vec![run("20s", None), run("23s", Some("20s")), run("23s", None)],
        ..Report::default()
    };
    let trials = report.group_runs_into_trials();
    assert!(trials.iter().map(|trial| trial.runs.len()).eq([2, 1]));
}

#[test]
fn voiding_a_violation_makes_neither_its_cell_nor_a_claim_pass() {
    let mut report = report_with_finding("stale-writes:x");
    let mut pass = report.runs[0].clone();
    pass.run.outcome = Outcome::Passed;
    for property in &mut pass.run.properties {
        property.checked = checkers::CheckResult::valid();
    }
    report.runs[0].voided = Some("we disagree".to_owned());
    report.runs.push(pass);
    assert!(!report.group_runs_into_trials()[0].passed());
    assert!(!report.markdown().contains("not contradicted"));
}

#[test]
fn a_missed_expected_violation_is_not_shown_as_a_pass() {
    let mut report = report_with_finding("stale-writes:x");
    let run = &mut report.runs[0].run;
    run.outcome = Outcome::Passed;
    run.expect = None;
    for property in &mut run.properties {
        property.checked = checkers::CheckResult::valid();
    }
    assert!(report.group_runs_into_trials()[0].passed());
    report.runs[0].run.expect = Some("invalid:stale-writes".to_owned());
    assert!(!report.group_runs_into_trials()[0].passed());
}
