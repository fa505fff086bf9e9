//! Reads enqueues and deliveries from a history, for `queue` and `total-queue`.

use history::{EventRef, Header, History, Kind, NONE, Outcome, ValueRef};
use verdict::params::{self, Param, Takes};

use crate::collections::elements::{self, Elements};
use crate::words::{self, Story};
use crate::{Budget, CheckResult, Violation, ties};
use analysis::fields::list_items;

pub(crate) const FUNCTIONS: &[&str] = &["enqueue", "dequeue", "drain"];

/// The most enqueue rows, and the most delivery rows, in a counterexample.
const ROWS_PER_KIND_MAX: usize = 4;

/// The parameter that declares a queue's delivery guarantee.
pub(crate) const DELIVERY: Param = Param {
    name: "delivery",
    takes: Takes::Word(&["exactly-once", "at-most-once", "at-least-once"]),
    default: "exactly-once",
    about: "`exactly-once`: no element is lost or delivered twice; `at-most-once`: it may be lost; \
            `at-least-once`: it may be delivered again",
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anomaly {
    Unexpected,
    Duplicate,
    Lost,
}

impl Anomaly {
    /// Whether this kind passes the filter `only`; `None` selects all kinds.
    pub(crate) fn is_selected_by(self, only: Option<Anomaly>) -> bool {
        only.is_none_or(|only| only == self)
    }
}

/// One counterexample for each kind that `check` finds.
pub(crate) fn violations_by_kind(
    history: &History,
    budget: &Budget,
    check: fn(&History, Option<Anomaly>) -> CheckResult,
) -> Vec<Violation> {
    [Anomaly::Unexpected, Anomaly::Duplicate, Anomaly::Lost]
        .into_iter()
        .filter_map(|kind| {
            ties::check(history, budget, |history| check(history, Some(kind))).counterexample
        })
        .collect()
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DeliveryGuarantees {
    /// No element is lost.
    pub(crate) no_loss: bool,
    /// No element is delivered more often than it was enqueued.
    pub(crate) no_repeat: bool,
    /// Whether a failed enqueue definitely had no effect.
    fail_is_certain: bool,
}

impl DeliveryGuarantees {
    pub(crate) fn of(header: &Header) -> DeliveryGuarantees {
        let delivery = DELIVERY.word(header);
        DeliveryGuarantees {
            no_loss: delivery != "at-most-once",
            no_repeat: delivery != "at-least-once",
            fail_is_certain: params::FAILS.word(header) == "certain",
        }
    }

    /// Whether an invoked enqueue may have taken effect.
    pub(crate) fn may_have_effect(self, invoke: EventRef<'_>) -> bool {
        !(self.fail_is_certain && invoke.op().outcome() == Outcome::Fail)
    }
}

/// Calls `each` for every element that a response delivers.
pub(crate) fn for_each_delivery<'h>(response: EventRef<'h>, mut each: impl FnMut(ValueRef<'h>)) {
    if response.kind() != Kind::Ok {
        return;
    }
    match response.f() {
        "dequeue" if !response.value().is_null() => each(response.value()),
        "drain" => list_items(Some(response.value())).for_each(each),
        _ => {}
    }
}

/// Adds rows for one element up to event `until`: its first enqueues and its last deliveries.
pub(crate) fn add_element_rows(
    story: &mut Story,
    history: &History,
    elements: &mut Elements,
    element: usize,
    until: usize,
) {
    let mut enqueues: Vec<EventRef<'_>> = Vec::new();
    let mut deliveries: Vec<EventRef<'_>> = Vec::new();
    for event in history.events().take(until + 1) {
        let key = elements::op_key_id(event).unwrap_or(NONE);
        if event.kind() == Kind::Invoke && event.f() == "enqueue" {
            if enqueues.len() < ROWS_PER_KIND_MAX && elements.intern(key, event.value()) == element
            {
                enqueues.push(event);
            }
        } else {
            let mut delivers_element = false;
            for_each_delivery(event, |value| {
                delivers_element |= elements.intern(key, value) == element;
            });
            if delivers_element {
                deliveries.push(event);
            }
        }
    }
    for event in enqueues {
        let value = words::value(event.value());
        let note = match event.op().outcome() {
            Outcome::Ok => "which is acknowledged",
            Outcome::Fail => "which fails",
            Outcome::Info => "whose outcome is unknown",
        };
        let who = words::who(event);
        story.add(
            event,
            format!("{who} invokes an enqueue of {value}, {note}"),
        );
    }
    for event in deliveries.iter().rev().take(ROWS_PER_KIND_MAX) {
        let who = words::who(*event);
        let note = match event.f() {
            "drain" => format!("a drain by {who} returns it"),
            _ => format!("it is delivered to {who}"),
        };
        story.add(*event, note);
    }
}
