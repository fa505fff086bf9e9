//! Finds the sweeps of a directory, and their runs.

use std::path::{Path, PathBuf};
use std::{fs, io};

use report::published::EVIDENCE;
use report::results::is_suite;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::publish::evidence;
use crate::strategies::sweep::page::census;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store::{self, SWEEP};

const CENSUS: &str = "census.json";

#[derive(Serialize, Deserialize)]
struct Census {
    sweeps: Vec<String>,
}

pub(super) fn is_census(dir: &Path) -> bool {
    dir.join(CENSUS).is_file()
}

pub fn has_sweeps(dir: &Path) -> bool {
    is_census(dir) || dir.join(SWEEP).is_file()
}

/// The directories of a census's sweeps, or that of the sweep itself.
pub(super) fn sweep_dirs(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if !is_census(dir) {
        return Ok(vec![dir.to_owned()]);
    }
    let path = dir.join(CENSUS);
    let census = fs::read(&path).and_then(|text| Ok(serde_json::from_slice::<Census>(&text)?));
    let why = match census {
        Ok(Census { sweeps }) if !sweeps.is_empty() && sweeps.iter().all(|it| is_suite(it)) => {
            return Ok(sweeps.iter().map(|it| dir.join(it)).collect());
        }
        Ok(_) => "expected the names of directories beside it".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("{}: {why}", path.display())))
}

pub(super) fn census_pages(sweeps: &[(String, Sweep)]) -> [String; 2] {
    [census::as_html(sweeps), census::as_markdown(sweeps)]
}

pub(super) fn write_census(dir: &Path, sweeps: &[(String, Sweep)]) -> io::Result<()> {
    let census = Census {
        sweeps: sweeps.iter().map(|it| it.0.clone()).collect(),
    };
    fs::write(
        dir.join(CENSUS),
        serde_json::to_string_pretty(&census)? + "\n",
    )?;
    store::write_pages(dir, census_pages(sweeps))
}

/// The content of a sweep's archive, if it has one.
pub(super) fn unpack(dir: &Path) -> io::Result<Option<TempDir>> {
    let unpacked = dir
        .join(EVIDENCE)
        .is_file()
        .then(|| evidence::unpack(dir, &std::env::temp_dir()));
    unpacked.transpose().map_err(|error| {
        io::Error::other(format!(
            "{EVIDENCE} cannot be unpacked into the temporary directory: {error}"
        ))
    })
}
