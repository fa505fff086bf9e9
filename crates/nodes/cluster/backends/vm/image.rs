//! The image that guests boot from: a disk and a kernel.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The QEMU executable for this host's architecture.
#[cfg(target_arch = "x86_64")]
pub const EMULATOR: &str = "qemu-system-x86_64";
/// The QEMU executable for this host's architecture.
#[cfg(not(target_arch = "x86_64"))]
pub const EMULATOR: &str = "qemu-system-aarch64";
/// The program that writes disk images.
pub const MKE2FS: &str = "mke2fs";
/// The Debian packages that provide both programs.
const PACKAGES: &str = "qemu-system-x86 e2fsprogs";

/// A directory with the disk image and kernel for virtual machines. It need not contain schism.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestImage {
    /// The path of the directory.
    pub folder: PathBuf,
}

impl GuestImage {
    /// The disk image: an ext4 file system with Debian, whose `init` is never run.
    #[must_use]
    pub fn disk(&self) -> PathBuf {
        self.folder.join("disk.img")
    }

    /// The kernel, which has NVMe support built in.
    #[must_use]
    pub fn kernel(&self) -> PathBuf {
        self.folder.join("vmlinuz")
    }

    /// Checks that the image and the programs that run it exist.
    ///
    /// # Errors
    /// [`Error::GuestImage`] if the image is missing, [`Error::Emulator`] if a program is.
    pub fn check(&self) -> Result<(), Error> {
        for program in [EMULATOR, MKE2FS] {
            if find_program(program).is_none() {
                return Err(Error::Emulator {
                    program: program.to_owned(),
                    packages: PACKAGES.to_owned(),
                });
            }
        }
        if self.disk().is_file() && self.kernel().is_file() {
            Ok(())
        } else {
            Err(Error::GuestImage(self.folder.clone()))
        }
    }
}

/// Finds a program in `PATH` or the `sbin` directories.
#[must_use]
pub fn find_program(program: &str) -> Option<PathBuf> {
    // These directories may be missing from an ordinary user's `PATH`.
    let found =
        which::which(program).or_else(|_| which::which_in(program, Some("/usr/sbin:/sbin"), "/"));
    found.ok()
}
