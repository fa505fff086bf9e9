//! The connection between `schism up` and the commands that control it: a Unix socket in a state directory.
//!
//! A connection runs one command or one control request. Each frame is a [`Kind`], a 32-bit length and a payload.

pub mod control;
pub mod publish;
pub mod session;

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::path::{Path, PathBuf};

use report::terminal;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use support::output;

/// The message for a connection that ended early.
pub const CLOSED: &str =
    "`schism up` closed the connection: it stopped, or belongs to another user";

const FRAME_BYTES_MAX: u32 = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The node and the command's arguments, as JSON.
    Start,
    /// Standard input; an empty payload closes it.
    Stdin,
    Stdout,
    Stderr,
    /// The exit code, one byte.
    Exit,
    /// Why the command could not run.
    Error,
    /// A request or a reply of [`control`], as JSON.
    Control,
}

pub async fn send(
    to: &mut (impl AsyncWrite + Unpin),
    kind: Kind,
    payload: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
    to.write_all(&[&[kind as u8][..], &length.to_be_bytes(), payload].concat())
        .await
}

pub async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(Kind, Vec<u8>)> {
    let tag = from.read_u8().await?;
    let length = from.read_u32().await?;
    use Kind::{Control, Error, Exit, Start, Stderr, Stdin, Stdout};
    let kind = [Start, Stdin, Stdout, Stderr, Exit, Error, Control]
        .into_iter()
        .find(|&kind| kind as u8 == tag && length <= FRAME_BYTES_MAX)
        .ok_or(io::ErrorKind::InvalidData)?;
    let mut payload = vec![0; length as usize];
    from.read_exact(&mut payload).await?;
    Ok((kind, payload))
}

/// The socket's path. A socket address holds only 107 bytes, so the directory is named by its
/// descriptor.
fn socket_path_in(dir: &File) -> PathBuf {
    format!("/proc/self/fd/{}/schism.sock", dir.as_raw_fd()).into()
}

/// Connects to the cluster of a state directory.
pub async fn connect(dir: &Path) -> io::Result<UnixStream> {
    let connected = async {
        let dir = File::open(dir)?;
        UnixStream::connect(socket_path_in(&dir)).await
    };
    connected.await.map_err(|error| {
        let why = match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
                "no cluster is running; start one with `schism up SYSTEM`, or pass its --dir"
                    .to_owned()
            }
            _ => error.to_string(),
        };
        io::Error::other(format!("{}: {why}", dir.display()))
    })
}

/// Prints the table of a cluster's nodes.
pub fn print_nodes(status: &control::Status) {
    let is_published = status.nodes.iter().any(|node| !node.published.is_empty());
    let head = ["node", "role", "address", "published"];
    let columns = head.len() - usize::from(!is_published);
    let rows = status.nodes.iter().map(|node| {
        let role = if status.leader.as_ref() == Some(&node.name) {
            format!("{} (leader)", node.role)
        } else {
            node.role.clone()
        };
        let published = node
            .published
            .iter()
            .map(|(port, at)| format!("{port} at {at}"));
        let published = Vec::from_iter(published).join(", ");
        [node.name.clone(), role, node.address.clone(), published][..columns].to_vec()
    });
    output::print(terminal::table(&head[..columns], rows, terminal::width()));
}

/// The socket of a state directory, which stays locked until this is dropped.
pub struct Listener {
    dir: File,
    socket: UnixListener,
}

impl Listener {
    /// Creates the directory, and replaces the socket of a cluster that was killed.
    pub fn bind(dir: &Path) -> io::Result<Listener> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)?;
        let dir = File::open(dir)?;
        dir.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("a cluster is already running"),
            TryLockError::Error(error) => error,
        })?;
        let path = socket_path_in(&dir);
        if path
            .symlink_metadata()
            .is_ok_and(|file| file.file_type().is_socket())
        {
            fs::remove_file(&path)?;
        }
        Ok(Listener {
            socket: UnixListener::bind(path)?,
            dir,
        })
    }

    /// Accepts the next connection from the current user.
    pub async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            let (stream, _) = self.socket.accept().await?;
            if stream.peer_cred()?.uid() == nix::unistd::geteuid().as_raw() {
                return Ok(stream);
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The next cluster replaces a socket that remains.
        let _ = fs::remove_file(socket_path_in(&self.dir));
    }
}
