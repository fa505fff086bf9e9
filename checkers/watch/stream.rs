//! A watcher's stream for one key or all keys: events, progress notifications and resumptions.

use std::borrow::Cow;

use history::{EventRef, History, Kind, NONE, Outcome, Packed, ValueRef};
use rustc_hash::FxHashMap;

use crate::ident::{Ident, integer, integer_at};

/// An event, progress notification or resumption in a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Item {
    /// The revision of the event or progress notification, or the revision at which the watch
    /// resumes.
    pub(super) revision: i128,
    /// The index of the history event that contains the item.
    pub(super) event: u32,
    pub(super) kind: ItemKind,
    /// The content of the event, or the request of the watch.
    value: Packed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ItemKind {
    /// A change, with its index in its event list; [`NONE`] if it was not in a list.
    Event { at: u32 },
    /// A notification that everything up to this revision has been delivered.
    Progress,
    /// A watch was opened or resumed at a revision that the watcher chose.
    Resumed,
}

/// The items that one watcher received for one key, in order.
pub(super) struct Stream {
    /// The stream's key id; [`NONE`] if it has no key.
    pub(super) key: u32,
    pub(super) items: Vec<Item>,
}

impl Stream {
    pub(super) fn event_count(&self) -> usize {
        let events = |item: &&Item| matches!(item.kind, ItemKind::Event { .. });
        self.items.iter().filter(events).count()
    }

    /// The number of committed revisions after the stream's last item.
    pub(super) fn count_revisions_after_last_item(&self, committed: &[i128]) -> u64 {
        let end = self.items.last().map_or(i128::MAX, |item| match item.kind {
            ItemKind::Resumed => item.revision.saturating_sub(1),
            _ => item.revision,
        });
        let at = committed.partition_point(|&revision| revision <= end);
        (committed.len() - at) as u64
    }
}

/// The streams of a history, in the order in which they began.
pub(super) fn streams(history: &History) -> Vec<Stream> {
    let mut stream_indices: FxHashMap<(u32, u32), usize> = FxHashMap::default();
    let mut all: Vec<Stream> = Vec::new();
    let mut push = |process: u32, key: Option<u32>, item: Item| {
        let key = key.unwrap_or(NONE);
        let at = *stream_indices.entry((process, key)).or_insert_with(|| {
            all.push(Stream {
                key,
                items: Vec::new(),
            });
            all.len() - 1
        });
        all[at].items.push(item);
    };
    for event in history.events() {
        let index = u32::try_from(event.index()).unwrap_or(NONE);
        let mut item = |key, revision: i128, kind, value: ValueRef<'_>| {
            let item = Item {
                revision,
                event: index,
                kind,
                value: value.packed(),
            };
            push(event.process_id(), key, item);
        };
        if event.is_unasked() && event.f() == "event" {
            for (at, change) in changes(event.value()) {
                if let Some(revision) = integer_at(change, "revision") {
                    item(event.key_id(), revision, ItemKind::Event { at }, change);
                }
            }
        } else if event.is_unasked() && event.f() == "progress" {
            if let Some(revision) = integer_at(event.value(), "revision") {
                item(event.key_id(), revision, ItemKind::Progress, event.value());
            }
        } else if event.kind() == Kind::Ok && event.f() == "poll" {
            for message in event.value().as_list().into_iter().flatten() {
                if let Some(revision) = integer_at(message, "progress") {
                    item(event.key_id(), revision, ItemKind::Progress, message);
                }
                for (at, change) in changes(message) {
                    if let Some(revision) = integer_at(change, "revision") {
                        item(event.key_id(), revision, ItemKind::Event { at }, change);
                    }
                }
            }
        } else if event.kind() == Kind::Ok
            && matches!(event.f(), "watch" | "multi-watch")
            && let Some(invoke) = event.partner()
            && let Some(from) = start_revision(invoke, event)
        {
            item(
                event.key_id().or(invoke.key_id()),
                from,
                ItemKind::Resumed,
                invoke.value(),
            );
        }
    }
    all
}

/// The changes of a message, each with its index in the event list.
fn changes(message: ValueRef<'_>) -> impl Iterator<Item = (u32, ValueRef<'_>)> {
    let list = message.get("events").and_then(ValueRef::as_list);
    let alone = list.is_none().then_some((NONE, message));
    alone
        .into_iter()
        .chain((0u32..).zip(list.into_iter().flatten()))
}

/// The revision at which a watch starts: the requested one, or the first after a compaction if that
/// is later.
fn start_revision(invoke: EventRef<'_>, response: EventRef<'_>) -> Option<i128> {
    let requested = invoke.value();
    let from = ["from", "start_revision", "revision"]
        .into_iter()
        .find_map(|name| integer_at(requested, name))
        .or_else(|| integer(requested));
    let compacted = response.value().get("compacted").and_then(integer);
    from.max(compacted.map(|revision| revision.saturating_add(1)))
}

impl Item {
    /// The item's content, if it is an event.
    pub(super) fn key_change<'h>(&self, history: &'h History) -> Option<ValueRef<'h>> {
        matches!(self.kind, ItemKind::Event { .. }).then(|| history.view(self.value))
    }

    /// The watch request, if this item is a resumption.
    pub(super) fn watch_request<'h>(&self, history: &'h History) -> Option<Request<'h>> {
        (self.kind == ItemKind::Resumed).then(|| Request(history.view(self.value)))
    }
}

/// The argument of a `watch` operation.
#[derive(Clone, Copy)]
pub(super) struct Request<'h>(ValueRef<'h>);

