//! The grammar of a spec file, before names are resolved.
//!
//! Keys that are not declared here are rejected. Values keep their source spans, so that later
//! errors can point to them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

/// A table of parameters, with the spans of their names and values.
pub type RawParams = BTreeMap<Spanned<String>, Spanned<toml::Value>>;

/// The most cells that a suite may have, before `without` removes any.
pub const CELLS_MAX: usize = 100_000;

/// A byte range of the file.
type Span = Range<usize>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawSuite {
    /// The name of the suite, and of its results directory.
    pub name: Spanned<String>,
    /// The description, shown when the suite starts.
    #[serde(default)]
    pub about: String,
    /// How many cells may run at once.
    pub jobs: Option<Spanned<u64>>,
    /// The time limit of a suite run.
    pub deadline: Option<Spanned<String>>,
    /// The time for rerunning and shrinking new violations.
    pub follow_up: Option<Spanned<String>>,
    #[serde(default)]
    pub fail_on_regression: bool,
    /// Suites whose cells are included, by paths relative to this file.
    #[serde(default)]
    pub include: Vec<Spanned<String>>,
    #[serde(default)]
    pub defaults: RawCell,
    /// The dimensions of the matrix. Each combination of one entry per table is a cell, whose id is
    /// the entries' names joined by `/`.
    #[serde(default)]
    pub matrix: Vec<BTreeMap<Spanned<String>, Spanned<RawCell>>>,
    /// The id prefixes to exclude from the matrix, each with its reason.
    #[serde(default)]
    pub without: BTreeMap<Spanned<String>, String>,
    /// The cells. A cell with the id of a matrix cell overrides that cell's settings.
    #[serde(default, rename = "cell")]
    pub cells: Vec<Spanned<RawCell>>,
}

impl RawSuite {
    /// Every table that has the keys of a cell.
    pub fn cell_tables(&mut self) -> impl Iterator<Item = &mut RawCell> {
        let parts = self.matrix.iter_mut().flat_map(BTreeMap::values_mut);
        parts
            .chain(&mut self.cells)
            .map(Spanned::get_mut)
            .chain([&mut self.defaults])
    }

    /// All cells with their spans, those of the matrix first.
    ///
    /// # Errors
    /// The span and message for an `id` that would be ignored, an oversized matrix, or a `without`
    /// entry that matches no cell.
    pub fn all_cells(&mut self) -> Result<Vec<(RawCell, Span)>, (Span, String)> {
        let parts = self
            .matrix
            .iter()
            .flat_map(BTreeMap::values)
            .map(Spanned::get_ref);
        if let Some(id) = parts
            .chain([&self.defaults])
            .find_map(|part| part.id.as_ref())
        {
            return Err((
                id.span(),
                "only a `[[cell]]` has an `id`: remove it here".to_owned(),
            ));
        }
        let mut count = 1_usize;
        for table in &self.matrix {
            count = count.saturating_mul(table.len().max(1));
            if let Some(name) = table.keys().next().filter(|_| count > CELLS_MAX) {
                return Err((
                    name.span(),
                    format!(
                        "this table brings the matrix to {count} cells, and the limit is {CELLS_MAX}: split the suite"
                    ),
                ));
            }
        }
        let mut all: Vec<(RawCell, Range<usize>)> = Vec::new();
        for table in std::mem::take(&mut self.matrix) {
            let mut parts: Vec<_> = table.into_iter().collect();
            parts.sort_by_key(|(name, _)| name.span().start);
            let before = if all.is_empty() {
                vec![(RawCell::default(), 0..0)]
            } else {
                std::mem::take(&mut all)
            };
            for (cell, _) in &before {
                all.extend(parts.iter().map(|(name, part)| {
                    let id = cell.id.as_ref().map(|id| format!("{}/", id.get_ref()));
                    let id = id.unwrap_or_default() + name.get_ref();
                    let mut joined = part.get_ref().clone().with_defaults(cell);
                    joined.id = Some(Spanned::new(name.span(), id));
                    (joined, name.span())
                }));
            }
        }
        let id = |cell: &RawCell| cell.id.clone().map(Spanned::into_inner);
        for begin in self.without.keys() {
            let count = all.len();
            all.retain(|(cell, _)| !id(cell).is_some_and(|id| id.starts_with(begin.get_ref())));
            if all.len() == count {
                let message = format!("no cell of the matrix begins with `{}`", begin.get_ref());
                return Err((begin.span(), message));
            }
        }
        if self.cells.is_empty() {
            return Ok(all);
        }
        let mut of_matrix: BTreeMap<_, _> = all.iter().map(|(cell, _)| id(cell)).zip(0..).collect();
        for cell in std::mem::take(&mut self.cells) {
            let span = cell.span();
            let cell = cell.into_inner();
            // A repeated id becomes a cell of its own, and is refused as a duplicate.
            match of_matrix.remove(&id(&cell)) {
                Some(at) => all[at] = (cell.with_defaults(&all[at].0), span),
                None => all.push((cell, span)),
            }
        }
        Ok(all)
    }
}

