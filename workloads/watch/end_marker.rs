//! The final phase of `watch`: writes a marker value, and polls until every watch has delivered it.
//! A run cannot pass if an open watch never delivers the marker.

use params::Params;
use serde_json::Value;

use super::protocol::{POLL, POLL_AFTER_NS, PollResult, WATCH, WRITE, watch_request};
use crate::generator::{Context, EachOk, Generator, Next, Outcome, Update, each_ok, op};
use crate::workload::Setup;

/// The value of the final write. The workload's own values start at 1.
const MARKER: u64 = 0;
const WRITE_ATTEMPTS: u64 = 20;
const WRITE_PAUSE_NS: u64 = 500_000_000;
/// A watch is abandoned after it has made no progress for this long.
const SILENT_NS: u64 = 10_000_000_000;

/// Writes the end marker. Each watcher then polls until it receives the marker: on its open watch,
/// and on a new watch for each of its servers.
#[derive(Debug, Clone)]
pub(super) struct EndMarker {
    write: EachOk,
    /// The marker's revision, once it is acknowledged.
    revision: Option<u64>,
    watchers: Vec<Watcher>,
    servers: usize,
    has_extra_watches: bool,
}

#[derive(Debug, Clone, Default)]
struct Watcher {
    /// The index of the server for the watcher's next watch.
    server: usize,
    is_polling: bool,
    due_ns: u64,
    reached: u64,
    advanced_ns: u64,
}

impl EndMarker {
    pub(super) fn new(params: &Params, setup: &Setup, watchers: usize) -> EndMarker {
        let watcher = |server| Watcher {
            server,
            // With `skip`, an open watch may start after the marker.
            is_polling: params.int("skip") == 0,
            ..Watcher::default()
        };
        let write = op(WRITE).key("k0").value(MARKER);
        EndMarker {
            write: each_ok([write], WRITE_ATTEMPTS, WRITE_PAUSE_NS),
            revision: None,
            watchers: (0..watchers).map(watcher).collect(),
            servers: setup.servers.len(),
            has_extra_watches: params.int("extra-watches") > 0,
        }
    }
}

impl Generator for EndMarker {
    fn next(&mut self, context: &Context) -> Next {
        let Some(revision) = self.revision else {
            return self.write.next(context);
        };
        let active = || {
            (self.watchers.iter().enumerate())
                .filter(|(_, watcher)| watcher.is_polling || watcher.server < self.servers)
        };
        let free = active().filter(|(thread, _)| context.free.contains(*thread));
        let Some((thread, watcher)) = free.min_by_key(|(_, watcher)| watcher.due_ns) else {
            return active().next().map_or(Next::Done, |_| Next::PENDING);
        };
        if context.time < watcher.due_ns {
            return Next::Pending {
                until: watcher.due_ns,
            };
        }
        let op = if watcher.is_polling {
            op(POLL)
        } else {
            let (f, value) = watch_request(revision, self.has_extra_watches.then_some(0));
            op(f).value(value).on_server(watcher.server)
        };
        op.on_thread(thread).next(context)
    }

    fn accept(&mut self) {
        if self.revision.is_none() {
            self.write.accept();
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        let Some(revision) = self.revision else {
            self.write.update(update);
            if update.f == WRITE && update.outcome == Outcome::Ok {
                self.revision = update.value.get("revision").and_then(Value::as_u64);
                for watcher in &mut self.watchers {
                    watcher.advanced_ns = update.time;
                }
            }
            return;
        };
        let count = self.watchers.len();
        let watcher = self.watchers.get_mut(update.thread);
        let Some(watcher) = watcher.filter(|_| update.outcome.is_completion()) else {
            return;
        };
        if update.f == POLL {
            let polled = PollResult::from_update(update);
            if polled.revision > watcher.reached {
                (watcher.reached, watcher.advanced_ns) = (polled.revision, update.time);
            }
            watcher.due_ns = update.time + POLL_AFTER_NS;
            watcher.is_polling = polled.is_open
                && watcher.reached < revision
                && update.time < watcher.advanced_ns + SILENT_NS;
        } else if update.f.ends_with(WATCH) {
            *watcher = Watcher {
                server: watcher.server + count,
                is_polling: update.outcome == Outcome::Ok,
                advanced_ns: update.time,
                ..Watcher::default()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::generator::Invocation;
    use crate::simulate::{Completion, StopReason, simulate};

    /// The servers that are watched, and the number of polls, if every poll returns these messages.
    fn simulate_final_phase(messages: &Value) -> (Vec<usize>, usize) {
        let params = Params::resolve(super::super::PARAMS, []).unwrap();
        let setup = Setup::with_servers(3, 4, 7);
        let model = |_: u64, op: &Invocation| {
            let value = match op.f {
                POLL => messages.clone(),
                _ => json!({"revision": 10}),
            };
            Completion::after(990_000_000, Outcome::Ok).value(value)
        };
        let trace = simulate(EndMarker::new(&params, &setup, 2), 4, 60_000_000_000, model);
        assert_eq!(trace.ended, StopReason::Done);
        let polls = trace.invocations().filter(|op| op.f == POLL).count();
        let servers = trace.invocations().filter_map(|op| op.server);
        (servers.collect(), polls)
    }

    #[test]
    fn existing_and_new_watches_are_polled_until_the_end_marker() {
        for message in [json!({"events": [{"revision": 10}]}), json!({"oldest": 9})] {
            assert_eq!(simulate_final_phase(&json!([message])), (vec![0, 1, 2], 5));
        }
    }

    #[test]
    fn a_watch_that_makes_no_progress_is_abandoned() {
        assert_eq!(
            simulate_final_phase(&json!([{"progress": 9}])),
            (vec![0, 1, 2], 5 * 11)
        );
    }
}
