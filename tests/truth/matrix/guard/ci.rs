//! The cells that `./test all` runs, found by reading their suites.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use params::Params;
use serde_json::{Value, json};
use systems::System;

use crate::pairs::Matrix;

/// The cells of shipped suites that run as tests.
pub const CELLS: &str = include_str!("../../../suites/cells.txt");

/// Whether `./test all` runs the test with this name, and does not leave it to a nightly step.
fn is_in_gate(test: &str) -> bool {
    let lines = include_str!("../../../nightly.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    let mut matching = lines
        .filter_map(|line| line.split_once(' '))
        .filter(|(_, start)| test.starts_with(start.trim()))
        .peekable();
    matching.peek().is_none() || matching.any(|(step, _)| step == "gate")
}

/// The names of the registry entries that some cell uses.
#[derive(Default)]
pub struct Coverage {
    pub workloads: BTreeSet<&'static str>,
    pub checkers: BTreeSet<&'static str>,
    pub faults: BTreeSet<&'static str>,
    pub systems: BTreeSet<String>,
}

impl Coverage {
    /// Collects the registry entries used by `cells`, the end-to-end test suites and the matrix
    /// sample.
    pub fn from_ci_cells(cells: &str) -> Coverage {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut coverage = Coverage::default();
        let lines = cells.lines().filter(|line| !line.starts_with('#'));
        for (suite, cell) in lines.filter_map(|line| line.split_once(' ')) {
            coverage.add_suite(&root.join(format!("suites/{suite}.toml")), &|id| {
                id.contains(cell.trim()) && is_in_gate(&format!("{suite}::{}", cell.trim()))
            });
        }
        for suite in suites_in(&root.join("tests/faults")) {
            let name = suite.file_stem().unwrap().display();
            coverage.add_suite(&suite, &|id| is_in_gate(&format!("run::{name}::{id}")));
        }
        coverage.add_suite(&root.join("tests/cli/vm.toml"), &|_| true);
        coverage.add_suite(&root.join("tests/kubernetes/replacement.toml"), &|_| true);
        coverage.add_matrix_sample();
        coverage
    }

    fn add_matrix_sample(&mut self) {
        for pair in Matrix::generate().into_ci_sample().pairs {
            self.workloads.insert(pair.profile.name());
            self.checkers.extend(pair.profile.checkers());
            self.faults.insert(pair.fault.name());
        }
    }

    /// Adds the cells whose ids are selected.
    fn add_suite(&mut self, path: &Path, is_selected: &dyn Fn(&str) -> bool) {
        let text = fs::read_to_string(path).unwrap();
        let suite = serde_json::to_value(text.parse::<toml::Table>().unwrap()).unwrap();
        let dir = path.parent().unwrap();
        for included in array_items(&suite["include"]) {
            self.add_suite(&dir.join(included.as_str().unwrap()), is_selected);
        }
        for (id, cell) in expand_cells(&suite) {
            if is_selected(&id) {
                self.add_cell(&cell, dir);
            }
        }
    }

    fn add_cell(&mut self, cell: &Value, dir: &Path) {
        let listed = cell["workload"].as_str().or(cell["workload"][0].as_str());
        let command = cell.get("command").map(|_| workloads::COMMAND);
        let name = listed.or(command).unwrap_or_else(|| {
            let system = cell["system"].as_str().unwrap();
            let system = systems::find(system).or_else(|| System::load(&dir.join(system)).ok());
            match system.unwrap().events() {
                Some(_) => workloads::OBSERVED,
                None => workloads::STATUS,
            }
        });
        // A system's own workloads are in no registry.
        let Some(workload) = workloads::find(name) else {
            return;
        };
        // Tables hold the parameters of further workloads.
        let given = cell["workload-params"].as_object().cloned();
        let given = given.into_iter().flatten().filter(|it| !it.1.is_object());
        let params = Params::resolve(workload.params(), given).unwrap();
        self.workloads.insert(workload.name());
        self.systems
            .extend(cell["system"].as_str().map(str::to_owned));
        self.checkers.extend(workload.checkers(&params));
        // Custom checkers and faults are in no registry.
        let asserted =
            array_items(&cell["asserts"]).filter_map(|name| checkers::find(name.as_str()?));
        self.checkers.extend(asserted.map(|checker| checker.name()));
        let faults =
            array_items(&cell["faults"]).filter_map(|one| nemeses::find(one["fault"].as_str()?));
        self.faults.extend(faults.map(|fault| fault.name()));
    }
}

fn suites_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "toml")
    })
}

fn array_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The cells of one suite file by id, with its defaults and its matrix applied.
fn expand_cells(suite: &Value) -> BTreeMap<String, Value> {
    let defaults = merge_overrides(&json!({}), &suite["defaults"]);
    let mut combinations = vec![(Vec::<&str>::new(), defaults.clone())];
    for dimension in array_items(&suite["matrix"]) {
        let mut longer = Vec::new();
        for (names, cell) in &combinations {
            for (name, entry) in dimension.as_object().unwrap() {
                longer.push(([&names[..], &[name]].concat(), merge_overrides(cell, entry)));
            }
        }
        combinations = longer;
    }
    let mut cells: BTreeMap<String, Value> = (combinations.into_iter())
        .filter(|(names, _)| !names.is_empty())
        .map(|(names, cell)| (names.join("/"), cell))
        .collect();
    for (excluded, _) in suite["without"].as_object().into_iter().flatten() {
        cells.retain(|id, _| !id.starts_with(excluded));
    }
    for cell in array_items(&suite["cell"]) {
        let id = cell["id"].as_str().unwrap().to_owned();
        let cell = merge_overrides(cells.get(&id).unwrap_or(&defaults), cell);
        cells.insert(id, cell);
    }
    cells
}

fn merge_overrides(base: &Value, overrides: &Value) -> Value {
    let mut result = base.clone();
    for (key, value) in overrides.as_object().into_iter().flatten() {
        result[key] = match (&base[key], value) {
            (old @ Value::Object(_), Value::Object(_)) => merge_overrides(old, value),
            _ => value.clone(),
        };
    }
    result
}
