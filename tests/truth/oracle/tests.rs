//! Each test starts from a correct passing run, and breaks one invariant.

use checkers::Reason;
use cluster::journal::ServiceState;
use serde_json::{from_value, json};

use super::*;
use crate::timeline::{Condition, NEVER};

struct RunFixture {
    case: Case,
    reported: ReportedResults,
    truth: GroundTruth,
}

impl RunFixture {
    /// A passing 10 s run in which a fenced holder is paused from 2 s to 6 s.
    fn passing() -> RunFixture {
        let cell = json!({
            "workload": "lock",
            "workload-params": {"holder": "fenced"},
            "time-limit": "10s",
            "faults": [{"at": "2s", "fault": "freeze", "target": "holder", "for": "4s"}],
        });
        let case = Case {
            cell,
            ..Case::default()
        };
        let valid = |name| {
            json!({
                "name": name, "asserted": true, "took_ms": 0, "verdict": "valid", "counts": [],
            })
        };
        let faults = json!([{
            "id": 1, "fault": "freeze", "target": "holder", "resolved": "c1", "begin_ms": 2010,
            "end_ms": 6010, "landed": true, "healed": true, "evidence": "",
        }]);
        let reported = ReportedResults {
            exit: 0,
            check_exit: 0,
            plan: case.cell.clone(),
            properties: from_value(case.asserted_checkers().into_iter().map(valid).collect())
                .unwrap(),
            faults: from_value(faults).unwrap(),
            notes: Vec::new(),
        };
        let truth = GroundTruth {
            accepted: Vec::new(),
            timeline: Timeline::new(),
        };
        let mut run = RunFixture {
            case,
            reported,
            truth,
        };
        run.set_pause_periods(&[(2005, 6020)]);
        run.add_accepted_write("L0", 1)
            .add_accepted_write("L0", 3)
            .add_accepted_write("L1", 2)
            .add_accepted_write("L0", 3);
        run.assert_findings(&[]);
        run
    }

    fn set_cell_key(&mut self, key: &str, value: Value) -> &mut RunFixture {
        self.case.cell[key] = value.clone();
        self.reported.plan[key] = value;
        self
    }

    fn add_accepted_write(&mut self, key: &str, token: u64) -> &mut RunFixture {
        let seq = self.truth.accepted.len() + 1;
        let entry = json!({"seq": seq, "op": "put", "key": key, "token": token});
        self.truth.accepted.push(from_value(entry).unwrap());
        self
    }

    fn set_fault_periods(
        &mut self,
        victim: &str,
        condition: Condition,
        periods: &[(u64, u64)],
    ) -> &mut RunFixture {
        self.truth
            .timeline
            .insert((victim.to_owned(), condition), periods.to_vec());
        self
    }

    fn set_pause_periods(&mut self, periods: &[(u64, u64)]) -> &mut RunFixture {
        self.set_fault_periods("c1", Condition::Service(ServiceState::Paused), periods)
    }

    fn set_exit_code(&mut self, exit: i32) -> &mut RunFixture {
        (self.reported.exit, self.reported.check_exit) = (exit, exit);
        self
    }

    fn property(&mut self, name: &str) -> &mut Property {
        self.reported
            .properties
            .iter_mut()
            .find(|property| property.name == name)
            .unwrap()
    }

    fn mark_violated(&mut self, name: &str) -> &mut RunFixture {
        self.property(name).checked.verdict = Verdict::Invalid;
        self.set_exit_code(1)
    }

    #[track_caller]
    fn assert_findings(&self, expected: &[FindingKind]) {
        let findings = find_discrepancies(&self.case, &self.reported, &self.truth);
        let kinds: Vec<FindingKind> = findings.iter().map(|(kind, _)| *kind).collect();
        assert_eq!(kinds, expected, "{findings:?}");
    }
}

#[test]
fn an_accepted_stale_write_must_not_pass_where_it_is_asserted() {
    let mut run = RunFixture::passing();
    run.add_accepted_write("L0", 1)
        .assert_findings(&[FindingKind::MissedStaleWrite]);
    run.set_cell_key("asserts", json!(["fencing"]))
        .assert_findings(&[FindingKind::MissedStaleWrite]);
    run.set_exit_code(3).assert_findings(&[]);
    run.set_exit_code(0)
        .set_cell_key("asserts", json!(["crash"]))
        .assert_findings(&[]);
}

