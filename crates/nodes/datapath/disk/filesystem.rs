//! Serves the kernel's FUSE requests from the underlying directory, subject to the fault rules.
//!
//! The kernel handles permissions and file locks itself, and turns `msync` and `O_SYNC` or `O_DSYNC`
//! writes into writes followed by `fsync`. It drops a file's cached pages at every `open` and never
//! caches its length, so a restarted service cannot see what a power loss has removed.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown, lchown, symlink};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, UNIX_EPOCH};

use fuser::{
    FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen,
    ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, TimeOrNow, WriteFlags,
};
use nix::fcntl::{self, AT_FDCWD, AtFlags, readlinkat};
use nix::sys::stat::{self, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::statvfs::fstatvfs;
use nix::sys::time::TimeSpec;
use nix::unistd::{Whence, getegid, geteuid, linkat, lseek};

use super::inodes::Inodes;
use super::interception::{Place, ReplyGate};
use super::page_cache::FailedWrite;
use super::probe;
use super::rules::{CallKind, Caller};
use super::state::{CallOutcome, Command, LayerState};
use crate::actions::file_trigger::FileCall;
use crate::lock::lock;

pub(super) struct PassthroughFs {
    pub state: Arc<Mutex<LayerState>>,
    /// Wakes the thread that releases delayed calls.
    pub wake: mpsc::Sender<Command>,
    pub failed_writes: mpsc::Sender<FailedWrite>,
}

impl PassthroughFs {
    fn with_inodes<T>(&self, call: impl FnOnce(&mut Inodes) -> io::Result<T>) -> io::Result<T> {
        call(&mut lock(&self.state).inodes)
    }

    fn submit_call(
        &self,
        thread: Option<u32>,
        caller: Caller,
        call: CallKind,
        complete: impl FnOnce(io::Result<&mut Inodes>) + Send + 'static,
    ) {
        let submitted = lock(&self.state).submit_call(thread, caller, call, complete);
        if submitted == CallOutcome::Delayed {
            // The receiver lasts as long as the agent.
            let _ = self.wake.send(Box::new(|_| {}));
        }
    }

    fn submit_unless_held(
        &self,
        kind: FileCall,
        thread: Option<u32>,
        files: &[Place<'_>],
        perform: impl FnOnce(io::Result<&mut LayerState>, ReplyGate) + Send + 'static,
    ) {
        lock(&self.state).intercept((kind, files), thread, &self.wake, perform);
    }

    /// Creates a directory entry that belongs to the caller, who opens it with `open_flags`.
    fn create_entry(
        &self,
        (request, owner): (&Request, Owner),
        (parent, name): (INodeNo, &OsStr),
        open_flags: i32,
        create: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
        reply: impl FnOnce(io::Result<FileAttr>) + Send + 'static,
    ) {
        let [thread, uid, gid] = [request.pid(), owner.uid, owner.gid];
        let files = [(parent, Some(name))];
        let name = name.to_owned();
        self.submit_unless_held(
            FileCall::Create,
            Some(thread),
            &files,
            move |state, gate| {
                let created = state.and_then(|LayerState { inodes, rules, .. }| {
                    let caller = Caller::of_thread(thread);
                    rules.inject_error(caller, CallKind::NEW_ENTRY)?;
                    let path = inodes.child_path(parent, &name)?;
                    create(&path)?;
                    if (uid, gid) != (geteuid().as_raw(), getegid().as_raw()) {
                        let inherits_group =
                            u32::from(inodes.attributes(parent)?.perm) & libc::S_ISGID != 0;
                        lchown(&path, Some(uid), (!inherits_group).then_some(gid))?;
                    }
                    let file = inodes.lookup(parent, &name)?;
                    inodes.record_creation(caller, (parent, &name))?;
                    update_handle_count(inodes, file.ino, open_flags, 1);
                    Ok(file)
                });
                gate.send(|| reply(created));
            },
        );
    }
}

/// Updates an inode's count of read-write handles when one is opened or closed.
fn update_handle_count(inodes: &mut Inodes, ino: INodeNo, flags: i32, change: i64) {
    if flags & libc::O_ACCMODE == libc::O_RDWR
        && let Ok(inode) = inodes.get(ino)
    {
        inode.mappable_handles = inode.mappable_handles.saturating_add_signed(change);
    }
}

/// How long the kernel may cache attributes. A power loss changes regular files behind its back, so
/// theirs are never cached.
fn attribute_ttl(attributes: &FileAttr) -> Duration {
    match attributes.kind {
        FileType::RegularFile => Duration::ZERO,
        _ => Duration::from_secs(60),
    }
}

fn reply_entry(reply: ReplyEntry, result: io::Result<FileAttr>) {
    match result {
        Ok(found) => reply.entry(&attribute_ttl(&found), &found, Generation(0)),
        Err(error) => reply.error(error.into()),
    }
}

fn reply_attributes(reply: ReplyAttr, result: io::Result<FileAttr>) {
    match result {
        Ok(found) => reply.attr(&attribute_ttl(&found), &found),
        Err(error) => reply.error(error.into()),
    }
}

fn reply_empty(reply: ReplyEmpty, result: io::Result<()>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}

fn to_timespec(time: Option<TimeOrNow>) -> TimeSpec {
    match time {
        None => TimeSpec::UTIME_OMIT,
        Some(TimeOrNow::Now) => TimeSpec::UTIME_NOW,
        Some(TimeOrNow::SpecificTime(time)) => {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().into()
        }
    }
}

impl Filesystem for PassthroughFs {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // The parts of a large direct write must arrive in order, so that a fault cuts off its end.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        reply_entry(
            reply,
            self.with_inodes(|inodes| inodes.lookup(parent, name)),
        );
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        lock(&self.state).inodes.forget(ino, lookups);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply_attributes(reply, self.with_inodes(|inodes| inodes.attributes(ino)));
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let SetAttr {
            mode,
            uid,
            gid,
            size,
            atime,
            mtime,
            ..
        } = changes;
        let thread = request.pid();
        let change = move |inodes: &mut Inodes| {
            let path = inodes.get(ino)?.path();
            if uid.is_some() || gid.is_some() {
                chown(&path, uid, gid)?;
            }
            if let Some(mode) = mode {
                fs::set_permissions(&path, Permissions::from_mode(mode.bits().into()))?;
            }
            if let Some(size) = size {
                inodes.set_len(ino, size)?;
                if Caller::of_thread(thread) == Caller::Agent {
                    inodes.get(ino)?.sync(None)?;
                }
            }
            if atime.is_some() || mtime.is_some() {
                let follow = UtimensatFlags::FollowSymlink;
                utimensat(
                    AT_FDCWD,
                    &path,
                    &to_timespec(atime),
                    &to_timespec(mtime),
                    follow,
                )?;
            }
            inodes.attributes(ino)
        };
        self.submit_unless_held(
            FileCall::Truncate,
            size.and(Some(thread)),
            &[(ino, None)],
            move |state, gate| {
                let changed = state.and_then(|state| change(&mut state.inodes));
                gate.send(|| reply_attributes(reply, changed));
            },
        );
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        match self.with_inodes(|inodes| Ok(readlinkat(&inodes.get(ino)?.file, "")?)) {
            Ok(target) => reply.data(target.as_bytes()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],

        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::NamedPipe => SFlag::S_IFIFO,
            FileType::CharDevice => SFlag::S_IFCHR,
            FileType::BlockDevice => SFlag::S_IFBLK,
            FileType::Directory => SFlag::S_IFDIR,
            FileType::RegularFile => SFlag::S_IFREG,
            FileType::Symlink => SFlag::S_IFLNK,
            FileType::Socket => SFlag::S_IFSOCK,
        };
        let mode = stat::Mode::from_bits_truncate(mode.bits().into());
        let create = move |path: &Path| Ok(mknod(path, kind, mode, device.into())?);
        self.create_entry((request, owner), (parent, name), 0, create, |it| {
            reply_entry(reply, it)
        });
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],

        reply: ReplyEntry,
    ) {
        let create = move |path: &Path| DirBuilder::new().mode(mode.bits().into()).create(path);
        self.create_entry((request, owner), (parent, name), 0, create, |it| {
            reply_entry(reply, it)
        });
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let target = target.to_owned();
        let create = move |path: &Path| symlink(target, path);
        self.create_entry((request, owner), (parent, name), 0, create, |it| {
            reply_entry(reply, it)
        });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        OpenFlags(open_flags): OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],

        reply: ReplyCreate,
    ) {
        let caller = match (
            Caller::of_thread(request.pid()),
            probe::parse_fault_number(name),
        ) {
            (Caller::Agent, Some(fault)) => Caller::Probe(fault),
            (caller, _) => caller,
        };
        let mut options = File::options();
        options
            .write(true)
            .create_new(true)
            .mode(mode.bits().into());
        let (handle, flags) = (caller.to_file_handle(), FopenFlags::empty());
        let create = move |path: &Path| options.open(path).map(drop);
        self.create_entry(
            (request, owner),
            (parent, name),
            open_flags,
            create,
            move |created| match created {
                Ok(file) => {
                    reply.created(&attribute_ttl(&file), &file, Generation(0), handle, flags)
                }
                Err(error) => reply.error(error.into()),
            },
        );
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (files, name) = ([(parent, Some(name))], name.to_owned());
        let caller = Caller::of_thread(request.pid());
        self.submit_unless_held(
            FileCall::Unlink,
            Some(request.pid()),
            &files,
            move |state, gate| {
                let removed =
                    state.and_then(|state| state.inodes.remove_file(caller, (parent, &name)));
                gate.send(|| reply_empty(reply, removed));
            },
        );
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.with_inodes(|inodes| {
            fs::remove_dir(inodes.child_path(parent, name)?)?;
            inodes.commit_journal();
            Ok(())
        });
        reply_empty(reply, removed);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let files = [(parent, Some(name)), (new_parent, Some(new_name))];
        let (name, new_name) = (name.to_owned(), new_name.to_owned());
        let caller = Caller::of_thread(request.pid());
        self.submit_unless_held(
            FileCall::Rename,
            Some(request.pid()),
            &files,
            move |state, gate| {
                let renamed = state.and_then(|LayerState { inodes, .. }| {
                    let flags = fcntl::RenameFlags::from_bits_retain(flags.bits());
                    inodes.rename(caller, [(parent, &name), (new_parent, &new_name)], flags)
                });
                gate.send(|| reply_empty(reply, renamed));
            },
        );
    }

    fn link(&self, _: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let linked = self.with_inodes(|inodes| {
            let (from, to) = (inodes.get(ino)?.path(), inodes.child_path(parent, name)?);
            linkat(AT_FDCWD, &from, AT_FDCWD, &to, AtFlags::AT_SYMLINK_FOLLOW)?;
            inodes.commit_journal();
            inodes.lookup(parent, name)
        });
        reply_entry(reply, linked);
    }

    fn open(&self, request: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        update_handle_count(&mut lock(&self.state).inodes, ino, flags.0, 1);
        let caller = Caller::of_thread(request.pid());
        reply.opened(caller.to_file_handle(), FopenFlags::empty());
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        flags: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        update_handle_count(&mut lock(&self.state).inodes, ino, flags.0, -1);
        reply.ok();
    }

    fn read(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let (thread, caller) = (Some(request.pid()), Caller::of_handle(handle));
        self.submit_call(thread, caller, CallKind::Read, move |inodes| {
            match inodes.and_then(|inodes| inodes.get(ino)?.read(offset, size)) {
                Ok(data) => reply.data(&data),
                Err(error) => reply.error(error.into()),
            }
        });
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        origin: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (caller, data) = (Caller::of_handle(handle), data.to_vec());
        lock(&self.state).used |= caller == Caller::Service;
        let end = offset + data.len() as u64;
        let call = match self.with_inodes(|inodes| Ok(inodes.get(ino)?.classify_write(end))) {
            Ok(call) => call,
            Err(error) => return reply.error(error.into()),
        };
        // A killed process waits for the writeback of its mapped pages, which names no thread.
        let thread = (!origin.contains(WriteFlags::FUSE_WRITE_CACHE)).then_some(request.pid());
        let is_writeback = thread.is_none() && lock(&self.state).is_writing_back;
        let synchronous = thread.filter(|_| flags.0 & libc::O_DSYNC != 0);
        // A direct synchronous write flushes the disk's cache, and with it earlier direct writes.
        let is_direct = flags.0 & libc::O_DIRECT != 0;
        let failed_writes = self.failed_writes.clone();
        let complete = move |inodes: io::Result<&mut Inodes>, gate: ReplyGate| {
            let written = inodes.and_then(|inodes| {
                let inode = inodes.get(ino)?;
                inode.write(offset, &data)?;
                if caller == Caller::Agent || (synchronous.is_some() && is_direct) {
                    inode.sync(None)?;
                } else if is_writeback {
                    inode.sync(Some(&(offset..end)))?;
                } else if let Some(thread) = synchronous {
                    inode.record_synchronous_write(thread, offset..end);
                }
                Ok(())
            });
            gate.send(move || match written {
                Ok(()) => reply.written(data.len() as u32),
                Err(error) if thread.is_some() && !is_direct => {
                    // A reply that is dropped fails its call too.
                    let _ = failed_writes.send(FailedWrite {
                        ino,
                        bytes: offset..end,
                        error,
                        reply,
                    });
                }
                Err(error) => reply.error(error.into()),
            });
        };
        self.submit_unless_held(
            FileCall::Write,
            thread,
            &[(ino, None)],
            move |state, gate| match state {
                Ok(state) => _ = state.submit_call(thread, caller, call, |it| complete(it, gate)),
                Err(error) => complete(Err(error), gate),
            },
        );
    }

    fn fallocate(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        len: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mode = mode.bits();
        let call = match self
            .with_inodes(|inodes| Ok(inodes.get(ino)?.classify_write(offset + len)))
        {
            Ok(CallKind::Write { file_bytes, .. }) if mode & libc::FALLOC_FL_PUNCH_HOLE != 0 => {
                CallKind::Write {
                    allocates: false,
                    file_bytes,
                }
            }
            Ok(call) => call,
            Err(error) => return reply.error(error.into()),
        };
        let (thread, caller) = (Some(request.pid()), Caller::of_handle(handle));
        self.submit_call(thread, caller, call, move |inodes| {
            let done = inodes.and_then(|inodes| inodes.get(ino)?.allocate(offset, len, mode));
            reply_empty(reply, done);
        });
    }

    fn fsync(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let (thread, caller) = (request.pid(), Caller::of_handle(handle));
        let range = match self.with_inodes(|inodes| Ok(inodes.get(ino)?.take_sync_range(thread))) {
            Ok(range) => range,
            Err(error) => return reply.error(error.into()),
        };
        let to_sync = range.clone();
        let complete = move |inodes: io::Result<&mut Inodes>, gate: ReplyGate| {
            let synced = inodes.and_then(|inodes| inodes.sync_file(ino, to_sync.as_ref()));
            gate.send(|| reply_empty(reply, synced));
        };
        self.submit_unless_held(
            FileCall::Sync,
            Some(thread),
            &[(ino, None)],
            move |state, gate| {
                let state = match state {
                    Ok(state) => state,
                    Err(error) => return complete(Err(error), gate),
                };
                let submitted = state.submit_call(Some(thread), caller, CallKind::Sync, |it| {
                    complete(it, gate)
                });
                if submitted == CallOutcome::Discarded
                    && let Ok(inode) = state.inodes.get(ino)
                {
                    inode.discard_unsynced(range.as_ref());
                }
            },
        );
    }

    // Never delayed: the kernel locks the directory meanwhile, which would block the agent too.
    fn fsyncdir(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let caller = Caller::of_thread(request.pid());
        let complete = |inodes: io::Result<&mut Inodes>, gate: ReplyGate| {
            let synced = inodes.map(Inodes::sync_directories);
            gate.send(|| reply_empty(reply, synced));
        };
        self.submit_unless_held(
            FileCall::SyncDir,
            Some(request.pid()),
            &[(ino, None)],
            move |state, gate| match state {
                Ok(state) => {
                    _ = state.submit_call(None, caller, CallKind::Sync, |it| complete(it, gate))
                }
                Err(error) => complete(Err(error), gate),
            },
        );
    }

    fn lseek(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        whence: fuser::Whence,
        reply: ReplyLseek,
    ) {
        let whence = match whence {
            fuser::Whence::Data => Whence::SeekData,
            fuser::Whence::Hole => Whence::SeekHole,
        };
        match self
            .with_inodes(|inodes| Ok(lseek(&inodes.get(ino)?.file, offset.cast_signed(), whence)?))
        {
            Ok(offset) => reply.offset(offset.cast_unsigned()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let handle = FileHandle(lock(&self.state).inodes.allocate_inode_or_handle());
        reply.opened(handle, FopenFlags::empty());
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let mut state = lock(&self.state);
        let listing = match state.inodes.list_directory(ino, handle.0, offset) {
            Ok(listing) => listing,
            Err(error) => return reply.error(error.into()),
        };
        for (next, (ino, kind, name)) in (1..).zip(listing).skip(offset as usize) {
            if reply.add(*ino, next, *kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        lock(&self.state).inodes.release_directory_handle(handle.0);
        reply.ok();
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let caller = Caller::of_thread(request.pid());
        let is_full = lock(&self.state).rules.is_disk_full(caller);
        match self.with_inodes(|inodes| Ok(fstatvfs(&inodes.get(INodeNo::ROOT)?.file)?)) {
            Ok(disk) => reply.statfs(
                disk.blocks(),
                if is_full { 0 } else { disk.blocks_free() },
                if is_full { 0 } else { disk.blocks_available() },
                disk.files(),
                disk.files_free(),
                disk.block_size() as u32,
                disk.name_max() as u32,
                disk.fragment_size() as u32,
            ),
            Err(error) => reply.error(error.into()),
        }
    }
}
