//! Requests a thread dump through the JVM's attach socket, as `jstack` does. SIGQUIT alone would
//! print it to standard output, which carries a client's protocol.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};

use super::runtime::Runtime;
use crate::agent::{freeze, tree};
use crate::clock::monotonic_ns;
use crate::evidence::ProcessState;

/// The protocol version, the command and its three arguments.
const REQUEST: &[u8] = b"1\0threaddump\0\0\0\0";

/// Returns the connection from which the dump can be read.
pub(super) fn request_thread_dump(
    process: &ProcessState,
    is_attached: bool,
    until_ns: u64,
) -> io::Result<UnixStream> {
    let mut stream = connect(process, is_attached, until_ns)?;
    let left_ns = until_ns.saturating_sub(monotonic_ns()).max(1);
    stream.set_read_timeout(Some(Duration::from_nanos(left_ns)))?;
    stream.write_all(REQUEST)?;
    let mut status = [0; 2];
    match stream.read_exact(&mut status) {
        Ok(()) if &status == b"0\n" => Ok(stream),
        _ => Err(io::Error::other("the JVM did not answer the request")),
    }
}

fn connect(process: &ProcessState, is_attached: bool, until_ns: u64) -> io::Result<UnixStream> {
    let pid = process.pid;
    let own_pid = tree::status_field(pid, "NSpid").unwrap_or_else(|| pid.to_string());
    let tmp = format!("/proc/{pid}/root/tmp");
    let (socket, trigger) = (
        format!("{tmp}/.java_pid{own_pid}"),
        format!("{tmp}/.attach_pid{own_pid}"),
    );
    // Nodes may share `/tmp` and have equal pids, so they take turns and check who is listening.
    let lock = File::open(&tmp)?;
    poll(until_ns, || {
        (!matches!(lock.try_lock(), Err(TryLockError::WouldBlock))).then_some(())
    })?;
    let try_connect = || {
        let stream = UnixStream::connect(&socket).ok()?;
        (getsockopt(&stream, sockopt::PeerCredentials).ok()?.pid() == pid).then_some(stream)
    };
    if let Some(stream) = try_connect() {
        return Ok(stream);
    }
    let created = File::create_new(&trigger);
    let stream = Runtime::Jvm
        .send_dump_signal(process)
        .and_then(|()| poll(until_ns, try_connect));
    if created.is_ok() {
        let _ = fs::remove_file(trigger);
    }
    if stream.is_ok() && !is_attached {
        // The teardown kills the JVM, which would leave its socket behind.
        let _ = fs::remove_file(&socket);
    }
    stream
}

fn poll<T>(until_ns: u64, attempt: impl Fn() -> Option<T>) -> io::Result<T> {
    while monotonic_ns() < until_ns {
        match attempt() {
            Some(value) => return Ok(value),
            None => freeze::sleep_briefly(),
        }
    }
    Err(io::Error::other(
        "the JVM did not open its attach socket in time",
    ))
}
