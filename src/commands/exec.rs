//! `schism exec`: runs a command on a node of the cluster that `schism up` keeps running.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::unix::OwnedWriteHalf;

use crate::commands::cli::ExecArgs;
use crate::run::up::{self, Kind};
use support::error::FAILED;
use support::output;

/// The exit code that a shell reports for a command killed by SIGPIPE.
const BROKEN_PIPE: u8 = 141;

/// Runs the command and returns its exit code.
pub async fn exec(args: ExecArgs) -> u8 {
    match relay_command(&args).await {
        Ok(code) => code,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => BROKEN_PIPE,
        Err(error) => {
            output::error(error);
            FAILED
        }
    }
}

async fn relay_command(args: &ExecArgs) -> io::Result<u8> {
    let stream = up::connect(&args.dir).await?;
    let closed = |_| io::Error::other(up::CLOSED);
    let (mut reader, mut writer) = stream.into_split();
    up::send(
        &mut writer,
        Kind::Start,
        &serde_json::to_vec(&(&args.node, &args.command))?,
    )
    .await
    .map_err(closed)?;
    tokio::spawn(forward_input(writer));
    loop {
        let (kind, payload) = up::receive(&mut reader).await.map_err(closed)?;
        match kind {
            Kind::Stdout => write_and_flush(tokio::io::stdout(), &payload).await?,
            Kind::Stderr => write_and_flush(tokio::io::stderr(), &payload).await?,
            Kind::Exit => return Ok(payload.first().copied().unwrap_or(FAILED)),
            _ => return Err(io::Error::other(String::from_utf8_lossy(&payload))),
        }
    }
}

async fn write_and_flush(mut to: impl AsyncWrite + Unpin, bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

async fn forward_input(mut to: OwnedWriteHalf) {
    let mut stdin = tokio::io::stdin();
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = stdin.read(&mut buffer).await.unwrap_or(0);
        if up::send(&mut to, Kind::Stdin, &buffer[..length])
            .await
            .is_err()
            || length == 0
        {
            // Shutting down this half would look like a disconnect, which kills the command.
            return to.forget();
        }
    }
}
