//! `total-queue`: every enqueued element is eventually delivered.
//!
//! Compares each element's totals at the end of the history. `queue` checks when it was delivered.

use history::{EventRef, History, Kind, NONE, Op, Outcome};
use verdict::params;

use crate::collections::LOST_ELEMENT;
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
    ViolationKind::new("duplicate-delivery", "Duplicate delivery");

/// Errors of a `dequeue` that found the queue empty.
const EMPTY: &[&str] = &["empty", "exhausted"];

pub(crate) static TOTAL_QUEUE: Property = Property {
    name: "total-queue",
    aliases: &[],
    promise: "Every element whose enqueue was acknowledged is delivered, unless delivery is \
     `at-most-once`; none is delivered more often than it was enqueued, unless delivery is \
     `at-least-once`; and nothing is delivered that nobody enqueued.",
    method: "\
An undelivered element is lost only if the queue was found empty after its enqueue: by a `drain`,
or a `dequeue` that returns null or fails with `empty` or `exhausted`. An indeterminate
(**crashed**) `dequeue` may have taken one element, and such a `drain` any number. Up to that many
missing elements make the verdict `unknown` instead of `invalid`. For example, if three elements
are missing and two dequeues timed out, at least one element is lost.

Source: Jepsen's `total-queue` checker, which always allows duplicates and cannot handle a crashed
`drain` (yugabyte/jepsen issue 135, Jepsen issue 282).

### Example

Then the `drain` empties the queue without returning the acknowledged element 2, so that element
is lost.",
    declaration: Declaration::reading(Functions::Named(FUNCTIONS)),
    params: &[
        DELIVERY,
        params::STARTS_EMPTY,
        params::FAILS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "acknowledged": "enqueues that were acknowledged",
        number "delivered": "elements delivered",
        number "lost": "acknowledged elements that were definitely lost",
        number "unexpected": "elements delivered but never enqueued",
        number "duplicated": "deliveries beyond the number of enqueues of an element",
        number "recovered": "elements delivered whose enqueue was never acknowledged",
        number "unaccounted": "missing elements that a crashed dequeue or drain may have taken",
        number "undrained": "missing elements acknowledged after the queue was last found empty",
    },
    evidence: &[
        Evidence::of(&["acknowledged"], 1),
        Evidence::of(&["delivered"], 1),
    ],
    example: Example {
        history: "0-1 A enqueue - 1 -> 1
            2-3 A enqueue - 2 -> 2
            4-5 B drain - null -> [1,2]",
        change: ("[1,2]", "[1]"),
    },
    laws: &[Law::Longer, Law::ByKey],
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
    let mut queues = queue_states(history);
    let mut elements = Elements::of(history, FUNCTIONS);
    let accounts = count_elements(history, guarantees, &queues, &mut elements);
    let sums = sum_counts(&accounts, &mut queues);
    let is_wrong = |account: &ElementCounts| {
        account.enqueued < account.delivered
            && match account.enqueued {
                0 => Anomaly::Unexpected.is_selected_by(only),
                _ => guarantees.no_repeat && Anomaly::Duplicate.is_selected_by(only),
            }
    };
    let wrong = accounts.iter().position(is_wrong);
    let leaking = queues.iter().position(|queue| queue.lost_count() > 0);
    let result = match (wrong, leaking) {
        (Some(element), _) => {
            let account = accounts[element];
            explain_excess_delivery(history, &mut elements, element, account)
        }
        (None, Some(queue_index)) if guarantees.no_loss && Anomaly::Lost.is_selected_by(only) => {
            let element = accounts
                .iter()
                .position(|account| account.queue_index == queue_index && account.lost_count() > 0);
            explain_loss(
                history,
                &mut elements,
                &queues[queue_index],
                element.unwrap_or(0),
            )
        }
        _ => verdict_without_violation(history, guarantees, &sums),
    };
    result
        .count("acknowledged", sums.acknowledged)
        .count("delivered", sums.delivered)
        .count("lost", sums.lost)
        .count("unexpected", sums.unexpected)
        .count("duplicated", sums.duplicated)
        .count("recovered", sums.recovered)
        .count("unaccounted", sums.unaccounted)
        .count("undrained", sums.undrained)
}

/// The state of one queue at the end of the history.
#[derive(Clone, Copy, Default)]
struct Queue {
    /// The invocation index of the last operation that found the queue empty.
    emptied: Option<usize>,
    crashed_dequeues: u64,
    crashed_drains: u64,
    /// The number of elements that were acknowledged before the queue was found empty, and never
    /// delivered.
    missing: u64,
}

impl Queue {
    fn possibly_dequeued_count(&self) -> u64 {
        match self.crashed_drains {
            0 => self.crashed_dequeues.min(self.missing),
            _ => self.missing,
        }
    }

    fn lost_count(&self) -> u64 {
        self.missing - self.possibly_dequeued_count()
    }
}

