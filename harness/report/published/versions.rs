//! The section on the tested versions, programs and settings.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Block, Line, Span, column_titles, line};
use super::report::Report;
use super::runs::system_and_version;
use records::result::RunResult;

/// The distinct values of each parameter or program digest across runs, by name.
type ParameterValues = BTreeMap<String, BTreeSet<String>>;

impl Report {
    pub(super) fn versions_section(&self) -> Vec<Block> {
        let mut systems: BTreeMap<String, (ParameterValues, ParameterValues)> = BTreeMap::new();
        let mut environments: BTreeSet<String> = BTreeSet::new();
        for entry in &self.runs {
            let run = &entry.run;
            let (programs, params) = systems.entry(system_and_version(run)).or_default();
            for (name, digest) in &run.system.programs {
                let digests = programs.entry(name.clone()).or_default();
                digests.insert(digest.clone());
            }
            for (name, value) in crate::settings::system_parameters(run) {
                params.entry(name.to_owned()).or_default().insert(value);
            }
            environments.insert(describe_environment(run));
        }
        let rows = systems.into_iter().map(|(system, (programs, params))| {
            let programs = programs.into_iter().flat_map(|(name, digests)| {
                let digests = digests.into_iter().map(Span::Code);
                std::iter::once(Span::Below(name)).chain(digests)
            });
            vec![
                line(system),
                programs.collect(),
                line(format_parameter_values(&params)),
            ]
        });
        let mut blocks = vec![Block::Table(
            column_titles(&["system", "server executables, SHA-256", "parameters"]),
            rows.collect(),
        )];
        let settings = self.facts.iter().flat_map(|(name, facts)| {
            facts.settings.iter().map(move |setting| {
                let name = vec![Span::Text(name.clone()), Span::Code(setting.name.clone())];
                let rest = [&setting.default, &setting.here, &setting.why];
                std::iter::once(name).chain(rest.map(line)).collect()
            })
        });
        let settings: Vec<Vec<Line>> = settings.collect();
        if !settings.is_empty() {
            let head = column_titles(&["setting", "default", "tested", "reason"]);
            blocks.push(Block::Table(head, settings));
        }
        blocks.push(Block::List(environments.into_iter().map(line).collect()));
        blocks
    }
}

/// Describes the schism version, backend and host of a run.
fn describe_environment(run: &RunResult) -> String {
    let fact = |name: &str| run.environment.get(name).map_or("?", String::as_str);
    format!(
        "schism {}, backend: {}; {}, Linux {}; {}, {}",
        fact("schism"),
        run.backend,
        fact("os"),
        fact("kernel"),
        fact("processors"),
        fact("memory")
    )
}

/// Formats each parameter with its values: `pre-vote = false or true, ttl = 3s`.
fn format_parameter_values(values: &ParameterValues) -> String {
    let each = values.iter().map(|(name, values)| {
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        format!("{name} = {}", values.join(" or "))
    });
    each.collect::<Vec<_>>().join(", ")
}
