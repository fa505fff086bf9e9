//! Passes a service's call through the file triggers, which may hold it before or after it is performed.

use std::ffi::OsStr;
use std::io;
use std::sync::mpsc;

use fuser::INodeNo;

use super::held_calls::Match;
use super::rules::Caller;
use super::state::{Command, LayerState, Resume};
use crate::actions::file_trigger::FileCall;
use crate::clock::monotonic_ns;

/// An inode, or an entry of a directory.
pub(super) type Place<'a> = (INodeNo, Option<&'a OsStr>);

/// The triggers that hold the reply to a call.
pub(super) struct ReplyGate {
    matches: Vec<Match>,
    thread: u32,
    commands: mpsc::Sender<Command>,
}

impl ReplyGate {
    pub(super) fn send(self, reply: impl FnOnce() + Send + 'static) {
        if self.matches.is_empty() {
            return reply();
        }
        // The receiver lasts as long as the agent.
        let _ = self.commands.send(Box::new(move |state| {
            state.resume_unless_held(self.matches, self.thread, Box::new(|_| reply()));
        }));
    }
}

impl LayerState {
    fn resume_unless_held(&mut self, matches: Vec<Match>, thread: u32, resume: Resume) {
        if let Some(resume) = self.held.hold(matches, thread, monotonic_ns(), resume) {
            resume(Ok(self));
        }
    }

    /// Runs `perform` at once, unless a trigger holds the call. Triggers count only the calls for
    /// which a service's `thread` waits.
    pub(super) fn intercept(
        &mut self,
        (kind, files): (FileCall, &[Place<'_>]),
        thread: Option<u32>,
        commands: &mpsc::Sender<Command>,
        perform: impl FnOnce(io::Result<&mut LayerState>, ReplyGate) + Send + 'static,
    ) {
        let mut matches = Vec::new();
        if self.held.is_watching() && thread.map(Caller::of_thread) == Some(Caller::Service) {
            let paths = files
                .iter()
                .filter_map(|&(ino, name)| self.inodes.relative_path(ino, name));
            matches = self.held.count(kind, &Vec::from_iter(paths));
        }
        let thread = thread.unwrap_or(0);
        let gate = ReplyGate {
            matches: matches.extract_if(.., |it| it.holds_reply).collect(),
            thread,
            commands: commands.clone(),
        };
        let may_be_held = !matches.is_empty();
        self.resume_unless_held(matches, thread, Box::new(|state| perform(state, gate)));
        if may_be_held || self.rules.is_delaying() {
            let _ = commands.send(Box::new(|_| {}));
        }
    }
}
