//! Tests holders against a simulated lock service and protected resource, with a process pause.

use super::*;
use crate::error::Error;
use crate::simulate::{Completion, Event, StopReason, Trace, crashing, simulate};
use params::MS;
use params::SECOND;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const TTL: u64 = 3 * SECOND;

fn resolve_params(given: Value) -> Params {
    Params::resolve(PARAMS, given.as_object().unwrap().clone()).unwrap()
}

fn new_holders(given: Value, threads: usize, seed: u64) -> Holders {
    let setup = Setup::with_servers(3, threads, seed);
    Holders::new(&resolve_params(given), &setup, "L")
}

/// A simulated lease lock and its protected resource. The thread that holds the lock when the pause
/// begins is paused: its requests time out, except the last, which completes when it resumes.
#[derive(Clone)]
struct LockService {
    fencing: bool,
    timeout: u64,
    /// The start and end of the pause.
    freeze: (u64, u64),
    frozen: Option<usize>,
    /// The holder's thread, its token, and the lease expiry.
    lease: Option<(usize, u64, u64)>,
    next_token: u64,
    /// The highest token that the resource has seen.
    highest: u64,
}

impl LockService {
    fn new(fencing: bool, freeze: (u64, u64)) -> LockService {
        LockService {
            fencing,
            timeout: 2 * SECOND,
            freeze,
            frozen: None,
            lease: None,
            next_token: 33,
            highest: 0,
        }
    }

    fn respond_with_holder_paused(&mut self, now: u64, op: &Invocation) -> Completion {
        let (from, until) = self.freeze;
        if (from..until).contains(&now) {
            let holder = self.lease.map(|(thread, ..)| thread);
            self.frozen = self.frozen.or(holder);
            if self.frozen == Some(op.thread) {
                if until - now > self.timeout {
                    return Completion::after(self.timeout, Outcome::Info).error("timeout");
                }
                // By then another holder has written.
                let reply = match op.f {
                    "put" if !self.fencing => Completion::after(0, Outcome::Ok),
                    "put" => Completion::after(0, Outcome::Fail).error("stale-token"),
                    "get" => Completion::after(0, Outcome::Ok),
                    _ => Completion::after(0, Outcome::Fail).error("not-held"),
                };
                return Completion {
                    after: until - now + MS,
                    ..reply
                };
            }
        }
        let reply = self.respond(now, op);
        Completion {
            after: 2 * MS,
            ..reply
        }
    }

    fn respond(&mut self, now: u64, op: &Invocation) -> Completion {
        let ok = Completion::after(0, Outcome::Ok);
        let fail = |error| Completion::after(0, Outcome::Fail).error(error);
        self.lease = self.lease.filter(|&(.., ends)| now < ends);
        let token = op.value.get("token").and_then(Value::as_u64);
        let holds = self
            .lease
            .is_some_and(|(_, current, _)| token == Some(current));
        match op.f {
            "acquire" if self.lease.is_some() => fail("held"),
            "acquire" => {
                let token = self.next_token;
                self.next_token += 1;
                self.lease = Some((op.thread, token, now + TTL));
                ok.value(json!({"token": token}))
            }
            "renew" | "release" if !holds => fail("not-held"),
            "renew" => {
                self.lease = self.lease.map(|(t, token, _)| (t, token, now + TTL));
                ok
            }
            "release" => {
                self.lease = None;
                ok
            }
            "put" if self.fencing && token < Some(self.highest) => fail("stale-token"),
            "put" => {
                self.highest = self.highest.max(token.unwrap_or(0));
                ok
            }
            _ => ok,
        }
    }
}

fn fencing_token(event: &Event) -> Option<u64> {
    event.value.get("token").and_then(Value::as_u64)
}

fn simulate_holders(given: Value, mut service: LockService, end: u64) -> Trace {
    simulate(new_holders(given, 3, 7), 3, end, move |now, op| {
        service.respond_with_holder_paused(now, op)
    })
}

