//! The verdict of `availability`: compares the account of every gap with its bound.

mod leaders;

use std::cell::LazyCell;
use std::collections::BTreeMap;

use analysis::error_codes::{UNAUTHORIZED, error_code, has_own_code};
use analysis::groups::GroupNames;
use analysis::host_problems::workload_end_time;
use analysis::spans::{Spans, covered_ns, difference, join, within};
use analysis::unknown::not_applicable;
use history::{History, Lease};
use verdict::words::{ms, span};
use verdict::{
    BlindSpot, BlindSpotKind, CheckResult, Count, Reason as Undecided, Subject, Violation,
    ViolationKind,
};

use crate::account::{Account, describe_totals, totals};
use crate::cluster::Cluster;
use crate::detector::{Bound, Detector};
use crate::explain::{GROUP_GAP, OUTAGE, PARTIAL_OUTAGE, WRITE_GAP, gap_story};
use crate::params::{
    AVAILABILITY_BOUND, BOUND, ELECTION_TIMEOUT, LEADERLESS_BOUND, OUTAGE_BOUND, SECOND,
};
use crate::reason::{Reason, Strictness};
use crate::requests::{HANG, Reply, Request};
use crate::stalls::{Recovery, detector_at};
use crate::suspicion::reported_by;
use crate::units::{Scope, Unit};
use crate::window::Window;
use crate::writes::{add_gap_counts, add_write_counts};

pub(crate) const PROPERTY: &str = "availability";
/// How often one function must fail, while others are served, to rule out lost races.
const FAILURES_MIN: usize = 10;
/// Smaller totals are only the pauses between requests.
const BLIND_SPOT_MIN: u64 = SECOND / 4;

pub fn check(history: &History) -> CheckResult {
    let audit = Audit::of(history);
    let has_bound = [AVAILABILITY_BOUND, BOUND, LEADERLESS_BOUND, OUTAGE_BOUND]
        .iter()
        .any(|it| history.header.param_ms(it).is_some());
    let result = match (audit.violations.first(), &audit.doubt) {
        (Some(violation), _) => CheckResult::invalid(violation.clone()),
        (None, Some(doubt)) => CheckResult::unknown(doubt.clone()),
        _ if !audit.has_writes && audit.leader_claims.is_none() && audit.failovers == 0 => {
            return not_applicable("nothing was written");
        }
        _ if has_bound => CheckResult::valid(),
        _ => not_applicable(
            "there is no bound: declare `election-timeout` in system.toml, or set `availability-bound`",
        ),
    };
    audit.describe(add_write_counts(result, history), history)
}

pub fn violations(history: &History) -> Vec<Violation> {
    Audit::of(history).violations
}

/// The accounts of the gaps that were longer than their bound, and of the worst shorter ones.
pub fn accounts(history: &History) -> Vec<Account> {
    let audit = Audit::of(history);
    [audit.gaps, audit.others].concat()
}

/// The bound on write gaps. A run derives its default from the lease and the election timeout.
pub(crate) fn write_bound(history: &History) -> Bound {
    let ms = |name| history.header.param_ms(name);
    let derived =
        ms(ELECTION_TIMEOUT).and_then(|ns| ns.checked_add(ms(Lease::TTL_MS).unwrap_or(ns)));
    match (ms(AVAILABILITY_BOUND), ms(BOUND)) {
        (None, Some(ns)) if derived == Some(ns) => Bound::derived(ns),
        (explicit, other) => Bound {
            ns: explicit.or(other),
            strictness: Strictness::Explicit,
        },
    }
}

#[derive(Default)]
struct Audit {
    has_writes: bool,
    /// The long gaps between the writes of the system and of its groups, and the worst shorter ones.
    gaps: Vec<Account>,
    /// The accounts of the other violations, and of the partial outages that were excused.
    others: Vec<Account>,
    violations: Vec<Violation>,
    /// The gaps that have exceeded their bound.
    reported: Spans,
    /// Why the property cannot pass, although no bound was exceeded.
    doubt: Option<Undecided>,
    blind_spot: Option<String>,
    /// How many removed leaders were replaced in time.
    failovers: u64,
    /// The first removal of a leader that ended before a failover.
    unseen_failover: Option<String>,
    longest_leaderless: u64,
    /// How often a server claimed to lead, if `leaderless-bound` rests on that.
    leader_claims: Option<u64>,
    /// The most time in one gap that counts if a slow quorum is no excuse.
    suspended: Option<u64>,
}

