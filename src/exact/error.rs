//! The errors of exact runs and replays. None of them is a verdict.

use std::io;
use std::path::{Path, PathBuf};

use records::result::Exit;

use crate::definitions::install::InstallError;

#[derive(Debug, thiserror::Error)]
pub enum ExactError {
    /// The request cannot work, for this reason.
    #[error("{0}")]
    Refused(String),
    #[error("{missing}\n    {remedy}")]
    Prerequisite {
        missing: String,
        remedy: &'static str,
    },
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
    #[error(
        "cannot fetch the guest's kernel: {0}\nhint: `apt-get update` refreshes the package lists"
    )]
    Kernel(#[from] InstallError),
    #[error(
        "the image {} is missing\nhint: replay as the user who made the run, or from a bundle of `schism replay --export`",
        .0.display()
    )]
    MissingImage(PathBuf),
    #[error("{} differs from what the run recorded\nhint: {}", .0.display(), .1)]
    Changed(PathBuf, &'static str),
    #[error(
        "the run was recorded with QEMU {recorded}, but this host has {installed}\n\
         hint: install that build, or try this one with `--any-qemu`"
    )]
    OtherQemu { recorded: String, installed: String },
    #[error("the snapshot {} is damaged: {}\nhint: it has been removed, so try again", .0.display(), .1)]
    DamagedSnapshot(PathBuf, String),
    #[error(
        "the replay diverges at {place}\n  recorded: {recorded}\n  replayed: {replayed}\n\
         hint: `schism doctor --exact` tests whether this host's QEMU is deterministic"
    )]
    Diverged {
        place: String,
        recorded: String,
        replayed: String,
    },
    /// QEMU or the guest failed.
    #[error("{0}")]
    Guest(String),
    #[error("interrupted")]
    Cancelled,
}

impl ExactError {
    pub fn exit(&self) -> Exit {
        match self {
            ExactError::Refused(_) => Exit::Usage,
            ExactError::Cancelled => Exit::Interrupted,
            _ => Exit::Harness,
        }
    }
}

/// Adds the path to an error of a file.
pub fn error_at<E: Into<io::Error>>(path: &Path) -> impl Fn(E) -> ExactError {
    move |error| ExactError::File(path.to_owned(), error.into())
}
