//! Queries a system's version and its client's capabilities before a test. Both queries run in a
//! temporary copy of the system's directory, with no server running.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use params::Params;
use serde_json::Map;
use tokio::net::TcpSocket;
use tokio::process::Command;

use crate::child::{Child, Errors};
use crate::protocol::{ClientHello, Hello, NodeAddr, PROTOCOL};
use crate::scratch::Scratch;
use crate::secrets::{SecretError, Secrets};
use crate::software::{NOT_INSTALLED, without_preamble};
use crate::{FolderError, System};

/// How long a client gets to exit at the end of its input.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// An error in probing a system's version or client.
#[derive(Debug, thiserror::Error)]
pub enum LookError {
    /// The system's directory cannot be copied.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The temporary directory cannot be created.
    #[error("{0}")]
    Temporary(std::io::Error),
    /// A template in the definition cannot be rendered.
    #[error(transparent)]
    Spec(#[from] params::SpecError),
    /// A secret cannot be fetched.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The selected version is not installed, or the version command printed no version.
    #[error("{}{}", describe_version_failure(.line, .said), install_hint(.install))]
    Version {
        /// The version command.
        line: String,
        /// The command's output or error.
        said: String,
        /// The installation instructions.
        install: String,
    },
    /// The client program's handshake failed.
    #[error("its client: {error}{}", install_hint(.install))]
    Client {
        /// The client's error.
        error: crate::Error,
        /// The installation instructions.
        install: String,
    },
}

impl LookError {
    /// Whether `schism install` has yet to install the selected version.
    pub fn needs_install_command(&self) -> bool {
        matches!(self, LookError::Version { said, .. } if said.starts_with(NOT_INSTALLED))
    }
}

fn describe_version_failure(line: &str, said: &str) -> String {
    if said.starts_with(NOT_INSTALLED) {
        said.to_owned()
    } else {
        format!("`{}` printed no version: {said}", without_preamble(line))
    }
}

fn install_hint(install: &str) -> String {
    match install {
        "" => String::new(),
        install => format!("\n  to install: {install}"),
    }
}

/// Whether there are packages, and this host's dpkg has installed all of them.
fn has_debian_packages(packages: &[String]) -> bool {
    let status = std::fs::read_to_string("/var/lib/dpkg/status").unwrap_or_default();
    let installed = status
        .split("\n\n")
        .filter(|it| it.contains(" ok installed\n"));
    let names =
        Vec::from_iter(installed.filter_map(|it| it.lines().next()?.strip_prefix("Package: ")));
    !packages.is_empty() && packages.iter().all(|it| names.contains(&it.as_str()))
}

/// A system's version and its client's capabilities.
#[derive(Debug, Clone)]
pub struct SystemInfo {
    /// The system's version. Without a version command it is the selected one, or `unknown`.
    pub version: String,
    /// The client program's handshake response.
    pub client: ClientHello,
}

impl SystemInfo {
    /// Whether the client supports a function.
    pub fn can(&self, function: &str) -> bool {
        self.client.can.iter().any(|can| can == function)
    }
}

/// The functions in `needed` that are not in `can`. With a protected resource, those that the
/// built-in lock holder provides do not count as missing.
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

/// Returns the argv of a shell that runs a `-c` command as on a node, given the working directory
/// and the secrets.
pub type Shell<'a> = &'a (dyn Fn(&Path, &Secrets) -> Vec<String> + Sync);

/// The [`Shell`] of the local host.
pub fn here(_: &Path, _: &Secrets) -> Vec<String> {
    vec!["/bin/sh".to_owned()]
}

impl System {
    /// Probes the system's version and its client's capabilities. `timeout` applies to each, and
    /// should allow for starting a JVM. `schism` is the running executable.
    ///
    /// # Errors
    /// [`LookError`].
    pub async fn look(
        &self,
        params: &Params,
        schism: &str,
        timeout: Duration,
        shell: Shell<'_>,
    ) -> Result<SystemInfo, LookError> {
        let version = self
            .probe_version(self.version_line(params, schism)?, timeout, shell)
            .await?;
        let mut client = self
            .probe_client(&self.client_line(params, schism)?, timeout, shell)
            .await?;
        if let Some(line) = self.status_line(params, schism)? {
            add_functions(&mut client, self.probe_client(&line, timeout, shell).await?);
        }
        let version = self.implied_version(params).unwrap_or(version);
        Ok(SystemInfo { version, client })
    }

    /// The version that `[software]` selects, if the system has no command that reports one.
    pub fn implied_version(&self, params: &Params) -> Option<String> {
        let selected = self.selected_version(params)?;
        matches!(self.version_line(params, "schism"), Ok(None)).then(|| selected.to_owned())
    }

    /// Explains why the client command `line` did not complete its handshake.
    fn handshake_error(&self, line: &str, error: crate::Error) -> LookError {
        let text = error.to_string();
        if let Some(at) = text.find(&format!("{NOT_INSTALLED} run `schism install ")) {
            return LookError::Version {
                line: line.to_owned(),
                said: text[at..].trim_end().to_owned(),
                install: String::new(),
            };
        }
        let install = if has_debian_packages(self.packages()) {
            String::new()
        } else {
            self.install()
        };
        LookError::Client { error, install }
    }

