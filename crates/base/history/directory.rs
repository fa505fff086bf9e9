//! Locates the history in a directory, or next to a results file.

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::syntax::{Cursor, Dialect};

/// The file names that may hold a history in the directory of a run or Jepsen test, most
/// informative first.
pub(crate) const FILES: &[&str] = &[
    "history.jsonl",
    "history.edn",
    "test.jepsen",
    "history.txt",
    "jepsen.log",
];

/// The file name suffixes to try, for compressed and plain files.
const SUFFIXES: &[&str] = &[".zst", "", ".gz"];

/// The file with one client's operations in a report of etcd's robustness tests.
pub(crate) const OPERATIONS: &str = "operations.json";

#[derive(Debug)]
pub(crate) enum HistoryLocation {
    File(PathBuf),
    /// One history file per client, as in etcd's robustness tests.
    Clients(Vec<PathBuf>),
}

impl HistoryLocation {
    /// Locates the history at `path`, which is a file or a directory.
    ///
    /// # Errors
    /// [`Error::Io`] if the directory has no history.
    pub(crate) fn find(path: &Path) -> Result<HistoryLocation, Error> {
        if !path.is_dir() {
            return Ok(HistoryLocation::File(path.to_owned()));
        }
        if let Some(file) = history_file_in(path) {
            return Ok(HistoryLocation::File(file));
        }
        let clients = client_files_in(path);
        if !clients.is_empty() {
            Ok(HistoryLocation::Clients(clients))
        } else {
            Err(Error::Io {
                path: path.display().to_string(),
                source: std::io::Error::new(
                    std::io::ErrorKind::NotFound,
                    format!(
                        "no history in this directory; expected {}",
                        describe_expected_files()
                    ),
                ),
            })
        }
    }
}

/// Whether a directory directly contains a history.
pub fn has_history(directory: &Path) -> bool {
    directory.is_dir() && HistoryLocation::find(directory).is_ok()
}

/// Lists the accepted file names for an error message.
fn describe_expected_files() -> String {
    format!("{}, optionally compressed", FILES.join(" or "))
}

/// The preferred history file in a directory; an empty one only if there is no other.
fn history_file_in(directory: &Path) -> Option<PathBuf> {
    let names = FILES
        .iter()
        .flat_map(|file| SUFFIXES.iter().map(move |end| format!("{file}{end}")));
    let files: Vec<PathBuf> = names
        .map(|name| directory.join(name))
        .filter(|file| file.is_file())
        .collect();
    let has_text = |file: &&PathBuf| file.metadata().is_ok_and(|data| data.len() > 0);
    files.iter().find(has_text).or(files.first()).cloned()
}

/// The clients' files in a report of etcd's robustness tests, sorted by name.
fn client_files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let of_client = |name: &str| name.starts_with("client-");
    let mut files: Vec<PathBuf> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(of_client))
        .map(|entry| entry.path().join(OPERATIONS))
        .filter(|file| file.is_file())
        .collect();
    files.sort();
    files
}

/// A results file that was given in place of a history.
#[derive(Debug)]
pub(crate) struct ResultsFile {
    description: String,
}

impl ResultsFile {
    /// Recognizes a results file by its name and first bytes.
    pub(crate) fn detect(file: &Path, begin: &[u8]) -> Option<ResultsFile> {
        let name = file.file_name()?.to_str()?;
        let valid = parse_jepsen_verdict(begin);
        if name == "result.json" {
            let description = "a schism results file".to_owned();
            return Some(ResultsFile { description });
        }
        if valid.is_none() && !name.starts_with("results.edn") {
            return None;
        }
        let suffix = valid.map_or_else(String::new, |valid| format!(", `:valid? {valid}`"));
        Some(ResultsFile {
            description: format!("a Jepsen results file{suffix}"),
        })
    }

    /// Finds the history in the same directory, and returns it with a note for the user.
    ///
    /// # Errors
    /// [`Error::Unrecognised`] if the directory has no history.
    pub(crate) fn sibling_history(&self, file: &Path) -> Result<(PathBuf, String), Error> {
        let description = &self.description;
        let directory = file
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        let Some(history) = history_file_in(directory.unwrap_or(Path::new("."))) else {
            return Err(Error::Unrecognised(format!(
                "this is {description}, not a history; expected a history in the same directory: {}",
                describe_expected_files()
            )));
        };
        let name = history.file_name().unwrap_or_default().display();
        let note = format!("this is {description}; checking {name} in the same directory instead");
        Ok((history, note))
    }
}

/// The text of the top-level `:valid?` entry of an EDN map.
fn parse_jepsen_verdict(text: &[u8]) -> Option<String> {
    let mut cursor = Cursor::new(text, Dialect::Edn);
    if cursor.peek("a map").ok()? != b'{' {
        return None;
    }
    cursor.advance();
    while cursor.peek("a key").ok()? != b'}' {
        let is_valid = cursor.parse_name("a key").ok()? == "valid?";
        cursor.peek("a value").ok()?;
        let start = cursor.offset();
        cursor.skip_value().ok()?;
        if is_valid {
            return Some(String::from_utf8_lossy(cursor.text_since(start)).into_owned());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_files_are_distinguished_from_histories() {
        let of = |name: &str, text: &str| {
            ResultsFile::detect(Path::new(name), text.as_bytes()).map(|results| results.description)
        };
        let found = "a Jepsen results file";
        assert_eq!(
            of("x", "{:stats {:valid? true, :count 3} :valid? :unknown}"),
            Some(format!("{found}, `:valid? :unknown`"))
        );
        assert_eq!(of("results.edn.gz", "{:stats {"), Some(found.to_owned()));
        assert_eq!(of("x", "{:type :ok, :value {:valid? 1}}"), None);
        assert_eq!(of("x", "[{:valid? 1}]"), None);
    }
}
