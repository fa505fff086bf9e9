//! Redis's protocols RESP2 and RESP3, read one element at a time. Replies come in the order of their
//! requests, with pushes in between.

mod describe;

use std::collections::VecDeque;

use super::parser::{
    Command, NAME_BYTES_MAX, PENDING_MAX, Parser, Rank, Segment, Stop, identifier, line, require,
};

pub(super) const OPENINGS: &[&[u8]] = &[b"*9"];

/// The commands whose name includes their first argument.
const CONTAINERS: &[&str] = &[
    "ACL", "CLIENT", "CLUSTER", "CONFIG", "FUNCTION", "SCRIPT", "SENTINEL",
];

#[derive(Default)]
pub(super) struct Redis {
    /// How many elements the current reply and the current request still lack.
    missing: [usize; 2],
    asked: VecDeque<Command>,
    has_subscribed: bool,
}

impl Parser for Redis {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        let side = usize::from(is_request);
        let is_first = self.missing[side] == 0;
        let (length, children) = element(input)?;
        if is_first {
            let rest = input.get(length..).unwrap_or_default();
            let command = if is_request {
                require(input[0] == b'*' && children > 0)?;
                self.request(children, rest, segment)?
            } else {
                let command = self.reply(input[0], children, rest)?;
                segment.describe(|_| describe::reply(&command.name, input));
                command
            };
            segment.add(&command);
        }
        self.missing[side] = self.missing[side]
            .saturating_sub(1)
            .saturating_add(children);
        Ok(length)
    }
}

impl Redis {
    fn request(
        &mut self,
        words: usize,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<Command, Stop> {
        let (mut name, rest) = word(input)?.ok_or(Stop::Unknown)?;
        if words > 1
            && CONTAINERS.contains(&&*name)
            && let Some((second, _)) = word(rest)?
        {
            name = format!("{name} {second}");
        }
        let rank = match &*name {
            "PING" => Rank::KeepAlive,
            "MULTI" | "ASKING" | "SELECT" | "CLIENT CACHING" => Rank::Prefix,
            // Afterwards replies no longer correspond to requests.
            "CLIENT REPLY" | "MONITOR" => return Err(Stop::Unknown),
            _ => Rank::Ordinary,
        };
        require(self.asked.len() < PENDING_MAX)?;
        self.has_subscribed |= is_subscription(&name);
        let request = describe::Request::read(&name, words, input);
        segment.describe(|lock| Some(request.describe(lock)));
        let command = Command::new(&name, rank).calling(request.target());
        self.asked.push_back(command.clone());
        Ok(command)
    }

    fn reply(&mut self, kind: u8, children: usize, input: &[u8]) -> Result<Command, Stop> {
        let push = || Command::new("push", Rank::Unsolicited);
        if children > 0 && (kind == b'>' || kind == b'*' && self.has_subscribed) {
            let (first, _) = word(input)?.unwrap_or_default();
            if is_subscription(&first) {
                // One request gets a confirmation for each of its channels.
                if self.asked.front().is_some_and(|it| it.name == first) {
                    self.asked.pop_front();
                }
                return Ok(Command::new(&first, Rank::Ordinary));
            }
            if kind == b'>' || matches!(&*first, "MESSAGE" | "PMESSAGE" | "SMESSAGE") {
                return Ok(push());
            }
        }
        Ok(self.asked.pop_front().unwrap_or_else(push))
    }
}

fn is_subscription(name: &str) -> bool {
    matches!(
        name.strip_suffix("SUBSCRIBE"),
        Some("" | "P" | "S" | "UN" | "PUN" | "SUN")
    )
}

/// The length of the first element without its children, and their number.
fn element(input: &[u8]) -> Result<(usize, usize), Stop> {
    let (kind, text) = line(input)?.split_first().ok_or(Stop::Unknown)?;
    let length = text.len() + 3;
    let count = || {
        let parsed = String::from_utf8_lossy(text).parse::<u32>();
        parsed.map(|it| it as usize).map_err(|_| Stop::Unknown)
    };
    Ok(match kind {
        b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => (length, 0),
        b'$' | b'*' if text == b"-1" => (length, 0),
        b'$' | b'!' | b'=' => (length + count()? + 2, 0),
        b'*' | b'~' | b'>' => (length, count()?),
        b'%' => (length, 2 * count()?),
        // Attributes precede the element that they describe.
        b'|' => (length, 2 * count()? + 1),
        _ => return Err(Stop::Unknown),
    })
}

/// The first element in upper case, if it is a string that can be a name, and the input after it.
fn word(input: &[u8]) -> Result<Option<(String, &[u8])>, Stop> {
    let (start, (end, _)) = (line(input)?.len() + 2, element(input)?);
    if input[0] != b'$' || !(2..=NAME_BYTES_MAX).contains(&(end - start)) {
        return Ok(None);
    }
    let rest = input.get(end..).ok_or(Stop::Incomplete)?;
    Ok(identifier(&input[start..end - 2]).map(|it| (it.to_ascii_uppercase(), rest)))
}
