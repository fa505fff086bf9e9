//! Verifies a member that is about to be removed, with a watch that replays all writes of the run.

use history::History;
use params::Params;

use super::protocol::{POLL, POLL_AFTER_NS, PollResult, WRITE, WRITE_READ_AT, watch_request};
use crate::generator::{Context, Generator, Next, Outcome, Update, op};
use crate::readers::final_reads::{ATTEMPTS, PAUSE_NS};

/// Watches from the first acknowledged revision until the latest one arrives.
pub(super) fn departing_member_reads(params: &Params, history: &History) -> Box<dyn Generator> {
    let revisions = || {
        let writes = history.ops_of(&[WRITE, WRITE_READ_AT]);
        writes.filter_map(|write| write.output()?.get("revision")?.as_u64())
    };
    Replay {
        next: revisions().min().unwrap_or(1),
        marker: revisions().max().unwrap_or(0),
        extra: (params.int("extra-watches") > 0).then_some(0),
        is_open: false,
        failures: 0,
        due_ns: 0,
    }
    .boxed()
}

#[derive(Debug, Clone)]
struct Replay {
    /// The first revision that has not arrived.
    next: u64,
    marker: u64,
    extra: Option<u64>,
    is_open: bool,
    failures: u64,
    due_ns: u64,
}

impl Generator for Replay {
    fn next(&mut self, context: &Context) -> Next {
        if self.next > self.marker || self.failures >= ATTEMPTS {
            Next::Done
        } else if context.time < self.due_ns {
            Next::Pending { until: self.due_ns }
        } else if self.is_open {
            op(POLL).next(context)
        } else {
            let (f, value) = watch_request(self.next, self.extra);
            op(f).value(value).next(context)
        }
    }

    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        if !update.outcome.is_completion() {
            return;
        }
        self.is_open = update.outcome == Outcome::Ok;
        if update.f == POLL {
            let polled = PollResult::from_update(update);
            let next = polled.oldest.unwrap_or(polled.revision.saturating_add(1));
            (self.next, self.is_open) = (self.next.max(next), polled.is_open);
        }
        let has_failed = !self.is_open && update.outcome != Outcome::Ok;
        self.failures += u64::from(has_failed);
        self.due_ns = update.time + if has_failed { PAUSE_NS } else { POLL_AFTER_NS };
    }
}
