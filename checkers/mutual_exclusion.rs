//! `mutual-exclusion`: a lock has one holder at a time.
//!
//! Only definite holds count. A process that believes it holds a lock after its lease expired does
//! not violate this property (see `loss-notice`), unless it acts under the lock while another
//! process definitely holds it.

mod former_owners;
mod unknown_leases;

use std::cmp::Reverse;

use history::{History, NONE, Op, ValueRef};
use rustc_hash::FxHashMap;

use crate::gravity::{Gravity, InForce};
use crate::locks::claims;
use crate::registry::property::{Property, metrics};
use crate::ties::CLOCK_ERROR;
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Subject, Violation, ViolationKind, actors,
};
use analysis::holds::{self, ClockError, Drift, End, Hold, Holds};
use analysis::intervals::{Interval, LatestIntervals, measure_overlap, overlapping_pairs};

const TWO_HOLDERS: ViolationKind =
    ViolationKind::new("two-holders-of-the-lock", "Two holders of the lock");

pub(crate) static MUTUAL_EXCLUSION: Property = Property {
    name: "mutual-exclusion",
    aliases: &[],
    promise: "No two processes definitely hold a lock at once, and none acts under a lock that another \
     definitely holds.",
    method: "\
A **definite hold** begins when an `acquire` succeeds. It ends when the holder invokes `release`,
learns that it lost the lock, or reaches the [deadline of its
lease](../checkers.md#the-deadline-of-a-lease). These are violations:

- Two processes' definite holds overlap by more than `clock-error`.
- An `act` without a fencing token lies entirely within another process's definite hold.
- A former owner successfully renews the lock after another client has held it.
- Such an owner successfully releases the lock. This applies only if `release` is `checks-owner`,
  because many locks acknowledge every release.

If an [observed application](../applications.md) reports no TTL, its lease may expire at any time.
A former holder then violates the property only by claiming the lock after its successor's grant,
for longer than the faults explain. With `mutual-exclusion` in `asserts`, each hold lasts until
the application reports its end. The verdict is `unknown` if another node used the lock while the
end of a hold was uncertain.

Each process that waited for a lock adds O(n) time.

Sources: Knossos' owner-aware mutex model; Gray and Cheriton, Leases (1989).

### Example

Then B gets the lock at 600 ms, while A definitely holds it until 950 ms (the TTL minus 5% for
drift).",
    declaration: Declaration::reading(Functions::Locks).needing(&[Situation::Contention]),
    params: &[
        holds::TTL,
        former_owners::RELEASE,
        Drift::PARAM,
        CLOCK_ERROR,
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: metrics! {
        number "grants": "locks granted",
        number "acts": "successful `act` operations",
        ms "two_holders": "time during which a lock had two definite holders",
        number "two_holders_episodes": "periods with two definite holders",
        number "acts_in_anothers_hold": "`act` operations during another process's definite hold",
        number "releases_not_owned": "releases acknowledged to a process that held nothing",
        number claims::LEASE_LIMITS:
            "when a library's claims are judged: overlaps that every lease allows",
    },
    evidence: &[Evidence::of(&["grants"], 1)],
    example: Example {
        history: r#"0-100 A acquire L {"ttl_ms":1000} -> {"token":1}
            1000-1100 B acquire L {"ttl_ms":1000} -> {"token":2}"#,
        change: ("1000-1100", "500-600"),
    },
    laws: &[Law::LongerButAnswersToHolders, Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    if claims::applies(history) {
        return claims::check_exclusion(history);
    }
    let mut found = check_selected_violations(history, |_| true);
    if found.verdict == crate::Verdict::Valid
        && let Some(why) = unknown_leases::unmeasured_overlap(history)
    {
        found.verdict = crate::Verdict::Unknown(why);
    }
    found
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    if unknown_leases::applies(history) || claims::applies(history) {
        return Vec::from_iter(check(history, budget).counterexample);
    }
    let kinds = [
        check_selected_violations(history, |found| matches!(found, Conflict::Holds(..))),
        check_selected_violations(history, |found| matches!(found, Conflict::Act(..))),
    ];
    kinds
        .into_iter()
        .filter_map(|checked| checked.counterexample)
        .collect()
}

/// Checks a history, and reports the most severe violation that `is_wanted` selects.
fn check_selected_violations(
    history: &History,
    is_wanted: fn(&Conflict<'_>) -> bool,
) -> CheckResult {
    let holds = Holds::of(history);
    let acts = guarded_ops_by_key(&holds.acts);
    if holds.holds.is_empty() {
        return holds::verdict_without_grants(history, "no lock was granted");
    }
    if unknown_leases::applies(history) {
        return unknown_leases::check(history, &holds)
            .count("grants", holds.holds.len() as u64)
            .count("acts", holds.acts.len() as u64);
    }
    let drift = Drift::of_header(history);
    let clocks = ClockError::of_header(history);
    let (mut overlaps, mut overlap_ns, mut intrusions) = (0, 0, 0);
    let faults = InForce::of(history);
    let mut found: Vec<(Gravity, Reverse<usize>, Conflict<'_>)> = Vec::new();
    for group in holds.by_key() {
        let certain = hold_intervals(&holds, &group, |hold| hold.certain_end(drift), clocks);
        let both = measure_overlap(&clip_intervals(&certain, history.end()));
        overlaps += both.episodes;
        overlap_ns += both.ns;
        found.extend(overlapping_pairs(&certain).map(|(a, b)| {
            let both = (b.start, a.end.min(b.end).min(history.end()));
            let gravity = faults.gravity(both, both.1.saturating_sub(both.0));
            let at = Reverse(holds.holds[b.tag].granted.index());
            (gravity, at, Conflict::Holds(a.tag, b.tag))
        }));
        let key = holds.holds[group[0]].key;
        let lookup = HoldIndex::of(&certain);
        for &(act, actor) in acts.get(&key).into_iter().flatten() {
            if let Some(holder) = lookup.enclosing_hold(act, actor, clocks) {
                intrusions += 1;
                let gravity = faults.gravity((act.start(), act.start()), 0);
                let at = Reverse(act.invoke.index());
                found.push((gravity, at, Conflict::Act((act, actor), holder)));
            }
        }
    }
    let worst = found
        .into_iter()
        .filter(|(.., violation)| is_wanted(violation))
        .max_by_key(|&(gravity, at, _)| (gravity, at));
    let result = match worst {
        None => former_owners::find_accepted_request(history, &holds, clocks)
            .map(CheckResult::invalid)
            .or_else(|| check_uncertain_hold_ends(&holds, &acts, drift, clocks))
            .unwrap_or_else(|| holds.verdict_without_violation(drift, clocks)),
        Some((.., violation)) => explain_violation(history, &holds, (drift, clocks), &violation),
    };
    result
        .count("grants", holds.holds.len() as u64)
        .count("acts", holds.acts.len() as u64)
        .with(Count::ms("two_holders", words::ms(overlap_ns)))
        .count("two_holders_episodes", overlaps)
        .count("acts_in_anothers_hold", intrusions)
        .count("releases_not_owned", holds.releases_not_owned)
}

/// Returns `unknown` if a hold with an uncertain end time may overlap another node's use of the
/// lock.
fn check_uncertain_hold_ends(
    holds: &Holds<'_>,
    acts: &FxHashMap<u32, Vec<Act<'_>>>,
    drift: Drift,
    clocks: ClockError,
) -> Option<CheckResult> {
    let has_uncertain_end = |hold: &Hold<'_>| hold.latest_end(drift) > hold.certain_end(drift);
    if !holds.holds.iter().any(has_uncertain_end) {
        return None;
    }
    let hold = holds.by_key().into_iter().find_map(|group| {
        let possible = hold_intervals(holds, &group, |hold| hold.latest_end(drift), clocks);
        let lookup = HoldIndex::of(&possible);
        let acts = acts.get(&holds.holds[group[0]].key).into_iter().flatten();
        let intruded = acts.filter_map(|&(act, actor)| lookup.enclosing_hold(act, actor, clocks));
        let overlapped = overlapping_pairs(&possible).flat_map(|(a, b)| [a.tag, b.tag]);
        let mut involved = overlapped.chain(intruded).map(|index| &holds.holds[index]);
        involved.find(|hold| has_uncertain_end(hold))
    })?;
    let (end, _) = hold.end?;
    let (who, at) = (words::who(hold.granted), words::span(end.time()));
    let remedy = match end.value().get("service").and_then(ValueRef::as_str) {
        Some(service) => format!(
            "its service `{service}` ended at {at}, but may not be the holder; name the holder's \
             `service` in `[events]`"
        ),
        None => format!(
            "its `{}` happened at {at} or much later; report a `begin` that is closer to its `end`",
            end.f()
        ),
    };
    Some(CheckResult::unknown(Reason::Coverage(format!(
        "{who} may still have held the lock when another node used it: {remedy}"
    ))))
}

enum Conflict<'h> {
    /// Two overlapping holds, by index.
    Holds(usize, usize),
    /// An `act`, and the index of another process's hold that contains it.
    Act(Act<'h>, usize),
}

/// A successful `act` operation and its thread.
type Act<'h> = (Op<'h>, u32);

fn guarded_ops_by_key<'h>(acts: &[Act<'h>]) -> FxHashMap<u32, Vec<Act<'h>>> {
    let mut by_key: FxHashMap<u32, Vec<Act<'h>>> = FxHashMap::default();
    for &act in acts {
        let key = act.0.key_id().unwrap_or(NONE);
        by_key.entry(key).or_default().push(act);
    }
    by_key
}

/// The holds of one lock up to their `end`, sorted by start and shortened by the clock error, so
/// that any overlap is definite. A hold that ended with a new grant to its owner extends through
/// that next hold.
fn hold_intervals(
    holds: &Holds<'_>,
    group: &[usize],
    end: impl Fn(&Hold<'_>) -> u64,
    clocks: ClockError,
) -> Vec<Interval> {
    let mut next_of: FxHashMap<u32, Interval> = FxHashMap::default();
    let mut intervals: Vec<Interval> = Vec::with_capacity(group.len());
    for &index in group.iter().rev() {
        let hold = &holds.holds[index];
        let mut interval = Interval {
            start: hold.granted.time(),
            end: end(hold),
            owner: hold.owner,
            tag: index,
        };
        if let Some(next) = next_of.get(&hold.owner)
            && matches!(hold.end, Some((_, End::Replaced)))
            && interval.end == next.start
        {
            interval.end = next.end.max(interval.end);
        }
        next_of.insert(hold.owner, interval);
        intervals.push(interval);
    }
    for interval in &mut intervals {
        interval.end = clocks.earliest_local_time(interval.end);
    }
    intervals.reverse();
    intervals
}

/// Clips the intervals to the history, including the instant of its last event.
fn clip_intervals(certain: &[Interval], end: u64) -> Vec<Interval> {
    let clip = |interval: &Interval| Interval {
        end: interval.end.min(end.saturating_add(1)),
        ..*interval
    };
    certain.iter().map(clip).collect()
}

/// The definite holds of one lock, indexed to find a hold that spans a given time.
struct HoldIndex<'a> {
    certain: &'a [Interval],
    furthest: Vec<LatestIntervals>,
}

impl<'a> HoldIndex<'a> {
    fn of(certain: &'a [Interval]) -> HoldIndex<'a> {
        let mut so_far = LatestIntervals::default();
        let furthest = certain
            .iter()
            .map(|&interval| {
                so_far.record_interval(interval);
                so_far
            })
            .collect();
        HoldIndex { certain, furthest }
    }

    /// The index of another process's definite hold that contains the operation. Holds are sorted
    /// by grant, so the ones that begin before the act form a prefix.
    fn enclosing_hold(&self, act: Op<'_>, actor: u32, clocks: ClockError) -> Option<usize> {
        let end = act.completion?.time();
        let begun = self
            .certain
            .partition_point(|interval| clocks.latest_local_time(interval.start) <= act.start());
        self.furthest[begun.checked_sub(1)?]
            .latest_not_owned_by(actor)
            .filter(|other| other.end >= end && other.start < other.end)
            .map(|other| other.tag)
    }
}

fn explain_violation(
    history: &History,
    holds: &Holds<'_>,
    (drift, clocks): (Drift, ClockError),
    violation: &Conflict<'_>,
) -> CheckResult {
    let mut story = Story::default();
    let lasts = |index: usize| {
        let hold = &holds.holds[index];
        match hold.deadline(drift) {
            Some(deadline) => format!(
                "definitely held until {}",
                words::span(deadline.min(hold.end_time()))
            ),
            None if hold.end.is_some() => format!("until {}", words::span(hold.end_time())),
            None => "it never expires".to_owned(),
        }
    };
    let who = |index: usize| words::who(holds.holds[index].granted);
    let why = |index: usize| match holds.holds[index].after {
        Some(before) => format!(": it had to wait for the hold of {} to end", who(before)),
        None => String::new(),
    };
    let on = |index: usize| words::on_key(history, holds.holds[index].key);
    let mut add_hold_rows = |index: usize| {
        let hold = &holds.holds[index];
        let token = hold
            .token
            .filter(|_| hold.granted.value().get(history::NUMBERED).is_none())
            .map_or_else(String::new, |token| format!(" with token {token}"));
        story.add(
            hold.granted,
            format!(
                "{} gets the lock{}{token}, {}{}",
                who(index),
                on(index),
                lasts(index),
                why(index)
            ),
        );
        if let Some(renewal) = hold.renewals.last() {
            story.add(
                renewal.op.invoke,
                format!("{} invokes its last acknowledged renewal", who(index)),
            );
        }
    };
    match *violation {
        Conflict::Holds(first, second) => {
            if let Some(before) = holds.holds[first].after {
                add_hold_rows(before);
            }
            add_hold_rows(first);
            add_hold_rows(second);
            let (a, b) = (&holds.holds[first], &holds.holds[second]);
            story.add_faults(history, a.granted.index()..b.granted.index());
            let certain = a.certain_end(drift).min(b.certain_end(drift));
            let end = if certain == u64::MAX {
                history.end()
            } else {
                certain
            };
            let both = clocks
                .earliest_local_time(end)
                .saturating_sub(b.granted.time());
            CheckResult::invalid(story.violation(
                TWO_HOLDERS,
                Subject::key(history, b.key),
                format!(
                    "{TWO_HOLDERS}{} for {}: {} got it while {} still held it",
                    on(second),
                    words::span(both),
                    who(second),
                    who(first)
                ),
            ))
        }
        Conflict::Act((act, actor_id), holder) => {
            add_hold_rows(holder);
            let actor = words::who(act.invoke);
            let own = holds
                .holds
                .iter()
                .rev()
                .position(|hold| {
                    hold.key == holds.holds[holder].key
                        && hold.owner == actor_id
                        && hold.granted.index() < act.invoke.index()
                })
                .map(|back| holds.holds.len() - 1 - back);
            if let Some(own) = own {
                add_hold_rows(own);
            }
            story.add(act.invoke, format!("{actor} begins to act under the lock"));
            if let Some(done) = act.completion {
                story.add(
                    done,
                    format!(
                        "{actor} finishes acting, entirely within the hold of {}",
                        who(holder)
                    ),
                );
            }
            let from = own.map_or(holder, |own| own.min(holder));
            story.add_faults(
                history,
                holds.holds[from].granted.index()..act.invoke.index(),
            );
            CheckResult::invalid(story.violation(
                ViolationKind::involving([]),
                Subject::client(act.invoke),
                format!(
                    "{actor} acted under the lock{} while {} held it",
                    on(holder),
                    who(holder)
                ),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckResult;
    use crate::test_support::assertions::*;
    use crate::{Checker, script};

    fn check_script(text: &str) -> CheckResult {
        MUTUAL_EXCLUSION.check(&script::history("lock", text), &Budget::unlimited())
    }

    #[test]
    fn a_grant_during_an_uncertain_release_is_unknown() {
        let text = r#"
            0-1 A acquire L null -> {"token":1}
            2-3000 A release L {"token":1,"until_ns":3000000000} -> null
            4000-4001 B acquire L null -> {"token":2}"#;
        assert_valid(&check_script(text));
        let early = text.replace("4000-4001", "1000-1001");
        assert_unknown(&check_script(&early));
        let expired = early.replace("A acquire L null", r#"A acquire L {"ttl_ms":900}"#);
        assert_valid(&check_script(&expired));
    }

    #[test]
    fn two_certain_holders_are_reported() {
        let text = r#"
            param drift_ms 0
            0-100 A acquire L {"ttl_ms":10000} -> {"token":1}
            10000-10100 B acquire L {"ttl_ms":10000} -> {"token":2}"#;
        assert_valid(&check_script(text));
        let found = check_script(&text.replace("10000-10100", "9000-9500"));
        assert_eq!(found.counted("two_holders_episodes"), Some(1));
        assert!(violation_summary(&found).contains("got it while A still held it"));
        // Different locks do not conflict.
        assert_valid(&check_script(&text.replace("B acquire L", "B acquire M")));
    }

    /// Two clients wait longer than the TTL behind a holder, and both are granted the lock when its
    /// lease ends.
    #[test]
    fn a_grant_to_two_waiters_is_reported() {
        let text = r#"
            0-100 A acquire L {"ttl_ms":10000} -> {"token":1}
            10-11000 B acquire L {"ttl_ms":10000} -> {"token":2}
            20-11000 C acquire L {"ttl_ms":10000} -> {"token":3}"#;
        let found = check_script(text);
        assert!(violation_summary(&found).contains("C got it while B still held it"));
        let rows = found.counterexample.unwrap().rows;
        assert_eq!(rows.len(), 3);
        let expected = "it had to wait for the hold of A to end";
        assert!(rows[1].note.ends_with(expected));
        // Successive grants are valid, however late the responses arrive.
        for in_turn in ["20-20000 C", "20-21500 C"] {
            assert_valid(&check_script(&text.replace("20-11000 C", in_turn)));
        }
        // The same applies to waiters further back in the queue.
        let later = text.replace("20-11000 C", "20-21000 C")
            + "\n30-21100 D acquire L {\"ttl_ms\":10000} -> {\"token\":4}";
        assert_invalid(&check_script(&later));
    }

    /// A session that was opened before the wait may end soon after it.
    #[test]
    fn a_lease_may_start_at_the_acquire_invocation() {
        let text = r#"
            0-100 A acquire L {"ttl_ms":10000} -> null
            10-8100 B acquire L {"ttl_ms":10000} -> null
            20-10100 C acquire L {"ttl_ms":10000} -> null
            8000-8050 A release L null -> null"#;
        assert_valid(&check_script(text));
        assert_invalid(&check_script(&text.replace("20-10100", "20-9100")));
    }

    #[test]
    fn a_release_ends_the_hold_at_its_invocation() {
        let text = r#"
            0-100 A acquire L null -> {"token":1}
            1000-3000 A release L null -> info timeout
            2000-2200 B acquire L null -> {"token":2}
            4000-4200 A release L null -> null"#;
        assert_valid(&check_script(text));
        assert_eq!(check_script(text).counted("releases_not_owned"), Some(1));
        assert_invalid(&check_script(
            &text.replace("1000-3000 A release L", "1000-3000 A renew L"),
        ));
    }

    #[test]
    fn a_guarded_operation_while_another_process_holds_the_lock_is_reported() {
        let text = r#"
            param ttl_ms 1000
            param drift_ms 0
            0-100 A acquire L null -> {"token":1}
            1500-1600 B acquire L null -> {"token":2}
            1700-1800 A act L null -> null"#;
        assert_invalid(&check_script(text));
        // B's hold extends through its next grant.
        let again = text.replace("1700-1800", "1700-2500").to_owned()
            + "\n2000-2100 B acquire L null -> {\"token\":3}";
        assert_invalid(&check_script(&again));
        // The act may have taken effect before B got the lock.
        assert_valid(&check_script(&text.replace("1700-1800", "900-1800")));
        assert_valid(&check_script(&text.replace("A act", "B act")));
        assert_valid(&check_script(
            &text.replace("A act L null -> null", "A act L null -> fail expired"),
        ));
    }

    #[test]
    fn a_short_lease_is_checked_unless_drift_exceeds_its_ttl() {
        let text = r#"
            0-10 A acquire L {"ttl_ms":500} -> null
            100-110 B acquire L {"ttl_ms":500} -> null"#;
        assert_invalid(&check_script(text));
        let blind = check_script(&format!("param drift_ms 500\n{text}"));
        assert!(blind.verdict.describe().contains("lower `drift`"));
    }

    #[test]
    fn a_lock_that_was_never_granted_is_untested() {
        assert_inconclusive(&check_script("0-10 A acquire L null -> fail held"));
    }

    #[test]
    fn overlapping_holds_and_unguarded_operations_are_both_listed() {
        let text =
            "0-1 A acquire L null -> null\n2-3 B acquire L null -> null\n4-5 A act L null -> null";
        let found =
            MUTUAL_EXCLUSION.violations(&script::history("lock", text), &Budget::unlimited());
        assert_eq!(found.len(), 2);
        assert!(found[0].summary.starts_with("Two holders"));
        assert!(found[1].summary.starts_with("A acted"));
    }
}
