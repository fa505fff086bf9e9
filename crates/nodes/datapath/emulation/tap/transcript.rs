//! Numbers and keeps the messages of a tapped node, and matches them against its triggers.

use std::collections::BTreeMap;

use super::form::Forms;
use crate::actions::step::{Direction, Message, StepTrigger};

/// A run keeps its first messages, and those from each trigger on.
const FIRST_KEPT: usize = 2_000;
const KEPT_AFTER_TRIGGER: usize = 500;

#[derive(Default)]
pub(super) struct Transcript {
    step: String,
    /// The messages of this step by server, direction and command. The empty command counts all but
    /// keep-alives.
    counts: BTreeMap<(String, Direction, String), u64>,
    /// The triggers that wait for their message, by fault number.
    pub triggers: BTreeMap<u64, StepTrigger>,
    pub messages: Vec<Message>,
    pub forms: Forms,
    kept_until: usize,
}

impl Transcript {
    pub fn finish(mut self) -> Vec<Message> {
        for (index, form) in self.forms.into_numbers() {
            self.messages[index].form = form.to_vec();
        }
        self.messages
    }

    pub fn begin_step(&mut self, step: String) {
        self.step = step;
        self.counts.clear();
    }

    /// Sets a message's step and number. Returns its index if it is kept, and the triggers that it
    /// fires.
    pub fn record(&mut self, mut message: Message) -> (Option<usize>, Vec<(u64, StepTrigger)>) {
        let mut count = |command: &str| {
            let key = (
                message.server.clone(),
                message.direction,
                command.to_owned(),
            );
            *self
                .counts
                .entry(key)
                .and_modify(|count| *count += 1)
                .or_insert(1)
        };
        let of_all = message.counts_in(&self.step).then(|| count(""));
        let of_command = (!message.command.is_empty()).then(|| count(&message.command));
        let mut fired = Vec::new();
        self.triggers.retain(|&fault, trigger| {
            let nth = match trigger.command.as_str() {
                "" => of_all,
                command => of_command.filter(|_| command.eq_ignore_ascii_case(&message.command)),
            };
            let fires = trigger.step == self.step
                && trigger.message == message.direction
                && nth == Some(trigger.nth);
            fired.extend(fires.then(|| (fault, trigger.clone())));
            !fires
        });
        if !fired.is_empty() {
            self.kept_until = self.messages.len() + KEPT_AFTER_TRIGGER;
        }
        message.step.clone_from(&self.step);
        message.nth = of_command.or(of_all).unwrap_or(0);
        message.fault = fired.first().map(|(fault, _)| *fault);
        (self.keep(message), fired)
    }

    /// Adds a message as it is, without counting it. Returns its index if there is room.
    pub fn keep(&mut self, message: Message) -> Option<usize> {
        let index = self.messages.len();
        (index < self.kept_until.max(FIRST_KEPT)).then(|| {
            self.messages.push(message);
            index
        })
    }
}
