//! Lists the files of an image: the host's copies of the declared packages with their dependencies,
//! what a run needs of installed versions, and files that parameters name.
//! The host's configuration is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use records::inventory::files_below;
use serde::{Deserialize, Serialize};
use systems::software::IN_IMAGES;

use super::conffiles;
use super::error::{ExactError, error_at};
use super::host::output_of;
use super::needs::Needs;
use support::sharing::installation::{Selection, Summary};
use support::sharing::kind::{Kind, is_hidden, is_version_control};
use support::sharing::staging::Entry;

/// The path of this executable in the guest.
pub const EXECUTABLE: &str = "/usr/local/bin/schism";
/// The directory of BusyBox and its programs in the guest.
pub const TOOLS: &str = "/usr/lib/busybox";

/// What scripts may use without declaring it.
const BASE_PACKAGES: &str = "base-files bash coreutils dash findutils grep mawk sed util-linux";
const DOCUMENTATION: [&str; 5] = ["doc", "info", "lintian", "locale", "man"];
/// The size limit of a directory that a parameter names.
const PATH_BYTES_MAX: u64 = 1 << 30;

/// Describes an image to those who export it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    pub packages: BTreeSet<String>,
    pub installations: BTreeSet<String>,
    pub paths: BTreeSet<PathBuf>,
    /// The files among `paths` that contain a private key.
    pub private_keys: BTreeSet<PathBuf>,
    /// `None` for an image of schism 0.3.0, which has whole installations.
    pub files: Option<OwnFiles>,
}

/// The files of an image that no Debian package provides.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OwnFiles {
    /// By the key of the installation.
    pub installed: BTreeMap<String, Summary>,
    /// By the path that a parameter names.
    pub named: BTreeMap<PathBuf, BTreeMap<String, Kind>>,
}

#[derive(Debug, Default)]
pub struct Contents {
    /// The entries by their absolute paths in the guest.
    pub entries: BTreeMap<PathBuf, Entry>,
    pub manifest: Manifest,
}

impl Contents {
    pub fn list(needs: &Needs, busybox: &Path) -> Result<Contents, ExactError> {
        let mut contents = Contents::default();
        contents.add_packages(needs)?;
        // This path works even if the executable has been replaced.
        let own = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
        let mut programs = vec![own.clone()];
        contents.entries.insert(EXECUTABLE.into(), Entry::Copy(own));
        let files = contents.manifest.files.insert(OwnFiles::default());
        for (key, (dir, usage)) in &needs.installations {
            let selection = Selection::of(dir, usage).map_err(error_at(dir))?;
            for (name, entry) in selection.entries {
                let is_on_path = name.starts_with("bin")
                    || (name.starts_with("build") && name.extension().is_none());
                programs.extend(is_on_path.then(|| dir.join(&name)));
                contents
                    .entries
                    .insert(Path::new(IN_IMAGES).join(key).join(name), entry);
            }
            files.installed.insert(key.clone(), selection.summary);
            contents.manifest.installations.insert(key.clone());
        }
        for path in &needs.paths {
            programs.extend(contents.add_declared_path(path)?);
        }
        contents.add_libraries(&programs)?;
        contents.add_alternatives();
        for applet in output_of(busybox, ["--list"])?.lines() {
            contents
                .entries
                .insert(Path::new(TOOLS).join(applet), Entry::Link("busybox".into()));
        }
        contents.entries.insert(
            Path::new(TOOLS).join("busybox"),
            Entry::Copy(busybox.to_owned()),
        );
        contents.add_accounts(&needs.users);
        Ok(contents)
    }

    /// Adds a file or a link of the host, unless it is neither.
    fn add(&mut self, from: &Path, to: PathBuf) {
        if let Ok(target) = fs::read_link(from) {
            self.entries.insert(to, Entry::Link(target));
        } else if from.is_file() {
            self.entries.insert(to, Entry::Copy(from.to_owned()));
        }
    }

