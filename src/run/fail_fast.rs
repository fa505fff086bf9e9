//! Checks the history while it is being recorded, so that a run stops soon after a violation.
//!
//! The remaining time is better spent on a rerun. These checks are not a verdict, which always
//! comes from the full history after the run. Only checkers whose violations [cannot be undone by
//! later events](Law::Lasting) are used, and only in cells that expect no violation. A crash also
//! stops a cell that is driven by phases, whose steps would wait in vain for the crashed server.
//!
//! Each check reads the whole history so far, on its own low-priority thread. A slow check delays
//! the next one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use checkers::{Budget, Checker, Law, Verdict, log_pattern};
use history::clock::Clock;
use tokio::sync::oneshot;

use crate::definitions::suite::{Cell, Expect};
use support::check;

/// The minimum interval between checks.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a check is at least this many times as long as the check.
const IDLE_FACTOR: u32 = 20;
const CHECK_WITHIN: Duration = Duration::from_secs(5);
/// The memory limit for reading the history, and for each checker.
const BYTES_MAX: u64 = 256 << 20;
/// A kill is recorded after the exit that it explains, but no later than this.
const EXPLAINED_WITHIN_NS: u64 = 2_000_000_000;
/// The lowest scheduling priority.
const NICE: i32 = 19;

/// Checks the growing history of a run for violations.
pub struct FailFast {
    path: PathBuf,
    checkers: Vec<&'static dyn Checker>,
}

impl FailFast {
    /// Selects the asserted checkers of a cell that expects no violation. Properties in `known`
    /// never stop a run, because stopping could hide a new violation.
    pub fn new(cell: &Cell, path: &Path) -> FailFast {
        let is_known = |name: &str| {
            cell.checks
                .known
                .iter()
                .any(|known| known.property() == name)
        };
        let expects_none = matches!(cell.checks.expect, None | Some(Expect::Valid));
        // A required log line may appear late in the run.
        let needs_the_end =
            cell.checks.checker_params.contains_key(log_pattern::MUST) || cell.is_scripted();
        let wanted =
            |name: &&String| !is_known(name) && !cell.checks.custom_checkers.contains_key(*name);
        let checker_names: Vec<String> =
            cell.checks.asserts.iter().filter(wanted).cloned().collect();
        let mut checkers = check::find_checkers(&checker_names).unwrap_or_default();
        let stops_at_crash = cell.is_driven_by_phases()
            && cell
                .nemesis
                .faults
                .iter()
                .all(|it| it.overhead_ns() < EXPLAINED_WITHIN_NS);
        checkers.retain(|checker| {
            let is_final = checker.laws().contains(&Law::Lasting)
                || stops_at_crash && checker.name() == "crash";
            expects_none && !needs_the_end && is_final
        });
        FailFast {
            path: path.to_owned(),
            checkers,
        }
    }

    /// Waits for a violation, and returns its property. Never returns if there is none.
    pub async fn wait_for_violation(&self) -> &'static str {
        let mut pause = CHECK_EVERY;
        while !self.checkers.is_empty() {
            tokio::time::sleep(pause).await;
            let clock = Clock::start();
            match self.check_partial_history().await {
                Ok(None) => {}
                Ok(Some(property)) => return property,
                // The history only grows, so later checks would fail too.
                Err(HistoryTooLargeError) => break,
            }
            pause = CHECK_EVERY.max(IDLE_FACTOR * Duration::from_nanos(clock.now()));
        }
        std::future::pending().await
    }

    async fn check_partial_history(&self) -> Result<Option<&'static str>, HistoryTooLargeError> {
        let guard = CheckGuard(Arc::new(Budget::new(u64::MAX, BYTES_MAX).on_threads(1)));
        let path = self.path.clone();
        let checkers = self.checkers.clone();
        let budget = guard.0.clone();
        let (sender, mut receiver) = oneshot::channel();
        let thread = std::thread::Builder::new().name("lookout".to_owned());
        let started = thread.spawn(move || {
            // Ignore failure: the priority is already low. This affects only the current thread.
            let _ = rustix::process::setpriority_process(None, NICE);
            let _ = sender.send(first_violation(&path, &checkers, &budget));
        });
        if started.is_err() {
            return Ok(None);
        }
        if let Ok(result) = tokio::time::timeout(CHECK_WITHIN, &mut receiver).await {
            return result.unwrap_or(Ok(None));
        }
        guard.0.cancel();
        receiver.await.unwrap_or(Ok(None))
    }
}

