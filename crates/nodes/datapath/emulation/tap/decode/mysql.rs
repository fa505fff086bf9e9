//! The protocol of MySQL and MariaDB. A packet has three bytes of length and a sequence number, which is 0
//! for a command. SQL is named as in PostgreSQL, and other commands in lower case.

use std::collections::BTreeMap;

use super::parser::{Command, PENDING_MAX, Parser, Rank, Segment, Stop, require};
use super::postgres::sql_command;
use super::tls::Tls;

/// The server's first packet, with protocol version 10 and the server's own version.
pub(super) const GREETINGS: &[&[u8]] = &[b"?\0\0\0\x0a9"];

const HEADER_BYTES: usize = 4;
/// How much of a packet is examined.
const HEAD_BYTES: usize = 1_024;
/// A request for TLS is a login that ends before the user's name.
const TLS_REQUEST_BYTES: usize = 32;
/// MariaDB's id for the statement that was prepared last.
const LAST_STATEMENT: [u8; 4] = [0xff; 4];

const QUIT: u8 = 0x01;
const QUERY: u8 = 0x03;
const PING: u8 = 0x0e;
const PREPARE: u8 = 0x16;
const EXECUTE: u8 = 0x17;
const CLOSE: u8 = 0x19;

#[derive(Default)]
pub(super) struct Mysql {
    tls: Option<Tls>,
    has_logged_in: bool,
    /// The command whose reply has not begun.
    asked: Option<Command>,
    is_preparing: bool,
    statements: BTreeMap<[u8; 4], Command>,
}

impl Parser for Mysql {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        if let Some(tls) = &mut self.tls {
            return tls.read(is_request, input, segment);
        }
        let &[low, middle, high, sequence] = input.first_chunk().ok_or(Stop::Incomplete)?;
        let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
        let head = input.get(HEADER_BYTES..HEADER_BYTES + length.min(HEAD_BYTES));
        let head = head.ok_or(Stop::Incomplete)?;
        if !is_request {
            self.reply(head, segment);
        } else if !std::mem::replace(&mut self.has_logged_in, true) {
            self.tls = (length == TLS_REQUEST_BYTES).then(Tls::default);
            self.ask(Command::new("login", Rank::Ordinary), segment);
        } else if let (0, [kind, body @ ..]) = (sequence, head) {
            self.request(*kind, body, segment);
            require(self.statements.len() <= PENDING_MAX)?;
        }
        Ok(HEADER_BYTES + length)
    }
}

impl Mysql {
    fn ask(&mut self, command: Command, segment: &mut Segment) {
        segment.add(&command);
        self.asked = Some(command);
    }

    fn request(&mut self, kind: u8, body: &[u8], segment: &mut Segment) {
        let id = body.first_chunk::<4>().copied().unwrap_or_default();
        let ordinary = |name| Command::new(name, Rank::Ordinary);
        let command = match kind {
            // MySQL 8 puts an empty list of attributes before the text.
            QUERY => sql_command(body.strip_prefix(b"\0\x01").unwrap_or(body), &segment.lock),
            PREPARE => {
                self.is_preparing = true;
                (self.statements).insert(LAST_STATEMENT, sql_command(body, &segment.lock));
                Command::new("prepare", Rank::Prefix)
            }
            EXECUTE => (self.statements.get(&id).cloned()).unwrap_or_else(|| ordinary("EXECUTE")),
            CLOSE => return drop(self.statements.remove(&id)),
            PING => Command::new("ping", Rank::KeepAlive),
            QUIT => ordinary("quit"),
            _ => ordinary("command"),
        };
        self.ask(command, segment);
    }

    fn reply(&mut self, head: &[u8], segment: &mut Segment) {
        if let Some(command) = self.asked.take() {
            segment.add(&command);
        }
        if std::mem::take(&mut self.is_preparing)
            && let Some(id) = head.strip_prefix(b"\0").and_then(|rest| rest.first_chunk())
            && let Some(statement) = self.statements.get(&LAST_STATEMENT).cloned()
        {
            self.statements.insert(*id, statement);
        }
    }
}
