//! The author's inputs to a report: public facts about a system (`claims.toml`) and the description
//! of the report (`about.toml`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use records::result::{Property, RunResult};

/// Public facts about a system: the `claims.toml` in its directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Facts {
    /// Whether the system's violations come from seeded bugs.
    #[serde(default)]
    pub planted: bool,
    /// Claims from the system's documentation.
    #[serde(default, rename = "claim")]
    pub claims: Vec<Claim>,
    /// Violations that are publicly known. Others are not published.
    #[serde(default, rename = "finding")]
    pub findings: Vec<Finding>,
    /// Settings that differ from the upstream defaults in every run.
    #[serde(default, rename = "setting")]
    pub settings: Vec<Setting>,
}

/// A sentence from the system's documentation, and the property that tests it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Claim {
    /// The sentence, verbatim.
    pub quote: String,
    /// The URL of the source.
    pub url: String,
    /// The version that the documentation describes.
    pub version: String,
    /// The property that tests the claim; `None` if it is untested.
    pub property: Option<String>,
    /// Restricts the claim to cells whose id contains one of these strings; empty for all cells.
    #[serde(default)]
    pub cells: Vec<String>,
    /// Whether the sentence warns that the property does *not* hold.
    #[serde(default)]
    pub warns: bool,
    /// A note for the reader, such as why the claim is untested.
    #[serde(default)]
    pub note: String,
}

/// A violation that is publicly known.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Finding {
    /// The fingerprints of the violations. A property's name matches all its violations.
    pub fingerprints: Vec<String>,
    /// Restricts the finding to cells whose id contains one of these strings; empty for all cells.
    #[serde(default)]
    pub cells: Vec<String>,
    /// A short description of the violation.
    pub title: String,
    /// The effect on users.
    pub impact: String,
    /// The root cause.
    pub cause: String,
    /// The maintainers' response.
    pub upstream: String,
    /// The URL of the upstream issue or documentation.
    pub url: String,
    /// The first fixed version, if the violation is a bug and not a documented limit.
    pub fixed_in: Option<String>,
}

/// A setting that differs from the upstream default.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Setting {
    /// The setting's name.
    pub name: String,
    /// The upstream default.
    pub default: String,
    /// The value used in the tests.
    pub here: String,
    /// The reason for the difference.
    pub why: String,
}

/// The author's description of a report: the `about.toml` in its directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct About {
    /// The report's title.
    #[serde(default)]
    pub title: String,
    /// The introductory paragraphs.
    #[serde(default)]
    pub summary: Vec<String>,
    /// The author's notes on the reliability of the harness, in addition to the generated notes.
    #[serde(default)]
    pub doubts: Vec<String>,
    /// Cases that were not tested.
    #[serde(default)]
    pub untested: Vec<String>,
    /// The author's reasons for excluding runs, by run id.
    #[serde(default)]
    pub voided: BTreeMap<String, String>,
}

/// Whether a cell's id contains one of the filters, or there are none.
fn cell_matches_filters(filters: &[String], cell: &str) -> bool {
    filters.is_empty() || filters.iter().any(|part| cell.contains(part.as_str()))
}

impl Claim {
    pub(super) fn applies_to(&self, cell: &str) -> bool {
        cell_matches_filters(&self.cells, cell)
    }
}

impl Finding {
    pub(super) fn covers_violation(&self, cell: &str, fingerprint: &str) -> bool {
        let is_known = |known: &String| {
            fingerprint.split(':').next() == Some(known) || policy::covers(known, fingerprint)
        };
        cell_matches_filters(&self.cells, cell) && self.fingerprints.iter().any(is_known)
    }

    /// The run's violation that the finding covers, if any.
    pub(super) fn violation_in<'r>(&self, run: &'r RunResult) -> Option<&'r Property> {
        run.violated_properties().find(|it| {
            let fingerprint = it.fingerprint.as_deref();
            fingerprint.is_some_and(|fingerprint| self.covers_violation(&run.cell, fingerprint))
        })
    }
}
