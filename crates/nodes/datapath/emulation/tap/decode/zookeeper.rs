//! ZooKeeper's client protocol. After the session handshake, a frame begins with its length and an
//! id (xid), and a request continues with its opcode.

use std::collections::BTreeMap;

use super::parser::{Command, PENDING_MAX, Parser, Rank, Segment, Stop, harmless, number, require};

/// A short ConnectRequest with protocol version 0.
pub(super) const OPENINGS: &[&[u8]] = &[b"\0\0\0?\0\0\0\0"];

const WATCH_XID: i32 = -1;
/// The opcodes of the requests that begin with a node's path.
const BEGIN_WITH_PATH: &[i32] = &[
    1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 15, 17, 18, 19, 21, 103, 106,
];
/// The opcodes of the requests that change nodes.
const CHANGES: &[i32] = &[1, 2, 5, 14, 15, 19, 21];
/// A reply's length, xid, zxid and error code.
const REPLY_HEAD_BYTES: usize = 20;
const CHILDREN_MAX: usize = 8;

#[derive(Default)]
pub(super) struct ZooKeeper {
    is_connected: [bool; 2],
    opcodes: BTreeMap<i32, i32>,
}

impl Parser for ZooKeeper {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        let length = number(input, 0, 4)?;
        require((8..1 << 30).contains(&length))?;
        let xid = number(input, 4, 4)? as i32;
        let frame = &input[..input.len().min(4 + length)];
        if !std::mem::replace(&mut self.is_connected[usize::from(is_request)], true) {
            // Both directions have the session's password, which is empty or has 16 bytes.
            require(xid == 0 && (20..=45).contains(&length))?;
            segment.add(&Command::new("connect", Rank::Ordinary));
        } else if is_request {
            let opcode = number(input, 8, 4)? as i32;
            require(self.opcodes.len() < PENDING_MAX)?;
            self.opcodes.insert(xid, opcode);
            segment.add(&command(opcode));
            segment.describe(|_| path_at(frame, 12).filter(|_| BEGIN_WITH_PATH.contains(&opcode)));
        } else if xid == WATCH_XID {
            segment.add(&Command::new("event", Rank::Unsolicited));
            segment.describe(|_| describe_event(frame));
        } else {
            let opcode = *self.opcodes.get(&xid).ok_or(Stop::Unknown)?;
            segment.add(&command(opcode));
            segment.describe(|_| describe_reply(opcode, frame));
            if CHANGES.contains(&opcode) && matches!(number(frame, REPLY_HEAD_BYTES - 4, 4), Ok(0))
            {
                segment.position = number(frame, 8, 8).ok().map(|zxid| zxid as u64);
            }
            // A negative id, such as that of pings, is shared by all requests of its kind.
            if xid >= 0 {
                self.opcodes.remove(&xid);
            }
        }
        Ok(4 + length)
    }
}

fn command(opcode: i32) -> Command {
    let name = match opcode {
        -11 => "close",
        1 | 15 | 21 => "create",
        2 => "delete",
        3 => "exists",
        4 => "getData",
        5 => "setData",
        6 => "getACL",
        7 => "setACL",
        8 | 12 => "getChildren",
        9 => "sync",
        11 => return Command::new("ping", Rank::KeepAlive),
        13 => "check",
        14 => "multi",
        16 => "reconfig",
        17 => "checkWatches",
        18 => "removeWatches",
        19 => "createContainer",
        22 => "multiRead",
        100 => "auth",
        101 | 105 => "setWatches",
        102 => "sasl",
        103 => "getEphemerals",
        106 => "addWatch",
        _ => &format!("op{opcode}"),
    };
    Command::new(name, Rank::Ordinary)
}

fn string_at(frame: &[u8], at: usize) -> Option<&[u8]> {
    frame.get(at + 4..)?.get(..number(frame, at, 4).ok()?)
}

fn path_at(frame: &[u8], at: usize) -> Option<String> {
    string_at(frame, at)
        .filter(|it| it.starts_with(b"/"))
        .map(harmless)
}

fn describe_event(frame: &[u8]) -> Option<String> {
    let kinds = ["created", "deleted", "data changed", "children changed"];
    let kind = kinds.get(number(frame, REPLY_HEAD_BYTES, 4).ok()?.checked_sub(1)?)?;
    Some(format!("{kind} {}", path_at(frame, REPLY_HEAD_BYTES + 8)?))
}

/// The error, the created path or the children. A node's data and ACL may have credentials.
fn describe_reply(opcode: i32, frame: &[u8]) -> Option<String> {
    let error = number(frame, REPLY_HEAD_BYTES - 4, 4).ok()? as i32;
    let word = match (error, &*command(opcode).name) {
        (0, "create" | "createContainer") => return path_at(frame, REPLY_HEAD_BYTES),
        (0, "getChildren") => return describe_children(frame),
        // The results of its operations are in its body.
        (0, "multi" | "multiRead") => return None,
        (0, _) => "OK",
        (-101, _) => "NoNode",
        (-103, _) => "BadVersion",
        (-110, _) => "NodeExists",
        (-111, _) => "NotEmpty",
        (-112, _) => "SessionExpired",
        _ => &format!("error {error}"),
    };
    Some(word.to_owned())
}

fn describe_children(frame: &[u8]) -> Option<String> {
    let count = number(frame, REPLY_HEAD_BYTES, 4).ok()?;
    let mut at = REPLY_HEAD_BYTES + 4;
    let mut names = Vec::new();
    for _ in 0..count.min(CHILDREN_MAX) {
        let name = string_at(frame, at)?;
        names.push(harmless(name));
        at += 4 + name.len();
    }
    names.extend((count > CHILDREN_MAX).then(|| "...".to_owned()));
    Some(format!("[{}]", names.join(", ")))
}
