//! One TCP connection of a tapped node: finds its new bytes, and where its messages begin.

use super::decode::{Decoded, Decoder};
use super::exchanges::Identity;
use super::segment::{Endpoint, FIN, RST, Segment};
use crate::actions::step::{Direction, Message, Recording};

/// Without a decoder, a silence of this length also begins a message, as before a notification.
const SILENCE_NS: u64 = 100_000_000;
/// How many early segments a stream keeps. Its sender has to repeat any further ones.
const EARLY_MAX: usize = 256;

pub(super) struct Flow {
    pub number: u64,
    /// The server's port of the switch, and its name.
    pub peer: (usize, String),
    /// The sender of each [`Direction`].
    pub senders: [Endpoint; 2],
    pub first_seq: u32,
    /// For each direction, the sequence number after the last byte that was seen, and delivered.
    seen: [Option<u32>; 2],
    pub delivered: [u32; 2],
    /// For each direction, the frames that overtook an earlier one, each with its sequence number.
    early: [Vec<(u32, Vec<u8>)>; 2],
    pub is_reset: bool,
    /// Whether one of its ends has closed or reset it.
    is_closed: bool,
    /// The direction and time of the last data in this step.
    pub last_data: Option<(Direction, u64)>,
    decoder: Decoder,
}

/// How a segment relates to those before it.
pub(super) enum Novelty<'f> {
    /// It has no data and no flag that takes a sequence number.
    Empty,
    Retransmission,
    /// An earlier segment has not arrived yet.
    Early,
    New(&'f [u8]),
}

impl Flow {
    pub fn open(number: u64, peer: (usize, String), syn: &Segment<'_>) -> Flow {
        Flow {
            number,
            peer,
            senders: [syn.from, syn.to],
            first_seq: syn.seq,
            seen: [None; 2],
            delivered: [0; 2],
            early: Default::default(),
            is_reset: false,
            is_closed: false,
            last_data: None,
            decoder: Decoder::default(),
        }
    }

    pub fn is_open(&self) -> bool {
        !self.is_reset && !self.is_closed
    }

    pub fn advance<'f>(&mut self, direction: Direction, segment: &Segment<'f>) -> Novelty<'f> {
        self.is_closed |= segment.has(FIN | RST);
        if segment.end() == segment.seq {
            return Novelty::Empty;
        }
        let seen = self.seen[direction as usize].get_or_insert(segment.seq);
        let Ok(repeated) = usize::try_from(seen.wrapping_sub(segment.seq) as i32) else {
            return Novelty::Early;
        };
        if segment.end().wrapping_sub(*seen) as i32 <= 0 {
            return Novelty::Retransmission;
        }
        *seen = segment.end();
        Novelty::New(segment.payload.get(repeated..).unwrap_or_default())
    }

    /// Keeps an early segment until those before it have arrived. The kernel reorders the segments that a sender
    /// transmits from different CPUs, and dropping them would stall the stream until TCP's retransmission timeout.
    pub fn keep_early(&mut self, direction: Direction, seq: u32, frame: &[u8]) {
        let early = &mut self.early[direction as usize];
        if early.len() < EARLY_MAX {
            early.push((seq, frame.to_vec()));
        }
    }

    /// Removes a kept frame that is no longer early.
    pub fn take_next_kept(&mut self, direction: Direction) -> Option<Vec<u8>> {
        let seen = self.seen[direction as usize]?;
        let early = &mut self.early[direction as usize];
        let index = early
            .iter()
            .position(|(seq, _)| seen.wrapping_sub(*seq) as i32 >= 0)?;
        Some(early.remove(index).1)
    }

    /// The message that these new bytes begin, if they begin one, and its identity if it is decoded.
    pub fn read(
        &mut self,
        direction: Direction,
        bytes: &[u8],
        recording: &Recording,
        now_ns: u64,
    ) -> Option<(Message, Option<Identity>)> {
        if bytes.is_empty() {
            return None;
        }
        let (command, keep_alive, text, identity) =
            match self
                .decoder
                .decode(direction == Direction::Request, bytes, &recording.lock)
            {
                Decoded::Chatter => return None,
                Decoded::Message {
                    command,
                    is_keep_alive,
                    text,
                    identity,
                } => (command, is_keep_alive, text, Some(identity)),
                Decoded::Opaque => match self.last_data.replace((direction, now_ns)) {
                    Some((last, at_ns)) if last == direction && now_ns - at_ns < SILENCE_NS => {
                        return None;
                    }
                    _ => Default::default(),
                },
            };
        let payload = if recording.has_payloads {
            &bytes[..bytes.len().min(Message::PAYLOAD_BYTES)]
        } else {
            &[]
        };
        let message = Message {
            at_ns: now_ns,
            server: self.peer.1.clone(),
            connection: self.number,
            direction,
            step: String::new(),
            command,
            nth: 0,
            keep_alive,
            bytes: bytes.len(),
            text,
            payload: String::from_utf8_lossy(payload).into_owned(),
            form: Vec::new(),
            delivered_ns: None,
            fault: None,
        };
        Some((message, identity))
    }
}
