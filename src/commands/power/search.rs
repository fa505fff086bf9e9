//! `schism power --within`: repeats a suite until each seeded bug has been detected once.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use checkers::Verdict;
use params::format_ns;
use records::result::{Exit, Outcome, RunResult};
use tokio::time::Instant;

use crate::commands::prepare::run_suite;
use crate::commands::{CommandResult, print_table};
use crate::definitions::suite::{Cell, Suite};
use crate::runner::progress::Progress;
use crate::strategies::batch::Options;
use support::interrupt::Interrupt;
use support::output;

#[derive(Default)]
struct BugProgress {
    runs: u64,
    /// The cell that detected the bug, and the violated properties.
    detected: Option<(String, String)>,
}

/// Splits the id of a mutated cell into the original id and the bug.
fn split_mutant_id(id: &str) -> (&str, &str) {
    id.rsplit_once('/').unwrap_or(("", id))
}

/// Returns the first `size` items of the queue, and rotates them to its end.
fn next_batch<T: Clone>(queue: &mut VecDeque<T>, size: usize) -> Vec<T> {
    let batch: Vec<T> = queue.iter().take(size).cloned().collect();
    queue.rotate_left(batch.len());
    batch
}

/// Runs the mutated cells in turn, leaving out those whose bug has been detected.
pub(super) async fn run_until_all_bugs_detected(
    mut suite: Suite,
    options: &Options,
    within: Duration,
    interrupt: &Interrupt,
) -> CommandResult {
    let mut queue: VecDeque<Cell> = std::mem::take(&mut suite.cells).into();
    let mut bugs: BTreeMap<String, BugProgress> = queue
        .iter()
        .map(|cell| {
            (
                split_mutant_id(&cell.id).1.to_owned(),
                BugProgress::default(),
            )
        })
        .collect();
    let jobs = options.jobs.unwrap_or(suite.jobs).max(1);
    let mut options = options.clone();
    let clock = Instant::now();
    while !queue.is_empty() && clock.elapsed() < within {
        let undetected = bugs.values().filter(|bug| bug.detected.is_none()).count();
        suite.cells = next_batch(&mut queue, (undetected / jobs).max(1) * jobs);
        options.deadline = Some(within.saturating_sub(clock.elapsed()));
        let progress = Progress::without_summary();
        let ended = run_suite(&suite, &options, interrupt, progress, None).await?;
        let results = || ended.night.runs.iter().map(|run| &run.result);
        for result in results() {
            record_mutant_run(&mut bugs, result);
        }
        let is_broken = clock.elapsed() < within
            && results().all(|result| result.outcome == Outcome::HarnessFailed);
        let signal = *interrupt.borrow();
        if let Some(exit) = signal.or(is_broken.then_some(Exit::Harness)) {
            print_results(&bugs, clock.elapsed());
            return Err(exit);
        }
        queue.retain(|cell| bugs[split_mutant_id(&cell.id).1].detected.is_none());
        options.seed = options.seed.map(|seed| seed.wrapping_add(1));
    }
    print_results(&bugs, clock.elapsed());
    if queue.is_empty() {
        Ok(Exit::Passed)
    } else {
        Ok(Exit::Inconclusive)
    }
}

fn record_mutant_run(bugs: &mut BTreeMap<String, BugProgress>, result: &RunResult) {
    let (cell, bug) = split_mutant_id(&result.cell);
    let Some(progress) = bugs.get_mut(bug) else {
        return;
    };
    progress.runs += u64::from(!matches!(
        result.outcome,
        Outcome::HarnessFailed | Outcome::Interrupted
    ));
    if result.outcome == Outcome::Violation {
        let mut violated: Vec<&str> = (result.properties.iter())
            .filter(|property| property.asserted && property.checked.verdict == Verdict::Invalid)
            .map(|property| property.name.as_str())
            .collect();
        violated.dedup();
        progress
            .detected
            .get_or_insert_with(|| (cell.to_owned(), violated.join(", ")));
    }
}

fn print_results(bugs: &BTreeMap<String, BugProgress>, elapsed: Duration) {
    let rows = bugs.iter().map(|(bug, progress)| {
        let missed = || ("(missed)".to_owned(), String::new());
        let (cell, violated) = progress.detected.clone().unwrap_or_else(missed);
        vec![bug.clone(), progress.runs.to_string(), cell, violated]
    });
    print_table(&["seeded bug", "runs", "detected by", "violated"], rows);
    let detected = bugs.values().filter(|bug| bug.detected.is_some()).count();
    output::line(format_args!(
        "detected {detected} of {} seeded bugs in {}",
        bugs.len(),
        format_ns(elapsed.as_nanos() as u64)
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_rotate_through_the_queue_without_duplicates() {
        let mut queue = VecDeque::from([1, 2, 3]);
        assert_eq!(next_batch(&mut queue, 2), [1, 2]);
        assert_eq!(next_batch(&mut queue, 2), [3, 1]);
        assert_eq!(next_batch(&mut queue, 9), [2, 3, 1]);
    }
}
