//! Turns matched lines into operations. Each time that a replica leads is a *term*, whose number serves
//! as the fencing token of its work, so the usual checkers find two leaders and repeated work.
//!
//! No correct program may be accused, so every doubt begins a new term, or widens the time of a write.

use std::collections::{BTreeMap, BTreeSet};

use history::Kind;
use serde_json::{Value, json};

use super::late_lines::Pause;
use super::line::{Function, Operation};
use super::matched::{MatchedLine, Meaning, work_interval_ns};

const MS: i64 = 1_000_000;
/// A line may report work that was done this much earlier, as in a batch or from another thread. So may all
/// lines of this time after a silence report work from before it.
const REPORT_DELAY_NS: i64 = 500 * MS;
/// A log that comes in bursts may have been queued for this many of its usual silences: one to fill the queue,
/// and as long to print it, on each side of a pause.
const QUEUED_SILENCES: i64 = 4;
/// A silence is usual if a run has this many of them, which its faults alone do not cause.
const USUAL_SILENCES_MIN: usize = 4;
/// The lines come in bursts if the usual silence is this many times their median distance.
const BURST_RATIO: i64 = 8;
/// The least time over which the paces of two replicas are compared.
const PACE_WINDOW_NS: i64 = 1000 * MS;
/// Two replicas that each keep this share of the usual pace do not take turns under one lock.
const FULL_PACE: f64 = 0.75;

pub(super) struct Terms {
    pub operations: Vec<Operation>,
    /// Whether two leaders would show. They do not if the replicas share the work anyway, and claim no lead.
    pub shows_two_leaders: bool,
    /// The longest time between two units of work before the first fault.
    pub interval_ns: i64,
}

/// The part of a run before its first fault.
#[derive(Clone, Copy)]
pub(super) struct Calm {
    pub until_ns: i64,
    /// The time between two units of work, as far as it was known before the run; otherwise 0.
    pub interval_ns: i64,
    /// Whether the replicas were known to share the work. One may still get all of it for a while.
    pub shares_work: bool,
}

impl Terms {
    /// Whether a write began after one of a later term had ended.
    pub fn has_stale_work(&self) -> bool {
        let writes = || self.operations.iter().filter(|op| op.f == Function::Put);
        // The lines are in order, so the first write of a term ends first, and before those of later terms.
        let mut first_ends = BTreeMap::new();
        for write in writes() {
            first_ends.entry(write.token).or_insert(write.end_ns);
        }
        let is_stale = |old: &Operation| {
            let next = first_ends.get(&old.token.map(|token| token + 1));
            next.is_some_and(|&end_ns| end_ns < old.begin_ns)
        };
        self.shows_two_leaders && writes().any(is_stale)
    }
}

/// What the log shows before the first fault.
struct Baseline {
    longest_gap_ns: i64,
    mean_gap_ns: i64,
    has_one_worker: bool,
    /// Whether a replica claims the lead once in each term. One that says so again and again proves nothing.
    has_claims: bool,
}

#[derive(Default)]
struct Replica<'a> {
    work: Vec<&'a MatchedLine>,
    /// Whether it has claimed the lead since its latest term began.
    has_new_claim: bool,
    term: Option<u64>,
    /// When a later term first had work.
    deposed_ns: Option<i64>,
}

impl Baseline {
    fn of(lines: &[&MatchedLine], calm: Calm) -> Baseline {
        let known_gap_ns = calm.interval_ns;
        let (work, claims): (Vec<&MatchedLine>, Vec<&MatchedLine>) =
            lines.iter().partition(|line| line.is_work());
        let span_ns = match work[..] {
            [first, .., last] => last.latest_ns - first.latest_ns,
            _ => 0,
        };
        let claimants = BTreeSet::from_iter(claims.iter().map(|line| &line.node));
        let seen_gap_ns = work_interval_ns(work.iter().copied()).unwrap_or(span_ns);
        Baseline {
            longest_gap_ns: seen_gap_ns.max(known_gap_ns),
            // A batch of a slow job does not show its pace.
            mean_gap_ns: if span_ns < known_gap_ns {
                known_gap_ns
            } else {
                (span_ns / (work.len() as i64 - 1).max(1)).max(1)
            },
            has_one_worker: !calm.shares_work && work.iter().all(|line| line.node == work[0].node),
            has_claims: !claims.is_empty() && claimants.len() == claims.len(),
        }
    }

