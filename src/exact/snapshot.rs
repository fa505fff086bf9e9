//! Snapshots of guests, in the cache. They only save time: a run from a snapshot is the same as one
//! from the boot, so no run or bundle depends on one.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use records::results::digest_of;

use super::error::{ExactError, error_at};
use super::host::{cache_dir, qemu_version};
use super::image::Image;
use support::{cleanup, output};

/// The number of runs whose snapshots are kept.
const RUNS_KEPT: usize = 3;

pub struct Snapshot {
    /// The guest's last checkpoint.
    pub at_ns: u64,
    pub path: PathBuf,
}

impl Snapshot {
    pub fn path_in(dir: &Path, at_ns: u64) -> PathBuf {
        dir.join(format!("{at_ns}.zst"))
    }

    /// The latest snapshot in a directory from before a time.
    pub fn latest_in(dir: &Path, before_ns: u64) -> Option<Snapshot> {
        let all = fs::read_dir(dir).ok()?.flatten().filter_map(|entry| {
            let at_ns = entry
                .file_name()
                .to_str()?
                .strip_suffix(".zst")?
                .parse()
                .ok()?;
            Some(Snapshot {
                at_ns,
                path: entry.path(),
            })
        });
        all.filter(|it| it.at_ns < before_ns)
            .max_by_key(|it| it.at_ns)
    }
}

/// A name for snapshots of these inputs, with this host's QEMU.
fn name_for(inputs: &str) -> Result<String, ExactError> {
    Ok(digest_of(format!("{inputs} {}", qemu_version()?).as_bytes())[..32].to_owned())
}

/// The path of the snapshot from which all jobs of an image start.
pub fn after_boot(image: &Image) -> Result<PathBuf, ExactError> {
    Ok(cache_dir("boots")?.join(name_for(&image.id)? + ".zst"))
}

/// The directory for the snapshots of the run with these inputs. Those of older runs are removed.
pub fn dir_of_run(inputs: &str) -> Result<PathBuf, ExactError> {
    let dir = cache_dir(&format!("snapshots/{}", name_for(inputs)?))?;
    let now = records::results::wall_clock().into();
    File::open(&dir)
        .and_then(|dir| dir.set_modified(now))
        .map_err(error_at(&dir))?;
    let all = fs::read_dir(cache_dir("snapshots")?)
        .into_iter()
        .flatten()
        .flatten();
    let mut all = Vec::from_iter(
        all.filter_map(|it| Some((it.metadata().ok()?.modified().ok()?, it.path()))),
    );
    all.sort();
    for (_, old) in all.into_iter().rev().skip(RUNS_KEPT) {
        cleanup::remove_dir(&old).unwrap_or_else(output::warning);
    }
    Ok(dir)
}

/// Compresses QEMU's state, with a checksum.
pub fn store(state: &Path, to: &Path) -> io::Result<()> {
    let file = tempfile::NamedTempFile::new_in(to.parent().unwrap_or(to))?;
    let mut encoder = zstd::Encoder::new(file, 1)?;
    encoder.include_checksum(true)?;
    io::copy(&mut File::open(state)?, &mut encoder)?;
    Ok(encoder.finish()?.persist(to).map(drop)?)
}

/// Decompresses a snapshot into QEMU's state. A damaged one is removed.
pub fn restore(path: &Path, state: &File) -> Result<(), ExactError> {
    let file = File::open(path).map_err(error_at(path))?;
    zstd::stream::copy_decode(file, state).map_err(|error| {
        cleanup::remove_file(path).unwrap_or_else(output::warning);
        ExactError::DamagedSnapshot(path.to_owned(), error.to_string())
    })
}

/// An empty qcow2 file, in which QEMU can save a snapshot. Its four clusters are the header, the
/// reference table, one block of reference counts and the L1 table.
pub fn empty_store() -> Vec<u8> {
    const CLUSTER: usize = 1 << 16;
    let offset = |cluster: usize| ((cluster * CLUSTER) as u64).to_be_bytes();
    let fields: [(usize, &[u8]); 9] = [
        (0, b"QFI\xfb\0\0\0\x02"),
        (20, &CLUSTER.ilog2().to_be_bytes()),
        // The size of the disk, and the length and offset of each table.
        (24, &offset(16)),
        (36, &1_u32.to_be_bytes()),
        (40, &offset(3)),
        (48, &offset(1)),
        (56, &1_u32.to_be_bytes()),
        (CLUSTER, &offset(2)),
        (2 * CLUSTER, &[0, 1, 0, 1, 0, 1, 0, 1]),
    ];
    let mut file = vec![0; 4 * CLUSTER];
    for (at, bytes) in fields {
        file[at..][..bytes.len()].copy_from_slice(bytes);
    }
    file
}
