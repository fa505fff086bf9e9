//! Reads process trees from `/proc`. `freeze.rs` and `service.rs` act on them.

use std::fmt::Display;
use std::fs;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// One process as `/proc` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessState {
    /// Process id in the node's own pid namespace.
    pub pid: i32,
    /// The state letter: `R`, `S`, `D`, `T` (stopped), `Z`, ...
    pub state: char,
    /// Start time in clock ticks since boot (`/proc/PID/stat`, field 22). With the pid, it
    /// identifies the process uniquely.
    pub start_time: u64,
    /// The kernel's name of the program (at most 15 bytes).
    pub command: String,
}

impl ProcessState {
    /// Whether the process runs a program of this name. Only the first 15 bytes are compared.
    pub fn runs(&self, program: &str) -> bool {
        let known = program.len().min(15);
        program.as_bytes()[..known] == *self.command.as_bytes()
    }
}

/// A process flag from `linux/sched.h`.
const PF_FORKNOEXEC: u32 = 0x40;

/// The relevant fields of `/proc/PID/stat`.
pub struct Stat {
    pub parent: i32,
    /// Whether the process has not called `exec` since it was forked.
    pub is_fork: bool,
    /// Its minor page faults, and those of the children that it has waited for.
    pub faults: [i64; 2],
    process: ProcessState,
}

/// All descendants of a process, without itself and without zombies.
pub fn descendants(root: i32) -> io::Result<Vec<ProcessState>> {
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let pid = name.to_str().and_then(|name| name.parse().ok());
        // Skip a process that exited during the scan.
        all.extend(pid.and_then(read_stat));
    }
    let mut tree = vec![root];
    let mut found = Vec::new();
    let mut next = 0;
    while next < tree.len() {
        let parent = tree[next];
        next += 1;
        for stat in all.iter().filter(|stat| stat.parent == parent) {
            tree.push(stat.process.pid);
            if !matches!(stat.process.state, 'Z' | 'X') {
                found.push(stat.process.clone());
            }
        }
    }
    found.sort_by_key(|process| process.pid);
    Ok(found)
}

/// Whether a process with this pid and start time exists, zombies included.
pub fn exists(process: &ProcessState) -> bool {
    read_stat(process.pid).is_some_and(|stat| stat.process.start_time == process.start_time)
}

/// The process with this id, unless all of its threads have exited.
pub fn live_process(pid: i32) -> Option<ProcessState> {
    let is_alive = |state| !matches!(state, 'Z' | 'X');
    let process = read_stat(pid)?.process;
    (is_alive(process.state) || thread_states(pid).into_iter().any(is_alive)).then_some(process)
}

/// The start time of a process in clock ticks since boot, if it exists. With the pid, it identifies
/// the process uniquely.
pub fn start_time(pid: i32) -> Option<u64> {
    read_stat(pid).map(|stat| stat.process.start_time)
}

/// The targets of a process's file descriptors.
pub fn open_files(pid: i32) -> impl Iterator<Item = PathBuf> {
    proc_entries(pid, "fd").flat_map(|entry| fs::read_link(entry.path()))
}

/// The entries of a directory in `/proc/PID`; none if the process is gone.
fn proc_entries(pid: i32, dir: &str) -> impl Iterator<Item = fs::DirEntry> + use<> {
    let entries = fs::read_dir(format!("/proc/{pid}/{dir}"));
    entries.into_iter().flatten().flatten()
}

pub fn parent_pid(pid: i32) -> Option<i32> {
    read_stat(pid).map(|stat| stat.parent)
}

/// The state letters of all threads of a process; empty when it is gone.
pub fn thread_states(pid: i32) -> Vec<char> {
    proc_entries(pid, "task")
        .filter_map(|task| fs::read_to_string(task.path().join("stat")).ok())
        .filter_map(|line| parse_stat(&line))
        .map(|stat| stat.process.state)
        .collect()
}

