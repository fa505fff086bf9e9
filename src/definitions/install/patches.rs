//! Applies the selected patches to the sources of an installation, before its `build`.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use records::inventory::files_below;
use systems::software::Source;
use systems::software::patches::Patch;

use super::diff::{self, Edit, FileDiff};
use super::error::{InstallError, PatchError, io_error_at};
use super::registries::run_go;
use super::tools::Workspace;

/// The directory of the copies of patched Go modules.
const GO_MODULES: &str = "modules";
/// The directories of an installation in which a patch's paths are looked up.
const ROOTS: [&str; 4] = ["python", "node_modules", GO_MODULES, "build"];

/// The changes to one file, with the name of their patch.
type NamedDiff<'p> = (&'p str, FileDiff<'p>);

fn error_in(name: &str) -> impl Fn(PatchError) -> InstallError {
    move |why| InstallError::Patch {
        name: name.to_owned(),
        why,
    }
}

pub(super) fn parse(patches: &[Patch]) -> Result<Vec<NamedDiff<'_>>, InstallError> {
    let mut diffs = Vec::new();
    for Patch { name, text } in patches {
        let files = diff::parse(text).map_err(error_in(name))?;
        diffs.extend(files.into_iter().map(|file| (name.as_str(), file)));
    }
    Ok(diffs)
}

pub(super) fn apply(
    workspace: &Workspace,
    source: &Source,
    diffs: &[NamedDiff<'_>],
) -> Result<(), InstallError> {
    if !source.go.is_empty() && !diffs.is_empty() {
        replace_go_modules(workspace, diffs)?;
    }
    change_files(&workspace.dir, diffs)
}

/// The selected patches in one file, for a `build` that applies them itself.
pub(super) struct PatchFile {
    pub path: PathBuf,
    /// Whether the file system records that a file has been read.
    records_reads: bool,
}

impl PatchFile {
    pub fn write(dir: &Path, selected: &[Patch]) -> Result<PatchFile, InstallError> {
        let path = dir.join("selected.patch");
        let text = String::from_iter(selected.iter().map(|it| it.text.as_str()));
        fs::write(&path, text).map_err(io_error_at(&path))?;
        let mark_unread =
            || fs::File::open(&path)?.set_times(fs::FileTimes::new().set_accessed(UNIX_EPOCH));
        let records_reads = mark_unread().is_ok()
            && fs::read(&path).is_ok()
            && !is_unread(&path)
            && mark_unread().is_ok();
        Ok(PatchFile {
            path,
            records_reads,
        })
    }

    /// Fails if `build` has ignored the patches, because a control would then test unfixed code.
    pub fn check_read(&self, selected: &[Patch]) -> Result<(), InstallError> {
        match selected.first() {
            Some(patch) if self.records_reads && is_unread(&self.path) => {
                Err(error_in(&patch.name)(PatchError::Unread))
            }
            _ => Ok(()),
        }
    }
}

fn is_unread(path: &Path) -> bool {
    path.metadata()
        .and_then(|it| it.accessed())
        .is_ok_and(|it| it == UNIX_EPOCH)
}

/// Makes the client use a copy of each module that is to be patched. The others stay in Go's module
/// cache, so their compiled packages are reused.
fn replace_go_modules(workspace: &Workspace, diffs: &[NamedDiff<'_>]) -> Result<(), InstallError> {
    let format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}";
    let listed = run_go(
        workspace,
        "Go: finding the modules to patch",
        &["list", "-deps", "-f", format, "./..."],
        &[],
    )?;
    let module_of = |(_, diff): &NamedDiff<'_>| {
        let modules = listed.lines().filter_map(|line| line.split_once(' '));
        modules
            .filter(|it| diff.path.starts_with(it.0))
            .max_by_key(|it| it.0.len())
    };
    for (module, cached) in BTreeSet::from_iter(diffs.iter().filter_map(module_of)) {
        let copy = workspace.dir.join(GO_MODULES).join(module);
        let make_copy = || {
            // An old module has no such file, and a replacement needs one.
            write_file(
                &copy.join("go.mod"),
                format!("module {module}\n").as_bytes(),
            )?;
            let mut names = files_below(Path::new(cached))?.into_iter();
            // `fs::copy` would keep the files read-only.
            names.try_for_each(|name| {
                write_file(&copy.join(&name), &fs::read(Path::new(cached).join(&name))?)
            })
        };
        make_copy().map_err(io_error_at(&copy))?;
        let replace = format!("-replace={module}=../{GO_MODULES}/{module}");
        run_go(
            workspace,
            &format!("Go: patching a copy of {module}"),
            &["mod", "edit", &replace],
            &[],
        )?;
    }
    Ok(())
}

fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, content)
}

/// The root of the file that a diff changes or creates, which is never behind a link that leaves the
/// installation. A new file with several possible roots goes where its patch changes other files.
fn find_root(
    dir: &Path,
    diff: &FileDiff<'_>,
    is_changed: impl Fn(&str) -> bool,
) -> Result<&'static str, PatchError> {
    let is_inside = |path: &Path| {
        let real = path.canonicalize().ok().zip(dir.canonicalize().ok());
        real.is_some_and(|(path, dir)| path.starts_with(dir))
    };
    let below = |root: &str| dir.join(root).join(&diff.path);
    if !diff.creates {
        let root = ROOTS
            .into_iter()
            .find(|it| below(it).is_file() && is_inside(&below(it)));
        return root.ok_or_else(|| PatchError::NoFile(diff.path.clone()));
    }
    let mut roots = Vec::from(ROOTS);
    roots.retain(|it| below(it).parent().is_some_and(is_inside));
    if roots.iter().any(|it| is_changed(it)) {
        roots.retain(|it| is_changed(it));
    }
    match roots[..] {
        [root] if below(root).symlink_metadata().is_err() => Ok(root),
        [] | [_] => Err(PatchError::CannotCreate(diff.path.clone())),
        _ => Err(PatchError::Ambiguous(diff.path.clone())),
    }
}

fn change_files(dir: &Path, diffs: &[NamedDiff<'_>]) -> Result<(), InstallError> {
    #[derive(Default)]
    struct Change<'p> {
        original: String,
        edits: Vec<Edit<'p>>,
        deleted_by: Option<&'p str>,
        mode: Option<u32>,
    }
    let changed_roots = BTreeSet::from_iter(
        diffs
            .iter()
            .filter_map(|(name, diff)| Some((*name, find_root(dir, diff, |_| false).ok()?))),
    );
    let mut changes: BTreeMap<PathBuf, Change<'_>> = BTreeMap::new();
    for (name, diff) in diffs {
        let root = find_root(dir, diff, |root| changed_roots.contains(&(*name, root)));
        let path = dir.join(root.map_err(error_in(name))?).join(&diff.path);
        let change = changes.entry(path.clone()).or_default();
        if !diff.creates {
            change.original = fs::read_to_string(&path).map_err(io_error_at(&path))?;
        }
        change.edits.extend(
            diff.locate(name, &change.original)
                .map_err(error_in(name))?,
        );
        change.deleted_by = change.deleted_by.or(diff.deletes.then_some(*name));
        change.mode = change.mode.or(diff.mode);
    }
    for (path, change) in changes {
        let file = || path.strip_prefix(dir).unwrap_or(&path).to_owned();
        let text = diff::apply(&change.original, change.edits).map_err(|[one, other]| {
            error_in(one)(PatchError::Conflict {
                other: other.to_owned(),
                file: file(),
            })
        })?;
        let set_mode = |mode| fs::set_permissions(&path, fs::Permissions::from_mode(mode));
        let changed = match change.deleted_by {
            Some(_) if text.is_empty() => fs::remove_file(&path),
            Some(name) => return Err(error_in(name)(PatchError::NotEmptied(file()))),
            None => fs::write(&path, text).and_then(|()| change.mode.map_or(Ok(()), set_mode)),
        };
        changed
            .and_then(|()| remove_bytecode(&path))
            .map_err(io_error_at(&path))?;
    }
    Ok(())
}

