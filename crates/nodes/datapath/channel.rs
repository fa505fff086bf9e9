//! A channel: one long-lived byte stream between the controller and an agent (or the sandbox),
//! which multiplexes concurrent calls and byte streams. See `protocol.rs` for the messages and
//! `frame.rs` for the framing.
//!
//! Every stream has a credit window in each direction. A consumer that stops reading blocks only
//! its own producer, so a pause request always gets through.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;

use crate::envelope::{FromPeer, ToPeer};
use crate::error::{Error, Refusal};
use crate::frame::{Frame, FrameError};
use crate::lock::lock;

/// How far a producer may run ahead of its consumer, in bytes.
const WINDOW_BYTES: usize = 4 << 20;
/// The maximum stream data in one frame, which bounds the delay of control messages.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// The number of bytes that are batched into one socket write.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    #[error("end of file")]
    Closed,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    NoFrame(#[from] FrameError),
    #[error(transparent)]
    NoMessage(#[from] serde_json::Error),
}

/// One end of a channel: sends messages and owns the table of streams.
#[derive(Debug)]
pub struct ChannelEnd {
    out: mpsc::UnboundedSender<Frame>,
    streams: Mutex<Streams>,
}

#[derive(Debug, Default)]
struct Streams {
    inbound: HashMap<u32, mpsc::UnboundedSender<Bytes>>,
    outbound: HashMap<u32, Arc<Semaphore>>,
    closed: bool,
}

impl ChannelEnd {
    /// Takes over a channel's writing half. [`ChannelEnd::read_until_closed`] drives the reading half.
    pub fn new(write: impl AsyncWrite + Send + Unpin + 'static) -> (Arc<Self>, AbortHandle) {
        let (out, frames) = mpsc::unbounded_channel();
        let writer = tokio::spawn(write_frames(write, frames)).abort_handle();
        (
            Arc::new(Self {
                out,
                streams: Mutex::default(),
            }),
            writer,
        )
    }

    /// Queues a message. A closed channel discards it; the reader reports the closure.
    pub fn send_message(&self, json: Vec<u8>, blob: Bytes) {
        let _ = self.out.send(Frame::Message {
            json: json.into(),
            blob,
        });
    }

    pub fn send_event(&self, event: &impl Serialize) {
        self.send_message(FromPeer::encode_event(event), Bytes::new());
    }

    /// Opens this end of a stream; the peer opens the other under the same id.
    pub fn open_stream(self: &Arc<Self>, id: u32) -> (PipeWriter, PipeReader) {
        let credit = Arc::new(Semaphore::new(WINDOW_BYTES));
        let (chunks, receiver) = mpsc::unbounded_channel();
        let mut streams = lock(&self.streams);
        if streams.closed {
            credit.close();
        } else {
            streams.inbound.insert(id, chunks);
            streams.outbound.insert(id, Arc::clone(&credit));
        }
        drop(streams);
        (
            PipeWriter {
                wire: Arc::clone(self),
                id,
                credit,
            },
            PipeReader {
                wire: Arc::clone(self),
                id,
                chunks: receiver,
                consumed: 0,
            },
        )
    }

    /// Reads frames until the channel closes, and returns the reason. Messages go to `on_message`.
    pub async fn read_until_closed(
        &self,
        read: impl AsyncRead + Unpin,
        on_message: impl FnMut(Bytes, Bytes) -> Result<(), ChannelError>,
    ) -> ChannelError {
        let Err(ended) = self.read(read, on_message).await;
        self.close();
        ended
    }

    async fn read(
        &self,
        mut socket: impl AsyncRead + Unpin,
        mut on_message: impl FnMut(Bytes, Bytes) -> Result<(), ChannelError>,
    ) -> Result<Infallible, ChannelError> {
        let mut input = BytesMut::with_capacity(BATCH_BYTES);
        loop {
            while let Some(frame) = Frame::decode(&mut input)? {
                match frame {
                    Frame::Message { json, blob } => on_message(json, blob)?,
                    other => self.dispatch_stream_frame(other),
                }
            }
            input.reserve(CHUNK_BYTES_MAX);
            if socket.read_buf(&mut input).await? == 0 {
                return Err(ChannelError::Closed);
            }
        }
    }

    fn return_credit(&self, stream: u32, bytes: usize) {
        let bytes = bytes as u32;
        let _ = self.out.send(Frame::Credit { stream, bytes });
    }

    fn dispatch_stream_frame(&self, frame: Frame) {
        let mut streams = lock(&self.streams);
        match frame {
            Frame::Data { stream, bytes } => {
                let len = bytes.len();
                let reader = streams.inbound.get(&stream);
                if reader.is_none_or(|chunks| chunks.send(bytes).is_err()) {
                    // The stream has no reader: discard the data and return its credit, so that the
                    // producer does not block.
                    self.return_credit(stream, len);
                }
            }
            Frame::Credit { stream, bytes } => {
                if let Some(credit) = streams.outbound.get(&stream) {
                    credit.add_permits(bytes as usize);
                }
            }
            Frame::End { stream } => {
                streams.inbound.remove(&stream);
            }
            Frame::Message { .. } => {}
        }
    }

    fn close(&self) {
        let mut streams = lock(&self.streams);
        streams.closed = true;
        streams.inbound.clear();
        for (_, credit) in streams.outbound.drain() {
            credit.close();
        }
    }
}

async fn write_frames(
    mut socket: impl AsyncWrite + Unpin,
    mut frames: mpsc::UnboundedReceiver<Frame>,
) {
    let mut batch = Vec::with_capacity(256);
    let mut bytes = BytesMut::with_capacity(BATCH_BYTES);
    while frames.recv_many(&mut batch, 256).await > 0 {
        for frame in batch.drain(..) {
            frame.encode(&mut bytes);
            if bytes.len() >= BATCH_BYTES {
                if socket.write_all(&bytes).await.is_err() {
                    return;
                }
                bytes.clear();
            }
        }
        if !bytes.is_empty() && socket.write_all(&bytes).await.is_err() {
            return;
        }
        bytes.clear();
    }
}

/// The writing end of a byte stream to a client process (or, on the agent, from it).
#[derive(Debug)]
pub struct PipeWriter {
    wire: Arc<ChannelEnd>,
    id: u32,
    credit: Arc<Semaphore>,
}

impl PipeWriter {
    /// Sends bytes, and waits while the reader is a full window (4 MiB) behind.
    ///
    /// # Errors
    /// [`Error::Closed`] if the channel is closed. Data for a process that has closed its standard
    /// input is discarded: watch for its exit event instead.
    pub async fn write(&self, bytes: impl Into<Bytes>) -> Result<(), Error> {
        let mut bytes = bytes.into();
        while !bytes.is_empty() {
            let chunk = bytes.split_to(bytes.len().min(CHUNK_BYTES_MAX));
            let closed = || Error::Closed("stream".to_owned());
            let permit = self
                .credit
                .acquire_many(chunk.len() as u32)
                .await
                .map_err(|_| closed())?;
            permit.forget();
            let frame = Frame::Data {
                stream: self.id,
                bytes: chunk,
            };
            self.wire.out.send(frame).map_err(|_| closed())?;
        }
        Ok(())
    }
}

impl Drop for PipeWriter {
    /// Signals end of file to the reader.
    fn drop(&mut self) {
        lock(&self.wire.streams).outbound.remove(&self.id);
        let _ = self.wire.out.send(Frame::End { stream: self.id });
    }
}

/// The reading end of a byte stream. Dropping it discards any further data.
#[derive(Debug)]
pub struct PipeReader {
    wire: Arc<ChannelEnd>,
    id: u32,
    chunks: mpsc::UnboundedReceiver<Bytes>,
    consumed: usize,
}

impl PipeReader {
    /// The next chunk of bytes; `None` at the end of the stream.
    pub async fn read(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.recv().await?;
        self.record_consumed_bytes(&chunk);
        Some(chunk)
    }

    /// The next chunk without waiting; `None` if none has arrived or the stream has ended.
    pub fn read_ready(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.try_recv().ok()?;
        self.record_consumed_bytes(&chunk);
        Some(chunk)
    }

    fn record_consumed_bytes(&mut self, chunk: &Bytes) {
        self.consumed += chunk.len();
        if self.consumed >= WINDOW_BYTES / 4 {
            self.wire
                .return_credit(self.id, std::mem::take(&mut self.consumed));
        }
    }
}

impl Drop for PipeReader {
    fn drop(&mut self) {
        lock(&self.wire.streams).inbound.remove(&self.id);
        // Return the credit of unread data, so that the producer can finish.
        self.chunks.close();
        while let Ok(chunk) = self.chunks.try_recv() {
            self.consumed += chunk.len();
        }
        self.wire.return_credit(self.id, self.consumed);
    }
}

type Answer = (Result<Box<RawValue>, Refusal>, Bytes);

/// The controller's end of a channel: sends requests and receives events.
#[derive(Debug)]
pub struct Peer {
    name: String,
    wire: Arc<ChannelEnd>,
    pending: Mutex<Pending>,
    next_id: AtomicU64,
    next_stream: AtomicU64,
    tasks: Mutex<Vec<AbortHandle>>,
}

#[derive(Debug, Default)]
struct Pending {
    responses: HashMap<u64, oneshot::Sender<Answer>>,
    closed: bool,
}

#[derive(Debug)]
pub enum PeerEvent {
    Event(Box<RawValue>),
    Closed(ChannelError),
}

impl Peer {
    pub fn connect(
        name: &str,
        socket: UnixStream,
        mut on_event: impl FnMut(PeerEvent) + Send + 'static,
    ) -> Arc<Self> {
        let (read, write) = socket.into_split();
        let (wire, writer) = ChannelEnd::new(write);
        let peer = Arc::new(Self {
            name: name.to_owned(),
            wire,
            pending: Mutex::default(),
            next_id: AtomicU64::new(0),
            next_stream: AtomicU64::new(0),
            tasks: Mutex::default(),
        });
        let this = Arc::clone(&peer);
        let reader = tokio::spawn(async move {
            let reason = this
                .wire
                .read_until_closed(read, |json, blob| {
                    this.handle_message(&json, blob, &mut on_event)
                })
                .await;
            let mut pending = lock(&this.pending);
            pending.closed = true;
            pending.responses.clear();
            drop(pending);
            on_event(PeerEvent::Closed(reason));
        });
        lock(&peer.tasks).extend([writer, reader.abort_handle()]);
        peer
    }

    fn handle_message(
        &self,
        json: &[u8],
        blob: Bytes,
        on_event: &mut impl FnMut(PeerEvent),
    ) -> Result<(), ChannelError> {
        match serde_json::from_slice(json)? {
            FromPeer::Event(event) => on_event(PeerEvent::Event(event)),
            // The caller may have stopped waiting, which is not a protocol error.
            FromPeer::Answer { id, result } => {
                if let Some(waiting) = lock(&self.pending).responses.remove(&id) {
                    let _ = waiting.send((result, blob));
                }
            }
        }
        Ok(())
    }

    /// Sends a request with a binary payload, and waits for the response and its payload.
    pub async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        call: Q,
        blob: Bytes,
    ) -> Result<(A, Bytes), Error> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let json = serde_json::to_vec(&ToPeer { id, call }).map_err(|e| self.protocol_error(e))?;
        let (sender, answer) = oneshot::channel();
        {
            let mut pending = lock(&self.pending);
            if pending.closed {
                return Err(Error::Closed(self.name.clone()));
            }
            pending.responses.insert(id, sender);
        }
        self.wire.send_message(json, blob);
        let (result, blob) = answer.await.map_err(|_| Error::Closed(self.name.clone()))?;
        let ok = result.map_err(|refusal| Error::Refused {
            peer: self.name.clone(),
            refusal,
        })?;
        let value = serde_json::from_str(ok.get()).map_err(|e| self.protocol_error(e))?;
        Ok((value, blob))
    }

    pub fn protocol_error(&self, what: impl ToString) -> Error {
        Error::Protocol {
            peer: self.name.clone(),
            what: what.to_string(),
        }
    }

    /// Opens a stream under an id that was never used on this channel.
    pub fn open_stream(&self) -> (u32, PipeWriter, PipeReader) {
        let id = self.next_stream.fetch_add(1, Ordering::Relaxed) as u32;
        let (writer, reader) = self.wire.open_stream(id);
        (id, writer, reader)
    }

    /// Closes the channel at once. The peer then heals its faults, kills its processes and exits.
    pub fn close(&self) {
        for task in lock(&self.tasks).drain(..) {
            task.abort();
        }
        self.wire.close();
        let mut pending = lock(&self.pending);
        pending.closed = true;
        pending.responses.clear();
    }
}
