//! Tracks the log ranges in which fatal errors are expected because of a fault.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use cluster::{Error, Node};
use systems::System;

/// The length of each log of a node at one moment.
type LogLengths = BTreeMap<String, u64>;

/// Which error lines are expected in a log during a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExpectedKind {
    /// The lines that match the system's own `bad-log`.
    FatalErrors,
    /// The lines that match `bad-log`, and the panic and crash messages of language runtimes.
    Panics,
    /// Also the lines that report a segmentation fault or a nil dereference.
    MemoryErrors,
}

/// The periods of a run in which errors were expected.
#[derive(Debug, Default)]
pub struct ExpectedErrors(Mutex<Vec<Period>>);

#[derive(Debug)]
struct Period {
    node: String,
    /// The fault's number; `None` for the removal of a member.
    cause: Option<u64>,
    excuse: ExpectedKind,
    from: LogLengths,
    until: Option<LogLengths>,
}

impl ExpectedErrors {
    /// Starts a period in which these errors are expected in a node's logs, or ends it with `None`.
    pub async fn set_expected_errors(
        &self,
        node: &Node,
        system: &System,
        cause: Option<u64>,
        excuse: Option<ExpectedKind>,
    ) -> Result<(), Error> {
        let now: LogLengths = super::files::sizes(node, system)
            .await?
            .into_iter()
            .collect();
        let mut periods = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(excuse) = excuse {
            periods.push(Period {
                node: node.name().to_owned(),
                cause,
                excuse,
                from: now,
                until: None,
            });
        } else if let Some(period) = periods
            .iter_mut()
            .rfind(|period| period.node == node.name() && period.cause == cause)
        {
            period.until.get_or_insert(now);
        }
        Ok(())
    }

    /// The byte ranges of one log in which errors were expected.
    pub(super) fn byte_ranges_in_log(
        &self,
        node: &str,
        file: &str,
    ) -> Vec<(Range<u64>, ExpectedKind)> {
        let length = |lengths: &LogLengths| lengths.get(file).copied().unwrap_or(0);
        let periods = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let here = periods.iter().filter(|period| period.node == node);
        here.map(|period| {
            if cluster::rotated_from(file).is_some() {
                // Which of its lines were written during the period is unknown.
                return (0..u64::MAX, period.excuse);
            }
            let end = period.until.as_ref().map_or(u64::MAX, length);
            (length(&period.from)..end, period.excuse)
        })
        .collect()
    }
}
