//! Runs one cell of a search in a scratch directory, and summarizes the run as a [`Trial`].

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use checkers::leaders::{self, Leaders};
use checkers::{Counterexample, Subject, log_pattern};
use history::clock::Clock;
use history::{History, ValueRef};
use params::Params;
use report::night::folders;
use report::result::{Outcome, RunResult};
use report::results::{digest_of, short_id};
use tokio::sync::watch;

use super::record::{Anomaly, Trial, Violation};
use crate::events::Events;
use crate::power::violation_time_ms;
use crate::run::recorded::{Contact, HostCause, HostProblem};
use crate::run::{self, RunSpec};
use crate::suite::Cell;

/// The directory of the runs in progress, and that of the runs that are kept.
pub(super) const SCRATCH: &str = ".running";
pub(super) const KEPT: &str = "runs";
/// Only this much of each log is searched for new templates.
const LOG_BYTES_MAX: u64 = 2 << 20;
/// A log template is this many leading words, which leaves out most names and payloads.
const TEMPLATE_WORDS: usize = 10;

/// Runs the cells of one search.
pub(super) struct Runner {
    /// The search's directory.
    pub dir: PathBuf,
    pub cancel: watch::Receiver<bool>,
    /// The time since this session of the search began.
    pub clock: Clock,
}

/// A finished run. Its directory is deleted with it, unless it is kept.
pub(super) struct Observation {
    /// The summary, without its number, features and time.
    pub trial: Trial,
    pub version: String,
    /// Whether the host starved or stalled the nodes for more than a third of the run.
    pub was_starved: bool,
    scratch: ScratchDir,
}

struct ScratchDir(PathBuf);

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // A directory that was kept is gone, and the next session removes any other leftover.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Runner {
    pub fn is_cancelled(&self) -> bool {
        *self.cancel.borrow()
    }

    /// Runs a cell.
    ///
    /// # Errors
    /// If its directory cannot be created, or the run panicked.
    pub async fn run(&self, cell: &Cell) -> Result<Observation, String> {
        let scratch = ScratchDir(self.dir.join(SCRATCH).join(short_id()));
        run::make_dir(&scratch.0).map_err(|error| error.to_string())?;
        let spec = RunSpec {
            cell: cell.clone(),
            dir: scratch.0.clone(),
            seed: cell.seed.unwrap_or(0),
            keep_data: false,
            mutation_score: None,
            cancel: self.cancel.clone(),
            events: Events::default().of_cell(&cell.id),
        };
        let panicked = |error| format!("the run panicked: {error}");
        let result = tokio::spawn(run::run(spec)).await.map_err(panicked)?;
        let observed = tokio::task::spawn_blocking(move || observe(&result, scratch));
        observed.await.map_err(panicked)
    }

    /// Moves a run's directory to the kept runs, and returns its path relative to the search.
    pub fn keep(&self, run: &Observation, name: &str) -> Option<String> {
        let kept = format!("{KEPT}/{name}-{}", short_id());
        fs::create_dir_all(self.dir.join(KEPT)).ok()?;
        fs::rename(&run.scratch.0, self.dir.join(&kept)).ok()?;
        Some(kept)
    }
}

fn observe(result: &RunResult, scratch: ScratchDir) -> Observation {
    let read = history::read_path(&scratch.0.join("history.jsonl"));
    let history = read.ok().map(|read| read.history);
    let history = history.as_ref();
    let has_passed = result.outcome == Outcome::Passed;
    let unless_passed = |text: &String| if has_passed { "" } else { text }.to_owned();
    let mut behaviours = log_templates(&scratch.0.join("nodes"));
    behaviours.extend(history.into_iter().flat_map(client_and_leader_behaviours));
    let hash = |text: &String| u32::from_str_radix(&digest_of(text.as_bytes())[..8], 16).ok();
    let blind_spots = result.typed_blind_spots();
    let blind_spots = blind_spots.filter(|spot| !matches!(spot.subject, Subject::Fault(_)));
    let (faults, uncounted) = history.map(effective_faults).unwrap_or_default();
    let trial = Trial {
        number: 0,
        workload: result.workload.clone(),
        features: BTreeSet::new(),
        faults,
        outcome: result.outcome,
        sentence: unless_passed(&result.sentence),
        blind_spots: blind_spots
            .map(|spot| spot.to_string())
            .chain(uncounted)
            .collect(),
        is_unrecovered: result.outcome == Outcome::Inconclusive
            && history.is_some_and(policy::has_failed_recovery),
        at_ms: 0,
        duration_ms: result.duration_ms,
        faulty_ms: history.map_or(0, time_under_faults_ns) / 1_000_000,
        had_leader: history.is_some_and(|all| leaders::views(all).any(|view| view.is_claim())),
        behaviours: behaviours.iter().filter_map(hash).collect(),
        violations: violations(result, &scratch.0),
        plan: unless_passed(&result.plan),
        run: None,
    };
    Observation {
        trial,
        version: result.system.version.clone(),
        was_starved: history.is_some_and(|history| starved_ns(history) > history.end() / 3),
        scratch,
    }
}

