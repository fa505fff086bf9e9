//! Runs one cell of a search in a scratch directory, and summarizes the run as a [`Trial`].

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use checkers::leaders::{self, Leaders};
use checkers::progress::{self, Window};
use checkers::{Reason, Subject, Verdict, log_pattern, suspicions};
use history::{FaultEvent, History, Programs};
use params::Params;
use records::result::{Outcome, RunResult};
use records::results::{digest_of, read_result, short_id};
use regex::RegexSet;

use super::record::{Anomaly, Trial, Violation};
use super::space::Space;
use crate::definitions::suite::Cell;
use crate::runner::logs::{LogLine, workload_log_lines};
use crate::runner::store::read_history;
use crate::runner::{AtDeadline, Runner, covered_ns};
use crate::strategies::effects::{
    effective_faults, effects_until, has_misplaced_fault, reached_scenarios,
};
use crate::strategies::power::violation_time_ms;
use crate::strategies::set_aside::Circumstances;

/// The directory of the runs in progress, and that of the runs that are kept.
pub(super) const SCRATCH: &str = ".running";
pub const KEPT: &str = "runs";
/// The checker parameter with which a lock is judged by what its library claims.
pub(super) const CLAIMS: (&str, &str) = ("evidence", "claims");
/// A log template is this many leading words, which leaves out most names and payloads.
const TEMPLATE_WORDS: usize = 10;

/// Runs the cells of one search.
#[derive(Clone, Copy)]
pub(super) struct Observer<'r> {
    pub runner: &'r Runner,
    /// The search's directory.
    pub dir: &'r Path,
    pub is_library: bool,
    pub at_deadline: AtDeadline,
}

/// A finished run. Its directory is deleted with it, unless it is kept.
pub struct Observation {
    /// The summary, without its number, features and time.
    pub trial: Trial,
    /// When a client's operation first succeeded.
    pub first_success_ns: Option<u64>,
    /// Whether an operation succeeded, and whether a lock was granted without a fencing token.
    pub has_success: bool,
    pub lacks_tokens: bool,
    /// Whether the client passes on its library's signal for a lost lock.
    pub signals_loss: bool,
    /// Whether a fault affected nothing, and another target might have.
    pub has_misplaced_fault: bool,
    pub version: String,
    /// The `Sometimes` and `Reachable` assertions that the programs declared or evaluated.
    pub goals: Vec<String>,
    /// The lines of a harness failure after its first, such as the end of a log.
    pub failure_details: Vec<String>,
    scratch: ScratchDir,
}

impl Observation {
    pub(super) fn history(&self) -> Option<History> {
        read_history(&self.scratch.0)
    }

    /// Whether an operation succeeded with a function and a result that `is_wanted` accepts.
    pub(super) fn has_reply(&self, is_wanted: fn(&str, &serde_json::Value) -> bool) -> bool {
        self.history().is_some_and(|history| {
            let mut ops = history.ops().filter(|op| op.is_ok());
            ops.any(|op| {
                op.output()
                    .is_some_and(|it| is_wanted(op.f(), &it.to_json()))
            })
        })
    }
}