impl Request<'_> {
    /// Whether the request restricts keys or event types.
    pub(super) fn has_filter(self) -> bool {
        self.0.get("prefix").is_some() || self.0.get("key").is_some() || self.filters_event_types()
    }

    /// Whether the request filters out puts or deletes.
    pub(super) fn filters_event_types(self) -> bool {
        self.0.get("filter").is_some_and(|filter| !filter.is_null())
    }

    /// Whether a change of this kind to this key matches the request. An unknown key matches.
    pub(super) fn matches_change(self, key: Option<ValueRef<'_>>, is_delete: bool) -> bool {
        let prefix = self.0.get("prefix").and_then(ValueRef::as_str);
        let starts = match (prefix, key.and_then(ValueRef::as_str)) {
            (Some(prefix), Some(key)) => key.starts_with(prefix),
            _ => true,
        };
        let is_key = match (self.0.get("key"), key) {
            (Some(requested), Some(key)) => requested == key,
            _ => true,
        };
        starts && is_key && !self.filters_out(if is_delete { "nodelete" } else { "noput" })
    }

    fn filters_out(self, kind: &str) -> bool {
        let Some(filter) = self.0.get("filter") else {
            return false;
        };
        let mut words = filter.as_list().into_iter().flatten();
        filter.as_str() == Some(kind) || words.any(|word| word.as_str() == Some(kind))
    }
}

pub(super) fn is_delete(change: ValueRef<'_>) -> bool {
    let kind = change.get("type").and_then(ValueRef::as_str);
    kind.is_some_and(|kind| kind.eq_ignore_ascii_case("delete"))
}

/// The key of a change and the value of a put; `None` if one of them is missing.
pub(super) fn key_and_value(change: ValueRef<'_>) -> Option<(ValueRef<'_>, Option<ValueRef<'_>>)> {
    let value = if is_delete(change) {
        None
    } else {
        Some(change.get("value")?)
    };
    Some((change.get("key")?, value))
}

pub(super) fn key_of(change: ValueRef<'_>) -> Option<Ident> {
    change.get("key").map(Ident::of)
}

/// One change that is known to be committed.
struct Commit {
    revision: i128,
    /// The key id; [`NONE`] if the key is unknown.
    key: u32,
    is_delete: bool,
}

/// The revisions that are known to be committed.
pub(super) struct Commits {
    commits: Vec<Commit>,
    /// All revisions, sorted and distinct.
    all: Vec<i128>,
    of_key: FxHashMap<u32, Vec<i128>>,
    /// Whether the header lists the revisions.
    declared: bool,
    /// Whether all streams have the same key.
    one_key: bool,
}

impl Commits {
    /// Reads the revisions from the header, or else from the responses to writes.
    pub(super) fn of(history: &History) -> Commits {
        let declared = history.header.params.get("committed_revisions");
        let declared = declared.and_then(serde_json::Value::as_array);
        let mut commits: Vec<Commit> = Vec::new();
        for op in history.ops() {
            if matches!(
                op.f(),
                "watch"
                    | "multi-watch"
                    | "request-progress"
                    | "compact"
                    | "read"
                    | "read-at"
                    | "get"
                    | "final-read"
            ) || op.outcome() != Outcome::Ok
            {
                continue;
            }
            if let Some(revision) = op
                .output()
                .and_then(|output| integer_at(output, "revision"))
            {
                commits.push(Commit {
                    revision,
                    key: op.key_id().unwrap_or(NONE),
                    is_delete: op.f() == "delete",
                });
            }
        }
        let integer = |value: &serde_json::Value| {
            value
                .as_i64()
                .map(i128::from)
                .or_else(|| value.as_u64().map(i128::from))
        };
        let mut all: Vec<i128> = match declared {
            Some(list) => list.iter().filter_map(integer).collect(),
            None => commits.iter().map(|commit| commit.revision).collect(),
        };
        all.sort_unstable();
        all.dedup();
        let mut of_key: FxHashMap<u32, Vec<i128>> = FxHashMap::default();
        for commit in commits.iter().filter(|commit| commit.key != NONE) {
            of_key.entry(commit.key).or_default().push(commit.revision);
        }
        for revisions in of_key.values_mut() {
            revisions.sort_unstable();
            revisions.dedup();
        }
        let mut keys = history
            .events()
            .filter(|event| event.is_unasked() || event.f() == "poll")
            .map(EventRef::key_id);
        let first = keys.next();
        Commits {
            commits,
            all,
            of_key,
            declared: declared.is_some(),
            one_key: keys.all(|key| Some(key) == first),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn count(&self) -> u64 {
        self.all.len() as u64
    }

    /// The revisions that a stream must deliver, in order.
    pub(super) fn expected_revisions<'k>(
        &'k self,
        history: &History,
        stream: &Stream,
    ) -> Cow<'k, [i128]> {
        let requests = || {
            stream
                .items
                .iter()
                .filter_map(|item| item.watch_request(history))
        };
        if requests().any(Request::has_filter) {
            let wanted = |commit: &&Commit| {
                let key = (commit.key != NONE).then(|| history.key_value(commit.key));
                key.is_some()
                    && requests().all(|request| request.matches_change(key, commit.is_delete))
            };
            let mut revisions: Vec<i128> = self
                .commits
                .iter()
                .filter(wanted)
                .map(|commit| commit.revision)
                .collect();
            revisions.sort_unstable();
            revisions.dedup();
            return Cow::Owned(revisions);
        }
        if stream.key == NONE || self.declared && self.one_key {
            return Cow::Borrowed(&self.all);
        }
        Cow::Borrowed(self.of_key.get(&stream.key).map_or(&[], Vec::as_slice))
    }
}