/// Counts the writes accepted after one with a higher token, and the writes rejected for a stale
/// token.
fn count_stale_writes(trace: &Trace) -> (usize, usize) {
    let mut highest = 0;
    let mut accepted = 0;
    let mut refused = 0;
    for event in trace.events.iter().filter(|event| event.f == "put") {
        let token = fencing_token(event);
        match event.outcome {
            Outcome::Ok if token < Some(highest) => accepted += 1,
            Outcome::Ok => highest = token.unwrap_or(0),
            Outcome::Fail if event.error == Some("stale-token") => refused += 1,
            _ => {}
        }
    }
    (accepted, refused)
}

#[test]
fn without_faults_all_threads_get_the_lock_and_no_write_is_stale() {
    let service = LockService::new(true, (0, 0));
    let trace = simulate_holders(json!({"writes-per-hold": 50}), service, 120 * SECOND);
    assert_eq!(trace.ended, StopReason::TimeUp);
    assert_eq!(count_stale_writes(&trace), (0, 0));
    let holders: BTreeSet<usize> = trace
        .events
        .iter()
        .filter(|event| event.f == "acquire" && event.outcome == Outcome::Ok)
        .map(|event| event.thread)
        .collect();
    assert_eq!(holders.len(), 3);
    let occurs = |f, outcome| {
        trace
            .events
            .iter()
            .any(|e| e.f == f && e.outcome == outcome)
    };
    for &(f, _) in FUNCTIONS {
        assert!(occurs(f, Outcome::Ok), "{f}");
    }
    // Renewals are timely: no lease expires under a live holder.
    assert!(!occurs("renew", Outcome::Fail));
}

#[test]
fn a_new_holder_reads_first_only_after_an_indeterminate_write() {
    let first_requests = |given: Value, pause| {
        let trace = simulate_holders(given, LockService::new(false, pause), 30 * SECOND);
        let grants = trace.events.iter().enumerate();
        let grants =
            grants.filter(|(_, event)| event.f == "acquire" && event.outcome == Outcome::Ok);
        let next = grants.filter_map(|(at, grant)| {
            trace.events[at + 1..]
                .iter()
                .find(|event| event.thread == grant.thread)
        });
        next.filter(|event| event.f == "get").count()
    };
    let rare_reads = || json!({"get-ratio": 0.001});
    assert_eq!(first_requests(rare_reads(), (10 * SECOND, 16 * SECOND)), 1);
    assert_eq!(first_requests(rare_reads(), (0, 0)), 0);
    assert_eq!(
        first_requests(json!({"get-ratio": 0.0}), (10 * SECOND, 16 * SECOND)),
        0
    );
}

#[test]
fn a_resumed_naive_holder_writes_until_its_renewal_fails() {
    let thaw = 16 * SECOND;
    let trace = simulate_holders(
        json!({}),
        LockService::new(false, (10 * SECOND, thaw)),
        60 * SECOND,
    );
    let (accepted, refused) = count_stale_writes(&trace);
    assert!(accepted >= 1, "{accepted}");
    assert_eq!(refused, 0);
    // The next renewal fails, after which the holder only releases.
    let failure = trace
        .events
        .iter()
        .position(|event| event.f == "renew" && event.error == Some("not-held"))
        .unwrap();
    let (failure, after) = (&trace.events[failure], &trace.events[failure + 1..]);
    assert!(failure.time > thaw && failure.time < thaw + 2 * SECOND);
    let old = fencing_token(failure).unwrap();
    let late = after
        .iter()
        .filter(|event| event.outcome == Outcome::Invoked && fencing_token(event) == Some(old));
    assert_eq!(late.map(|event| event.f).collect::<Vec<_>>(), ["release"]);
    // The thread continued as new processes with the same token.
    let processes: BTreeSet<usize> = trace
        .invocations()
        .filter(|event| event.f == "put" && fencing_token(event) == Some(old))
        .map(|event| event.process)
        .collect();
    assert!(processes.len() > 1, "{processes:?}");
}

