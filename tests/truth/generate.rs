//! Turns a seed into a valid suite that a reasonable user might write, with most keys left at their
//! defaults. This file draws the cell; `plan` adds its faults and `layout` spreads it over files.
//! `short` is a separate generator, of correct suites only.

mod layout;
mod plan;
pub mod short;
#[cfg(test)]
mod tests;
mod values;

use conclave::faults::SWITCHES;
use nemeses::Fault;
use params::{Param, Params};
use random::{Dice, Seed};
use serde_json::{Value, json};
use workloads::Workload;

use crate::case::{Case, array_or_empty, is_optional_checker, parse_duration_ms, table_entries};
use crate::testbed::{CONCLAVE, REAL, Testbed};
use values::{Draw, format_duration};

/// The documented keys that are never generated, with the reason. A path covers all keys below it.
const EXCLUDED: &[(&str, &str)] = &[
    ("suite.fail-on-regression", "it needs earlier suite runs"),
    ("suite.follow-up", "reruns would share one fault journal"),
    (
        "faults.message",
        "the fault journal does not follow single messages",
    ),
    (
        "faults.park",
        "the fault journal does not follow goroutines",
    ),
    ("faults.dns", "the fault journal does not follow lookups"),
    (
        "faults.new-address",
        "the fault journal does not follow addresses",
    ),
    (
        "faults.connection-limit",
        "the fault journal does not follow connections",
    ),
    ("cell.image", "the fault journal needs the local backend"),
    (
        "cell.checkers",
        "the oracle cannot predict a custom checker",
    ),
    ("cell.command", "the oracle cannot predict a user's command"),
    (
        "cell.compress-history",
        "plan.toml does not record how a history is stored",
    ),
    ("cell.phases", "the oracle compares `at` with plan.toml"),
    (
        "cell.scenario",
        "the oracle compares `faults` with plan.toml",
    ),
    (
        "cell.bursts",
        "the oracle compares the rate of requests with `rate`",
    ),
    (
        "cell.probe",
        "the oracle does not know the writes of a probe",
    ),
    ("cell.data", "the oracle does not know the writes of `fill`"),
    (
        "cell.bandwidth",
        "the fault journal does not follow the speed of links",
    ),
    (
        "cell.faults.awaits-failover",
        "the oracle compares durations with `for`",
    ),
    ("cell.zones", "the oracle does not resolve targets by zone"),
    ("cell.if-installed", "it only decides whether a cell runs"),
    ("cell.fixed-in", "it only changes `expect`"),
    (
        "cell.fault-jitter",
        "the oracle compares `at` with plan.toml",
    ),
    ("cell.known", "it turns a violation into exit 0 by design"),
    (
        "cell.faults.repeat",
        "the oracle expects one injection per entry",
    ),
    (
        "cell.faults.every",
        "the oracle expects one injection per entry",
    ),
    (
        "cell.faults.until",
        "the oracle compares durations with `for`",
    ),
    (
        "cell.faults.optional",
        "the oracle expects every fault to begin",
    ),
    (
        "workloads.watch.compact-every",
        "conclave does not compact, and etcd 3.4 loses events when it does",
    ),
    (
        "workloads.message-log.consumers",
        "no testbed has consumer groups",
    ),
    (
        "workloads.message-log.txn-ratio",
        "no testbed has transactions on logs",
    ),
    ("faults.rolling-restart.to", "testbeds have one version"),
    ("faults.suspend", "it needs virtual machines"),
    ("faults.delete-pod", "it needs Kubernetes"),
    ("faults.evict", "it needs Kubernetes"),
    ("faults.machine-clock", "it needs a machine per node"),
];

/// Parameters, in addition to a workload's `tunable` ones, for which a correct system passes with
/// every generated value. All others keep their defaults.
const VARIED: &[&str] = &["holder", "drift", "notice-bound", "check-reads"];

fn is_key_never_generated(path: &str) -> bool {
    let mut below = EXCLUDED
        .iter()
        .filter_map(|(top, _)| path.strip_prefix(top));
    below.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Generates the suite for a seed.
pub fn generate_case(seed: u64) -> Case {
    let dice = |part| Seed::new(seed).dice(part);
    let mut case = Case {
        seed,
        cell: draw_workload(&mut dice("workload")),
        files: Vec::new(),
    };
    let only_fault = draw_testbed(&mut dice("testbed"), &mut case);
    if !case.testbed().is_third_party() {
        draw_conclave_params(&mut dice("system"), &mut case);
    }
    draw_protected_resource(&mut dice("resource"), &mut case);
    draw_cell_settings(&mut dice("settings"), &mut case);
    plan::add_faults(&mut dice("plan"), &mut case, only_fault);
    draw_assertions(&mut dice("assertions"), &mut case);
    draw_coverage_settings(&mut dice("coverage"), &mut case);
    case.files = layout::draw_suite_files(&mut dice("layout"), &case.cell);
    case
}

/// The faults that the local backend can inject.
fn injectable_faults() -> impl Iterator<Item = &'static Fault> {
    let all = nemeses::FAULTS.iter().copied();
    all.filter(|fault| !is_key_never_generated(&format!("faults.{}", fault.name())))
}

