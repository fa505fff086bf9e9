//! A census: several sweeps in one report.
//!
//! ```text
//! <census>/census.json               the names of the sweeps' directories
//! <census>/index.html, summary.md    the table of libraries
//! <census>/<system>/                 a published sweep: sweep.json, its pages and evidence.tar.zst
//! ```

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use report::night::folders;
use report::results::is_suite;
use serde::{Deserialize, Serialize};

use super::publisher::{self, Options, Publishable, Publisher};
use super::recheck::mismatch;
use super::verifier::Verifier;
use crate::base::error::{Failure, error_text};
use crate::strategies::sweep::page::census;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store::{self, SWEEP};

pub(super) const CENSUS: &str = "census.json";

#[derive(Serialize, Deserialize)]
struct Census {
    sweeps: Vec<String>,
}

fn read_names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let path = dir.join(CENSUS);
    let read = || {
        let Census { sweeps } = serde_json::from_slice(&fs::read(&path)?)?;
        let is_valid = !sweeps.is_empty() && sweeps.iter().all(|it| is_suite(it));
        ensure!(is_valid, "expected the names of directories beside it");
        Ok(sweeps)
    };
    read().context(format!("not a readable census: {}", path.display()))
}

fn pages(sweeps: &[(String, Sweep)]) -> [String; 2] {
    [census::as_html(sweeps), census::as_markdown(sweeps)]
}

pub(super) async fn verify(dir: &Path, verifier: &mut Verifier) -> Result<(), Failure> {
    let names = read_names(dir).map_err(Failure::usage)?;
    let mut sweeps = Vec::new();
    for name in &names {
        verifier.prefix = format!("{name}: ");
        match verifier.read_and_check(&dir.join(name)).await {
            Ok(sweep) => sweeps.push((name.clone(), sweep)),
            Err(why) => verifier.report(SWEEP, mismatch(error_text(why.error))),
        }
    }
    verifier.prefix.clear();
    verifier.compare_pages(dir, pages(&sweeps));
    for name in folders(dir).iter().filter(|it| !names.contains(it)) {
        let has = |file| dir.join(name).join(file).is_file();
        if has(SWEEP) || has(CENSUS) {
            verifier.report(name, mismatch("the census does not list it"));
        }
    }
    Ok(())
}

/// Publishes one sweep by itself, or several as a census.
pub(super) async fn publish(dirs: &[PathBuf], options: &Options) -> Result<PathBuf, Failure> {
    let sweeps = read_sweeps(dirs, options)?;
    if let [(dir, only)] = &sweeps[..] {
        return publisher::publish(dir, only.clone(), options).await;
    }
    let mut publisher = Publisher::new("census", options)?;
    let mut names = Vec::new();
    let mut copies = Vec::new();
    for (dir, sweep) in sweeps {
        let numbered = (2..).map(|number| format!("{}-{number}", sweep.system));
        let mut candidates = [sweep.system.clone()].into_iter().chain(numbered);
        let name = candidates
            .find(|it| !names.contains(it))
            .unwrap_or_default();
        copies.push((name.clone(), publisher.add(&dir, sweep, &name).await?));
        names.push(name);
    }
    let text = serde_json::to_string_pretty(&Census { sweeps: names })? + "\n";
    fs::write(publisher.staged.path().join(CENSUS), text)?;
    store::write_pages(publisher.staged.path(), pages(&copies))?;
    publisher.deliver(Sweep::CONTENT)
}

/// Reads each sweep once, in the order of their systems.
fn read_sweeps(dirs: &[PathBuf], options: &Options) -> Result<Vec<(PathBuf, Sweep)>, Failure> {
    let mut sweeps = Vec::new();
    for dir in dirs {
        if dir.join(CENSUS).is_file() {
            for name in read_names(dir)? {
                sweeps.push((dir.join(&name), publisher::read(&dir.join(name), options)?));
            }
        } else if dir.join(SWEEP).is_file() {
            sweeps.push((dir.clone(), publisher::read(dir, options)?));
        } else {
            let why = anyhow!("{} is not a sweep: publish it separately", dir.display());
            return Err(Failure::usage(why));
        }
    }
    let identity = |it: &Sweep| (it.system.clone(), it.started, it.id.clone());
    sweeps.sort_by_key(|it| identity(&it.1));
    sweeps.dedup_by_key(|it| identity(&it.1));
    Ok(sweeps)
}
