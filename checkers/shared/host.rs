//! Reads host problems from a history and excludes the affected time from real-time bounds.
//!
//! A stalled harness sends no requests and CPU-starved servers send no responses, so a correct
//! system can appear unavailable. Observers record these problems as `host` events, with `from_ns`,
//! `until_ns` and `why`:
//!
//! | `why` | cause | effect |
//! |---|---|---|
//! | `stopped` | the harness, or the agent of `node`, stalled | the time is excluded; bounds restart after a long stall |
//! | `suspended` | the host slept for `suspended_ns`, which the run's clock did not count | the same, and no lease is certain to have lasted |
//! | `starved` | runnable processes on `node` waited for a CPU | bounds restart; a gap that spans it is `unknown` |
//! | `waited` | the same, less often: for `waited_ns` in total | a gap that would be short enough without it is `unknown` |
//! | `disk-full` | the servers' data disk was full | no bound applies from then on |
//! | `out-of-memory` | the kernel killed processes | the same, if one belonged to the system under test |
//!
//! The `until_ns` of the `asked` event is when the workload stopped; no bound is checked after it.
//! Host problems do not excuse violations of safety properties, such as early lease expiry or lost
//! writes.

use std::collections::BTreeMap;

use history::{EventRef, History, MemberRead, ValueRef};

use crate::shared::exits::unexplained;
use crate::shared::host_problems::{troubles, workload_end};
use crate::shared::spans::{Spans, covered, join};
use crate::{Checked, Counterexample, Reason, Verdict, words};

/// From this length on a pause may cost a leader its place, so that a service needs time after it.
const LONG: u64 = 300_000_000;
/// Somebody who stood still for so long at a stretch was stopped. Shorter pauses may as well be
/// those of one who gets too little processor, and runs in between.
const STANDSTILL: u64 = 1_000_000_000;
/// For how long after such trouble elections may be its consequence.
pub(crate) const AFTERMATH: u64 = 3_000_000_000;

/// An exit may be recorded so much later than it is known what the kernel did.
const TOLD_WITHIN: u64 = 1_000_000_000;

/// What a check with a bound in real time has to know of the machine.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// When the machine was in the way, so that bounds begin anew afterwards; sorted and disjoint.
    pub(crate) troubles: Spans,
    /// Time that does not count, sorted and disjoint.
    out: Spans,
    /// When the harness or an agent did not run; sorted and disjoint.
    stalls: Spans,
    /// In order of their start.
    waits: Vec<Wait>,
    /// When the harness stopped asking.
    end: Option<u64>,
}

/// A period in which the programs of a node sometimes waited for a CPU.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Wait {
    from: u64,
    until: u64,
    waited: u64,
    node: String,
}

impl Wait {
    /// How much of the waiting may have fallen into this stretch.
    fn within(&self, from: u64, to: u64) -> u64 {
        let overlap = self.until.min(to).saturating_sub(self.from.max(from));
        self.waited.min(overlap)
    }
}

impl Host {
    /// What bounds may not span: the troubles, and what came after the harness stopped asking.
    pub(crate) fn breaks(&self) -> Spans {
        let after = self.end.map(|end| (end, u64::MAX));
        join(self.troubles.iter().copied().chain(after).collect())
    }

    /// The time that does not count.
    pub(crate) fn out(&self) -> &Spans {
        &self.out
    }

    /// How much of this stretch counts, in nanoseconds.
    pub(crate) fn counted(&self, from: u64, to: u64) -> u64 {
        to.saturating_sub(from) - self.uncounted(from, to)
    }

    /// How much of this stretch follows the last trouble in it and counts, in nanoseconds. Unlike
    /// [`Host::counted`], it includes time after the workload's time limit.
    pub(crate) fn undisturbed(&self, from: u64, to: u64) -> u64 {
        let earlier = self.troubles.iter().filter(|span| span.0 < to);
        let from = earlier.map(|span| span.1).fold(from, u64::max).min(to);
        let end = self.end.unwrap_or(u64::MAX).clamp(from, to);
        self.counted(from, end) + (to - end).saturating_sub(self.waited(end, to))
    }