    /// Adds a file or a link under its own path. `/bin/sh` may be in `/usr/bin`.
    fn add_in_place(&mut self, path: &Path) {
        let dir = path.parent().and_then(|dir| dir.canonicalize().ok());
        if let Some((dir, name)) = dir.zip(path.file_name()) {
            self.add(&dir.join(name), dir.join(name));
        }
    }

    /// Adds a file, and a link to it if its path leads through links.
    fn add_resolved(&mut self, path: &Path) {
        if let Ok(real) = path.canonicalize() {
            let is_linked = |dir: &Path| matches!(self.entries.get(dir), Some(Entry::Link(_)));
            let at = if path.ancestors().skip(1).any(is_linked) {
                path.parent()
                    .and_then(|dir| dir.canonicalize().ok())
                    .map(|dir| dir.join(path.file_name().unwrap_or_default()))
            } else {
                Some(path.to_owned())
            };
            self.entries
                .extend(at.map(|at| (at, Entry::Link(real.clone()))));
            self.add_in_place(&real);
        }
    }

    fn add_packages(&mut self, needs: &Needs) -> Result<(), ExactError> {
        let table = output_of(
            "dpkg-query",
            [
                "-W",
                "-f",
                "${db:Status-Status}\t${binary:Package}\t${Provides}\t${Pre-Depends},${Depends}\n",
            ],
        )?;
        let declared = BASE_PACKAGES
            .split(' ')
            .map(str::to_owned)
            .chain(needs.packages.clone());
        let packages = with_dependencies(&table, declared.chain(owners_of(&needs.programs)?));
        let query = |options: &[&str]| {
            output_of(
                "dpkg-query",
                options
                    .iter()
                    .copied()
                    .chain(packages.iter().map(String::as_str)),
            )
        };
        for (path, from) in conffiles::as_packaged(&query(&["-W", "-f", conffiles::FORMAT])?)? {
            self.add(&from, path);
        }
        let listed = query(&["-L"])?;
        for path in listed
            .lines()
            .chain(["/bin", "/sbin", "/lib", "/lib64"])
            .map(Path::new)
        {
            let is_documentation = DOCUMENTATION
                .iter()
                .any(|it| path.starts_with(Path::new("/usr/share").join(it)));
            let may_be_edited =
                ["/etc", "/var"].iter().any(|it| path.starts_with(it)) && !path.is_symlink();
            if path.is_absolute() && !is_documentation && !may_be_edited {
                self.add_in_place(path);
                self.add_linked_library(path);
                // Installing a package generates these, and they save much time in the guest.
                if path.ends_with("libjvm.so") {
                    self.add_in_place(&path.with_file_name("classes.jsa"));
                }
                for compiled in fs::read_dir(path.join("__pycache__"))
                    .into_iter()
                    .flatten()
                    .flatten()
                {
                    self.add_compiled_module(&compiled.path(), &listed);
                }
            }
        }
        if packages.contains("dpkg") && needs.programs.contains("dpkg-query") {
            self.entries
                .insert("/var/lib/dpkg/status".into(), Entry::Text(query(&["-s"])?));
        }
        self.manifest.packages = packages;
        Ok(())
    }

    /// Adds the library beside a link such as `libstdc++.so.6`. If a newer library is copied into that
    /// directory, `ldconfig` points the link to it, although no package lists it.
    fn add_linked_library(&mut self, link: &Path) {
        let Ok(target) = fs::read_link(link) else {
            return;
        };
        if target.components().count() == 1 && target.to_string_lossy().contains(".so") {
            self.add_in_place(&link.with_file_name(target));
        }
    }

    /// Adds `DIR/__pycache__/NAME.TAG.pyc`, if a package lists `DIR/NAME.py`.
    fn add_compiled_module(&mut self, compiled: &Path, listed: &str) {
        let name = compiled.file_name().unwrap_or_default().to_string_lossy();
        let dir = compiled.ancestors().nth(2).unwrap_or(compiled).display();
        if listed.contains(&format!(
            "{dir}/{}.py\n",
            name.split('.').next().unwrap_or_default()
        )) {
            self.add_in_place(compiled);
        }
    }

