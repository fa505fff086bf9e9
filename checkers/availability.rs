//! `availability`: writes complete while a majority of servers is connected.
//!
//! A violation needs writes that a healthy majority could have accepted. [`phases`] determines
//! which server could accept them, [`demand`] when clients sent them, and [`gaps`] how long none
//! completed. [`crate::shared::groups`] does the same for each consensus group, and
//! [`crate::shared::progress`] finds the functions, keys and servers that never recovered.

mod analysis;
mod blind_spots;
mod demand;
mod gaps;
mod group_demand;
mod outage;
mod phases;
mod startup;
mod writes;

use std::ops::Range;

use history::{EventRef, History, Outcome, Rule};
use verdict::params::{Param, Takes};

use self::analysis::{AvailabilityAnalysis, GapMeasurements, GroupGap};
use self::gaps::{Gap, MAJORITY_CONNECTED};
use self::writes::OP_TIMEOUT;
use self::writes::{WriteClassifier, Writes};
use crate::shared::faults::ELECTION_TIMEOUT;
use crate::shared::host::runnable::RunnableTime;
use crate::shared::host::{self, Host};
use crate::shared::leaders::{View, views};
use crate::shared::progress;
use crate::shared::property::Property;
use crate::shared::unknown::not_applicable;
use crate::words::{self, Story};
use crate::{
    Budget, Count, Declaration, Evidence, Example, Findings, Functions, Metric, Reason, Scope,
    Subject, Verdict, Violation, ViolationKind, actors,
};

const GROUP_GAP: ViolationKind = ViolationKind::new(
    "one-group-completed-no-write",
    "One group completed no write",
);
const WRITE_GAP: ViolationKind = ViolationKind::new("no-write-completed", "No write completed");
const LEADERLESS: ViolationKind = ViolationKind::new(
    "no-leader-known-to-a-majority",
    "No leader known to a majority",
);

const LEADERLESS_BOUND: &str = "leaderless_bound_ms";

