//! The option `survives_outages`: a holder that keeps trying to renew keeps its lease through a
//! loss of quorum.
//!
//! A service may restart a lease's timer after an outage, or only stop it meanwhile. The second is
//! the weaker guarantee, so a violation is a loss before the deadline extended by the outage.
//!
//! ```text
//! renewed      no quorum         deadline                       extended deadline
//!    |------------[=================|=============]-------------------|
//!                 |<-- remainder -->|             |<--- remainder --->|
//! ```

use history::{EventRef, FaultEvent, History, Meaning, NONE, Op};
use rustc_hash::FxHashMap;
use serde_json::Value;
use verdict::params::{Param, Takes};

use super::quorum_loss;
use crate::actors::Actors;
use crate::lease_stuck::{EXPIRY_FACTOR, scale_ttl};
use crate::words::{self, Story};
use crate::{CheckResult, Reason, Subject, Verdict, Violation, ViolationKind};
use analysis::holds::{ClockError, Drift, Hold, Holds};
use analysis::host_problems;
use analysis::spans::{Spans, complement, covered_ns, join, within};

const LOST_IN_OUTAGE: ViolationKind =
    ViolationKind::new("lease-lost-in-an-outage", "Lease lost in an outage");

pub(super) const SURVIVES_OUTAGES: Param = Param {
    name: "survives_outages",
    takes: Takes::Flag,
    default: "false",
    about: "whether a holder that keeps trying to renew must keep its lease through a loss of quorum",
};

/// The outcomes of the leases whose deadline fell into an outage.
#[derive(Default)]
pub(super) struct LeaseSurvival {
    survived: u64,
    lost: u64,
    /// The first proven loss.
    violation: Option<Violation>,
    /// The time of a loss that was seen too late to be attributed to its outage.
    undecided: Option<u64>,
}

impl LeaseSurvival {
    /// Checks every lease against every outage; `None` unless `survives_outages` is set.
    pub(super) fn of(history: &History, holds: &Holds<'_>) -> Option<LeaseSurvival> {
        if history.header.params.get(SURVIVES_OUTAGES.name) != Some(&Value::Bool(true)) {
            return None;
        }
        let analysis = OutageAnalysis::of(history, holds);
        let mut results = LeaseSurvival::default();
        for outage in quorum_loss::periods_without_quorum(history) {
            for hold in &holds.holds {
                match analysis.lease_outcome(hold, outage) {
                    None => {}
                    Some(LeaseOutcome::Survived) => results.survived += 1,
                    Some(LeaseOutcome::Undecided(loss)) => results.undecided = Some(loss.time()),
                    Some(LeaseOutcome::Lost(loss)) => {
                        results.lost += 1;
                        results
                            .violation
                            .get_or_insert_with(|| analysis.explain_lost_lease(hold, outage, loss));
                    }
                }
            }
        }
        Some(results)
    }

    /// Merges these outcomes into the result of checking the ordinary deadlines.
    pub(super) fn merge_into(self, ordinary: CheckResult) -> CheckResult {
        let result = match (&ordinary.verdict, self.violation, self.undecided) {
            (Verdict::Invalid, ..) | (Verdict::Unknown(_), None, _) => ordinary,
            (_, Some(violation), _) => CheckResult::invalid(violation),
            (_, None, Some(at)) => CheckResult::unknown(Reason::Coverage(format!(
                "a lease was found lost at {}, but may have expired after the quorum returned; \
                 raise `ttl`, or lower `op-timeout` and `renew-every`",
                words::at(at)
            ))),
            _ if self.survived == 0 => CheckResult::unknown(Reason::Coverage(
                "no holder kept renewing through a loss of quorum that outlasted its lease; kill, \
                 pause or partition a majority for longer than `ttl`, raise `writes-per-hold`, and \
                 do not use `holder = \"deadline\"`"
                    .to_owned(),
            )),
            _ => ordinary,
        };
        result
            .count("survived_outage", self.survived)
            .count("lost_in_outage", self.lost)
    }
}

