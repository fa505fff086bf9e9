//! What the experiments after healing confirm and clear, on quiet and on noisy hosts.

use ::params::SECOND;
use checkers::progress::{Window, stalls};
use checkers::suspicions::{Symptom, missing_data, unready_servers};
use checkers::{Budget, CheckResult, Verdict, find};
use history::History;
use serde_json::json;
use testing::script;

/// The experiments begin at 10 s.
const RUN: &str = r#"nodes n1 n2
    param operations {"keys":"key","functions":{"enqueue":{"access":"write","steady":true},"dequeue":{"access":"write","steady":true},"acquire":{"access":"write","steady":false},"drain":{"access":"read","steady":false}}}
    10000 observer recovery-bounds - {"settle_ns":10000000000,"stuck_ns":30000000000,"start_ns":60000000000}
    10000 observer asked - {"until_ns":10000000000}"#;

fn run_of(parts: &[&str]) -> History {
    let mut history = script::history("", &format!("{RUN}\n{}", parts.join("\n")));
    history.header = history.header.clone().with_end();
    history
}

/// One line for each second, from its time in ms.
fn each_second(seconds: std::ops::Range<u64>, line: impl Fn(u64) -> String) -> String {
    Vec::from_iter(seconds.map(|second| line(second * 1000))).join("\n")
}

/// The same request in each second.
fn repeated(seconds: std::ops::Range<u64>, request: &str) -> String {
    each_second(seconds, |ms| format!("{}-{} {request}", ms + 1, ms + 2))
}

fn host(why: &str, from_ms: u64, ms: u64, waited_ms: u64) -> String {
    let [from_ns, until_ns, waited_ns] =
        [from_ms, from_ms + ms, waited_ms].map(|ms| ms * 1_000_000);
    let value =
        json!({"why": why, "from_ns": from_ns, "until_ns": until_ns, "waited_ns": waited_ns});
    format!("{} observer host - {value} @n2", from_ms + ms)
}

fn check(name: &str, parts: &[&str]) -> CheckResult {
    find(name)
        .unwrap()
        .check(&run_of(parts), &Budget::unlimited())
}

fn is_violated(name: &str, parts: &[&str]) -> bool {
    check(name, parts).verdict == Verdict::Invalid
}

fn confirmed_stall(parts: &[&str]) -> Option<Symptom> {
    let history = run_of(parts);
    let mut all = stalls(&history, Window::new(history.end(), 10 * SECOND)).into_iter();
    Some(all.find(|one| one.violation.is_some())?.symptom)
}

fn unready(until: u64, symptom: &str, exits: fn(u64) -> u64) -> String {
    each_second(10..until, |ms| {
        let reason = json!([{"symptom": symptom, "node": "n2", "why": "down", "exits": exits(ms)}]);
        format!("{ms} observer readiness - {reason}")
    })
}

#[test]
fn a_server_is_stuck_if_it_could_run_for_the_whole_bound() {
    let is_stuck = |until, more: &str| {
        is_violated(
            "server-recovery",
            &[&unready(until, "not-ready", |_| 0), more],
        )
    };
    // Every combination of a stall and a deadline: the stall explains its length and one recovery.
    for (until, stall_ms) in (65..85).flat_map(|until| [0, 170, 2000, 9000].map(|ms| (until, ms))) {
        let lost_ms = stall_ms + if stall_ms >= 300 { 3000 } else { 0 };
        let expected = (until - 11) * 1000 - lost_ms >= 60_000;
        assert_eq!(
            is_stuck(until, &host("stopped", 50_000, stall_ms, 0)),
            expected,
            "{until} s, {stall_ms} ms"
        );
    }
    assert!(!is_stuck(90, "40500 observer readiness - []"));
    assert!(!is_stuck(90, &host("starved", 0, 90_000, 50_000)));
    let wipe = r#"1 nemesis wipe - {"id":1,"phase":"begin","target":"n2","data":"damaged"}"#;
    assert!(!is_stuck(90, wipe));
}

