//! `counter`: every read equals the sum of the acknowledged additions and a subset of the
//! concurrent or indeterminate ones.
//!
//! The check is sound but incomplete, because reads are checked independently. `linearizable` with
//! the model `counter` checks them together.

mod subset_sum;

use std::collections::BTreeMap;

use history::{EventRef, History, Kind, NONE, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::params::{self, Param, Takes};

use self::subset_sum::has_subset_sum;
use crate::collections::elements::{entry_mut, key_index, op_key_id};
use crate::ident::integer;
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Exhausted, Functions, Law, Reason,
    Situation, Subject, ViolationKind,
};
use analysis::unknown::not_applicable;

const WRONG_COUNT: ViolationKind = ViolationKind::new("wrong-count", "Wrong count");

const READS: &[&str] = &["read", FINAL_READ];
const FINAL_READ: &str = "final-read";

/// The parameter that allows reads to miss additions which replicas have not merged yet.
pub(crate) const LAGGING_READS: Param = Param {
    name: "lagging_reads",
    takes: Takes::Word(&["wrong", "allowed"]),
    default: "wrong",
    about: "`allowed`: only a `final-read` must include all earlier acknowledged additions",
};

pub(crate) static COUNTER: Property = Property {
    name: "counter",
    aliases: &[],
    promise: "Every counter read is consistent with the preceding and concurrent additions.",
    method: "\
A read must equal the sum of all additions acknowledged before it began, plus a subset of the
others invoked before it completed. Additions may be negative, and two reads need not agree on the
subset. This is the subset-sum problem, so large amounts can exhaust the checker's limits.

Sources: Jepsen's `counter` checker and Jepsen issue 303.

### Example

The read can return only 2 or 5, depending on whether the addition of 3 took effect.",
    declaration: Declaration::reading(Functions::Named(&["add", "read", "final-read"]))
        .needing(&[Situation::IsolatedRead]),
    params: &[
        Param {
            default: "0",
            about: "initial value of the counter; a null read counts as this value",
            ..params::INITIAL
        },
        params::NIL_READS,
        params::FAILS,
        LAGGING_READS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "additions": "additions that were acknowledged",
        number "reads": "reads that returned a number",
        number "wrong": "reads that returned an impossible number",
        number "exact_reads": "reads with only one possible value",
        number "width_max": "largest difference between a read's upper and lower bounds",
    },
    evidence: &[Evidence::of(&["reads"], 1)],
    example: Example {
        history: "0-1 A add - 2 -> 2
            2-9 B add - 3 -> info timeout
            4-5 A read - null -> 5",
        change: ("null -> 5", "null -> 6"),
    },
    laws: &[Law::Longer, Law::ByKey, Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    ties::check(history, budget, |history| check_counters(history, budget))
}

/// Checks all reads, taking the order of events as real-time order.
fn check_counters(history: &History, budget: &Budget) -> CheckResult {
    if history.ops_of(&["add"]).next().is_none() {
        return not_applicable("nothing was added");
    }
    let mut found = match CounterFindings::of(history, budget) {
        Ok(found) => found,
        Err(reason) => return CheckResult::unknown(reason),
    };
    let result = match (found.first.take(), found.exhausted) {
        (Some(wrong), _) => wrong.explain(history),
        (_, Some(limit)) => CheckResult::unknown(Reason::exhausted(
            limit,
            "all reads are within their bounds, but not all sums were verified".to_owned(),
        )),
        _ if found.reads == 0 => {
            CheckResult::unknown(Reason::Coverage("the counter was never read".to_owned()))
        }
        _ if allows_lagging_reads(history) && !found.has_final_read => CheckResult::unknown(
            Reason::Coverage("lagging reads are allowed, and there is no final read".to_owned()),
        ),
        _ => CheckResult::valid().note(
            "not exact: each read was checked independently; `linearizable` \
             with the model `counter` checks them together",
        ),
    };
    result
        .count("additions", found.additions)
        .count("reads", found.reads)
        .count("wrong", found.wrong)
        .count("exact_reads", found.exact_reads)
        .count("width_max", found.width_max)
}

fn allows_lagging_reads(history: &History) -> bool {
    LAGGING_READS.word(&history.header) == "allowed"
}

/// The sums of the positive and of the negative additions.
#[derive(Debug, Clone, Copy, Default)]
struct DeltaSums {
    up: i128,
    down: i128,
}

impl DeltaSums {
    fn add_delta(&mut self, by: i128) {
        self.up += by.max(0);
        self.down += by.min(0);
    }
}

/// The additions to one counter up to some event.
#[derive(Debug, Clone, Default)]
struct CounterState {
    /// The additions that may have taken effect: all invoked ones that did not definitely fail.
    invoked: DeltaSums,
    /// The acknowledged additions.
    certain: DeltaSums,
    /// How many additions of each magnitude were requested, and how many are unacknowledged.
    requested: BTreeMap<u128, u64>,
    pending: BTreeMap<u128, u64>,
    /// The magnitudes of the acknowledged additions, in order.
    acknowledged: Vec<u64>,
}

impl CounterState {
    fn record_invocation(&mut self, by: i128) {
        self.invoked.add_delta(by);
        if by != 0 {
            *self.requested.entry(by.unsigned_abs()).or_default() += 1;
            *self.pending.entry(by.unsigned_abs()).or_default() += 1;
        }
    }

    fn record_acknowledgement(&mut self, by: i128) {
        self.certain.add_delta(by);
        let magnitude = by.unsigned_abs();
        if let Some(count) = self.pending.get_mut(&magnitude) {
            *count -= 1;
            if *count == 0 {
                self.pending.remove(&magnitude);
            }
            self.acknowledged.push(magnitude as u64);
        }
    }

    /// Whether the read's value is possible, given the first `required` acknowledged additions.
    fn allows_read(
        &self,
        read: &BoundedRead<'_>,
        required: usize,
        budget: &Budget,
    ) -> Result<bool, Exhausted> {
        // Each optional addition moves the sum away from either bound by its magnitude.
        let Ok(distance) = u128::try_from((read.value - read.low).min(read.high - read.value))
        else {
            return Ok(false);
        };
        let (counted, recent) = match required {
            0 => (&self.requested, &[][..]),
            _ => (&self.pending, &self.acknowledged[required..]),
        };
        // Small amounts can form every sum in a range, which decides most reads without a search.
        let mut gapless = 0;
        for (&amount, &count) in counted {
            if gapless >= distance || amount > gapless + 1 {
                break;
            }
            gapless += amount * u128::from(count);
        }
        if gapless >= distance || self.requested.keys().all(|&amount| amount == 1) {
            return Ok(true);
        }
        let counted = counted.iter().map(|(&amount, &count)| (amount, count));
        let recent = recent.iter().map(|&amount| (u128::from(amount), 1));
        has_subset_sum(
            &mut counted.chain(recent).collect::<Vec<_>>(),
            distance,
            budget,
        )
    }
}

/// A read, with the lower and upper bounds on its value.
struct BoundedRead<'h> {
    read: EventRef<'h>,
    value: i128,
    low: i128,
    high: i128,
}

