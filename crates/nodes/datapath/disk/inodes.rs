//! The inodes of the disk layer. Each holds a descriptor of its backing file, so its undo log
//! follows it through renames and hard links, and it stays usable after it is unlinked.

mod entries;

use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use fuser::{FileAttr, FileType, INodeNo};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use random::Random;

use super::journal::{Change, Journal};
use super::probe;
use super::rules::CallKind;
use super::unsynced::UndoLog;
use crate::clock::monotonic_ns;

/// The start of the range from which colliding inode numbers are reassigned.
const SPARE_NUMBERS: u64 = 1 << 62;

pub struct Inode {
    /// The backing file; open for reading and writing if it is a regular file.
    pub file: File,
    /// The references of the kernel and of the journal.
    lookups: u64,
    /// The parent directory, stored because resolving `..` may enter the mount and deadlock.
    parent: INodeNo,
    /// How many handles are open for reading and writing, as a writable mapping requires.
    pub mappable_handles: u64,
    /// Whether it is a probe file, which only explicit sync calls make durable.
    is_probe: bool,
    unsynced: UndoLog,
    /// The range of each thread's synchronous write. The kernel follows such a write with a sync
    /// request that names no range.
    synchronous: HashMap<u32, Range<u64>>,
}

impl Inode {
    fn new(file: File, lookups: u64, is_probe: bool) -> Inode {
        Inode {
            file,
            lookups,
            parent: INodeNo::ROOT,
            mappable_handles: 0,
            is_probe,
            unsynced: UndoLog::default(),
            synchronous: HashMap::new(),
        }
    }

    /// A path to the backing file that bypasses the FUSE mount.
    pub fn path(&self) -> PathBuf {
        format!("/proc/thread-self/fd/{}", self.file.as_raw_fd()).into()
    }

    fn save_for_undo(&mut self, range: Range<u64>) -> io::Result<()> {
        self.unsynced
            .save_for_undo(&self.file, range, monotonic_ns())
    }

    /// Classifies a write up to `end` as an overwrite or an allocation. Holes count as allocated.
    pub fn classify_write(&self, end: u64) -> CallKind {
        let metadata = self.file.metadata();
        let (length, blocks) = metadata.map_or((0, 0), |file| (file.len(), file.blocks()));
        CallKind::Write {
            allocates: end > length.max(blocks * 512),
            file_bytes: end.max(length),
        }
    }

    pub fn read(&self, offset: u64, size: u32) -> io::Result<Vec<u8>> {
        let left = self.file.metadata()?.len().saturating_sub(offset);
        let mut data = vec![0; left.min(size.into()) as usize];
        self.file.read_exact_at(&mut data, offset)?;
        Ok(data)
    }

    pub fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.save_for_undo(offset..offset + data.len() as u64)?;
        self.file.write_all_at(data, offset)
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.save_for_undo(0..0)?;
        self.file.set_len(len)?;
        self.unsynced.resize(len);
        Ok(())
    }

    pub fn allocate(&mut self, offset: u64, len: u64, mode: i32) -> io::Result<()> {
        let erases = mode & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) != 0;
        let before = self.file.metadata()?.len();
        self.save_for_undo(offset..if erases { before.min(offset + len) } else { 0 })?;
        let mode = FallocateFlags::from_bits_retain(mode);
        fallocate(&self.file, mode, offset as i64, len as i64)?;
        let after = self.file.metadata()?.len();
        if after > before {
            self.unsynced.resize(after);
        }
        Ok(())
    }

    /// Adds a byte range to a thread's pending synchronous write.
    pub fn record_synchronous_write(&mut self, thread: u32, part: Range<u64>) {
        let range = self.synchronous.entry(thread).or_insert(part.clone());
        *range = range.start.min(part.start)..range.end.max(part.end);
    }

    /// The byte range that a thread's sync request covers; `None` for the whole file.
    pub fn take_sync_range(&mut self, thread: u32) -> Option<Range<u64>> {
        self.synchronous.remove(&thread)
    }

    pub fn sync(&mut self, range: Option<&Range<u64>>) -> io::Result<()> {
        match range {
            Some(range) => self.unsynced.sync_range(range, self.file.metadata()?.len()),
            None => self.unsynced.sync(),
        }
        Ok(())
    }

    /// Marks writes as clean without making them durable.
    pub fn discard_unsynced(&mut self, range: Option<&Range<u64>>) {
        self.unsynced.expire_old_changes(monotonic_ns());
        self.unsynced.discard_unsynced(range);
    }
}

