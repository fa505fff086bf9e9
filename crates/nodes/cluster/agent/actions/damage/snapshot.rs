//! A copy of a directory tree. File contents are kept in one unnamed file, so no search for logs
//! finds them and nothing is left when the agent dies. Symbolic links are never followed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io::{self, Seek, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::sys::stat::{Mode, SFlag, mknod};
use nix::unistd::{Whence, lseek};

const CHUNK: usize = 64 << 10;
static ZEROS: [u8; CHUNK] = [0; CHUNK];

/// An aligned chunk of a file, without its trailing zeros. It is never empty.
pub(super) struct Extent {
    pub offset: u64,
    pub len: u64,
    stored_at: u64,
}

enum Content {
    Directory,
    File(Vec<Extent>),
    /// A hard link to an earlier entry.
    HardLink(PathBuf),
    Symlink(PathBuf),
    /// A socket, pipe or device.
    Special,
}

pub(super) struct Snapshot {
    /// The entries by relative path, which sorts directories before their contents.
    entries: BTreeMap<PathBuf, (Metadata, Content)>,
    store: File,
}

impl Snapshot {
    /// Snapshots `dir` into a temporary file in `scratch`. `dir` must not change meanwhile.
    pub(super) fn take(dir: &Path, scratch: &Path) -> io::Result<Snapshot> {
        let mut snapshot = Snapshot {
            entries: BTreeMap::new(),
            store: tempfile::tempfile_in(scratch)?,
        };
        let mut first_names = HashMap::new();
        let mut pending: BTreeSet<PathBuf> = entry_names(dir)?.into_iter().collect();
        while let Some(name) = pending.pop_first() {
            let path = dir.join(&name);
            let metadata = fs::symlink_metadata(&path)?;
            let content = if metadata.is_dir() {
                pending.extend(entry_names(&path)?.iter().map(|child| name.join(child)));
                Content::Directory
            } else if metadata.is_symlink() {
                Content::Symlink(fs::read_link(&path)?)
            } else if !metadata.is_file() {
                Content::Special
            } else if let Some(first) = first_names.get(&(metadata.dev(), metadata.ino())) {
                Content::HardLink(PathBuf::clone(first))
            } else {
                first_names.insert((metadata.dev(), metadata.ino()), name.clone());
                Content::File(snapshot.store_file(&path, metadata.len())?)
            };
            snapshot.entries.insert(name, (metadata, content));
        }
        Ok(snapshot)
    }

    fn store_file(&mut self, path: &Path, len: u64) -> io::Result<Vec<Extent>> {
        let file = File::options()
            .read(true)
            .custom_flags(libc::O_NOFOLLOW)
            .open(path)?;
        // Pages that are read ahead in preallocated space would count as data below.
        posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM)?;
        let (mut extents, mut buffer, mut offset) = (Vec::new(), vec![0; CHUNK], 0);
        loop {
            offset = match lseek(&file, offset as i64, Whence::SeekData) {
                Err(Errno::ENXIO) => return Ok(extents),
                data => data? as u64 / CHUNK as u64 * CHUNK as u64,
            };
            let chunk = &mut buffer[..CHUNK.min(len.saturating_sub(offset) as usize)];
            file.read_exact_at(chunk, offset)?;
            if *chunk != ZEROS[..chunk.len()]
                && let Some(last) = chunk.iter().rposition(|&byte| byte != 0)
            {
                extents.push(Extent {
                    offset,
                    len: last as u64 + 1,
                    stored_at: self.store.stream_position()?,
                });
                self.store.write_all(&chunk[..=last])?;
            }
            offset += CHUNK as u64;
        }
    }

    fn read_extent(&self, extent: &Extent) -> io::Result<Vec<u8>> {
        let mut data = vec![0; extent.len as usize];
        self.store.read_exact_at(&mut data, extent.stored_at)?;
        Ok(data)
    }

    /// The regular files that hold data and whose path satisfies `selected`. Hard links count once.
    pub(super) fn files(&self, selected: impl Fn(&Path) -> bool) -> BTreeMap<&Path, &[Extent]> {
        let entries = self.entries.iter().filter(|(name, _)| selected(name));
        let files = entries.filter_map(|(name, (_, content))| {
            let name = match content {
                Content::HardLink(first) => first,
                _ => name,
            };
            match &self.entries[name].1 {
                Content::File(extents) if !extents.is_empty() => Some((&**name, &**extents)),
                _ => None,
            }
        });
        files.collect()
    }

    /// Replaces the content of `dir` with the snapshot.
    pub(super) fn restore(&self, dir: &Path) -> io::Result<()> {
        empty_directory(dir)?;
        fs::create_dir_all(dir)?;
        for (name, (metadata, content)) in &self.entries {
            let path = dir.join(name);
            match content {
                Content::Directory => fs::create_dir(&path)?,
                Content::HardLink(first) => fs::hard_link(dir.join(first), &path)?,
                Content::Symlink(target) => symlink(target, &path)?,
                Content::Special => {
                    let kind = SFlag::from_bits_truncate(metadata.mode());
                    mknod(&path, kind, Mode::empty(), metadata.rdev())?;
                }
                Content::File(extents) => {
                    let file = File::create_new(&path)?;
                    file.set_len(metadata.len())?;
                    for extent in extents {
                        file.write_all_at(&self.read_extent(extent)?, extent.offset)?;
                    }
                    file.set_modified(metadata.modified()?)?;
                }
            }
            // An inherited owner may be unmapped in a user namespace, and cannot be set then.
            let created = fs::symlink_metadata(&path)?;
            if (created.uid(), created.gid()) != (metadata.uid(), metadata.gid()) {
                lchown(&path, Some(metadata.uid()), Some(metadata.gid()))?;
            }
            if !metadata.is_symlink() {
                fs::set_permissions(&path, metadata.permissions())?;
            }
        }
        Ok(())
    }

    /// The paths that exist in only one of the snapshots, or whose content differs.
    pub(super) fn differing_paths(&self, other: &Snapshot) -> io::Result<BTreeSet<PathBuf>> {
        let added = other
            .entries
            .keys()
            .filter(|name| !self.entries.contains_key(*name));
        let mut different: BTreeSet<PathBuf> = added.cloned().collect();
        for (name, (metadata, content)) in &self.entries {
            let same = match (content, other.entries.get(name)) {
                (Content::File(ours), Some((file, Content::File(theirs)))) => {
                    let mut same = metadata.len() == file.len() && ours.len() == theirs.len();
                    for (a, b) in ours.iter().zip(theirs) {
                        same = same
                            && a.offset == b.offset
                            && self.read_extent(a)? == other.read_extent(b)?;
                    }
                    same
                }
                (Content::HardLink(ours), Some((_, Content::HardLink(theirs))))
                | (Content::Symlink(ours), Some((_, Content::Symlink(theirs)))) => ours == theirs,
                (Content::Directory, Some((_, Content::Directory)))
                | (Content::Special, Some((_, Content::Special))) => true,
                _ => false,
            };
            if !same {
                different.insert(name.clone());
            }
        }
        Ok(different)
    }
}

/// The entries of a directory; none if it does not exist.
pub(super) fn entry_names(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?
            .map(|entry| Ok(entry?.file_name().into()))
            .collect(),
    }
}

/// Empties a directory, which may be a mount point.
pub(super) fn empty_directory(dir: &Path) -> io::Result<()> {
    for name in entry_names(dir)? {
        let path = dir.join(name);
        if fs::symlink_metadata(&path)?.is_dir() {
            fs::remove_dir_all(path)?
        } else {
            fs::remove_file(path)?
        }
    }
    Ok(())
}
