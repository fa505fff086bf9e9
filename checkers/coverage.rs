//! `coverage`: the run exercised the system enough for the other verdicts to be meaningful.
//!
//! The verdict is never `invalid`: a run in which no operation succeeded violates no property, but
//! proves nothing.

use std::collections::{BTreeMap, BTreeSet};

use history::{EventRef, FaultEvent, History, Kind, Meaning, Operations, Outcome, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};

use verdict::params::{self, Param, Takes};

use crate::ident::Ident;
use crate::registry::property::{Property, metrics};
use crate::run_records::condensed::{condensed, condensed_by_function};
use crate::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Count, Declaration, Evidence, Example,
    Functions, Reason, Subject,
};
use analysis::error_codes::{error_code, is_assumed_refusal};
use analysis::faults::{ClientFaults, Fault, faults};
use analysis::fields::param_names;
use analysis::leaders::{Leaders, views};
use analysis::spans::{Spans, join};

/// A function that never succeeded in this many attempts counts as untested.
const FAILED_ATTEMPTS_MIN: u64 = 20;

/// The function of the observer event whose text says what a run could not check.
pub const BLIND_SPOT: &str = "blind-spot";

pub(crate) static COVERAGE: Property = Property {
    name: "coverage",
    aliases: &[],
    promise: "Enough operations succeeded, in total and during faults, and all required events \
     occurred.",
    method: "\
The checker guards against a test that finds nothing because it exercised too little. The verdict
is never `invalid`. It is `unknown` if a count is below its minimum, a function never succeeded in
20 or more attempts, or every read returned null although writes succeeded. An operation counts as
during a fault if it completed then.

Sources: etcd issue 16759, RedisRaft issue 292 and RabbitMQ's Jepsen test.

### Example

Then only one operation has succeeded and `min_ok` requires two, so the verdict is `unknown`.",
    declaration: Declaration::reading(Functions::Any),
    params: &[
        Param {
            name: "min_ok",
            takes: Takes::Count,
            default: "1",
            about: "minimum successful operations",
        },
        Param {
            name: "min_ok_during_faults",
            takes: Takes::Count,
            default: "0",
            about: "minimum successes during faults",
        },
        Param {
            name: "required",
            takes: Takes::Names,
            default: "none",
            about: "functions that must succeed and faults that must take effect",
        },
        Param {
            name: "min_values_read",
            takes: Takes::Count,
            default: "0",
            about: "minimum distinct values returned by reads",
        },
        Param {
            name: "min_leader_changes",
            takes: Takes::Count,
            default: "0",
            about: "minimum observed leader changes",
        },
        Param {
            about: "functions that read, besides read, get, final-read, list, dequeue and drain",
            ..params::READS
        },
    ],
    counts: metrics! {
        number "ok": "successful operations",
        number "fail": "failed operations",
        number "info": "operations whose outcome is unknown",
        number "ok_before_faults": "successful operations before the first fault",
        number "ok_during_faults": "successful operations during faults",
        number "ok_after_faults": "successful operations between or after faults",
        number "values_read": "distinct non-null values read",
        number "faults_landed": "injected faults, excluding unverified ones",
        number "faults_unverified": "faults that could not be verified",
        number "leader_changes": "observed leader changes",
        number "leader_reports":
            "status responses that named a leader, in a run without operations",
        number "handovers": "times a lock passed to another client thread",
        number "final_reads": "successful final reads",
        number "ok_before_faults" per "function": "`ok_before_faults` of one function",
        number "ok_during_faults" per "function": "`ok_during_faults` of one function",
        number "ok_after_faults" per "function": "`ok_after_faults` of one function",
    },
    evidence: &[Evidence::of(&["ok", "leader_reports"], 1)],
    example: Example {
        history: "param min_ok 2
            0-1 A write x 1 -> 1
            2-3 B read x null -> 1",
        change: ("null -> 1", "null -> fail refused"),
    },
    laws: &[],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let coverage = CoverageCounts::of(history);
    let shortfalls = coverage.shortfalls(history);
    let result = if shortfalls.is_empty() {
        CheckResult::valid()
    } else {
        CheckResult::unknown(Reason::Coverage(shortfalls.join("; ")))
    };
    let result = coverage.add_counts(result, handovers(history));
    let result = describe_restarts(history).fold(result, CheckResult::blind_spot);
    let recorded = observations(history, BLIND_SPOT).filter_map(ValueRef::as_str);
    let mut result = recorded.fold(result, CheckResult::blind_spot);
    let assumed = history.ops().filter(is_assumed_refusal);
    for (f, code) in BTreeSet::from_iter(assumed.map(|op| (op.f(), error_code(&op))))
        .into_iter()
        .take(3)
    {
        let code = code.unwrap_or_default();
        result = result.blind_spot(format!(
            "`{code}` counted as a normal refusal of `{f}`, which is not steady and lists no `refusals`"
        ));
    }
    if coverage.condensed_ok > 0 {
        let sampled = match condensed_by_function(history).next() {
            Some(_) => "the counts of other checkers than `coverage` and `stats`",
            None => "all counts but `ok` and `fail`",
        };
        result = result.note(format!(
            "{} operations were found linearizable during the run and are only in the full \
             history; charts and {sampled} cover the others",
            coverage.condensed_ok + condensed(history, "fail")
        ));
    }
    let sends_nothing =
        Operations::of(&history.header).is_some_and(|declared| declared.functions.is_empty());
    if !sends_nothing || history.ops().next().is_some() {
        return result;
    }
    let reports = views(history).filter(|view| view.leader.is_some());
    result
        .count("leader_reports", reports.count() as u64)
        .blind_spot("there were no operations: only leaders, crashes and logs were checked")
}

