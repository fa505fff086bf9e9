//! Holds back the next TCP data that a node receives, so that a program can be paused while the reply
//! to its request is on the way. Unlike the tap, a gate needs no knowledge of the connections.

use serde_json::Value;

use super::tap::Response;
use super::tap::segment::Segment;

/// A frame, with the port that sent it.
type Frame = (usize, Vec<u8>);

#[derive(Default)]
pub(super) struct Gate {
    /// The id of the request that waits for a reply to be held.
    waiting: Option<u64>,
    held: Vec<Frame>,
}

impl Gate {
    /// Returns whether the gate has taken a frame that the node was to receive.
    pub fn take_frame(&mut self, from: usize, frame: &[u8], responses: &mut Vec<Response>) -> bool {
        if self.waiting.is_none() && self.held.is_empty() {
            return false;
        }
        // Whatever follows a held segment waits too, so that the order is kept.
        let is_taken = Segment::parse(frame)
            .is_some_and(|segment| !segment.payload.is_empty() || !self.held.is_empty());
        if is_taken {
            self.held.push((from, frame.to_vec()));
            responses.extend(self.waiting.take().map(|id| (id, Ok(Value::Null))));
        }
        is_taken
    }

    /// Returns the held frames. With `next`, that request is answered when another reply is held.
    pub fn open(&mut self, next: Option<u64>, responses: &mut Vec<Response>) -> Vec<Frame> {
        let abandoned = std::mem::replace(&mut self.waiting, next);
        responses.extend(abandoned.map(|id| (id, Ok(Value::Null))));
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tap::segment::{ACK, Endpoint};
    use super::*;

    fn frame(payload: &[u8]) -> Vec<u8> {
        let [from, to] = ["10.9.0.1:7", "10.9.0.2:4000"].map(|addr| Endpoint {
            mac: [2; 6],
            addr: addr.parse().unwrap(),
        });
        let segment = Segment {
            from,
            to,
            seq: 1,
            ack: 0,
            flags: ACK,
            payload,
        };
        segment.to_frame()
    }

    #[test]
    fn data_is_held_with_what_follows_it_until_the_gate_opens() {
        let (mut gate, mut responses) = (Gate::default(), Vec::new());
        let [reply, acknowledgement] = [frame(b"yes"), frame(b"")];
        assert!(!gate.take_frame(0, &reply, &mut responses));
        assert!(gate.open(Some(7), &mut responses).is_empty());
        assert!(!gate.take_frame(0, &acknowledgement, &mut responses));
        assert!(responses.is_empty());
        assert!(gate.take_frame(0, &reply, &mut responses));
        assert!(gate.take_frame(1, &acknowledgement, &mut responses));
        assert!(matches!(responses[..], [(7, Ok(_))]));
        assert_eq!(
            gate.open(None, &mut responses),
            [(0, reply.clone()), (1, acknowledgement)]
        );
        assert!(!gate.take_frame(0, &reply, &mut responses));
    }
}