struct ScratchDir(PathBuf);

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // A directory that was kept is gone, and the next session removes any other leftover.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Observer<'_> {
    pub fn is_cancelled(&self) -> bool {
        self.runner.has_cancelled(self.at_deadline)
    }

    pub async fn run(self, cell: &Cell) -> anyhow::Result<Observation> {
        self.run_in(self.dir.join(SCRATCH).join(short_id()), cell)
            .await
    }

    pub async fn run_in(self, dir: PathBuf, cell: &Cell) -> anyhow::Result<Observation> {
        let scratch = ScratchDir(dir.clone());
        let mut spec = self.runner.spec(cell, dir, self.at_deadline);
        spec.seed = cell.seed.unwrap_or(0);
        let (result, history) = self.runner.run_and_read(spec).await?;
        let cell = cell.clone();
        let is_library = self.is_library;
        let observe = move || observe(&result, history.as_ref(), &cell, is_library, scratch);
        Ok(tokio::task::spawn_blocking(observe).await?)
    }

    /// Summarizes a run that ended before its session was killed.
    pub fn adopt(self, dir: PathBuf, space: &Space) -> Option<Observation> {
        let result = read_result(&dir)
            .ok()?
            .filter(|it| it.outcome != Outcome::Interrupted)?;
        let cell = space.resolve_plan(&result.plan).ok()?;
        let history = read_history(&dir);
        Some(observe(
            &result,
            history.as_ref(),
            &cell,
            self.is_library,
            ScratchDir(dir),
        ))
    }

    /// Moves a run's directory to the kept runs, and returns its path relative to the search.
    pub fn keep(&self, run: &Observation, name: &str) -> Option<String> {
        let kept = format!("{KEPT}/{name}-{}", short_id());
        fs::create_dir_all(self.dir.join(KEPT)).ok()?;
        fs::rename(&run.scratch.0, self.dir.join(&kept)).ok()?;
        Some(kept)
    }
}

fn observe(
    result: &RunResult,
    history: Option<&History>,
    cell: &Cell,
    is_library: bool,
    scratch: ScratchDir,
) -> Observation {
    let mut trial = summarize(result, history, &scratch.0);
    for (violation, property) in trial.violations.iter_mut().zip(violated_properties(result)) {
        if let Some((history, shown)) = history.zip(property.checked.counterexample.as_ref()) {
            let circumstances =
                Circumstances::of(history, &result.plan, &violation.anomaly.fingerprint, shown);
            violation.set_aside = circumstances.label(cell, is_library);
        }
    }
    let milestones = cell.system.milestones();
    let patterns = RegexSet::new(milestones.values()).unwrap_or_default();
    let mut behaviours = BTreeSet::new();
    let names = Vec::from_iter(milestones.keys());
    let lines = history.map(|history| workload_log_lines(&scratch.0, history));
    for LogLine { text: line, .. } in lines.unwrap_or_default() {
        let reached = patterns.matches(&line).into_iter();
        trial
            .milestones
            .extend(reached.map(|index| names[index].clone()));
        behaviours.insert(template(&line));
    }
    behaviours.extend(history.into_iter().flat_map(client_and_leader_behaviours));
    let hash = |text: &String| u32::from_str_radix(&digest_of(text.as_bytes())[..8], 16).ok();
    trial.behaviours = behaviours.iter().filter_map(hash).collect();
    let replies = || {
        let events = history.into_iter().flat_map(History::events);
        events.filter(|event| event.kind() == history::Kind::Ok)
    };
    let failure = result.harness.iter().find_map(|stage| stage.error.as_ref());
    let failure_details = failure.into_iter().flat_map(|text| text.lines().skip(1));
    let goals = history.map(checkers::assertions::goals).unwrap_or_default();
    for (&goal, &was_reached) in &goals {
        if was_reached {
            trial.milestones.insert(goal.to_owned());
        }
    }
    Observation {
        trial,
        goals: goals.into_keys().map(str::to_owned).collect(),
        failure_details: failure_details.map(str::to_owned).collect(),
        first_success_ns: replies().find(|it| !it.is_observer()).map(|it| it.time()),
        has_success: replies().next().is_some(),
        lacks_tokens: replies().any(|reply| reply.value().get(history::NUMBERED).is_some()),
        signals_loss: history.is_some_and(|it| it.header.param_str(CLAIMS.0) == Some(CLAIMS.1)),
        has_misplaced_fault: history.is_some_and(has_misplaced_fault),
        version: result.system.version.clone(),
        scratch,
    }
}