#[derive(Clone, Copy, Default)]
struct PhaseCounts {
    before: u64,
    during: u64,
    after: u64,
}

impl PhaseCounts {
    fn total(self) -> u64 {
        self.before + self.during + self.after
    }
}

/// Counts of the operations, faults and leader changes in a history.
struct CoverageCounts<'h> {
    /// Successful operations by function, in order of first use.
    by_function: Vec<(&'h str, PhaseCounts)>,
    /// The number of attempts of each function that never succeeded.
    failed_attempts: BTreeMap<&'h str, u64>,
    condensed_ok: u64,
    /// The successful operations that the history has.
    kept_ok: u64,
    fail: u64,
    info: u64,
    values_read: u64,
    /// The numbers of reads that returned null, and of successful writes.
    nil_reads: u64,
    changes: u64,
    verified_faults: FxHashSet<&'h str>,
    faults_landed: u64,
    faults_unverified: u64,
    leader_changes: u64,
}

impl<'h> CoverageCounts<'h> {
    fn of(history: &'h History) -> CoverageCounts<'h> {
        let faults = faults(history);
        let (verified_faults, unverified): (Vec<&Fault<'_>>, Vec<&Fault<'_>>) =
            faults.iter().partition(|fault| stayed_in_effect(fault));
        let fault_spans = join(
            verified_faults
                .iter()
                .map(|fault| {
                    if fault.degrades_processes() {
                        // A rolling restart or a membership change is over before it is verified.
                        (fault.begin_time(), fault.end_time())
                    } else {
                        (fault.begin.time(), fault.end_time())
                    }
                })
                .collect(),
        );
        let mut coverage = CoverageCounts {
            by_function: Vec::new(),
            failed_attempts: BTreeMap::new(),
            condensed_ok: condensed(history, "ok"),
            kept_ok: 0,
            fail: condensed(history, "fail"),
            info: 0,
            values_read: 0,
            nil_reads: 0,
            changes: 0,
            verified_faults: verified_faults
                .iter()
                .map(|fault| fault.begin.f())
                .collect(),
            faults_landed: verified_faults.len() as u64,
            faults_unverified: unverified.len() as u64,
            leader_changes: Leaders::per_group(history)
                .iter()
                .flat_map(|group| group.changes())
                .count() as u64,
        };
        coverage.count_operations(history, &fault_spans);
        coverage
    }

    fn count_operations(&mut self, history: &'h History, fault_spans: &Spans) {
        let more_reads = param_names(&history.header, "reads");
        let is_read = |f: &str| {
            history.header.meaning(f) == Meaning::Read || f == "dequeue" || more_reads.contains(&f)
        };
        let are_reads: Vec<bool> = history.functions().map(is_read).collect();
        let meanings = history.meanings();
        let mut index_by_function: FxHashMap<&str, usize> = FxHashMap::default();
        let mut values: FxHashSet<Ident> = FxHashSet::default();
        let mut was_refused = vec![false; history.process_count()];
        for op in history.ops() {
            let previous = &mut was_refused[op.invoke.process_id() as usize];
            let is_deposed = std::mem::replace(previous, op.outcome() == Outcome::Fail);
            // The unlock of a deposed holder is meant to fail.
            let is_unlock = is_deposed && meanings[op.invoke.f_id() as usize] == Meaning::Release;
            *self.failed_attempts.entry(op.f()).or_default() += u64::from(!is_unlock);
            match op.outcome() {
                Outcome::Fail => self.fail += 1,
                Outcome::Info => self.info += 1,
                Outcome::Ok => {
                    let next = self.by_function.len();
                    let at = *index_by_function.entry(op.f()).or_insert(next);
                    if at == next {
                        self.by_function.push((op.f(), PhaseCounts::default()));
                    }
                    let answered = op.completion.map_or(0, EventRef::time);
                    let phases = &mut self.by_function[at].1;
                    *phase_count_mut(phases, fault_spans, answered) += 1;
                    let function = op.invoke.f_id() as usize;
                    self.changes += u64::from(matches!(
                        meanings[function],
                        Meaning::Write | Meaning::CompareAndSet | Meaning::Add | Meaning::Guarded
                    ));
                    match op.output().filter(|_| are_reads[function]) {
                        Some(value) if value.is_null() => self.nil_reads += 1,
                        Some(value) => {
                            values.insert(Ident::of(value));
                        }
                        None => {}
                    }
                }
            }
        }
        self.kept_ok = self.sum_counts(PhaseCounts::total);
        for (time, f, [ok, _]) in condensed_by_function(history) {
            if let Some(&at) = index_by_function.get(f) {
                let count = phase_count_mut(&mut self.by_function[at].1, fault_spans, time);
                *count = count.saturating_add(ok);
            }
        }
        self.values_read = values.len() as u64;
        self.failed_attempts
            .retain(|f, _| !index_by_function.contains_key(f));
    }

    fn sum_counts(&self, select_count: impl Fn(PhaseCounts) -> u64) -> u64 {
        self.by_function
            .iter()
            .map(|&(_, phases)| select_count(phases))
            .sum()
    }

    fn ok(&self) -> u64 {
        self.condensed_ok.saturating_add(self.kept_ok)
    }

    fn success_count(&self, f: &str) -> u64 {
        let mut functions = self.by_function.iter();
        functions
            .find(|(name, _)| *name == f)
            .map_or(0, |(_, phases)| phases.total())
    }

    fn shortfalls(&self, history: &History) -> Vec<String> {
        let header = &history.header;
        let mut shortfalls = Vec::new();
        let limits = [
            ("min_ok", 1, self.ok(), "operations succeeded"),
            (
                "min_ok_during_faults",
                0,
                self.sum_counts(|phases| phases.during),
                "operations succeeded during faults",
            ),
            (
                "min_values_read",
                0,
                self.values_read,
                "distinct values were read",
            ),
            (
                "min_leader_changes",
                0,
                self.leader_changes,
                "leader changes were observed",
            ),
        ];
        for (param, default, number, what) in limits {
            let min = header.param_u64(param).unwrap_or(default);
            if number < min {
                shortfalls.push(format!("{number} {what}, {min} are required"));
            }
        }
        if self.values_read == 0 && self.nil_reads > 0 && self.changes > 0 {
            shortfalls.push(format!(
                "all {} reads returned null, although {} writes succeeded: check how the client \
                 parses responses",
                self.nil_reads, self.changes
            ));
        }
        for (f, &times) in &self.failed_attempts {
            if times >= FAILED_ATTEMPTS_MIN {
                shortfalls.push(format!(
                    "`{f}` never succeeded in {times} attempts: check the client's implementation \
                     of it"
                ));
            }
        }
        for name in param_names(header, "required") {
            let observed = || {
                history
                    .events()
                    .any(|event| is_report_or_one_off_fault(event) && event.f() == name)
            };
            if self.success_count(name) == 0 && !self.verified_faults.contains(name) && !observed()
            {
                shortfalls.push(format!("`{name}` is required but never occurred"));
            }
        }
        shortfalls
    }

    fn add_counts(&self, result: CheckResult, handovers: u64) -> CheckResult {
        let mut result = result
            .count("ok", self.ok())
            .count("fail", self.fail)
            .count("info", self.info)
            .count("ok_before_faults", self.sum_counts(|phases| phases.before))
            .count("ok_during_faults", self.sum_counts(|phases| phases.during))
            .count("ok_after_faults", self.sum_counts(|phases| phases.after))
            .count("values_read", self.values_read)
            .count("faults_landed", self.faults_landed)
            .count("faults_unverified", self.faults_unverified)
            .count("leader_changes", self.leader_changes)
            .count("handovers", handovers)
            .count("final_reads", self.success_count("final-read"));
        let mut functions = self.by_function.clone();
        functions.sort_unstable_by_key(|&(name, _)| name);
        for (f, phases) in functions {
            result = result
                .with(Count::number("ok_before_faults", phases.before).of(f))
                .with(Count::number("ok_during_faults", phases.during).of(f))
                .with(Count::number("ok_after_faults", phases.after).of(f));
        }
        result
    }
}

/// How often a lock was granted to a different client thread than its previous holder. A thread that
/// was killed since then is a new holder too, if it won the lock against another.
pub fn handovers(history: &History) -> u64 {
    let (meanings, actors) = (history.meanings(), crate::Actors::of(history));
    let kills = ClientFaults::of(history, &actors, &faults(history)).ended;
    // For each lock: its holder, the index of the grant, and whether another thread has asked for it.
    let mut holders: FxHashMap<_, (u32, usize, bool)> = FxHashMap::default();
    let mut count = 0;
    for event in history
        .events()
        .filter(|it| meanings[it.f_id() as usize] == Meaning::Acquire)
    {
        let (thread, key) = (actors.of_process(event.process_id()), event.key_id());
        if event.kind() == Kind::Ok && history::is_grant(event.value()) {
            let was_killed = |since| {
                kills
                    .iter()
                    .any(|it| it.1 == thread && (since..event.index()).contains(&it.0))
            };
            let previous = holders.insert(key, (thread, event.index(), false));
            count += u64::from(previous.is_some_and(|(holder, since, has_rival)| {
                holder != thread || has_rival && was_killed(since)
            }));
        } else if let Some((holder, _, has_rival)) = holders.get_mut(&key) {
            *has_rival |= *holder != thread;
        }
    }
    count
}

/// Whether a fault was verified when it began, and still in effect before it was healed.
fn stayed_in_effect(fault: &Fault<'_>) -> bool {
    fault.verified && !FaultEvent::end(fault).is_some_and(FaultEvent::is_unverified)
}

/// Whether an event is an observation, an unsolicited client report, or a one-off nemesis action.
fn is_report_or_one_off_fault(event: EventRef<'_>) -> bool {
    let fault = FaultEvent::of(event);
    let is_action = event.is_nemesis() && fault.phase().is_none() && !fault.is_unverified();
    event.kind() == Kind::Info && (event.is_observer() || event.is_unasked() || is_action)
}

fn phase_count_mut<'a>(phases: &'a mut PhaseCounts, fault_spans: &Spans, time: u64) -> &'a mut u64 {
    let begun = fault_spans.partition_point(|span| span.0 <= time);
    match begun.checked_sub(1).map(|at| fault_spans[at]) {
        None => &mut phases.before,
        Some((_, end)) if time <= end => &mut phases.during,
        Some(_) => &mut phases.after,
    }
}

