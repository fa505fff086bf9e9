//! `queue`: every dequeued element was enqueued earlier.
//!
//! `total-queue` checks for lost elements. `linearizable` with the `fifo-queue` model checks
//! delivery order.

use history::{History, Kind, NONE};
use verdict::params;

use crate::collections::deliveries::{self, Anomaly, DELIVERY, DeliveryGuarantees, FUNCTIONS};
use crate::collections::elements::{self, Elements};
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    Violation, ViolationKind,
};
use analysis::unknown::not_applicable;

const UNEXPECTED_ELEMENT: ViolationKind =
    ViolationKind::new("unexpected-element", "Unexpected element");
const DUPLICATE_DELIVERY: ViolationKind =
    ViolationKind::new("duplicate-delivery-to", "Duplicate delivery to");

pub(crate) static QUEUE: Property = Property {
    name: "queue",
    aliases: &[],
    promise: "No element is delivered before its enqueue is invoked or, unless delivery is \
     `at-least-once`, more often than it was enqueued.",
    method: "\
`dequeue` and `drain` deliver elements, and null means an empty queue. An indeterminate `enqueue`
permits a delivery. The checker ignores order, and [`total-queue`](total-queue.md) checks for
loss.

Source: Jepsen's `queue` checker.

### Example

Then B dequeues 2, which nobody enqueued.",
    declaration: Declaration::reading(Functions::Named(FUNCTIONS)),
    params: &[
        DELIVERY,
        params::STARTS_EMPTY,
        params::FAILS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "enqueues": "enqueues that may have taken effect",
        number "delivered": "elements delivered",
        number "unexpected": "elements delivered without an earlier enqueue",
        number "repeated": "elements delivered more often than enqueued so far",
    },
    evidence: &[Evidence::of(&["delivered"], 1)],
    example: Example {
        history: "0-1 A enqueue - 1 -> 1
            2-3 B dequeue - null -> 1",
        change: ("null -> 1", "null -> 2"),
    },
    laws: &[Law::Longer, Law::ByKey, Law::Lasting],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    ties::check(history, budget, |history| check_anomalies(history, None))
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    deliveries::violations_by_kind(history, budget, check_anomalies)
}

/// Checks for `only` one kind of anomaly or for all, taking the order of events as real-time order.
fn check_anomalies(history: &History, only: Option<Anomaly>) -> CheckResult {
    let guarantees = DeliveryGuarantees::of(&history.header);
    let mut elements = Elements::of(history, FUNCTIONS);
    let mut counts: Vec<(u32, u32)> = Vec::new();
    let mut found = DeliveryFindings::default();
    for event in history.events() {
        let key = elements::op_key_id(event).unwrap_or(NONE);
        if event.kind() == Kind::Invoke {
            found.tried |= FUNCTIONS.contains(&event.f());
            if event.f() == "enqueue" && guarantees.may_have_effect(event) {
                let element = elements.intern(key, event.value());
                elements::entry_mut(&mut counts, element).0 += 1;
                found.enqueues += 1;
            }
            continue;
        }
        deliveries::for_each_delivery(event, |value| {
            let element = elements.intern(key, value);
            let (enqueued, delivered) = elements::entry_mut(&mut counts, element);
            *delivered += 1;
            found.delivered += 1;
            let is_wrong = if *enqueued == 0 {
                found.unexpected += 1;
                Anomaly::Unexpected.is_selected_by(only)
            } else {
                let again = *delivered > *enqueued;
                found.repeated += u64::from(again);
                again && guarantees.no_repeat && Anomaly::Duplicate.is_selected_by(only)
            };
            if is_wrong && found.first.is_none() {
                found.first = Some(InvalidDelivery {
                    event: event.index(),
                    element,
                    value: words::value(value),
                    enqueued: *enqueued,
                    delivered: *delivered,
                });
            }
        });
    }
    found.to_verdict(history, &mut elements)
}

/// An unexpected or duplicate delivery.
struct InvalidDelivery {
    event: usize,
    element: usize,
    value: String,
    /// The element's possible enqueues so far, and its deliveries including this one.
    enqueued: u32,
    delivered: u32,
}

#[derive(Default)]
struct DeliveryFindings {
    tried: bool,
    enqueues: u64,
    delivered: u64,
    unexpected: u64,
    repeated: u64,
    first: Option<InvalidDelivery>,
}

impl DeliveryFindings {
    fn to_verdict(&self, history: &History, elements: &mut Elements) -> CheckResult {
        let result = match &self.first {
            Some(invalid) => invalid.explain(history, elements),
            None if !self.tried => not_applicable("the history has no queue operations"),
            None if self.delivered == 0 => {
                CheckResult::unknown(Reason::Coverage("nothing was delivered".to_owned()))
            }
            None => CheckResult::valid(),
        };
        result
            .count("enqueues", self.enqueues)
            .count("delivered", self.delivered)
            .count("unexpected", self.unexpected)
            .count("repeated", self.repeated)
    }
}

impl InvalidDelivery {
    fn explain(&self, history: &History, elements: &mut Elements) -> CheckResult {
        let mut story = Story::default();
        deliveries::add_element_rows(&mut story, history, elements, self.element, self.event);
        story.add_faults_within(history);
        let who = words::who(history.event(self.event));
        let value = &self.value;
        let kind = match self.enqueued {
            0 => UNEXPECTED_ELEMENT,
            _ => DUPLICATE_DELIVERY,
        };
        let summary = if self.enqueued == 0 {
            format!(
                "{UNEXPECTED_ELEMENT}: element {value} was delivered to {who} and never enqueued before"
            )
        } else {
            format!(
                "{DUPLICATE_DELIVERY} {who}: {value} was delivered {} times, but was enqueued at \
                 most {}",
                self.delivered,
                format_occurrence_count(self.enqueued)
            )
        };
        CheckResult::invalid(story.violation(kind, Subject::Value(value.clone()), summary))
    }
}

fn format_occurrence_count(number: u32) -> String {
    match number {
        1 => "once".to_owned(),
        _ => format!("{number} times"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        QUEUE.check(&script::history("queue", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A enqueue - 1 -> 1
        2-3 A enqueue - 2 -> info timeout
        4-5 B dequeue - null -> 2
        6-7 B dequeue - null -> null
        8-9 B drain - null -> [1]"#;

    #[test]
    fn a_delivery_without_an_enqueue_is_reported() {
        assert_valid(&check_script(GOOD));
        assert_eq!(
            violation_summary(&check_script(&GOOD.replace("[1]", "[7]"))),
            "Unexpected element: element 7 was delivered to B and never enqueued before"
        );
        let failed = GOOD.replace("info timeout", "fail full");
        assert_invalid(&check_script(&failed));
        let uncertain = format!("param fails \"uncertain\"\n{failed}");
        assert_valid(&check_script(&uncertain));
        // A delivery before the enqueue is invalid, even if the enqueue follows.
        assert_invalid(&check_script(&GOOD.replace("0-1", "20-21")));
    }

    #[test]
    fn a_second_delivery_is_reported_unless_it_is_allowed() {
        let twice = GOOD.replace("[1]", "[1,1]");
        let found = check_script(&twice);
        assert_eq!(found.counted("repeated"), Some(1));
        assert_eq!(
            violation_summary(&found),
            "Duplicate delivery to B: 1 was delivered 2 times, but was enqueued at most once"
        );
        let allowed = check_script(&format!("param delivery \"at-least-once\"\n{twice}"));
        assert_valid(&allowed);
    }
}
