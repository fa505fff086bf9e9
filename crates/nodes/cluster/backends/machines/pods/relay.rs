//! A byte stream that outlasts the connections that carry it. `kubectl exec` passes through the API
//! server, so every agent would otherwise be lost when that restarts.
//!
//! Each end numbers its messages and keeps them until the other has acknowledged them. A connection
//! begins with an acknowledgement in each direction, after which the rest is sent again.
//!
//! ```text
//! controller: Relay <-> kubectl exec <-> `schism pod-session NAME` <-> socket <-> Relay <-> `schism machine`
//! ```
//!
//! `relay/in_pod.rs` is the pod's end, and `session.rs` the controller's.

pub(crate) mod in_pod;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

/// The interval between acknowledgements, which also show that a connection works.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(200);
/// A connection is given up after this many intervals without input. Time in which this end could
/// not run does not count.
const SILENT_INTERVALS_MAX: u32 = 50;
const READ_BYTES: usize = 64 << 10;

/// A frame is its kind, the length of its content in four bytes, and the content.
const HEAD_BYTES: usize = 5;
const ACKNOWLEDGEMENT: u8 = 0;
const DATA: u8 = 1;
const LOG: u8 = 2;
const END: u8 = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    /// Bytes of the agent's channel.
    Data(Bytes),
    /// Bytes of the agent's standard error.
    Log(Bytes),
    /// The sender's last message.
    End,
}

impl Message {
    fn encode(&self, output: &mut BytesMut) {
        match self {
            Message::Data(bytes) => encode_frame(DATA, bytes, output),
            Message::Log(bytes) => encode_frame(LOG, bytes, output),
            Message::End => encode_frame(END, &[], output),
        }
    }
}

fn encode_frame(kind: u8, content: &[u8], output: &mut BytesMut) {
    output.put_u8(kind);
    output.put_u32(content.len() as u32);
    output.put_slice(content);
}

fn decode_frame(input: &mut BytesMut) -> Option<(u8, Bytes)> {
    let mut head = input.get(..HEAD_BYTES)?;
    let (kind, len) = (head.get_u8(), head.get_u32() as usize);
    let frame = (input.len() >= HEAD_BYTES + len).then(|| input.split_to(HEAD_BYTES + len))?;
    Some((kind, frame.freeze().split_off(HEAD_BYTES)))
}

/// One end of the stream. Its queues need no limit, because the agent's channel has flow control.
pub(super) struct Relay {
    outgoing: mpsc::UnboundedReceiver<Message>,
    incoming: mpsc::UnboundedSender<Message>,
    unacknowledged: VecDeque<Message>,
    acknowledged: u64,
    received: u64,
}

impl Relay {
    /// A relay, the sender of its messages, and the receiver of those from the other end.
    pub fn new() -> (
        Relay,
        mpsc::UnboundedSender<Message>,
        mpsc::UnboundedReceiver<Message>,
    ) {
        let ((sender, outgoing), (incoming, receiver)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let relay = Relay {
            outgoing,
            incoming,
            unacknowledged: VecDeque::new(),
            acknowledged: 0,
            received: 0,
        };
        (relay, sender, receiver)
    }

    /// Exchanges messages until the connection closes or falls silent. `on_input` is called whenever
    /// the other end is heard. Cancelling it loses no message.
    pub async fn exchange(&mut self, connection: UnixStream, mut on_input: impl FnMut()) {
        let (mut read, mut write) = connection.into_split();
        let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
        let mut intervals = tokio::time::interval(ACKNOWLEDGE_EVERY);
        intervals.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut is_resumed, mut is_writable, mut silent_intervals) = (false, true, 0);
        encode_frame(ACKNOWLEDGEMENT, &self.received.to_be_bytes(), &mut output);
        while silent_intervals <= SILENT_INTERVALS_MAX {
            input.reserve(READ_BYTES);
            tokio::select! {
                _ = intervals.tick() => {
                    silent_intervals += 1;
                    encode_frame(ACKNOWLEDGEMENT, &self.received.to_be_bytes(), &mut output);
                }
                Some(message) = self.outgoing.recv(), if is_resumed => {
                    message.encode(&mut output);
                    self.unacknowledged.push_back(message);
                }
                // After a failed write, the last messages of the other end may still be unread.
                written = write.write_buf(&mut output), if is_writable && !output.is_empty() => {
                    is_writable = written.is_ok();
                }
                read = read.read_buf(&mut input) => {
                    let Ok(1..) = read else { return };
                    silent_intervals = 0;
                    on_input();
                    while let Some((kind, content)) = decode_frame(&mut input) {
                        if self.receive(kind, content).is_none() {
                            return;
                        }
                        if !std::mem::replace(&mut is_resumed, true) {
                            self.unacknowledged.iter().for_each(|it| it.encode(&mut output));
                        }
                    }
                }
            }
        }
    }

