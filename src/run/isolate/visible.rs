//! Lists the files of the host that an isolated server may read.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::path::{self, Path, PathBuf};

use anyhow::{Result, ensure};

use super::workspace::Workspace;

const PREFIXES: [&str; 3] = ["/", "/usr", "/usr/local"];
/// This omits `etc` and `var`, where a server of the host keeps its secrets and data.
const IN_PREFIX: &str = "bin sbin lib lib32 lib64 libexec";
const SHARED: [&str; 3] = ["/usr/share", "/usr/local/share", "/nix/store"];
/// What a JDK or a virtual environment of Python needs beside `bin`.
const BESIDE_BIN: &str = "lib lib64 conf/security pyvenv.cfg";
/// What a user's runtime may need too, such as its time zones.
const BESIDE_BIN_OF_RUNTIME: &str = "share libexec conf versions";
/// Links are followed down to `versions/3.15` of a version manager, and `.venv/bin/python` of a project.
const LINK_DEPTH_IN_INSTALLATION: usize = 2;
const LINK_DEPTH_IN_PROJECT: usize = 4;
/// These have thousands of entries, and no link to an installation.
const LIBRARY_DIRS: [&str; 7] = [
    ".git",
    "include",
    "lib",
    "lib64",
    "node_modules",
    "results",
    "share",
];
const IN_ETC: &str = "alternatives crypto-policies hosts ld.so.cache locale.alias localtime \
    os-release pki/tls/openssl.cnf protocols resolv.conf services ssl/openssl.cnf";
/// Directories of `/etc` whose names go on with a version.
const RUNTIMES: [&str; 2] = ["java", "python3"];

#[derive(Default)]
pub(super) struct Visible {
    paths: BTreeSet<PathBuf>,
    /// The canonical path of each path that leads through a symbolic link.
    pub links: BTreeMap<PathBuf, PathBuf>,
    pub workspace: Option<Workspace>,
    /// The user's home, if it is to stay at its path. It is empty but for the visible paths.
    pub home: Option<PathBuf>,
    /// The text of `/etc/hosts`, if that replaces the host's.
    pub hosts: Option<String>,
}

