use cluster::actions::step::Exchange;
use serde_json::{Value, json};

use super::harm::Overwrites;
use super::ledger::Ledger;
use super::load::Load;
use super::profile::Profile;
use super::retries;
use super::selection::Selection;
use super::units;
use super::values::{as_time_s, shape_of};

const MS: i64 = 1_000_000;
const EPOCH_S: f64 = 1.8e9;
/// `a` is frozen during this time.
const FAULT_MS: [i64; 2] = [3000, 9000];

/// Copies `a` and `b`, whose requests take effect in one store.
struct Script(Ledger);

fn time(ms: i64) -> f64 {
    EPOCH_S + ms as f64 / 1e3
}

impl Script {
    fn new() -> Script {
        let mut ledger = Ledger::default();
        ledger.epoch_s = EPOCH_S;
        for (last, node) in [(1, "a"), (2, "b")] {
            ledger
                .replicas
                .insert([10, 0, 0, last].into(), node.to_owned());
        }
        Script(ledger)
    }

    fn request(&mut self, node: &str, ms: i64, form: u32) {
        let exchange = Exchange {
            at_ns: (ms * MS).unsigned_abs(),
            port: 7,
            server: "n1".to_owned(),
            command: String::new(),
            form,
            known_ns: (ms * MS).unsigned_abs(),
            position: None,
        };
        self.0.add_exchange(node, "db", exchange, 0);
    }

    /// A change of a table, whose request was sent at the first time, and accepted at the second.
    fn change(
        &mut self,
        node: &str,
        [sent_ms, made_ms]: [i64; 2],
        table: &str,
        old: Value,
        new: Value,
    ) {
        self.request(
            node,
            sent_ms,
            1 + table.len() as u32 + u32::from(old.is_null()),
        );
        let line = json!({
            "id": format!("{node} {sent_ms}"), "client": if node == "a" { "10.0.0.1:7" } else { "10.0.0.2:7" },
            "time": time(made_ms), "verb": if old.is_null() { "INSERT" } else { "UPDATE" },
            "table": table, "key": ["id"], "old": old, "new": new,
        });
        self.0
            .add_line("db", serde_json::from_value(line).unwrap(), 0);
        assert_eq!(self.0.attribute(0).len(), 1);
    }

    /// `a` makes ten changes, `b` takes over with ten more, and then one that `a` sent before its pause arrives.
    fn with_late_write(
        table: &str,
        row_at: impl Fn(&str, i64, i64) -> Value,
        is_update: bool,
    ) -> Script {
        let mut script = Script::new();
        let mut old = if is_update {
            row_at("a", 0, 0)
        } else {
            Value::Null
        };
        let steps = (1..=20).map(|step| {
            if step <= 10 {
                ("a", step, step * 290)
            } else {
                ("b", step, 2000 + step * 290)
            }
        });
        for (node, step, ms) in steps.chain([("a", 11, 2990)]) {
            let made_ms = if ms == 2990 { 8900 } else { ms + 1 };
            let new = row_at(node, step, ms);
            script.change(node, [ms, made_ms], table, old.clone(), new.clone());
            if is_update {
                old = new;
            }
        }
        script
    }

    fn replaced(&self, shares_work: bool) -> Vec<String> {
        let profile = Profile::new(&self.0, &[]);
        let fault = FAULT_MS[0] * MS..FAULT_MS[1] * MS;
        let overwrites = Overwrites::new(&profile, std::slice::from_ref(&fault), shares_work);
        let all = profile
            .effects
            .iter()
            .flat_map(|effect| overwrites.replaced_columns(effect));
        all.map(str::to_owned).collect()
    }

    fn has_repeat(&self) -> bool {
        self.has_repeat_under(&Load::default())
    }

    fn has_repeat_under(&self, load: &Load) -> bool {
        let profile = Profile::new(&self.0, &[]);
        let mut seen = std::collections::BTreeSet::new();
        let mut all = units::find(&profile, load, FAULT_MS[0] * MS)
            .into_iter()
            .flatten();
        !all.all(|unit| seen.insert(unit))
    }
}

#[test]
fn a_late_update_counts_for_its_value_but_not_for_its_time_or_its_writers_name() {
    let status = |node: &str, _, ms| json!({"id": 1, "who": format!("host-{node}"), "seen": time(ms), "value": 5});
    assert!(
        Script::with_late_write("status", status, true)
            .replaced(false)
            .is_empty()
    );
    let price = |node: &str, step: i64, ms| json!({"id": 1, "who": node, "seen": time(ms), "amount": step * 37 % 101});
    assert_eq!(
        Script::with_late_write("prices", price, true).replaced(false),
        ["amount"]
    );
}

