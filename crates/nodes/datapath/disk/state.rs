//! The state that the disk layer's threads share.

use std::io;
use std::time::Duration;

use super::held_calls::HeldCalls;
use super::inodes::Inodes;
use super::rules::{CallKind, Caller, DelayedCall, ImpairmentRules, pending_interruption};
use crate::actions::file_trigger::HoldEnd;
use crate::clock::monotonic_ns;

/// A callback that submits a call that may have been held, or replies with an error.
pub type Resume = Box<dyn FnOnce(io::Result<&mut LayerState>) + Send>;

pub struct LayerState {
    pub inodes: Inodes,
    pub rules: ImpairmentRules,
    pub held: HeldCalls<Resume>,
    /// Whether a service has written through the layer.
    pub used: bool,
    /// Whether the periodic writeback of mapped pages is in progress.
    pub is_writing_back: bool,
    /// The files that the latest power loss changed.
    pub dropped: Vec<String>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum CallOutcome {
    Completed,
    Delayed,
    /// The call was a sync that failed, and its writes must be marked as clean.
    Discarded,
}

impl LayerState {
    /// Continues the held and delayed calls that are due. Returns the time to the next check.
    pub fn release_due_calls(&mut self) -> Duration {
        for (resume, end) in self.held.take_due(monotonic_ns(), pending_interruption) {
            match end {
                HoldEnd::Dropped => resume(Err(io::Error::from_raw_os_error(libc::EINTR))),
                _ => resume(Ok(self)),
            }
        }
        let wait = self.rules.release_due_calls(&mut self.inodes);
        wait.min(self.held.next_check())
    }

    /// Fails, delays or performs a call. It is delayed only if a known thread waits for it.
    pub fn submit_call(
        &mut self,
        thread: Option<u32>,
        caller: Caller,
        call: CallKind,
        complete: impl FnOnce(io::Result<&mut Inodes>) + Send + 'static,
    ) -> CallOutcome {
        if let Err(error) = self.rules.inject_error(caller, call) {
            complete(Err(error));
            return if call == CallKind::Sync && self.rules.discards_on_sync_failure(caller) {
                CallOutcome::Discarded
            } else {
                CallOutcome::Completed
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

pub type Command = Box<dyn FnOnce(&mut LayerState) + Send>;
