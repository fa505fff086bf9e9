//! Turns a seed into a valid suite that a reasonable user might write, with most keys left at their
//! defaults. This file draws the cell; `plan` adds its faults and `layout` spreads it over files.

mod layout;
mod plan;
#[cfg(test)]
mod tests;
mod values;

use conclave::faults::SWITCHES;
use params::Params;
use random::{Dice, Seed};
use serde_json::{Value, json};
use workloads::Workload;

use crate::case::{Case, entries, list};
use values::{Draw, duration};

/// What is documented but never generated, with the reason. A path covers everything below it.
const EXCLUDED: &[(&str, &str)] = &[
    ("suite.follow-up", "reruns would share one fault journal"),
    ("cell.image", "the fault journal needs the local backend"),
    (
        "cell.checkers",
        "the oracle cannot predict a custom checker",
    ),
    ("cell.claims", "a deprecated name of `asserts`"),
    ("cell.fixed-in", "it only changes `expect`"),
    (
        "cell.fault-jitter",
        "the oracle compares `at` with plan.toml",
    ),
    ("cell.known", "it turns a violation into exit 0 by design"),
    ("cell.spares", NO_MEMBERSHIP),
    ("faults.add-member", NO_MEMBERSHIP),
    ("faults.remove-member", NO_MEMBERSHIP),
    ("faults.replace-member", NO_MEMBERSHIP),
    (
        "cell.faults.repeat",
        "the oracle expects one injection per entry",
    ),
    ("faults.suspend", "it needs virtual machines"),
    ("faults.machine-clock", "it needs a machine per node"),
];

const NO_MEMBERSHIP: &str = "conclave has a fixed membership";

fn is_excluded(path: &str) -> bool {
    let mut below = EXCLUDED
        .iter()
        .filter_map(|(top, _)| path.strip_prefix(top));
    below.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The suite of a seed.
pub fn case(seed: u64) -> Case {
    let dice = |part| Seed::new(seed).dice(part);
    let mut case = Case {
        seed,
        cell: workload(&mut dice("workload")),
        files: Vec::new(),
    };
    system(&mut dice("system"), &mut case);
    settings(&mut dice("settings"), &mut case);
    plan::add(&mut dice("plan"), &mut case);
    assertions(&mut dice("assertions"), &mut case);
    coverage(&mut dice("coverage"), &mut case);
    case.files = layout::files(&mut dice("layout"), &case.cell);
    case
}

/// The workloads that run on conclave and whose verdicts the oracle can predict.
fn supported_workloads() -> impl Iterator<Item = &'static dyn Workload> {
    const NAMES: &[&str] = &["lock", "leader", "register", "set", "ids", "counter"];
    workloads::driven().filter(|workload| NAMES.contains(&workload.name()))
}

fn has_holders(workload: &dyn Workload) -> bool {
    Params::resolve(workload.params(), []).is_ok_and(|params| workload.vault(&params).is_some())
}

fn workload(dice: &mut Dice) -> Value {
    // Only lock workloads have a record of accepted writes, so they get half of the suites.
    let locks = dice.percent(50);
    let mut candidates = supported_workloads().collect::<Vec<_>>();
    candidates.retain(|workload| has_holders(*workload) == locks);
    let workload = dice.one_of(&candidates);
    let given = dice.until_valid(|dice| {
        let mut given = values::some_of(dice, workload.params(), 15);
        if locks && dice.percent(80) {
            given["holder"] = dice.one_of(&["fenced", "fenced", "deadline"]).into();
        }
        if locks && dice.percent(45) {
            given["ttl"] = duration(dice.one_of(&[1500, 2000]));
        }
        if given["holder"] == "deadline" && dice.percent(60) {
            // Without this pause, only `freeze holder` reliably falls between the check and the write.
            given["check-to-write-pause"] = duration(100);
        }
        if given["holder"] != "deadline" {
            given.as_object_mut()?.remove("notice-bound");
        }
        // With a fixed route only the leader's clients are served, and so few have no rival.
        if locks && given["route"] == "fixed" && !given["clients"].is_null() {
            return None;
        }
        // Serializable reads may be stale, and without the others no read is checked.
        if given["read-kind"] == "serializable"
            || (given["read-kind"] == "both" && given["check-reads"] == "all")
        {
            return None;
        }
        let params = Params::resolve(workload.params(), entries(&given)).ok()?;
        workload.validate(&params).ok()?;
        let clients = workload.placement(&params).client_nodes as u64;
        (!locks || clients > params.int("keys")).then_some(given)
    });
    let mut cell = json!({"system": "conclave", "workload": workload.name()});
    for (name, value) in entries(&given) {
        cell["workload-params"][name] = value;
    }
    cell
}

