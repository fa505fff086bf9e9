//! Suspends selected system calls until another thread or process lets them go on. See seccomp_unotify(2).

use std::io;
use std::mem::offset_of;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use libc::{c_long, seccomp_data, seccomp_notif, seccomp_notif_resp, sock_filter};
use nix::errno::Errno;

/// `AUDIT_ARCH_*` of this program: its ELF machine, 64-bit and little-endian.
const ARCHITECTURE: u32 = 0xc000_0000
    | if cfg!(target_arch = "aarch64") {
        libc::EM_AARCH64
    } else {
        libc::EM_X86_64
    } as u32;

/// The calls of one number.
#[derive(Clone, Copy)]
pub enum Selector {
    All(c_long),
    /// Those in which the argument with this index has one of these bits.
    WithFlag(c_long, usize, u32),
}

/// Receives the suspended calls.
pub struct Listener(pub OwnedFd);

impl Listener {
    /// Suspends these calls in this process, and in all that it starts from now on. `flags` are further
    /// `SECCOMP_FILTER_FLAG_*`.
    ///
    /// # Errors
    /// The kernel refuses, as it does if an inherited filter already has a listener.
    pub fn install(selectors: &[Selector], flags: libc::c_ulong) -> io::Result<Listener> {
        let all_threads = libc::SECCOMP_FILTER_FLAG_TSYNC | libc::SECCOMP_FILTER_FLAG_TSYNC_ESRCH;
        install_on_thread(selectors, flags | all_threads)
    }

    /// Waits for the next call.
    ///
    /// # Errors
    /// `ENOENT` if a signal has interrupted that call meanwhile.
    pub fn receive(&self) -> Result<seccomp_notif, Errno> {
        // SAFETY: the struct consists of integers, and the kernel requires it to be zeroed.
        let mut call: seccomp_notif = unsafe { std::mem::zeroed() };
        let fd = self.0.as_raw_fd();
        // SAFETY: this request writes one `seccomp_notif`.
        Errno::result(unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
        Ok(call)
    }

    /// Lets the kernel perform the call. Returns whether its thread still waited.
    pub fn resume(&self, call: &seccomp_notif) -> bool {
        self.respond(call, 0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32)
    }

    /// Ends the call without performing it.
    pub fn finish(&self, call: &seccomp_notif, result: Result<(), Errno>) {
        self.respond(call, result.map_or_else(|error| -(error as i32), |()| 0), 0);
    }

    fn respond(&self, call: &seccomp_notif, error: i32, flags: u32) -> bool {
        let mut response = seccomp_notif_resp {
            id: call.id,
            val: 0,
            error,
            flags,
        };
        let fd = self.0.as_raw_fd();
        // SAFETY: this request reads one `seccomp_notif_resp`. It fails if the caller is gone.
        unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) == 0 }
    }
}

/// Whether a process that this one starts could have a listener. WSL, for one, has taken the only one.
pub fn can_listen() -> bool {
    // Without `TSYNC`, the filter ends with its thread.
    let probe = std::thread::spawn(|| {
        nix::sys::prctl::set_no_new_privs().is_ok() && install_on_thread(&[], 0).is_ok()
    });
    probe.join().unwrap_or(false)
}

fn install_on_thread(selectors: &[Selector], flags: libc::c_ulong) -> io::Result<Listener> {
    let mut filter = filter_for(selectors);
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    let flags =
        flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    let mode = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the kernel only reads `program` and `filter`, which outlive the call.
    let fd = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
    // SAFETY: the call returned a new descriptor.
    Ok(Listener(unsafe {
        OwnedFd::from_raw_fd(Errno::result(fd)? as i32)
    }))
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn filter_for(selectors: &[Selector]) -> Vec<sock_filter> {
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |at: usize| instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at as u32, 0, 0);
    let skip = |test, value, if_true, otherwise| {
        instruction(libc::BPF_JMP | test, value, if_true, otherwise)
    };
    let allow = instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0);
    let suspend = instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0);
    let mut filter = vec![
        load(offset_of!(seccomp_data, arch)),
        skip(libc::BPF_JEQ, ARCHITECTURE, 1, 0),
        allow,
        load(offset_of!(seccomp_data, nr)),
    ];
    for &selector in selectors {
        match selector {
            Selector::All(number) => {
                filter.extend([skip(libc::BPF_JEQ, number as u32, 0, 1), suspend]);
            }
            Selector::WithFlag(number, argument, bits) => filter.extend([
                skip(libc::BPF_JEQ, number as u32, 0, 4),
                load(offset_of!(seccomp_data, args) + argument * size_of::<u64>()),
                skip(libc::BPF_JSET, bits, 0, 1),
                suspend,
                allow,
            ]),
        }
    }
    filter.push(allow);
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_listener_prevents_another() {
        let with_listener = std::thread::spawn(|| {
            nix::sys::prctl::set_no_new_privs().unwrap();
            let _listener = install_on_thread(&[], 0);
            can_listen()
        });
        assert!(!with_listener.join().unwrap());
    }
}
