//! Selects the files of an installation that a run needs: its packages, its programs, and what the
//! system's commands name. The rest, such as the sources that a build cloned, stays on this host.
//! Nothing has to be recorded during the installation, so those of earlier releases are covered too.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

use records::inventory::files_below;
use regex::Regex;
use report::plural;
use serde::{Deserialize, Serialize};
use systems::System;
use systems::software::{DIGESTS, IN_IMAGES};

use super::consent::Request;
use super::kind::{Kind, has_extension, head_of, is_hidden, is_version_control};
use super::staging::Entry;

/// The directories that `schism install` fills from registries.
const PACKAGES: &str = "conda debian jars node_modules python";
/// The directories into which a build installs its results.
const INSTALLED: &str = "bin lib lib64 libexec sbin share";
const BUILD: &str = "build";
/// It has the addresses of the user's mirrors.
const CONDA_RECORDS: &str = "conda/conda-meta";
const COMPILED_LANGUAGES: &str = "c cc cpp cs cxx erl go h hpp hs java kt ml rs scala swift zig";
const JAVASCRIPT: &str = "js cjs mjs";

/// What a system says about the files that it uses during a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Usage {
    /// Its commands and parameters, and those of its files that they name.
    pub text: String,
    own_files: BTreeSet<PathBuf>,
}

impl Usage {
    pub fn of(system: &System) -> Usage {
        let mut text = texts_for_nodes(system).join("\n");
        let mut unread = Vec::from_iter(system.folder().files());
        let own_files = unread.iter().map(|it| it.0.to_owned()).collect();
        unread.retain(|it| !has_extension(it.0, "toml md"));
        while let Some(at) = unread.iter().position(|it| mentions(&text, it.0)) {
            text += "\n";
            text += str::from_utf8(unread.swap_remove(at).1).unwrap_or_default();
        }
        Usage { text, own_files }
    }
}

/// The strings of a definition, without the commands that run on the host.
pub fn texts_for_nodes(system: &System) -> Vec<String> {
    let mut definition: toml::Table = system.definition_text().1.parse().unwrap_or_default();
    definition.retain(|key, _| !["software", "secrets", "environment"].contains(&key));
    strings_in(definition.into())
}

/// The strings of a value, at any depth.
pub fn strings_in(value: toml::Value) -> Vec<String> {
    match value {
        toml::Value::String(text) => vec![text],
        toml::Value::Array(all) => all.into_iter().flat_map(strings_in).collect(),
        toml::Value::Table(all) => all.into_iter().flat_map(|it| strings_in(it.1)).collect(),
        _ => Vec::new(),
    }
}

/// Whether the name of a file is a word of a text.
pub fn mentions(text: &str, file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_in_word = |c: char| c.is_alphanumeric() || "._-".contains(c);
    text.match_indices(&*name).any(|(at, _)| {
        !text[..at].ends_with(is_in_word) && !text[at + name.len()..].starts_with(is_in_word)
    })
}

/// Describes a selection to the user. It has no name of a file that was left out.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// The number of files in each directory of packages.
    packages: BTreeMap<String, u64>,
    files: BTreeMap<String, Kind>,
    left_out: u64,
}

impl Summary {
    pub fn describe(&self, key: &str) -> String {
        let mut text = format!(
            "  {IN_IMAGES}/{key}, without {} of the installation\n",
            plural(self.left_out, "other file")
        );
        for (dir, count) in &self.packages {
            text += &format!("    {dir}/: {}\n", plural(*count, "file"));
        }
        text.extend(self.files.keys().map(|name| format!("    {name}\n")));
        text
    }

    pub fn requests(&self, key: &str) -> impl Iterator<Item = Request> {
        let secret = self.files.iter().filter(|it| it.1.may_be_secret());
        secret.map(move |(name, kind)| {
            Request::new(format!("{IN_IMAGES}/{key}/{name}"), kind.description())
        })
    }
}

#[derive(Debug, Default)]
pub struct Selection {
    /// The entries by their paths in the installation.
    pub entries: BTreeMap<PathBuf, Entry>,
    pub summary: Summary,
}

