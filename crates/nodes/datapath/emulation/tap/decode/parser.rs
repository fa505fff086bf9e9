//! The interface of a protocol's parser, its limits, and the rule that names a segment.

/// The longest unit that a parser may wait for.
pub(super) const BUFFER_BYTES_MAX: usize = 64 << 10;
/// How many open requests or prepared statements a parser keeps.
pub(super) const PENDING_MAX: usize = 4_096;
pub(super) const NAME_BYTES_MAX: usize = 64;
const FIELD_BYTES_MAX: usize = 200;
/// How many commands of a segment are described.
const DESCRIPTIONS_MAX: usize = 8;

pub(super) trait Parser: Send + Sync {
    /// Reads the unit at the start of `input`, which is not empty, and returns its length. That must
    /// be positive, and may exceed the input: the caller skips the rest.
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop>;
}

pub(super) enum Stop {
    /// The parser needs the same input again, with more bytes.
    Incomplete,
    /// The input breaks the protocol or a limit.
    Unknown,
}

/// Commands share a segment by chance, so the first one of the highest rank names it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    KeepAlive,
    /// It only prepares the next command, as `BEGIN` does.
    Prefix,
    Unsolicited,
    Ordinary,
}

#[derive(Clone)]
pub(super) struct Command {
    pub name: String,
    pub rank: Rank,
    /// The digest of the script, statement or route that it calls.
    pub target: u64,
}

impl Command {
    pub fn new(name: &str, rank: Rank) -> Command {
        Command {
            name: name.to_owned(),
            rank,
            target: 0,
        }
    }

    pub fn calling(self, target: u64) -> Command {
        Command { target, ..self }
    }
}

/// What a parser has found in a segment.
#[derive(Default)]
pub(super) struct Segment {
    pub command: Option<Command>,
    pub descriptions: Vec<String>,
    /// The name of the workload's lock, or nothing.
    pub lock: String,
    pub is_encrypted: bool,
    /// The store's number for the change that a reply confirms.
    pub position: Option<u64>,
    /// The HTTP/2 streams whose headers it has.
    pub opened_streams: Vec<usize>,
    /// Whether an earlier segment had the headers of its request.
    pub is_continued: bool,
}

impl Segment {
    /// Adds the description of a command, which `describe` writes with the lock's name at hand.
    pub fn describe(&mut self, describe: impl FnOnce(&str) -> Option<String>) {
        if self.descriptions.len() < DESCRIPTIONS_MAX {
            self.descriptions.extend(describe(&self.lock));
        }
    }

    pub fn add(&mut self, command: &Command) {
        if self
            .command
            .as_ref()
            .is_none_or(|it| it.rank < command.rank)
        {
            self.command = Some(command.clone());
        }
    }
}

pub(super) fn require(condition: bool) -> Result<(), Stop> {
    condition.then_some(()).ok_or(Stop::Unknown)
}

/// The big-endian number in `width` bytes from `at`.
pub(super) fn number(input: &[u8], at: usize, width: usize) -> Result<usize, Stop> {
    let bytes = input.get(at..at + width).ok_or(Stop::Incomplete)?;
    Ok(bytes
        .iter()
        .fold(0, |sum, &it| (sum << 8) | usize::from(it)))
}

/// The first line, without its two last bytes, CR and LF.
pub(super) fn line(input: &[u8]) -> Result<&[u8], Stop> {
    let end = input.windows(2).position(|it| it == b"\r\n");
    Ok(&input[..end.ok_or(Stop::Incomplete)?])
}

/// The bytes as text, if they can be the name of a command.
pub(super) fn identifier(bytes: &[u8]) -> Option<&str> {
    let is_allowed = |it: &u8| it.is_ascii_alphanumeric() || b"-_.".contains(it);
    let fits = (1..=NAME_BYTES_MAX).contains(&bytes.len()) && bytes.iter().all(is_allowed);
    str::from_utf8(bytes).ok().filter(|_| fits)
}

/// What stands for a field that may be a credential.
pub(super) fn withheld(bytes: usize) -> String {
    format!("<{bytes} byte{}>", if bytes == 1 { "" } else { "s" })
}

/// A harmless field, if it is short and printable. It is never cut or escaped, because a declared secret
/// in it could then not be masked.
pub(super) fn harmless(field: &[u8]) -> String {
    if (1..=FIELD_BYTES_MAX).contains(&field.len()) && field.iter().all(u8::is_ascii_graphic) {
        String::from_utf8_lossy(field).into_owned()
    } else {
        withheld(field.len())
    }
}
