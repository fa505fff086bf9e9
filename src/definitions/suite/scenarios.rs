//! Scenarios: sequences of faults, written as data for any system. `nemeses/scenarios.toml` has the
//! built-in ones, and a system may add its own. `scenarios/expand.rs` fits them to a cell.

mod docs;
mod expand;
mod fault_names;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anyhow::anyhow;
use params::SpecError;
use serde::Deserialize;
use systems::System;
use toml::{Spanned, Table, Value};

pub use self::docs::markdown;
pub use self::expand::{ANY, Choices, Expansion};
pub use self::fault_names::scenario_of_fault;
use super::context::{SuiteResolver, is_valid_name};
use super::raw::{Names, RawCell};
use super::spec::Location;
use super::{Cell, FaultEntry};
use crate::definitions::services::STATUS;
use support::error::error_text;

const CATALOGUE: &str = include_str!("../../../nemeses/scenarios.toml");

/// A situation in which systems are known to fail.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Scenario {
    #[serde(skip)]
    pub name: String,
    pub about: String,
    /// Where the situation was described.
    #[serde(default)]
    source: String,
    /// Its kind of failure. A search tries one scenario of each family before a second.
    pub family: Option<String>,
    pub needs: Option<Need>,
    /// The fewest servers.
    #[serde(default)]
    pub servers: usize,
    /// Whether a search runs the system's maintenance commands beside it.
    #[serde(default)]
    pub maintenance: bool,
    /// Whether clients send bursts of requests at recoveries; by default they do.
    bursts: Option<bool>,
    /// Tunable parameters, for the workloads that have them.
    #[serde(default)]
    workload_params: Table,
    /// Faults as in a suite. A list in place of a value has alternatives.
    faults: Vec<Spanned<Table>>,
}

/// What a scenario needs from a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Need {
    Leases,
    /// Reads from the servers while faults are active.
    Reads,
}

#[derive(Deserialize)]
struct RawTables {
    #[serde(default)]
    scenarios: BTreeMap<Spanned<String>, Scenario>,
}

/// The scenarios of a file, in its order.
fn parse(path: &str, source: &str) -> Result<Vec<Scenario>, SpecError> {
    let tables: RawTables = toml::from_str(source)
        .map_err(|error| SpecError::grammar(path, source, error.span(), error.message()))?;
    let mut all = Vec::from_iter(tables.scenarios);
    all.sort_by_key(|(name, _)| name.span().start);
    let checked = all.into_iter().map(|(name, scenario)| {
        let error = |span, why: &str| {
            SpecError::at(path, source, span, format!("scenario `{name}`: {why}"))
        };
        if !is_valid_name(name.get_ref()) {
            return Err(error(
                name.span(),
                "a name has only letters, digits, `-` and `_`",
            ));
        } else if scenario.faults.is_empty() {
            return Err(error(name.span(), "it has no fault"));
        }
        for fault in &scenario.faults {
            for plain in expand::alternatives(fault.get_ref())
                .map_err(|why| error(fault.span(), &error_text(why)))?
            {
                read_fault(plain).map_err(|why| error(fault.span(), &error_text(why)))?;
            }
        }
        let name = name.get_ref().clone();
        Ok(Scenario { name, ..scenario })
    });
    checked.collect()
}

pub fn built_in() -> &'static [Scenario] {
    static ALL: LazyLock<Vec<Scenario>> = LazyLock::new(|| {
        parse("nemeses/scenarios.toml", CATALOGUE).unwrap_or_else(|error| panic!("{error}"))
    });
    &ALL
}

/// The alternatives for a fault that lasts throughout a trial.
fn lasting_conditions() -> &'static Table {
    static ALL: LazyLock<Table> =
        LazyLock::new(|| CATALOGUE.parse().expect("`built_in` has parsed it"));
    ALL["lasting"]
        .as_table()
        .expect("the catalogue has this table")
}

/// A system's own scenarios.
pub fn defined_by(system: &System) -> Result<Vec<Scenario>, SpecError> {
    let (path, source) = system.definition_text();
    parse(path, source).map_err(|error| system.locate_error(error))
}

/// A system's own scenarios, and then the built-in ones that they do not replace.
pub fn of_system(system: &System) -> Result<Vec<Scenario>, SpecError> {
    let own = defined_by(system)?;
    let others = built_in().iter();
    let others = others.filter(|it| own.iter().all(|own| own.name != it.name));
    Ok(own.iter().chain(others).cloned().collect())
}

/// Puts the first scenario of each family before any second one, and so on.
pub fn alternate_families(scenarios: &mut [Scenario]) {
    let all = scenarios.to_vec();
    scenarios.sort_by_key(|scenario| {
        let earlier = all.iter().take_while(|it| it.name != scenario.name);
        earlier
            .filter(|it| it.family.is_some() && it.family == scenario.family)
            .count()
    });
}

/// Reads a fault without alternatives.
fn read_fault(table: Table) -> anyhow::Result<FaultEntry> {
    table.try_into().map_err(|error: toml::de::Error| {
        let message = error.message().trim();
        match super::misplaced::advice(message) {
            Some(advice) => anyhow!("{message}; {advice}"),
            None => anyhow!("{message}"),
        }
    })
}

impl SuiteResolver<'_> {
    /// A cell with the faults and workload parameters of its scenarios. `plain` is the same cell
    /// without any fault.
    pub(super) fn with_scenarios(
        &self,
        raw: &RawCell,
        names: &Spanned<Names>,
        plain: &Cell,
    ) -> Result<RawCell, SpecError> {
        let all = of_system(&plain.system)?;
        let span = names.span();
        let mut expansion = Expansion::default();
        let functions = plain.system.functions();
        let mut choices = Choices {
            has_leader: plain.is_observed()
                || functions.is_none_or(|all| all.iter().any(|f| f == STATUS)),
            ..Choices::default()
        };
        for name in &names.get_ref().0 {
            let found = all.iter().find(|it| it.name == *name);
            let name = Spanned::new(span.clone(), name.clone());
            let known = all.iter();
            let scenario = self.ok_or_unknown_name_error(
                "scenario",
                &name,
                found,
                known.map(|it| it.name.as_str()),
            )?;
            expansion
                .add(scenario, plain, &mut choices)
                .map_err(|why| {
                    self.error_at(
                        span.clone(),
                        format!("the scenario `{name}` does not apply: {}", error_text(why)),
                    )
                    .help("`schism docs scenarios` says what each needs")
                })?;
        }
        let mut raw = raw.clone();
        let location = &mut Location::InFile(span.clone());
        let of_scenarios = expansion.faults.into_iter();
        let mut faults = Vec::from_iter(of_scenarios.map(|fault| fault.into_raw(location)));
        faults.extend(raw.faults.take().unwrap_or_default());
        raw.faults = Some(faults);
        raw.bursts.get_or_insert(!expansion.avoids_bursts);
        for (name, value) in expansion.workload_params {
            let entry = raw.workload_params.entry(Spanned::new(span.clone(), name));
            let own = entry.or_insert_with(|| Spanned::new(span.clone(), value.clone()));
            // The parameters of a further workload.
            if let (Value::Table(own), Value::Table(added)) = (own.get_mut(), value) {
                for (name, value) in added {
                    own.entry(name).or_insert(value);
                }
            }
        }
        Ok(raw)
    }
}
