//! The watch guarantees, each with its published wording and a function that checks it.
//!
//! Each function scans the whole stream independently, so one violation cannot hide another.

use history::{History, NONE, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};

use super::stream::{Item, ItemKind, Request, Stream, content, is_delete, key_of};
use super::writes::Writes;
use crate::ident::Ident;
use crate::words;

/// One guarantee.
pub(super) struct Guarantee {
    pub(super) name: &'static str,
    /// The start of a violation's summary, and so its fingerprint.
    pub(super) title: &'static str,
    /// The promise, as it is given in public.
    pub(super) promise: &'static str,
    pub(super) source: &'static str,
    /// The name of the count of what broke it.
    pub(super) counted: &'static str,
    pub(super) check: fn(&History, &Stream, &Expected<'_>, &mut Findings),
}

/// What a stream is compared with.
pub(super) struct Expected<'a> {
    /// The committed revisions that it must deliver, in order.
    pub(super) revisions: &'a [i128],
    pub(super) writes: Option<&'a Writes>,
}

const PAGE: &str = "etcd API guarantees, Watch APIs";
const REFERENCE: &str = "etcd API reference, Watch";

/// etcd's nine, in the order of its own tests, and the comparison of events with writes.
pub(super) static GUARANTEES: [Guarantee; 10] = [
    Guarantee {
        name: "ordered",
        title: "Reordered event",
        promise: "events are ordered by revision",
        source: PAGE,
        counted: "out_of_order",
        check: ordered,
    },
    Guarantee {
        name: "unique",
        title: "Duplicate event",
        promise: "an event will never appear on a watch twice",
        source: PAGE,
        counted: "repeated",
        check: unique,
    },
    Guarantee {
        name: "reliable",
        title: "Missing event",
        promise: "a sequence of events will never drop any subsequence of events",
        source: PAGE,
        counted: "gaps",
        check: reliable,
    },
    Guarantee {
        name: "atomic",
        title: "Split revision",
        promise: "a list of events is guaranteed to encompass complete revisions",
        source: PAGE,
        counted: "split",
        check: atomic,
    },
    Guarantee {
        name: "resumable",
        title: "Wrong first event",
        promise: "a broken watch can be resumed by establishing a new watch starting after the \
                  last revision received",
        source: PAGE,
        counted: "not_resumed",
        check: resumable,
    },
    Guarantee {
        name: "bookmarkable",
        title: "Wrong progress notification",
        promise: "progress notification events guarantee that all events up to a revision have \
                  been already delivered",
        source: PAGE,
        counted: "progress_wrong",
        check: bookmarkable,
    },
    Guarantee {
        name: "filtered",
        title: "Unrequested event",
        promise: "filters filter the events at server side before it sends back to the watcher",
        source: REFERENCE,
        counted: "not_asked_for",
        check: filtered,
    },
    Guarantee {
        name: "prev-kv",
        title: "Wrong previous value",
        promise: "if prev_kv is set, created watcher gets the previous KV before the event happens",
        source: REFERENCE,
        counted: "prev_wrong",
        check: prev_kv,
    },
    Guarantee {
        name: "is-create",
        title: "Wrong create flag",
        promise: "a PUT event with kv.Version=1 indicates the creation of a key",
        source: REFERENCE,
        counted: "create_wrong",
        check: is_create,
    },
    Guarantee {
        name: "written",
        title: "Unwritten event",
        promise: "an event has the key, value and revision of a write",
        source: "the workload watch",
        counted: "unwritten",
        check: written,
    },
];

/// A stream item that violates a guarantee, with a description.
pub(super) struct Violation {
    pub(super) item: Item,
    /// Its place in the stream.
    pub(super) place: usize,
    /// What happened to the watcher, in words.
    pub(super) words: String,
}

/// The result of checking one guarantee on one stream.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) count: u64,
    pub(super) first: Option<Violation>,
    /// Whether anything speaks of the guarantee.
    pub(super) speaks: bool,
}

impl Findings {
    fn broken(
        &mut self,
        stream: &Stream,
        place: usize,
        count: usize,
        words: impl FnOnce() -> String,
    ) {
        self.count += count as u64;
        self.first.get_or_insert_with(|| Violation {
            item: stream.items[place],
            place,
            words: words(),
        });
    }
}

/// The committed revisions after the first and before the second.
fn between(committed: &[i128], after: i128, before: i128) -> &[i128] {
    let from = committed.partition_point(|&revision| revision <= after);
    let to = committed.partition_point(|&revision| revision < before);
    committed.get(from..to).unwrap_or_default()
}

/// Whether a progress notification has yet to reach the start of its watch.
fn is_before(progress: &Item, from: Option<i128>) -> bool {
    from.is_some_and(|from| progress.revision < from.saturating_sub(1))
}