impl Audit {
    fn of(history: &History) -> Audit {
        let window = Window::of(history);
        let now = window
            .map(|it| it.until_ns)
            .or_else(|| workload_end_time(history));
        let detector = &detector_at(history, now.unwrap_or(history.end()));
        let (mut audit, bound) = (Audit::default(), write_bound(history));
        let writes = Unit::of_writes("write", Scope::Anywhere, &detector.requests.all);
        audit.has_writes = detector.requests.all.iter().any(|it| it.is_write);
        if lacks_permission(detector) {
            audit.doubt = Some(Undecided::Coverage(format!(
                "no write succeeded, and the servers answered `{UNAUTHORIZED}`: check the client's credentials and permissions"
            )));
            return audit;
        }
        audit.gaps = detector.gaps(&writes, bound, bound.ns.unwrap_or(HANG), true);
        audit.judge_writes(detector, &writes, &audit.gaps.clone(), WRITE_GAP);
        audit.judge_groups(detector, &writes, bound);
        audit.judge_functions(detector, &writes, bound);
        let probed = writes.with_probes(history);
        if let Some((probed, ns)) = probed.as_ref().zip(bound.ns) {
            let gaps = detector.gaps(probed, bound, ns, false);
            audit.judge_writes(detector, probed, &gaps, WRITE_GAP);
        }
        if let Some(ns) = history.header.param_ms(OUTAGE_BOUND) {
            let gaps = detector.gaps(
                probed.as_ref().unwrap_or(&writes),
                Bound {
                    ns: Some(ns),
                    strictness: Strictness::Outage,
                },
                ns,
                false,
            );
            audit.judge(detector, &writes, &gaps, OUTAGE, "`outage-bound`");
        }
        if let Some(recovery) = window.and_then(|window| Recovery::of(detector, window)) {
            audit.judge_recovery(detector, &recovery);
        }
        audit.judge_leaders(detector, &writes);
        audit.judge_failovers(detector);
        audit
    }

    /// Reports the worst of these gaps, unless a wider unit has already shown an outage at that time.
    fn judge(
        &mut self,
        detector: &Detector<'_>,
        unit: &Unit<'_, '_>,
        gaps: &[Account],
        kind: ViolationKind,
        setting: &str,
    ) {
        let mut gaps = gaps.to_vec();
        gaps.retain(|it| within(&self.reported, it.from, it.to).next().is_none());
        self.mark_reported(&gaps);
        let is_new = self
            .violations
            .iter()
            .all(|it| it.kind.as_ref() != Some(&kind));
        let Some(gap) = self.worst_excess(detector, &gaps).filter(|_| is_new) else {
            return;
        };
        let (subject, account) = (unit.subject(), gap.to_string());
        let (subject, summary) = match account.strip_prefix("no write for") {
            Some(rest) if kind == WRITE_GAP => (Subject::System, format!("{kind} for{rest}")),
            _ if kind == OUTAGE => (Subject::System, format!("{kind}: {account}")),
            _ => (subject, format!("{kind}: {account}")),
        };
        let gist = if kind == WRITE_GAP && gap.what == "no write" {
            format!("{kind} for {}", verdict::words::span(gap.length()))
        } else {
            format!("{kind}: {}", gap.headline())
        };
        let story = gap_story(detector.cluster.history, unit, gap);
        let has_ended = unit
            .last_served(u64::MAX)
            .is_some_and(|it| it.end >= gap.to);
        let ending = if has_ended || !detector.cluster.history.header.is_of_run() {
            format!(", which {setting} can raise")
        } else {
            ", and the outage lasted until the end of the run".to_owned()
        };
        self.violations.push(
            story
                .violation(kind, subject, summary + &ending)
                .with_gist(gist),
        );
        self.others
            .extend((!self.gaps.contains(gap)).then(|| gap.clone()));
    }

