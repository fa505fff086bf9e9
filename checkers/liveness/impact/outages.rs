//! The times without a write, and how precisely the requests that were sent measure them.

use analysis::faults::Fault;
use analysis::spans::{Spans, within};
use history::{EventRef, History, Kind, Meaning};
use rustc_hash::FxHashSet;
use verdict::words::ms;

use super::fault_set::FaultSet;
use super::figures::{Cause, Outage, Resumed};
use super::leaders::Leadership;
use super::pace::Pace;
use crate::params::{EVENT_SOURCES, SECOND, WORK_INTERVAL};
use crate::probes::{self, Probe};
use crate::removals::repair_time;
use crate::requests::{Reply, Request};
use crate::units::{Scope, Unit};

/// A shorter gap is no interruption.
const INTERRUPTION_MIN: u64 = SECOND / 10;
/// A write that is served sooner did not wait.
const PROMPT: u64 = SECOND / 4;
/// Requests arrive at random, and one pause in 160,000 is this many times as long as the mean.
const USUAL_PAUSE_FACTOR: u64 = 12;
/// A new leader may have been in office for this long before a status showed it.
const STATUS_INTERVAL: u64 = SECOND / 10;
/// Fewer pauses before the first fault do not show how often an application works.
const CALM_PAUSES_MIN: usize = 3;

/// A gap between two writes in which clients waited.
struct Interruption {
    from: u64,
    to: u64,
    /// The part in which the system is known not to have served.
    proven: (u64, u64),
    is_open: bool,
}

/// The gaps between the writes of the system, or of one group.
pub(super) struct Outages {
    group: Option<String>,
    probed: bool,
    /// When writes were served, in order.
    served: Vec<u64>,
    /// The longest pause that the rate of writes explains.
    usual: u64,
    interruptions: Vec<Interruption>,
    /// `None` for an application with a rhythm.
    pace: Option<Pace>,
}

