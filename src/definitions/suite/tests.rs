//! Tests that a resolved cell round-trips through TOML, and that its plan depends only on its seed.

use nemeses::{PlannedFault, RawFault};
use proptest::prelude::*;

use super::*;

/// Workloads, each with parameters and a fault target that suits it.
const WORKLOADS: &[(&str, &str, &str)] = &[
    ("register", "keys = 3", "clients"),
    ("lock", "holder = \"fenced\", ttl = \"1500ms\"", "holder"),
    ("leader", "ttl = \"4s\"", "clients"),
];

/// Faults with targets that fit them.
const FAULTS: &[(&str, &str)] = &[
    ("freeze", "leader"),
    ("freeze", "n1,c1"),
    ("kill", "minority"),
    ("kill", "n1"),
    ("cut", "flapping halves"),
    ("cut", "n1>n2"),
    ("slow", "isolate"),
    ("lossy", "partial"),
];

prop_compose! {
    fn arbitrary_fault_toml()(
        at_ms in 0..20_000u64,
        (fault, target) in prop::sample::select(FAULTS.to_vec()),
        lasts in prop::option::of(prop::sample::select(vec!["700ms", "2s", "end", "1500us"])),
    ) -> String {
        let lasts = lasts.map_or_else(String::new, |lasts| format!(", for = \"{lasts}\""));
        format!("{{ at = \"{at_ms}ms\", fault = \"{fault}\", target = \"{target}\"{lasts} }}")
    }
}

prop_compose! {
    fn arbitrary_cell_toml()(
        (workload, params, target) in prop::sample::select(WORKLOADS.to_vec()),
        nodes in 3..8usize,
        limit_ms in 60_000..600_000u64,
        timeout_us in 1_000..10_000_000u64,
        faults in prop::collection::vec(arbitrary_fault_toml(), 0..5),
        random in any::<bool>(),
        switch in any::<bool>(),
        expect in prop::option::of(prop::sample::select(vec!["valid", "invalid:split-brain"])),
        known in any::<bool>(),
        max_terms in prop::option::of(0..9u64),
        min_ok in prop::option::of(0..1000u64),
    ) -> String {
        let mut text = format!(
            "name = \"s\"\n[[cell]]\nid = \"a/b\"\nworkload = \"{workload}\"\n\
             workload-params = {{ {params} }}\nsystem = \"conclave\"\n\
             system-params = {{ no-prevote = {switch} }}\nnodes = {nodes}\n\
             time-limit = \"{limit_ms}ms\"\nop-timeout = \"{timeout_us}us\"\n"
        );
        let whole = format!("{{ at = \"1s\", fault = \"freeze\", target = \"{target}\" }}");
        let faults: Vec<String> = faults.into_iter().chain([whole]).collect();
        text += &format!("faults = [{}]\n", faults.join(", "));
        if random {
            text += "random-faults = { faults = [\"freeze\", \"cut\"] }\n";
        }
        if let Some(expect) = expect {
            text += &format!("expect = \"{expect}\"\nasserts = [\"split-brain\"]\n");
        }
        if known {
            text += "known = { fingerprint = \"crash:x\", issue = \"https://a.b/1\", owner = \"o\", \
                     expires = 2026-12-31 }\n";
        }
        if let Some(max) = max_terms {
            text += &format!("checker-params = {{ max_terms = {max}, log_must = [\"a \\\"b\\\"\"] }}\n");
        }
        if let Some(min) = min_ok {
            text += &format!("coverage = {{ min-ok = {min} }}\n");
        }
        text
    }
}