/// No event has a smaller revision than one before it; a resumed stream begins anew.
fn ordered(_: &History, stream: &Stream, _: &Expected<'_>, found: &mut Findings) {
    let mut last: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        match item.what {
            ItemKind::Event { .. } => {
                found.speaks |= last.is_some();
                if let Some(last) = last.filter(|&last| item.revision < last) {
                    let words = || format!("saw revision {} after revision {last}", item.revision);
                    found.broken(stream, place, 1, words);
                }
                last = last.max(Some(item.revision));
            }
            ItemKind::Resumed => last = None,
            ItemKind::Progress => {}
        }
    }
}

/// No event comes twice: a revision and a key, or the same content where no key is told.
fn unique(history: &History, stream: &Stream, _: &Expected<'_>, found: &mut Findings) {
    let mut seen: FxHashSet<(i128, Ident)> = FxHashSet::default();
    for (place, item) in stream.items.iter().enumerate() {
        if item.what == ItemKind::Resumed {
            seen.clear();
        }
        let Some(change) = item.change(history) else {
            continue;
        };
        found.speaks = true;
        let identity = key_of(change).unwrap_or_else(|| Ident::of(change));
        if !seen.insert((item.revision, identity)) {
            let words = || format!("saw the same event of revision {} twice", item.revision);
            found.broken(stream, place, 1, words);
        }
    }
}

/// Nothing that was committed is left out between two things that a stream brings.
fn reliable(_: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let committed = expected.revisions;
    let mut at: Option<i128> = None;
    let mut from: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        match item.what {
            ItemKind::Event { .. } => {
                if let Some(at) = at {
                    found.speaks |= !committed.is_empty();
                    let missing = between(committed, at, item.revision);
                    if let Some(first) = missing.first() {
                        let words = || {
                            format!(
                                "saw revision {} after revision {at}, and never revision {first}, which was committed",
                                item.revision
                            )
                        };
                        found.broken(stream, place, missing.len(), words);
                    }
                }
                at = at.max(Some(item.revision));
            }
            ItemKind::Progress if is_before(item, from) => {}
            ItemKind::Progress => at = at.max(Some(item.revision)),
            // `resumable` checks the first event.
            ItemKind::Resumed => (at, from) = (None, Some(item.revision)),
        }
    }
}

/// No list begins with the revision with which the list before ended.
fn atomic(_: &History, stream: &Stream, _: &Expected<'_>, found: &mut Findings) {
    let mut last: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        match item.what {
            ItemKind::Event { at: NONE } | ItemKind::Progress => {}
            ItemKind::Event { at } => {
                found.speaks = true;
                if at == 0 && last == Some(item.revision) {
                    let words = || format!("saw revision {} in two lists", item.revision);
                    found.broken(stream, place, 1, words);
                }
                last = Some(item.revision);
            }
            ItemKind::Resumed => last = None,
        }
    }
}

/// A resumed stream goes on with the first committed revision from where it was asked to.
fn resumable(_: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let committed = expected.revisions;
    let mut from: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        match item.what {
            ItemKind::Resumed => from = Some(item.revision),
            ItemKind::Progress if is_before(item, from) => {}
            ItemKind::Progress => from = None,
            ItemKind::Event { .. } => {
                let Some(from) = from.take() else {
                    continue;
                };
                found.speaks = true;
                let missing = between(committed, from.saturating_sub(1), item.revision);
                if item.revision < from {
                    let words = || {
                        format!(
                            "watched from revision {from}, and saw revision {}",
                            item.revision
                        )
                    };
                    found.broken(stream, place, 1, words);
                } else if let Some(first) = missing.first() {
                    let words = || {
                        format!(
                            "watched from revision {from}, saw revision {} first, and never revision {first}, which was committed",
                            item.revision
                        )
                    };
                    found.broken(stream, place, missing.len(), words);
                }
            }
        }
    }
}