fn found_queue_empty(op: Op<'_>) -> bool {
    match (op.f(), op.outcome()) {
        ("drain", Outcome::Ok) => true,
        ("dequeue", Outcome::Ok) => op.output().is_some_and(|value| value.is_null()),
        ("dequeue", Outcome::Fail) => op.error().is_some_and(|error| EMPTY.contains(&error)),
        _ => false,
    }
}

/// The state of each queue, indexed by [`elements::key_index`].
fn queue_states(history: &History) -> Vec<Queue> {
    let mut queues: Vec<Queue> = Vec::new();
    for op in history.ops_of(FUNCTIONS) {
        let queue = elements::entry_mut(&mut queues, elements::key_index(op.key_id()));
        if found_queue_empty(op) {
            queue.emptied = Some(op.invoke.index());
        }
        if op.outcome() == Outcome::Info {
            queue.crashed_dequeues += u64::from(op.f() == "dequeue");
            queue.crashed_drains += u64::from(op.f() == "drain");
        }
    }
    queues
}

/// The enqueue and delivery counts of one element.
#[derive(Clone, Copy, Default)]
struct ElementCounts {
    queue_index: usize,
    /// The numbers of enqueues that may have taken effect, and that were acknowledged.
    enqueued: u32,
    acknowledged: u32,
    /// The number of enqueues acknowledged before the queue was last found empty.
    due: u32,
    delivered: u32,
}

impl ElementCounts {
    /// How many deliveries are missing, including those that a crashed dequeue may have taken.
    fn lost_count(self) -> u32 {
        self.due.saturating_sub(self.delivered)
    }
}

fn count_elements(
    history: &History,
    guarantees: DeliveryGuarantees,
    queues: &[Queue],
    elements: &mut Elements,
) -> Vec<ElementCounts> {
    let mut accounts: Vec<ElementCounts> = Vec::new();
    for event in history.events() {
        let key = elements::op_key_id(event);
        let queue_index = elements::key_index(key);
        if event.kind() == Kind::Invoke {
            if event.f() == "enqueue" && guarantees.may_have_effect(event) {
                let element = elements.intern(key.unwrap_or(NONE), event.value());
                let account = elements::entry_mut(&mut accounts, element);
                let response = event
                    .partner()
                    .filter(|response| response.kind() == Kind::Ok);
                let is_due =
                    |response: EventRef<'_>| Some(response.index()) < queues[queue_index].emptied;
                account.queue_index = queue_index;
                account.enqueued += 1;
                account.acknowledged += u32::from(response.is_some());
                account.due += u32::from(response.is_some_and(is_due));
            }
            continue;
        }
        deliveries::for_each_delivery(event, |value| {
            let element = elements.intern(key.unwrap_or(NONE), value);
            let account = elements::entry_mut(&mut accounts, element);
            account.queue_index = queue_index;
            account.delivered += 1;
        });
    }
    accounts
}

#[derive(Default)]
struct QueueTotals {
    acknowledged: u64,
    delivered: u64,
    lost: u64,
    unexpected: u64,
    duplicated: u64,
    recovered: u64,
    unaccounted: u64,
    undrained: u64,
}

fn sum_counts(accounts: &[ElementCounts], queues: &mut [Queue]) -> QueueTotals {
    let mut sums = QueueTotals::default();
    for account in accounts {
        let (enqueued, delivered) = (account.enqueued, account.delivered);
        let missing = account.acknowledged.saturating_sub(delivered);
        let excess = u64::from(delivered.saturating_sub(enqueued));
        sums.acknowledged += u64::from(account.acknowledged);
        sums.delivered += u64::from(delivered);
        sums.recovered += u64::from(enqueued.min(delivered).saturating_sub(account.acknowledged));
        sums.undrained += u64::from(missing - account.lost_count());
        if enqueued == 0 {
            sums.unexpected += excess;
        } else {
            sums.duplicated += excess;
        }
        if let Some(queue) = queues.get_mut(account.queue_index) {
            queue.missing += u64::from(account.lost_count());
        }
    }
    for queue in queues {
        sums.lost += queue.lost_count();
        sums.unaccounted += queue.possibly_dequeued_count();
    }
    sums
}

fn verdict_without_violation(
    history: &History,
    guarantees: DeliveryGuarantees,
    sums: &QueueTotals,
) -> CheckResult {
    if history.ops_of(&["enqueue"]).next().is_none() {
        return not_applicable("nothing was enqueued");
    }
    if sums.acknowledged == 0 && sums.delivered == 0 {
        let nothing = "no enqueue was acknowledged and nothing was delivered";
        return CheckResult::unknown(Reason::Coverage(nothing.to_owned()));
    }
    let mut reasons = Vec::new();
    if guarantees.no_loss && sums.unaccounted > 0 {
        reasons.push(format!(
            "{} missing, which a crashed dequeue or drain may have taken",
            words::counted(sums.unaccounted, "element is", "elements are")
        ));
    }
    if guarantees.no_loss && sums.undrained > 0 {
        reasons.push(format!(
            "{} missing, and the queue was not found empty after the acknowledgement",
            words::counted(sums.undrained, "element is", "elements are")
        ));
    }
    if reasons.is_empty() {
        CheckResult::valid()
    } else {
        CheckResult::unknown(Reason::Coverage(reasons.join("; ")))
    }
}

