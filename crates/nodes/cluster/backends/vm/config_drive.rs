//! The config drive: a second disk, shared by all guests of a cluster, that holds the schism
//! executable, an archive of the shared files and the guest configuration.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use super::disk::create_disk_image;
use crate::agent::machine::boot_id;
use crate::backends::files::{archive_shared_dirs, own_program};
use crate::backends::local::protocol::SetupNode;
use crate::error::Error;
use crate::spec::ClusterSpec;

/// The mount point of the config drive in a guest.
pub(super) const MOUNT_POINT: &str = "/mnt";
/// The file names on the config drive.
pub(super) const PROGRAM: &str = "schism";
pub(super) const SHARED: &str = "shared.tar";
pub(super) const CONFIG: &str = "guest.json";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GuestConfig {
    /// The path of the schism executable, on the controller and in each guest.
    pub program: PathBuf,
    /// The name and directory of each node.
    pub nodes: Vec<(String, String)>,
    pub controllers_boot: String,
}

/// The disk image, which is unlinked on drop. QEMU processes that have opened it can keep using it.
#[derive(Debug)]
pub(super) struct ConfigDrive {
    dir: TempDir,
}

impl ConfigDrive {
    pub(super) async fn pack(
        spec: &ClusterSpec,
        nodes: &[SetupNode],
    ) -> Result<ConfigDrive, Error> {
        let failed = || Error::io("build the config drive");
        let dir = TempDir::with_prefix_in("guests-", &spec.dir).map_err(failed())?;
        let program = match &spec.exe {
            Some(exe) => exe.clone(),
            None => own_program().map_err(Error::io("find the schism executable"))?,
        };
        let config = GuestConfig {
            program,
            nodes: nodes
                .iter()
                .map(|node| (node.name.clone(), node.dir.clone()))
                .collect(),
            controllers_boot: boot_id(),
        };
        // This path works even if the executable has been replaced.
        let exe = spec.exe.clone().unwrap_or("/proc/self/exe".into());
        let (shared, packed) = (spec.shared.clone(), dir.path().join("packed"));
        let config_drive = ConfigDrive { dir };
        let disk = config_drive.disk();
        let written = spawn_blocking(move || {
            let bytes = write_drive_files(&packed, &exe, &shared, &config)?;
            create_disk_image(&disk, &packed, bytes)
        });
        let written = written.await.map_err(io::Error::other).flatten();
        written.map_err(failed())?;
        Ok(config_drive)
    }

    pub(super) fn disk(&self) -> PathBuf {
        self.dir.path().join("disk.img")
    }
}

/// Writes the drive's files to a new directory, and returns their approximate size in bytes.
fn write_drive_files(
    to: &Path,
    exe: &Path,
    shared: &[PathBuf],
    config: &GuestConfig,
) -> io::Result<u64> {
    fs::create_dir(to)?;
    let archive = archive_shared_dirs(shared)?;
    fs::write(to.join(SHARED), &archive)?;
    fs::write(to.join(CONFIG), serde_json::to_vec(config)?)?;
    Ok(fs::copy(exe, to.join(PROGRAM))? + archive.len() as u64)
}

pub(crate) fn is_guest_agent() -> bool {
    std::process::id() == 1 && Path::new(MOUNT_POINT).join(CONFIG).exists()
}