impl Outages {
    pub(super) fn of(
        leadership: &Leadership<'_, '_>,
        unit: &Unit<'_, '_>,
        sets: &[FaultSet<'_>],
        now: u64,
    ) -> Outages {
        let history = leadership.cluster.history;
        let first_fault = sets.first().map_or(now, |set| set.from);
        let probes = &unit.probes;
        let mut services = probes::services(unit, probes);
        services.retain(|it| it.0 <= now);
        let early = &services[..services.partition_point(|it| it.0 < first_fault)];
        let mean = match early {
            [first, .., last] => (last.0 - first.0) / (early.len() as u64 - 1),
            _ => 0,
        };
        let writes = acknowledged(unit, &services);
        let faulty = sets.iter().map(|set| (set.from, set.healed)).collect();
        let pace = Some(Pace::of(writes, &faulty, is_observed(history), now));
        let gaps = Gaps {
            unit,
            waiting: (unit.requests.iter().copied())
                .filter(|it| !it.is_served() || it.end - it.start > PROMPT)
                .collect(),
            probes,
            // A healthy leader may get no write between two probes, while its followers refuse theirs.
            length_min: INTERRUPTION_MIN.max(probes::interval_ns(history).saturating_mul(2)),
            vacancies: leadership.vacancies(unit.scope),
            status_interval: history
                .header
                .params
                .get("status_interval_ms")
                .and_then(|ms| ms.as_u64())
                .map_or(STATUS_INTERVAL, |ms| ms.saturating_mul(SECOND / 1000)),
            usual: mean.saturating_mul(USUAL_PAUSE_FACTOR).max(PROMPT),
        };
        Outages {
            group: match unit.scope {
                Scope::Group(name) => Some(name.to_owned()),
                _ => None,
            },
            probed: probes.iter().any(|it| it.error.is_none()),
            usual: gaps.usual,
            interruptions: gaps.interruptions(&services, first_fault, now),
            served: services.into_iter().map(|it| it.0).collect(),
            pace,
        }
    }

    /// The gaps in the work of an observed application, which reports no request that waits. Work was due
    /// when it kept silent for much longer than before the faults. `None` if it had no such rhythm.
    pub(super) fn of_application(history: &History, first_fault: u64, now: u64) -> Option<Outages> {
        if !is_observed(history) {
            return None;
        }
        let served = Vec::from_iter(application_work(history).map(|event| event.time()));
        let early = &served[..served.partition_point(|&at| at < first_fault)];
        // Whatever it did before the run began is recorded at time zero.
        let mut pauses = Vec::from_iter(early.windows(2).map(|pair| pair[1] - pair[0]));
        pauses.retain(|&pause| pause > 0);
        let interval = match history.header.param_u64(WORK_INTERVAL) {
            Some(ms) => ms.saturating_mul(SECOND / 1000),
            None if pauses.len() >= CALM_PAUSES_MIN => pauses.into_iter().max()?,
            None => return None,
        };
        // A job that misses one turn is silent for two intervals.
        let usual = interval.saturating_add(interval / 2).saturating_add(PROMPT);
        let mut interruptions = Vec::new();
        for (index, &from) in served.iter().enumerate() {
            let next = served.get(index + 1).copied();
            let to = next.unwrap_or(now);
            if to > first_fault && to.saturating_sub(from) > usual {
                interruptions.push(Interruption {
                    from,
                    to,
                    proven: (from + interval, to),
                    is_open: next.is_none(),
                });
            }
        }
        Some(Outages {
            group: None,
            probed: false,
            served,
            usual,
            interruptions,
            pace: None,
        })
    }

    /// The same writes, if a failed attempt does not show that one was due.
    pub(super) fn without_interruptions(mut self) -> Outages {
        self.interruptions.clear();
        self
    }

    /// The longest outage that these faults, which `causes` describes, caused or prolonged. `None` if the
    /// writes show neither an outage nor continued service.
    pub(super) fn during(&self, set: &FaultSet<'_>, causes: &[Cause]) -> Option<Outage> {
        // The last write before a fault precedes it a little.
        let slack = |it: &Interruption| self.usual.min((it.to - it.from) / 2);
        // An earlier outage that ends just after these faults begin is not their cost.
        let is_ending = |it: &Interruption| {
            it.proven.0.saturating_add(PROMPT) < set.from && it.to - set.from < SECOND
        };
        let own = (self.interruptions.iter())
            .filter(|it| it.from + slack(it) < set.until && set.from < it.to && !is_ending(it));
        let mut outage = Outage {
            group: self.group.clone(),
            probed: self.probed,
            ..Outage::default()
        };
        if let Some(longest) = own.max_by_key(|it| (it.is_open, it.to - it.from)) {
            outage.ms = ms(longest.to - longest.from);
            outage.precision_ms = outage.ms - ms(longest.proven.1 - longest.proven.0);
            outage.begin_ms = Some(ms(longest.from));
            let awaited = longest.awaited_repair(set);
            outage.resumed = match awaited {
                _ if longest.is_open => Resumed::Never,
                Some(_) => Resumed::AfterRepair,
                None => Resumed::DuringFault,
            };
            if outage.resumed == Resumed::AfterRepair && longest.ends_under_fault(set) {
                outage.repaired = awaited.map(|index| causes[index].clone());
            }
            return Some(outage);
        }
        outage.ms = ms(match &self.pace {
            Some(pace) => {
                pace.longest_ordinary_pause((set.from, set.healed), set.until, self.usual)?
            }
            None => self.longest_pause_during(set)?,
        });
        outage.precision_ms = outage.ms;
        Some(outage)
    }

    /// This may overlook a long silence, unless every such silence is an interruption. Published reports have it too.
    fn longest_pause_during(&self, set: &FaultSet<'_>) -> Option<u64> {
        let first = self.served.partition_point(|&at| at < set.from);
        let end = set.healed.max(set.from.saturating_add(self.usual));
        let during = &self.served[first.saturating_sub(1)..];
        self.served.get(first).filter(|&&at| at <= end)?;
        let pauses = during.windows(2).take_while(|it| it[0] < set.healed);
        let longest = pauses.map(|it| it[1] - it[0]).max().unwrap_or(0);
        let limit = self.usual.max(SECOND).max((set.healed - set.from) / 2);
        (longest <= limit).then_some(longest)
    }
}

/// Whether the operations are those of an application that schism only observed.
pub fn is_observed(history: &History) -> bool {
    history.header.params.contains_key(EVENT_SOURCES)
}

/// The successful writes and jobs of an observed application, in order.
pub fn application_work(history: &History) -> impl Iterator<Item = EventRef<'_>> {
    let is_work = |event: &EventRef<'_>| event.meaning() == Meaning::Guarded || event.f() == "run";
    let successes = history.events().filter(|event| event.kind() == Kind::Ok);
    successes.filter(is_work)
}

