//! Resets the TCP connections of services.
//!
//! The agent borrows each socket with `pidfd_getfd`, which needs only ptrace permission, and
//! connects it to `AF_UNSPEC`. The kernel then sends RST to the peer and reports `ECONNRESET` to
//! the owner. Listening sockets and the sockets of other processes are not changed.

mod replies;

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use nix::errno::Errno;
use nix::sys::socket::{SockType, getsockopt, sockopt};
use serde::Serialize;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::context::Context;
use crate::actions::reset::Reset;
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::agent::blocking::run_blocking;
use crate::agent::service::ServiceTable;
use crate::agent::tree;
use crate::error::{Refusal, RefusalKind};
use crate::evidence::ProcessState;
use crate::lock::lock;
use crate::ports::Ports;

/// How long verification waits for a first connection to reset.
const FIRST_RESET_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between searches for the first connection.
const SEARCH_PERIOD: Duration = Duration::from_millis(20);
const EXAMPLES_MAX: usize = 8;

/// When a connection is reset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    AtOnce,
    /// When data arrives on a connection that the service opened. The service never receives it.
    AtReply,
}

/// An agent's background tasks that reset connections, by fault number.
#[derive(Default)]
pub(super) struct Resets(Mutex<BTreeMap<u64, Task>>);

struct Task {
    /// The task's progress. Dropping this receiver stops the task.
    progress: watch::Receiver<Progress>,
    handle: JoinHandle<()>,
}

#[derive(Default, Serialize)]
struct Progress {
    connections: usize,
    examples: Vec<String>,
    #[serde(skip)]
    failure: Option<Refusal>,
}

pub(super) async fn run_stage(
    reset: Reset,
    node: &Context<'_>,
    call: &ActionCall,
    Resets(tasks): &Resets,
    moment: Moment,
) -> Result<ActionReport, Refusal> {
    let summary = match call.stage {
        Stage::Prepare | Stage::Arm => {
            require_pidfd_getfd()?;
            "pidfd_getfd is available"
        }
        Stage::Install => {
            let (sender, progress) = watch::channel(Progress::default());
            let services = Arc::clone(node.services);
            let handle = tokio::spawn(reset_until_healed(
                reset,
                services,
                call.services.clone(),
                sender,
                moment,
            ));
            lock(tasks).insert(call.fault, Task { progress, handle });
            "resetting connections"
        }
        Stage::Verify | Stage::Recheck => {
            let progress = lock(tasks)
                .get(&call.fault)
                .map(|task| task.progress.clone());
            let missing = || Refusal::not_verified("no reset was started");
            return verify_connections_reset(reset, progress.ok_or_else(missing)?, moment).await;
        }
        Stage::Heal | Stage::VerifyHealed => {
            let task = lock(tasks).remove(&call.fault);
            if let Some(Task { progress, handle }) = task {
                drop(progress);
                handle
                    .await
                    .map_err(|error| Refusal::new(RefusalKind::Io, error.to_string()))?;
            }
            "resets have stopped"
        }
    };
    Ok(summary.to_owned().into())
}

async fn reset_until_healed(
    reset: Reset,
    services: Arc<ServiceTable>,
    names: Vec<String>,
    progress: watch::Sender<Progress>,
    moment: Moment,
) {
    loop {
        match reset_service_connections(reset, &services, &names, moment).await {
            Ok(reset) => progress.send_modify(|progress| {
                progress.connections += reset.len();
                progress.examples.extend(reset);
                progress.examples.truncate(EXAMPLES_MAX);
            }),
            Err(refusal) => {
                return progress.send_modify(|progress| progress.failure = Some(refusal));
            }
        }
        let pause = match (progress.borrow().connections, reset.every) {
            (0, _) => SEARCH_PERIOD,
            (_, Some(every)) => every,
            (_, None) => return,
        };
        if timeout(pause, progress.closed()).await.is_ok() {
            return;
        }
    }
}

