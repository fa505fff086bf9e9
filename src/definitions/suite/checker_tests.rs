//! Tests that a suite asserts each checker, and that checkers require the scenarios that can
//! violate them.

use std::collections::BTreeSet;
use std::path::Path;

use super::built_in::SUITES;
use super::load;
use super::settings_tests::parse_cell;

#[test]
fn every_checker_is_asserted_in_a_shipped_suite_or_documented_as_offline_only() {
    let names = SUITES.iter().map(|(name, _)| *name);
    let cells = names
        .chain([
            "examples/own-tests/suite.toml",
            "examples/assertions/suite.toml",
        ])
        .flat_map(|name| load(Path::new(name)).unwrap().cells);
    let asserted: BTreeSet<String> = cells.flat_map(|cell| cell.checks.asserts).collect();
    let limits = include_str!("../../../docs/start/limits.md");
    for name in checkers::CHECKERS.iter().map(|checker| checker.name()) {
        let sentence = format!("`{name}` is offline only, because ");
        assert_ne!(
            asserted.contains(name),
            limits.contains(&sentence),
            "either a suite must assert `{name}`, or docs/start/limits.md must say: {sentence}..."
        );
    }
}

#[test]
fn replicas_are_asserted_by_default_unless_another_violation_is_expected() {
    for (text, is_run, is_asserted) in [
        ("", true, true),
        ("nodes = 1", false, false),
        ("asserts = ['crash']", true, false),
        ("expect = 'invalid:unique-ids'", true, false),
        ("expect = 'invalid:replicas'", true, true),
    ] {
        let cell = parse_cell("ids", text);
        assert_eq!(cell.checkers().contains(&"replicas"), is_run, "{text}");
        assert_eq!(cell.is_asserted("replicas"), is_asserted, "{text}");
    }
}

#[test]
fn weak_consistency_checkers_require_a_read_at_the_isolated_leader() {
    let isolated = Some(policy::Scenario::IsolatedRead);
    for (name, scenario) in [
        ("causal", isolated),
        ("monotonic-reads", isolated),
        ("stats", None),
    ] {
        let text = format!("faults = [{{ fault = 'partition' }}]\nasserts = ['{name}']");
        let obligations = parse_cell("register", &text).obligations();
        assert_eq!(obligations.faults[0].scenario, scenario, "{name}");
    }
}
