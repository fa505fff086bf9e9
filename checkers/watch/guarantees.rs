//! The watch guarantees, each with its published wording and a function that checks it.
//!
//! Each function scans the whole stream independently, so one violation cannot hide another.

use history::{History, NONE, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};

use super::stream::{Item, ItemKind, Request, Stream, is_delete, key_and_value, key_of};
use super::writes::Writes;
use crate::ViolationKind;
use crate::ident::Ident;
use crate::words;

pub(super) struct Guarantee {
    pub(super) name: &'static str,
    /// The start of a violation's summary, and so its fingerprint.
    pub(super) kind: ViolationKind,
    /// The published wording of the guarantee.
    pub(super) promise: &'static str,
    pub(super) source: &'static str,
    /// The name of the metric that counts violations.
    pub(super) counted: &'static str,
    pub(super) check: fn(&History, &Stream, &Expected<'_>, &mut GuaranteeFindings),
}

/// The revisions and writes that a stream is compared with.
pub(super) struct Expected<'a> {
    /// The committed revisions that the stream must deliver, in order.
    pub(super) revisions: &'a [i128],
    pub(super) writes: Option<&'a Writes>,
}

const PAGE: &str = "etcd API guarantees, Watch APIs";
const REFERENCE: &str = "etcd API reference, Watch";

/// etcd's nine guarantees, in the order of its own tests, and the comparison of events with writes.
pub(super) static GUARANTEES: [Guarantee; 10] = [
    Guarantee {
        name: "ordered",
        kind: ViolationKind::new("reordered-event", "Reordered event"),
        promise: "events are ordered by revision",
        source: PAGE,
        counted: "out_of_order",
        check: check_ordered,
    },
    Guarantee {
        name: "unique",
        kind: ViolationKind::new("duplicate-event", "Duplicate event"),
        promise: "an event will never appear on a watch twice",
        source: PAGE,
        counted: "repeated",
        check: check_unique,
    },
    Guarantee {
        name: "reliable",
        kind: ViolationKind::new("missing-event", "Missing event"),
        promise: "a sequence of events will never drop any subsequence of events",
        source: PAGE,
        counted: "gaps",
        check: check_reliable,
    },
    Guarantee {
        name: "atomic",
        kind: ViolationKind::new("split-revision", "Split revision"),
        promise: "a list of events is guaranteed to encompass complete revisions",
        source: PAGE,
        counted: "split",
        check: check_atomic,
    },
    Guarantee {
        name: "resumable",
        kind: ViolationKind::new("wrong-first-event", "Wrong first event"),
        promise: "a broken watch can be resumed by establishing a new watch starting after the \
                  last revision received",
        source: PAGE,
        counted: "not_resumed",
        check: check_resumable,
    },
    Guarantee {
        name: "bookmarkable",
        kind: ViolationKind::new("wrong-progress-notification", "Wrong progress notification"),
        promise: "progress notification events guarantee that all events up to a revision have \
                  been already delivered",
        source: PAGE,
        counted: "progress_wrong",
        check: check_bookmarkable,
    },
    Guarantee {
        name: "filtered",
        kind: ViolationKind::new("unrequested-event", "Unrequested event"),
        promise: "filters filter the events at server side before it sends back to the watcher",
        source: REFERENCE,
        counted: "not_asked_for",
        check: check_filtered,
    },
    Guarantee {
        name: "prev-kv",
        kind: ViolationKind::new("wrong-previous-value", "Wrong previous value"),
        promise: "if prev_kv is set, created watcher gets the previous KV before the event happens",
        source: REFERENCE,
        counted: "prev_wrong",
        check: check_prev_kv,
    },
    Guarantee {
        name: "is-create",
        kind: ViolationKind::new("wrong-create-flag", "Wrong create flag"),
        promise: "a PUT event with kv.Version=1 indicates the creation of a key",
        source: REFERENCE,
        counted: "create_wrong",
        check: check_is_create,
    },
    Guarantee {
        name: "written",
        kind: ViolationKind::new("unwritten-event", "Unwritten event"),
        promise: "an event has the key, value and revision of a write",
        source: "the workload watch",
        counted: "unwritten",
        check: check_events_match_writes,
    },
];