impl Selection {
    pub fn of(dir: &Path, usage: &Usage) -> io::Result<Selection> {
        let dir = &dir.canonicalize()?;
        let mut files = files_below(dir)?;
        let total = files.len();
        let checkouts = files.iter().filter_map(|file| {
            let depth = file.iter().position(is_version_control)?;
            Some(PathBuf::from_iter(file.iter().take(depth)))
        });
        let checkouts = checkouts.collect();
        files.retain(|it| !it.iter().any(is_version_control) && !it.starts_with(CONDA_RECORDS));
        let mut selector = Selector {
            dir,
            files: &files,
            checkouts,
            followed: BTreeSet::new(),
            selection: Selection::default(),
        };
        for file in &files {
            if selector.is_installed(file) || selector.is_on_class_path(file, usage) {
                selector.add_unless_secret(file);
            }
        }
        selector.follow_text(&usage.text);
        let mut selection = selector.selection;
        selection.summary.left_out = total.saturating_sub(selection.entries.len()) as u64;
        Ok(selection)
    }
}

fn is_in(file: &Path, dirs: &str) -> bool {
    dirs.split(' ').any(|dir| file.starts_with(dir))
}

fn is_packaged_module(file: &Path) -> bool {
    is_in(file, PACKAGES) && (has_extension(file, "py pyc") || has_extension(file, JAVASCRIPT))
}

/// All paths but `dir` are relative to the installation.
struct Selector<'a> {
    dir: &'a Path,
    /// The sorted files and links, without those of version control.
    files: &'a [PathBuf],
    checkouts: BTreeSet<PathBuf>,
    /// The named paths that have been handled, each with the text that named it.
    followed: BTreeSet<(PathBuf, String)>,
    selection: Selection,
}

