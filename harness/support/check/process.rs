//! Runs users' commands on the controller, with bounded output, and kills their leftover processes.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use systems::secrets::{excerpt, mask_before_cut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::task::JoinHandle;

const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The longest line that a generator or a model may print.
pub const LINE_BYTES_MAX: usize = 16 << 20;
/// How much of a program's output an error message quotes.
const QUOTED_CHARS: usize = 200;
const EXIT_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Output {
    pub(super) status: ExitStatus,
    pub(super) stdout: String,
    /// The tail of the standard error.
    pub(super) stderr: String,
}

#[expect(
    clippy::disallowed_methods,
    reason = "checkers, models and generators run on the controller"
)]
fn shell_command(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", script])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Starts a script in a process group of its own. Returns the group's leader and the script.
fn spawn_in_group(script: &str, dir: &Path, input: Stdio) -> io::Result<(Child, Child)> {
    // The leader kills the group when its input closes, even if schism was killed.
    let leader = shell_command("read -r _; kill -KILL 0")
        .process_group(0)
        .stdin(Stdio::piped())
        .spawn()?;
    let group = leader.id().ok_or(io::ErrorKind::NotFound)?.cast_signed();
    let child = shell_command(script)
        .process_group(group)
        .current_dir(dir)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .stdin(input)
        .spawn()?;
    Ok((leader, child))
}

/// A running program that answers requests. Dropping it kills its process group.
pub struct Program {
    leader: Child,
    child: Child,
    stderr: JoinHandle<io::Result<String>>,
}

impl Program {
    /// Starts a script, and returns its standard input and output too.
    pub fn start(script: &str, dir: &Path) -> io::Result<(Program, ChildStdin, ChildStdout)> {
        let (leader, mut child) = spawn_in_group(script, dir, Stdio::piped())?;
        let (Some(stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let program = Program {
            leader,
            child,
            stderr: tokio::spawn(read_tail(stderr)),
        };
        Ok((program, stdin, stdout))
    }

    /// Ends a program that has closed its output. Describes its exit, with the end of its error
    /// output.
    pub async fn describe_exit(mut self) -> String {
        let status = tokio::time::timeout(EXIT_WITHIN, self.child.wait()).await;
        drop(self.leader);
        let stderr = tokio::time::timeout(EXIT_WITHIN, self.stderr).await;
        let stderr = stderr.ok().and_then(|it| it.ok()?.ok()).unwrap_or_default();
        let status = match status {
            Ok(Ok(status)) => status.to_string(),
            _ => "it closed its output".to_owned(),
        };
        let last = last_error_line(&stderr);
        // The last frame of a Python traceback.
        let place = stderr
            .lines()
            .map(str::trim)
            .rfind(|it| it.starts_with("File \""));
        let place = place.map_or_else(String::new, |place| format!("; {place}"));
        let place = excerpt(&place, QUOTED_CHARS);
        format!("{status} ({last}{place})")
    }
}

pub(super) fn last_error_line(stderr: &str) -> String {
    let last = stderr.trim_end().lines().last();
    excerpt(last.unwrap_or("no error output"), QUOTED_CHARS)
}

/// The beginning of a line of a program's protocol, for a message.
pub fn quote(line: &str) -> String {
    format!("`{}`", excerpt(line.trim(), QUOTED_CHARS))
}

/// Runs a script to completion. Dropping the future kills its process group.
pub(super) async fn run_script(script: &str, dir: &Path, input: File) -> io::Result<Output> {
    let (leader, mut child) = spawn_in_group(script, dir, input.into())?;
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
    /// Enough for the rest of a secret that begins before the cut.
    const KEPT_BYTES: usize = 256 << 10;
    let mut bytes = Vec::new();
    while pipe.read_buf(&mut bytes).await? > 0 {
        if bytes.len() > 2 * KEPT_BYTES {
            let cut = bytes.len() - KEPT_BYTES;
            mask_before_cut(&mut bytes, cut);
            bytes.drain(..cut);
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