    /// Handles a frame; `None` if it is malformed.
    fn receive(&mut self, kind: u8, content: Bytes) -> Option<()> {
        let message = match kind {
            DATA => Message::Data(content),
            LOG => Message::Log(content),
            END => Message::End,
            ACKNOWLEDGEMENT => {
                let count = u64::from_be_bytes(content[..].try_into().ok()?);
                for _ in self.acknowledged..count {
                    self.unacknowledged.pop_front()?;
                    self.acknowledged += 1;
                }
                return Some(());
            }
            _ => return None,
        };
        self.received += 1;
        // Ignore failure: this end has stopped reading.
        let _ = self.incoming.send(message);
        Some(())
    }
}

/// Sends what a reader yields, until it ends.
pub(super) async fn send_all(
    mut reader: impl AsyncRead + Unpin,
    as_message: fn(Bytes) -> Message,
    sender: &mpsc::UnboundedSender<Message>,
) {
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(len @ 1..) = reader.read(&mut buffer).await {
        // Ignore failure: the relay has ended.
        let _ = sender.send(as_message(Bytes::copy_from_slice(&buffer[..len])));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes this many bytes in each direction, and then breaks off.
    async fn pass_bytes(one: UnixStream, other: UnixStream, bytes: u64) {
        let ((one_read, mut one_write), (other_read, mut other_write)) =
            (one.into_split(), other.into_split());
        let (mut one_read, mut other_read) = (one_read.take(bytes), other_read.take(bytes));
        tokio::select! {
            _ = tokio::io::copy(&mut one_read, &mut other_write) => {}
            _ = tokio::io::copy(&mut other_read, &mut one_write) => {}
        }
    }

    #[tokio::test]
    async fn every_message_arrives_once_and_in_order_wherever_connections_break() {
        let messages = Vec::from_iter((0..200).map(|n| Message::Data(vec![n; n.into()].into())));
        let ((mut one, to_other, mut at_one), (mut other, to_one, mut at_other)) =
            (Relay::new(), Relay::new());
        for message in &messages {
            to_other.send(message.clone()).unwrap();
            to_one.send(message.clone()).unwrap();
        }
        let mut connections = 0;
        while at_one.len() < messages.len() || at_other.len() < messages.len() {
            connections += 1;
            assert!(connections < 2000, "no progress");
            let ((near, a), (far, b)) = (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
            let bytes = 1 + connections * 37 % 700;
            let passed = tokio::time::timeout(ACKNOWLEDGE_EVERY, pass_bytes(a, b, bytes));
            let _ = tokio::join!(
                one.exchange(near, || {}),
                other.exchange(far, || {}),
                passed
            );
        }
        assert!(connections > 20);
        for received in [&mut at_one, &mut at_other] {
            let received = Vec::from_iter(std::iter::from_fn(|| received.try_recv().ok()));
            assert_eq!(received, messages);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_given_up() {
        let ((near, _far), began) = (UnixStream::pair().unwrap(), tokio::time::Instant::now());
        Relay::new().0.exchange(near, || panic!("no input")).await;
        assert_eq!(began.elapsed().as_secs(), 10);
    }
}
