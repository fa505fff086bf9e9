//! Writes a resolved cell as a spec of one cell, `plan.toml`, that runs it again.

use cluster::Backend;
use nemeses::{PlannedFault, Until};
use params::{Params, exact_ns};
use records::result::Known;
use serde_json::Value;
use sha2::{Digest, Sha256};
use systems::System;
use toml::Table;

use super::{Cell, Checks, ClusterSetup, UserCommand};
use crate::definitions::backend;
use support::check::Limits;

impl Cell {
    /// A digest of the plan that ignores its names, seed and known violations.
    pub fn digest(&self) -> String {
        let nameless = Cell {
            id: String::new(),
            suite: String::new(),
            checks: Checks {
                known: Vec::new(),
                ..self.checks.clone()
            },
            ..self.clone()
        };
        let hash = Sha256::digest(nameless.to_toml(0, &[]));
        hex::encode(&hash[..8])
    }

    /// The encrypted values of its plan and its definition, as one text.
    pub fn encrypted_values(&self) -> String {
        let text = self.to_toml(0, &[]) + self.system.definition_text().1;
        params::encrypted::values(&text)
    }

    /// The cell as a spec with every setting explicit. `seed` is the run's seed, and `hits` has the
    /// resolved target of each fault, or an empty string.
    pub fn to_toml(&self, seed: u64, hits: &[&str]) -> String {
        suite_of_one_cell(&self.suite, self.to_table(seed, hits))
    }

    /// The `[[cell]]` table of [`Cell::to_toml`].
    pub(super) fn to_table(&self, seed: u64, hits: &[&str]) -> Table {
        let mut cell = Table::new();
        let mut put = |name: &str, value: toml::Value| {
            cell.insert(name.to_owned(), value);
        };
        put("id", self.id.clone().into());
        let mut workload_params = json_entries_to_toml(self.workload_params.iter());
        for further in &self.further_workloads {
            workload_params.insert(further.name().to_owned(), params_table(&further.params));
        }
        if self.further_workloads.is_empty() {
            put("workload", self.workload.name().into())
        } else {
            put("workload", self.workload_names().into())
        }
        put("workload-params", workload_params.into());
        if let Some(Ok(command)) = self.command.as_ref().map(toml::Value::try_from) {
            put("command", command);
        }
        let steps = Vec::from_iter(self.remaining_steps().into_iter().map(|step| step.written));
        // Steps take as long as they need, also in a replay.
        if steps.is_empty() || !self.schedule.derives_time_limit {
            put("time-limit", exact_ns(self.times.time_limit).into());
        }
        if !steps.is_empty() {
            put("phases", steps.into());
        }
        if !self.cluster.zones.nodes.is_empty()
            || self.system.definition_text().1.contains("[zones]")
        {
            put("zones", self.cluster.zones.written.clone().into());
        }
        if self.checks.limits != Limits::default() {
            put(
                "check-time-limit",
                exact_ns(self.checks.limits.time.as_nanos() as u64).into(),
            );
            put("check-memory", toml_int(self.checks.limits.bytes >> 20));
        }
        put(
            "system",
            system_name_or_path(&self.system, &self.system_dir()),
        );
        put("system-params", params_table(&self.system_params));
        if self.has_resource() {
            put(
                "resource",
                system_name_or_path(&self.resource, &self.resource_dir()),
            );
            put("resource-params", params_table(&self.resource_params));
        }
        put("nodes", toml_int(self.cluster.nodes as u64));
        if self.spares_needed() > 0 {
            put("spares", toml_int(self.cluster.spares as u64));
        }
        if self.attached_pods().is_none() {
            put("backend", backend::name_of(&self.cluster.backend).into());
        }
        if let Backend::Guests(image) = &self.cluster.backend {
            put("image", image.folder.display().to_string().into());
        }
        if let Backend::Containers(engine) = &self.cluster.backend {
            put("image", engine.image.clone().into());
        }
        if self.sends_bursts {
            put("bursts", true.into());
        }
        if self.sends_probes {
            put("probe", true.into());
        }
        if let Some(text) = self.cluster.volume.data_text() {
            put("data", text.into());
        }
        if let Some(text) = self.cluster.volume.bandwidth_text() {
            put("bandwidth", text.into());
        }
        put("start-within", exact_ns(self.times.start_within).into());
        put("op-timeout", exact_ns(self.times.op_timeout).into());
        put("settle", exact_ns(self.times.settle).into());
        put("seed", toml_int(seed));
        if !self.checks.asserts_all {
            put("asserts", self.checks.asserts.clone().into());
        }
        if let Some(expect) = &self.checks.expect {
            put("expect", expect.to_string().into());
            if let Some(version) = &self.checks.fixed_in {
                put("fixed-in", version.clone().into());
            }
        }
        if !self.checks.known.is_empty() {
            let known = self.checks.known.iter().map(known_violation_table);
            put("known", Vec::from_iter(known).into());
        }
        if let Some(max) = self.nemesis.max_harmed {
            put("max-harmed", toml_int(max as u64));
        }
        let mut coverage = Table::new();
        coverage.insert("min-ok".to_owned(), toml_int(self.checks.min_ok));
        coverage.insert("required".to_owned(), self.required_coverage().into());
        put("coverage", coverage.into());
        if !self.checks.checker_params.is_empty() {
            put(
                "checker-params",
                json_entries_to_toml(&self.checks.checker_params).into(),
            );
        }
        if !self.checks.custom_checkers.is_empty() {
            put(
                "checkers",
                toml::Value::try_from(&self.checks.custom_checkers).expect("tables of strings"),
            );
        }
        let hits = hits.iter().copied().chain(std::iter::repeat(""));
        let faults: Vec<_> = self.nemesis.faults.iter().zip(hits).collect();
        let series =
            faults.chunk_by(|(a, _), (b, _)| a.trigger.is_some() && a.trigger == b.trigger);
        let faults: Vec<toml::Value> = series.map(repeated_fault_table).collect();
        put("faults", faults.into());
        cell
    }
}