/// A stream item that violates a guarantee, with a description.
pub(super) struct Breach {
    pub(super) item: Item,
    pub(super) index: usize,
    /// A description of what the watcher received.
    pub(super) words: String,
    /// The first committed revision that the watcher missed, if the violation is a gap.
    pub(super) missed: Option<i128>,
}

/// The result of checking one guarantee on one stream.
#[derive(Default)]
pub(super) struct GuaranteeFindings {
    pub(super) count: u64,
    pub(super) first: Option<Breach>,
    pub(super) is_exercised: bool,
}

impl GuaranteeFindings {
    fn add_violation(
        &mut self,
        stream: &Stream,
        index: usize,
        count: usize,
        words: impl FnOnce() -> String,
    ) {
        self.count += count as u64;
        self.first.get_or_insert_with(|| Breach {
            item: stream.items[index],
            index,
            words: words(),
            missed: None,
        });
    }

    /// Adds a violation for each of the `missing` revisions.
    fn add_gap(
        &mut self,
        stream: &Stream,
        index: usize,
        missing: &[i128],
        words: impl FnOnce() -> String,
    ) {
        let is_first = self.first.is_none();
        self.add_violation(stream, index, missing.len(), words);
        if let Some(violation) = self.first.as_mut().filter(|_| is_first) {
            violation.missed = missing.first().copied();
        }
    }
}

/// The committed revisions strictly between `after` and `before`.
fn revisions_between(committed: &[i128], after: i128, before: i128) -> &[i128] {
    let from = committed.partition_point(|&revision| revision <= after);
    let to = committed.partition_point(|&revision| revision < before);
    committed.get(from..to).unwrap_or_default()
}

/// Whether a progress notification's revision precedes the start revision of its watch.
fn precedes_watch_start(progress: &Item, from: Option<i128>) -> bool {
    from.is_some_and(|from| progress.revision < from.saturating_sub(1))
}

/// Checks that event revisions never decrease, except where the stream is resumed.
fn check_ordered(_: &History, stream: &Stream, _: &Expected<'_>, found: &mut GuaranteeFindings) {
    let mut last: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        match item.kind {
            ItemKind::Event { .. } => {
                found.is_exercised |= last.is_some();
                if let Some(last) = last.filter(|&last| item.revision < last) {
                    let words = || format!("saw revision {} after revision {last}", item.revision);
                    found.add_violation(stream, index, 1, words);
                }
                last = last.max(Some(item.revision));
            }
            ItemKind::Resumed => last = None,
            ItemKind::Progress => {}
        }
    }
}

/// Checks that no event is delivered twice. An event is identified by revision and key, or by its
/// content if it has no key.
fn check_unique(
    history: &History,
    stream: &Stream,
    _: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let mut seen: FxHashSet<(i128, Ident)> = FxHashSet::default();
    for (index, item) in stream.items.iter().enumerate() {
        if item.kind == ItemKind::Resumed {
            seen.clear();
        }
        let Some(change) = item.key_change(history) else {
            continue;
        };
        found.is_exercised = true;
        let identity = key_of(change).unwrap_or_else(|| Ident::of(change));
        if !seen.insert((item.revision, identity)) {
            let words = || format!("saw the same event of revision {} twice", item.revision);
            found.add_violation(stream, index, 1, words);
        }
    }
}

/// Checks that no committed revision is skipped between two items of a stream.
fn check_reliable(
    _: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let committed = expected.revisions;
    let mut at: Option<i128> = None;
    let mut from: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        match item.kind {
            ItemKind::Event { .. } => {
                if let Some(at) = at {
                    found.is_exercised |= !committed.is_empty();
                    let missing = revisions_between(committed, at, item.revision);
                    if let Some(first) = missing.first() {
                        let words = || {
                            format!(
                                "saw revision {} after revision {at}, and never revision {first}, which was committed",
                                item.revision
                            )
                        };
                        found.add_gap(stream, index, missing, words);
                    }
                }
                at = at.max(Some(item.revision));
            }
            ItemKind::Progress if precedes_watch_start(item, from) => {}
            ItemKind::Progress => at = at.max(Some(item.revision)),
            // `check_resumable` checks the first event.
            ItemKind::Resumed => (at, from) = (None, Some(item.revision)),
        }
    }
}

