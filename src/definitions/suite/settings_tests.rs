//! Tests that every accepted setting has an effect, and that defaults are derived from the rest of
//! the cell.

use super::*;
use params::SECOND;

fn suite_text(workload: &str, rest: &str) -> String {
    format!("name = 's'\n[[cell]]\nid = 'a'\nsystem = 'conclave'\nworkload = '{workload}'\n{rest}")
}

pub(super) fn parse_cell(workload: &str, rest: &str) -> Cell {
    let suite = parse("s.toml", &suite_text(workload, rest));
    suite
        .unwrap_or_else(|error| panic!("{error}"))
        .cells
        .remove(0)
}

pub(super) fn expect_parse_error(workload: &str, rest: &str) -> SpecError {
    parse("s.toml", &suite_text(workload, rest)).expect_err(rest)
}

#[test]
fn a_setting_without_effect_is_refused() {
    for (workload, rest, message) in [
        (
            "register",
            "expect = 'invalid:stale-writes'",
            "does not assert it",
        ),
        (
            "lock",
            "asserts = ['crash']\nexpect = 'invalid:fencing'",
            "does not assert it",
        ),
        (
            "register",
            "checker-params = { slack_ms = 1 }",
            "reads `slack_ms`",
        ),
        (
            "register",
            "checker-params = { permits = 2 }",
            "reads `permits`",
        ),
        (
            "register",
            "resource-params = { fencing = true }",
            "no locks",
        ),
        ("lock", "resource-params = { fence = true }", "not `fence`"),
        (
            "lock",
            "workload-params = { notice-bound = '5s' }",
            "`notice-bound` needs",
        ),
        (
            "lock",
            "workload-params = { handovers = 'soon' }",
            "`handovers`",
        ),
        ("register", "asserts = ['election-churn']", "cannot fail"),
        (
            "set",
            "faults = [{ fault = 'cut', params = { up = '3s' } }]",
            "flapping target",
        ),
        ("set", "[defaults]\nid = 'b'", "only a `[[cell]]`"),
        (
            "set",
            "[[cell]]\nid = 'a'\n[[matrix]]\na = {}",
            "duplicate cell id `a`",
        ),
    ] {
        let error = expect_parse_error(workload, rest).to_string();
        assert!(error.contains(message), "{rest}: {error}");
    }
}

#[test]
fn unused_default_is_an_error_but_only_a_warning_in_a_stored_plan() {
    let unused = "[defaults]\nchecker-params = { slack_ms = 1 }\n";
    assert!(parse("s.toml", &suite_text("set", unused)).is_err());
    let stored = parse("run/plan.toml", &suite_text("set", unused)).unwrap();
    assert_eq!(stored.warnings.len(), 1);
    let used = format!("{unused}[[cell]]\nid = 'b'\nsystem = 'conclave'\nworkload = 'lock'");
    assert!(parse_cell("set", &used).checks.checker_params.is_empty());
}

#[test]
fn cell_settings_configure_checkers_resource_and_backend() {
    assert_eq!(
        parse_cell("lock", "asserts = ['fencing']").checks.asserts,
        ["stale-writes"]
    );
    assert!(
        parse_cell("ids", "asserts = ['split-brain']")
            .checkers()
            .contains(&"split-brain")
    );
    assert!(
        parse_cell("leader", "checker-params = { max_terms = 3 }").is_asserted("election-churn")
    );
    let is_fenced = |rest| parse_cell("lock", rest).resource_params.bool("fencing");
    assert!(!is_fenced("resource = 'vault'"));
    assert!(is_fenced("resource-params = { fencing = true }"));
    let joined = parse_cell(
        "set",
        "coverage = { required = ['add'] }\n[defaults]\ncoverage = { min-ok = 7 }",
    );
    assert_eq!(
        (joined.checks.min_ok, joined.required_coverage()),
        (7, vec!["add".to_owned()])
    );
    let backend = parse_cell("set", "image = 'mine:1'").cluster.backend;
    assert!(matches!(backend, cluster::Backend::Containers(engine) if engine.image == "mine:1"));
}

#[test]
fn derived_times_follow_the_granted_lease_and_explicit_ones_do_not() {
    let seconds = |cell: &Cell, ttl_ns| {
        let cell = cell.with_granted_ttl(ttl_ns);
        let faults = cell
            .nemesis
            .faults
            .iter()
            .map(|fault| (fault.at_ns / SECOND, fault.for_ns.unwrap() / SECOND));
        (faults.collect::<Vec<_>>(), cell.times.time_limit / SECOND)
    };
    let open = parse_cell(
        "lock",
        "faults = [{ fault = 'freeze', target = 'holder' }, { fault = 'kill', for = '1s' }]",
    );
    assert_eq!(seconds(&open, 0), (vec![(2, 6), (10, 1)], 20));
    assert_eq!(
        seconds(&open, 10 * SECOND - 1),
        (vec![(2, 20), (24, 1)], 30)
    );
    let fixed = parse_cell(
        "lock",
        "time-limit = '9s'\nfaults = [{ at = '1s', fault = 'freeze', for = '40s' }]",
    );
    assert_eq!(seconds(&fixed, 10 * SECOND), (vec![(1, 40)], 9));
}