/// The text of a suite with this name and cell.
pub(super) fn suite_of_one_cell(name: &str, cell: Table) -> String {
    let mut suite = Table::new();
    suite.insert("name".to_owned(), name.into());
    suite.insert("cell".to_owned(), toml::Value::Array(vec![cell.into()]));
    toml::to_string_pretty(&suite).unwrap_or_default()
}

/// A digest that all shards of a suite share, however its file is formatted.
pub(super) fn suite_digest(cells: &[Cell]) -> String {
    let cells = cells.iter().map(|cell| {
        // The default image of a backend may be a path on this host, as is a command's `dir`.
        let plan = Cell {
            command: cell.command.clone().map(|command| UserCommand {
                dir: Default::default(),
                ..command
            }),
            cluster: ClusterSetup {
                backend: Backend::Local,
                ..cell.cluster.clone()
            },
            ..cell.clone()
        }
        .to_toml(cell.seed.unwrap_or(0), &[]);
        let systems =
            [&cell.system, &cell.resource].map(|system| system.folder().text("system.toml"));
        let random = (
            &cell.nemesis.random_faults,
            cell.schedule.generator,
            cell.schedule.rate,
            cell.schedule.jitter_ns,
        );
        serde_json::json!([
            plan,
            systems,
            random,
            backend::name_of(&cell.cluster.backend),
            cell.cluster.image
        ])
        .to_string()
    });
    // Each host encrypts with its own key.
    records::results::digest_of(params::encrypted::masked(&cells.collect::<String>()).as_bytes())
}

/// Whether a file is the stored plan of one run. Such a plan has its suite's name, but only one of
/// its cells.
pub(super) fn is_stored_plan(cells: &[Cell], path: &str, source: &str) -> bool {
    cells.len() == 1 && (path.ends_with("plan.toml") || source.contains("\nhit = "))
}

