//! A tablet server: one thread that acquires, renews and releases the leases of its tablets.
//! Each step takes logarithmic time in their number.

use history::Lease;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::generator::{Invocation, Outcome, Update};
use crate::holder::{CLIENT_EXITED, is_lock_busy_response, is_loss};

/// The leases and schedule of one tablet server. Times are in nanoseconds.
#[derive(Debug, Clone, Default)]
pub(super) struct TabletServer {
    pub(super) thread: usize,
    /// The lock service node to send requests to.
    node: Option<usize>,
    ttl: u64,
    backoff: u64,
    assigned: BTreeSet<usize>,
    /// The fencing token of each tablet whose lease the server believes it holds.
    tokens: BTreeMap<usize, Value>,
    /// The tablets in `tokens` whose lease was lost and is not released yet.
    lost: BTreeSet<usize>,
    /// When each tablet that is assigned or held needs its next operation.
    due: BTreeMap<usize, u64>,
    /// The entries of `due`, ordered by time.
    queue: BTreeSet<(u64, usize)>,
    /// The tablet of the open operation.
    open: Option<usize>,
    /// The time of the first request since the last definite response.
    unanswered_since: Option<u64>,
    /// The end of the backoff after an error.
    resume_at: u64,
}

impl TabletServer {
    pub(super) fn new(
        thread: usize,
        node: Option<usize>,
        ttl_ms: u64,
        backoff: u64,
    ) -> TabletServer {
        TabletServer {
            thread,
            node,
            ttl: ttl_ms * 1_000_000,
            backoff,
            ..TabletServer::default()
        }
    }

    pub(super) fn assigned_tablets(&self) -> impl Iterator<Item = usize> {
        self.assigned.iter().copied()
    }

    /// Whether the server has received no response for a whole lease duration. An idle server is
    /// never down.
    pub(super) fn is_down(&self, now: u64) -> bool {
        let has_work = self.open.is_some() || !self.queue.is_empty();
        has_work
            && self
                .unanswered_since
                .is_some_and(|since| now > since + self.ttl)
    }

    pub(super) fn assign(&mut self, tablet: usize, now: u64) {
        self.assigned.insert(tablet);
        self.schedule_tablet_op(tablet, now);
    }

    pub(super) fn unassign(&mut self, tablet: usize) {
        self.assigned.remove(&tablet);
        if !self.tokens.contains_key(&tablet) {
            self.unschedule_tablet_op(tablet);
        }
    }

    /// Releases a tablet now if it has been moved to another server.
    pub(super) fn release_if_reassigned(&mut self, tablet: usize, now: u64) {
        if !self.assigned.contains(&tablet) && self.due.get(&tablet).is_some_and(|&at| at > now) {
            self.schedule_tablet_op(tablet, now);
        }
    }

    /// The time and tablet of the next operation.
    pub(super) fn next_due_operation(&self) -> Option<(u64, usize)> {
        let &(at, tablet) = self.queue.first()?;
        Some((at.max(self.resume_at), tablet))
    }

    pub(super) fn lease_invocation(&self, tablet: usize) -> Invocation {
        let lease = Lease {
            ttl_ms: self.ttl / 1_000_000,
        };
        let (f, value) = match self.tokens.get(&tablet) {
            None => ("acquire", lease.acquire()),
            Some(token) if self.assigned.contains(&tablet) && !self.lost.contains(&tablet) => {
                ("renew", lease.renew(token))
            }
            Some(token) => ("release", json!({ "token": token })),
        };
        Invocation {
            thread: self.thread,
            f,
            key: format!("T{tablet}").into(),
            value,
            server: self.node,
        }
    }

    pub(super) fn start_due_operation(&mut self) {
        self.open = self.next_due_operation().map(|(_, tablet)| tablet);
    }

    /// Handles an event of the server's thread. Returns the tablet if another server holds its
    /// lease.
    pub(super) fn handle_update(&mut self, update: &Update<'_>) -> Option<usize> {
        match update.outcome {
            Outcome::Invoked => _ = self.unanswered_since.get_or_insert(update.time),
            Outcome::Unasked if update.f == CLIENT_EXITED => {
                self.lost.clear();
                for tablet in std::mem::take(&mut self.tokens).into_keys() {
                    self.schedule_tablet_op(tablet, update.time);
                }
            }
            Outcome::Unasked if update.f == "lost" => {
                let tablet: usize = update.key.as_str()?.strip_prefix('T')?.parse().ok()?;
                let token = &update.value["token"];
                let held = self.tokens.get(&tablet)?;
                if token.is_null() || held == token {
                    self.lost.insert(tablet);
                    self.schedule_tablet_op(tablet, update.time);
                }
            }
            Outcome::Unasked => {}
            Outcome::Ok | Outcome::Fail | Outcome::Info => {
                let tablet = self.open.take()?;
                self.on_completion(tablet, update);
                return is_lock_busy_response(update).then_some(tablet);
            }
        }
        None
    }

    fn on_completion(&mut self, tablet: usize, update: &Update<'_>) {
        let is_lost = update.error.is_some_and(is_loss);
        if is_lost || is_lock_busy_response(update) || update.outcome == Outcome::Ok {
            self.unanswered_since = None;
        } else {
            self.resume_at = update.time + self.backoff;
        }
        let delay = if update.f == "release" {
            self.tokens.remove(&tablet);
            self.lost.remove(&tablet);
            0
        } else if (is_lost && self.tokens.contains_key(&tablet)) || self.lost.contains(&tablet) {
            self.lost.insert(tablet);
            0
        } else if is_lock_busy_response(update) {
            self.backoff.max(self.ttl / 30)
        } else if update.outcome == Outcome::Ok {
            if update.f == "acquire" {
                self.tokens.insert(tablet, update.value["token"].clone());
            }
            // A service may grant a shorter lease than requested.
            let granted = Lease::of_json(update.value).map_or(u64::MAX, Lease::ttl_ns);
            self.ttl.min(granted) / 3
        } else {
            0
        };
        self.schedule_tablet_op(tablet, update.time + delay);
    }

    /// Sets the time of a tablet's next operation, if it is still assigned or held.
    fn schedule_tablet_op(&mut self, tablet: usize, at: u64) {
        self.unschedule_tablet_op(tablet);
        if self.assigned.contains(&tablet) || self.tokens.contains_key(&tablet) {
            self.due.insert(tablet, at);
            self.queue.insert((at, tablet));
        }
    }

    fn unschedule_tablet_op(&mut self, tablet: usize) {
        if let Some(at) = self.due.remove(&tablet) {
            self.queue.remove(&(at, tablet));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_tablet_is_released_before_it_is_acquired_again() {
        let mut server = TabletServer::new(0, None, 3000, 1);
        server.assign(7, 0);
        for (f, outcome, error) in [
            ("acquire", Outcome::Ok, None),
            ("renew", Outcome::Fail, Some("not-held")),
            ("release", Outcome::Fail, Some("not-held")),
            ("acquire", Outcome::Ok, None),
            ("renew", Outcome::Ok, None),
        ] {
            assert_eq!(server.lease_invocation(7).f, f);
            server.start_due_operation();
            server.handle_update(&Update {
                time: 0,
                thread: 0,
                f,
                key: &json!("T7"),
                value: &json!({"token": 1}),
                error,
                outcome,
            });
        }
    }
}
