//! Validates suite names and cell ids, each of which must name a directory inside the results.

use std::collections::BTreeMap;

use super::raw::CELLS_MAX;

/// The maximum length of a name, which leaves room in paths for the files below it.
const CHARS_MAX: usize = 120;

/// The files that are stored next to the cells' directories.
const TAKEN: &[&str] = &[
    "attempts",
    "index.html",
    "junit.xml",
    "metrics.prom",
    "night.json",
    "regressions.json",
    "skipped.json",
    "summary.json",
    "summary.md",
];

/// Why a suite name or cell id is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("a suite name must be a valid directory name other than `published`")]
    Suite,
    #[error("an id may contain only letters, digits and - _ . /")]
    Characters,
    /// `..` would escape the results directory.
    #[error("each part of an id names a directory, and cannot be empty or begin with a dot")]
    Part,
    #[error("expected a name of at most {CHARS_MAX} characters, found {0}")]
    Long(usize),
    #[error("`{0}` is reserved for a file in the results directory")]
    File(&'static str),
    #[error("duplicate cell id `{0}`")]
    Twice(String),
    /// On a case-insensitive file system, both ids would name one directory.
    #[error("the id differs from cell `{0}` only in case")]
    Case(String),
    #[error("the results directory would overlap with that of cell `{0}`")]
    Inside(String),
    #[error("a suite may have at most {CELLS_MAX} cells: split it")]
    TooMany,
}

/// Validates a suite name.
pub fn check_suite_name(name: &str) -> Result<(), NameError> {
    if !records::results::is_suite(name) {
        return Err(NameError::Suite);
    }
    check_length(name)
}

/// Validates a cell id, and checks that it conflicts with none of `others`.
fn check_cell_id<'a>(id: &str, others: impl IntoIterator<Item = &'a str>) -> Result<(), NameError> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    if !id.chars().all(fits) {
        return Err(NameError::Characters);
    }
    if id
        .split('/')
        .any(|part| part.is_empty() || part.starts_with('.'))
    {
        return Err(NameError::Part);
    }
    check_length(id)?;
    let as_dir = |id: &str| format!("{}/", id.to_ascii_lowercase());
    let own = as_dir(id);
    let top = own.split('/').next().unwrap_or_default();
    if let Some(file) = TAKEN.iter().find(|file| **file == top) {
        return Err(NameError::File(file));
    }
    for other in others {
        if other == id {
            return Err(NameError::Twice(id.to_owned()));
        }
        let theirs = as_dir(other);
        if theirs == own {
            return Err(NameError::Case(other.to_owned()));
        }
        if own.starts_with(&theirs) || theirs.starts_with(&own) {
            return Err(NameError::Inside(other.to_owned()));
        }
    }
    Ok(())
}

/// The ids of a suite's cells, by their directories in lower case.
#[derive(Default)]
pub struct CellIds(BTreeMap<String, String>);

impl CellIds {
    /// Adds an id.
    pub fn add(&mut self, id: &str) -> Result<(), NameError> {
        if self.0.len() == CELLS_MAX {
            return Err(NameError::TooMany);
        }
        let own = format!("{}/", id.to_ascii_lowercase());
        // No directory here is inside another, so only a neighbor in order can overlap.
        let before = self.0.range(..own.clone()).next_back();
        let neighbors = before.into_iter().chain(self.0.range(own.clone()..).next());
        check_cell_id(id, neighbors.map(|(_, other)| other.as_str()))?;
        self.0.insert(own, id.to_owned());
        Ok(())
    }
}

fn check_length(name: &str) -> Result<(), NameError> {
    match name.chars().count() {
        ..=CHARS_MAX => Ok(()),
        long => Err(NameError::Long(long)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_id_must_name_its_own_directory_inside_the_results() {
        let others = ["a/b", "Slow"];
        for good in ["a/c", "a/bc", "slower", "x.y_z-1", "v3.4/lock"] {
            assert_eq!(check_cell_id(good, others), Ok(()), "{good}");
        }
        for (bad, says) in [
            ("", "a directory"),
            ("a b", "only letters"),
            ("/etc", "a directory"),
            ("a/../../../x", "a directory"),
            ("..", "a directory"),
            ("a/", "a directory"),
            ("a//x", "a directory"),
            ("a/.x", "a directory"),
            (&"x".repeat(121), "at most 120"),
            ("a/b", "duplicate"),
            ("A/b", "only in case"),
            ("a", "would overlap"),
            ("a/b/c", "would overlap"),
            ("slow/x", "would overlap"),
            ("index.html", "a file"),
            ("Summary.md/x", "a file"),
        ] {
            let error = check_cell_id(bad, others).unwrap_err().to_string();
            assert!(error.contains(says), "{bad}: {error}");
        }
    }

    #[test]
    fn suite_name_must_be_a_directory_name() {
        assert_eq!(check_suite_name("etcd 3.4"), Ok(()));
        for bad in ["", "..", "published", "a/b", "a\nb", &"x".repeat(300)] {
            assert!(check_suite_name(bad).is_err(), "{bad}");
        }
    }
}
