//! An impact claims only what the history shows: that writes continued, or which repair they awaited.

use std::ops::Range;

use ::params::MS;
use checkers::impact::{Outage, Resumed, measure};
use history::History;
use proptest::prelude::*;
use serde_json::json;

use crate::script;

const OBSERVED: &str = "param sources [\"a1\"]\n";
/// When the workload stops, in ms.
const END: u64 = 40_000;

fn kill(id: u64, node: &str, time: Range<u64>) -> String {
    let mut value = json!({"id": id, "phase": "begin", "target": node, "programs": "ended"});
    let begin = format!("{} nemesis kill - {value}\n", time.start);
    value["phase"] = "end".into();
    value["healing_ns"] = (time.end * MS).into();
    format!("{begin}{} nemesis kill - {value}\n", time.end)
}

/// One operation in each period, except during the silence.
fn repeated(operation: &str, period: u64, silence: Range<u64>) -> String {
    let times = (0..=END).step_by(period as usize);
    let times = times.filter(|ms| !silence.contains(ms));
    times.map(|ms| format!("{ms}-{ms} {operation}\n")).collect()
}

/// A history in which n1 is down from 10 s to 22 s.
fn with_fault(workload: &str, lines: &[&str]) -> History {
    let end = format!("{END} observer tick\n");
    let script = [&lines.concat(), &kill(1, "n1", 10_000..22_000), &end];
    script::history(workload, &script.map(String::as_str).concat())
}

fn outage(history: &History) -> Option<Outage> {
    measure(history).remove(0).outage
}

fn resumed(workload: &str, lines: &[&str]) -> Option<Resumed> {
    outage(&with_fault(workload, lines)).map(|it| it.resumed)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..crate::made::cases() })]

    #[test]
    fn a_silence_under_a_fault_is_never_continued_service(
        (workload, operation) in prop::sample::select(vec![
            ("register", "A write x 1 -> 1"),
            ("observed", "A put r 1 -> 1"),
            ("observed", "A run j 1 -> 1"),
            ("lock", "A put r 1 -> 1"),
            ("leader", "A renew L 1 -> 1"),
        ]),
        period in 50_u64..6000,
        from in 0_u64..15_000,
        to in 22_000_u64..45_000,
    ) {
        let header = if workload == "observed" { OBSERVED } else { "" };
        let writes = repeated(operation, period, from..to);
        prop_assert_ne!(resumed(workload, &[header, &writes]), Some(Resumed::Uninterrupted));
    }
}

#[test]
fn an_application_that_stops_writing_has_an_outage() {
    let with_silence = |silence| {
        let writes = repeated("A put r 1 -> 1", 500, silence);
        outage(&with_fault("observed", &[OBSERVED, &writes])).unwrap()
    };
    assert_eq!(with_silence(0..0).resumed, Resumed::Uninterrupted);
    let long = with_silence(10_001..28_000);
    assert_eq!(
        (long.ms, long.precision_ms, long.resumed),
        (18_000, 500, Resumed::AfterRepair)
    );
    let short = with_silence(10_001..14_000);
    assert_eq!((short.ms, short.resumed), (4000, Resumed::DuringFault));
    assert_eq!(with_silence(10_001..END + 1).resumed, Resumed::Never);
}

#[test]
fn an_application_may_resume_after_the_time_limit() {
    let writes = repeated("A put r 1 -> 1", 500, 10_501..28_000);
    let limit = format!(
        "25000 observer asked - {}\n",
        json!({"until_ns": 25_000 * MS})
    );
    let found = outage(&with_fault("observed", &[OBSERVED, &writes, &limit])).unwrap();
    assert_eq!((found.ms, found.resumed), (17_500, Resumed::AfterRepair));
}

#[test]
fn an_application_that_stops_after_the_repair_did_not_continue() {
    let writes = repeated("A put r 1 -> 1", 500, 23_000..END + 1);
    assert_eq!(
        resumed("observed", &[OBSERVED, &writes]),
        Some(Resumed::Never)
    );
}

#[test]
fn a_job_continues_if_it_keeps_its_schedule() {
    let with_period = |ms| {
        resumed(
            "observed",
            &[OBSERVED, &repeated("A run j 1 -> 1", ms, 0..0)],
        )
    };
    assert_eq!(with_period(2000), Some(Resumed::Uninterrupted));
    assert_eq!(with_period(13_000), None);
}

#[test]
fn clients_that_send_no_writes_measure_nothing() {
    for operations in [
        String::new(),
        repeated("A read x null -> 1", 100, 0..0),
        repeated("A execute - 1 -> 1", 1000, 0..0),
        repeated("A write x 1 -> 1", 100, 10_200..15_000),
        "10100-10101 A write x 1 -> 1\n".to_owned(),
    ] {
        assert_eq!(resumed("register", &[&operations]), None, "{operations}");
    }
}

#[test]
fn a_lock_that_answers_does_not_show_that_its_holder_writes() {
    let refusals = repeated("B acquire L null -> fail held", 100, 0..0);
    assert_eq!(resumed("leader", &[&refusals]), None);
    let renewals = repeated("A renew L null -> 1", 100, 0..0);
    let with_writes = |silence| {
        resumed(
            "lock",
            &[&renewals, &repeated("A put r 1 -> 1", 100, silence)],
        )
    };
    assert_eq!(with_writes(0..0), Some(Resumed::Uninterrupted));
    assert_eq!(with_writes(10_000..25_000), None);
    assert_eq!(with_writes(100..25_000), None);
}

#[test]
fn a_wait_for_a_blocking_lock_is_an_outage_of_the_protected_writes() {
    let writes = repeated("A put r 1 -> 1", 100, 10_000..15_000);
    let wait = "9950-14990 B acquire L null -> 1\n";
    assert_eq!(
        resumed("lock", &[&writes, wait]),
        Some(Resumed::DuringFault)
    );
}

#[test]
fn an_outage_names_its_repair_if_another_fault_remains() {
    let restart = kill(2, "n2", 12_000..12_500);
    for (resumes, repaired) in [(13_500, Some(2)), (23_000, None)] {
        let mut lines = repeated("A write x 1 -> 1", 100, 12_000..resumes);
        for ms in (12_000..resumes).step_by(100) {
            lines += &format!("{ms}-{ms} A write x 1 -> fail unavailable\n");
        }
        let history = with_fault("register", &[&lines, &restart]);
        let found = outage(&history).unwrap();
        assert_eq!(found.resumed, Resumed::AfterRepair);
        assert_eq!(found.repaired.and_then(|fault| fault.id), repaired);
    }
}