/// The exceptions to the stale write are holders paused during a renewal, which learn on resuming
/// that their lease has expired.
#[test]
fn nearly_every_paused_naive_holder_makes_a_stale_write() {
    let (mut frozen, mut caught) = (0, 0);
    // Operations time out either during the pause or only after it.
    for (seed, timeout) in (0..150).flat_map(|seed| [(seed, 2 * SECOND), (seed, 12 * SECOND)]) {
        let from = 10 * SECOND + seed * 17 * MS;
        let mut service = LockService {
            timeout,
            ..LockService::new(false, (from, from + 5 * SECOND + seed * 7 * MS))
        };
        let trace = simulate(
            new_holders(json!({}), 3, seed),
            3,
            30 * SECOND,
            |now, op| service.respond_with_holder_paused(now, op),
        );
        frozen += u32::from(service.frozen.is_some());
        caught += u32::from(count_stale_writes(&trace).0 > 0);
    }
    assert!(frozen > 250, "{frozen}");
    assert!(caught * 100 >= frozen * 98, "{caught} of {frozen}");
}

#[test]
fn a_paused_fenced_holder_stops_after_one_rejected_write() {
    let given = json!({"holder": "fenced"});
    let trace = simulate_holders(
        given,
        LockService::new(true, (10 * SECOND, 16 * SECOND)),
        60 * SECOND,
    );
    assert_eq!(count_stale_writes(&trace), (0, 1));
}

#[test]
fn resumed_holders_take_turns_to_write_release_and_renew() {
    let mut puts = 0;
    let generator = new_holders(json!({"get-ratio": 0.0}), 1, 7);
    let trace = simulate(generator, 1, 60 * SECOND, |_, op| {
        puts += u32::from(op.f == "put");
        match op.f {
            "put" if puts % 100 == 1 => Completion::after(5 * SECOND, Outcome::Ok),
            _ => Completion::after(MS, Outcome::Ok),
        }
    });
    let calls: Vec<&Event> = trace.invocations().collect();
    let resumed = calls
        .windows(2)
        .filter(|pair| pair[1].time - pair[0].time >= 5 * SECOND);
    let first_acts: Vec<&str> = resumed.map(|pair| pair[1].f).take(3).collect();
    assert_eq!(first_acts, ["put", "release", "renew"]);
}

#[test]
fn a_holder_that_resumes_after_its_last_write_renews_before_it_releases() {
    let generator = new_holders(json!({"get-ratio": 0.0, "writes-per-hold": 1}), 1, 7);
    let trace = simulate(generator, 1, 7 * SECOND, |_, op| {
        Completion::after(if op.f == "put" { 5 * SECOND } else { MS }, Outcome::Ok)
    });
    let calls: Vec<&str> = trace.invocations().map(|event| event.f).take(4).collect();
    assert_eq!(calls, ["acquire", "put", "renew", "release"]);
}

#[test]
fn a_lease_lost_event_applies_only_to_the_matching_key_and_token() {
    let mut generator = new_holders(json!({}), 1, 1);
    let mut context = Context::new(1);
    context.time = SECOND;
    let acquire = generator.next(&context);
    assert!(matches!(&acquire, Next::Op { op, .. } if op.f == "acquire"));
    generator.accept();
    let event = |f, value, outcome| Update {
        time: SECOND,
        thread: 0,
        f,
        key: const { &Value::Null },
        value,
        error: None,
        outcome,
    };
    let key = Value::from("L0");
    let granted = json!({"token": 5});
    generator.update(&event("acquire", &granted, Outcome::Ok));
    let next_f = |generator: &mut Holders| match generator.next(&context) {
        Next::Op { op, .. } => op.f,
        other => panic!("{other:?}"),
    };
    assert_eq!(next_f(&mut generator), "put");
    let older = json!({"token": 4});
    for (about, key, still) in [
        (&older, &key, "put"),
        (&Value::Null, &Value::from("L1"), "put"),
        (&granted, &key, "release"),
    ] {
        generator.update(&Update {
            key,
            ..event("lost", about, Outcome::Unasked)
        });
        assert_eq!(next_f(&mut generator), still);
    }
}