    /// Creates a temporary copy of the system's directory, and the argv of a shell that runs in it.
    fn prepare_temporary_copy(
        &self,
        shell: Shell<'_>,
        secrets: &Secrets,
    ) -> Result<(Scratch, Vec<String>), LookError> {
        let copy = Scratch::new().map_err(LookError::Temporary)?;
        self.folder().write_to(copy.path())?;
        let shell = shell(copy.path(), secrets);
        Ok((copy, shell))
    }

    /// Starts a client command and returns its handshake.
    ///
    /// # Errors
    /// [`LookError::Version`] if the selected version is not installed, and [`LookError::Client`] if
    /// the handshake fails for another reason.
    pub async fn probe_client(
        &self,
        line: &str,
        timeout: Duration,
        shell: Shell<'_>,
    ) -> Result<ClientHello, LookError> {
        self.ask_secrets().await?;
        self.handshake(line, timeout, shell, self.secrets()).await
    }

    /// Starts the client on this host and returns its handshake. The commands that print secrets
    /// are not run, and their variables are empty.
    ///
    /// # Errors
    /// The same as for [`System::probe_client`].
    pub async fn probe_without_secrets(
        &self,
        params: &Params,
        schism: &str,
        timeout: Duration,
    ) -> Result<ClientHello, LookError> {
        let (line, secrets) = (
            self.client_line(params, schism)?,
            self.secrets_with_empty_values(),
        );
        let mut client = self.handshake(&line, timeout, &here, &secrets).await?;
        if let Some(line) = self.status_line(params, schism)? {
            add_functions(
                &mut client,
                self.handshake(&line, timeout, &here, &secrets).await?,
            );
        }
        Ok(client)
    }

    async fn handshake(
        &self,
        line: &str,
        timeout: Duration,
        shell: Shell<'_>,
        secrets: &Secrets,
    ) -> Result<ClientHello, LookError> {
        let (copy, shell) = self.prepare_temporary_copy(shell, secrets)?;
        let failed = |error| self.handshake_error(line, error);
        let (child, mut events) =
            Child::start(&shell, line, copy.path(), secrets.env(), Errors::Kept).map_err(failed)?;
        // Avoid the system's port, where an unrelated server may listen.
        let reserved = reserve_closed_port().ok();
        let port = reserved.as_ref().map_or(0, |(_, port)| *port);
        let hello = Hello {
            protocol: PROTOCOL,
            system: self.name().to_owned(),
            // Nothing listens here, which is fine: clients connect only for an operation.
            nodes: vec![NodeAddr {
                id: "n1".to_owned(),
                addr: format!("127.0.0.1:{port}"),
            }],
            workload: "register".to_owned(),
            seed: 0,
            params: Map::new(),
            vault: None,
        };
        let greeted = child.greet(&hello, timeout).await;
        drop(child);
        // Files that a container wrote can be deleted only after it has exited.
        let exited = async { while events.recv().await.is_some() {} };
        let _ = tokio::time::timeout(EXIT_TIMEOUT, exited).await;
        greeted.map_err(failed)
    }

    /// Runs a version command and returns the version; `unknown` without a command.
    ///
    /// # Errors
    /// [`LookError::Version`] if it prints none.
    pub async fn probe_version(
        &self,
        line: Option<String>,
        timeout: Duration,
        shell: Shell<'_>,
    ) -> Result<String, LookError> {
        let Some(line) = line else {
            return Ok("unknown".to_owned());
        };
        let (copy, shell) = self.prepare_temporary_copy(shell, self.ask_secrets().await?)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "queries the installed program's version, outside any node"
        )]
        let run = Command::new(&shell[0])
            .args(&shell[1..])
            .args(["-c", &line])
            .envs(self.secrets().env().iter().cloned())
            .current_dir(copy.path())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let said = match tokio::time::timeout(timeout, run).await {
            Ok(Ok(output)) => {
                let both = [output.stdout, output.stderr].concat();
                String::from_utf8_lossy(&both).trim().to_owned()
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {timeout:?}"),
        };
        version_in(&said).ok_or_else(|| LookError::Version {
            line,
            said: crate::secrets::excerpt(&said, 300),
            install: if said.starts_with(NOT_INSTALLED) {
                String::new()
            } else {
                self.install()
            },
        })
    }
}

/// Adds to a client's functions those that its system's status program serves in its place.
pub fn add_functions(client: &mut ClientHello, status: ClientHello) {
    for function in status.can {
        let runs_on_servers = ["status", crate::protocol::REPLICA_STATE].contains(&&*function);
        if runs_on_servers && !client.can.contains(&function) {
            client.can.push(function);
        }
    }
}

/// A loopback port that refuses connections for as long as the socket lives.
fn reserve_closed_port() -> std::io::Result<(TcpSocket, u16)> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}

/// Extracts a version from a command's output: the first number with a dot.
pub fn version_in(text: &str) -> Option<String> {
    let digits = |c: char| c.is_ascii_digit();
    // A JVM starts its warnings with its uptime: `[0.009s][warning]`.
    let lines = text
        .lines()
        .filter(|line| !(line.starts_with('[') && line.contains("s][")))
        .filter(|line| !line.starts_with(NOT_INSTALLED));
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
