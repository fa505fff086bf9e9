//! A census: several sweeps of lock libraries, or several assessments, in one report.
//!
//! ```text
//! <census>/census.json               the names of their directories
//! <census>/index.html, summary.md    the table that compares them
//! <census>/<system>/                 one of them: its record, its pages and evidence.tar.zst
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use records::night::folders;
use records::results::is_suite;

use super::publisher::{self, Options, Publishable, Publisher};
use super::recheck::mismatch;
use super::verifier::Verifier;
use crate::strategies::assess::comparison;
use crate::strategies::assess::record::Assessment;
use crate::strategies::pages::{About, write_pages};
use crate::strategies::sweep::page::census;
use crate::strategies::sweep::record::Sweep;
use support::error::{Failure, error_text};

pub const CENSUS: &str = "census.json";

/// A record of which a census may have several.
pub(super) trait Comparable: Publishable + Clone {
    fn pages(named: &[(String, Self)], about: &About) -> [String; 2];
}

impl Comparable for Sweep {
    fn pages(named: &[(String, Sweep)], _: &About) -> [String; 2] {
        [census::as_html(named), census::as_markdown(named)]
    }
}

impl Comparable for Assessment {
    fn pages(named: &[(String, Assessment)], about: &About) -> [String; 2] {
        comparison::pages(named, about)
    }
}

/// The field of `census.json` that lists such records.
fn field<R: Comparable>() -> String {
    format!("{}s", R::NOUN)
}

pub(super) fn read_names<R: Comparable>(dir: &Path) -> anyhow::Result<Vec<String>> {
    let path = dir.join(CENSUS);
    let read = || {
        let mut census: BTreeMap<String, Vec<String>> = serde_json::from_slice(&fs::read(&path)?)?;
        let names = census.remove(&field::<R>()).unwrap_or_default();
        let is_valid = !names.is_empty() && names.iter().all(|it| is_suite(it));
        ensure!(is_valid, "expected the names of directories beside it");
        Ok(names)
    };
    read().context(format!("not a readable census: {}", path.display()))
}

pub(super) async fn verify<R: Comparable>(
    dir: &Path,
    verifier: &mut Verifier,
) -> Result<(), Failure> {
    let names = read_names::<R>(dir).map_err(Failure::usage)?;
    let mut records = Vec::new();
    for name in &names {
        verifier.prefix = format!("{name}: ");
        match verifier.read_and_check(&dir.join(name)).await {
            Ok(record) => records.push((name.clone(), record)),
            Err(why) => verifier.report(R::FILES[0], mismatch(error_text(why.error))),
        }
    }
    verifier.prefix.clear();
    if !verifier.has_other_version() {
        let about = verifier.read_about(dir);
        verifier.compare_pages(dir, R::pages(&records, &about));
    }
    for name in folders(dir).iter().filter(|it| !names.contains(it)) {
        let has = |file| dir.join(name).join(file).is_file();
        if has(R::FILES[0]) || has(CENSUS) {
            verifier.report(name, mismatch("the census does not list it"));
        }
    }
    Ok(())
}

/// Publishes one record by itself, or several as a census.
pub(super) async fn publish<R: Comparable>(
    dirs: &[PathBuf],
    options: &Options,
) -> Result<PathBuf, Failure> {
    let records = read_records::<R>(dirs, options)?;
    if let [(dir, only)] = &records[..] {
        return publisher::publish(dir, only.clone(), options).await;
    }
    let mut publisher = Publisher::new::<R>("census", options)?;
    let mut names = Vec::new();
    let mut copies = Vec::new();
    for (dir, record) in records {
        let numbered = (2..).map(|number| format!("{}-{number}", record.head().subject));
        let mut candidates = [record.head().subject].into_iter().chain(numbered);
        let name = candidates
            .find(|it| !names.contains(it))
            .unwrap_or_default();
        copies.push((name.clone(), publisher.add(&dir, record, &name).await?));
        names.push(name);
    }
    let text = serde_json::to_string_pretty(&BTreeMap::from([(field::<R>(), names)]))? + "\n";
    fs::write(publisher.staged.path().join(CENSUS), text)?;
    let about = About::read(publisher.staged.path())?;
    write_pages(publisher.staged.path(), R::pages(&copies, &about))?;
    publisher.deliver()
}

/// Reads each record once, in the order of their systems, and otherwise as they were given.
fn read_records<R: Comparable>(
    dirs: &[PathBuf],
    options: &Options,
) -> Result<Vec<(PathBuf, R)>, Failure> {
    let mut records: Vec<(PathBuf, R)> = Vec::new();
    for dir in dirs {
        if dir.join(CENSUS).is_file() {
            for name in read_names::<R>(dir)? {
                records.push((dir.join(&name), publisher::read(&dir.join(name), options)?));
            }
        } else if dir.join(R::FILES[0]).is_file() {
            records.push((dir.clone(), publisher::read(dir, options)?));
        } else {
            let why = anyhow!("{} is no {}: publish it separately", dir.display(), R::NOUN);
            return Err(Failure::usage(why));
        }
    }
    let mut seen = BTreeSet::new();
    records.retain(|(_, it)| seen.insert((it.head().subject, it.head().started, it.head().id)));
    records.sort_by_key(|(_, it)| it.head().subject);
    Ok(records)
}
