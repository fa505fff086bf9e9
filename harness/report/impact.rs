//! The words for what a fault cost, which all report formats share. [`checkers::impact`] measures it.
//!
//! The functions return plain text, which the caller escapes.

use std::cmp::Reverse;

use checkers::impact::{Cause, Impact, Outage, Resumed};

use crate::text::{format_thousands, plural};

/// The text of a figure that the run cannot show.
pub const NOT_MEASURED: &str = "not measured";

const BUSY_HOST: &str = "on a busy host";
/// An outage is shown as a range if its uncertainty exceeds both this and a fifth of its length.
const UNCERTAINTY_MS_MAX: u64 = 200;
/// How many faults, and how many targets of one fault, a label names.
const NAMED_MAX: usize = 3;
/// How many impacts of a run a summary lists.
const LINES_MAX: usize = 3;

/// Names the faults of an impact: `kill of leader n2`, or `pause of c1 + partition of n3`.
pub fn label(impact: &Impact) -> String {
    let mut names: Vec<String> = Vec::new();
    let mut others = 0;
    for name in impact.faults.iter().map(describe_cause) {
        if names.len() < NAMED_MAX && !names.contains(&name) {
            names.push(name);
        } else {
            others += 1;
        }
    }
    if others > 0 {
        names.push(plural(others, "more fault"));
    }
    if names.is_empty() {
        "without a fault".to_owned()
    } else {
        names.join(" + ")
    }
}

/// The noun for a fault. Suites and the command line accept it as the fault's name.
pub fn fault_name(fault: &str) -> &str {
    match fault {
        "freeze" => "pause",
        "cut" => "partition",
        "slow" => "latency",
        "lossy" => "packet-loss",
        "clock" => "clock-skew",
        other => other,
    }
}

fn describe_cause(cause: &Cause) -> String {
    let name = fault_name(&cause.fault);
    let targets = cause.target.split(',').map(str::trim);
    let targets: Vec<&str> = targets.filter(|it| !it.is_empty()).collect();
    let target = match shared_node(&targets) {
        Some(node) => node.to_owned(),
        None if targets.len() > NAMED_MAX => {
            let others = targets.len() - NAMED_MAX;
            format!("{} and {others} more", targets[..NAMED_MAX].join(", "))
        }
        None => targets.join(", "),
    };
    match &cause.leader {
        Some(leader) if *leader == target || target.is_empty() => {
            format!("{name} of leader {leader}")
        }
        Some(leader) => format!("{name} of {target} (leader {leader})"),
        None if target.is_empty() => name.to_owned(),
        None => format!("{name} of {target}"),
    }
}

/// The node at one end of each of several links: `n2` for `n1-n2` and `n2-n3`.
fn shared_node<'a>(links: &[&'a str]) -> Option<&'a str> {
    // A hyphen may also be part of a name, as in `etcd-0`.
    let is_node = |name: &str| {
        name.starts_with(char::is_alphabetic) && name.ends_with(|c: char| c.is_ascii_digit())
    };
    let ends = links.iter().map(|link| link.split_once(['-', '>']));
    let ends: Vec<(&str, &str)> = ends.collect::<Option<_>>()?;
    let &(first, second) = ends.first()?;
    let is_shared = |node: &&str| ends.iter().all(|link| link.0 == *node || link.1 == *node);
    match Vec::from_iter([first, second].into_iter().filter(is_shared))[..] {
        [node] if is_node(node) => Some(node),
        _ => None,
    }
}

/// Formats a measured time: `1.2 s`, or `34 ms` if it is below 0.1 s.
pub fn format_time(ms: u64) -> String {
    match ms {
        0..100 => format!("{ms} ms"),
        _ => format!("{} s", format_tenths(ms)),
    }
}

fn format_tenths(ms: u64) -> String {
    let tenths = ms.saturating_add(50) / 100;
    format!("{}.{}", format_thousands(tenths / 10), tenths % 10)
}

/// Whether the real outage may have been so much shorter that one number would mislead.
pub fn is_imprecise(outage: &Outage) -> bool {
    matches!(outage.resumed, Resumed::DuringFault | Resumed::AfterRepair)
        && outage.precision_ms > UNCERTAINTY_MS_MAX.max(outage.ms / 5)
}

/// The length and end of an outage: `1.2 s`, `between 0.1 and 5.0 s`, `12.7 s, until the repair`.
pub fn outage_text(outage: &Outage) -> String {
    let length = if is_imprecise(outage) {
        let least = format_tenths(outage.ms.saturating_sub(outage.precision_ms));
        format!("between {least} and {} s", format_tenths(outage.ms))
    } else {
        format_time(outage.ms)
    };
    match outage.resumed {
        Resumed::Uninterrupted => "no outage".to_owned(),
        Resumed::AfterRepair => match &outage.repaired {
            Some(fault) => format!("{length}, until the {} ended", describe_cause(fault)),
            None => format!("{length}, until the repair"),
        },
        Resumed::Never => format!("{length} and never resumed"),
        _ => length,
    }
}