    /// Whether a replica worked at this time while the leader of a later term went on working.
    fn are_both_working(&self, former: &Replica<'_>, leader: &Replica<'_>, at_ns: i64) -> bool {
        if self.has_claims {
            let next = leader.count_until(at_ns);
            let around = next
                .checked_sub(1)
                .and_then(|last| leader.work.get(last..=next));
            let longest_ns = PACE_WINDOW_NS.max(2 * self.longest_gap_ns);
            return around.is_some_and(|pair| pair[1].latest_ns - pair[0].latest_ns <= longest_ns);
        }
        // Without claims, the lock may have changed hands between any two lines.
        let window_ns = PACE_WINDOW_NS.max(4 * self.mean_gap_ns);
        let least = FULL_PACE * window_ns as f64 / self.mean_gap_ns as f64;
        let keeps_pace = |replica: &Replica<'_>, from_ns: i64| {
            let count = replica.count_until(from_ns + window_ns) - replica.count_until(from_ns);
            count as f64 >= least
        };
        let mut windows = [at_ns - window_ns, at_ns - 1].into_iter();
        self.has_one_worker
            && windows.any(|from_ns| keeps_pace(former, from_ns) && keeps_pace(leader, from_ns))
    }
}

impl Replica<'_> {
    fn count_until(&self, ns: i64) -> usize {
        self.work.partition_point(|line| line.latest_ns <= ns)
    }

    /// The earliest time at which the work of a line may have been done.
    fn begin_of(&self, line: &MatchedLine, delay_ns: i64) -> Option<i64> {
        let earlier = self.count_until(line.earliest_ns - delay_ns);
        Some(self.work[earlier.checked_sub(1)?].earliest_ns)
    }
}

/// How much older than its line a unit of work may be. The first `calm` lines precede the first fault.
fn report_delay_ns(lines: &[&MatchedLine], calm: usize) -> i64 {
    let silence = |first: &MatchedLine, next: &MatchedLine| next.earliest_ns - first.latest_ns;
    let silences = sorted_distances(lines, silence);
    let repeated_ns = silences.iter().rev().nth(USUAL_SILENCES_MIN - 1).copied();
    let before_fault_ns = sorted_distances(&lines[..calm], silence).pop();
    let usual_ns = repeated_ns.max(before_fault_ns).unwrap_or(0);
    let distances = sorted_distances(lines, |first, next| next.latest_ns - first.latest_ns);
    match distances.get(distances.len() / 2) {
        Some(median_ns) if usual_ns >= BURST_RATIO * median_ns => {
            REPORT_DELAY_NS.max(QUEUED_SILENCES * usual_ns)
        }
        _ => REPORT_DELAY_NS,
    }
}

/// The distances between the lines of work that one replica printed in a row.
fn sorted_distances(
    lines: &[&MatchedLine],
    distance: impl Fn(&MatchedLine, &MatchedLine) -> i64,
) -> Vec<i64> {
    let work = Vec::from_iter(lines.iter().filter(|line| line.is_work()));
    let pairs = work.windows(2).filter(|pair| pair[0].node == pair[1].node);
    let mut distances = Vec::from_iter(pairs.map(|pair| distance(pair[0], pair[1])));
    distances.sort_unstable();
    distances
}

