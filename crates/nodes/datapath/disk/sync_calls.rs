//! Intercepts `sync` and `syncfs`, which Linux does not forward to a FUSE file system.
//!
//! A seccomp filter on the agent, which every program that it starts inherits, suspends these two
//! calls until a thread here responds to them. See seccomp_unotify(2).

use std::fs;
use std::io;
use std::mem::offset_of;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::thread;

use libc::{seccomp_data, seccomp_notif, seccomp_notif_resp, sock_filter};
use nix::errno::Errno;

use super::layer::FuseLayer;

/// `AUDIT_ARCH_*` of this program: its ELF machine, 64-bit and little-endian.
const ARCHITECTURE: u32 = 0xc000_0000
    | if cfg!(target_arch = "aarch64") {
        libc::EM_AARCH64
    } else {
        libc::EM_X86_64
    } as u32;

struct SeccompListener {
    notifications: OwnedFd,
    layer: FuseLayer,
    /// The device ids of the file systems on which `syncfs` also syncs the data directory.
    devices: [u64; 2],
}

/// Intercepts the sync calls of all programs that are started from now on.
pub(super) fn intercept_sync_calls(layer: FuseLayer, devices: [u64; 2]) -> io::Result<()> {
    let listener = Arc::new(SeccompListener {
        notifications: install_seccomp_filter()?,
        layer,
        devices,
    });
    let thread = thread::Builder::new().name("sync-calls".to_owned());
    thread.spawn(move || listener.serve()).map(drop)
}

fn install_seccomp_filter() -> io::Result<OwnedFd> {
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |at: usize| instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at as u32, 0, 0);
    let skip = |value, if_equal, otherwise| {
        instruction(libc::BPF_JMP | libc::BPF_JEQ, value, if_equal, otherwise)
    };
    let mut filter = [
        load(offset_of!(seccomp_data, arch)),
        skip(ARCHITECTURE, 0, 3),
        load(offset_of!(seccomp_data, nr)),
        skip(libc::SYS_sync as u32, 2, 0),
        skip(libc::SYS_syncfs as u32, 1, 0),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    let install = |optional: libc::c_ulong| {
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
            | libc::SECCOMP_FILTER_FLAG_TSYNC
            | libc::SECCOMP_FILTER_FLAG_TSYNC_ESRCH
            | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW
            | optional;
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        // SAFETY: the kernel only reads `program` and `filter`, which outlive the call.
        Errno::result(unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) })
    };
    // Before Linux 5.19, a signal can interrupt a call that awaits its response.
    let listener = install(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| install(0))?;
    // SAFETY: the call returned a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener as i32) })
}

impl SeccompListener {
    fn serve(self: Arc<Self>) {
        loop {
            match self.receive() {
                Ok(call) => {
                    // A fault may delay the response.
                    let listener = Arc::clone(&self);
                    if thread::Builder::new()
                        .spawn(move || listener.respond(&call))
                        .is_err()
                    {
                        self.respond(&call);
                    }
                }
                // A signal interrupted the call. `sync` cannot report that, so it must take effect.
                Err(Errno::ENOENT) => drop(self.layer.sync()),
                Err(Errno::EINTR) => {}
                Err(error) => return eprintln!("agent: cannot receive sync calls: {error}"),
            }
        }
    }

    fn receive(&self) -> Result<seccomp_notif, Errno> {
        // SAFETY: the struct consists of integers, and the kernel requires it to be zeroed.
        let mut call: seccomp_notif = unsafe { std::mem::zeroed() };
        let fd = self.notifications.as_raw_fd();
        // SAFETY: this request writes one `seccomp_notif`.
        Errno::result(unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
        Ok(call)
    }

    fn respond(&self, call: &seccomp_notif) {
        let mut response = seccomp_notif_resp {
            id: call.id,
            val: 0,
            error: 0,
            flags: 0,
        };
        let is_syncfs = i64::from(call.data.nr) == libc::SYS_syncfs;
        if is_syncfs && !self.is_on_data_filesystem(call.pid, call.data.args[0] as i32) {
            response.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        } else if self.layer.sync_for_thread(call.pid).is_err() && is_syncfs {
            response.error = -libc::EIO;
        }
        let fd = self.notifications.as_raw_fd();
        // SAFETY: this request reads one `seccomp_notif_resp`. It fails if the caller is gone.
        unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
    }

    /// Whether `syncfs` on this descriptor covers the data directory. True if the descriptor cannot
    /// be inspected, so that no synced write is ever dropped.
    fn is_on_data_filesystem(&self, thread: u32, descriptor: i32) -> bool {
        match fs::metadata(format!("/proc/{thread}/fd/{descriptor}")) {
            Ok(file) => self.devices.contains(&file.dev()),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }
}