/// Python would use the bytecode of a file that kept its size and changed within the same second.
fn remove_bytecode(source: &Path) -> io::Result<()> {
    let prefix = format!("{}.", source.file_stem().unwrap_or_default().display());
    let cached = fs::read_dir(source.with_file_name("__pycache__"));
    (cached.into_iter().flatten().flatten())
        .filter(|it| it.file_name().to_string_lossy().starts_with(&prefix))
        .try_for_each(|it| fs::remove_file(it.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_the_installation_are_patched_and_their_bytecode_is_dropped() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("installed");
        let outside = root.path().join("own.py");
        let [source, bytecode, link] = ["lock.py", "__pycache__/lock.cpython-311.pyc", "link.py"]
            .map(|it| dir.join("python/lib").join(it));
        for path in [&source, &bytecode, &outside] {
            write_file(path, b"old\n").unwrap();
        }
        std::os::unix::fs::symlink(&outside, link).unwrap();
        let patch = |file: &str| {
            let text = format!("--- a/{file}\n+++ b/{file}\n@@ -1 +1 @@\n-old\n+new\n");
            change_files(
                &dir,
                &parse(&[Patch {
                    name: "fix".to_owned(),
                    text,
                }])?,
            )
        };
        patch("lib/lock.py").unwrap();
        assert_eq!(fs::read_to_string(source).unwrap(), "new\n");
        assert!(!bytecode.exists());
        for file in ["lib/link.py", "lock.py"] {
            let error = patch(file).unwrap_err().to_string();
            assert!(
                error.contains("fix.patch") && error.contains("no package has"),
                "{error}"
            );
        }
    }

    #[test]
    fn the_patches_of_the_built_in_systems_are_well_formed() {
        for system in systems::SYSTEMS.iter() {
            if let Ok(params) = system.params([("patch".to_owned(), "all".into())]) {
                let patches = system.installation(&params).unwrap().unwrap().patches;
                assert!(
                    parse(&patches).unwrap().len() >= patches.len(),
                    "{}",
                    system.name()
                );
            }
        }
    }

    fn fix(text: &str) -> [Patch; 1] {
        [Patch {
            name: "fix".to_owned(),
            text: text.to_owned(),
        }]
    }

    #[test]
    fn changes_without_a_hunk_are_applied_beside_the_other_files_of_their_patch() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        for (name, text) in [
            ("python/lock.py", "a"),
            ("build/tool", "a"),
            ("build/empty", ""),
        ] {
            write_file(&path(name), text.as_bytes()).unwrap();
        }
        let git = |name, header| format!("diff --git a/{name} b/{name}\n{header}\n");
        let patch = |text: &str| change_files(dir.path(), &parse(&fix(text))?);
        let create = git("new file", "new file mode 100644");
        for (text, expected) in [
            (&create, "could belong"),
            (&git("tool", "deleted file mode 100644"), "has more lines"),
        ] {
            assert!(patch(text).unwrap_err().to_string().contains(expected));
        }
        patch(
            &[
                create,
                git("tool", "old mode 100644\nnew mode 100755"),
                git("empty", "deleted file mode 100644"),
            ]
            .concat(),
        )
        .unwrap();
        assert!(path("build/new file").exists() && !path("build/empty").exists());
        assert_eq!(
            path("build/tool").metadata().unwrap().permissions().mode() & 0o777,
            0o755
        );
    }

    #[test]
    fn a_build_must_read_the_patches_that_it_is_given() {
        let dir = tempfile::tempdir().unwrap();
        let selected = fix("a diff");
        let file = PatchFile::write(dir.path(), &selected).unwrap();
        assert_eq!(file.check_read(&selected).is_err(), file.records_reads);
        fs::read(&file.path).unwrap();
        file.check_read(&selected).unwrap();
    }
}
