//! `crash`: no server or client process exits unexpectedly.

use std::collections::BTreeMap;

use history::{EventRef, History};
use rustc_hash::FxHashSet;
use serde_json::Value;

use crate::log_pattern::normalize;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Declaration, Evidence, Example, Functions,
    Reason, Scope, Subject, Violation,
};
use analysis::exit_reasons::ExitReasons;
use analysis::exits::{
    Cause, UNEXPECTED_EXIT, classify_exits, describe_exit, text_field, unexplained_exits,
};
use analysis::host;
use analysis::unknown::not_applicable;

pub(crate) static CRASH: Property = Property {
    name: "crash",
    aliases: &[],
    promise: "No service exits unless a fault kills it. If `asserts` names `crash`, the same holds for \
     client processes.",
    method: "\
Every unexplained `exit` event is a crash. A pass covers only services with a `start` event. In a
cell without `asserts`, a client's exit is a harness failure, because clients are usually test
code.

The verdict quotes the process's panic, failed assertion, exception or fatal log line, which also
ends the fingerprint, so that a known crash hides no other. Failing that, it quotes the last error
or line. If the service stays down, the node's other logs are searched too.

Sources: Jepsen's crash checkers and etcd's robustness tests.

### Explained exits

A fault explains one exit of each of its `services` (by default all) on its target nodes, until 1
s after its end. The exit must match the fault's `exits`. For a kill, the default is `signal 9`. A
fault that only degrades a process, such as a disk fault, explains only the exits that it lists.

The entry `any` allows every orderly exit. For a degrading fault, it lapses once the fault is
healed and the next fault on that service has begun.

Only an injected disk error allows a crash signal: SIGABRT, SIGBUS, SIGILL, SIGFPE, SIGTRAP or
SIGSYS, or an exit status of 128 plus its number. Not even a disk error excuses the crash signal
SIGSEGV or a runtime's report of a nil dereference, because neither is deliberate.

A service may also exit while its node's data is damaged, after removal from the cluster, or as
its key `restart` allows. An excused exit that no kill caused is a [blind
spot](../verdicts.md#blind-spots).

The verdict is `unknown` if:

- A service exits while the host's disk is full, or by `signal 9` when the host is out of memory.
- A server gets a crash signal after it accepted wiped or rolled-back data and that fault ended.
  It may have repaired the data since.

### Example

Then the fault kills n2, so nothing explains the exit on n1.",
    declaration: Declaration::reading(Functions::Any).in_scope(Scope::Always),
    params: &[],
    counts: metrics! {
        number "watched": "services monitored for exits",
        number "exits": "exits of services",
        number "by_faults": "exits that a fault explains",
        number "by_host": "exits explained by a full disk or an out-of-memory kill",
        number "crashes": "unexplained exits",
    },
    evidence: &[Evidence::of(&["watched"], 1)],
    example: Example {
        history: r#"0 observer start - {"service":"db"} @n1
            10 nemesis kill - {"id":1,"phase":"begin","target":"n1"}
            11 observer exit - {"service":"db","how":"signal 9"} @n1"#,
        change: (r#""target":"n1""#, r#""target":"n2""#),
    },
    laws: &[],
    check,
    violations: Some(violations),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let observed = || history.events().filter(|event| event.is_observer());
    let watched: FxHashSet<(&str, &str)> = observed()
        .filter(|event| event.f() == "start")
        .map(|event| (event.node().unwrap_or("?"), text_field(event, "service")))
        .collect();
    let causes = classify_exits(history);
    let unexplained = causes
        .iter()
        .filter(|(_, cause)| matches!(cause, Cause::Unexplained));
    let unexplained: Vec<_> = unexplained.map(|(exit, _)| *exit).collect();
    let (by_host, crashes): (Vec<EventRef<'_>>, Vec<EventRef<'_>>) = unexplained
        .iter()
        .filter(|&&exit| is_checked_exit(exit))
        .partition(|&&exit| host::problem_causing_exit(history, exit).is_some());
    let result = if let Some(&first) = crashes.first() {
        CheckResult::invalid(explain_crash(history, &ExitReasons::of(history), first))
    } else if let Some(&first) = by_host.first() {
        let why = host::problem_causing_exit(history, first).unwrap_or_default();
        CheckResult::unknown(Reason::Host(format!("{}: {why}", describe_exit(first))))
    } else if let Some((exit, _)) = causes
        .iter()
        .find(|(_, cause)| matches!(cause, Cause::PossibleDamage))
    {
        CheckResult::unknown(Reason::Coverage(format!(
            "{}; the server had accepted wiped or older data earlier, which may or may not be the cause: see its log",
            describe_exit(*exit)
        )))
    } else if watched.is_empty() {
        not_applicable("process exits were not monitored")
    } else {
        CheckResult::valid()
    };
    describe_excused_exits(history, &causes)
        .into_iter()
        .fold(result, CheckResult::blind_spot)
        .count("watched", watched.len() as u64)
        .count("exits", causes.len() as u64)
        .count("by_faults", (causes.len() - unexplained.len()) as u64)
        .count("by_host", by_host.len() as u64)
        .count("crashes", crashes.len() as u64)
}

fn violations(history: &History, _budget: &Budget) -> Vec<Violation> {
    let mut services = FxHashSet::default();
    let reasons = ExitReasons::of(history);
    unexplained_exits(history)
        .into_iter()
        .filter(|&exit| {
            is_checked_exit(exit) && host::problem_causing_exit(history, exit).is_none()
        })
        .filter(|&exit| services.insert((text_field(exit, "service"), detail(&reasons, exit))))
        .map(|exit| explain_crash(history, &reasons, exit))
        .collect()
}

/// Describes each kind of exit that was tolerated although no fault killed the process.
fn describe_excused_exits(
    history: &History,
    causes: &[(EventRef<'_>, Cause<'_>)],
) -> Vec<BlindSpot> {
    let by_faults = causes.iter().filter_map(|(exit, cause)| match cause {
        Cause::Excused(fault) => Some((*exit, format!("`{}`", fault.begin.f()))),
        Cause::Damage => Some((*exit, "damaged data".to_owned())),
        _ => None,
    });
    let allowed = history
        .events()
        .filter(|event| event.is_observer() && event.f() == "expected-exit")
        .filter_map(|exit| match text_field(exit, "excuse") {
            "?" if text_field(exit, "how") == "exit status 0" => None,
            "?" => Some((exit, "`restart`".to_owned())),
            excuse => Some((exit, excuse.to_owned())),
        });
    let mut kinds: BTreeMap<_, (u64, u64)> = BTreeMap::new();
    for (exit, excuse) in by_faults.chain(allowed) {
        let kind = (
            exit.node().unwrap_or("a node"),
            text_field(exit, "service"),
            text_field(exit, "how"),
            excuse,
        );
        kinds.entry(kind).or_insert((0, exit.time())).0 += 1;
    }
    let sentences = kinds
        .into_iter()
        .map(|((node, service, how, excuse), (count, first_ns))| {
            let when = match count {
                1 => format!("at {}", words::at(first_ns)),
                _ => format!("{count} times"),
            };
            BlindSpot::new(
                BlindSpotKind::ExcusedExit,
                Subject::Service {
                    name: service.to_owned(),
                    node: node.to_owned(),
                },
                format!("{when} with {how}, excused by {excuse}"),
            )
        });
    sentences.collect()
}

/// One sentence for each exit of a client program that no fault explains.
pub fn client_crashes(history: &History) -> Vec<String> {
    let exits = unexplained_exits(history).into_iter();
    exits
        .filter(|&exit| is_client_exit(exit))
        .map(describe_exit)
        .collect()
}

fn is_client_exit(exit: EventRef<'_>) -> bool {
    let header = &exit.history().header;
    let clients = header.params.get("clients").and_then(Value::as_object);
    exit.node().zip(clients).is_some_and(|(node, clients)| {
        clients.values().any(|client| client == node)
            && header.nodes.iter().all(|server| server != node)
            && !crate::role_nodes(exit.history()).any(|other| other == node)
    })
}

/// Whether an exit can be a violation. Client exits count only if the suite sets `asserts`.
fn is_checked_exit(exit: EventRef<'_>) -> bool {
    let asserts_all = exit.history().header.params.get("asserts_all");
    asserts_all != Some(&Value::Bool(true)) || !is_client_exit(exit)
}

/// The end of a crash's fingerprint. The reason is a part of its own, so that a `known` entry
/// without it still matches.
fn detail(reasons: &ExitReasons<'_>, exit: EventRef<'_>) -> String {
    let how = words::slug(text_field(exit, "how"));
    let fatal = reasons.quotation(exit).filter(|it| it.is_fatal);
    match fatal.map(|it| normalize(it.text)) {
        Some(reason) if !reason.is_empty() => format!("{how}:{reason}"),
        _ => how,
    }
}

fn explain_crash(history: &History, reasons: &ExitReasons<'_>, exit: EventRef<'_>) -> Violation {
    let mut story = Story::default();
    let (service, how) = (text_field(exit, "service"), text_field(exit, "how"));
    let node = exit.node().unwrap_or("a node");
    story.add(exit, format!("{service} on {node} exits: {how}"));
    story.add_faults(history, 0..exit.index());
    let mut summary = describe_exit(exit);
    if let Some(quoted) = reasons.quotation(exit) {
        let place = if quoted.is_fatal {
            "in"
        } else {
            "at the end of"
        };
        summary += &format!("; {place} {}: {}", quoted.file, quoted.text);
    }
    story
        .violation(
            UNEXPECTED_EXIT.of(service),
            Subject::node(exit.node()),
            summary,
        )
        .with_detail(detail(reasons, exit))
        .with_gist(describe_exit(exit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        CRASH.check(&script::history("register", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0 observer start - {"service":"db"} @n1
        10 nemesis kill - {"id":1,"phase":"begin","target":"n1,n2"}
        11 observer exit - {"service":"db","how":"signal 9"} @n1
        20 nemesis kill - {"id":1,"phase":"end","target":"n1,n2"}"#;

    #[test]
    fn an_exit_that_no_fault_explains_is_reported() {
        let good = check_script(GOOD);
        assert_valid(&good);
        assert_eq!(good.counted("by_faults"), Some(1));
        assert_eq!(
            violation_summary(&check_script(&GOOD.replace("signal 9", "exit status 101"))),
            "Unexpected exit of db on n1 at 0.011 s: exit status 101"
        );
        assert_eq!(
            check_script(&GOOD.replace("@n1", "@n3")).counted("crashes"),
            Some(1)
        );
    }

    /// A fault's declared effect counts, not its name.
    #[test]
    fn a_fault_explains_only_its_declared_exits() {
        let restart = GOOD.replace("kill", "restart-gracefully");
        assert_invalid(&check_script(&restart));
        let ends = restart.replace(
            "\"phase\":\"begin\"",
            r#""phase":"begin","programs":"ended","exits":["exit status 0"]"#,
        );
        assert_invalid(&check_script(&ends));
        let exits = ends.replace("\"how\":\"signal 9\"", "\"how\":\"exit status 0\"");
        assert_valid(&check_script(&exits));
    }

    /// Checks a history in which `db` exits at `at_ms`, with a fault on its node from 1 s to 3 s.
    fn check_exit_with_fault(begin: &str, end: &str, at_ms: u64, how: &str) -> CheckResult {
        check_script(&format!(
            r#"0 observer start - {{"service":"db"}} @n1
            1000 nemesis f - {{"id":1,"phase":"begin","target":"n1","programs":"degraded",{begin}}}
            3000 nemesis f - {{"id":1,"phase":"end","target":"n1"{end}}}
            {at_ms} observer exit - {{"service":"db","how":"{how}"}} @n1"#
        ))
    }

    #[test]
    fn only_disk_errors_excuse_a_crash_signal() {
        let (any, errors) = (r#""exits":["any"]"#, r#""exits":["any","crash"]"#);
        assert_valid(&check_exit_with_fault(any, "", 2000, "exit status 1"));
        for how in ["signal 7", "signal 6", "exit status 134"] {
            assert_invalid(&check_exit_with_fault(any, "", 2000, how));
            assert_invalid(&check_exit_with_fault(errors, "", 3100, how));
            let excused = check_exit_with_fault(errors, "", 2000, how);
            assert_valid(&excused);
            assert_eq!(
                excused.blind_spot_texts().collect::<Vec<_>>(),
                [format!(
                    "db on n1 exited at 2.000 s with {how}, excused by `f`"
                )]
            );
        }
    }

    #[test]
    fn data_damage_excuses_a_crash_only_until_restored() {
        let damage = r#""exits":["signal 9"],"data":"damaged","damaged_ns":1500000000"#;
        let verdict = |end, at_ms| check_exit_with_fault(damage, end, at_ms, "signal 11").verdict;
        let restored = r#","restored_ns":{"n1":2900000000}"#;
        assert_eq!(verdict(restored, 1200), Verdict::Invalid);
        assert_eq!(verdict(restored, 2000), Verdict::Valid);
        assert_eq!(verdict(restored, 9000), Verdict::Invalid);
        assert_eq!(verdict("", 9000), Verdict::Valid);
        assert!(matches!(
            verdict(r#","outdated":true"#, 9000),
            Verdict::Unknown(_)
        ));
    }

    #[test]
    fn one_kill_explains_one_exit() {
        let again =
            format!("{GOOD}\n30 observer exit - {{\"service\":\"db\",\"how\":\"signal 9\"}} @n1");
        assert_eq!(
            violation_summary(&check_script(&again)),
            "Unexpected exit of db on n1 at 0.030 s: signal 9"
        );
    }

    #[test]
    fn an_out_of_memory_kill_is_unknown() {
        let text = r#"
            0 observer start - {"service":"db"} @n1
            700 observer exit - {"service":"db","how":"signal 9"} @n1
            1000 observer host - {"why":"out-of-memory","from_ns":500000000,"until_ns":1000000000} @n1"#;
        let found = check_script(text);
        let Verdict::Unknown(Reason::Host(why)) = &found.verdict else {
            panic!("{found:?}")
        };
        assert!(
            why.ends_with(
                "signal 9: the kernel killed a process because the host ran out of memory"
            )
        );
        for other in [
            text.replace("signal 9", "signal 6"),
            text.replace("700 ", "400 "),
        ] {
            assert_invalid(&check_script(&other));
        }
    }

    #[test]
    fn unmonitored_services_make_the_verdict_unknown() {
        let unwatched = GOOD.replace("start", "leader");
        assert_not_applicable(&check_script(&unwatched));
    }

    #[test]
    fn a_fault_explains_only_exits_of_its_targets() {
        let with = |fields: &str| {
            check_script(&GOOD.replace(r#""begin""#, &format!(r#""begin",{fields}"#))).verdict
        };
        assert_eq!(with(r#""services":["db"]"#), Verdict::Valid);
        assert_eq!(with(r#""services":["db/agent"]"#), Verdict::Valid);
        assert_eq!(with(r#""services":["agent"]"#), Verdict::Invalid);
        let missed = r#""programs":"ended","verified":false"#;
        assert_eq!(with(missed), Verdict::Invalid);
        assert_eq!(with(&format!(r#"{missed},"since_ns":1"#)), Verdict::Valid);
    }

    #[test]
    fn a_fault_does_not_explain_a_later_exit() {
        assert_valid(&check_script(&GOOD.replace("11 ", "900 ")));
        let late = GOOD.replace("11 ", "2000 ");
        assert_invalid(&check_script(&late));
        let stall = r#"1990 observer host - {"why":"stopped","from_ns":30000000}"#;
        assert_valid(&check_script(&format!("{late}\n{stall}")));
    }

    #[test]
    fn an_exit_may_be_recorded_after_the_next_fault_started() {
        let second = r#"
            21 nemesis kill - {"id":2,"phase":"begin","target":"n1"}
            23 observer exit - {"service":"db","how":"signal 9"} @n1"#;
        let text = GOOD.replace("11 ", "22 ") + second;
        assert_valid(&check_script(&text));
    }

    #[test]
    fn a_client_exit_is_a_violation_only_with_explicit_assertions() {
        let text = r#"
            param clients {"0":"c1","1":"c2"}
            0 observer start - {"service":"db"} @n1
            5 nemesis kill - {"id":1,"phase":"begin","target":"c2"}
            6 observer exit - {"service":"client","how":"signal 9"} @c2
            7 observer exit - {"service":"client","how":"exit status 1"} @c1"#;
        assert_invalid(&check_script(text));
        let text = format!("param asserts_all true{text}");
        assert_valid(&check_script(&text));
        assert_invalid(&check_script(&text.replace("@c1", "@n1")));
        assert_eq!(
            client_crashes(&script::history("register", &text)),
            ["Unexpected exit of client on c1 at 0.007 s: exit status 1"]
        );
    }

    #[test]
    fn each_crashed_service_is_listed_once() {
        let text = r#"
            1 observer exit - {"service":"db","how":"signal 6"} @n1
            2 observer exit - {"service":"db","how":"signal 6"} @n2
            3 observer exit - {"service":"proxy","how":"signal 6"} @n2"#;
        let all = CRASH.violations(&script::history("register", text), &Budget::unlimited());
        assert_eq!(all.len(), 2);
        assert!(all[1].summary.starts_with("Unexpected exit of proxy"));
    }

    #[test]
    fn a_healed_fault_excuses_no_exit_after_the_next_fault_began() {
        let text = r#"0 observer start - {"service":"db"} @n1
            10 nemesis disk-slow - {"id":1,"phase":"begin","target":"n1","programs":"degraded","exits":["any"]}
            20 nemesis disk-slow - {"id":1,"phase":"end","target":"n1"}
            30 nemesis disk-error - {"id":2,"phase":"begin","target":"n1","programs":"degraded","exits":["any","crash"]}
            40 observer exit - {"service":"db","how":"exit status 1"} @n1
            50 nemesis disk-error - {"id":2,"phase":"end","target":"n1"}"#;
        let once = check_script(text);
        assert_valid(&once);
        assert!(
            once.blind_spot_texts()
                .any(|it| it.ends_with("`disk-error`"))
        );
        let failed_restart = r#"60 observer exit - {"service":"db","how":"exit status 1"} @n1"#;
        let history = script::history("register", &format!("{text}\n{failed_restart}"));
        assert_invalid(&CRASH.check(&history, &Budget::unlimited()));
    }

    #[test]
    fn a_disk_error_excuses_no_memory_error() {
        for (how, is_logged, expected) in [
            ("signal 11", false, Verdict::Invalid),
            ("exit status 139", false, Verdict::Invalid),
            ("exit status 2", true, Verdict::Invalid),
            ("exit status 2", false, Verdict::Valid),
        ] {
            let text = format!(
                r#"0 observer start - {{"service":"db"}} @n1
                1 nemesis f - {{"id":1,"phase":"begin","target":"n1","programs":"degraded","exits":["any","crash"]}}
                2 observer exit - {{"service":"db","how":"{how}"}} @n1
                3 observer exit-reason - {{"service":"db","nth":1,"memory_error":{is_logged}}} @n1"#
            );
            let history = script::history("register", &text);
            assert_eq!(
                CRASH.check(&history, &Budget::unlimited()).verdict,
                expected
            );
        }
    }

    #[test]
    fn crashes_with_different_reasons_are_different_violations() {
        let text = r#"
            1 observer expected-exit - {"service":"db","how":"exit status 3"} @n1
            2 observer exit - {"service":"db","how":"exit status 1"} @n1
            3 observer exit - {"service":"db","how":"exit status 1"} @n2
            4 observer exit-reason - {"service":"db","nth":2,"file":"db.log","text":"no epoch 7","fatal":true} @n1
            5 observer exit-reason - {"service":"db","nth":1,"file":"db.log","text":"bye"} @n2"#;
        let all = violations(&script::history("register", text), &Budget::unlimited());
        assert!(
            all[0]
                .summary
                .ends_with("exit status 1; in db.log: no epoch 7")
        );
        assert!(all[1].summary.ends_with("; at the end of db.log: bye"));
        let details = Vec::from_iter(all.iter().filter_map(|it| it.detail.as_deref()));
        assert_eq!(details, ["exit-status-1:no-epoch", "exit-status-1"]);
    }
}
