//! `availability`: writes complete while a majority of servers is connected.
//!
//! A violation needs writes that a healthy majority could have served. [`phases`] determines who
//! could have served them, [`demand`] when clients sent them, and [`gaps`] how long they went
//! unserved.

mod demand;
mod gaps;
mod phases;
mod topology;
mod writes;

use history::{EventRef, History, Outcome};
use serde_json::Value;

use self::gaps::{Gap, Gaps};
use self::topology::Topology;
use self::writes::{Writes, are_writes};
use crate::actors;
use crate::faults::{Fault, Spans, complement, faults, join, majority, outages, within};
use crate::host::{self, Host};
use crate::leaders::{Leaders, View, views};
use crate::membership::Membership;
use crate::params::{Param, Takes};
use crate::words::{self, Story};
use crate::{
    Budget, Checked, Checker, Count, Counterexample, Declaration, Evidence, Example, Functions,
    Law, Metric, Reason, Scope,
};

/// The header parameter with the system's longest election timeout.
pub(crate) const ELECTION_TIMEOUT: &str = "election_timeout_ms";
const OP_TIMEOUT: &str = "op_timeout_ms";
const MAJORITY_CONNECTED: &str = "majority_connected_ms";

/// Writes go on while a majority is connected.
pub struct Availability;

impl Checker for Availability {
    fn name(&self) -> &'static str {
        "availability"
    }

    fn promise(&self) -> &'static str {
        "While a majority of servers is connected and clients send it writes, no period without a \
         completed write is longer than the bound."
    }

    fn method(&self) -> &'static str {
        "Measures the gaps between writes that succeeded or that the service decided against (a \
         lock that is held, a cas that did not match). In `lock` and `leader`, writes to the \
         protected resource are ignored. Time counts only while a running client with a clear \
         link has a write pending at the leader, while its writes fail there at least three times \
         in a row, or while writes fail and no leader has a quorum. A client that chooses its own \
         server gets one more attempt per server. If the leader is unknown, refusals count once \
         every healthy server has refused. Timeouts do not count if they are shorter than 100 ms \
         or four median write latencies, or if the quorum needs slow or lossy links. Time without \
         a connected majority (faults with `majority: false`), host stalls and time after the \
         workload stopped are excluded. A bound that you set applies as given. The default bound \
         of a run (lease plus election timeout, or two election timeouts) restarts whenever a \
         server fault starts or ends, and grows by one election timeout for a lost leader and for \
         each new term, by three at most. It is suspended while the quorum needs slow or lossy \
         links, and during elections without a fully connected majority. It is also suspended \
         while the leader or a server that the quorum needs is degraded (a disk fault, a rolling \
         restart): set a bound to check those periods. Majorities follow membership changes, and \
         never include a server whose data was damaged. The leaderless gap is \
         the longest time in which a majority of the observed nodes cannot have named one leader. \
         O(n log n). Source: Cloudflare, A Byzantine failure in the real world (2020)."
    }

    fn params(&self) -> &'static [Param] {
        &[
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
                name: "leaderless_bound_ms",
                takes: Takes::Ms,
                default: "counted, not checked",
                about: "bound on the leaderless gap",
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
            actors::THREADS,
            actors::CLIENTS,
        ]
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(
            Declaration::reading(Functions::ByMeaning)
                .in_scope(Scope::Configured)
                .optional(),
        )
    }

    fn counts(&self) -> &'static [Metric] {
        const {
            &[
                Metric::number(
                    "writes_ok",
                    "writes that succeeded or failed their precondition",
                ),
                Metric::number("writes_tried", "writes invoked"),
                Metric::ms(
                    "longest_gap",
                    "longest time in which a connected majority was sent writes and served none",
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
            ]
        }
    }

    fn evidence(&self) -> &'static [Evidence] {
        const { &[Evidence::of(&["writes_ok"], 1)] }
    }

    fn example(&self) -> Example {
        Example {
            history: "param bound_ms 500
                0-100 A write x 1 -> 1
                100-600 A write x 2 -> 2",
            change: ("600", "601"),
        }
    }

    fn laws(&self) -> &'static [Law] {
        &[]
    }

    fn check(&self, history: &History, _budget: &Budget) -> Checked {
        match Analysis::of(history) {
            Some(analysis) => host::check(history, |host| analysis.check(host)),
            None => Checked::unknown(Reason::NotApplicable("nothing was written".to_owned())),
        }
    }

    fn violations(&self, history: &History, _budget: &Budget) -> Vec<Counterexample> {
        let host = host::excusing(history);
        Analysis::of(history).map_or_else(Vec::new, |analysis| {
            let (gap, leaderless) = analysis.measure(&host);
            analysis.violations(gap, leaderless)
        })
    }
}

