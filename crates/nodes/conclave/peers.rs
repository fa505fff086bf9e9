//! Messages between nodes: one TCP connection in each direction, dialled by the sender.
//!
//! A message that cannot be sent immediately is dropped and Raft is notified; nothing waits for a
//! slow peer. A connection with no acknowledgement for two election timeouts is closed
//! (`TCP_USER_TIMEOUT`), because TCP retransmission backs off for minutes and would delay recovery
//! long after a partition heals.
//!
//! ```text
//! connection:  "conclave" | digest of the cluster u64 | from u64 | to u64 | message...
//! message:     length u32 | postcard of a [`Message`]   (integers are little-endian)
//! ```

use crate::handle::Input;
use crate::raft::{Body, Message};
use nix::sys::socket::{setsockopt, sockopt::TcpUserTimeout};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

const MAGIC: &[u8; 8] = b"conclave";
/// The capacity of each peer's message queue.
const QUEUE: usize = 4_096;
/// The maximum number of messages per socket write.
const BATCH: usize = 128;
/// The largest message that is accepted; snapshots are the large ones.
const MESSAGE_BYTES_MAX: u32 = 1 << 30;
const BACKOFF: Duration = Duration::from_millis(100);

/// The identity and timeout settings for peer connections.
#[derive(Clone, Copy, Debug)]
pub struct PeerConfig {
    /// This node's Raft id.
    pub me: u64,
    /// A digest of the membership, equal on all nodes of a cluster.
    pub digest: u64,
    /// The election timeout, from which the connection timeouts are derived.
    pub election_timeout: Duration,
}

/// The sending ends of the per-peer message queues.
#[derive(Debug)]
pub struct Outbox {
    queues: HashMap<u64, mpsc::Sender<Message>>,
    inputs: mpsc::UnboundedSender<Input>,
}

impl Outbox {
    /// Sends messages, or drops those whose peer's queue is full.
    pub fn send(&self, messages: Vec<Message>) {
        for message in messages {
            let Some(queue) = self.queues.get(&message.to) else {
                continue;
            };
            if let Err(refused) = queue.try_send(message) {
                report_dropped(&self.inputs, &refused.into_inner());
            }
        }
    }
}

fn report_dropped(inputs: &mpsc::UnboundedSender<Input>, message: &Message) {
    let _ = match message.body {
        Body::Snapshot(_) => inputs.send(Input::SnapshotSent {
            to: message.to,
            ok: false,
        }),
        _ => inputs.send(Input::Unreachable(message.to)),
    };
}

/// The receiving ends of an [`Outbox`]'s queues, with each peer's id.
pub type Queues = Vec<(u64, mpsc::Receiver<Message>)>;

/// Creates a message queue for each peer.
pub fn outbox(
    peers: impl Iterator<Item = u64>,
    inputs: mpsc::UnboundedSender<Input>,
) -> (Outbox, Queues) {
    let (mut queues, mut receivers) = (HashMap::new(), Vec::new());
    for id in peers {
        let (queue, receiver) = mpsc::channel(QUEUE);
        queues.insert(id, queue);
        receivers.push((id, receiver));
    }
    (Outbox { queues, inputs }, receivers)
}

/// Maintains a connection to one peer and sends the queued messages, until the node stops.
pub async fn dial(
    peer: u64,
    address: String,
    config: PeerConfig,
    mut queue: mpsc::Receiver<Message>,
    inputs: mpsc::UnboundedSender<Input>,
) {
    let mut reachable = true;
    while !queue.is_closed() {
        let connected = timeout(config.election_timeout / 2, connect(&address, peer, config)).await;
        let result = match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => {
                info!(peer = %peer, "connected to a peer");
                reachable = true;
                send_queued(stream, &mut queue, &inputs).await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = result
            && std::mem::replace(&mut reachable, false)
        {
            info!(peer = %peer, error = %error, "lost a peer");
        }
        // The queued messages are stale; Raft will resend what is still needed.
        while let Ok(message) = queue.try_recv() {
            report_dropped(&inputs, &message);
        }
        sleep(BACKOFF).await;
    }
}

async fn connect(address: &str, peer: u64, config: PeerConfig) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let user_timeout_ms = (config.election_timeout * 2).as_millis() as u32;
    setsockopt(&stream, TcpUserTimeout, &user_timeout_ms)?;
    let mut hello = MAGIC.to_vec();
    for number in [config.digest, config.me, peer] {
        hello.extend_from_slice(&number.to_le_bytes());
    }
    stream.write_all(&hello).await?;
    Ok(stream)
}

