//! `loss-notice`: a holder notices in time that it lost its lock.
//!
//! Time during which the holder's process was paused is excluded. `stale-writes` checks what the
//! holder does immediately after it resumes.

use history::{EventRef, History, Kind};
use verdict::params::{Param, Takes};

use crate::gravity::{InForce, gravest};
use crate::locks::claims;
use crate::registry::property::{Property, metrics};
use crate::ties::CLOCK_ERROR;
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Subject, ViolationKind,
    actors,
};
use analysis::holds::{self, ClockError, Drift, End, Hold, Holds};
use analysis::host::Host;
use analysis::unknown::not_applicable;

const LOST_LOCK: ViolationKind = ViolationKind::new("lost-lock", "Lost lock");

const BOUND_DEFAULT: u64 = 10_000_000_000;

pub(crate) static LOSS_NOTICE: Property = Property {
    name: "loss-notice",
    aliases: &[],
    promise: "A holder stops claiming and using a lock within a bound after it expires or is granted to \
     another client.",
    method: "\
A holder loses its lock when an `acquire` that another client invoked after the holder's grant
succeeds, or once the TTL plus `drift` has passed since its last renewal that may have taken
effect. Pauses of the client, host stalls and waits for responses do not count toward the bound. A
client still uses the lock:

- when it invokes an operation under the lock that does not fail, or that the protected resource
  refuses as stale;
- when it invokes a renewal that fails with `not-held`;
- until its `lost` event, if it reports one.

In schism's lock workloads, whose header has `holder`, the harness chooses the operations. Only
those that reached the resource count, and a late unanswered one makes the verdict `unknown`. A
`fenced` holder relies on the resource, and is not checked.

If `evidence` is `claims`, the [rules for lock libraries](../sweep.md#what-is-checked) apply
instead.

Sources: Consul issues 18271 and 1843.

### Example

A's lease expires at 1100 ms at the latest, so an `act` at 2101 ms exceeds the bound of 1000 ms.",
    declaration: Declaration::reading(Functions::Locks).optional(),
    params: &[
        Param {
            name: "loss_bound_ms",
            takes: Takes::Ms,
            default: "`bound_ms`, else the ttl of the lease, else 10 s",
            about: "time allowed to notice the loss",
        },
        Param {
            name: "bound_ms",
            takes: Takes::Ms,
            default: "none",
            about: "used if `loss-bound` is not set",
        },
        Param {
            name: "evidence",
            takes: Takes::Word(&["operations", "claims"]),
            default: "operations",
            about: "with `claims`, the lock checkers judge what a library claims, and a cell that sets \
                    it runs this checker; a run takes it from the client's handshake",
        },
        holds::TTL,
        holds::RENEWS,
        Drift::PARAM,
        CLOCK_ERROR,
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: metrics! {
        number "grants": "locks granted",
        number "lost": "locks still used after they were lost",
        number "noticed_late": "lost locks used for longer than the bound",
        ms "noticed_after_max": "longest use of a lost lock, excluding pauses and host stalls",
    },
    evidence: &[Evidence::of(&["grants"], 1)],
    example: Example {
        history: r#"param loss_bound_ms 1000
            param drift_ms 0
            0-100 A acquire L {"ttl_ms":1000} -> {"token":1}
            2100-2200 A act L null -> null"#,
        change: ("2100-2200", "2101-2200"),
    },
    laws: &[],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    if claims::applies(history) {
        return claims::check_signals(history);
    }
    analysis::host::check_time_bounds(history, |host| check_by_holder_kind(history, host))
}

fn check_by_holder_kind(history: &History, host: &Host) -> CheckResult {
    let check = |evidence: FindLastUse| check_notice_delays(history, host, evidence);
    match history.header.param_str("holder") {
        None => check(last_lock_use),
        Some("fenced") => not_applicable(
            "a fenced holder relies on the resource and promises no bound; use \
             `holder = \"deadline\"`",
        ),
        Some(_) => {
            let certain = check(|hold| Some(hold.last_certain_act?.invoke));
            let possible = check(|hold| Some(hold.last_act?.invoke));
            if certain.counterexample.is_some() || possible.counterexample.is_none() {
                return certain;
            }
            let why = "a write after the loss of the lock got no response, so the holder may or \
                       may not have sent it; set `op-timeout` longer than the faults";
            certain.open(why.to_owned())
        }
    }
}

/// A function that returns the last event in which a holder still used its lock.
type FindLastUse = for<'h> fn(&Hold<'h>) -> Option<EventRef<'h>>;

/// The last event that shows a client still relying on its hold, if the client chooses its own
/// operations.
fn last_lock_use<'h>(hold: &Hold<'h>) -> Option<EventRef<'h>> {
    let noticed = match (hold.ended_by, hold.end) {
        // The client checked its lease before acting, and refused to act.
        (Some((_, End::Lost)), _) => None,
        (Some((op, _)), _) => Some(op.invoke),
        (None, end) => end
            .filter(|&(_, why)| why == End::Lost)
            .map(|(event, _)| event),
    };
    let acts = [hold.last_act, hold.last_certain_act].into_iter().flatten();
    acts.map(|op| op.invoke)
        .chain(noticed)
        .max_by_key(|event| event.index())
}