#[test]
fn catching_up_earns_time_and_a_repeated_error_is_quoted() {
    let violation = |until, field: &str| {
        let round = format!(
            r#"50500 observer readiness - [{{"symptom":"not-ready","node":"n2","why":"",{field}}}]"#
        );
        check(
            "server-recovery",
            &[&unready(until, "not-ready", |_| 0), &round],
        )
        .counterexample
    };
    assert!(violation(100, r#""catching_up":true"#).is_none());
    assert!(violation(120, r#""catching_up":true"#).is_some());
    let summary = violation(100, r#""logged":"cannot bind""#).unwrap().summary;
    assert!(summary.ends_with("is allowed; n2 keeps logging: cannot bind"));
}

#[test]
fn a_server_that_keeps_logging_that_it_cannot_rejoin_gets_less_time() {
    let is_stuck = |logs_stuck: fn(u64) -> bool| {
        let rounds = each_second(10..40, |ms| {
            let reason = json!([{"symptom": "not-ready", "node": "n2", "why": "", "logs_stuck": logs_stuck(ms)}]);
            format!("{ms} observer readiness - {reason}")
        });
        let run = RUN.replace(r#""start_ns""#, r#""logged_ns":20000000000,"start_ns""#);
        let history = script::history("", &format!("{run}\n{rounds}"));
        unready_servers(&history)[0].violation.is_some()
    };
    assert!(is_stuck(|ms| ms > 15_000));
    assert!(!is_stuck(|ms| ms > 25_000));
    assert!(!is_stuck(|ms| ms < 38_000));
    assert!(!is_stuck(|ms| ms != 25_000));
}

#[test]
fn a_crash_loop_needs_new_exits_and_an_unreadable_status_proves_nothing() {
    let state = |symptom, exits| {
        let found = unready_servers(&run_of(&[&unready(90, symptom, exits)])).remove(0);
        (found.violation.is_some(), found.is_open)
    };
    assert_eq!(state("crash-loop", |ms| ms / 5000), (true, false));
    assert_eq!(state("crash-loop", |_| 1), (false, true));
    assert_eq!(state("unobserved", |_| 0), (false, false));
}

#[test]
fn refusals_count_from_the_time_at_which_the_server_is_ready() {
    let (ok, refused) = (
        "1-2 A enqueue - 1 -> 1",
        "A enqueue - 2 -> fail unavailable",
    );
    let after = |until, more: &str| confirmed_stall(&[ok, &repeated(5..until, refused), more]);
    assert_eq!(after(20, ""), Some(Symptom::Failing));
    let starting = unready(30, "not-ready", |_| 0);
    assert_eq!(after(35, &starting), None);
    assert_eq!(after(45, &starting), Some(Symptom::Failing));
    let busy = each_second(0..45, |ms| host("starved", ms, 1000, 600));
    assert_eq!(after(45, &busy), Some(Symptom::Failing));
    let stalls = each_second(0..45, |ms| host("stopped", ms, 400, 0));
    assert_eq!(after(45, &stalls), None);
    let of_controller = stalls.replace(" @n2", "");
    assert_eq!(after(45, &of_controller), Some(Symptom::Failing));
}

#[test]
fn a_starved_server_that_sheds_load_is_not_stuck() {
    let refused = repeated(5..45, "A enqueue - 2 -> fail unavailable");
    let hung = each_second(4..45, |ms| {
        format!("{ms}-{} B{ms} enqueue - 3 -> fail timeout", ms + 1000)
    });
    let stall = |more: &str| confirmed_stall(&["1-2 A enqueue - 1 -> 1", &refused, &hung, more]);
    assert!(stall("").is_some());
    assert_eq!(
        stall(&each_second(0..45, |ms| host("starved", ms, 1000, 600))),
        None
    );
}

#[test]
fn a_free_lock_must_be_granted() {
    let (grant, release) = (
        "1-2 A acquire L null -> null",
        "3-4 A release L null -> null",
    );
    let refused = |until| repeated(5..until, "B acquire L null -> fail held");
    assert_eq!(
        confirmed_stall(&[grant, release, &refused(40)]),
        Some(Symptom::OrphanedLock)
    );
    assert_eq!(confirmed_stall(&[grant, release, &refused(30)]), None);
    assert_eq!(confirmed_stall(&[grant, &refused(40)]), None);
    let unknown = "20000-20500 C acquire L null -> info timeout";
    assert_eq!(
        confirmed_stall(&[grant, release, &refused(40), unknown]),
        None
    );
    let waiting = repeated(5..40, "B wait L null -> null");
    assert_eq!(
        confirmed_stall(&[grant, release, &waiting]),
        Some(Symptom::LostWakeUp)
    );
}

#[test]
fn consumers_must_get_a_waiting_message() {
    for (produce, nothing, something) in [
        (
            "enqueue - 1 -> 1",
            "dequeue - null -> fail no-message",
            "dequeue - null -> 1",
        ),
        (
            r#"send - [["send","x",1]] -> [["send","x",[0,1]]]"#,
            r#"poll - [["poll"]] -> [["poll",{"x":[]}]]"#,
            r#"poll - [["poll"]] -> [["poll",{"x":[[0,1]]}]]"#,
        ),
    ] {
        let (produced, empty) = (
            format!("1-2 A {produce}"),
            repeated(5..40, &format!("B {nothing}")),
        );
        assert_eq!(
            confirmed_stall(&[&produced, &empty]),
            Some(Symptom::StalledConsumers)
        );
        assert_eq!(confirmed_stall(&[&empty]), None);
        let long_poll = format!("0-4 C {something}");
        assert_eq!(confirmed_stall(&[&long_poll, &produced, &empty]), None);
        assert_eq!(
            confirmed_stall(&[&produced, &format!("3-4 C {something}"), &empty]),
            None
        );
    }
}

#[test]
fn repeated_hangs_add_up_unless_a_fault_or_an_empty_queue_explains_them() {
    let hangs = |error: &str, more: &str| {
        let episode = |ms: u64| {
            format!(
                "{ms}-{} A enqueue - 1 -> 1\n{}-{} A dequeue - null -> fail {error}",
                ms + 1,
                ms + 2,
                ms + 3990
            )
        };
        confirmed_stall(&[&[0, 4000, 8000, 12_000].map(episode).join("\n"), more])
    };
    assert_eq!(hangs("held", ""), Some(Symptom::Hanging));
    assert_eq!(hangs("no-message", ""), None);
    assert_eq!(hangs("held", "param availability_bound_ms 5000"), None);
    let pause = r#"1000 nemesis freeze - {"id":1,"phase":"begin","target":"n1"}
        11000 nemesis freeze - {"id":1,"phase":"end","target":"n1"}"#;
    assert_eq!(hangs("held", pause), None);
}

#[test]
fn only_a_ready_servers_refusal_of_a_final_read_is_a_violation() {
    let refused = |error| {
        let reads = repeated(11..45, &format!("A drain - null -> fail {error}"));
        confirmed_stall(&["10500 observer readiness - []", &reads])
    };
    assert_eq!(refused("unavailable"), Some(Symptom::Failing));
    assert_eq!(refused("TypeError"), None);
}

#[test]
fn missing_data_is_lost_once_it_has_stopped_arriving() {
    let adds = "1-2 A add - 1 -> 1\n3-4 A add - 2 -> 2\n5-6 A add - 3 -> 3
        10001-10002 A final-read - null -> [1,2,3] @n1";
    let reads = |seconds, list| repeated(seconds, &format!("B final-read - null -> {list} @n2"));
    for name in ["lost-writes", "convergence"] {
        let is_lost = |a: &str, b: &str| is_violated(name, &[adds, a, b]);
        assert!(is_lost(
            &reads(10..23, "[1,3]"),
            &host("stopped", 21_000, 170, 0)
        ));
        assert!(!is_lost(
            &reads(10..23, "[1,3]"),
            &host("stopped", 12_000, 9000, 0)
        ));
        // A replica without later writes may only be behind.
        assert!(!is_lost(&reads(10..23, "[1]"), ""));
        assert!(is_lost(&reads(10..45, "[1]"), ""));
        assert!(!is_lost(&reads(10..30, "[1]"), &reads(30..45, "[1,2]")));
        assert!(is_lost(&reads(10..30, "[2,1]"), &reads(30..45, "[1,2]")));
    }
}

#[test]
fn the_markers_of_repeated_replays_are_no_progress() {
    let round = |ms: u64| {
        format!(
            r#"{ms}-{ms} A send - [["send","x",{ms}]] -> [["send","x",[{ms},{ms}]]]
            {ms}-{ms} B poll - [["poll","x",0]] -> [["poll",{{"x":[[0,1],[{ms},{ms}]]}}]] @n1
            {ms}-{ms} C poll - [["poll","x",0]] -> [["poll",{{"x":[]}}]] @n2"#
        )
    };
    let sent = r#"1-2 A send - [["send","x",1]] -> [["send","x",[0,1]]]"#;
    let found = missing_data(&run_of(&[sent, &each_second(11..45, round)])).unwrap();
    assert_eq!((found.symptom, found.is_open), (Symptom::Behind, false));
}

#[test]
fn a_replica_that_advances_is_not_stuck_and_does_not_pass() {
    let verdict = |position: fn(u64) -> u64, unchanged_ms: fn(u64) -> u64| {
        let answers = each_second(10..50, |ms| {
            let answers = [
                ("n1", 99, ms - 10_000),
                ("n2", position(ms), unchanged_ms(ms)),
            ];
            answers.map(|(node, at, idle)| {
                let value = json!({"position": at, "state": {"a": at}, "unchanged_ns": idle * 1_000_000});
                format!("{ms} observer replica-state - {value} @{node}")
            }).join("\n")
        });
        check("replicas", &[&answers]).verdict.describe()
    };
    assert_eq!(verdict(|_| 7, |ms| ms - 10_000), "invalid");
    assert!(verdict(|ms| ms / 1000, |_| 0).starts_with("unknown(n2 stayed at position 49"));
    assert_eq!(verdict(|ms| ms / 1000 + 50, |_| 0), "valid");
}

#[test]
fn a_former_owner_may_release_only_an_idempotent_lock_and_never_renew() {
    let holds = r#"0-1 A acquire L {"ttl_ms":100} -> {"token":1}
        200-201 B acquire L {"ttl_ms":100} -> {"token":2}
        202-203 B release L {"token":2} -> null"#;
    let is_wrong = |a: &str, b: &str| is_violated("mutual-exclusion", &[holds, a, b]);
    let (release, declared) = (
        r#"A release L {"token":1} -> null"#,
        r#"param release "checks-owner""#,
    );
    assert!(!is_wrong(&format!("300-301 {release}"), ""));
    assert!(is_wrong(&format!("300-301 {release}"), declared));
    assert!(!is_wrong(&format!("50-301 {release}"), declared));
    let fenced = r#"50-299 A put L {"token":1} -> fail stale-token"#;
    assert!(is_wrong(fenced, r#"300-301 A renew L {"token":1} -> null"#));
    assert!(!is_wrong(
        fenced,
        r#"300-301 A renew L {"token":1} -> fail not-held"#
    ));
}

/// Checks `availability` with a default bound of 1 s. Writes fail from 2 s to `until_ms`.
fn outage(until_ms: u64, error: &str, more: &str) -> CheckResult {
    let write = |ms: u64| {
        if (2000..until_ms).contains(&ms) {
            format!("{ms}-{} A enqueue - 1 -> fail {error}", ms + 90)
        } else {
            format!("{ms}-{} A enqueue - 1 -> 1", ms + 1)
        }
    };
    let writes = Vec::from_iter((0..10_000).step_by(100).map(write)).join("\n");
    check(
        "availability",
        &[
            "param election_timeout_ms 500\nparam bound_ms 1000",
            &writes,
            more,
        ],
    )
}

fn fault(id: u64, fields: &str, from_ms: u64, to_ms: u64) -> String {
    let event = |ms, phase| format!(r#"{ms} nemesis f - {{"id":{id},"phase":"{phase}",{fields}}}"#);
    [event(from_ms, "begin"), event(to_ms, "end")].join("\n")
}

#[test]
fn slow_links_are_no_blind_spot_while_writes_are_served() {
    let slow = r#""target":"n1-n2","links":"impaired""#;
    let busy = [
        host("waited", 0, 10_000, 5000),
        host("waited", 0, 10_000, 5000),
        fault(1, slow, 1000, 2000),
    ];
    let brief = outage(0, "", &busy.join("\n"));
    assert_eq!(brief.verdict, Verdict::Valid);
    assert_eq!(brief.blind_spot_texts().count(), 0);
    let periodic = each_second(0..10, |ms| fault(ms + 1, slow, ms, ms + 900));
    let hidden = outage(9000, "unavailable", &periodic).verdict.describe();
    assert!(hidden.starts_with("unknown(no write for"), "{hidden}");
}

#[test]
fn a_slow_start_is_no_outage_but_a_running_server_that_refuses_is() {
    let kill = fault(
        1,
        r#""target":"n1,n2","programs":"ended","majority":false"#,
        1950,
        2500,
    );
    let starting = outage(8000, "unreachable", &kill);
    assert_eq!(
        (&starting.verdict, starting.blind_spot_texts().count()),
        (&Verdict::Valid, 1)
    );
    assert_eq!(outage(8000, "unavailable", &kill).verdict, Verdict::Invalid);
    let declared = format!("param recovery_time_ms 6000\n{kill}");
    assert_eq!(
        outage(8000, "unavailable", &declared).verdict,
        Verdict::Valid
    );
}

#[test]
fn one_consumer_must_get_some_of_the_waiting_messages() {
    let with = |receiver: fn(u64) -> u64| {
        confirmed_stall(&[&each_second(0..50, |ms| {
            let (missed, taken) = (ms + 10, ms + 20);
            format!(
                "{ms}-{ms} A enqueue - {ms} -> {ms}
                {missed}-{missed} B dequeue - null -> fail no-message @n2
                {taken}-{taken} C dequeue - null -> {ms} @n{}",
                receiver(ms / 1000)
            )
        })])
    };
    assert_eq!(
        with(|turn| 1 + turn % 2 * 2),
        Some(Symptom::StalledConsumers)
    );
    assert_eq!(with(|turn| 1 + turn % 3), None);
    assert_eq!(with(|_| 1), None, "a queue may have one active consumer");
}

#[test]
fn one_reader_of_a_log_must_get_the_messages_that_others_got() {
    let with = |offset: u64| {
        confirmed_stall(&[&each_second(0..50, |ms| {
            let (got, missed, at) = (ms + 10, ms + 20, ms / 1000);
            format!(
                r#"{ms}-{ms} A send - [["send","x",{at}]] -> [["send","x",[{at},{at}]]]
                {got}-{got} B poll - [["poll","x",{at}]] -> [["poll",{{"x":[[{at},{at}]]}}]]
                {missed}-{missed} C poll - [["poll","x",{offset}]] -> [["poll",{{"x":[]}}]]"#
            )
        })])
    };
    assert_eq!(with(2), Some(Symptom::StalledConsumers));
    assert_eq!(with(60), None, "nothing was sent at that offset");
}
