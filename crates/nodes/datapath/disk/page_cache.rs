//! Removes the bytes of a failed write from the kernel's page cache.
//!
//! The kernel copies a write into the cache before it asks the layer, and leaves it there after an
//! error. So the pages are invalidated before the writer gets its error. An invalidation waits for
//! locked pages, which has two consequences:
//!
//! - The writer keeps its last page locked if that was not cached. Nobody can have read such a page,
//!   so the error is sent as soon as the invalidation blocks.
//! - A blocked thread survives SIGKILL. It therefore holds only a clone of the FUSE device: the
//!   original closes with the layer, which ends the write and unlocks the page.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::Builder;
use std::time::Duration;

use fuser::{INodeNo, ReplyWrite};
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Pid, gettid};

use crate::actions::disk::DEVICE;

use crate::tree;

/// `FUSE_NOTIFY_INVAL_INODE` of `linux/fuse.h`, and the length of its message.
const INVALIDATE_INODE: u32 = 2;
const MESSAGE_BYTES: u32 = 40;
const POLL: Duration = Duration::from_millis(1);
/// An invalidation that sleeps for fewer polls in a row may only be waiting for a read.
const BLOCKED_POLLS: u32 = 3;

nix::ioctl_read!(clone_device, 229, 0, u32);

/// A write whose caller still waits for its error.
pub(super) struct FailedWrite {
    pub ino: INodeNo,
    pub bytes: Range<u64>,
    pub error: io::Error,
    pub reply: ReplyWrite,
}

/// Starts the threads that undo and answer failed writes. Call it from a thread of the layer.
pub(super) fn start(device: &File) -> io::Result<mpsc::Sender<FailedWrite>> {
    let (invalidate, messages) = mpsc::channel::<(Vec<u8>, mpsc::Sender<()>)>();
    let ((report, started), original) = (mpsc::channel(), device.as_raw_fd());
    let invalidator = move || match keep_only_clone_of(original) {
        Ok(mut clone) => {
            let _ = report.send(Ok(gettid()));
            for (message, _dropped_when_done) in messages {
                // The kernel may have forgotten the inode, and its pages with it.
                let _ = clone.write_all(&message);
            }
        }
        Err(error) => drop(report.send(Err(error))),
    };
    Builder::new()
        .name("disk-cache".to_owned())
        .spawn(invalidator)?;
    let thread = started.recv().map_err(io::Error::other)??;
    let (sender, failed) = mpsc::channel::<FailedWrite>();
    Builder::new()
        .name("disk-errors".to_owned())
        .spawn(move || {
            for write in failed {
                let ((pending, done), mut blocked) = (mpsc::channel(), 0);
                let _ = invalidate.send((invalidation_of(&write), pending));
                while blocked < BLOCKED_POLLS
                    && done.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout)
                {
                    blocked = if is_blocked(thread) { blocked + 1 } else { 0 };
                }
                write.reply.error(write.error.into());
            }
        })?;
    Ok(sender)
}

/// Gives this thread a descriptor table with only the standard streams and a clone of the device.
fn keep_only_clone_of(original: RawFd) -> io::Result<File> {
    unshare(CloneFlags::CLONE_FILES)?;
    let clone = File::options().read(true).write(true).open(DEVICE)?;
    let (mut original, kept) = (original.cast_unsigned(), clone.as_raw_fd().cast_unsigned());
    // SAFETY: the kernel reads one descriptor number from the pointer.
    unsafe { clone_device(clone.as_raw_fd(), &raw mut original) }?;
    for (first, last) in [(3, kept.saturating_sub(1)), (kept + 1, u32::MAX)] {
        if first <= last {
            // SAFETY: this closes only the thread's private copies, and it owns none but `clone`.
            Errno::result(unsafe { libc::close_range(first, last, 0) })?;
        }
    }
    Ok(clone)
}

fn invalidation_of(FailedWrite { ino, bytes, .. }: &FailedWrite) -> Vec<u8> {
    let header = [MESSAGE_BYTES, INVALIDATE_INODE].map(u32::to_ne_bytes);
    // A notification has the request number 0.
    let fields = [0, ino.0, bytes.start, bytes.end - bytes.start].map(u64::to_ne_bytes);
    [header.concat(), fields.concat()].concat()
}

fn is_blocked(thread: Pid) -> bool {
    tree::thread_state("self", thread.as_raw()).is_none_or(|state| state == 'D')
}
