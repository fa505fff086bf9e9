//! The directory of a sweep.
//!
//! ```text
//! results/sweep-<system>/sweep-<UTC time>-<id>/
//!     sweep.json              the settings, the cases and the status of each run
//!     runs/<key>/             the runs; a published sweep has them in evidence.tar.zst
//!     cluster/, control/      the files that the runs share
//!     index.html, summary.md
//! ```

use std::path::{Path, PathBuf};
use std::{fs, io};

use report::results::{is_suite, link_latest, write_whole};

use super::columns::COLUMNS;
use super::record::{SCHEMA, Sweep};
use super::text::runs::Runs;
use super::{page, text};

pub const SWEEP: &str = "sweep.json";
/// The HTML page and the Markdown page.
pub const PAGES: [&str; 2] = ["index.html", "summary.md"];

fn error_at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Creates the directory of a new sweep, and returns its absolute path.
pub fn create(results: &Path, sweep: &Sweep) -> io::Result<PathBuf> {
    let parent = results.join(format!("sweep-{}", sweep.system));
    let dir = parent.join(format!(
        "sweep-{}-{}",
        sweep.started.format("%Y%m%dT%H%M%SZ"),
        sweep.id
    ));
    fs::create_dir_all(&parent).map_err(error_at(&parent))?;
    fs::create_dir(&dir).map_err(error_at(&dir))?;
    write_record(&dir, sweep)?;
    fs::canonicalize(&dir).map_err(error_at(&dir))
}

/// Writes the record and the pages, and makes the sweep the latest.
pub fn save(dir: &Path, sweep: &Sweep) -> io::Result<()> {
    write_record(dir, sweep)?;
    write_pages(dir, pages(sweep, Runs::Beside(dir)))?;
    link_latest(dir).map_err(io::Error::other)
}

fn write_record(dir: &Path, sweep: &Sweep) -> io::Result<()> {
    let text = serde_json::to_string_pretty(sweep)? + "\n";
    write_whole(&dir.join(SWEEP), text.as_bytes()).map_err(io::Error::other)
}

/// The content of the [`PAGES`].
pub fn pages(sweep: &Sweep, runs: Runs<'_>) -> [String; 2] {
    [page::render(sweep, runs), text::as_markdown(sweep, runs)]
}

pub fn write_pages(dir: &Path, pages: [String; 2]) -> io::Result<()> {
    let mut pages = PAGES.iter().zip(pages);
    pages
        .try_for_each(|(name, page)| write_whole(&dir.join(name), page.as_bytes()))
        .map_err(io::Error::other)
}

/// Reads a sweep. No name in the result leads out of its directory.
pub fn read(dir: &Path) -> io::Result<Sweep> {
    let path = dir.join(SWEEP);
    fs::read(&path)
        .and_then(|text| parse(&text))
        .map_err(error_at(&path))
}

fn parse(text: &[u8]) -> io::Result<Sweep> {
    #[derive(serde::Deserialize)]
    struct Versioned {
        schema: u32,
    }
    if serde_json::from_slice::<Versioned>(text)?.schema > SCHEMA {
        return Err(io::Error::other("written by a newer schism; upgrade"));
    }
    let sweep: Sweep = serde_json::from_slice(text)?;
    let invalid =
        |what: &str, name: &str| Err(io::Error::other(format!("invalid {what} `{name}`")));
    if !is_suite(&sweep.system) {
        return invalid("system name", &sweep.system);
    }
    if !sweep.id.chars().all(char::is_alphanumeric) {
        return invalid("id", &sweep.id);
    }
    for case in &sweep.cases {
        if let Some(aim) = case
            .aim
            .as_ref()
            .filter(|aim| !COLUMNS.iter().any(|it| it.name == aim.column))
        {
            return invalid("fault", &aim.column);
        }
        if let Some(run) = case
            .runs
            .iter()
            .find(|it| !it.dir.strip_prefix("runs/").is_some_and(is_suite))
        {
            return invalid("run directory", &run.dir);
        }
    }
    Ok(sweep)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::findings::tests::sweep_of;

    #[test]
    fn a_saved_sweep_is_the_latest_and_is_neither_pruned_nor_merged() {
        let (results, sweep) = (
            tempfile::tempdir().unwrap(),
            sweep_of(&[" alone acquire drop: passed"]),
        );
        let results = [results.path().to_owned()];
        save(&create(&results[0], &sweep).unwrap(), &sweep).unwrap();
        assert_eq!(read(&results[0].join("sweep-db/latest")).unwrap(), sweep);
        assert!(create(&results[0], &sweep).is_err(), "it exists");
        assert!(
            report::prune::prunable(&results[0], 0, report::results::wall_clock())
                .unwrap()
                .is_empty()
        );
        assert!(report::night::merge::find(&results).is_empty());
        assert!(crate::explore::store::find(&results).is_empty());
    }

    #[test]
    fn a_record_that_leads_elsewhere_or_is_too_new_is_refused() {
        let text = serde_json::to_string(&sweep_of(&[" alone acquire drop: passed"])).unwrap();
        for (from, to, error) in [
            ("runs/L1", "runs/../..", "invalid run directory"),
            ("\"db\"", "\"../db\"", "invalid system name"),
            ("drop", "melt", "invalid fault"),
            ("\"schema\":", "\"schema\":9", "upgrade"),
        ] {
            assert!(
                parse(text.replace(from, to).as_bytes())
                    .unwrap_err()
                    .to_string()
                    .contains(error),
                "{to}"
            );
        }
    }
}
