//! Reads a file of known violations, for commands that have no suite.

use std::path::Path;

use params::SpecError;
use policy::Known;
use serde::Deserialize;

use super::Cell;
use super::context::SuiteResolver;
use super::raw::RawKnowns;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KnownFile {
    known: Option<RawKnowns>,
}

/// Reads the `[[known]]` tables of a file, whose fingerprints must name properties of `cell`.
pub fn load_known(path: &Path, cell: &Cell) -> Result<Vec<Known>, SpecError> {
    let shown = path.display().to_string();
    let source =
        std::fs::read_to_string(path).map_err(|error| SpecError::unreadable(path, &error))?;
    let file: KnownFile = toml::from_str(&source)
        .map_err(|error| SpecError::grammar(&shown, &source, error.span(), error.message()))?;
    SuiteResolver::new(&shown, &source).resolve_known_violations(file.known.as_ref(), cell)
}