    /// Whether the image has this host's copy of a file, and not the original of an edited one.
    fn has_copy_of(&self, file: &Path) -> bool {
        matches!(self.entries.get(file), Some(Entry::Copy(from)) if from == file)
    }

    /// Adds a file, or a directory without its hidden entries, and returns the executables.
    fn add_declared_path(&mut self, path: &Path) -> Result<Vec<PathBuf>, ExactError> {
        let real = path.canonicalize().map_err(error_at(path))?;
        let is_listed = self.has_copy_of(&real);
        self.add_resolved(path);
        if is_listed {
            return Ok(Vec::new());
        }
        let mut files = vec![real.clone()];
        if real.is_dir() {
            self.entries.remove(&real);
            let is_visible =
                |name: &PathBuf| !is_hidden(name) && !name.iter().any(is_version_control);
            let names = files_below(&real).map_err(error_at(path))?.into_iter();
            files = names
                .filter(is_visible)
                .map(|name| real.join(name))
                .filter(|file| !self.has_copy_of(file))
                .collect();
        }
        let mut bytes = 0;
        let mut programs = Vec::new();
        for file in files {
            let metadata = file.symlink_metadata().map_err(error_at(&file))?;
            bytes += metadata.len();
            if metadata.is_file() {
                let kind = Kind::of_file(&file);
                let named = &mut self.manifest.files.get_or_insert_default().named;
                named
                    .entry(path.to_owned())
                    .or_default()
                    .insert(file.display().to_string(), kind);
                self.manifest
                    .private_keys
                    .extend((kind == Kind::Key).then(|| file.clone()));
            }
            self.add_in_place(&file);
            programs.extend(
                (std::os::unix::fs::MetadataExt::mode(&metadata) & 0o100 != 0).then_some(file),
            );
        }
        if bytes > PATH_BYTES_MAX {
            return Err(ExactError::Refused(format!(
                "a system parameter names {}, which exceeds 1 GiB and would be copied into the image: name only what the system needs",
                path.display()
            )));
        }
        self.manifest.paths.insert(path.to_owned());
        Ok(programs)
    }

    /// Adds the host's shared libraries that these programs load.
    fn add_libraries(&mut self, programs: &[PathBuf]) -> Result<(), ExactError> {
        for word in output_of("ldd", programs)?
            .split_whitespace()
            .map(Path::new)
        {
            if ["/lib", "/lib64", "/usr/lib", "/usr/local/lib"]
                .iter()
                .any(|it| word.starts_with(it))
            {
                self.add_resolved(word);
            }
        }
        Ok(())
    }

    /// Adds links such as `/usr/bin/java`, which `update-alternatives` makes.
    fn add_alternatives(&mut self) {
        let dirs = ["/usr/bin", "/usr/sbin", "/usr/lib/x86_64-linux-gnu"].map(fs::read_dir);
        for path in dirs
            .into_iter()
            .flatten()
            .flatten()
            .flatten()
            .map(|it| it.path())
        {
            if fs::read_link(&path).is_ok_and(|to| to.starts_with("/etc/alternatives"))
                && path
                    .canonicalize()
                    .is_ok_and(|real| self.entries.contains_key(&real))
            {
                self.add_resolved(&path);
            }
        }
    }

    fn add_accounts(&mut self, users: &BTreeSet<String>) {
        let mut passwd = "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n".to_owned();
        let mut group = "root:x:0:\nnogroup:x:65534:\n".to_owned();
        for user in users {
            let fields = Vec::from_iter(user.split(':'));
            passwd += &format!("{user}\n");
            group += &format!("{}:x:{}:\n", fields[0], fields[3]);
        }
        for (name, text) in [
            ("passwd", passwd),
            ("group", group),
            ("hosts", "127.0.0.1 localhost\n".to_owned()),
        ] {
            self.entries
                .insert(Path::new("/etc").join(name), Entry::Text(text));
        }
    }
}