async fn verify_connections_reset(
    reset: Reset,
    mut progress: watch::Receiver<Progress>,
    moment: Moment,
) -> Result<ActionReport, Refusal> {
    // A node need not send any request. The controller adds up the counts of all targets.
    let decided = progress.wait_for(|progress| {
        progress.connections > 0 || progress.failure.is_some() || moment == Moment::AtReply
    });
    let is_decided = matches!(timeout(FIRST_RESET_TIMEOUT, decided).await, Ok(Ok(_)));
    // Repeated resets may still catch a connection that lasts only for one request.
    if !is_decided && reset.every.is_none() {
        let scope = match reset.ports {
            Ports::ALL => String::new(),
            ports => format!(" on port {ports}"),
        };
        let message =
            format!("found no TCP connection{scope} to reset within {FIRST_RESET_TIMEOUT:?}");
        return Err(Refusal::not_verified(message));
    }
    let progress = progress.borrow();
    match &progress.failure {
        Some(refusal) => Err(refusal.clone()),
        None => Ok(ActionReport {
            summary: format!(
                "connections reset and seen closed: {}",
                progress.connections
            ),
            facts: json!(*progress),
        }),
    }
}

/// Resets the services' matching connections once, and returns their endpoints.
async fn reset_service_connections(
    reset: Reset,
    services: &ServiceTable,
    names: &[String],
    moment: Moment,
) -> Result<Vec<String>, Refusal> {
    let mut processes = Vec::new();
    for name in names {
        processes.extend(services.processes(name).await?);
    }
    if moment == Moment::AtReply {
        return run_blocking(move || reset_at_next_replies(reset, &processes)).await;
    }
    let mut observers = Vec::new();
    for name in services
        .client_names()
        .iter()
        .filter(|name| !names.contains(name))
    {
        observers.extend(services.processes(name).await.unwrap_or_default());
    }
    run_blocking(move || {
        // Resetting the connection of a status poll would be no evidence about the system.
        let mut spared = Vec::new();
        for_each_socket(&observers, |socket| {
            spared.extend(socket.local_addr().map(canonical_addr));
            Ok(())
        })?;
        let mut closed = Vec::new();
        for_each_socket(&processes, |socket| {
            if !socket
                .peer_addr()
                .is_ok_and(|peer| spared.contains(&canonical_addr(peer)))
            {
                closed.extend(reset_socket(reset, socket, abort_connection)?);
            }
            Ok(())
        })?;
        Ok(closed)
    })
    .await
}

/// Resets the outgoing connections of these processes on which a reply arrives shortly.
fn reset_at_next_replies(reset: Reset, processes: &[ProcessState]) -> Result<Vec<String>, Refusal> {
    let mut sockets = Vec::new();
    for_each_socket(processes, |socket| {
        sockets.push(socket.try_clone()?);
        Ok(())
    })?;
    let outgoing = replies::outgoing_connections(sockets, reset.ports);
    let reset = |socket: &TcpStream| reset_socket(reset, socket, abort_connection);
    replies::drop_next_replies(&outgoing, reset).map_err(Refusal::io("drop replies"))
}

/// Aborts the socket if it is a TCP connection on a selected port, and verifies the disconnect.
fn reset_socket(
    reset: Reset,
    socket: &TcpStream,
    abort: fn(&TcpStream) -> io::Result<()>,
) -> io::Result<Option<String>> {
    let kind = getsockopt(socket, sockopt::SockType);
    let (Ok(SockType::Stream), Ok(local), Ok(peer)) =
        (kind, socket.local_addr(), socket.peer_addr())
    else {
        return Ok(None);
    };
    if !reset.ports.selects(&[local.port(), peer.port()]) {
        return Ok(None);
    }
    abort(socket)?;
    match socket.peer_addr() {
        Ok(_) => Err(io::Error::other(format!(
            "{local} is still connected to {peer}"
        ))),
        Err(_) => Ok(Some(format!("{local}-{peer}"))),
    }
}

