//! The tap on a client node: records the messages of the TCP connections that the node opens, and
//! holds or loses the one that a trigger names. It does no I/O; see `../actions/step.rs` for its use.
//!
//! A held stream keeps the first copy of each segment, and loses the retransmissions. Merely dropping
//! segments would leave the time of delivery to TCP's backoff. A FIN or RST waits behind held data, so
//! a late request still arrives after its sender has given up.

mod decode;
mod exchanges;
mod flow;
mod form;
mod refusals;
pub(super) mod segment;
#[cfg(test)]
mod tests;
mod transcript;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use self::exchanges::{Exchanges, Identity};
use self::flow::{Flow, Novelty};
use self::refusals::Refusals;
pub(super) use self::segment::VNET_HEAD_BYTES;
use self::segment::{ACK, FlowKey, RST, SYN, Segment};
use self::transcript::Transcript;
use super::protocol::TapRequest;
use crate::actions::file_trigger::{Hold, HoldEnd};
use crate::actions::step::{Direction, HoldEnding, Message, MessageFault, RELEASED, Recording};
use crate::actions::{Action, ActionCall, ActionReport, Stage};
use crate::error::Refusal;

/// A request's id and its result.
pub(super) type Response = (u64, Result<Value, Refusal>);

#[derive(Default)]
pub(super) struct Tap {
    flows: BTreeMap<FlowKey, Flow>,
    opened: u64,
    recording: Recording,
    transcript: Transcript,
    /// What takes the place of the transcript on the node of an observed application.
    exchanges: Option<Exchanges>,
    refusals: Refusals,
    /// The id of each trigger's unanswered `Arm` request, by fault number.
    armed: BTreeMap<u64, u64>,
    blocks: BTreeMap<u64, Block>,
    queue: Vec<Queued>,
    /// The frames that the switch must send now, each with its server's port.
    pub frames: Vec<(usize, Direction, Vec<u8>)>,
    pub responses: Vec<Response>,
}

/// The place at which a trigger has stopped a stream.
struct Block {
    flow: FlowKey,
    direction: Direction,
    since_ns: u64,
    message: Option<usize>,
    fault: Option<MessageFault>,
}

struct Queued {
    flow: FlowKey,
    direction: Direction,
    frame: Vec<u8>,
    /// `None` for a bare acknowledgement or keep-alive, which does not advance its stream.
    end_seq: Option<u32>,
    message: Option<usize>,
}

impl Tap {
    /// Examines a frame between the node and the named `peer`. Returns whether the tap has taken it.
    pub fn take_frame(
        &mut self,
        direction: Direction,
        peer: (usize, &str),
        frame: &[u8],
        now_ns: u64,
    ) -> bool {
        let Some(segment) = Segment::parse(frame) else {
            return false;
        };
        let key = match direction {
            Direction::Request => (segment.from.addr, segment.to.addr),
            Direction::Reply => (segment.to.addr, segment.from.addr),
        };
        let is_taken = self.take_segment(key, direction, peer, frame, now_ns);
        while let Some(flow) = self.flows.get_mut(&key)
            && let Some(kept) = flow.take_next_kept(direction)
        {
            // If the tap does not take it, a retransmission has already delivered its bytes.
            self.take_segment(key, direction, peer, &kept, now_ns);
        }
        is_taken
    }

    fn take_segment(
        &mut self,
        key: FlowKey,
        direction: Direction,
        peer: (usize, &str),
        frame: &[u8],
        now_ns: u64,
    ) -> bool {
        let Some(segment) = Segment::parse(frame) else {
            return false;
        };
        let back = match direction {
            Direction::Request => Direction::Reply,
            Direction::Reply => Direction::Request,
        };
        let opens = direction == Direction::Request && segment.has(SYN) && !segment.has(ACK);
        if opens
            && self
                .blocks
                .values()
                .any(|it| it.fault == Some(MessageFault::Refuse) && it.flow.1 == key.1)
        {
            self.frames
                .push((peer.0, back, segment.refusal().to_frame()));
            return true;
        }
        if opens
            && self
                .flows
                .get(&key)
                .is_none_or(|flow| flow.first_seq != segment.seq)
        {
            self.opened += 1;
            self.flows.insert(
                key,
                Flow::open(self.opened, (peer.0, peer.1.to_owned()), &segment),
            );
        }
        let Some(flow) = self.flows.get_mut(&key) else {
            return false;
        };
        if flow.is_reset {
            let reset = Segment::reset(segment.to, segment.from, segment.ack);
            self.frames
                .extend((!segment.has(RST)).then(|| (peer.0, back, reset.to_frame())));
            return true;
        }
        let bytes = match flow.advance(direction, &segment) {
            Novelty::Early => {
                flow.keep_early(direction, segment.seq, frame);
                return true;
            }
            Novelty::Retransmission => return self.is_blocked(key, direction),
            Novelty::Empty if !segment.has(RST) => {
                return self.hold_if_silent(key, direction, frame);
            }
            Novelty::Empty => &[],
            Novelty::New(bytes) => bytes,
        };
        let mut begun = flow.read(direction, bytes, &self.recording, now_ns);
        let number = flow.number;
        if let Some((message, identity)) = begun.take_if(|_| self.exchanges.is_some()) {
            self.record_exchange(key, &message, identity);
        }
        let target = (begun.as_ref()).map(|(_, identity)| identity.map(|it| it.target));
        let (message, fired) = begun
            .map(|(message, _)| {
                if self.refusals.is_overtaking(&message, bytes) {
                    (
                        self.transcript.keep(Message {
                            step: "acquire".to_owned(),
                            ..message
                        }),
                        Vec::new(),
                    )
                } else {
                    self.transcript.record(message)
                }
            })
            .unwrap_or_default();
        if direction == Direction::Request {
            let forms = &mut self.transcript.forms;
            if let Some(target) = target {
                forms.begin(number, message.zip(target));
            }
            forms.extend(number, bytes, &self.recording.lock);
        }
        for (fault, trigger) in fired {
            self.blocks.insert(
                fault,
                Block {
                    flow: key,
                    direction,
                    since_ns: now_ns,
                    message,
                    fault: None,
                },
            );
            let report = json!(ActionReport::from(format!("{trigger} with {}", peer.1)));
            self.responses
                .extend(self.armed.remove(&fault).map(|id| (id, Ok(report))));
        }
        self.queue.push(Queued {
            flow: key,
            direction,
            frame: frame.to_vec(),
            end_seq: Some(segment.end()),
            message,
        });
        self.deliver_unblocked(now_ns);
        true
    }

