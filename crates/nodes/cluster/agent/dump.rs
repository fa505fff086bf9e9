//! Collects the thread states and stack dumps of a service's processes.

mod jvm;
mod runtime;

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use self::runtime::Runtime;
use super::service::Service;
use super::{freeze, tree};
use crate::clock::monotonic_ns;
use crate::dump::ProcessDump;
use crate::error::Refusal;
use crate::evidence::ProcessState;

const PROCESSES_MAX: usize = 32;
const THREADS_MAX: usize = 1000;
/// The limits of size and time for all stack dumps of one service.
const STACK_BYTES_MAX: u64 = 4 << 20;
const WITHIN_NS: u64 = 5_000_000_000;
/// A printed dump is complete once the output has not grown for this long.
const QUIET_NS: u64 = 50_000_000;

pub(super) fn dump_service(service: &Service, log: &Path) -> Result<Vec<ProcessDump>, Refusal> {
    Ok(dump_processes(
        service.live_processes()?,
        service.is_attached(),
        log,
    ))
}

/// Dumps the services of the local node in whose namespaces this process runs, without its agent.
/// `is_wanted` selects them by the path of their log.
///
/// # Errors
/// If `/proc` cannot be read.
pub fn dump_node(is_wanted: impl Fn(&Path) -> bool) -> io::Result<Vec<ProcessDump>> {
    let mut dumps = Vec::new();
    for shim in tree::descendants(1)? {
        if tree::parent_pid(shim.pid) == Some(1) {
            let processes = tree::descendants(shim.pid)?;
            let log = processes
                .first()
                .map(|it| fs::read_link(format!("/proc/{}/fd/2", it.pid)));
            let log = log.and_then(Result::ok).unwrap_or_default();
            if is_wanted(&log) {
                dumps.extend(dump_processes(processes, false, &log));
            }
        }
    }
    Ok(dumps)
}

fn dump_processes(processes: Vec<ProcessState>, is_attached: bool, log: &Path) -> Vec<ProcessDump> {
    let processes = processes.into_iter().take(PROCESSES_MAX);
    // Thread states come first and parents last, because a dump may end a process.
    let processes = Vec::from_iter(processes.map(|process| (thread_table(process.pid), process)));
    let (until_ns, mut bytes_left) = (monotonic_ns() + WITHIN_NS, STACK_BYTES_MAX);
    let dumps = processes.into_iter().rev().map(|(threads, process)| {
        let stacks = request_stacks(&process, is_attached, log, until_ns)
            .and_then(|output| read_whole_lines(output, &mut bytes_left));
        ProcessDump {
            pid: process.pid,
            command: process.command,
            threads,
            stacks: stacks.map_err(|error| error.to_string()),
        }
    });
    dumps.collect()
}

fn thread_table(pid: i32) -> String {
    let threads = tree::threads_with_wait_channels(pid).take(THREADS_MAX);
    let rows = threads.map(|(thread, channel)| {
        let channel = if channel == "0" { "-" } else { &channel };
        format!(
            "{:<8} {:<16} {:<5} {channel}\n",
            thread.pid, thread.command, thread.state
        )
    });
    format!(
        "thread   name             state waits in\n{}",
        String::from_iter(rows)
    )
}

fn request_stacks(
    process: &ProcessState,
    is_attached: bool,
    log: &Path,
    until_ns: u64,
) -> io::Result<Box<dyn Read>> {
    if tree::live_process(process.pid).is_none() {
        return Err(io::Error::other("the process has exited"));
    }
    if process.state == 'T' {
        return Err(io::Error::other("the process is stopped"));
    }
    match Runtime::of(process.pid)? {
        Runtime::Jvm => Ok(Box::new(jvm::request_thread_dump(
            process,
            is_attached,
            until_ns,
        )?)),
        _ if is_attached => Err(io::Error::other("a signal could end this attached process")),
        runtime => Ok(Box::new(request_on_stderr(
            process, runtime, log, until_ns,
        )?)),
    }
}

/// Makes a process print its stacks, and returns its standard error, positioned at their start.
fn request_on_stderr(
    process: &ProcessState,
    runtime: Runtime,
    log: &Path,
    until_ns: u64,
) -> io::Result<File> {
    let stderr = format!("/proc/{}/fd/2", process.pid);
    // A pipe usually leads to the service's log, as in `server 2>&1 | tee`.
    let mut output = if fs::metadata(&stderr)?.is_file() {
        File::open(stderr)?
    } else {
        File::open(log)?
    };
    let start = output.seek(SeekFrom::End(0))?;
    runtime.send_dump_signal(process)?;
    let (mut length, mut changed_ns) = (start, monotonic_ns());
    while monotonic_ns() < until_ns.min(changed_ns + QUIET_NS) {
        freeze::sleep_briefly();
        let previous = std::mem::replace(&mut length, output.metadata()?.len());
        let is_pending = runtime == Runtime::Go || length == start;
        if length != previous || is_pending && tree::live_process(process.pid).is_some() {
            changed_ns = monotonic_ns();
        }
    }
    Ok(output)
}

/// Drops a partial last line, because part of a secret would not be masked.
fn read_whole_lines(output: impl Read, bytes_left: &mut u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    *bytes_left -= output.take(*bytes_left).read_to_end(&mut bytes)? as u64;
    let end = bytes.iter().rposition(|&byte| byte == b'\n');
    let end =
        end.ok_or_else(|| io::Error::other("none arrived within the time and size limits"))?;
    Ok(String::from_utf8_lossy(&bytes[..=end]).into_owned())
}
