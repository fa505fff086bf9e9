//! Names the commands in the segments of a TCP connection. The first bytes decide the protocol, and
//! each protocol has a [`Parser`] in `decode/`.
//!
//! A name has no keys or ids, so it is the same in every run. This code runs in the switch: payloads
//! are skipped, all state is bounded, and a connection that cannot be followed becomes opaque.
//!
//! Any byte may be a credential. A parser therefore describes a message only by the fields that it
//! knows to be harmless, which `docs/guides/sharing.md` lists.

mod grpc;
mod http;
mod mysql;
mod parser;
mod postgres;
mod redis;
#[cfg(test)]
mod tests;
mod tls;
mod zookeeper;

use super::exchanges::Identity;
use parser::{BUFFER_BYTES_MAX, Parser, Rank, Segment, Stop};

/// The content of one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decoded {
    /// An unknown protocol, or TLS application data.
    Opaque,
    /// Transport chatter, a TLS handshake, or part of a message that is named at another segment.
    Chatter,
    Message {
        command: String,
        is_keep_alive: bool,
        text: String,
        identity: Identity,
    },
}

/// The state of one connection. It must see each byte once, in order, from the start.
#[derive(Default)]
pub(super) struct Decoder {
    parser: Option<Box<dyn Parser>>,
    /// The replies, and then the requests.
    streams: [Stream; 2],
    is_opaque: bool,
}

/// One direction of a connection.
#[derive(Default)]
struct Stream {
    /// The beginning of a unit that the parser could not read yet.
    unread: Vec<u8>,
    /// How many bytes of the last unit are still to come.
    skip: usize,
}

impl Decoder {
    pub(super) fn decode(&mut self, is_request: bool, bytes: &[u8], lock: &str) -> Decoded {
        let mut segment = Segment {
            lock: lock.to_owned(),
            ..Segment::default()
        };
        if self.is_opaque || self.read(is_request, bytes, &mut segment).is_err() {
            *self = Decoder {
                is_opaque: true,
                ..Decoder::default()
            };
            return Decoded::Opaque;
        }
        match segment.command {
            Some(command) => Decoded::Message {
                identity: Identity {
                    target: super::form::digest((&command.name, command.target)),
                    position: segment.position,
                    is_continued: segment.is_continued,
                },
                command: command.name,
                is_keep_alive: command.rank == Rank::KeepAlive,
                text: segment.descriptions.join("; "),
            },
            None if segment.is_encrypted => Decoded::Opaque,
            None => Decoded::Chatter,
        }
    }

    fn read(&mut self, is_request: bool, bytes: &[u8], segment: &mut Segment) -> Result<(), Stop> {
        let stream = &mut self.streams[usize::from(is_request)];
        let joined = [&stream.unread, bytes].concat();
        let mut input = &joined[..];
        loop {
            let skipped = stream.skip.min(input.len());
            stream.skip -= skipped;
            input = &input[skipped..];
            if input.is_empty() {
                break;
            }
            let step = match &mut self.parser {
                Some(parser) => parser.read(is_request, input, segment),
                None => detect(is_request, input).map(|parser| {
                    self.parser = Some(parser);
                    0
                }),
            };
            match step {
                Ok(length) => stream.skip = length,
                Err(Stop::Incomplete) if input.len() <= BUFFER_BYTES_MAX => break,
                Err(_) => return Err(Stop::Unknown),
            }
        }
        stream.unread = input.to_vec();
        Ok(())
    }
}

/// Chooses the parser by the first bytes of a connection.
fn detect(is_request: bool, input: &[u8]) -> Result<Box<dyn Parser>, Stop> {
    let mut stop = Stop::Unknown;
    // In a pattern, `?` is any byte, `9` a digit and `a` a letter.
    let mut begins = |patterns: &[&[u8]]| {
        patterns.iter().any(|pattern| {
            let fits = pattern
                .iter()
                .zip(input)
                .all(|(wanted, byte)| match wanted {
                    b'?' => true,
                    b'9' => byte.is_ascii_digit(),
                    b'a' => byte.is_ascii_alphabetic(),
                    _ => wanted == byte,
                });
            if fits {
                stop = Stop::Incomplete;
            }
            fits && input.len() >= pattern.len()
        })
    };
    Ok(match is_request {
        true if begins(&[grpc::PREFACE]) => Box::<grpc::Grpc>::default(),
        false if begins(&[grpc::SETTINGS]) => Box::<grpc::Grpc>::default(),
        false if begins(mysql::GREETINGS) => Box::<mysql::Mysql>::default(),
        true if begins(http::OPENINGS) => Box::<http::Http>::default(),
        true if begins(postgres::OPENINGS) => Box::<postgres::Postgres>::default(),
        true if begins(redis::OPENINGS) => Box::<redis::Redis>::default(),
        true if begins(tls::OPENINGS) => Box::<tls::Tls>::default(),
        true if begins(zookeeper::OPENINGS) => Box::<zookeeper::ZooKeeper>::default(),
        _ => return Err(stop),
    })
}