    fn record_exchange(&mut self, flow: FlowKey, message: &Message, identity: Option<Identity>) {
        let exchanges = self.exchanges.get_or_insert_default();
        if let Some((fault, asked)) = exchanges.record(flow, message, identity) {
            let block = Block {
                flow,
                direction: message.direction,
                since_ns: message.at_ns,
                message: None,
                fault: Some(MessageFault::Delay),
            };
            self.blocks.insert(fault, block);
            self.responses.push((asked, Ok(json!(flow.0.port()))));
        }
    }

    /// Returns how many connections it has reset.
    fn end_hold(&mut self, fault: u64, ending: HoldEnding) -> usize {
        let waiting = self.exchanges.get_or_insert_default().cancel(fault);
        let missed = Refusal::not_verified("the request did not come");
        self.responses.extend(waiting.map(|id| (id, Err(missed))));
        // There is none if the write that is held goes to a file.
        let held = self.blocks.get(&fault).map(|block| block.flow);
        let open = self.flows.iter().filter(|(_, flow)| flow.is_open());
        let mut doomed = Vec::from_iter(open.map(|(key, _)| *key));
        match ending {
            HoldEnding::Release => doomed.clear(),
            HoldEnding::Discard => doomed = Vec::from_iter(held),
            HoldEnding::ResetOthers => doomed.retain(|key| Some(*key) != held),
        }
        if ending != HoldEnding::ResetOthers {
            self.blocks.remove(&fault);
        }
        for &key in &doomed {
            self.reset(key);
        }
        doomed.len()
    }

    /// Holds a segment without data if its connection must be silent, because a server takes the answer
    /// to a TCP keep-alive as a sign of life. Returns whether it did.
    fn hold_if_silent(&mut self, flow: FlowKey, direction: Direction, frame: &[u8]) -> bool {
        let is_silent = self.blocks.values().any(|block| match block.fault {
            Some(MessageFault::Drop) => block.flow == flow,
            fault => fault == Some(MessageFault::Isolate),
        });
        self.queue.extend(is_silent.then(|| Queued {
            flow,
            direction,
            frame: frame.to_vec(),
            end_seq: None,
            message: None,
        }));
        is_silent
    }

    /// Handles a request. A trigger is answered when it fires, and everything else at once.
    pub fn handle(&mut self, id: u64, request: TapRequest, now_ns: u64) {
        let result = match request {
            TapRequest::Start(recording) => {
                self.recording = recording;
                self.transcript = Transcript::default();
                Ok(Value::Null)
            }
            TapRequest::Step(step) if step == RELEASED => {
                self.refusals.end_release();
                Ok(Value::Null)
            }
            TapRequest::Step(step) => {
                self.refusals.begin_step(&step);
                self.transcript.begin_step(step);
                self.flows
                    .values_mut()
                    .for_each(|flow| flow.last_data = None);
                Ok(Value::Null)
            }
            // The switch gives these to the node's gate instead.
            TapRequest::HoldNextReply | TapRequest::PassReplies => Ok(Value::Null),
            TapRequest::TakeMessages => Ok(json!(std::mem::take(&mut self.transcript).finish())),
            TapRequest::TakeExchanges => {
                let exchanges = self.exchanges.get_or_insert_default();
                Ok(json!(std::mem::take(&mut exchanges.unread)))
            }
            TapRequest::Hold {
                fault,
                form,
                message,
            } => {
                let exchanges = self.exchanges.get_or_insert_default();
                return exchanges.aim(fault, id, form, message);
            }
            TapRequest::EndHold(fault, ending) => {
                let count = self.end_hold(fault, ending);
                self.deliver_unblocked(now_ns);
                Ok(json!(count))
            }
            TapRequest::Act(call) => {
                if let (Action::StepTrigger(trigger), Stage::Arm) = (&call.action, call.stage) {
                    self.transcript.triggers.insert(call.fault, trigger.clone());
                    self.armed.insert(call.fault, id);
                    return;
                }
                let report = match call.action {
                    Action::Message(fault) => {
                        self.run_stage(fault, &call).map(|it| it.to_owned().into())
                    }
                    _ => Ok(self.release_trigger(call.fault, now_ns)),
                };
                self.deliver_unblocked(now_ns);
                report.map(|report: ActionReport| json!(report))
            }
        };
        self.responses.push((id, result));
    }

