//! Compares each of the nine guarantees of `watch` with a naive pairwise definition.

use std::collections::BTreeSet;

use checkers::Verdict;
use history::History;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::check;
use crate::made::{Answer, Step, cases, header, history};

/// An item that a watcher received.
#[derive(Debug, Clone)]
enum StreamItem {
    Event {
        revision: i64,
        change: Value,
        list: Option<usize>,
    },
    Progress(i64),
    Watch(Value),
}

fn stream_items(history: &History, process: u32) -> Vec<StreamItem> {
    let mut all = Vec::new();
    for event in history
        .events()
        .filter(|event| event.process_id() == process)
    {
        let value = event.value().to_json();
        let revision = |value: &Value| value["revision"].as_i64().expect("a revision");
        match event.f() {
            "event" => match value["events"].as_array() {
                Some(list) => all.extend(list.iter().map(|change| StreamItem::Event {
                    revision: revision(change),
                    change: change.clone(),
                    list: Some(event.index()),
                })),
                None => all.push(StreamItem::Event {
                    revision: revision(&value),
                    change: value,
                    list: None,
                }),
            },
            "progress" => all.push(StreamItem::Progress(revision(&value))),
            _ if event.kind() == history::Kind::Ok => {
                let invoked = event.partner().expect("an invocation").value().to_json();
                all.push(StreamItem::Watch(invoked));
            }
            _ => {}
        }
    }
    all
}

/// The range of stream items between the last watch request and the item at `at`.
fn items_since_watch_request(all: &[StreamItem], at: usize) -> std::ops::Range<usize> {
    let watch = all[..at]
        .iter()
        .rposition(|item| matches!(item, StreamItem::Watch(_)));
    watch.map_or(0, |watch| watch + 1)..at
}

/// The start revision of the watch that the item at `at` belongs to.
fn watch_start_revision(all: &[StreamItem], at: usize) -> Option<i64> {
    let watch = items_since_watch_request(all, at).start.checked_sub(1)?;
    match &all[watch] {
        StreamItem::Watch(invoked) => invoked["from"].as_i64(),
        _ => unreachable!("a segment begins after a watch"),
    }
}

/// The highest revision that the current watch received before the item at `at`, ignoring progress
/// notifications below the watch's start revision.
fn highest_revision_before(all: &[StreamItem], at: usize, with_begin: bool) -> Option<i64> {
    let begin = watch_start_revision(all, at).map(|from| from - 1);
    let of = all[items_since_watch_request(all, at)]
        .iter()
        .filter_map(|item| match item {
            StreamItem::Event { revision, .. } => Some(*revision),
            StreamItem::Progress(revision) => Some(*revision).filter(|&to| Some(to) >= begin),
            StreamItem::Watch(_) => unreachable!("a segment has no watch"),
        });
    of.chain(begin.filter(|_| with_begin)).max()
}

fn matches_watch_filter(invoked: &Value, change: &Value) -> bool {
    let deletes = change["type"] == "delete";
    let prefix = invoked["prefix"].as_str().unwrap_or("");
    change["key"]
        .as_str()
        .is_none_or(|key| key.starts_with(prefix))
        && invoked["filter"] != json!(if deletes { "nodelete" } else { "noput" })
}

/// The previous event for the same key in the stream, if no change can have been missed since.
fn previous_change(all: &[StreamItem], at: usize, committed: &BTreeSet<i64>) -> Option<Value> {
    let StreamItem::Event { change: now, .. } = &all[at] else {
        return None;
    };
    let mut known: Option<Value> = None;
    let mut come: Option<i64> = None;
    for (place, item) in all[..=at].iter().enumerate() {
        match item {
            StreamItem::Progress(_) => {}
            StreamItem::Watch(invoked) => {
                if invoked.get("filter").is_some() {
                    return None;
                }
                let from = invoked["from"].as_i64().expect("a revision");
                if come != Some(from - 1) {
                    known = None;
                }
                come = Some(from - 1);
            }
            StreamItem::Event {
                revision, change, ..
            } => {
                if come.is_some_and(|come| *revision < come) {
                    if place == at {
                        return None;
                    }
                    continue;
                }
                if committed
                    .iter()
                    .any(|&known| come.is_some_and(|come| come < known) && known < *revision)
                {
                    known = None;
                }
                come = Some(*revision);
                if place != at && change["key"] == now["key"] {
                    known = Some(change.clone());
                }
            }
        }
    }
    known
}