/// The violations of a run. One that an earlier one may have caused comes after it: a panic
/// explains a crash, and anything explains unavailability.
fn violations(result: &RunResult, dir: &Path) -> Vec<Violation> {
    let mut violated = report::most_basic_first(&result.properties);
    violated.retain(|property| property.is_violated());
    if violated.is_empty() {
        return Vec::new();
    }
    violated.sort_by_key(|property| match property.name.as_str() {
        "log-pattern" => 0,
        "crash" => 1,
        "server-recovery" => 3,
        "availability" => 4,
        _ => 2,
    });
    let after_ms = violation_time_ms(dir, result).unwrap_or(result.duration_ms);
    let describe = |property: &report::result::Property| {
        let counterexample = property.checked.counterexample.as_ref();
        let fingerprint = property.fingerprint.as_ref().unwrap_or(&property.name);
        Violation {
            anomaly: Anomaly {
                fingerprint: fingerprint.clone(),
                wording: counterexample.map(wording).unwrap_or_default(),
            },
            summary: counterexample
                .map_or(&result.sentence, |one| &one.summary)
                .clone(),
            after_ms,
            known: property.known.as_ref().map(|known| known.issue.clone()),
        }
    };
    violated.into_iter().map(describe).collect()
}

/// A digest of the words that describe a violation, whatever their order and number. Function names
/// are left out, so that one failure has the same words in every workload.
fn wording(counterexample: &Counterexample) -> String {
    let notes = counterexample.rows.iter();
    let texts = notes.filter_map(checkers::Row::context_note);
    let texts = Vec::from_iter(texts.chain([counterexample.summary.as_str()]));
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

/// The faults that affected the system, and the blind spots of those whose effect could not be
/// counted. A fault that missed the system has a count and a `gap`, even if the run passed.
fn effective_faults(history: &History) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut names, mut blind_spots) = (BTreeSet::new(), BTreeSet::new());
    for fault in history.faults().iter().filter(|fault| fault.held()) {
        let touched = fault.end.and_then(|end| end.value().get("touched"));
        let touched = touched.map(ValueRef::to_json).unwrap_or_default();
        let contact: Contact = serde_json::from_value(touched).unwrap_or_default();
        if contact.gap.is_some() && contact.count.is_some() {
            continue;
        }
        blind_spots.extend(contact.gap);
        names.insert(fault.begin.f().to_owned());
    }
    (names, blind_spots)
}

fn time_under_faults_ns(history: &History) -> u64 {
    let faults = history.faults().into_iter();
    let faults = faults.filter(|fault| {
        let is_maintenance = fault.text("programs") == Some("running");
        fault.is_verified() && (!is_maintenance || fault.text("clock").is_some())
    });
    let spans = faults.map(|fault| (fault.begin_time(), fault.end_time().min(history.end())));
    covered_ns(spans.collect())
}

fn starved_ns(history: &History) -> u64 {
    let problems = history.events();
    let problems = problems.filter(|event| event.is_observer() && event.f() == "host");
    let spans = problems.filter_map(|event| {
        let problem: HostProblem = serde_json::from_value(event.value().to_json()).ok()?;
        matches!(problem.why, HostCause::Starved | HostCause::Stopped)
            .then_some((problem.from_ns, problem.until_ns))
    });
    covered_ns(spans.collect())
}

/// The length of the union of time spans.
fn covered_ns(mut spans: Vec<(u64, u64)>) -> u64 {
    spans.sort_unstable();
    let (mut total, mut covered_until) = (0, 0);
    for (from, until) in spans {
        total += until.saturating_sub(from.max(covered_until));
        covered_until = covered_until.max(until);
    }
    total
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

/// The templates of the lines in the nodes' logs.
fn log_templates(nodes: &Path) -> BTreeSet<String> {
    let dirs = folders(nodes).into_iter();
    let entries = dirs.filter_map(|node| fs::read_dir(nodes.join(node)).ok());
    let files = entries.flatten().flatten().map(|entry| entry.path());
    let logs = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let logs = logs.filter_map(|path| File::open(path).ok());
    let lines = logs.flat_map(|log| {
        let lines = BufReader::new(log.take(LOG_BYTES_MAX)).lines();
        lines.map_while(Result::ok)
    });
    lines.map(|line| template(&line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_spans_count_once() {
        assert_eq!(covered_ns(vec![(5, 9), (0, 2), (6, 7), (8, 12)]), 9);
    }

    #[test]
    fn a_fault_that_touched_nothing_was_not_tried_and_an_uncounted_one_is_a_blind_spot() {
        let history = testing::script::history(
            "register",
            r#"1 nemesis kill - {"id":1,"phase":"begin","verified":true}
            2 nemesis kill - {"id":1,"phase":"end","verified":true}
            3 nemesis disk-full - {"id":2,"phase":"begin","verified":true}
            4 nemesis disk-full - {"id":2,"phase":"end","verified":true,"touched":{"count":0,"gap":"no call"}}
            5 nemesis cut - {"id":3,"phase":"begin","verified":true}
            6 nemesis cut - {"id":3,"phase":"end","verified":true,"touched":{"count":null,"gap":"not counted"}}"#,
        );
        let (faults, blind_spots) = effective_faults(&history);
        assert_eq!(Vec::from_iter(faults), ["cut", "kill"]);
        assert_eq!(Vec::from_iter(blind_spots), ["not counted"]);
    }

    #[test]
    fn a_wording_ignores_numbers_and_names_but_not_words() {
        let of = |summary: &str| {
            let (summary, rows) = (summary.to_owned(), Vec::new());
            wording(&Counterexample { summary, rows })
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