fn check_notice_delays(history: &History, host: &Host, evidence: FindLastUse) -> CheckResult {
    let holds = Holds::of(history);
    if holds.holds.is_empty() {
        return holds::verdict_without_grants(history, "no lock was granted");
    }
    let header = &history.header;
    let bound = header
        .param_ms("loss_bound_ms")
        .or_else(|| header.param_ms("bound_ms"));
    let drift = Drift::of_header(history);
    let clocks = ClockError::of_header(history);
    let expires = holds::RENEWS.word(header) != "background";
    let next_holder_indices = next_holder_indices(&holds, clocks);
    let mut too_late: Vec<LateNotice<'_>> = Vec::new();
    let (mut lost, mut late, mut longest) = (0, 0, 0);
    for (index, hold) in holds.holds.iter().enumerate() {
        let successor = next_holder_indices[index].map(|next| &holds.holds[next]);
        let expired = hold
            .latest_expiry(drift)
            .filter(|_| expires)
            .unwrap_or(u64::MAX);
        let taken = successor.map_or(u64::MAX, |next| {
            clocks.latest_local_time(next.granted.time())
        });
        let lost_at = expired.min(taken);
        let Some(evidence) = evidence(hold).filter(|event| event.time() > lost_at) else {
            continue;
        };
        let found = LateNotice {
            granted: hold.granted,
            key: hold.key,
            successor: successor
                .map(|next| next.granted)
                .filter(|event| event.index() < evidence.index()),
            lost_at,
            evidence,
            running_ns: holds.client_faults.running_time(
                hold.owner,
                (lost_at, evidence.time()),
                host.excluded_periods(),
            ),
        };
        lost += 1;
        longest = longest.max(found.running_ns);
        if found.running_ns > bound.or(hold.ttl).unwrap_or(BOUND_DEFAULT) {
            late += 1;
            too_late.push(found);
        }
    }
    let faults = InForce::of(history);
    let worst = gravest(too_late, |late| {
        faults.gravity((late.granted.time(), late.evidence.time()), late.running_ns)
    });
    let result = match worst {
        None => CheckResult::valid(),
        Some(found) => explain_late_notice(history, &found),
    };
    result
        .count("grants", holds.holds.len() as u64)
        .count("lost", lost)
        .count("noticed_late", late)
        .with(Count::ms("noticed_after_max", words::ms(longest)))
}

/// A holder that kept using its lock after losing it.
struct LateNotice<'h> {
    granted: EventRef<'h>,
    key: u32,
    /// The grant to another client, if it preceded the holder's last use of the lock.
    successor: Option<EventRef<'h>>,
    lost_at: u64,
    /// The holder's last use of the lock.
    evidence: EventRef<'h>,
    running_ns: u64,
}

