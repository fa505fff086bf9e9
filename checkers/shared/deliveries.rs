//! Reads enqueues and deliveries from a history, for `queue` and `total-queue`.

use history::{EventRef, Header, History, Kind, NONE, Outcome, ValueRef};
use verdict::params::{self, Param, Takes};

use crate::shared::elements::{self, Elements};
use crate::words::{self, Story};
use crate::{Budget, Checked, Counterexample, ties};

/// Functions that work on queues.
pub(crate) const FUNCTIONS: &[&str] = &["enqueue", "dequeue", "drain"];

/// Rows of one kind in a story.
const TOLD_MAX: usize = 4;

/// What a queue promises of each element.
pub(crate) const DELIVERY: Param = Param {
    name: "delivery",
    takes: Takes::Word(&["exactly-once", "at-most-once", "at-least-once"]),
    default: "exactly-once",
    about: "`exactly-once`: no element is lost or delivered twice; `at-most-once`: it may be lost; \
            `at-least-once`: it may be delivered again",
};

/// The kinds of violation of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anomaly {
    Unexpected,
    Duplicate,
    Lost,
}

impl Anomaly {
    /// Whether a check for `only` one kind, or else for all, reports it.
    pub(crate) fn is_in(self, only: Option<Anomaly>) -> bool {
        only.is_none_or(|only| only == self)
    }
}

/// One counterexample for each kind that `check` finds.
pub(crate) fn each_kind(
    history: &History,
    budget: &Budget,
    check: fn(&History, Option<Anomaly>) -> Checked,
) -> Vec<Counterexample> {
    [Anomaly::Unexpected, Anomaly::Duplicate, Anomaly::Lost]
        .into_iter()
        .filter_map(|kind| {
            ties::check(history, budget, |history| check(history, Some(kind))).counterexample
        })
        .collect()
}

/// The delivery guarantees that the header declares.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeliveryGuarantees {
    /// No element is lost.
    pub(crate) no_loss: bool,
    /// No element is delivered more often than it was enqueued.
    pub(crate) no_repeat: bool,
    /// What failed did not happen.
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

    /// Whether an invoked enqueue may have happened.
    pub(crate) fn may_count(self, invoke: EventRef<'_>) -> bool {
        !(self.fail_is_certain && invoke.op().outcome() == Outcome::Fail)
    }
}

/// Calls `each` for every element that this answer to a client delivers.
pub(crate) fn delivered<'h>(answer: EventRef<'h>, mut each: impl FnMut(ValueRef<'h>)) {
    if answer.kind() != Kind::Ok {
        return;
    }
    match answer.f() {
        "dequeue" if !answer.value().is_null() => each(answer.value()),
        "drain" => answer
            .value()
            .as_list()
            .into_iter()
            .flatten()
            .for_each(each),
        _ => {}
    }
}

/// Tells what happened to one element, up to an event: the enqueues that may have put it there,
/// and the last deliveries.
pub(crate) fn explain(
    story: &mut Story,
    history: &History,
    elements: &mut Elements,
    element: usize,
    until: usize,
) {
    let mut asked: Vec<EventRef<'_>> = Vec::new();
    let mut got: Vec<EventRef<'_>> = Vec::new();
    for event in history.events().take(until + 1) {
        let key = elements::key(event).unwrap_or(NONE);
        if event.kind() == Kind::Invoke && event.f() == "enqueue" {
            if asked.len() < TOLD_MAX && elements.number(key, event.value()) == element {
                asked.push(event);
            }
        } else {
            let mut is_here = false;
            delivered(event, |value| {
                is_here |= elements.number(key, value) == element;
            });
            if is_here {
                got.push(event);
            }
        }
    }
    for event in asked {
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
    for event in got.iter().rev().take(TOLD_MAX) {
        let who = words::who(*event);
        let note = match event.f() {
            "drain" => format!("a drain by {who} returns it"),
            _ => format!("it is delivered to {who}"),
        };
        story.add(*event, note);
    }
}
