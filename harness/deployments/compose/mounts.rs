//! Reads the files that a service mounts from the Compose file's directory.
//!
//! A mounted directory may hold data and credentials, and results include what is copied. So only
//! the files that the service names are taken from it.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use super::model::{Volume, VolumeSource};
use super::project::Project;
use super::text::read_text;
use crate::text::UNDECODED;

const MOUNT_BYTES_MAX: u64 = 256 << 10;
pub(super) const TMPFS: &str =
    "its content would survive a kill, unlike in Compose; delete it at the top of `start`";
const DIRECTORY: &str =
    "only the files that the service names are copied from a directory; add others under `[files]`";
const CONFIGURATION_ENDINGS: &[&str] = &[
    ".conf",
    ".cfg",
    ".cnf",
    ".hcl",
    ".ini",
    ".json",
    ".properties",
    ".toml",
    ".xml",
    ".yaml",
    ".yml",
];
/// The files that a service writes rather than reads.
const OUTPUT_ENDINGS: &[&str] = &[".log", ".pid", ".aof"];

static PATH: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w./*+-]+").expect("a valid pattern"));
static CREDENTIAL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)secret|passw|token|cred|key.?file|\.(n?key|env|jwt)$")
        .expect("a valid pattern")
});

/// A text that may name files, and the directory in the container to which they are relative.
pub(super) struct Usage {
    pub(super) text: String,
    pub(super) dir: PathBuf,
}

impl Usage {
    fn of_file(path: &str, text: &str) -> Usage {
        Usage {
            text: text.to_owned(),
            dir: Path::new(path)
                .parent()
                .unwrap_or(Path::new("/"))
                .to_owned(),
        }
    }

    /// Each word as a path in the container, with the word before it, such as an option.
    fn paths(&self) -> Vec<(&str, PathBuf)> {
        let mut paths = Vec::new();
        for line in self
            .text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'))
        {
            let mut previous = "";
            for word in PATH.find_iter(line) {
                let mut path = self.dir.clone();
                for part in Path::new(word.as_str()).components() {
                    match part {
                        Component::CurDir => {}
                        Component::ParentDir => _ = path.pop(),
                        part => path.push(part),
                    }
                }
                paths.push((previous, path));
                previous = word.as_str();
            }
        }
        paths
    }
}

/// Whether a mounted file must stay at its path, because it names another or another names it.
pub(super) fn is_linked(files: &BTreeMap<String, String>, target: &str) -> bool {
    files.iter().any(|(from, text)| {
        let usage = Usage::of_file(from, text);
        let paths = usage.paths();
        let mut others = files
            .keys()
            .filter(|to| *to != from && (from == target || *to == target));
        others.any(|to| {
            paths
                .iter()
                .any(|(option, path)| names(option, path, Path::new(to)))
        })
    })
}

/// Whether a path names a file: exactly, as `*.conf` does, or as a directory of configuration files.
fn names(option: &str, path: &Path, file: &Path) -> bool {
    let name = file.to_string_lossy();
    let is_configuration = CONFIGURATION_ENDINGS.iter().any(|it| name.ends_with(it));
    let option = option.to_lowercase();
    let is_included = match path.to_string_lossy().split_once('*') {
        Some((start, end)) => !end.is_empty() && name.starts_with(start) && name.ends_with(end),
        None => {
            file.parent() == Some(path)
                && ["conf", "cfg", "include"]
                    .iter()
                    .any(|it| option.contains(it))
        }
    };
    path == file || is_configuration && is_included
}

/// The files that a path names in the mounted `directories`, in the container and on the host.
fn named_files(
    directories: &BTreeMap<PathBuf, PathBuf>,
    option: &str,
    path: &Path,
) -> Vec<(String, PathBuf)> {
    let on_host = |path: &Path| {
        // A mount hides what the mounts above it have there.
        let mut mounts = directories.iter().rev();
        mounts.find_map(|(target, source)| Some(source.join(path.strip_prefix(target).ok()?)))
    };
    let dir = if path.to_string_lossy().contains('*') {
        path.parent().unwrap_or(path)
    } else {
        path
    };
    let entries = on_host(dir)
        .and_then(|it| it.read_dir().ok())
        .into_iter()
        .flatten()
        .flatten();
    let mut files = Vec::from_iter(entries.map(|entry| dir.join(entry.file_name())));
    files.push(path.to_owned());
    files.retain(|file| names(option, path, file));
    files.sort();
    let located = files
        .iter()
        .filter_map(|it| Some((it.to_str()?.to_owned(), on_host(it)?)));
    located.filter(|(_, source)| source.is_file()).collect()
}

impl Project<'_> {
    /// The texts of a service's files, by their paths in the container. `usage` has its command and
    /// its variables.
    pub(super) fn mounted_files(
        &mut self,
        service: &str,
        volumes: &[Volume<'_>],
        usage: Usage,
    ) -> BTreeMap<String, String> {
        let mut directories = BTreeMap::new();
        let mut files = BTreeMap::new();
        for &Volume { ref source, target } in volumes {
            let text = match source {
                VolumeSource::Bind(source) => {
                    let source = self.dir.join(source);
                    if source.is_dir() {
                        directories.insert(PathBuf::from(target), source.clone());
                    }
                    self.read_mount(&source)
                }
                VolumeSource::Tmpfs => Err(TMPFS),
                VolumeSource::Engine => Err(
                    "data stays in the container, where it survives kills; disk faults need `data` in system.toml",
                ),
            };
            match text {
                Ok(text) => drop(files.insert(target.to_owned(), text)),
                Err(why) => self
                    .omissions
                    .add(service, format!("volume {target}: {why}")),
            }
        }
        self.add_named_files(service, &directories, usage, &mut files);
        files
    }

    /// Adds the files in `directories` that the service names, directly or through other files.
    fn add_named_files(
        &mut self,
        service: &str,
        directories: &BTreeMap<PathBuf, PathBuf>,
        usage: Usage,
        files: &mut BTreeMap<String, String>,
    ) {
        let mut unread =
            Vec::from_iter(files.iter().map(|(path, text)| Usage::of_file(path, text)));
        unread.push(usage);
        while let Some(usage) = unread.pop() {
            for (option, path) in usage.paths() {
                for (target, source) in named_files(directories, option, &path) {
                    if files.contains_key(&target)
                        || OUTPUT_ENDINGS.iter().any(|it| target.ends_with(it))
                    {
                        continue;
                    }
                    let text = if CREDENTIAL.is_match(option) || CREDENTIAL.is_match(&target) {
                        Err("it may be a credential; add it under `[secrets]` or `[files]`")
                    } else {
                        self.read_mount(&source)
                    };
                    match text {
                        Ok(text) => {
                            unread.push(Usage::of_file(&target, &text));
                            files.insert(target, text);
                        }
                        Err(why) => self.omissions.add(service, format!("file {target}: {why}")),
                    }
                }
            }
        }
    }

    fn read_mount(&self, source: &Path) -> Result<String, &'static str> {
        let path = source
            .canonicalize()
            .map_err(|_| "its source does not exist")?;
        if !self
            .dir
            .canonicalize()
            .is_ok_and(|dir| path.starts_with(dir))
        {
            return Err("its source is outside the Compose file's directory");
        }
        if path.is_dir() {
            return Err(DIRECTORY);
        }
        let is_small = path
            .metadata()
            .is_ok_and(|file| file.is_file() && file.len() <= MOUNT_BYTES_MAX);
        match is_small.then(|| read_text(&path)) {
            Some(Ok(text)) if text.contains("PRIVATE KEY-----") => {
                Err("it is a private key; add it under `[secrets]`")
            }
            Some(Ok(text))
                if text.lines().any(|line| {
                    line.split('#')
                        .next()
                        .is_some_and(|code| code.contains(UNDECODED))
                }) =>
            {
                Err("it has a value that is not UTF-8")
            }
            Some(Ok(text)) => Ok(text),
            _ => Err("only readable text files of up to 256 KiB are copied"),
        }
    }
}