impl Visible {
    pub fn find(command: &[OsString], read: &[PathBuf]) -> Result<Visible> {
        let mut visible = Visible::default();
        for prefix in PREFIXES {
            visible.add_below(Path::new(prefix), IN_PREFIX);
        }
        visible.add_below(Path::new("/etc"), IN_ETC);
        let runtimes = entries(Path::new("/etc")).filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            RUNTIMES.iter().any(|it| name.starts_with(it))
        });
        let shared = SHARED.map(PathBuf::from);
        for path in runtimes.chain(shared).chain(env::current_exe()) {
            visible.add(&path);
        }
        if let Some(software) = env::var_os("SOFTWARE").filter(|it| !it.is_empty()) {
            visible.add(Path::new(&software));
        }
        // Otherwise another version, from a later directory of the `PATH`, could run unnoticed.
        // An argument may name the server, as in `env A=1 etcd`, but it never exposes a path.
        let words = command.iter().map(Path::new);
        let names = words.clone().filter(|it| it.components().count() == 1);
        for program in words.take(1).chain(names).filter_map(locate) {
            visible.add_program(&program);
        }
        for path in read {
            ensure!(
                path.is_file() || path.is_dir(),
                "`--read {}` is neither a regular file nor a directory; correct or remove it",
                path.display()
            );
            visible.add(path);
        }
        Ok(visible)
    }

    /// Adds what a user's program may need beyond a server: the installations on the `PATH`, such as a
    /// version manager's, the user's own libraries, and the paths in its command.
    pub fn add_for_program(&mut self, command: &[OsString], workspace: Workspace) {
        let home = env::var_os("HOME").and_then(|home| Path::new(&home).canonicalize().ok());
        self.home = home.filter(|home| home.parent().is_some());
        if let Some(home) = self.home.clone() {
            self.add(&home.join(".local/lib"));
        }
        let mut paths = Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
        // A start script may run any program of the `PATH`, which may be a link to an installation.
        for dir in paths.iter().filter(|dir| !is_of_distribution(dir)) {
            for link in links_below(dir, 1) {
                self.add_runtime(&link);
            }
        }
        for argument in command {
            let argument = argument.to_string_lossy();
            let words = argument.split(|c: char| c.is_whitespace() || "=:,;'\"()*<".contains(c));
            paths.extend(words.filter(|word| word.contains('/')).map(PathBuf::from));
        }
        let entries = entries(&workspace.original);
        paths.extend(entries.filter(|entry| entry.is_symlink()));
        for path in paths {
            let path = workspace.original.join(path);
            let Some(parent) = path.parent().filter(|_| path.exists()) else {
                continue;
            };
            // A script imports the files beside it, and a `bin` has its libraries beside it.
            self.add_unless_general(&path);
            self.add_unless_general(parent);
            if path.ends_with("bin") || path.ends_with("shims") {
                self.add_linked_dirs(parent);
            }
            // The interpreter of a virtual environment is a link to another installation.
            if let Some(root) = parent
                .parent()
                .filter(|root| root.join("pyvenv.cfg").is_file())
            {
                self.add_below(root, BESIDE_BIN);
            }
            for python in [path.join("python3"), parent.join("python3")] {
                self.add_runtime(&python);
            }
        }
        for link in links_below(&workspace.original, LINK_DEPTH_IN_PROJECT) {
            if link.parent().is_some_and(|dir| dir.ends_with("bin")) {
                self.add_runtime(&link);
            }
        }
        // The scratch directory has these.
        self.paths
            .retain(|path| !path.starts_with(&workspace.original));
        self.workspace = Some(workspace);
    }

    /// Adds names that resolve to the addresses of nodes, each given as `NAME=ADDRESS`.
    pub fn add_hosts(&mut self, hosts: &[String]) {
        if hosts.is_empty() {
            return;
        }
        let path = Path::new("/etc/hosts");
        let mut text = String::new();
        for (name, address) in hosts.iter().filter_map(|host| host.split_once('=')) {
            text += &format!("{address} {name}\n");
        }
        self.hosts = Some(text + &std::fs::read_to_string(path).unwrap_or_default());
        self.paths.remove(path);
    }

    /// Adds an executable with its whole installation, through however many links it leads.
    fn add_runtime(&mut self, program: &Path) {
        let Some(canonical) = program.canonicalize().ok().filter(|it| it.is_file()) else {
            return;
        };
        if let Ok(target) = program.read_link() {
            self.add(&program.with_file_name("").join(target));
        }
        self.add_program(program);
        let bin = canonical.parent().filter(|dir| dir.ends_with("bin"));
        if let Some(prefix) = bin.and_then(Path::parent).filter(|it| !self.is_general(it)) {
            self.add_below(prefix, BESIDE_BIN_OF_RUNTIME);
            self.add_linked_dirs(prefix);
        }
    }

    /// Adds the directories to which an installation links, as a version manager does to its versions.
    fn add_linked_dirs(&mut self, installation: &Path) {
        if self.is_general(installation) {
            return;
        }
        for link in links_below(installation, LINK_DEPTH_IN_INSTALLATION) {
            if link.is_dir() {
                self.add_unless_general(&link);
            }
        }
    }

    fn add_unless_general(&mut self, path: &Path) {
        if !self.is_general(path) {
            self.add(path);
        }
    }

    /// Whether a path has much more than one program's files, belongs to the kernel, or is missing.
    fn is_general(&self, path: &Path) -> bool {
        let Ok(canonical) = path.canonicalize() else {
            return true;
        };
        canonical.components().count() <= 2
            || PREFIXES.iter().any(|prefix| canonical == Path::new(prefix))
            || self
                .home
                .as_ref()
                .is_some_and(|home| home.starts_with(&canonical))
            || ["/dev", "/proc", "/sys"]
                .iter()
                .any(|dir| path.starts_with(dir))
            || ["passwd", "group", "nsswitch.conf", "host.conf"]
                .iter()
                .any(|name| canonical == Path::new("/etc").join(name))
    }

    /// The canonical paths, without those that another one contains.
    pub fn outermost(&self) -> impl Iterator<Item = &PathBuf> {
        let is_covered = |path: &Path| path.ancestors().skip(1).any(|it| self.paths.contains(it));
        self.paths.iter().filter(move |path| !is_covered(path))
    }

    /// Adds a path if it exists.
    fn add(&mut self, path: &Path) {
        if let Ok(canonical) = path.canonicalize()
            && let Ok(path) = path::absolute(path)
        {
            if path != canonical {
                self.links
                    .insert(path.components().collect(), canonical.clone());
            }
            self.paths.insert(canonical);
        }
    }

    fn add_below(&mut self, dir: &Path, names: &str) {
        for name in names.split_whitespace() {
            self.add(&dir.join(name));
        }
    }

    fn add_program(&mut self, program: &Path) {
        self.add(program);
        if let Ok(program) = program.canonicalize()
            && let Some(bin) = program.parent().filter(|it| it.ends_with("bin"))
            && let Some(prefix) = bin.parent()
        {
            self.add(bin);
            self.add_below(prefix, BESIDE_BIN);
        }
    }
}

/// Whether the links in this directory stay within the directories that every program sees.
fn is_of_distribution(dir: &Path) -> bool {
    let mut dirs = ["/bin", "/sbin", "/usr/bin", "/usr/sbin"].into_iter();
    dirs.any(|other| dir == Path::new(other))
}

/// The symbolic links down to this depth below a directory.
fn links_below(dir: &Path, depth: usize) -> Vec<PathBuf> {
    let walk = walkdir::WalkDir::new(dir).min_depth(1).max_depth(depth);
    let entries = walk.into_iter().filter_entry(|entry| {
        !entry.file_type().is_dir() || !LIBRARY_DIRS.iter().any(|name| entry.file_name() == *name)
    });
    let links = entries.flatten().filter(walkdir::DirEntry::path_is_symlink);
    links.map(walkdir::DirEntry::into_path).collect()
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Looks a program up. It skips the shims of version managers, which need the home directory.
fn locate(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return program.is_file().then(|| program.to_owned());
    }
    let is_shim = |path: &PathBuf| path.parent().is_some_and(|dir| dir.ends_with("shims"));
    which::which_all(program).ok()?.find(|path| !is_shim(path))
}