/// Cancels a background check when dropped.
struct CheckGuard(Arc<Budget>);

impl Drop for CheckGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// The history is too large to check during the run.
#[derive(Debug, PartialEq, Eq)]
struct HistoryTooLargeError;

/// The first property that the history so far violates.
fn first_violation(
    path: &Path,
    checkers: &[&'static dyn Checker],
    budget: &Budget,
) -> Result<Option<&'static str>, HistoryTooLargeError> {
    let options = history::Options {
        bytes_max: Some(BYTES_MAX),
        ..history::Options::default()
    };
    let history = match history::read_path_with(path, &options) {
        Ok(read) => read.history,
        Err(history::Error::TooLarge { .. }) => return Err(HistoryTooLargeError),
        // The final check reports other read errors.
        Err(_) => return Ok(None),
    };
    let is_violated = |checker: &&&dyn Checker| {
        if !checker.laws().contains(&Law::Lasting) {
            let is_settled = |row: &checkers::Row| {
                history.event(row.event).time() + EXPLAINED_WITHIN_NS < history.end()
            };
            return checker
                .violations(&history, budget)
                .iter()
                .any(|it| it.rows.iter().all(is_settled));
        }
        let check =
            |part: &history::History| vec![checkers::run_beside(**checker, &[], part, budget)];
        let results = check::parts::check_each_workload(checker.name(), &history, check);
        results.iter().any(|it| it.verdict == Verdict::Invalid)
    };
    Ok(checkers
        .iter()
        .find(is_violated)
        .map(|checker| checker.name()))
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryWriter, Kind, Process};
    use serde_json::Value;

    use super::*;

    fn parse_cell(extra_toml: &str) -> Cell {
        let text = format!(
            "name = \"s\"\n[[cell]]\nid = \"a\"\nworkload = \"ids\"\nsystem = \"conclave\"\n{extra_toml}"
        );
        let mut suite = crate::definitions::suite::parse("s.toml", &text).unwrap();
        suite.cells.remove(0)
    }

    fn checker_names(extra_toml: &str) -> Vec<&'static str> {
        let fail_fast = FailFast::new(&parse_cell(extra_toml), Path::new("x"));
        fail_fast
            .checkers
            .iter()
            .map(|checker| checker.name())
            .collect()
    }

    #[test]
    fn only_irrevocable_and_unexpected_violations_stop_a_run() {
        assert!(checker_names("").contains(&"unique-ids"));
        assert!(!checker_names("").contains(&"availability"));
        assert!(checker_names("expect = \"invalid:unique-ids\"").is_empty());
        assert!(checker_names("checker-params = { log_must = [\"x\"] }").is_empty());
        let known = "known = { fingerprint = \"unique-ids:x\", issue = \"https://x\", owner = \"x\", \
                     expires = 2026-12-31 }";
        assert!(!checker_names(known).contains(&"unique-ids"));
    }

    #[test]
    fn violation_is_found_in_an_unfinished_history() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let checkers = check::find_checkers(&["unique-ids".to_owned()]).unwrap();
        let violation_in = |ids: &[u64]| {
            let header = Header::new("ids", &[]).with_end();
            let mut writer = HistoryWriter::new(Vec::new(), &header).unwrap();
            for &id in ids {
                for (kind, value) in [(Kind::Invoke, Value::Null), (Kind::Ok, id.into())] {
                    let event = Event::new(0, Process::Number(0), kind, "generate", value);
                    writer.append(&event).unwrap();
                }
            }
            let mut so_far = writer.into_inner().unwrap();
            // The next event is only partly written.
            so_far.extend(b"{\"i\":");
            std::fs::write(&path, so_far).unwrap();
            first_violation(&path, &checkers, &Budget::unlimited()).unwrap()
        };
        assert_eq!(violation_in(&[7, 8]), None);
        assert_eq!(violation_in(&[7, 8, 7]), Some("unique-ids"));
    }
}