/// The part of the check that does not depend on how host stalls are treated.
struct Analysis<'h> {
    history: &'h History,
    writes: Writes<'h>,
    gaps: Gaps,
    /// The leaderless periods of all groups, which may overlap.
    leaderless: Vec<(u64, u64)>,
    leaderless_bound: Option<u64>,
    /// Time before the first write, after the last one, or without a majority.
    excluded: Spans,
}

impl<'h> Analysis<'h> {
    /// `None` if no write was invoked.
    fn of(history: &'h History) -> Option<Analysis<'h>> {
        let writes = Writes::of(history);
        let first = writes.asked.first()?.time();
        let (faults, leaders) = (faults(history), Leaders::per_group(history));
        let mut excluded = match connected_by_header(history) {
            Some(spans) => complement(&spans),
            None => without_majority(&faults),
        };
        let topologies = Topology::timeline(&faults, &Membership::of(history));
        let ends = topologies
            .iter()
            .skip(1)
            .map(|next| next.0)
            .chain([u64::MAX]);
        for ((from, topology), to) in topologies.iter().zip(ends) {
            excluded.extend(topology.needs_damaged_members().then_some((*from, to)));
        }
        excluded.extend([(0, first), (writes.last, u64::MAX)]);
        Some(Analysis {
            history,
            gaps: Gaps::of(history, &writes, &faults, &topologies, &leaders),
            writes,
            leaderless: leaders
                .into_iter()
                .flat_map(|group| group.leaderless)
                .collect(),
            leaderless_bound: history.header.param_ms("leaderless_bound_ms"),
            excluded,
        })
    }

    /// The worst gap between writes, and the longest time without a leader.
    fn measure(&self, host: &Host) -> (Gap, Gap) {
        let mut excluded = host.breaks();
        excluded.extend(&self.excluded);
        let checked = complement(&join(excluded));
        let leaderless = self
            .leaderless
            .iter()
            .flat_map(|&(from, to)| within(&checked, from, to))
            .map(|(from, to)| Gap::new(from, to, host))
            .fold(Gap::default(), Gap::longer);
        (self.gaps.worst(&checked, &self.writes, host), leaderless)
    }

    fn violations(&self, gap: Gap, leaderless: Gap) -> Vec<Counterexample> {
        let exceeded = self.gaps.bound(gap).filter(|&bound| gap.length > bound);
        let outage = exceeded.map(|bound| explain_gap(self.history, &self.writes, gap, bound));
        let exceeded = self
            .leaderless_bound
            .filter(|&bound| leaderless.length > bound);
        let no_leader = exceeded.map(|bound| explain_leaderless(self.history, leaderless, bound));
        outage.into_iter().chain(no_leader).collect()
    }

    fn check(&self, host: &Host) -> Checked {
        let (history, writes) = (self.history, &self.writes);
        let (gap, leaderless) = self.measure(host);
        let bound = self.gaps.bound(gap);
        let result = match self.violations(gap, leaderless).into_iter().next() {
            Some(violation) => Checked::invalid(violation),
            None if bound.or(self.leaderless_bound).is_some() => Checked::valid(),
            None => Checked::unknown(Reason::NotApplicable(
                "there is no bound: declare `election-timeout` in system.toml, or set `availability_bound_ms`".to_owned(),
            )),
        };
        let requests = Requests::of(history, gap);
        let result = result
            .count("writes_ok", writes.served.len() as u64)
            .count("writes_tried", writes.tried)
            .with(Count::ms("longest_gap", words::ms(gap.length)));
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
                words::ms(leaderless.length),
            ));
        writes.count_percent(result)
    }
}

