//! What faults did to writes and leaders. Unlike the account, this excuses nothing.
//!
//! `checkers::impact` adds the lost and stale writes, and combines the workloads of a run.

mod clients;
mod fault_set;
mod figures;
mod leaders;
mod lost;
mod outages;
mod pace;

use analysis::groups::GroupNames;
use analysis::host::runnable::RunnableTime;
use analysis::host_problems::workload_end_time;
use analysis::spans::covered_ns;
use history::{History, Meaning};
use verdict::words::ms;

use self::clients::Clients;
use self::fault_set::{FaultSet, fault_sets};
pub use self::figures::{ApplicationImpact, Cause, Impact, Outage, Resumed, Slowdown};
use self::leaders::Leadership;
use self::outages::Outages;
pub use self::outages::{application_work, is_observed};
use crate::cluster::Cluster;
use crate::params::SECOND;
use crate::requests::Requests;
use crate::timeline::Timeline;
use crate::units::{Scope, Unit};
use crate::window::Window;
use crate::writes::WriteClassifier;

/// A host that held the nodes up for longer than this may have changed a figure.
const HOST_DELAY_MAX: u64 = SECOND / 10;
/// A delay of up to this share of a time is within the usual spread between two runs.
const HOST_DELAY_PERCENT_MAX: u64 = 5;

/// For how long the host held the nodes up between two times.
fn host_delay_ns(host: &RunnableTime, from: u64, to: u64) -> u64 {
    to - from - covered_ns(&host.prompt, from, to)
}

/// Marks an impact if the host took a noticeable share of its outage, or of the time from `from` to `to`.
fn note_host_delay(impact: &mut Impact, host: &RunnableTime, from: u64, to: u64) {
    let is_noticeable = |from: u64, to: u64| {
        let harmless_ns = HOST_DELAY_MAX.max((to - from) / 100 * HOST_DELAY_PERCENT_MAX);
        host_delay_ns(host, from, to) > harmless_ns
    };
    impact.busy_host = is_noticeable(from, to);
    if let Some(outage) = impact.worst_outage()
        && let Some(begin_ms) = outage.begin_ms
    {
        let [begin, end] = [begin_ms, begin_ms + outage.ms].map(|at| at.saturating_mul(1_000_000));
        let delay_ns = host_delay_ns(host, begin, end);
        impact.busy_host |= is_noticeable(begin, end);
        impact.host_delay_ms = (delay_ns > 0).then(|| ms(delay_ns));
    }
}

/// When the workload stopped. An application does not stop then, and may resume only afterwards.
fn end_of_writes(history: &History) -> u64 {
    let window = Window::of(history).map(|it| it.until_ns);
    let stopped = window.or_else(|| workload_end_time(history));
    let stopped = stopped.unwrap_or(history.end());
    if !is_observed(history) {
        return stopped;
    }
    let ends = history.ops().filter_map(|op| op.end());
    ends.fold(stopped, u64::max)
}

/// Whether a workload sent any write, to the system or to the resource that a lock protects.
pub fn has_writes(history: &History) -> bool {
    let functions = WriteClassifier::of(history);
    let mut ops = history.ops();
    ops.any(|op| functions.is_write(&op) || op.invoke.meaning() == Meaning::Guarded)
}

/// Turns "writes continued" into "not measured", because some of the writes were not seen to continue.
pub fn withdraw_continued_service(impact: &mut Impact) {
    for outage in [&mut impact.outage, &mut impact.worst_group] {
        outage.take_if(|it| it.resumed == Resumed::Uninterrupted);
    }
}

/// The impact of each set of overlapping faults on one workload, without lost and stale writes.
pub fn measure(history: &History) -> Vec<Impact> {
    measure_without(history, &[])
}

