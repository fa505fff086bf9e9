//! Applies the selected patches to the sources of an installation, before its `build`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use report::inventory::files_below;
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

/// The file that a diff changes or creates. It is never behind a link that leaves the installation.
fn find_file(dir: &Path, diff: &FileDiff<'_>) -> Result<PathBuf, PatchError> {
    let is_inside = |path: &Path| {
        let real = path.canonicalize().ok().zip(dir.canonicalize().ok());
        real.is_some_and(|(path, dir)| path.starts_with(dir))
    };
    let mut candidates = ROOTS.iter().map(|root| dir.join(root).join(&diff.path));

    match diff.creates {
        true => candidates
            .find(|it| it.symlink_metadata().is_err() && it.parent().is_some_and(is_inside))
            .ok_or_else(|| PatchError::CannotCreate(diff.path.clone())),
        false => candidates
            .find(|it| it.is_file() && is_inside(it))
            .ok_or_else(|| PatchError::NoFile(diff.path.clone())),
    }
}

fn change_files(dir: &Path, diffs: &[NamedDiff<'_>]) -> Result<(), InstallError> {
    #[derive(Default)]
    struct Change<'p> {
        original: String,
        edits: Vec<Edit<'p>>,
        deletes: bool,
    }
    let mut changes: BTreeMap<PathBuf, Change<'_>> = BTreeMap::new();
    for (name, diff) in diffs {
        let path = find_file(dir, diff).map_err(error_in(name))?;
        let change = changes.entry(path.clone()).or_default();
        if !diff.creates {
            change.original = fs::read_to_string(&path).map_err(io_error_at(&path))?;
        }
        change.edits.extend(
            diff.locate(name, &change.original)
                .map_err(error_in(name))?,
        );
        change.deletes |= diff.deletes;
    }
    for (path, change) in changes {
        let text = diff::apply(&change.original, change.edits).map_err(|[one, other]| {
            error_in(one)(PatchError::Conflict {
                other: other.to_owned(),
                file: path.strip_prefix(dir).unwrap_or(&path).to_owned(),
            })
        })?;
        let changed = match change.deletes && text.is_empty() {
            true => fs::remove_file(&path),
            false => fs::write(&path, text),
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
        let (dir, outside) = (root.path().join("installed"), root.path().join("own.py"));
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
}
