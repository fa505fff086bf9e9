//! The stages of a run that need no cluster: one reads the history back and checks it; the last writes
//! the result, plan and reports to the run directory.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use checkers::{CheckResult, Law, Reason, Verdict};
use history::clock::Clock;
use history::{Header, History, HistoryBuilder};
use policy::{Judgement, RunStatus};
use records::result::{FaultOutcome, Outcome, Property, RESULT_SCHEMA, RunResult, SystemInfo};
use records::results;

use super::collect::Collected;
use super::context::RunContext;
use super::host::HostHealth;
use super::identify::SystemFacts;
use super::journal::Journal;
use crate::definitions::backend;
use crate::run::environment;
use crate::run::guest::checkpoint;
use privacy::arguments::Arguments;
use support::check::{self, custom};

/// A run's history, if it has a readable one, and the results of its checkers.
pub(super) struct CheckedHistory {
    pub history: Option<Arc<History>>,
    properties: Vec<Property>,
}

impl CheckedHistory {
    /// The history must be closed and redacted.
    pub async fn read_and_check(
        run: &RunContext,
        collected: &Collected,
        journal: &mut Journal,
    ) -> CheckedHistory {
        let history = read_history(run, journal);
        journal.announce_stage("check");
        journal.restart_clock();
        let properties = match &history {
            Some(history) => check_history(run, history, collected.is_truncated, journal).await,
            None => unchecked_properties(Reason::Coverage("nothing was recorded".to_owned())),
        };
        CheckedHistory {
            history,
            properties,
        }
    }

    /// The outcome, given the stages so far.
    pub fn judge(&self, run: &RunContext, journal: &Journal) -> Judgement {
        let status = RunStatus {
            harness: &journal.stages,
            interrupted: journal.interrupted,
            expect: run.cell.checks.expect.as_ref(),
            known: &run.cell.checks.known,
            day: journal.started.date_naive(),
        };
        policy::judge(self.history.as_deref(), self.properties.clone(), &status)
    }
}

/// Judges the run, writes the plan and the reports, and returns the result.
pub(super) fn conclude(
    run: &RunContext,
    mut journal: Journal,
    facts: SystemFacts,
    collected: Collected,
    checked: CheckedHistory,
    mutation_score: Option<String>,
    clock: Clock,
) -> RunResult {
    if let Err(error) = records::inventory::record(&run.dir) {
        journal.note(error);
    }
    explain_early_stop(run, &checked.properties, &mut journal);
    let Judgement {
        properties,
        coverage,
        harness,
        outcome,
        as_expected,
    } = checked.judge(run, &journal);
    // The mutation score qualifies a pass, and means nothing for other outcomes.
    let power = mutation_score.filter(|_| outcome == Outcome::Passed);
    let plan = write_plan(run, &collected.faults, &mut journal);
    let mut result = RunResult {
        schema: RESULT_SCHEMA,
        id: results::short_id(),
        suite: run.cell.suite.clone(),
        cell: run.cell.id.clone(),
        workload: run.cell.workload.name().to_owned(),
        system: SystemInfo {
            name: run.cell.system.name().to_owned(),
            version: facts.version,
            programs: facts.programs,
            params: run.cell.system_params.clone(),
        },
        backend: match run.cell.attached_pods() {
            Some(_) => backend::KUBERNETES.to_owned(),
            None => backend::name_of(&run.cell.cluster.backend).to_owned(),
        },
        seed: run.seed,
        started: journal.started,
        clock_zero: journal.clock_zero,
        duration_ms: clock.now() / 1_000_000,
        outcome,
        expect: run.cell.checks.expect.as_ref().map(ToString::to_string),
        as_expected,
        known: run.cell.checks.known.clone(),
        sentence: String::new(),
        properties,
        coverage,
        harness,
        faults: collected.faults,
        nodes: facts.nodes,
        environment: describe_environment(run, collected.host_health, facts.environment),
        impact: checked.history.as_deref().map(checkers::impact::measure),
        random_faults: if run.suite_cell.nemesis.random_faults.is_empty() {
            Vec::new()
        } else {
            super::header::random_fault_ids(run)
        },
        changed_settings: crate::definitions::suite::settings::changed_keys(&run.cell),
        reported_settings: facts.reported_settings,
        has_unused_probe: run.suite_cell.has_unused_probe(),
        withholds_values: true,
        argv: shown_command_line(&[&plan, run.cell.system.definition_text().1]),
        // The report may be read elsewhere, so it names no directory of this host.
        replay: "schism run plan.toml".to_owned(),
        plan,
        digests: file_digests(&run.dir),
        power,
        notes: journal.notes,
    };
    result.sentence = report::sentence(&result);
    if run.cell.compresses_history {
        for path in [
            run.history_path(),
            run.dir.join(records::result::FULL_HISTORY),
        ] {
            let failure = dispatcher::recorder::compress_history(&path).err();
            let failure = failure.map(|error| format!("cannot compress the history: {error}"));
            result.notes.extend(failure);
        }
    }
    // The host of an exact run renders them much faster, and a sweep has a table for its passes.
    if !checkpoint::is_in_guest() && (!run.shares_servers || outcome != Outcome::Passed) {
        write_reports(&run.dir, &mut result, checked.history.as_deref());
    }
    result
}

