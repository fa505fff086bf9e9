//! Writes a directory to a disk image, without root.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use super::image::{MKE2FS, find_program};

/// Space for the file system's metadata. A size is also a multiple of it, as a memory disk needs.
const SPARE_BYTES: u64 = 32 << 20;

/// Creates an ext4 image with the files of `dir`, whose blocks take about `bytes`.
///
/// # Errors
/// If the image cannot be written, with the output of `mke2fs`.
pub fn create_disk_image(disk: &Path, dir: &Path, bytes: u64) -> io::Result<()> {
    let size = (bytes + bytes / 8 + SPARE_BYTES).next_multiple_of(SPARE_BYTES);
    File::create(disk)?.set_len(size)?;
    #[expect(clippy::disallowed_methods, reason = "it runs on the controller")]
    let made = Command::new(find_program(MKE2FS).unwrap_or_default())
        .args(["-q", "-F", "-t", "ext4", "-b", "4096", "-i", "4096"])
        .args(["-O", "^has_journal,^metadata_csum", "-m", "0", "-d"])
        .args([dir, disk])
        .stdin(Stdio::null())
        .output()?;
    if made.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&made.stderr)))
    }
}