/// A cell, or the defaults of all cells. `guide.md` describes each key.
#[derive(Debug, Default, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawCell {
    pub id: Option<Spanned<String>>,
    pub workload: Option<Spanned<Names>>,
    pub command: Option<Spanned<toml::Value>>,
    pub phases: Option<Vec<Spanned<toml::Table>>>,
    pub zones: Option<Spanned<toml::Table>>,
    pub check_time_limit: Option<Spanned<String>>,
    pub check_memory: Option<Spanned<u64>>,
    pub compress_history: Option<bool>,
    pub if_installed: Option<bool>,
    #[serde(default)]
    pub workload_params: RawParams,
    pub system: Option<Spanned<String>>,
    #[serde(default)]
    pub system_params: RawParams,
    pub resource: Option<Spanned<String>>,
    #[serde(default)]
    pub resource_params: RawParams,
    pub nodes: Option<Spanned<u64>>,
    pub spares: Option<Spanned<u64>>,
    pub backend: Option<Spanned<String>>,
    pub image: Option<Spanned<String>>,
    pub start_within: Option<Spanned<String>>,
    pub time_limit: Option<Spanned<String>>,
    pub op_timeout: Option<Spanned<String>>,
    pub settle: Option<Spanned<String>>,
    pub seed: Option<Spanned<u64>>,
    pub faults: Option<Vec<Spanned<RawFault>>>,
    pub scenario: Option<Spanned<Names>>,
    pub bursts: Option<bool>,
    pub probe: Option<Spanned<bool>>,
    pub data: Option<Spanned<String>>,
    pub bandwidth: Option<Spanned<String>>,
    pub fault_jitter: Option<Spanned<String>>,
    pub fixed_in: Option<Spanned<String>>,
    pub random_faults: Option<Spanned<RawRandom>>,
    pub max_harmed: Option<Spanned<u64>>,
    pub expect: Option<Spanned<String>>,
    pub known: Option<RawKnowns>,
    #[serde(alias = "claims")]
    pub asserts: Option<Spanned<Vec<String>>>,
    pub coverage: Option<RawCoverage>,
    #[serde(default)]
    pub checker_params: RawParams,
    #[serde(default)]
    pub checkers: RawParams,
}

/// One name, or a list of them.
#[derive(Debug, Clone, PartialEq)]
pub struct Names(pub Vec<String>);

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Names, D::Error> {
        struct OneOrMore;
        impl<'de> Visitor<'de> for OneOrMore {
            type Value = Names;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string, or a list of them")
            }

            fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<Names, E> {
                Ok(Names(vec![name.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Names, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(Names)
            }
        }
        deserializer.deserialize_any(OneOrMore)
    }
}

#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawKnown {
    /// The violation's fingerprint from a report, such as `split-brain:two-leaders-at-once`.
    pub fingerprint: Spanned<String>,
    pub issue: Spanned<String>,
    pub owner: String,
    /// The last day on which the violation is tolerated, such as `2026-12-31`.
    pub expires: Spanned<toml::Value>,
}

/// One known violation, or a list of them.
#[derive(Debug, Clone, PartialEq)]
pub struct RawKnowns(pub Vec<RawKnown>);

