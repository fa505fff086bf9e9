//! Recognizes the language runtimes that dump their stacks on a signal.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;

use crate::agent::tree;
use crate::evidence::ProcessState;

/// The real-time signal for which `schism.py` registers Python's `faulthandler`.
const PYTHON_SIGNAL: i32 = 61;
const SECTION_NAME_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runtime {
    Go,
    Jvm,
    Python,
}

impl Runtime {
    pub fn of(pid: i32) -> io::Result<Runtime> {
        let link = format!("/proc/{pid}/exe");
        let path =
            fs::read_link(&link).map_err(|error| io::Error::other(format!("{link}: {error}")))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if is_go_executable(&File::open(link)?).unwrap_or(false) {
            Ok(Runtime::Go)
        } else if name == "java" {
            Ok(Runtime::Jvm)
        } else if name.starts_with("python") {
            Ok(Runtime::Python)
        } else {
            Err(io::Error::other("it is not a Go, Java or Python program"))
        }
    }

    /// Fails without sending anything unless the process has a handler for the signal.
    pub fn send_dump_signal(self, process: &ProcessState) -> io::Result<()> {
        let signal = match self {
            Runtime::Go | Runtime::Jvm => libc::SIGQUIT,
            Runtime::Python => PYTHON_SIGNAL,
        };
        let caught = tree::status_field(process.pid, "SigCgt");
        let caught = caught.and_then(|mask| u64::from_str_radix(&mask, 16).ok());
        if caught.unwrap_or(0) & (1 << (signal - 1)) == 0 || !tree::exists(process) {
            return Err(io::Error::other(format!(
                "it does not handle signal {signal}"
            )));
        }
        // SAFETY: `kill` takes no pointers. nix cannot send real-time signals.
        nix::errno::Errno::result(unsafe { libc::kill(process.pid, signal) })?;
        Ok(())
    }
}

/// Looks in a little-endian ELF64 file for a section that Go's linker writes and `strip` keeps.
fn is_go_executable(file: &File) -> io::Result<bool> {
    let number = |offset: u64, width: usize| {
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes[..width], offset)?;
        io::Result::Ok(u64::from_le_bytes(bytes))
    };
    let (table, entry_bytes, names_index) = (number(0x28, 8)?, number(0x3a, 2)?, number(0x3e, 2)?);
    let field = |offset: u64| number(table.saturating_add(entry_bytes * names_index + offset), 8);
    let (start, length) = (field(0x18)?, field(0x20)?);
    let mut names = vec![0; length.min(SECTION_NAME_BYTES_MAX) as usize];
    file.read_exact_at(&mut names, start)?;
    Ok(names
        .split(|&byte| byte == 0)
        .any(|name| name == b".go.buildinfo" || name == b".gopclntab"))
}
