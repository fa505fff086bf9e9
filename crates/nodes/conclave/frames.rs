//! An append-only file of checksummed frames, with crash recovery.
//!
//! ```text
//! frame:  magic "CNCL" | length u32 | sequence u64 | crc32 u32 | payload
//! ```
//!
//! Integers are little-endian; the checksum covers length, sequence and payload. Each frame is
//! written in one call and synced before the next, and a file is renamed into place only after its
//! first frame is synced ([`replace`]). A crash can therefore tear the last frame but never the
//! first. On open, an invalid final frame is truncated as a torn tail. An invalid frame that is
//! first, or is followed by a valid one, was corrupted *after* it was synced: the file is rejected,
//! because truncation would lose acknowledged data. Corruption of only the last frame is
//! indistinguishable from a torn tail.

use crate::error::Error;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

const MAGIC: [u8; 4] = *b"CNCL";
const HEADER: usize = 20;

/// Whether appends are synced to disk before they return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sync {
    /// Every append is synced.
    Always,
    /// Nothing is synced (`--no-fsync`).
    Never,
}

/// A file of frames, open for appending.
#[derive(Debug)]
pub struct FrameFile {
    file: File,
    path: PathBuf,
    sequence: u64,
    length: u64,
    sync: Sync,
    buffer: Vec<u8>,
}

impl FrameFile {
    /// Creates or truncates a file. [`replace`] gives it its final name.
    pub fn create(path: &Path, sync: Sync) -> Result<FrameFile, Error> {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .open(path);
        let file = file.map_err(Error::file_error_mapper("create", path))?;
        let path = path.to_owned();
        Ok(FrameFile {
            file,
            path,
            sequence: 0,
            length: 0,
            sync,
            buffer: Vec::new(),
        })
    }

    /// Opens a file, passes every payload to `each` and truncates a torn tail. Also returns the
    /// number of truncated bytes.
    ///
    /// # Errors
    /// [`Error::Damaged`] if a frame that was synced is invalid, or any error from `each`.
    pub fn open(
        path: &Path,
        sync: Sync,
        mut each: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(FrameFile, u64), Error> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        let mut file = file.map_err(Error::file_error_mapper("open", path))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)
            .map_err(Error::file_error_mapper("read", path))?;
        let (mut at, mut sequence) = (0, 0);
        while let Some(frame) = parse_frame(&bytes[at..]).filter(|f| f.sequence == sequence) {
            each(frame.payload)?;
            at += HEADER + frame.payload.len();
            sequence += 1;
        }
        let torn = bytes.len() - at;
        if torn > 0 || at == 0 {
            // Without syncs the kernel may write frames in any order, so a later frame proves
            // nothing.
            let synced = at == 0 || has_later_frame(&bytes[at..], sequence);
            if sync == Sync::Always && synced {
                let what = format!("frame {sequence} was synced but is invalid");
                return Err(Error::Damaged {
                    path: path.to_owned(),
                    offset: at as u64,
                    what,
                });
            }
            file.set_len(at as u64)
                .map_err(Error::file_error_mapper("truncate", path))?;
            file.sync_all()
                .map_err(Error::file_error_mapper("sync", path))?;
        }
        file.seek(SeekFrom::Start(at as u64))
            .map_err(Error::file_error_mapper("seek in", path))?;
        let (path, length) = (path.to_owned(), at as u64);
        let file = FrameFile {
            file,
            path,
            sequence,
            length,
            sync,
            buffer: Vec::new(),
        };
        Ok((file, torn as u64))
    }

    /// Appends one frame and syncs it.
    pub fn append(&mut self, payload: &[u8]) -> Result<(), Error> {
        encode_frame(&mut self.buffer, self.sequence, payload);
        self.file
            .write_all(&self.buffer)
            .map_err(Error::file_error_mapper("write", &self.path))?;
        if self.sync == Sync::Always {
            self.file
                .sync_data()
                .map_err(Error::file_error_mapper("sync", &self.path))?;
        }
        self.sequence += 1;
        self.length += self.buffer.len() as u64;
        // Release the memory of an unusually large frame.
        if self.buffer.capacity() > 1 << 20 {
            self.buffer = Vec::new();
        }
        Ok(())
    }

    /// Deletes the file.
    pub fn discard(self) -> Result<(), Error> {
        fs::remove_file(&self.path).map_err(Error::file_error_mapper("remove", &self.path))
    }

    /// The length of the file in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }
}

/// Reads a file that holds exactly one frame; `None` when it does not exist.
pub fn read_single(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Error::file_error_mapper("read", path)(e)),
    };
    match parse_frame(&bytes) {
        Some(frame) if HEADER + frame.payload.len() == bytes.len() => {
            Ok(Some(frame.payload.to_vec()))
        }
        _ => {
            let what = "expected exactly one complete frame";
            Err(Error::damaged_file(path, what))
        }
    }
}

/// Durably renames `file` to `path`.
pub fn replace(mut file: FrameFile, path: &Path) -> Result<FrameFile, Error> {
    fs::rename(&file.path, path).map_err(Error::file_error_mapper("rename to", path))?;
    if file.sync == Sync::Always {
        sync_directory(path.parent().unwrap_or(Path::new(".")))?;
    }
    file.path = path.to_owned();
    Ok(file)
}

