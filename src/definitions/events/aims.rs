//! Gives an event on writes its targets.

use super::Event;
use super::writes::{Aim, WriteKind};

impl Event {
    /// Aims the event at each of these writes, with each of its schedules that suits the write.
    pub fn aim_at(&mut self, writes: &[WriteKind], shares_work: bool, can_see_loss: bool) {
        for &schedule in &self.schedules {
            let suited = writes
                .iter()
                .filter(|it| schedule.suits(it, shares_work, can_see_loss));
            self.aims
                .extend(suited.cloned().map(|write| Aim { schedule, write }));
        }
    }
}