/// Sends queued messages until the connection breaks or the node stops.
async fn send_queued(
    mut stream: TcpStream,
    queue: &mut mpsc::Receiver<Message>,
    inputs: &mpsc::UnboundedSender<Input>,
) -> io::Result<()> {
    let (mut reader, mut writer) = stream.split();
    let (mut batch, mut buffer, mut byte) = (Vec::new(), Vec::new(), [0]);
    loop {
        tokio::select! {
            // The peer never writes, so this read only detects a close. Otherwise the first message
            // after the peer's restart would go to a dead connection.
            read = reader.read(&mut byte) => {
                read?;
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            count = queue.recv_many(&mut batch, BATCH) => if count == 0 { return Ok(()) },
        }
        buffer.clear();
        for message in &batch {
            let bytes = postcard::to_vec(message).map_err(io::Error::other)?;
            buffer.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            buffer.extend_from_slice(&bytes);
        }
        let written = writer.write_all(&buffer).await;
        for message in batch.drain(..) {
            match (&written, &message.body) {
                (Err(_), _) => report_dropped(inputs, &message),
                (Ok(()), Body::Snapshot(_)) => {
                    let _ = inputs.send(Input::SnapshotSent {
                        to: message.to,
                        ok: true,
                    });
                }
                (Ok(()), _) => {}
            }
        }
        written?;
        if buffer.capacity() > 1 << 20 {
            buffer = Vec::new();
        }
    }
}

/// Accepts connections from peers and hands their messages to the node; never returns.
pub async fn accept(
    listener: TcpListener,
    config: PeerConfig,
    inputs: mpsc::UnboundedSender<Input>,
) {
    let readers: Arc<Mutex<HashMap<u64, AbortHandle>>> = Arc::default();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                warn!(error = %error, "cannot accept a peer");
                sleep(BACKOFF).await;
                continue;
            }
        };
        let (inputs, readers) = (inputs.clone(), Arc::clone(&readers));
        tokio::spawn(async move {
            let mut stream = BufReader::with_capacity(64 << 10, stream);
            let from = match read_handshake(&mut stream, config).await {
                Ok(from) => from,
                Err(error) => return warn!(error = %error, "refused a connection"),
            };
            let reading = tokio::spawn(async move {
                while let Ok(message) = read_message(&mut stream, from, config.me).await {
                    let _ = inputs.send(Input::Peer(Box::new(message)));
                }
            });
            // A peer that reconnects has abandoned its old connection.
            let mut readers = readers
                .lock()
                .unwrap_or_else(|poisoned| poisoned.into_inner());
            if let Some(old) = readers.insert(from, reading.abort_handle()) {
                old.abort();
            }
        });
    }
}

async fn read_handshake(stream: &mut BufReader<TcpStream>, config: PeerConfig) -> io::Result<u64> {
    let mut hello = [0; 32];
    timeout(Duration::from_secs(5), stream.read_exact(&mut hello)).await??;
    let (magic, numbers) = hello.split_at(8);
    let mut numbers = numbers
        .as_chunks::<8>()
        .0
        .iter()
        .map(|n| u64::from_le_bytes(*n));
    let (digest, from, to) = (numbers.next(), numbers.next(), numbers.next());
    if magic != MAGIC || digest != Some(config.digest) || to != Some(config.me) {
        return Err(io::Error::other(
            "the handshake does not match this cluster and node",
        ));
    }
    Ok(from.unwrap_or(0))
}

async fn read_message(
    stream: &mut BufReader<TcpStream>,
    from: u64,
    to: u64,
) -> io::Result<Message> {
    let length = stream.read_u32_le().await?;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await?;
    let message: Message = postcard::from_bytes(&bytes).map_err(io::Error::other)?;
    if message.from != from || message.to != to {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(message)
}
