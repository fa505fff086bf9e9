//! The state that the disk layer's threads share.

use std::io;

use super::inodes::Inodes;
use super::rules::{CallKind, Caller, DelayedCall, ImpairmentRules};

pub(super) struct LayerState {
    pub inodes: Inodes,
    pub rules: ImpairmentRules,
    /// Whether a service has written through the layer.
    pub used: bool,
    /// Whether the periodic writeback of mapped pages is in progress.
    pub is_writing_back: bool,
    /// The files that the latest power loss changed.
    pub dropped: Vec<String>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum CallOutcome {
    Completed,
    Delayed,
    /// The call was a sync that failed, and its writes must be marked as clean.
    Discarded,
}

impl LayerState {
    /// Fails, delays or performs a call. It is delayed only if a known thread waits for it.
    pub(super) fn submit_call(
        &mut self,
        thread: Option<u32>,
        caller: Caller,
        call: CallKind,
        complete: impl FnOnce(io::Result<&mut Inodes>) + Send + 'static,
    ) -> CallOutcome {
        if let Err(error) = self.rules.inject_error(caller, call) {
            complete(Err(error));
            return match call == CallKind::Sync && self.rules.discards_on_sync_failure(caller) {
                true => CallOutcome::Discarded,
                false => CallOutcome::Completed,
            };
        }
        if let Some(thread) = thread {
            let until_ns = self.rules.delay_deadlines(caller, call);
            if !until_ns.is_empty() {
                self.rules.enqueue_delayed(DelayedCall {
                    thread,
                    until_ns,
                    complete: Box::new(complete),
                });
                return CallOutcome::Delayed;
            }
        }
        complete(Ok(&mut self.inodes));
        CallOutcome::Completed
    }
}

pub(super) type Command = Box<dyn FnOnce(&mut LayerState) + Send>;