/// Creates a directory and locks it against other processes until the returned file is closed.
pub fn lock_directory(directory: &Path) -> Result<File, Error> {
    fs::create_dir_all(directory).map_err(Error::file_error_mapper("create", directory))?;
    let path = directory.join("lock");
    let file = File::create(&path).map_err(Error::file_error_mapper("create", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::InUse(directory.to_owned())),
        Err(TryLockError::Error(source)) => Err(Error::file_error_mapper("lock", path)(source)),
    }
}

fn sync_directory(path: &Path) -> Result<(), Error> {
    let directory = File::open(path).map_err(Error::file_error_mapper("open", path))?;
    directory
        .sync_all()
        .map_err(Error::file_error_mapper("sync", path))
}

struct Frame<'a> {
    sequence: u64,
    payload: &'a [u8],
}

fn encode_frame(buffer: &mut Vec<u8>, sequence: u64, payload: &[u8]) {
    buffer.clear();
    buffer.extend_from_slice(&MAGIC);
    buffer.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    buffer.extend_from_slice(&sequence.to_le_bytes());
    buffer.extend_from_slice(&checksum(&buffer[4..16], payload).to_le_bytes());
    buffer.extend_from_slice(payload);
}

/// Parses the frame at the start of `bytes`; `None` if it is invalid.
fn parse_frame(bytes: &[u8]) -> Option<Frame<'_>> {
    let (header, rest) = bytes.split_at_checked(HEADER)?;
    if header[..4] != MAGIC {
        return None;
    }
    let length = u32::from_le_bytes(header[4..8].try_into().ok()?) as usize;
    let sequence = u64::from_le_bytes(header[8..16].try_into().ok()?);
    let crc = u32::from_le_bytes(header[16..20].try_into().ok()?);
    let payload = rest.get(..length)?;
    (checksum(&header[4..16], payload) == crc).then_some(Frame { sequence, payload })
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(head);
    crc.update(payload);
    crc.finalize()
}

/// Whether a valid frame with a higher sequence number than `sequence` begins anywhere in `bytes`.
fn has_later_frame(bytes: &[u8], sequence: u64) -> bool {
    (0..bytes.len()).any(|at| parse_frame(&bytes[at..]).is_some_and(|f| f.sequence > sequence))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read_payloads(path: &Path) -> Result<(Vec<Vec<u8>>, FrameFile, u64), Error> {
        let mut payloads = Vec::new();
        let (file, torn) = FrameFile::open(path, Sync::Always, |p| {
            payloads.push(p.to_vec());
            Ok(())
        })?;
        Ok((payloads, file, torn))
    }

    fn write_frames(path: &Path, payloads: &[Vec<u8>]) -> Vec<u64> {
        let mut file = FrameFile::create(path, Sync::Never).unwrap();
        let mut ends = vec![0];
        for payload in payloads {
            file.append(payload).unwrap();
            ends.push(file.length());
        }
        ends
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20))]

        #[test]
        fn a_file_torn_at_any_byte_keeps_every_complete_frame(
            payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5),
            garbage in prop::collection::vec(any::<u8>(), 0..30),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("log");
            let ends = write_frames(&path, &payloads);
            let whole = fs::read(&path).unwrap();
            for cut in 0..=whole.len() {
                let mut torn = whole[..cut].to_vec();
                torn.extend_from_slice(&garbage);
                fs::write(&path, &torn).unwrap();
                // The garbage may coincide with the first lost bytes.
                let same = torn.iter().zip(&whole).take_while(|(a, b)| a == b).count();
                let kept = ends.iter().filter(|end| **end <= same as u64).count() - 1;
                if kept == 0 {
                    let refused = matches!(read_payloads(&path), Err(Error::Damaged { offset: 0, .. }));
                    prop_assert!(refused, "the first frame cannot be torn by a crash");
                    continue;
                }
                let (found, mut file, lost) = read_payloads(&path).unwrap();
                prop_assert_eq!(&found, &payloads[..kept]);
                prop_assert_eq!(lost, torn.len() as u64 - ends[kept]);
                // A frame appended after the truncation is readable too.
                file.append(b"next").unwrap();
                let (again, _, lost) = read_payloads(&path).unwrap();
                prop_assert_eq!(again.len(), kept + 1);
                prop_assert_eq!(lost, 0);
            }
        }

        #[test]
        fn a_flipped_bit_is_a_torn_tail_or_reported_as_corruption(
            payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 2..6),
            position in any::<prop::sample::Index>(),
            bit in 0..8u8,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("log");
            let ends = write_frames(&path, &payloads);
            let mut bytes = fs::read(&path).unwrap();
            let at = position.index(bytes.len());
            bytes[at] ^= 1 << bit;
            fs::write(&path, &bytes).unwrap();
            let hit = ends.iter().filter(|end| **end <= at as u64).count() - 1;
            match read_payloads(&path) {
                Ok((found, _, _)) => {
                    prop_assert!(hit > 0);
                    prop_assert_eq!(hit, payloads.len() - 1, "only the last frame may be cut");
                    prop_assert_eq!(&found, &payloads[..hit]);
                }
                Err(Error::Damaged { offset, .. }) => prop_assert_eq!(offset, ends[hit]),
                Err(other) => return Err(TestCaseError::fail(other.to_string())),
            }
        }
    }
}
