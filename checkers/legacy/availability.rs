//! `availability`: writes complete while a majority of servers is connected.
//!
//! A violation needs writes that a healthy majority could have accepted. [`phases`] determines
//! which server could accept them, [`demand`] when clients sent them, and [`gaps`] how long none
//! completed. [`analysis::groups`] does the same for each consensus group, and
//! [`crate::progress`] finds the functions, keys and servers that never recovered.

mod blind_spots;
mod demand;
mod gaps;
mod group_demand;
mod measurements;
mod outage;
mod phases;
mod startup;
mod writes;

use std::ops::Range;

use analysis::host::runnable::RunnableTime;
use analysis::host::{self, Host};
use analysis::unknown::not_applicable;
use history::{EventRef, History, Rule};
use liveness::explain::{GROUP_GAP, LEADERLESS, WRITE_GAP, leaderless_story};
use liveness::params::LEADERLESS_BOUND;
use liveness::writes::add_gap_counts;
use verdict::words::{self, Story};
use verdict::{Count, Findings, Reason, Subject, Verdict, Violation};

use self::gaps::Gap;
use self::measurements::{AvailabilityAnalysis, GapMeasurements, GroupGap};
use self::writes::Writes;
use crate::progress;

/// The verdict of `availability`.
pub fn check(history: &History) -> Findings {
    let Some(analysis) = AvailabilityAnalysis::of(history) else {
        let stalls = progress::violations_for("availability", history, &Host::default());
        let stall = stalls
            .into_iter()
            .find(|_| history.header.follows(Rule::EXPERIMENTS));
        return stall.map_or_else(|| not_applicable("nothing was written"), Findings::invalid);
    };
    let checked =
        crate::host::check_time_bounds(history, &|host| check_gaps(history, &analysis, host));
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

/// Every kind of violation of `availability`.
pub fn violations(history: &History) -> Vec<Violation> {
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
    let stall = progress::violations_for("availability", history, host);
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
    let result = result
        .count("writes_ok", writes.served.len() as u64)
        .count("writes_tried", writes.invoked.len() as u64)
        .with(Count::ms("longest_gap", words::ms(gap.length)));
    let result = if !history.header.follows(Rule::SUSPENDED_BOUNDS) {
        result
    } else {
        blind_spots::add_blind_spots(result, &measured, &analysis.gaps)
    };
    let result = match bound {
        Some(bound) => result.with(Count::ms("gap_bound", words::ms(bound))),
        None => result,
    };
    let result = add_gap_counts(result, history, gap.from, gap.to).with(Count::ms(
        "longest_leaderless",
        words::ms(measured.leaderless.length),
    ));
    writes.add_success_rates(result)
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
    let summary = format!(
        "{LEADERLESS} for {} (bound {})",
        words::span(gap.length),
        words::span(bound)
    );
    leaderless_story(history, gap.from, gap.to).violation(LEADERLESS, Subject::System, summary)
}