    fn release_trigger(&mut self, fault: u64, now_ns: u64) -> ActionReport {
        self.transcript.triggers.remove(&fault);
        let missed = Refusal::not_verified("the step was not reached");
        self.responses
            .extend(self.armed.remove(&fault).map(|id| (id, Err(missed))));
        let hold = self.blocks.get(&fault).map(|block| Hold {
            held_ns: now_ns - block.since_ns,
            end: HoldEnd::Released,
        });
        self.blocks
            .retain(|&other, block| other != fault || block.fault.is_some());
        ActionReport {
            summary: String::new(),
            facts: json!(hold),
        }
    }

    fn run_stage(
        &mut self,
        fault: MessageFault,
        call: &ActionCall,
    ) -> Result<&'static str, Refusal> {
        if matches!(call.stage, Stage::Heal | Stage::VerifyHealed) {
            if let Some(block) = self
                .blocks
                .remove(&call.fault)
                .filter(|_| fault == MessageFault::Drop)
            {
                self.reset(block.flow);
            }
            return Ok("the fault holds no message");
        }
        let block = self
            .blocks
            .get_mut(&call.fault)
            .ok_or_else(|| Refusal::not_verified("no message of this node is held"))?;
        let message = block
            .message
            .and_then(|at| self.transcript.messages.get(at));
        if self.exchanges.is_none() && message.is_none_or(|it| it.delivered_ns.is_some()) {
            return Err(Refusal::not_verified("the message was delivered"));
        }
        let flow = block.flow;
        match (block.fault.replace(fault), fault) {
            (None, MessageFault::Reset) => self.reset(flow),
            (None, MessageFault::Refuse) => {
                for key in Vec::from_iter(self.flows.keys().copied().filter(|key| key.1 == flow.1))
                {
                    self.reset(key);
                }
            }
            _ => {}
        }
        Ok(match fault {
            MessageFault::Drop => "the message is lost, and its connection is silent",
            MessageFault::Reset => "the message is lost, and its connection was reset",
            MessageFault::Delay => "the message waits in the switch",
            MessageFault::Refuse => "the message is lost, and its server refuses the client",
            MessageFault::Isolate => "all of the client's messages wait in the switch",
        })
    }

    fn is_blocked(&self, flow: FlowKey, direction: Direction) -> bool {
        self.blocks.values().any(|block| match block.fault {
            None | Some(MessageFault::Delay) => (block.flow, block.direction) == (flow, direction),
            Some(MessageFault::Drop) => block.flow == flow,
            Some(MessageFault::Isolate) => true,
            Some(MessageFault::Reset | MessageFault::Refuse) => false,
        })
    }

    fn deliver_unblocked(&mut self, now_ns: u64) {
        for queued in std::mem::take(&mut self.queue) {
            if self.is_blocked(queued.flow, queued.direction) {
                self.queue.push(queued);
            } else if let Some(flow) = self.flows.get_mut(&queued.flow) {
                if let Some(end_seq) = queued.end_seq {
                    flow.delivered[queued.direction as usize] = end_seq;
                }
                if let Some(message) = queued
                    .message
                    .and_then(|at| self.transcript.messages.get_mut(at))
                {
                    message.delivered_ns = Some(now_ns);
                }
                self.frames
                    .push((flow.peer.0, queued.direction, queued.frame));
            }
        }
    }

    /// Loses what waits on a connection, and resets both of its ends.
    fn reset(&mut self, key: FlowKey) {
        self.queue.retain(|queued| queued.flow != key);
        let Some(flow) = self.flows.get_mut(&key) else {
            return;
        };
        flow.is_reset = true;
        for direction in [Direction::Request, Direction::Reply] {
            let side = direction as usize;
            let reset = Segment::reset(
                flow.senders[side],
                flow.senders[1 - side],
                flow.delivered[side],
            );
            self.frames.push((flow.peer.0, direction, reset.to_frame()));
        }
    }
}