    /// Reports what did not recover, or did so too late, unless it is an outage that has been reported.
    fn judge_recovery(&mut self, detector: &Detector<'_>, recovery: &Recovery<'_, '_>) {
        let history = detector.cluster.history;
        let (stalls, accounts): (Vec<_>, Vec<_>) = recovery.stalls().into_iter().unzip();
        let mut own = reported_by(PROPERTY, history, &stalls)
            .into_iter()
            .peekable();
        for (stall, account) in stalls.iter().zip(accounts) {
            let Some(found) = &stall.violation else {
                continue;
            };
            let violation = own.next_if(|it| it.summary == found.summary);
            let unreported = difference(&account.counted_spans(), &self.reported);
            // A known outage must not hide one that never ends.
            let is_repeated = covered_ns(&unreported, 0, u64::MAX) < account.counted().min(SECOND)
                && !self.violations.is_empty()
                && !history.header.has_known_violation(PROPERTY);
            if let Some(violation) = violation.filter(|_| !is_repeated) {
                let gist = format!("{}: {}", stall.kind(), stall.gist);
                self.violations.push(violation.with_gist(gist));
                let gap = [account.without_earlier_gaps()];
                self.mark_reported(&gap);
                self.others.extend(gap);
            }
        }
        for (unit, gaps) in recovery.past_outages() {
            self.judge(
                detector,
                unit,
                &gaps,
                PARTIAL_OUTAGE,
                "the system's `recovery-time`",
            );
            for gap in gaps {
                let is_apart = |it: &Account| it.to <= gap.from || gap.to <= it.from;
                if within(&self.reported, gap.from, gap.to).next().is_none()
                    && self.others.iter().all(is_apart)
                {
                    self.others.push(gap);
                }
            }
        }
    }

    fn mark_reported(&mut self, gaps: &[Account]) {
        self.reported.extend(
            gaps.iter()
                .filter(|it| it.is_exceeded())
                .map(|it| (it.from, it.to)),
        );
        self.reported = join(std::mem::take(&mut self.reported));
    }

