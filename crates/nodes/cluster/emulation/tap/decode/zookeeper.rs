//! ZooKeeper's client protocol. After the session handshake, a frame begins with its length and an
//! id (xid), and a request continues with its opcode.

use std::collections::BTreeMap;

use super::parser::{Command, PENDING_MAX, Parser, Rank, Segment, Stop, number, require};

/// A short ConnectRequest with protocol version 0.
pub(super) const OPENINGS: &[&[u8]] = &[b"\0\0\0?\0\0\0\0"];

const WATCH_XID: i32 = -1;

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
        if !std::mem::replace(&mut self.is_connected[usize::from(is_request)], true) {
            // Both directions have the session's password, which is empty or has 16 bytes.
            require(xid == 0 && (20..=45).contains(&length))?;
            segment.add(&Command::new("connect", Rank::Ordinary).with_credentials_if(true));
        } else if is_request {
            let opcode = number(input, 8, 4)? as i32;
            require(self.opcodes.len() < PENDING_MAX)?;
            self.opcodes.insert(xid, opcode);
            segment.add(&command(opcode));
        } else if xid == WATCH_XID {
            segment.add(&Command::new("event", Rank::Unsolicited));
        } else {
            segment.add(&command(*self.opcodes.get(&xid).ok_or(Stop::Unknown)?));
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
    Command::new(name, Rank::Ordinary).with_credentials_if(matches!(name, "auth" | "sasl"))
}
