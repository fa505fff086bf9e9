//! The config drive: a second disk, shared by all guests of a cluster, that holds the schism
//! executable, an archive of the shared files and the guest configuration.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::task::spawn_blocking;

use super::image::{MKE2FS, find_program};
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

/// Space for the file system's metadata.
const SPARE_BYTES: u64 = 16 << 20;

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
        let to = packed.clone();
        let bytes = spawn_blocking(move || write_drive_files(&to, &exe, &shared, &config)).await;
        let bytes = bytes
            .map_err(io::Error::other)
            .flatten()
            .map_err(failed())?;
        let config_drive = ConfigDrive { dir };
        create_disk_image(&config_drive.disk(), &packed, bytes).await?;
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

async fn create_disk_image(disk: &Path, packed: &Path, bytes: u64) -> Result<(), Error> {
    let failed = || Error::io(format!("run {MKE2FS}"));
    let file = File::create(disk).map_err(failed())?;
    file.set_len(bytes + bytes / 8 + SPARE_BYTES)
        .map_err(failed())?;
    #[expect(clippy::disallowed_methods, reason = "it runs on the controller")]
    let made = Command::new(find_program(MKE2FS).unwrap_or_default())
        .args(["-q", "-F", "-t", "ext4", "-O", "^has_journal", "-d"])
        .args([packed, disk])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(failed())?;
    match made.status.success() {
        true => Ok(()),
        false => {
            let stderr = String::from_utf8_lossy(&made.stderr).into_owned();
            Err(failed()(io::Error::other(stderr)))
        }
    }
}

pub(crate) fn is_guest_agent() -> bool {
    std::process::id() == 1 && Path::new(MOUNT_POINT).join(CONFIG).exists()
}
