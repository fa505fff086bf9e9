//! The user's health command. It runs on the controller, which no fault affects.

use std::io::{self, Read, Seek};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{anyhow, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::time::{Instant, sleep, timeout};

/// A command that fails when the run has to stop.
pub struct HealthCheck {
    pub script: String,
    pub dir: PathBuf,
    pub every: Duration,
    pub timeout: Duration,
}

/// Kills a command's process group, unless the command has exited.
struct KillGroupOnDrop(tokio::process::Child);

impl Drop for KillGroupOnDrop {
    fn drop(&mut self) {
        if let Some(pid) = self.0.id() {
            let _ = killpg(Pid::from_raw(pid as i32), Signal::SIGKILL);
        }
    }
}

impl HealthCheck {
    pub async fn check(&self) -> anyhow::Result<()> {
        let limit = self.timeout;
        match timeout(limit, self.run_script()).await {
            Ok(result) => result.map_err(|error| anyhow!("the health command failed: {error}")),
            Err(_) => bail!("the health command exceeded `health-timeout` ({limit:?})"),
        }
    }

    /// Repeats the command until it fails.
    pub async fn wait_for_failure(&self) -> String {
        loop {
            sleep(self.every).await;
            if let Err(why) = self.check().await {
                return why.to_string();
            }
        }
    }

    /// Repeats the command until it succeeds or the time is up.
    pub async fn wait_for_recovery(&self, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        loop {
            match self.check().await {
                Err(_) if Instant::now() + self.every < deadline => sleep(self.every).await,
                result => return result,
            }
        }
    }

    async fn run_script(&self) -> io::Result<()> {
        let mut log = tempfile::tempfile()?;
        #[expect(clippy::disallowed_methods, reason = "it must run outside the cluster")]
        let mut command = tokio::process::Command::new("/bin/sh");
        command
            .args(["-ec", &self.script])
            .current_dir(&self.dir)
            .process_group(0);
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?);
        let status = KillGroupOnDrop(command.spawn()?).0.wait().await?;
        if status.success() {
            return Ok(());
        }
        let mut output = Vec::new();
        log.rewind()?;
        log.read_to_end(&mut output)?;
        Err(io::Error::other(
            match String::from_utf8_lossy(&output).trim().lines().next_back() {
                Some(line) => format!("{} ({status})", systems::secrets::excerpt(line, 400)),
                None => status.to_string(),
            },
        ))
    }
}
