//! The configuration that the controller passes to a container's first process.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::backends::containers::engine::Image;
use crate::backends::containers::host::HostFiles;

pub(crate) const CONFIG_VARIABLE: &str = "SCHISM_CONTAINER";
pub(super) const CONFIG_FILE: &str = "/.schism/config.json";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Config {
    pub image: Image,
    pub host: HostFiles,
    pub dir: PathBuf,
    pub shared: Vec<PathBuf>,
    /// Whether the container may mount the host view, a chroot with the host's programs.
    pub has_host_view: bool,
}

impl Config {
    /// The host's directories that are mounted writable, under their own paths.
    pub(crate) fn writable_dirs(&self) -> impl Iterator<Item = &Path> {
        self.shared.iter().chain([&self.dir]).map(PathBuf::as_path)
    }
}
