//! Tracks which workloads have succeeded. Faults on an attached cluster wait for that, because they
//! would otherwise harm its other users without testing anything. A dense plan goes on until each
//! has succeeded often enough.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use history::{Access, Operations, split_function};

#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    has_written: bool,
    count: u64,
}

/// What each workload has achieved, by the qualifier of its functions. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Successes(Arc<Mutex<BTreeMap<Option<String>, Tally>>>);

impl Successes {
    fn tallies(&self) -> MutexGuard<'_, BTreeMap<Option<String>, Tally>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that an operation has succeeded.
    pub fn record(&self, function: &str, is_write: bool) {
        let qualifier = split_function(function).0.map(str::to_owned);
        let mut tallies = self.tallies();
        let tally = tallies.entry(qualifier).or_default();
        tally.has_written |= is_write;
        tally.count += 1;
    }

    fn tally(&self, qualifier: Option<&str>) -> Tally {
        let tally = self.tallies().get(&qualifier.map(str::to_owned)).copied();
        tally.unwrap_or_default()
    }

    /// The number of successes of the workload whose functions have this qualifier.
    pub fn count(&self, qualifier: Option<&str>) -> u64 {
        self.tally(qualifier).count
    }

    /// What has yet to succeed for the workload whose functions have this qualifier.
    pub fn missing(
        &self,
        qualifier: Option<&str>,
        operations: &Operations,
    ) -> Option<&'static str> {
        let own = operations
            .functions
            .iter()
            .filter(|(name, _)| split_function(name).0 == qualifier);
        // A workload without functions has only `status`, which has answered already.
        let may_write = own
            .map(|(_, it)| matches!(it.access, Access::Write | Access::Transaction))
            .max()?;
        let tally = self.tally(qualifier);
        if may_write {
            (!tally.has_written).then_some("write")
        } else {
            (tally.count == 0).then_some("operation")
        }
    }
}

#[cfg(test)]
mod tests {
    use history::Operation;

    use super::*;

    fn operations() -> Operations {
        let mut operations = Operations::default();
        let functions = [
            ("write", Access::Write),
            ("append/txn", Access::Transaction),
            ("scan/list", Access::Read),
        ];
        let functions = functions.map(|(name, it)| (name.to_owned(), Operation::steady(it)));
        operations.functions.extend(functions);
        operations
    }

    #[test]
    fn a_workload_without_functions_is_not_waited_for() {
        assert_eq!(
            Successes::default().missing(None, &Operations::default()),
            None
        );
    }

    #[test]
    fn each_workload_needs_a_success_of_its_own() {
        let successes = Successes::default();
        let missing =
            || [None, Some("append"), Some("scan")].map(|it| successes.missing(it, &operations()));
        successes.record("write", true);
        successes.record("append/txn", false);
        assert_eq!(missing(), [None, Some("write"), Some("operation")]);
        successes.record("append/txn", true);
        successes.record("scan/list", false);
        assert_eq!(missing(), [None; 3]);
        assert_eq!([None, Some("append")].map(|it| successes.count(it)), [1, 2]);
    }
}