fn observations<'h>(history: &'h History, f: &'h str) -> impl Iterator<Item = ValueRef<'h>> {
    let is_present = history.functions().any(|other| other == f);
    let events = history.events().take_while(move |_| is_present);
    let events = events.filter(move |event| event.f() == f && event.is_observer());
    events.map(EventRef::value)
}

/// Describes each server that had to be restarted because it did not recover from a fault.
fn describe_restarts(history: &History) -> impl Iterator<Item = BlindSpot> {
    let ends = history.faults().into_iter().filter_map(|fault| fault.end);
    ends.flat_map(|end| {
        let nodes = end.value().get("unready").and_then(ValueRef::as_list);
        let nodes = nodes.into_iter().flatten().filter_map(ValueRef::as_str);
        nodes.map(move |node| {
            let fault = end.f();
            BlindSpot::new(
                BlindSpotKind::ForcedRestart,
                Subject::node(node),
                format!("`{fault}`, so schism restarted it"),
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    #[test]
    fn a_restarted_holder_that_beats_a_rival_is_a_handover() {
        let grants = "0-1 A acquire L null -> 1\n8-9 A acquire L null -> 2";
        let (kill, rival) = (
            r#"3 nemesis kill - {"target":"A"}"#,
            "5-6 B acquire L null -> fail held",
        );
        let count = |a, b| handovers(&script::history("lock", &[grants, a, b].join("\n")));
        assert_eq!(
            [count(kill, rival), count(kill, ""), count(rival, "")],
            [1, 0, 0]
        );
    }

    fn check_with_params(params: &str) -> CheckResult {
        let text = format!(
            "{params}\n{}",
            r#"
            0-1 A write x 1 -> 1
            10 nemesis cut - {"id":1,"phase":"begin","target":"n1"}
            11-12 A read x null -> 1
            13-14 A read x null -> 1
            15 nemesis cut - {"id":1,"phase":"end","target":"n1"}
            16 nemesis kill - {"id":2,"phase":"begin","target":"n1","verified":false}
            20-21 A read x null -> 2
            22-23 A read x null -> fail refused
            24-25 A read x null -> info timeout"#
        );
        COVERAGE.check(&script::history("register", &text), &Budget::unlimited())
    }

    #[test]
    fn operations_and_faults_are_counted() {
        let found = check_with_params("");
        assert_valid(&found);
        assert_eq!(found.counted_of("read", "ok_during_faults"), Some(2));
        assert_eq!(found.counted_of("read", "ok_after_faults"), Some(1));
        for (name, number) in [
            ("ok", 4),
            ("fail", 1),
            ("info", 1),
            ("ok_before_faults", 1),
            ("values_read", 2),
            ("faults_landed", 1),
            ("faults_unverified", 1),
        ] {
            assert_eq!(found.counted(name), Some(number), "{name}");
        }
    }

    #[test]
    fn the_restart_of_an_unready_server_is_a_blind_spot() {
        assert_eq!(check_with_params("").blind_spot_texts().count(), 0);
        let found = check_with_params(
            r#"2 nemesis disk-full - {"id":9,"phase":"begin","target":"n1,n2"}
            3 nemesis disk-full - {"id":9,"phase":"end","unready":["n2"]}"#,
        );
        let expected = "n2 stayed unready after `disk-full`, so schism restarted it";
        assert!(found.blind_spot_texts().eq([expected]));
    }

    #[test]
    fn failed_releases_are_expected_only_after_a_lost_lease() {
        let verdict = |renewal: &str| {
            let hold = |at: u64| {
                format!(
                    "{at}0-{at}1 A acquire L null -> 1\n{at}2-{at}3 A renew L null -> {renewal}
                    {at}4-{at}5 A release L null -> fail not-held\n"
                )
            };
            let holds: String = (1..=20).map(hold).collect();
            let history = script::history("lock", &format!("0-1 A renew L null -> 1\n{holds}"));
            COVERAGE.check(&history, &Budget::unlimited()).verdict
        };
        assert_eq!(verdict("fail not-held"), Verdict::Valid);
        assert!(matches!(verdict("1"), Verdict::Unknown(_)));
    }

    #[test]
    fn only_null_reads_make_the_verdict_unknown() {
        let text = "0-1 A write x 1 -> 1\n2-3 A read x null -> 2";
        let check = |text: &str| {
            let history = script::history("register", text);
            COVERAGE.check(&history, &Budget::unlimited())
        };
        assert_valid(&check(text));
        let found = check(&text.replace("null -> 2", "null -> null"));
        assert_eq!(found.counted("values_read"), Some(0));
        match found.verdict {
            Verdict::Unknown(Reason::Coverage(why)) => assert!(why.contains("null"), "{why}"),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_function_that_never_succeeds_was_not_tested() {
        let check = |attempts: u64| {
            let mut text = "0-1 A write x 1 -> 1\n2-3 A read x null -> 1".to_owned();
            for at in 0..attempts {
                let at = 10 + 2 * at;
                text.push_str(&format!(
                    "\n{at}-{} A cas x [1,2] -> fail unavailable",
                    at + 1
                ));
            }
            let history = script::history("register", &text);
            COVERAGE.check(&history, &Budget::unlimited()).verdict
        };
        assert_eq!(check(19), Verdict::Valid);
        let expected = "`cas` never succeeded in 20 attempts";
        assert!(
            matches!(check(20), Verdict::Unknown(Reason::Coverage(why)) if why.starts_with(expected))
        );
    }

    #[test]
    fn unmet_requirements_are_named() {
        for (params, shortfalls) in [
            ("param min_ok 5", "4 operations succeeded, 5 are required"),
            (
                "param min_ok_during_faults 3",
                "2 operations succeeded during faults, 3 are required",
            ),
            (
                "param required [\"cut\",\"kill\"]",
                "`kill` is required but never occurred",
            ),
            (
                "param required [\"final-read\"]",
                "`final-read` is required but never occurred",
            ),
            (
                "param min_values_read 3",
                "2 distinct values were read, 3 are required",
            ),
            (
                "param min_leader_changes 1",
                "0 leader changes were observed, 1 are required",
            ),
        ] {
            assert_eq!(
                check_with_params(params).verdict,
                Verdict::Unknown(Reason::Coverage(shortfalls.to_owned()))
            );
        }
        assert_valid(&check_with_params("param required [\"cut\",\"read\"]"));
    }
}