/// What the result and the history of the run in `dir` say about its trial.
pub fn summarize(result: &RunResult, history: Option<&History>, dir: &Path) -> Trial {
    let has_passed = result.outcome == Outcome::Passed;
    let unless_passed = |text: &String| if has_passed { "" } else { text }.to_owned();
    let blind_spots = result.blind_spots().into_iter();
    let blind_spots = blind_spots.filter(|spot| !matches!(spot.subject, Subject::Fault(_)));
    let (faults, uncounted) = history.map(effective_faults).unwrap_or_default();
    let violations = violations(result, dir);
    // The time is rounded down.
    let violation_ns = violations.first().map(|it| (it.after_ms + 1) * 1_000_000);
    let stopped_ns = violation_ns.filter(|_| result.outcome == Outcome::Violation);
    let asserted = || result.properties.iter().filter(|it| it.asserted);
    // One undecided property leaves the others decided.
    let is_complete = match result.outcome {
        Outcome::Inconclusive => result.coverage.verdict == Verdict::Valid,
        outcome => matches!(outcome, Outcome::Passed | Outcome::KnownViolation),
    };
    let held = asserted().filter(|it| is_complete && it.checked.verdict == Verdict::Valid);
    let is_inconclusive = result.outcome == Outcome::Inconclusive;
    let is_unrecovered = is_inconclusive
        && history.is_some_and(|it| policy::has_failed_recovery(it) || has_suspicion(it));
    let blames_host =
        asserted().any(|it| matches!(it.checked.verdict, Verdict::Unknown(Reason::Host(_))));
    let plan = crate::definitions::suite::table_of_plan(&result.plan).unwrap_or_default();
    let names = plan
        .get("workload")
        .and_then(|it| it.clone().try_into().ok());
    let mut further_workloads: Vec<String> = names.unwrap_or_else(|| vec![result.workload.clone()]);
    Trial {
        number: 0,
        workload: further_workloads.remove(0),
        further_workloads,
        settings: String::new(),
        repeats: None,
        scenarios: history.map_or_else(BTreeSet::new, |it| {
            reached_scenarios(result, it, stopped_ns)
        }),
        milestones: BTreeSet::new(),
        parked: history
            .into_iter()
            .flat_map(History::faults)
            .filter(|it| it.held())
            .filter_map(|it| Some(it.text("parked")?.to_owned()))
            .collect(),
        effects: history
            .zip(violation_ns)
            .map_or_else(BTreeSet::new, |(it, ns)| effects_until(it, ns)),
        held: held.map(|it| it.name.clone()).collect(),
        features: BTreeSet::new(),
        faults,
        outcome: result.outcome,
        sentence: unless_passed(&result.sentence),
        blind_spots: blind_spots
            .map(|spot| spot.to_string())
            .chain(uncounted)
            .collect(),
        is_unrecovered,
        has_symptom: is_unrecovered || is_inconclusive && blames_host,
        at_ms: 0,
        duration_ms: result.duration_ms,
        faulty_ms: history.map_or(0, time_under_faults_ns) / 1_000_000,
        had_leader: history.is_some_and(|all| leaders::views(all).any(|view| view.is_claim())),
        behaviours: Vec::new(),
        violations,
        plan: unless_passed(&result.plan),
        run: None,
    }
}

/// Whether something did not do what it should when a run ended.
fn has_suspicion(history: &History) -> bool {
    let found = history::each_workload(history, |_, own| {
        let mut all = Window::of(own).map_or_else(Vec::new, |window| progress::stalls(own, window));
        all.extend(suspicions::refused_final_reads(own));
        all.extend(suspicions::lagging_replicas(own));
        all
    });
    !found.is_empty()
}

/// The violated properties. One that an earlier one may have caused comes after it: a panic
/// explains a crash, and anything explains unavailability.
fn violated_properties(result: &RunResult) -> Vec<&records::result::Property> {
    let mut violated = report::most_basic_first(&result.properties);
    violated.retain(|property| property.is_violated());
    violated.sort_by_key(|property| match property.name.as_str() {
        "assertions" | "log-pattern" => 0,
        "crash" => 1,
        "server-recovery" => 3,
        "availability" => 4,
        _ => 2,
    });
    violated
}

