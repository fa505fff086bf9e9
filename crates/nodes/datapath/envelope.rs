//! The messages on a channel: requests with ids, their responses, and unsolicited events.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::error::Refusal;

/// A message to an agent or to the sandbox.
#[derive(Debug, Serialize, Deserialize)]
pub struct ToPeer<T> {
    pub id: u64,
    pub call: T,
}

/// A message from an agent or from the sandbox.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FromPeer {
    /// The response to the request with this id. Each request documents its response type.
    Answer {
        id: u64,
        result: Result<Box<RawValue>, Refusal>,
    },
    Event(Box<RawValue>),
}

impl FromPeer {
    pub fn encode_response<T: Serialize>(id: u64, result: Result<T, Refusal>) -> Vec<u8> {
        let result = result.map(|value| to_raw_json(&value));
        Self::Answer { id, result }.to_json()
    }

    pub fn encode_event<T: Serialize>(event: &T) -> Vec<u8> {
        Self::Event(to_raw_json(event)).to_json()
    }

    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("messages are plain data")
    }
}

pub fn to_raw_json<T: Serialize>(value: &T) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("messages are plain data")
}