/// The times of those services that changed something. The refusal of a lock that is held did not.
fn acknowledged(unit: &Unit<'_, '_>, services: &[(u64, Option<&str>)]) -> Vec<u64> {
    let requests = unit.requests.iter();
    let refusals = requests.filter(|it| it.is_served() && !it.op.is_ok());
    let refusals: FxHashSet<_> = refusals.map(|it| (it.end, it.op.node())).collect();
    let accepted = services
        .iter()
        .filter(|&service| !refusals.contains(service));
    accepted.map(|service| service.0).collect()
}

/// The writes to the resource that a lock protects. A client that is denied the lock waits to write.
pub(super) fn guarded_writes<'h>(history: &History, all: &[Request<'h>]) -> Vec<Request<'h>> {
    let meanings = history.meanings();
    if !meanings.contains(&Meaning::Guarded) {
        return Vec::new();
    }
    let writes = all.iter().filter_map(|it| {
        let has_waited = it.end.saturating_sub(it.op.start()) > PROMPT;
        let reply = match (meanings[it.op.invoke.f_id() as usize], it.op.is_ok()) {
            (Meaning::Guarded, true) => Reply::Served,
            (Meaning::Guarded | Meaning::Acquire, false) => Reply::Refused,
            // A blocking lock keeps its caller waiting instead.
            (Meaning::Acquire, true) if has_waited => Reply::Refused,
            _ => return None,
        };
        Some(Request {
            start: it.op.start(),
            reply,
            is_write: true,
            ..*it
        })
    });
    writes.collect()
}

impl Interruption {
    /// The index of the last fault whose repair the writes waited for.
    fn awaited_repair(&self, set: &FaultSet<'_>) -> Option<usize> {
        let faults = set.faults.iter().enumerate();
        let awaited = faults.filter(|(_, fault)| self.awaits_repair_of(fault));
        let (index, _) = awaited.max_by_key(|(_, fault)| repair_time(fault))?;
        Some(index)
    }

    fn awaits_repair_of(&self, fault: &Fault<'_>) -> bool {
        let repair = repair_time(fault);
        // If writes stop only shortly before the repair, the repair is what stopped them.
        let half = (repair - fault.begin_time()) / 2;
        let recent = PROMPT.min(half);
        let is_brief = repair < self.from.saturating_add(SECOND.min(half));
        !is_brief
            && fault.begin_time() < self.from.midpoint(self.to)
            && self.proven.0.saturating_add(recent) < repair
            && repair <= self.to
            && has_effect_until(fault, repair)
    }

    /// Whether writes resumed while one of the faults was still in effect.
    fn ends_under_fault(&self, set: &FaultSet<'_>) -> bool {
        set.faults.iter().any(|fault| {
            fault.begin_time() < self.to
                && self.to < repair_time(fault)
                && has_effect_until(fault, self.to)
        })
    }
}

