//! Writes changes to settings as a real diff, with context, and so with the user's secrets.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::edit::{self, EditedFile};
use super::sources::PATCH_HEADER;
use super::{Change, Configuration};

/// What the user must know about a patch that was written.
pub struct WrittenPatch {
    /// The directory in which it applies, unless that is the current one.
    pub dir: Option<PathBuf>,
    /// Whether it changes no line.
    pub is_empty: bool,
    /// The changes that it lacks, because they could not be made in the text.
    pub remarks: Vec<String>,
}

/// Refuses a path at which a patch cannot be written, or would replace another file.
pub fn check_destination(path: &Path) -> anyhow::Result<()> {
    if let Ok(metadata) = path.symlink_metadata() {
        let is_patch = metadata.is_file()
            && fs::read(path).is_ok_and(|bytes| bytes.starts_with(PATCH_HEADER.as_bytes()));
        ensure!(
            is_patch,
            "{} exists, and is no patch that schism wrote: name another file",
            path.display()
        );
    }
    new_file_beside(path)
        .with_context(|| format!("cannot write {}", path.display()))
        .map(drop)
}

/// A temporary file has the mode 600.
fn new_file_beside(path: &Path) -> io::Result<tempfile::NamedTempFile> {
    let dir = path.parent().filter(|dir| *dir != Path::new(""));
    tempfile::NamedTempFile::new_in(dir.unwrap_or(Path::new(".")))
}

impl Configuration {
    /// Writes the patch to `path`. It names its files relative to `cwd`, or else to the closest
    /// directory that has them all, because `git apply` refuses `..`.
    pub fn write_patch(
        &self,
        changes: &[Change],
        path: &Path,
        cwd: &Path,
    ) -> anyhow::Result<WrittenPatch> {
        check_destination(path)?;
        let after = self.changed(changes);
        let files = edit::apply(self.product, &self.sources, &self.members, &after);
        // Neither tool follows a symbolic link.
        let mut real_paths = Vec::new();
        for file in &files {
            let path = &file.source.path;
            let real = path.canonicalize();
            real_paths.push(real.with_context(|| format!("cannot find {}", path.display()))?);
        }
        let cwd = cwd.canonicalize()?;
        let has_all = |dir: &&Path| real_paths.iter().all(|path| path.starts_with(dir));
        let dir = match real_paths.first() {
            Some(first) if !has_all(&cwd.as_path()) => first.ancestors().skip(1).find(has_all),
            _ => None,
        };
        let mut patch = new_file_beside(path)?;
        patch.write_all(PATCH_HEADER.as_bytes())?;
        let mut diffs = Vec::new();
        for (file, real) in files.iter().zip(&real_paths) {
            diffs.extend(file_diff(file, real.strip_prefix(dir.unwrap_or(&cwd))?));
        }
        patch.write_all(&diffs)?;
        patch.persist(path)?;
        let remarks = files.iter().flat_map(|file| file.remarks.lines());
        let mut remarks = Vec::from_iter(remarks.map(|line| line.replacen("# ", "", 1)));
        remarks.extend(self.describe_unplaced(changes));
        Ok(WrittenPatch {
            dir: dir.map(Path::to_owned),
            is_empty: diffs.is_empty(),
            remarks,
        })
    }
}

fn file_diff(file: &EditedFile<'_>, name: &Path) -> Vec<u8> {
    let old = file.source.saved.0.clone();
    let new = crate::text::with_lines(&old, &file.lines);
    if old == new {
        return Vec::new();
    }
    // With `./`, the name is right for both `-p0` and `-p1`. The tab ends a name that has spaces.
    let name = name.display();
    let header = format!("--- ./{name}\t\n+++ ./{name}\t\n");
    let diff = diffy::DiffOptions::new().create_patch_bytes(&old, &new);
    let formatter = diffy::PatchFormatter::new().suppress_blank_empty(false);
    let mut text = Vec::new();
    formatter
        .write_patch_into(&diff, &mut text)
        .expect("writing to memory cannot fail");
    let hunks = text
        .split_inclusive(|byte| *byte == b'\n')
        .skip(2)
        .flatten();
    header.bytes().chain(hunks.copied()).collect()
}
