//! Observes a disk fault as a service would, with system calls on a file in the data directory.
//!
//! The layer hides probe files from listings and applies only their own fault to them.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

use super::rules::LARGE_FILE_BYTES;
use crate::actions::disk::Impairment;
use crate::clock::monotonic_ns;
use crate::error::Refusal;

const PREFIX: &str = ".schism-probe-";
const DELAY_MAX: Duration = Duration::from_millis(100);
/// The probe's two writes share a sector, so a torn write cannot keep only part of the second.
const SYNCED: &[u8] = b"synced";
const UNSYNCED: &[u8] = b"never synced";

/// Parses the fault number from a probe file's name; `None` for other files.
pub fn parse_fault_number(name: &OsStr) -> Option<u64> {
    name.to_str()?.strip_prefix(PREFIX)?.parse().ok()
}

/// Caps the delay of a probe's calls, which must return while the services' calls are stalled.
pub fn cap_probe_delay(service_delay: Duration) -> Duration {
    service_delay.min(DELAY_MAX)
}

pub struct ProbeFile(PathBuf);

impl ProbeFile {
    pub fn new(dir: &Path, fault: u64) -> ProbeFile {
        ProbeFile(dir.join(format!("{PREFIX}{fault}")))
    }

    pub fn write_sync_read(&self) -> io::Result<()> {
        let mut file = File::create_new(&self.0)?;
        fs::remove_file(&self.0)?;
        file.write_all(SYNCED)?;
        file.sync_data()?;
        posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        file.read_exact_at(&mut [0; SYNCED.len()], 0)
    }

    fn write_large(&self) -> io::Result<()> {
        let file = File::create_new(&self.0)?;
        fs::remove_file(&self.0)?;
        file.write_all_at(SYNCED, LARGE_FILE_BYTES)?;
        file.sync_data()
    }

    /// Performs probe I/O and describes the impairment's effect. Fails if there was none.
    pub fn verify_impairment(&self, impairment: Impairment) -> Result<String, Refusal> {
        let start_ns = monotonic_ns();
        let result = match impairment {
            Impairment::NearlyFull { .. } => {
                self.write_sync_read()
                    .map_err(Refusal::io("write a small probe file"))?;
                self.write_large()
            }
            _ => self.write_sync_read(),
        };
        let took = Duration::from_nanos(monotonic_ns() - start_ns);
        let errno = result.as_ref().err().and_then(io::Error::raw_os_error);
        let affected = match impairment {
            Impairment::Slow { delay: wanted, .. } => {
                result.is_ok() && took >= cap_probe_delay(wanted)
            }
            Impairment::Error { .. } | Impairment::Discard { .. } => errno == Some(libc::EIO),
            Impairment::Full { .. } | Impairment::NearlyFull { .. } => errno == Some(libc::ENOSPC),
        };
        let observed = match result {
            Ok(()) => format!("I/O on a probe file took {} ms", took.as_millis()),
            Err(error) => format!("I/O on a probe file failed: {error}"),
        };
        if affected {
            Ok(observed)
        } else {
            Err(Refusal::not_verified(format!(
                "the fault had no effect: {observed}"
            )))
        }
    }

    /// Overwrites and extends synced data without syncing again.
    pub fn write_unsynced(&self) -> Result<(), Refusal> {
        let write = || {
            let mut file = File::create_new(&self.0)?;
            file.write_all(SYNCED)?;
            file.sync_data()?;
            file.write_all_at(UNSYNCED, 0)
        };
        write().map_err(Refusal::io("write a probe file"))
    }

    /// Verifies that the probe file contains exactly the synced data.
    pub fn verify_unsynced_data_lost(&self) -> Result<(), Refusal> {
        let found = fs::read(&self.0).map_err(Refusal::io("read a probe file"))?;
        if found == SYNCED {
            self.remove()
        } else {
            Err(Refusal::not_verified(
                "a probe file did not return to its synced content",
            ))
        }
    }

    pub fn remove(&self) -> Result<(), Refusal> {
        match fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(Refusal::io("remove a probe file")),
        }
    }
}
