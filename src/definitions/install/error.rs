//! The errors of an installation.

use std::io;
use std::path::{Path, PathBuf};

/// Why software could not be installed.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error("`{tool}` is not on the PATH: {remedy}")]
    MissingTool { tool: String, remedy: &'static str },
    #[error("{step} failed:\n{output}")]
    Step { step: String, output: String },
    /// The failure of the system's own `build` script.
    #[error(transparent)]
    Build(Box<InstallError>),
    #[error(
        "its modules need Go {needed} or later, but `go` on the PATH is {found}: install a newer one (https://go.dev/dl)"
    )]
    OldGo { needed: String, found: String },
    #[error("Debian has no {package}; it has: {known}")]
    NotInDebian { package: String, known: String },
    #[error("no downloaded package has the digest {0}, which `sha256` requires")]
    Digest(String),
    #[error(
        "{name} has the digest {digest}, which its checksums do not list: try again, or report it to its makers"
    )]
    Checksum { name: String, digest: String },
    #[error("patches/{name}.patch does not apply: {why}")]
    Patch { name: String, why: PatchError },
    #[error("{}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
}

/// Why a patch does not apply.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    #[error("it is not a unified diff: create it with `diff -u`")]
    NotUnified,
    #[error("`{0}` is not a change to the text of a regular file: use `diff -ruN` on text files")]
    Unsupported(String),
    #[error("it deletes {}, which has more lines: select the version that it was written for", .0.display())]
    NotEmptied(PathBuf),
    #[error("it creates {}, which could belong to the packages or to the system's directory: change an existing file of only one of them in the same patch", .0.display())]
    Ambiguous(PathBuf),
    #[error(
        "`build` names SCHISM_PATCH, but did not read that file: apply it there, or remove the name so that schism applies it"
    )]
    Unread,
    #[error("expected a path such as b/package/file, without `..` or quotes, found `{0}`")]
    Path(String),
    #[error("the hunk `{0}` is malformed: create the patch with `diff -u`")]
    MalformedHunk(String),
    #[error(
        "the hunk `{header}` does not match {}: select the version that it was written for",
        .file.display()
    )]
    Mismatch { header: String, file: PathBuf },
    #[error("it creates {}, which must be a new file in an existing directory", .0.display())]
    CannotCreate(PathBuf),
    #[error(
        "no package has the file {}: write its path as it is imported, after `a/` and `b/`",
        .0.display()
    )]
    NoFile(PathBuf),
    #[error("`{other}` changes the same lines of {}: select one of them", .file.display())]
    Conflict { other: String, file: PathBuf },
}

pub(super) fn io_error_at(path: &Path) -> impl FnOnce(io::Error) -> InstallError {
    let path = path.to_owned();
    |error| InstallError::Io(path, error)
}