#[test]
fn default_thread_count_scales_with_servers_and_locks() {
    let threads = |workload, rest| {
        let cell = parse_cell(workload, rest);
        cell.workload.placement(&cell.workload_params).threads()
    };
    assert_eq!(threads("register", "nodes = 7"), 21);
    let explicit = "nodes = 7\nworkload-params = { clients = 1, processes = 1 }";
    assert_eq!(threads("register", explicit), 1);
    assert_eq!(threads("lock", ""), 3);
    assert_eq!(threads("lock", "workload-params = { keys = 3 }"), 6);
}

#[test]
fn random_plans_target_leader_or_holder_only_while_no_fault_is_active() {
    let rest = "time-limit = '80s'\nrandom-faults = { faults = ['cut', 'kill', 'freeze'] }";
    let cell = parse_cell("lock", rest);
    let roster = cell.roster();
    for seed in 0..200 {
        let faults = cell.with_drawn_plan(seed).unwrap().nemesis.faults;
        for [earlier, later] in faults.array_windows() {
            let needs_role = later.needs_leader(&roster) || later.needs_holder(&roster);
            assert!(
                !needs_role || later.at_ns >= earlier.at_ns + earlier.for_ns.unwrap(),
                "{seed}"
            );
        }
    }
}

#[test]
fn jitter_delays_all_faults_by_the_same_seeded_amount() {
    let cell = parse_cell(
        "set",
        "fault-jitter = '1 s'\nfaults = [{ at = '1s', fault = 'cut' }, { at = '2min', fault = 'kill' }]",
    );
    let delay = |seed| {
        let faults = cell.with_drawn_plan(seed).unwrap().nemesis.faults;
        assert_eq!(faults[1].at_ns - faults[0].at_ns, 119 * SECOND);
        faults[0].at_ns - SECOND
    };
    assert!((0..50).all(|seed| delay(seed) <= SECOND));
    assert_ne!(delay(1), delay(2));
}

#[test]
fn fixed_in_applies_from_that_version_on() {
    let cell = parse_cell(
        "register",
        "expect = 'invalid:linearizable'\nfixed-in = '2.9.21'",
    );
    let fixed =
        ["2.9.10", "unknown", "2.9.21", "2.15.1"].map(|version| cell.is_bug_fixed_in(version));
    assert_eq!(fixed, [false, false, true, true]);
    let printed = "[0.009s][warning][perf] Cannot use file\nZooKeeper, version 3.8.0";
    assert_eq!(systems::look::version_in(printed).as_deref(), Some("3.8.0"));
}

#[test]
fn a_version_with_the_fix_is_tested_as_without_expect() {
    let keys = "expect = 'invalid:split-brain'\nfixed-in = '1.0'";
    assert!(parse_cell("lock", keys).schedule.derives_handovers);
    let mut cell = parse_cell("register", keys);
    assert!(!cell.is_asserted("replicas"));
    cell.drop_expectation();
    assert!(cell.is_asserted("replicas"));
}

#[test]
fn the_last_handover_follows_the_faults_however_they_are_written() {
    for (keys, expected) in [
        ("faults = [{ fault = 'kill', for = '3s' }]", "500ms,6s"),
        (
            "faults = [{ fault = 'kill', until = { command = 'true' } }]",
            "500ms,after-faults",
        ),
        (
            "faults = [{ fault = 'kill', every = '9s', repeat = 2 }]",
            "500ms,after-faults",
        ),
        (
            "faults = [{ fault = 'kill', name = 'k' }]\n\
             phases = [{ start = 'k' }, { wait = '9s' }, { heal = 'k' }]",
            "after-faults",
        ),
    ] {
        let cell = parse_cell("lock", keys).with_drawn_plan(1).unwrap();
        let handovers = cell.workload_params.text("handovers");
        assert!(handovers.ends_with(expected), "{keys}: {handovers}");
    }
}

#[test]
fn duration_without_a_unit_gets_a_hint() {
    for rest in [
        "time-limit = 30",
        "workload-params = { ttl = 30 }",
        "system-params = { heartbeat = 30 }",
        "faults = [{ fault = 'cut', for = 30 }]",
    ] {
        let help = expect_parse_error("lock", rest).help.unwrap_or_default();
        assert!(
            help.contains("needs a unit") && help.contains("30s"),
            "{rest}: {help}"
        );
    }
}

#[test]
fn unused_servers_of_a_single_server_system_get_a_warning() {
    for (system, rest, is_warned) in [
        ("redis", "", true),
        ("postgres-lease", "", true),
        ("redis", "nodes = 1", false),
        ("redis-py", "", false),
        ("conclave", "", false),
    ] {
        let text = suite_text("lock", rest).replace("conclave", system);
        let warnings = parse("s.toml", &text).unwrap().warnings;
        let warnings = String::from_iter(warnings.iter().map(ToString::to_string));
        assert_eq!(warnings.contains("`nodes = 1`"), is_warned, "{text}");
    }
}

#[test]
fn an_error_in_the_parameters_of_a_fault_does_not_blame_its_target() {
    for (params, message) in [
        ("jitter = '1s'", "`delay` minus `jitter`"),
        ("port = 2380", "write it in quotes: \"2380\""),
        ("delay = 'soon'", "found that `soon` is not a duration"),
    ] {
        let fault = format!("[[cell.faults]]\nfault = 'slow'\nparams.{params}\ntarget = 'n1'");
        let shown = expect_parse_error("register", &fault).to_string();
        assert!(shown.contains(message), "{shown}");
        assert!(
            shown.contains("s.toml:") && !shown.contains("s.toml:9"),
            "{shown}"
        );
    }
}