pub(crate) static AVAILABILITY: Property = Property {
    name: "availability",
    aliases: &[],
    promise: "While a majority of servers is connected and clients send it writes, no period without a \
     completed write is longer than the bound, and whatever worked before the faults works after them.",
    method: "Measures the gaps between writes that succeeded or that the service decided against (a lock \
     that is held, a cas that did not match, a declared refusal), for each workload and for each \
     group that replies name. Writes to the protected resource and read-only transactions are \
     ignored.\n\n\
     | time | counts toward a gap |\n\
     |---|---|\n\
     | a running client with a clear link has a write pending at the leader | yes |\n\
     | its writes fail there at least three times in a row | yes; a client that chooses its own \
     server gets one more attempt per server |\n\
     | writes fail, and no leader has a quorum | yes |\n\
     | writes are refused, and the leader is unknown | once every healthy server has refused |\n\
     | a write fails while a fault such as `lose-reply` disturbs its client | no |\n\
     | a read times out | like a write, if its thread also writes |\n\
     | a timeout is shorter than 100 ms or four median write latencies, or the quorum needs slow \
     or lossy links | no |\n\
     | no majority is connected (faults with `majority: false`), the host stalls, or the workload \
     has stopped | no |\n\n\
     Majorities follow membership changes and the `voters` in `status`, and never include a \
     server whose data was damaged.\n\n\
     A bound that you set applies as given. The default bound of a run is the lease plus an \
     election timeout, or two election timeouts, and follows the faults:\n\n\
     | event | the default bound |\n\
     |---|---|\n\
     | a server fault starts or ends | restarts |\n\
     | a brief fault spares the leader | does not restart; only the longest such fault in a gap \
     is excluded |\n\
     | the leader is lost, or a new term begins | grows by one election timeout each time, by \
     three at most |\n\
     | a server restarts | counts it toward the majority once it answers |\n\
     | the quorum needs slow or lossy links, or an election has no fully connected majority | is \
     suspended |\n\
     | the leader or a server that the quorum needs is degraded (a disk fault, a rolling restart) \
     | is suspended; set a bound to check those periods |\n\n\
     The result states the suspensions. It is unknown if a gap in one exceeds the bound by six \
     election timeouts, and not checked if they cover most of the run.\n\n\
     A function, key, server, group or consumer that the experiment after healing finds stuck is \
     a violation even without a bound, and so is a workload that hangs with no fault active; see \
     the page on verdicts.\n\n\
     The leaderless gap is the longest time in which a majority of the observed nodes cannot have \
     named one leader. O(n log n). Source: Cloudflare, A Byzantine failure in the real world \
     (2020).",
    declaration: Declaration::reading(Functions::ByMeaning)
        .in_scope(Scope::Clients)
        .optional(),
    params: &[
        Param {
            name: "availability_bound_ms",
            takes: Takes::Ms,
            default: "`bound_ms`, else not checked",
            about: "longest allowed write gap",
        },
        Param {
            name: "bound_ms",
            takes: Takes::Ms,
            default: "none",
            about: "see `availability_bound_ms`",
        },
        Param {
            name: LEADERLESS_BOUND,
            takes: Takes::Ms,
            default: "counted, not checked",
            about: "bound on the leaderless gap",
        },
        Param {
            name: outage::OUTAGE_BOUND,
            takes: Takes::Ms,
            default: "not checked",
            about: "longest allowed time from a write's invocation until any write completes, \
                    also without a majority; time in which the clients are idle does not count",
        },
        Param {
            name: MAJORITY_CONNECTED,
            takes: Takes::Spans,
            default: "from the faults",
            about: "periods [from, to] in which a majority was connected; in a history without \
                    `threads`, writes are assumed to be due throughout them",
        },
        Param {
            name: "writes",
            takes: Takes::Names,
            default: "by workload",
            about: "the functions that count as writes",
        },
        Param {
            name: OP_TIMEOUT,
            takes: Takes::Ms,
            default: "unknown",
            about: "how long clients wait for a response",
        },
        Param {
            name: ELECTION_TIMEOUT,
            takes: Takes::Ms,
            default: "unknown",
            about: "the longest election timeout, from which a run derives its default bound",
        },
        Param {
            name: startup::RECOVERY_TIME,
            takes: Takes::Ms,
            default: "the system's `recovery-time`, else 0",
            about: "how long after a server fault the default bound waits for the first write",
        },
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: &[
        Metric::number(
            "writes_ok",
            "writes that succeeded or failed their precondition",
        ),
        Metric::number("writes_tried", "writes invoked"),
        Metric::ms(
            "longest_gap",
            "longest time in which a connected majority was sent writes and served none",
        ),
        Metric::ms(
            "suspended_gap",
            "longest gap while the bound was suspended, if it was",
        ),
        Metric::ms("gap_bound", "bound on the longest gap, if any"),
        Metric::number(
            "gap_refused",
            "requests invoked in the longest gap that failed",
        ),
        Metric::number(
            "gap_queued",
            "requests invoked in the longest gap that succeeded after it",
        ),
        Metric::number(
            "gap_reads",
            "reads that were invoked and succeeded in the longest gap",
        ),
        Metric::number(
            "gap_unanswered",
            "requests invoked in the longest gap whose outcome is unknown",
        ),
        Metric::ms(
            "longest_leaderless",
            "longest time without a leader named by a majority of the observed nodes",
        ),
        Metric::percent(
            "write_success",
            "share of writes that succeeded or failed their precondition",
        ),
        Metric::percent(
            "write_success",
            "`write_success` of the writes sent to one node",
        )
        .each("node"),
    ],
    evidence: &[Evidence::of(&["writes_ok"], 1)],
    example: Example {
        history: "param bound_ms 500
            0-100 A write x 1 -> 1
            100-600 A write x 2 -> 2",
        change: ("600", "601"),
    },
    laws: &[],
    check,
    violations: Some(violations),
};

fn check(history: &History, _budget: &Budget) -> Findings {
    let Some(analysis) = AvailabilityAnalysis::of(history) else {
        let stalls = progress::violations_for(AVAILABILITY.name, history, &Host::default());
        let stall = stalls
            .into_iter()
            .find(|_| history.header.follows(Rule::EXPERIMENTS));
        return stall.map_or_else(|| not_applicable("nothing was written"), Findings::invalid);
    };
    let checked = host::check_time_bounds(history, |host| check_gaps(history, &analysis, host));
    let is_doubtful = matches!(checked.verdict, Verdict::Unknown(Reason::Host(_)))
        && history.header.follows(Rule::FAR_OUTAGES);
    match is_doubtful
        .then(|| find_gap_despite_host(history, &analysis))
        .flatten()
    {
        Some(outage) => Findings {
            counts: checked.counts,
            ..Findings::invalid(outage)
        },
        None => checked,
    }
}

/// The worst gap, if the time in which the nodes could run is by itself far beyond the bound.
fn find_gap_despite_host(
    history: &History,
    analysis: &AvailabilityAnalysis<'_>,
) -> Option<Violation> {
    let gap = analysis
        .measure_gaps(&host::with_full_stalls_excluded(history))
        .gap;
    let runnable = RunnableTime::of(history).unstarved_between(gap.from, gap.to);
    let length = runnable.saturating_sub(gap.to - gap.from - gap.length);
    let bound = analysis.gaps.max_allowed_length(gap)?;
    let far = analysis
        .gaps
        .inconclusive_gap_length()?
        .max(bound.saturating_add(host::AFTERMATH));
    (length > far).then(|| explain_gap(history, &analysis.writes, Gap { length, ..gap }, bound))
}

fn violations(history: &History, _budget: &Budget) -> Vec<Violation> {
    let host = host::with_all_problems_excluded(history);
    AvailabilityAnalysis::of(history).map_or_else(Vec::new, |analysis| {
        find_violations(history, &analysis, &analysis.measure_gaps(&host), &host)
    })
}

fn find_violations(
    history: &History,
    analysis: &AvailabilityAnalysis<'_>,
    measured: &GapMeasurements<'_, '_>,
    host: &Host,
) -> Vec<Violation> {
    let (gap, leaderless) = (measured.gap, measured.leaderless);
    let exceeded = analysis
        .gaps
        .max_allowed_length(gap)
        .filter(|&bound| gap.length > bound);
    let outage = exceeded.map(|bound| explain_gap(history, &analysis.writes, gap, bound));
    let outage = outage.or_else(|| Some(explain_group_gap(history, measured.group.as_ref()?)));
    let bound = history.header.param_ms(LEADERLESS_BOUND);
    let exceeded = bound.filter(|&bound| leaderless.length > bound);
    let no_leader = exceeded.map(|bound| explain_leaderless(history, leaderless, bound));
    let stall = progress::violations_for(AVAILABILITY.name, history, host);
    let outage = outage.or_else(|| outage::violation(history, &analysis.writes, host));
    outage.into_iter().chain(no_leader).chain(stall).collect()
}

fn check_gaps(history: &History, analysis: &AvailabilityAnalysis<'_>, host: &Host) -> Findings {
    let (writes, measured) = (&analysis.writes, analysis.measure_gaps(host));
    let gap = measured.gap;
    let bound = analysis.gaps.max_allowed_length(gap);
    let result = match find_violations(history, analysis, &measured, host)
        .into_iter()
        .next()
    {
        Some(violation) => Findings::invalid(violation),
        None if bound
            .or(history.header.param_ms(LEADERLESS_BOUND))
            .or(history.header.param_ms(outage::OUTAGE_BOUND))
            .is_some() =>
        {
            Findings::valid()
        }
        None => not_applicable(
            "there is no bound: declare `election-timeout` in system.toml, or set `availability-bound`",
        ),
    };
    let requests = GapRequestCounts::of(history, gap);
    let result = result
        .count("writes_ok", writes.served.len() as u64)
        .count("writes_tried", writes.invoked.len() as u64)
        .with(Count::ms("longest_gap", words::ms(gap.length)));
    let result = match history.header.follows(Rule::SUSPENDED_BOUNDS) {
        false => result,
        true => blind_spots::add_blind_spots(result, &measured, &analysis.gaps),
    };
    let result = match bound {
        Some(bound) => result.with(Count::ms("gap_bound", words::ms(bound))),
        None => result,
    };
    let result = result
        .count("gap_refused", requests.refused)
        .count("gap_queued", requests.queued)
        .count("gap_reads", requests.reads)
        .count("gap_unanswered", requests.unanswered)
        .with(Count::ms(
            "longest_leaderless",
            words::ms(measured.leaderless.length),
        ));
    writes.add_success_rates(result)
}

/// Outcomes of the requests that were invoked in a gap.
#[derive(Default)]
struct GapRequestCounts {
    refused: u64,
    queued: u64,
    reads: u64,
    unanswered: u64,
}

impl GapRequestCounts {
    fn of(history: &History, gap: Gap) -> GapRequestCounts {
        let mut requests = GapRequestCounts::default();
        let test = WriteClassifier::of(history);
        for op in history.ops() {
            if op.start() < gap.from || op.start() >= gap.to {
                continue;
            }
            let answered = op.completion.map(EventRef::time);
            match (op.outcome(), answered) {
                (Outcome::Info, _) | (_, None) => requests.unanswered += 1,
                (Outcome::Ok, Some(at)) if at >= gap.to => requests.queued += 1,
                (Outcome::Ok, Some(_)) if !test.is_write(&op) => requests.reads += 1,
                (Outcome::Ok, Some(_)) => {}
                (Outcome::Fail, Some(_)) => requests.refused += 1,
            }
        }
        requests
    }
}

/// Starts a counterexample with the completed writes before and after a gap, and returns the range
/// of events between them.
fn start_gap_counterexample(
    history: &History,
    served: &[EventRef<'_>],
    gap: Gap,
) -> (Story, Range<usize>) {
    let mut story = Story::default();
    let after = served.partition_point(|event| event.time() <= gap.from);
    let mut range = 0..history.len();
    if let Some(event) = after.checked_sub(1).map(|at| served[at]) {
        story.add(event, "the last write before the gap completes");
        range.start = event.index();
    }
    if let Some(&event) = served.get(after) {
        story.add(event, "the first write after the gap completes");
        range.end = event.index();
    }
    (story, range)
}

fn explain_group_gap(history: &History, group: &GroupGap<'_, '_>) -> Violation {
    let (mut story, range) = start_gap_counterexample(history, group.served, group.gap);
    story.add_faults(history, range);
    story.violation(
        GROUP_GAP,
        Subject::Group(group.name.to_owned()),
        format!(
            "{GROUP_GAP}: {} was unavailable for {} while it had a quorum (bound {})",
            group.name,
            words::span(group.gap.length),
            words::span(group.bound)
        ),
    )
}

fn explain_gap(history: &History, writes: &Writes<'_>, gap: Gap, bound: u64) -> Violation {
    let (mut story, range) = start_gap_counterexample(history, &writes.served, gap);
    let next = writes
        .invoked
        .partition_point(|invoked| invoked.time() < gap.from);
    let attempt = writes.invoked.get(next).or(writes.invoked.last());
    if let Some(&invoked) = attempt.filter(|invoked| invoked.time() <= gap.to) {
        story.add(
            invoked,
            format!("{} invokes {}", words::who(invoked), invoked.f()),
        );
    }
    story.add_faults(history, range);
    story.violation(
        WRITE_GAP,
        Subject::System,
        format!(
            "{WRITE_GAP} for {} while a majority of servers was connected (bound {})",
            words::span(gap.length),
            words::span(bound)
        ),
    )
}

fn explain_leaderless(history: &History, gap: Gap, bound: u64) -> Violation {
    let mut story = Story::default();
    let mut range = 0..history.len();
    let before = |view: &View<'_>| view.event.time() <= gap.from;
    if let Some(view) = views(history).take_while(before).last() {
        story.add(view.event, "no leader is named by a majority from here on");
        range.start = view.event.index();
    }
    if let Some(view) = views(history).find(|view| view.event.time() >= gap.to) {
        story.add(view.event, "a majority names a leader again");
        range.end = view.event.index();
    }
    story.add_faults(history, range);
    story.violation(
        LEADERLESS,
        Subject::System,
        format!(
            "{LEADERLESS} for {} (bound {})",
            words::span(gap.length),
            words::span(bound)
        ),
    )
}

#[cfg(test)]
mod tests;
