//! Checks the history while it is being recorded, so that a run stops soon after a violation.
//!
//! The remaining time is better spent on a rerun. These checks are not a verdict, which always
//! comes from the full history after the run. Only checkers whose violations [cannot be undone by
//! later events](Law::Lasting) are used, and only in cells that expect no violation.
//!
//! Each check reads the whole history so far, on its own low-priority thread. A slow check delays
//! the next one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use checkers::{Budget, Checker, Law, Verdict, log_pattern};
use history::clock::Clock;
use tokio::sync::oneshot;

use crate::check;
use crate::suite::{Cell, Expect};

/// How often it looks at least.
const EVERY: Duration = Duration::from_secs(1);
/// Between two looks lies this many times as long as the first of them took.
const REST: u32 = 20;
/// A look that takes longer is given up.
const WITHIN: Duration = Duration::from_secs(5);
/// For reading the history, and then for each checker.
const BYTES_MAX: u64 = 256 << 20;
/// The least of all priorities.
const NICE: i32 = 19;

/// Who looks at the history of a run.
pub struct FailFast {
    path: PathBuf,
    checkers: Vec<&'static dyn Checker>,
}

impl FailFast {
    /// Looks for what a cell asserts and does not expect to be violated. What is known does not end
    /// a run: it may hide what is not.
    pub fn of(cell: &Cell, path: &Path) -> FailFast {
        let is_known = |name: &str| {
            let known = cell.known.iter();
            let mut properties = known.filter_map(|known| known.fingerprint.split(':').next());
            properties.any(|property| property == name)
        };
        let expects_none = matches!(cell.expect, None | Some(Expect::Valid));
        // What logs must say may be said late.
        let needs_the_end = cell.checker_params.contains_key(log_pattern::MUST);
        let wanted = |name: &&String| !is_known(name) && !cell.custom_checkers.contains_key(*name);
        let names: Vec<String> = cell.asserts.iter().filter(wanted).cloned().collect();
        let mut checkers = check::select(&names).unwrap_or_default();
        checkers.retain(|checker| {
            expects_none && !needs_the_end && checker.laws().contains(&Law::Lasting)
        });
        FailFast {
            path: path.to_owned(),
            checkers,
        }
    }

    /// Waits until a property is seen to be violated, and says which; for ever if none is.
    pub async fn sees(&self) -> &'static str {
        let mut pause = EVERY;
        while !self.checkers.is_empty() {
            tokio::time::sleep(pause).await;
            let clock = Clock::start();
            match self.look().await {
                Ok(None) => {}
                Ok(Some(property)) => return property,
                // It only grows.
                Err(HistoryTooLargeError) => break,
            }
            pause = EVERY.max(REST * Duration::from_nanos(clock.now()));
        }
        std::future::pending().await
    }

    /// Looks once.
    async fn look(&self) -> Result<Option<&'static str>, HistoryTooLargeError> {
        let look = CheckGuard(Arc::new(Budget::new(u64::MAX, BYTES_MAX).on_threads(1)));
        let (path, checkers, budget) = (self.path.clone(), self.checkers.clone(), look.0.clone());
        let (tell, mut told) = oneshot::channel();
        let thread = std::thread::Builder::new().name("lookout".to_owned());
        let started = thread.spawn(move || {
            // Who is refused a low priority has it already. It holds for this thread alone.
            let _ = rustix::process::setpriority_process(None, NICE);
            let _ = tell.send(violated(&path, &checkers, &budget));
        });
        if started.is_err() {
            return Ok(None);
        }
        if let Ok(seen) = tokio::time::timeout(WITHIN, &mut told).await {
            return seen.unwrap_or(Ok(None));
        }
        look.0.cancel();
        told.await.unwrap_or(Ok(None))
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

/// The first of the properties that is violated in what was written so far.
fn violated(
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
        // Whatever it is, it is told when the run is over.
        Err(_) => return Ok(None),
    };
    let is_violated = |checker: &&&dyn Checker| {
        checkers::run(**checker, &history, budget).verdict == Verdict::Invalid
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

    fn cell(more: &str) -> Cell {
        let text = format!(
            "name = \"s\"\n[[cell]]\nid = \"a\"\nworkload = \"ids\"\nsystem = \"conclave\"\n{more}"
        );
        let mut suite = crate::suite::parse("s.toml", &text).unwrap();
        suite.cells.remove(0)
    }

    fn names(more: &str) -> Vec<&'static str> {
        let lookout = FailFast::of(&cell(more), Path::new("x"));
        lookout
            .checkers
            .iter()
            .map(|checker| checker.name())
            .collect()
    }

    #[test]
    fn only_what_lasts_and_nobody_expects_ends_a_run() {
        assert!(names("").contains(&"unique-ids"));
        assert!(!names("").contains(&"availability"));
        assert!(names("expect = \"invalid:unique-ids\"").is_empty());
        assert!(names("checker-params = { log_must = [\"x\"] }").is_empty());
        let known = "known = { fingerprint = \"unique-ids:x\", issue = \"https://x\", owner = \"x\", \
                     expires = 2026-12-31 }";
        assert!(!names(known).contains(&"unique-ids"));
    }

    #[test]
    fn a_violation_is_seen_in_a_history_that_has_no_end_yet() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let checkers = check::select(&["unique-ids".to_owned()]).unwrap();
        let sees = |ids: &[u64]| {
            let header = Header::new("ids", &[]).with_end();
            let mut writer = HistoryWriter::new(Vec::new(), &header).unwrap();
            for &id in ids {
                for (kind, value) in [(Kind::Invoke, Value::Null), (Kind::Ok, id.into())] {
                    let event = Event::new(0, Process::Number(0), kind, "generate", value);
                    writer.append(&event).unwrap();
                }
            }
            let mut so_far = writer.into_inner().unwrap();
            // Of the next event only a part is written.
            so_far.extend(b"{\"i\":");
            std::fs::write(&path, so_far).unwrap();
            violated(&path, &checkers, &Budget::unlimited()).unwrap()
        };
        assert_eq!(sees(&[7, 8]), None);
        assert_eq!(sees(&[7, 8, 7]), Some("unique-ids"));
    }
}
