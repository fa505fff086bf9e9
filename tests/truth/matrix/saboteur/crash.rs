//! Sends a crash signal to the services of the node on which the saboteur runs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// If this node is `node`, aborts the first running service and returns a description.
///
/// It uses SIGABRT because the Rust runtime ignores the first SIGSEGV that another process sends.
pub fn abort_service_process(node: &str, services: &[String]) -> Option<String> {
    let dir = PathBuf::from(std::env::var_os("NODE_DIR")?);
    if !dir.ends_with(node) {
        return None;
    }
    services.iter().find_map(|service| {
        let log = dir.join(format!("{service}.log")).canonicalize().ok()?;
        let pid = find_process_by_stderr(&log)?;
        kill(Pid::from_raw(pid), Signal::SIGABRT).ok()?;
        Some(format!("sent SIGABRT to {service} on {node}"))
    })
}

/// The topmost process whose standard error is this log, which only the service has open.
pub(super) fn find_process_by_stderr(log: &Path) -> Option<i32> {
    let parents: BTreeMap<i32, i32> = fs::read_dir("/proc")
        .ok()?
        .filter_map(|entry| {
            let dir = entry.ok()?.path();
            let pid = dir.file_name()?.to_str()?.parse().ok()?;
            if fs::read_link(dir.join("fd/2")).ok()? != log {
                return None;
            }
            let status = fs::read_to_string(dir.join("status")).ok()?;
            let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
            Some((pid, parent.trim().parse().ok()?))
        })
        .collect();
    let mut processes = parents.iter();
    let topmost = processes.find(|(_, parent)| !parents.contains_key(parent));
    topmost.map(|(pid, _)| *pid)
}
