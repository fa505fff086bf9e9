//! `schism pod-session NAME [COMMAND...]`: connects standard input and output to the session of that name.
//! With a command, it first starts the session: a daemon that runs the command behind a [`Relay`].

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream as StdUnixStream};
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use nix::unistd::{ForkResult, dup2_stderr, dup2_stdin, dup2_stdout, fork, setsid};
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::{Message, Relay, send_all};
use crate::agent::RELAYED;
use crate::backends::machines::pods::jobs::SESSIONS;
use crate::kubectl::RECONNECT_WITHIN;

pub(crate) const SUBCOMMAND: &str = "pod-session";
/// The exit code if there is no session of that name.
pub(in crate::backends::machines::pods) const NO_SESSION: u8 = 44;

const SOCKETS: &str = "/run/schism-relays";
/// How long the command's orphans may keep its output open.
const OUTPUT_WITHIN: Duration = Duration::from_millis(300);

pub(crate) fn main() -> ExitCode {
    let mut args = std::env::args_os().skip(2);
    let socket = Path::new(SOCKETS).join(args.next().unwrap_or_default());
    let command = Vec::from_iter(args);
    if !command.is_empty()
        && let Err(error) = start_session(&socket, &command)
    {
        eprintln!("cannot start the relay: {error}");
        return ExitCode::from(NO_SESSION);
    }
    match StdUnixStream::connect(socket).and_then(connect_stdio) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::from(NO_SESSION),
    }
}

/// Copies in both directions, until the session closes the socket or the output fails.
fn connect_stdio(socket: StdUnixStream) -> io::Result<()> {
    // `io::copy` would use `splice`, which locks a pipe while it waits for the socket.
    fn copy(mut from: impl Read, mut to: impl Write) {
        let mut buffer = vec![0; super::READ_BYTES];
        while let Ok(len @ 1..) = from.read(&mut buffer)
            && to.write_all(&buffer[..len]).is_ok()
        {}
    }
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let writer = socket.try_clone()?;
    std::thread::spawn(move || {
        copy(io::stdin(), &writer);
        let _ = writer.shutdown(std::net::Shutdown::Write);
    });
    copy(socket, output);
    Ok(())
}

fn start_session(socket: &Path, command: &[OsString]) -> io::Result<()> {
    fs::create_dir_all(SOCKETS)?;
    fs::create_dir_all(SESSIONS)?;
    // An abandoned attempt to enter a pod may have used the name. If it stays, `bind` fails.
    let _ = fs::remove_file(socket);
    let listener = StdUnixListener::bind(socket)?;
    // SAFETY: this process has one thread.
    if let ForkResult::Parent { .. } = unsafe { fork() }? {
        return Ok(());
    }
    let serve_detached = || -> io::Result<()> {
        setsid()?;
        let null = File::options().read(true).write(true).open("/dev/null")?;
        dup2_stdin(&null)?;
        dup2_stdout(&null)?;
        dup2_stderr(&null)?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime
            .enable_all()
            .build()?
            .block_on(serve(listener, command))
    };
    std::process::exit(i32::from(serve_detached().is_err()))
}

/// Runs the command until it exits. Its input is closed, which makes an agent heal its faults, when
/// the controller says so or stays away, and on SIGTERM.
async fn serve(listener: StdUnixListener, command: &[OsString]) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = UnixListener::from_std(listener)?;
    let mut terminate = signal(SignalKind::terminate())?;
    File::create(Path::new(SESSIONS).join(std::process::id().to_string()))?;
    let (ours, theirs) = StdUnixStream::pair()?;
    #[expect(clippy::disallowed_methods, reason = "it starts the node's agent")]
    let mut child = tokio::process::Command::new(&command[0])
        .args(&command[1..])
        .env(RELAYED, "1")
        .stdin(OwnedFd::from(theirs.try_clone()?))
        .stdout(OwnedFd::from(theirs))
        .stderr(Stdio::piped())
        .spawn()?;
    ours.set_nonblocking(true)?;
    let (output, mut input) = UnixStream::from_std(ours)?.into_split();
    let log = child.stderr.take().expect("it is piped");
    let (relay, sender, mut receiver) = Relay::new();
    let (heard, mut contact) = watch::channel(());
    let mut connections = tokio::spawn(accept_connections(listener, relay, heard));
    let mut last_contact = contact.clone();
    tokio::spawn(async move {
        tokio::select! {
            () = write_data(&mut receiver, &mut input) => {}
            () = wait_for_silence(&mut contact, RECONNECT_WITHIN) => {}
            _ = terminate.recv() => {}
        }
    });
    let senders = sender.clone();
    let outputs = tokio::spawn(async move {
        tokio::join!(
            send_all(output, Message::Data, &senders),
            send_all(log, Message::Log, &senders)
        )
    });
    child.wait().await?;
    let _ = timeout(OUTPUT_WITHIN, outputs).await;
    let _ = sender.send(Message::End);
    // The controller closes the connection when it has the last message.
    tokio::select! {
        _ = &mut connections => {}
        () = wait_for_silence(&mut last_contact, super::ACKNOWLEDGE_EVERY * 3) => {}
    }
    Ok(())
}

async fn wait_for_silence(contact: &mut watch::Receiver<()>, limit: Duration) {
    while let Ok(Ok(())) = timeout(limit, contact.changed()).await {}
}

async fn write_data(
    messages: &mut mpsc::UnboundedReceiver<Message>,
    input: &mut (impl AsyncWriteExt + Unpin),
) {
    while let Some(Message::Data(bytes)) = messages.recv().await
        && input.write_all(&bytes).await.is_ok()
    {}
}

/// Serves the newest connection, because an older one may be broken without having closed.
async fn accept_connections(listener: UnixListener, mut relay: Relay, heard: watch::Sender<()>) {
    let mut next = listener.accept().await;
    while let Ok((connection, _)) = next {
        next = tokio::select! {
            () = relay.exchange(connection, || heard.send_replace(())) => listener.accept().await,
            next = listener.accept() => next,
        };
    }
}