fn explain_excess_delivery(
    history: &History,
    elements: &mut Elements,
    element: usize,
    account: ElementCounts,
) -> CheckResult {
    let mut story = Story::default();
    let mut value = String::new();
    let last = last_delivery_index(history, elements, element, &mut value);
    deliveries::add_element_rows(&mut story, history, elements, element, last);
    story.add_faults_within(history);
    let kind = match account.enqueued {
        0 => UNEXPECTED_ELEMENT,
        _ => DUPLICATE_DELIVERY,
    };
    let summary = match account.enqueued {
        0 => format!("{UNEXPECTED_ELEMENT}: element {value} was delivered and never enqueued"),
        enqueued => format!(
            "{DUPLICATE_DELIVERY}: {value} was enqueued at most {enqueued} times and delivered {} times",
            account.delivered
        ),
    };
    CheckResult::invalid(story.violation(kind, Subject::Value(value), summary))
}

/// The event index of an element's last delivery. Stores the formatted element in `name`.
fn last_delivery_index(
    history: &History,
    elements: &mut Elements,
    element: usize,
    name: &mut String,
) -> usize {
    for event in history.events().rev() {
        let key = elements::op_key_id(event).unwrap_or(NONE);
        let mut delivers_element = false;
        deliveries::for_each_delivery(event, |value| {
            if elements.intern(key, value) == element {
                delivers_element = true;
                *name = words::value(value);
            }
        });
        if delivers_element {
            return event.index();
        }
    }
    0
}

fn explain_loss(
    history: &History,
    elements: &mut Elements,
    queue: &Queue,
    element: usize,
) -> CheckResult {
    let mut story = Story::default();
    let end = queue.emptied.unwrap_or(0);
    let enqueues_element = |op: &Op<'_>, elements: &mut Elements| {
        elements.intern(op.key_id().unwrap_or(NONE), op.input()) == element
    };
    let mut enqueues = history.ops_of(&["enqueue"]).filter(|op| op.is_ok());
    let enqueue = enqueues.find(|op| enqueues_element(op, elements));
    let value = enqueue.map_or_else(String::new, |op| words::value(op.input()));
    let empty = history.event(end).op();
    deliveries::add_element_rows(&mut story, history, elements, element, history.len() - 1);
    story.add(
        empty.completion.unwrap_or(empty.invoke),
        match empty.f() {
            "drain" => format!("a later drain does not return {value}"),
            _ => "a later dequeue finds the queue empty".to_owned(),
        },
    );
    story.add_faults_within(history);
    let others = match queue.possibly_dequeued_count() {
        0 => String::new(),
        taken => format!(
            " ({} elements are missing, and only {taken} of them may have been taken by crashed dequeues)",
            queue.missing
        ),
    };
    let summary = format!(
        "{LOST_ELEMENT}: the enqueue of {value} was acknowledged, and it was never delivered{others}"
    );
    CheckResult::invalid(story.violation(LOST_ELEMENT, Subject::Value(value), summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        TOTAL_QUEUE.check(&script::history("queue", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A enqueue - 1 -> 1
        2-3 A enqueue - 2 -> info timeout
        4-5 A enqueue - 3 -> 3
        6-7 B dequeue - null -> 2
        8-9 B drain - null -> [1,3]"#;

    #[test]
    fn an_undelivered_element_is_reported() {
        let good = check_script(GOOD);
        assert_valid(&good);
        assert_eq!(good.counted("recovered"), Some(1));
        let lost = GOOD.replace("[1,3]", "[1]");
        let bad = check_script(&lost);
        assert_eq!(bad.counted("lost"), Some(1));
        assert_eq!(
            violation_summary(&bad),
            "Lost element: the enqueue of 3 was acknowledged, and it was never delivered"
        );
        let allowed = check_script(&format!("param delivery \"at-most-once\"\n{lost}"));
        assert_valid(&allowed);
    }

    #[test]
    fn an_element_in_an_undrained_queue_is_not_lost() {
        let reasons = GOOD.replace("drain - null -> [1,3]", "dequeue - null -> 1");
        let found = check_script(&reasons);
        assert_inconclusive(&found);
        assert_eq!(found.counted("undrained"), Some(1));
        let empty = format!("{reasons}\n10-11 B dequeue - null -> fail empty");
        assert_invalid(&check_script(&empty));
    }

    #[test]
    fn a_crashed_dequeue_explains_one_missing_element() {
        let two_lost = GOOD.replace("[1,3]", "[]");
        assert_eq!(check_script(&two_lost).counted("lost"), Some(2));
        let one_taken = check_script(&format!("{two_lost}\n2-3 C dequeue - null -> info timeout"));
        assert_invalid(&one_taken);
        assert_eq!(one_taken.counted("lost"), Some(1));
        assert_eq!(one_taken.counted("unaccounted"), Some(1));
    }
}
