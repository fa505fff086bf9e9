//! Runs the command of a custom checker with bounded output, and kills its leftover processes.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

const OUTPUT_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Output {
    pub(super) status: ExitStatus,
    pub(super) stdout: String,
    /// The tail of the standard error.
    pub(super) stderr: String,
}

#[expect(
    clippy::disallowed_methods,
    reason = "a checker runs on the controller, without a cluster"
)]
fn shell_command(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", script])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Runs a script to completion. Dropping the future kills its process group.
pub(super) async fn run_script(script: &str, dir: &Path, input: File) -> io::Result<Output> {
    // The leader of a new group kills it when its input closes, even if schism was killed.
    let leader = shell_command("read -r _; kill -KILL 0")
        .process_group(0)
        .stdin(Stdio::piped())
        .spawn()?;
    let group = leader.id().ok_or(io::ErrorKind::NotFound)?.cast_signed();
    let mut child = shell_command(script)
        .process_group(group)
        .current_dir(dir)
        .stdin(input)
        .spawn()?;
    let (stdout, stderr) = child
        .stdout
        .take()
        .zip(child.stderr.take())
        .ok_or(io::ErrorKind::BrokenPipe)?;
    let exit = async {
        let status = child.wait().await;
        drop(leader);
        status
    };
    let (status, stdout, stderr) = tokio::try_join!(exit, read_all(stdout), read_tail(stderr))?;
    Ok(Output {
        status,
        stdout,
        stderr,
    })
}

async fn read_all(pipe: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut bytes = Vec::new();
    if pipe
        .take(OUTPUT_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .await? as u64
        > OUTPUT_BYTES_MAX
    {
        return Err(io::Error::other("its output exceeds 1 MiB"));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

async fn read_tail(mut pipe: impl AsyncRead + Unpin) -> io::Result<String> {
    const KEPT_BYTES: usize = 4096;
    let mut bytes = Vec::with_capacity(4 * KEPT_BYTES);
    while pipe.read_buf(&mut bytes).await? > 0 {
        bytes.drain(..bytes.len().saturating_sub(KEPT_BYTES));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