/// Like [`measure`], as if the writes had been refused whose replies are the events `lost`. Those
/// indices must be sorted.
pub fn measure_without<'h>(history: &'h History, lost: &[usize]) -> Vec<Impact> {
    let sets = fault_sets(history);
    let Some(first) = sets.first() else {
        return Vec::new();
    };
    let now = end_of_writes(history);
    let cluster = Cluster::of(history);
    let timelines = Timeline::of_groups(&cluster);
    let mut requests = Requests::of(history, &Timeline::combined(&timelines), first.from, now);
    let losses = lost::LostWrites::refuse(&mut requests.all, lost);
    // A follower without a leader can still answer "empty" or "mismatch", which writes nothing, and
    // a client may deliver a message whose removal failed.
    let attempts = requests.all.iter().filter(|it| {
        !it.is_served()
            || it.op.is_ok() && it.op.f() != "dequeue"
            || it.op.invoke.meaning() == Meaning::Acquire
    });
    let writes = Unit::of_writes("write", Scope::Anywhere, attempts);
    let names = GroupNames::of(history);
    let leadership = Leadership::of(&cluster, &timelines, &writes, &names);
    let outages = |unit: &Unit<'_, 'h>| {
        let mut probed = unit.with_probes(history);
        if let Some(probed) = &mut probed {
            losses.fail_probes(&mut probed.probes);
        }
        Outages::of(&leadership, probed.as_ref().unwrap_or(unit), &sets, now)
    };
    let of_system = outages(&writes);
    let guarded = outages::guarded_writes(history, &requests.all);
    let mut guarded = Unit::of_writes("write", Scope::Anywhere, &guarded);
    guarded.targets_system = false;
    // Without a rhythm before the faults, a pause between two scheduled jobs would look like an outage.
    let is_steady = guarded
        .service_times()
        .get(2)
        .is_some_and(|&at| at < first.from);
    let of_guarded = || Outages::of(&leadership, &guarded, &sets, now);
    let of_resource = if is_steady {
        Some(of_guarded())
    } else if !guarded.requests.is_empty() {
        Some(of_guarded().without_interruptions())
    } else {
        None
    };
    let groups = names.names.iter().filter(|_| names.names.len() > 1);
    let of_groups = Vec::from_iter(groups.map(|&name| {
        let own = writes.requests.iter().copied();
        let own = own.filter(|it| names.group_of(it.op) == Some(name));
        outages(&Unit::of_writes("write", Scope::Group(name), own))
    }));
    let clients = Clients::of(&requests.all, &writes, first.from, outages);
    let of_application = Outages::of_application(history, first.from, now);
    let host = RunnableTime::of(history);
    let measure_set = |set: &FaultSet<'_>| {
        let mut impact = leadership.during(set);
        impact.begin_ms = ms(set.from);
        impact.end_ms = (set.healed < u64::MAX).then(|| ms(set.healed));
        let causes = &impact.faults;
        let at_resource = of_resource.as_ref().and_then(|it| it.during(set, causes));
        // A lock that works does not show that the writes which it protects continued.
        let is_resource_unseen = of_resource.is_some() && at_resource.is_none();
        let overall = at_resource.into_iter().chain(of_system.during(set, causes));
        let in_groups = of_groups.iter().filter_map(|it| it.during(set, causes));
        impact.outage = overall.max_by_key(|it| (it.resumed != Resumed::Uninterrupted, it.ms));
        impact.worst_group = in_groups.max_by_key(|it| (it.resumed, it.ms));
        if is_resource_unseen || impact.outage.is_none() {
            withdraw_continued_service(&mut impact);
        }
        if let Some(outages) = &of_application {
            impact.outage = outages.during(set, &impact.faults);
        } else {
            impact.worst_clients = clients.worst_outage(set, &impact);
            impact.slowdown = clients.slowdown(set);
        }
        let outage_ms = impact.worst_outage().map_or(0, |it| it.ms);
        let resumed = set.from.saturating_add(outage_ms.saturating_mul(1_000_000));
        let to = set.healed.min(now).max(resumed);
        note_host_delay(&mut impact, &host, set.from, to);
        impact
    };
    sets.iter().map(measure_set).collect()
}
