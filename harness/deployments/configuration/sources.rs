//! The files that the user gave, and all that were opened because of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use params::SpecError;

use super::limits::FILES_MAX;
use super::setting::Setting;
use super::source::{Source, Unfollowed, path_error};

/// Deep enough for a copy of `/etc` below a directory for each host.
const DIRECTORY_DEPTH_MAX: usize = 8;
/// The first line of every patch. `git apply` and `patch` skip it, and such a file is no configuration.
pub const PATCH_HEADER: &str = "# Written by `schism assess --patch`. It may contain secrets.\n";
/// The endings of backups and documents, which are not read from a directory.
const IGNORED_ENDINGS: &[&str] = &[
    "~",
    ".bak",
    ".old",
    ".orig",
    ".swp",
    ".dpkg-dist",
    ".dpkg-old",
    ".rpmnew",
    ".rpmsave",
    ".rej",
    ".md",
    ".log",
    ".key",
];
const IGNORED_DIRECTORIES: &[&str] = &["results", "node_modules", "target", "vendor"];
const CERTIFICATE_ENDINGS: &[&str] = &[".pem", ".crt"];

/// The files of a deployment.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    given: Vec<Source>,
    /// The canonical path of each given file.
    real_paths: Vec<Option<PathBuf>>,
    opened: Vec<Source>,
    /// The paths of the files that were read for some member.
    used: BTreeSet<PathBuf>,
    /// The files of a directory that could not be read, each with the reason.
    unreadable: Vec<(PathBuf, String)>,
    /// The files in the given directories that may be certificates. They are not read as settings.
    certificates: Vec<PathBuf>,
    /// The given directories, and those of the given files.
    roots: Vec<PathBuf>,
    /// The parts of scripts on which a server's settings may depend.
    pub unfollowed: Vec<Unfollowed>,
}

pub fn directory_of(file: &Path) -> PathBuf {
    let parent = file.parent().filter(|dir| *dir != Path::new(""));
    parent.unwrap_or(Path::new(".")).to_owned()
}

/// Whether the name ends in a date, as in `patroni.yml.2024-05-01`.
fn is_dated_backup(name: &str) -> bool {
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    let is_date = ending
        .chars()
        .all(|c| c.is_ascii_digit() || "-_T:".contains(c));
    is_date
        && ending.len() >= "20240501".len()
        && ending.starts_with("20")
        && !name.contains("dynamic")
}

impl Sources {
    pub(super) fn read(paths: &[PathBuf]) -> Result<Sources, SpecError> {
        let mut sources = Sources::default();
        for path in paths {
            if path.is_dir() {
                sources.roots.push(path.clone());
                // A system directory is not a server's configuration.
                if !path.join("system.toml").exists() {
                    sources.read_directory(path, 0)?;
                }
                continue;
            }
            sources.roots.push(directory_of(path));
            let mut source = Source::read(path)?;
            source.named = true;
            sources.add(source)?;
            // systemd reads this directory whenever it reads the unit.
            let drop_ins = path.with_extension("service.d");
            if path.extension().is_some_and(|ending| ending == "service") && drop_ins.is_dir() {
                sources.read_directory(&drop_ins, DIRECTORY_DEPTH_MAX)?;
            }
        }
        Ok(sources)
    }

    fn read_directory(&mut self, dir: &Path, depth: usize) -> Result<(), SpecError> {
        let entries = fs::read_dir(dir).map_err(|error| SpecError::unreadable(dir, &error))?;
        let mut paths = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
        paths.sort_by_cached_key(|path| (path.is_dir(), path.clone()));
        for path in paths {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if (name.starts_with('.') && name != ".env")
                || IGNORED_ENDINGS.iter().any(|ending| name.ends_with(ending))
                || is_dated_backup(&name)
            {
                continue;
            }
            if CERTIFICATE_ENDINGS.iter().any(|end| name.ends_with(end)) {
                self.certificates.push(path);
            } else if !path.is_dir() {
                match Source::read(&path) {
                    Ok(source) => self.add(source)?,
                    Err(error) => self.unreadable.push((path, error.message.to_string())),
                }
            } else if IGNORED_DIRECTORIES.contains(&&*name) || path.join("system.toml").exists() {
                continue;
            } else if depth < DIRECTORY_DEPTH_MAX && !path.is_symlink() {
                self.read_directory(&path, depth + 1)?;
            } else {
                let reason = "it is a link to a directory, or nested too deeply";
                self.unreadable.push((path, reason.to_owned()));
            }
        }
        Ok(())
    }