#[test]
fn correct_conclave_with_fenced_holders_must_not_exit_1() {
    let mut run = RunFixture::passing();
    run.set_exit_code(1)
        .assert_findings(&[FindingKind::FalsePositive]);
    run.add_accepted_write("L0", 1)
        .mark_violated("stale-writes")
        .assert_findings(&[FindingKind::FalsePositive]);
    run.set_cell_key("system-params", json!({"token-from-stale-state": true}))
        .assert_findings(&[]);
}

#[test]
fn disabled_fencing_excuses_only_a_real_stale_write() {
    let mut run = RunFixture::passing();
    run.set_cell_key("resource-params", json!({"fencing": false}));
    run.mark_violated("stale-writes")
        .assert_findings(&[FindingKind::FalsePositive]);
    run.add_accepted_write("L0", 1).assert_findings(&[]);
    run.mark_violated("split-brain")
        .assert_findings(&[FindingKind::FalsePositive]);
}

#[test]
fn a_fault_must_last_as_planned_in_the_journal() {
    for periods in [
        &[][..],
        &[(2005, 5000)],
        &[(4000, 6020)],
        &[(2005, 3000), (4000, 6020)],
        &[(2005, NEVER)],
    ] {
        let mut run = RunFixture::passing();
        run.set_pause_periods(periods)
            .assert_findings(&[FindingKind::FaultNotAsPlanned]);
        run.set_exit_code(3).assert_findings(&[]);
    }
    RunFixture::passing()
        .set_pause_periods(&[(2005, 10_000)])
        .assert_findings(&[FindingKind::FaultTiming]);
}

#[test]
fn a_fault_duration_counts_from_its_actual_start() {
    let mut run = RunFixture::passing();
    run.reported.faults[0].begin_ms = Some(4000);
    run.set_pause_periods(&[(4000, 8000)]).assert_findings(&[]);
    run.set_pause_periods(&[(4000, 6000)])
        .assert_findings(&[FindingKind::FaultNotAsPlanned]);
    for begin_ms in [Some(0), None] {
        run.reported.faults[0].begin_ms = begin_ms;
        run.set_pause_periods(&[(0, 6000)])
            .assert_findings(&[FindingKind::FaultNotAsPlanned]);
    }
}

#[test]
fn a_permanent_fault_must_last_until_the_time_limit() {
    let killed = Condition::Service(ServiceState::Killed);
    for fault in [
        json!({"at": "2s", "fault": "kill", "for": "end"}),
        json!({"at": "2s", "fault": "kill", "params": {"restart": false}}),
    ] {
        let mut run = RunFixture::passing();
        run.set_cell_key("faults", json!([fault]));
        run.set_fault_periods("c1", killed, &[(2005, 2022)])
            .assert_findings(&[FindingKind::FaultNotAsPlanned]);
        run.set_fault_periods("c1", killed, &[(2005, 10_001)])
            .assert_findings(&[]);
        run.set_fault_periods("c1", killed, &[(2005, NEVER)])
            .assert_findings(&[]);
    }
}

#[test]
fn a_flapping_partition_must_keep_flapping_in_both_directions() {
    let mut run = RunFixture::passing();
    let fault = json!({
        "at": "2s", "fault": "cut", "target": "flapping n1-n2", "for": "6s",
        "params": {"down": "1s", "up": "1s"},
    });
    run.set_cell_key("faults", json!([fault])).reported.faults[0].resolved = "n1-n2".to_owned();
    let cut = Condition::Partitioned;
    let flaps = [(2000, 3000), (4000, 5000), (6000, 7000)];
    run.set_fault_periods("n1>n2", cut, &flaps)
        .assert_findings(&[FindingKind::FaultNotAsPlanned]);
    run.set_fault_periods("n2>n1", cut, &flaps[..1])
        .assert_findings(&[FindingKind::FaultTiming]);
    run.set_fault_periods("n2>n1", cut, &flaps)
        .assert_findings(&[]);
}