/// Normalizes IPv4-mapped addresses, so that both ends of a connection report the same address.
fn canonical_addr(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

fn for_each_socket(
    processes: &[ProcessState],
    mut visit: impl FnMut(&TcpStream) -> io::Result<()>,
) -> Result<(), Refusal> {
    for process in processes {
        let result = visit_sockets(process, &mut visit);
        // An exiting process fails in several ways, and no longer has an executable.
        let executable = fs::read_link(format!("/proc/{}/exe", process.pid));
        if !executable.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            let what = format!("reset the connections of {}", process.command);
            result.map_err(Refusal::io(what))?;
        }
    }
    Ok(())
}

fn visit_sockets(
    process: &ProcessState,
    visit: &mut impl FnMut(&TcpStream) -> io::Result<()>,
) -> io::Result<()> {
    let pidfd = open_pidfd(process.pid)?;
    // The pid may have been reused before it was opened.
    if !tree::exists(process) {
        return Ok(());
    }
    for entry in fs::read_dir(format!("/proc/{}/fd", process.pid))? {
        let entry = entry?;
        let target = fs::read_link(entry.path()).unwrap_or_default();
        if target.to_string_lossy().starts_with("socket:")
            && let Ok(fd) = entry.file_name().to_string_lossy().parse()
        {
            match duplicate_remote_fd(&pidfd, fd) {
                // It was closed in the meantime.
                Err(Errno::EBADF) => {}
                socket => visit(&socket?.into())?,
            }
        }
    }
    Ok(())
}

fn require_pidfd_getfd() -> Result<(), Refusal> {
    let own = open_pidfd(std::process::id() as i32);
    let borrowed = own.and_then(|own| duplicate_remote_fd(&own, own.as_raw_fd()));
    borrowed.map(drop).map_err(|error| {
        let message = format!(
            "pidfd_getfd failed: {error}; use Linux 5.6 or later, and give containers SYS_PTRACE"
        );
        Refusal::unsupported(message)
    })
}

fn open_pidfd(pid: i32) -> Result<OwnedFd, Errno> {
    // SAFETY: the call takes no pointers.
    let raw = Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })?;
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(raw as RawFd) })
}

fn duplicate_remote_fd(process: &OwnedFd, fd: RawFd) -> Result<OwnedFd, Errno> {
    // SAFETY: the call takes no pointers.
    let raw = unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), fd, 0) };
    Errno::result(raw)?;
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(raw as RawFd) })
}

fn abort_connection(socket: &TcpStream) -> io::Result<()> {
    let address = libc::sockaddr {
        sa_family: libc::AF_UNSPEC as u16,
        sa_data: [0; 14],
    };
    let len = size_of_val(&address) as u32;
    // SAFETY: the address has the given length and outlives the call.
    Errno::result(unsafe { libc::connect(socket.as_raw_fd(), &raw const address, len) })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    /// Opens a loopback connection, and returns a `Reset` for its port and both sockets.
    fn loopback_connection() -> (Reset, [TcpStream; 2]) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let ends = [
            TcpStream::connect(addr).unwrap(),
            listener.accept().unwrap().0,
        ];
        let ports = addr.port().to_string().parse().unwrap();
        (Reset { ports, every: None }, ends)
    }

    #[test]
    fn both_ends_of_a_selected_connection_see_a_reset() {
        let (reset, ends) = loopback_connection();
        let other = Reset {
            ports: "1".parse().unwrap(),
            ..reset
        };
        assert_eq!(
            reset_socket(other, &ends[0], abort_connection).unwrap(),
            None
        );
        assert!(
            reset_socket(reset, &ends[0], abort_connection)
                .unwrap()
                .is_some()
        );
        for mut end in ends {
            assert_eq!(
                end.read(&mut [0]).unwrap_err().kind(),
                io::ErrorKind::ConnectionReset
            );
        }
    }

    #[test]
    fn reset_fails_if_the_connection_stays_open() {
        let (reset, ends) = loopback_connection();
        let error = reset_socket(reset, &ends[0], |_| Ok(())).unwrap_err();
        assert!(error.to_string().contains("is still connected"), "{error}");
    }
}
