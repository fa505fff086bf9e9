//! The kinds of outage, and the events that show one.

use analysis::leaders::views;
use history::History;
use verdict::ViolationKind;
use verdict::words::{self, Story};

use crate::account::Account;
use crate::units::Unit;

pub const WRITE_GAP: ViolationKind = ViolationKind::new("no-write-completed", "No write completed");
pub const GROUP_GAP: ViolationKind = ViolationKind::new(
    "one-group-completed-no-write",
    "One group completed no write",
);
pub const LEADERLESS: ViolationKind = ViolationKind::new(
    "no-leader-known-to-a-majority",
    "No leader known to a majority",
);
pub(crate) const NO_FAILOVER: ViolationKind = ViolationKind::new("no-failover", "No failover");
pub(crate) const OUTAGE: ViolationKind = ViolationKind::new("outage", "Outage");
pub(crate) const PARTIAL_OUTAGE: ViolationKind =
    ViolationKind::new("partial-outage", "Partial outage");

/// The served requests around a gap, the first and the last one in its counted time, and the faults.
pub(crate) fn gap_story(history: &History, unit: &Unit<'_, '_>, gap: &Account) -> Story {
    let (mut story, counted) = (Story::default(), gap.counted_spans());
    let reply = |time| {
        unit.last_served(time)
            .filter(|it| it.end == time)?
            .op
            .completion
    };
    let mut range = 0..history.len();
    if let Some(event) = reply(gap.from) {
        story.add(event, "the last request before the gap is served");
        range.start = event.index();
    }
    if let Some(event) = reply(gap.to) {
        story.add(event, "the first request after the gap is served");
        range.end = event.index();
    }
    let waiting = unit.requests_in(counted.first().map_or(gap.from, |it| it.0), gap.to);
    if let Some(first) = waiting.first() {
        story.add(
            first.op.invoke,
            format!("{} invokes {}", words::who(first.op.invoke), first.op.f()),
        );
    }
    let failures = waiting
        .iter()
        .filter(|it| !it.is_served() && it.end <= gap.to);
    let mut failures = failures.filter_map(|it| it.op.completion);
    let ends = [
        (failures.next(), "a request fails"),
        (failures.next_back(), "the last failure"),
    ];
    for (event, note) in ends {
        event.into_iter().for_each(|event| story.add(event, note));
    }
    let cause = (0..range.start).rfind(|&at| history.event(at).is_nemesis());
    story.add_faults(history, cause.unwrap_or(range.start)..range.end);
    story
}

pub fn leaderless_story(history: &History, from: u64, to: u64) -> Story {
    let (mut story, mut range) = (Story::default(), 0..history.len());
    if let Some(view) = views(history)
        .take_while(|view| view.event.time() <= from)
        .last()
    {
        story.add(view.event, "no leader is named by a majority from here on");
        range.start = view.event.index();
    }
    if let Some(view) = views(history).find(|view| view.event.time() >= to) {
        story.add(view.event, "a majority names a leader again");
        range.end = view.event.index();
    }
    story.add_faults(history, range);
    story
}