#[test]
fn every_asserted_checker_must_have_run() {
    RunFixture::passing()
        .set_cell_key("asserts", json!(["bank"]))
        .assert_findings(&[FindingKind::CheckerNotRun]);
    RunFixture::passing()
        .set_cell_key("checker-params", json!({"max_terms": 3}))
        .assert_findings(&[FindingKind::CheckerNotRun]);
    let mut run = RunFixture::passing();
    run.property("crash").asserted = false;
    run.property("split-brain").checked.verdict =
        Verdict::Unknown(Reason::NotApplicable("no terms".into()));
    run.assert_findings(&[FindingKind::CheckerNotRun; 2]);
}

#[test]
fn the_plan_must_agree_with_the_suite() {
    let mut run = RunFixture::passing();
    run.case.cell["time-limit"] = "10000ms".into();
    run.reported.plan["workload-params"]["ttl"] = "3s".into();
    run.assert_findings(&[]);
    run.case.cell["faults"][0]["for"] = "5s".into();
    run.case.cell["resource-params"]["fencing"] = false.into();
    run.case.cell["random-faults"]["faults"] = json!(["cut"]);
    run.assert_findings(&[FindingKind::SettingIgnored; 3]);
}

#[test]
fn a_time_limit_moves_only_by_the_wait_for_a_failover() {
    for (awaits, limit, ignored) in [
        (true, "12s", 0),
        (true, "13s", 1),
        (true, "9s", 1),
        (false, "12s", 1),
    ] {
        let mut run = RunFixture::passing();
        let planned = &mut run.reported.plan["faults"][0];
        planned["awaits-failover"] = awaits.into();
        let lasted_ms = parse_duration_ms(&planned["for"]).unwrap() + 1500;
        let outcome = &mut run.reported.faults[0];
        outcome.end_ms = outcome.begin_ms.map(|ms| ms + lasted_ms);
        run.reported.plan["time-limit"] = limit.into();
        let found = find_ignored_settings(&run.case.cell, &run.reported);
        assert_eq!(found.count(), ignored, "{awaits} {limit}");
    }
}

#[test]
fn schism_check_must_reproduce_the_exit_code_of_the_run() {
    let mut run = RunFixture::passing();
    run.reported.exit = 3;
    run.assert_findings(&[FindingKind::CheckDisagrees]);
}

#[test]
fn a_fault_shortened_by_the_time_limit_must_be_reported() {
    let mut run = RunFixture::passing();
    run.case.cell["time-limit"] = "6s".into();
    run.case.cell["faults"][0]["for"] = "9s".into();
    run.reported.plan = run.case.cell.clone();
    run.assert_findings(&[FindingKind::FaultNotAsPlanned]);
    run.reported
        .notes
        .push("fault 1 (freeze holder at 2s) was cut short".to_owned());
    run.assert_findings(&[]);
    run.case.cell.as_object_mut().unwrap().remove("time-limit");
    run.assert_findings(&[FindingKind::FaultNotAsPlanned]);
}

#[test]
fn a_later_fault_of_another_kind_is_no_overrun() {
    let mut run = RunFixture::passing();
    let faults = json!([
        {"at": "2s", "fault": "kill", "target": "holder", "for": "4s"},
        {"at": "12s", "fault": "rolling-restart", "target": "all", "for": "1s"},
    ]);
    let mut later = run.reported.faults[0].clone();
    (later.id, later.begin_ms, later.end_ms) = (2, Some(14_000), Some(15_000));
    run.set_cell_key("faults", faults)
        .reported
        .faults
        .push(later);
    for (periods, findings) in [
        ([(2005, 6020), (12_100, 12_400)], &[][..]),
        (
            [(2005, 11_000), (12_100, 12_400)],
            &[FindingKind::FaultTiming],
        ),
        (
            [(2005, 6020), (16_000, 16_400)],
            &[FindingKind::FaultTiming],
        ),
    ] {
        run.set_fault_periods("c1", Condition::Service(ServiceState::Killed), &periods)
            .assert_findings(findings);
    }
}