    fn add(&mut self, source: Source) -> Result<(), SpecError> {
        if self.given.len() == FILES_MAX {
            let message = format!("there are more than {FILES_MAX} files");
            return Err(path_error(&source.path, message)
                .help("name only the server's configuration files"));
        }
        if self.given_at(&source.path).is_none() && !source.text.starts_with(PATCH_HEADER) {
            self.real_paths.push(source.path.canonicalize().ok());
            self.given.push(source);
        }
        Ok(())
    }

    fn given_at(&self, path: &Path) -> Option<&Source> {
        let real = Some(path.canonicalize().ok()?);
        let index = self.real_paths.iter().position(|other| *other == real)?;
        Some(&self.given[index])
    }

    /// The named files in their order, and those of a directory by name, before its subdirectories.
    pub fn given(&self) -> &[Source] {
        &self.given
    }

    pub fn unreadable(&self) -> &[(PathBuf, String)] {
        &self.unreadable
    }

    pub fn certificates(&self) -> &[PathBuf] {
        &self.certificates
    }

    /// A whole file that was given or opened.
    pub fn get(&self, path: &Path) -> Option<&Source> {
        let mut all = self.given.iter().chain(&self.opened);
        all.find(|file| file.path == path && !file.is_derived())
    }

    /// Reads a file of this host. If it was also given, it keeps the path under which it was.
    pub fn read_file(&self, path: &Path) -> Result<Source, SpecError> {
        match self.given_at(path) {
            Some(given) => Ok(given.clone()),
            None => Source::read(path),
        }
    }

    /// Records that a member reads the file, so that it counts as used and a diff can edit it.
    pub fn record(&mut self, source: &Source) {
        if self.get(&source.path).is_none() && !source.is_derived() {
            self.opened.push(source.clone());
        }
        self.used.insert(source.path.clone());
    }

    /// Records the files from which these settings came.
    pub fn record_places(&mut self, settings: &[Setting]) {
        for place in settings.iter().filter_map(|setting| setting.place.as_ref()) {
            self.used.insert(place.file.clone());
        }
    }

    pub fn is_used(&self, source: &Source) -> bool {
        self.used.contains(&source.path)
    }

    /// The file that a setting names, if it is beside the given files, or else at its absolute path.
    pub fn named_file(&self, setting: &Setting) -> Option<PathBuf> {
        let from = &setting.place.as_ref()?.file;
        let written = Path::new(setting.value.expose());
        let pattern = glob::Pattern::escape(setting.value.expose());
        let beside = self.locate(from, &pattern).into_iter().next();
        beside
            .or_else(|| written.is_absolute().then(|| written.to_owned()))
            .filter(|path| path.is_file())
    }

    /// The files that `from` means by `pattern`, which may be a glob.
    ///
    /// The path is one of the operator's host, so its longest suffix that exists beside the given
    /// files is used. Nothing outside their directories is read.
    pub fn locate(&self, from: &Path, pattern: &str) -> Vec<PathBuf> {
        let parts = Vec::from_iter(
            Path::new(pattern)
                .components()
                .filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir)),
        );
        let roots = Vec::from_iter(self.roots.iter().flat_map(|root| root.canonicalize()));
        let is_allowed = |path: &PathBuf| {
            self.given_at(path).is_some()
                || path.canonicalize().is_ok_and(|real| {
                    !real.is_dir() && roots.iter().any(|root| real.starts_with(root))
                })
        };
        let own = from.canonicalize().ok();
        // Each host may have a directory of its own, somewhere between the file and a given directory.
        let mut dirs = vec![directory_of(from)];
        let is_within_root = |dir: &&Path| self.roots.iter().any(|root| dir.starts_with(root));
        dirs.extend(
            from.ancestors()
                .skip(2)
                .take_while(is_within_root)
                .map(Path::to_owned),
        );
        dirs.extend(self.roots.iter().cloned());
        // Without its directory, a pattern such as `*.conf` would match the files of other servers.
        let is_bare_glob =
            |start: usize| start > 0 && start + 1 == parts.len() && pattern.contains('*');
        for start in (0..parts.len()).filter(|&start| !is_bare_glob(start)) {
            let suffix = PathBuf::from_iter(&parts[start..])
                .to_string_lossy()
                .replace("**", "*");
            for dir in &dirs {
                let dir = glob::Pattern::escape(&dir.to_string_lossy());
                let matches = glob::glob(&format!("{dir}/{suffix}"))
                    .into_iter()
                    .flatten()
                    .flatten();
                let found = Vec::from_iter(matches.take(FILES_MAX + 1).filter(is_allowed));
                // A shortened path that matches the including file was meant for another directory.
                let is_misled =
                    start > 0 && found.iter().any(|path| path.canonicalize().ok() == own);
                if !found.is_empty() && !is_misled {
                    return found;
                }
            }
        }
        Vec::new()
    }
}