type Listing = Vec<(INodeNo, FileType, OsString)>;

/// The inodes that the kernel knows or that have unsynced writes.
pub struct Inodes {
    inodes: BTreeMap<u64, Inode>,
    /// The FUSE inode number for each underlying device and inode.
    numbers: HashMap<(u64, u64), u64>,
    /// The entries of open directories, whose offsets must not shift when files are removed.
    listings: HashMap<u64, Listing>,
    last_number: u64,
    journal: Journal,
}

impl Inodes {
    pub fn new(root: &Path) -> io::Result<Inodes> {
        let root = Inode::new(File::open(root)?, 1, false);
        Ok(Inodes {
            inodes: BTreeMap::from([(INodeNo::ROOT.0, root)]),
            numbers: HashMap::new(),
            listings: HashMap::new(),
            last_number: SPARE_NUMBERS,
            journal: Journal::default(),
        })
    }

    /// An unused inode number or directory handle.
    pub fn allocate_inode_or_handle(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn get(&mut self, ino: INodeNo) -> io::Result<&mut Inode> {
        Ok(self.inodes.get_mut(&ino.0).ok_or(Errno::ESTALE)?)
    }

    pub fn child_path(&mut self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.get(parent)?.path().join(name))
    }

    /// The path of an inode, or of an entry of that directory, relative to the data directory.
    pub fn relative_path(&mut self, ino: INodeNo, name: Option<&OsStr>) -> Option<PathBuf> {
        let root = fs::read_link(self.get(INodeNo::ROOT).ok()?.path()).ok()?;
        let mut path = fs::read_link(self.get(ino).ok()?.path()).ok()?;
        path.extend(name);
        if path == root {
            Some(".".into())
        } else {
            Some(path.strip_prefix(root).ok()?.to_owned())
        }
    }

    /// Looks up a directory entry and increments the kernel's reference count of its inode.
    pub fn lookup(&mut self, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let path = self.child_path(parent, name)?;
        let found = fs::symlink_metadata(&path)?;
        let key = (found.dev(), found.ino());
        if !self.numbers.contains_key(&key) {
            let flags = libc::O_NOFOLLOW | if found.is_file() { 0 } else { libc::O_PATH };
            let file = File::options()
                .read(true)
                .write(found.is_file())
                .custom_flags(flags)
                .open(path)?;
            // Listings report the underlying number.
            let number = if self.inodes.contains_key(&found.ino()) {
                self.allocate_inode_or_handle()
            } else {
                found.ino()
            };
            self.numbers.insert(key, number);
            let is_probe = probe::parse_fault_number(name).is_some();
            self.inodes.insert(number, Inode::new(file, 0, is_probe));
        }
        let ino = INodeNo(self.numbers[&key]);
        let inode = self.get(ino)?;
        inode.lookups += 1;
        inode.parent = parent;
        self.attributes(ino)
    }

    pub fn forget(&mut self, ino: INodeNo, lookups: u64) {
        let Ok(inode) = self.get(ino) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if inode.lookups == 0
            && let Ok(file) = inode.file.metadata()
            && (inode.unsynced.is_empty() || file.nlink() == 0)
        {
            self.numbers.remove(&(file.dev(), file.ino()));
            self.inodes.remove(&ino.0);
        }
    }

    pub fn attributes(&mut self, ino: INodeNo) -> io::Result<FileAttr> {
        let file = self.get(ino)?.file.metadata()?;
        Ok(FileAttr {
            ino,
            size: file.len(),
            blocks: file.blocks(),
            atime: file.accessed()?,
            mtime: file.modified()?,
            ctime: UNIX_EPOCH + Duration::new(file.ctime().max(0) as u64, file.ctime_nsec() as u32),
            crtime: UNIX_EPOCH,
            kind: FileType::from_std(file.file_type()).ok_or(Errno::EIO)?,
            perm: (file.mode() & 0o7777) as u16,
            nlink: file.nlink() as u32,
            uid: file.uid(),
            gid: file.gid(),
            rdev: file.rdev() as u32,
            blksize: file.blksize() as u32,
            flags: 0,
        })
    }

