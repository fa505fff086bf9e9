//! The harmless fields of etcd's gRPC messages, by their numbers in etcd's `rpc.proto`.

use super::varint;
use crate::emulation::tap::decode::parser::{harmless, number};

/// Describes the message at the start of `data`, if it is complete and not compressed.
pub(super) fn describe(method: &str, is_request: bool, data: &[u8]) -> Option<String> {
    let length = number(data, 1, 4).ok().filter(|_| data[0] == 0)?;
    let body = data.get(5..5 + length)?;
    // A field with the value 0 is left out.
    let integer = |wanted| {
        field(body, wanted, VARINT)
            .and_then(|mut it| varint(&mut it))
            .unwrap_or(0) as i64
    };
    let first = |message| field(message, 1, BYTES);
    Some(match (method, is_request) {
        ("Range" | "Put" | "DeleteRange", true) => harmless(first(body)?),
        ("Txn", true) => format!("compares {}", harmless(field(first(body)?, 3, BYTES)?)),
        ("Watch", true) => harmless(first(first(body)?)?),
        ("LeaseGrant", true) => format!("TTL {}", integer(1)),
        ("LeaseKeepAlive" | "LeaseRevoke" | "LeaseTimeToLive", true) => {
            format!("lease {:x}", integer(1))
        }
        ("Range", false) => format!("count {}", integer(4)),
        ("DeleteRange", false) => format!("deleted {}", integer(2)),
        ("Txn", false) => format!("succeeded {}", integer(2) != 0),
        ("LeaseGrant" | "LeaseKeepAlive" | "LeaseTimeToLive", false) => {
            format!("lease {:x}, TTL {}", integer(2), integer(3))
        }
        _ => return None,
    })
}

/// The revision that the request of this reply has created, if it has changed anything.
pub(super) fn revision(method: &str, data: &[u8]) -> Option<u64> {
    let body = data.get(5..)?;
    // The second field is `deleted` or `succeeded`.
    let has_changed = match method {
        "Put" => true,
        "DeleteRange" | "Txn" => field(body, 2, VARINT).is_some(),
        _ => false,
    };
    let header = field(body, 1, BYTES).filter(|_| has_changed)?;
    varint(&mut field(header, 3, VARINT)?)
}

const VARINT: u64 = 0;
const BYTES: u64 = 2;

/// The content of the first field with this number and wire type.
fn field(mut message: &[u8], wanted: u64, wire_type: u64) -> Option<&[u8]> {
    loop {
        let tag = varint(&mut message)?;
        let length = match tag & 7 {
            VARINT => message.iter().position(|&it| it < 0x80)? + 1,
            BYTES => varint(&mut message)?.try_into().ok()?,
            _ => return None,
        };
        let content = message.split_off(..length)?;
        if tag == wanted << 3 | wire_type {
            return Some(content);
        }
    }
}
