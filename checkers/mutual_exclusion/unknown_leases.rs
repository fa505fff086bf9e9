//! Mutual exclusion for an observed application that does not report how long its leases last.
//!
//! Such a lease may have expired at any time, so a silent holder proves nothing. A holder that still
//! claims the lock long after its successor got it does, unless a fault or the host explains that.

use analysis::faults::{Fault, active_periods};
use analysis::holds::{ClockError, End, Hold, Holds};
use analysis::host::runnable::RunnableTime;
use analysis::spans::{Spans, complement, covered_ns, join, within};
use history::{EventRef, History};
use serde_json::Value;

use super::TWO_HOLDERS;
use crate::words::{self, Story};
use crate::{CheckResult, Reason, Subject};

/// How late a holder may report that it used or released the lock.
const REPORT_DELAY_NS: u64 = 250_000_000;
/// How long an undisturbed holder may take to notice that it lost the lock.
const NOTICE_NS: u64 = 1_000_000_000;
/// The same after a fault. A longer fault suggests a longer lease, and allows its own length.
const NOTICE_AFTER_FAULT_NS: u64 = 10_000_000_000;
const REMEDY: &str = "report `ttl_ms` with each grant, or name `mutual-exclusion` in `asserts` if \
    a hold lasts until `release` or `lost`";

/// Whether the run recorded that its grants may have leases of unknown length.
pub(super) fn applies(history: &History) -> bool {
    history.header.params.get("leases") == Some(&"unknown".into())
}

pub(super) fn check(history: &History, holds: &Holds<'_>) -> CheckResult {
    let (faults, runnable) = (active_periods(history), RunnableTime::of(history));
    let clocks = ClockError::of_header(history);
    let (mut overlaps, mut doubt) = (0, None);
    for (former, next) in handovers(holds) {
        let from = clocks.latest_local_time(next.granted.time());
        overlaps += u64::from(former.end_time() > from);
        for (claim, delay_ns) in claims(former).filter(|(claim, _)| claim.time() > from) {
            let (holder, overlap_ns) = (node_of(history, former), claim.time() - from);
            let calm = complement(&excuses(&faults, from, |it| !spares(history, it, holder)));
            let calm = within(&calm, from, claim.time());
            let counted_ns: u64 = calm.map(|(from, to)| runnable.between(from, to)).sum();
            if counted_ns > delay_ns {
                return explain(history, (former, next), claim);
            }
            let direct = excuses(&faults, from, |it| it.involves(holder));
            if overlap_ns - covered_ns(&direct, from, claim.time()) > delay_ns {
                doubt.get_or_insert_with(|| describe(history, (former, next), claim));
            }
        }
    }
    match (doubt, overlaps) {
        (Some(what), _) => CheckResult::unknown(Reason::Coverage(format!(
            "two nodes claimed the lock{what}, but a fault elsewhere or the host may have ended \
             its lease: {REMEDY}"
        ))),
        (None, 0) => CheckResult::valid(),
        (None, _) => CheckResult::valid().blind_spot(format!(
            "at {overlaps} of the handovers, the former holder's lease is assumed to have expired: \
             {REMEDY}"
        )),
    }
}

/// Why an overlap that began before the run cannot be judged. An application's earlier events keep their
/// order, but are all recorded at time 0.
pub(super) fn unmeasured_overlap(history: &History) -> Option<Reason> {
    history.header.params.get("sources")?;
    let holds = Holds::of(history);
    let (former, next) = handovers(&holds).into_iter().find(|(former, next)| {
        next.granted.time() == 0 && claims(former).any(|it| it.0.index() > next.granted.index())
    })?;
    Some(Reason::Coverage(format!(
        "{} got the lock while {} still claimed it, but before the run began, so the overlap was not \
         measured: start the application later, with `after-setup`, or use a less busy host",
        words::who(next.granted),
        words::who(former.granted)
    )))
}

/// Each hold, with the next grant of its lock to another node.
fn handovers<'a, 'h>(holds: &'a Holds<'h>) -> Vec<(&'a Hold<'h>, &'a Hold<'h>)> {
    let mut found = Vec::new();
    for group in holds.by_key() {
        let group = Vec::from_iter(group.into_iter().map(|index| &holds.holds[index]));
        let pairs = group.windows(2).map(|pair| (pair[0], pair[1]));
        found.extend(pairs.filter(|(former, next)| former.owner != next.owner));
    }
    found
}

/// The last events that show a holder claiming the lock, each with how late it may be.
fn claims<'h>(hold: &Hold<'h>) -> impl Iterator<Item = (EventRef<'h>, u64)> {
    // The `lost` that an exit implies is null, or names the service.
    let is_reported =
        |it: EventRef<'_>| !it.value().is_null() && it.value().get("service").is_none();
    let end = match hold.end {
        Some((event, End::Released)) if event.op().is_ok() => Some((event, REPORT_DELAY_NS)),
        Some((event, End::Lost)) if is_reported(event) => Some((event, NOTICE_NS)),
        _ => None,
    };
    let uses = [hold.renewals.last().map(|it| it.op), hold.last_certain_act];
    let uses = uses.into_iter().flatten().filter(|op| op.is_ok());
    end.into_iter()
        .chain(uses.map(|op| (op.invoke, REPORT_DELAY_NS)))
}