    /// All entries of an open directory. The listing is refreshed when `offset` is 0.
    pub fn list_directory(
        &mut self,
        ino: INodeNo,
        handle: u64,
        offset: u64,
    ) -> io::Result<&Listing> {
        if offset == 0 || !self.listings.contains_key(&handle) {
            let path = self.get(ino)?.path();
            let dots = [(ino, "."), (self.get(ino)?.parent, "..")];
            let mut listing =
                Vec::from(dots.map(|(ino, name)| (ino, FileType::Directory, name.into())));
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let kind = FileType::from_std(entry.file_type()?).ok_or(Errno::EIO)?;
                if probe::parse_fault_number(&entry.file_name()).is_none() {
                    listing.push((INodeNo(entry.ino()), kind, entry.file_name()));
                }
            }
            self.listings.insert(handle, listing);
        }
        Ok(&self.listings[&handle])
    }

    pub fn release_directory_handle(&mut self, handle: u64) {
        self.listings.remove(&handle);
    }

    /// Syncs a file, or a range of it, for a program that asks for that.
    pub fn sync_file(&mut self, ino: INodeNo, range: Option<&Range<u64>>) -> io::Result<()> {
        let inode = self.get(ino)?;
        inode.sync(range)?;
        if !inode.is_probe {
            self.commit_journal();
        }
        Ok(())
    }

    /// Shrinking is durable at once, and so are the changes to directories before it.
    pub fn set_len(&mut self, ino: INodeNo, len: u64) -> io::Result<()> {
        let inode = self.get(ino)?;
        let shrinks = len < inode.file.metadata()?.len() && !inode.is_probe;
        inode.set_len(len)?;
        if shrinks {
            self.commit_journal();
        }
        Ok(())
    }

    fn non_probe_inodes(&mut self) -> impl Iterator<Item = &mut Inode> {
        self.inodes.values_mut().filter(|inode| !inode.is_probe)
    }

    pub fn sync_directories(&mut self) {
        self.commit_journal();
        self.non_probe_inodes()
            .for_each(|inode| inode.unsynced.commit_rename());
    }

    pub fn sync_all(&mut self) {
        self.commit_journal();
        self.non_probe_inodes()
            .for_each(|inode| inode.unsynced.sync());
    }

    pub fn discard_all_unsynced(&mut self) {
        self.non_probe_inodes()
            .for_each(|inode| inode.discard_unsynced(None));
    }

    /// The paths of the files that may be memory-mapped, and so may have dirty pages in the kernel.
    pub fn mmap_candidate_paths(&mut self) -> Vec<PathBuf> {
        let open = self
            .non_probe_inodes()
            .filter(|file| file.mappable_handles > 0);
        open.filter_map(|file| fs::read_link(file.path()).ok())
            .collect()
    }

    /// Undoes unsynced writes and changes to directories; with `tear`, only the writes after a random sector.
    /// Returns the sorted relative paths of the services' files that changed.
    pub fn drop_unsynced_writes(&mut self, mut tear: Option<Random>) -> io::Result<Vec<String>> {
        let root = fs::read_link(self.get(INodeNo::ROOT)?.path())?;
        let (now_ns, mut files) = (monotonic_ns(), Vec::new());
        // A file that keeps a part of an append has its new length from a commit of the journal.
        if tear.is_some() {
            self.commit_journal();
        }
        let expired = self.journal.take_expired(now_ns);
        self.release(&expired);
        let changes = self.journal.take_all();
        self.empty_replacements(&changes)?;
        let needed = Vec::from_iter(changes.iter().flat_map(Change::inodes));
        for (&number, inode) in &mut self.inodes {
            inode.synchronous.clear();
            inode.unsynced.expire_old_changes(now_ns);
            if inode.unsynced.is_empty() {
                continue;
            }
            let has_name = inode.file.metadata()?.nlink() > 0;
            if !has_name && !needed.contains(&INodeNo(number)) {
                continue;
            }
            let log = std::mem::take(&mut inode.unsynced);
            let from = tear
                .as_mut()
                .map_or(0, |random| log.random_tear_offset(random));
            if log.undo(&inode.file, from)? && has_name && !inode.is_probe {
                let path = fs::read_link(inode.path())?;
                let relative = path.strip_prefix(&root).unwrap_or(&path);
                files.push(relative.display().to_string());
            }
        }
        for change in changes.iter().rev() {
            files.extend(self.undo(change)?.map(|path| path.display().to_string()));
        }
        self.release(&changes);
        files.sort();
        files.dedup();
        Ok(files)
    }
}