#[derive(Default)]
struct CounterFindings<'h> {
    additions: u64,
    reads: u64,
    wrong: u64,
    exact_reads: u64,
    width_max: u64,
    first: Option<BoundedRead<'h>>,
    has_final_read: bool,
    /// The limit that stopped the search for a sum.
    exhausted: Option<Exhausted>,
}

/// The amount of an addition; null means 1.
fn parse_delta(value: ValueRef<'_>) -> Option<i128> {
    if value.is_null() {
        return Some(1);
    }
    integer(value)
}

impl<'h> CounterFindings<'h> {
    fn of(history: &'h History, budget: &Budget) -> Result<CounterFindings<'h>, Reason> {
        let header = &history.header;
        let initial = header.params.get("initial").filter(|v| !v.is_null());
        let initial = initial.map_or(Some(0), serde_json::Value::as_i64);
        let initial = i128::from(initial.ok_or_else(|| {
            Reason::Parameter("`initial` of a counter: expected a whole number".to_owned())
        })?);
        let fail_is_certain = params::FAILS.word(header) == "certain";
        let nil_is_unknown = params::NIL_READS.word(header) == "unknown";
        let may_lag = allows_lagging_reads(history);
        let mut states: Vec<CounterState> = Vec::new();
        // The acknowledged additions at the invocation of each pending read.
        let mut before: FxHashMap<usize, (DeltaSums, usize)> = FxHashMap::default();
        let mut found = CounterFindings::default();
        for event in history.events() {
            let state = key_index(op_key_id(event));
            match (event.f(), event.kind()) {
                ("add", Kind::Invoke)
                    if !(fail_is_certain && event.op().outcome() == Outcome::Fail) =>
                {
                    let by = parse_delta(event.value()).ok_or_else(|| non_integer_reason(event))?;
                    entry_mut(&mut states, state).record_invocation(by);
                }
                ("add", Kind::Ok) => {
                    let invoked = event.partner().unwrap_or(event);
                    let by =
                        parse_delta(invoked.value()).ok_or_else(|| non_integer_reason(invoked))?;
                    entry_mut(&mut states, state).record_acknowledgement(by);
                    found.additions += 1;
                }
                (f, Kind::Invoke) if f == FINAL_READ || !may_lag && READS.contains(&f) => {
                    let state = entry_mut(&mut states, state);
                    before.insert(event.index(), (state.certain, state.acknowledged.len()));
                }
                (f, Kind::Ok) if READS.contains(&f) => {
                    found.has_final_read |= f == FINAL_READ;
                    let invoked = event.partner().map_or(0, |invoked| invoked.index());
                    let (certain, required) = before.remove(&invoked).unwrap_or_default();
                    let value = match event.value() {
                        value if value.is_null() && nil_is_unknown => continue,
                        value if value.is_null() => Some(initial),
                        value => integer(value),
                    };
                    let value = value.ok_or_else(|| non_integer_reason(event))?;
                    let state = entry_mut(&mut states, state);
                    let invoked = state.invoked;
                    let read = BoundedRead {
                        read: event,
                        value,
                        low: initial + certain.up + invoked.down,
                        high: initial + invoked.up + certain.down,
                    };
                    let is_possible = found
                        .exhausted
                        .map_or_else(|| state.allows_read(&read, required, budget), Err);
                    found.record_read(read, is_possible);
                }
                _ => {}
            }
        }
        Ok(found)
    }

    fn record_read(&mut self, read: BoundedRead<'h>, is_possible: Result<bool, Exhausted>) {
        let width = u64::try_from(read.high - read.low).unwrap_or(u64::MAX);
        self.reads += 1;
        self.exact_reads += u64::from(width == 0);
        self.width_max = self.width_max.max(width);
        self.exhausted = is_possible.err();
        if !is_possible.unwrap_or((read.low..=read.high).contains(&read.value)) {
            self.wrong += 1;
            if self.first.is_none() {
                self.first = Some(read);
            }
        }
    }
}

fn non_integer_reason(event: EventRef<'_>) -> Reason {
    Reason::NotApplicable(format!(
        "event {}: `{}` of {}, which is not an integer",
        event.recorded(),
        event.f(),
        words::value(event.value())
    ))
}

impl BoundedRead<'_> {
    fn explain(&self, history: &History) -> CheckResult {
        let mut story = Story::default();
        let BoundedRead {
            read,
            value,
            low,
            high,
        } = *self;
        let who = words::who(read);
        let invoked = read.partner().unwrap_or(read);
        let of = words::of_key(history, op_key_id(read).unwrap_or(NONE));
        story.add(invoked, format!("{who} invokes a read{of}"));
        story.add(read, format!("{who} reads {value}"));
        let is_add =
            |event: &EventRef<'_>| event.f() == "add" && op_key_id(*event) == op_key_id(read);
        let is_low = value < low;
        // Show the last addition that sets the violated bound, and the last failed additions.
        let adds = |until: usize| (0..until).map(|index| history.event(index)).filter(is_add);
        let bound = adds(if is_low {
            invoked.index()
        } else {
            read.index()
        })
        .rfind(|event| {
            if is_low {
                event.kind() == Kind::Ok
            } else {
                event.kind() == Kind::Invoke && event.op().outcome() != Outcome::Fail
            }
        });
        if let Some(event) = bound {
            let note = if is_low {
                format!("last addition acknowledged before the read: the counter is at least {low}")
            } else {
                format!(
                    "last addition invoked before the read completed: the counter is at most {high}"
                )
            };
            story.add(event, note);
        }
        let failed = adds(read.index())
            .filter(|event| event.kind() == Kind::Invoke && event.op().outcome() == Outcome::Fail);
        for event in failed.rev().take(3) {
            let by = words::value(event.value());
            story.add(event, format!("an addition of {by}, which fails"));
        }
        story.add_faults_within(history);
        let bounds = if low == high {
            format!("{low}")
        } else if (low..=high).contains(&value) {
            format!("a sum of the additions, such as {low} or {high}")
        } else {
            format!("{low} to {high}")
        };
        let summary = format!("{WRONG_COUNT}{of}: {who} read {value} instead of {bounds}");
        CheckResult::invalid(story.violation(
            WRONG_COUNT,
            Subject::key(history, op_key_id(read)),
            summary,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        COUNTER.check(&script::history("counter", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A add - 2 -> 2
        2-9 B add - 3 -> info timeout
        4-5 A add - -1 -> fail refused
        6-7 C read - null -> 2
        8-9 C read - null -> 5"#;

    #[test]
    fn a_read_beyond_its_bounds_is_reported() {
        let good = check_script(GOOD);
        assert_valid(&good);
        assert_eq!(good.counted("width_max"), Some(3));
        assert!(good.notes[0].contains("not exact"));
        for (from, to) in [("-> 5", "-> 6"), ("-> 2\n        8", "-> 1\n        8")] {
            let bad = check_script(&GOOD.replace(from, to));
            assert_eq!(bad.verdict, Verdict::Invalid, "{to}");
            assert_eq!(bad.counted("wrong"), Some(1));
        }
        let low = GOOD.replace("-> 5", "-> 1");
        assert_eq!(
            violation_summary(&check_script(&low)),
            "Wrong count: C read 1 instead of 2 to 5"
        );
        assert_valid(&check_script(&format!("param fails \"uncertain\"\n{low}")));
    }

    #[test]
    fn a_null_read_counts_as_the_initial_value() {
        let text = "0-1 A read - null -> null\n2-3 A add - 1 -> 1";
        assert_valid(&check_script(text));
        let late = format!("{text}\n4-5 A read - null -> null");
        assert_invalid(&check_script(&late));
        let seven = format!("param initial 7\n{text}\n4-5 A read - null -> 8");
        assert_valid(&check_script(&seven));
    }
}
