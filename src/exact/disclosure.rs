//! Lists what a bundle would give away, and what of that needs consent. A replay needs the very bytes
//! of its run, so nothing can be left out of a bundle: it is written whole or not at all.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use systems::software::IN_IMAGES;

use super::archive;
use super::contents::Manifest;
use super::job::{self, PLAN, SETTINGS};
use super::needs::words_of;
use support::sharing::consent::Request;
use support::sharing::installation::{mentions, strings_in};
use support::sharing::kind::{Kind, is_version_control};

/// The file in a run's copy of a system that lists the original's hidden entries.
const HIDDEN_LIST: &str = ".schism-hidden.json";

pub struct Disclosure {
    /// Indented lines.
    pub listing: String,
    pub requests: Vec<Request>,
}

impl Disclosure {
    /// `job` is the public archive of the run in `run_dir`.
    pub fn of(manifest: &Manifest, job: &[u8], run_dir: &Path) -> io::Result<Disclosure> {
        let packages = manifest.packages.len();
        let mut disclosure = Disclosure {
            listing: format!(
                "  the plan and the history\n  schism, a kernel and {packages} Debian packages\n"
            ),
            requests: Vec::new(),
        };
        let parameters = parameters_in(job);
        disclosure.add_job(job, run_dir, &parameters.join("\n"))?;
        let Some(files) = &manifest.files else {
            disclosure.add_unlisted_image(manifest, &parameters);
            return Ok(disclosure);
        };
        for (key, summary) in &files.installed {
            disclosure.listing += &summary.describe(key);
            disclosure.requests.extend(summary.requests(key));
        }
        for (named, files) in &files.named {
            for (path, kind) in files {
                disclosure.listing +=
                    &format!("  {path}, from a parameter: {}\n", kind.description());
                if !kind.is_program() {
                    disclosure
                        .requests
                        .push(Request::for_file(path.as_ref(), *kind, named));
                }
            }
        }
        Ok(disclosure)
    }

    fn add_job(&mut self, job: &[u8], run_dir: &Path, parameters: &str) -> io::Result<()> {
        for name in job::variables_in(job) {
            self.listing += &format!("  the value of `{name}` in [environment]\n");
        }
        for (path, mode, content) in archive::files(job)? {
            if path == Path::new(PLAN) || path == Path::new(SETTINGS) {
                continue;
            }
            self.listing += &format!("  {}\n", path.display());
            let kind = Kind::of(&path, mode, content);
            if kind == Kind::Key || (!kind.is_program() && mentions(parameters, &path)) {
                self.requests.push(Request::new(&path, kind.description()));
            }
            if let Some(dir) = path.parent().filter(|_| path.ends_with("system.toml")) {
                let list = fs::read(run_dir.join(dir).join(HIDDEN_LIST)).unwrap_or_default();
                let hidden: BTreeMap<PathBuf, PathBuf> =
                    serde_json::from_slice(&list).unwrap_or_default();
                if hidden.keys().flatten().any(is_version_control) {
                    let reason = "the system's directory has the working copy of a repository";
                    self.requests.push(Request::new(dir, reason));
                }
            }
        }
        Ok(())
    }

    /// Adds an image of schism 0.3.0, whose manifest does not say which files it has.
    fn add_unlisted_image(&mut self, manifest: &Manifest, parameters: &[String]) {
        for key in &manifest.installations {
            self.listing += &format!("  {IN_IMAGES}/{key}, with its build directory\n");
            let reason = "schism 0.3.0 copied all of it, with any sources and repositories; a new run has only what it needs";
            self.requests
                .push(Request::new(Path::new(IN_IMAGES).join(key), reason));
        }
        // That release did not record the edited configuration files that parameters name.
        let mut paths = manifest.paths.clone();
        let words = parameters
            .iter()
            .flat_map(|text| words_of(text))
            .map(PathBuf::from);
        paths.extend(words.filter(|it| it.starts_with("/etc") && it.is_file()));
        for path in paths.difference(&manifest.private_keys) {
            self.listing += &format!("  {}, from a parameter\n", path.display());
            let kind = Kind::of_file(path);
            self.requests
                .extend((!kind.is_program()).then(|| Request::new(path, kind.description())));
        }
        for path in &manifest.private_keys {
            self.listing += &format!("  {}, from a parameter\n", path.display());
            self.requests
                .push(Request::new(path, Kind::Key.description()));
        }
    }
}

/// The texts among the parameters of a job's system and resource.
fn parameters_in(job: &[u8]) -> Vec<String> {
    let plan = String::from_utf8_lossy(archive::find(job, PLAN).unwrap_or_default());
    let plan: toml::Table = plan.parse().unwrap_or_default();
    let tables =
        ["system-params", "resource-params"].map(|key| plan.get("cell")?.get(0)?.get(key).cloned());
    tables.into_iter().flatten().flat_map(strings_in).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(manifest: &Manifest, job: &[u8], dir: &Path) -> Vec<String> {
        let requests = Disclosure::of(manifest, job, dir).unwrap().requests;
        Vec::from_iter(requests.iter().map(|it| it.path.display().to_string()))
    }

    #[test]
    fn a_systems_keys_named_files_and_repository_need_consent() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::create_dir(dir.join("db")).unwrap();
        for name in ["client.py", "password", "store.jks", "system.toml"] {
            fs::write(dir.join("db").join(name), "").unwrap();
        }
        fs::write(
            dir.join(PLAN),
            "[[cell]]\nsystem-params.flags = '--from=./password'",
        )
        .unwrap();
        let job = archive::pack(dir).unwrap();
        let manifest = Manifest::default();
        assert_eq!(
            requested(&manifest, &job, dir),
            ["db/password", "db/store.jks"]
        );
        fs::write(dir.join("db").join(HIDDEN_LIST), r#"{"source/.git": "/a"}"#).unwrap();
        assert_eq!(requested(&manifest, &job, dir)[2..], ["db"]);
    }

    #[test]
    fn of_an_image_without_a_list_only_packages_and_programs_need_no_consent() {
        let manifest = r#"{"packages": ["bash"], "installations": ["db/1"], "paths": ["/bin/sh", "/a"], "private_keys": ["/a/k"]}"#;
        let found = requested(&serde_json::from_str(manifest).unwrap(), &[], "".as_ref());
        assert_eq!(found, ["/opt/schism/software/db/1", "/a", "/a/k"]);
    }
}
