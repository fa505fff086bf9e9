//! The watcher threads: each opens a watch, polls it, and resumes it on the next server. They also
//! request compactions between polls.

use params::Params;
use serde_json::{Value, json};

use super::protocol::{
    COMPACT, MULTI_WATCH, POLL, POLL_AFTER_NS, PollResult, REQUEST_PROGRESS, WATCH, WRITE,
    WRITE_READ_AT, watch_request,
};
use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update};
use crate::holder::CLIENT_EXITED;
use crate::random::{Random, Seed};
use crate::workload::Setup;

/// The delay before a watch is resumed, so that the new watch has a backlog of changes to deliver.
const RESUME_AFTER_NS: u64 = 100_000_000;

/// The watchers, which run on the first threads and must also receive the writers' events.
#[derive(Debug, Clone)]
pub(super) struct Watchers {
    params: Params,
    servers: usize,
    watchers: Vec<Watcher>,
    random: Random,
    /// Whether each thread's latest write is a delete.
    deleting: Vec<bool>,
    /// The revision of the first acknowledged write. No watch starts earlier.
    first_write: Option<u64>,
    last_write: u64,
    last_delete: u64,
    compacted: u64,
    compacted_at_ns: u64,
}

#[derive(Debug, Clone)]
struct Watcher {
    /// The next function to call; [`WATCH`] also represents [`MULTI_WATCH`].
    f: &'static str,
    due_ns: u64,
    reconnect_at_ns: u64,
    /// The revision that the watch must reach before it is replaced; set when a reconnect is due.
    marker: Option<u64>,
    /// The revision up to which the watch has delivered all events.
    reached: u64,
    server: usize,
    /// The first revision that the watcher has not received.
    cursor: u64,
    /// The revision at which the next watch starts.
    from: u64,
    /// Whether the watcher may request a compaction. True only after a poll, so that frequent
    /// compactions cannot starve the watch.
    may_compact: bool,
}

impl Watchers {
    pub(super) fn new(params: &Params, setup: &Setup, count: usize, seed: Seed) -> Watchers {
        let watcher = |server| Watcher {
            f: WATCH,
            due_ns: 0,
            reconnect_at_ns: u64::MAX,
            marker: None,
            reached: 0,
            server,
            cursor: 0,
            from: 0,
            may_compact: false,
        };
        Watchers {
            params: params.clone(),
            servers: setup.servers.len(),
            watchers: (0..count).map(watcher).collect(),
            random: seed.stream(),
            deleting: vec![false; setup.threads],
            first_write: None,
            last_write: 0,
            last_delete: 0,
            compacted: 0,
            compacted_at_ns: 0,
        }
    }

    /// The revision to compact at, if a compaction is due. A delete is the harder case for the
    /// server: its key is gone, but its event must stay.
    fn due_compaction_revision(&self, now: u64) -> Option<u64> {
        let every = self.params.duration_ns("compact-every");
        let is_due = every > 0 && now >= self.compacted_at_ns + every;
        [self.last_delete, self.last_write]
            .into_iter()
            .find(|&revision| is_due && revision > self.compacted)
    }

    fn on_write(&mut self, update: &Update<'_>) {
        if update.outcome == Outcome::Invoked {
            self.deleting[update.thread] = update.value.is_null();
        } else if let Some(revision) = update.value["revision"].as_u64() {
            self.first_write.get_or_insert(revision);
            self.last_write = self.last_write.max(revision);
            if self.deleting[update.thread] {
                self.last_delete = self.last_delete.max(revision);
            }
        }
    }

