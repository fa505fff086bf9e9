//! The files that one member sees: those that the user gave, the mounts of a container, or the disk of a
//! running host. What a start script writes lies on top, and exists only in memory.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use params::SpecError;

use super::limits::FILES_MAX;
use super::source::Source;
use super::sources::Sources;

/// The disk of a running host.
pub trait Remote: Send + Sync {
    /// The files that match an absolute path, which may be a glob.
    fn find(&self, pattern: &Path) -> Result<Vec<Source>, SpecError>;
}

#[derive(Clone)]
enum Base {
    /// The given files, wherever they are. These are known to be this member's, and are found by their names.
    Given(Vec<Source>),
    /// Each path in a container with the file or directory of this host that it shows. A later one wins.
    Mounts(Vec<(PathBuf, PathBuf)>),
    Remote(Arc<dyn Remote>),
}

#[derive(Clone)]
pub struct Files {
    base: Base,
    written: BTreeMap<PathBuf, Source>,
    /// The working directory.
    pub dir: PathBuf,
}

fn matches(pattern: &Path, path: &Path) -> bool {
    let options = glob::MatchOptions {
        require_literal_separator: true,
        ..glob::MatchOptions::new()
    };
    pattern == path
        || glob::Pattern::new(&pattern.to_string_lossy())
            .is_ok_and(|pattern| pattern.matches_path_with(path, options))
}

impl Files {
    fn on(base: Base) -> Files {
        Files {
            base,
            written: BTreeMap::new(),
            dir: PathBuf::from("/"),
        }
    }

    pub fn given(own: Vec<Source>) -> Files {
        Files::on(Base::Given(own))
    }

    pub fn of_container() -> Files {
        Files::on(Base::Mounts(Vec::new()))
    }

    pub fn remote(disk: Arc<dyn Remote>) -> Files {
        Files::on(Base::Remote(disk))
    }

    /// Whether a file that is not found does not exist for the server either.
    pub fn are_complete(&self) -> bool {
        !matches!(self.base, Base::Given(_))
    }

    /// A path without `.` and `..`, relative to the working directory.
    pub fn absolute(&self, path: impl AsRef<Path>) -> PathBuf {
        let mut absolute = PathBuf::from("/");
        for part in self.dir.join(path).components() {
            match part {
                Component::Normal(name) => absolute.push(name),
                Component::ParentDir => drop(absolute.pop()),
                _ => {}
            }
        }
        absolute
    }

    /// Shows a file or directory of this host at `target`, in place of what was there.
    pub fn mount(&mut self, target: &str, on_host: PathBuf) {
        let target = self.absolute(target);
        if on_host.is_file() {
            self.written.remove(&target);
        }
        if let Base::Mounts(mounts) = &mut self.base {
            mounts.push((target, on_host));
        }
    }

    pub fn write(&mut self, path: impl AsRef<Path>, source: Source) {
        let path = self.absolute(path);
        self.written.insert(path.clone(), source.at(path));
    }

    /// Removes a file that was written. Returns whether there was one.
    pub fn remove(&mut self, path: &str) -> bool {
        self.written.remove(&self.absolute(path)).is_some()
    }

    /// What was written below a directory, with the paths relative to it.
    pub fn written_below(&self, dir: &Path) -> Vec<(PathBuf, Source)> {
        let mut found = Vec::new();
        for (path, source) in &self.written {
            if let Ok(relative) = path.strip_prefix(dir) {
                found.push((relative.to_owned(), source.clone()));
            }
        }
        found
    }

    /// The paths at which something was mounted or written.
    pub fn targets(&self) -> Vec<PathBuf> {
        let mut targets = Vec::from_iter(self.written.keys().cloned());
        if let Base::Mounts(mounts) = &self.base {
            targets.extend(mounts.iter().map(|(target, _)| target.clone()));
        }
        targets
    }

    /// The file with this name that the server keeps in `dir`, such as its data directory.
    pub fn find_in(
        &self,
        dir: &str,
        name: &str,
        sources: &Sources,
    ) -> Result<Option<Source>, SpecError> {
        if let Base::Given(own) = &self.base {
            return Ok(own.iter().find(|file| file.name() == name).cloned());
        }
        let path = self.absolute(dir).join(name);
        Ok(self
            .find(&path.to_string_lossy(), Path::new(""), sources)?
            .pop())
    }

    /// The files that match `pattern`, sorted by name. `from` is the user's file that has the pattern.
    pub fn find(
        &self,
        pattern: &str,
        from: &Path,
        sources: &Sources,
    ) -> Result<Vec<Source>, SpecError> {
        let absolute = self.absolute(pattern);
        let mut found = BTreeMap::new();
        for (path, source) in &self.written {
            if matches(&absolute, path) {
                found.insert(path.clone(), source.clone());
            }
        }
        if found.contains_key(&absolute) {
            return Ok(found.into_values().collect());
        }
        match &self.base {
            Base::Given(own) => {
                let is_meant = |file: &&Source| {
                    file.seen_as.as_ref().unwrap_or(&file.path) == Path::new(pattern)
                };
                if let Some(file) = own.iter().find(is_meant) {
                    return Ok(vec![file.clone()]);
                }
                for path in sources.locate(from, pattern) {
                    found.insert(path.clone(), sources.read_file(&path)?);
                }
            }
            Base::Mounts(mounts) => {
                for (seen_as, on_host) in mounted(mounts, &absolute) {
                    if !found.contains_key(&seen_as) {
                        found.insert(seen_as.clone(), sources.read_file(&on_host)?.at(seen_as));
                    }
                }
            }
            Base::Remote(disk) => {
                for source in disk.find(&absolute)? {
                    found
                        .entry(source.seen_as.clone().unwrap_or_default())
                        .or_insert(source);
                }
            }
        }
        Ok(found.into_values().collect())
    }
}

/// The mounted files that match a pattern, by their paths in the container.
fn mounted(mounts: &[(PathBuf, PathBuf)], pattern: &Path) -> BTreeMap<PathBuf, PathBuf> {
    let mut found = BTreeMap::new();
    for (target, on_host) in mounts {
        if on_host.is_file() && matches(pattern, target) {
            found.insert(target.clone(), on_host.clone());
        }
        let Ok(rest) = pattern.strip_prefix(target) else {
            continue;
        };
        let dir = glob::Pattern::escape(&on_host.to_string_lossy());
        let rest = rest.to_string_lossy().replace("**", "*");
        let paths = glob::glob(&format!("{dir}/{rest}"))
            .into_iter()
            .flatten()
            .flatten();
        for path in paths.take(FILES_MAX).filter(|path| path.is_file()) {
            if let Ok(relative) = path.strip_prefix(on_host)
                && relative != Path::new("")
            {
                found.insert(target.join(relative), path.clone());
            }
        }
    }
    found
}