#[test]
fn an_indeterminate_acquire_is_retried_without_writes() {
    let generator = new_holders(json!({"get-ratio": 0.0}), 2, 1);
    let trace = simulate(generator, 2, 20 * SECOND, crashing(SECOND));
    assert!(trace.invocations().count() > 20);
    assert!(trace.invocations().all(|event| event.f == "acquire"));
}

#[test]
fn keys_and_servers_are_divided_among_the_threads() {
    let given = json!({"keys": 2, "clients": 4, "route": "fixed", "ttl": "1s"});
    let mut services = [(); 2].map(|()| LockService::new(true, (0, 0)));
    let trace = simulate(new_holders(given, 4, 1), 4, 30 * SECOND, move |now, op| {
        services[op.thread % 2].respond_with_holder_paused(now, op)
    });
    for event in trace.invocations() {
        assert_eq!(event.key, format!("L{}", event.thread % 2));
        let server = (!matches!(event.f, "put" | "get")).then_some(event.thread % 3);
        assert_eq!(event.server, server, "{}", event.f);
    }
}

#[test]
fn inconsistent_parameters_are_rejected() {
    for (given, name) in [
        (json!({"keys": 4}), "keys"),
        (json!({"clients": 100, "processes": 1000}), "processes"),
        (json!({"renew-every": "3s"}), "renew-every"),
    ] {
        let Error::Param { name: refused, .. } =
            validate_params(&resolve_params(given)).unwrap_err();
        assert_eq!(refused, name);
    }
    validate_params(&resolve_params(
        json!({"keys": 4, "clients": 2, "processes": 2}),
    ))
    .unwrap();
}

#[test]
fn header_checkers_and_fencing_follow_the_parameters() {
    let header = header_params(&resolve_params(json!({"ttl": "4s", "holder": "deadline"})));
    assert_eq!(header["ttl_ms"], 4000);
    assert_eq!(header["holder"], "deadline");
    assert_eq!(header["check-to-write-pause"], "0ms");
    assert_eq!(header["drift_ms"], 500);
    let with = |holder| checkers(&resolve_params(json!({"holder": holder})));
    assert!(with("deadline").contains(&"loss-notice"));
    assert!(!with("naive").contains(&"loss-notice"));
    assert!(protected_resource_config(&resolve_params(json!({"holder": "fenced"}))).fencing);
    assert!(!protected_resource_config(&resolve_params(json!({"holder": "naive"}))).fencing);
}

/// A simulated service that replies randomly, including with each error that a client may return.
fn random_replies(seed: u64) -> impl FnMut(u64, &Invocation) -> Completion {
    let mut random = Seed::new(seed).stream();
    let mut tokens = 0;
    move |_, op| {
        let after = random.below(400 * MS);
        match random.below(10) {
            0 => Completion::after(2 * SECOND, Outcome::Info).error("timeout"),
            1 => Completion::after(after, Outcome::Fail).error("not-held"),
            2 => Completion::after(after, Outcome::Fail).error("refused"),
            3 => Completion::after(after, Outcome::Fail).error("stale-token"),
            _ if op.f == "acquire" => {
                tokens += 1;
                Completion::after(after, Outcome::Ok).value(json!({"token": tokens}))
            }
            _ => Completion::after(after, Outcome::Ok),
        }
    }
}

