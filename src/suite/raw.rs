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

/// A table of parameters: names and values with their places.
pub type RawParams = BTreeMap<Spanned<String>, Spanned<toml::Value>>;

/// The most cells that a suite may have, before `without` removes any.
pub const CELLS_MAX: usize = 100_000;

/// A byte range of the file.
type Span = Range<usize>;

/// A spec file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawSuite {
    /// The name of the suite; its results go to a folder of that name.
    pub name: Spanned<String>,
    /// What the suite is for; shown when it begins.
    #[serde(default)]
    pub about: String,
    /// How many cells may run at once.
    #[serde(default)]
    pub jobs: Option<Spanned<u64>>,
    /// How long a run of it may take in all.
    #[serde(default)]
    pub deadline: Option<Spanned<String>>,
    /// How long it may take to follow up new violations.
    #[serde(default)]
    pub follow_up: Option<Spanned<String>>,
    /// Other suites, by paths relative to this file, whose cells belong to this one, too.
    #[serde(default)]
    pub include: Vec<Spanned<String>>,
    /// What holds for every cell that does not say otherwise.
    #[serde(default)]
    pub defaults: RawCell,
    /// Parts of cells: there is a cell for each choice of one part of every table, whose id is
    /// theirs joined by `/`.
    #[serde(default)]
    pub matrix: Vec<BTreeMap<Spanned<String>, Spanned<RawCell>>>,
    /// What ids of the matrix begin with that are no cells, and why there are none.
    #[serde(default)]
    pub without: BTreeMap<Spanned<String>, String>,
    /// The cells. One that has the id of a cell of the matrix changes that one.
    #[serde(default, rename = "cell")]
    pub cells: Vec<Spanned<RawCell>>,
}