/// When no majority was connected. A fault that lost the majority only because a second fault
/// started does not excuse more than the second one's duration. One that degrades servers may move
/// from one to the next, and so lose the majority by itself at any time.
fn without_majority(faults: &[Fault<'_>]) -> Spans {
    let (mut causes, others): (Vec<Fault<'_>>, Vec<Fault<'_>>) = faults
        .iter()
        .partition(|fault| majority(fault.begin.value()) == Some(false));
    let known = outages(&causes);
    let is_alone = |fault: &Fault<'_>| {
        within(&known, fault.begin_time(), fault.end_time())
            .next()
            .is_none()
    };
    causes.extend(
        others
            .into_iter()
            .filter(|fault| fault.degrades() || is_alone(fault)),
    );
    outages(&causes)
}

/// What the header says of when a majority was connected.
fn connected_by_header(history: &History) -> Option<Spans> {
    let list = history.header.params.get(MAJORITY_CONNECTED)?.as_array()?;
    let ns = |value: &Value| value.as_u64().map(|ms| ms.saturating_mul(1_000_000));
    let spans = list.iter().filter_map(|pair| {
        let pair = pair.as_array()?;
        Some((ns(pair.first()?)?, ns(pair.get(1)?)?))
    });
    Some(join(spans.filter(|(from, to)| from < to).collect()))
}

/// What became of the requests that were begun in a gap.
#[derive(Default)]
struct Requests {
    refused: u64,
    queued: u64,
    reads: u64,
    unanswered: u64,
}

impl Requests {
    fn of(history: &History, gap: Gap) -> Requests {
        let mut requests = Requests::default();
        let are_writes = are_writes(history);
        for op in history.ops() {
            if op.start() < gap.from || op.start() >= gap.to {
                continue;
            }
            let answered = op.completion.map(EventRef::time);
            match (op.outcome(), answered) {
                (Outcome::Info, _) | (_, None) => requests.unanswered += 1,
                (Outcome::Ok, Some(at)) if at >= gap.to => requests.queued += 1,
                (Outcome::Ok, Some(_)) if !are_writes[op.invoke.f_id() as usize] => {
                    requests.reads += 1
                }
                (Outcome::Ok, Some(_)) => {}
                (Outcome::Fail, Some(_)) => requests.refused += 1,
            }
        }
        requests
    }
}

fn explain_gap(history: &History, writes: &Writes<'_>, gap: Gap, bound: u64) -> Counterexample {
    let mut story = Story::default();
    let after = writes
        .served
        .partition_point(|event| event.time() <= gap.from);
    let before = after.checked_sub(1).map(|at| writes.served[at]);
    let mut range = 0..history.len();
    if let Some(event) = before {
        story.add(event, "the last write before the gap completes");
        range.start = event.index();
    }
    if let Some(&event) = writes.served.get(after) {
        story.add(event, "the first write after the gap completes");
        range.end = event.index();
    }
    let next = writes
        .asked
        .partition_point(|asked| asked.time() < gap.from);
    let tried = writes.asked.get(next).or(writes.asked.last());
    if let Some(&asked) = tried.filter(|asked| asked.time() <= gap.to) {
        story.add(
            asked,
            format!("{} invokes {}", words::who(asked), asked.f()),
        );
    }
    story.add_faults(history, range);
    story.finish(format!(
        "No write completed for {} while a majority of servers was connected (bound {})",
        words::span(gap.length),
        words::span(bound)
    ))
}

fn explain_leaderless(history: &History, gap: Gap, bound: u64) -> Counterexample {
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
    story.finish(format!(
        "No leader known to a majority for {} (bound {})",
        words::span(gap.length),
        words::span(bound)
    ))
}

#[cfg(test)]
mod tests;