/// The arguments of this process. A value is masked unless it is harmless, or in a file that the run stores anyway.
pub fn shown_command_line(stored: &[&str]) -> Vec<String> {
    let stored = stored.iter().map(|text| text.as_bytes());
    let arguments = Arguments::in_dir(Path::new(".")).with_public(stored);
    let mut words = Vec::from_iter(std::env::args());
    // The first two are the program and its command.
    for word in words.iter_mut().skip(2) {
        *word = arguments.show(word);
    }
    words
}

/// Writes `result.json`. If that fails, the returned result is a harness failure or a violation.
pub fn store_result(dir: &Path, mut result: RunResult) -> RunResult {
    if let Err(error) = results::write_result(dir, &result) {
        result
            .notes
            .push(format!("cannot write the result: {error}"));
        if result.outcome != Outcome::Violation {
            result.outcome = Outcome::HarnessFailed;
        }
    }
    result
}

fn read_history(run: &RunContext, journal: &mut Journal) -> Option<Arc<History>> {
    let path = run.history_path();
    if !path.exists() {
        return None;
    }
    match history::read_path(&path) {
        Ok(read) => {
            journal.notes.extend(read.warnings);
            Some(Arc::new(read.history))
        }
        Err(error) => {
            journal.record_failure("check", format!("history.jsonl: {error}"));
            None
        }
    }
}

/// Notes the violation that stopped the workload early. If the full history does not confirm the
/// violation, the run is a harness failure, because it was too short to pass.
fn explain_early_stop(run: &RunContext, properties: &[Property], journal: &mut Journal) {
    let Some(name) = journal.stopped_by else {
        return;
    };
    let property = properties.iter().find(|property| property.name == name);
    let verdict = property.map(|property| &property.checked.verdict);
    if matches!(verdict, Some(Verdict::Invalid | Verdict::Unknown(_))) {
        let drive = journal.stages.iter().find(|stage| stage.name == "drive");
        let after = drive.map_or(0, |stage| stage.took_ms * 1_000_000);
        journal.note(format!(
            "stopped early at {} of {}: {name} was violated",
            params::format_ns(after),
            params::format_ns(run.cell.times.time_limit)
        ));
    } else {
        let why = format!(
            "the run stopped early on a violation of {name} that the full history does not \
             confirm: please report this"
        );
        journal.record_failure("drive", why);
    }
}

fn describe_environment(
    run: &RunContext,
    host_health: Option<HostHealth>,
    image: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut facts = environment::describe();
    let mut set = |key: &str, text: String| {
        if !text.is_empty() {
            facts.insert(key.to_owned(), text);
        }
    };
    if let Some(health) = host_health {
        set(records::result::HOST, health.describe());
    }
    let planned_ns = run.suite_cell.times.time_limit;
    if planned_ns != run.cell.times.time_limit {
        let limit = params::exact_ns(planned_ns);
        set(records::result::PLANNED_TIME_LIMIT, limit);
    }
    let is_attached = run.cell.cluster.attach.is_some();
    let (declared, unused) = run.cell.system.declared_and_unused_parameters(is_attached);
    set(records::result::DECLARED_PARAMETERS, declared.join(", "));
    set(records::result::UNUSED_PARAMETERS, unused.join(", "));
    facts.extend(image);
    facts
}

/// Writes `plan.toml` with the resolved fault targets, and returns its text.
fn write_plan(run: &RunContext, faults: &[FaultOutcome], journal: &mut Journal) -> String {
    let plan = run.dir.join("plan.toml");
    let hits = faults.iter().map(|fault| fault.resolved.as_str());
    let text = run.cell.to_toml(run.seed, &hits.collect::<Vec<_>>());
    if let Err(error) = results::write_whole(&plan, text.as_bytes()) {
        journal.note(error);
    }
    text
}