impl RawSuite {
    /// All cells with the places where they stand, those of the matrix first.
    ///
    /// # Errors
    /// The place and description of an `id` that would be ignored, or of a `without` entry that
    /// matches no cell.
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
            let before = match all.is_empty() {
                true => vec![(RawCell::default(), 0..0)],
                false => std::mem::take(&mut all),
            };
            for (cell, _) in &before {
                all.extend(parts.iter().map(|(name, part)| {
                    let id = cell.id.as_ref().map(|id| format!("{}/", id.get_ref()));
                    let id = id.unwrap_or_default() + name.get_ref();
                    let mut joined = part.get_ref().clone().over(cell);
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
        let mut of_matrix: BTreeMap<_, _> = all.iter().map(|(cell, _)| id(cell)).zip(0..).collect();
        for cell in std::mem::take(&mut self.cells) {
            let (span, cell) = (cell.span(), cell.into_inner());
            // A repeated id becomes a cell of its own, and is refused as a duplicate.
            match of_matrix.remove(&id(&cell)) {
                Some(at) => all[at] = (cell.over(&all[at].0), span),
                None => all.push((cell, span)),
            }
        }
        Ok(all)
    }
}

/// A cell, or the defaults of all cells.
#[derive(Debug, Default, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawCell {
    /// Stable id: `frozen-holder/naive`.
    pub id: Option<Spanned<String>>,
    /// The workload.
    pub workload: Option<Spanned<String>>,
    /// Parameters of the workload.
    #[serde(default)]
    pub workload_params: RawParams,
    /// The system under test.
    pub system: Option<Spanned<String>>,
    /// Parameters of the system.
    #[serde(default)]
    pub system_params: RawParams,
    /// What the locks of the workload protect; the vault that comes with schism if it is not given.
    pub resource: Option<Spanned<String>>,
    /// Parameters of the resource.
    #[serde(default)]
    pub resource_params: RawParams,
    /// How many server nodes.
    pub nodes: Option<Spanned<u64>>,
    /// How many further nodes membership faults may add.
    pub spares: Option<Spanned<u64>>,
    /// What nodes are made of.
    pub backend: Option<Spanned<String>>,
    /// The image of all nodes, if they are containers; that of the system if it is not given.
    pub image: Option<Spanned<String>>,
    /// How long the system may take to start.
    pub start_within: Option<Spanned<String>>,
    /// How long operations are generated.
    pub time_limit: Option<Spanned<String>>,
    /// How long one operation may take.
    pub op_timeout: Option<Spanned<String>>,
    /// How long the cluster may take to be whole again after everything was healed.
    pub settle: Option<Spanned<String>>,
    /// The seed of everything random.
    pub seed: Option<Spanned<u64>>,
    /// The faults.
    pub faults: Option<Vec<Spanned<RawFault>>>,
    /// The most by which the seed delays the written faults.
    pub fault_jitter: Option<Spanned<String>>,
    /// The first version of the system to which `expect` does not apply.
    pub fixed_in: Option<Spanned<String>>,
    /// A plan of faults drawn from the seed.
    pub random_faults: Option<Spanned<RawRandom>>,
    /// At most so many servers are harmed at once.
    pub max_harmed: Option<Spanned<u64>>,
    /// The result that must come out, where that is not "every asserted property passed".
    pub expect: Option<Spanned<String>>,
    /// Violations that are known, one or a list: shown and counted, and not red until a day.
    pub known: Option<RawKnowns>,
    /// The properties that the cell asserts, where these are not all that the system promises.
    #[serde(alias = "claims")]
    pub asserts: Option<Spanned<Vec<String>>>,
    /// What must have happened for a verdict to mean something.
    pub coverage: Option<RawCoverage>,
    /// Parameters for the checkers beside those that follow from the workload.
    #[serde(default)]
    pub checker_params: RawParams,
    /// Custom checkers by name.
    #[serde(default)]
    pub checkers: RawParams,
}

/// A known violation.
#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawKnown {
    /// Which violation, as reports name it: `split-brain:two-leaders-at-once`.
    pub fingerprint: Spanned<String>,
    /// Where it is told, as an address.
    pub issue: Spanned<String>,
    /// Who takes care of it.
    pub owner: String,
    /// The last day on which it is not red: `2026-12-31`.
    pub expires: Spanned<toml::Value>,
}

/// One known violation, or a list of them.
#[derive(Debug, Clone, PartialEq)]
pub struct RawKnowns(pub Vec<RawKnown>);

/// An untagged enum would lose what is wrong, and where.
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

/// A fault as it is written.
#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "a table such as { fault = \"kill\" }"
)]
pub struct RawFault {
    /// When it strikes, since the clients began.
    pub at: Option<Spanned<String>>,
    /// The event that starts it.
    pub on: Option<Spanned<toml::Value>>,
    /// The time from the event to the injection.
    pub delay: Option<Spanned<String>>,
    /// How many events start it.
    pub repeat: Option<Spanned<u64>>,
    /// The name by which triggers refer to it.
    pub name: Option<Spanned<String>>,
    /// The parameters of the system that a rolling restart changes.
    #[serde(default)]
    pub system_params: RawParams,
    /// The fault.
    pub fault: Spanned<String>,
    /// What it strikes.
    pub target: Option<Spanned<String>>,
    /// How long it lasts, or `end`; if it is not given, twice the longest of the system's times.
    pub r#for: Option<Spanned<String>>,
    /// Its parameters.
    #[serde(default)]
    pub params: RawParams,
    /// Whom it hit in the run that left this plan. It decides nothing: who the `target` is, the
    /// next run finds out again.
    pub hit: Option<Spanned<String>>,
}

/// A plan of faults to be drawn from the seed.
#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawRandom {
    /// The faults to draw from.
    pub faults: Vec<Spanned<String>>,
    /// Faults per minute.
    pub rate: Option<Spanned<u64>>,
    /// The version of the plan generator.
    pub version: Option<Spanned<u64>>,
}

/// What must have happened.
#[derive(Debug, Clone, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawCoverage {
    /// Operations that were done, at least.
    pub min_ok: Option<u64>,
    /// Functions and faults that must be seen.
    pub required: Option<Vec<String>>,
}

impl RawCell {
    /// This cell over the defaults: what it does not say is taken from them; tables of parameters
    /// are joined.
    pub fn over(mut self, defaults: &RawCell) -> RawCell {
        macro_rules! inherit {
            ($($field:ident),*) => { $(
                if self.$field.is_none() {
                    self.$field.clone_from(&defaults.$field);
                }
            )* };
        }
        inherit!(
            workload,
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
