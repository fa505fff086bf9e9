//! The real-time order of events: by history position, or by timestamps and clock error.

use history::{EventRef, Header, History};

use crate::params::{Param, Takes};
use crate::{Budget, CheckResult, Reason, Verdict};

/// How events that are close together are ordered in real time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ties {
    /// By their position in the history, which a single recorder wrote in real-time order.
    Ordered,
    /// By timestamp: one operation precedes another only if it ended more than `error_ns` before
    /// the other began.
    Concurrent {
        /// The maximum clock error, in nanoseconds.
        error_ns: u64,
    },
}

/// Whether events at the same time are ordered.
pub const TIES: Param = Param {
    name: "ties",
    takes: Takes::Word(&["ordered", "concurrent"]),
    default: "ordered",
    about: "`ordered`: events with equal timestamps keep their history order; `concurrent`: they \
            are unordered",
};

/// The maximum error of event timestamps.
pub const CLOCK_ERROR: Param = Param {
    name: "clock_error_ms",
    takes: Takes::Ms,
    default: "0",
    about: "maximum clock offset between processes; operations separated by less than this are \
            treated as concurrent",
};

impl Ties {
    /// The ordering that the header declares.
    pub fn of(header: &Header) -> Ties {
        let error_ns = header.param_ms(CLOCK_ERROR.name).unwrap_or(0);
        match (TIES.word(header), error_ns.checked_sub(1)) {
            ("ordered", None) => Ties::Ordered,
            // Events exactly the clock error apart are tied, and so keep their history order.
            ("ordered", Some(error_ns)) => Ties::Concurrent { error_ns },
            _ => Ties::Concurrent { error_ns },
        }
    }

    /// A completion's position in real-time order, comparable with the results of
    /// [`begin`](Self::begin).
    pub fn end(self, event: EventRef<'_>) -> u64 {
        match self {
            Ties::Ordered => event.index() as u64,
            Ties::Concurrent { error_ns } => event.time().saturating_add(error_ns),
        }
    }

    /// An invocation's position in real-time order. It exceeds a completion's position only if that
    /// completion definitely came first.
    pub fn begin(self, event: EventRef<'_>) -> u64 {
        match self {
            Ties::Ordered => event.index() as u64,
            Ties::Concurrent { .. } => event.time(),
        }
    }
}

/// Runs a check that relies on event order, allowing for tied timestamps and clock error. A
/// violation counts only if it remains when completions are delayed as far as the clocks allow.
/// Delaying a completion must never create a violation for `check`.
///
/// The order within one process is known even where timestamps are ambiguous. If the verdict
/// depends on that order, it is `unknown`, because no single event order expresses both
/// constraints.
pub fn check(
    history: &History,
    budget: &Budget,
    check: impl Fn(&History) -> CheckResult,
) -> CheckResult {
    let found = check(history);
    let Ties::Concurrent { error_ns } = Ties::of(&history.header) else {
        return found;
    };
    if found.verdict != Verdict::Invalid {
        return found;
    }
    if let Err(limit) = budget.hold(history.heap_bytes() as u64) {
        let text = "rechecking in timestamp order".to_owned();
        return CheckResult::unknown(Reason::exhausted(limit, text));
    }
    let late = history.answered_late_by_clocks(error_ns);
    let mut by_clocks = check(&late);
    if let Some(counterexample) = &mut by_clocks.counterexample {
        for row in &mut counterexample.rows {
            row.event = late.event(row.event).recorded();
        }
        counterexample.rows.sort_by_key(|row| row.event);
    }
    if by_clocks.verdict != Verdict::Valid {
        return by_clocks;
    }
    let in_turn = check(&history.answered_late(error_ns));
    if in_turn.verdict != Verdict::Invalid {
        return in_turn;
    }
    let undecided = "some operations are too close to order by timestamp, and the verdict depends \
     on their order within a process, which this checker cannot combine with clock error";
    CheckResult {
        verdict: Verdict::Unknown(Reason::Coverage(undecided.to_owned())),
        ..by_clocks
    }
}