    fn on_poll(&mut self, update: &Update<'_>) {
        let watcher = &mut self.watchers[update.thread];
        let polled = PollResult::from_update(update);
        watcher.cursor = watcher.cursor.max(polled.revision.saturating_add(1));
        watcher.reached = watcher.reached.max(polled.revision);
        if update.time >= watcher.reconnect_at_ns {
            watcher.marker.get_or_insert(self.last_write);
        }
        let is_finished = watcher
            .marker
            .is_some_and(|marker| watcher.reached >= marker);
        // A new process needs a new watch: the checker follows one stream per process.
        if !polled.is_open || is_finished {
            self.schedule_new_watch(update, polled.oldest);
        } else {
            self.schedule_poll(update.thread, update.time + POLL_AFTER_NS);
        }
    }

    fn schedule_poll(&mut self, thread: usize, due_ns: u64) {
        let watcher = &mut self.watchers[thread];
        watcher.due_ns = due_ns;
        watcher.f = if self.params.bool(REQUEST_PROGRESS) {
            REQUEST_PROGRESS
        } else {
            POLL
        };
    }

    /// Schedules a new watch on the next server. After a compaction, it starts at the oldest
    /// remaining revision.
    fn schedule_new_watch(&mut self, update: &Update<'_>, oldest: Option<u64>) {
        let (rewind, skip) = (self.params.int("rewind"), self.params.int("skip"));
        let offset = self.random.below(rewind + skip + 1);
        let watcher = &mut self.watchers[update.thread];
        watcher.from =
            oldest.unwrap_or(watcher.cursor.saturating_add(offset).saturating_sub(rewind));
        watcher.f = WATCH;
        watcher.server += 1;
        watcher.due_ns = update.time + RESUME_AFTER_NS;
    }
}

impl Generator for Watchers {
    fn next(&mut self, context: &Context) -> Next {
        let earliest = (self.watchers.iter().enumerate())
            .filter(|(thread, _)| context.free.contains(*thread))
            .min_by_key(|(_, watcher)| watcher.due_ns);
        let (Some((thread, watcher)), Some(first_write)) = (earliest, self.first_write) else {
            return Next::PENDING;
        };
        let at = watcher.due_ns.max(context.time);
        let (f, value) = match self.due_compaction_revision(at) {
            Some(revision) if watcher.may_compact => (COMPACT, json!(revision)),
            _ if watcher.f == WATCH => {
                let extra = Some(self.params.int("extra-watches")).filter(|&extra| extra > 0);
                watch_request(watcher.from.max(first_write), extra)
            }
            _ => (watcher.f, Value::Null),
        };
        let server = watcher.server.checked_rem(self.servers);
        let op = Invocation {
            thread,
            f,
            key: Value::Null,
            value,
            server,
        };
        Next::Op { at, op }
    }

    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        if matches!(update.f, WRITE | WRITE_READ_AT) {
            return self.on_write(update);
        }
        // Writers compact too.
        if update.f == COMPACT && update.outcome == Outcome::Invoked {
            self.compacted = self.compacted.max(update.value.as_u64().unwrap_or(0));
        }
        let Some(watcher) = self.watchers.get_mut(update.thread) else {
            return;
        };
        watcher.may_compact = update.f == POLL;
        match (update.f, update.outcome) {
            (COMPACT, Outcome::Invoked) => self.compacted_at_ns = update.time,
            (COMPACT, Outcome::Fail) => {}
            (WATCH | MULTI_WATCH, Outcome::Invoked) => {
                watcher.marker = None;
                watcher.reached = update.value["from"].as_u64().unwrap_or(0).saturating_sub(1);
            }
            (WATCH | MULTI_WATCH, Outcome::Ok) => {
                let mean_ns = self.params.duration_ns("reconnect-every");
                if mean_ns > 0 {
                    watcher.reconnect_at_ns = update.time + self.random.uniform(mean_ns);
                }
                self.schedule_poll(update.thread, update.time);
            }
            (REQUEST_PROGRESS, Outcome::Ok) => watcher.f = POLL,
            (POLL, outcome) if outcome.is_completion() => self.on_poll(update),
            (CLIENT_EXITED, _) | (_, Outcome::Fail | Outcome::Info) => {
                self.schedule_new_watch(update, None)
            }
            _ => {}
        }
    }
}
