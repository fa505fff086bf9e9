//! Queries a system's version and its client's capabilities before a test. Both queries run in a
//! temporary copy of the system's directory, with no server running.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use params::Params;
use serde_json::Map;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::process::Command;

use crate::child::{Child, Errors};
use crate::protocol::{ClientHello, Hello, NodeAddr, PROTOCOL};
use crate::secrets::{SecretError, Secrets};
use crate::{FolderError, System};

/// How long a client gets to exit at the end of its input.
const EXIT_WITHIN: Duration = Duration::from_secs(1);

/// Why a system cannot be tested here.
#[derive(Debug, thiserror::Error)]
pub enum LookError {
    /// Its folder cannot be copied.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// There is no room for a copy.
    #[error("cannot create a temporary directory: {0}")]
    Temporary(std::io::Error),
    /// A template of its description cannot be filled.
    #[error(transparent)]
    Spec(#[from] params::SpecError),
    /// It has a secret that cannot be had.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// It is not installed, most likely.
    #[error("`{line}` printed no version: {said}{}", hint(.install))]
    Version {
        /// The shell line.
        line: String,
        /// What it said instead.
        said: String,
        /// How it is installed.
        install: String,
    },
    /// Its client program does not answer as it must.
    #[error("its client: {error}{}", hint(.install))]
    Client {
        /// What it did.
        error: crate::Error,
        /// How it is installed.
        install: String,
    },
}

fn hint(install: &str) -> String {
    match install {
        "" => String::new(),
        install => format!("\n  to install: {install}"),
    }
}

/// A system's version and its client's capabilities.
#[derive(Debug, Clone)]
pub struct SystemInfo {
    /// Its version, `unknown` where nothing says it.
    pub version: String,
    /// What its client program says of itself.
    pub client: ClientHello,
}

/// The former name of [`SystemInfo`].
#[deprecated(note = "use `SystemInfo`")]
pub type Seen = SystemInfo;

impl SystemInfo {
    /// Whether the client knows a function.
    pub fn can(&self, function: &str) -> bool {
        self.client.can.iter().any(|can| can == function)
    }
}

/// The functions among `needed` that a client which supports `can` lacks. In a workload with a
/// protected resource, the built-in holder provides some.
pub fn missing_functions<'a>(
    can: &[String],
    needed: impl IntoIterator<Item = &'a str>,
    has_resource: bool,
) -> Vec<&'a str> {
    let can = |f: &str| can.iter().any(|can| can == f);
    // A client with `put` is its own holder, and must run jobs itself.
    let by_holder = |f: &str| {
        has_resource && crate::holder::FUNCTIONS.contains(&f) && !(f == "run" && can("put"))
    };
    let missing = needed.into_iter().filter(|f| !can(f) && !by_holder(f));
    missing.collect()
}

/// The program that runs a line of shell, given after `-c`, as on a node: in this folder, with
/// these secrets.
pub type Shell<'a> = &'a (dyn Fn(&Path, &Secrets) -> Vec<String> + Sync);

/// The shell of this machine.
pub fn here(_: &Path, _: &Secrets) -> Vec<String> {
    vec!["/bin/sh".to_owned()]
}

impl System {
    /// Finds out its version and what its client can do, each within this time: some programs load
    /// a virtual machine first. `schism` is the running executable.
    ///
    /// # Errors
    /// [`LookError`].
    pub async fn look(
        &self,
        params: &Params,
        schism: &str,
        within: Duration,
        shell: Shell<'_>,
    ) -> Result<SystemInfo, LookError> {
        let version = self
            .probe_version(self.version_line(params, schism)?, within, shell)
            .await?;
        let client = self
            .probe_client(&self.client_line(params, schism)?, within, shell)
            .await?;
        Ok(SystemInfo { version, client })
    }

    /// A temporary copy of its directory, and the command of a shell in it.
    fn copy_with_shell(
        &self,
        shell: Shell<'_>,
        secrets: &Secrets,
    ) -> Result<(TempDir, Vec<String>), LookError> {
        let copy = tempfile::tempdir().map_err(LookError::Temporary)?;
        self.folder().write_to(copy.path())?;
        let shell = shell(copy.path(), secrets);
        Ok((copy, shell))
    }

    /// Starts a client command and returns its handshake.
    ///
    /// # Errors
    /// [`LookError::Client`] if the handshake fails.
    pub async fn probe_client(
        &self,
        line: &str,
        within: Duration,
        shell: Shell<'_>,
    ) -> Result<ClientHello, LookError> {
        self.ask_secrets().await?;
        self.handshake(line, within, shell, self.secrets()).await
    }