fn default_params(workload: &dyn Workload) -> Params {
    Params::resolve(workload.params(), []).expect("defaults are valid")
}

/// The workload parameters that generated suites may set.
fn randomizable_params(workload: &dyn Workload) -> Vec<Param> {
    let declaration = workload.declaration(&default_params(workload));
    let tunable = declaration.unwrap_or_default().tunable;
    let mut params = workload.params().to_vec();
    params.retain(|param| tunable.contains(&param.name) || VARIED.contains(&param.name));
    params
}

fn has_lock_holders(workload: &dyn Workload) -> bool {
    workload.vault(&default_params(workload)).is_some()
}

fn draw_workload(dice: &mut Dice) -> Value {
    // Only lock workloads have a record of accepted writes, so they get a large share.
    let locks = dice.chance_percent(45);
    let mut candidates = workloads::driven().collect::<Vec<_>>();
    candidates.retain(|workload| has_lock_holders(*workload) == locks);
    let workload = dice.one_of(&candidates);
    let varied_params = randomizable_params(workload);
    let has = |name| varied_params.iter().any(|param| param.name == name);
    let on_conclave = CONCLAVE.supports_workload(workload, &default_params(workload));
    let given = dice.draw_until_valid(|dice| {
        let mut given = values::draw_params(dice, &varied_params, 15);
        if has("holder") && dice.chance_percent(80) {
            given["holder"] = dice.one_of(&["fenced", "fenced", "deadline"]).into();
        }
        // The oracle checks stale writes, which an advisory holder does not.
        if given["holder"] == "advisory" {
            return None;
        }
        if has("ttl") && dice.chance_percent(45) {
            given["ttl"] = format_duration(dice.one_of(&[1500, 2000]));
        }
        if given["holder"] == "deadline" && has("check-to-write-pause") && dice.chance_percent(60) {
            // Without this pause, only `freeze holder` reliably falls between the check and the write.
            given["check-to-write-pause"] = format_duration(100);
        }
        if given["holder"] != "deadline" {
            given.as_object_mut()?.remove("notice-bound");
        }
        // With a fixed route only the leader's clients are served, too few to contend.
        if locks && given["route"] == "fixed" && !(has("keys") && given["clients"].is_null()) {
            return None;
        }
        // Serializable reads may be stale, so only linearizable reads can be checked.
        if given["read-kind"] == "serializable"
            || (given["read-kind"] == "both" && given["check-reads"] == "all")
        {
            return None;
        }
        let params = Params::resolve(workload.params(), table_entries(&given)).ok()?;
        workload.validate(&params).ok()?;
        let clients = workload.placement(&params).client_nodes as u64;
        let has_rivals = clients > given["keys"].as_u64().unwrap_or(1);
        // Real systems have known bugs in the optional functions that conclave lacks.
        let needs_more = on_conclave && !CONCLAVE.supports_workload(workload, &params);
        let path = |name: String| format!("workloads.{}.{name}", workload.name());
        let is_excluded =
            table_entries(&given).any(|(name, _)| is_key_never_generated(&path(name)));
        ((has_rivals || !locks) && !needs_more && !is_excluded).then_some(given)
    });
    let mut cell = json!({"workload": workload.name()});
    for (name, value) in table_entries(&given) {
        cell["workload-params"][name] = value;
    }
    cell
}

/// Chooses the system under test: conclave, unless the workload or a randomly required fault needs
/// a real system. Returns the required fault, if any.
fn draw_testbed(dice: &mut Dice, case: &mut Case) -> Option<&'static Fault> {
    let (workload, params) = case.workload();
    let has_leases = case.has_protected_resource();
    let real = || {
        REAL.iter()
            .filter(|real| real.supports_workload(workload, &params))
    };
    let lacking: Vec<_> = injectable_faults()
        .filter(|&fault| !CONCLAVE.tolerates_fault(fault, has_leases))
        .filter(|&fault| real().any(|real| real.tolerates_fault(fault, has_leases)))
        .collect();
    let fault = dice
        .pick(&lacking)
        .copied()
        .filter(|_| dice.chance_percent(6));
    let testbed: &Testbed = if fault.is_none() && CONCLAVE.supports_workload(workload, &params) {
        CONCLAVE
    } else {
        let fitting =
            real().filter(|real| fault.is_none_or(|fault| real.tolerates_fault(fault, has_leases)));
        let fitting: Vec<_> = fitting.collect();
        dice.pick(&fitting).copied().unwrap_or_else(|| {
            panic!(
                "no system in tests/truth/testbed.rs runs `{}`",
                workload.name()
            )
        })
    };
    testbed.configure(&mut case.cell);
    fault
}