/// The state letter of one thread, unless it is gone. `process` is a pid or `self`.
pub fn thread_state(process: impl Display, thread: i32) -> Option<char> {
    let line = fs::read_to_string(format!("/proc/{process}/task/{thread}/stat")).ok()?;
    Some(parse_stat(&line)?.process.state)
}

/// Each thread of a process, with the kernel function in which it waits.
pub fn threads_with_wait_channels(pid: i32) -> impl Iterator<Item = (ProcessState, String)> {
    proc_entries(pid, "task").filter_map(|task| {
        let read = |file| fs::read_to_string(task.path().join(file)).ok();
        Some((
            parse_stat(&read("stat")?)?.process,
            read("wchan").unwrap_or_default(),
        ))
    })
}

/// The last value of a field of `/proc/PID/status`.
pub fn status_field(pid: i32, name: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let values = status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    values.split_whitespace().next_back().map(str::to_owned)
}

/// The run queue delay of each thread of a process, in nanoseconds; empty if it has exited.
pub fn thread_run_queue_delays_ns(pid: i32) -> Vec<(i32, u64)> {
    let waited = proc_entries(pid, "task").filter_map(|task| {
        // The fields are CPU time, run queue delay and number of time slices.
        let times = fs::read_to_string(task.path().join("schedstat")).ok()?;
        let waited = times.split_ascii_whitespace().nth(1)?.parse().ok()?;
        Some((task.file_name().to_str()?.parse().ok()?, waited))
    });
    waited.collect()
}

pub fn read_stat(pid: i32) -> Option<Stat> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses `pid (command) state ppid ...`; the command may itself contain spaces and parentheses.
fn parse_stat(line: &str) -> Option<Stat> {
    let (pid, rest) = line.split_once(" (")?;
    let (command, rest) = rest.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    Some(Stat {
        parent: fields.get(1)?.parse().ok()?,
        is_fork: fields.get(6)?.parse::<u32>().ok()? & PF_FORKNOEXEC != 0,
        faults: [fields.get(7)?.parse().ok()?, fields.get(8)?.parse().ok()?],
        process: ProcessState {
            pid: pid.parse().ok()?,
            state: fields.first()?.chars().next()?,
            start_time: fields.get(19)?.parse().ok()?,
            command: command.to_owned(),
        },
    })
}

/// Parses the `oom_kill` counter of `memory.events` or `/proc/vmstat`.
pub fn parse_oom_kills(text: &str) -> Option<u64> {
    let line = |line: &str| line.strip_prefix("oom_kill ")?.trim().parse().ok();
    text.lines().find_map(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_with_parentheses_are_parsed() {
        let line = "42 (a) b) c) S 7 42 42 0 -1 4194560 99 0 0 0 1 2 3 4 20 0 5 0 123456 1 2 3";
        let stat = parse_stat(line).unwrap();
        assert_eq!(stat.parent, 7);
        let expected = ProcessState {
            pid: 42,
            state: 'S',
            start_time: 123_456,
            command: "a) b) c".into(),
        };
        assert_eq!(stat.process, expected);
        assert!(parse_stat("42 (torn").is_none());
    }

    #[test]
    fn this_process_exists_and_descends_from_its_parent() {
        let own = read_stat(std::process::id() as i32).unwrap().process;
        assert!(exists(&own));
        assert!(!exists(&ProcessState {
            start_time: own.start_time + 1,
            ..own.clone()
        }));
        let tree = descendants(parent_pid(own.pid).unwrap()).unwrap();
        assert!(tree.iter().any(|process| process.pid == own.pid));
        assert!(!thread_states(own.pid).is_empty());
    }

    #[test]
    fn a_thread_has_a_state_only_while_it_exists() {
        let own = nix::unistd::gettid().as_raw();
        assert_eq!(thread_state("self", own), Some('R'));
        assert_eq!(thread_state("self", i32::MAX), None);
    }
}
