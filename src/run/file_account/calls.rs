//! Reads a suspended system call, if it is about to change a file of the shared directory.

use std::ffi::OsStr;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use cluster::seccomp::Selector;
use nix::libc::{self, seccomp_notif};
use serde::{Deserialize, Serialize};

use crate::run::observed::shape_of;

/// A file that is opened for reading too, and not emptied, is a database that the program changes in place.
const WRITING: u32 = (libc::O_WRONLY | libc::O_TRUNC) as u32;
/// A form has as many bits as that of a request.
const FORM_MASK: u32 = 0xff_ffff;

pub(super) const SELECTORS: &[Selector] = &[
    Selector::WithFlag(libc::SYS_openat, 2, WRITING),
    Selector::All(libc::SYS_renameat),
    Selector::All(libc::SYS_renameat2),
    Selector::All(libc::SYS_unlinkat),
    #[cfg(target_arch = "x86_64")]
    Selector::WithFlag(libc::SYS_open, 1, WRITING),
    #[cfg(target_arch = "x86_64")]
    Selector::All(libc::SYS_rename),
    #[cfg(target_arch = "x86_64")]
    Selector::All(libc::SYS_unlink),
];

/// Where the replicas see their directory, and where it is. A name need not be UTF-8.
#[derive(Serialize, Deserialize)]
pub(super) struct SharedDir {
    original: OsString,
    scratch: OsString,
}

/// A file in the shared directory.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct SharedFile {
    /// Its path from that directory.
    pub name: String,
    pub path: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Action {
    /// It is opened to get new content, or created.
    Write,
    Append,
    Rename,
    Remove,
}

pub(super) struct FileCall {
    pub action: Action,
    pub file: SharedFile,
    /// The file that a rename puts in its place.
    pub source: Option<SharedFile>,
    /// Whether the call fails if the file exists.
    pub is_exclusive: bool,
}

/// The thread that has made a call.
struct Caller<'a> {
    process_dir: PathBuf,
    dir: &'a SharedDir,
}

impl SharedDir {
    pub fn new(original: &Path, scratch: &Path) -> SharedDir {
        SharedDir {
            original: original.into(),
            scratch: scratch.into(),
        }
    }
}

impl FileCall {
    pub fn decode(notification: &seccomp_notif, dir: &SharedDir) -> Option<FileCall> {
        let caller = Caller {
            process_dir: format!("/proc/{}", notification.pid).into(),
            dir,
        };
        let [first, second, third, fourth, fifth, _] = notification.data.args;
        #[cfg(target_arch = "x86_64")]
        let cwd = libc::AT_FDCWD as u64;
        match i64::from(notification.data.nr) {
            libc::SYS_openat => caller.open(first, second, third as i32),
            libc::SYS_renameat => caller.rename([first, second], [third, fourth], 0),
            libc::SYS_renameat2 => caller.rename([first, second], [third, fourth], fifth as u32),
            libc::SYS_unlinkat => caller.call(Action::Remove, first, second),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_open => caller.open(cwd, first, second as i32),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_rename => caller.rename([cwd, first], [cwd, second], 0),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_unlink => caller.call(Action::Remove, cwd, first),
            _ => None,
        }
    }

    /// Calls share it if they do the same to files whose names differ only in their ids.
    pub fn form(&self) -> u32 {
        let mut hasher = DefaultHasher::new();
        (self.action, shape_of(&self.file.name)).hash(&mut hasher);
        (hasher.finish() as u32 & FORM_MASK).max(1)
    }
}

impl Caller<'_> {
    fn call(&self, action: Action, base: u64, address: u64) -> Option<FileCall> {
        Some(FileCall {
            action,
            file: self.file(base, address)?,
            source: None,
            is_exclusive: false,
        })
    }

    fn open(&self, base: u64, address: u64, flags: i32) -> Option<FileCall> {
        let action = if flags & (libc::O_APPEND | libc::O_TRUNC) == libc::O_APPEND {
            Action::Append
        } else {
            Action::Write
        };
        Some(FileCall {
            is_exclusive: flags & libc::O_EXCL != 0,
            ..self.call(action, base, address)?
        })
    }

    fn rename(&self, from: [u64; 2], to: [u64; 2], flags: u32) -> Option<FileCall> {
        Some(FileCall {
            source: Some(self.file(from[0], from[1])?),
            is_exclusive: flags & libc::RENAME_NOREPLACE != 0,
            ..self.call(Action::Rename, to[0], to[1])?
        })
    }

    /// The file whose path is at `address`, relative to the directory with the descriptor `base`.
    fn file(&self, base: u64, address: u64) -> Option<SharedFile> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        let memory = File::open(self.process_dir.join("mem")).ok()?;
        let length = memory.read_at(&mut bytes, address).ok()?;
        let given = OsStr::from_bytes(bytes[..length].split(|&byte| byte == 0).next()?);
        let mut seen = PathBuf::from(given);
        if seen.is_relative() {
            let link = match base as i32 {
                libc::AT_FDCWD => "cwd".to_owned(),
                fd => format!("fd/{fd}"),
            };
            seen = fs::read_link(self.process_dir.join(link)).ok()?.join(given);
        }
        let path = Path::new(&self.dir.scratch).join(seen.strip_prefix(&self.dir.original).ok()?);
        // A link or `..` must not lead the account to the host's files.
        let path = path.parent()?.canonicalize().ok()?.join(path.file_name()?);
        let name = path.strip_prefix(&self.dir.scratch).ok()?;
        let is_regular = fs::symlink_metadata(&path).map_or(true, |it| it.is_file());
        is_regular.then(|| SharedFile {
            name: name.to_string_lossy().into_owned(),
            path: path.clone(),
        })
    }
}
