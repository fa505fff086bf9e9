//! Locates the history in a directory, or next to a results file.

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::syntax::{Cursor, Dialect};

/// The files that hold a history, in the folder of a run or of a Jepsen test. Those that say more
/// come first.
pub(crate) const FILES: &[&str] = &[
    "history.jsonl",
    "history.edn",
    "test.jepsen",
    "history.txt",
    "jepsen.log",
];

/// What compressors add to a name.
const ENDS: &[&str] = &[".zst", "", ".gz"];

/// What a client of etcd's robustness tests did, in a folder of its own.
pub(crate) const OPERATIONS: &str = "operations.json";

/// Where a history is.
#[derive(Debug)]
pub(crate) enum Place {
    /// In one file.
    File(PathBuf),
    /// In one file for each client.
    Clients(Vec<PathBuf>),
}

impl Place {
    /// Where the history is that a path stands for: the file itself, or what is in the folder.
    ///
    /// # Errors
    /// [`Error::Io`] if it is a folder without one.
    pub(crate) fn of(path: &Path) -> Result<Place, Error> {
        if !path.is_dir() {
            return Ok(Place::File(path.to_owned()));
        }
        if let Some(file) = file_in(path) {
            return Ok(Place::File(file));
        }
        let clients = clients_in(path);
        match clients.is_empty() {
            false => Ok(Place::Clients(clients)),
            true => Err(Error::Io {
                path: path.display().to_string(),
                source: std::io::Error::new(
                    std::io::ErrorKind::NotFound,
                    format!("no history in this directory; expected {}", expected()),
                ),
            }),
        }
    }
}

/// Whether a folder holds a history by itself.
pub fn has_history(folder: &Path) -> bool {
    folder.is_dir() && Place::of(folder).is_ok()
}

/// The files that are looked for, in words.
fn expected() -> String {
    format!("{}, optionally compressed", FILES.join(" or "))
}

/// The best file with a history; one that is empty only if there is no other.
fn file_in(folder: &Path) -> Option<PathBuf> {
    let names = FILES
        .iter()
        .flat_map(|file| ENDS.iter().map(move |end| format!("{file}{end}")));
    let files: Vec<PathBuf> = names
        .map(|name| folder.join(name))
        .filter(|file| file.is_file())
        .collect();
    let has_text = |file: &&PathBuf| file.metadata().is_ok_and(|data| data.len() > 0);
    files.iter().find(has_text).or(files.first()).cloned()
}

/// The files of the clients in a report of etcd's robustness tests, in the order of their names.
fn clients_in(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let of_client = |name: &str| name.starts_with("client-");
    let mut files: Vec<PathBuf> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(of_client))
        .map(|entry| entry.path().join(OPERATIONS))
        .filter(|file| file.is_file())
        .collect();
    files.sort();
    files
}

/// What a file says that is no history: the results that lie beside one.
#[derive(Debug)]
pub(crate) struct Results {
    /// What it is, in words.
    what: String,
}

impl Results {
    /// The file, if it holds results and no history, by its name and how it begins.
    pub(crate) fn of(file: &Path, begin: &[u8]) -> Option<Results> {
        let name = file.file_name()?.to_str()?;
        let valid = valid(begin);
        if name == "result.json" {
            let what = "a schism results file".to_owned();
            return Some(Results { what });
        }
        if valid.is_none() && !name.starts_with("results.edn") {
            return None;
        }
        let said = valid.map_or_else(String::new, |valid| format!(", `:valid? {valid}`"));
        Some(Results {
            what: format!("a Jepsen results file{said}"),
        })
    }

    /// The history beside such a file, and what to say of it.
    ///
    /// # Errors
    /// [`Error::Unrecognised`] if there is none.
    pub(crate) fn beside(&self, file: &Path) -> Result<(PathBuf, String), Error> {
        let what = &self.what;
        let folder = file
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        let Some(history) = file_in(folder.unwrap_or(Path::new("."))) else {
            return Err(Error::Unrecognised(format!(
                "this is {what}, not a history; expected a history in the same directory: {}",
                expected()
            )));
        };
        let name = history.file_name().unwrap_or_default().display();
        let note = format!("this is {what}; checking {name} in the same directory instead");
        Ok((history, note))
    }
}

/// What a map of EDN says of `:valid?`, if that is one of its keys.
fn valid(text: &[u8]) -> Option<String> {
    let mut cursor = Cursor::new(text, Dialect::Edn);
    if cursor.peek("a map").ok()? != b'{' {
        return None;
    }
    cursor.take();
    while cursor.peek("a key").ok()? != b'}' {
        let is_valid = cursor.name("a key").ok()? == "valid?";
        cursor.peek("a value").ok()?;
        let start = cursor.at();
        cursor.skip_value().ok()?;
        if is_valid {
            return Some(String::from_utf8_lossy(cursor.since(start)).into_owned());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_told_from_operations() {
        let of = |name: &str, text: &str| {
            Results::of(Path::new(name), text.as_bytes()).map(|results| results.what)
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
