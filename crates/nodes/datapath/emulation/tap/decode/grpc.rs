//! gRPC over HTTP/2 (RFC 9113). A message is named by its method, at its first byte in a DATA frame,
//! because headers and control frames share its segment only by chance.

mod etcd;
mod hpack;

use std::collections::BTreeMap;

use super::parser::{
    BUFFER_BYTES_MAX, Command, PENDING_MAX, Parser, Rank, Segment, Stop, identifier, number,
    require,
};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The server's first frame, which may precede the client's preface.
pub(super) const SETTINGS: &[u8] = b"\0\0?\x04\0\0\0\0\0";

const FRAME_HEADER_BYTES: usize = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

pub(super) struct Grpc {
    has_preface: bool,
    /// Only the client's headers are decoded.
    hpack: loona_hpack::Decoder<'static>,
    header_block: Vec<u8>,
    calls: BTreeMap<usize, Call>,
    data: [DataFrame; 2],
}

/// The unread part of a DATA frame.
#[derive(Default)]
struct DataFrame {
    stream: usize,
    left: usize,
    padding: usize,
}

struct Call {
    command: Command,
    messages: [Messages; 2],
    has_reply: bool,
    is_etcd: bool,
}

/// The messages in one direction of a call. Each begins with a flag and four bytes of length.
#[derive(Default)]
struct Messages {
    prefix: Vec<u8>,
    left: usize,
}

impl Messages {
    /// Returns whether a message begins in `data`.
    fn advance(&mut self, mut data: &[u8]) -> bool {
        let mut begins = false;
        while let Some([byte, rest @ ..]) = data.get(self.left..) {
            begins |= self.prefix.is_empty();
            self.prefix.push(*byte);
            (data, self.left) = (rest, 0);
            if let Ok(length) = number(&self.prefix, 1, 4) {
                self.left = length;
                self.prefix.clear();
            }
        }
        self.left -= data.len();
        begins
    }
}

impl Default for Grpc {
    fn default() -> Grpc {
        let mut hpack = loona_hpack::Decoder::new();
        hpack.set_max_allowed_table_size(BUFFER_BYTES_MAX);
        Grpc {
            has_preface: false,
            hpack,
            header_block: Vec::new(),
            calls: BTreeMap::new(),
            data: Default::default(),
        }
    }
}

impl Parser for Grpc {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        if is_request && !self.has_preface {
            require(input.get(..PREFACE.len()).ok_or(Stop::Incomplete)? == PREFACE)?;
            self.has_preface = true;
            return Ok(PREFACE.len());
        }
        let side = usize::from(is_request);
        let frame = &mut self.data[side];
        if frame.left == 0 {
            return self.frame(is_request, input, segment);
        }
        let length = frame.left.min(input.len());
        frame.left -= length;
        // Data may still arrive for a call that was cancelled.
        if let Some(call) = self.calls.get_mut(&frame.stream) {
            call.has_reply |= !is_request;
            let messages = &call.messages[side];
            if call.is_etcd && messages.left == 0 && messages.prefix.is_empty() {
                segment
                    .describe(|_| etcd::describe(&call.command.name, is_request, &input[..length]));
                if !is_request && segment.position.is_none() {
                    segment.position = etcd::revision(&call.command.name, &input[..length]);
                }
            }
            if call.messages[side].advance(&input[..length]) {
                segment.add(&call.command);
                segment.is_continued |= is_request
                    && call.command.rank == Rank::Ordinary
                    && !segment.opened_streams.contains(&frame.stream);
            }
        }
        Ok(length + if frame.left == 0 { frame.padding } else { 0 })
    }
}

impl Grpc {
    fn frame(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        let length = FRAME_HEADER_BYTES + number(input, 0, 3)?;
        let stream = number(input, 5, 4)? & 0x7fff_ffff;
        let (kind, has) = (input[3], |flag: u8| input[4] & flag != 0);
        let (mut start, mut padding) = (FRAME_HEADER_BYTES, 0);
        if matches!(kind, DATA | HEADERS) && has(PADDED) {
            padding = number(input, start, 1)?;
            start += 1;
        }
        if kind == HEADERS && has(PRIORITY) {
            start += 5;
        }
        let left = length.checked_sub(start + padding).ok_or(Stop::Unknown)?;
        match kind {
            DATA if left > 0 => {
                self.data[usize::from(is_request)] = DataFrame {
                    stream,
                    left,
                    padding,
                };
                return Ok(start);
            }
            HEADERS | CONTINUATION if is_request => {
                require(self.header_block.len() + left <= BUFFER_BYTES_MAX)?;
                let fragment = input.get(start..start + left);
                self.header_block.extend(fragment.ok_or(Stop::Incomplete)?);
                if has(END_HEADERS) {
                    self.begin_call(stream)?;
                    segment.opened_streams.push(stream);
                }
            }
            HEADERS if has(END_STREAM) => {
                // An error is a reply that consists of trailers.
                if let Some(call) = self.calls.remove(&stream).filter(|it| !it.has_reply) {
                    segment.add(&call.command);
                }
            }
            RST_STREAM => drop(self.calls.remove(&stream)),
            _ => {}
        }
        Ok(length)
    }

    fn begin_call(&mut self, stream: usize) -> Result<(), Stop> {
        let (mut path, mut is_grpc, mut decoded_bytes) = (Vec::new(), false, 0);
        let block =
            hpack::without_huffman(&std::mem::take(&mut self.header_block)).ok_or(Stop::Unknown)?;
        let decoded = self.hpack.decode_with_cb(&block, |name, value| {
            decoded_bytes += name.len() + value.len();
            match &*name {
                _ if decoded_bytes > BUFFER_BYTES_MAX => is_grpc = false,
                b":path" => path = value.into_owned(),
                b"content-type" => is_grpc = value.starts_with(b"application/grpc"),
                _ => {}
            }
        });
        require(decoded.is_ok() && is_grpc && self.calls.len() < PENDING_MAX)?;
        let method = path.rsplit(|&it| it == b'/').next().and_then(identifier);
        let rank = match method {
            Some("LeaseKeepAlive") => Rank::KeepAlive,
            _ => Rank::Ordinary,
        };
        let call = Call {
            command: Command::new(method.ok_or(Stop::Unknown)?, rank),
            is_etcd: path.starts_with(b"/etcdserverpb."),
            messages: Default::default(),
            has_reply: false,
        };
        self.calls.insert(stream, call);
        Ok(())
    }
}

/// Takes a number in base 128 from the input, as HPACK and Protocol Buffers write it.
fn varint(input: &mut &[u8]) -> Option<u64> {
    let last = input.iter().take(10).position(|&it| it < 0x80)?;
    let digits = input.split_off(..=last)?.iter().rev();
    Some(digits.fold(0, |sum, it| sum << 7 | u64::from(it & 0x7f)))
}
