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
    #[error("patches/{name}.patch does not apply: {why}")]
    Patch { name: String, why: String },
    #[error("{}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
}

pub(super) fn io_error_at(path: &Path) -> impl FnOnce(io::Error) -> InstallError {
    let path = path.to_owned();
    |error| InstallError::Io(path, error)
}