/// Checks that no event list begins with the revision that ended the previous list.
fn check_atomic(_: &History, stream: &Stream, _: &Expected<'_>, found: &mut GuaranteeFindings) {
    let mut last: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        match item.kind {
            ItemKind::Event { at: NONE } | ItemKind::Progress => {}
            ItemKind::Event { at } => {
                found.is_exercised = true;
                if at == 0 && last == Some(item.revision) {
                    let words = || format!("saw revision {} in two lists", item.revision);
                    found.add_violation(stream, index, 1, words);
                }
                last = Some(item.revision);
            }
            ItemKind::Resumed => last = None,
        }
    }
}

/// Checks that a resumed stream continues with the first committed revision at or after the
/// requested one.
fn check_resumable(
    _: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let committed = expected.revisions;
    let mut from: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        match item.kind {
            ItemKind::Resumed => from = Some(item.revision),
            ItemKind::Progress if precedes_watch_start(item, from) => {}
            ItemKind::Progress => from = None,
            ItemKind::Event { .. } => {
                let Some(from) = from.take() else {
                    continue;
                };
                found.is_exercised = true;
                let missing = revisions_between(committed, from.saturating_sub(1), item.revision);
                if item.revision < from {
                    let words = || {
                        format!(
                            "watched from revision {from}, and saw revision {}",
                            item.revision
                        )
                    };
                    found.add_violation(stream, index, 1, words);
                } else if let Some(first) = missing.first() {
                    let words = || {
                        format!(
                            "watched from revision {from}, saw revision {} first, and never revision {first}, which was committed",
                            item.revision
                        )
                    };
                    found.add_gap(stream, index, missing, words);
                }
            }
        }
    }
}

/// Checks that all revisions up to a progress notification are delivered before it, and none after
/// it.
fn check_bookmarkable(
    _: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let committed = expected.revisions;
    let mut at: Option<i128> = None;
    let mut progress: Option<i128> = None;
    let mut from: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        let revision = item.revision;
        match item.kind {
            ItemKind::Event { .. } => {
                if let Some(progress) = progress.filter(|&progress| revision <= progress) {
                    let words = || {
                        format!(
                            "saw revision {revision} after a notification for revision {progress}"
                        )
                    };
                    found.add_violation(stream, index, 1, words);
                }
                at = at.max(Some(revision));
            }
            ItemKind::Progress => {
                found.is_exercised = true;
                let missing = at.map_or(&[][..], |at| {
                    revisions_between(committed, at, revision.saturating_add(1))
                });
                if let Some(first) = missing.first() {
                    let words = || {
                        format!(
                            "got a notification for revision {revision} without having seen the committed revision {first}"
                        )
                    };
                    found.add_gap(stream, index, missing, words);
                } else if let Some(at) = at.filter(|&at| revision < at) {
                    let words = || match from.filter(|_| precedes_watch_start(item, from)) {
                        Some(from) => format!(
                            "watched from revision {from}, and got a notification for the earlier revision {revision}"
                        ),
                        None => format!(
                            "got a notification for revision {revision} after it had reached revision {at}"
                        ),
                    };
                    found.add_violation(stream, index, 1, words);
                }
                at = at.max(Some(revision));
                progress = progress.max(Some(revision));
            }
            ItemKind::Resumed => {
                at = Some(revision.saturating_sub(1));
                progress = None;
                from = Some(revision);
            }
        }
    }
}

/// Checks that each event matches the watch's key, prefix and filter.
fn check_filtered(
    history: &History,
    stream: &Stream,
    _: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let mut request: Option<Request<'_>> = None;
    for (index, item) in stream.items.iter().enumerate() {
        request = item.watch_request(history).or(request);
        let (Some(request), Some(change)) = (
            request.filter(|request| request.has_filter()),
            item.key_change(history),
        ) else {
            continue;
        };
        found.is_exercised = true;
        if !request.matches_change(change.get("key"), is_delete(change)) {
            let words = || {
                format!(
                    "saw a change in revision {} that it had not asked for",
                    item.revision
                )
            };
            found.add_violation(stream, index, 1, words);
        }
    }
}