fn draw_conclave_params(dice: &mut Dice, case: &mut Case) {
    let conclave = CONCLAVE.system();
    let mut bugs = Vec::new();
    for (name, default) in conclave.defaults().iter() {
        if SWITCHES.iter().any(|switch| switch.flag == name) {
            bugs.push(name);
        } else if dice.chance_percent(12) {
            case.cell["system-params"][name] = values::draw_near_default(dice, name, default);
        }
    }
    if dice.chance_percent(25) {
        let count = dice.one_of(&[1, 1, 2, 3]);
        for bug in dice.shuffled(&bugs).into_iter().take(count) {
            case.cell["system-params"][bug] = true.into();
        }
    }
}

fn draw_protected_resource(dice: &mut Dice, case: &mut Case) {
    if !case.workload_param("holder").is_null() {
        if dice.chance_percent(15) {
            case.cell["resource"] = "vault".into();
        }
        for (name, default) in systems::VAULT.defaults().iter() {
            if dice.chance_percent(12) {
                case.cell["resource-params"][name] = values::draw_near_default(dice, name, default);
            }
        }
    }
}

fn draw_cell_settings(dice: &mut Dice, case: &mut Case) {
    for (key, percent, choices) in [
        ("nodes", 22, json!([1, 2, 3, 4, 5, 5, 5, 7])),
        ("backend", 8, json!(["local"])),
        ("start-within", 8, json!(["45s", "2m"])),
        ("op-timeout", 25, json!(["500ms", "1s", "2s", "10s"])),
        ("settle", 8, json!(["8s", "30s"])),
        ("seed", 20, json!([case.seed + 1])),
        ("max-harmed", 10, json!([1, 2])),
        ("expect", 5, json!(["valid"])),
        ("check-time-limit", 5, json!(["30s", "5m"])),
        ("check-memory", 5, json!([512, 4096])),
    ] {
        if dice.chance_percent(percent) {
            case.cell[key] = dice.one_of(array_or_empty(&choices));
        }
    }
    if let Some(nodes) = case.testbed().nodes {
        case.cell["nodes"] = nodes.into();
    }
    // A holder recovers from a timed-out request, but a final read that must wait does not.
    let (workload, params) = case.workload();
    let declaration = workload.declaration(&params).unwrap_or_default();
    let least_ms = declaration.op_timeout_min_ns / 1_000_000;
    if !case.has_protected_resource()
        && parse_duration_ms(&case.cell["op-timeout"]).is_some_and(|ms| ms < least_ms)
    {
        case.cell["op-timeout"] = format_duration(least_ms);
    }
}

fn draw_assertions(dice: &mut Dice, case: &mut Case) {
    let find = |name| checkers::find(name).expect("workloads name registered checkers");
    let mut names = case.asserted_checkers();
    // Asserting or configuring a checker that cannot decide is inconclusive by design.
    let is_third_party = case.testbed().is_third_party();
    names.retain(|name| !(is_third_party && is_optional_checker(name)));
    if dice.chance_percent(30) {
        let main = names[0];
        names.retain(|name| *name == main || dice.chance_percent(40));
        // These apply to every run of conclave, whether or not the workload lists them.
        for extra in ["split-brain", "election-churn"] {
            if !is_third_party && !names.contains(&extra) && dice.chance_percent(25) {
                names.push(extra);
            }
        }
        let spell = |&name| dice.one_of(&[&[name], find(name).aliases()].concat());
        case.cell["asserts"] = names.iter().map(spell).collect();
    }
    if is_third_party {
        return;
    }
    let (workload, params) = case.workload();
    let counts_terms =
        case.cell["asserts"].is_null() && workload.checkers(&params).contains(&"election-churn");
    if names.contains(&"election-churn") || (counts_terms && dice.chance_percent(15)) {
        let bound = dice.one_of(&["max_terms", "max_leader_changes"]);
        case.cell["checker-params"][bound] = 2000.into();
    }
    for param in names.iter().flat_map(|name| find(name).params()) {
        if let Some(value) = values::passing_checker_param_value(param.name)
            && dice.chance_percent(4)
        {
            case.cell["checker-params"][param.name] = value;
        }
    }
}

fn draw_coverage_settings(dice: &mut Dice, case: &mut Case) {
    let (workload, params) = case.workload();
    let rate = case.cell["workload-params"]["rate"].as_u64();
    if rate.is_some_and(|rate| rate <= 10) {
        // A short run at this rate cannot be expected to reach the default.
        case.cell["coverage"]["min-ok"] = 2.into();
    } else if dice.chance_percent(10) {
        case.cell["coverage"]["min-ok"] = dice.one_of(&[1, 10, 25]).into();
    }
    if dice.chance_percent(10) {
        let mut names = vec![json!(workload.functions(&params)[0].0)];
        names.extend(
            array_or_empty(&case.cell["faults"])
                .iter()
                .map(|fault| fault["fault"].clone()),
        );
        case.cell["coverage"]["required"] = json!([dice.one_of(&names)]);
    }
}
