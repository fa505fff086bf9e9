//! Tests that a lock violation among many operations, some indeterminate, yields a short
//! counterexample without search, and that the counterexample alone is a violation.

use history::{Event, Header, History, Kind, Process};
use linearizable::Linearizable;
use linearizable::models::MODELS;
use serde_json::{Value, json};
use verdict::{Budget, CheckResult, Verdict};

const THREADS: u64 = 5;
const HOLDS: u64 = 20_000;
/// One in this many releases is indeterminate; `ACQUIRE_LOST` is the same for acquires.
const RELEASE_LOST: u64 = 10;
const ACQUIRE_LOST: u64 = 15;

/// The bug at the end of the history.
#[derive(Clone, Copy, PartialEq)]
enum SeededBug {
    None,
    /// The lock is granted while another thread holds it.
    DoubleGrant,
    /// The holder releases twice.
    DoubleRelease,
}

struct LockClients {
    events: Vec<Event>,
    /// The current process of each thread.
    process: Vec<u64>,
    token: u64,
}

impl LockClients {
    fn push_event(&mut self, thread: usize, kind: Kind, f: &str, value: Value) {
        let process = Process::Number(self.process[thread]);
        let time = self.events.len() as u64;
        self.events
            .push(Event::new(time, process, kind, f, value).with_key("L"));
    }

    fn record_operation(&mut self, thread: usize, f: &str, is_acknowledged: bool) {
        self.push_event(thread, Kind::Invoke, f, Value::Null);
        self.token += 1;
        if !is_acknowledged {
            self.push_event(thread, Kind::Info, f, Value::Null);
            self.process[thread] += THREADS;
            return;
        }
        let answer = match f {
            "acquire" => json!({"token": self.token}),
            _ => Value::Null,
        };
        self.push_event(thread, Kind::Ok, f, answer);
    }
}

/// A history of threads that hold a lock in turn, with a seeded bug near the end.
fn lock_history(model: &str, bug: SeededBug) -> History {
    let mut clients = LockClients {
        events: Vec::new(),
        process: (0..THREADS).collect(),
        token: 0,
    };
    let lost = |hold: u64, every: u64| hold % every == 7;
    for hold in 0..HOLDS {
        let thread = (hold % THREADS) as usize;
        clients.record_operation(thread, "acquire", !lost(hold, ACQUIRE_LOST));
        let goes_wrong = hold == HOLDS - 9;
        if bug == SeededBug::DoubleGrant && goes_wrong {
            clients.record_operation((thread + 1) % 5, "acquire", true);
        }
        let is_acknowledged = goes_wrong || lost(hold, ACQUIRE_LOST) || !lost(hold, RELEASE_LOST);
        clients.record_operation(thread, "release", is_acknowledged);
        if bug == SeededBug::DoubleRelease && goes_wrong {
            clients.record_operation(thread, "release", true);
        }
    }
    build_history(model, clients.events)
}

fn build_history(model: &str, events: Vec<Event>) -> History {
    let mut header = Header::new(model, &[]);
    header.params.insert("threads".to_owned(), json!(THREADS));
    crate::made::build(header, events)
}

fn check_linearizability(history: &History) -> CheckResult {
    verdict::run(&Linearizable, history, &Budget::unlimited())
}

#[test]
fn a_lock_violation_is_explained_without_search() {
    let locks = MODELS.iter().map(|model| model.name);
    let locks = locks.filter(|name| name.contains("mutex") || *name == "semaphore");
    for model in locks {
        let good = check_linearizability(&lock_history(model, SeededBug::None));
        assert_eq!(good.verdict, Verdict::Valid, "{model}");
        assert_eq!(good.counted("keys_by_shortcut"), Some(1), "{model}");
        for bug in [SeededBug::DoubleGrant, SeededBug::DoubleRelease] {
            let history = lock_history(model, bug);
            let bad = check_linearizability(&history);
            assert_eq!(bad.verdict, Verdict::Invalid, "{model}");
            assert_eq!(bad.counted("keys_by_shortcut"), Some(1), "{model}");
            let are_left_out = |note: &String| note.contains("are shown");
            assert!(!bad.notes.iter().any(are_left_out), "{model}");
            let counterexample = bad.counterexample.expect("a counterexample");
            assert!(
                counterexample.rows.len() <= 10,
                "{model}: {counterexample:?}"
            );
            let part = crate::counterexample_history(&history, &counterexample);
            assert_eq!(
                check_linearizability(&part).verdict,
                Verdict::Invalid,
                "{model}: {counterexample:?}"
            );
        }
    }
}