    /// For how much of this stretch the slowest node ran, outside troubles and their aftermath. It
    /// suits a server that answers promptly: the delays of other nodes do not add to its own.
    pub(crate) fn running(&self, from: u64, to: u64) -> u64 {
        let troubles = self.troubles.iter();
        let troubles = troubles.map(|&(from, to)| (from, to.saturating_add(AFTERMATH)));
        let out = join(troubles.chain(self.stalls.iter().copied()).collect());
        let mut by_node: BTreeMap<&str, u64> = BTreeMap::new();
        for wait in &self.waits {
            let total = by_node.entry(&wait.node).or_default();
            *total = total.saturating_add(wait.within(from, to));
        }
        let lost = covered(&out, from, to).saturating_add(by_node.into_values().max().unwrap_or(0));
        to.saturating_sub(from).saturating_sub(lost)
    }

    /// How much of this stretch does not count.
    pub(crate) fn uncounted(&self, from: u64, to: u64) -> u64 {
        let to = to.max(from);
        let waited = self.waited(from, to);
        covered(&self.out, from, to)
            .saturating_add(waited)
            .min(to - from)
    }

    /// How long one may have waited for the other in this stretch, if each waited for a processor.
    fn waited(&self, from: u64, to: u64) -> u64 {
        let begun = self.waits.partition_point(|wait| wait.from < to);
        let waits = self.waits[..begun].iter().map(|wait| wait.within(from, to));
        waits.fold(0, u64::saturating_add)
    }

    /// Whether an election seen at this time may be a consequence of trouble.
    pub(crate) fn may_elect(&self, time: u64) -> bool {
        let begun = self.troubles.partition_point(|span| span.0 <= time);
        let last = begun.checked_sub(1).map(|at| self.troubles[at].1);
        last.is_some_and(|until| time <= until.saturating_add(AFTERMATH))
    }
}

/// Checks bounds in real time, and says `unknown` where the machine may explain what was seen.
///
/// The check is made with all excuses first: what is a violation even then is one. If it is none,
/// it is made again with only that left out in which nothing ran at all. If that finds a violation,
/// nobody can say whose fault it is.
pub(crate) fn check(history: &History, check: impl Fn(&Host) -> Checked) -> Checked {
    let seen = HostTimeline::of(history);
    let excused = check(&seen.excusing());
    if excused.verdict != Verdict::Valid || seen.is_quiet() {
        return excused;
    }
    let strict = check(&seen.counting());
    match &strict.counterexample {
        Some(told) if strict.verdict == Verdict::Invalid => Checked {
            verdict: Verdict::Unknown(Reason::Host(format!(
                "{}; but {}",
                told.summary,
                seen.describe()
            ))),
            counterexample: None,
            ..strict
        },
        _ => excused,
    }
}

/// The host with every excuse applied: a bound that is exceeded even then is violated.
pub(crate) fn excusing(history: &History) -> Host {
    HostTimeline::of(history).excusing()
}

/// Host trouble with the elections that may follow it, and the time after the workload stopped.
pub(crate) fn disturbed(history: &History) -> Spans {
    let host = excusing(history);
    let troubles = host.troubles.iter();
    let extended = troubles.map(|&(from, to)| (from, to.saturating_add(AFTERMATH)));
    join(extended.chain(host.out).collect())
}

