//! Selects the files of this host that containers see, read-only: programs and libraries, but no
//! home directories, and of `/etc` only what language runtimes need.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::sys::statvfs::{FsFlags, statvfs};
use serde::{Deserialize, Serialize};

use super::command::run_for_stdout;
use crate::error::Error;

const SYSTEM_PATHS: &str = "/usr /bin /sbin /lib /lib64 /opt /nix/store /etc/alternatives \
    /etc/ld.so.cache /etc/passwd /etc/java* /etc/crypto-policies /etc/ssl/certs /etc/ssl/openssl.cnf";
/// The siblings of a `PATH` directory that its programs need, as in a Python virtual environment.
const PREFIX_ENTRIES: [&str; 5] = ["lib", "lib64", "libexec", "versions", "pyvenv.cfg"];
/// The host utilities that scripts can use in any image. Servers must always come from the image.
const TOOLS: &str = "sh awk base64 basename cat chmod chown cp cut date dd dirname echo env expr false find \
    flock grep head hostname id ln ls mkdir mkfifo mktemp mv od printf readlink rm rmdir sed seq setpriv \
    sha256sum sleep sort stat tail tee test timeout touch tr true truncate uname uniq unshare wc xargs";

/// The host's files and settings that containers use.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HostFiles {
    pub mounts: Vec<PathBuf>,
    /// Symbolic links into the mounts, such as `/bin`, with their targets.
    pub links: Vec<(PathBuf, PathBuf)>,
    pub loader: PathBuf,
    /// The directories of the libraries of the shell and of this program; the C library's is first.
    pub libraries: Vec<PathBuf>,
    /// Utilities, by name.
    pub tools: BTreeMap<String, PathBuf>,
    pub python: Option<PathBuf>,
    pub search_path: String,
    pub home: PathBuf,
}

impl HostFiles {
    pub(super) async fn find() -> Result<HostFiles, Error> {
        let print_maps = r#"while read -r line; do echo "$line"; done </proc/$$/maps"#;
        let own = fs::read_to_string("/proc/self/maps").unwrap_or_default();
        let maps = own + &run_for_stdout("/bin/sh", &["-c", print_maps]).await?;
        let mapped: Vec<&Path> = maps
            .lines()
            .filter_map(|line| Some(line[line.find('/')?..].trim_end_matches(" (deleted)")))
            .map(Path::new)
            .filter(|path| file_name(path).contains(".so"))
            .collect();
        let named = |prefix| {
            mapped
                .iter()
                .find(|path| file_name(path).starts_with(prefix))
        };
        let loader = named("ld-").ok_or_else(|| {
            Error::Spec("containers need a dynamically linked /bin/sh on this host".to_owned())
        })?;
        let mut libraries: Vec<PathBuf> = Vec::new();
        let libc = named("libc.so").unwrap_or(loader);
        for dir in [libc]
            .into_iter()
            .chain(&mapped)
            .filter_map(|path| path.parent())
        {
            if !libraries.iter().any(|known| known == dir) {
                libraries.push(dir.to_owned());
            }
        }
        let tools = TOOLS.split_whitespace();
        let mut host = HostFiles {
            mounts: Vec::new(),
            links: Vec::new(),
            loader: loader.to_path_buf(),
            libraries,
            tools: tools
                .filter_map(|name| Some((name.to_owned(), find_system_program(name)?)))
                .collect(),
            python: find_system_program("python3"),
            search_path: std::env::var("PATH").unwrap_or_default(),
            home: std::env::home_dir().unwrap_or_else(|| "/root".into()),
        };
        host.select_mounts();
        Ok(host)
    }

    /// Whether a file system below one of the mounts is writable, which engines may not prevent.
    pub(super) fn has_writable_submounts(&self) -> bool {
        let below = |mount: &PathBuf| mounts_below(&mount.canonicalize().ok()?).ok();
        let mut submounts = self.mounts.iter().filter_map(below).flatten();
        submounts
            .any(|path| statvfs(&path).is_ok_and(|stat| !stat.flags().contains(FsFlags::ST_RDONLY)))
    }

    fn select_mounts(&mut self) {
        let system = SYSTEM_PATHS.split_whitespace().flat_map(glob::glob);
        let mut wanted: BTreeSet<PathBuf> = system.flatten().flatten().collect();
        wanted.extend(self.libraries.iter().cloned());
        let dirs = std::env::split_paths(&self.search_path).filter(|dir| dir.is_absolute());
        for dir in dirs.filter(|dir| !self.home.starts_with(dir)) {
            wanted.extend(PREFIX_ENTRIES.map(|entry| dir.with_file_name(entry)));
            wanted.insert(dir);
        }
        // The order puts each directory before its content.
        for path in wanted {
            let mut known = self
                .mounts
                .iter()
                .chain(self.links.iter().map(|(link, _)| link));
            if known.any(|known| path.starts_with(known)) {
                continue;
            }
            match path.canonicalize() {
                Ok(target) if target != path && target.starts_with("/usr") => {
                    self.links.push((path, target))
                }
                Ok(_) => self.mounts.push(path),
                Err(_) => {}
            }
        }
    }
}

fn file_name(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}

fn find_system_program(name: &str) -> Option<PathBuf> {
    ["/usr/bin", "/bin"]
        .iter()
        .find_map(|dir| Path::new(dir).join(name).canonicalize().ok())
}

pub(super) fn mounts_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let escapes = [
        ("\\040", " "),
        ("\\011", "\t"),
        ("\\012", "\n"),
        ("\\134", "\\"),
    ];
    let unescape = |path: &str| {
        escapes
            .iter()
            .fold(path.to_owned(), |path, (from, to)| path.replace(from, to))
    };
    Ok(String::from_utf8_lossy(&fs::read("/proc/self/mounts")?)
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .map(|path| PathBuf::from(unescape(path)))
        .filter(|path| path.starts_with(dir) && path != dir)
        .collect())
}