    /// The gap that exceeds its bound the most. Notes a doubt if only a busy host keeps one within it.
    fn worst_excess<'g>(
        &mut self,
        detector: &Detector<'_>,
        gaps: &'g [Account],
    ) -> Option<&'g Account> {
        if let Some(gap) = gaps
            .iter()
            .find(|it| it.bound.is_some_and(|ns| it.counted_at_most() > ns))
        {
            self.doubt.get_or_insert_with(|| {
                Undecided::Host(format!("{gap}; {}", detector.host.description))
            });
        }
        gaps.iter()
            .filter(|it| it.is_exceeded())
            .max_by_key(|it| it.counted())
    }

    /// A quorum that is only slow may fail for a while, but a gap far beyond the bound cannot pass.
    fn judge_writes<'h>(
        &mut self,
        detector: &Detector<'h>,
        unit: &Unit<'_, 'h>,
        gaps: &[Account],
        kind: ViolationKind,
    ) {
        self.judge(detector, unit, gaps, kind, "`availability-bound`");
        self.doubt_past_damage(detector, unit, gaps);
        for gap in gaps {
            let mut reasons = gap.parts.iter().filter_map(|part| part.excuse);
            if reasons.all(|it| it.reason.is_accepted_by(Strictness::Doubt)) {
                continue;
            }
            let far = Bound {
                ns: gap.bound.map(|ns| ns.saturating_add(detector.far_margin())),
                strictness: Strictness::Doubt,
            };
            let strict = [detector.account(
                unit,
                &unit.requests_in(gap.from, gap.to),
                (gap.from, gap.to),
                far,
            )];
            self.suspended = self.suspended.max(Some(strict[0].counted_at_most()));
            if self.worst_excess(detector, &strict).is_some() {
                self.doubt = Some(Undecided::Coverage(format!(
                    "{gap}, and slowness may not explain a gap this long: set `availability-bound` to the longest one that you accept"
                )));
            }
        }
    }

    /// A server that lost data and rejoined may or may not vote again, and no reply shows which. A gap
    /// that only such a server excuses is therefore neither a violation nor a pass.
    fn doubt_past_damage<'h>(
        &mut self,
        detector: &Detector<'h>,
        unit: &Unit<'_, 'h>,
        gaps: &[Account],
    ) {
        let history = detector.cluster.history;
        let repaired = LazyCell::new(|| {
            Detector::of_cluster(Cluster::with_damage_repaired(history), detector.now, &[])
        });
        for gap in gaps {
            let is_long = gap.bound.is_some_and(|ns| gap.length() > ns);
            if !is_long || gap.time_for(Some(Reason::DamagedQuorum)) == 0 {
                continue;
            }
            let requests = unit.requests_in(gap.from, gap.to);
            let bound = write_bound(history);
            if repaired
                .account(unit, &requests, (gap.from, gap.to), bound)
                .is_exceeded()
            {
                self.doubt = Some(Undecided::Coverage(format!(
                    "{gap}, but the servers that lost data had rejoined: see in their logs whether they could vote"
                )));
            }
        }
    }

    fn judge_groups<'h>(&mut self, detector: &Detector<'h>, writes: &Unit<'_, 'h>, bound: Bound) {
        let (names, is_sharded) = (
            GroupNames::of(detector.cluster.history),
            detector.cluster.groups.len() > 1,
        );
        let Some(ns) = bound.ns.filter(|_| is_sharded || !names.names.is_empty()) else {
            return;
        };
        for (name, requests) in split(writes, |it| names.group_of(it.op)) {
            if let Some(name) = name {
                let unit = Unit::of_writes("write", Scope::Group(name), requests);
                let gaps = detector.gaps(&unit, bound, ns, false);
                self.gaps.extend(gaps.iter().cloned());
                self.judge_writes(detector, &unit, &gaps, GROUP_GAP);
            } else if is_sharded {
                self.judge_ungrouped(detector, requests, bound);
            }
        }
    }

    /// If replies name no group, a dead one shows only as writes that keep failing among others.
    fn judge_ungrouped<'h>(
        &mut self,
        detector: &Detector<'h>,
        requests: Vec<&Request<'h>>,
        bound: Bound,
    ) {
        let failed = requests
            .into_iter()
            .filter(|it| matches!(it.reply, Reply::Refused | Reply::TimedOut));
        let mut unit = Unit::of_writes("write", Scope::Anywhere, failed);
        unit.needs_leader = unit.requests.iter().all(|it| it.op.node().is_none());
        let episodes = join(
            unit.requests
                .iter()
                .map(|it| (it.start, it.end.saturating_add(SECOND)))
                .collect(),
        );
        let accounts = episodes.iter().map(|&(from, to)| {
            detector.account(&unit, &unit.requests_in(from, to), (from, to), bound)
        });
        let Some(longest @ 1..) = accounts.map(|it| it.counted_at_most()).max() else {
            return;
        };
        let failing = span(longest);
        self.blind_spot = Some(format!(
            "writes whose replies name no `group` were not checked per group; some kept failing for up to {failing}"
        ));
        let is_strict = bound.strictness == Strictness::Explicit;
        let margin = if is_strict { 0 } else { detector.far_margin() };
        if bound
            .ns
            .is_some_and(|ns| longest > ns.saturating_add(margin))
        {
            self.doubt = Some(Undecided::Coverage(format!(
                "some writes kept failing for {failing}, and replies do not say in which group: name the `group` in each reply"
            )));
        }
    }

    /// "Empty" and "mismatch" are service, so they must not hide that another kind of write is down.
    fn judge_functions<'h>(
        &mut self,
        detector: &Detector<'h>,
        writes: &Unit<'_, 'h>,
        bound: Bound,
    ) {
        let Some(ns) = bound
            .ns
            .filter(|_| writes.requests.iter().any(|it| !it.is_served()))
        else {
            return;
        };
        for (function, mut requests) in split(writes, |it| it.op.invoke.f_id() as usize) {
            // A code of the client's own may be a normal answer that the workload did not declare.
            requests.retain(|it| it.is_write && (it.is_served() || !has_own_code(&it.op)));
            let is_steady = detector.requests.declared[function].is_some_and(|it| it.steady);
            let Some(first) = requests.iter().find(|it| is_steady && it.is_served()) else {
                continue;
            };
            let unit = Unit::of_writes(&format!("`{}`", first.op.f()), Scope::Anywhere, requests);
            let mut gaps = detector.gaps(&unit, bound, ns, false);
            // A gap that never ends is a stall.
            gaps.retain(|gap| {
                gap.counted_at_most() > ns
                    && unit.last_served(gap.to).is_some_and(|it| it.end == gap.to)
            });
            gaps.retain(|gap| unit.requests_in(gap.from, gap.to).len() > FAILURES_MIN);
            self.judge(detector, &unit, &gaps, WRITE_GAP, "`availability-bound`");
        }
    }

    /// Adds the account of the worst gap, and the totals of all excused time.
    fn describe(&self, mut result: CheckResult, history: &History) -> CheckResult {
        let longest = self
            .gaps
            .iter()
            .max_by_key(|it| it.counted_at_most())
            .cloned()
            .unwrap_or_default();
        result = result.with(Count::ms("longest_gap", ms(longest.counted_at_most())));
        let optional = [
            ("suspended_gap", self.suspended),
            ("gap_bound", write_bound(history).ns),
        ];
        result.counts.extend(
            optional
                .iter()
                .filter_map(|(name, ns)| Some(Count::ms(name, ms((*ns)?)))),
        );
        result = add_gap_counts(result, history, longest.from, longest.to)
            .with(Count::ms("longest_leaderless", ms(self.longest_leaderless)));
        if let Some(claims) = self.leader_claims {
            result = result.count("leader_claims", claims);
        }

        let all = self.others.iter().chain(&self.gaps);
        if let Some(gap) =
            all.max_by_key(|it| (it.is_exceeded().then(|| it.counted()), it.waited()))
        {
            let parts = totals(&gap.parts)
                .into_iter()
                .map(|(it, ns)| (it.reason.id(), ns));
            let parts = parts.chain([("counted", gap.counted())]);
            result
                .counts
                .extend(parts.map(|(id, ns)| Count::ms("gap_part", ms(ns)).of(id)));
            result
                .accounts
                .extend(self.violations.is_empty().then(|| gap.to_string()));
        }
        let long = self
            .gaps
            .iter()
            .chain(&self.others)
            .filter(|it| !it.is_exceeded() && it.bound.is_some_and(|ns| it.length() > ns));
        let mut excused = totals(long.flat_map(|it| &it.parts));
        result.counts.extend(
            excused
                .iter()
                .map(|(it, ns)| Count::ms("excused", ms(*ns)).of(it.reason.id())),
        );
        excused.retain(|it| it.1 >= BLIND_SPOT_MIN);
        if !excused.is_empty() {
            let (subject, text) = (
                Subject::Property(PROPERTY.to_owned()),
                describe_totals(&excused).join(", "),
            );
            result = result.blind_spot(BlindSpot::new(BlindSpotKind::ExcusedTime, subject, text));
        }
        if self.failovers > 0 {
            result = result.count("failovers", self.failovers);
        }
        let unseen = self.unseen_failover.iter().filter(|_| self.failovers == 0);
        self.blind_spot
            .iter()
            .chain(unseen)
            .cloned()
            .fold(result, CheckResult::blind_spot)
    }
}

/// Whether the clients were never allowed to write. A permission that is lost later may be a bug of the system.
fn lacks_permission(detector: &Detector<'_>) -> bool {
    let writes = || detector.requests.all.iter().filter(|it| it.is_write);
    !writes().any(Request::is_served)
        && writes().any(|write| error_code(&write.op) == Some(UNAUTHORIZED))
}

fn split<'a, 'h, K: Ord>(
    unit: &Unit<'a, 'h>,
    key: impl Fn(&Request<'h>) -> K,
) -> BTreeMap<K, Vec<&'a Request<'h>>> {
    let mut parts: BTreeMap<K, Vec<_>> = BTreeMap::new();
    for &request in &unit.requests {
        parts.entry(key(request)).or_default().push(request);
    }
    parts
}
