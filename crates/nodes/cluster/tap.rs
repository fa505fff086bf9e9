//! The controller's handle to the switch's tap on one client node; see `actions/step.rs`.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::actions::step::{Direction, Exchange, HoldEnding, Message, Recording};
use crate::actions::{ActionCall, ActionReport};
use crate::channel::Peer;
use crate::emulation::protocol::{SwitchRequest, TapRequest};
use crate::error::Error;

/// A tap sees the connections that its node opens after the first request.
#[derive(Debug, Clone)]
pub struct Tap {
    pub(crate) switch: Arc<Peer>,
    pub(crate) node: usize,
}

impl Tap {
    /// Forgets the messages so far, and begins a recording.
    pub async fn start(&self, recording: Recording) -> Result<(), Error> {
        self.call(TapRequest::Start(recording)).await
    }

    /// Counts the node's messages from 1 again, as those of this step.
    pub async fn begin_step(&self, step: String) -> Result<(), Error> {
        self.call(TapRequest::Step(step)).await
    }

    pub async fn take_messages(&self) -> Result<Vec<Message>, Error> {
        self.call(TapRequest::TakeMessages).await
    }

    /// The exchanges since the last call. The first call begins to record them.
    pub async fn take_exchanges(&self) -> Result<Vec<Exchange>, Error> {
        self.call(TapRequest::TakeExchanges).await
    }

    /// Returns the client's port once the next request of this form, or its reply, is held.
    pub async fn hold(&self, fault: u64, form: u32, message: Direction) -> Result<u16, Error> {
        let request = TapRequest::Hold {
            fault,
            form,
            message,
        };
        self.call(request).await
    }

    /// Returns how many connections that has reset.
    pub async fn end_hold(&self, fault: u64, ending: HoldEnding) -> Result<usize, Error> {
        self.call(TapRequest::EndHold(fault, ending)).await
    }

    pub async fn act(&self, call: &ActionCall) -> Result<ActionReport, Error> {
        self.call(TapRequest::Act(Box::new(call.clone()))).await
    }

    /// Delivers the replies that are held, and returns when the node's next one is held in their place.
    pub async fn hold_next_reply(&self) -> Result<(), Error> {
        self.call(TapRequest::HoldNextReply).await
    }

    pub async fn pass_replies(&self) -> Result<(), Error> {
        self.call(TapRequest::PassReplies).await
    }

    async fn call<T: DeserializeOwned>(&self, request: TapRequest) -> Result<T, Error> {
        let request = SwitchRequest::Tap {
            node: self.node,
            request,
        };
        Ok(self.switch.call(request, Bytes::new()).await?.0)
    }
}