/// For each hold, the first grant of the same lock to another client that requested it after the
/// hold began. An earlier request may have been granted first, with a delayed response.
fn next_holder_indices(holds: &Holds<'_>, clocks: ClockError) -> Vec<Option<usize>> {
    let all = &holds.holds;
    let mut next: Vec<Option<usize>> = vec![None; all.len()];
    for mut group in holds.by_key() {
        let mut by_request = group.clone();
        by_request.sort_unstable_by_key(|&hold| all[hold].acquire.invoke.index());
        // The first grant among the later requests, and the first one to a different owner.
        let mut first: Option<usize> = None;
        let mut second: Option<usize> = None;
        while let Some(this) = group.pop() {
            let is_later =
                |&other: &usize| !clocks.may_precede(all[other].acquire.invoke, all[this].granted);
            while let Some(other) = by_request.pop_if(|other| is_later(other)) {
                let is_first = first.is_none_or(|first| other < first);
                let is_of = |hold: Option<usize>| {
                    hold.is_some_and(|hold| all[hold].owner == all[other].owner)
                };
                if is_first && is_of(first) {
                    first = Some(other);
                } else if is_first {
                    second = first.replace(other);
                } else if !is_of(first) && second.is_none_or(|second| other < second) {
                    second = Some(other);
                }
            }
            let is_other = |hold: &usize| all[*hold].owner != all[this].owner;
            next[this] = first.filter(is_other).or(second);
        }
    }
    next
}

