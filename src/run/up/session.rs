//! Runs the command of one `schism exec` on a node, and relays its streams.

use std::io;
use std::time::Duration;

use cluster::{Cluster, Events, Exit, Node, NodeEventKind, PipeReader, PipeWriter, ServiceSpec};
use nix::sys::signal::Signal;
use params::shell;
use systems::secrets::Secrets;
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};

use super::{Kind, receive, send};
use crate::run::deploy;

/// The prefix of the service names under which commands run.
pub const SERVICE_PREFIX: &str = "schism-exec-";
/// The agent writes standard error to a file, which is read at this interval.
const POLL: Duration = Duration::from_millis(50);

/// Runs the command that `start`, the connection's first payload, asks for.
pub async fn serve(mut stream: UnixStream, start: &[u8], cluster: &Cluster, secrets: &Secrets) {
    // Ignore failure: the client may have disconnected.
    let _ = match execute_requested_command(&mut stream, start, cluster, secrets).await {
        Ok(code) => send(&mut stream, Kind::Exit, &[code]).await,
        Err(error) => send(&mut stream, Kind::Error, error.to_string().as_bytes()).await,
    };
}

async fn execute_requested_command(
    stream: &mut UnixStream,
    start: &[u8],
    cluster: &Cluster,
    secrets: &Secrets,
) -> io::Result<u8> {
    let (name, argv): (String, Vec<String>) = serde_json::from_slice(start)?;
    let node = cluster.node(&name).ok_or_else(|| {
        let names: Vec<_> = cluster.nodes().iter().map(Node::name).collect();
        io::Error::other(format!(
            "unknown node `{name}`; the nodes are {}",
            names.join(", ")
        ))
    })?;
    let service = format!("{SERVICE_PREFIX}{}", records::results::short_id());
    let spec = ServiceSpec {
        log: format!(".schism-exec/{service}"),
        ..deploy::shell_service(&service, &format!("exec {}", shell::join(argv)), secrets)
    };
    let events = cluster.events();
    let pipe = node.spawn(&spec).await.map_err(io::Error::other)?;
    let (reader, writer) = stream.split();
    let result = tokio::select! {
        error = relay_input(reader, pipe.stdin) => Err(error),
        code = relay_output(writer, pipe.stdout, node, &spec, events) => code,
    };
    if result.is_err() {
        // Ignore failure: the command may have exited already.
        let _ = node.kill(&service, Signal::SIGKILL as i32).await;
    }
    result
}

/// Relays standard input until the client disconnects.
async fn relay_input(mut client: ReadHalf<'_>, stdin: PipeWriter) -> io::Error {
    let mut stdin = Some(stdin);
    loop {
        let bytes = match receive(&mut client).await {
            Ok((_, bytes)) => bytes,
            Err(error) => return error,
        };
        if let Some(pipe) = &stdin
            && (bytes.is_empty() || pipe.write(bytes).await.is_err())
        {
            stdin = None;
        }
    }
}

/// Relays the command's output, and returns its exit code once it has exited and closed its output.
async fn relay_output(
    mut client: WriteHalf<'_>,
    mut stdout: PipeReader,
    node: &Node,
    spec: &ServiceSpec,
    mut events: Events,
) -> io::Result<u8> {
    let mut code = None;
    let mut is_open = true;
    let mut offset = 0;
    let mut poll = tokio::time::interval(POLL);
    loop {
        if let Some(code) = code.filter(|_| !is_open) {
            while relay_stderr(&mut client, node, &spec.log, &mut offset).await? {}
            return Ok(u8::try_from(code).unwrap_or(u8::MAX));
        }
        tokio::select! {
            bytes = stdout.read(), if is_open => match bytes {
                Some(bytes) => send(&mut client, Kind::Stdout, &bytes).await?,
                None => is_open = false,
            },
            Some(event) = events.next() => code = code.or(exit_code(&event.kind, &spec.name)),
            _ = poll.tick() => {
                relay_stderr(&mut client, node, &spec.log, &mut offset).await?;
            }
        }
    }
}

fn exit_code(event: &NodeEventKind, name: &str) -> Option<i32> {
    match event {
        NodeEventKind::ServiceExit { service, exit, .. } if service == name => Some(match exit {
            Exit::Code(code) => *code,
            Exit::Signal(signal) => 128 + signal,
        }),
        _ => None,
    }
}

/// Relays new standard error, and returns whether there was any. An empty frame is sent too: it
/// detects a client that disconnected while its input was blocked.
async fn relay_stderr(
    client: &mut WriteHalf<'_>,
    node: &Node,
    log: &str,
    offset: &mut u64,
) -> io::Result<bool> {
    let bytes = node
        .fetch_from(log, *offset)
        .await
        .map_err(io::Error::other)?;
    *offset += bytes.len() as u64;
    send(client, Kind::Stderr, &bytes).await?;
    Ok(!bytes.is_empty())
}