/// Why the machine may have ended this program, if it may have.
pub(crate) fn why_ended(history: &History, exit: EventRef<'_>) -> Option<&'static str> {
    let killed = exit.value().get("how").and_then(ValueRef::as_str) == Some("signal 9");
    let troubles = troubles(history).filter(|trouble| trouble.from <= exit.time());
    troubles
        .filter(|trouble| match trouble.why {
            "disk-full" => true,
            "out-of-memory" => killed && exit.time() <= trouble.until + TOLD_WITHIN,
            _ => false,
        })
        .map(|trouble| match trouble.why {
            "disk-full" => "the disk was full",
            _ => "the kernel killed a process because the host ran out of memory",
        })
        .next()
}

/// A result that rests on what servers do when their disk is full says nothing about them.
pub(crate) fn unless_disk_was_full(history: &History, checked: Checked) -> Checked {
    let was_full = || troubles(history).any(|trouble| trouble.why == "disk-full");
    match &checked.counterexample {
        Some(told) if checked.verdict == Verdict::Invalid && was_full() => Checked {
            verdict: Verdict::Unknown(Reason::Host(format!(
                "{}; but the disk was full",
                told.summary
            ))),
            counterexample: None,
            ..checked
        },
        _ => checked,
    }
}

/// Nodes that a host problem kept from running after the workload may not have caught up. Their
/// final reads count only if the nodes then ran undisturbed for [`AFTERMATH`], and for at least four
/// fifths of the time since the workload stopped.
pub(crate) fn unless_nodes_lagged(history: &History, checked: Checked) -> Checked {
    let end = workload_end(history).unwrap_or(0);
    let may_lag = |told: &Counterexample| {
        let shown = told.rows.iter().map(|row| history.event(row.event));
        let reads = shown.filter(|event| matches!(event.f(), "final-read" | "read"));
        let invoked = reads.map(|read| read.partner().unwrap_or(read).time().min(read.time()));
        let read_ns = invoked.min().unwrap_or(0);
        let needed_ns = AFTERMATH.max(read_ns.saturating_sub(end) / 5 * 4);
        // A departing member is read while the workload runs.
        let is_departing = read_ns < end && !MemberRead::all(history).is_empty();
        let mut late = troubles(history).filter(|trouble| trouble.until >= end && !is_departing);
        late.any(|trouble| match trouble.why {
            "waited" => false,
            "stopped" | "suspended" | "starved" => {
                read_ns.saturating_sub(trouble.until) < needed_ns
            }
            _ => true,
        })
    };
    match &checked.counterexample {
        Some(told) if checked.verdict == Verdict::Invalid && may_lag(told) => Checked {
            verdict: Verdict::Unknown(Reason::Host(format!(
                "{}; but a recent host problem may have kept nodes from catching up",
                told.summary
            ))),
            counterexample: None,
            ..checked
        },
        _ => checked,
    }
}

/// All host problems in a history, by kind.
#[derive(Default)]
struct HostTimeline {
    stopped: Spans,
    /// Those of them in which nothing ran at all.
    standstills: Spans,
    /// Those after which a service needs time.
    shaken: Spans,
    starved: Spans,
    waits: Vec<Wait>,
    /// Since when the system is not what it was, and why.
    broken: Option<(u64, &'static str)>,
    end: Option<u64>,
}

impl HostTimeline {
    fn of(history: &History) -> HostTimeline {
        let mut seen = HostTimeline::default();
        let mut out_of_memory = false;
        for trouble in troubles(history) {
            match trouble.why {
                "starved" => seen.starved.push(trouble.span()),
                "waited" => seen.waits.push(Wait {
                    from: trouble.from,
                    until: trouble.until,
                    waited: trouble.waited,
                    node: trouble.node.unwrap_or_default().to_owned(),
                }),
                "disk-full" => seen.break_at(trouble.from, "the disk was full"),
                "out-of-memory" => out_of_memory = true,
                why => {
                    seen.stopped.push(trouble.span());
                    if why == "suspended" {
                        seen.shaken.push(trouble.span());
                    }
                }
            }
        }
        if out_of_memory {
            for exit in unexplained(history) {
                if let Some(why) = why_ended(history, exit) {
                    seen.break_at(exit.time(), why);
                }
            }
        }
        seen.end = workload_end(history);
        let pauses = std::mem::take(&mut seen.stopped);
        seen.stopped = join(pauses.clone());
        seen.standstills = standstills(&seen.stopped, pauses);
        let long = seen.stopped.iter().filter(|span| span.1 - span.0 >= LONG);
        seen.shaken.extend(long);
        seen.shaken = join(seen.shaken);
        seen.starved = join(seen.starved);
        seen.waits.sort_unstable();
        seen
    }

    fn break_at(&mut self, time: u64, why: &'static str) {
        if self.broken.is_none_or(|(earliest, _)| time < earliest) {
            self.broken = Some((time, why));
        }
    }

    /// Whether there is nothing that could excuse anybody.
    fn is_quiet(&self) -> bool {
        self.troubles().next().is_none() && self.waits.is_empty()
    }

    fn troubles(&self) -> impl Iterator<Item = (u64, u64)> {
        let broken = self.broken.map(|(from, _)| (from, u64::MAX));
        let spans = self.shaken.iter().chain(&self.starved).copied();
        spans.chain(broken)
    }

    /// With every excuse that there is.
    fn excusing(&self) -> Host {
        let troubles = join(self.troubles().collect());
        let after = self.end.map(|end| (end, u64::MAX));
        let out = self.stopped.iter().chain(&troubles).copied().chain(after);
        Host {
            out: join(out.collect()),
            troubles,
            stalls: self.stopped.clone(),
            waits: self.waits.clone(),
            end: self.end,
        }
    }

    /// Without the time in which nothing ran, or nobody asked.
    fn counting(&self) -> Host {
        let after = self.end.map(|end| (end, u64::MAX));
        Host {
            troubles: Spans::new(),
            out: join(self.standstills.iter().copied().chain(after).collect()),
            stalls: self.standstills.clone(),
            waits: Vec::new(),
            end: self.end,
        }
    }

    /// What the machine did, in words.
    fn describe(&self) -> String {
        let sum = |spans: &Spans| spans.iter().map(|span| span.1 - span.0).sum::<u64>();
        let mut parts = Vec::new();
        if !self.stopped.is_empty() {
            let stopped = words::span(sum(&self.stopped));
            parts.push(format!("the harness or its nodes stalled for {stopped}"));
        }
        if !self.starved.is_empty() {
            let starved = words::span(sum(&self.starved));
            parts.push(format!("nodes were starved of CPU for {starved}"));
        }
        if !self.waits.is_empty() {
            let waited = self.waits.iter().map(|wait| wait.waited);
            let waited = words::span(waited.fold(0, u64::saturating_add));
            parts.push(format!("nodes waited for a CPU for {waited} in total"));
        }
        parts.extend(self.broken.map(|(_, why)| why.to_owned()));
        format!(
            "{}: rerun on a host with more free resources",
            parts.join(", and ")
        )
    }
}

/// Of stretches without a break, those that are in the main one long pause: whoever gets too little
/// processor is late again and again.
fn standstills(stretches: &Spans, mut pauses: Spans) -> Spans {
    pauses.sort_unstable();
    let mut pauses = pauses.into_iter().peekable();
    let is_one = |&&(from, until): &&(u64, u64)| {
        let mut longest = 0;
        while let Some(pause) = pauses.next_if(|pause| pause.1 <= until) {
            longest = longest.max(pause.1 - pause.0);
        }
        longest >= STANDSTILL.max((until - from) / 10 * 9)
    };
    stretches.iter().filter(is_one).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::availability::AVAILABILITY;
    use crate::{Budget, Checker, script};

    /// A gap of four seconds, where two are allowed.
    const GAP: &str = r#"
        param bound_ms 2000
        0-100 A write x 1 -> 1
        1000-1100 A write x 2 -> 2
        1100-5200 A write x 3 -> 3
        6000-6100 A write x 4 -> 4"#;

    fn with(events: &str) -> Checked {
        let history = script::history("register", &format!("{GAP}\n{events}"));
        AVAILABILITY.check(&history, &Budget::unlimited())
    }

    fn trouble(why: &str, from_ms: u64, until_ms: u64) -> String {
        format!(
            "{until_ms} observer host - {{\"why\":\"{why}\",\"from_ns\":{from_ms}000000,\
             \"until_ns\":{until_ms}000000}}"
        )
    }

    fn is_the_hosts(checked: &Checked) -> bool {
        matches!(checked.verdict, Verdict::Unknown(Reason::Host(_)))
    }

    #[test]
    fn what_stood_still_is_left_out() {
        assert_eq!(with("").verdict, Verdict::Invalid);
        let found = with(&trouble("stopped", 1200, 5000));
        assert_eq!(found.verdict, Verdict::Valid);
        assert_eq!(
            with(&trouble("stopped", 1200, 2500)).verdict,
            Verdict::Invalid
        );
        // Here each of the two parts is short enough, but both together are not.
        assert!(is_the_hosts(&with(&trouble("stopped", 3000, 3400))));
        assert_eq!(
            with(&trouble("stopped", 3000, 3200)).verdict,
            Verdict::Invalid,
            "nobody loses a leader by this"
        );
    }

    /// Else a run in which the harness is always late would pass whatever happens.
    #[test]
    fn pauses_one_after_the_other_are_no_standstill() {
        let late: Vec<String> = (12..50)
            .map(|tenth| trouble("stopped", tenth * 100, tenth * 100 + 100))
            .collect();
        assert!(is_the_hosts(&with(&late.join("\n"))));
    }

    #[test]
    fn too_little_processor_explains_a_gap_and_proves_nothing() {
        let found = with(&trouble("starved", 1200, 5000));
        assert!(is_the_hosts(&found));
        assert_eq!(found.counted("longest_gap"), Some(4_100));
        assert!(found.counterexample.is_none());
        let elsewhere = with(&trouble("starved", 5300, 6000));
        assert_eq!(elsewhere.verdict, Verdict::Invalid);
    }

    /// Each server may have kept the others waiting: what they waited adds up.
    #[test]
    fn short_waits_explain_as_much_as_they_took() {
        let waited = |each_ms: u64| {
            let wait = |from: u64| {
                format!(
                    "{until} observer host - {{\"why\":\"waited\",\"from_ns\":{from}000000,\
                     \"until_ns\":{until}000000,\"waited_ns\":{each_ms}000000}}",
                    until = from + 1000
                )
            };
            let waits: Vec<String> = [1100, 2100, 3100, 3100, 4100].map(wait).into();
            with(&waits.join("\n"))
        };
        // A foreign history may say anything.
        assert!(is_the_hosts(&waited(9_000_000_000_000)));
        // The gap is of 4.1 s, and 2 s are allowed.
        assert!(is_the_hosts(&waited(421)));
        assert_eq!(waited(419).verdict, Verdict::Invalid);
    }

    #[test]
    fn nobody_answers_for_a_full_disk() {
        assert!(is_the_hosts(&with(&trouble("disk-full", 500, 600))));
        let killed = format!(
            "0 observer start - {{\"service\":\"db\"}} @n1
             700 observer exit - {{\"service\":\"db\",\"how\":\"signal 9\"}} @n1
             {}",
            trouble("out-of-memory", 500, 1000)
        );
        assert!(is_the_hosts(&with(&killed)));
        assert_eq!(
            with(&trouble("out-of-memory", 500, 1000)).verdict,
            Verdict::Invalid,
            "memory ran out elsewhere on this machine"
        );
    }

    #[test]
    fn nothing_is_checked_after_the_last_question() {
        let asked = |until: u64| {
            with(&format!(
                "9000 observer asked - {{\"until_ns\":{until}000000}}"
            ))
        };
        assert_eq!(asked(3000).verdict, Verdict::Valid);
        assert_eq!(asked(3000).counted("longest_gap"), Some(1_900));
        assert_eq!(asked(3200).verdict, Verdict::Invalid);
    }
}
