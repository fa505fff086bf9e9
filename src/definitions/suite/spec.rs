//! The keys of a cell that schism writes itself, as a strategy does for each of its runs.
//!
//! A [`CellSpec`] goes through the resolver of suite files, so it gets the same defaults and checks.
//! `raw.rs` has the grammar of those files, and `stored_plan.rs` resolves the plan of an earlier run.

use std::ops::Range;
use std::sync::Arc;

use params::exact_ns;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use systems::System;
use toml::{Spanned, Table, Value};

use super::context::SuiteResolver;
use super::raw::{Names, RawCell, RawFault, RawFaultNames, RawParams, RawRandom};
use super::{Cell, Volume};

/// A cell without its system. A search stores the keys that serde does not skip, to use them again in a later trial.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct CellSpec {
    /// Without a name, the system implies the workload.
    #[serde(rename = "workload", skip_serializing_if = "Vec::is_empty")]
    #[serde(serialize_with = "write_names", deserialize_with = "read_names")]
    pub workloads: Vec<String>,
    /// The parameters of the first workload, and a table of them under the name of each further one.
    #[serde(skip_serializing_if = "Table::is_empty")]
    pub workload_params: Table,
    #[serde(skip_serializing_if = "Table::is_empty")]
    pub system_params: Table,
    #[serde(skip_serializing_if = "Table::is_empty")]
    pub checker_params: Table,
    pub nodes: Option<usize>,
    pub seed: Option<u64>,
    #[serde(skip)]
    pub zones: Option<Table>,
    #[serde(skip)]
    pub volume: Volume,
    #[serde(skip)]
    pub bursts: Option<bool>,
    #[serde(skip)]
    pub probe: Option<bool>,
    #[serde(skip)]
    pub start_within_ns: Option<u64>,
    #[serde(skip)]
    pub op_timeout_ns: Option<u64>,
    #[serde(skip)]
    pub faults: Vec<FaultEntry>,
    #[serde(skip)]
    pub random_faults: Option<RandomFaults>,
    #[serde(skip)]
    pub phases: Vec<Table>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RandomFaults {
    pub names: Vec<&'static str>,
    /// The version of the plan generator.
    pub version: u64,
}

/// An entry of `faults`. Its times are text, because they may be multiples of the cell's timeouts, such as `1s + 2 elections`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct FaultEntry {
    pub fault: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeat: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaits_failover: Option<bool>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub params: Table,
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub system_params: Table,
}

fn write_names<S: Serializer>(names: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    match names {
        [name] => name.serialize(serializer),
        _ => names.serialize(serializer),
    }
}

fn read_names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Names::deserialize(deserializer)?.0)
}

/// Sets a parameter in one of the tables of a cell. TOML has no null, so that leaves the table as it is.
pub fn set_param(params: &mut Table, name: &str, value: impl Serialize) {
    if let Ok(value) = Value::try_from(value) {
        params.insert(name.to_owned(), value);
    }
}

/// Where the resolver takes a value to be written.
pub(super) enum Location {
    /// All values come from this part of a file, such as the name of a scenario.
    InFile(Range<usize>),
    /// There is no file. The resolver finds unused settings by their positions, so each value gets the next number.
    Numbered(usize),
}

impl Location {
    pub(super) fn of<T>(&mut self, value: T) -> Spanned<T> {
        match self {
            Location::InFile(span) => Spanned::new(span.clone(), value),
            Location::Numbered(count) => {
                *count += 1;
                Spanned::new(*count..*count, value)
            }
        }
    }

    fn of_option<T>(&mut self, value: Option<T>) -> Option<Spanned<T>> {
        value.map(|value| self.of(value))
    }

    fn of_params(&mut self, params: Table) -> RawParams {
        let mut located = RawParams::new();
        for (name, value) in params {
            located.insert(self.of(name), self.of(value));
        }
        located
    }
}

impl FaultEntry {
    pub fn new(fault: &str, target: &str) -> FaultEntry {
        FaultEntry {
            fault: fault.to_owned(),
            target: Some(target.to_owned()),
            ..FaultEntry::default()
        }
    }

    /// Sets the key `for`.
    pub fn lasting(mut self, duration: impl Into<String>) -> FaultEntry {
        self.duration = Some(duration.into());
        self
    }

    pub fn starting_at(mut self, time: impl Into<String>) -> FaultEntry {
        self.at = Some(time.into());
        self
    }

    pub fn with_param(mut self, name: &str, value: impl Into<Value>) -> FaultEntry {
        self.params.insert(name.to_owned(), value.into());
        self
    }

    pub(super) fn into_raw(self, location: &mut Location) -> Spanned<RawFault> {
        let raw = RawFault {
            fault: location.of(self.fault),
            name: location.of_option(self.name),
            target: location.of_option(self.target),
            at: location.of_option(self.at),
            on: location.of_option(self.on),
            delay: location.of_option(self.delay),
            r#for: location.of_option(self.duration),
            until: location.of_option(self.until),
            every: location.of_option(self.every),
            repeat: location.of_option(self.repeat),
            awaits_failover: location.of_option(self.awaits_failover),
            optional: self.optional,
            params: location.of_params(self.params),
            system_params: location.of_params(self.system_params),
            hit: None,
        };
        location.of(raw)
    }
}