/// Whether a fault had a lasting effect, which was not over before this time.
fn has_effect_until(fault: &Fault<'_>, time: u64) -> bool {
    let spans = fault.effect_spans();
    !fault.event().is_instant()
        && !fault.effects().is_empty()
        && spans.iter().any(|&(from, to)| from < time && time <= to)
}

/// What is known about the time between the writes of a unit.
struct Gaps<'a, 'h> {
    unit: &'a Unit<'a, 'h>,
    /// The requests that were not served promptly, in order of invocation.
    waiting: Vec<&'a Request<'h>>,
    probes: &'a [Probe<'h>],
    /// A gap that is no longer than this is no interruption, unless two probes in it failed at the server that ended it.
    length_min: u64,
    vacancies: Spans,
    status_interval: u64,
    usual: u64,
}

impl Gaps<'_, '_> {
    fn interruptions(
        &self,
        services: &[(u64, Option<&str>)],
        first_fault: u64,
        now: u64,
    ) -> Vec<Interruption> {
        let Some(first) = self.unit.requests.iter().find(|it| it.is_write) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        // A slow start is not the cost of a fault.
        let mut previous = first.start.max(first_fault);
        let mut pending: Vec<&Request<'_>> = Vec::new();
        let mut later = self.waiting.iter().copied().peekable();
        for (at, &(to, server)) in services.iter().chain([&(now, None)]).enumerate() {
            let from = std::mem::replace(&mut previous, to);
            let length = to.saturating_sub(from);
            if length <= INTERRUPTION_MIN
                || length <= self.length_min && self.failed_probes(server, from, to) < 2
            {
                continue;
            }
            let is_open = at == services.len();
            pending.extend(std::iter::from_fn(|| {
                later.next_if(|it| it.op.start() < to)
            }));
            pending.retain(|it| it.end > from);
            let Some(proven) = self.proven_part((from, to), server, &pending) else {
                continue;
            };
            // The last requests of a run may be pending only because it ended, and a lock is refused
            // between any two writes of its holder.
            let is_proven =
                !is_open && self.unit.targets_system && proven.1 - proven.0 > INTERRUPTION_MIN;
            let is_interruption = is_proven || to - proven.0 > self.usual.max(SECOND);
            found.extend(is_interruption.then_some(Interruption {
                from,
                to,
                proven,
                is_open,
            }));
        }
        found
    }

    fn failed_probes(&self, server: Option<&str>, from: u64, to: u64) -> usize {
        let later = &self.probes[self.probes.partition_point(|it| it.start < from)..];
        let within = later.iter().take_while(|it| it.start < to);
        let failed = within.filter(|it| it.error.is_some() && server == Some(it.server));
        failed.count()
    }

    /// The time from the first request that waited in a gap to the last sign that `server`, which ended
    /// the gap, did not serve yet. A request that hangs is such a sign only when it is sent. `None` if no
    /// request waited.
    fn proven_part(
        &self,
        (from, to): (u64, u64),
        server: Option<&str>,
        pending: &[&Request<'_>],
    ) -> Option<(u64, u64)> {
        let probes = &self.probes[self.probes.partition_point(|it| it.start < from)..];
        let probes = probes.iter().take_while(|it| it.start < to);
        let probes = probes.filter(|it| it.error.is_some() || it.end >= to);
        let sent = pending.iter().map(|it| it.start);
        let first = sent.chain(probes.clone().map(|it| it.start)).min()?;
        let first = first.clamp(from, to);
        let requests = pending.iter().filter(|it| match it.op.node().zip(server) {
            Some((own, server)) => own == server,
            None => it.reply == Reply::Refused,
        });
        let probes = probes.filter(|it| server.is_none_or(|server| server == it.server));
        let vacancies = within(&self.vacancies, from, to);
        let signs = (requests.map(|it| it.start))
            .chain(probes.map(|it| it.start))
            .chain(vacancies.map(|it| it.1.saturating_sub(self.status_interval)));
        Some((first, signs.max().unwrap_or(first).clamp(first, to)))
    }
}
