//! PostgreSQL's protocol, version 3. A simple query, or the messages up to a Sync, form a batch, whose
//! reply ends with ReadyForQuery. SQL is named by its first keyword, and other messages in lower case.

use std::collections::{BTreeMap, VecDeque};

use super::parser::{
    Command, PENDING_MAX, Parser, Rank, Segment, Stop, harmless, identifier, number, require,
};
use super::tls::Tls;
use crate::emulation::tap::form::digest_of_words;

/// A StartupMessage, or a request for encryption or cancellation.
pub(super) const OPENINGS: &[&[u8]] = &[b"\0\0??\0\x03\0?a", b"\0\0??\x04\xd2\x16"];

const CANCEL_REQUEST: usize = 80_877_102;
const SSL_REQUEST: usize = 80_877_103;
const GSS_REQUEST: usize = 80_877_104;
/// How much of a request is examined.
const HEAD_BYTES: usize = 1_024;

#[derive(Default)]
pub(super) struct Postgres {
    tls: Option<Tls>,
    has_started: bool,
    statements: BTreeMap<Vec<u8>, Command>,
    /// The complete batches that await the end of their reply.
    batches: VecDeque<Option<Command>>,
    open_batch: Segment,
    is_reply_named: bool,
}

impl Parser for Postgres {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        if let Some(tls) = &mut self.tls {
            return tls.read(is_request, input, segment);
        }
        if !self.has_started {
            return self.negotiate(is_request, input, segment);
        }
        let length = 1 + number(input, 1, 4)?;
        require(input[0].is_ascii_alphanumeric() && (5..1 << 30).contains(&length))?;
        if is_request {
            let head = &input[5..length.min(HEAD_BYTES).min(input.len())];
            if input.len() < length.min(HEAD_BYTES) {
                return Err(Stop::Incomplete);
            }
            self.request(input[0], head, segment);
            require(self.batches.len() <= PENDING_MAX)?;
        } else {
            self.reply(input[0], segment);
            segment.describe(|_| describe_reply(input[0], input.get(5..length)?));
        }
        Ok(length)
    }
}

impl Postgres {
    fn negotiate(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        if !is_request {
            require(matches!(input[0], b'S' | b'N'))?;
            self.tls = (input[0] == b'S').then(Tls::default);
            return Ok(1);
        }
        let length = number(input, 0, 4)?;
        require(length >= 8)?;
        let name = match number(input, 4, 4)? {
            SSL_REQUEST | GSS_REQUEST => return Ok(length),
            CANCEL_REQUEST => "cancel",
            _ => "startup",
        };
        self.has_started = true;
        self.ask(&Command::new(name, Rank::Ordinary), segment);
        Ok(length)
    }

    fn ask(&mut self, command: &Command, segment: &mut Segment) {
        if self.batches.is_empty() && self.is_reply_named {
            // The server has answered without a Sync: after a Flush, or during authentication.
            (self.open_batch, self.is_reply_named) = (Segment::default(), false);
        }
        self.open_batch.add(command);
        segment.add(command);
    }

    fn request(&mut self, kind: u8, head: &[u8], segment: &mut Segment) {
        let mut strings = head.split(|&it| it == 0);
        let first = strings.next().unwrap_or_default();
        let second = strings.next().unwrap_or_default();
        let ordinary = |name| Command::new(name, Rank::Ordinary);
        let command = match kind {
            b'Q' => Some(sql_command(first, &segment.lock)),
            b'P' => {
                if self.statements.len() == PENDING_MAX {
                    self.statements.pop_last();
                }
                let command = sql_command(second, &segment.lock);
                let target = command.target;
                let is_ordinary = command.rank == Rank::Ordinary;
                self.statements.insert(first.to_vec(), command);
                // A prefix or a keep-alive is named at its Bind, which would not outrank this.
                is_ordinary.then(|| Command::new("prepare", Rank::Prefix).calling(target))
            }
            b'B' => (self.statements.get(second).cloned()).or_else(|| Some(ordinary("EXECUTE"))),
            b'C' => {
                if let Some(name) = first.strip_prefix(b"S") {
                    self.statements.remove(name);
                }
                None
            }
            b'F' => Some(ordinary("function")),
            b'p' => Some(ordinary("password")),
            b'X' => Some(ordinary("terminate")),
            _ => None,
        };
        if let Some(command) = command {
            self.ask(&command, segment);
        }
        if matches!(kind, b'Q' | b'S' | b'F') {
            self.batches.push_back(self.open_batch.command.take());
        }
    }

    fn reply(&mut self, kind: u8, segment: &mut Segment) {
        match (
            kind,
            self.batches.front().unwrap_or(&self.open_batch.command),
        ) {
            (b'A', _) => segment.add(&Command::new("notification", Rank::Unsolicited)),
            (b'E', None) => segment.add(&Command::new("error", Rank::Unsolicited)),
            // Notices and changes of parameters can arrive at any time.
            (b'N' | b'S', _) => {}
            (_, Some(command)) if !self.is_reply_named => {
                segment.add(command);
                self.is_reply_named = true;
            }
            _ => {}
        }
        if kind == b'Z' {
            self.is_reply_named = false;
            if self.batches.pop_front().is_none() {
                self.open_batch = Segment::default();
            }
        }
    }
}

/// The tag of a finished statement, such as `UPDATE 0`, or the code of an error. Statements, parameters,
/// rows and the text of an error may have credentials.
fn describe_reply(kind: u8, body: &[u8]) -> Option<String> {
    let mut strings = body.split(|&it| it == 0);
    match kind {
        b'C' => Some(
            Vec::from_iter(
                strings
                    .next()?
                    .split(|&it| it == b' ')
                    .take(4)
                    .map(harmless),
            )
            .join(" "),
        ),
        b'E' => {
            let code = strings
                .find_map(|it| it.strip_prefix(b"C"))
                .filter(|it| it.len() == 5)?;
            Some(format!("error {}", harmless(code)))
        }
        _ => None,
    }
}

/// Names a query by its first statement that does more than begin a transaction.
pub(super) fn sql_command(sql: &[u8], lock: &str) -> Command {
    fn after<'a>(text: &'a str, end: &str) -> &'a str {
        text.split_once(end).map_or("", |(_, rest)| rest)
    }
    let text = String::from_utf8_lossy(sql).to_ascii_uppercase();
    // Drivers test a connection with an empty query.
    let (mut rest, mut command) = (&*text, Command::new("ping", Rank::KeepAlive));
    loop {
        rest = rest.trim_start_matches(|it: char| it.is_whitespace() || "(;".contains(it));
        let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        rest = match identifier(&rest.as_bytes()[..letters]) {
            None if rest.is_empty() => return command,
            None if rest.starts_with("--") => after(rest, "\n"),
            None if rest.starts_with("/*") && rest.contains("*/") => after(rest, "*/"),
            Some(prefix @ ("BEGIN" | "START" | "SAVEPOINT")) => {
                command = Command::new(prefix, Rank::Prefix);
                after(rest, ";")
            }
            keyword => {
                let without_literals = Vec::from_iter(rest.split('\'').step_by(2)).join(" ");
                return Command::new(keyword.unwrap_or("query"), Rank::Ordinary)
                    .calling(digest_of_words(without_literals.as_bytes(), lock));
            }
        };
    }
}
