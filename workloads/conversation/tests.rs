use params::MS;
use params::Params;
use serde_json::Value;

use super::*;
use crate::driver::{Driver, Step};
use crate::generator::{Outcome, Update};
use crate::holder::{CLIENT_EXITED, FAULT_ENDED};

/// The threads that get the lock, and the duration. With `fault`, one lasts from 0.3 s to 4.3 s. With
/// `leaks`, the subject's release frees nothing.
fn play(script: &str, fault: bool, leaks: bool) -> (Vec<usize>, u64) {
    play_with([("script", json!(script))], fault, leaks)
}

fn play_with<const N: usize>(
    given: [(&str, Value); N],
    fault: bool,
    leaks: bool,
) -> (Vec<usize>, u64) {
    let params =
        Params::resolve(PARAMS, given.map(|(name, value)| (name.to_owned(), value))).unwrap();
    let mut driver = Driver::new(player::Player::new(&params).boxed(), 6);
    let (mut is_held, mut grants) = (false, Vec::new());
    for ms in 0..60_000 {
        let event = [(300, FAULT_BEGAN), (4_300, FAULT_ENDED)]
            .into_iter()
            .find(|it| fault && it.0 == ms);
        if let Some((_, f)) = event {
            driver.report(&Update::unasked(ms * MS, f, &Value::Null));
        }
        let op = match driver.step(ms * MS) {
            Step::Invoke(op) => op,
            Step::Wait(_) => continue,
            Step::Done => return (grants, ms),
        };
        assert!(op.f != "renew" || params.bool("renewable"));
        let mut outcome = Outcome::Ok;
        match op.f {
            _ if op.key != "L0000" => {}
            "acquire" if std::mem::replace(&mut is_held, true) => outcome = Outcome::Fail,
            "acquire" => grants.push(op.thread),
            "release" => is_held = leaks && op.thread == 0,
            _ => {}
        }
        driver.report(&Update {
            thread: op.thread,
            key: &op.key,
            outcome,
            ..Update::unasked(ms * MS, op.f, &Value::Null)
        });
    }
    panic!("`{}` did not end", params.text("script"));
}

#[test]
fn a_quiet_conversation_ends_once_a_rival_has_found_the_lock_free() {
    assert_eq!(play("alone", false, false).0, [0, 3]);
    assert_eq!(play("gives-up", false, false).0, [1, 3]);
    assert_eq!(play("contended", false, false).0, [1, 3, 3]);
}

#[test]
fn after_a_fault_the_subject_must_get_the_lock_again() {
    for script in SCRIPTS.iter().filter(|&&it| it != TAKES_OVER) {
        let (grants, _) = play(script, true, false);
        assert!(grants.ends_with(&[3, 0, 1]), "{script}: {grants:?}");
    }
}

#[test]
fn rivals_that_cannot_renew_take_turns_until_after_the_fault() {
    let given = |script| [("script", json!(script)), ("renewable", json!(false))];
    assert_eq!(play_with(given("alone"), false, false).0, [0, 3]);
    for script in SCRIPTS.iter().filter(|&&it| it != TAKES_OVER) {
        let (grants, _) = play_with(given(script), true, false);
        assert!(grants.ends_with(&[3, 0, 1]), "{script}: {grants:?}");
        // The fault and the calm after it last for more than five turns.
        assert!(grants.len() >= 5 + 3, "{script}: {grants:?}");
    }
}

#[test]
fn a_restarted_subject_warms_up_again_before_it_returns() {
    let params = Params::resolve(PARAMS, []).unwrap();
    let mut driver = Driver::new(player::Player::new(&params).boxed(), 6);
    let mut keys = Vec::new();
    for now in (0..20_000).map(|ms| ms * MS) {
        for f in [FAULT_BEGAN, CLIENT_EXITED, FAULT_ENDED] {
            if now == 300 * MS {
                driver.report(&Update::unasked(now, f, &Value::Null));
            }
        }
        if let Step::Invoke(op) = driver.step(now) {
            keys.extend((op.thread == 0 && op.f == "acquire").then(|| op.key.clone()));
            driver.report(&Update {
                thread: op.thread,
                key: &op.key,
                outcome: Outcome::Ok,
                ..Update::unasked(now, op.f, &Value::Null)
            });
        }
    }
    assert_eq!(keys, ["W0l0000", "L0000", "W0l0000", "L0000"]);
}

#[test]
fn a_standstill_ends_the_conversation_after_its_bound() {
    let (grants, ms) = play("alone", false, true);
    assert_eq!(grants, [0]);
    assert!((12_000..13_000).contains(&ms), "{ms}");
}

#[test]
fn the_subject_is_the_first_to_ask_for_a_dead_holders_lock_and_does_so_after_its_expiry() {
    let given = [("script", TAKES_OVER), ("expiry", "4s")];
    let given = given.map(|(name, value)| (name.to_owned(), json!(value)));
    let params = Params::resolve(PARAMS, given).unwrap();
    let mut driver = Driver::new(player::Player::new(&params).boxed(), 6);
    let mut grants = 0;
    let mut calls = Vec::new();
    for now in (0..20_000).map(|ms| ms * MS) {
        let op = match driver.step(now) {
            Step::Invoke(op) => op,
            Step::Wait(_) => continue,
            Step::Done => break,
        };
        if op.key == "L0000" && op.f != "renew" {
            calls.push((op.thread, op.f, now > 4_000 * MS));
        }
        driver.report(&Update {
            thread: op.thread,
            key: &op.key,
            outcome: Outcome::Ok,
            ..Update::unasked(now, op.f, &Value::Null)
        });
        grants += u64::from(op.f == "acquire");
        if op.f == "acquire" && grants == HOLDER_GRANT {
            for (thread, f) in [
                (0, FAULT_BEGAN),
                (1, CLIENT_EXITED),
                (3, CLIENT_EXITED),
                (0, FAULT_ENDED),
            ] {
                driver.report(&Update {
                    thread,
                    ..Update::unasked(now, f, &Value::Null)
                });
            }
        }
    }
    let expected = [
        (1, "acquire", false),
        (0, "acquire", true),
        (0, "release", true),
        (3, "acquire", true),
        (3, "release", true),
    ];
    assert_eq!(calls, expected);
}
