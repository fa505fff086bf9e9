//! A generated test suite, and the expected results that can be derived from its settings.

use std::fmt;

use checkers::Scope;
use conclave::faults::SWITCHES;
use params::Params;
use serde_json::Value;
use workloads::Workload;

use crate::testbed::{self, Testbed};

/// The suite file that is passed to schism.
pub const SUITE_FILE: &str = "suite.toml";

/// A suite with exactly one cell.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Case {
    pub seed: u64,
    /// The cell's expected settings after defaults, matrix and includes are merged.
    pub cell: Value,
    /// The suite's files, by name.
    pub files: Vec<(&'static str, Value)>,
}

impl Case {
    pub fn workload(&self) -> (&'static dyn Workload, Params) {
        let workload =
            workloads::find(str_or_empty(&self.cell["workload"])).expect("from the registry");
        let params = Params::resolve(
            workload.params(),
            table_entries(&self.cell["workload-params"]),
        );
        (workload, params.expect("generated parameters are valid"))
    }

    pub fn testbed(&self) -> &'static Testbed {
        testbed::all()
            .find(|testbed| self.cell["system"] == testbed.name)
            .unwrap_or(testbed::CONCLAVE)
    }

    /// The value of a workload parameter; null if the workload has none of that name.
    pub fn workload_param(&self, name: &str) -> Value {
        let (_, params) = self.workload();
        let value = params.iter().find(|(other, _)| *other == name);
        value.map_or(Value::Null, |(_, value)| value.clone())
    }

    /// The enabled seeded bugs.
    pub fn seeded_bugs(&self) -> Vec<&'static str> {
        let flags = SWITCHES.iter().map(|switch| switch.flag);
        flags
            .filter(|flag| self.cell["system-params"][flag] == true)
            .collect()
    }

    pub fn has_protected_resource(&self) -> bool {
        let (workload, params) = self.workload();
        workload.vault(&params).is_some()
    }

    /// Whether any reported violation is a false positive: no bug is seeded, and holders are fenced
    /// if stale writes are checked.
    pub fn is_correct_system(&self) -> bool {
        let (workload, params) = self.workload();
        let fenced = workload.vault(&params).is_some_and(|vault| vault.fencing)
            && self.cell["resource-params"]["fencing"] != false;
        self.seeded_bugs().is_empty()
            && (fenced || !workload.checkers(&params).contains(&"stale-writes"))
    }

    /// The canonical names of the checkers that the cell asserts, explicitly or by default.
    pub fn asserted_checkers(&self) -> Vec<&'static str> {
        if let Some(names) = self.cell["asserts"].as_array() {
            let find = |name| checkers::find(str_or_empty(name)).expect("from the registry");
            return names.iter().map(|name| find(name).name()).collect();
        }
        let (workload, params) = self.workload();
        let listed = workload.checkers(&params);
        let is_set = |param: &&str| !self.cell["checker-params"][param].is_null();
        let is_asserted = |name: &&str| {
            let declared = checkers::declaration(name).expect("from the registry");
            let runs = listed.contains(name) || declared.scope == Scope::Always;
            match declared.limits {
                [] => runs && *name != "coverage",
                limits => limits.iter().any(is_set),
            }
        };
        let all = checkers::CHECKERS.iter().map(|checker| checker.name());
        let others = all.filter(|name| !listed.contains(name));
        listed
            .iter()
            .copied()
            .chain(others)
            .filter(is_asserted)
            .collect()
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(str_or_empty(&self.cell["workload"]))?;
        if let Some(holder) = self.workload_param("holder").as_str() {
            write!(f, "/{holder}")?;
        }
        if self.testbed().is_third_party() {
            write!(f, " on {}", self.testbed().name)?;
        }
        for bug in self.seeded_bugs() {
            write!(f, " +{bug}")?;
        }
        for fault in array_or_empty(&self.cell["faults"]) {
            let words = ["fault", "target", "for"].map(|key| fault[key].as_str());
            let words: Vec<&str> = words.into_iter().flatten().collect();
            write!(f, "; {}", words.join(" "))?;
            for (label, value) in [
                ("every", &fault["every"]),
                ("port", &fault["params"]["port"]),
            ] {
                if let Some(value) = value.as_str() {
                    write!(f, " {label} {value}")?;
                }
            }
        }
        if self.cell["random-faults"].is_object() {
            f.write_str("; random faults")?;
        }
        Ok(())
    }
}

/// Whether a checker is optional, because it needs a feature that a system may lack.
pub fn is_optional_checker(checker: &str) -> bool {
    checkers::declaration(checker).is_some_and(|declared| declared.optional)
}

/// The value as a string; empty if it is not one.
pub fn str_or_empty(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The value as an array; empty if it is not one.
pub fn array_or_empty(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The entries of the value if it is a table; otherwise none.
pub fn table_entries(value: &Value) -> impl Iterator<Item = (String, Value)> + use<> {
    value.as_object().cloned().into_iter().flatten()
}

/// A duration in milliseconds, if the value is one.
pub fn parse_duration_ms(value: &Value) -> Option<u64> {
    Some(params::parse_duration(value.as_str()?).ok()? / 1_000_000)
}