fn system(dice: &mut Dice, case: &mut Case) {
    let conclave = systems::find("conclave").expect("conclave is built in");
    let mut bugs = Vec::new();
    for (name, default) in conclave.defaults().iter() {
        if SWITCHES.iter().any(|switch| switch.flag == name) {
            bugs.push(name);
        } else if dice.percent(12) {
            case.cell["system-params"][name] = values::near(dice, name, default);
        }
    }
    if dice.percent(25) {
        let count = dice.one_of(&[1, 1, 2, 3]);
        for bug in dice.shuffled(&bugs).into_iter().take(count) {
            case.cell["system-params"][bug] = true.into();
        }
    }
    if case.has_resource() {
        if dice.percent(15) {
            case.cell["resource"] = "vault".into();
        }
        for (name, default) in systems::VAULT.defaults().iter() {
            if dice.percent(12) {
                case.cell["resource-params"][name] = values::near(dice, name, default);
            }
        }
    }
}

fn settings(dice: &mut Dice, case: &mut Case) {
    for (key, percent, choices) in [
        ("nodes", 22, json!([1, 2, 3, 4, 5, 5, 5, 7])),
        ("backend", 8, json!(["local"])),
        ("start-within", 8, json!(["45s", "2m"])),
        ("op-timeout", 25, json!(["500ms", "1s", "2s", "10s"])),
        ("settle", 8, json!(["8s", "30s"])),
        ("seed", 20, json!([case.seed + 1])),
        ("max-harmed", 10, json!([1, 2])),
        ("expect", 5, json!(["valid"])),
    ] {
        if dice.percent(percent) {
            case.cell[key] = dice.one_of(list(&choices));
        }
    }
}

fn assertions(dice: &mut Dice, case: &mut Case) {
    let find = |name| checkers::find(name).expect("workloads name registered checkers");
    let mut names = case.asserted();
    if dice.percent(30) {
        let main = names[0];
        names.retain(|name| *name == main || dice.percent(40));
        // These apply to every run of conclave, whether or not the workload lists them.
        for extra in ["split-brain", "election-churn"] {
            if !names.contains(&extra) && dice.percent(25) {
                names.push(extra);
            }
        }
        let spell = |&name| dice.one_of(&[&[name], find(name).aliases()].concat());
        case.cell["asserts"] = names.iter().map(spell).collect();
    }
    let (workload, params) = case.workload();
    let counts_terms =
        case.cell["asserts"].is_null() && workload.checkers(&params).contains(&"election-churn");
    if names.contains(&"election-churn") || (counts_terms && dice.percent(15)) {
        let bound = dice.one_of(&["max_terms", "max_leader_changes"]);
        case.cell["checker-params"][bound] = 2000.into();
    }
    for param in names.iter().flat_map(|name| find(name).params()) {
        if let Some(value) = values::checker_param(param.name)
            && dice.percent(4)
        {
            case.cell["checker-params"][param.name] = value;
        }
    }
}

fn coverage(dice: &mut Dice, case: &mut Case) {
    let (workload, params) = case.workload();
    let rate = case.cell["workload-params"]["rate"].as_u64();
    if rate.is_some_and(|rate| rate <= 10) {
        // A short run at this rate cannot be expected to reach the default.
        case.cell["coverage"]["min-ok"] = 2.into();
    } else if dice.percent(10) {
        case.cell["coverage"]["min-ok"] = dice.one_of(&[1, 10, 25]).into();
    }
    if dice.percent(10) {
        let mut names = vec![json!(workload.functions(&params)[0].0)];
        names.extend(
            list(&case.cell["faults"])
                .iter()
                .map(|fault| fault["fault"].clone()),
        );
        case.cell["coverage"]["required"] = json!([dice.one_of(&names)]);
    }
}
