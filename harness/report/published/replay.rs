//! Publishes the custom systems and resources that plans refer to, so that the plans run as published.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use super::files::collect_files;
use super::layout::{CLAIMS, SUITE};
use records::night::folders;
use records::results::{Error, digest, digest_of};

/// The report's directory for definitions, each of which is stored under its content digest.
pub(super) const SYSTEMS: &str = "systems";

/// The system and resource directories to publish: source paths, keyed by path in the report.
#[derive(Debug, Default)]
pub struct Definitions(BTreeMap<String, PathBuf>);

impl Definitions {
    /// Adds the definitions of a run, and returns its plan with paths relative to the report.
    ///
    /// # Errors
    /// If the run's copy of a definition is missing.
    pub fn add(&mut self, run: &Path, plan: &str) -> Result<String, Error> {
        let mut failure = None;
        let plan = rewrite_definition_paths(plan, |path| {
            let is_inside = Path::new(path)
                .components()
                .all(|part| matches!(part, Component::Normal(_)));
            // In a published report, the definition is two levels above the run.
            let source = [run.join(path), run.join("../..").join(path)]
                .into_iter()
                .find(|dir| is_inside && dir.is_dir());
            let hash = source
                .as_deref()
                .ok_or_else(|| Error::io_at(&run.join(path))(std::io::ErrorKind::NotFound.into()))
                .and_then(content_digest);
            let hash = hash
                .map_err(|error| failure = Some(error))
                .unwrap_or_default();
            let name = path.rsplit('/').next().unwrap_or(path);
            let published = format!("{SYSTEMS}/{hash}/{name}");
            self.0
                .extend(source.map(|source| (published.clone(), source)));
            published
        });
        failure.map_or(Ok(plan), Err)
    }

    /// The paths of all definition files within the report.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn files(&self) -> Result<Vec<String>, Error> {
        let mut all = Vec::new();
        for (published, source) in &self.0 {
            let files = publishable_files(source)?;
            all.extend(files.iter().map(|file| format!("{published}/{file}")));
        }
        Ok(all)
    }

    /// Copies the definitions into a report, and removes unchanged copies that it no longer needs.
    ///
    /// # Errors
    /// If a file cannot be copied or removed.
    pub fn write(&self, report: &Path) -> Result<(), Error> {
        for (published, source) in &self.0 {
            for file in publishable_files(source)? {
                let to = report.join(published).join(&file);
                if !to.exists() {
                    fs::create_dir_all(to.parent().unwrap_or(report))
                        .and_then(|()| fs::copy(source.join(file), &to))
                        .map_err(Error::io_at(&to))?;
                }
            }
        }
        for hash in folders(&report.join(SYSTEMS)) {
            for name in folders(&report.join(SYSTEMS).join(&hash)) {
                let published = format!("{SYSTEMS}/{hash}/{name}");
                let dir = report.join(&published);
                if !self.0.contains_key(&published) && content_digest(&dir)? == hash {
                    for file in publishable_files(&dir)? {
                        fs::remove_file(dir.join(file)).map_err(Error::io_at(&dir))?;
                    }
                    // A directory stays if it has other files.
                    let _ = fs::remove_dir(&dir)
                        .and_then(|()| fs::remove_dir(report.join(SYSTEMS).join(&hash)));
                }
            }
        }
        Ok(())
    }
}

/// Rewrites a plan's paths from relative to the report to relative to `runs/<id>/`.
pub(super) fn make_paths_relative_to_run(plan: &str) -> String {
    rewrite_definition_paths(plan, |path| format!("../../{path}"))
}

/// Changes the paths of a plan's custom system and resource, given without their leading `./`.
pub fn rewrite_definition_paths(plan: &str, mut change: impl FnMut(&str) -> String) -> String {
    let mut table = plan.parse::<toml::Table>().unwrap_or_default();
    let Some(cell) = table.get_mut("cell").and_then(|cells| cells.get_mut(0)) else {
        return plan.to_owned();
    };
    for key in ["system", "resource"] {
        if let Some(toml::Value::String(name)) = cell.get_mut(key)
            && let Some(path) = name.strip_prefix("./")
        {
            *name = format!("./{}", change(path));
        }
    }
    toml::to_string_pretty(&table).unwrap_or_default()
}

/// The files to publish. Hidden files, links and a suite may hold secrets, and `claims.toml` may describe
/// findings that are withheld.
fn publishable_files(dir: &Path) -> Result<Vec<String>, Error> {
    let mut files = Vec::new();
    collect_files(dir, &mut files)?;
    files.retain(|file| {
        file != CLAIMS
            && file != SUITE
            && !file
                .split('/')
                .any(|part| part.starts_with('.') || part == "__pycache__")
    });
    files.sort();
    Ok(files)
}

fn content_digest(dir: &Path) -> Result<String, Error> {
    let mut listing = String::new();
    for file in publishable_files(dir)? {
        let digest = digest(&dir.join(&file)).map_err(Error::io_at(dir))?;
        listing += &format!("{digest} {file}\n");
    }
    Ok(digest_of(listing.as_bytes())[..12].to_owned())
}
