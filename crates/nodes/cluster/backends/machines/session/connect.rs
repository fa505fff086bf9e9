//! Opens a session: directly, through jump hosts, or through a `ProxyCommand`.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Child;
use std::time::Duration;

use ssh2::{MethodType, Session};
use tempfile::NamedTempFile;

use super::SshSession;
use super::auth::authenticate;
use super::config::{SshTarget, local_command};
use super::error::SshError;
use super::host_keys::KnownKeys;
use crate::backends::files::log_tail;

/// The default of `ConnectTimeout`, in seconds.
const CONNECT_WITHIN_S: u64 = 10;
/// How long a host may take for one response, in milliseconds.
const ANSWER_WITHIN_MS: u32 = 30_000;
/// The longest chain of jump hosts. A longer one is assumed to be a loop.
const JUMPS_MAX: usize = 8;

/// A running `ProxyCommand`, which is killed on drop.
pub(super) struct Proxy {
    process: Child,
    stderr: NamedTempFile,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Connects and authenticates to a host that is `depth` hops before the final host.
pub(super) fn log_in(to: &SshTarget, depth: usize) -> Result<SshSession, SshError> {
    let mut session = Session::new()?;
    session.set_timeout(ANSWER_WITHIN_MS);
    let known = KnownKeys::read(&session, to);
    choose_algorithms(&session, to, &known)?;
    let (socket, proxy) = match (to.last_jump_host()?, to.enabled_option("ProxyCommand")) {
        (Some(jump), _) => (connect_through_jump_host(to, &jump, depth)?, None),
        (None, Some(line)) => {
            connect_through_proxy_command(to, line).map(|(socket, proxy)| (socket, Some(proxy)))?
        }
        (None, None) => (
            connect_directly(to).map_err(|error| connect_error(to, &error))?,
            None,
        ),
    };
    session.set_tcp_stream(socket.try_clone()?);
    if let Err(error) = session.handshake() {
        let mut why = error.message().to_owned();
        if session.banner().is_some() {
            why += "; the host may require KexAlgorithms, HostKeyAlgorithms, Ciphers or MACs that schism does not support";
        }
        if let Some(proxy) = &proxy {
            why += &format!(" (through ProxyCommand){}", log_tail(proxy.stderr.path()));
        }
        return Err(connect_error(to, &why));
    }
    known.verify_host_key(&session)?;
    authenticate(&session, to)?;
    Ok(SshSession {
        session,
        socket,
        _proxy: proxy,
    })
}

fn choose_algorithms(
    session: &Session,
    to: &SshTarget,
    known: &KnownKeys<'_>,
) -> Result<(), SshError> {
    for (option, method) in [
        ("KexAlgorithms", MethodType::Kex),
        ("HostKeyAlgorithms", MethodType::HostKey),
        ("Ciphers", MethodType::CryptCs),
        ("Ciphers", MethodType::CryptSc),
        ("MACs", MethodType::MacCs),
        ("MACs", MethodType::MacSc),
    ] {
        let Some(allowed) = to.enabled_option(option) else {
            continue;
        };
        let mut supported = session.supported_algs(method)?;
        supported.retain(|name| {
            !["-cert-", "ext-info", "kex-strict"]
                .iter()
                .any(|part| name.contains(part))
        });
        let mut usable: Vec<&str> = allowed
            .split(',')
            .filter(|name| supported.contains(name))
            .collect();
        if usable.is_empty() {
            return Err(SshError::Config(format!(
                "schism does not support `{option} {allowed}`; add one of {}",
                supported.join(", ")
            )));
        }
        // Known host keys go first. ChaCha20 goes last, because libssh2 does not accelerate it.
        usable.sort_by_key(|name| {
            (
                !known.has_key_for_algorithm(name),
                name.starts_with("chacha20"),
            )
        });
        session.method_pref(method, &usable.join(","))?;
    }
    Ok(())
}

fn connect_error(to: &SshTarget, why: &dyn std::fmt::Display) -> SshError {
    SshError::Login(format!(
        "cannot connect to {to}: {why}\n  check that the host is up and sshd is listening: `ssh {}` must work{}",
        to.ssh_args(),
        to.describe_unsupported_options(&["BindAddress", "BindInterface"])
    ))
}

fn connect_directly(to: &SshTarget) -> io::Result<OwnedFd> {
    let seconds = to
        .enabled_option("ConnectTimeout")
        .and_then(|value| value.parse().ok());
    let within = Duration::from_secs(seconds.filter(|&s| s > 0).unwrap_or(CONNECT_WITHIN_S));
    let is_allowed = |addr: &SocketAddr| match to.enabled_option("AddressFamily") {
        Some("inet") => addr.is_ipv4(),
        Some("inet6") => addr.is_ipv6(),
        _ => true,
    };
    let mut failure = io::Error::other("the host name resolves to no address");
    for addr in (to.host.as_str(), to.port)
        .to_socket_addrs()?
        .filter(is_allowed)
    {
        match TcpStream::connect_timeout(&addr, within) {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                return Ok(socket.into());
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Returns a socket that a background thread forwards to the target through the jump host.
fn connect_through_jump_host(
    to: &SshTarget,
    jump: &SshTarget,
    depth: usize,
) -> Result<OwnedFd, SshError> {
    if depth == JUMPS_MAX {
        return Err(SshError::Config(format!(
            "ProxyJump loops at {jump}; set `ProxyJump none` for the first jump host"
        )));
    }
    let login = log_in(jump, depth + 1)?;
    let channel = login.session.channel_direct_tcpip(&to.host, to.port, None);
    let mut channel = channel.map_err(|error| connect_error(to, &format!("{jump}: {error}")))?;
    let (ours, theirs) = UnixStream::pair()?;
    let relay = move || {
        // The inner session reports the failure.
        let _ = login.relay(&mut channel, &ours, &mut io::sink(), false);
    };
    std::thread::Builder::new()
        .name("ssh-jump".to_owned())
        .spawn(relay)?;
    Ok(theirs.into())
}

fn connect_through_proxy_command(to: &SshTarget, line: &str) -> Result<(OwnedFd, Proxy), SshError> {
    if to.enabled_option("ProxyUseFdpass").is_some() {
        let why = "schism does not support ProxyUseFdpass; use a ProxyCommand that relays standard input and output";
        return Err(SshError::Config(why.to_owned()));
    }
    let (ours, theirs) = UnixStream::pair()?;
    let stderr = NamedTempFile::new()?;
    let shell = std::env::var("SHELL")
        .ok()
        .filter(|shell| !shell.is_empty());
    let process = local_command(shell.as_deref().unwrap_or("/bin/sh"))
        .args([
            "-c",
            &format!("exec {}", to.expand_tokens("ProxyCommand", line)?),
        ])
        .stdin(OwnedFd::from(theirs.try_clone()?))
        .stdout(OwnedFd::from(theirs))
        .stderr(stderr.reopen()?)
        // The connection must survive Ctrl-C, to heal faults and copy logs.
        .process_group(0)
        .spawn()
        .map_err(|error| {
            connect_error(to, &format!("cannot run $SHELL for ProxyCommand: {error}"))
        })?;
    Ok((ours.into(), Proxy { process, stderr }))
}