impl<'a> Selector<'a> {
    /// The files at or below a path.
    fn below(&self, path: &Path) -> &'a [PathBuf] {
        let rest = &self.files[self.files.partition_point(|it| it.as_path() < path)..];
        &rest[..rest.partition_point(|it| it.starts_with(path))]
    }

    fn checkout_of<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        path.ancestors().find(|it| self.checkouts.contains(*it))
    }

    /// Whether a path is in the build directory or in a working copy, or is a compiler's input.
    fn is_source(&self, path: &Path) -> bool {
        path.starts_with(BUILD)
            || self.checkout_of(path).is_some()
            || (has_extension(path, COMPILED_LANGUAGES) && !is_in(path, PACKAGES))
    }

    /// Whether a run may use a file although nothing names it.
    fn is_installed(&self, file: &Path) -> bool {
        if self.is_source(file) && file != Path::new(DIGESTS) {
            let is_on_path =
                file.iter().count() == 2 && (file.starts_with(BUILD) || file.starts_with("bin"));
            return is_packaged_module(file)
                || (is_on_path && Kind::of_file(&self.dir.join(file)) == Kind::Compiled);
        }
        file == Path::new(DIGESTS) || is_in(file, PACKAGES) || is_in(file, INSTALLED)
    }

    /// Whether a JVM would find this class, or this resource of the system, in the build directory.
    fn is_on_class_path(&self, file: &Path, usage: &Usage) -> bool {
        let Ok(name) = file.strip_prefix(BUILD) else {
            return false;
        };
        if has_extension(name, "class") {
            // A class contains its own name, with its package.
            let content = fs::read(self.dir.join(file)).unwrap_or_default();
            return String::from_utf8_lossy(&content)
                .contains(&*name.with_extension("").to_string_lossy());
        }
        (name.starts_with("META-INF")
            || has_extension(name, "properties xml") && name.iter().count() == 1)
            && usage.own_files.contains(name)
            && mentions(&usage.text, "java".as_ref())
    }

    /// Adds the paths below `$SOFTWARE` that a script names, and the programs that it finds on the `PATH`.
    fn follow_text(&mut self, text: &str) {
        static NAMED: LazyLock<Regex> = LazyLock::new(|| {
            let start = r#"(?:\bSOFTWARE[\])}"']*(?: \+ ["'])?|\$0"?\)"?/\.\.)"#;
            Regex::new(&format!(r"{start}/((?:{WILDCARD}|[\w./+@-])+)")).expect("a valid pattern")
        });
        static VARIABLE: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(WILDCARD).expect("a valid pattern"));
        const WILDCARD: &str = r"\{\{[^}]*\}\}|\$\{\w+\}|\$\w+|\[[^\]]*\]|[*?]";
        for found in NAMED.captures_iter(text) {
            let name = found[1].trim_end_matches(['/', '.']);
            let parts = Vec::from_iter(VARIABLE.split(name).map(regex::escape));
            if parts.len() == 1 {
                self.follow_path(name.as_ref(), text);
            } else if let Ok(pattern) = Regex::new(&format!("^{}$", parts.join("[^/]*"))) {
                // `build/*` says no more than `build` about the files that are needed.
                let is_vague = parts.concat().ends_with('/') || parts.concat().is_empty();
                let depth = name.split('/').count();
                let paths = self
                    .files
                    .iter()
                    .map(|it| PathBuf::from_iter(it.iter().take(depth)));
                for path in BTreeSet::from_iter(paths) {
                    if pattern.is_match(&path.to_string_lossy()) {
                        self.follow_path(path.parent().filter(|_| is_vague).unwrap_or(&path), text);
                    }
                }
            }
        }
        for file in self.below(BUILD.as_ref()) {
            let is_executable = || {
                let mode = self.dir.join(file).metadata().map(|it| it.mode());
                mode.is_ok_and(|mode| mode & 0o100 != 0) && self.dir.join(file).is_file()
            };
            if file.iter().count() == 2 && mentions(text, file) && is_executable() {
                self.follow_path(file, "");
            }
        }
    }

    /// Adds a file or directory that `text`, or a link, names.
    fn follow_path(&mut self, named: &Path, text: &str) {
        let Some(path) = self.resolve(named) else {
            return;
        };
        if !self.followed.insert((named.to_owned(), text.to_owned())) {
            return;
        }
        for link in named.ancestors() {
            if self.below(link).first().is_some_and(|it| it == link)
                && self.dir.join(link).is_symlink()
            {
                self.add_unless_secret(link);
            }
        }
        for file in self.below(&path) {
            if *file == path {
                self.add(file, self.kind_of(file));
                self.add_modules_of(file);
            } else if self.is_source(file) {
                let is_direct = file.parent() == Some(&path);
                if is_direct && mentions(text, file) && self.dir.join(file).is_file() {
                    self.follow_path(file, "");
                } else if (is_direct || has_extension(file, "class") && path != Path::new(BUILD))
                    && Kind::of_file(&self.dir.join(file)) == Kind::Compiled
                {
                    self.add_unless_secret(file);
                }
            } else if !is_in(file, PACKAGES) && !is_hidden(file) {
                self.add(file, self.kind_of(file));
            }
        }
    }

    /// Adds what a program may load from its own directory and below.
    fn add_modules_of(&mut self, program: &Path) {
        if (is_in(program, PACKAGES) || is_in(program, INSTALLED)) && !self.is_source(program) {
            return;
        }
        let is_compiled = self.kind_of(program) == Kind::Compiled;
        for file in self.below(program.parent().unwrap_or(program)) {
            let is_library =
                || has_extension(file, "so node jar") || file.to_string_lossy().contains(".so.");
            let is_module = if has_extension(program, JAVASCRIPT) {
                has_extension(file, JAVASCRIPT)
                    || file.ends_with("package.json")
                    || file.iter().any(|it| it == "node_modules")
            } else if has_extension(program, "py") {
                has_extension(file, "py so")
            } else {
                is_compiled && is_library() && Kind::of_file(&self.dir.join(file)) == Kind::Compiled
            };
            let is_beside = file.starts_with(BUILD) == program.starts_with(BUILD);
            if is_module && is_beside && self.checkout_of(file) == self.checkout_of(program) {
                self.add_unless_secret(file);
            }
        }
    }

    /// The path without links, if that exists below the installation.
    fn resolve(&self, path: &Path) -> Option<PathBuf> {
        let real = self
            .dir
            .join(path)
            .canonicalize()
            .ok()
            .filter(|it| it != self.dir)?;
        Some(real.strip_prefix(self.dir).ok()?.to_owned())
    }

    fn kind_of(&self, file: &Path) -> Kind {
        let path = self.dir.join(file);
        // The code of packages has keys in its examples.
        if is_packaged_module(file) || path.is_symlink() {
            return Kind::Data;
        }
        match Kind::of_file(&path) {
            Kind::Data if is_hidden(file) => Kind::Hidden,
            kind => kind,
        }
    }

    fn add_unless_secret(&mut self, file: &Path) {
        let kind = self.kind_of(file);
        if !kind.may_be_secret() {
            self.add(file, kind);
        }
    }

    fn add(&mut self, file: &Path, kind: Kind) {
        let path = self.dir.join(file);
        let target = path.is_symlink().then(|| self.resolve(file)).flatten();
        let entry = match (&target, fs::read_link(&path)) {
            // The installation has another path in an image.
            (Some(target), _) => {
                Entry::Link(PathBuf::from_iter(file.iter().skip(1).map(|_| "..")).join(target))
            }
            (None, Ok(outside)) => Entry::Link(outside),
            (None, Err(_)) if path.is_file() => Entry::Copy(path.clone()),
            (None, Err(_)) => return,
        };
        let Selection { entries, summary } = &mut self.selection;
        if entries.insert(file.to_owned(), entry).is_some() {
            return;
        }
        let is_packaged = is_in(target.as_deref().unwrap_or(file), PACKAGES);
        if is_packaged && !kind.may_be_secret() {
            let dir = file.iter().next().unwrap_or_default().display().to_string();
            *summary.packages.entry(dir).or_default() += 1;
        } else {
            summary.files.insert(file.display().to_string(), kind);
        }
        match target {
            Some(target) if !is_packaged || self.is_source(&target) => {
                self.follow_path(&target, "")
            }
            None if !is_packaged && kind == Kind::Script => {
                self.follow_text(&String::from_utf8_lossy(&head_of(&path)));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::sharing::kind::tests::{ELF, PEM};

    /// Checks that the files marked with `+` are selected, and those marked with `?` with consent.
    #[track_caller]
    fn assert_selects(command: &str, files: &[(&str, &str)]) -> Selection {
        let dir = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = dir.path().join(&name[1..]);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if let Some(target) = content.strip_prefix("-> ") {
                symlink(dir.path().join(target), path).unwrap();
            } else {
                fs::write(&path, content).unwrap();
                fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
            }
        }
        let usage = Usage {
            text: command.to_owned(),
            ..Usage::default()
        };
        let selection = Selection::of(dir.path(), &usage).unwrap();
        for (name, _) in files {
            let is_selected = selection.entries.contains_key(Path::new(&name[1..]));
            let asks = selection
                .summary
                .requests("k")
                .any(|it| it.path.ends_with(&name[1..]));
            assert_eq!(
                (is_selected, asks),
                (!name.starts_with('-'), name.starts_with('?')),
                "{name}"
            );
        }
        selection
    }

    #[test]
    fn packages_and_programs_are_selected_without_their_sources() {
        assert_selects(
            "db-version; git -C $SOFTWARE/build/source describe; java -cp $SOFTWARE/build/*",
            &[
                ("+digests", ""),
                ("+bin/server", ELF),
                ("-bin/.netrc", ""),
                ("-bin/deploy.key", PEM),
                ("+python/a/b.py", PEM),
                ("+python/.libs/c.so", ELF),
                ("-conda/conda-meta/history", ""),
                ("+build/client", ELF),
                ("+build/db-version", "#!"),
                ("-build/deploy.sh", "#!"),
                ("-build/client.go", ""),
                ("+build/a/B.class", "a/B"),
                ("-build/target/a/B.class", "a/B"),
                ("-build/source/.git/config", ""),
                ("-build/source/server.c", ""),
                ("-build/source/tests/tool", ELF),
                ("-lib/copy/.hg/store", ""),
                ("-lib/copy/notes", ""),
                ("-share/bare.git/HEAD", ""),
                ("-src/notes", ""),
                ("-share/server.c", ""),
            ],
        );
    }

    #[test]
    fn what_commands_name_is_selected_with_its_modules() {
        let command = r#"node "$SOFTWARE/build/client.mjs" "$SOFTWARE"/build/a-{{ version }}.conf ${SOFTWARE}/tls
            cat $SOFTWARE/build/source/.git/HEAD $SOFTWARE/../x $SOFTWARE/; cd $SOFTWARE/build/app && python3 main.py"#;
        assert_selects(
            command,
            &[
                ("+build/client.mjs", ""),
                ("+build/lib/schism.js", ""),
                ("+build/a-1.conf", ""),
                ("-build/b-1.conf", ""),
                ("-build/source/.git/HEAD", ""),
                ("-build/source/other.js", ""),
                ("+build/app/main.py", ""),
                ("+build/app/raft/log.py", ""),
                ("-build/app/notes.md", ""),
                ("+tls/ca.pem", ""),
                ("?tls/key.pem", PEM),
                ("-other/file", ""),
            ],
        );
    }

    #[test]
    fn links_and_wrappers_bring_only_their_targets() {
        let selection = assert_selects(
            "",
            &[
                ("+bin/server", "-> build/source/server"),
                ("+bin/all", "-> build/source"),
                ("+bin/loop", "-> bin"),
                (
                    "+bin/ctl",
                    "#!/bin/sh\nexec $SOFTWARE/build/source/tools/ctl",
                ),
                ("+build/source/server", ELF),
                ("+build/source/lib/libraft.so.1", ELF),
                ("+build/source/tools/ctl", ELF),
                ("-build/source/server.c", ""),
            ],
        );
        let link = &selection.entries[Path::new("bin/server")];
        assert!(matches!(link, Entry::Link(to) if to == Path::new("../build/source/server")));
    }
}