/// The packages that provide these programs.
fn owners_of(programs: &BTreeSet<String>) -> Result<Vec<String>, ExactError> {
    let paths = programs
        .iter()
        .flat_map(|name| ["/usr/bin", "/usr/sbin"].map(|dir| Path::new(dir).join(name)));
    let mut options = vec![PathBuf::from("-S")];
    for path in paths.filter(|path| path.is_file()) {
        let target = path.canonicalize().map_err(error_at(&path))?;
        let without_usr = Path::new("/").join(path.strip_prefix("/usr").unwrap_or(&path));
        options.extend([path, target, without_usr]);
    }
    let found = output_of("dpkg-query", options)?;
    let owners = found
        .lines()
        .filter_map(|line| Some(line.split_once(": /")?.0));
    let owners = owners.flat_map(|names| names.split(", "));
    // The interpreter is in python3-minimal, and its library in python3.
    let with_full = owners.flat_map(|name| [name, name.trim_end_matches("-minimal")]);
    Ok(with_full.map(str::to_owned).collect())
}

/// The installed packages among `wanted`, and those that they depend on. `table` has the status, name,
/// provided names and dependencies of each package.
fn with_dependencies(table: &str, wanted: impl Iterator<Item = String>) -> BTreeSet<String> {
    let bare = |text: &str| {
        text.trim()
            .split([' ', ':'])
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let mut providers = BTreeMap::new();
    for line in table.lines() {
        if let ["installed", name, provides, depends] = Vec::from_iter(line.split('\t'))[..] {
            for provided in provides.split(',').map(bare).filter(|it| !it.is_empty()) {
                providers.entry(provided).or_insert((name, depends));
            }
            if !name.contains(':') || name.ends_with(":amd64") {
                providers.insert(bare(name), (name, depends));
            }
        }
    }
    let mut found = BTreeSet::new();
    let mut pending = Vec::from_iter(wanted);
    while let Some(choices) = pending.pop() {
        let installed = choices.split('|').find_map(|it| providers.get(&bare(it)));
        if let Some((name, depends)) = installed
            && found.insert((*name).to_owned())
        {
            pending.extend(depends.split(',').map(str::to_owned));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_file_is_listed_unless_it_is_as_packaged() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        let mut contents = Contents::default();
        for (name, packaged) in [("kept", "kept"), ("edited", "original")] {
            fs::write(dir.join(name), "").unwrap();
            contents
                .entries
                .insert(dir.join(name), Entry::Copy(dir.join(packaged)));
            contents.add_declared_path(&dir.join(name)).unwrap();
        }
        let named = contents.manifest.files.unwrap().named;
        assert_eq!(Vec::from_iter(named.into_keys()), [dir.join("edited")]);
    }

    #[test]
    fn a_link_brings_the_library_beside_it_but_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        fs::create_dir(dir.join("etc")).unwrap();
        let mut contents = Contents::default();
        for (link, target) in [("a.so.6", "a.so.6.36"), ("b.so", "etc/b.so"), ("c", "key")] {
            fs::write(dir.join(target), "").unwrap();
            std::os::unix::fs::symlink(target, dir.join(link)).unwrap();
            contents.add_linked_library(&dir.join(link));
        }
        let added = Vec::from_iter(contents.entries.into_keys());
        assert_eq!(added, [dir.join("a.so.6.36")]);
    }

    #[test]
    fn dependencies_follow_alternatives_and_virtual_packages() {
        let table = "installed\tdb\t\tlibc (>= 2),gone | runtime:any\n\
                     installed\tlibc:amd64\t\t,\n\
                     installed\tlibc:i386\t\t,\n\
                     config-files\tgone\t\t,\n\
                     installed\tjre\truntime (= 17)\t,db\n\
                     installed\tother\t\t,db\n";
        let found = with_dependencies(table, ["db", "absent"].map(str::to_owned).into_iter());
        assert_eq!(Vec::from_iter(found), ["db", "jre", "libc:amd64"]);
    }
}
