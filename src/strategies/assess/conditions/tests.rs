//! Properties of seeded records: no tick with an unmet condition, and no figure below that of a fault.

use checkers::impact::{Impact, Resumed};
use random::{Dice, Seed};
use records::result::Exit;
use report::impact::format_time;
use serde_json::json;

use super::*;
use crate::definitions::events::{Topology, events, server_names};
use crate::strategies::assess::record::Variant;
use crate::strategies::assess::risks::Status;
use crate::strategies::assess::sample::Sample;
use crate::strategies::assess::wording;

const REBOOT: Condition = Condition::TemporaryData {
    on_restart: false,
    on_all_servers: false,
};
const RESTART: Condition = Condition::TemporaryData {
    on_restart: true,
    on_all_servers: false,
};
const ALL_EVENTS: &str = "*";
/// Each condition with the events that must not get a tick, which are written out so that the test does not
/// repeat the rule.
const AFFECTED: [(Condition, &str); 10] = [
    (Condition::Settings, ALL_EVENTS),
    (Condition::Version, ALL_EVENTS),
    (Condition::Members, ALL_EVENTS),
    (Condition::DynamicConfiguration, ALL_EVENTS),
    (Condition::Jetstream, ALL_EVENTS),
    (Condition::Replicas, ALL_EVENTS),
    (
        Condition::SharedHost,
        "leader-isolation follower-isolation server-leader leader-lag leader-long-lag replacement restart-while-down",
    ),
    (
        REBOOT,
        "server-n1 server-n2 server-n3 server-leader leader-lag leader-long-lag replacement restart-while-down power-loss",
    ),
    (
        RESTART,
        "server-n1 server-n2 server-n3 server-leader leader-lag leader-long-lag replacement restart-while-down power-loss leader-crash leader-restart leader-return rolling-restart",
    ),
    (
        Condition::DataSize { megabytes: 900 },
        "follower-empty leader-empty replacement",
    ),
];

fn run_with(impacts: Vec<Impact>, event: &Event) -> Sample {
    let run = json!({
        "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
        "has_failed_recovery": false, "outcome": "passed", "violations": [],
    });
    let mut run: Sample = serde_json::from_value(run).unwrap();
    run.set_impacts(impacts, event.writes);
    run
}

fn harmless() -> Impact {
    let impact = json!({"outage": {"resumed": "during-fault", "ms": 500}, "lost_writes": 0});
    serde_json::from_value(impact).unwrap()
}

/// An assessment of three etcd servers in which nothing went wrong.
fn harmless_assessment() -> Assessment {
    let topology = Topology {
        members: server_names(3),
        ..Topology::default()
    };
    let mut all = Assessment::default();
    let catalogue = events(&systems::find("etcd").unwrap(), &topology);
    for event in [Event::default()].into_iter().chain(catalogue) {
        let runs = vec![run_with(vec![harmless()], &event)];
        all.events.push(EventResult {
            event,
            runs,
            ..EventResult::default()
        });
    }
    all
}

fn known(fingerprint: String) -> Known {
    let known = json!({"fingerprint": fingerprint, "issue": "https://example.org", "owner": "us", "expires": "2999-01-01"});
    serde_json::from_value(known).unwrap()
}

fn note(kind: NoteKind) -> Note {
    Note::new(kind, "Do this.")
}

#[test]
fn a_row_has_a_tick_exactly_if_each_of_its_conditions_is_met_or_waived() {
    assert_eq!(harmless_assessment().exit(), Exit::Passed);
    for seed in 0..300 {
        let mut dice = Seed::new(seed).dice("conditions");
        let mut all = harmless_assessment();
        let mut chosen = Vec::from(AFFECTED);
        chosen.retain(|_| dice.below(6) == 0);
        for (condition, _) in &chosen {
            all.notes.push(note(NoteKind::Unmet(*condition)));
            if dice.below(2) == 0 {
                all.known.push(known(fingerprint(*condition)));
            }
        }
        let is_waived = |condition| all.known.contains(&known(fingerprint(condition)));
        for result in &all.events[1..] {
            let id = result.event.id.as_str();
            let mut own = chosen.clone();
            own.retain(|(_, ids)| *ids == ALL_EVENTS || ids.split(' ').any(|it| it == id));
            let is_met = own.iter().all(|(condition, _)| is_waived(*condition));
            let sign = wording::sign(&all, result)[0];
            assert_eq!(sign, if is_met { "✓" } else { "?" }, "seed {seed}: {id}");
            let details = wording::details(&all, result).join("\n");
            for (condition, _) in own {
                assert!(details.contains(condition.name()), "seed {seed}: {id}");
            }
        }
        let is_met = chosen.iter().all(|(condition, _)| is_waived(*condition));
        assert_eq!(all.exit() == Exit::Passed, is_met, "seed {seed}");
    }
}

