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
        for argument in command {
            let argument = argument.to_string_lossy();
            let words = argument.split(|c: char| c.is_whitespace() || "=:,;'\"()*".contains(c));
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
            // The interpreter of a virtual environment is a link to another installation.
            for python in [path.join("python3"), parent.join("python3")] {
                self.add_program(&python);
            }
        }
        // The scratch directory has these.
        self.paths
            .retain(|path| !path.starts_with(&workspace.original));
        self.workspace = Some(workspace);
    }

    /// Adds a path, unless it has much more than one program's files, or belongs to the kernel.
    fn add_unless_general(&mut self, path: &Path) {
        let Ok(canonical) = path.canonicalize() else {
            return;
        };
        let is_general = canonical.components().count() <= 2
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
                .any(|name| canonical == Path::new("/etc").join(name));
        if !is_general {
            self.add(path);
        }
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