/// The last state of a key that a stream reported.
#[derive(Debug, Clone, Copy, PartialEq)]
enum KeyState<'h> {
    Deleted,
    /// The key existed, with its value if the event reported one.
    Present(Option<ValueRef<'h>>),
}

/// Calls `check` for each event whose key appeared earlier in the stream, with the key's previous
/// state. A gap in the stream discards all previous states.
fn for_each_with_previous_state<'h>(
    history: &'h History,
    stream: &Stream,
    committed: &[i128],
    mut check: impl FnMut(usize, ValueRef<'h>, KeyState<'h>),
) {
    let mut before: FxHashMap<Ident, KeyState<'h>> = FxHashMap::default();
    let mut at: Option<i128> = None;
    for (index, item) in stream.items.iter().enumerate() {
        if let Some(request) = item.watch_request(history) {
            if request.filters_event_types() {
                return;
            }
            if at.is_none_or(|at| item.revision != at.saturating_add(1)) {
                before.clear();
            }
            at = Some(item.revision.saturating_sub(1));
        }
        let Some(change) = item
            .key_change(history)
            .filter(|_| at.is_none_or(|at| at <= item.revision))
        else {
            continue;
        };
        if at.is_some_and(|at| !revisions_between(committed, at, item.revision).is_empty()) {
            before.clear();
        }
        at = Some(item.revision);
        // A stream of one key need not name it each time.
        let of_stream = (stream.key != NONE).then_some(Ident::Word(u64::MAX));
        let Some(key) = key_of(change).or(of_stream) else {
            continue;
        };
        if let Some(&known) = before.get(&key) {
            check(index, change, known);
        }
        let state = if is_delete(change) {
            KeyState::Deleted
        } else {
            KeyState::Present(change.get("value"))
        };
        before.insert(key, state);
    }
}

/// Checks that an event's previous value is the key's last value. After compaction an event may
/// have none.
fn check_prev_kv(
    history: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let committed = expected.revisions;
    for_each_with_previous_state(history, stream, committed, |index, change, before| {
        let Some(reported) = change.get("prev").filter(|reported| !reported.is_null()) else {
            return;
        };
        let was = match before {
            KeyState::Present(None) => return,
            KeyState::Present(Some(value)) => Some(value),
            KeyState::Deleted => None,
        };
        found.is_exercised = true;
        if was != Some(reported) {
            let words = || {
                let was = was.map_or("nothing".to_owned(), words::value);
                let revision = stream.items[index].revision;
                format!(
                    "saw {} as the previous value at revision {revision}, but it was {was}",
                    words::value(reported)
                )
            };
            found.add_violation(stream, index, 1, words);
        }
    });
}

/// Checks that an event has the `create` flag exactly if its key did not exist.
fn check_is_create(
    history: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let committed = expected.revisions;
    for_each_with_previous_state(history, stream, committed, |index, change, before| {
        let reported = change.get("create").and_then(ValueRef::as_bool);
        let Some(reported) = reported.filter(|_| !is_delete(change)) else {
            return;
        };
        found.is_exercised = true;
        if reported == (before != KeyState::Deleted) {
            let words = || {
                let (new, was) = if reported {
                    ("new", "was")
                } else {
                    ("not new", "was not")
                };
                let revision = stream.items[index].revision;
                format!(
                    "saw the key of revision {revision} reported as {new}, but it {was} there before"
                )
            };
            found.add_violation(stream, index, 1, words);
        }
    });
}

fn check_events_match_writes(
    history: &History,
    stream: &Stream,
    expected: &Expected<'_>,
    found: &mut GuaranteeFindings,
) {
    let Some(writes) = expected.writes else {
        return;
    };
    for (index, item) in stream.items.iter().enumerate() {
        let Some(change) = item.key_change(history) else {
            continue;
        };
        let Some((key, value)) = key_and_value(change) else {
            continue;
        };
        found.is_exercised = true;
        if !writes.may_contain_change(item.revision, key, value) {
            let words = || {
                let kind = value.map_or("a delete".to_owned(), words::value);
                format!(
                    "saw {kind} for key {} at revision {}, a change that no write made",
                    words::value(key),
                    item.revision
                )
            };
            found.add_violation(stream, index, 1, words);
        }
    }
}
