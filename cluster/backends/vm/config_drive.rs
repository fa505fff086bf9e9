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

use super::image::{DISK_MAKER, find};
use crate::agent::boot;
use crate::backends::files::{archive, own_program};
use crate::backends::local::protocol::SetupNode;
use crate::error::Error;
use crate::spec::ClusterSpec;

/// Where the disk is in a guest.
pub(super) const MOUNTED: &str = "/mnt";
/// The names of what is on it.
pub(super) const PROGRAM: &str = "schism";
pub(super) const SHARED: &str = "shared.tar";
pub(super) const TICKET: &str = "guest.json";

/// Room for the file system itself.
const SPARE_BYTES: u64 = 16 << 20;

/// What a guest must know.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GuestConfig {
    /// Where this program is, for the controller and in each guest.
    pub program: PathBuf,
    /// The names of all nodes, and where their files are.
    pub nodes: Vec<(String, String)>,
    /// The boot of the controller's machine.
    pub controllers_boot: String,
}

/// The disk, for as long as this lives. Whoever has opened it may go on using it.
#[derive(Debug)]
pub(super) struct ConfigDrive {
    folder: TempDir,
}

impl ConfigDrive {
    pub(super) async fn pack(
        spec: &ClusterSpec,
        nodes: &[SetupNode],
    ) -> Result<ConfigDrive, Error> {
        let failed = || Error::io("build the config drive");
        let folder = TempDir::with_prefix_in("guests-", &spec.dir).map_err(failed())?;
        let program = match &spec.exe {
            Some(exe) => exe.clone(),
            None => own_program().map_err(Error::io("find the schism executable"))?,
        };
        let ticket = GuestConfig {
            program,
            nodes: nodes
                .iter()
                .map(|node| (node.name.clone(), node.dir.clone()))
                .collect(),
            controllers_boot: boot(),
        };
        // The running program is there also if its file was replaced since.
        let exe = spec.exe.clone().unwrap_or("/proc/self/exe".into());
        let (shared, packed) = (spec.shared.clone(), folder.path().join("packed"));
        let to = packed.clone();
        let bytes = spawn_blocking(move || put(&to, &exe, &shared, &ticket)).await;
        let bytes = bytes
            .map_err(io::Error::other)
            .flatten()
            .map_err(failed())?;
        let luggage = ConfigDrive { folder };
        make_disk(&luggage.disk(), &packed, bytes).await?;
        Ok(luggage)
    }

    pub(super) fn disk(&self) -> PathBuf {
        self.folder.path().join("disk.img")
    }
}

/// Puts everything into a folder, and says how much it is.
fn put(to: &Path, exe: &Path, shared: &[PathBuf], ticket: &GuestConfig) -> io::Result<u64> {
    fs::create_dir(to)?;
    let archive = archive(shared)?;
    fs::write(to.join(SHARED), &archive)?;
    fs::write(to.join(TICKET), serde_json::to_vec(ticket)?)?;
    Ok(fs::copy(exe, to.join(PROGRAM))? + archive.len() as u64)
}

async fn make_disk(disk: &Path, packed: &Path, bytes: u64) -> Result<(), Error> {
    let failed = || Error::io(format!("run {DISK_MAKER}"));
    let file = File::create(disk).map_err(failed())?;
    file.set_len(bytes + bytes / 8 + SPARE_BYTES)
        .map_err(failed())?;
    #[expect(clippy::disallowed_methods, reason = "it runs on no node")]
    let made = Command::new(find(DISK_MAKER).unwrap_or_default())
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
            let said = String::from_utf8_lossy(&made.stderr).into_owned();
            Err(failed()(io::Error::other(said)))
        }
    }
}

/// Whether this process is the agent of a guest.
pub(crate) fn is_guest_agent() -> bool {
    std::process::id() == 1 && Path::new(MOUNTED).join(TICKET).exists()
}
