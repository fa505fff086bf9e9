//! The directory of a sweep.
//!
//! ```text
//! results/sweep-<system>/sweep-<UTC time>-<id>/
//!     sweep.json              the settings, the cases and the status of each run
//!     runs/<key>/             the runs; a published sweep has them in evidence.tar.zst
//!     cluster/, control/      the files that the runs share
//!     index.html, summary.md
//! ```

use std::io;
use std::path::Path;

use anyhow::ensure;
use records::results::is_suite;

use super::columns::COLUMNS;
use super::page;
use super::record::{SCHEMA, Sweep};
use super::text::runs::Runs;
use crate::runner::store::{self, Head, Record};
use crate::strategies::pages::write_pages;
use crate::strategies::summary;

pub const SWEEP: &str = "sweep.json";

impl Record for Sweep {
    const COMMAND: &str = "sweep";
    const NOUN: &str = "sweep";
    const FILES: &[&str] = &[SWEEP];
    const SCHEMA: u32 = SCHEMA;

    fn head(&self) -> Head {
        let control = self.control.iter().map(|it| format!("--control {it}"));
        Head {
            id: self.id.clone(),
            subject: self.system.clone(),
            options: self.options.iter().cloned().chain(control).collect(),
            inputs: self.definition.clone(),
            run_id: self.run_id.clone(),
            shard: self.shard,
            started: self.started,
            spent_ms: self.duration_ms,
            is_complete: self.unfinished.is_none(),
            is_merged: self.is_merged,
        }
    }

    /// No name may lead out of the sweep's directory.
    fn complete(&mut self, dir: &Path) -> anyhow::Result<()> {
        let invalid =
            |what, name| format!("{}: invalid {what} `{name}`", dir.join(SWEEP).display());
        for aim in self.cases.iter().flat_map(|it| &it.aim) {
            ensure!(
                COLUMNS.iter().any(|it| it.name == aim.column),
                invalid("fault", &aim.column)
            );
        }
        for run in self.cases.iter().flat_map(|it| &it.runs) {
            ensure!(
                run.dir.strip_prefix("runs/").is_some_and(is_suite),
                invalid("run directory", &run.dir)
            );
        }
        for run in &self.agenda.runs {
            ensure!(
                is_suite(&run.key) && run.case < self.cases.len(),
                invalid("planned run", &run.key)
            );
        }
        Ok(())
    }
}

/// Writes the record, the pages and the summary.
pub fn save(dir: &Path, sweep: &Sweep) -> anyhow::Result<()> {
    store::save(dir, sweep)?;
    Ok(write_reports(dir, sweep)?)
}

pub fn write_reports(dir: &Path, sweep: &Sweep) -> io::Result<()> {
    summary::update(dir, sweep);
    write_pages(dir, pages(sweep, Runs::Beside(dir)))
}

/// The HTML page and the Markdown page.
pub fn pages(sweep: &Sweep, runs: Runs<'_>) -> [String; 2] {
    let document = page::document(sweep, runs);
    [document.as_html(), document.as_markdown()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::store::{create, read};
    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn a_saved_sweep_is_the_latest_and_is_no_suite_run() {
        let results = tempfile::tempdir().unwrap();
        let sweep = sweep_of(&[" alone acquire drop: passed"]);
        let results = [results.path().to_owned()];
        save(&create(&results[0], &sweep).unwrap(), &sweep).unwrap();
        assert_eq!(
            read::<Sweep>(&results[0].join("sweep-db/latest")).unwrap(),
            sweep
        );
        assert!(create(&results[0], &sweep).is_err(), "it exists");
        assert!(
            report::prune::prunable(&results[0], 0, records::results::wall_clock(), |_| None)
                .unwrap()
                .is_empty()
        );
        assert!(report::night::merge::find(&results).is_empty());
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
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join(SWEEP), text.replace(from, to)).unwrap();
            let refusal = read::<Sweep>(dir.path()).unwrap_err();
            assert!(format!("{refusal:#}").contains(error), "{to}");
        }
    }
}