fn random_impact(dice: &mut Dice) -> Impact {
    let lost = dice.below(3) / 2 * (1 + dice.below(900));
    let resumed = ["uninterrupted", "during-fault", "after-repair"][dice.below(3) as usize];
    let impact = json!({
        "faults": [{"leader": (dice.below(2) == 0).then_some("n1")}],
        "begin_ms": 2000, "end_ms": 2100 + dice.below(2) * 9000,
        "outage": {"resumed": resumed, "ms": 1000 + dice.below(30_000)},
        "lost_writes": lost, "lost_ms": (lost > 0).then(|| 1000 + dice.below(9000)),
        "lost_all": lost > 0 && dice.below(8) == 0, "two_leaders_ms": dice.below(8) / 7 * 300,
    });
    serde_json::from_value(impact).unwrap()
}

/// The last number of a cell such as `1.2 to 5.7 s` or `60 (1.2 s)`, in milliseconds.
fn last_time_ms(cell: &str) -> f64 {
    let number = cell
        .trim_end_matches([')', 's', ' '])
        .rsplit([' ', '('])
        .next();
    1000.0 * number.unwrap().parse::<f64>().unwrap()
}

#[test]
fn no_figure_of_a_row_is_below_that_of_any_of_its_faults() {
    for seed in 0..300 {
        let mut dice = Seed::new(seed).dice("figures");
        let mut all = harmless_assessment();
        let (outage_ms_max, lost_ms_max) = (dice.below(40_000), dice.below(12_000));
        all.targets.outage_ms_max = Some(outage_ms_max);
        all.targets.lost_ms_max = Some(lost_ms_max);
        for mut result in all.events[1..].iter().cloned() {
            let mut faults = Vec::new();
            result.runs.clear();
            for _ in 0..=dice.below(3) {
                let impacts = Vec::from_iter((0..=dice.below(3)).map(|_| random_impact(&mut dice)));
                faults.extend(impacts.clone());
                result.runs.push(run_with(impacts, &result.event));
            }
            let cells = wording::row(&all, &result);
            let (outage_cell, loss_cell) = (&cells[1], &cells[2]);
            let is_met = all.status(&result) == Status::Met;
            let place = format!(
                "seed {seed}, {}: {outage_cell}, {loss_cell}",
                result.event.id
            );
            for fault in faults {
                let outage = fault.outage.unwrap();
                if outage.resumed != Resumed::Uninterrupted {
                    let shown_ms = last_time_ms(&format_time(outage.ms));
                    assert!(
                        outage_cell == "until repair" || last_time_ms(outage_cell) >= shown_ms,
                        "{place}"
                    );
                    let has_target = result.event.writes.has_target();
                    assert!(
                        !(is_met && has_target && outage.ms > outage_ms_max),
                        "{place}"
                    );
                }
                if let Some(ms) = fault.lost_ms {
                    let count = loss_cell.split(' ').next().unwrap().replace(',', "");
                    assert!(count.parse().ok() >= fault.lost_writes, "{place}");
                    let shown_ms = last_time_ms(&format_time(ms));
                    assert!(
                        loss_cell.ends_with("(all data)")
                            || !fault.lost_all && last_time_ms(loss_cell) >= shown_ms,
                        "{place}"
                    );
                    assert!(!(is_met && (fault.lost_all || ms > lost_ms_max)), "{place}");
                }
                assert!(!(is_met && fault.two_leaders_ms > Some(0)), "{place}");
            }
        }
    }
}

#[test]
fn a_defect_is_a_risk_without_a_run_until_it_is_corrected_known_or_within_the_target() {
    let mut all = harmless_assessment();
    let mut defect = note(NoteKind::Defect(Defect::AsynchronousCommit));
    defect.correction = Some("sync".to_owned());
    all.notes.push(defect);
    let last = all.events.last_mut().unwrap();
    assert_eq!(last.event.id, "power-loss");
    last.runs.clear();
    last.obstacle = Some("no /dev/fuse".to_owned());
    let result = last.clone();
    assert_eq!(all.exit(), Exit::Violation);
    let corrected = result.with_variant(&Variant::of([&"sync".to_owned()]));
    assert_eq!(all.status(&corrected), Status::NotTried);
    all.targets.lost_ms_max = Some(2000);
    assert_eq!(all.exit(), Exit::Passed);
    all.targets.lost_ms_max = None;
    all.known
        .push(known("risk:power-loss:lost-writes".to_owned()));
    assert_eq!(all.exit(), Exit::Passed);

    // Accepting one risk says nothing about those that an untried event may have.
    let mut untried = note(NoteKind::Unmet(Condition::Faults));
    untried.events.push("power-loss".to_owned());
    all.notes.push(untried);
    assert_eq!(all.exit(), Exit::Inconclusive);
    all.known.push(known("condition:faults".to_owned()));
    assert_eq!(all.exit(), Exit::Passed);
}

#[test]
fn two_leaders_without_the_fencing_of_the_original_are_undecided_and_other_rows_keep_their_ticks() {
    let mut all = harmless_assessment();
    all.notes.push(note(NoteKind::Unmet(Condition::Fencing)));
    assert_eq!(all.exit(), Exit::Passed);
    all.events[1].runs[0]
        .impact
        .as_mut()
        .unwrap()
        .two_leaders_ms = Some(400);
    assert_eq!(all.exit(), Exit::Inconclusive);
    all.known.push(known("condition:fencing".to_owned()));
    assert_eq!(all.exit(), Exit::Violation);
}