/// What progress says has come, has come, and does not come afterwards.
fn bookmarkable(_: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let committed = expected.revisions;
    let mut at: Option<i128> = None;
    let mut progress: Option<i128> = None;
    let mut from: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        let revision = item.revision;
        match item.what {
            ItemKind::Event { .. } => {
                if let Some(progress) = progress.filter(|&progress| revision <= progress) {
                    let words = || {
                        format!(
                            "saw revision {revision} after a notification for revision {progress}"
                        )
                    };
                    found.broken(stream, place, 1, words);
                }
                at = at.max(Some(revision));
            }
            ItemKind::Progress => {
                found.speaks = true;
                let missing = at.map_or(&[][..], |at| {
                    between(committed, at, revision.saturating_add(1))
                });
                if let Some(first) = missing.first() {
                    let words = || {
                        format!(
                            "got a notification for revision {revision} without having seen the committed revision {first}"
                        )
                    };
                    found.broken(stream, place, missing.len(), words);
                } else if let Some(at) = at.filter(|&at| revision < at) {
                    let words = || match from.filter(|_| is_before(item, from)) {
                        Some(from) => format!(
                            "watched from revision {from}, and got a notification for the earlier revision {revision}"
                        ),
                        None => format!(
                            "got a notification for revision {revision} after it had reached revision {at}"
                        ),
                    };
                    found.broken(stream, place, 1, words);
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

/// Each event is one that the watch asked for.
fn filtered(history: &History, stream: &Stream, _: &Expected<'_>, found: &mut Findings) {
    let mut request: Option<Request<'_>> = None;
    for (place, item) in stream.items.iter().enumerate() {
        request = item.request(history).or(request);
        let (Some(request), Some(change)) = (
            request.filter(|request| request.is_filter()),
            item.change(history),
        ) else {
            continue;
        };
        found.speaks = true;
        if !request.wants(change.get("key"), is_delete(change)) {
            let words = || {
                format!(
                    "saw a change in revision {} that it had not asked for",
                    item.revision
                )
            };
            found.broken(stream, place, 1, words);
        }
    }
}

/// The last state of a key that a stream reported.
#[derive(Debug, Clone, Copy, PartialEq)]
enum KeyState<'h> {
    /// It was deleted.
    Gone,
    /// It was there, with a value if one was told.
    There(Option<ValueRef<'h>>),
}

/// Each event whose key the stream has told of before, with what it said of it last. Where the
/// stream left something out, what it said before counts no more.
fn with_what_was_before<'h>(
    history: &'h History,
    stream: &Stream,
    committed: &[i128],
    mut check: impl FnMut(usize, ValueRef<'h>, KeyState<'h>),
) {
    let mut before: FxHashMap<Ident, KeyState<'h>> = FxHashMap::default();
    let mut at: Option<i128> = None;
    for (place, item) in stream.items.iter().enumerate() {
        if let Some(request) = item.request(history) {
            if request.leaves_out_types() {
                return;
            }
            if at.is_none_or(|at| item.revision != at.saturating_add(1)) {
                before.clear();
            }
            at = Some(item.revision.saturating_sub(1));
        }
        let Some(change) = item
            .change(history)
            .filter(|_| at.is_none_or(|at| at <= item.revision))
        else {
            continue;
        };
        if at.is_some_and(|at| !between(committed, at, item.revision).is_empty()) {
            before.clear();
        }
        at = Some(item.revision);
        // A stream of one key need not name it each time.
        let of_stream = (stream.key != NONE).then_some(Ident::Word(u64::MAX));
        let Some(key) = key_of(change).or(of_stream) else {
            continue;
        };
        if let Some(&known) = before.get(&key) {
            check(place, change, known);
        }
        let is = if is_delete(change) {
            KeyState::Gone
        } else {
            KeyState::There(change.get("value"))
        };
        before.insert(key, is);
    }
}

/// The previous value that an event tells is the one that was there; none is told after compaction.
fn prev_kv(history: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let committed = expected.revisions;
    with_what_was_before(history, stream, committed, |place, change, before| {
        let Some(told) = change.get("prev").filter(|told| !told.is_null()) else {
            return;
        };
        let was = match before {
            KeyState::There(None) => return,
            KeyState::There(Some(value)) => Some(value),
            KeyState::Gone => None,
        };
        found.speaks = true;
        if was != Some(told) {
            let words = || {
                let was = was.map_or("nothing".to_owned(), words::value);
                let revision = stream.items[place].revision;
                format!(
                    "saw {} as the previous value at revision {revision}, but it was {was}",
                    words::value(told)
                )
            };
            found.broken(stream, place, 1, words);
        }
    });
}

/// An event says that its key is new if and only if it was not there.
fn is_create(history: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let committed = expected.revisions;
    with_what_was_before(history, stream, committed, |place, change, before| {
        let told = change.get("create").and_then(ValueRef::as_bool);
        let Some(told) = told.filter(|_| !is_delete(change)) else {
            return;
        };
        found.speaks = true;
        if told == (before != KeyState::Gone) {
            let words = || {
                let (new, was) = if told {
                    ("new", "was")
                } else {
                    ("not new", "was not")
                };
                let revision = stream.items[place].revision;
                format!(
                    "saw the key of revision {revision} reported as {new}, but it {was} there before"
                )
            };
            found.broken(stream, place, 1, words);
        }
    });
}

/// Each event is the change that some write made.
fn written(history: &History, stream: &Stream, expected: &Expected<'_>, found: &mut Findings) {
    let Some(writes) = expected.writes else {
        return;
    };
    for (place, item) in stream.items.iter().enumerate() {
        let Some(change) = item.change(history) else {
            continue;
        };
        let Some((key, value)) = content(change) else {
            continue;
        };
        found.speaks = true;
        if !writes.explain(item.revision, key, value) {
            let words = || {
                let what = value.map_or("a delete".to_owned(), words::value);
                format!(
                    "saw {what} for key {} at revision {}, a change that no write made",
                    words::value(key),
                    item.revision
                )
            };
            found.broken(stream, place, 1, words);
        }
    }
}