/// The lines that follow one of the `pauses` count as reports of work from before it.
pub(super) fn infer(lines: &[MatchedLine], calm: Calm, pauses: &[Pause]) -> Terms {
    let mut lines = Vec::from_iter(lines);
    lines.sort_by_key(|line| line.latest_ns);
    let calm_lines = lines.partition_point(|line| line.latest_ns < calm.until_ns);
    let baseline = Baseline::of(&lines[..calm_lines], calm);
    let delay_ns = report_delay_ns(&lines, calm_lines);
    let mut replicas: BTreeMap<&str, Replica<'_>> = BTreeMap::new();
    for &line in &lines {
        let replica = replicas.entry(&line.node).or_default();
        if line.is_work() {
            replica.work.push(line);
        }
    }
    let mut operations = Vec::new();
    // The last work of each term. The term's number is its index plus one.
    let mut terms: Vec<&MatchedLine> = Vec::new();
    for line in lines {
        let node = line.node.as_str();
        let Meaning::Works(unit) = &line.meaning else {
            replicas.entry(node).or_default().has_new_claim = baseline.has_claims;
            continue;
        };
        let own = &replicas[node];
        let begin_ns = own
            .begin_of(line, delay_ns)
            .unwrap_or(own.work[0].earliest_ns - delay_ns);
        let delaying = pauses.iter().filter(|pause| pause.may_delay(line));
        let begin_ns = delaying.fold(begin_ns, |ns, pause| ns.min(pause.begin_ns));
        let keeps_term = match (own.deposed_ns, terms.last()) {
            _ if own.has_new_claim => false,
            (Some(deposed_ns), Some(latest)) => {
                let leader = &replicas[latest.node.as_str()];
                begin_ns <= deposed_ns || baseline.are_both_working(own, leader, line.latest_ns)
            }
            _ => true,
        };
        let term = if let Some(term) = own.term.filter(|_| keeps_term) {
            terms[term as usize - 1] = line;
            term
        } else {
            terms.push(line);
            let term = terms.len() as u64;
            begin_term(&mut replicas, line, term);
            let numbered = json!({ history::NUMBERED: true });
            operations.push(operation(
                Function::Acquire,
                line,
                begin_ns,
                Some(term),
                numbered,
            ));
            term
        };
        let text = line.text.as_str().into();
        operations.push(operation(Function::Put, line, begin_ns, Some(term), text));
        if let Some(unit) = unit {
            let mut run = operation(Function::Run, line, begin_ns, None, unit.as_str().into());
            run.key = "work".into();
            operations.push(run);
        }
    }
    terms.pop();
    for (term, last) in (1..).zip(terms) {
        operations.push(operation(
            Function::Lost,
            last,
            last.latest_ns,
            Some(term),
            Value::Null,
        ));
    }
    Terms {
        operations,
        shows_two_leaders: baseline.has_claims || baseline.has_one_worker,
        interval_ns: baseline.longest_gap_ns,
    }
}

fn begin_term(replicas: &mut BTreeMap<&str, Replica<'_>>, first: &MatchedLine, term: u64) {
    for (&node, replica) in replicas {
        if node == first.node {
            replica.term = Some(term);
            replica.has_new_claim = false;
            replica.deposed_ns = None;
        } else {
            replica.deposed_ns.get_or_insert(first.latest_ns);
        }
    }
}