/// The outcome of one lease in an outage, with the response that shows its loss.
enum LeaseOutcome<'h> {
    Survived,
    Lost(EventRef<'h>),
    Undecided(EventRef<'h>),
}

struct OutageAnalysis<'a, 'h> {
    history: &'h History,
    holds: &'a Holds<'h>,
    /// Every renewal, successful or not, by thread and key.
    attempts: FxHashMap<(u32, u32), Vec<Op<'h>>>,
    drift: Drift,
    clocks: ClockError,
    expiry_factor: f64,
    stalls: Spans,
    suspensions: Vec<u64>,
}

impl<'a, 'h> OutageAnalysis<'a, 'h> {
    fn of(history: &'h History, holds: &'a Holds<'h>) -> Self {
        let (actors, meanings) = (Actors::of(history), history.meanings());
        let mut attempts: FxHashMap<_, Vec<_>> = FxHashMap::default();
        for op in history
            .ops()
            .filter(|op| meanings[op.invoke.f_id() as usize] == Meaning::Renew)
        {
            let thread = actors.of_process(op.process_id());
            attempts
                .entry((thread, op.key_id().unwrap_or(NONE)))
                .or_default()
                .push(op);
        }
        let factor = history.header.params.get(EXPIRY_FACTOR.name);
        OutageAnalysis {
            history,
            holds,
            attempts,
            drift: Drift::of_header(history),
            clocks: ClockError::of_header(history),
            expiry_factor: factor.and_then(Value::as_f64).unwrap_or(1.0).max(1.0),
            stalls: host_problems::stalls(history),
            suspensions: history
                .events()
                .filter_map(host_problems::suspension_start)
                .collect(),
        }
    }

    /// The outcome of a lease in an outage; `None` if the outage did not test it.
    fn lease_outcome(&self, hold: &Hold<'h>, (from, to): (u64, u64)) -> Option<LeaseOutcome<'h>> {
        if !(hold.granted.time()..hold.end_time()).contains(&from) {
            return None;
        }
        let (before, after) = hold
            .renewals
            .split_at(hold.renewals.partition_point(|renewal| {
                renewal
                    .op
                    .completion
                    .is_some_and(|response| response.time() <= from)
            }));
        let last = before.last();
        let ttl = last.map_or(hold.ttl, |renewal| renewal.ttl)?;
        let acknowledged = last.map_or(hold.acquire, |renewal| renewal.op).completion?;
        let deadline = self
            .clocks
            .earliest_local_time(hold.deadline_after(last, self.drift)?);
        if deadline <= from || to <= deadline {
            return None;
        }
        // An earlier renewal may have been served before the outage, and acknowledged after it.
        let renewed = after
            .iter()
            .find(|renewal| renewal.op.start() >= to)
            .and_then(|renewal| renewal.op.completion);
        let loss = self.first_proof_of_lease_loss(hold, acknowledged);
        let Some(loss) =
            loss.filter(|loss| renewed.is_none_or(|renewed| loss.index() < renewed.index()))
        else {
            let longest =
                scale_ttl(ttl, self.expiry_factor).saturating_add(self.drift.max_drift_during(ttl));
            return (renewed.is_some() && to - acknowledged.time() > longest)
                .then_some(LeaseOutcome::Survived);
        };
        if !self.kept_renewing(hold, (acknowledged.time(), loss.time()), ttl) {
            return None;
        }
        // A stalled harness records the end of an outage late.
        let extension = to - from - covered_ns(&self.stalls, from, to);
        let is_suspended = self
            .suspensions
            .iter()
            .any(|at| (hold.begun..=loss.time()).contains(at));
        Some(
            if loss.time() < deadline.saturating_add(extension) && !is_suspended {
                LeaseOutcome::Lost(loss)
            } else {
                LeaseOutcome::Undecided(loss)
            },
        )
    }

    /// The first response showing that the lease was lost before its holder released it.
    fn first_proof_of_lease_loss(
        &self,
        hold: &Hold<'h>,
        acknowledged: EventRef<'h>,
    ) -> Option<EventRef<'h>> {
        // A kill is recorded some time after its `since_ns`.
        let since = hold.end.and_then(|(end, _)| FaultEvent::of(end).since_ns());
        let wanted_until = since.unwrap_or(hold.end_time());
        let all = &self.holds.holds;
        let later = all.partition_point(|other| other.granted.index() <= acknowledged.index());
        let rival = all[later..]
            .iter()
            .take_while(|other| self.clocks.latest_local_time(other.granted.time()) < wanted_until)
            .find(|other| {
                other.key == hold.key
                    && other.owner != hold.owner
                    && !self.clocks.may_precede(other.acquire.invoke, hold.granted)
            });
        let losses = rival
            .map(|rival| rival.granted)
            .into_iter()
            .chain(hold.refused);
        losses.min_by_key(|loss| loss.index())
    }

    /// The holder's renewals that were invoked in this period.
    fn renewal_attempts(&self, hold: &Hold<'_>, (from, to): (u64, u64)) -> &[Op<'h>] {
        let all = self
            .attempts
            .get(&(hold.owner, hold.key))
            .map_or(&[][..], Vec::as_slice);
        let all = &all[..all.partition_point(|op| op.start() <= to)];
        &all[all.partition_point(|op| op.start() < from)..]
    }

    /// Whether the holder ran throughout, never went a full TTL without a renewal in flight, and
    /// never requested a shorter lease.
    fn kept_renewing(&self, hold: &Hold<'_>, (from, to): (u64, u64), ttl: u64) -> bool {
        let attempts = self.renewal_attempts(hold, (from, to));
        let in_flight = attempts
            .iter()
            .map(|op| (op.start(), op.completion.map_or(to, EventRef::time)));
        let idle = complement(&join(in_flight.collect()));
        !attempts.is_empty()
            && within(&idle, from, to).all(|(start, end)| end - start < ttl)
            && attempts.iter().all(|&op| {
                hold.ttl_granted_to(op)
                    .is_none_or(|requested| requested >= ttl)
            })
            && self
                .holds
                .client_faults
                .running_time(hold.owner, (from, to), &Spans::new())
                == to - from
    }

    fn explain_lost_lease(
        &self,
        hold: &Hold<'h>,
        (from, to): (u64, u64),
        loss: EventRef<'h>,
    ) -> Violation {
        let (holder, on) = (
            words::who(hold.granted),
            words::on_key(self.history, hold.key),
        );
        let mut story = Story::default();
        story.add(hold.granted, format!("{holder} gets the lease{on}"));
        let mut renewed = hold
            .renewals
            .iter()
            .filter_map(|renewal| renewal.op.completion);
        if let Some(renewed) = renewed.rfind(|renewed| renewed.time() <= from) {
            story.add(
                renewed,
                "the last renewal before the outage is acknowledged",
            );
        }
        let attempts = self.renewal_attempts(hold, (from, to.min(loss.time())));
        for (attempt, number) in attempts.iter().zip(1..) {
            if number == 1 || number == attempts.len() {
                story.add(
                    attempt.invoke,
                    format!("{holder} tries to renew without a quorum (attempt {number})"),
                );
            }
        }
        let outcome = match loss.meaning() {
            Meaning::Renew => "its renewal was refused as not held".to_owned(),
            _ => format!("{} got the lease", words::who(loss)),
        };
        story.add(loss, outcome.clone());
        story.add_faults(self.history, hold.granted.index()..loss.index());
        let summary = format!(
            "{LOST_IN_OUTAGE}: {holder} kept renewing its lease{on} through {} without a quorum, but {outcome}",
            words::span(to.min(loss.time()).saturating_sub(from))
        );
        story.violation(
            LOST_IN_OUTAGE,
            Subject::key(self.history, hold.key),
            summary,
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::lease_early::LEASE_EARLY;
    use crate::test_support::assertions::*;
    use crate::{Budget, CheckResult, Checker, Verdict, script};

    const LOST: &str = r#"
        nodes n1 n2 n3
        param survives_outages true
        param drift_ms 0
        param ttl_ms 4000
        0-100 A acquire L null -> {"token":1}
        1000 nemesis kill - {"id":1,"phase":"begin","target":"n1,n2","majority":false}
        3000-3100 A renew L null -> fail no-leader
        6000-6100 A renew L null -> fail no-leader
        8000 nemesis kill - {"id":1,"phase":"end"}
        9000-9100 A renew L null -> fail not-held"#;

    fn check_script(text: &str) -> CheckResult {
        LEASE_EARLY.check(&script::history("lock", text), &Budget::unlimited())
    }

    #[test]
    fn a_lease_must_survive_an_outage_only_with_survives_outages() {
        assert!(violation_summary(&check_script(LOST)).starts_with("Lease lost in an outage: "));
        assert_valid(&check_script(&LOST.replace("fail not-held", "null")));
        let off = check_script(&LOST.replace("param survives_outages true", ""));
        assert_valid(&off);
        assert_eq!(off.counted("lost_in_outage"), None);
    }

    #[test]
    fn an_unproven_lease_loss_is_unknown() {
        let with = |lines: &str| format!("{LOST}\n{lines}");
        for text in [
            LOST.replace("n1,n2", "n1"),
            LOST.replace("kill", "clock"),
            LOST.replace(r#""end""#, r#""end","verified":false"#),
            LOST.replace("9100", "11000"),
            LOST.replace(
                "6000-6100 A renew L null",
                r#"6000-6100 A renew L {"ttl_ms":9}"#,
            ),
            with("7000 A lost L"),
            with(r#"7000 nemesis pause - {"target":"A"}"#),
            with(r#"8000 observer host - {"why":"stopped","from_ns":5000000000}"#),
            with(
                r#"3900 observer leader - {"leader":"n3"} @n3
                3900 observer leader - {"leader":"n3"} @n2"#,
            ),
        ] {
            assert!(
                matches!(check_script(&text).verdict, Verdict::Unknown(_)),
                "{text}"
            );
        }
    }

    #[test]
    fn a_partition_counts_only_if_no_node_reaches_a_majority() {
        let lost = |links| {
            check_script(&LOST.replace("kill", "cut").replace("n1,n2", links))
                .counted("lost_in_outage")
        };
        assert_eq!(lost("n1-n2,n1-n3,n2-n3"), Some(1));
        assert_eq!(lost("n1-n2,n1-n3"), Some(0));
    }
}