async fn check_history(
    run: &RunContext,
    history: &Arc<History>,
    is_truncated: bool,
    journal: &mut Journal,
) -> Vec<Property> {
    let selected = match check::select_built_in(&history.header.checkers, &history.header) {
        Ok(selected) => selected,
        Err(error) => {
            let why = error.to_string();
            journal.record_failure("check", why.clone());
            return unchecked_properties(Reason::Bug(why));
        }
    };
    let checks = &run.cell.checks;
    let asserts = &checks.asserts;
    let mut properties = check::run_checkers(history, &selected, checks.limits, asserts).await;
    let own = &checks.custom_checkers;
    properties.extend(custom::run_checkers(history, own, asserts, custom::Permission::Run).await);
    journal.record_success("check");
    if is_truncated {
        properties.iter_mut().for_each(downgrade_if_truncated);
    }
    fail_if_host_killed_server(&properties, journal);
    properties
}

/// Records a harness failure if a host problem killed a server.
fn fail_if_host_killed_server(properties: &[Property], journal: &mut Journal) {
    let crash = properties.iter().find(|property| property.name == "crash");
    if let Some(Verdict::Unknown(Reason::Host(why))) = crash.map(|crash| &crash.checked.verdict) {
        journal.record_failure("system", why.clone());
    }
}

fn file_digests(dir: &Path) -> BTreeMap<String, String> {
    ["history.jsonl", "faults.jsonl", "plan.toml"]
        .iter()
        .filter_map(|name| {
            let digest = results::digest(&dir.join(name)).ok()?;
            Some(((*name).to_owned(), digest))
        })
        .collect()
}

/// Writes the Markdown and HTML reports. A failure becomes a note, and never changes the verdict.
pub fn write_reports(dir: &Path, result: &mut RunResult, history: Option<&History>) {
    let empty = || HistoryBuilder::new(Header::new(&result.workload, &[])).finish();
    let rendered = catch_unwind(AssertUnwindSafe(|| match history {
        Some(history) => report::html::render(result, history, Some(dir)),
        None => report::html::render(result, &empty(), Some(dir)),
    }));
    let markdown = report::markdown::render(result);
    let mut write = |name: &str, content: &str| {
        let written = results::write_whole(&dir.join(name), content.as_bytes());
        result
            .notes
            .extend(written.err().map(|error| error.to_string()));
    };
    write("report.md", &markdown);
    match rendered {
        Ok(html) => write("report.html", &html),
        Err(_) => result.notes.push("cannot render report.html".to_owned()),
    }
}

/// The results for a run that could not be checked.
fn unchecked_properties(reason: Reason) -> Vec<Property> {
    vec![Property {
        name: "coverage".to_owned(),
        asserted: false,
        took_ms: 0,
        fingerprint: None,
        known: None,
        checked: CheckResult::unknown(reason),
    }]
}

/// Downgrades a violation in a truncated history to `unknown`, if the missing events could have
/// made the history valid.
fn downgrade_if_truncated(property: &mut Property) {
    let laws = checkers::find(&property.name).map_or(&[][..], |checker| checker.laws());
    if let Some(counterexample) = &property.checked.counterexample
        && !laws.contains(&Law::Lasting)
    {
        let why = format!(
            "{}; but the end of the history is missing",
            counterexample.summary
        );
        property.checked.verdict = Verdict::Unknown(Reason::Host(why));
        property.checked.counterexample = None;
        property.fingerprint = None;
    }
}

#[cfg(test)]
mod tests {
    use checkers::Violation;

    use super::*;

    #[test]
    fn truncated_history_keeps_only_irrevocable_violations() {
        let check = |name: &str| {
            let counterexample = Violation {
                summary: "s".to_owned(),
                rows: Vec::new(),
                ..Violation::default()
            };
            let mut property = Property {
                name: name.to_owned(),
                asserted: true,
                took_ms: 0,
                fingerprint: None,
                known: None,
                checked: CheckResult::invalid(counterexample),
            };
            downgrade_if_truncated(&mut property);
            property.checked.verdict
        };
        assert_eq!(check("linearizable"), Verdict::Invalid);
        for rests_on_the_end in ["crash", "availability", "total-queue"] {
            assert!(matches!(
                check(rests_on_the_end),
                Verdict::Unknown(Reason::Host(_))
            ));
        }
    }
}