/// Formats every field of a cell that must survive a round trip. The seed is compared separately.
fn describe_cell_fields(cell: &Cell) -> String {
    let Cell {
        suite,
        id,
        workload,
        workload_params,
        system,
        system_params,
        resource,
        resource_params,
        seed: _,
        schedule: _,
        further_workloads,
        command,
        phases,
        sends_bursts,
        sends_probes,
        compresses_history,
        if_installed: _,
        cluster:
            ClusterSetup {
                spares: _,
                nodes,
                backend,
                image: _,
                attach: _,
                zones,
                volume,
            },
        times:
            Times {
                start_within,
                time_limit,
                op_timeout,
                settle,
            },
        nemesis:
            NemesisPlan {
                faults,
                random_faults,
                max_harmed,
            },
        checks:
            Checks {
                expect,
                known,
                asserts,
                asserts_all,
                min_ok,
                required: _,
                fixed_in: _,
                checker_params,
                custom_checkers,
                limits,
            },
    } = cell;
    let further: Vec<&str> = further_workloads
        .iter()
        .map(|further| further.workload.name())
        .collect();
    let required = cell.required_coverage();
    let faults: Vec<RawFault> = faults.iter().map(PlannedFault::to_raw).collect();
    format!(
        "{suite} {id} {} {workload_params:?} {} {system_params:?} {} {resource_params:?} {nodes} \
         {backend:?} {start_within} {time_limit} {op_timeout} {settle} {faults:?} {random_faults:?} {max_harmed:?} \
         {expect:?} {known:?} {asserts:?} {asserts_all} {min_ok} {required:?} {checker_params:?} {custom_checkers:?} \
         {further:?} {command:?} {phases:?} {zones:?} {volume:?} {limits:?} {compresses_history} {sends_bursts} {sends_probes}",
        workload.name(),
        system.name(),
        resource.name(),
    )
}

fn parse_single_cell(source: &str) -> Cell {
    let suite = parse("s.toml", source).unwrap_or_else(|error| panic!("{error}\n{source}"));
    suite.cells.into_iter().next().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn cell_round_trips_through_its_plan_file(
        source in arbitrary_cell_toml(),
        seed in 0..=u64::MAX >> 11,
    ) {
        let mut cell = parse_single_cell(&source);
        // Like a run, write the plan after drawing it.
        cell = cell.with_drawn_plan(seed).unwrap();
        let hits = vec!["n2"; cell.nemesis.faults.len()];
        let plan = cell.to_toml(seed, &hits);
        prop_assert_eq!(plan.matches("hit = \"n2\"").count(), hits.len());
        let again = parse_single_cell(&plan);
        prop_assert_eq!(again.seed, Some(seed));
        prop_assert_eq!(describe_cell_fields(&again), describe_cell_fields(&cell));
        prop_assert_eq!(again.to_toml(seed, &hits), plan);
    }
}

const MATRIX: &str = r#"
    name = "s"
    [defaults]
    workload = "register"
    time-limit = "9s"
    [without]
    "b/cut" = "why"
    [[matrix]]
    a = { system = "conclave" }
    b = { system = "conclave", nodes = 1, time-limit = "7s" }
    [[matrix]]
    calm = {}
    cut = { faults = [{ at = "1s", fault = "cut", target = "isolate" }], time-limit = "8s" }
    [[cell]]
    id = "a/calm"
    nodes = 5
    [[cell]]
    id = "c"
    system = "conclave"
"#;

#[test]
fn matrix_has_a_cell_for_each_combination() {
    let suite = parse("s.toml", MATRIX).unwrap();
    let cells = suite.cells.iter();
    let cells = cells.map(|cell| {
        (
            &*cell.id,
            cell.cluster.nodes,
            cell.times.time_limit / 1_000_000_000,
        )
    });
    let expected = [
        ("a/calm", 5, 9),
        ("a/cut", 3, 8),
        ("b/calm", 1, 7),
        ("c", 3, 9),
    ];
    assert!(cells.eq(expected));
    assert_eq!(suite.without["b/cut"], "why");
}

#[test]
fn without_entry_must_match_a_matrix_cell() {
    let error = parse("s.toml", &MATRIX.replace("\"b/cut\"", "\"d\"")).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("no cell of the matrix begins with `d`"),
        "{error}"
    );
}
