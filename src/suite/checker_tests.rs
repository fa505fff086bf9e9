//! Every checker is connected to a workload, and sees the operations that it is asserted for.

use std::collections::BTreeSet;
use std::path::Path;

use super::built_in::SUITES;
use super::load;
use super::settings_tests::cell;

#[test]
fn every_checker_is_asserted_in_a_built_in_suite_or_documented_as_offline_only() {
    let cells = SUITES
        .iter()
        .flat_map(|(name, _)| load(Path::new(name)).unwrap().cells);
    let asserted: BTreeSet<String> = cells.flat_map(|cell| cell.asserts).collect();
    let limits = include_str!("../../docs/limits.md");
    for name in checkers::CHECKERS.iter().map(|checker| checker.name()) {
        let sentence = format!("`{name}` is offline only, because ");
        assert_ne!(
            asserted.contains(name),
            limits.contains(&sentence),
            "either a suite must assert `{name}`, or docs/limits.md must say: {sentence}..."
        );
    }
}

#[test]
fn weak_models_check_serializable_reads() {
    let text = |asserts: &str| format!("workload-params.read-kind = 'both'\nasserts = [{asserts}]");
    for (asserts, reads) in [
        ("'causal'", "all"),
        ("'linearizable'", "linearizable"),
        ("'causal', 'linearizable'", "linearizable"),
    ] {
        let params = cell("register", &text(asserts)).workload_params;
        assert_eq!(params.text("check-reads"), reads);
    }
}