/// The time in which the selected faults may have kept a holder from noticing a grant.
fn excuses(faults: &[Fault<'_>], grant_ns: u64, selects: impl Fn(&Fault<'_>) -> bool) -> Spans {
    let disruptive = (faults.iter()).filter(|it| it.was_attempted() && !it.is_non_disruptive());
    let excuse = |fault: &Fault<'_>| {
        let (begin, end) = (fault.begin_time(), fault.end_time());
        // A fault after the grant did not cause it.
        let notice_ns = if begin <= grant_ns {
            end.saturating_sub(begin).max(NOTICE_AFTER_FAULT_NS)
        } else {
            0
        };
        (begin, end.saturating_add(notice_ns))
    };
    join(disruptive.filter(|it| selects(it)).map(excuse).collect())
}

/// Whether a fault hit only other replicas of the application.
fn spares(history: &History, fault: &Fault<'_>, holder: &str) -> bool {
    let params = &history.header.params;
    let actors = params.get("clients").and_then(Value::as_object);
    let sources = params.get("sources").and_then(Value::as_array);
    let sources = sources.filter(|all| all.iter().any(|node| *node == holder));
    let actors = actors.into_iter().flat_map(|all| all.values());
    let replicas = Vec::from_iter(actors.chain(sources.into_iter().flatten()));
    let is_peer = |node: &&str| *node != holder && replicas.iter().any(|it| **it == *node);
    let targets = fault.targets();
    !targets.is_empty() && targets.iter().all(is_peer)
}

fn node_of<'h>(history: &'h History, hold: &Hold<'h>) -> &'h str {
    crate::actors::node(history, hold.granted.process()).map_or("", |(node, _)| node)
}

fn describe(
    history: &History,
    (former, next): (&Hold<'_>, &Hold<'_>),
    claim: EventRef<'_>,
) -> String {
    format!(
        "{} for {}: {} got it while {} still held it",
        words::on_key(history, next.key),
        words::span(claim.time() - next.granted.time()),
        words::who(next.granted),
        words::who(former.granted)
    )
}

fn explain(
    history: &History,
    (former, next): (&Hold<'_>, &Hold<'_>),
    claim: EventRef<'_>,
) -> CheckResult {
    let mut story = Story::default();
    for grant in [former.granted, next.granted] {
        story.add(grant, format!("{} gets the lock", words::who(grant)));
    }
    let who = words::who(former.granted);
    story.add(
        claim,
        format!("{who} has claimed the lock until now, which no fault explains"),
    );
    story.add_faults(history, former.granted.index()..claim.index());
    let summary = format!("{TWO_HOLDERS}{}", describe(history, (former, next), claim));
    CheckResult::invalid(story.violation(TWO_HOLDERS, Subject::key(history, next.key), summary))
}

#[cfg(test)]
mod tests {
    use super::super::MUTUAL_EXCLUSION;
    use crate::test_support::assertions::*;
    use crate::{Budget, CheckResult, Checker, script};

    const RELEASE: &str = "6000-6001 0 release L null -> null";

    /// n2 gets the lock of n1 at 3 s.
    fn check(claim: &str, more: &str) -> CheckResult {
        let text = format!(
            r#"param leases "unknown"
            param clients {{"0":"n1","1":"n2"}}
            param sources ["n1","n2","n3"]
            0-1 0 acquire L null -> {{"token":1}}
            3000-3001 1 acquire L null -> {{"token":2}}
            {claim}
            {more}"#
        );
        MUTUAL_EXCLUSION.check(&script::history("observed", &text), &Budget::unlimited())
    }

    fn pause(target: &str) -> String {
        format!(
            r#"1000 nemesis freeze - {{"id":1,"phase":"begin","target":"{target}"}}
            4000 nemesis freeze - {{"id":1,"phase":"end","target":"{target}"}}"#
        )
    }

    #[test]
    fn an_overlap_before_the_run_began_is_no_pass() {
        let check = |events: [&str; 3]| {
            let header = "param leases \"unknown\"\nparam sources [\"n1\",\"n2\"]\n";
            let history = script::history("observed", &(header.to_owned() + &events.join("\n")));
            MUTUAL_EXCLUSION.check(&history, &Budget::unlimited())
        };
        let first = r#"0-0 0 acquire L null -> {"token":1}"#;
        let second = r#"0-0 1 acquire L null -> {"token":2}"#;
        let lost = r#"0 0 lost L {"token":1}"#;
        assert_unknown(&check([first, second, lost]));
        assert_valid(&check([first, lost, second]));
    }

    #[test]
    fn only_a_lasting_claim_shows_two_holders() {
        for f in ["release", "renew", "act"] {
            assert_invalid(&check(&RELEASE.replace("release", f), ""));
        }
        assert_invalid(&check(r#"6000 0 lost L {"token":1}"#, ""));
        for claim in ["", r#"3500 0 lost L {"token":1}"#, "6000 0 lost - null"] {
            let found = check(claim, "");
            assert_valid(&found);
            assert_eq!(found.blind_spot_texts().count(), 1, "{claim}");
        }
    }

    #[test]
    fn a_fault_excuses_only_a_holder_that_it_may_have_affected_and_not_for_good() {
        assert_valid(&check(RELEASE, &pause("n1")));
        assert_unknown(&check(RELEASE, &pause("db")));
        assert_invalid(&check(RELEASE, &pause("n3")));
        assert_invalid(&check("15000-15001 0 act L null -> null", &pause("n1")));
        let stall = r#"5000 observer host - {"why":"stopped","from_ns":0,"until_ns":5000000000}"#;
        assert_unknown(&check(RELEASE, stall));
    }
}
