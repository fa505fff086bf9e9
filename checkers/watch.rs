//! `watch`: a watcher receives every change once and in order, even across interruptions.
//!
//! A [`stream::Stream`] holds what one watcher received. [`guarantees`] has one function for each
//! guarantee, and [`end_marker`] and [`silence`] find watches that fell silent.

mod end_marker;
mod guarantees;
mod missed_write;
mod old_reads;
#[cfg(test)]
mod revision_tests;
mod revisions;
mod silence;
mod stream;
#[cfg(test)]
mod tests;
mod writes;

use history::History;
use verdict::params::{Param, Takes};

use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject, Violation,
};

use guarantees::{Breach, Expected, GUARANTEES, Guarantee, GuaranteeFindings};
use stream::{Commits, ItemKind, Stream, key_and_value, streams};
use writes::Writes;

pub(crate) static WATCH: Property = Property {
    name: "watch",
    aliases: &[],
    promise: "A watcher receives changes in revision order, once each and without gaps, even across \
     interruptions; each revision arrives atomically, progress notifications are accurate, and \
     each event matches the watch and has the correct previous value.",
    method: "\
One watcher's events for one key form a **stream**, even across interruptions:

| function | meaning |
|---|---|
| `event` | one change, or a list under `events` |
| `progress` | every change up to this revision was delivered |
| `watch` | opens a watch, or resumes it at revision `from` |
| `poll` | returns a list of messages, each with `events` or `progress` |

Each stream has nine guarantees. A note lists those that the history did not exercise.

| guarantee | meaning |
|---|---|
| ordered | events arrive in revision order |
| unique | no event arrives twice |
| reliable | no committed revision is skipped |
| atomic | a revision's events arrive in one list |
| resumable | a watch continues at the first committed revision at or after `from`, even if already delivered |
| bookmarkable | a progress notification follows all events up to its revision |
| filtered | every event matches the watch |
| prev-kv | an event's previous value is the stream's last for that key |
| is-create | exactly the events that create a key are marked so |

`committed-revisions` applies to streams that watch all keys, or the only key. An imported history
may stop anywhere, so its streams may end early. A run checks more:

- Each event has the key, value and revision of a write (the guarantee **written**).
- Writes have distinct revisions, which increase in real-time order.
- A read at an old revision returns the value of that time.
- Each open watch delivers a final write after healing. A watch that owes an event and never
  delivers again is a violation after `silence-bound`. Before that, or if `extra-watches` may have
  delayed it, the verdict is `unknown`.

Sources: etcd's API guarantees and reference (v3.6), and its issues 18089, 19179 and 17529.

### Example

Then the watcher skips revision 11, which was committed.",
    declaration: Declaration::reading(Functions::Named(&[
        "watch",
        "multi-watch",
        "poll",
        "request-progress",
        "put",
        "write",
        "append",
        "cas",
        "txn",
        "delete",
        "compact",
        "read-at",
        "write-read-at",
        "read",
        "get",
        "final-read",
    ])),
    params: &[
        Param {
            name: "committed_revisions",
            takes: Takes::Numbers,
            default: "the revisions in write responses",
            about: "all revisions that were committed, in order",
        },
        silence::SILENCE_BOUND,
    ],
    counts: metrics! {
        number "watchers": "streams of events",
        number "events": "events seen",
        number "committed": "revisions known to be committed",
        number "out_of_order": "events whose revision decreased",
        number "repeated": "duplicate events",
        number "gaps": "revisions missing from a stream",
        number "split": "event lists that continue the previous list's revision",
        number "not_resumed": "revisions skipped or too old when a stream resumed",
        number "progress_wrong": "revisions that contradict a progress notification",
        number "not_asked_for": "events that do not match the watch",
        number "prev_wrong": "events with an incorrect previous value",
        number "create_wrong": "events with an incorrect `create` flag",
        number "unwritten": "events that match no write of the run",
        number "missing_at_end": "revisions after the last event of their stream",
        number "old_reads": "reads at an old revision, if there are any",
    },
    evidence: &[Evidence::of(&["events"], 1)],
    example: Example {
        history: r#"param committed_revisions [10,11,12]
            1 w event - {"revision":10}
            2 w event - {"revision":11}
            3 w event - {"revision":12}"#,
        change: (r#"2 w event - {"revision":11}"#, ""),
    },
    laws: &[Law::Lasting],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    check_watches(history, budget).0
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    check_watches(history, budget).1
}

/// The findings of one guarantee over all streams.
#[derive(Default)]
struct GuaranteeTotals<'s> {
    count: u64,
    is_exercised: bool,
    first: Option<(&'s Stream, Breach)>,
}

impl<'s> GuaranteeTotals<'s> {
    fn add_findings(&mut self, stream: &'s Stream, found: GuaranteeFindings) {
        self.count += found.count;
        self.is_exercised |= found.is_exercised;
        let known = self.first.take().into_iter();
        let both = known.chain(found.first.map(|violation| (stream, violation)));
        self.first = both.min_by_key(|(_, violation)| violation.item.event);
    }
}

/// The result, and the first violation of each guarantee, earliest first.
fn check_watches(history: &History, budget: &Budget) -> (CheckResult, Vec<Violation>) {
    let known = Commits::of(history);
    let writes = Writes::of(history);
    let all = streams(history);
    let events: usize = all.iter().map(Stream::event_count).sum();
    if events == 0 {
        let reason = Reason::NotApplicable("no watcher saw an event".to_owned());
        return (CheckResult::unknown(reason), Vec::new());
    }
    let mut totals: [GuaranteeTotals<'_>; GUARANTEES.len()] = Default::default();
    let mut at_end = 0;
    for (index, stream) in all.iter().enumerate() {
        if let Err(limit) = budget.spend((GUARANTEES.len() * stream.items.len()) as u64) {
            let text = format!("{index} of {} streams checked", all.len());
            return (
                CheckResult::unknown(Reason::exhausted(limit, text)),
                Vec::new(),
            );
        }
        let expected = Expected {
            revisions: &known.expected_revisions(history, stream),
            writes: writes.as_ref(),
        };
        at_end += stream.count_revisions_after_last_item(expected.revisions);
        for (guarantee, total) in GUARANTEES.iter().zip(&mut totals) {
            let mut found = GuaranteeFindings::default();
            (guarantee.check)(history, stream, &expected, &mut found);
            total.add_findings(stream, found);
        }
    }
    let totals = || GUARANTEES.iter().zip(&totals);
    let mut broken: Vec<_> = totals()
        .filter_map(|(guarantee, total)| Some((guarantee, total.first.as_ref()?)))
        .collect();
    broken.sort_by_key(|(_, (_, violation))| violation.item.event);
    let is_run = writes.is_some();
    let shared = || revisions::find_shared_revision(history);
    // Once a revision stands for two changes, any guarantee of a stream may break as a consequence.
    let cause = is_run
        .then(|| writes::find_reused_revision(history).or_else(shared))
        .flatten();
    let misread = is_run.then(|| old_reads::find_wrong_old_read(history));
    let silent = is_run.then(|| silence::find_silent_watch(history));
    let of_streams = broken.into_iter().map(|(guarantee, (stream, violation))| {
        explain_violation(history, guarantee, stream, violation)
    });
    let violations: Vec<Violation> = cause
        .into_iter()
        .chain(of_streams)
        .chain(misread.flatten())
        .chain(silent.flatten())
        .collect();
    let mut result = match violations.first() {
        Some(first) => CheckResult::invalid(first.clone()),
        None if is_run => (describe_malformed_event(history, &all)
            .or_else(|| silence::describe_ambiguous_silence(history))
            .or_else(|| end_marker::describe_undelivered_marker(history)))
        .map_or_else(CheckResult::valid, |why| {
            CheckResult::unknown(Reason::Coverage(why))
        }),
        None => CheckResult::valid(),
    };
    if known.is_empty() {
        result = result.note("no committed revision is known: completeness was not checked");
    }
    let unexercised = totals().filter(|(_, total)| !total.is_exercised);
    let unexercised: Vec<&str> = unexercised.map(|(guarantee, _)| guarantee.name).collect();
    if !unexercised.is_empty() {
        result = result.note(format!(
            "guarantees not exercised by this history: {}",
            unexercised.join(", ")
        ));
    }
    result = result
        .count("watchers", all.len() as u64)
        .count("events", events as u64)
        .count("committed", known.count());
    for (guarantee, total) in totals() {
        result = result.count(guarantee.counted, total.count);
    }
    let old_reads = old_reads::old_reads(history).count() as u64;
    if is_run && old_reads > 0 {
        result = result.count("old_reads", old_reads);
    }
    (result.count("missing_at_end", at_end), violations)
}

/// Describes the first event that cannot be compared with a write.
fn describe_malformed_event(history: &History, streams: &[Stream]) -> Option<String> {
    let items = streams.iter().flat_map(|stream| &stream.items);
    let mut changes = items.filter_map(|item| item.key_change(history));
    let change = changes.find(|&change| key_and_value(change).is_none())?;
    Some(format!(
        "the event {} has no `key`, or is a put without a `value`: see `schism list workloads watch`",
        words::value(change)
    ))
}

fn explain_violation(
    history: &History,
    guarantee: &Guarantee,
    stream: &Stream,
    violation: &Breach,
) -> Violation {
    let mut story = Story::default();
    let event = history.event(violation.item.event as usize);
    let who = words::who(event);
    let before = stream.items[..violation.index]
        .iter()
        .rev()
        .find(|item| item.event != violation.item.event);
    if let Some(before) = before {
        let note = match before.kind {
            ItemKind::Event { .. } => format!("{who} sees revision {}", before.revision),
            ItemKind::Progress => format!(
                "{who} receives a progress notification for revision {}",
                before.revision
            ),
            ItemKind::Resumed => format!("{who} watches from revision {}", before.revision),
        };
        story.add(history.event(before.event as usize), note);
    }
    let note = match violation.item.kind {
        ItemKind::Progress => format!(
            "{who} receives a progress notification for revision {}",
            violation.item.revision
        ),
        _ if event.f() == "poll" => {
            format!("then a poll includes revision {}", violation.item.revision)
        }
        _ => format!("then it sees revision {}", violation.item.revision),
    };
    story.add(event, note);
    let from = before.map_or(0, |before| before.event as usize);
    story.add_faults(history, from..event.index());
    let summary = format!(
        "{}: {who} {}, which violates {}: \"{}\" ({})",
        guarantee.kind, violation.words, guarantee.name, guarantee.promise, guarantee.source
    );
    let mut counterexample =
        story.violation(guarantee.kind.clone(), Subject::client(event), summary);
    if let Some(revision) = violation.missed {
        missed_write::add_missed_write(&mut counterexample, history, stream.key, revision);
    }
    counterexample
}