impl CellSpec {
    pub fn of_workload(name: &str) -> CellSpec {
        CellSpec {
            workloads: vec![name.to_owned()],
            ..CellSpec::default()
        }
    }

    /// The cell `id` of a suite with this name.
    ///
    /// # Errors
    /// What a suite with this cell would be refused for. There is no file to which the error could point.
    pub fn resolve(&self, suite: &str, id: &str, system: &Arc<System>) -> anyhow::Result<Cell> {
        let raw = self.clone().into_raw(id);
        SuiteResolver::new(suite, "").resolve_alone(suite, raw, system)
    }

    fn into_raw(self, id: &str) -> RawCell {
        let location = &mut Location::Numbered(0);
        let mut raw = RawCell {
            id: Some(location.of(id.to_owned())),
            workload_params: location.of_params(self.workload_params),
            system_params: location.of_params(self.system_params),
            checker_params: location.of_params(self.checker_params),
            nodes: location.of_option(self.nodes.map(|count| count as u64)),
            seed: location.of_option(self.seed),
            zones: location.of_option(self.zones),
            data: location.of_option(self.volume.data_text()),
            bandwidth: location.of_option(self.volume.bandwidth_text()),
            bursts: self.bursts,
            probe: location.of_option(self.probe),
            start_within: location.of_option(self.start_within_ns.map(exact_ns)),
            op_timeout: location.of_option(self.op_timeout_ns.map(exact_ns)),
            ..RawCell::default()
        };
        if !self.workloads.is_empty() {
            raw.workload = Some(location.of(Names(self.workloads)));
        }
        for fault in self.faults {
            let faults = raw.faults.get_or_insert_default();
            faults.push(fault.into_raw(location));
        }
        for step in self.phases {
            raw.phases.get_or_insert_default().push(location.of(step));
        }
        if let Some(random) = self.random_faults {
            let names = random
                .names
                .iter()
                .map(|&name| location.of(name.to_owned()));
            let random = RawRandom {
                faults: RawFaultNames::Listed(names.collect()),
                rate: None,
                version: Some(location.of(random.version)),
            };
            raw.random_faults = Some(location.of(random));
        }
        raw
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::suite::parse;

    fn resolve(spec: &CellSpec) -> anyhow::Result<Cell> {
        spec.resolve("s", "c", &systems::find("etcd").unwrap())
    }

    #[test]
    fn a_spec_gives_the_cell_of_a_file_with_the_same_keys() {
        let text = "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'etcd'\nworkload = ['lock', 'set']\nnodes = 5\nseed = 7\n\
            workload-params = { keys = 2, set = { rate = 20 } }\nchecker-params.availability-bound = '9s'\n\
            data = '2MB'\nbandwidth = '50Mbit'\nbursts = true\nstart-within = '90s'\nop-timeout = '3s'\n\
            faults = [{ fault = 'latency', target = 'leader', at = '3s', for = '1 election', params.delay = '30ms' }]\n\
            random-faults = { faults = ['kill'], version = 5 }";
        let latency = FaultEntry::new("latency", "leader")
            .starting_at("3s")
            .lasting("1 election")
            .with_param("delay", "30ms");
        let spec = CellSpec {
            workloads: vec!["lock".to_owned(), "set".to_owned()],
            nodes: Some(5),
            seed: Some(7),
            workload_params: toml::toml! { keys = 2 set.rate = 20 },
            checker_params: toml::toml! { availability-bound = "9s" },
            volume: Volume {
                data_bytes: 2_000_000,
                bits_per_second: 50_000_000.try_into().ok(),
            },
            bursts: Some(true),
            start_within_ns: Some(90 * params::SECOND),
            op_timeout_ns: Some(3 * params::SECOND),
            faults: vec![latency],
            random_faults: Some(RandomFaults {
                names: vec!["kill"],
                version: 5,
            }),
            ..CellSpec::default()
        };
        let plan = |cell: &Cell| cell.with_drawn_plan(7).unwrap().to_toml(7, &[]);
        let from_file = parse("s.toml", text).unwrap().cells.remove(0);
        assert_eq!(plan(&resolve(&spec).unwrap()), plan(&from_file));
    }

    #[test]
    fn an_unused_setting_is_refused_beside_a_used_one() {
        let mut spec = CellSpec::of_workload("set");
        set_param(&mut spec.checker_params, "availability-bound", "9s");
        spec.faults = vec![FaultEntry::new("cut", "leader")];
        assert!(resolve(&spec).is_ok());
        spec.faults[0].params = toml::toml! { down = "7s" };
        let error = resolve(&spec).unwrap_err().to_string();
        assert!(error.contains("needs a flapping target"), "{error}");
    }

    #[test]
    fn the_stored_keys_are_those_of_a_suite() {
        for text in [
            "nodes = 3\nworkload = \"set\"\n",
            "seed = 1\nworkload = [\"lock\", \"set\"]\n\n[system-params]\nheartbeat = \"50ms\"\n",
        ] {
            let spec: CellSpec = toml::from_str(text).unwrap();
            assert_eq!(Table::try_from(spec).unwrap().to_string(), text);
        }
    }
}
