//! The guard test of the registries: every workload, checker and fault has a declaration, client
//! checks, a cell that `./test all` runs, and a row in the defect matrix. Every system that Debian packages has a cell too.

mod ci;

use std::collections::BTreeSet;

use checkers::{CHECKERS, Checker, Functions, Scope};
use nemeses::FAULTS;
use params::Params;
use workloads::{WORKLOADS, Workload};

use crate::pairs::{DefectFaultPair, Matrix, matrix_row_of};
use crate::testbed::Testbed;

/// Default checkers that no injected defect can violate, each with the reason.
const WITHOUT_DEFECT: &[(&str, &str)] = &[
    (
        "loss-notice",
        "the proxy cannot delay a signal inside a library; suites/findings.toml has such defects",
    ),
    ("split-brain", "the saboteur leaves `status` intact"),
    ("election-churn", "the saboteur leaves `status` intact"),
    ("server-recovery", "the saboteur leaves `status` intact"),
    ("log-pattern", "the saboteur does not write to server logs"),
    ("command", "the saboteur changes only a client's replies"),
    ("coverage", "it is never violated, only undecided"),
    ("effect-once", OF_ACCOUNTS),
    ("late-overwrites", OF_ACCOUNTS),
    ("lost-work", OF_ACCOUNTS),
    ("own-check", OF_ACCOUNTS),
];
const OF_ACCOUNTS: &str = "an observed application has no client to sabotage; tests/cli/assess_effects.rs has programs with such bugs";

/// Built-in systems whose servers Debian does not package.
const NOT_IN_DEBIAN: &[&str] = &[
    "consul",
    "hashicorp-vault",
    "kafka",
    "kubernetes-lease",
    "mongodb",
];

fn default_params(workload: &dyn Workload) -> Params {
    Params::resolve(workload.params(), []).unwrap()
}

/// Whether cells with default settings, which the matrix uses, run this checker.
fn runs_by_default(checker: &dyn Checker) -> bool {
    let lists = |one: &&dyn Workload| {
        one.checkers(&default_params(*one))
            .contains(&checker.name())
    };
    runs_in_every_test(checker) || WORKLOADS.iter().any(lists)
}

fn runs_in_every_test(checker: &dyn Checker) -> bool {
    (checker.declaration()).is_some_and(|declared| declared.scope == Scope::Always)
}

/// Whether only imported histories have the functions that this checker understands.
fn is_for_imports_only(checker: &dyn Checker) -> bool {
    let Some(Functions::Named(known)) = checker.declaration().map(|declared| declared.functions)
    else {
        return false;
    };
    let fits = |workload: &dyn Workload| {
        let functions = workload.functions(&default_params(workload));
        functions.iter().all(|(f, _)| known.contains(f))
    };
    !runs_by_default(checker) && !workloads::driven().any(fits)
}

/// Lists the declarations, CI cells and matrix rows that registry entries lack.
fn find_uncovered_registry_entries(ci: &ci::Coverage, matrix: &Matrix) -> Vec<String> {
    let pairs = matrix.pairs.iter().map(|pair| &pair.id);
    let excluded = matrix.exclusions.iter().map(|exclusion| &exclusion.id);
    let rows: BTreeSet<&str> = pairs.chain(excluded).map(|id| matrix_row_of(id)).collect();
    let runnable: BTreeSet<&str> = (matrix.pairs.iter())
        .filter(|pair| Testbed::for_pair(pair).is_ok())
        .map(|pair| matrix_row_of(&pair.id))
        .collect();
    let properties = matrix
        .pairs
        .iter()
        .flat_map(DefectFaultPair::expected_violations);
    let properties: BTreeSet<&str> = properties.collect();
    let mut omissions = Vec::new();
    let mut require = |kind: &str, name: &str, requirements: &[(&str, bool)]| {
        let unmet = requirements.iter().filter(|(_, is_met)| !is_met);
        omissions.extend(unmet.map(|(what, _)| format!("the {kind} `{name}` has no {what}")));
    };
    for &workload in WORKLOADS {
        let (name, params) = (workload.name(), default_params(workload));
        let has_client = !workload.functions(&params).is_empty();
        let is_scripted = workload
            .declaration(&params)
            .is_some_and(|it| it.is_scripted);
        let has_row = if has_client && !is_scripted {
            &runnable
        } else {
            &rows
        }
        .contains(name);
        let requirements = [
            ("declaration", workload.declaration(&params).is_some()),
            (
                "client checks",
                !has_client || workload.client_checks().is_some(),
            ),
            ("cell in `./test all`", ci.workloads.contains(name)),
            ("row in the matrix", has_row),
        ];
        require("workload", name, &requirements);
    }
    for &checker in CHECKERS {
        let name = checker.name();
        let has_cell = ci.checkers.contains(name) || runs_in_every_test(checker);
        let has_row = properties.contains(name)
            || !runs_by_default(checker)
            || WITHOUT_DEFECT.iter().any(|(other, _)| *other == name);
        let requirements = [
            ("declaration", checker.declaration().is_some()),
            (
                "cell in `./test all`",
                has_cell || is_for_imports_only(checker),
            ),
            ("row in the matrix", has_row),
        ];
        require("checker", name, &requirements);
    }
    // A fault's declaration is its `effect`, which the compiler requires.
    for name in FAULTS.iter().map(|fault| fault.name()) {
        let requirements = [
            ("cell in `./test all`", ci.faults.contains(name)),
            ("row in the matrix", rows.contains(name)),
        ];
        require("fault", name, &requirements);
    }
    for name in systems::SYSTEMS.iter().map(|system| system.name()) {
        let has_cell = ci.systems.contains(name) || NOT_IN_DEBIAN.contains(&name);
        require("system", name, &[("cell in `./test all`", has_cell)]);
    }
    omissions
}

#[test]
fn every_registry_entry_is_declared_and_tested() {
    let omissions = find_uncovered_registry_entries(
        &ci::Coverage::from_ci_cells(ci::CELLS),
        &Matrix::generate(),
    );
    let help = "see \"Registry entries\" in docs/internals/testing.md";
    assert!(omissions.is_empty(), "{}\n{help}", omissions.join("\n"));
}

#[test]
fn a_removed_ci_cell_and_a_removed_matrix_row_are_reported() {
    let lines = ci::CELLS.lines().filter(|line| !line.contains("zookeeper"));
    let ci = ci::Coverage::from_ci_cells(&lines.collect::<Vec<_>>().join("\n"));
    let mut matrix = Matrix::generate();
    matrix
        .pairs
        .retain(|pair| matrix_row_of(&pair.id) != "bank");
    let expected = [
        "the workload `bank` has no row in the matrix",
        "the checker `bank` has no row in the matrix",
        "the system `zookeeper` has no cell in `./test all`",
    ];
    let omissions = find_uncovered_registry_entries(&ci, &matrix);
    for omission in expected {
        assert!(omissions.iter().any(|one| one == omission), "{omissions:?}");
    }
}
