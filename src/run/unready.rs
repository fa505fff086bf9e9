//! Examines servers that stay unready after healing, to tell a slow one from one that is stuck.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use futures_util::future::join_all;
use history::clock::Clock;
use params::SECOND;
use regex::{Regex, RegexSet};
use systems::protocol::REPLICA_STATE;

use super::deploy::{Observers, log_file};
use super::replicas::ask;
use crate::definitions::services::service_names;
use crate::definitions::suite::Cell;

/// How often servers are examined within the time that they get to become ready.
const ROUNDS: u64 = 10;
/// A system with a `stuck-log` is examined at least this often, because such a line shortens the wait.
const STUCK_LOG_EVERY_NS: u64 = 6 * SECOND;
/// A server that has not repeated such a line for this long may be under repair.
const STUCK_LOG_VALID_NS: u64 = 15 * SECOND;
const STATUS_WITHIN: Duration = Duration::from_millis(500);
const LOG_LINES: usize = 1000;
const REPEATS_MIN: usize = 3;
const QUOTE_CHARS: usize = 240;

pub(super) struct Examiner<'c> {
    cell: &'c Cell,
    /// The time since the last round. A server that is soon ready is never examined.
    clock: Clock,
    /// The highest position of each replica so far, by its group and its node.
    positions: Positions,
    /// The end of each server's logs in the last round.
    logs: BTreeMap<String, String>,
    stuck_log: RegexSet,
    /// Each server's last line that matches `stuck_log`, and the time since it was found.
    stuck_lines: BTreeMap<String, (String, Clock)>,
}

type Positions = BTreeMap<(Option<String>, String), u64>;

impl Examiner<'_> {
    pub(super) fn start(cell: &Cell) -> Examiner<'_> {
        Examiner {
            cell,
            clock: Clock::start(),
            positions: Positions::new(),
            logs: BTreeMap::new(),
            stuck_log: RegexSet::new(cell.system.stuck_log()).expect("the system has checked them"),
            stuck_lines: BTreeMap::new(),
        }
    }

    /// Adds to the reasons whether their servers are catching up, and which error they keep logging.
    pub(super) async fn examine(&mut self, observers: &Observers, reasons: &mut [Unready]) {
        let mut every_ns = self.cell.recovery_bounds().start_ns / ROUNDS;
        if !self.stuck_log.is_empty() {
            every_ns = every_ns.min(STUCK_LOG_EVERY_NS);
        }
        if self.clock.now() >= every_ns && reasons.iter().any(is_unready) {
            self.read_servers(observers, reasons).await;
        }
        for reason in reasons.iter_mut().filter(|reason| is_unready(reason)) {
            let found = reason.node.as_ref().and_then(|it| self.stuck_lines.get(it));
            if let Some((line, age)) = found
                && age.now() < STUCK_LOG_VALID_NS
            {
                reason.logged = Some(systems::secrets::excerpt(line, QUOTE_CHARS));
                reason.logs_stuck = true;
            }
        }
    }

    async fn read_servers(&mut self, observers: &Observers, reasons: &mut [Unready]) {
        let answers = observers.iter().map(|observer| async move {
            let mut locked = observer.lock().await;
            let node = locked.node().clone();
            // A server that hangs would block its observer for much longer.
            let is_responsive =
                locked.supports(REPLICA_STATE) && locked.status(false, STATUS_WITHIN).await.is_ok();
            drop(locked);
            let state = if is_responsive {
                ask(node.name(), observer, 0).await.ok().flatten()
            } else {
                None
            };
            (node, state)
        });
        let before = self.positions.clone();
        for (node, state) in join_all(answers).await {
            let name = node.name().to_owned();
            let catching_up = state.is_some_and(|it| {
                let position = it.position.unwrap_or(it.state.len() as u64);
                let replica = (it.group, name.clone());
                let highest = self.positions.entry(replica.clone()).or_default();
                *highest = position.max(*highest);
                is_catching_up(&before, &replica, position)
            });
            let Some(reason) = reasons
                .iter_mut()
                .find(|it| is_unready(it) && it.node.as_ref() == Some(&name))
            else {
                continue;
            };
            let mut log = String::new();
            for service in service_names(self.cell, &name) {
                // An attached server has no log here.
                log += &node
                    .tail(&log_file(&service), LOG_LINES)
                    .await
                    .unwrap_or_default();
                log.push('\n');
            }
            let log = self.cell.system.secrets().hide(log);
            let error = self
                .logs
                .get(&name)
                .and_then(|earlier| repeated_error(earlier, &log));
            reason.logged = error.map(|it| systems::secrets::excerpt(it, QUOTE_CHARS));
            reason.catching_up = catching_up;
            if let Some(line) = log.lines().rfind(|line| self.stuck_log.is_match(line))
                && self.stuck_lines.get(&name).is_none_or(|old| old.0 != line)
            {
                let found = (line.to_owned(), Clock::start());
                self.stuck_lines.insert(name.clone(), found);
            }
            self.logs.insert(name, log);
        }
        self.clock = Clock::start();
    }
}

fn is_unready(reason: &Unready) -> bool {
    reason.symptom == Symptom::NotReady
}

/// Whether a replica has advanced, but not to where another one was in the last round. One that merely
/// keeps up with new writes has no reason to be unready.
fn is_catching_up(before: &Positions, replica: &(Option<String>, String), position: u64) -> bool {
    before.get(replica).is_some_and(|&own| own < position)
        && before
            .iter()
            .any(|(other, &at)| other.0 == replica.0 && position < at)
}

/// The last line of the most frequent error in a log, among those that have recurred since `earlier`.
fn repeated_error<'l>(earlier: &str, log: &'l str) -> Option<&'l str> {
    let before = errors_in(earlier);
    let recurring = errors_in(log)
        .into_iter()
        .filter(|(text, it)| it.0 >= REPEATS_MIN && before.get(text) != Some(it));
    recurring.map(|it| it.1).max().map(|it| it.1.trim())
}

/// The number of lines and the last line of each error. Lines that differ only in numbers are one error.
fn errors_in(log: &str) -> BTreeMap<String, (usize, &str)> {
    static ERROR: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)\b(err|error|fatal|panic|severe)\b").expect("a valid pattern")
    });
    let mut errors = BTreeMap::new();
    for line in log.lines().filter(|it| ERROR.is_match(it)) {
        let entry = errors
            .entry(line.replace(char::is_numeric, ""))
            .or_insert((0, line));
        *entry = (entry.0 + 1, line);
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_is_behind_and_advances_is_catching_up() {
        let replica = |node: &str| (None, node.to_owned());
        let before = Positions::from([(replica("n1"), 50), (replica("n2"), 10)]);
        let found = [10, 11, 50].map(|at| is_catching_up(&before, &replica("n2"), at));
        assert_eq!(found, [false, true, false]);
    }

    #[test]
    fn an_error_is_quoted_only_while_it_recurs() {
        let earlier = "ERROR old\n".repeat(9) + "1 ERROR cannot bind\n2 ERROR cannot bind\n";
        let log = earlier.clone() + "30 ERROR cannot bind\n" + &"INFO voting\n".repeat(9);
        assert_eq!(repeated_error(&earlier, &log), Some("30 ERROR cannot bind"));
        assert_eq!(repeated_error(&log, &log), None);
    }
}
