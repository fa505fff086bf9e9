//! Turns a seed into a short suite on a correct system, with default bounds and assertions. Only
//! the workload and the faults vary, and no fault touches a disk, a clock or the membership.

use random::{Dice, Seed};
use serde_json::{Value, json};

use super::values::{Draw, format_duration};
use crate::case::{Case, SUITE_FILE, str_or_empty};
use crate::testbed::{self, Testbed};

/// Generates the suite for a seed.
pub fn generate_case(seed: u64) -> Case {
    let (mut dice, testbed) = (Seed::new(seed).dice("short"), testbed_of(seed));
    let mut case = dice.draw_until_valid(|dice| draw_workload(dice, testbed));
    let has_leases = !case.workload_param("ttl").is_null();
    let faults = dice.draw_until_valid(|dice| {
        let faults = draw_faults(dice, testbed);
        let is_safe = |written: &Value| {
            let fault = nemeses::find(str_or_empty(&written["fault"])).expect("built in");
            testbed.tolerates_fault(fault, has_leases)
        };
        faults.iter().all(is_safe).then_some(faults)
    });
    testbed.configure(&mut case.cell);
    case.cell["nodes"] = testbed.nodes.unwrap_or(dice.one_of(&[3, 3, 3, 5])).into();
    case.cell["faults"] = faults.into();
    case.cell["time-limit"] = json!(if has_leases || testbed.runs_alone {
        "13s"
    } else {
        "10s"
    });
    let mut cell = case.cell.clone();
    cell["id"] = json!("generated/cell");
    let files = vec![(SUITE_FILE, json!({"name": "truth", "cell": [cell]}))];
    Case {
        seed,
        files,
        ..case
    }
}

/// Of any 50 consecutive seeds, 17 select a real system, and one of those Kafka.
fn testbed_of(seed: u64) -> &'static Testbed {
    let name = match (seed % 50, seed % 50 % 9) {
        (48, _) => "kafka",
        (_, 0) => "etcd",
        (_, 3) => "zookeeper",
        (_, 6) => "redis",
        _ => "conclave",
    };
    testbed::all()
        .find(|it| it.name == name)
        .expect("it is listed")
}

/// Draws a workload; `None` if the system lacks it, or is not safe under it.
fn draw_workload(dice: &mut Dice, testbed: &Testbed) -> Option<Case> {
    let workload = dice.one_of(&Vec::from_iter(workloads::driven()));
    let mut case = Case {
        cell: json!({"workload": workload.name()}),
        ..Case::default()
    };
    if !case.workload_param("holder").is_null() {
        case.cell["workload-params"]["holder"] = json!("fenced");
    }
    if case.workload_param("route") == "fixed" && dice.chance_percent(25) {
        case.cell["workload-params"]["route"] = json!("any");
    }
    // Redis issues no fencing tokens, and Kafka's locks need rebalances that outlast a short run.
    let has_locks = !["redis", "kafka"].contains(&testbed.name);
    let fits = testbed.supports_workload(workload, &case.workload().1)
        && case.is_correct_system()
        && (has_locks || !case.has_protected_resource());
    fits.then_some(case)
}

/// Draws a single, repeated, overlapping, port-limited, flapping or client fault.
fn draw_faults(dice: &mut Dice, testbed: &Testbed) -> Vec<Value> {
    let is_replicated = testbed.nodes != Some(1);
    let (servers, links, named_links): (&[&str], &[&str], &[&str]) = if is_replicated {
        (
            &[
                "leader", "leader", "follower", "follower", "majority", "all",
            ],
            &["isolate", "follower", "partial", "one-way", "halves"],
            &["n1", "n2", "n1-n3", "clients-n2"],
        )
    } else {
        (&["n1"], &["clients-n1", "c1-n1"], &["clients-n1", "c1-n1"])
    };
    let on_server = draw_fault(dice, &["kill", "kill", "freeze"], servers);
    let mut cut = draw_fault(dice, &["cut"], links);
    // A second fault names its nodes, because there may be no leader when it begins.
    let overlapping = |first: Value, mut second: Value| {
        second["at"] = json!("2800ms");
        // The first fault may leave it nothing to affect.
        second["optional"] = json!(true);
        vec![first, second]
    };
    match dice.below(6) {
        0 => {
            let impaired = draw_fault(dice, &["slow", "lossy"], links);
            vec![dice.one_of(&[on_server, cut, impaired])]
        }
        1 => {
            let mut fault = if dice.chance_percent(70) {
                on_server
            } else {
                cut
            };
            fault["for"] = format_duration(dice.one_of(&[200, 500, 1000]));
            fault["every"] = format_duration(dice.one_of(&[2000, 3000]));
            vec![fault]
        }
        2 => overlapping(
            on_server,
            draw_fault(dice, &["cut", "cut", "slow"], named_links),
        ),
        3 => {
            let system = testbed.system();
            let between_servers = is_replicated && dice.chance_percent(70);
            if is_replicated && !between_servers {
                cut["target"] = json!("clients-leader");
            }
            let ports = system
                .ports()
                .filter(|&port| (port != system.port()) == between_servers);
            cut["params"]["port"] = Vec::from_iter(ports.map(|it| it.to_string()))
                .join(",")
                .into();
            if dice.chance_percent(40) {
                overlapping(cut, draw_fault(dice, &["kill"], &["n1"]))
            } else {
                vec![cut]
            }
        }
        4 => {
            cut["target"] = format!("flapping {}", str_or_empty(&cut["target"])).into();
            cut["for"] = json!("5s");
            for phase in ["down", "up"] {
                cut["params"][phase] = format_duration(dice.one_of(&[500, 1000, 2000]));
            }
            vec![cut]
        }
        _ => {
            let on_client = match dice.below(4) {
                0 => draw_fault(dice, &["lose-reply"], &["clients"]),
                1 => draw_fault(dice, &["cut", "slow"], &["c1-all", "clients-all"]),
                _ => draw_fault(dice, &["kill", "freeze"], &["one of clients"]),
            };
            if dice.chance_percent(40) {
                overlapping(on_client, on_server)
            } else {
                vec![on_client]
            }
        }
    }
}

fn draw_fault(dice: &mut Dice, faults: &[&str], targets: &[&str]) -> Value {
    let length = format_duration(dice.between(2, 10) * 500);
    json!({"at": "2s", "fault": dice.one_of(faults), "target": dice.one_of(targets), "for": length})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_of_the_suites_run_on_real_systems_under_every_kind_of_plan() {
        let cases = Vec::from_iter((0..300).map(generate_case));
        assert!(cases.iter().all(Case::is_correct_system));
        let on = |system| cases.iter().filter(move |it| it.testbed().name == system);
        assert_eq!(on("kafka").count(), 6);
        for (system, count) in [
            ("conclave", 198),
            ("etcd", 36),
            ("zookeeper", 30),
            ("redis", 30),
        ] {
            assert_eq!(on(system).count(), count);
            for word in ["every", "optional", "port", "flapping", "clients"] {
                let has_word = |case: &Case| case.cell["faults"].to_string().contains(word);
                assert!(on(system).any(has_word), "{word} on {system}");
            }
        }
    }
}