fn explain_late_notice(history: &History, late: &LateNotice<'_>) -> CheckResult {
    let mut story = Story::default();
    let holder = words::who(late.granted);
    let on = words::on_key(history, late.key);
    story.add(late.granted, format!("{holder} gets the lock{on}"));
    let mut lost = "its lease expired".to_owned();
    if let Some(grant) = late.successor {
        let taker = words::who(grant);
        story.add(grant, format!("{taker} gets it"));
        if grant.time() <= late.lost_at {
            lost = format!("{taker} got it");
        }
    }
    let running_ns = words::span(late.running_ns);
    let total = late.evidence.time().saturating_sub(late.lost_at);
    let frozen = if total > late.running_ns {
        format!(
            " (plus {} paused or stalled)",
            words::span(total - late.running_ns)
        )
    } else {
        String::new()
    };
    let note = if late.evidence.kind() == Kind::Invoke {
        format!(
            "{holder} still invokes {} under the lock",
            late.evidence.f()
        )
    } else {
        format!("{holder} notices the loss ({})", late.evidence.f())
    };
    story.add(late.evidence, note);
    story.add_faults(history, late.granted.index()..late.evidence.index());
    let summary = format!(
        "{LOST_LOCK}{on} noticed too late: {holder} kept using it for {running_ns}{frozen} after {lost}"
    );
    CheckResult::invalid(story.violation(LOST_LOCK, Subject::key(history, late.key), summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Reason, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        LOSS_NOTICE.check(&script::history("lock", text), &Budget::unlimited())
    }

    const LATE: &str = r#"
        param bound_ms 2000
        param drift_ms 0
        param clients {"A":"c1"}
        0-100 A acquire L {"ttl_ms":5000} -> {"token":1}
        20000-20100 B acquire L {"ttl_ms":5000} -> {"token":2}
        40000-40100 A act L null -> null"#;

    #[test]
    fn a_holder_that_keeps_using_a_lost_lock_is_reported() {
        let found = check_script(LATE);
        assert_eq!(found.counted("noticed_after_max"), Some(34_900));
        assert_eq!(
            violation_summary(&found),
            "Lost lock on L noticed too late: A kept using it for 34.9 s after its lease expired"
        );
        assert_valid(&check_script(&LATE.replace("40000-40100", "7000-7100")));
        assert_valid(&check_script(
            &LATE.replace("A act L null -> null", "A act L null -> fail expired"),
        ));
    }

    #[test]
    fn paused_time_does_not_count() {
        let text = format!(
            "{LATE}\n{}",
            r#"3000 nemesis freeze - {"id":1,"phase":"begin","target":"c1","verified":true}
               39000 nemesis freeze - {"id":1,"phase":"end","target":"c1"}"#
        );
        assert_valid(&check_script(&text));
        assert_invalid(&check_script(&text.replace("39000", "37000")));
    }

    #[test]
    fn a_late_lost_report_is_a_violation() {
        let text = LATE.replace("40000-40100 A act L null -> null", "40000 A lost L");
        assert_invalid(&check_script(&text));
        assert_valid(&check_script(&text.replace("40000", "6000")));
        assert_valid(&check_script(
            &text.replace("40000 A lost L", "40000-40100 A release L"),
        ));
    }

    /// A client that was paused during its grant may receive the response during another hold.
    #[test]
    fn a_delayed_grant_response_is_not_a_loss() {
        let text = r#"
            param bound_ms 2000
            param drift_ms 0
            9000-9100 A acquire L {"ttl_ms":60000} -> {"token":2}
            0-20000 B acquire L {"ttl_ms":4000} -> {"token":1}
            40000-40100 A act L null -> null"#;
        assert_valid(&check_script(text));
        let asked_later = text.replace("0-20000 B", "9200-20000 B");
        assert_invalid(&check_script(&asked_later));
    }

    #[test]
    fn a_new_grant_to_the_same_client_is_not_a_loss() {
        let text = r#"
            param bound_ms 2000
            param drift_ms 0
            0-100 A acquire L {"ttl_ms":10000} -> {"token":1}
            200 A lost L
            300-400 A acquire L {"ttl_ms":10000} -> {"token":2}
            5000-5100 A put r {"v":1,"token":1} -> {"v":1}"#;
        assert_valid(&check_script(text));
        let by_another = text.replace("300-400 A", "300-400 B");
        assert_invalid(&check_script(&by_another));
    }

    #[test]
    fn late_use_is_reported_despite_a_later_grant_release_or_kill() {
        for end in [
            r#"50000-50100 A acquire L null -> {"token":3}"#,
            "50000-50100 A release L null -> null",
            r#"50000 nemesis kill - {"id":1,"phase":"begin","target":"c1"}"#,
        ] {
            assert_eq!(
                check_script(&format!("{LATE}\n{end}")).verdict,
                Verdict::Invalid,
                "{end}"
            );
        }
    }

    #[test]
    fn waiting_or_refusing_to_write_is_not_a_use_of_the_lock() {
        for careful in [
            "40000-40100 A put L null -> fail deadline-passed\n40050 A lost L",
            "2000-40100 A renew L null -> fail not-held\n40050 A lost L",
            "2000-40100 A put L null -> fail stale-token",
        ] {
            let text = LATE.replace("40000-40100 A act L null -> null", careful);
            assert_eq!(check_script(&text).verdict, Verdict::Valid, "{careful}");
        }
    }

    #[test]
    fn renewals_invoked_by_the_harness_are_not_lock_uses() {
        let verdict = |holder: &str, op: &str| {
            let text = LATE.replace("act L null -> null", op);
            check_script(&format!("param holder \"{holder}\"\n{text}")).verdict
        };
        let refused = "put L null -> fail stale-token";
        assert_eq!(
            verdict("deadline", "renew L null -> fail not-held"),
            Verdict::Valid
        );
        assert_eq!(verdict("deadline", refused), Verdict::Invalid);
        assert!(matches!(
            verdict("deadline", "put L null -> info no answer"),
            Verdict::Unknown(Reason::Coverage(_))
        ));
        assert!(matches!(
            verdict("fenced", refused),
            Verdict::Unknown(Reason::NotApplicable(_))
        ));
    }
}
