//! Creates, removes and renames directory entries, and undoes those changes in a power loss.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use fuser::INodeNo;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use super::Inodes;
use crate::clock::monotonic_ns;
use crate::disk::journal::{self, Change, Entry};
use crate::disk::probe;
use crate::disk::rules::Caller;

/// A directory, and a name in it.
type Name<'a> = (INodeNo, &'a OsStr);

fn entry((parent, name): Name<'_>) -> Entry {
    Entry {
        parent,
        name: name.to_owned(),
    }
}

impl Inodes {
    fn inode_number_of(&self, path: &Path) -> Option<INodeNo> {
        let found = fs::symlink_metadata(path).ok()?;
        let number = self.numbers.get(&(found.dev(), found.ino()))?;
        Some(INodeNo(*number))
    }

    /// The inode at a path, if it is a regular file with no other name.
    fn plain_file_at(&self, path: &Path) -> Option<INodeNo> {
        let found = fs::symlink_metadata(path).ok()?;
        if !found.is_file() || found.nlink() > 1 {
            return None;
        }
        self.inode_number_of(path)
    }

    /// Keeps a service's change for a power loss. Any other is durable at once, with all before it.
    fn record(&mut self, caller: Caller, name: &OsStr, change: Option<Change>) -> io::Result<()> {
        if probe::parse_fault_number(name).is_some() {
            return Ok(());
        }
        let Some(change) = change.filter(|_| caller == Caller::Service) else {
            self.commit_journal();
            return Ok(());
        };
        for ino in change.inodes() {
            self.get(ino)?.lookups += 1;
        }
        let now_ns = monotonic_ns();
        self.journal.push(change, now_ns);
        let expired = self.journal.take_expired(now_ns);
        self.release(&expired);
        Ok(())
    }

    pub(super) fn release(&mut self, changes: &[Change]) {
        for ino in changes.iter().flat_map(Change::inodes) {
            self.forget(ino, 1);
        }
    }

    /// Makes all changes to directories durable.
    pub fn commit_journal(&mut self) {
        let changes = self.journal.take_all();
        self.release(&changes);
    }

    /// Notes an entry that was just created and looked up.
    pub fn record_creation(&mut self, caller: Caller, name: Name<'_>) -> io::Result<()> {
        let path = self.child_path(name.0, name.1)?;
        let change = self
            .plain_file_at(&path)
            .map(|_| Change::Create(entry(name)));
        self.record(caller, name.1, change)
    }

    pub fn remove_file(&mut self, caller: Caller, name: Name<'_>) -> io::Result<()> {
        let path = self.child_path(name.0, name.1)?;
        let file = self.plain_file_at(&path);
        fs::remove_file(path)?;
        let change = file.map(|file| Change::Remove(entry(name), file));
        self.record(caller, name.1, change)
    }

    pub fn rename(
        &mut self,
        caller: Caller,
        [from, to]: [Name<'_>; 2],
        flags: RenameFlags,
    ) -> io::Result<()> {
        let old_path = self.child_path(from.0, from.1)?;
        let new_path = self.child_path(to.0, to.1)?;
        let replaced = self.plain_file_at(&new_path);
        let can_undo = !flags.contains(RenameFlags::RENAME_EXCHANGE)
            && (replaced.is_some() || new_path.symlink_metadata().is_err());
        let change = match self.plain_file_at(&old_path) {
            Some(moved) if can_undo => Some(Change::Rename {
                from: entry(from),
                to: entry(to),
                moved,
                replaced,
            }),
            _ => None,
        };
        let [moved, overwritten] = [&old_path, &new_path].map(|path| self.inode_number_of(path));
        renameat2(AT_FDCWD, &old_path, AT_FDCWD, &new_path, flags)?;
        if let Some(moved) = moved {
            self.get(moved)?.parent = to.0;
        }
        if let Some((new, old)) = moved.zip(overwritten).filter(|_| flags.is_empty()) {
            self.keep_replaced_content(new, old)?;
        }
        self.record(caller, from.1, change)
    }

    /// If a file without durable content replaces another, a power loss restores the other's content, as on
    /// ext4 with its default `auto_da_alloc`.
    fn keep_replaced_content(&mut self, new: INodeNo, old: INodeNo) -> io::Result<()> {
        let (now_ns, source) = (monotonic_ns(), self.get(new)?);
        source.unsynced.expire_old_changes(now_ns);
        let len = source.file.metadata()?.len();
        let is_unwritten = source.unsynced.has_no_durable_content();
        let target = self.get(old)?;
        if is_unwritten && target.file.metadata()?.is_file() {
            let log = target
                .unsynced
                .undo_log_for_replacement(&target.file, len, now_ns)?;
            self.get(new)?.unsynced = log;
        }
        Ok(())
    }

    /// Undoes a change, and returns the path of its entry, relative to the data directory. A file that gets
    /// its name back must already have lost its unsynced writes.
    pub(super) fn undo(&mut self, change: &Change) -> io::Result<Option<PathBuf>> {
        let changed = match change {
            Change::Create(entry) => {
                fs::remove_file(self.child_path(entry.parent, &entry.name)?)?;
                entry
            }
            Change::Remove(entry, file) => {
                let path = self.child_path(entry.parent, &entry.name)?;
                journal::restore(&self.get(*file)?.path(), &path)?;
                entry
            }
            Change::Rename {
                from, to, replaced, ..
            } => {
                let new_path = self.child_path(to.parent, &to.name)?;
                fs::rename(&new_path, self.child_path(from.parent, &from.name)?)?;
                if let Some(file) = replaced {
                    journal::restore(&self.get(*file)?.path(), &new_path)?;
                }
                to
            }
        };
        Ok(self.relative_path(changed.parent, Some(&changed.name)))
    }

    /// Empties the files whose undo log has the content of the file that they replaced, because that file
    /// is about to get its name back.
    pub(super) fn empty_replacements(&mut self, changes: &[Change]) -> io::Result<()> {
        for change in changes {
            if let Change::Rename {
                moved,
                replaced: Some(_),
                ..
            } = change
                && let inode = self.get(*moved)?
                && inode.unsynced.has_replaced_a_file()
            {
                inode.unsynced.sync();
                inode.file.set_len(0)?;
            }
        }
        Ok(())
    }
}