/// The outage of the worst group, if it says more than that of the whole system.
fn worse_group(impact: &Impact) -> Option<(&str, &Outage)> {
    let group = impact.worst_group.as_ref()?;
    let is_same = impact.outage.as_ref().map(outage_text) == Some(outage_text(group));
    (!is_same && group.resumed != Resumed::Uninterrupted)
        .then(|| (group.group.as_deref().unwrap_or("?"), group))
}

fn describe_outages(impact: &Impact) -> Option<String> {
    let whole = impact.outage.as_ref();
    let stopped = whole.filter(|it| it.resumed != Resumed::Uninterrupted);
    let group = worse_group(impact).map(|(name, outage)| (name, outage_text(outage)));
    match (stopped.map(outage_text), group) {
        (Some(whole), Some((name, group))) => Some(format!(
            "writes stopped for {whole} (in group {name} for {group})"
        )),
        (Some(whole), None) => Some(format!("writes stopped for {whole}")),
        (None, Some((name, group))) => Some(format!("writes to group {name} stopped for {group}")),
        (None, None) => whole.map(|_| "writes continued".to_owned()),
    }
}

/// The lost writes: `0 of 640`, or `60 of 640 (1.2 s)` with the time in which they were acknowledged. A loss
/// that reaches back to the first write has no such time.
pub fn loss_text(impact: &Impact) -> Option<String> {
    let mut text = format_thousands(impact.lost_writes?);
    if let Some(checked) = impact.checked_writes {
        text += &format!(" of {}", format_thousands(checked));
    }
    if impact.lost_all {
        text += " (all data)";
    } else if let Some(ms) = impact.lost_ms {
        text += &format!(" ({})", format_time(ms));
    }
    Some(text)
}

/// What the outage does not show: single clients that waited longer, and slow writes.
pub fn hidden_costs(impact: &Impact) -> Vec<String> {
    let mut costs = Vec::new();
    if let Some(outage) = &impact.worst_clients {
        let clients = match &outage.server {
            Some(server) => format!("the clients of {server}"),
            None => "one client".to_owned(),
        };
        let time = match outage.resumed {
            // The workload may end before a server that still takes writes is demoted.
            Resumed::Never => format!("at least {}", format_time(outage.ms)),
            _ => outage_text(outage),
        };
        costs.push(format!("{clients} waited for {time}"));
    }
    if let Some(slowdown) = impact.slowdown {
        costs.push(format!(
            "writes took {} instead of {}",
            format_time(slowdown.ms),
            format_time(slowdown.usual_ms)
        ));
    }
    costs
}

/// What the faults cost: `writes stopped for 1.2 s, 0 of 640 lost, 1 election`. It leaves out what
/// was not measured, and elections and rival leaders of which there were none.
pub fn cost(impact: &Impact) -> String {
    let if_any = |figure: Option<u64>| figure.filter(|&number| number > 0);
    let outages = describe_outages(impact);
    let lost = outages.as_ref().map_or("writes lost", |_| "lost");
    let parts = [
        outages,
        (impact.failover == Some(false)).then(|| "no failover was seen".to_owned()),
        loss_text(impact).map(|loss| format!("{loss} {lost}")),
        if_any(impact.two_leaders_ms).map(|ms| format!("two leaders for {}", format_time(ms))),
        (impact.stale_writes).map(|stale| format!("{} accepted", plural(stale, "stale write"))),
        if_any(impact.elections).map(|elections| plural(elections, "election")),
    ];
    let application = impact.application.unwrap_or_default();
    let of_application = [
        if_any(application.two_leaders_ms)
            .map(|ms| format!("two replicas worked for {}", format_time(ms))),
        if_any(application.done_twice).map(|units| format!("{} done twice", plural(units, "unit"))),
    ];
    let parts = parts
        .into_iter()
        .chain(of_application)
        .flatten()
        .chain(hidden_costs(impact));
    match Vec::from_iter(parts).join(", ") {
        cost if cost.is_empty() => format!("the effect on writes was {NOT_MEASURED}"),
        cost if impact.busy_host => format!("{cost} ({BUSY_HOST})"),
        cost => cost,
    }
}

/// An impact in one line: its [`label`], then its [`cost`].
pub fn sentence(impact: &Impact) -> String {
    format!("{}: {}", label(impact), cost(impact))
}

/// The titles of the [`figures`].
pub const FIGURES: [&str; 6] = [
    "writes stopped",
    "lost writes",
    "new leader",
    "elections",
    "two leaders",
    "stale writes",
];