    /// Starts its client on this host and returns the handshake. The commands that print its
    /// secrets are not run, and their variables are empty.
    ///
    /// # Errors
    /// As [`System::probe_client`].
    pub async fn probe_without_secrets(
        &self,
        params: &Params,
        schism: &str,
        within: Duration,
    ) -> Result<ClientHello, LookError> {
        let (line, secrets) = (self.client_line(params, schism)?, self.empty_secrets());
        self.handshake(&line, within, &here, &secrets).await
    }

    async fn handshake(
        &self,
        line: &str,
        within: Duration,
        shell: Shell<'_>,
        secrets: &Secrets,
    ) -> Result<ClientHello, LookError> {
        let (copy, shell) = self.copy_with_shell(shell, secrets)?;
        let failed = |error| LookError::Client {
            error,
            install: self.install(),
        };
        let (child, mut events) =
            Child::start(&shell, line, copy.path(), secrets.env(), Errors::Kept).map_err(failed)?;
        // Not the system's port: a server that we did not start may listen there.
        let reserved = closed_port().ok();
        let port = reserved.as_ref().map_or(0, |(_, port)| *port);
        let hello = Hello {
            protocol: PROTOCOL,
            system: self.name().to_owned(),
            // Nobody is there; a client connects when it is asked for something.
            nodes: vec![NodeAddr {
                id: "n1".to_owned(),
                addr: format!("127.0.0.1:{port}"),
            }],
            workload: "register".to_owned(),
            seed: 0,
            params: Map::new(),
            vault: None,
        };
        let greeted = child.greet(&hello, within).await;
        drop(child);
        // Files that a container wrote can be deleted only after it has exited.
        let exited = async { while events.recv().await.is_some() {} };
        let _ = tokio::time::timeout(EXIT_WITHIN, exited).await;
        greeted.map_err(failed)
    }

    /// Runs a version command and returns the version; `unknown` without a command.
    ///
    /// # Errors
    /// [`LookError::Version`] if it prints none.
    pub async fn probe_version(
        &self,
        line: Option<String>,
        within: Duration,
        shell: Shell<'_>,
    ) -> Result<String, LookError> {
        let Some(line) = line else {
            return Ok("unknown".to_owned());
        };
        let (copy, shell) = self.copy_with_shell(shell, self.ask_secrets().await?)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "it asks the installed program for its version and runs on no node"
        )]
        let run = Command::new(&shell[0])
            .args(&shell[1..])
            .args(["-c", &line])
            .envs(self.secrets().env().iter().cloned())
            .current_dir(copy.path())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let said = match tokio::time::timeout(within, run).await {
            Ok(Ok(output)) => {
                let both = [output.stdout, output.stderr].concat();
                String::from_utf8_lossy(&both).trim().to_owned()
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {within:?}"),
        };
        version_in(&said).ok_or_else(|| LookError::Version {
            line,
            said: said.chars().take(300).collect(),
            install: self.install(),
        })
    }
}

/// A loopback port that refuses connections for as long as the socket lives.
fn closed_port() -> std::io::Result<(TcpSocket, u16)> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}

/// The first number with a dot in it.
pub fn version_in(text: &str) -> Option<String> {
    let digits = |c: char| c.is_ascii_digit();
    // A JVM starts its warnings with its uptime: `[0.009s][warning]`.
    let lines = text
        .lines()
        .filter(|line| !(line.starts_with('[') && line.contains("s][")));
    let words = lines
        .flat_map(|line| line.split(|c: char| !(c.is_ascii_alphanumeric() || ".-+_".contains(c))));
    words
        .map(|word| word.trim_start_matches(|c: char| !c.is_ascii_digit()))
        .map(|word| word.trim_end_matches(['.', '-']))
        .find(|word| {
            let dot = word.find('.');
            dot.is_some_and(|dot| {
                word[..dot].chars().all(digits) && word[dot + 1..].starts_with(digits)
            })
        })
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_the_first_number_with_a_dot() {
        for (text, version) in [
            ("etcd Version: 3.4.23\nGit SHA: Not provided", "3.4.23"),
            (
                "Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0",
                "7.0.15",
            ),
            ("nats-server: v2.9.10", "2.9.10"),
            ("patroni 3.0.2", "3.0.2"),
            (
                "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)",
                "15.18",
            ),
            ("schism 0.1.0", "0.1.0"),
        ] {
            assert_eq!(version_in(text).as_deref(), Some(version), "{text}");
        }
        assert_eq!(version_in("sh: 1: etcd: not found"), None);
    }
}
