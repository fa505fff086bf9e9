//! The times without a write, and how precisely the requests that were sent measure them.

use analysis::spans::{Spans, within};
use history::{History, Meaning};
use verdict::words::ms;

use super::leaders::Leadership;
use super::{FaultSet, Outage, Resumed};
use crate::params::SECOND;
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
}

impl Outages {
    pub(super) fn of(
        leadership: &Leadership<'_, '_>,
        unit: &Unit<'_, '_>,
        first_fault: u64,
        now: u64,
    ) -> Outages {
        let probes = &unit.probes;
        let mut services = probes::services(unit, probes);
        services.retain(|it| it.0 <= now);
        let early = &services[..services.partition_point(|it| it.0 < first_fault)];
        let mean = match early {
            [first, .., last] => (last.0 - first.0) / (early.len() as u64 - 1),
            _ => 0,
        };
        let gaps = Gaps {
            unit,
            waiting: (unit.requests.iter().copied())
                .filter(|it| !it.is_served() || it.end - it.start > PROMPT)
                .collect(),
            probes,
            vacancies: leadership.vacancies(unit.scope),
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
        }
    }

    /// The longest outage that these faults caused or prolonged; `None` if no write was sent under them.
    pub(super) fn during(&self, set: &FaultSet<'_>) -> Option<Outage> {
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
            outage.resumed = longest.resumption(set);
            return Some(outage);
        }
        let first = self.served.partition_point(|&at| at < set.from);
        let end = set.healed.max(set.from.saturating_add(self.usual));
        let during = &self.served[first.saturating_sub(1)..];
        self.served.get(first).filter(|&&at| at <= end)?;
        let pauses = during.windows(2).take_while(|it| it[0] < set.healed);
        let longest = pauses.map(|it| it[1] - it[0]).max().unwrap_or(0);
        // Clients that were idle for most of the fault would not have noticed an outage.
        if longest > self.usual.max(SECOND).max((set.healed - set.from) / 2) {
            return None;
        }
        outage.ms = ms(longest);
        outage.precision_ms = outage.ms;
        Some(outage)
    }
}

/// The writes to the resource that a lock protects. A client that is denied the lock waits to write.
pub(super) fn guarded_writes<'h>(history: &History, all: &[Request<'h>]) -> Vec<Request<'h>> {
    let meanings = history.meanings();
    if !meanings.contains(&Meaning::Guarded) {
        return Vec::new();
    }
    let writes = all.iter().filter_map(|it| {
        let reply = match (meanings[it.op.invoke.f_id() as usize], it.op.is_ok()) {
            (Meaning::Guarded, true) => Reply::Served,
            (Meaning::Guarded | Meaning::Acquire, false) => Reply::Refused,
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
    fn resumption(&self, set: &FaultSet<'_>) -> Resumed {
        let mut causes = set.faults.iter().filter(|it| {
            it.begin_time() < self.from.midpoint(self.to)
                && !it.event().is_instant()
                && !it.effects().is_empty()
        });
        // If writes stop only shortly before the repair, the repair is what stopped them.
        let awaits_repair = causes.any(|fault| {
            let repair = repair_time(fault);
            let recent = PROMPT.min((repair - fault.begin_time()) / 2);
            self.proven.0.saturating_add(recent) < repair && repair <= self.to
        });
        match (self.is_open, awaits_repair) {
            (true, _) => Resumed::Never,
            (false, true) => Resumed::AfterRepair,
            (false, false) => Resumed::DuringFault,
        }
    }
}

/// What is known about the time between the writes of a unit.
struct Gaps<'a, 'h> {
    unit: &'a Unit<'a, 'h>,
    /// The requests that were not served promptly, in order of invocation.
    waiting: Vec<&'a Request<'h>>,
    probes: &'a [Probe<'h>],
    vacancies: Spans,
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
            if to.saturating_sub(from) <= INTERRUPTION_MIN {
                continue;
            }
            pending.extend(std::iter::from_fn(|| {
                later.next_if(|it| it.op.start() < to)
            }));
            pending.retain(|it| it.end > from);
            let Some(proven) = self.proven_part((from, to), server, &pending) else {
                continue;
            };
            let is_open = at == services.len();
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
            .chain(vacancies.map(|it| it.1.saturating_sub(STATUS_INTERVAL)));
        Some((first, signs.max().unwrap_or(first).clamp(first, to)))
    }
}
