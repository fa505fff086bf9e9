//! The changes to directories that are not durable yet.
//!
//! ext4 and XFS write such changes to one journal, in order, so a power loss takes only the latest ones. Any
//! sync may commit the journal, and therefore does so here. So does whatever this module cannot undo, such as
//! a change to a directory tree: a real journal may commit at any time.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use fuser::INodeNo;

use super::unsynced::WRITEBACK_AGE;

/// A full journal commits. This also limits the descriptors that its entries keep open.
const CHANGES_MAX: usize = 1024;

/// A name in a directory.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub parent: INodeNo,
    pub name: OsString,
}

/// A change to the names of regular files.
#[derive(Debug, Clone)]
pub(super) enum Change {
    Create(Entry),
    Remove(Entry, INodeNo),
    Rename {
        from: Entry,
        to: Entry,
        moved: INodeNo,
        replaced: Option<INodeNo>,
    },
}

impl Change {
    /// The inodes that undoing it needs.
    pub fn inodes(&self) -> Vec<INodeNo> {
        match self {
            Change::Create(entry) => vec![entry.parent],
            Change::Remove(entry, file) => vec![entry.parent, *file],
            Change::Rename {
                from,
                to,
                moved,
                replaced,
            } => {
                let mut inodes = vec![from.parent, to.parent, *moved];
                inodes.extend(replaced);
                inodes
            }
        }
    }
}

/// The changes with their times, oldest first.
#[derive(Default)]
pub(super) struct Journal(VecDeque<(u64, Change)>);

impl Journal {
    pub fn push(&mut self, change: Change, now_ns: u64) {
        self.0.push_back((now_ns, change));
    }

    /// Removes the changes that have become durable without a sync. XFS commits them as late as Linux writes
    /// data back.
    pub fn take_expired(&mut self, now_ns: u64) -> Vec<Change> {
        let age_ns = WRITEBACK_AGE.as_nanos() as u64;
        let old = self
            .0
            .partition_point(|(at_ns, _)| now_ns.saturating_sub(*at_ns) >= age_ns);
        let count = old.max(self.0.len().saturating_sub(CHANGES_MAX));
        self.0.drain(..count).map(|(_, change)| change).collect()
    }

    pub fn take_all(&mut self) -> Vec<Change> {
        self.0.drain(..).map(|(_, change)| change).collect()
    }
}

/// Gives a name to a copy of a file that has none, since Linux cannot link such a file again.
pub(super) fn restore(removed: &Path, path: &Path) -> io::Result<()> {
    let metadata = fs::metadata(removed)?;
    let mut copy = File::create_new(path)?;
    io::copy(&mut File::open(removed)?, &mut copy)?;
    fchown(&copy, Some(metadata.uid()), Some(metadata.gid()))?;
    copy.set_permissions(metadata.permissions())
}