fn violations(result: &RunResult, dir: &Path) -> Vec<Violation> {
    let violated = violated_properties(result);
    if violated.is_empty() {
        return Vec::new();
    }
    let after_ms = violation_time_ms(dir, result).unwrap_or(result.duration_ms);
    let describe = |property: &records::result::Property| {
        let counterexample = property.checked.counterexample.as_ref();
        let fingerprint = property.fingerprint.as_ref().unwrap_or(&property.name);
        // An assertion's details vary, and its fingerprint has its message.
        let worded = counterexample.filter(|_| property.name != "assertions");
        Violation {
            anomaly: Anomaly {
                fingerprint: fingerprint.clone(),
                wording: worded.map(wording).unwrap_or_default(),
            },
            summary: counterexample
                .map_or(&result.sentence, |one| &one.summary)
                .clone(),
            after_ms,
            known: property.known.as_ref().map(|known| known.issue.clone()),
            set_aside: None,
        }
    };
    violated.into_iter().map(describe).collect()
}

/// A digest of the words that describe a violation, whatever their order and number. Function names
/// are left out, so that one failure has the same words in every workload.
fn wording(counterexample: &checkers::Violation) -> String {
    let notes = counterexample.rows.iter();
    let texts = notes
        .filter(|row| row.is_context)
        .map(|row| row.note.as_str());
    let gist = counterexample
        .gist
        .as_ref()
        .unwrap_or(&counterexample.summary);
    let texts = Vec::from_iter(texts.chain([gist.as_str()]));
    let text = log_pattern::normalize(&texts.join(" "));
    // A client with one process is named without that word.
    let words = text.split('-').filter(|word| *word != "process");
    let words = words.map(|word| word.trim_end_matches('s'));
    let words = words.filter(|word| !is_function_name(word));
    // Shorter words are mostly units and names.
    let words = BTreeSet::from_iter(words.filter(|word| word.len() > 2));
    digest_of(Vec::from_iter(words).join(" ").as_bytes())[..8].to_owned()
}

fn is_function_name(word: &str) -> bool {
    workloads::driven().any(|workload| {
        let defaults = Params::resolve(workload.params(), []).unwrap_or_default();
        let functions = workload.functions(&defaults);
        functions.iter().any(|(name, _)| *name == word)
    })
}

fn time_under_faults_ns(history: &History) -> u64 {
    let faults = history.faults().into_iter();
    let faults = faults.filter(|fault| {
        let begin = FaultEvent::begin(fault);
        let is_maintenance = begin.programs() == Some(Programs::Running);
        fault.is_verified() && (!is_maintenance || begin.moves_clocks())
    });
    let spans = faults.map(|fault| (fault.begin_time(), fault.end_time().min(history.end())));
    covered_ns(spans.collect())
}

/// The kinds of errors that clients got, and the order of magnitude of the leader changes.
fn client_and_leader_behaviours(history: &History) -> BTreeSet<String> {
    let errors = history.ops().filter_map(|op| Some((op.f(), op.error()?)));
    let errors = BTreeSet::from_iter(errors).into_iter();
    let errors = errors.map(|(function, error)| format!("{function} {}", template(error)));
    let changes = Leaders::of(history).changes().count();
    let pattern = format!("leader changes {}", changes.next_power_of_two());
    errors.chain([pattern]).collect()
}

fn template(line: &str) -> String {
    let words = log_pattern::normalize(line);
    Vec::from_iter(words.split('-').take(TEMPLATE_WORDS)).join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_spans_count_once() {
        assert_eq!(covered_ns(vec![(5, 9), (0, 2), (6, 7), (8, 12)]), 9);
    }

    #[test]
    fn a_wording_ignores_numbers_and_names_but_not_words() {
        let of = |summary: &str| {
            let summary = summary.to_owned();
            let rows = Vec::new();
            wording(&checkers::Violation::new(summary, rows))
        };
        assert_eq!(
            of("n1 lost 1 write in 5 ms"),
            of("n3 lost 20 writes in 2 s")
        );
        assert_eq!(of("given to c3"), of("given to process 0 on c1"));
        assert_eq!(of("acquire failed"), of("add failed"));
        assert_ne!(of("n1 lost 1 write"), of("n1 repeated 1 write"));
    }
}
