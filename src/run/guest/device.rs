//! The guest's access to the mailbox, which is a memory disk, and to the kernel's random generator.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::ptr::{self, NonNull};

use nix::errno::Errno;
use nix::libc;

use crate::run::guest::mailbox::{MAGIC, Word};

/// Requests from `linux/random.h`.
const RNDADDENTROPY: libc::Ioctl = 0x4008_5203;
const RNDRESEEDCRNG: libc::Ioctl = 0x5207;

/// A mapping of the mailbox's beginning. It is never unmapped.
pub struct Mailbox {
    start: NonNull<u8>,
    bytes: usize,
}

// SAFETY: the memory belongs to no thread, and words are accessed by single volatile instructions.
unsafe impl Send for Mailbox {}
// SAFETY: as above.
unsafe impl Sync for Mailbox {}

impl Mailbox {
    /// Maps at least a page. It maps the physical memory, because the disk's pages would be cached.
    pub fn open(bytes: u64) -> io::Result<Mailbox> {
        let address = |disk: &str| {
            let read = |name| fs::read_to_string(format!("/sys/block/{disk}/{name}")).ok();
            read("ro").filter(|it| it.trim() == "0")?;
            i64::from_str_radix(read("device/resource")?.trim().strip_prefix("0x")?, 16).ok()
        };
        let address = address("pmem0").or_else(|| address("pmem1"));
        let address = address.ok_or_else(|| io::Error::other("there is no mailbox"))?;
        let file = File::options().read(true).write(true).open("/dev/mem")?;
        let bytes = bytes.max(4096) as usize;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: this creates a new mapping, at an address that the kernel chooses.
        let start = unsafe {
            libc::mmap(
                ptr::null_mut(),
                bytes,
                access,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                address,
            )
        };
        let start = NonNull::new(start.cast()).filter(|_| start != libc::MAP_FAILED);
        Ok(Mailbox {
            start: start.ok_or_else(io::Error::last_os_error)?,
            bytes,
        })
    }

    /// Whether schism's host side wrote it.
    pub fn is_genuine(&self) -> bool {
        self.get(Word::Magic) == MAGIC
    }

    pub fn get(&self, word: Word) -> u64 {
        // SAFETY: all words are aligned and in the first page.
        unsafe { self.start.cast::<u64>().add(word as usize).read_volatile() }
    }

    pub fn set(&self, word: Word, value: u64) {
        // SAFETY: as in `get`.
        unsafe {
            self.start
                .cast::<u64>()
                .add(word as usize)
                .write_volatile(value)
        }
    }

    pub fn read(&self, at: u64, length: u64) -> io::Result<Vec<u8>> {
        let from = self.range(at, length as usize)?;
        // SAFETY: the range is mapped, and the host does not change it while the guest runs.
        Ok(unsafe { std::slice::from_raw_parts(from, length as usize) }.to_vec())
    }

    pub fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let to = self.range(at, bytes.len())?;
        // SAFETY: the range is mapped, and no reference to it exists.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), to, bytes.len()) };
        Ok(())
    }

    fn range(&self, at: u64, length: usize) -> io::Result<*mut u8> {
        if (at as usize).saturating_add(length) <= self.bytes {
            Ok(self.start.as_ptr().wrapping_add(at as usize))
        } else {
            Err(io::Error::other(format!(
                "{} MiB exceed the limit of {} MiB",
                length >> 20,
                self.bytes >> 20
            )))
        }
    }
}

/// Makes the kernel's random numbers depend on a seed. The guest has no other source of entropy.
pub fn seed_kernel(seed: u64) -> io::Result<()> {
    #[repr(C)]
    struct Entropy {
        bits: i32,
        bytes: i32,
        data: [u64; 4],
    }
    let entropy = Entropy {
        bits: 256,
        bytes: 32,
        data: [seed; 4],
    };
    let random = File::options().write(true).open("/dev/urandom")?;
    // SAFETY: the request reads a `rand_pool_info`, which is the layout of `entropy`.
    Errno::result(unsafe { libc::ioctl(random.as_raw_fd(), RNDADDENTROPY, &raw const entropy) })?;
    // SAFETY: the request has no argument.
    Errno::result(unsafe { libc::ioctl(random.as_raw_fd(), RNDRESEEDCRNG) })?;
    Ok(())
}
