//! Prepares an SSH host: checks its architecture, root access and clock, and copies schism to it.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::time::ClockId;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

use super::remote::{self, HOME};
use super::session::{SshError, SshSession};
use crate::clock::read_ns;
use crate::error::Error;
use crate::spec::Machine;

/// The largest tolerated difference between wall clocks before a test, in seconds. Only faults may
/// skew clocks further.
const CLOCK_OFF_MAX_S: i64 = 10;

/// Why an SSH host is unusable. An `output` is that of the remote command.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostError {
    #[error(transparent)]
    Ssh(#[from] SshError),
    #[error("unexpected output from the remote shell: {output}")]
    UnexpectedOutput { output: String },
    #[error(
        "the host is {arch}, but schism was built for {ours}: use a build for {arch}",
        ours = std::env::consts::ARCH
    )]
    OtherArchitecture { arch: String },
    #[error(
        "cannot become root without a password: {output}\n  add this line to \
         /etc/sudoers.d/schism: `USER ALL=(root) NOPASSWD: ALL`, or set `user` to root"
    )]
    NoRoot { output: String },
    #[error("cannot read the schism executable: {0}")]
    ReadExecutable(io::Error),
    #[error("cannot copy the schism executable ({size_mib} MiB) to {dir}: {output}")]
    CopyExecutable {
        size_mib: usize,
        dir: String,
        output: String,
    },
    #[error("its wall clock is {ahead_s} s ahead of this host's and cannot be reset: {output}")]
    ResetClock { ahead_s: i64, output: String },
    #[error(
        "its wall clock is {ahead_s} s ahead of this host's (behind if negative)\n  enable NTP on both: \
         `timedatectl set-ntp true`"
    )]
    ClockSkewed { ahead_s: i64 },
    #[error("cannot parse the address and port in $SSH_CONNECTION: {output}")]
    InvalidAddress { output: String },
    #[error("cannot parse the host's capability report: {output}")]
    InvalidCapabilities {
        output: String,
        source: serde_json::Error,
    },
}

/// The schism executable that is copied to hosts.
#[derive(Debug)]
pub(super) struct SchismExecutable {
    pub source: PathBuf,
    /// Its path on every host.
    pub path: String,
}

impl SchismExecutable {
    /// Hashes `exe`, or else the running executable, even if its file has been replaced.
    pub(super) async fn read(exe: Option<&Path>) -> Result<Arc<SchismExecutable>, Error> {
        static RUNNING: OnceCell<Arc<SchismExecutable>> = OnceCell::const_new();
        let read =
            |exe: PathBuf| run_blocking(move || SchismExecutable::read_file(exe).map(Arc::new));
        let program = match exe {
            Some(exe) => read(exe.to_owned()).await,
            None => RUNNING
                .get_or_try_init(|| read("/proc/self/exe".into()))
                .await
                .cloned(),
        };
        program.map_err(Error::io("read the schism executable"))
    }

    /// The path only has to tell builds apart, for which the size and a checksum suffice. SHA-256 would
    /// delay every command by a second on a CPU without instructions for it.
    fn read_file(source: PathBuf) -> io::Result<SchismExecutable> {
        let mut file = BufReader::with_capacity(256 << 10, File::open(&source)?);
        let (size, mut checksum) = (file.get_ref().metadata()?.len(), crc32fast::Hasher::new());
        while !file.fill_buf()?.is_empty() {
            checksum.update(file.buffer());
            file.consume(file.buffer().len());
        }
        let path = format!("{HOME}/{size:08x}{:08x}/schism", checksum.finalize());
        Ok(SchismExecutable { source, path })
    }
}

/// A host that has the schism executable.
#[derive(Clone, Copy)]
pub(super) struct PreparedHost {
    /// The `sudo` prefix for commands that need root; empty if the login user is root.
    pub sudo: &'static str,
    pub addr: IpAddr,
    /// The port of its sshd, which carries the control channel.
    pub port: u16,
}

impl PreparedHost {
    pub(super) fn agent_command_line(&self, program: &SchismExecutable) -> String {
        format!("{}{} {}", self.sudo, program.path, remote::SUBCOMMAND)
    }
}

/// Copies the program to a host that lacks it, and checks the host's clock.
pub(super) fn prepare_host(
    login: &SshSession,
    machine: &Machine,
    program: &SchismExecutable,
    controller: &str,
) -> Result<PreparedHost, HostError> {
    let path = &program.path;
    // Use a single command: the user's shell may start slowly, and may print output first.
    let check = format!(
        "/bin/sh -c 'sudo=; [ $(id -u) = 0 ] || sudo=\"sudo -n\"; $sudo true && root=yes || root=no; echo; \
         echo schism $(date +%s) $(uname -m) $root $(test -x {path} && echo has || echo lacks) $SSH_CONNECTION $sudo'"
    );
    let (_, output) = login.run(&check, &[])?;
    let (before, line) = output.rsplit_once("schism ").unwrap_or((&output, ""));
    let words: Vec<&str> = line.split(' ').collect();
    let [time, arch, is_root, has, _, _, addr, port, ref sudo @ ..] = words[..] else {
        return Err(HostError::UnexpectedOutput { output });
    };
    if arch != std::env::consts::ARCH {
        return Err(HostError::OtherArchitecture {
            arch: arch.to_owned(),
        });
    }
    let now_s = || read_ns(ClockId::CLOCK_REALTIME) / 1_000_000_000;
    let ahead = |time: &str| time.parse().unwrap_or(0) - now_s();
    let mut ahead_s = ahead(time);
    if is_root == "no" {
        return Err(HostError::NoRoot {
            output: before.trim().to_owned(),
        });
    }
    let sudo = if sudo.is_empty() { "" } else { "sudo -n " };
    if has == "lacks" {
        let dir = path.trim_end_matches("/schism");
        let put = format!(
            "{sudo}/bin/sh -c 'umask 022 && mkdir -p {dir} && cat >{path}.$$ && chmod 755 {path}.$$ && \
             mv {path}.$$ {path} || {{ cat >/dev/null; rm -f {path}.$$; exit 1; }}'"
        );
        let bytes = std::fs::read(&program.source).map_err(HostError::ReadExecutable)?;
        // The command drains its input even on failure, because the upload would block otherwise.
        let (is_copied, output) = login.run(&put, &bytes)?;
        if !is_copied {
            return Err(HostError::CopyExecutable {
                size_mib: bytes.len() >> 20,
                dir: dir.to_owned(),
                output,
            });
        }
    }
    if ahead_s.abs() > CLOCK_OFF_MAX_S {
        // A killed agent may have left the clock skewed.
        let recover_clock = format!(
            "/bin/sh -c '{sudo}{path} {} {} \"{controller}\" && echo && date +%s'",
            remote::SUBCOMMAND,
            remote::RECOVER
        );
        let (is_restored, output) = login.run(&recover_clock, &[])?;
        if !is_restored {
            return Err(HostError::ResetClock { ahead_s, output });
        }
        ahead_s = ahead(output.lines().last().unwrap_or_default());
    }
    if ahead_s.abs() > CLOCK_OFF_MAX_S {
        return Err(HostError::ClockSkewed { ahead_s });
    }
    let (Ok(own), Ok(port)) = (addr.parse(), port.parse()) else {
        return Err(HostError::InvalidAddress { output });
    };
    Ok(PreparedHost {
        sudo,
        addr: machine.address.unwrap_or(own),
        port,
    })
}

/// Runs `work` on the blocking thread pool, and propagates its panic.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let done = spawn_blocking(work).await;
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}