/// Deserializes one table or a list. An untagged enum would lose the error's message and span.
impl<'de> Deserialize<'de> for RawKnowns {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawKnowns, D::Error> {
        struct OneOrMore;
        impl<'de> Visitor<'de> for OneOrMore {
            type Value = RawKnowns;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a table with `fingerprint`, `issue`, `owner` and `expires`, or a list of them",
                )
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawKnowns, A::Error> {
                let one = RawKnown::deserialize(MapAccessDeserializer::new(map))?;
                Ok(RawKnowns(vec![one]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<RawKnowns, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(RawKnowns)
            }
        }
        deserializer.deserialize_any(OneOrMore)
    }
}

#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "a table such as { fault = \"kill\" }"
)]
pub struct RawFault {
    /// The injection time, from the start of the workload.
    pub at: Option<Spanned<String>>,
    /// The event that triggers the fault.
    pub on: Option<Spanned<toml::Value>>,
    /// The time from the event to the injection.
    pub delay: Option<Spanned<String>>,
    /// The number of injections of a triggered or periodic fault.
    pub repeat: Option<Spanned<u64>>,
    /// The period with which the fault repeats.
    pub every: Option<Spanned<String>>,
    /// The condition that ends the fault.
    pub until: Option<Spanned<toml::Value>>,
    /// Whether a run can pass although the fault did not take effect.
    #[serde(default)]
    pub optional: bool,
    /// Whether the fault outlasts `for` until a leader that it removed is replaced.
    pub awaits_failover: Option<Spanned<bool>>,
    /// The name by which triggers refer to the fault.
    pub name: Option<Spanned<String>>,
    /// The parameters of the system that a rolling restart changes.
    #[serde(default)]
    pub system_params: RawParams,
    /// The name or alias of the fault.
    pub fault: Spanned<String>,
    pub target: Option<Spanned<String>>,
    /// The duration, or `end`; by default twice the system's longest timeout.
    pub r#for: Option<Spanned<String>>,
    #[serde(default)]
    pub params: RawParams,
    /// The resolved target in the run that wrote this plan. It is ignored: a replay resolves
    /// `target` again.
    pub hit: Option<Spanned<String>>,
}

/// A plan of faults to be drawn from the seed.
#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawRandom {
    /// The faults to draw from.
    pub faults: RawFaultNames,
    /// Faults per minute.
    pub rate: Option<Spanned<u64>>,
    /// The version of the plan generator.
    pub version: Option<Spanned<u64>>,
}

/// The `faults` of a random plan.
#[derive(Debug, Clone, PartialEq)]
pub enum RawFaultNames {
    All,
    Listed(Vec<Spanned<String>>),
}

impl<'de> Deserialize<'de> for RawFaultNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawFaultNames, D::Error> {
        struct AllOrList;
        impl<'de> Visitor<'de> for AllOrList {
            type Value = RawFaultNames;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of faults, or \"all\"")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<RawFaultNames, E> {
                match text {
                    "all" => Ok(RawFaultNames::All),
                    _ => Err(E::invalid_value(serde::de::Unexpected::Str(text), &self)),
                }
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<RawFaultNames, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(RawFaultNames::Listed)
            }
        }
        deserializer.deserialize_any(AllOrList)
    }
}

/// The minimum activity for a conclusive verdict.
#[derive(Debug, Clone, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawCoverage {
    /// The minimum number of successful operations.
    pub min_ok: Option<u64>,
    /// Functions and faults that must occur.
    pub required: Option<Vec<String>>,
}

impl RawCell {
    /// Whether schism wrote this cell as the plan of a run, in which every time is explicit. Defaults
    /// that a later release adds must not change how such a plan runs.
    pub fn is_stored_plan(&self) -> bool {
        let times = [&self.start_within, &self.op_timeout, &self.settle];
        self.seed.is_some() && self.coverage.is_some() && times.iter().all(|it| it.is_some())
    }

    /// Fills the unset keys of this cell from `defaults`, and merges their parameter tables.
    pub fn with_defaults(mut self, defaults: &RawCell) -> RawCell {
        macro_rules! inherit {
            ($($field:ident),*) => { $(
                if self.$field.is_none() {
                    self.$field.clone_from(&defaults.$field);
                }
            )* };
        }
        // A command and a workload replace each other.
        let has_workload = self.workload.is_some() || self.command.is_some();
        if !has_workload {
            inherit!(workload, command);
        }
        inherit!(
            phases,
            zones,
            check_time_limit,
            check_memory,
            compress_history,
            if_installed,
            system,
            resource,
            nodes,
            spares,
            backend,
            image,
            start_within,
            time_limit,
            op_timeout,
            settle,
            seed,
            faults,
            scenario,
            bursts,
            probe,
            data,
            bandwidth,
            fault_jitter,
            fixed_in,
            random_faults,
            max_harmed,
            expect,
            known,
            asserts,
            coverage
        );
        if let (Some(mine), Some(theirs)) = (&mut self.coverage, &defaults.coverage) {
            mine.min_ok = mine.min_ok.or(theirs.min_ok);
            mine.required = mine.required.take().or_else(|| theirs.required.clone());
        }
        for (mine, theirs) in [
            (&mut self.workload_params, &defaults.workload_params),
            (&mut self.system_params, &defaults.system_params),
            (&mut self.resource_params, &defaults.resource_params),
            (&mut self.checker_params, &defaults.checker_params),
            (&mut self.checkers, &defaults.checkers),
        ] {
            for (name, value) in theirs {
                if !mine.keys().any(|own| own.get_ref() == name.get_ref()) {
                    mine.insert(name.clone(), value.clone());
                }
            }
        }
        self
    }
}