#[test]
fn a_late_write_may_take_a_lease_that_has_expired_but_not_one_that_is_held() {
    for (successor_ms, expected) in [(500, 0), (60_000, 3)] {
        let lease = |node: &str, _, ms: i64| {
            let (token, length_ms) = if node == "a" {
                (1, 20_000)
            } else {
                (2, successor_ms)
            };
            json!({"id": 1, "holder": node, "token": token, "until": time(ms + length_ms)})
        };
        let replaced = Script::with_late_write("lease", lease, true).replaced(false);
        assert_eq!(replaced.len(), expected, "{replaced:?}");
    }
}

#[test]
fn a_late_increment_is_harmless_only_among_copies_that_share_the_work() {
    let count = std::cell::Cell::new(0);
    let row = |_: &str, _, _| json!({"id": 1, "count": count.replace(count.get() + 10)});
    let script = Script::with_late_write("balance", row, true);
    assert_eq!(
        [script.replaced(false).len(), script.replaced(true).len()],
        [1, 0]
    );
}

#[test]
fn an_item_repeats_by_its_rising_number_but_not_by_chance_or_by_a_counter_of_its_process() {
    let serial = std::cell::Cell::new(0);
    let has_repeat = |columns: &dyn Fn(&str, i64) -> Value| {
        let row = |node: &str, step, ms| {
            let mut row = columns(node, step);
            (row["id"], row["made"]) = (
                serial.replace(serial.get() + 1).into(),
                time(ms).floor().into(),
            );
            row
        };
        Script::with_late_write("items", row, false).has_repeat()
    };
    assert!(has_repeat(&|_, step| json!({"number": step})));
    assert!(has_repeat(
        &|_, step| json!({"body": format!(r#"{{"job": "job-{step}"}}"#)})
    ));
    assert!(!has_repeat(&|_, step| json!({"quantity": step * 7 % 5})));
    let audit = |node: &str, step: i64| json!({"line": if node == "a" { step } else { step - 10 }, "what": format!("{node}{step}")});
    assert!(!has_repeat(&audit));
}

#[test]
fn a_second_names_the_work_that_was_scheduled_for_it_but_not_a_record_of_other_work() {
    let has_repeat = |ahead_ms: i64, has_other_work: bool| {
        let mut script = Script::new();
        for step in 0..12 {
            let (node, ms) = (["a", "b"][step as usize % 2], step * 500);
            if has_other_work {
                let mail = json!({"id": step, "order": step});
                script.change(node, [ms, ms + 1], "mails", Value::Null, mail);
                let mail = json!({"id": 100 + step, "order": 100 + step});
                script.change(node, [ms + 2, ms + 3], "mails", Value::Null, mail);
            }
            let row = json!({"id": 1000 + step, "at": time(ms + ahead_ms).floor()});
            script.change(node, [ms + 4, ms + 5], "runs", Value::Null, row);
        }
        script.has_repeat()
    };
    assert!(has_repeat(0, false));
    assert!(!has_repeat(500_000, true));
    assert!(!has_repeat(0, true));
}

#[test]
fn a_change_that_a_skewed_store_has_timed_counts_for_when_it_was_reported() {
    for skew_ms in [-60_000, 0, 60_000] {
        let mut script = Script::new();
        script.0.may_be_skewed = true;
        script.request("a", 5000, 1);
        let line = json!({
            "client": "10.0.0.1:7", "time": time(5001 + skew_ms), "committed": time(5002 + skew_ms),
            "verb": "INSERT", "table": "mails", "new": {"id": 1},
        });
        let line = serde_json::from_value(line).unwrap();
        script.0.add_line("db", line, 5040 * MS);
        let made_ns = script.0.attribute(5040 * MS)[0].made_ns;
        assert!((5000 * MS..5041 * MS).contains(&made_ns), "{made_ns}");
    }
}

#[test]
fn what_a_store_has_lost_is_not_done_twice() {
    let row = |node: &str, step, _| json!({"id": format!("{node}{step}"), "number": step});
    let mut script = Script::with_late_write("items", row, false);
    assert!(script.has_repeat());
    let kept = Vec::from_iter(
        (1..=10)
            .map(|step| format!("a {}", step * 290))
            .chain(["a 2990".to_owned()]),
    );
    script.0.add_line(
        "db",
        serde_json::from_value(json!({ "kept": kept })).unwrap(),
        0,
    );
    assert!(!script.has_repeat());
}

#[test]
fn the_work_is_what_a_job_adds_and_a_claim_stays_open_until_another_copy_takes_it() {
    let mut script = Script::new();
    let job = |id: i64, state: &str| json!({"id": id, "state": state});
    for id in 1..=4 {
        let at = |offset_ms| [id * 600 + offset_ms; 2].map(|ms| ms + 1);
        let made = |[sent_ms, _]: [i64; 2]| [sent_ms, sent_ms + 1];
        script.change("a", made(at(0)), "jobs", Value::Null, job(id, "running"));
        if id < 4 {
            script.change("a", made(at(100)), "mails", Value::Null, json!({"id": id}));
            script.change(
                "a",
                made(at(200)),
                "jobs",
                job(id, "running"),
                job(id, "done"),
            );
        }
    }
    let profile = Profile::new(&script.0, &[]);
    assert_eq!(profile.main_work().as_deref(), Some("INSERT mails"));
    assert!(profile.has_open_rows("a", 3000 * MS));
    script.change("b", [8000, 8001], "jobs", job(4, "running"), job(4, "done"));
    assert!(!Profile::new(&script.0, &[]).has_open_rows("a", 3000 * MS));
}

#[test]
fn a_claim_stays_open_if_the_same_script_finishes_jobs() {
    let mut script = Script::new();
    for step in 0..7 {
        let (ms, member) = (step * 400, json!({"member": step / 2}));
        let (verb, field) = [("SADD", "new"), ("SREM", "old")][step as usize % 2];
        script.request("a", ms, 1);
        let line = json!({
            "client": "10.0.0.1:7", "time": time(ms + 1), "verb": verb, "path": "claims",
            "row": format!("claims {}", step / 2), field: member,
        });
        script
            .0
            .add_line("db", serde_json::from_value(line).unwrap(), 0);
        script.0.attribute(0);
    }
    assert!(Profile::new(&script.0, &[]).has_open_rows("a", 2500 * MS));
}

#[test]
fn a_first_claim_is_open_although_another_copy_has_done_all_earlier_jobs() {
    let mut script = Script::new();
    let job = |id: i64, state: &str| json!({"id": id, "state": state});
    for id in 1..=5 {
        let (node, ms) = (if id < 5 { "b" } else { "a" }, id * 500);
        script.change(
            node,
            [ms, ms + 1],
            "jobs",
            job(id, "new"),
            job(id, "running"),
        );
        if id < 5 {
            let (old, new) = (
                job(id, "running"),
                json!({"id": id, "state": "done", "at": time(ms)}),
            );
            script.change(node, [ms + 50, ms + 51], "jobs", old, new);
        }
    }
    assert!(Profile::new(&script.0, &[]).has_open_rows("a", 2600 * MS));
}

#[test]
fn a_late_removal_is_stale_unless_the_row_is_the_senders_own_or_only_marks_a_shared_job() {
    let count = |row: Value, is_own: bool, shares_work: bool| {
        let mut script = Script::new();
        script.change("b", [5000, 5001], "rows", Value::Null, row.clone());
        if is_own {
            script.change("b", [5002, 5003], "rows", row.clone(), Value::Null);
            script.change("a", [2980, 8899], "rows", Value::Null, row.clone());
        }
        script.change("a", [2990, 8900], "rows", row, Value::Null);
        script.replaced(shares_work).len()
    };
    let (lock, mark) = (json!({"id": 6, "owner": "x"}), json!({"id": 6}));
    assert_eq!(count(lock.clone(), false, true), 2);
    assert_eq!(count(lock, true, true), 0);
    assert_eq!(count(mark.clone(), false, false), 1);
    assert_eq!(count(mark, false, true), 0);
}

#[test]
fn a_history_keeps_the_work_and_the_shared_rows_but_few_of_a_copys_own() {
    let mut script = Script::new();
    let row = |id: &str, step: i64| json!({"id": id, "step": step});
    for step in 1..=20 {
        let (node, ms) = (if step < 20 { "a" } else { "b" }, step * 1000);
        for (offset, table, id) in [
            (0, "prices", node),
            (2, "jobs", "all"),
            (4, "workers", node),
        ] {
            let times = [ms + offset, ms + offset + 1];
            script.change(node, times, table, row(id, step - 1), row(id, step));
        }
    }
    let profile = Profile::new(&script.0, &[]);
    let fault = 10_000 * MS..i64::MAX;
    let faults = std::slice::from_ref(&fault);
    let mut selection = Selection::new(&profile, Some("UPDATE prices"), faults);
    let mut kept = profile.effects.clone();
    kept.retain(|effect| selection.includes(effect));
    let count = |table: &str| kept.iter().filter(|it| it.object == table).count();
    assert_eq!(["prices", "jobs", "workers"].map(count), [20, 20, 4]);
}

#[test]
fn two_workers_with_the_same_pid_are_no_repeat() {
    let mut script = Script::new();
    for (start, node, pid) in [(0, "a", 7), (10, "b", 7), (5000, "a", 19)] {
        let row = |count: i64| json!({"id": start, "pid": pid, "count": count});
        script.change(node, [start, start + 1], "workers", Value::Null, row(0));
        for count in 1..=6 {
            let ms = start + count * 400;
            script.change(node, [ms, ms + 1], "workers", row(count - 1), row(count));
            let mail = json!({"id": ms, "order": ms});
            script.change(node, [ms + 2, ms + 3], "mails", Value::Null, mail);
        }
    }
    assert!(!script.has_repeat());
}

#[test]
fn a_retry_on_a_new_connection_is_stale_unless_its_sender_leads_again() {
    let count_stale = |writers: &str, takes_lock: bool, port: u16| {
        let mut script = Script::new();
        let row = |step: i64| json!({"id": 1, "amount": step * 37 % 101});
        let lock = |node: &str| json!({"id": 1, "holder": node});
        script.change("b", [4000, 4001], "lock", lock("a"), lock("b"));
        for (step, writer) in (1..).zip(writers.chars()) {
            let ms = if step <= 2 {
                step * 1000
            } else {
                4000 + step * 1000
            };
            if step == 6 && takes_lock {
                script.change("a", [ms - 9, ms - 8], "lock", lock("b"), lock("a"));
            }
            script.change(
                &writer.to_string(),
                [ms, ms + 1],
                "prices",
                row(step - 1),
                row(step),
            );
        }
        let retry = script
            .0
            .effects
            .iter_mut()
            .find(|it| it.made_ns > 10_000 * MS);
        retry.unwrap().statement.port = port;
        retries::backdate(&mut script.0.effects);
        script.replaced(false).len()
    };
    assert_eq!(count_stale("aabbbabb", false, 8), 1);
    assert_eq!(count_stale("aabbbabb", false, 7), 0);
    assert_eq!(count_stale("aabbbabb", true, 8), 0);
    assert_eq!(count_stale("aabbbaaa", false, 8), 0);
}

#[test]
fn jobs_that_finish_out_of_order_are_named_by_the_load_or_by_their_rise_overall() {
    let script_of = |count: i64| {
        let mut script = Script::new();
        let reversed_batches = (0..count).map(|step| 1000 + step / 4 * 4 + 3 - step % 4);
        for (step, order) in (0..).zip(reversed_batches.chain([1000 + count - 2])) {
            let (ms, mail) = (step * 500, json!({"id": step, "order": order}));
            script.change("a", [ms, ms + 1], "mails", Value::Null, mail);
        }
        script
    };
    let load = Load {
        units: (1000..1012).map(|order| (order.to_string(), 0)).collect(),
        ..Load::default()
    };
    assert!(script_of(12).has_repeat_under(&load));
    assert!(script_of(24).has_repeat());
}

#[test]
fn ids_leave_a_key_and_times_are_told_by_their_values() {
    assert_eq!(shape_of("bull:{mail}:17:lock"), "bull:{mail}:*:lock");
    assert_eq!(
        shape_of("/v1/users/ann@example.org/cards"),
        "/v1/users/*.org/cards"
    );
    for time in [
        "1800000000",
        "1800000000000",
        "2027-01-15 08:00:00",
        "2027-01-15T09:00:00+01:00",
    ] {
        assert_eq!(as_time_s(time), Some(EPOCH_S), "{time}");
    }
    assert_eq!(
        [as_time_s("1800"), as_time_s("order 1800000000")],
        [None; 2]
    );
}
