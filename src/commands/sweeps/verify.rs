//! `schism verify` for a sweep or a census.

use std::fs;
use std::path::Path;

use report::night::folders;
use report::published::page_difference;
use report::result::Exit;

use super::check::{check_runs, mismatch, print_problems, unlisted_runs};
use super::stored;
use crate::base::output;
use crate::check::custom::Permission;
use crate::commands::recheck::Problem;
use crate::commands::usage_error;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store::{self, PAGES};
use crate::strategies::sweep::text::runs::Runs;
use crate::strategies::sweep::text::wording::{WRITTEN_BY, count};

/// What precedes the version in [`WRITTEN_BY`].
const BEFORE_VERSION: &str = "Written by schism ";

#[derive(Default)]
struct Verification {
    runs: usize,
    reproduced: usize,
    has_other_wording: bool,
}

pub async fn verify(dir: &Path, permission: Permission) -> Exit {
    let dirs = match stored::sweep_dirs(dir) {
        Ok(dirs) => dirs,
        Err(why) => return usage_error(format_args!("not a readable census: {why}")),
    };
    let mut all = Verification::default();
    let mut sweeps = Vec::new();
    let mut exits = Vec::new();
    for one in &dirs {
        match crate::runner::store::read::<Sweep>(one)
            .map_err(|it| std::io::Error::other(crate::base::error::error_text(it)))
        {
            Ok(sweep) => {
                exits.push(print_problems(
                    one,
                    &all.check_sweep(one, &sweep, permission).await,
                ));
                sweeps.push((
                    one.file_name().unwrap_or_default().display().to_string(),
                    sweep,
                ));
            }
            Err(why) if one == dir => {
                return usage_error(format_args!("not a readable sweep: {why}"));
            }
            Err(why) => exits.push(print_problems(dir, &[mismatch(why)])),
        }
    }
    if stored::is_census(dir) {
        let mut problems = all.compare_pages(dir, stored::census_pages(&sweeps));
        let is_unlisted =
            |name: &String| stored::has_sweeps(&dir.join(name)) && !dirs.contains(&dir.join(name));
        let unlisted = folders(dir).into_iter().filter(is_unlisted);
        problems.extend(
            unlisted.map(|name| mismatch(format_args!("{name}: the census does not list it"))),
        );
        exits.push(print_problems(dir, &problems));
    }
    if all.has_other_wording {
        output::eprintln(
            "warning: another version of schism wrote the pages, so only their entries and numbers were compared",
        );
    }
    let runs = count(all.runs, "run");
    let cases = sweeps.iter().map(|it| it.1.cases.len()).sum();
    output::line(format_args!(
        "{} of {runs} rechecked with the same verdict; they stand for {} of {}",
        all.reproduced,
        count(cases, "case"),
        count(sweeps.len(), "sweep")
    ));
    match Exit::worst(exits) {
        Exit::Passed if all.runs == 0 => Exit::Nothing,
        exit => exit,
    }
}

impl Verification {
    async fn check_sweep(
        &mut self,
        dir: &Path,
        sweep: &Sweep,
        permission: Permission,
    ) -> Vec<Problem> {
        let listed: usize = sweep.cases.iter().map(|it| it.runs.len()).sum();
        self.runs += listed;
        let unpacked = match stored::unpack(dir) {
            Ok(unpacked) => unpacked,
            Err(why) => return vec![(Exit::Inconclusive, why.to_string())],
        };
        let runs = unpacked
            .as_ref()
            .map_or(Runs::Beside(dir), |it| Runs::Archived(it.path()));
        let mut problems = check_runs(runs.root(), sweep, permission).await;
        self.reproduced += listed - problems.len();
        problems.extend(unlisted_runs(runs.root(), sweep));
        problems.extend(self.compare_pages(dir, store::pages(sweep, runs)));
        problems
    }

    fn compare_pages(&mut self, dir: &Path, computed: [String; 2]) -> Vec<Problem> {
        let differences = PAGES.iter().zip(computed).filter_map(|(name, computed)| {
            let page = match fs::read_to_string(dir.join(name)) {
                Ok(page) if page == computed => return None,
                Ok(page) => page,
                Err(error) => return Some(format!("{name}: {error}")),
            };
            let difference = match [&page, &computed].map(|it| it.rsplit_once(BEFORE_VERSION)) {
                [Some(stated), Some(right)] if !page.contains(WRITTEN_BY) => {
                    self.has_other_wording = true;
                    page_difference(stated.0, right.0, r"[✓✗≈~·?]|\d+")
                }
                _ => page_difference(&page, &computed, r"[^<>\r\n]+"),
            };
            Some(format!("{name} {}", difference?))
        });
        differences.map(mismatch).collect()
    }
}