proptest! {
    /// For any replies: a thread writes only with a token that it was granted and has not given up,
    /// releases each token once, and writes no value twice.
    #[test]
    fn holders_write_only_with_a_token_that_they_believe_valid(seed: u64, threads in 1_usize..5) {
        let trace = simulate(
            new_holders(json!({"writes-per-hold": 20}), threads, seed),
            threads,
            60 * SECOND,
            random_replies(seed),
        );
        let mut beliefs: BTreeMap<usize, Option<u64>> = BTreeMap::new();
        let mut unreleased: BTreeMap<usize, Option<u64>> = BTreeMap::new();
        let mut values = BTreeSet::new();
        for event in &trace.events {
            let belief = beliefs.entry(event.thread).or_default();
            let unreleased = unreleased.entry(event.thread).or_default();
            let guarded = matches!(event.f, "put" | "renew");
            match event.outcome {
                Outcome::Invoked => {
                    if guarded {
                        prop_assert!(belief.is_some());
                        prop_assert_eq!(fencing_token(event), *belief);
                    }
                    if event.f == "release" {
                        prop_assert!(unreleased.is_some());
                        prop_assert_eq!(fencing_token(event), unreleased.take());
                    }
                    if event.f == "acquire" {
                        prop_assert!(unreleased.is_none());
                    }
                    if event.f == "put" {
                        prop_assert!(values.insert(event.value["v"].as_u64()));
                    }
                }
                Outcome::Ok if event.f == "acquire" => (*belief, *unreleased) = (fencing_token(event), fencing_token(event)),
                _ if event.f == "release" => *belief = None,
                Outcome::Fail if guarded && event.error != Some("refused") => *belief = None,
                _ => {}
            }
        }
    }
}

#[test]
fn a_holder_reacquires_the_lock_after_its_client_exits() {
    for (event, expected) in [("event", "put"), (CLIENT_EXITED, "acquire")] {
        let mut driver = crate::Driver::new(new_holders(json!({}), 1, 7).boxed(), 1);
        assert!(matches!(driver.step(SECOND), crate::Step::Invoke(_)));
        for (f, outcome) in [("acquire", Outcome::Ok), (event, Outcome::Unasked)] {
            driver.report(&Update {
                time: SECOND,
                thread: 0,
                f,
                key: &Value::Null,
                value: &Value::Null,
                error: None,
                outcome,
            });
        }
        assert!(matches!(driver.step(2 * SECOND), crate::Step::Invoke(op) if op.f == expected));
    }
}

#[test]
fn a_handover_follows_the_end_of_a_fault_only_on_request() {
    let releases = |handovers: &str| {
        let given = json!({"writes-per-hold": 1_000_000, "handovers": handovers});
        let mut holders = new_holders(given, 3, 7);
        for ended in [5 * SECOND, 9 * SECOND] {
            holders.update(&Update::unasked(ended, FAULT_ENDED, &json!(1)));
        }
        let mut service = LockService::new(true, (0, 0));
        let trace = simulate(holders, 3, 20 * SECOND, move |now, op| {
            service.respond_with_holder_paused(now, op)
        });
        let events = trace.events.iter();
        let released = events.filter(|it| it.f == "release" && it.outcome == Outcome::Ok);
        Vec::from_iter(released.map(|it| it.time / SECOND))
    };
    assert_eq!(releases("2s"), [2]);
    assert_eq!(releases("2s, after-faults"), [2, 10]);
}

#[test]
fn a_late_grant_is_released_unless_the_next_acquire_succeeds() {
    let (key, late, newer) = (json!("L0"), json!({"token": 7}), json!({"token": 8}));
    for (next, expected, token) in [
        (None, "release", 7),
        (Some(Outcome::Fail), "release", 7),
        (Some(Outcome::Ok), "put", 8),
    ] {
        let mut holders = new_holders(json!({}), 1, 1);
        let update = Update {
            thread: 0,
            key: &key,
            ..Update::unasked(SECOND, LATE_GRANT, &late)
        };
        if next.is_some() {
            holders.accept();
        }
        holders.update(&update);
        if let Some(outcome) = next {
            holders.update(&Update {
                f: "acquire",
                value: &newer,
                outcome,
                ..update
            });
        }
        let op = holders.invocation(0, holders.holders[0].next_op_and_time().1);
        assert_eq!((op.f, &op.value["token"]), (expected, &json!(token)));
    }
}