pub(super) fn operation(
    f: Function,
    line: &MatchedLine,
    begin_ns: i64,
    token: Option<u64>,
    value: Value,
) -> Operation {
    Operation {
        value,
        token,
        ..Operation::new(f, &line.node, Kind::Ok, begin_ns..line.latest_ns)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const CALM: Calm = Calm {
        until_ns: 3000 * MS,
        interval_ns: 0,
        shares_work: false,
    };

    fn line(node: &str, meaning: Meaning, ms: i64) -> MatchedLine {
        MatchedLine {
            node: node.to_owned(),
            meaning,
            text: String::new(),
            earliest_ns: (ms - 40) * MS,
            latest_ns: ms * MS,
        }
    }

    fn work(node: &str, times: Range<i64>, every_ms: usize) -> Vec<MatchedLine> {
        let times = times.step_by(every_ms);
        times
            .map(|ms| line(node, Meaning::Works(None), ms))
            .collect()
    }

    fn claims(claims: &[(&str, i64)]) -> Vec<MatchedLine> {
        let claims = claims.iter();
        claims
            .map(|&(node, ms)| line(node, Meaning::Leads, ms))
            .collect()
    }

    /// Whether a write began after one of a later term had ended. The first fault is at 3 s.
    fn has_stale_write(parts: &[&[MatchedLine]]) -> bool {
        infer(&parts.concat(), CALM, &[]).has_stale_work()
    }

    #[test]
    fn a_former_leader_that_goes_on_working_is_found_with_and_without_claims() {
        let [before, successor] = [work("a", 0..3000, 100), work("b", 8000..20_000, 100)];
        let stale = work("a", 10_050..11_600, 100);
        let claimed = claims(&[("a", -10), ("b", 7990)]);
        assert!(has_stale_write(&[&before, &successor, &stale, &claimed]));
        assert!(has_stale_write(&[&before, &successor, &stale]));
        let repeated = claims(&[("a", -10), ("a", 1000), ("b", 7990), ("a", 10_040)]);
        assert!(has_stale_write(&[&before, &successor, &stale, &repeated]));
    }

    #[test]
    fn the_lines_just_after_a_pause_prove_nothing() {
        let [before, successor] = [work("a", 0..3000, 100), work("b", 8000..20_000, 100)];
        let claimed = claims(&[("a", -10), ("b", 7990)]);
        for late in [work("a", 10_000..10_500, 10), work("a", 15_000..15_001, 1)] {
            assert!(!has_stale_write(&[&before, &successor, &late, &claimed]));
            assert!(!has_stale_write(&[&before, &successor, &late]));
        }
    }

    #[test]
    fn the_backlog_of_a_queued_log_proves_nothing() {
        // The queue is printed for a second, and then fills for a second.
        let bursts = |node, times: Range<i64>| {
            let starts = times.step_by(2000);
            Vec::from_iter(starts.flat_map(|ms| work(node, ms..ms + 1000, 30)))
        };
        let [before, successor] = [bursts("a", -2000..3000), bursts("b", 7000..30_000)];
        let claimed = claims(&[("a", -2010), ("b", 6990)]);
        let backlog = bursts("a", 9100..13_000);
        assert!(!has_stale_write(&[&before, &successor, &backlog, &claimed]));
        let stale = bursts("a", 9100..19_000);
        assert!(has_stale_write(&[&before, &successor, &stale, &claimed]));
    }

    #[test]
    fn a_replica_may_lead_again_even_if_it_does_not_say_so() {
        let [before, successor] = [work("a", 0..3000, 100), work("b", 8000..10_000, 100)];
        let [again, last] = [
            work("a", 10_100..13_000, 100),
            work("b", 13_100..20_000, 100),
        ];
        let once = claims(&[("a", -10), ("b", 7990)]);
        assert!(!has_stale_write(&[
            &before, &successor, &again, &last, &once
        ]));
        assert!(!has_stale_write(&[&before, &successor, &again, &last]));
    }

    #[test]
    fn replicas_that_take_turns_under_one_lock_are_not_two_leaders() {
        let before = work("a", 0..3000, 100);
        let turns = [work("a", 8000..20_000, 200), work("b", 8100..20_000, 200)].concat();
        assert!(!has_stale_write(&[&before, &turns]));
        let always = [work("a", 0..9000, 100), work("b", 50..9000, 100)].concat();
        assert!(!infer(&always, CALM, &[]).shows_two_leaders);
        assert!(has_stale_write(&[
            &always,
            &claims(&[("a", -10), ("b", 40)])
        ]));
    }
}