/// The text of each figure, for a table with the columns [`FIGURES`].
pub fn figures(impact: &Impact) -> [String; 6] {
    let marked = |time: String| {
        if impact.busy_host {
            format!("{time} ({BUSY_HOST})")
        } else {
            time
        }
    };
    let whole = impact.outage.as_ref().map(outage_text);
    let group = worse_group(impact).map(|(name, it)| format!("group {name}: {}", outage_text(it)));
    let outage = match (whole, group) {
        (Some(whole), Some(group)) => Some(format!("{group}; all groups at once: {whole}")),
        (whole, group) => whole.or(group),
    };
    // The reader of an application's run wants to know about its leaders, not those of the servers.
    let (failover, new_leader_ms, elections, two_leaders_ms) = match impact.application {
        Some(own) => (None, own.takeover_ms, own.elections, own.two_leaders_ms),
        None => (
            impact.failover,
            impact.new_leader_ms,
            impact.elections,
            impact.two_leaders_ms,
        ),
    };
    let new_leader = match (failover, new_leader_ms) {
        (Some(false), _) => Some("no failover was seen".to_owned()),
        (_, Some(ms)) => Some(marked(format!("after {}", format_time(ms)))),
        (Some(true), None) => None,
        (None, None) => elections.map(|_| "none".to_owned()),
    };
    let two_leaders = two_leaders_ms.map(|ms| match ms {
        0 => "never".to_owned(),
        ms => marked(format_time(ms)),
    });
    [
        outage.map(marked),
        loss_text(impact),
        new_leader,
        elections.map(format_thousands),
        two_leaders,
        impact.stale_writes.map(format_thousands),
    ]
    .map(|figure| figure.unwrap_or_else(|| NOT_MEASURED.to_owned()))
}

/// The impacts by severity: harm to data, then rival leaders, then outages.
pub fn worst_first(impacts: &[Impact]) -> Vec<&Impact> {
    let mut sorted: Vec<&Impact> = impacts.iter().collect();
    sorted.sort_by_key(|it| {
        let harm = [it.lost_writes, it.stale_writes, it.two_leaders_ms];
        let outage = it.worst_outage();
        Reverse((
            harm.map(Option::unwrap_or_default),
            outage.map(|outage| outage.resumed),
            it.failover == Some(false),
            outage.map(|outage| outage.ms),
        ))
    });
    sorted
}

/// The worst impact in two parts: its [`label`] with the number of impacts, and its [`cost`].
pub fn worst(impacts: &[Impact]) -> Option<(String, String)> {
    let worst = *worst_first(impacts).first()?;
    let label = match impacts.len() {
        1 => label(worst),
        all => format!("{} (worst of {all})", label(worst)),
    };
    Some((label, cost(worst)))
}

/// The [`sentence`]s of the worst impacts, and one line for all the others.
pub fn lines(impacts: &[Impact]) -> Vec<String> {
    let sorted = worst_first(impacts);
    if sorted.len() <= LINES_MAX + 1 {
        return sorted.into_iter().map(sentence).collect();
    }
    let (worst, others) = sorted.split_at(LINES_MAX);
    let faults: usize = others.iter().map(|it| it.faults.len()).sum();
    let outages = others.iter().filter_map(|it| it.worst_outage());
    let stops = outages.filter(|it| it.resumed != Resumed::Uninterrupted);
    let mut rest = format!("and {}", plural(faults as u64, "more fault"));
    if let Some(longest) = stops.map(|it| it.ms).max() {
        rest += &format!(", with outages of up to {}", format_time(longest));
    }
    let lost = others.iter().filter_map(|it| it.lost_writes);
    match lost.fold(0, u64::saturating_add) {
        0 => {}
        lost => rest += &format!(", {} lost", plural(lost, "more write")),
    }
    worst.iter().copied().map(sentence).chain([rest]).collect()
}

/// What a headline must add to a pass, if the system did not resume writes by itself.
pub fn stoppage(impacts: &[Impact]) -> Option<&'static str> {
    let outages = impacts.iter().filter_map(Impact::worst_outage);
    let worst = outages.max_by_key(|outage| (outage.resumed, outage.repaired.is_none()))?;
    match worst.resumed {
        Resumed::AfterRepair if worst.repaired.is_some() => {
            Some("writes stopped until one of the faults ended")
        }
        Resumed::AfterRepair => Some("writes stopped until the repair"),
        Resumed::Never => Some("writes never resumed"),
        _ => None,
    }
}

/// How to get one number, if an outage without a probe is shown as a range.
pub fn precision_hint(impacts: &[Impact]) -> Option<&'static str> {
    let mut outages = (impacts.iter()).flat_map(|it| it.outage.iter().chain(&it.worst_group));
    outages.any(|it| !it.probed && is_imprecise(it)).then_some(
        "to measure an outage precisely, set `probe = true` in the cell (without a suite, `--probe`)",
    )
}

#[cfg(test)]
mod tests;
