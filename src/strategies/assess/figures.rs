//! The figures of a row as text. Each is the worst over all faults, runs and victims.

use checkers::impact::{Impact, Resumed};
use report::impact::{NOT_MEASURED, format_time, is_imprecise, loss_text};

use super::drivers::{self, Wait};
use super::record::{Assessment, EventResult};
use super::sample::{Sample, has_awaited_repair};
use crate::definitions::events::{Each, Event};

pub const UNTIL_REPAIR: &str = "until repair";
pub const NEVER_RESUME: &str = "never resume";
pub const NO_OUTAGE: &str = "no";

pub fn awaited_repair(result: &EventResult) -> bool {
    has_awaited(&result.event, &Vec::from_iter(&result.runs))
}

fn has_awaited(event: &Event, runs: &[&Sample]) -> bool {
    let mut impacts = runs.iter().flat_map(|run| &run.impact);
    !event.is_brief && impacts.any(has_awaited_repair)
}

/// The runs that hit the leader, and the others, if the event may hit either.
fn by_role(result: &EventResult) -> Option<[Vec<&Sample>; 2]> {
    let (leader, others): (Vec<_>, Vec<_>) = result.runs.iter().partition(|run| run.hit_leader());
    let may_hit_either = matches!(result.event.each, Some(Each::Server | Each::Zone));
    (may_hit_either && !leader.is_empty() && !others.is_empty()).then_some([leader, others])
}

/// The range of these runs' longest outages.
fn outage_of(event: &Event, runs: &[&Sample]) -> String {
    let outages = || runs.iter().flat_map(|run| run.outages());
    let most_ms = runs.iter().filter_map(|run| run.longest_outage_ms()).max();
    let most = format_time(most_ms.unwrap_or(0));
    let least_of = |run: &&Sample| {
        let stops = run
            .outages()
            .filter(|it| it.resumed != Resumed::Uninterrupted);
        let doubt_ms = |it| u64::from(is_imprecise(it)) * it.precision_ms;
        stops.map(|it| it.ms.saturating_sub(doubt_ms(it))).max()
    };
    let measured = runs.iter().filter(|run| run.outage().is_some());
    let least = measured.map(least_of).min().flatten().map(format_time);
    match (outages().map(|it| it.resumed).max(), least) {
        (None, _) => NOT_MEASURED.to_owned(),
        (Some(Resumed::Uninterrupted), _) => NO_OUTAGE.to_owned(),
        (Some(Resumed::Never), _) => NEVER_RESUME.to_owned(),
        _ if has_awaited(event, runs) => UNTIL_REPAIR.to_owned(),
        (_, None) => format!("up to {most}"),
        (_, Some(least)) if least == most => most,
        (_, Some(least)) => format!("{} to {most}", least.trim_end_matches(" s")),
    }
}

/// How long writes stopped, with the victim for which that was worst.
pub fn outage(result: &EventResult) -> String {
    let severity = |runs: &Vec<&Sample>| {
        (
            runs.iter().any(|run| run.never_resumed()),
            has_awaited(&result.event, runs),
            runs.iter().filter_map(|run| run.longest_outage_ms()).max(),
        )
    };
    let worst = by_role(result).and_then(|both| both.into_iter().max_by_key(severity));
    outage_of(
        &result.event,
        &worst.unwrap_or_else(|| result.runs.iter().collect()),
    )
}

/// `no outage`, `down 1.3 s`.
pub fn describe_outage(outage: &str) -> String {
    match outage {
        NO_OUTAGE => "no outage".to_owned(),
        UNTIL_REPAIR => "down until the repair".to_owned(),
        NEVER_RESUME => "down for good".to_owned(),
        NOT_MEASURED => format!("outage {NOT_MEASURED}"),
        time => format!("down {time}"),
    }
}

/// `if it has the leader: down 10.5 s; otherwise: no outage`.
pub fn outage_by_role(result: &EventResult) -> Option<String> {
    let [leader, follower] =
        by_role(result)?.map(|runs| describe_outage(&outage_of(&result.event, &runs)));
    Some(format!(
        "if it has the leader: {leader}; otherwise: {follower}"
    ))
}

/// The most writes that a run lost, with the longest time that one lost.
pub fn worst_loss(runs: &[Sample]) -> Option<Impact> {
    let impacts = || runs.iter().flat_map(|run| &run.impact);
    Some(Impact {
        lost_ms: impacts().filter_map(|impact| impact.lost_ms).max(),
        lost_all: impacts().any(|impact| impact.lost_all),
        ..impacts().max_by_key(|impact| impact.lost_writes)?.clone()
    })
}

pub fn has_lost(result: &EventResult) -> bool {
    worst_loss(&result.runs).is_some_and(|impact| impact.lost_writes > Some(0))
}

pub fn loss(runs: &[Sample]) -> String {
    let worst = worst_loss(runs).unwrap_or_default();
    match worst.lost_writes {
        Some(0) => "0".to_owned(),
        _ => loss_text(&worst).unwrap_or(NOT_MEASURED.to_owned()),
    }
}

/// The longest wait of a client, where the cluster itself served sooner.
pub fn client_wait(all: &Assessment, result: &EventResult) -> Option<Wait> {
    if awaited_repair(result) || result.runs.iter().any(Sample::never_resumed) {
        return None;
    }
    let runs = || result.runs.iter();
    let waits = runs().filter_map(|run| drivers::wait(all.targets.client, &result.event, run));
    let outage_ms = runs().filter_map(Sample::longest_outage_ms).max();
    waits
        .max()
        .filter(|&it| it > Wait::Ms(outage_ms.unwrap_or(0)))
}

/// How long clients wait, which is at least as long as writes stop.
pub fn wait(all: &Assessment, result: &EventResult) -> String {
    match client_wait(all, result) {
        Some(Wait::Ms(ms)) => format_time(ms),
        Some(Wait::UntilRepair) => UNTIL_REPAIR.to_owned(),
        None => outage(result),
    }
}

pub fn describe_wait(wait: Wait) -> String {
    match wait {
        Wait::Ms(ms) => format!("clients wait {}", format_time(ms)),
        Wait::UntilRepair => "clients wait until the repair".to_owned(),
    }
}
