//! Tests that the generator covers every documented key and registry entry.

use std::collections::BTreeSet;

use super::*;
use crate::case::{parse_duration_ms, str_or_empty};

/// Each test is a process of its own, and generates only the cases that it reads.
fn cases() -> impl Iterator<Item = Case> {
    (0..8000).map(generate_case)
}

/// Every key of `docs/reference/suites.md` and every parameter of the registries, as a dotted path.
fn documented_keys() -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let (mut section, mut in_keys) = ("", false);
    for line in include_str!("../../../docs/reference/suites.md").lines() {
        in_keys = line.starts_with("| key |") || (in_keys && line.starts_with('|'));
        if let Some(heading) = line.strip_prefix("## ") {
            section = match heading {
                "The suite" => "suite",
                "A cell" => "cell",
                "A fault" => "cell.faults",
                "Random faults" => "cell.random-faults",
                "A known violation" => "cell.known",
                "Coverage" => "cell.coverage",
                other => other,
            };
        } else if in_keys && let Some(row) = line.strip_prefix("| `") {
            let key = row.split([' ', '`']).next().unwrap();
            paths.insert(format!("{section}.{key}"));
        }
    }
    let mut add = |owner: String, params: &[params::Param]| {
        paths.extend(params.iter().map(|param| format!("{owner}.{}", param.name)));
        paths.insert(owner);
    };
    for workload in workloads::driven() {
        add(
            format!("workloads.{}", workload.name()),
            &randomizable_params(workload),
        );
    }
    for &fault in nemeses::FAULTS {
        add(
            format!("faults.{}", fault.name()),
            &nemeses::declared(fault),
        );
    }
    let conclave = systems::find("conclave").unwrap();
    for (key, system) in [("system", conclave), ("resource", systems::VAULT.clone())] {
        let params = system.defaults().iter();
        paths.extend(params.map(|(name, _)| format!("cell.{key}-params.{name}")));
    }
    paths
}

fn generated_keys() -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let mut add = |owner: &str, table: &Value| {
        paths.extend(table_entries(table).map(|(key, _)| format!("{owner}.{key}")));
        paths.insert(owner.to_owned());
    };
    for case in cases() {
        let Case { cell, files, .. } = &case;
        for (_, suite) in files {
            add("suite", suite);
            add("cell", &suite["cell"][0]);
        }
        for (key, table) in table_entries(cell) {
            add(&format!("cell.{key}"), &table);
        }
        add(
            &format!("workloads.{}", str_or_empty(&cell["workload"])),
            &cell["workload-params"],
        );
        for fault in array_or_empty(&cell["faults"]) {
            add("cell.faults", fault);
            add(
                &format!("faults.{}", str_or_empty(&fault["fault"])),
                &fault["params"],
            );
        }
    }
    paths
}

#[test]
fn every_documented_key_is_generated_transformed_or_excluded() {
    let (documented_keys, generated_keys) = (documented_keys(), generated_keys());
    let missing = documented_keys.difference(&generated_keys);
    let missing: Vec<_> = missing
        .filter(|path| !is_key_never_generated(path))
        .collect();
    for name in VARIED {
        let is_param = |path: &String| path.starts_with("workloads.") && path.ends_with(name);
        assert!(
            documented_keys.iter().any(is_param),
            "no workload has `{name}`"
        );
    }
    assert!(
        missing.is_empty(),
        "generate these, or add them to EXCLUDED with a reason: {missing:?}"
    );
    for (path, reason) in EXCLUDED {
        assert!(
            documented_keys.contains(*path),
            "{path} is no longer documented"
        );
        assert!(
            !generated_keys.contains(*path),
            "{path} is generated, but {reason}"
        );
    }
    assert_keys_that_affect_verdicts_are_transformed(&documented_keys - &generated_keys);
}

#[path = "../matrix/transform/keys.rs"]
mod transformed;

/// The suite keys that cannot change a verdict, with the reason.
const NEUTRAL: &[(&str, &str)] = &[
    ("suite.fail-on-regression", "it acts after the verdict"),
    ("suite.follow-up", "it acts after the verdict"),
    ("cell.if-installed", "it only decides whether a cell runs"),
    ("cell.image", "it selects where the same run takes place"),
];

fn assert_keys_that_affect_verdicts_are_transformed(mut missing: BTreeSet<String>) {
    let is_covered = |path: &str| {
        let mut tops = transformed::TRANSFORMED_KEYS
            .iter()
            .chain(NEUTRAL.iter().map(|it| &it.0));
        tops.any(|top| format!("{path}.").starts_with(&format!("{top}.")))
    };
    missing.retain(|path| {
        (path.starts_with("cell.") || path.starts_with("suite.")) && !is_covered(path)
    });
    assert!(
        missing.is_empty(),
        "generate these, or set them in tests/truth/matrix/transform.rs: {missing:?}"
    );
}

#[test]
fn the_first_500_suites_contain_the_edge_cases() {
    let cells: String = cases()
        .take(500)
        .map(|case| case.cell.to_string())
        .collect();
    for fragment in [
        r#""for":"end""#,
        r#""restart":false"#,
        r#""target":"vault""#,
        r#""target":"holder""#,
        r#""target":"flapping"#,
        r#""asserts":["fencing""#,
        r#""fencing":false"#,
    ] {
        assert!(cells.contains(fragment), "no suite has {fragment}");
    }
}

#[test]
fn most_suites_have_a_time_limit_and_test_a_correct_system() {
    let all = Vec::from_iter(cases().take(1000));
    let percent = |is: fn(&&Case) -> bool| all.iter().filter(is).count() * 100 / all.len();
    assert!((60..85).contains(&percent(|case| case.is_correct_system())));
    assert!((10..20).contains(&percent(|case| case.cell["time-limit"].is_null())));
}

#[test]
fn correct_system_suites_cover_every_workload_and_fault_and_are_short() {
    let correct = Vec::from_iter(cases().take(2000).filter(Case::is_correct_system));
    let campaign = &correct[..300];
    let cells: String = campaign.iter().map(|case| case.cell.to_string()).collect();
    let workloads = workloads::driven().map(|workload| ("workload", workload.name()));
    let systems = REAL.iter().map(|real| ("system", real.name));
    for (key, name) in workloads.chain(systems) {
        assert!(cells.contains(&format!(r#""{key}":"{name}""#)), "{name}");
    }
    let injected = correct
        .iter()
        .flat_map(|case| array_or_empty(&case.cell["faults"]));
    let injected: BTreeSet<&str> = injected
        .map(|fault| str_or_empty(&fault["fault"]))
        .collect();
    assert_eq!(
        injected,
        injectable_faults().map(|fault| fault.name()).collect()
    );
    let limit_ms = |case: &Case| parse_duration_ms(&case.cell["time-limit"]).unwrap_or(25_000);
    let mean_ms = campaign.iter().map(limit_ms).sum::<u64>() / 300;
    assert!(mean_ms <= 15_000, "{mean_ms}");
}

#[test]
fn the_same_seed_generates_the_same_suite() {
    for (seed, case) in (0..50).zip(cases()) {
        assert_eq!(generate_case(seed), case);
    }
}