/// The value of `system` or `resource` in a plan. A custom system's copy is stored next to the
/// plan.
fn system_name_or_path(system: &System, dir: &str) -> toml::Value {
    if system.is_built_in() {
        system.name().into()
    } else {
        format!("./{dir}").into()
    }
}

/// One entry for all repetitions of a fault, with their resolved targets.
fn repeated_fault_table(series: &[(&PlannedFault, &str)]) -> toml::Value {
    let fault = series[0].0;
    let raw = series[0].0.to_raw();
    let hits = Vec::from_iter(series.iter().map(|&(_, hit)| hit)).join(" ");
    let hit = Some(hits.trim()).filter(|hit| !hit.is_empty());
    let params = Some(json_entries_to_toml(&raw.params)).filter(|params| !params.is_empty());
    let mut table = Table::new();
    let mut put = |name: &str, value: Option<toml::Value>| {
        table.extend(value.map(|value| (name.to_owned(), value)));
    };
    // The steps of the phases say when such a fault starts, and when it is healed.
    let is_phased = fault.started_by_phase().is_some();
    put("at", (!is_phased).then(|| raw.at.into()));
    put("fault", Some(raw.fault.into()));
    put("target", raw.target.map(Into::into));
    put("hit", hit.map(Into::into));
    put("for", raw.lasts.map(Into::into));
    put("params", params.map(Into::into));
    put("name", fault.name.clone().map(Into::into));
    if fault.system_params.iter().next().is_some() {
        put("system-params", Some(params_table(&fault.system_params)));
    }
    if let Some(trigger) = fault
        .trigger
        .as_ref()
        .filter(|_| !is_phased || fault.is_armed_by_phase)
    {
        put("on", toml::Value::try_from(&trigger.on).ok());
        put("delay", Some(exact_ns(trigger.delay_ns).into()));
        put(
            "repeat",
            (!is_phased).then(|| toml_int(series.len() as u64)),
        );
    }
    if let Some(every) = fault.every {
        put("every", Some(exact_ns(every.period_ns).into()));
        put("repeat", every.count.map(toml_int));
    }
    let until = (fault.until.as_ref()).filter(|until| !matches!(until, Until::Phase(_)));
    put(
        "until",
        until.and_then(|until| toml::Value::try_from(until).ok()),
    );
    put(
        "awaits-failover",
        fault.awaits_failover.then_some(true.into()),
    );
    put("optional", fault.optional.then_some(true.into()));
    table.into()
}

fn known_violation_table(known: &Known) -> toml::Value {
    let entries = [
        ("fingerprint", known.fingerprint.clone()),
        ("issue", known.issue.clone()),
        ("owner", known.owner.clone()),
        ("expires", known.expires.to_string()),
    ];
    Table::from_iter(entries.map(|(name, value)| (name.to_owned(), value.into()))).into()
}

fn params_table(params: &Params) -> toml::Value {
    json_entries_to_toml(params.iter()).into()
}

/// Converts JSON entries to a TOML table, dropping nulls.
fn json_entries_to_toml<'a>(
    entries: impl IntoIterator<Item = (impl ToString, &'a Value)>,
) -> Table {
    let entries = entries.into_iter();
    entries
        .filter_map(|(name, value)| Some((name.to_string(), json_to_toml(value)?)))
        .collect()
}

fn toml_int(number: u64) -> toml::Value {
    toml::Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Converts a JSON value to TOML, dropping nulls.
fn json_to_toml(value: &Value) -> Option<toml::Value> {
    match value {
        Value::Null => None,
        Value::Bool(bool) => Some((*bool).into()),
        Value::Number(number) => Some(match number.as_i64() {
            Some(int) => int.into(),
            None => number.as_f64()?.into(),
        }),
        Value::String(text) => Some(text.as_str().into()),
        Value::Array(items) => Some(Vec::from_iter(items.iter().filter_map(json_to_toml)).into()),
        Value::Object(map) => Some(json_entries_to_toml(map).into()),
    }
}
