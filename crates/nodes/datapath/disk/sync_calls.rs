//! Intercepts `sync` and `syncfs`, which Linux does not forward to a FUSE file system.
//!
//! A seccomp filter on the agent, which every program that it starts inherits, suspends these two
//! calls until a thread here responds to them.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::thread;

use libc::seccomp_notif;
use nix::errno::Errno;

use super::layer::FuseLayer;
use crate::seccomp::{Listener, Selector};

struct SeccompListener {
    notifications: Listener,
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

fn install_seccomp_filter() -> io::Result<Listener> {
    let calls = [libc::SYS_sync, libc::SYS_syncfs].map(Selector::All);
    // Before Linux 5.19, a signal can interrupt a call that awaits its response.
    Listener::install(&calls, libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
        .or_else(|_| Listener::install(&calls, 0))
}

impl SeccompListener {
    fn serve(self: Arc<Self>) {
        loop {
            match self.notifications.receive() {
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

    fn respond(&self, call: &seccomp_notif) {
        let is_syncfs = i64::from(call.data.nr) == libc::SYS_syncfs;
        if is_syncfs && !self.is_on_data_filesystem(call.pid, call.data.args[0] as i32) {
            self.notifications.resume(call);
        } else if self.layer.sync_for_thread(call.pid).is_err() && is_syncfs {
            self.notifications.finish(call, Err(Errno::EIO));
        } else {
            self.notifications.finish(call, Ok(()));
        }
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