/// Whether the item at `at` violates the watch guarantee that the metric `count` tracks.
fn violates_guarantee(
    count: &str,
    all: &[StreamItem],
    at: usize,
    committed: &BTreeSet<i64>,
) -> bool {
    let missing = |after: i64, before: i64| {
        committed
            .iter()
            .any(|&known| after < known && known < before)
    };
    let segment = items_since_watch_request(all, at);
    let earlier = || {
        all[segment.clone()].iter().filter_map(|item| match item {
            StreamItem::Event {
                revision,
                change,
                list,
            } => Some((*revision, change, *list)),
            _ => None,
        })
    };
    let (revision, change, list) = match &all[at] {
        StreamItem::Event {
            revision,
            change,
            list,
        } => (*revision, change, *list),
        StreamItem::Progress(revision) => {
            let come = highest_revision_before(all, at, true);
            return count == "progress_wrong"
                && come.is_some_and(|come| missing(come, revision + 1) || *revision < come);
        }
        StreamItem::Watch(_) => return false,
    };
    match count {
        "out_of_order" => earlier().any(|(other, ..)| revision < other),
        "repeated" => earlier()
            .any(|(other, content, _)| revision == other && change["key"] == content["key"]),
        "gaps" => {
            highest_revision_before(all, at, false).is_some_and(|come| missing(come, revision))
        }
        "split" => {
            let last = earlier().rfind(|(_, _, other)| other.is_some());
            list.is_some()
                && last.is_some_and(|(other, _, before)| before != list && other == revision)
        }
        "not_resumed" => watch_start_revision(all, at).is_some_and(|from| {
            highest_revision_before(all, at, false).is_none()
                && (revision < from || missing(from - 1, revision))
        }),
        "progress_wrong" => all[segment]
            .iter()
            .any(|item| matches!(item, StreamItem::Progress(to) if revision <= *to)),
        "not_asked_for" => {
            let watch = segment.start.checked_sub(1).map(|watch| &all[watch]);
            matches!(watch, Some(StreamItem::Watch(invoked)) if !matches_watch_filter(invoked, change))
        }
        "prev_wrong" => previous_change(all, at, committed).is_some_and(|before| {
            let was = if before["type"] == "delete" {
                &Value::Null
            } else {
                &before["value"]
            };
            !change["prev"].is_null() && change["prev"] != *was
        }),
        _ => previous_change(all, at, committed).is_some_and(|before| {
            change["type"] != "delete" && change["create"] == json!(before["type"] != "delete")
        }),
    }
}

const COUNTS: [&str; 9] = [
    "out_of_order",
    "repeated",
    "gaps",
    "split",
    "not_resumed",
    "progress_wrong",
    "not_asked_for",
    "prev_wrong",
    "create_wrong",
];

/// Generates steps of watchers that receive changes to three keys.
pub fn watch_steps() -> impl Strategy<Value = Vec<Step>> {
    let change = (0i64..8, 0usize..3, any::<bool>(), 0i64..3, 0i64..5, 0u32..4).prop_map(
        |(revision, key, deletes, value, prev, create)| {
            let key = ["a", "a/b", "c"][key];
            let mut change = json!({"revision": revision, "key": key});
            change["type"] = json!(if deletes { "delete" } else { "put" });
            if !deletes {
                change["value"] = json!(value);
            }
            if prev < 3 {
                change["prev"] = json!(prev);
            }
            if create < 2 {
                change["create"] = json!(create == 0);
            }
            change
        },
    );
    let step = (
        0u64..2,
        0u32..10,
        prop::collection::vec(change, 1..4),
        0i64..8,
        0u32..6,
    );
    let step = step.prop_map(|(process, pick, changes, revision, filter)| {
        let (f, input, answer) = match pick {
            0..=4 => ("event", changes[0].clone(), Answer::Unasked),
            5..=7 => ("event", json!({"events": changes}), Answer::Unasked),
            8 => ("progress", json!({"revision": revision}), Answer::Unasked),
            _ => {
                let mut invoked = json!({"from": revision});
                match filter {
                    0 => invoked["prefix"] = json!("a"),
                    1 => invoked["filter"] = json!("noput"),
                    2 => invoked["filter"] = json!("nodelete"),
                    _ => {}
                }
                ("watch", invoked, Answer::Ok(Value::Null))
            }
        };
        Step {
            process,
            gap: 1,
            length: 1,
            f,
            key: None,
            node: None,
            input,
            answer,
        }
    });
    prop::collection::vec(step, 1..10)
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn each_watch_guarantee_matches_the_oracle(
        steps in watch_steps(),
        committed in prop::collection::btree_set(0i64..8, 0..6),
    ) {
        let params = json!({"committed_revisions": committed});
        let sample = history(header("watch", params), &steps);
        let found = check("watch", &sample);
        let streams: Vec<Vec<StreamItem>> =
            (0..sample.process_count() as u32).map(|process| stream_items(&sample, process)).collect();
        let seen = streams.iter().flatten().any(|item| matches!(item, StreamItem::Event { .. }));
        let mut broken = false;
        for count in COUNTS {
            let any = streams.iter().any(|all| {
                // Revision numbers do not show which commits pass a filter.
                let filters = all.iter().any(|item| {
                    matches!(item, StreamItem::Watch(invoked) if invoked.as_object().is_some_and(|invoked| invoked.len() > 1))
                });
                let none = BTreeSet::new();
                let committed = if filters { &none } else { &committed };
                (0..all.len()).any(|at| violates_guarantee(count, all, at, committed))
            });
            broken |= any;
            if seen {
                prop_assert_eq!(found.counted(count) > Some(0), any, "{} {:?} {:?}", count, streams, found);
            }
        }
        prop_assert_eq!(found.verdict == Verdict::Invalid, broken && seen);
    }
}
